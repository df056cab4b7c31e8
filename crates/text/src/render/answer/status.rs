//! `tanist status`: first whether the cluster works and what needs a person, then the tables, then
//! the details.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::time::Duration;

use comfy_table::{Cell, Color};

use tanist_model::answer::impact::{Availability, PartitionsAtRisk};
use tanist_model::answer::risk::Risk;
use tanist_model::answer::status::{
    BrokerView, FailbackDelay, FailbackView, FailoverObstacle, IncidentState, IncidentView,
    NodeView, ObservationView, PauseView, Quorum, StatusView,
};
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::maintenance::{Maintenance, Maintenances};
use tanist_model::failover::observation::{ProbeKind, Reachability};
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::failover::snapshot::MissingData;
use tanist_model::operator::notification::{LOST_RECORDS, Notification};
use tanist_model::settings::changeable::ChangedSettings;
use tanist_model::settings::mode::Mode;
use tanist_model::settings::people::PersonSetting;

use super::impact::impact_lines;
use super::replication::age_warning;
use super::risks::risk_text;
use crate::render::alerts::{AlertText, alert_line};
use crate::render::change::demotions::demotion_lines;
use crate::render::change::restart::open_restart;
use crate::render::change::status::open_change;
use crate::render::failover::fast_failover;
use crate::render::failover::plans::plan_state;
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, join_and, join_commas, join_sentences, quoted,
    table, table_text, texts, time_text, utc_minute_text, utc_text, wrap,
};
use crate::render::kafka::probe_errors::{probe_error_lines, probe_error_name, probe_subject};
use crate::render::{Colour, Style, sentences};
use crate::{Text, actions, text};

/// How long clients may wait for a silent broker. Several timeouts can follow each other: a
/// consumer group with default settings has waited for over 100 s. This is the longest
/// `socket.timeout.ms` that librdkafka accepts.
const CLIENTS_WAIT_MAX: Duration = Duration::from_mins(5);

pub(crate) fn status(view: &StatusView, style: Style) -> Text {
    let mut text = impact_lines(&view.impacts, view.now_wall_ms, style);
    text += &wrap(&summary(view), style);
    text.extend(at_risk(view.at_risk).map(|line| wrap(&line, style)));
    if let Some(hidden) = &view.hidden_partitions {
        text += &wrap(&risk_text(&Risk::HiddenPartitions(hidden.clone())), style);
    }
    text.extend(cannot_act(view).iter().map(|line| wrap(line, style)));
    let plans = view.plans.iter().map(|plan| {
        let digest = plan.digest.short();
        text!(
            "{digest} for {} {} (details: {})",
            plan.incident,
            plan_state(&plan.state),
            actions::show_plan(&plan.digest)
        )
    });

    let untested = fast_failover::untested_releases(&view.releases, view.fast_failover);
    text.push(&sections(
        [
            (
                "Open incidents",
                view.incidents
                    .iter()
                    .map(|incident| incident_text(incident, view))
                    .collect(),
            ),
            ("Alerts", alerts(view).map(alert_line).collect()),
            (
                "For information",
                view.alerts
                    .iter()
                    .filter(|alert| !alert.needs_person())
                    .map(|alert| AlertText::of(alert).title)
                    .collect(),
            ),
            ("Plans", plans.collect()),
            ("Changes", view.changes.iter().map(open_change).collect()),
            ("Planned work", maintenance_lines(&view.maintenance)),
            ("Rolling restart", open_restart(view.restart.as_ref())),
            ("Leadership", demotion_lines(view)),
            (
                "Problems of this node",
                texts(view.problems.iter().map(|problem| escape(problem))),
            ),
            ("Disks", texts(failed_log_dirs(view))),
            (
                "Settings",
                changed_settings(&view.settings)
                    .chain(texts(other_policies(view)))
                    .chain(untested)
                    .collect(),
            ),
        ],
        style,
    ));

    text.push("\n");
    if !view.brokers.is_empty() {
        text.push(&format!("{}\n", brokers(view, style)));
    }
    if !view.nodes.iter().all(is_fine) {
        text.push(&format!("{}\n", nodes(view, style)));
    }

    text.push(&wrap(&details(view), style));
    if has_current_metadata(view) {
        text.push(&age_warning(Duration::ZERO, view.partitions_age, style));
    }
    text.push(&sections(
        [
            (
                "This node cannot check",
                texts(probe_error_lines(
                    &view.unavailable_probes,
                    view.cluster.as_ref(),
                )),
            ),
            ("Data that this node lacks", texts(missing(view))),
        ],
        style,
    ));

    text
}

