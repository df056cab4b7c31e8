//! `tanist advise`: the changes that help most, each with its effect, its cost and the command that
//! proposes it.

use super::plan::{labelled, reassignment_costs, refusal_text};
use crate::render::Style;
use crate::render::answer::impact::impact_lines;
use crate::render::answer::risks::{LOWER_MIN_ISR, lower_min_isr, risk_text};
use crate::render::formatting::{count_text, duration_text, escape, join_and, join_commas, wrap};
use crate::render::kafka::timeouts::timeout_advice;
use crate::{Text, actions, text};
use tanist_model::answer::advice::{
    Advice, AdviceView, Goal, HotPartition, KafkaTimeout, Problem, Remedy, UncheckedLoad,
};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::risk::Risk;
use tanist_model::change::request::ChangeRequest;
use tanist_model::settings::topic::MIN_ISR;

pub(crate) fn advice(view: &AdviceView, style: Style) -> Text {
    let mut text = impact_lines(&view.impacts, view.now_wall_ms, style);
    text.extend(
        view.urgent
            .iter()
            .map(|risk| wrap(&text!("SOON: {}", risk_text(risk)), style)),
    );
    let is_first = view.impacts.is_empty() && view.urgent.is_empty();
    let has_dead_broker = view
        .advice
        .iter()
        .any(|one| matches!(one.problem, Problem::DeadBroker { .. }));
    text += match view.advice.is_empty() {
        // If there is an outage or something urgent, tell the reader to solve that first. The
        // exception is a dead broker: the advice to drain it can be what ends the outage.
        false if !is_first && !has_dead_broker => {
            "When this is solved, these changes would help most:\n"
        }
        true if !is_first => "",
        false => "This would help most. Begin with the first, and ask again when it is done.\n",
        true => "Tanist finds no change that would help.\n",
    };

    for (number, one) in (1..).zip(&view.advice) {
        text.push(&text!(
            "\n{}",
            wrap(&format!("{number}. {}", problem(&one.problem)), style)
        ));
        text.push(&labelled(rows(one), style));
    }

    let more = (view.more_topics > 0).then(|| {
        format!(
            "Not shown: {} with such problems.",
            count_text(view.more_topics, "more topic")
        )
    });
    let unchecked = view.unchecked.as_ref().map(|why| match why {
        UncheckedLoad::BrokersDown(brokers) => {
            let verb = if brokers.len() == 1 { "is" } else { "are" };
            format!(
                "Tanist does not judge the load of the brokers while {} {verb} down.",
                join_and(brokers)
            )
        }
    });

    for line in [more, unchecked].into_iter().flatten() {
        text.push(&text!("\n{}", wrap(&line, style)));
    }

    text.push("\nIf a whole host is lost\n");
    text + &timeout_advice(&view.broker_timeouts, style)
}

/// Says what is wrong, and what the change would achieve. If there is no possible change, says why,
/// or what else helps.
pub fn advice_text(advice: &Advice) -> Text {
    let more: Option<Text> = match &advice.remedy {
        Remedy::Change { .. } => {
            effect(&advice.problem).map(|effect| text!("After the change, {effect}."))
        }
        Remedy::Refused { refusal, .. } => Some(text!(
            "The change that helps is not possible now. {}",
            refusal_text(refusal)
        )),
        Remedy::LongerTimeout { .. } | Remedy::Producers => {
            rows(advice).into_iter().next().map(|(_, helps)| helps)
        }
    };

    text!("{} {}", problem(&advice.problem), more.unwrap_or_default())
}

