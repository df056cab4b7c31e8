//! Sample values for the tests of all crates.
//!
//! The audit records show a failover with its failback, then a pause during which the guard stops a
//! second plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::answer::change::ChangeSummary;
use crate::answer::impact::{BrokerTrouble, PartitionsAtRisk};
use crate::answer::status::{AuditHead, BrokerView, ObservationView, Quorum, StatusView};
use crate::audit::change::ChangeStatus;
use crate::audit::record::{AuditRecord, Body, Resolution};
use crate::basics::ids::{
    BrokerId, ChangeId, ClusterId, ControllerEpoch, ControllerId, Digest, IncidentId, LeaderEpoch,
    NodeId, Offset, PartitionId, Person, Rack, RecordIndex, RequestId, Term, TopicId,
};
use crate::basics::risk::Risk;
use crate::basics::time::{LogTime, Timestamp};
use crate::change::request::ChangeRequest;
use crate::change::restart::{Interruption, Restart, RestartOptions, RestartPhase, RestartStatus};
use crate::failover::decision::{DecidedAction, Decision, Inaction};
use crate::failover::fast_failover::FastFailover;
use crate::failover::finding::{Ballot, CatchUpResult, Finding, Vote};
use crate::failover::finding_kind::FindingKind;
use crate::failover::maintenance::Maintenances;
use crate::failover::observation::{
    ClientTraffic, MetadataLagState, QuorumReading, Reachability, ReadScope,
};
use crate::failover::outcome::{
    FailoverStage, Outcome, OutcomeStatus, StepOutcome, StepRefusal, StepStatus, TimelineEntry,
};
use crate::failover::plan::{
    Action, Candidate, CandidateResult, FailedRack, Ineligible, Lag, LeaderChoice,
    LogEndOffsetsAge, Move, Origin, OriginalAssignment, Plan, Precondition, Promotion,
    RecordsAtRisk, Score, Step, StepCondition,
};
use crate::failover::review::{ProceedReason, ReviewOutcome};
use crate::failover::ruling::{GuardRuling, Objection};
use crate::failover::snapshot::{ActiveConstraints, Snapshot};
use crate::kafka::metadata::{BrokerState, ClusterMetadata, Partition, PartitionSet, Topic};
use crate::kafka::per_replica::PerReplica;
use crate::operator::notification::Notification;
use crate::settings::alert_level::AlertLevel;
use crate::settings::changeable::ChangedSettings;
use crate::settings::mode::Mode;

/// The ID of the sample topic `orders`.
pub const ORDERS: TopicId = TopicId([0xaa; 16]);
const PAYMENTS: TopicId = TopicId([0xbb; 16]);
/// A made-up digest that stands for a plan in the sample audit records.
pub const PLAN: Digest = Digest([0x5e; 32]);

/// 2026-11-22 03:10:00 UTC.
const START_MS: u64 = 1_795_317_000_000;

/// Returns a broker's ID: `b(1)` is b1.
pub fn b(id: i32) -> BrokerId {
    BrokerId(id)
}

/// Returns these partitions of the topic [`ORDERS`].
pub fn orders(numbers: impl IntoIterator<Item = i32>) -> PartitionSet {
    numbers
        .into_iter()
        .map(|number| PartitionId {
            topic: ORDERS,
            number,
        })
        .collect()
}