/// Returns the sections that have lines.
pub(crate) fn sections<const N: usize>(sections: [(&str, Vec<Text>); N], style: Style) -> Text {
    let mut text = Text::default();
    for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
        text.push(&format!("\n{title}\n"));
        text.extend(lines.iter().map(|line| wrap(&text!("  {}", line), style)));
    }
    text
}

/// Says whether clients can work, how many brokers do, and how much needs attention.
fn summary(view: &StatusView) -> String {
    let reachable = view.brokers.iter().filter(|broker| broker.is_reachable());
    let brokers = match view.brokers.len() {
        0 => "no broker is known yet".to_owned(),
        all => format!(
            "{} of {} reachable",
            reachable.count(),
            count_text(all, "broker")
        ),
    };

    let count = |number: usize, noun: &str| {
        if number == 0 {
            format!("no {noun}s")
        } else {
            count_text(number, noun)
        }
    };
    let unchecked = unchecked_leaders(view);
    let has_page = super::overview::headline_alert(view).is_some();

    let writes_wait = view.incidents.iter().any(|incident| {
        matches!(
            incident.state,
            Some(IncidentState::NoAction(Inaction::NoPlan(
                NoPlan::LeftInIsr(_)
            )))
        )
    });
    let hung = awaited_brokers(view);

    let clients = match view.works_again_for {
        _ if !view.impacts.is_empty() || writes_wait || view.brokers.is_empty() => String::new(),
        _ if !has_current_metadata(view) => {
            "the state of the partitions is unknown without current metadata; ".to_owned()
        }
        _ if !unchecked.is_empty() => format!(
            "it is unknown whether clients can use the partitions of {}; ",
            join_and(unchecked)
        ),
        _ if has_page || view.hidden_partitions.is_some() => String::new(),
        _ if !hung.is_empty() => {
            format!(
                "all partitions work, but clients that were connected to {} may still wait for \
                 their own timeouts; ",
                join_and(hung)
            )
        }
        Some(calm) => {
            format!(
                "clients can use all partitions again, but noticed a failure until {} ago; ",
                duration_text(calm)
            )
        }
        None => "clients can use all partitions; ".to_owned(),
    };

    let listed = alerts(view).count();
    let open_alerts = match (listed, view.alerts.len().saturating_sub(listed)) {
        (_, 0) => count(listed, "alert"),
        (0, others) => format!("{} for information", count(others, "alert")),
        (_, others) => format!("{} and {others} for information", count(listed, "alert")),
    };

    format!(
        "{clients}{brokers}, {}, {open_alerts} ({})",
        count(view.incidents.len(), "open incident"),
        time_text(view.now_wall_ms, view.now_wall_ms)
    )
}

/// Returns whether this node knows which brokers lead now.
pub(crate) fn has_current_metadata(view: &StatusView) -> bool {
    !view.missing.contains(&MissingData::ClusterMetadata)
        && !view
            .unavailable_probes
            .iter()
            .any(|probe| probe.probe == ProbeKind::Metadata)
}

/// Returns the partition leaders that are not known to work: the nodes do not reach them now, or
/// Tanist doubts that their partitions work. A broker can be in this list although Tanist has found
/// no failure of it.
pub(crate) fn unchecked_leaders(view: &StatusView) -> Vec<BrokerId> {
    view.brokers
        .iter()
        .filter(|broker| broker.partitions_led > 0)
        .filter(|broker| !is_reached_now(broker, view) || view.doubted_leaders.contains(&broker.id))
        .map(|broker| broker.id)
        .collect()
}

/// Returns whether more nodes get responses from a broker than fail to reach it.
fn is_reached_now(broker: &BrokerView, view: &StatusView) -> bool {
    responses_against_failures(broker, view).is_gt()
}

