//! `tanist doctor`: what Tanist can do on a cluster, how long clients wait after a failure, and
//! what would help.

use std::collections::BTreeMap;

use super::risks::risk_text;
use crate::render::Style;
use crate::render::failover::fast_failover;
use crate::render::formatting::{count_text, escape, join_and, table, table_text, wrap};
use crate::render::kafka::timeouts::timeout_advice;
use crate::{Text, ToText, actions, text};
use tanist_model::answer::checkup::{Ability, Access, Checkup, Improvement, ModeSource};
use tanist_model::answer::risk::Risk;
use tanist_model::failover::outlook::{BrokerFailure, Outage};
use tanist_model::settings::mode::Mode;

/// Returns the report of `tanist doctor`, which begins with the verdict and the mode.
pub fn checkup(checkup: &Checkup, style: Style) -> Text {
    let mode_source = match checkup.settings.mode_source {
        ModeSource::Default => "by default",
        ModeSource::SettingsFile => "in the settings file",
        ModeSource::RunningNode => "on the running node",
    };
    let mode = format!("act.mode is \"{}\" {mode_source}", checkup.settings.mode);
    let mut text = wrap(&format!("{} ({mode}).", checkup_verdict(checkup)), style);
    text.push(&wrap(
        &format!(
            "Kafka cluster {}: {}, {} that this user may see. Tanist asked {} and changed nothing.",
            escape(&checkup.cluster),
            count_text(checkup.brokers, "broker"),
            count_text(checkup.topics, "topic"),
            escape(&checkup.broker)
        ),
        style,
    ));

    for (broker, address) in &checkup.unreachable {
        let problem = format!(
            "{broker} tells clients to use {}, which Tanist cannot reach. Check that it runs, \
             and its advertised.listeners.",
            escape(address)
        );
        text.push(&text!("\n{}", wrap(&problem, style)));
    }

    if let Some(problem) = checkup.no_offsets_topic {
        text.push(&text!(
            "\n{}",
            wrap(&risk_text(&Risk::NoOffsetsTopic(problem)), style)
        ));
    }

    text.push("\nIf a broker fails, running producers with default timeouts wait\n");
    text.push(&outlooks(checkup, style));
    text.push(&improvements(checkup, style));
    if !checkup.lacks_other_replicas {
        text.push("\nIf a whole host is lost\n");
        text.push(&timeout_advice(&checkup.broker_timeouts, style));
    }

    text.push("\nWhat Tanist can do on this cluster\n");
    text.push(&abilities(checkup, style));
    let unneeded = [
        (&checkup.unneeded_rights, "the cluster"),
        (&checkup.unneeded_topic_rights, "topics"),
    ];

    let unneeded = unneeded
        .into_iter()
        .filter(|(operations, _)| !operations.is_empty());
    let unneeded: Vec<String> = unneeded
        .map(|(operations, resource)| format!("{} on {resource}", join_and(operations)))
        .collect();
    if !unneeded.is_empty() {
        let line = format!(
            "This user has rights that Tanist does not need ({}). If Kafka has an authorizer, \
             create a user that has only the rights in `tanist doctor --acls`.",
            unneeded.join("; ")
        );
        text.push(&text!("\n{}", wrap(&line, style)));
    }

    text
}

/// Answers the question that people have: is Tanist ready for a failure?
pub fn checkup_verdict(checkup: &Checkup) -> &'static str {
    match (
        checkup.settings.mode,
        checkup.access.get(&Ability::MoveLeadership),
    ) {
        _ if !checkup.may(Ability::ReadMetadata) => "Tanist cannot watch this cluster",
        _ if checkup.lacks_other_replicas => {
            "Tanist can watch this cluster, but a failover cannot help: no other broker can lead"
        }
        (_, Some(Access::NotOffered)) => {
            "Tanist can watch this cluster, but the cluster does not let it move leadership"
        }
        (Mode::Observe, _) if checkup.settings.mode_source == ModeSource::RunningNode => {
            "Tanist watches this cluster and changes nothing"
        }
        (Mode::Observe, _) => "Tanist works with this cluster, and will only watch it",
        (Mode::Approve | Mode::Auto, Some(Access::MissingRight)) => {
            "Tanist leaves failovers to Kafka, because its user lacks Alter on the cluster"
        }
        (Mode::Approve, Some(Access::Allowed)) => {
            "Tanist is ready, but waits for a person's approval before each failover"
        }
        (Mode::Auto, Some(Access::Allowed)) => "Tanist is ready to move leadership",
        (Mode::Approve | Mode::Auto, _) => {
            "It is not known whether Tanist can move leadership on this cluster"
        }
    }
}

