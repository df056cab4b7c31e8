//! The Raft task: passes events to the Raft peer and carries out its outputs in order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

use super::disk::{Disk, DiskResult};
use super::{ConsensusCommand, ConsensusStatus, FAULT_NOTE};
use crate::adapters::peers::handshake::{Reason, RefusedBy};
use crate::adapters::peers::{LinkEvent, PeerFrame, PeerLinks, SendOutcome};
use crate::ports::{ConsensusEvent, PeerMessage};
use crate::strict_json;
use tanist_consensus::{Input, Output, Peer, PeerFault, RaftProposal, Rejected};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::node_role::NodeRole;
use tanist_model::operator::request::{OPERATOR_VERSION, OperatorRequest};

const MEMBERS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A node that finds a fatal fault in its Raft log tells the other nodes why it stops, and repeats
/// that for this many ticks. It often finds the fault right after its start, before its own
/// connections are open.
const FAULT_NOTICE_TICKS: u8 = 20;

pub(super) struct ConsensusTask {
    peer: Peer,
    disk: Disk,
    links: Option<PeerLinks>,
    events: mpsc::UnboundedSender<ConsensusEvent>,
    history: mpsc::Sender<(NodeId, PeerFrame)>,
    refusals: BTreeMap<NodeId, String>,
    /// A fatal fault of this node's Raft log. The task ends once the fault is stored on disk and
    /// the other nodes have been told.
    fault: Option<PeerFault>,
    /// For how many more ticks this node tells the others about its fault. `None` until the fault
    /// is stored on disk.
    fault_notices_left: Option<u8>,
    pending_change_token: Option<u64>,
    last_token: u64,
    /// Nodes to which a Raft message could not be sent.
    unreachable: BTreeSet<NodeId>,
    failed: bool,
}

impl ConsensusTask {
    pub(super) fn new(
        peer: Peer,
        disk: Disk,
        links: Option<PeerLinks>,
        events: mpsc::UnboundedSender<ConsensusEvent>,
        history: mpsc::Sender<(NodeId, PeerFrame)>,
    ) -> Self {
        Self {
            fault: None,
            fault_notices_left: None,
            pending_change_token: None,
            peer,
            disk,
            links,
            events,
            history,
            refusals: BTreeMap::new(),
            last_token: 0,
            unreachable: BTreeSet::new(),
            failed: false,
        }
    }