/// Compares how many nodes get responses from a broker with how many fail to reach it. A node does
/// not count if its report is old, or if it still waits for a response.
pub(crate) fn responses_against_failures(broker: &BrokerView, view: &StatusView) -> Ordering {
    let current = broker
        .observations
        .iter()
        .filter(|(node, _)| !view.missing.contains(&MissingData::Report(**node)))
        .map(|(_, seen)| seen.reachability);
    let failed = current.clone().filter(|seen| seen.is_unreachable());
    let responded =
        current.filter(|seen| matches!(seen, Reachability::Reachable | Reachability::Recovering));

    responded.count().cmp(&failed.count())
}

/// Returns the silent brokers for which clients may still wait. New leaders do not free a client:
/// it keeps a request until the connection responds, closes or times out.
pub(crate) fn awaited_brokers(view: &StatusView) -> Vec<BrokerId> {
    view.brokers
        .iter()
        .filter(|broker| {
            view.incidents
                .iter()
                .any(|incident| holds_clients(broker, incident))
        })
        .map(|broker| broker.id)
        .collect()
}

fn holds_clients(broker: &BrokerView, incident: &IncidentView) -> bool {
    let is_seen = |wanted: Reachability| {
        broker
            .observations
            .values()
            .any(|seen| seen.reachability == wanted)
    };
    let is_silent = is_seen(Reachability::TimedOut)
        || (incident.kind.hangs()
            && !is_seen(Reachability::Refused)
            && !is_seen(Reachability::Closed));

    incident.broker == broker.id
        && incident.open_for < CLIENTS_WAIT_MAX
        && broker.trouble.is_some()
        && is_silent
}

/// Says which partitions the next failure would stop, if there are any.
fn at_risk(
    PartitionsAtRisk {
        no_replica_to_spare,
        one_replica,
    }: PartitionsAtRisk,
) -> Option<Text> {
    let have = |count| {
        format!(
            "{} {}",
            count_text(count, "partition"),
            if count == 1 { "has" } else { "have" }
        )
    };
    let parts = [
        (no_replica_to_spare > 0)
            .then(|| format!("{} no replica to spare", have(no_replica_to_spare))),
        (one_replica > 0).then(|| format!("{} only one replica", have(one_replica))),
    ];

    let parts = join_and(parts.into_iter().flatten());
    (!parts.is_empty()).then(|| {
        text!(
            "AT RISK: {parts}. To see what the next failure stops: {}",
            actions::risks()
        )
    })
}

/// Returns the alerts that need a person. `status` shows only the titles of the others.
fn alerts(view: &StatusView) -> impl Iterator<Item = &Notification> {
    view.alerts.iter().filter(|alert| alert.needs_person())
}

/// Names the other nodes if this one reaches none of them. They may still have a trio leader.
pub(crate) fn cut_off_from(view: &StatusView) -> Option<String> {
    let others: Vec<&NodeView> = view
        .nodes
        .iter()
        .filter(|node| node.id != view.node)
        .collect();
    let is_cut_off = view.quorum == Quorum::Lost
        && !others.is_empty()
        && !others.iter().any(|node| node.is_heard());
    is_cut_off.then(|| join_and(others.iter().map(|node| node.id)))
}

/// Says why Tanist cannot act now, and how to change that.
fn cannot_act(view: &StatusView) -> Vec<Text> {
    // The capitals are for terminals without colours.
    let mut lines = hindrances(view, str::to_uppercase);
    if view.mode == Mode::Observe {
        lines.push(if view.is_single_node() {
            sentences::SINGLE_NODE.into()
        } else {
            sentences::observe_only()
        });
    }
    lines
}