fn outlook_table(checkup: &Checkup, style: Style) -> Text {
    let mut rows = table(
        style,
        &[
            "failure",
            "without Tanist",
            "with Tanist",
            "new clients: acks=all",
            "other requests",
        ],
    );

    for outlook in checkup.outlooks() {
        let failure = match outlook.failure {
            BrokerFailure::Crash => "the process dies",
            BrokerFailure::Hang => "the process hangs",
            BrokerFailure::ClientsCutOff => "clients cannot connect",
            BrokerFailure::DiskStalled => "the disk hangs",
            BrokerFailure::FollowersCutOff => "followers cannot copy",
        };
        let alone = outlook.connected_without_tanist();
        let mut add_row = |name: &str, with_tanist: Outage| {
            let times = [alone, with_tanist, outlook.acks_all, outlook.others].map(outage_text);
            rows.add_row([name.to_owned()].into_iter().chain(times));
        };

        add_row(failure, outlook.connected);
        if outlook.failure == BrokerFailure::Hang {
            // Tanist does not know whether isolate.command works without the broker's host.
            add_row("the host is lost", alone);
        }
    }

    table_text(&rows).to_text()
}

fn outlooks(checkup: &Checkup, style: Style) -> Text {
    let times = outlook_table(checkup, style);
    if checkup.lacks_other_replicas {
        let remedy = match checkup.brokers {
            0 | 1 => {
                "The cluster has a single broker. For failovers, run three, and give each topic \
                 three replicas."
                    .into()
            }
            _ => text!(
                "Each partition has a single replica. To add replicas: {}",
                actions::advise()
            ),
        };
        return times + &wrap(&remedy, style);
    }

    let now = match checkup.settings.mode {
        Mode::Auto => "",
        Mode::Observe | Mode::Approve => "\"With Tanist\" means: if act.mode is \"auto\". ",
    };
    let basis = format!(
        "{now}These are {} for {} on a broker and broker.session.timeout.ms = {}, from \
         measurements with 6 and 500 partitions. They assume that the active controller survives. \
         The last two columns are for clients that connect after the failure, with Tanist.",
        if checkup.partitions_per_broker > 500 {
            "rough estimates"
        } else {
            "estimates"
        },
        count_text(checkup.partitions_per_broker, "partition"),
        checkup.session_timeout.as_millis()
    );

    let isolation = match checkup.settings.isolate_after {
        Some(after) => format!(
            "isolate.command frees them after {} s. If the host is lost, that works only if it \
             resets the connections on the clients' hosts.",
            after.as_secs()
        ),
        None => {
            "To free them sooner, set isolate.command: a program that resets the connections of \
             that broker, or ends it."
                .to_owned()
        }
    };
    let connected = format!(
        "Producers that were connected to a broker that hangs wait for their own timeout, also \
         without Tanist: 30 s in Java (request.timeout.ms), 60 s in librdkafka \
         (socket.timeout.ms). Consumer groups can wait longer. {isolation}"
    );

    let mut text = times + &wrap(&basis, style) + &wrap(&connected, style);
    if let Some(Access::Refused(why)) = checkup.access.get(&Ability::RemoveFromIsr) {
        let fallback = format!(
            "This cluster does not let Tanist take a failed broker out of the ISR ({}). Tanist \
             then only elects new leaders: reads and writes with acks=1 work again at once, but \
             writes with acks=all wait until Kafka itself removes the broker.",
            escape(why.trim_end_matches('.'))
        );
        text.push(&wrap(&fallback, style));
    } else {
        text.push(&text!("\n{}", fast_failovers(checkup, style)));
    }

    text
}

