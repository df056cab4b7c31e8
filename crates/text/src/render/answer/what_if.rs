//! `tanist whatif`: what a failure would do to the cluster, with Tanist and without it. The web
//! page shows the same sentences.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tanist_model::answer::dry_run::{
    ActionSummary, ApplicationWait, BrokerFate, BrokerForecast, ControllersAfter, DecisionSummary,
    ForecastBasis, LeaderLoad, NewLeaders, SingleFailure, SingleFailuresView, UnknownFact,
    WhatIfView,
};
use tanist_model::answer::impact::TopicCounts;
use tanist_model::answer::risk::{FailureForecast, Risk};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::outlook::{BrokerFailure, Outage, Outlook};
use tanist_model::kafka::metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use tanist_model::kafka::timeouts::CLIENT_TIMEOUT;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::FailureTarget;

use super::doctor::outage_text;
use super::risks::{partitions, risk_text, stopped_text, targets_text, total};
use crate::render::failover::fast_failover;
use crate::render::failover::plans::plan_lines;
use crate::render::formatting::{
    TopicNames, bytes_text, count_text, duration_text, escape, join_and, join_commas,
    quote_final_command, table, table_text, utc_seconds, wrap,
};
use crate::render::{Style, review_lines, sentences};
use crate::{Text, ToText, actions, text};

/// A table in the terminal has at most this many rows. `-o json` has all of them.
const ROWS_MAX: usize = 20;

/// Tanist's decisions are listed for at most this many brokers, or groups of brokers with the same
/// decision.
const DECISIONS_MAX: usize = 6;

/// The column titles of the table that compares Tanist with Kafka alone.
pub const COMPARISON_HEAD: [&str; 3] = ["", "Kafka alone", "With Tanist"];
/// The column titles of the table of new leaders.
pub const LEADERS_HEAD: [&str; 5] = [
    "Partitions",
    "Now",
    "Kafka alone",
    "With Tanist",
    "Last known lag (best first)",
];
/// The column titles of the table of topics that would stop working.
pub const STOPPED_HEAD: [&str; 3] = ["Topic", "Without leader", "Refuse acks=all"];
/// The column titles of the table of all single failures.
pub const FAILURES_HEAD: [&str; 7] = [
    "Fails",
    "Without leader",
    "Refuse acks=all",
    "Leaders",
    "Kafka alone",
    "With Tanist",
    "Tanist",
];

/// Explains the table of all single failures.
pub const FAILURES_NOTE: &str = "The times say how long running applications wait for partitions \
    that do not stop. Kafka's controllers and Tanist's nodes fail too only if they are known to \
    share a broker's host.";

pub(crate) fn what_if(view: &WhatIfView, style: Style) -> Text {
    let mut text = wrap(&headline(view), style);
    text.extend(explanation(view).iter().map(|line| wrap(line, style)));
    if view.decisions.is_empty() {
        return text;
    }

    text += &rows_text(&COMPARISON_HEAD, comparison_rows(view), style);
    text += &rows_text(&STOPPED_HEAD, stopped_rows(view.expected()), style);
    text += "\nWhat Tanist decides\n";
    text.extend(
        decision_lines(view)
            .iter()
            .map(|line| wrap(&text!("  {}", line), style)),
    );
    text += &rows_text(&LEADERS_HEAD, leader_rows(view), style);
    text += &rows_text(
        &["Broker", "Rack", "Leads now", "Kafka alone", "With Tanist"],
        broker_rows(view),
        style,
    );

    if view
        .brokers
        .iter()
        .any(|broker| broker.now.partitions > 0 && broker.now.bytes_in_per_s.is_none())
    {
        text += "The traffic is not known yet: Tanist measures it during its first minute.\n";
    }

    let names = TopicNames::from_map(&view.topics);
    for (broker, plan) in view
        .decisions
        .iter()
        .filter_map(|decision| Some((decision.broker, decision.plan.as_ref()?)))
    {
        text += &format!("\nThe plan for {broker}\n");
        text.extend(
            plan_lines(plan, &names)
                .iter()
                .map(|line| wrap(line, style)),
        );
    }

    text + "\n" + &wrap(&basis_text(&view.basis), style)
}