/// Says what keeps Tanist from acting, apart from its mode. `emphasize` changes the first words of
/// each line.
pub fn hindrances(view: &StatusView, emphasize: fn(&str) -> String) -> Vec<Text> {
    let [cannot_act_here, cannot_act, paused] =
        ["Tanist cannot act here", "Tanist cannot act", "Paused"].map(emphasize);
    let mut lines = Vec::new();
    if view.quorum == Quorum::Lost {
        lines.push(match cut_off_from(view) {
            Some(others) => text!(
                "{cannot_act_here}: {} cannot reach {others}. Ask one of them. If they do not \
                 respond either, start them, or check the network between the nodes.",
                view.node
            ),
            None if view.is_single_node() => {
                "This node is starting. If this lasts, check its disk.".into()
            }
            None => text!(
                "{cannot_act}: it has no trio leader, because two of its three nodes must reach \
                 each other. Start the nodes that are down and check the network between them. If \
                 nodes have lost their data, see \"Lost disks\" in docs/guides/backups.md."
            ),
        });
    }

    // In mode `observe`, do not warn that Kafka denies `DescribeQuorum` or does not offer it. The
    // controllers may be healthy, and Tanist does not fail over in that mode anyway.
    if let Some(obstacle) = view.failover_obstacle
        && (obstacle != FailoverObstacle::ControllersHidden || view.mode != Mode::Observe)
    {
        let could_not = emphasize("Tanist could not fail over now");
        let why = obstacle_text(obstacle);
        lines.push(text!("{could_not}: {why}."));
    }

    lines.extend(view.paused.as_ref().map(|pause| match pause {
        PauseView::ByPerson {
            by,
            reason,
            since_wall_ms,
        } => text!(
            "{paused} by {} since {} UTC: {}. To continue: {}",
            escape(&by.0),
            utc_text(*since_wall_ms),
            quoted(reason),
            actions::resume()
        ),
        PauseView::ByFile { node } => {
            text!(
                "{paused} by the file PAUSE in the data directory of {node}. To continue, delete \
                 this file: `tanist node resume --config FILE` does this."
            )
        }
        PauseView::UntilSecondNode => text!(
            "{paused} until a second node has joined. Follow \"Lost disks\" in \
             docs/guides/backups.md."
        ),
        PauseView::FileUnreadable { node } => text!(
            "{paused} because {node} cannot check whether the file PAUSE exists. Check the disk \
             and the permissions of its data directory."
        ),
    }));

    lines
}

fn obstacle_text(obstacle: FailoverObstacle) -> String {
    match obstacle {
        FailoverObstacle::NodesAbstain => {
            "too few of its nodes vote. Check that they get enough CPU time, and that they reach \
             most brokers"
                .to_owned()
        }
        FailoverObstacle::ControllerUnreachable => {
            "no node reaches Kafka's active controller. If this lasts, check the controllers, and \
             the brokers' connections to them"
                .to_owned()
        }
        FailoverObstacle::ControllersHidden => {
            "Kafka does not show its controllers to Tanist's user. Run `tanist doctor` to see \
             whether a permission is missing. If not, Tanist can only watch this cluster"
                .to_owned()
        }
        FailoverObstacle::BrokersTooSlow => sentences::brokers_too_slow(),
    }
}

/// Says what is wrong, and what happens next or what the reader should do.
fn incident_text(incident: &IncidentView, view: &StatusView) -> Text {
    let IncidentView {
        id,
        kind,
        broker,
        open_for,
        state,
        failback,
        ..
    } = incident;

    let responds = view
        .brokers
        .iter()
        .any(|listed| listed.id == *broker && listed.responds());
    let text: Text = match (state, failback) {
        // Do not say that the broker "is back" after a gray failure. It has responded all the time,
        // and only a failback shows whether it works again.
        (
            None | Some(IncidentState::NoAction(_) | IncidentState::Executed { .. }),
            Some(failback),
        ) if kind.is_gray() && !is_failback_held(incident) => {
            let past = sentences::past_problem(*kind, *broker);
            text!(
                "{past}; Tanist returns to the old leaders and replica orders {}",
                failback_time(failback)
            )
        }
        (Some(IncidentState::NoAction(_) | IncidentState::Executed { .. }), None)
            if kind.has_stopped() && responds =>
        {
            text!(
                "{broker} responds again; this incident ends when it has been healthy for a while"
            )
        }
        (Some(IncidentState::NoAction(_) | IncidentState::Executed { .. }), None)
            if *kind == FindingKind::SlowFollower && incident.seems_recovered =>
        {
            text!(
                "{}, and is in all its ISRs again",
                sentences::past_problem(*kind, *broker)
            )
        }
        (Some(IncidentState::InFlight(_)), Some(_)) => {
            text!("{broker} is back; Tanist is returning its leadership")
        }
        (
            Some(IncidentState::PendingApproval(plan)),
            Some(FailbackView {
                delay: Some(FailbackDelay::NeedsPerson),
                ..
            }),
        ) => text!(
            "{}; if that is repaired, approve the plan that returns its leadership: {}",
            sentences::past_problem(*kind, *broker),
            actions::show_plan(plan)
        ),
        // If the failback waits for an approval, or the guard holds it back, say so. That is more
        // useful than the time until the failback is due.
        (Some(IncidentState::PendingApproval(plan)), Some(_)) => text!(
            "{broker} is back; the plan that returns its leadership waits for your approval: {}",
            actions::show_plan(plan)
        ),
        (
            Some(IncidentState::NoAction(
                why @ (Inaction::Held(_) | Inaction::NoPlan(NoPlan::NotReadyToRestore(..))),
            )),
            Some(failback),
        ) if failback.remaining.is_zero() && incident.open_requests.is_empty() => {
            let why = sentences::inaction(why, &TopicNames::default());
            text!(
                "{broker} is back; Tanist does not return its leadership yet: {}",
                why
            )
        }
        (_, None) => {
            let next = state.as_ref().map_or_else(
                || "Tanist has not decided yet".into(),
                |state| next_text(incident, state, view),
            );
            text!("{}; {}", sentences::problem(*kind, *broker), next)
        }
        (_, Some(failback)) => text!(
            "{broker} is back; Tanist returns its leadership {}",
            failback_time(failback)
        ),
    };

    let text = Text::join(
        [text]
            .into_iter()
            .chain(texts(fast_failover::consequences(incident))),
        "; ",
    );
    text!(
        "{id}: {} (open for {}; details: {})",
        text,
        duration_text(*open_for),
        actions::why(*id)
    )
}

