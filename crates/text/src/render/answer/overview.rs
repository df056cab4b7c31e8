//! The first lines of the web page: does the cluster work, what happened, what did Tanist do, what
//! should the reader do?

use super::risks::{cannot_see, stopped_text, targets_text};
use tanist_model::answer::impact::{Availability, Impact};
use tanist_model::answer::risk::FailureForecast;
use tanist_model::answer::status::{IncidentState, IncidentView, Quorum, StatusView};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::PlanDigest;
use tanist_model::operator::notification::{LOST_RECORDS, Notification};

use super::impact::{impact_advice, impact_headline, impacts_reason};
use crate::render::alerts::AlertText;
use crate::render::change::demotions::demotion_text;
use crate::render::change::restart::open_restart;
use crate::render::change::status::open_change;
use crate::render::formatting::{
    TopicNames, capitalized, count_text, duration_text, join_and, time_text,
};
use crate::render::sentences;
use crate::{Text, text};

const NOT_ALL_KNOWN: &str = "So it does not know whether all partitions are served.";

/// How urgent the first line is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    Fine,
    /// All partitions work. But clients may still be affected by a failure, or one more failure
    /// would stop writes.
    AtRisk,
    /// Clients are affected.
    Outage,
    /// The node cannot tell, or Tanist cannot act.
    Unknown,
}

/// The first lines of the web page: whether the cluster works, and what the reader should do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overview {
    pub urgency: Urgency,
    pub headline: String,
    /// One more sentence, which can be empty.
    pub more: String,
    pub incidents: Vec<IncidentAnswers>,
    /// What a person should do apart from the incidents.
    pub to_do: Vec<Text>,
    /// The keys and the titles of the other alerts that need a person.
    pub alerts: Vec<(String, String)>,
}

/// What the web page says about an open incident: what happened, what Tanist has done, and what a
/// person should do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncidentAnswers {
    pub id: IncidentId,
    pub broker: BrokerId,
    pub happened: String,
    pub done: Text,
    /// `None` if people need to do nothing.
    pub to_do: Option<String>,
    /// The plan that waits for an approval.
    pub plan: Option<PlanDigest>,
}

/// Builds the first lines of the web page. `partition_count` is the number of all partitions.
/// `failures` has a forecast for each possible next failure, the worst first.
pub fn overview(
    view: &StatusView,
    partition_count: Option<u32>,
    failures: &[FailureForecast],
) -> Overview {
    let (urgency, headline, more) = verdict(view, partition_count, failures);
    let incidents = view
        .incidents
        .iter()
        .map(|incident| answers(incident, view))
        .collect();
    let urgent = view
        .alerts
        .iter()
        .filter(|alert| alert.needs_person() && alert.incident.is_none());

    let (first, others): (Vec<_>, Vec<_>) =
        urgent.partition(|alert| Some(*alert) == headline_alert(view));
    let steps = first.iter().flat_map(|alert| AlertText::of(alert).details);
    let alerts = others
        .iter()
        .map(|alert| (alert.key.clone(), format!("{}.", alert.title)))
        .collect();
    let waiting = view
        .changes
        .iter()
        .filter(|change| matches!(change.status, ChangeStatus::AwaitingApproval { .. }));

    // Skip the advice for an impact if the incidents of its brokers give it already. But an
    // incident does not say how to recover partitions without a leader, or to lift a throttle.
    let has_incident = |broker: &BrokerId| {
        view.incidents
            .iter()
            .any(|incident| incident.broker == *broker)
    };
    let is_new = |impact: &&Impact| {
        impact.effect == Availability::NoLeader
            || impact.throttle.is_some()
            || impact.down.is_empty()
            || !impact.down.iter().all(has_incident)
    };
    let advice = view.impacts.iter().filter(is_new).map(impact_advice);
    let advice = advice.filter(|advice| !advice.is_empty());
    let work = waiting
        .map(open_change)
        .chain(open_restart(view.restart.as_ref()));
    let leaders = view
        .brokers
        .iter()
        .filter(|broker| broker.partitions_led > 0);
    let still_leading = leaders.filter_map(|broker| demotion_text(view, broker.id));
    let mut to_do: Vec<Text> = Vec::new();
    let hindrances = super::status::hindrances(view, str::to_owned).into_iter();

    for line in hindrances
        .chain(advice)
        .chain(steps)
        .chain(still_leading)
        .chain(work)
        .chain(view.problems.iter().map(Text::from))
    {
        if !to_do.contains(&line) {
            to_do.push(line);
        }
    }

    Overview {
        urgency,
        headline,
        more,
        incidents,
        to_do,
        alerts,
    }
}