pub(crate) fn single_failures(view: &SingleFailuresView, style: Style) -> Text {
    let mut text = wrap(&failures_headline(view), style);
    text.extend(
        basis_warnings(&view.basis)
            .iter()
            .map(|line| wrap(line, style)),
    );
    let mut rows = table(style, &FAILURES_HEAD);
    rows.add_rows(view.failures.iter().map(failure_row));
    text += &format!("\n{}\n", table_text(&rows));

    text += &wrap(&FAILURES_NOTE.to_text(), style);
    if let Some(worst) = view.failures.first() {
        let question = WhatIf {
            failed: [worst.failed.clone()].into(),
            fault: view.fault,
            ..WhatIf::default()
        };
        text += &wrap(
            &text!("Details of the worst: {}", actions::what_if(question)),
            style,
        );
    }

    text + &wrap(&basis_text(&view.basis), style)
}

/// Returns an empty line and a table. Returns nothing if there are no rows.
fn rows_text<const COLUMNS: usize>(
    head: &[&str; COLUMNS],
    rows: Vec<[String; COLUMNS]>,
    style: Style,
) -> String {
    let more = match rows.len() {
        0 => return String::new(),
        1..=ROWS_MAX => String::new(),
        all => format!(
            "and {} more (to see them: -o json)\n",
            all.saturating_sub(ROWS_MAX)
        ),
    };
    let mut listed = table(style, head);
    listed.add_rows(rows.into_iter().take(ROWS_MAX));
    format!("\n{}{more}", table_text(&listed))
}

/// Says how one broker fails: "crashes", "has a disk that hangs".
pub fn fault_text(fault: BrokerFailure) -> &'static str {
    let [one, _] = fault_verbs(fault);
    one
}

/// Returns the verb phrase for a kind of failure, in the singular and in the plural.
fn fault_verbs(fault: BrokerFailure) -> [&'static str; 2] {
    match fault {
        BrokerFailure::Crash => ["fails", "fail"],
        BrokerFailure::Hang => ["hangs or loses power", "hang or lose power"],
        BrokerFailure::ClientsCutOff => ["is cut off from clients", "are cut off from clients"],
        BrokerFailure::DiskStalled => ["has a disk that hangs", "have disks that hang"],
        BrokerFailure::FollowersCutOff => {
            ["is cut off from followers", "are cut off from followers"]
        }
    }
}

/// Names a failure: "b1 fails", "b1 and rack a hang".
pub fn failure_text(failed: &BTreeSet<FailureTarget>, fault: BrokerFailure) -> String {
    let [one, several] = fault_verbs(fault);
    format!(
        "{} {}",
        targets_text(failed),
        if failed.len() == 1 { one } else { several }
    )
}

/// Says what stops, and how long running applications wait, if no person does anything.
pub fn headline(view: &WhatIfView) -> String {
    let expected = view.expected();
    if view.decisions.is_empty() {
        let (is, it) = if expected.failed.len() == 1 {
            ("is", "it")
        } else {
            ("are", "them")
        };
        return format!(
            "{} {is} already down, so nothing else stops because of {it}.",
            targets_text(&expected.failed)
        );
    }

    let nothing = match (view.basis.is_complete(), view.basis.stopped.is_empty()) {
        (false, _) => "it is not known whether topics stop",
        (true, false) => "nothing else stops",
        (true, true) => "no topic stops",
    };
    let coordinators = coordinators_text(view);
    let result = match (stopped_text(expected), applications_text(view)) {
        (Some(stopped), Some(wait)) if coordinators.is_empty() => {
            format!("{stopped}. For other partitions, {wait}")
        }
        (Some(stopped), Some(wait)) => format!("{stopped}{coordinators}. Other {wait}"),
        (Some(stopped), None) => stopped + &coordinators,
        (None, Some(wait)) if view.basis.throttle.is_some() => {
            format!("{wait} (a replication throttle can add 30 s or more), but {nothing} for good")
        }
        (None, Some(wait)) => format!("{wait}, but {nothing} for good"),
        (None, None) => nothing.to_owned(),
    };
    format!(
        "If {} now, {result}.",
        failure_text(&expected.failed, view.fault)
    )
}