/// Says what a fast failover is, and whether Tanist uses it on this cluster.
fn fast_failovers(checkup: &Checkup, style: Style) -> Text {
    let setting = checkup.settings.fast_failover;
    let release = checkup.release;
    let here =
        fast_failover::untested_releases(&[release].into(), setting).unwrap_or_else(
            || match checkup.no_fast_failover() {
                Some(why) => text!(
                    "Tanist does not use it here, because {}.",
                    fast_failover::reason(why)
                ),
                None => text!(
                    "It is tested on {release}, which this broker runs. {}",
                    fast_failover::switch_off()
                ),
            },
        );

    wrap(fast_failover::EXPLANATION, style) + &wrap(&here, style)
}

pub(crate) fn outage_text(outage: Outage) -> String {
    match outage {
        Outage::About(time) | Outage::Measured(time) => format!("about {} s", time.as_secs_f64()),
        Outage::UntilRepaired => "until repaired".to_owned(),
    }
}

fn improvements(checkup: &Checkup, style: Style) -> Text {
    let found = checkup.improvements();
    if found.is_empty() {
        return Text::default();
    }

    let mut grants: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    let mut lines = Vec::new();
    for improvement in found {
        match improvement {
            Improvement::Grant(ability) => grants
                .entry(ability.right())
                .or_default()
                .push(purpose(ability)),
            Improvement::SetModeAuto => lines.push(match checkup.settings.mode_source {
                ModeSource::Default | ModeSource::SettingsFile => {
                    "Set act.mode = \"auto\" when you trust Tanist's plans (tanist audit list)."
                }
                ModeSource::RunningNode => {
                    "Run `tanist change setting act.mode=auto` when you trust Tanist's plans \
                     (tanist audit list)."
                }
            }),
        }
    }

    if !grants.is_empty() {
        lines.push("`tanist doctor --acls` prints the commands that grant missing rights.");
    }

    let mut text = text!("\nWhat would help\n");
    for ((operation, resource), purposes) in grants {
        let line = format!(
            "  Grant {operation} on {resource}, so that Tanist can {}.",
            join_and(purposes)
        );
        text.push(&wrap(&line, style));
    }

    text.extend(
        lines
            .into_iter()
            .map(|line| wrap(&format!("  {line}"), style)),
    );
    text
}

fn abilities(checkup: &Checkup, style: Style) -> String {
    let mut rows = table(style, &["ability", "possible"]);
    for (ability, access) in &checkup.access {
        let possible = match access {
            Access::Allowed => "yes".to_owned(),
            Access::MissingRight => {
                let (operation, resource) = ability.right();
                format!("no: the user lacks {operation} on {resource}")
            }
            Access::NotOffered => "no: this cluster does not offer the request".to_owned(),
            Access::Refused(_) => "no: this cluster refuses the request".to_owned(),
            Access::Unanswered(why) => format!("unknown: {}", escape(why)),
        };
        rows.add_row([purpose(*ability).to_owned(), possible]);
    }

    table_text(&rows)
}