/// Returns the paging alert that becomes the headline when no partition is known to be affected. An
/// outage need not show in the partitions, for example if no client can connect.
pub(crate) fn headline_alert(view: &StatusView) -> Option<&Notification> {
    let is_outage = |alert: &&Notification| alert.is_ongoing_page() && alert.key != LOST_RECORDS;
    if view.impacts.is_empty() {
        view.alerts.iter().find(is_outage)
    } else {
        None
    }
}

fn verdict(
    view: &StatusView,
    partition_count: Option<u32>,
    failures: &[FailureForecast],
) -> (Urgency, String, String) {
    if let Some(impact) = view.impacts.first() {
        let mut whole = impact.clone();
        for other in view
            .impacts
            .iter()
            .skip(1)
            .filter(|other| other.effect == impact.effect)
        {
            for (topic, count) in &other.topics {
                let sum = whole.topics.entry(topic.clone()).or_default();
                *sum = sum.saturating_add(*count);
            }
        }

        return (
            Urgency::Outage,
            impact_headline(&whole),
            impacts_reason(&view.impacts, view.now_wall_ms),
        );
    }

    if let Some(page) = headline_alert(view) {
        let since = format!("Since {}.", time_text(page.since_wall_ms, view.now_wall_ms));
        return (
            Urgency::Outage,
            format!("{}.", capitalized(&page.title)),
            since,
        );
    }

    if let Some(others) = super::status::cut_off_from(view) {
        let more = "They carry on without it if they reach each other. Otherwise, only Kafka \
                    replaces failed brokers.";
        return (
            Urgency::Unknown,
            format!("{} cannot reach {others}.", view.node),
            more.to_owned(),
        );
    }

    if view.quorum == Quorum::Lost {
        return (
            Urgency::Unknown,
            "Tanist cannot act.".to_owned(),
            "Its nodes have no leader.".to_owned(),
        );
    }

    if let Some(hidden) = &view.hidden_partitions {
        let headline = format!("{}.", cannot_see(hidden));
        return (Urgency::Unknown, headline, NOT_ALL_KNOWN.to_owned());
    }

    match partition_count {
        // Do not report an empty cluster as healthy: it also looks empty if Tanist's Kafka user
        // lacks permissions.
        Some(0) if super::status::has_current_metadata(view) => (
            Urgency::Unknown,
            "Tanist sees no topics.".to_owned(),
            String::new(),
        ),
        Some(count) if super::status::has_current_metadata(view) => {
            verdict_without_outage(view, count, failures)
        }
        _ => {
            let why = "It has no current metadata from Kafka.".to_owned();
            (
                Urgency::Unknown,
                "This node does not know the state of the cluster.".to_owned(),
                why,
            )
        }
    }
}

/// Returns the verdict if current metadata shows no problem in any of `count` partitions.
fn verdict_without_outage(
    view: &StatusView,
    count: u32,
    failures: &[FailureForecast],
) -> (Urgency, String, String) {
    let unchecked = super::status::unchecked_leaders(view);
    if !unchecked.is_empty() {
        let headline = format!(
            "Tanist cannot confirm that {} can serve clients.",
            join_and(unchecked)
        );
        return (Urgency::Unknown, headline, NOT_ALL_KNOWN.to_owned());
    }

    if let Some(verdict) = waiting_clients(view) {
        return verdict;
    }

    if let Some(calm) = view.works_again_for {
        let headline = format!("All {} are served again.", count_text(count, "partition"));
        let more = format!(
            "Clients noticed a failure until {} ago.",
            duration_text(calm)
        );
        return (Urgency::AtRisk, headline, more);
    }

    let headline = if count == 1 {
        "The only partition is served.".to_owned()
    } else {
        format!("All {} are served.", count_text(count, "partition"))
    };
    let has_failed = view
        .brokers
        .iter()
        .any(|broker| broker.is_unreachable() || broker.finding.is_some());
    let is_at_risk = has_failed && failures.first().is_some_and(FailureForecast::stops_writes);
    let urgency = if is_at_risk {
        Urgency::AtRisk
    } else {
        Urgency::Fine
    };

    (
        urgency,
        headline,
        failures.first().map(next_failure).unwrap_or_default(),
    )
}

/// Returns the verdict if all partitions work, but clients may still wait for a silent broker.
fn waiting_clients(view: &StatusView) -> Option<(Urgency, String, String)> {
    let awaited = super::status::awaited_brokers(view);
    if awaited.is_empty() {
        return None;
    }

    let headline = format!(
        "All partitions are served, but clients may still wait for {}.",
        join_and(&awaited)
    );
    Some((
        Urgency::AtRisk,
        headline,
        crate::render::alerts::own_timeouts(&awaited),
    ))
}