/// Says how many transactional producers and consumer groups stop, in sentences that follow another
/// one. Kafka spreads them evenly over the partitions of its two internal topics.
fn coordinators_text(view: &WhatIfView) -> String {
    let expected = view.expected();
    let mut text = String::new();
    for (topic, consequence) in [
        (
            TRANSACTIONS_TOPIC,
            "transactional producers stop, whatever topics they write to",
        ),
        (
            OFFSETS_TOPIC,
            "consumer groups can neither commit nor rebalance, whatever topics they read",
        ),
    ] {
        let count = |counts: &TopicCounts| u64::from(counts.get(topic).copied().unwrap_or(0));
        let stopped = count(&expected.offline) + count(&expected.under_min_isr);
        let all = count(&view.coordinator_partitions);
        if stopped == 0 {
            continue;
        }

        text += &if stopped < all {
            format!(
                ". About {} % of the {consequence}",
                (stopped * 100).div_ceil(all)
            )
        } else {
            format!(". All {consequence}")
        };
    }

    text
}

/// Says how long running applications would wait. Returns `None` if the forecast has no wait that
/// ends by itself.
fn applications_text(view: &WhatIfView) -> Option<String> {
    let wait = view.applications?.expected;
    let is_freed = wait.time()? < CLIENT_TIMEOUT && view.isolates_after.is_some();
    let mut text = format!("running applications wait {}", outage_text(wait));
    if is_freed && view.fault == BrokerFailure::Hang && view.leaders_lost() > 0 {
        text += &format!(
            " ({} if isolate.command cannot reach the host)",
            outage_text(Outage::About(CLIENT_TIMEOUT))
        );
    }
    Some(text)
}

/// Returns whether running applications wait longer than the failover takes.
fn applications_wait_longer(view: &WhatIfView) -> bool {
    view.applications
        .zip(view.outage)
        .is_some_and(|(wait, outage)| wait.with_tanist != outage.acks_all)
}

/// Says what happens to Kafka's controllers.
fn controllers_text(view: &WhatIfView) -> Option<Text> {
    Some(match view.controllers {
        ControllersAfter::KeepMajority => return None,
        ControllersAfter::ElectAnother => text!(
            "Kafka's active controller fails too. All times include the election of a new one."
        ),
        ControllersAfter::ForwardingBlocked => text!(
            "Kafka's active controller fails too. The brokers keep forwarding Tanist's requests to \
             it (controller.socket.timeout.ms), so Tanist cannot act before Kafka does."
        ),
        ControllersAfter::LoseMajority => text!(
            "Kafka's controllers run on these brokers, and lose their majority. Neither Kafka nor \
             Tanist can then elect a leader."
        ),
        // `basis_warnings` already warns that Tanist cannot read which controllers Kafka has.
        ControllersAfter::Unknown if view.basis.unknown.contains(&UnknownFact::Controllers) => {
            return None;
        }
        ControllersAfter::Unknown => text!(
            "It is not known where Kafka's controllers run. This assumes that the active one and \
             a majority survive."
        ),
    })
}

/// Says what the forecast assumes about Tanist's own nodes.
fn nodes_text(view: &WhatIfView) -> Option<Text> {
    let lost = view.lost_nodes.as_ref()?;
    Some(if lost.is_empty() {
        text!("This assumes that Tanist's own nodes run elsewhere (node.shares_host_with).")
    } else {
        text!(
            "Tanist loses {} too (node.shares_host_with). It needs a majority of its nodes, and \
             can take longer if it loses the trio leader.",
            join_and(lost)
        )
    })
}

