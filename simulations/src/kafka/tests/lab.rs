//! Runs requests and faults on the simulated cluster, and keeps the events that clients receive.
#![cfg(test)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::kafka::Kafka;
use crate::kafka::protocol::{
    Acks, CallId, Client, ClientEvent, ClusterRequest, ConnectionId, Delivery, ElectionKind,
    Endpoint, Reassignment, RecordId, ReplicaAssignment, ReplicationFactorChange, Reply, Request,
    Response,
};
use crate::kafka::spec::{ClusterSpec, Version};
use tanist_model::basics::ids::{BrokerEpoch, BrokerId, NodeId, PartitionId};
use tanist_model::basics::time::Timestamp;

const PROBE_EVERY: Duration = Duration::from_millis(100);
/// How often test writes are tried in a cluster with thousands of partitions. These take seconds to
/// recover anyway, so a longer interval is precise enough.
const PROBE_MANY_EVERY: Duration = Duration::from_millis(300);

pub(super) struct Lab {
    pub(super) kafka: Kafka,
    pub(super) now: Timestamp,
    pub(super) events: BTreeMap<CallId, (Timestamp, ClientEvent)>,
    /// Calls with new events, in the order of their arrival. `Writes::collect` empties it.
    arrived: Vec<CallId>,
    coming: BTreeMap<(Timestamp, u64), Delivery>,
    numbered: u64,
    clients: u32,
    records: u64,
}

/// Three brokers with replication factor 3. Broker 1 leads all partitions, and
/// `min.insync.replicas` is 2.
pub(super) fn usual(version: Version, partitions: usize) -> ClusterSpec {
    let mut spec = ClusterSpec::usual(version, 3).with_topic("orders", 1, 3);
    spec.topics[0].assignment =
        ReplicaAssignment::Explicit(vec![[1, 2, 3].map(BrokerId).to_vec(); partitions]);
    spec
}

pub(super) fn secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

impl Lab {
    pub(super) fn new(spec: &ClusterSpec, seed: u64) -> Self {
        let kafka = Kafka::new(spec, seed);
        let mut lab = Self {
            kafka,
            now: spec.start,
            events: BTreeMap::new(),
            arrived: Vec::new(),
            coming: BTreeMap::new(),
            numbered: 0,
            clients: 0,
            records: 0,
        };

        // Start each seed at another moment of the periodic tasks.
        lab.run(Duration::from_millis(20_000 + seed * 377 % 2_000));
        lab
    }

    pub(super) fn run(&mut self, span: Duration) {
        self.run_until(self.now.plus(span));
    }

    pub(super) fn run_until(&mut self, end: Timestamp) {
        loop {
            self.collect();
            let delivery = self.coming.keys().next().map(|(at, _)| *at);
            let next = [self.kafka.next_due(), delivery]
                .into_iter()
                .flatten()
                .min()
                .filter(|next| *next <= end);
            let Some(next) = next else { break };
            self.now = self.now.max(next);
            self.kafka.advance(next);
            self.collect();

            while let Some(entry) = self
                .coming
                .first_entry()
                .filter(|entry| entry.key().0 <= next)
            {
                let delivery = entry.remove();
                self.arrived.push(delivery.call);
                self.events
                    .insert(delivery.call, (delivery.at, delivery.event));
            }
        }

        self.now = end;
        self.kafka.advance(end);
    }

    fn collect(&mut self) {
        for delivery in self.kafka.take_deliveries() {
            self.numbered += 1;
            self.coming.insert((delivery.at, self.numbered), delivery);
        }
    }

    pub(super) fn send(
        &mut self,
        from: Client,
        to: Endpoint,
        request: impl Into<ClusterRequest>,
    ) -> CallId {
        self.kafka
            .send_request(self.now, ConnectionId::new(from, to), request)
    }