/// Completes the sentence "Tanist can ...".
fn purpose(ability: Ability) -> &'static str {
    match ability {
        Ability::ReadMetadata => "see brokers, partitions and ISRs",
        Ability::ReadTopicSettings => "know min.insync.replicas of each topic",
        Ability::ReadLogEnds => "see how far replicas lag",
        Ability::ReadQuorum => "tell a dead broker from one that only clients cannot reach",
        Ability::ReadReassignments => "see reassignments",
        Ability::ReadLogDirs => "see disks that fail or fill up",
        Ability::MoveLeadership => "move leadership",
        Ability::RemoveFromIsr => "take a failed broker out of the ISR",
        Ability::AddPartitions => "add partitions (tanist change)",
        Ability::ChangeTopicSettings => "change topic settings (tanist change)",
        Ability::CreateTopics => "create topics (tanist change)",
        Ability::ThrottleCopies => "limit the traffic of copies (tanist change)",
        Ability::CompareCopies => "compare surviving copies (tanist recover)",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use expect_test::expect;

    use super::*;
    use tanist_model::answer::checkup::CheckupSettings;
    use tanist_model::failover::fast_failover::{FastFailover, KafkaRelease};
    use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

    /// Returns the text for a user who has all rights except some.
    fn doctor_text(mode: Mode, exceptions: &[(Ability, Access)]) -> String {
        let mut access: BTreeMap<_, _> = Ability::ALL
            .into_iter()
            .map(|ability| (ability, Access::Allowed))
            .collect();
        access.extend(exceptions.iter().cloned());
        let view = Checkup {
            cluster: "MkU3OEVBNTcwNTJENDM2Qg".to_owned(),
            broker: "kafka-1:9092".to_owned(),
            release: KafkaRelease::V4_4,
            brokers: 3,
            topics: 12,
            partitions_per_broker: 500,
            lacks_other_replicas: false,
            no_offsets_topic: None,
            unreachable: BTreeMap::new(),
            broker_timeouts: Vec::new(),
            session_timeout: DEFAULT_SESSION_TIMEOUT,
            access,
            unneeded_rights: vec!["IdempotentWrite".to_owned()],
            unneeded_topic_rights: ["Write", "Delete"].map(str::to_owned).into(),
            settings: CheckupSettings {
                isolate_after: None,
                mode,
                mode_source: ModeSource::RunningNode,
                fast_failover: FastFailover::Tested,
                timeout: Duration::from_secs(3),
                failover_waits: Duration::ZERO,
            },
        };

        checkup(&view, Style::plain(110)).plain()
    }

    #[test]
    fn lost_host_shows_no_gain_with_default_timeouts() {
        let text = doctor_text(Mode::Auto, &[]);
        let row = text
            .lines()
            .find(|line| line.starts_with("the host is lost"));
        assert_eq!(row.unwrap().matches("about 60 s").count(), 2, "{text}");
        assert!(text.contains("\nsocket.timeout.ms="), "{text}");
    }

    #[test]
    fn doctor_says_first_whether_tanist_is_ready() {
        let missing = [Ability::ReadTopicSettings, Ability::CreateTopics]
            .map(|ability| (ability, Access::MissingRight));
        expect![[r#"
            Tanist is ready to move leadership (act.mode is "auto" on the running node).
            Kafka cluster MkU3OEVBNTcwNTJENDM2Qg: 3 brokers, 12 topics that this user may see. Tanist asked kafka-1:9092
              and changed nothing.

            If a broker fails, running producers with default timeouts wait
            FAILURE                 WITHOUT TANIST  WITH TANIST  NEW CLIENTS: ACKS=ALL  OTHER REQUESTS
            the process dies        about 10 s      about 10 s   about 10 s             about 0.4 s
            the process hangs       about 60 s      about 60 s   about 10 s             about 3.4 s
            the host is lost        about 60 s      about 60 s   about 10 s             about 3.4 s
            clients cannot connect  until repaired  about 60 s   about 3.4 s            about 3.4 s
            the disk hangs          until repaired  about 60 s   about 43 s             about 3.4 s
            followers cannot copy   until repaired  about 6.4 s  about 6.4 s            about 0 s
            These are estimates for 500 partitions on a broker and broker.session.timeout.ms = 9000, from measurements
              with 6 and 500 partitions. They assume that the active controller survives. The last two columns are for
              clients that connect after the failure, with Tanist.
            Producers that were connected to a broker that hangs wait for their own timeout, also without Tanist: 30 s in
              Java (request.timeout.ms), 60 s in librdkafka (socket.timeout.ms). Consumer groups can wait longer. To free
              them sooner, set isolate.command: a program that resets the connections of that broker, or ends it.

            A fast failover takes a failed broker out of the ISRs. Writes with acks=all then continue at once, instead of
              waiting 9 s or more for Kafka. It has two risks. First, Kafka does not document the request: other forms of
              it have halted controllers, and a patch release can change it. Second, if the broker that forwards the
              request hangs just then, partitions can lose their replica on the failed broker. That is estimated to be
              rare. If a proxy then resets the connection, all of them can. No acks=all record is lost: Tanist alerts you,
              and adds the replicas again when their broker is healthy.
            Tanist does not use it here, because Tanist does not know min.insync.replicas.

            What would help
              Grant DescribeConfigs on all topics, so that Tanist can know min.insync.replicas of each topic.
              `tanist doctor --acls` prints the commands that grant missing rights.

            If a whole host is lost
            A host that loses its power or network closes no connection. New leaders then do not help running applications
              until their own timeouts end. Tanist cannot see the settings of clients. Details: docs/guides/lost-host.md

            # Producers and consumers: Java
            request.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Producers and consumers: librdkafka
            socket.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

              gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With these
                        settings and Kafka alone, they paused for about 10 s. Transactions can still wait 30 s for their
                        coordinator.
              price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                        enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait more than
                        2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).

            If the host had the active controller, brokers with default timeouts forward Tanist's requests to it for 30 s.
              Tanist is then no faster than Kafka alone.

            What Tanist can do on this cluster
            ABILITY                                                     POSSIBLE
            see brokers, partitions and ISRs                            yes
            know min.insync.replicas of each topic                      no: the user lacks DescribeConfigs on all topics
            see how far replicas lag                                    yes
            tell a dead broker from one that only clients cannot reach  yes
            see reassignments                                           yes
            see disks that fail or fill up                              yes
            move leadership                                             yes
            take a failed broker out of the ISR                         yes
            add partitions (tanist change)                              yes
            change topic settings (tanist change)                       yes
            create topics (tanist change)                               no: the user lacks Create on the cluster
            limit the traffic of copies (tanist change)                 yes
            compare surviving copies (tanist recover)                   yes

            This user has rights that Tanist does not need (IdempotentWrite on the cluster; Write and Delete on topics).
              If Kafka has an authorizer, create a user that has only the rights in `tanist doctor --acls`.
        "#]].assert_eq(&doctor_text(Mode::Auto, &missing));
    }

    #[test]
    fn doctor_says_what_happens_if_a_failover_is_refused() {
        let first_part = |exceptions: &[(Ability, Access)]| {
            let text = doctor_text(Mode::Auto, exceptions);
            text.split("\nWhat Tanist can do")
                .next()
                .unwrap_or_default()
                .to_owned()
        };
        let refused = Access::Refused("Duplicate partition.".to_owned());
        expect![[r#"
            Tanist is ready to move leadership (act.mode is "auto" on the running node).
            Kafka cluster MkU3OEVBNTcwNTJENDM2Qg: 3 brokers, 12 topics that this user may see. Tanist asked kafka-1:9092
              and changed nothing.

            If a broker fails, running producers with default timeouts wait
            FAILURE                 WITHOUT TANIST  WITH TANIST  NEW CLIENTS: ACKS=ALL  OTHER REQUESTS
            the process dies        about 10 s      about 10 s   about 10 s             about 0.4 s
            the process hangs       about 60 s      about 60 s   about 10 s             about 3.4 s
            the host is lost        about 60 s      about 60 s   about 10 s             about 3.4 s
            clients cannot connect  until repaired  about 60 s   about 3.4 s            about 3.4 s
            the disk hangs          until repaired  about 60 s   about 43 s             about 3.4 s
            followers cannot copy   until repaired  about 6.4 s  about 6.4 s            about 0 s
            These are estimates for 500 partitions on a broker and broker.session.timeout.ms = 9000, from measurements
              with 6 and 500 partitions. They assume that the active controller survives. The last two columns are for
              clients that connect after the failure, with Tanist.
            Producers that were connected to a broker that hangs wait for their own timeout, also without Tanist: 30 s in
              Java (request.timeout.ms), 60 s in librdkafka (socket.timeout.ms). Consumer groups can wait longer. To free
              them sooner, set isolate.command: a program that resets the connections of that broker, or ends it.
            This cluster does not let Tanist take a failed broker out of the ISR (Duplicate partition). Tanist then only
              elects new leaders: reads and writes with acks=1 work again at once, but writes with acks=all wait until
              Kafka itself removes the broker.

            If a whole host is lost
            A host that loses its power or network closes no connection. New leaders then do not help running applications
              until their own timeouts end. Tanist cannot see the settings of clients. Details: docs/guides/lost-host.md

            # Producers and consumers: Java
            request.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Producers and consumers: librdkafka
            socket.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

              gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With these
                        settings and Kafka alone, they paused for about 10 s. Transactions can still wait 30 s for their
                        coordinator.
              price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                        enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait more than
                        2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).

            If the host had the active controller, brokers with default timeouts forward Tanist's requests to it for 30 s.
              Tanist is then no faster than Kafka alone.
        "#]]
        .assert_eq(&first_part(&[(Ability::RemoveFromIsr, refused)]));

        let missing = [Ability::MoveLeadership, Ability::RemoveFromIsr]
            .map(|ability| (ability, Access::MissingRight));
        expect![[r#"
            Tanist leaves failovers to Kafka, because its user lacks Alter on the cluster (act.mode is "auto" on the
              running node).
            Kafka cluster MkU3OEVBNTcwNTJENDM2Qg: 3 brokers, 12 topics that this user may see. Tanist asked kafka-1:9092
              and changed nothing.

            If a broker fails, running producers with default timeouts wait
            FAILURE                 WITHOUT TANIST  WITH TANIST     NEW CLIENTS: ACKS=ALL  OTHER REQUESTS
            the process dies        about 10 s      about 10 s      about 10 s             about 10 s
            the process hangs       about 60 s      about 60 s      about 10 s             about 10 s
            the host is lost        about 60 s      about 60 s      about 10 s             about 10 s
            clients cannot connect  until repaired  until repaired  until repaired         until repaired
            the disk hangs          until repaired  until repaired  until repaired         until repaired
            followers cannot copy   until repaired  until repaired  until repaired         until repaired
            These are estimates for 500 partitions on a broker and broker.session.timeout.ms = 9000, from measurements
              with 6 and 500 partitions. They assume that the active controller survives. The last two columns are for
              clients that connect after the failure, with Tanist.
            Producers that were connected to a broker that hangs wait for their own timeout, also without Tanist: 30 s in
              Java (request.timeout.ms), 60 s in librdkafka (socket.timeout.ms). Consumer groups can wait longer. To free
              them sooner, set isolate.command: a program that resets the connections of that broker, or ends it.

            A fast failover takes a failed broker out of the ISRs. Writes with acks=all then continue at once, instead of
              waiting 9 s or more for Kafka. It has two risks. First, Kafka does not document the request: other forms of
              it have halted controllers, and a patch release can change it. Second, if the broker that forwards the
              request hangs just then, partitions can lose their replica on the failed broker. That is estimated to be
              rare. If a proxy then resets the connection, all of them can. No acks=all record is lost: Tanist alerts you,
              and adds the replicas again when their broker is healthy.
            It is tested on Kafka 4.4, which this broker runs. To send only documented requests:
              tanist change setting act.fast_failover=never

            What would help
              Grant Alter on the cluster, so that Tanist can move leadership and take a failed broker out of the ISR.
              `tanist doctor --acls` prints the commands that grant missing rights.

            If a whole host is lost
            A host that loses its power or network closes no connection. New leaders then do not help running applications
              until their own timeouts end. Tanist cannot see the settings of clients. Details: docs/guides/lost-host.md

            # Producers and consumers: Java
            request.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

            # Producers and consumers: librdkafka
            socket.timeout.ms=3000
            socket.connection.setup.timeout.ms=2000

              gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With these
                        settings and Kafka alone, they paused for about 10 s. Transactions can still wait 30 s for their
                        coordinator.
              price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                        enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait more than
                        2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).

            If the host had the active controller, brokers with default timeouts forward Tanist's requests to it for 30 s.
              Tanist is then no faster than Kafka alone.
        "#]]
        .assert_eq(&first_part(&missing));
    }
}