/// Returns the sentences that follow the headline.
pub fn explanation(view: &WhatIfView) -> Vec<Text> {
    let mut lines = basis_warnings(&view.basis);
    lines.extend(view.outage.and_then(|outage| waiting_text(view, outage)));
    if applications_wait_longer(view) && view.fault != BrokerFailure::Crash {
        lines.push(text!(
            "Connected producers wait for their own timeout: by default 60 s in librdkafka, and \
             30 s in Java. Consumer groups can wait longer. For shorter timeouts, see `{}`.",
            actions::command("tanist doctor")
        ));
    }
    if view.outage.is_none()
        && view.fault.stops_process()
        && view.with_tanist.stops_writes()
        && view.basis.throttle.is_none()
    {
        lines.push("No failover helps: these writes fail until enough brokers are back.".into());
    }

    if !view.decisions.is_empty() {
        lines.extend(controllers_text(view));
        lines.extend(nodes_text(view));
    }

    lines.extend(view.isolates_after.map(|after| {
        text!(
            "After {}, Tanist runs isolate.command to free connected clients. That cannot be \
             undone.",
            duration_text(after)
        )
    }));
    lines.extend(about_fault(view));
    if view.unread_replicas > 0 {
        lines.push(text!(
            "The leaders are not certain, because Tanist has no recent log end offsets of {}. It \
             reads them at a real failure.",
            count_text(view.unread_replicas, "new or idle replica")
        ));
    }

    let FailureForecast {
        relieved,
        at_min_isr,
        ..
    } = view.expected();
    if !relieved.is_empty() {
        let (accept, them) = if total(relieved) == 1 {
            ("accepts", "it")
        } else {
            ("accept", "them")
        };
        lines.push(text!(
            "{} {accept} writes again then, because other brokers lead {them}.",
            partitions(relieved)
        ));
    }

    if !at_min_isr.is_empty() {
        lines.push(text!(
            "One more failure would then stop writes to {}.",
            partitions(at_min_isr)
        ));
    }

    if view.with_tanist.stops_writes() && view.fault.stops_process() {
        lines.push(text!(
            "To see why these topics stop, and how to prevent it: {}",
            actions::risks()
        ));
    }

    lines
}

/// Returns a caveat for this kind of failure: what the forecast assumes, or when the real outcome
/// would differ.
fn about_fault(view: &WhatIfView) -> Option<Text> {
    let failed = &view.expected().failed;
    match view.fault {
        _ if view.outage.is_none() => None,
        BrokerFailure::Crash => {
            let silent = WhatIf {
                failed: failed.clone(),
                fault: BrokerFailure::Hang,
                ..WhatIf::default()
            };
            Some(text!(
                "If a host loses its power or network, clients wait longer: see `{}`.",
                actions::what_if(silent)
            ))
        }
        BrokerFailure::ClientsCutOff => Some(
            "This assumes that Tanist cannot connect either. If it can, its plan waits for \
             an approval."
                .into(),
        ),
        BrokerFailure::DiskStalled => {
            Some("Tanist sees a disk that hangs only while clients write to it.".into())
        }
        BrokerFailure::Hang | BrokerFailure::FollowersCutOff => None,
    }
}

/// Says how long writes would wait, and whether Tanist or Kafka would end the wait.
fn waiting_text(view: &WhatIfView, outage: Outlook) -> Option<Text> {
    let others = match (
        view.with_tanist.stops_writes(),
        applications_wait_longer(view),
    ) {
        (true, true) => "the other writes of new clients",
        (true, false) => "the other writes",
        (false, true) => "writes of new clients",
        (false, false) => "writes",
    };
    let elects =
        view.fault.stops_process() && view.leaders.iter().any(|group| group.kafka_alone.is_some());
    let alone = outage_text(outage.without_tanist);
    let with_tanist = outage_text(outage.acks_all);
    let kafka = match outage.without_tanist.time() {
        Some(_) if elects && !view.kafka_alone.offline.is_empty() => {
            format!("Kafka replaces the other leaders after {alone}")
        }
        Some(_) if elects => {
            format!("Kafka replaces the leaders after {alone}")
        }
        Some(_) => format!("Kafka shrinks the ISRs after {alone}"),
        None => "Kafka does not notice this failure".to_owned(),
    };

    Some(match view.reaction()? {
        ActionSummary::Acts => {
            text!(
                "Tanist acts by itself, and {others} work again after {with_tanist}. Without it, \
                 {kafka}."
            )
        }
        ActionSummary::AsksForApproval => {
            text!("Tanist's plan waits for an approval, and {kafka}.")
        }
        ActionSummary::OnlyRecords => text!(
            "The mode is observe, so Tanist only records its plan, and {kafka}. With that plan, \
             {others} would work again after {with_tanist}."
        ),
        ActionSummary::DoesNotAct(_) | ActionSummary::DoesNotNotice => {
            text!("Tanist does not act, and {kafka}.")
        }
    })
}

