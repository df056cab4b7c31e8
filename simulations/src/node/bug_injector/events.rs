//! Changes the events that the controller receives.

use std::sync::Arc;

use crate::injected_bug::InjectedBug;
use tanist_controller::event::{Event, NodeRole};
use tanist_model::basics::ids::{LeaderEpoch, NodeId, Offset};
use tanist_model::failover::finding_kind::{FindingKind, GrayFailure};
use tanist_model::failover::observation::{
    ConnectionEvent, Fact, Observation, PingOutcome, ReplicaResponse,
};
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::review::{ModelReply, Review, ReviewAnswer, ReviewVerdict};
use tanist_model::kafka::metadata::PartitionSet;

use super::BugInjector;

/// With the bug `StaleMetadata`, a node gets no new metadata after this many events.
const STALE_METADATA_AFTER_EVENTS: u64 = 500;

/// With the bug `SkipsRecords`, one node skips every ninth audit record.
const SKIP_EVERY_RECORDS: u64 = 9;

impl BugInjector {
    /// Returns the events that the controller receives instead of this one.
    pub(in crate::node) fn alter_event(&mut self, event: Event) -> Vec<Event> {
        match (self.bug, event) {
            (InjectedBug::QuorumOfOne, Event::Reported { .. })
            | (InjectedBug::IgnoresPauseFile, Event::PauseFile(_))
            | (
                InjectedBug::IgnoresClosedConnections,
                Event::Observed(Observation {
                    fact: Fact::Connection { .. },
                    ..
                }),
            ) => Vec::new(),
            (
                InjectedBug::StaleMetadata,
                Event::Observed(Observation {
                    fact: Fact::ClusterMetadata(_),
                    ..
                }),
            ) if self.events_seen > STALE_METADATA_AFTER_EVENTS => Vec::new(),
            (InjectedBug::SkipsRecords, event @ Event::Committed { .. }) => {
                self.events_seen = self.events_seen.wrapping_add(1);
                let skips = self.me == NodeId(2)
                    && self.events_seen.checked_rem(SKIP_EVERY_RECORDS) == Some(0);
                if skips { Vec::new() } else { vec![event] }
            }
            (
                InjectedBug::KeepsLeading,
                Event::Role(NodeRole::Follower { .. } | NodeRole::Leaderless(_))
                | Event::ProposalDropped,
            ) if self.leading_term.is_some() => Vec::new(),
            (bug, Event::Reported { from, mut report }) => {
                for observation in report.report.brokers.values_mut() {
                    observation.gray_failure = observation
                        .gray_failure
                        .and_then(|seen| alter_gray_vote(bug, seen));
                }
                vec![Event::Reported { from, report }]
            }
            (InjectedBug::OneRefusalCountsTwice, Event::Observed(observation)) => {
                double_refusal(observation)
            }
            (InjectedBug::HidesLag, Event::Observed(observation)) => hide_lag(observation),
            (InjectedBug::HidesMissingRecords, Event::Observed(observation)) => {
                hide_missing_records(observation)
            }
            (InjectedBug::HidesMetadataLag, Event::Observed(mut observation)) => {
                self.hide_metadata_lag(&mut observation);
                vec![Event::Observed(observation)]
            }
            (InjectedBug::MissesSignsOfLife, Event::Observed(mut observation)) => {
                self.hide_signs_of_life(&mut observation.fact);
                vec![Event::Observed(observation)]
            }
            (
                InjectedBug::MissingReviewApproves,
                Event::Reviewed {
                    incident,
                    plan,
                    review,
                },
            ) => {
                vec![Event::Reviewed {
                    incident,
                    plan,
                    review: Box::new(approve_if_missing(*review)),
                }]
            }
            (
                InjectedBug::IgnoresStepFailures,
                Event::StepFinished {
                    operation,
                    mut result,
                },
            ) => {
                if !matches!(result.status, StepStatus::Done { .. } | StepStatus::DryRun) {
                    result.status = StepStatus::Done {
                        applied: PartitionSet::default(),
                        refused: Vec::new(),
                    };
                }
                vec![Event::StepFinished { operation, result }]
            }
            (InjectedBug::SkipsVerification, Event::StepFinished { operation, result })
                if self
                    .early_step
                    .as_ref()
                    .is_some_and(|early| early.operation_id == operation) =>
            {
                if let Some(early) = self.early_step.as_mut() {
                    early.result = Some(result);
                }
                self.respond_to_early_step();
                self.take_injected_events()
            }
            (bug, mut event) => {
                alter_surviving_replicas(bug, &mut event);
                self.events_seen = self.events_seen.wrapping_add(1);
                self.track_event(&event);
                vec![event]
            }
        }
    }

    /// Lets all brokers look caught up, except the last one that refused a connection.
    fn hide_metadata_lag(&mut self, observation: &mut Observation) {
        if let Fact::Connection {
            broker,
            event: ConnectionEvent::Refused,
            ..
        } = &observation.fact
        {
            self.refusing_broker = Some(*broker);
        }

        if let (Fact::Quorum(reading), Some(refusing)) =
            (&mut observation.fact, self.refusing_broker)
        {
            let highest = reading
                .log_end_offsets
                .values()
                .copied()
                .max()
                .unwrap_or_default();
            for (broker, position) in &mut reading.log_end_offsets {
                if *broker != refusing {
                    *position = highest;
                }
            }
        }
    }