fn problem(problem: &Problem) -> String {
    match problem {
        Problem::DeadBroker { broker, partitions } => dead_broker(*broker, *partitions),
        Problem::UnevenLoad {
            goal,
            before_percent,
            ..
        } => {
            format!(
                "One broker has {before_percent} % of the mean {}.",
                load(*goal)
            )
        }
        Problem::SharedRack {
            partitions,
            one_rack,
        } => {
            let have = if *partitions == 1 { "has" } else { "have" };
            let worst = if *one_rack == 0 {
                String::new()
            } else {
                format!(" If a rack fails, {one_rack} of them can lose all replicas.")
            };
            format!(
                "{} {have} several replicas in one rack, although another rack has none.{worst}",
                count_text(*partitions, "partition")
            )
        }
        Problem::FewReplicas {
            topic,
            partitions,
            replicas: 1,
            ..
        } => format!(
            "{} of {} {} only one replica. If its broker fails, clients can neither write nor \
             read.",
            count_text(*partitions, "partition"),
            topic.text(),
            if *partitions == 1 { "has" } else { "have" }
        ),
        Problem::FewReplicas {
            topic,
            replicas,
            failures_before: 0,
            ..
        } => format!(
            "{} refuses writes with acks=all whenever one of its brokers fails or restarts, \
             because all of its {replicas} replicas must be in sync (min.insync.replicas).",
            topic.text()
        ),
        Problem::FewReplicas {
            topic,
            partitions,
            replicas,
            ..
        } => format!(
            "{} of {} {} only {replicas} replicas.",
            count_text(*partitions, "partition"),
            topic.text(),
            if *partitions == 1 { "has" } else { "have" }
        ),
        Problem::UncleanElections { topic, .. } => format!(
            "Kafka may elect a leader of {} that lacks records, and they are then lost \
             (unclean.leader.election.enable=true).",
            topic.text()
        ),
        Problem::OneConfirmation { topic, replicas } => format!(
            "A write to {} counts as safe when one of {replicas} replicas has it. If its disk \
             fails, the record is lost (min.insync.replicas=1).",
            topic.text()
        ),
        Problem::ShortTimeout {
            timeout,
            brokers,
            times,
        } => {
            let what = match timeout {
                KafkaTimeout::BrokerSession => "Kafka fenced",
                KafkaTimeout::ReplicaLag => "Kafka removed replicas from the ISR on",
            };
            format!(
                "{what} {} {times} times in the last 7 days, and each time the broker continued \
                 soon, without a restart.",
                join_and(brokers)
            )
        }
        Problem::HotPartitions { partitions } => format!(
            "Single partitions have more load than a whole broker should: {}.",
            join_commas(partitions.iter().map(hot_partition))
        ),
    }
}

fn dead_broker(broker: BrokerId, partitions: u32) -> String {
    format!(
        "{broker} stays down, and has a replica of {}. If you cannot start it, drain it.",
        count_text(partitions, "partition")
    )
}

fn hot_partition(partition: &HotPartition) -> String {
    format!(
        "{}-{} ({} % of a broker's mean {})",
        escape(&partition.topic),
        partition.number,
        partition.percent,
        load(partition.goal)
    )
}

fn load(goal: Goal) -> &'static str {
    match goal {
        Goal::BytesIn => "incoming traffic",
        Goal::BytesOut => "outgoing traffic",
        Goal::Disk => "amount of data",
        Goal::Leaders => "number of leaders",
    }
}