/// Returns warnings about why the forecast may be too optimistic, such as facts that Tanist could
/// not read.
pub fn basis_warnings(basis: &ForecastBasis) -> Vec<Text> {
    let unknown = basis.unknown.iter().map(|fact| match fact {
        UnknownFact::Metadata => {
            text!(
                "Tanist cannot read Kafka's metadata, so this answer is old: see `{}`.",
                actions::status()
            )
        }
        UnknownFact::Controllers => text!(
            "Tanist cannot read which controllers Kafka has, so they may fail too: see `{}`.",
            actions::command("tanist doctor")
        ),
        UnknownFact::MinIsr => {
            "Tanist does not know min.insync.replicas of all topics, so more can stop. It needs \
             the DescribeConfigs permission, and up to 30 s for a new topic."
                .to_text()
        }
        UnknownFact::HiddenPartitions(hidden) => risk_text(&Risk::HiddenPartitions(hidden.clone())),
        UnknownFact::Racks(brokers) => risk_text(&Risk::NoRack {
            brokers: brokers.clone(),
        }),
    });

    let accept = if total(&basis.stopped) == 1 {
        "accepts"
    } else {
        "accept"
    };
    let stopped = (!basis.stopped.is_empty()).then(|| {
        text!(
            "{} {accept} no writes already: see `{}`.",
            partitions(&basis.stopped),
            actions::status()
        )
    });

    let throttle = basis.throttle.as_ref().map(|throttle| {
        text!(
            "{} {}.",
            sentences::election_under_throttle(throttle),
            quote_final_command(sentences::lift_throttle(&throttle.topics))
        )
    });

    throttle.into_iter().chain(unknown).chain(stopped).collect()
}

/// Says that a forecast is a dry run, and from which time its data is.
pub fn basis_text(basis: &ForecastBasis) -> String {
    format!(
        "This is a dry run on the cluster as it was at {} UTC. It has changed nothing. Times are \
         estimates.",
        utc_seconds(basis.wall_ms)
    )
}

/// Returns the rows below [`COMPARISON_HEAD`].
pub fn comparison_rows(view: &WhatIfView) -> Vec<[String; 3]> {
    let row = |name: &str, [alone, with_tanist]: [String; 2]| [name.to_owned(), alone, with_tanist];
    let count = |of: fn(&FailureForecast) -> &TopicCounts| {
        [&view.kafka_alone, &view.with_tanist].map(|forecast| total(of(forecast)).to_string())
    };
    let most = |of: fn(&BrokerForecast) -> LeaderLoad| {
        view.brokers
            .iter()
            .map(|broker| of(broker).partitions)
            .max()
            .unwrap_or_default()
            .to_string()
    };

    let mut rows = Vec::new();
    if let Some((wait, outage)) = view.applications.zip(view.outage) {
        let running = [wait.kafka_alone, wait.with_tanist];
        let new = [outage.without_tanist, outage.acks_all];
        rows.push(row("Running applications wait", running.map(outage_text)));
        if new != running {
            rows.push(row("New clients wait", new.map(outage_text)));
        }

        if view.fault == BrokerFailure::Crash
            && outage.acks_all == outage.without_tanist
            && outage.others != outage.acks_all
        {
            rows.push(row(
                "Reads and acks=1 wait",
                [outage.without_tanist, outage.others].map(outage_text),
            ));
        }
    }

    rows.push(row(
        "Partitions without a leader",
        count(|forecast| &forecast.offline),
    ));
    rows.push(row(
        "Partitions that refuse acks=all",
        count(|forecast| &forecast.under_min_isr),
    ));
    rows.push(row(
        "Most leaders on one broker",
        [
            most(|broker| broker.kafka_alone),
            most(|broker| broker.with_tanist),
        ],
    ));

    rows
}

