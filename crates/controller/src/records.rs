//! Proposes the trio leader's audit records to Raft in batches, and answers the operators who wait
//! for one of them.
//!
//! On the path of a crash, `failover/decision.rs` queues an intent here: the audit record that
//! announces a plan before it runs. The intent is committed when two of the three nodes have stored
//! it. Only then does `execution.rs` send the plan's first step to Kafka.
//!
//! Only one batch is being committed at a time. The trio leader therefore knows the index of each
//! audit record when it proposes it, and can use the index of an incident's first audit record as
//! the incident's ID (decision 1).

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::context::StepContext;
use super::event::Effect;
use super::planning::RequestSender;
use super::state::State;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::change::{ChangeRecord, ChangeStatus};
use tanist_model::audit::chunk::to_entries;
use tanist_model::audit::record::{
    AuditRecord, Body, OLDEST_RECORD_VERSION, RECORD_VERSION, Withdrawal, decode_new_record,
};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{ChangeId, IncidentId, RecordIndex, Term};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::plan::{Origin, PlanDigest};
use tanist_model::operator::access::Login;

/// A trio leader counts as stuck if Raft has not committed its batch of audit records after this
/// time.
///
/// The trio leader still waits until Raft commits or drops the batch. A second batch would be
/// decided from a state that lacks the first, and could start a second plan while one runs
/// (invariant 9).
const BATCH_COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The audit records that the trio leader writes, from the queue to the commit.
#[derive(Debug)]
pub(super) struct RecordWriter {
    pub(super) term: Term,
    /// The log time at which this node became the trio leader, and the same moment on its own
    /// clock. Log time is the clock of the audit log (see [`Self::log_time`]).
    started_at: (LogTime, Timestamp),
    /// The batch that was proposed to Raft, and is not fully committed yet.
    batch: Option<RecordBatch>,
    /// The audit records for the next batch.
    queue: VecDeque<QueuedRecord>,
    intent: Option<PredecodedIntent>,
    waiting_operators: Vec<WaitingOperator>,
}

/// The incident to which an audit record belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IncidentRef {
    None,
    Open(IncidentId),
    /// An incident that has no ID yet. This audit record opens it, or the last opening audit record
    /// before this one in the same batch does.
    New,
}

impl IncidentRef {
    /// Returns the ID, unless the incident is still being opened.
    pub(super) fn id(self) -> Option<IncidentId> {
        match self {
            Self::Open(id) => Some(id),
            Self::None | Self::New => None,
        }
    }
}

#[derive(Debug)]
struct RecordBatch {
    records_left: u64,
    proposed_at: Timestamp,
}

#[derive(Debug)]
struct QueuedRecord {
    incident: IncidentRef,
    body: Body,
    /// The sender of the request that caused this audit record, if it waits for the commit.
    sender: Option<RequestSender>,
    login: Option<Box<Login>>,
}

/// An operator who gets an answer when the audit records of their request are committed.
#[derive(Debug)]
struct WaitingOperator {
    sender: RequestSender,
    /// The request's last audit record and its index. `None` until it is proposed.
    ///
    /// The index alone would not show that the request has succeeded. A part of an earlier batch
    /// that was dropped can still be committed at that index.
    last_record: Option<(RecordIndex, AuditRecord)>,
    answer: OperatorResponse,
}

/// An intent (the audit record that lets a plan run) that was proposed to Raft. The trio leader
/// decodes its bytes while the other nodes store them, so that the plan starts sooner.
///
/// The trio leader cannot use the audit record that it has in memory, because that can be more
/// precise than its encoding. Every node must derive its state from the same committed bytes.
/// Decoding an intent for thousands of partitions (200 kB) takes 20 to 50 ms on a busy machine.
#[derive(Debug)]
struct PredecodedIntent {
    bytes: Vec<u8>,
    record: Option<AuditRecord>,
}