fn rows(advice: &Advice) -> Vec<(&'static str, Text)> {
    match &advice.remedy {
        Remedy::Change {
            request,
            risk,
            preview,
        } => {
            let costs = if *risk == Risk::Costly {
                reassignment_costs(preview)
            } else {
                vec!["moves no data".to_owned()]
            };
            let mut rows: Vec<(&str, Text)> = effect(&advice.problem)
                .map(|effect| ("effect", effect.into()))
                .into_iter()
                .collect();

            rows.extend(costs.into_iter().map(|line| ("costs", line.into())));
            rows.push(("risk", change_risk(&advice.problem, request, *risk).into()));
            rows.push(("start", actions::change(request)));
            rows
        }
        Remedy::Refused { request, refusal } => {
            let mut rows = vec![
                ("helps", actions::change(request)),
                ("blocked", refusal_text(refusal)),
            ];
            if let Problem::FewReplicas {
                topic,
                replicas: replicas @ 2..,
                failures_before: 0,
                ..
            } = &advice.problem
            {
                let command = lower_min_isr(topic.clone(), u32::from(*replicas));
                rows.push(("or", text!("{LOWER_MIN_ISR}: {}", command)));
            }
            rows
        }
        Remedy::LongerTimeout { timeout, raise_by } => {
            let (on, risk) = match timeout {
                KafkaTimeout::BrokerSession => ("controllers", "Kafka notices dead brokers later."),
                KafkaTimeout::ReplicaLag => (
                    "brokers",
                    "Writes with acks=all wait longer for a follower that hangs.",
                ),
            };
            let name = timeout.name();
            let raise_by = duration_text(*raise_by);

            vec![
                (
                    "helps",
                    text!(
                        "First look for the cause of the pauses, such as garbage collection or \
                         slow disks. If they are normal, raise {name} by {raise_by} in the files \
                         of all {on}, and restart these one after the other."
                    ),
                ),
                ("risk", risk.into()),
            ]
        }
        Remedy::Producers => vec![(
            "helps",
            "Only the producers can change this, with keys that spread the records better. \
             Moving the partitions does not help."
                .into(),
        )],
    }
}

fn effect(problem: &Problem) -> Option<String> {
    match problem {
        Problem::DeadBroker { broker, .. } => {
            Some(format!("working brokers have the replicas of {broker}"))
        }
        Problem::UnevenLoad {
            before_percent,
            after_percent,
            ..
        } => Some(format!(
            "the highest load of a broker is then {after_percent} % of the mean (now \
             {before_percent} %)"
        )),
        Problem::SharedRack { partitions, .. } => Some(format!(
            "{} will be in more racks than now",
            count_text(*partitions, "partition")
        )),
        Problem::FewReplicas {
            failures_before,
            failures_after,
            ..
        } => Some(format!(
            "writes with acks=all survive {} (now {failures_before})",
            count_text(*failures_after, "failed broker")
        )),
        Problem::UncleanElections { partitions, .. } => Some(format!(
            "{} no longer lose records in this way",
            count_text(*partitions, "partition")
        )),
        Problem::OneConfirmation { .. } => {
            Some("two replicas confirm each write with acks=all".to_owned())
        }
        Problem::ShortTimeout { .. } | Problem::HotPartitions { .. } => None,
    }
}