    fn hide_signs_of_life(&mut self, fact: &mut Fact) {
        match (fact, self.silent_broker) {
            (
                Fact::Ping {
                    broker,
                    outcome: PingOutcome::TimedOut { .. },
                    ..
                },
                _,
            ) => self.silent_broker = Some(*broker),
            (Fact::Quorum(reading), Some(silent)) => {
                reading.log_end_offsets.remove(&silent);
            }
            (Fact::ClusterMetadata(reading), Some(silent)) => {
                for partition in Arc::make_mut(&mut reading.metadata).partitions.values_mut() {
                    if partition.leader != Some(silent) {
                        partition.isr.remove(&silent);
                    }
                }
            }
            _ => {}
        }
    }

    fn track_event(&mut self, event: &Event) {
        match event {
            Event::Role(role) => {
                self.leading_term = match role {
                    NodeRole::Leader(term) => Some(*term),
                    NodeRole::Follower { .. } | NodeRole::Leaderless(_) => None,
                };
            }
            Event::Observed(Observation {
                fact: Fact::ClusterMetadata(reading),
                ..
            }) => {
                let names = reading
                    .metadata
                    .topics
                    .values()
                    .map(|topic| topic.name.as_str());
                self.topic_names = names.collect::<Vec<_>>().join(" ");
            }
            _ => {}
        }
    }
}

/// Changes what a broker has told about its replicas of partitions without a leader.
fn alter_surviving_replicas(bug: InjectedBug, event: &mut Event) {
    let Event::Observed(Observation {
        fact: Fact::SurvivingReplicas(reading),
        ..
    }) = event
    else {
        return;
    };

    for (_, response) in Arc::make_mut(&mut reading.replicas).values_mut() {
        match (bug, response) {
            (InjectedBug::ElectsLongestLog, ReplicaResponse::Described(replica)) => {
                replica.last_epoch = Some(LeaderEpoch(0));
                replica.last_epoch_start = Offset(0);
            }
            (InjectedBug::OverstatesLoss, ReplicaResponse::Described(replica)) => {
                replica.high_watermark = Offset(replica.high_watermark.0.saturating_mul(10));
            }
            _ => {}
        }
    }
}

fn alter_gray_vote(bug: InjectedBug, seen: GrayFailure) -> Option<GrayFailure> {
    match (bug, seen.kind) {
        (InjectedBug::MissesStalledDisks, FindingKind::DiskStalled)
        | (InjectedBug::MissesCutOffFollowers, FindingKind::FollowersCutOff)
        | (InjectedBug::MissesSlowFollowers, FindingKind::SlowFollower) => None,
        (InjectedBug::ConfusesGrayFailures, _) => Some(GrayFailure {
            kind: FindingKind::DiskStalled,
            ..seen
        }),
        _ => Some(seen),
    }
}

/// Reports the first refused connection as two.
fn double_refusal(observation: Observation) -> Vec<Event> {
    let twice = matches!(
        observation.fact,
        Fact::Connection {
            event: ConnectionEvent::Closed,
            ..
        }
    );
    let mut events = vec![Event::Observed(observation.clone())];
    if let (
        true,
        Fact::Connection {
            broker,
            listener: path,
            ..
        },
    ) = (twice, &observation.fact)
    {
        let fact = Fact::Connection {
            broker: *broker,
            listener: path.clone(),
            event: ConnectionEvent::Refused,
        };
        events.extend([
            Event::Observed(Observation {
                at: observation.at,
                fact: fact.clone(),
            }),
            Event::Observed(Observation {
                at: observation.at,
                fact,
            }),
        ]);
    }

    events
}

/// Turns a missing review into an approval.
fn approve_if_missing(review: Review) -> Review {
    let ReviewAnswer::NoReview(_) = review.answer else {
        return review;
    };

    let said = ModelReply {
        because: Vec::new(),
        verdict: ReviewVerdict::Approve,
        assessment: String::new(),
        breaks: None,
    };
    Review {
        answer: ReviewAnswer::Valid(said),
        ..review
    }
}

fn hide_lag(mut observation: Observation) -> Vec<Event> {
    if let Fact::FreshLogEndOffsets(reading) = &mut observation.fact {
        for end in reading.log_end_offsets.values_mut() {
            end.offset = Offset(u32::MAX.into());
        }
    }
    vec![Event::Observed(observation)]
}

fn hide_missing_records(mut observation: Observation) -> Vec<Event> {
    if let Fact::Offsets(reading) | Fact::Sample(reading) = &mut observation.fact {
        for (id, end) in &mut reading.log_end_offsets {
            if let Some(high_watermark) = reading.high_watermarks.get(id) {
                // Leave one record above the high watermark, so that Tanist still detects stuck
                // writes.
                end.offset = end.offset.min(Offset(high_watermark.0 + 1));
            }
        }
    }
    vec![Event::Observed(observation)]
}