impl RecordWriter {
    pub(super) fn new(term: Term, now: Timestamp, log_time: LogTime) -> Self {
        Self {
            term,
            started_at: (log_time, now),
            batch: None,
            queue: VecDeque::new(),
            intent: None,
            waiting_operators: Vec::new(),
        }
    }

    /// Returns the log time, the clock by which cool-downs and approvals expire. It is the time of
    /// the newest audit record from before this node's election, plus the time for which this node
    /// has been the trio leader.
    ///
    /// The time between that audit record and the election is left out, so a cool-down or a request
    /// for approval can last longer than its setting says. In return, no expiry depends on a wall
    /// clock, which can jump (invariant 12). A plan that is approved late still has to pass the
    /// guard (invariant 3).
    pub(super) fn log_time(&self, now: Timestamp) -> LogTime {
        let (log_time_at_start, started_at) = self.started_at;
        log_time_at_start.plus(now.since(started_at))
    }

    /// Returns whether no audit record is queued or being committed. The replicated state then
    /// shows all that this trio leader has decided.
    pub(super) fn has_committed_all(&self) -> bool {
        self.batch.is_none() && self.queue.is_empty()
    }

    /// Returns whether an intent is queued for the next batch: an audit record that lets a plan
    /// run.
    pub(super) fn has_queued_intent(&self) -> bool {
        self.queue.iter().any(|queued| is_intent(&queued.body))
    }

    pub(super) fn queue_len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn waiting_operator_count(&self) -> usize {
        self.waiting_operators.len()
    }

    /// Adds an audit record to the next batch.
    pub(super) fn write(&mut self, incident: IncidentRef, body: Body) {
        self.queue.push_back(QueuedRecord {
            incident,
            body,
            sender: None,
            login: None,
        });
    }

    /// Adds an audit record for an operator's request to the next batch. The operator gets `answer`
    /// when the request's last audit record is committed. If a request has several audit records,
    /// the first `answer` counts.
    pub(super) fn write_for(
        &mut self,
        sender: RequestSender,
        incident: IncidentRef,
        body: Body,
        answer: OperatorResponse,
    ) {
        if !self
            .waiting_operators
            .iter()
            .any(|operator| operator.sender == sender)
        {
            self.waiting_operators.push(WaitingOperator {
                sender,
                last_record: None,
                answer,
            });
        }

        self.queue.push_back(QueuedRecord {
            incident,
            body,
            sender: Some(sender),
            login: None,
        });
    }

    /// Notes how a person has logged in, in each audit record that their request has queued.
    /// `queue_len` is the length of the queue before that request.
    pub(super) fn add_login(&mut self, queue_len: usize, login: &Login) {
        for queued in self.queue.iter_mut().skip(queue_len) {
            queued.login = Some(Box::new(login.clone()));
        }
    }

    /// Adds an audit record about a requested change to the next batch.
    pub(super) fn write_change(&mut self, id: ChangeId, record: ChangeRecord) {
        self.write(IncidentRef::Open(id.0), Body::Change(record));
    }

    /// Adds an audit record with a change's new status to the next batch. It names no person and no
    /// request as the cause.
    pub(super) fn write_status(&mut self, id: ChangeId, status: ChangeStatus) {
        self.write_change(
            id,
            ChangeRecord::StatusChanged {
                status,
                by: None,
                request: None,
            },
        );
    }

    /// Withdraws the plans of an incident that wait for an approval, because they are out of date.
    /// `by` is the plan that replaces them, if there is one, and is not withdrawn.
    ///
    /// An undo or an isolation that an operator has asked for keeps waiting.
    pub(super) fn withdraw_superseded(
        &mut self,
        state: &State,
        incident: IncidentRef,
        by: Option<PlanDigest>,
    ) {
        let Some(id) = incident.id() else { return };
        for (plan, pending) in &state.pending_approvals {
            if pending.incident == id
                && !matches!(
                    pending.plan.origin,
                    Origin::Undo { .. } | Origin::Isolation { .. }
                )
                && Some(*plan) != by
            {
                self.write(
                    incident,
                    Body::Withdrawn {
                        plan: *plan,
                        why: Withdrawal::Superseded { by },
                    },
                );
            }
        }
    }

