//! The first lines of a broker's web page: its state, what happened, and what the reader should do.

use tanist_model::answer::status::{BrokerView, Quorum, StatusView};
use tanist_model::basics::ids::IncidentId;

use super::overview::{Urgency, answers};
use super::status::{hindrances, maintenance_lines, responses_against_failures};
use crate::Text;
use crate::render::change::demotions::demotion_text;
use crate::render::change::status::open_change;
use crate::render::formatting::{count_text, full_sentence};
use crate::render::sentences::problem;

/// What `tanist status` knows about one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerOverview {
    /// `None` if the broker is in a state that is planned or that ends by itself.
    pub urgency: Option<Urgency>,
    pub headline: String,
    pub incident: Option<IncidentId>,
    /// Empty if nothing has happened.
    pub happened: Vec<Text>,
    /// Empty if people need to do nothing.
    pub to_do: Vec<Text>,
}

/// Builds the first lines of a broker's web page.
pub fn broker_overview(broker: &BrokerView, view: &StatusView) -> BrokerOverview {
    let id = broker.id;
    let (urgency, headline) = verdict(broker, view);
    let incident = view.incidents.iter().find(|open| open.broker == id);
    let incident = incident.map(|open| answers(open, view));

    let mut happened: Vec<Text> = Vec::new();
    let mut to_do: Vec<Text> = Vec::new();
    if let Some(incident) = &incident {
        happened.extend([incident.happened.as_str().into(), incident.done.clone()]);
        to_do.extend(incident.to_do.as_ref().map(Text::from));
    } else if urgency == Some(Urgency::Outage) {
        happened.push(format!("{headline} No incident is open.").into());
        to_do.push(format!("Check {id}.").into());
    }

    let mut maintenance = view.maintenance.clone();
    maintenance.retain(|other, _| *other == id);
    happened.extend(maintenance_lines(&maintenance));
    if broker.partitions_led > 0 {
        to_do.extend(demotion_text(view, id));
    } else {
        happened.extend(demotion_text(view, id));
    }

    let changes = view.changes.iter();
    let demotions = changes.filter(|change| change.request.demotes_any(&[id].into()));
    to_do.extend(demotions.map(open_change));
    to_do.extend(hindrances(view, str::to_owned));

    BrokerOverview {
        urgency,
        headline,
        incident: incident.map(|incident| incident.id),
        happened,
        to_do,
    }
}