    pub(super) async fn run(
        mut self,
        first_outputs: Vec<Output>,
        tick: Duration,
        mut commands: mpsc::UnboundedReceiver<ConsensusCommand>,
        mut inbound: mpsc::Receiver<LinkEvent>,
    ) {
        let mut ticks = tokio::time::interval(tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut member_checks = tokio::time::interval(MEMBERS_CHECK_INTERVAL);
        member_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.execute_outputs(first_outputs);
        while !self.failed {
            tokio::select! {
                biased;
                Some(result) = self.disk.results.recv() => self.on_disk_result(result),
                command = commands.recv() => match command {
                    Some(command) => self.command(command),
                    None => return,
                },
                Some(event) = inbound.recv() => self.on_link_event(event),
                _ = ticks.tick() => self.tick(),
                _ = member_checks.tick() => self.reconcile_members(),
            }

            for node in std::mem::take(&mut self.unreachable) {
                self.step(Input::PeerUnreachable(node));
            }
        }
    }

    fn tick(&mut self) {
        match (self.fault, self.fault_notices_left) {
            (Some(fault), Some(0)) => self.fail(fault.to_string()),
            (Some(fault), Some(left)) => {
                self.fault_notices_left = Some(left.saturating_sub(1));
                let links = self.links.as_ref().map(PeerLinks::status);
                for to in links.unwrap_or_default().into_keys() {
                    let notice = PeerMessage::Faulted(fault.to_string());
                    self.command(ConsensusCommand::SendMessage(to, notice));
                }
            }
            _ => self.step(Input::Tick),
        }
    }

    fn step(&mut self, input: Input) {
        let outputs = self.peer.step(input);
        self.execute_outputs(outputs);
    }

    /// Requests the next change towards the configured members, if this node leads.
    fn reconcile_members(&mut self) {
        self.publish_admission();

        if let Some(change) = self.peer.next_member_change() {
            tracing::info!(?change, "changing the members of the trio");
            self.last_token = self.last_token.wrapping_add(1);
            self.pending_change_token = Some(self.last_token);
            self.step(Input::ChangeMembers {
                token: self.last_token,
                change,
            });
        }
    }

    fn publish_admission(&self) {
        if let Some(links) = &self.links {
            links.set_admission(self.peer.admission());
        }
    }

    fn on_rejected(&self, from: NodeId, why: Rejected) {
        match (why, &self.links) {
            // These are normal while this node joins.
            (Rejected::OtherStore | Rejected::AwaitsAdmission, _) => {}
            // The sender belongs to another trio. The handshake missed that, because one of the two
            // nodes had no data yet. Disconnect, so that the sender must pass the handshake again.
            (Rejected::OtherTrio, Some(links)) => links.disconnect(from),
            _ => tracing::warn!(?why, "refused a Raft message from {from}"),
        }
    }

    fn emit(&self, event: ConsensusEvent) {
        // Sending fails only if the driver has ended, and then the process is ending too.
        let _ = self.events.send(event);
    }

    fn command(&mut self, command: ConsensusCommand) {
        match command {
            ConsensusCommand::Propose(entries) => {
                let proposals = RaftProposal::batch(entries, &mut self.last_token);
                let outputs = self.peer.propose_all(proposals);
                self.execute_outputs(outputs);
            }
            ConsensusCommand::SendMessage(to, message) => match serde_json::to_vec(&message) {
                Ok(bytes) => self.send(to, PeerFrame::Message(Bytes::from(bytes))),
                Err(error) => tracing::error!(%error, "cannot encode a message to {to}"),
            },
            ConsensusCommand::SaveSnapshot { index, state } => {
                self.step(Input::SnapshotTaken {
                    index,
                    state: Bytes::from(state),
                });
            }
            ConsensusCommand::Checkpoint(checkpoint) => self.disk.checkpoint(checkpoint),
            ConsensusCommand::ReadCheckpoint(reply) => self.disk.read_checkpoint(reply),
            ConsensusCommand::SendFrame(to, frame) => self.send(to, frame),
            ConsensusCommand::Status(reply) => {
                let peer = self.peer.status();
                let links = self
                    .links
                    .as_ref()
                    .map(PeerLinks::status)
                    .unwrap_or_default();
                drop(reply.send(ConsensusStatus {
                    peer,
                    links,
                    refusals: self.refusals.clone(),
                }));
            }
            ConsensusCommand::TransferLeadership(to) => self.step(Input::TransferLeadership { to }),
        }
    }

    fn on_disk_result(&mut self, result: DiskResult) {
        match result {
            DiskResult::Persisted(token, took) => {
                if let Some(took) = took {
                    self.emit(ConsensusEvent::Synced(took));
                }
                self.step(Input::Persisted(token));
            }
            DiskResult::Checkpointed(checkpoint) => self.step(Input::Compact {
                up_to: checkpoint.raft_index,
            }),
            DiskResult::Noted => {
                if self.fault.is_some() {
                    self.fault_notices_left = Some(FAULT_NOTICE_TICKS);
                }
            }
            DiskResult::Failed(error) => self.fail(format!("cannot write the Raft log: {error}")),
        }
    }

    fn fail(&mut self, reason: String) {
        self.failed = true;
        self.emit(ConsensusEvent::Faulted(reason));
    }

    /// Sends a frame. If a Raft message cannot be sent, its receiver is added to `unreachable`. The
    /// Raft peer is told later, because it must not be called while its outputs are carried out.
    fn send(&mut self, to: NodeId, frame: PeerFrame) {
        let is_raft = matches!(frame, PeerFrame::Raft(_));
        match self
            .links
            .as_ref()
            .map_or(SendOutcome::NotConnected, |links| links.send(to, frame))
        {
            SendOutcome::Queued | SendOutcome::QueuedDroppingOlder => {}
            SendOutcome::NotConnected | SendOutcome::TooLarge => {
                if is_raft {
                    self.unreachable.insert(to);
                }
            }
        }
    }

    fn on_link_event(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Frame { from, frame } => self.on_frame(from, frame),
            LinkEvent::Up(node) => {
                self.refusals.remove(&node);
                tracing::info!("connected to {node}");
            }
            LinkEvent::Down { node, why } => {
                tracing::debug!(%why, "not connected to {node}");
                self.step(Input::PeerUnreachable(node));
            }
            LinkEvent::Refused { node, refusal } => {
                tracing::warn!("{refusal}");
                let Some(node) = node else {
                    return;
                };

                if refusal.reason == Reason::DuplicateNode
                    && refusal.refused_by == RefusedBy::ThisNode
                {
                    self.emit(ConsensusEvent::DuplicateNode(node));
                } else {
                    self.refusals.insert(node, refusal.to_string());
                    if refusal.reason == Reason::OtherTrio {
                        self.emit(ConsensusEvent::OtherTrio(node));
                    }
                }
            }
        }
    }

    fn on_frame(&mut self, from: NodeId, frame: PeerFrame) {
        match frame {
            PeerFrame::Raft(message) => self.step(Input::Message { from, message }),
            PeerFrame::HistoryRequest(_) | PeerFrame::HistoryChunk(_) => {
                // If the queue is full, the other node asks again.
                let _ = self.history.try_send((from, frame));
            }
            PeerFrame::Message(bytes) => self.on_message(from, &bytes),
        }
    }