    /// Sends a request from a new client and waits for the response.
    pub(super) fn request(
        &mut self,
        to: Endpoint,
        request: impl Into<ClusterRequest>,
        timeout: Duration,
    ) -> Option<Response> {
        self.clients += 1;
        let from = Client::Application(self.clients);
        let call = self.send(from, to, request);
        let end = self.now.plus(timeout);
        let response = self.wait(call, end);
        self.kafka.close(self.now, ConnectionId::new(from, to));
        response
    }

    pub(super) fn wait(&mut self, call: CallId, end: Timestamp) -> Option<Response> {
        while self.now < end && !self.events.contains_key(&call) {
            self.run_until(self.now.plus(Duration::from_millis(1)).min(end));
        }
        match self.events.get(&call) {
            Some((_, ClientEvent::Responded { response, .. })) => Some(*response.clone()),
            Some((_, ClientEvent::Opened | ClientEvent::Refused | ClientEvent::Closed)) | None => {
                None
            }
        }
    }

    /// Sends a request to the active controller as a Tanist node does.
    pub(super) fn admin(&mut self, request: impl Into<ClusterRequest>) -> Option<Response> {
        let endpoint = Endpoint::Controller(self.kafka.truth().active_controller()?);
        let call = self.send(Client::Node(NodeId(1)), endpoint, request);
        self.wait(call, self.now.plus(Duration::from_secs(5)))
    }

    pub(super) fn inject(&mut self, fault: &str) {
        self.kafka
            .inject(self.now, &fault.parse().unwrap())
            .unwrap();
    }