/// Returns all audit records.
pub fn history() -> Vec<(RecordIndex, AuditRecord)> {
    let c4 = Some(IncidentId(4));
    let c10 = Some(IncidentId(10));
    let olga = Person("olga".to_owned());
    let settings = BTreeMap::from([("mode".to_owned(), "\"auto\"".to_owned())]);
    let held = Inaction::Held(vec![
        Objection::Paused,
        Objection::BlastRadius {
            unreachable: 2,
            limit: 1,
            racks: BTreeSet::from([Rack("r1\u{1b}[2J".to_owned()), Rack("r2".to_owned())]),
        },
    ]);

    let bodies = [
        (
            0,
            None,
            Body::Initialized {
                cluster: ClusterId("MkU3OEVBNTcwNTJENDM2Qg".to_owned()),
            },
        ),
        (1, None, Body::TrioLeaderElected),
        (2, None, Body::PolicyChanged { settings }),
        (
            127_040,
            c4,
            Body::IncidentOpened(finding(FindingKind::LeaderUnreachable, b(1))),
        ),
        (127_041, c4, Body::Decided(Box::new(acted()))),
        (
            127_300,
            c4,
            Body::IncidentReclassified {
                from: FindingKind::LeaderUnreachable,
                to: crashed(),
            },
        ),
        (127_460, c4, Body::Outcome(outcome())),
        (
            600_000,
            c4,
            Body::IncidentClosed {
                resolution: Resolution::FailedBack,
            },
        ),
        (
            1_200_000,
            None,
            Body::Paused {
                by: olga.clone(),
                reason: "moving racks".to_owned(),
                request: RequestId(1),
            },
        ),
        (1_260_000, c10, Body::IncidentOpened(unresponsive())),
        (
            1_260_002,
            c10,
            Body::Decided(Box::new(nothing(held.clone()))),
        ),
        (
            1_320_000,
            c10,
            Body::InactionRepeated {
                why: held,
                rounds: 240,
                duration: Duration::from_secs(60),
            },
        ),
        (1_320_001, c10, Body::Alert { alert: alert() }),
        (
            1_800_000,
            None,
            Body::Resumed {
                by: olga,
                request: RequestId(2),
            },
        ),
    ];

    let records = bodies.into_iter().zip(1..);
    records
        .map(|((ms, incident, body), index)| (RecordIndex(index), record(ms, incident, body)))
        .collect()
}

/// An alert about the second incident.
pub fn alert() -> Notification {
    let title = "clients cannot reach the leader of 4 partitions: b3 does not respond";
    Notification {
        details: vec![
            "Tanist does not act: Tanist is paused.".to_owned(),
            "Start b3 again, or replace it.".to_owned(),
        ],
        incident: Some(IncidentId(10)),
        ..Notification::new("inc-10", AlertLevel::Page, title, START_MS + 1_260_000)
    }
}

fn record(ms: u64, incident: Option<IncidentId>, body: Body) -> AuditRecord {
    AuditRecord {
        version: 1,
        at: LogTime(ms),
        wall_ms: START_MS + ms,
        written_by: NodeId(1),
        term: Term(7),
        policy: Digest([0x0c; 32]),
        incident,
        login: None,
        body,
    }
}

fn finding(kind: FindingKind, broker: BrokerId) -> Finding {
    let vote = |says, reachability, ms| Vote {
        ballot: says,
        age: Duration::from_millis(12),
        reachability,
        unchanged_for: Duration::from_millis(ms),
        gray_failure: None,
    };
    Finding {
        kind,
        broker,
        listener: None,
        votes: BTreeMap::from([
            (
                NodeId(1),
                vote(Ballot::Unreachable, Some(Reachability::Refused), 38),
            ),
            (
                NodeId(2),
                vote(Ballot::Unreachable, Some(Reachability::Refused), 31),
            ),
            (
                NodeId(3),
                vote(Ballot::Undecided, Some(Reachability::Late), 20),
            ),
        ]),
        catch_up: CatchUpResult {
            state: MetadataLagState::Unknown,
            records_since_unreachable: 0,
            lagged_since_unreachable: false,
            caught_up_records: 0,
        },
        client_traffic: ClientTraffic::Unknown,
        partitions_led: 4,
        unreachable_brokers: 1,
        unreachable_for: Duration::from_millis(31),
    }
}

fn crashed() -> Finding {
    let catch_up = CatchUpResult {
        state: MetadataLagState::Missing,
        records_since_unreachable: 1,
        lagged_since_unreachable: true,
        caught_up_records: 0,
    };
    Finding {
        catch_up,
        ..finding(FindingKind::BrokerCrashed, b(1))
    }
}