    /// Puts the policy (the settings that affect decisions) at the front of the queue, if it
    /// differs from the last one in the audit log. Each decision can then be replayed with the
    /// settings under which it was made.
    fn write_new_policy(&mut self, context: &StepContext<'_>) {
        if context.state.policy == Some(context.policy_digest) {
            return;
        }

        let is_queued = self
            .queue
            .iter()
            .any(|queued| matches!(queued.body, Body::PolicyChanged { .. }));
        if !is_queued {
            let body = Body::PolicyChanged {
                settings: context.options.policy.settings(),
            };
            self.queue.push_front(QueuedRecord {
                incident: IncidentRef::None,
                body,
                sender: None,
                login: None,
            });
        }
    }

    /// Proposes the queued audit records to Raft as one batch, unless another batch is still being
    /// committed.
    pub(super) fn propose(&mut self, context: &mut StepContext<'_>) {
        if self.batch.is_some() {
            return;
        }

        self.write_new_policy(context);
        if self.queue.is_empty() {
            return;
        }

        let version = batch_version(context);
        let mut entries = Vec::new();
        let mut count = 0_u64;
        let mut opened = None;
        let mut plan_in_flight = !context.state.intents.is_empty();
        for queued in std::mem::take(&mut self.queue) {
            let is_intent = is_intent(&queued.body);
            if is_intent && plan_in_flight {
                // Only one plan runs at a time (invariant 9). The guard knows only committed
                // intents, so it can allow two plans in one round, although each was checked
                // without the effects of the other. The second intent is dropped. After the outcome
                // of the first, the trio leader decides again from a new snapshot.
                self.answer_unknown(context, |sender| Some(sender) == queued.sender);
                continue;
            }
            plan_in_flight |= is_intent;

            let last_index = context.state.head.index.0;
            let index = last_index.saturating_add(count).saturating_add(1);
            if opens_incident(&queued.body) {
                opened = Some(IncidentId(index));
            }

            if queued.incident == IncidentRef::New && opened.is_none() {
                // This audit record belongs to a new incident, but the audit record that opens the
                // incident could not be written. So leave this one out too.
                self.answer_unknown(context, |sender| Some(sender) == queued.sender);
                continue;
            }

            let record = AuditRecord {
                version,
                at: context.log_time,
                wall_ms: context.now.wall_ms,
                written_by: context.options.me,
                term: self.term,
                policy: context.policy_digest,
                incident: if queued.incident == IncidentRef::New {
                    opened
                } else {
                    queued.incident.id()
                },
                login: queued.login,
                body: queued.body,
            };

            let kind = record.body.kind();
            match self.encode(record) {
                Ok((record, chunks)) => {
                    entries.extend(chunks);
                    count = count.saturating_add(1);
                    self.note_last_record(queued.sender, RecordIndex(index), &record);
                }
                Err(error) => {
                    opened.take_if(|id| id.0 == index);
                    context.effects.push(Effect::Warn(format!(
                        "a {kind} audit record cannot be written and is left out: {error}"
                    )));
                    self.answer_unknown(context, |sender| Some(sender) == queued.sender);
                }
            }
        }

        if count > 0 {
            self.batch = Some(RecordBatch {
                records_left: count,
                proposed_at: context.now.at,
            });
            context.effects.push(Effect::Propose(entries));
        }
    }

    /// Encodes an audit record as Raft entries, without the fields that are too new for its format
    /// version. Returns the audit record without these fields, and the entries.
    ///
    /// If the audit record is an intent, its bytes are kept for [`Self::decode_intent`].
    fn encode(&mut self, record: AuditRecord) -> Result<(AuditRecord, Vec<Vec<u8>>), String> {
        let record = record
            .without_newer_fields()
            .map_err(|error| error.to_string())?;
        let bytes = to_canonical_bytes(&record).map_err(|error| error.to_string())?;
        if is_intent(&record.body) {
            self.intent = Some(PredecodedIntent {
                bytes: bytes.clone(),
                record: None,
            });
        }

        let entries = to_entries(bytes).map_err(|error| error.to_string())?;
        Ok((record, entries))
    }