/// Says what the worst single failure would stop now.
fn next_failure(forecast: &FailureForecast) -> String {
    let failed = targets_text(&forecast.failed);
    stopped_text(forecast)
        .map(|stopped| format!("If {failed} fails now, {stopped}."))
        .unwrap_or_default()
}

pub(super) fn answers(incident: &IncidentView, view: &StatusView) -> IncidentAnswers {
    let IncidentView {
        id,
        kind,
        broker,
        open_for,
        state,
        failback,
        ..
    } = incident;

    let open_ms = u64::try_from(open_for.as_millis()).unwrap_or_default();
    let noticed_at = time_text(view.now_wall_ms.saturating_sub(open_ms), view.now_wall_ms);
    let consequences = crate::render::failover::fast_failover::consequences(incident);
    let done = consequences
        .iter()
        .fold(what_tanist_did(incident), |text, clause| {
            text!("{} But {clause}.", text)
        });
    let responds_again = view
        .brokers
        .iter()
        .any(|listed| listed.id == *broker && listed.responds());
    let to_do = match state {
        Some(IncidentState::PendingApproval(_)) => {
            Some("Approve the plan, or reject it.".to_owned())
        }
        _ if *kind == FindingKind::MetadataLagging && failback.is_none() => {
            let leads = view
                .brokers
                .iter()
                .any(|listed| listed.id == *broker && listed.partitions_led > 0);
            let help = if leads {
                " If its disk hangs, stop it, so that other brokers lead its partitions."
            } else {
                ""
            };
            Some(format!(
                "Check the disk of {broker}, and its connection to the controllers.{help}"
            ))
        }
        _ if kind.is_gray() => {
            sentences::gray_remedy(*kind, *broker).map(|remedy| format!("{}.", remedy.plain()))
        }
        _ if responds_again || failback.is_some() => None,
        _ if *kind == FindingKind::ClientListenerUnreachable => Some(format!(
            "Check the client listener, advertised.listeners and the network of {broker}."
        )),
        _ if *kind == FindingKind::BrokerUnresponsive => {
            Some(format!("Restart {broker}, or check its host."))
        }
        _ if kind.has_stopped() => Some(format!("{}.", super::status::start_again(*broker, view))),
        _ => Some(format!("Check {broker}.")),
    };

    let happened = if kind.is_gray() && failback.is_some() {
        format!(
            "{}. Noticed at {noticed_at}.",
            sentences::past_problem(*kind, *broker)
        )
    } else if responds_again && !kind.is_gray() {
        format!(
            "{}. Noticed at {noticed_at}. Now it responds.",
            sentences::past_problem(*kind, *broker)
        )
    } else {
        format!(
            "{}. Noticed at {noticed_at}.",
            sentences::problem(*kind, *broker)
        )
    };

    let plan = match state {
        Some(IncidentState::PendingApproval(plan)) => Some(*plan),
        _ => None,
    };
    IncidentAnswers {
        id: *id,
        broker: *broker,
        happened: capitalized(&happened),
        done,
        to_do,
        plan,
    }
}

