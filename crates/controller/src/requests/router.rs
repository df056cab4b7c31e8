//! Decides who gets each request of a person and each message of another node. Real and simulated
//! nodes use it.

use std::collections::BTreeMap;

use crate::event::{Event, NodeRole, PeerMessage};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::operator::request::{AnsweredBy, OperatorRequest};
use tanist_model::operator::sent_alert::SentAlerts;

/// What the event loop does next. `C` identifies the connection of a person.
#[derive(Debug)]
pub enum Routed<C> {
    /// Pass this event to the controller.
    Event(Event),
    /// Let the monitor of this node answer, and call [`Router::answer`] with the same ticket.
    AskMonitor {
        ticket: u64,
        request: OperatorRequest,
    },
    Send {
        to: NodeId,
        message: PeerMessage,
    },
    Answer {
        client: C,
        answer: Box<OperatorResponse>,
    },
    /// Ping this broker at once.
    Ping(BrokerId),
    /// Pass these on to the sender of alerts.
    SentAlerts(SentAlerts),
}

#[derive(Debug)]
enum Requester<C> {
    Person(C),
    /// A person whose request this node has forwarded to the trio leader. If another node becomes
    /// the trio leader before the response arrives, the request is sent to that node too.
    Forwarded(C, OperatorRequest),
    Peer {
        node: NodeId,
        ticket: u64,
    },
}

/// The requests that wait for their answers.
#[derive(Debug)]
pub struct Router<C> {
    requesters: BTreeMap<u64, Requester<C>>,
    last_ticket: u64,
    /// Whether there is a new trio leader that has committed nothing yet.
    has_new_trio_leader: bool,
}

impl<C> Default for Router<C> {
    fn default() -> Self {
        Self {
            requesters: BTreeMap::new(),
            last_ticket: 0,
            has_new_trio_leader: false,
        }
    }
}

impl<C> Router<C> {
    /// Routes the request of a person. Some requests are forwarded to the trio leader, because only
    /// it carries out changes, and only its monitor has recent log end offsets.
    pub fn request(&mut self, role: NodeRole, client: C, request: OperatorRequest) -> Routed<C> {
        match role {
            NodeRole::Follower { leader, .. }
                if request.body.rule().answered_by.needs_trio_leader() =>
            {
                let ticket = self.new_ticket(Requester::Forwarded(client, request.clone()));
                Routed::Send {
                    to: leader,
                    message: PeerMessage::Request {
                        ticket,
                        request: Box::new(request),
                    },
                }
            }
            NodeRole::Follower { .. } | NodeRole::Leader(_) | NodeRole::Leaderless(_) => {
                self.ask_this_node(Requester::Person(client), request)
            }
        }
    }

    /// Routes a message of another node. Returns nothing if the message needs no action.
    pub fn message(&mut self, from: NodeId, message: PeerMessage) -> Option<Routed<C>> {
        Some(match message {
            PeerMessage::Report(report) => Routed::Event(Event::Reported {
                from,
                report: *report,
            }),
            PeerMessage::Ping(broker) => Routed::Ping(broker),
            PeerMessage::Request { ticket, request } => {
                self.ask_this_node(Requester::Peer { node: from, ticket }, *request)
            }
            PeerMessage::Answer { ticket, answer } => return self.answer(ticket, answer),
            PeerMessage::SentAlerts(alerts) => Routed::SentAlerts(alerts),
            PeerMessage::Faulted(reason) => Routed::Event(Event::PeerFaulted { from, reason }),
        })
    }

    /// Passes an answer to the person or the node that waits for it. Returns nothing if the answer
    /// has been sent already.
    pub fn answer(&mut self, ticket: u64, answer: Box<OperatorResponse>) -> Option<Routed<C>> {
        Some(match self.requesters.remove(&ticket)? {
            Requester::Person(client) | Requester::Forwarded(client, _) => {
                Routed::Answer { client, answer }
            }
            Requester::Peer { node, ticket } => Routed::Send {
                to: node,
                message: PeerMessage::Answer { ticket, answer },
            },
        })
    }

    /// Call this when the role of this node changes. If there is a trio leader now, the next call
    /// of [`Router::record_committed`] passes the pending requests to it.
    pub fn set_role(&mut self, role: NodeRole) {
        self.has_new_trio_leader = !matches!(role, NodeRole::Leaderless(_));
    }