fn unresponsive() -> Finding {
    let mut silent = finding(FindingKind::BrokerUnresponsive, b(3));
    for vote in silent.votes.values_mut() {
        vote.reachability = vote.reachability.map(|_| Reachability::TimedOut);
        vote.ballot = Ballot::Unreachable;
        vote.unchanged_for = Duration::from_millis(1_240);
    }

    silent.catch_up = CatchUpResult {
        state: MetadataLagState::Lagging(3),
        records_since_unreachable: 2,
        lagged_since_unreachable: true,
        caught_up_records: 0,
    };
    silent.client_traffic = ClientTraffic::None;
    Finding {
        unreachable_brokers: 2,
        ..silent
    }
}

fn snapshot() -> Snapshot {
    let topic = |name: &str| Topic {
        name: name.to_owned(),
        internal: false,
        min_isr: Some(2),
    };
    let metadata = ClusterMetadata {
        topics: BTreeMap::from([(ORDERS, topic("orders")), (PAYMENTS, topic("payments"))]),
        ..ClusterMetadata::default()
    };

    Snapshot {
        taken_at: LogTime(127_041),
        taken_by: NodeId(1),
        controller: None,
        reports: BTreeMap::new(),
        voters: BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]),
        metadata: Arc::new(metadata),
        metadata_age: Duration::from_millis(40),
        metadata_sources: [].into(),
        metadata_scope: ReadScope::Cluster,
        loads: BTreeMap::new(),
        log_end_offsets: PerReplica::default(),
        fresh_log_end_offsets: PerReplica::default(),
        missing_records: PerReplica::default(),
        missing_records_unknown: Default::default(),
        records_in_per_sec: PerReplica::default(),
        bytes_in_per_sec: PerReplica::default(),
        reassigning: BTreeSet::new(),
        cordoned: BTreeSet::new(),
        transaction_log_bytes: PerReplica::default(),
        known_directories: BTreeMap::new(),
        untested_releases: BTreeSet::new(),
        just_unfenced: BTreeSet::new(),
        throttled_topics: BTreeSet::new(),
        exhausted_throttles: BTreeMap::new(),
        stalled_followers: BTreeMap::new(),
        late_followers: BTreeSet::new(),
        stuck: Vec::new(),
        not_fetching: BTreeMap::new(),
        constraints: ActiveConstraints::default(),
        missing: BTreeSet::new(),
    }
}

fn score(lag: Lag, load: u32, position: u16) -> CandidateResult {
    CandidateResult::Score(Score {
        promotion: Promotion::Neutral,
        shares_failed_rack: FailedRack::No,
        lag,
        is_slow: false,
        has_failed_recently: false,
        rack_permille: 0,
        load_permille: load,
        bytes_in_permille: 0,
        internal_partitions_permille: 0,
        health_permille: 0,
        weighted_permille: 2 * load / 5,
        position,
    })
}

fn candidate(id: i32, result: CandidateResult) -> Candidate {
    let lag_records_max = match result {
        CandidateResult::Score(score) if score.lag == Lag::Behind => Some(1280),
        CandidateResult::Score(_) => Some(0),
        CandidateResult::Ineligible(_) => None,
    };
    Candidate {
        broker: b(id),
        result,
        rack: None,
        partitions_led: 4,
        lag_records_max,
    }
}