fn what_tanist_did(incident: &IncidentView) -> Text {
    let IncidentView {
        kind,
        broker,
        state,
        failed_over,
        failback,
        ..
    } = incident;

    match (state, failback) {
        (Some(IncidentState::PendingApproval(_)), _) => {
            "Tanist made a plan, which waits for approval.".into()
        }
        (Some(IncidentState::WouldAct(_)), _) => {
            "Nothing, because the mode is observe. It has only recorded its plan.".into()
        }
        (Some(IncidentState::InFlight(_)), Some(_)) => {
            text!("Tanist is returning the leadership to {broker}.")
        }
        (Some(IncidentState::InFlight(_)), None) => {
            "Tanist is moving the leadership to other brokers.".into()
        }
        (Some(IncidentState::NoAction(why @ Inaction::Held(_))), Some(failback))
            if failback.remaining.is_zero() =>
        {
            text!(
                "Tanist does not return the leadership to {broker} yet: {}.",
                sentences::inaction(why, &TopicNames::default())
            )
        }
        (_, Some(failback)) if *kind == FindingKind::SlowFollower => text!(
            "Tanist returns to the old leaders and replica orders {}.",
            super::status::failback_time(failback)
        ),
        (_, Some(failback)) => {
            text!(
                "Tanist returns the leadership to {broker} {}.",
                super::status::failback_time(failback)
            )
        }
        (Some(IncidentState::NoAction(why @ Inaction::Held(_))), None) => {
            text!(
                "Nothing: {}.",
                sentences::inaction(why, &TopicNames::default())
            )
        }
        _ if *failed_over && *kind == FindingKind::SlowFollower => {
            "Tanist has taken it out of the ISRs.".into()
        }
        _ if *failed_over => "Tanist has let other brokers take over.".into(),
        (
            Some(IncidentState::NoAction(Inaction::NoPlan(
                NoPlan::NothingAffected | NoPlan::LeftInIsr(_),
            ))),
            None,
        ) if *kind != FindingKind::SlowFollower => "Nothing is left for Tanist to move.".into(),
        (Some(IncidentState::NoAction(why)), None) => {
            text!(
                "Nothing: {}.",
                sentences::inaction(why, &TopicNames::default())
            )
        }
        (Some(IncidentState::Executed { status, .. }), None) => {
            text!("Its plan: {}.", sentences::outcome(*status))
        }
        (None, None) => "Tanist has not decided yet.".into(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use tanist_model::answer::impact::BrokerTrouble;
    use tanist_model::change::restart::Restart;
    use tanist_model::settings::alert_level::AlertLevel;

    fn lines(overview: &Overview) -> String {
        let to_do = overview.to_do.iter().map(Text::plain);
        [overview.headline.clone(), overview.more.clone()]
            .into_iter()
            .chain(to_do)
            .collect::<Vec<_>>()
            .join("|")
    }

    #[test]
    fn outage_comes_first_and_the_lost_majority_is_not_hidden() {
        let mut view = StatusView::empty();
        assert_eq!(
            lines(&overview(&view, Some(6), &[])),
            "All 6 partitions are served.|"
        );
        assert_eq!(overview(&view, None, &[]).urgency, Urgency::Unknown);
        view.quorum = Quorum::Lost;
        let text = lines(&overview(&view, Some(6), &[]));
        assert!(
            text.starts_with("Tanist cannot act.|") && text.contains("Start the nodes"),
            "{text}"
        );

        view.impacts.push(Impact {
            fenced_but_running: [].into(),
            stalled_disks: [].into(),
            with_lost_records: [].into(),
            effect: Availability::RefusesWrites,
            down: BTreeSet::from([BrokerId(1), BrokerId(2)]),
            hung: BTreeSet::from([BrokerId(2)]),
            trouble: BrokerTrouble::Down,
            followers: BTreeSet::new(),
            leaders: BTreeSet::new(),
            throttle: None,
            topics: [("orders".to_owned(), 3)].into(),
            since_wall_ms: None,
        });

        let text = lines(&overview(&view, Some(6), &[]));
        let expected =
            "3 partitions of orders refuse writes with acks=all.|Because b1 and b2 are down.|";
        assert!(
            text.starts_with(expected) && text.contains("Tanist cannot act:"),
            "{text}"
        );
        assert!(text.ends_with("|Start b1 and restart b2."), "{text}");

        view.impacts[0].stalled_disks.insert(BrokerId(2));
        view.impacts[0].with_lost_records.insert(BrokerId(1));
        let text = lines(&overview(&view, Some(6), &[]));
        for part in [
            "b1 is down, and the disk of b2 hangs.|",
            "|Copy the log directories of b1 ",
            ". Start b1. Check the storage of b2, and restart it when",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn open_restart_is_shown() {
        let view = StatusView {
            restart: Some(Restart::sample("b1 b2")),
            ..StatusView::empty()
        };
        let text = lines(&overview(&view, Some(6), &[]));
        assert!(
            text.contains("|ada runs a restart.")
                && text.contains("|Not restarted yet: b1 and b2|"),
            "{text}"
        );
    }

    #[test]
    fn verdict_has_only_the_title_of_an_alert() {
        let alert = |key: &str, level| Notification {
            details: vec![format!("Check {key}.")],
            ..Notification::new(key, level, &format!("{key} fails"), 0)
        };
        let alerts = vec![
            alert("authentication", AlertLevel::Page),
            alert("n3", AlertLevel::Ticket),
        ];
        let overview = overview(
            &StatusView {
                alerts,
                now_wall_ms: 1,
                ..StatusView::empty()
            },
            Some(6),
            &[],
        );

        assert_eq!(
            lines(&overview),
            "Authentication fails.|Since 00:00:00 UTC.|Check authentication."
        );
        assert_eq!(overview.alerts, [("n3".to_owned(), "n3 fails.".to_owned())]);
    }
}