    /// Call this after each committed audit record. If the trio leader has changed, this passes the
    /// unanswered requests to the new one, which accepts requests as soon as it has committed a
    /// record. The requests keep their IDs, so none is carried out twice.
    pub fn record_committed(&mut self, role: NodeRole) -> Vec<Routed<C>> {
        if !std::mem::take(&mut self.has_new_trio_leader) {
            return Vec::new();
        }

        let forwarded: Vec<_> = self
            .requesters
            .extract_if(.., |_, requester| {
                matches!(requester, Requester::Forwarded(..))
            })
            .collect();

        let mut routed = Vec::new();
        for (_, requester) in forwarded {
            if let Requester::Forwarded(client, request) = requester {
                routed.push(self.request(role, client, request));
            }
        }
        routed
    }

    /// Forgets the requests of people who have disconnected.
    pub fn forget(&mut self, has_left: impl Fn(&C) -> bool) {
        self.requesters.retain(|_, requester| match requester {
            Requester::Person(client) | Requester::Forwarded(client, _) => !has_left(client),
            Requester::Peer { .. } => true,
        });
    }

    fn ask_this_node(&mut self, requester: Requester<C>, request: OperatorRequest) -> Routed<C> {
        let ticket = self.new_ticket(requester);
        if request.body.rule().answered_by == AnsweredBy::TrioLeadersMonitor {
            Routed::AskMonitor { ticket, request }
        } else {
            Routed::Event(Event::OperatorAsked { ticket, request })
        }
    }

    fn new_ticket(&mut self, requester: Requester<C>) -> u64 {
        self.last_ticket = self.last_ticket.wrapping_add(1);
        self.requesters.insert(self.last_ticket, requester);
        self.last_ticket
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{Person, RequestId, Term};
    use tanist_model::operator::request::RequestBody;

    const FOLLOWS_N2: NodeRole = NodeRole::Follower {
        leader: NodeId(2),
        term: Term(1),
    };
    const FOLLOWS_N3: NodeRole = NodeRole::Follower {
        leader: NodeId(3),
        term: Term(2),
    };

    fn request(body: RequestBody) -> OperatorRequest {
        OperatorRequest {
            id: RequestId(7),
            by: Person("ann".to_owned()),
            login: None,
            body,
        }
    }

    /// Returns the node and the ticket of a forwarded request.
    fn forwarded(routed: &Routed<&str>) -> (NodeId, u64) {
        match routed {
            Routed::Send {
                to,
                message: PeerMessage::Request { ticket, .. },
            } => (*to, *ticket),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn new_leader_gets_the_pending_requests_after_its_first_record() {
        let mut router = Router::default();
        router.set_role(FOLLOWS_N2);
        assert!(router.record_committed(FOLLOWS_N2).is_empty());
        let (leader, lost) =
            forwarded(&router.request(FOLLOWS_N2, "ann", request(RequestBody::Resume)));
        assert_eq!(leader, NodeId(2));
        router.set_role(FOLLOWS_N3);
        let again = router.record_committed(FOLLOWS_N3);
        let (leader, ticket) = forwarded(&again[0]);
        assert_eq!((again.len(), leader), (1, NodeId(3)));
        let answer = Box::new(OperatorResponse::OutcomeUnknown);
        assert!(
            router.answer(lost, answer.clone()).is_none(),
            "the old trio leader's response comes too late"
        );

        assert!(matches!(
            router.answer(ticket, answer),
            Some(Routed::Answer { client: "ann", .. })
        ));
    }

    #[test]
    fn follower_answers_status_itself() {
        let mut router = Router::default();
        let routed = router.request(FOLLOWS_N2, "ann", request(RequestBody::Status));
        assert!(matches!(routed, Routed::Event(Event::OperatorAsked { .. })));
        assert!(matches!(
            router.request(
                NodeRole::Leader(Term(1)),
                "ann",
                request(RequestBody::Risks)
            ),
            Routed::AskMonitor { .. }
        ));

        router.forget(|client| *client == "ann");
        assert!(router.requesters.is_empty());
    }
}