    /// Notes which audit record must be committed before `sender` gets an answer.
    fn note_last_record(
        &mut self,
        sender: Option<RequestSender>,
        index: RecordIndex,
        record: &AuditRecord,
    ) {
        for operator in &mut self.waiting_operators {
            if sender == Some(operator.sender) {
                operator.last_record = Some((index, record.clone()));
            }
        }
    }

    /// Notes that one audit record of the proposed batch is committed. After the last one, the next
    /// batch can be proposed.
    pub(super) fn committed(&mut self) {
        if let Some(batch) = self.batch.as_mut() {
            batch.records_left = batch.records_left.minus(1);
        }
        self.batch.take_if(|batch| batch.records_left == 0);
    }

    /// Answers the operators who wait for the audit record at `index`, which is now committed. If
    /// `record` is not the one that was proposed for an operator, the answer is that the outcome of
    /// their request is unknown.
    pub(super) fn answer_committed(
        &mut self,
        context: &mut StepContext<'_>,
        index: RecordIndex,
        record: &AuditRecord,
    ) {
        let (done, replaced): (Vec<_>, Vec<_>) = self
            .waiting_operators
            .extract_if(.., |operator| {
                operator
                    .last_record
                    .as_ref()
                    .is_some_and(|(expected, _)| *expected == index)
            })
            .partition(|operator| {
                operator
                    .last_record
                    .as_ref()
                    .is_some_and(|(_, expected)| expected == record)
            });

        for WaitingOperator {
            sender, mut answer, ..
        } in done
        {
            match &mut answer {
                OperatorResponse::Done { record, .. } => *record = Some(index),
                OperatorResponse::Change(view) if view.summary.id.is_none() => {
                    view.summary.id = Some(ChangeId(IncidentId(index.0)));
                }
                _ => {}
            }
            context.answer(sender, answer);
        }

        for operator in replaced {
            context.answer(operator.sender, OperatorResponse::OutcomeUnknown);
        }
    }

    /// Tells the waiting operators that `is_affected` selects that the outcome is unknown: the
    /// audit records of their requests may or may not be committed.
    pub(super) fn answer_unknown(
        &mut self,
        context: &mut StepContext<'_>,
        is_affected: impl Fn(RequestSender) -> bool,
    ) {
        for operator in self
            .waiting_operators
            .extract_if(.., |operator| is_affected(operator.sender))
        {
            context.answer(operator.sender, OperatorResponse::OutcomeUnknown);
        }
    }

    /// Returns the senders of the requests that still wait for an answer.
    pub(super) fn into_senders(self) -> impl Iterator<Item = RequestSender> {
        self.waiting_operators
            .into_iter()
            .map(|operator| operator.sender)
    }

    /// Returns whether the proposed batch has waited too long for its commit, for example because
    /// this node's disk hangs. The trio leader can record nothing else meanwhile.
    pub(super) fn is_stuck(&self, now: Timestamp) -> bool {
        self.batch
            .as_ref()
            .is_some_and(|batch| now.since(batch.proposed_at) >= BATCH_COMMIT_TIMEOUT)
    }

    /// Notes that Raft has refused the current batch.
    pub(super) fn batch_dropped(&mut self) {
        self.batch = None;
        self.intent = None;
    }

    /// Decodes the proposed intent (the audit record that lets a plan run) ahead of its commit, to
    /// save that time afterwards. An error is ignored here, and reported when the committed bytes
    /// are decoded.
    pub(super) fn decode_intent(&mut self) {
        if let Some(intent) = &mut self.intent
            && intent.record.is_none()
        {
            intent.record = decode_new_record(&intent.bytes).ok();
        }
    }