/// Returns the plan of the first incident.
pub fn plan() -> Plan {
    let one = |partitions: PartitionSet, to: [i32; 3]| Move {
        partitions,
        leader: Some(b(1)),
        leader_epoch: LeaderEpoch(5),
        old_replicas: vec![b(1), b(2), b(3)],
        new_replicas: to.map(b).to_vec(),
        new_leader: b(to[0]),
    };
    let moves = vec![
        one(orders([0, 1, 2]), [3, 2, 1]),
        one(orders([7]), [2, 3, 1]),
    ];

    let preconditions = vec![
        Precondition::MovesStillValid,
        Precondition::NotReassigning,
        Precondition::StillUnreachable(b(1)),
    ];
    let action = Action::RemoveFromIsr {
        broker: b(1),
        moves,
    };

    let unfit = |id, why| candidate(id, CandidateResult::Ineligible(why));
    Plan {
        parent: None,
        next_leaders: Vec::new(),
        also_failed: [].into(),
        origin: Origin::Finding {
            kind: FindingKind::LeaderUnreachable,
            broker: b(1),
        },
        risk: Risk::Reversible,
        steps: vec![Step {
            number: 1,
            when: StepCondition::Immediately,
            action,
            preconditions,
        }],
        undo: vec![OriginalAssignment {
            partitions: orders([0, 1, 2, 7]),
            replicas: vec![b(1), b(2), b(3)],
            leader: Some(b(1)),
        }],
        records_at_risk: vec![RecordsAtRisk {
            partitions: orders([1]),
            records: Some(1),
        }],
        left_in_isr: Vec::new(),
        choices: vec![
            LeaderChoice {
                partitions: orders([0, 1, 2]),
                chosen: Some(b(3)),
                kafka_choice: Some(b(2)),
                log_end_offsets: Some(LogEndOffsetsAge::Fresh),
                records_given_up: 0,
                candidates: vec![
                    candidate(3, score(Lag::WithinNoise, 100, 2)),
                    candidate(2, score(Lag::Behind, 300, 1)),
                    unfit(1, Ineligible::FailedBroker),
                ],
            },
            LeaderChoice {
                partitions: orders([7]),
                chosen: Some(b(2)),
                kafka_choice: Some(b(2)),
                log_end_offsets: Some(LogEndOffsetsAge::Fresh),
                records_given_up: 0,
                candidates: vec![
                    candidate(2, score(Lag::WithinNoise, 300, 1)),
                    unfit(1, Ineligible::FailedBroker),
                    unfit(3, Ineligible::NotInIsr),
                ],
            },
        ],
    }
}

fn acted() -> Decision {
    Decision {
        is_earlier_plan: false,
        finding: Some(finding(FindingKind::LeaderUnreachable, b(1))),
        snapshot: Box::new(snapshot()),
        plan: Some(plan()),
        plan_digest: Some(PLAN),
        ruling: Some(GuardRuling::Allowed),
        review: Some(ReviewOutcome::Proceed(ProceedReason::NoReviewer)),
        verdict: DecidedAction::Act {
            valid_for: Duration::from_millis(800),
            cool_down_until: LogTime(427_041),
        },
    }
}

fn nothing(why: Inaction) -> Decision {
    Decision {
        is_earlier_plan: false,
        finding: Some(unresponsive()),
        snapshot: Box::new(snapshot()),
        plan: None,
        plan_digest: None,
        ruling: None,
        review: None,
        verdict: DecidedAction::DoNothing(why),
    }
}

fn outcome() -> Outcome {
    let mark = |stage, after_us| TimelineEntry { stage, after_us };
    let done = |step, done, not| StepOutcome {
        step,
        status: StepStatus::Done {
            applied: done,
            refused: not,
        },
        kafka_message: None,
        only_elected: false,
    };

    Outcome {
        deleted: None,
        deleted_of_also_failed: BTreeMap::new(),
        excess_records: 0,
        plan: PLAN,
        steps: vec![done(
            1,
            orders([0, 1, 7]),
            vec![(StepRefusal::Stale, orders([2]))],
        )],
        status: OutcomeStatus::Done,
        open_requests: Vec::new(),
        timeline: vec![
            mark(FailoverStage::Suspected, 0),
            mark(FailoverStage::Confirmed, 31_400),
            mark(FailoverStage::Committed, 34_900),
            mark(FailoverStage::Sent(1), 35_100),
            mark(FailoverStage::Responded(1), 61_000),
            mark(FailoverStage::Verified, 210_750),
        ],
    }
}

impl BrokerView {
    /// Returns a broker that has not responded to any node for this long.
    pub fn silent(id: BrokerId, unchanged_for: Duration) -> Self {
        let seen = ObservationView {
            reachability: Reachability::Refused,
            unchanged_for,
            metadata_lag: MetadataLagState::Unknown,
        };
        Self {
            id,
            rack: None,
            state: BrokerState::Active,
            partitions_led: 0,
            replicas: 1,
            trouble: Some(BrokerTrouble::Down),
            finding: None,
            observations: (1..=3).map(|node| (NodeId(node), seen)).collect(),
            failed_log_dirs: None,
            detection: None,
        }
    }
}