/// Says when leadership returns to a broker, and why that takes longer than it first seemed.
pub(crate) fn failback_time(failback: &FailbackView) -> String {
    let remaining = duration_text(failback.remaining);
    let stable_time = duration_text(failback.stable_time);
    match failback.delay {
        Some(FailbackDelay::KeepsPausing) => "when it no longer pauses for seconds".to_owned(),
        Some(FailbackDelay::Slow) => "when it is no longer slow".to_owned(),
        Some(FailbackDelay::NoLeader) => {
            "later: partitions without a leader need one first".to_owned()
        }
        Some(FailbackDelay::LostReplicas) => "when its lost replicas are back".to_owned(),
        Some(FailbackDelay::NeedsPerson) => {
            "when a person says that it is repaired: see the alert".to_owned()
        }
        Some(FailbackDelay::NeedsCanary) if failback.remaining.is_zero() => {
            "if its canary partition passes".to_owned()
        }
        Some(FailbackDelay::NeedsCanary) => {
            format!("if its canary partition passes; it gets that partition in {remaining}")
        }
        _ if failback.remaining.is_zero() => "as soon as it can".to_owned(),
        Some(FailbackDelay::RespondedLate) => {
            format!(
                "in {remaining}: it responded late, so the {stable_time} for which it must be \
                 healthy began again"
            )
        }
        None => format!("in {remaining}, when it has been healthy for {stable_time}"),
    }
}

/// Returns whether a failback waits for replicas, or is due but held back by the guard.
fn is_failback_held(incident: &IncidentView) -> bool {
    match &incident.state {
        Some(IncidentState::NoAction(Inaction::NoPlan(NoPlan::NotReadyToRestore(..)))) => true,
        Some(IncidentState::NoAction(Inaction::Held(_))) => {
            let failback = incident.failback.as_ref();
            failback.is_some_and(|due| due.remaining.is_zero()) && incident.open_requests.is_empty()
        }
        _ => false,
    }
}

/// Says who leads a broker's partitions after its failover. The new leaders may have failed too.
fn leaders_after_failover(broker: BrokerId, view: &StatusView) -> &'static str {
    let mut brokers = view.brokers.iter();
    let mut text = if brokers.any(|own| own.id == broker && own.partitions_led > 0) {
        "it still leads partitions after its failover"
    } else {
        "other brokers lead its partitions"
    };
    for impact in &view.impacts {
        match impact.effect {
            Availability::NoLeader if impact.down.contains(&broker) => {
                return "it has replicas of partitions without a leader";
            }
            Availability::NoLeader | Availability::LeaderUnreachable => {
                text = "its failover has ended";
            }
            Availability::RefusesWrites | Availability::AtMinIsr | Availability::Full => {}
        }
    }
    text
}