fn change_risk(problem: &Problem, request: &ChangeRequest, risk: Risk) -> &'static str {
    match (request, risk) {
        _ if matches!(problem, Problem::OneConfirmation { .. }) => {
            "If only one replica is in sync, writes with acks=all are refused instead."
        }
        (ChangeRequest::Setting { name, .. }, Risk::None | Risk::Reversible) if name == MIN_ISR => {
            "Fewer replicas confirm each write, so two failures at once are more likely to lose \
             records."
        }
        (ChangeRequest::Setting { .. }, Risk::None | Risk::Reversible) => {
            "If no replica in sync is left, clients wait until one of them is back."
        }
        (_, Risk::None | Risk::Reversible) => {
            "low: clients reconnect to the new leaders, and an undo takes seconds"
        }
        (_, Risk::Costly) => {
            "medium: the reassignment uses the network and the disks, and an undo may move data \
             again"
        }
        (_, Risk::DataLoss) => "high: records can be lost",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use expect_test::expect;

    use super::*;
    use tanist_model::change::plan::ChangePreview;
    use tanist_model::change::refusal::{ChangeRefusal, ExcludedBrokers};
    use tanist_model::change::request::BalanceGoal;

    fn few_replicas(replicas: u16, failures_before: u16) -> Problem {
        let topic = "orders".parse().unwrap();
        Problem::FewReplicas {
            topic,
            partitions: 12,
            replicas,
            failures_before,
            failures_after: 1,
        }
    }

    fn replicas(count: u16) -> ChangeRequest {
        ChangeRequest::Replicas {
            topic: "orders".parse().unwrap(),
            count,
            internal: false,
        }
    }

    fn five_kinds_of_advice() -> Vec<Advice> {
        let leaders = Advice {
            problem: Problem::UnevenLoad {
                goal: Goal::Leaders,
                before_percent: 210,
                after_percent: 104,
            },
            remedy: Remedy::Change {
                request: ChangeRequest::Balance {
                    what: BalanceGoal::Leaders,
                    bytes_max: None,
                },
                risk: Risk::Reversible,
                preview: ChangePreview::default(),
            },
        };

        let preview = ChangePreview {
            bytes: Some(12_300_000_000),
            throttle_bytes_per_s: Some(50_000_000),
            seconds: Some(246),
            ..ChangePreview::default()
        };
        let more = Advice {
            problem: few_replicas(1, 0),
            remedy: Remedy::Change {
                request: replicas(3),
                risk: Risk::Costly,
                preview,
            },
        };

        let topic = "orders".to_owned();
        let excluded = ExcludedBrokers::default();
        let refusal = ChangeRefusal::TooFewBrokers {
            topic,
            needed: 3,
            available: 2,
            excluded,
            nearest: None,
        };

        let blocked = Advice {
            problem: few_replicas(2, 0),
            remedy: Remedy::Refused {
                request: replicas(3),
                refusal,
            },
        };
        let partitions = vec![HotPartition {
            topic: "clicks".to_owned(),
            number: 3,
            goal: Goal::BytesIn,
            percent: 240,
        }];

        let hot = Advice {
            problem: Problem::HotPartitions { partitions },
            remedy: Remedy::Producers,
        };
        let timeout = KafkaTimeout::BrokerSession;
        let pauses = Advice {
            problem: Problem::ShortTimeout {
                timeout,
                brokers: [2, 3].map(BrokerId).into(),
                times: 5,
            },
            remedy: Remedy::LongerTimeout {
                timeout,
                raise_by: Duration::from_secs(6),
            },
        };

        vec![leaders, more, blocked, hot, pauses]
    }

    #[test]
    fn advice_shows_effect_cost_risk_and_command() {
        let view = AdviceView {
            advice: five_kinds_of_advice(),
            more_topics: 7,
            ..AdviceView::default()
        };
        expect![[r#"
            This would help most. Begin with the first, and ask again when it is done.

            1. One broker has 210 % of the mean number of leaders.
              effect  the highest load of a broker is then 104 % of the mean (now 210 %)
              costs   moves no data
              risk    low: clients reconnect to the new leaders, and an undo takes seconds
              start   tanist change balance --leaders

            2. 12 partitions of orders have only one replica. If its broker fails, clients can neither write nor
              read.
              effect  writes with acks=all survive 1 failed broker (now 0)
              costs   moves 12 GB in about 4 min 6 s, at most 50 MB/s per broker
              risk    medium: the reassignment uses the network and the disks, and an undo may move data again
              start   tanist change replicas orders 3

            3. orders refuses writes with acks=all whenever one of its brokers fails or restarts, because all of
              its 2 replicas must be in sync (min.insync.replicas).
              helps   tanist change replicas orders 3
              blocked orders needs 3 brokers for 3 replicas, but only 2 can take replicas. Add brokers first.
              or      lower min.insync.replicas, and accept that fewer failed disks can then lose acknowledged
                        records: tanist change config orders min.insync.replicas=1

            4. Single partitions have more load than a whole broker should: clicks-3 (240 % of a broker's mean
              incoming traffic).
              helps   Only the producers can change this, with keys that spread the records better. Moving the
                        partitions does not help.

            5. Kafka fenced b2 and b3 5 times in the last 7 days, and each time the broker continued soon,
              without a restart.
              helps   First look for the cause of the pauses, such as garbage collection or slow disks. If they
                        are normal, raise broker.session.timeout.ms by 6 s in the files of all controllers, and
                        restart these one after the other.
              risk    Kafka notices dead brokers later.

            Not shown: 7 more topics with such problems.

            If a whole host is lost
            A host that loses its power or network closes no connection. New leaders then do not help running
              applications until their own timeouts end. Tanist cannot see the settings of clients. Details:
              docs/guides/lost-host.md

            # Producers and consumers: Java
            request.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Consumers, and producers without transactions: librdkafka
            socket.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Transactional producers: librdkafka
            socket.connection.setup.timeout.ms=2000

            # Tanist: tanist.toml, in the section [act]
            replace_silent_after = "3s"

              gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With
                        these settings and Kafka alone, they paused for about 10 s.
              price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                        enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait
                        more than 2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).
                      Tanist then replaces a silent leader before Kafka would. If that leader is only cut off,
                        with producers on its side, the election deletes the records that it has acknowledged
                        meanwhile with acks=1.
              limit   Transactions can still wait 30 s for their coordinator, and in librdkafka 60 s for the
                        lost host. Do not shorten socket.timeout.ms for transactional producers: that can cause
                        a fatal error.

            If the host had the active controller, brokers with default timeouts forward Tanist's requests to it
              for 30 s. Tanist is then no faster than Kafka alone.
        "#]]
        .assert_eq(&advice(&view, Style::plain(100)).plain());
    }

    #[test]
    fn healthy_cluster_gets_no_advice() {
        let view = AdviceView::default();
        let down = UncheckedLoad::BrokersDown([BrokerId(3)].into());
        let waiting = AdviceView {
            unchecked: Some(down),
            ..view.clone()
        };
        let text = [view, waiting]
            .map(|view| advice(&view, Style::plain(100)).plain())
            .join("\n");

        expect![[r#"
            Tanist finds no change that would help.

            If a whole host is lost
            A host that loses its power or network closes no connection. New leaders then do not help running
              applications until their own timeouts end. Tanist cannot see the settings of clients. Details:
              docs/guides/lost-host.md

            # Producers and consumers: Java
            request.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Consumers, and producers without transactions: librdkafka
            socket.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Transactional producers: librdkafka
            socket.connection.setup.timeout.ms=2000

            # Tanist: tanist.toml, in the section [act]
            replace_silent_after = "3s"

              gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With
                        these settings and Kafka alone, they paused for about 10 s.
              price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                        enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait
                        more than 2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).
                      Tanist then replaces a silent leader before Kafka would. If that leader is only cut off,
                        with producers on its side, the election deletes the records that it has acknowledged
                        meanwhile with acks=1.
              limit   Transactions can still wait 30 s for their coordinator, and in librdkafka 60 s for the
                        lost host. Do not shorten socket.timeout.ms for transactional producers: that can cause
                        a fatal error.

            If the host had the active controller, brokers with default timeouts forward Tanist's requests to it
              for 30 s. Tanist is then no faster than Kafka alone.

            Tanist finds no change that would help.

            Tanist does not judge the load of the brokers while b3 is down.

            If a whole host is lost
            A host that loses its power or network closes no connection. New leaders then do not help running
              applications until their own timeouts end. Tanist cannot see the settings of clients. Details:
              docs/guides/lost-host.md

            # Producers and consumers: Java
            request.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Consumers, and producers without transactions: librdkafka
            socket.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Transactional producers: librdkafka
            socket.connection.setup.timeout.ms=2000

            # Tanist: tanist.toml, in the section [act]
            replace_silent_after = "3s"

              gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With
                        these settings and Kafka alone, they paused for about 10 s.
              price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                        enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait
                        more than 2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).
                      Tanist then replaces a silent leader before Kafka would. If that leader is only cut off,
                        with producers on its side, the election deletes the records that it has acknowledged
                        meanwhile with acks=1.
              limit   Transactions can still wait 30 s for their coordinator, and in librdkafka 60 s for the
                        lost host. Do not shorten socket.timeout.ms for transactional producers: that can cause
                        a fatal error.

            If the host had the active controller, brokers with default timeouts forward Tanist's requests to it
              for 30 s. Tanist is then no faster than Kafka alone.
        "#]]
        .assert_eq(&text);
    }
}