    fn on_message(&mut self, from: NodeId, bytes: &[u8]) {
        if let Some(ticket) = ticket_of_newer_request(bytes) {
            let refusal = RequestRefusal::UnsupportedVersion {
                newest_supported: OPERATOR_VERSION,
            };
            let answer = Box::new(OperatorResponse::Refused(refusal));
            self.command(ConsensusCommand::SendMessage(
                from,
                PeerMessage::Answer { ticket, answer },
            ));
            return;
        }

        match serde_json::from_slice(bytes) {
            Ok(message) => self.emit(ConsensusEvent::MessageReceived { from, message }),
            Err(error) => tracing::warn!(
                %error,
                "cannot decode a message from {from}: compare the versions with `tanist node list`"
            ),
        }
    }

    fn execute_outputs(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Send { to, message } => self.send(to, PeerFrame::Raft(Box::new(message))),
                Output::Persist(persist) => self.disk.persist(persist),
                Output::Committed(committed) => {
                    for record in committed.records {
                        self.emit(ConsensusEvent::Committed {
                            index: record.index,
                            entry: record.bytes.to_vec(),
                        });
                    }
                }
                Output::Proposed { .. } => {}
                // `reconcile_members` tries again later.
                Output::Dropped { token, .. } if self.pending_change_token == Some(token) => {}
                Output::Dropped { why, .. } => {
                    tracing::warn!(?why, "Raft dropped a proposal");
                    self.emit(ConsensusEvent::ProposalDropped);
                }
                Output::LeadershipChanged(leadership) => self.emit(ConsensusEvent::Role(
                    leadership.to_node_role(self.peer.status().id),
                )),
                Output::InstallSnapshot { index, state } => {
                    if !state.is_empty() {
                        self.emit(ConsensusEvent::InstallSnapshot {
                            index,
                            state: state.to_vec(),
                        });
                    }
                }
                Output::NeedSnapshot { applied } => {
                    self.emit(ConsensusEvent::SnapshotWanted { index: applied })
                }
                Output::SnapshotTooLarge { bytes, bytes_max } => {
                    tracing::error!(
                        bytes,
                        bytes_max,
                        "the state is too large for a snapshot; the Raft log grows"
                    );
                }
                Output::MembersChanged(members) => {
                    self.publish_admission();
                    self.emit(ConsensusEvent::MemberStores(members.stores()));
                    self.emit(ConsensusEvent::RaftVoters(members.voters.len()));
                    tracing::info!(?members, "the members of the trio are now")
                }
                Output::Rejected { from, why } => self.on_rejected(from, why),
                Output::Faulted(fault) => {
                    // Store the fault, so that this node refuses to start again with the same data.
                    // The next trio leader may not notice that entries were lost, and would let the
                    // node vote again.
                    self.disk
                        .put_note(FAULT_NOTE.to_owned(), fault.to_string().into_bytes());
                    self.fault = Some(fault);

                    let term = self.peer.status().leadership.term;
                    self.emit(ConsensusEvent::Role(NodeRole::Leaderless(term)));
                }
            }
        }
    }
}

/// Returns the ticket of an operator's request that another node has forwarded, if this node does
/// not understand all of the request. That can happen during a rolling upgrade, when the followers
/// run a newer version than the trio leader.
fn ticket_of_newer_request(message: &[u8]) -> Option<u64> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Forwarded {
        Request {
            ticket: u64,
            request: serde_json::Value,
        },
    }

    let Forwarded::Request { ticket, request } = serde_json::from_slice(message).ok()?;
    strict_json::from_value::<OperatorRequest>(request)
        .is_err()
        .then_some(ticket)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tanist_model::basics::ids::{IncidentId, Person, RequestId};
    use tanist_model::operator::request::RequestBody;

    use super::*;

    #[test]
    fn request_with_an_unknown_part_is_recognised() {
        let request = Box::new(OperatorRequest {
            id: RequestId(1),
            by: Person("ada".to_owned()),
            login: None,
            body: RequestBody::Undo {
                incident: IncidentId(4),
            },
        });
        let mut message = json!(PeerMessage::Request { ticket: 7, request });
        let ticket =
            |message: &serde_json::Value| ticket_of_newer_request(message.to_string().as_bytes());
        assert_eq!(ticket(&message), None);

        message["request"]["request"]["body"]["undo"]["only_topic"] = json!("orders");
        assert_eq!(ticket(&message), Some(7));
        message["request"]["request"]["body"] = json!("from_the_future");
        assert_eq!(ticket(&message), Some(7));
    }
}