/// Returns the rows below [`STOPPED_HEAD`], the topics with the most partitions first.
pub fn stopped_rows(
    FailureForecast {
        offline,
        under_min_isr,
        ..
    }: &FailureForecast,
) -> Vec<[String; 3]> {
    let count = |counts: &TopicCounts, topic: &String| counts.get(topic).copied().unwrap_or(0);
    let topics: BTreeSet<&String> = offline.keys().chain(under_min_isr.keys()).collect();
    let mut rows: Vec<_> = topics
        .into_iter()
        .map(|topic| (topic, count(offline, topic), count(under_min_isr, topic)))
        .collect();
    rows.sort_by_key(|(topic, offline, refusing)| (Reverse((*offline, *refusing)), *topic));
    rows.into_iter()
        .map(|(topic, offline, refusing)| {
            [escape(topic), offline.to_string(), refusing.to_string()]
        })
        .collect()
}

/// Says what Tanist would do about each failed broker, with the plan's side effects and the
/// language model's review.
pub fn decision_lines(view: &WhatIfView) -> Vec<Text> {
    let names = TopicNames::from_map(&view.topics);
    let mut lines = Vec::new();
    // Give brokers one line together if they have the same plan, or the same reason for having none
    // to run. This is usual when a whole rack fails.
    let groups = view.decisions.chunk_by(|one, next| {
        let has_own_plan = one.conclusion.reaction.has_plan_to_run()
            && one.conclusion.plan != next.conclusion.plan;
        !has_own_plan && one.conclusion.reaction == next.conclusion.reaction
    });
    for group in groups.clone().take(DECISIONS_MAX) {
        let Some(first) = group.first() else { continue };
        let brokers = join_and(group.iter().map(|decision| decision.broker));
        lines.push(text!(
            "{brokers}: {}.",
            conclusion_text(&first.conclusion, &names)
        ));
        lines.extend(
            first
                .left_in_isr
                .chunks(1)
                .map(|left| text!("{brokers}: {}.", fast_failover::left_in_isr(left))),
        );
    }

    let more: usize = groups.skip(DECISIONS_MAX).map(<[_]>::len).sum();
    lines.extend((more > 0).then(|| {
        text!(
            "The decisions about {} follow.",
            count_text(more, "more broker")
        )
    }));
    lines.extend(
        view.review
            .iter()
            .flat_map(|review| review_lines(review))
            .map(Text::from),
    );

    lines
}

/// Says what Tanist does, and the steps or the reason.
pub(crate) fn conclusion_text(conclusion: &DecisionSummary, names: &TopicNames) -> Text {
    let steps = conclusion.steps.join("; ");
    match &conclusion.reaction {
        ActionSummary::Acts => text!("Tanist acts: {steps}"),
        ActionSummary::AsksForApproval => text!("Tanist asks for an approval: {steps}"),
        ActionSummary::OnlyRecords => text!("Tanist only records this plan: {steps}"),
        ActionSummary::DoesNotAct(why) => {
            text!("Tanist does not act: {}", sentences::inaction(why, names))
        }
        ActionSummary::DoesNotNotice => {
            text!("Tanist does not notice the failure: too few of its nodes can check the broker")
        }
    }
}

pub(crate) fn leader_text(leader: Option<BrokerId>) -> String {
    leader.map_or_else(|| "none".to_owned(), |broker| broker.to_string())
}

/// Returns the rows below [`LEADERS_HEAD`].
pub fn leader_rows(view: &WhatIfView) -> Vec<[String; 5]> {
    let names = TopicNames::from_map(&view.topics);
    // Only the answer to `--details` includes plans.
    let has_details = view
        .decisions
        .iter()
        .any(|decision| decision.plan.is_some());
    let row = |leaders: &NewLeaders| {
        let candidates = join_commas(leaders.scores.iter().map(|replica| {
            let name = sentences::candidate(
                replica.broker,
                replica.rack.as_ref(),
                replica.lag_records_max,
                leaders.partitions.len(),
            );
            if has_details {
                format!("{name}: score {}", replica.score_permille)
            } else {
                name
            }
        }));
        let [now, alone, with_tanist] =
            [Some(leaders.now), leaders.kafka_alone, leaders.with_tanist].map(leader_text);
        [
            names.partitions(&leaders.partitions),
            now,
            alone,
            with_tanist,
            candidates,
        ]
    };

    view.leaders.iter().map(row).collect()
}