/// Tells the reader to start a broker, or first to read the alert about lost records if there is
/// one. After an unclean election, the old leader deletes the last copy of those records when it
/// starts.
pub(crate) fn start_again(broker: BrokerId, view: &StatusView) -> String {
    if view.alerts.iter().any(|alert| alert.key == LOST_RECORDS) {
        format!("Read the alert about lost records before you start {broker}")
    } else {
        format!("Start {broker} again")
    }
}

fn next_text(incident: &IncidentView, state: &IncidentState, view: &StatusView) -> Text {
    match state {
        IncidentState::InFlight(_)
            if incident.failed_over && incident.kind.hangs()
                || incident.kind == FindingKind::SlowFollower =>
        {
            "Tanist carries out a plan".into()
        }
        IncidentState::InFlight(_) => "Tanist is moving the leadership of its partitions".into(),
        IncidentState::PendingApproval(plan) => {
            text!(
                "a plan waits for your approval: {}",
                actions::show_plan(plan)
            )
        }
        IncidentState::WouldAct(plan) => {
            text!(
                "Tanist has only recorded a plan, because the mode is observe: {}",
                actions::show_plan(plan)
            )
        }
        IncidentState::NoAction(Inaction::NoPlan(NoPlan::LeftInIsr(_))) => {
            if incident.kind == FindingKind::SlowFollower {
                "it is still in the ISR of partitions that it follows".into()
            } else {
                "it leads no partitions now".into()
            }
        }
        IncidentState::NoAction(Inaction::NoPlan(_) | Inaction::NothingToDo(_))
        | IncidentState::Executed {
            status: OutcomeStatus::Done,
            ..
        } if incident.failed_over => {
            let IncidentView { broker, kind, .. } = incident;
            let next = match kind {
                FindingKind::BrokerCrashed => Text::from(start_again(*broker, view)),
                _ => sentences::gray_remedy(*kind, *broker)
                    .unwrap_or_else(|| text!("Check {broker}")),
            };
            let done = if *kind == FindingKind::SlowFollower {
                "Tanist has taken it out of the ISRs"
            } else {
                leaders_after_failover(*broker, view)
            };
            text!("{done}. {}", next)
        }
        IncidentState::NoAction(Inaction::NoPlan(NoPlan::NothingAffected)) => {
            "nothing is left for Tanist to move".into()
        }
        IncidentState::NoAction(why) => {
            text!(
                "Tanist does not act: {}",
                sentences::inaction(why, &TopicNames::default())
            )
        }
        IncidentState::Executed { status, .. } => {
            text!("Tanist's plan: {}", sentences::outcome(*status))
        }
    }
}

/// Says which brokers Tanist ignores, until when, and how to end that.
pub(crate) fn maintenance_lines(all: &Maintenances) -> Vec<Text> {
    let line = |(broker, maintenance): (&BrokerId, &Maintenance)| {
        text!(
            "{broker} is in maintenance until {} UTC ({}: {}). To end it earlier: {}",
            utc_minute_text(maintenance.until_wall_ms),
            escape(&maintenance.by.0),
            quoted(&maintenance.reason),
            actions::end_maintenance(*broker)
        )
    };
    all.iter().map(line).collect()
}

fn failed_log_dirs(view: &StatusView) -> Vec<String> {
    let failed = view
        .brokers
        .iter()
        .filter_map(|broker| Some((broker.id, broker.failed_log_dirs.filter(|dirs| *dirs > 0)?)));
    failed
        .map(|(id, dirs)| {
            format!(
                "{id} has {}: check its disks",
                count_text(dirs, "failed log dir")
            )
        })
        .collect()
}

/// Says which settings do not have the value of the settings files, and how to return to it.
fn changed_settings(settings: &ChangedSettings) -> impl Iterator<Item = Text> {
    // Leave out the settings that give people their permissions. `tanist people list` shows those.
    let own = settings
        .iter()
        .filter(|(name, _)| PersonSetting::from_name(name).is_none());
    own.map(|(name, changed)| {
        let reason = changed
            .reason
            .as_ref()
            .map(|reason| format!(": {}", quoted(reason.text())))
            .unwrap_or_default();
        text!(
            "{} is {} since {} UTC ({}{reason}). To use the settings files again: {}",
            escape(name),
            escape(&changed.value),
            utc_minute_text(changed.wall_ms),
            escape(changed.by.name()),
            actions::set(name, None),
        )
    })
}

