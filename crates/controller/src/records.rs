//! Writes the trio leader's audit records in batches, and answers the operators who wait for one.
//!
//! Only one batch is committed at a time. The trio leader therefore knows the index of each record
//! when it proposes it, and can use the index of an incident's first record as the incident ID
//! (decision 1).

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
    AuditRecord, Body, OLDEST_RECORD_VERSION, RECORD_VERSION, Withdrawal,
};
use tanist_model::basics::canonical_json::{from_canonical_bytes, to_canonical_bytes};
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{ChangeId, IncidentId, RecordIndex, Term};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::plan::{Origin, PlanDigest};
use tanist_model::operator::access::Login;

/// After this time without the commit of its batch, a trio leader counts as stuck.
///
/// It still waits until Raft commits or drops the batch. A second batch would come from a state
/// that lacks the first, and could start a second plan (invariant 9).
const BATCH_COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The audit records that the trio leader writes, from the queue to the commit.
#[derive(Debug)]
pub(super) struct RecordWriter {
    pub(super) term: Term,
    /// Log time when this node became the trio leader, and the same moment on its own clock.
    started_at: (LogTime, Timestamp),
    batch: Option<RecordBatch>,
    queue: VecDeque<QueuedRecord>,
    intent: Option<PredecodedIntent>,
    waiting_operators: Vec<WaitingOperator>,
}

/// The incident to which a record belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IncidentRef {
    None,
    Open(IncidentId),
    /// The incident that this record opens, or the last `IncidentOpened` before it in the batch.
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
    /// Who waits for this record.
    sender: Option<RequestSender>,
    login: Option<Box<Login>>,
}

/// An operator who gets an answer when a record is committed.
#[derive(Debug)]
struct WaitingOperator {
    sender: RequestSender,
    /// The last record of the request and its index, once it is proposed. The index alone is not
    /// enough: a part of a dropped batch can still be committed in its place.
    last_record: Option<(RecordIndex, AuditRecord)>,
    answer: OperatorResponse,
}

/// A proposed intent, which the trio leader decodes while the other nodes store it.
///
/// The state must come from the committed bytes, because the record in memory can be more precise
/// than they are. Decoding an intent for thousands of partitions (200 kB) takes 20 to 50 ms on a
/// busy machine.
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

    /// Returns the log time: the time of the newest audit record before this trio leader, plus the
    /// time since it began to lead.
    ///
    /// The time between that record and the election is left out, so a cool-down or a request for
    /// approval can last longer than its setting says. In return, no expiry depends on a wall
    /// clock, which can jump (invariant 12). A plan that is approved late still has to pass the
    /// guard (invariant 3).
    pub(super) fn log_time(&self, now: Timestamp) -> LogTime {
        let (log_time_at_start, started_at) = self.started_at;
        log_time_at_start.plus(now.since(started_at))
    }

    /// Returns whether no record is queued or being committed, so that the state is up to date.
    pub(super) fn has_committed_all(&self) -> bool {
        self.batch.is_none() && self.queue.is_empty()
    }

    /// Returns whether the next batch lets a plan run.
    pub(super) fn has_queued_intent(&self) -> bool {
        self.queue.iter().any(|queued| is_intent(&queued.body))
    }

    pub(super) fn queue_len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn waiting_operator_count(&self) -> usize {
        self.waiting_operators.len()
    }

    /// Adds a record to the next batch.
    pub(super) fn write(&mut self, incident: IncidentRef, body: Body) {
        self.queue.push_back(QueuedRecord {
            incident,
            body,
            sender: None,
            login: None,
        });
    }

    /// Adds a record to the next batch. The operator gets the answer when the last record of the
    /// request is committed.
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

    /// Adds a person's login to the records that were written since the queue had this length.
    pub(super) fn add_login(&mut self, queue_len: usize, login: &Login) {
        for queued in self.queue.iter_mut().skip(queue_len) {
            queued.login = Some(Box::new(login.clone()));
        }
    }

    /// Adds a record about a requested change to the next batch.
    pub(super) fn write_change(&mut self, id: ChangeId, record: ChangeRecord) {
        self.write(IncidentRef::Open(id.0), Body::Change(record));
    }

    /// Records a new status of a change that no person has requested.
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

    /// Withdraws the plans of an incident that wait for approval, except `by`, which replaces them.
    ///
    /// Plans that an operator asked for stay.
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

    /// Writes the policy before the first record that depends on it, so that each decision can be
    /// replayed.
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

    /// Proposes the queued records as one batch, unless another batch is being committed.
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
                // The record that opens its incident could not be written.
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

    /// Returns the record as all members can read it, and its Raft entries. Keeps the bytes of an
    /// intent.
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

    /// Notes which record must be committed before `sender` gets an answer.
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

    /// Notes that a record of this trio leader is committed.
    pub(super) fn committed(&mut self) {
        if let Some(batch) = self.batch.as_mut() {
            batch.records_left = batch.records_left.minus(1);
        }
        self.batch.take_if(|batch| batch.records_left == 0);
    }

    /// Answers the operators whose last record is committed. If another record took its index, the
    /// outcome is unknown.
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

    /// Tells the affected operators that their records may or may not be committed.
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

    /// Returns who still waits for an answer.
    pub(super) fn into_senders(self) -> impl Iterator<Item = RequestSender> {
        self.waiting_operators
            .into_iter()
            .map(|operator| operator.sender)
    }

    /// Returns whether this trio leader cannot record anything, for example because its disk hangs.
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

    /// Decodes the proposed intent, if there is one. Errors are reported when it is committed.
    pub(super) fn decode_intent(&mut self) {
        if let Some(intent) = &mut self.intent
            && intent.record.is_none()
        {
            intent.record = from_canonical_bytes(&intent.bytes).ok();
        }
    }

    pub(super) fn has_decoded_intent(&self) -> bool {
        self.intent
            .as_ref()
            .is_some_and(|intent| intent.record.is_some())
    }

    /// Returns the intent that was decoded from exactly these bytes.
    pub(super) fn take_decoded_intent(&mut self, committed: &[u8]) -> Option<AuditRecord> {
        self.intent
            .take_if(|intent| intent.bytes == committed)?
            .record
    }
}

/// Returns the version of the audit records that the trio leader writes: the newest one that all
/// nodes can read.
///
/// `committed` is the newest version in the log. All nodes could read it, even if one of them is
/// down now.
fn version_to_write(
    committed: u16,
    readable: impl Iterator<Item = u16>,
    supported: RangeInclusive<u16>,
) -> u16 {
    let common = readable.min().unwrap_or_default().max(committed);
    common.max(*supported.start()).min(*supported.end())
}

/// Returns the record version of the next batch.
///
/// It uses the version that each member has last recorded, so it never waits for a node. A member
/// that has recorded none may run the oldest release.
fn batch_version(context: &StepContext<'_>) -> u16 {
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

/// Returns whether the index of this record becomes the ID of an incident or a change.
fn opens_incident(body: &Body) -> bool {
    matches!(
        body,
        Body::IncidentOpened(_) | Body::Change(ChangeRecord::Requested { .. })
    )
}

/// Returns whether a record lets a plan run.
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
