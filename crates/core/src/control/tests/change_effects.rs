//! What Tanist measures after a change, and what it does if things are worse.

use std::sync::Arc;
use std::time::Duration;

use super::world::{TERM, World};
use crate::control::LlmReview;
use crate::decide::fixture::partition;
use crate::decide::policy::{Mode, Policy};
use tanist_model::canonical_json::to_canonical_bytes;
use tanist_model::chain::chunk::to_entries;
use tanist_model::change::effect::{ChangeEffect, Worsening};
use tanist_model::change::{
    BalanceGoal, ChangePlan, ChangePreview, ChangeRecord, ChangeRequest, ChangeStep, ReplicaChange,
};
use tanist_model::ids::{BrokerId, Digest, NodeId, Person, RequestId};
use tanist_model::notification::AlertLevel;
use tanist_model::observation::{Fact, LogDirsReading};
use tanist_model::plan::Risk;
use tanist_model::record::{Body, RECORD_VERSION, Record};

const BALANCED: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n\
    p0..p1 led b1 of 1,2,3 isr 1,2,3 min 2\np2..p3 led b2 of 2,1,3 isr 1,2,3 min 2\n\
    p4..p5 led b3 of 3,1,2 isr 1,2,3 min 2\n";

const MEASURE_AFTER: Duration = Duration::from_secs(10);

/// Returns a world in which p2 has moved from b2 to b1, as if that were balanced.
fn balanced(mode: Mode) -> World {
    let mut policy = Policy { mode, ..Policy::default() };
    policy.change.measure_after = MEASURE_AFTER;
    let mut world = World::leading_of(BALANCED, policy, LlmReview::Off);
    world.set_traffic([10, 10, 10]);
    let ids = |ids: [i32; 3]| ids.map(BrokerId).to_vec();
    let moved = ReplicaChange { partition: partition(2), from: ids([2, 1, 3]), to: ids([1, 2, 3]) };
    let plan = ChangePlan {
        request: ChangeRequest::Balance { what: BalanceGoal::Leaders, bytes_max: None },
        risk: Risk::Reversible,
        steps: vec![ChangeStep::MoveLeaders { partitions: vec![moved] }],
        finally: None,
        preview: ChangePreview::default(),
        warnings: Vec::new(),
    };
    let at = world.controller.state().last_record_at;
    let requested = ChangeRecord::Requested {
        plan: Arc::new(plan),
        approvals_needed: 0,
        expires_at: at,
        by: Person("alice".to_owned()),
        request: RequestId(1),
        replaces: None,
        by_assistant: false,
    };
    let record = Record {
        version: RECORD_VERSION,
        at,
        wall_ms: 0,
        written_by: NodeId(2),
        term: TERM,
        policy: Digest([0; 32]),
        incident: None,
        body: Body::Change(requested),
    };
    world.proposed.extend(to_entries(to_canonical_bytes(&record).unwrap()).unwrap());
    world.commit();
    world.live(Duration::from_secs(3));
    assert_eq!(world.leader_of(2), Some(BrokerId(1)));
    world
}

impl World {
    /// Reads the log directories of all brokers while producers write this to their leaders, in MB/s.
    fn set_traffic(&mut self, traffic: [u64; 3]) {
        // Logs only grow.
        let start = self.now().at.0 * 100;
        for seconds in [0, 2] {
            for (broker, traffic) in (1..).map(BrokerId).zip(traffic) {
                let led =
                    self.topology.partitions.values().filter(|partition| partition.leader == Some(broker)).count();
                let size = start + seconds * traffic * 1_000_000 / u64::try_from(led).unwrap();
                let replica_bytes = self.topology.partitions.keys().map(|id| (*id, size)).collect();
                let sent_at = self.now().at;
                let reading =
                    LogDirsReading { broker, sent_at, dirs: Vec::new(), replica_dirs: [].into(), replica_bytes };
                self.fact(Fact::LogDirs(reading));
            }
            self.pass(Duration::from_secs(2 - seconds));
        }
    }

    fn leader_of(&self, number: i32) -> Option<BrokerId> {
        self.topology.partitions[&partition(number)].leader
    }

    fn effects(&self) -> Vec<&ChangeEffect> {
        let measured = self.records.iter().filter_map(|record| match &record.body {
            Body::Change(ChangeRecord::Measured { effect }) => Some(effect.as_ref()),
            _ => None,
        });
        measured.collect()
    }

    fn alert_levels(&self) -> Vec<AlertLevel> {
        self.controller.state().alerts.values().map(|alert| alert.level).collect()
    }
}

#[test]
fn balance_that_overloads_a_broker_is_undone_once() {
    let mut world = balanced(Mode::Auto);
    world.set_traffic([26, 2, 2]);
    world.live(MEASURE_AFTER);
    assert_eq!(world.effects(), Vec::<&ChangeEffect>::new(), "it may pass by itself");
    world.live(MEASURE_AFTER);
    assert_eq!(world.effects()[0].worse, [Worsening::BusierBroker]);
    assert_eq!(world.leader_of(2), Some(BrokerId(2)));
    assert_eq!(world.alert_levels(), [AlertLevel::Information]);
    world.live(4 * MEASURE_AFTER);
    let changes = world.controller.state().changes.values();
    let by: Vec<&str> = changes.map(|change| change.by.0.as_str()).collect();
    assert_eq!(by, ["alice", "Tanist"]);
}

#[test]
fn people_are_told_how_to_undo_a_harmful_change() {
    let mut world = balanced(Mode::Approve);
    world.set_traffic([26, 2, 2]);
    world.live(3 * MEASURE_AFTER);
    assert_eq!(world.leader_of(2), Some(BrokerId(1)));
    let alerts: Vec<_> = world.controller.state().alerts.values().collect();
    assert_eq!((alerts.len(), alerts[0].level), (1, AlertLevel::Ticket));
    let id = &alerts[0].key;
    assert!(alerts[0].details[0].ends_with(&format!("tanist change undo {id}")), "{alerts:?}");
}

#[test]
fn trouble_that_passes_is_not_blamed_on_the_change() {
    let mut world = balanced(Mode::Auto);
    world.set_traffic([26, 2, 2]);
    world.live(MEASURE_AFTER);
    world.set_traffic([10, 10, 10]);
    world.live(MEASURE_AFTER);
    assert_eq!(world.effects()[0].worse, []);
    assert_eq!(world.effects().len(), 1);
    assert_eq!(world.alert_levels(), []);
}

#[test]
fn effect_is_not_measured_while_a_broker_is_down() {
    let mut world = balanced(Mode::Auto);
    world.kill();
    world.live(3 * MEASURE_AFTER);
    assert_eq!(world.effects(), Vec::<&ChangeEffect>::new());
}