/// Names the nodes that would decide differently if they became trio leader.
fn other_policies(view: &StatusView) -> impl Iterator<Item = String> {
    let other = view
        .nodes
        .iter()
        .filter_map(|node| Some((node.id, node.policy.filter(|own| *own != view.policy)?)));

    // If the nodes run different releases, that alone can make their policies differ: a new release
    // can have more settings, or other defaults.
    let programs: BTreeSet<_> = view
        .nodes
        .iter()
        .filter_map(|node| Some(&node.version.as_ref()?.program))
        .collect();
    let advice = if programs.len() > 1 {
        "the nodes run different versions, so finish the upgrade first"
    } else {
        "give all three nodes the same settings, and compare them with `tanist config print`"
    };
    other.map(move |(node, own)| {
        format!(
            "{node} has different settings (policy {}, but {} is in force): {advice}",
            own.short(),
            view.policy.short()
        )
    })
}

fn brokers(view: &StatusView, style: Style) -> String {
    let mut table = table(
        style,
        &["broker", "rack", "state", "leads", "replicas", "reached by"],
    );
    for broker in &view.brokers {
        let rack = broker
            .rack
            .as_ref()
            .map_or_else(|| "-".to_owned(), |rack| escape(&rack.0));
        let state = sentences::broker_state(broker.state, broker.is_unreachable(), broker.finding);
        table.add_row([
            Cell::new(broker.id),
            Cell::new(rack),
            match (style.colour, broker.finding) {
                (Colour::Ansi, Some(kind)) if kind.needs_failover() => {
                    Cell::new(state).fg(Color::Red)
                }
                (Colour::Ansi, Some(_)) => Cell::new(state).fg(Color::Yellow),
                _ => Cell::new(state),
            },
            Cell::new(broker.partitions_led),
            Cell::new(broker.replicas),
            reached_by(broker, &view.nodes, style),
        ]);
    }

    table_text(&table)
}

/// Says which nodes reach a broker, in detail only if one does not.
fn reached_by(broker: &BrokerView, nodes: &[NodeView], style: Style) -> Cell {
    let is_fine = |seen: &ObservationView| {
        seen.reachability == Reachability::Reachable && !seen.metadata_lag.is_lagging()
    };
    let seen = |node: &NodeView| broker.observations.get(&node.id);
    let cell = if nodes.iter().all(|node| seen(node).is_some_and(is_fine)) {
        Cell::new("all nodes")
    } else {
        let mut views: BTreeMap<String, (Vec<NodeId>, Option<Duration>)> = BTreeMap::new();
        for node in nodes {
            let what =
                seen(node).map_or_else(|| "no report".to_owned(), |seen| observation_text(*seen));
            let view = views.entry(what).or_default();
            view.0.push(node.id);
            view.1 = view.1.max(seen(node).map(|seen| seen.unchanged_for));
        }

        let one = |(what, (nodes, lasts)): (String, (Vec<NodeId>, Option<Duration>))| {
            let lasts = lasts
                .map(|lasts| format!(" for {}", duration_text(lasts)))
                .unwrap_or_default();
            format!("{}: {what}{lasts}", join_and(nodes))
        };
        Cell::new(join_sentences(views.into_iter().map(one)))
    };

    match style.colour {
        Colour::Plain => cell,
        Colour::Ansi if broker.is_unreachable() => cell.fg(Color::Red),
        Colour::Ansi if broker.observations.values().all(is_fine) => cell.fg(Color::Green),
        Colour::Ansi => cell.fg(Color::Yellow),
    }
}

fn observation_text(seen: ObservationView) -> String {
    // Separate the two facts with "and". Otherwise the duration in the text about reachability
    // would read as the duration of the lag.
    let lag = if seen.metadata_lag.is_lagging() && !seen.reachability.is_unreachable() {
        "lagging, and "
    } else {
        ""
    };
    format!("{lag}{}", sentences::reachability(seen.reachability))
}

/// Returns whether a node reports, works well and reaches Kafka's controllers.
fn is_fine(node: &NodeView) -> bool {
    node.heard_ago.is_some()
        && node.local_health == Some(0)
        && node.reaches_controller == Some(true)
}

