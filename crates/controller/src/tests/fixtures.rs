//! Situations, requests and views of the committed audit records that several tests share.

use std::time::Duration;

use super::world::{VICTIM, World};
use crate::event::NodeRole;
use tanist_failover::policy::{ActPolicy, Mode, Policy};
use tanist_model::audit::record::{AuditRecord, Body, RECORD_VERSION};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::ids::{BrokerId, Digest, IncidentId, NodeId, Person, RaftIndex, Term};
use tanist_model::basics::time::LogTime;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::decision::Decision;
use tanist_model::failover::outcome::{Outcome, OutcomeStatus};
use tanist_model::failover::plan::PlanDigest;
use tanist_model::failover::review::{ModelReply, ReviewAnswer, ReviewVerdict};
use tanist_model::kafka::metadata::{BrokerState, Partition};
use tanist_model::operator::request::RequestBody;

/// The broker has been down for seconds, and does not fetch metadata records.
pub(super) const GONE: &str = "n2 sees b1 refused 2s sent 9s\nn3 sees b1 refused 2s sent 9s\n\
                               n2 metadata b1 missing\nn3 metadata b1 missing\n";

/// The broker is back, but not stable yet.
pub(super) const UNSTABLE: &str = "n2 sees b1 reachable 100ms\nn3 sees b1 reachable 100ms\n";

/// The role after the second node has taken over.
pub(super) const FOLLOWER: NodeRole = NodeRole::Follower {
    leader: NodeId(2),
    term: Term(4),
};

pub(super) fn policy(mode: Mode) -> Policy {
    Policy {
        mode,
        ..Policy::default()
    }
}

/// Returns a policy under which a broker leads again when it has been healthy for 2 s.
pub(super) fn quick_failback(mode: Mode) -> Policy {
    Policy {
        act: ActPolicy {
            failback_after: Duration::from_secs(2),
            ..ActPolicy::default()
        },
        ..policy(mode)
    }
}

pub(super) fn in_mode(mode: Mode) -> World {
    World::leading(policy(mode))
}

pub(super) fn auto() -> World {
    in_mode(Mode::Auto)
}

/// The broker was killed. Its incident is open, and the first step is sent.
pub(super) fn failing_over() -> World {
    let mut world = auto();
    world.kill_and_commit();
    world
}

/// The broker was killed, and its partitions have new leaders.
pub(super) fn failed_over(policy: Policy) -> World {
    let mut world = World::leading(policy);
    world.kill_and_commit();
    world.live(Duration::from_secs(1));
    assert_eq!(world.outcomes().len(), 1, "{:?}", world.kinds());
    world
}

pub(super) fn pause() -> RequestBody {
    RequestBody::Pause {
        reason: "a drill".parse().unwrap(),
    }
}

pub(super) fn approve(plan: PlanDigest) -> RequestBody {
    RequestBody::Approve {
        digest: plan.to_string().parse().unwrap(),
        reason: None,
    }
}

pub(super) fn begin_maintenance(broker: BrokerId, seconds: u64) -> RequestBody {
    let lasts = Duration::from_secs(seconds);
    let reason = "new disks".parse().unwrap();
    RequestBody::BeginMaintenance {
        brokers: [broker].into(),
        lasts,
        reason,
    }
}

pub(super) fn topic_setting(name: &str, value: &str) -> ChangeRequest {
    let topic = "t1".parse().unwrap();
    let name = name.to_owned();
    let value = Some(value.to_owned());
    ChangeRequest::Setting {
        topic,
        name,
        value,
        internal: false,
    }
}

pub(super) fn says(verdict: ReviewVerdict) -> ReviewAnswer {
    ReviewAnswer::Valid(ModelReply {
        because: Vec::new(),
        verdict,
        assessment: String::new(),
        breaks: None,
    })
}

/// Applies the audit record of a recovery to the state, without a step of the trio leader.
pub(super) fn recover(world: &mut World) {
    let body = Body::TrioRecovered {
        by: Person("ada".to_owned()),
        backup: None,
    };
    let policy = world.controller.policy_digest;
    let state = world.controller.state_mut();
    let record = record_of_n2(state.last_record_at, 0, Term(4), policy, body);

    let bytes = to_canonical_bytes(&record).unwrap();
    state.apply(RaftIndex(state.applied.0 + 1), &bytes).unwrap();
}

pub(super) fn record_of_n2(
    at: LogTime,
    wall_ms: u64,
    term: Term,
    policy: Digest,
    body: Body,
) -> AuditRecord {
    AuditRecord {
        version: RECORD_VERSION,
        at,
        wall_ms,
        written_by: NodeId(2),
        term,
        policy,
        incident: None,
        login: None,
        body,
    }
}

/// Kafka fences the broker.
pub(super) fn fence(world: &mut World) {
    world.metadata.brokers.get_mut(&VICTIM).unwrap().state = BrokerState::Fenced;
    for partition in world.metadata.partitions.values_mut() {
        partition
            .isr
            .retain(|broker| *broker != VICTIM || partition.replicas.len() == 1);
        if partition.leader == Some(VICTIM) {
            let led = Partition {
                leader: partition.isr.iter().next().copied(),
                ..partition.clone()
            };
            *partition = led.with_epoch_after(Some(&*partition));
        }
    }
}

impl World {
    /// Returns the kind of each committed audit record.
    pub(super) fn kinds(&self) -> Vec<&'static str> {
        self.find(|body| Some(body.kind()))
    }

    /// Returns how many audit records of this kind are committed.
    pub(super) fn count(&self, kind: &str) -> usize {
        self.records
            .iter()
            .filter(|record| record.body.kind() == kind)
            .count()
    }

    /// Returns what `read` finds in the committed audit records.
    pub(super) fn find<'a, T>(&'a self, read: impl Fn(&'a Body) -> Option<T>) -> Vec<T> {
        self.records
            .iter()
            .filter_map(|record| read(&record.body))
            .collect()
    }

    pub(super) fn outcomes(&self) -> Vec<&Outcome> {
        self.find(|body| {
            if let Body::Outcome(outcome) = body {
                Some(outcome)
            } else {
                None
            }
        })
    }

    /// Returns how each plan has ended.
    pub(super) fn statuses(&self) -> Vec<OutcomeStatus> {
        self.outcomes()
            .iter()
            .map(|outcome| outcome.status)
            .collect()
    }

    pub(super) fn decisions(&self) -> Vec<&Decision> {
        self.find(|body| {
            if let Body::Decided(decision) = body {
                Some(&**decision)
            } else {
                None
            }
        })
    }

    pub(super) fn first_incident(&self) -> IncidentId {
        *self.controller.state().incidents.keys().next().unwrap()
    }
}
