//! Tests the event loop with ports that fail.

use std::collections::BTreeSet;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

use super::*;
use crate::ports::{Applied, PeerMessage};
use tanist_controller::event::{OperationId, PauseFile, ReadBackResult};
use tanist_controller::{ControllerOptions, LlmReview};
use tanist_failover::policy::Policy;
use tanist_model::audit::chunk::to_entries;
use tanist_model::audit::record::{Body, RECORD_VERSION};
use tanist_model::basics::canonical_json::{from_canonical_bytes, to_canonical_bytes};
use tanist_model::basics::ids::{BrokerId, Digest, Listener, RaftIndex, Term, TopicId};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::plan::Step;
use tanist_model::failover::review::{Review, ReviewBrief};

/// A port that has no events, and panics if it is asked to do something.
struct Broken;

impl Probe for Broken {
    fn request(&self, _: ProbeRequest) {}

    async fn next(&mut self) -> Option<Observation> {
        std::future::pending().await
    }
}

impl Actuator for Broken {
    async fn apply(&self, _: &Step, _: Term, _: Duration) -> Applied {
        panic!("a step")
    }

    async fn read_back(
        &self,
        _: &BTreeSet<BrokerId>,
        _topics: &BTreeSet<TopicId>,
    ) -> ReadBackResult {
        panic!("a read-back")
    }
}

impl Reviewer for Broken {
    async fn review(&self, _: &ReviewBrief, _: Duration) -> Review {
        panic!("a review")
    }
}

/// A `Consensus` port that returns the given events.
struct Events(Vec<ConsensusEvent>);

impl Consensus for Events {
    fn propose(&mut self, _: Vec<Vec<u8>>) {}

    fn send(&mut self, _: NodeId, _: PeerMessage) {}

    fn transfer_leadership(&mut self, _: NodeId) {}

    fn save_snapshot(&mut self, _: RaftIndex, _: Vec<u8>) {}

    async fn next(&mut self) -> Option<ConsensusEvent> {
        match self.0.pop() {
            Some(event) => Some(event),
            None => std::future::pending().await,
        }
    }
}

/// Runs the event loop with an optional first effect and the given events, and returns why it
/// stopped.
async fn stop_reason(effect: Option<Effect>, events: Vec<ConsensusEvent>) -> StopReason {
    let options = ControllerOptions {
        me: NodeId(1),
        voters: (1..=3).map(NodeId).collect(),
        policy: Policy::default(),
        replicas_min: 3,
        listener: Listener::clients(),
        colocated_brokers: BTreeSet::new(),
        llm_review: LlmReview::Off,
        isolate_after: None,
        bootstrap_servers: Vec::new(),
        pause_file: PauseFile::Absent,
    };

    let controller = Controller::new(options, tanist_controller::state::State::default());
    let roles = watch::channel(NodeRole::Leaderless(Term(0))).0;
    let ports = Ports {
        probe: Broken,
        actuator: Arc::new(Broken),
        roles,
        consensus: Events(events),
        reviewer: Arc::new(Broken),
    };

    let inputs = Inputs {
        requests: mpsc::channel(1).1,
        pause_file: mpsc::channel(1).1,
        history_rebuilt: mpsc::channel(1).1,
        audit_report: watch::Sender::default().subscribe(),
        authentication_problems: mpsc::channel(1).1,
        group_summaries: mpsc::channel(1).1,
        refusals: mpsc::channel(1).1,
        planned: mpsc::channel(1).1,
    };
    let now = || Now {
        at: Timestamp(1),
        wall_ms: 0,
    };

    let mut driver = Driver::new(controller, ports, inputs, Outputs::default(), now);
    effect.into_iter().for_each(|effect| driver.execute(effect));
    driver
        .run(tokio::time::sleep(Duration::from_secs(10)))
        .await
}

#[tokio::test]
async fn node_stops_if_a_task_of_a_plan_panics() {
    let effect = Effect::ReadBack {
        operation: OperationId(1),
        excluded: BTreeSet::new(),
        topics: BTreeSet::new(),
    };
    let reason = stop_reason(Some(effect), Vec::new()).await;
    assert!(
        matches!(&reason, StopReason::TaskPanicked(why) if why.contains("a read-back")),
        "{reason}"
    );
}

#[tokio::test]
async fn large_record_is_decoded_on_another_thread() {
    let cpu_time = || Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap());
    let settings = (0..30_000)
        .map(|number| (format!("s{number:05}"), "\"v\"".repeat(20)))
        .collect();
    let record = AuditRecord {
        version: RECORD_VERSION,
        at: LogTime(7),
        wall_ms: 5,
        written_by: NodeId(2),
        term: Term(2),
        policy: Digest([0; 32]),
        incident: None,
        login: None,
        body: Body::PolicyChanged { settings },
    };

    let bytes = to_canonical_bytes(&record).unwrap();
    let started_at = cpu_time();
    from_canonical_bytes::<AuditRecord>(&bytes).unwrap();
    let decoding = cpu_time() - started_at;
    let entries = (1..).zip(to_entries(bytes).unwrap());
    let mut events: Vec<_> = entries
        .map(|(index, entry)| ConsensusEvent::Committed {
            index: RaftIndex(index),
            entry,
        })
        .collect();

    // This last event stops the event loop, but only after the loop has handled the large record
    // before it.
    events.push(ConsensusEvent::Faulted("done".to_owned()));
    events.reverse();
    let started_at = cpu_time();
    let reason = stop_reason(None, events).await;
    let loop_time = cpu_time() - started_at;
    assert_eq!(reason, StopReason::Faulted("done".to_owned()));
    assert!(
        loop_time < decoding / 2,
        "the event loop was busy for {loop_time:?}, decoding takes {decoding:?}"
    );
}

#[tokio::test]
async fn node_stops_at_a_record_of_a_newer_version() {
    let entry =
        |version: u16| format!(r#"{{"body":"from_the_future","version":{version}}}"#).into_bytes();
    let committed = |index, version| ConsensusEvent::Committed {
        index: RaftIndex(index),
        entry: entry(version),
    };
    let reason = stop_reason(None, vec![committed(1, 999)]).await;
    assert!(
        matches!(
            &reason,
            StopReason::Faulted(why) if why.contains("entry 1") && why.ends_with("upgrade Tanist")
        ),
        "{reason}"
    );
}