fn nodes(view: &StatusView, style: Style) -> String {
    let mut table = table(
        style,
        &[
            "node",
            "role",
            "last report",
            "health score",
            "kafka controller",
        ],
    );

    let unknown = || "unknown".to_owned();
    for node in &view.nodes {
        table.add_row([
            node.id.to_string(),
            node_role(node, view.trio_leader).to_owned(),
            last_report(node, view.node),
            node.local_health
                .map_or_else(unknown, |score| format!("{score} (0 best, 8 worst)")),
            match node.reaches_controller {
                Some(true) => "reachable".to_owned(),
                Some(false) => "NOT reachable".to_owned(),
                None => unknown(),
            },
        ]);
    }

    table_text(&table)
}

/// Returns the table of `tanist node list`.
pub fn node_list(view: &StatusView, style: Style) -> String {
    let mut table = table(
        style,
        &[
            "node",
            "role",
            "version",
            "reads format",
            "stored record",
            "last report",
        ],
    );

    let unknown = || "unknown".to_owned();
    for node in &view.nodes {
        let version = node.version.as_ref();
        table.add_row([
            node.id.to_string(),
            node_role(node, view.trio_leader).to_owned(),
            version.map_or_else(unknown, |version| escape(&version.program)),
            version.map_or_else(unknown, |version| version.record_version.to_string()),
            node.stored_record
                .map_or_else(unknown, |index| index.to_string()),
            last_report(node, view.node),
        ]);
    }

    table_text(&table)
}

/// Returns "leader" or "follower", or "unknown" if there is no trio leader or the node is silent.
pub fn node_role(node: &NodeView, leader: Option<NodeId>) -> &'static str {
    match leader {
        Some(leader) if leader == node.id => "leader",
        Some(_) if node.is_heard() => "follower",
        Some(_) | None => "unknown",
    }
}

fn last_report(node: &NodeView, me: NodeId) -> String {
    match node.heard_ago {
        Some(_) if node.id == me => "this node".to_owned(),
        Some(ago) => format!("{} ago", duration_text(ago)),
        None => "none".to_owned(),
    }
}

fn details(view: &StatusView) -> String {
    let mut cluster = view
        .cluster
        .as_ref()
        .map_or_else(|| "unknown".to_owned(), |id| escape(&id.0));
    if !view.releases.is_empty() {
        cluster = format!("{cluster} ({})", join_and(&view.releases));
    }

    let controller = view
        .controller
        .map_or_else(|| "unknown".to_owned(), |id| id.to_string());
    let leader = view
        .trio_leader
        .map_or_else(String::new, |leader| format!(", led by {leader}"));

    format!(
        "cluster {cluster}, active controller {controller}, mode {}{leader}, policy {}, term {}, \
         {} in the audit log",
        view.mode,
        view.policy.short(),
        view.term,
        count_text(view.audit.index.0, "record"),
    )
}

fn missing(view: &StatusView) -> Vec<String> {
    let one = |missing: &MissingData| match missing {
        MissingData::Report(node) => format!("the report of {node}"),
        MissingData::ClusterMetadata => "the cluster metadata".to_owned(),
        MissingData::LogEndOffsets(broker) => format!("the log end offsets of {broker}"),
        MissingData::Probe(probe, why) => {
            format!("{} ({})", probe_subject(*probe), probe_error_name(*why))
        }
        MissingData::MinIsr => "min.insync.replicas of some topics".to_owned(),
        MissingData::Controller => "the active controller".to_owned(),
    };

    if view.missing.is_empty() {
        return Vec::new();
    }

    let named = view
        .missing
        .iter()
        .filter(|data| !has_failed_probe(data, view));
    vec![join_commas(named.map(one))]
}

/// Returns whether `view.missing` also lists the failed probe that should have read `data`. The
/// text about that probe already names the missing data, and gives the cause.
fn has_failed_probe(data: &MissingData, view: &StatusView) -> bool {
    view.missing.iter().any(|other| {
        matches!(
            (data, other),
            (
                MissingData::ClusterMetadata,
                MissingData::Probe(ProbeKind::Metadata, _)
            ) | (
                MissingData::Controller,
                MissingData::Probe(ProbeKind::Quorum, _)
            )
        )
    })
}