    pub(super) fn heal(&mut self, fault: &str) {
        self.kafka.heal(self.now, &fault.parse().unwrap()).unwrap();
    }

    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        self.kafka.truth().partitions().collect()
    }

    pub(super) fn epoch(&self, id: i32) -> BrokerEpoch {
        self.kafka.truth().registrations()[&BrokerId(id)].epoch
    }

    pub(super) fn reorder(&mut self, replicas: &[i32]) -> Option<Response> {
        let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
        let reassignment = |partition| Reassignment {
            partition,
            replicas: Some(replicas.clone()),
        };
        let reassignments = self.partitions().into_iter().map(reassignment).collect();
        self.admin(Request::Reassign {
            reassignments,
            factor_change: ReplicationFactorChange::Allowed,
        })
    }

    pub(super) fn prefer(&mut self) -> Option<Response> {
        let partitions = self.partitions();
        self.admin(Request::ElectLeaders {
            kind: ElectionKind::Preferred,
            partitions,
        })
    }

    /// Executes actions against broker 1, such as `reorder+fence`.
    pub(super) fn perform(&mut self, action: &str) {
        for word in action.split('+') {
            match word {
                "none" => None,
                "reorder" => self.reorder(&[2, 3, 1]),
                "prefer" => self.prefer(),
                "evict" => self.reorder(&[2, 3]),
                "fence" => {
                    let epoch = self.epoch(1);
                    self.admin(ClusterRequest::FenceBroker {
                        broker: BrokerId(1),
                        epoch,
                    })
                }
                "unregister" => self.admin(Request::UnregisterBroker(BrokerId(1))),
                other => panic!("unknown action {other}"),
            };
        }
    }

    /// Starts a fault of broker 1 and executes an action after a delay. Returns the time from the
    /// fault until every partition had accepted a write, first for `acks=all` and then for
    /// `acks=1`. `None` means that some partition accepted no write.
    pub(super) fn recovery_times(
        &mut self,
        fault: &str,
        action: &str,
        delay: Duration,
        watch: Duration,
    ) -> (Option<Duration>, Option<Duration>) {
        self.inject(fault);
        let since = self.now;
        // Clients also write during the delay: some faults need no action.
        let before = self.first_writes(since, since.plus(delay));
        self.run_until(since.plus(delay).max(self.now));
        self.perform(action);
        let after = self.first_writes(since, since.plus(delay + watch));
        let soonest = |acks: Acks| before[&acks].or(after[&acks]);
        (soonest(Acks::All), soonest(Acks::Leader))
    }

    /// Writes to every partition on new connections until each has accepted a write. Returns for
    /// each `acks` setting the time from `since` until the last partition accepted one. `None`
    /// means that some partition accepted no write before `end`.
    pub(super) fn first_writes(
        &mut self,
        since: Timestamp,
        end: Timestamp,
    ) -> BTreeMap<Acks, Option<Duration>> {
        let partitions = self.partitions();
        let mut writes = Writes::default();
        let probe_every = if partitions.len() < 1_000 {
            PROBE_EVERY
        } else {
            PROBE_MANY_EVERY
        };
        let mut first_try = true;
        while self.now < end && writes.accepted.len() < 2 * partitions.len() {
            let leaders = self.leaders(&partitions);
            writes.collect(self);
            for acks in [Acks::Leader, Acks::All] {
                for partition in &partitions {
                    let Some(leader) = leaders.get(partition) else {
                        continue;
                    };

                    // One partition is enough to find out when a broker accepts connections again.
                    let refused = writes.refusing.contains(leader) && *partition != partitions[0];
                    if refused || writes.accepted.contains_key(&(acks, *partition)) {
                        continue;
                    }

                    self.clients += 1;
                    self.records += 1;
                    let request = ClusterRequest::Produce {
                        partition: *partition,
                        acks,
                        record: RecordId(self.records),
                        preceding_records: 0,
                        timeout: Duration::from_secs(1),
                    };

                    let call = self.send(
                        Client::Application(self.clients),
                        Endpoint::Broker(*leader),
                        request,
                    );
                    writes.pending.insert(call, (acks, *partition, *leader));
                }
            }

            let wait = if first_try {
                Duration::from_millis(10)
            } else {
                probe_every
            };
            first_try = false;
            self.run(wait);
        }

        self.run(Duration::from_millis(10));
        writes.collect(self);
        let last_accepted = |acks: Acks| {
            let times: Vec<Timestamp> = writes
                .accepted
                .iter()
                .filter(|((written_with, _), _)| *written_with == acks)
                .map(|(_, at)| *at)
                .collect();
            let last = times
                .iter()
                .max()
                .filter(|_| times.len() == partitions.len());
            last.map(|at| at.since(since))
        };

        [Acks::Leader, Acks::All]
            .map(|acks| (acks, last_accepted(acks)))
            .into()
    }

    /// Returns the leaders according to brokers 2 and 3. The higher leader epoch wins.
    fn leaders(&mut self, partitions: &[PartitionId]) -> BTreeMap<PartitionId, BrokerId> {
        let mut views = Vec::new();
        for id in [2, 3] {
            let response = self.request(
                Endpoint::Broker(BrokerId(id)),
                Request::Metadata(BTreeSet::new()),
                Duration::from_millis(50),
            );
            if let Some(Response::Reply(Reply::Metadata(metadata))) = response {
                views.push(metadata);
            }
        }

        let leader = |id: &PartitionId| {
            let known = views.iter().filter_map(|view| view.partitions.get(id));
            known
                .max_by_key(|partition| partition.leader_epoch)
                .and_then(|partition| partition.leader)
        };
        partitions
            .iter()
            .filter_map(|id| Some((*id, leader(id)?)))
            .collect()
    }
}

#[derive(Default)]
struct Writes {
    pending: BTreeMap<CallId, (Acks, PartitionId, BrokerId)>,
    accepted: BTreeMap<(Acks, PartitionId), Timestamp>,
    /// Brokers that refused the last connection.
    refusing: BTreeSet<BrokerId>,
}

impl Writes {
    fn collect(&mut self, lab: &mut Lab) {
        for call in std::mem::take(&mut lab.arrived) {
            let Some((acks, partition, leader)) = self.pending.remove(&call) else {
                continue;
            };

            let (at, event) = &lab.events[&call];
            if *event == ClientEvent::Refused {
                self.refusing.insert(leader);
            } else {
                self.refusing.remove(&leader);
            }

            if matches!(
                event,
                ClientEvent::Responded { response, .. } if matches!(**response, Response::Produced { .. })
            ) {
                self.accepted.entry((acks, partition)).or_insert(*at);
            }
        }
    }
}