/// Lists the brokers whose load changes: first those that fail, then those that lead most.
fn broker_rows(view: &WhatIfView) -> Vec<[String; 5]> {
    let changes = |broker: &&BrokerForecast| {
        broker.now != broker.kafka_alone || broker.now != broker.with_tanist
    };
    let mut brokers: Vec<&BrokerForecast> = view.brokers.iter().filter(changes).collect();
    brokers.sort_by_key(|broker| {
        (
            broker.fate == BrokerFate::Works,
            Reverse(broker.with_tanist.partitions),
            broker.broker,
        )
    });

    let row = |broker: &BrokerForecast| {
        let rack = broker
            .rack
            .as_ref()
            .map_or_else(|| "-".to_owned(), |rack| escape(&rack.0));
        let [now, alone, with_tanist] =
            [broker.now, broker.kafka_alone, broker.with_tanist].map(load_text);
        [broker.broker.to_string(), rack, now, alone, with_tanist]
    };

    brokers.into_iter().map(row).collect()
}

/// Returns the number of partitions, and what clients write to them: "12 (3.4 MB/s)".
fn load_text(load: LeaderLoad) -> String {
    match load.bytes_in_per_s {
        Some(bytes) if load.partitions > 0 => {
            format!("{} ({}/s)", load.partitions, bytes_text(bytes))
        }
        Some(_) | None => load.partitions.to_string(),
    }
}

/// Says how many single failures would stop partitions, and which one is the worst.
pub fn failures_headline(view: &SingleFailuresView) -> String {
    let stopping = view
        .failures
        .iter()
        .filter(|failure| failure.stops_writes())
        .count();
    let happens = fault_text(view.fault);
    let longest_wait = view
        .failures
        .iter()
        .filter_map(|failure| failure.applications?.expected.time())
        .max();
    let has_racks = view.failures.iter().any(|failure| failure.failed.is_rack());
    let (tried, untried) = if has_racks {
        ("broker or rack", "")
    } else {
        (
            "broker",
            " For a rack, this is not known: the brokers have no rack, or all the same one.",
        )
    };

    match view.failures.first() {
        Some(worst) if stopping > 0 => format!(
            "{stopping} of {} single failures {} partitions. The worst is if {} {happens}.",
            view.failures.len(),
            if stopping == 1 { "stops" } else { "stop" },
            escape(&worst.failed.name())
        ),
        _ if !view.basis.is_complete() => {
            format!("It is not known whether topics stop if one broker or rack {happens}.")
        }
        _ => match longest_wait {
            Some(time) => format!(
                "If any one {tried} {happens}, running applications wait up to {}, but no further \
                 topic stops for good.{untried}",
                outage_text(Outage::About(time))
            ),
            None => format!("No further topic stops if any one {tried} {happens}.{untried}"),
        },
    }
}

/// Returns a row below [`FAILURES_HEAD`].
pub fn failure_row(failure: &SingleFailure) -> [String; 7] {
    let wait = |of: fn(ApplicationWait) -> Outage| {
        failure
            .applications
            .map(of)
            .map_or_else(|| "-".to_owned(), outage_text)
    };
    let reaction = match &failure.reaction {
        Some(ActionSummary::Acts) => "acts",
        Some(ActionSummary::AsksForApproval) => "asks for approval",
        Some(ActionSummary::OnlyRecords) => "only records",
        Some(ActionSummary::DoesNotAct(Inaction::Held(_))) => "holds back",
        Some(ActionSummary::DoesNotAct(Inaction::BrokersTooSlow)) => "is too late",
        Some(ActionSummary::DoesNotNotice) => "does not notice",
        Some(ActionSummary::DoesNotAct(_)) | None => "has no plan",
    };

    let or_more = if failure.has_hidden_partitions {
        " or more"
    } else {
        ""
    };

    [
        escape(&failure.failed.name()),
        format!("{}{or_more}", failure.offline),
        format!("{}{or_more}", failure.under_min_isr),
        failure.leaders.to_string(),
        wait(|times| times.kafka_alone),
        wait(|times| times.with_tanist),
        reaction.to_owned(),
    ]
}