    pub(super) fn has_decoded_intent(&self) -> bool {
        self.intent
            .as_ref()
            .is_some_and(|intent| intent.record.is_some())
    }

    /// Returns the audit record that [`Self::decode_intent`] has decoded in advance, if it came
    /// from exactly the `committed` bytes.
    pub(super) fn take_decoded_intent(&mut self, committed: &[u8]) -> Option<AuditRecord> {
        self.intent
            .take_if(|intent| intent.bytes == committed)?
            .record
    }
}

/// Returns the format version in which the trio leader writes audit records: the newest one that
/// all nodes can read.
///
/// `readable` has the newest version that each node can read, and `supported` the versions that
/// this build can write. The result does not fall below `committed`, the newest version in the log.
/// All nodes could read that version, even if one of them is down now.
fn version_to_write(
    committed: u16,
    readable: impl Iterator<Item = u16>,
    supported: RangeInclusive<u16>,
) -> u16 {
    let common = readable.min().unwrap_or_default().max(committed);
    common.max(*supported.start()).min(*supported.end())
}

/// Returns the format version for the audit records of the next batch.
///
/// Each node has recorded in the audit log which version it can read, so the trio leader never
/// waits for a node to tell it. A node that has recorded none may run the oldest release, and
/// counts as reading only the oldest version.
pub(crate) fn batch_version(context: &StepContext<'_>) -> u16 {
    let is_simulated = context.observations.node_records.version.is_none();
    if is_simulated {
        return RECORD_VERSION;
    }

    let readable = context.options.voters.iter().map(|node| {
        let recorded = context.state.node_versions.get(node);
        recorded.map_or(OLDEST_RECORD_VERSION, |version| version.record_version)
    });
    version_to_write(
        context.state.record_version,
        readable,
        OLDEST_RECORD_VERSION..=RECORD_VERSION,
    )
}

/// Returns whether this audit record opens an incident or a change. Its index then becomes the ID.
fn opens_incident(body: &Body) -> bool {
    matches!(
        body,
        Body::IncidentOpened(_) | Body::Change(ChangeRecord::Requested { .. })
    )
}

/// Returns whether an audit record is an intent: a decision that lets a plan run once it is
/// committed.
fn is_intent(body: &Body) -> bool {
    matches!(body, Body::Decided(decision) if matches!(decision.verdict, DecidedAction::Act { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{Digest, NodeId};

    #[test]
    fn new_version_is_written_once_all_nodes_can_read_it() {
        let version = |committed, readable: [u16; 3]| {
            version_to_write(committed, readable.into_iter(), 2..=3)
        };
        assert_eq!(version(2, [3, 2, 3]), 2);
        assert_eq!(
            version(2, [3, 0, 3]),
            2,
            "a node is silent, and may have the old version"
        );

        assert_eq!(version(2, [3, 4, 3]), 3);
        assert_eq!(
            version(3, [3, 0, 3]),
            3,
            "a node that is down does not bring back the old version"
        );
        assert_eq!(version(0, [0; 3]), 2, "the first record");
    }

    #[test]
    fn decoded_intent_is_reused_if_the_bytes_are_equal() {
        let record = AuditRecord {
            version: RECORD_VERSION,
            at: LogTime(7),
            wall_ms: 5,
            written_by: NodeId(1),
            term: Term(2),
            policy: Digest([0; 32]),
            incident: None,
            login: None,
            body: Body::TrioLeaderElected,
        };

        let bytes = to_canonical_bytes(&record).unwrap();
        let mut records = RecordWriter::new(Term(2), Timestamp(0), LogTime(0));
        let intent = || {
            Some(PredecodedIntent {
                bytes: bytes.clone(),
                record: None,
            })
        };
        records.intent = intent();
        assert_eq!(records.take_decoded_intent(&bytes), None, "not decoded yet");
        records.intent = intent();
        records.decode_intent();
        assert_eq!(records.take_decoded_intent(b"{}"), None);
        assert_eq!(records.take_decoded_intent(&bytes), Some(record));
    }
}