impl StatusView {
    /// Returns the status of a new trio that knows no broker.
    pub fn empty() -> Self {
        Self {
            node: NodeId(1),
            now_wall_ms: 0,
            impacts: Vec::new(),
            at_risk: PartitionsAtRisk::default(),
            partitions_age: Duration::ZERO,
            works_again_for: None,
            cluster: None,
            trio_leader: Some(NodeId(1)),
            term: Term(1),
            quorum: Quorum::Present,
            fast_failover: FastFailover::Tested,
            bootstrap_servers: Vec::new(),
            releases: BTreeSet::new(),
            failover_obstacle: None,
            mode: Mode::Auto,
            settings: ChangedSettings::new(),
            paused: None,
            maintenance: Maintenances::new(),
            demotions: BTreeMap::new(),
            restart: None,
            policy: Digest::default(),
            nodes: Vec::new(),
            controller: None,
            brokers: Vec::new(),
            incidents: Vec::new(),
            plans: Vec::new(),
            changes: Vec::new(),
            alerts: Vec::new(),
            audit: AuditHead {
                index: RecordIndex(0),
                hash: None,
                at: LogTime(0),
            },
            missing: BTreeSet::new(),
            unavailable_probes: BTreeSet::new(),
            hidden_partitions: None,
            doubted_leaders: BTreeSet::new(),
            problems: Vec::new(),
        }
    }
}

impl ChangeSummary {
    /// Returns a sample of a running change: chg-31, requested by the person "ada".
    pub fn sample(request: ChangeRequest) -> Self {
        Self {
            reason: None,
            id: Some(ChangeId(IncidentId(31))),
            request,
            by: Person("ada".to_owned()).into(),
            requested_wall_ms: 0,
            status: ChangeStatus::Running,
            approvals: BTreeSet::new(),
            approvals_needed: 1,
            seconds_left: None,
            reassigning: None,
            progress: None,
            waits: None,
            throttle_bytes_per_s: None,
            by_assistant: false,
            replaced_by: None,
            deleted_records: 0,
        }
    }
}

impl Restart {
    /// Returns a restart that has just begun, of processes such as `b1 b2 k101`.
    pub fn sample(processes: &str) -> Self {
        let processes = processes
            .split(' ')
            .filter_map(|name| Some((name.parse().ok()?, RestartPhase::Waiting)));
        Self {
            by: Person("ada".to_owned()).into(),
            call: RequestId(1),
            options: RestartOptions {
                at_once_max: 1,
                timeout: Duration::from_mins(30),
                interruption: Interruption::Forbidden,
            },
            status: RestartStatus::Running,
            processes: processes.collect(),
            last_record: RecordIndex(1),
            last_record_at: LogTime(0),
            began_wall_ms: 0,
            last_record_wall_ms: 0,
        }
    }
}

impl Partition {
    /// Raises the leader epoch if the leader differs from the one in `before`.
    pub fn with_epoch_after(mut self, before: Option<&Self>) -> Self {
        if let Some(before) = before.filter(|before| before.leader != self.leader) {
            self.leader_epoch = self
                .leader_epoch
                .max(LeaderEpoch(before.leader_epoch.0 + 1));
        }
        self
    }
}

impl QuorumReading {
    /// Creates a reading in which `brokers` gives each broker's position in the metadata log, and
    /// `end` is its end.
    pub fn sample(
        controller: i32,
        sent_at: Timestamp,
        end: Offset,
        brokers: BTreeMap<BrokerId, Offset>,
    ) -> Self {
        Self {
            sent_at,
            controller: ControllerId(controller),
            controller_epoch: ControllerEpoch(controller),
            high_watermark: end,
            controller_log_end_offset: end,
            log_end_offsets: brokers,
            voters: BTreeMap::new(),
        }
    }
}