fn verdict(broker: &BrokerView, view: &StatusView) -> (Option<Urgency>, String) {
    let id = broker.id;
    let leads = format!("leads {}", count_text(broker.partitions_led, "partition"));
    let planned = |state: &str| match broker.partitions_led {
        0 => (None, format!("{id} {state}.")),
        _ => (
            Some(Urgency::AtRisk),
            format!("{id} {state}, but still {leads}."),
        ),
    };

    if view.maintenance.contains_key(&id) {
        return planned("is in maintenance");
    }
    if broker.is_unreachable() || responses_against_failures(broker, view).is_lt() {
        let more = match view.quorum {
            Quorum::Lost => format!(", and {} cannot act", view.node),
            Quorum::Present => String::new(),
        };
        let headline = format!("{id} does not respond{more}.");
        return (Some(Urgency::Outage), headline);
    }
    if let Some(kind) = broker.finding {
        let urgency = if kind.needs_failover() {
            Urgency::Outage
        } else {
            Urgency::AtRisk
        };
        return (Some(urgency), full_sentence(&problem(kind, id)));
    }
    if view.demotions.contains_key(&id) {
        return planned("is failed over");
    }

    match view.incidents.iter().find(|open| open.broker == id) {
        Some(open) if open.failback.is_some() => (
            None,
            format!("{id} is back, but does not lead all its partitions yet."),
        ),
        Some(_) => (None, format!("{id} has an open incident.")),
        None if responses_against_failures(broker, view).is_eq() => (
            Some(Urgency::Unknown),
            format!("Tanist cannot confirm that {id} works. It {leads}."),
        ),
        None => (Some(Urgency::Fine), format!("{id} works, and {leads}.")),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::{BrokerId, NodeId, Person};
    use tanist_model::basics::time::LogTime;
    use tanist_model::change::demotion::Demotion;
    use tanist_model::failover::maintenance::Maintenance;
    use tanist_model::failover::observation::{ProbeError, Reachability};
    use tanist_model::failover::snapshot::MissingData;
    use tanist_model::settings::mode::Mode;

    const B1: BrokerId = BrokerId(1);

    /// Returns b1 as n1, n2 and n3 see it.
    fn broker(partitions_led: u32, seen: [Reachability; 3]) -> BrokerView {
        let silent = BrokerView::silent(B1, Duration::ZERO);
        let sample = *silent.observations.values().next().unwrap();
        let observations = (1..).zip(seen).map(|(node, reachability)| {
            let mut observation = sample;
            observation.reachability = reachability;
            (NodeId(node), observation)
        });
        BrokerView {
            partitions_led,
            finding: None,
            observations: observations.collect(),
            ..silent
        }
    }

    fn shown(broker: &BrokerView, view: StatusView) -> String {
        let view = StatusView {
            brokers: vec![broker.clone()],
            ..view
        };
        let overview = broker_overview(broker, &view);
        let mut lines = vec![format!("{:?}: {}", overview.urgency, overview.headline)];
        let happened = overview.happened.iter().map(|line| ("happened", line));
        let to_do = overview.to_do.iter().map(|line| ("to do", line));
        for (label, line) in happened.chain(to_do) {
            lines.push(format!("  {label}: {}", line.plain()));
        }
        lines.join("\n")
    }

    #[test]
    fn page_of_a_broker_knows_each_state() {
        use Reachability::{Reachable, Refused, Unknown};
        let olga = Person("olga".to_owned());
        let working = |led| broker(led, [Reachable; 3]);

        let without_majority = StatusView {
            quorum: Quorum::Lost,
            missing: [2, 3].map(|id| MissingData::Report(NodeId(id))).into(),
            ..StatusView::empty()
        };
        let maintenance = Maintenance {
            by: olga.clone(),
            reason: "new disks".to_owned(),
            until: LogTime(0),
            until_wall_ms: 3_600_000,
        };
        let in_maintenance = StatusView {
            mode: Mode::Observe,
            maintenance: [(B1, maintenance)].into(),
            ..StatusView::empty()
        };
        let demotion = Demotion {
            by: olga.into(),
            reason: "slow disk".parse().ok(),
            until: None,
            until_wall_ms: None,
        };
        let demoted = StatusView {
            demotions: [(B1, demotion)].into(),
            ..StatusView::empty()
        };

        let pages = [
            shown(&working(2), StatusView::empty()),
            shown(
                &broker(2, [Refused, Reachable, Reachable]),
                without_majority,
            ),
            shown(
                &broker(2, [Unknown(ProbeError::Denied); 3]),
                StatusView::empty(),
            ),
            shown(&working(2), in_maintenance),
            shown(&working(0), demoted),
        ];
        expect![[r#"
            Some(Fine): b1 works, and leads 2 partitions.
            Some(Outage): b1 does not respond, and n1 cannot act.
              happened: b1 does not respond, and n1 cannot act. No incident is open.
              to do: Check b1.
              to do: Tanist cannot act: it has no trio leader, because two of its three nodes must reach each other. Start the nodes that are down and check the network between them. If nodes have lost their data, see "Lost disks" in docs/guides/backups.md.
            Some(Unknown): Tanist cannot confirm that b1 works. It leads 2 partitions.
            Some(AtRisk): b1 is in maintenance, but still leads 2 partitions.
              happened: b1 is in maintenance until 1970-01-01 01:00 UTC (olga: "new disks"). To end it earlier: tanist maintenance end --broker b1
              to do: b1 still leads 2 partitions, because Tanist only observes
            None: b1 is failed over.
              happened: b1 was failed over by olga ("slow disk"). To give its leadership back: tanist failback b1"#]].assert_eq(&pages.join("\n"));
    }
}
