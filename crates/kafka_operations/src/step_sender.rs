//! Sends the steps of committed plans to Kafka. Every request that changes Kafka goes through
//! `StepSender`, which is the code behind the `Actuator` port.
//!
//! On the path of a crash, a step comes from the controller's `execution.rs`, after the guard has
//! checked it. `StepSender::apply` reads the step's partitions and their topics' settings again,
//! and finds a broker that reaches the active controller. `fast_failover.rs` then sends the request
//! through that broker.
//!
//! Kafka's reassignments and elections do not check an expected state, so a delayed or repeated
//! request still takes effect, even if the cluster has changed. The sender therefore never repeats
//! a request that may have taken effect (decision 5). It also sends nothing after the step's time
//! limit has passed or the Raft term has changed (invariant 2).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, join, join_all, join3};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kafka_protocol::ResponseError;

use super::client::Client;
use super::is_denial;
use super::network::{Cause, Network, Purpose};
use super::peer_selector::PeerSelector;
use super::preflight::{
    PreflightResult, ReadyPartition, brokers_to_avoid, classify_moves, step_status,
};
use super::request::{
    ElectionKind, OngoingReassignment, Reassignment, ReplicationFactorChange, Reply, Request,
};
use super::timing::{
    BROKERS_PER_QUERY, CONNECT_TIMEOUT, HEDGE_AFTER, READ_BACK_RETRY_DELAY, READ_BACK_TIMEOUT,
    RECHECK_TIMEOUT, RECONNECT_INTERVAL, REQUEST_TIMEOUT_MIN, SECOND_REPLY_WITHIN,
};
use tanist_model::basics::ids::{BrokerId, PartitionId, Term, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::observation::ProbeError;
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Move, Step};
use tanist_model::kafka::metadata::ClusterMetadata;

/// Why a step is not known to be applied. Each variant tells the caller what to do next.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The cluster no longer looks as the plan expects. Make a new plan.
    #[error("the cluster has changed since the plan was made ({0:?})")]
    Stale(StepRefusal),
    /// Nothing was sent, because no broker or no controller could be reached. The plan stops, and a
    /// later plan may try again.
    #[error("cannot reach a Kafka controller, nothing was sent: {0}")]
    Unreachable(String),
    /// The last check before an unregistration could not tell whether the broker is dead. Nothing
    /// was sent, and the plan stops.
    #[error("cannot check whether the broker responds again, so it stays registered: {0}")]
    MayBeAlive(String),
    /// Kafka may have applied the step, or a part of it. Read the state back from Kafka. Do not
    /// send the step again.
    #[error("Kafka did not respond, the step may have been applied: {0}")]
    NoResponse(String),
    /// Kafka refused the whole request, with this message.
    #[error("Kafka refused the request: {1}")]
    Refused(StepRefusal, String),
    /// This node is no longer the trio leader of this Raft term. The next trio leader reads from
    /// Kafka's metadata what became of the plan.
    #[error("Raft term {0} has ended, so this node may not send changes any more")]
    Deposed(Term),
    #[error("the time limit had passed before anything was sent")]
    Expired,
}

/// What became of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    pub result: Result<StepStatus, ApplyError>,
    /// The request of a fast failover, if it can still remove replicas: a broker may forward it
    /// late, or Kafka has begun a removal that is not cancelled. The trio leader then watches its
    /// partitions.
    pub open_request: Option<OpenRequest>,
    /// See [`StepOutcome::only_elected`](tanist_model::failover::outcome::StepOutcome::only_elected).
    pub only_elected: bool,
}

/// The metadata after a plan, as several brokers show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadBackResult {
    /// The metadata of each broker that responded in time, at most two.
    pub metadata_views: Vec<ClusterMetadata>,
    /// How many responses were wanted: two, or one if only one broker is left to ask.
    pub metadata_wanted: usize,
}

impl ReadBackResult {
    /// Returns whether as many brokers have responded as were wanted.
    pub fn is_complete(&self) -> bool {
        self.metadata_views.len() >= self.metadata_wanted
    }
}

/// Sends the steps of committed plans to Kafka, and reads their results back.
pub struct StepSender<N: Network> {
    pub(super) client: Arc<Client<N>>,
    /// Chooses the broker that forwards the next change to the active controller.
    selector: Mutex<PeerSelector<BrokerId>>,
}

/// The permission to send the requests of one step, within a Raft term and a time limit. Another
/// node can become the trio leader between two requests, so the lease is checked before each one.
#[derive(Debug, Clone, Copy)]
pub(super) struct SendLease {
    term: Term,
    until: Timestamp,
}

/// Which brokers to ask during a step. By default, any broker will do.
#[derive(Debug, Clone, Default)]
pub(super) struct PeerPreference {
    /// Brokers that lose leadership or replicas in this step. They are not asked.
    excluded: BTreeSet<BrokerId>,
    /// Brokers that have just responded. They are asked first, because an open connection proves
    /// little: a frozen process still accepts connections.
    responsive: Vec<BrokerId>,
}

/// A broker that has just responded, and the connection on which it did.
pub(super) struct Responder<C> {
    pub(super) broker: BrokerId,
    pub(super) connection: Arc<C>,
}

/// A broker that can forward requests to the active controller, and the reassignments in progress
/// that it has listed.
type Forwarder<C> = (Responder<C>, BTreeMap<PartitionId, OngoingReassignment>);

/// What a step reads before it moves leaders.
struct FreshReadings<C> {
    /// The metadata of each broker that has responded.
    responses: Vec<Arc<ClusterMetadata>>,
    /// The topics whose replication throttle is new, or may be lower than when the plan was made.
    newly_throttled: BTreeSet<TopicId>,
    forwarder: Forwarder<C>,
}

/// The partitions of a step that must not get the request of a fast failover.
#[derive(Debug, Default)]
struct UnsafeToRemove {
    /// The brokers disagree on their replicas. Or their `min.insync.replicas` was just raised, so
    /// that the ISR would be too small without the failed broker (invariant 8).
    conflicting: BTreeSet<PartitionId>,
    /// Too few brokers have confirmed their replicas.
    unconfirmed: BTreeSet<PartitionId>,
}

/// How many brokers are asked at once for the metadata of a step's partitions. Two responses are
/// wanted, and some of the brokers may just have failed.
const METADATA_SOURCES_MAX: usize = 6;

/// If brokers respond slowly, a step that moves leaders begins only if its time limit leaves three
/// round trips, or at least this much. Demanding more would not help much, because a new time limit
/// is only twice as long.
const ENOUGH_TO_BEGIN: Duration = Duration::from_millis(400);

/// How much of a step's time limit is kept for the `UnregisterBroker` request, while Tanist checks
/// a last time that the broker is dead. If Kafka needs longer to respond, the trio leader learns
/// the result from the metadata.
const KEPT_TO_UNREGISTER: Duration = Duration::from_millis(200);

impl<N: Network> StepSender<N> {
    /// Creates a sender without opening a connection. [`Self::keep_connected`] opens them early.
    pub fn new(client: Arc<Client<N>>) -> Self {
        Self {
            client,
            selector: Mutex::default(),
        }
    }

    /// Returns the known brokers except these.
    fn brokers(&self, excluded: &BTreeSet<BrokerId>) -> Vec<BrokerId> {
        self.client
            .brokers()
            .into_iter()
            .filter(|broker| !excluded.contains(broker))
            .collect()
    }

    pub(super) fn selector(&self) -> MutexGuard<'_, PeerSelector<BrokerId>> {
        // Ignore a poisoned lock, because the selector stays valid if a task panics.
        self.selector.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens missing connections every few seconds, so that the next step starts without delay.
    /// Never returns.
    pub async fn keep_connected(&self) {
        loop {
            let brokers = self.client.brokers();
            // A broker that cannot be reached now is tried again when it is needed.
            join_all(brokers.iter().map(|broker| {
                self.client
                    .connection(*broker, Purpose::Steps, CONNECT_TIMEOUT)
            }))
            .await;
            self.connect_to_slow_brokers(&BTreeSet::new()).await;

            let pause = if brokers.is_empty() {
                self.client.intervals.ping
            } else {
                RECONNECT_INTERVAL
            };
            self.client.network.sleep(pause).await;
        }
    }

    /// Opens two connections to each broker that responds slowly. A broker serves only one request
    /// of a connection at a time, so a step needs two connections to run its reads in parallel. The
    /// step's time limit is too short to open them then.
    fn connect_to_slow_brokers(&self, excluded: &BTreeSet<BrokerId>) -> BoxFuture<'static, ()> {
        let mut attempts = Vec::new();
        for broker in self.brokers(excluded) {
            if !self.client.known.round_trip(broker).is_some_and(is_slow) {
                continue;
            }

            for purpose in [Purpose::Steps, Purpose::StepMetadata] {
                let client = Arc::clone(&self.client);
                attempts.push(async move {
                    // A broker that cannot be reached now is tried again later.
                    let _result = client.connection(broker, purpose, CONNECT_TIMEOUT).await;
                });
            }
        }

        join_all(attempts).map(drop).boxed()
    }

    /// Applies one step for the trio leader of `term`. Sends nothing after `within` has passed or
    /// after the term has ended.
    pub async fn apply(&self, step: &Step, term: Term, within: Duration) -> Applied {
        let lease = SendLease {
            term,
            until: self.client.network.now().plus(within),
        };

        let mut open_request = None;
        let mut only_elected = false;
        let result = match &step.action {
            Action::RemoveFromIsr { .. }
            | Action::ReorderAndElect { .. }
            | Action::ElectPreferred { .. } => {
                self.move_leaders(step, lease, &mut open_request, &mut only_elected)
                    .await
            }
            Action::Unregister { broker } => self.unregister(*broker, lease).await,
            // On a node that has an `isolate.command`, `adapters/isolation.rs` runs it, and the
            // step never arrives here.
            Action::Isolate { .. } => Err(ApplyError::Refused(
                StepRefusal::CommandFailed,
                "this node has no isolate.command".to_owned(),
            )),
            Action::Change(change) => self.carry_out(change, lease).await,
        };

        Applied {
            result,
            open_request,
            only_elected,
        }
    }

    /// Reads the metadata of these topics from two brokers outside `excluded`, so that the trio
    /// leader can verify a plan. With empty `topics`, it reads the brokers and all topics. If too
    /// few brokers respond, it returns only after a short pause, because the caller will try again.
    pub async fn read_back(
        &self,
        excluded: &BTreeSet<BrokerId>,
        topics: &BTreeSet<TopicId>,
    ) -> ReadBackResult {
        // If a request of the step was still waiting at its time limit, the timeout has closed its
        // connection. Open the connections to slow brokers again.
        self.connect_to_slow_brokers(excluded).await;

        // If only one broker is left, its response must be enough.
        let metadata_wanted = self.brokers(excluded).len().clamp(1, 2);
        let responses = self
            .read_metadata(
                excluded,
                topics,
                metadata_wanted,
                READ_BACK_TIMEOUT,
                READ_BACK_TIMEOUT,
            )
            .await;

        let metadata_views = responses
            .into_iter()
            .map(|(_, metadata)| Arc::unwrap_or_clone(metadata))
            .collect();
        let result = ReadBackResult {
            metadata_views,
            metadata_wanted,
        };
        if !result.is_complete() {
            self.client.network.sleep(READ_BACK_RETRY_DELAY).await;
        }

        result
    }

    async fn move_leaders(
        &self,
        step: &Step,
        lease: SendLease,
        open_request: &mut Option<OpenRequest>,
        only_elected: &mut bool,
    ) -> Result<StepStatus, ApplyError> {
        let mut preference = PeerPreference {
            excluded: brokers_to_avoid(step),
            responsive: Vec::new(),
        };

        // The plan's metadata can be seconds old. So the partitions are read again, and those that
        // have changed are left to the next plan, for example if the new leader has left the ISR
        // (invariant 7). A partition can still change before Kafka runs the request. For an
        // election, that is harmless, because Kafka refuses to elect a replica that is not
        // eligible. But a fast failover can then cost the partition a replica (decision 4).
        // `fast_failover.rs` limits that risk.
        let FreshReadings {
            responses,
            newly_throttled,
            forwarder: (forwarder, reassigning),
        } = self
            .read_before_moving(&step.action, &mut preference, lease)
            .await?;
        let metadata = merge(&responses)?;
        let PreflightResult {
            mut ready,
            already_done: mut done,
            mut skipped,
        } = classify_moves(&step.action, &metadata);

        if let Action::RemoveFromIsr { broker, moves } = &step.action {
            let unsafe_to_remove = self.unsafe_to_remove(&ready, &responses, &preference);
            let mut stale = unsafe_to_remove.conflicting;

            // Clients wait for a leader, so an election does not wait for a second broker. The next
            // plan takes the failed broker out of these ISRs.
            let unconfirmed = unsafe_to_remove.unconfirmed;
            *only_elected =
                !unconfirmed.is_empty() && stale.len() + unconfirmed.len() == ready.len();
            if *only_elected {
                stale.extend(&unconfirmed - &electable_partitions(moves, *broker));
            } else {
                stale.extend(unconfirmed);
            }

            let stale = stale.into_iter().map(|id| (StepRefusal::Stale, id));
            skip(&mut ready, &mut skipped, stale.collect());
        }

        // Leave out partitions that are being reassigned, because a new replica order would cancel
        // the reassignment. Also leave out topics with a new or lower replication throttle. It can
        // keep followers from fetching in the new leader epoch, so a new plan must decide about
        // these topics.
        let stale = ready
            .iter()
            .map(|partition| partition.id)
            .filter(|id| reassigning.contains_key(id) || newly_throttled.contains(&id.topic))
            .map(|id| (StepRefusal::Stale, id))
            .collect();
        skip(&mut ready, &mut skipped, stale);

        if ready.is_empty() && done.is_empty() {
            return Err(ApplyError::Stale(StepRefusal::Stale));
        }

        if let Action::RemoveFromIsr { broker, moves } = &step.action
            && !ready.is_empty()
            && !*only_elected
        {
            let mut refused = self
                .remove_from_isr(*broker, &ready, &forwarder, lease, open_request)
                .await?;

            // A Kafka release may refuse the undocumented request of a fast failover. If Kafka has
            // refused all partitions and run nothing, fall back to a reorder and a preferred
            // election. That moves only the leadership, so `acks=all` writes wait until Kafka
            // itself removes the failed broker from the ISR.
            let has_run = refused
                .iter()
                .any(|(why, _)| matches!(why, StepRefusal::Stale | StepRefusal::NotConfirmed));
            let is_refused = refused.len() == ready.len() && !has_run;
            if is_refused {
                let electable = electable_partitions(moves, *broker);
                refused.retain(|(_, id)| !electable.contains(id));
            }
            skip(&mut ready, &mut skipped, refused);

            if is_refused {
                self.reorder_and_elect(&mut ready, &mut skipped, &preference, lease)
                    .await?;
            }
        } else {
            self.reorder_and_elect(&mut ready, &mut skipped, &preference, lease)
                .await?;
        }

        done.extend(ready.iter().map(|partition| partition.id));
        Ok(step_status(&done, &skipped))
    }

    /// Returns the partitions for which the request of a fast failover must not be sent.
    ///
    /// That request overwrites each partition's list of replicas, whatever list Kafka has by then.
    /// If it is built from an outdated list, it can undo a finished reassignment. It can also leave
    /// replicas at their positions in the list, which can halt Kafka's controller
    /// (`docs/internals/kafka-behaviour.md`). One broker's metadata can be outdated, so two must
    /// show the same list, unless only one still responds to pings.
    fn unsafe_to_remove(
        &self,
        ready: &[ReadyPartition],
        responses: &[Arc<ClusterMetadata>],
        preference: &PeerPreference,
    ) -> UnsafeToRemove {
        let mut survivors = self.brokers(&preference.excluded);
        survivors.retain(|broker| self.client.known.responds(*broker));
        let confirmations_min = survivors.len().clamp(1, 2);

        let mut found = UnsafeToRemove::default();
        for partition in ready {
            let lists: Vec<&Vec<BrokerId>> = responses
                .iter()
                .filter_map(|response| response.partitions.get(&partition.id))
                .map(|known| &known.replicas)
                .collect();
            let disagree = lists.iter().any(|list| Some(list) != lists.first());

            if disagree || self.needs_all_replicas(partition) {
                found.conflicting.insert(partition.id);
            } else if lists.len() < confirmations_min {
                found.unconfirmed.insert(partition.id);
            }
        }
        found
    }

    fn needs_all_replicas(&self, partition: &ReadyPartition) -> bool {
        let by_topic = self.client.known.min_isr();
        by_topic
            .get(&partition.id.topic)
            .is_some_and(|min_isr| partition.replicas.len() <= usize::from(*min_isr))
    }

    /// Reads a step's partitions and their topics' settings again, and finds the forwarder: the
    /// broker that will pass the step's request on to the active controller.
    ///
    /// If the brokers respond quickly, the forwarder is chosen last, so that it has reached the
    /// controller as recently as possible. If they are slow, reading one thing after the other
    /// would use up the step's time limit, so all reads run in parallel.
    async fn read_before_moving(
        &self,
        action: &Action,
        preference: &mut PeerPreference,
        lease: SendLease,
    ) -> Result<FreshReadings<N::Connection>, ApplyError> {
        let moves = action.moves();
        let topics = &moves
            .iter()
            .flat_map(|moved| moved.partitions.iter())
            .map(|id| id.topic)
            .collect();
        let fastest = self
            .brokers(&preference.excluded)
            .into_iter()
            .filter_map(|broker| self.client.known.round_trip(broker))
            .min()
            .unwrap_or_default();

        // Wait for the settings for at most half of the remaining time, so that the step can still
        // send its change if they never arrive.
        let settings_within = (fastest + RECHECK_TIMEOUT).min(self.remaining(lease)? / 2);
        let peers = self.brokers(&preference.excluded);
        let settings = join(
            self.read_settings_again(topics, peers, settings_within),
            self.read_rates_again(topics, moves, settings_within),
        )
        .map(|(new, lowered)| &new | &lowered);

        // A fast failover needs a second broker's metadata (`unsafe_to_remove`), so a slow one is
        // worth a longer wait.
        let second_within = match action {
            Action::RemoveFromIsr { .. } => RECHECK_TIMEOUT.max(self.remaining(lease)? / 2),
            _ => RECHECK_TIMEOUT,
        };

        if !is_slow(fastest) {
            let (responses, newly_throttled) = join(
                self.read_again(topics, preference, second_within, lease),
                settings,
            )
            .await;
            return Ok(FreshReadings {
                responses: responses?,
                newly_throttled,
                forwarder: self.find_forwarder(preference, lease).await?,
            });
        }

        // The brokers are slow, and earlier steps may have left too little time. Do not begin then,
        // so that the trio leader can get a new time limit. Running out of time halfway would be
        // worse: the replicas could be reordered without an election.
        if self.remaining(lease)? < fastest.saturating_mul(3).min(ENOUGH_TO_BEGIN) {
            return Err(ApplyError::Expired);
        }

        // If the brokers have only just become slow, the connections for parallel reads are
        // missing. Open them in the background for the next attempt.
        let connect = self.connect_to_slow_brokers(&preference.excluded);
        self.client.network.spawn(connect);

        let mut for_metadata = preference.clone();
        let (responses, newly_throttled, forwarder) = join3(
            self.read_again(topics, &mut for_metadata, second_within, lease),
            settings,
            self.find_forwarder(preference, lease),
        )
        .await;
        Ok(FreshReadings {
            responses: responses?,
            newly_throttled,
            forwarder: forwarder?,
        })
    }

    /// Reads the settings of these topics again, and returns the topics with a new replication
    /// throttle.
    ///
    /// The plan is based on settings that are up to 30 s old. If no broker responds in time, the
    /// step continues with those, and can miss a new throttle. That is acceptable because settings
    /// rarely change, and clients are waiting for a leader.
    async fn read_settings_again(
        &self,
        topics: &BTreeSet<TopicId>,
        mut peers: Vec<BrokerId>,
        within: Duration,
    ) -> BTreeSet<TopicId> {
        let client = &self.client;
        let now = client.network.now();
        peers.retain(|peer| client.known.responds(*peer) && !client.known.lags(*peer, now));
        peers.sort_by_cached_key(|peer| client.known.round_trip(*peer));

        let request = Request::TopicSettings(topics.clone());
        let mut replies: FuturesUnordered<_> = peers
            .into_iter()
            .take(BROKERS_PER_QUERY)
            .map(|peer| client.probe(peer, Purpose::LogDirs, request.clone()))
            .collect();
        let first = async move {
            while let Some(reply) = replies.next().await {
                if let Ok(Reply::TopicSettings(settings)) = reply {
                    return Some(settings);
                }
            }
            None
        };

        match client.within(within, first).await.flatten() {
            Some(settings) => client.learn_topic_settings(settings),
            None => BTreeSet::new(),
        }
    }

    /// Checks whether a broker in `moves` has a lower follower throttle rate than at the last
    /// reading. If so, returns all throttled topics among `topics`. The topics' settings cannot
    /// show such a change: they only name the throttled replicas, and the rates are settings of the
    /// brokers.
    ///
    /// If none of the topics is throttled, no broker is asked. A broker that does not respond in
    /// time is assumed to have its last known rate.
    async fn read_rates_again(
        &self,
        topics: &BTreeSet<TopicId>,
        moves: &[Move],
        within: Duration,
    ) -> BTreeSet<TopicId> {
        let client = &self.client;
        let throttled = client.known.throttled_among(topics);
        if throttled.is_empty() {
            return throttled;
        }

        let now = client.network.now();
        let mut followers: BTreeSet<BrokerId> = moves
            .iter()
            .flat_map(|moved| moved.new_replicas.iter().copied())
            .collect();
        followers.retain(|id| client.known.responds(*id) && !client.known.lags(*id, now));

        let reads = followers
            .into_iter()
            .map(|follower| client.within(within, client.has_lowered_throttle(follower)));
        if join_all(reads).await.contains(&Some(true)) {
            throttled
        } else {
            BTreeSet::new()
        }
    }

    /// Changes the order of the replicas where it is not right yet, and then elects the preferred
    /// leaders.
    async fn reorder_and_elect(
        &self,
        ready: &mut Vec<ReadyPartition>,
        skipped: &mut Vec<(StepRefusal, PartitionId)>,
        preference: &PeerPreference,
        lease: SendLease,
    ) -> Result<(), ApplyError> {
        let reassignments: Vec<Reassignment> = ready
            .iter()
            .filter(|partition| !partition.is_ordered)
            .map(|partition| Reassignment {
                partition: partition.id,
                replicas: Some(partition.replicas.clone()),
            })
            .collect();
        let reorders = !reassignments.is_empty();
        if reorders {
            let request = Request::Reassign {
                reassignments,
                factor_change: ReplicationFactorChange::Forbidden,
            };
            let refused = self.send_for_partitions(request, preference, lease).await?;
            skip(ready, skipped, refused);
        }

        // A partition that keeps its leader gets no election. If that request arrived late, it could
        // return the leadership to a broker that Kafka has replaced meanwhile.
        let to_elect = ready.iter().filter(|partition| !partition.keeps_leader);
        if to_elect.clone().next().is_none() {
            return Ok(());
        }

        let request = Request::ElectLeaders {
            kind: ElectionKind::Preferred,
            partitions: to_elect.map(|partition| partition.id).collect(),
        };
        let refused = match self.send_for_partitions(request, preference, lease).await {
            Ok(refused) => refused,
            Err(error) if reorders => return Err(after_reorder(error)),
            Err(error) => return Err(error),
        };
        skip(ready, skipped, refused);

        Ok(())
    }

    /// Reads the metadata of these topics again, from brokers that `preference` does not exclude,
    /// and merges the responses. Notes in `preference` which brokers have responded.
    pub(super) async fn reread_partitions(
        &self,
        topics: &BTreeSet<TopicId>,
        preference: &mut PeerPreference,
        lease: SendLease,
    ) -> Result<Arc<ClusterMetadata>, ApplyError> {
        merge(
            &self
                .read_again(topics, preference, RECHECK_TIMEOUT, lease)
                .await?,
        )
    }

    /// Reads the metadata of these topics again, and returns the responses of up to two brokers
    /// without merging them. Notes these brokers in `preference`.
    async fn read_again(
        &self,
        topics: &BTreeSet<TopicId>,
        preference: &mut PeerPreference,
        second_within: Duration,
        lease: SendLease,
    ) -> Result<Vec<Arc<ClusterMetadata>>, ApplyError> {
        let within = self.remaining(lease)?;

        // A broker that is cut off from the controllers returns old metadata. So wait for the
        // responses of two brokers. When they are merged, the newer data counts.
        let responses = self
            .read_metadata(
                &preference.excluded,
                topics,
                BROKERS_PER_QUERY,
                within,
                second_within,
            )
            .await;
        // If the read has used up the time limit, fail with `Expired` here. An empty result would
        // become `Unreachable`, and the audit record would wrongly blame Kafka's controller.
        self.remaining(lease)?;

        preference.responsive = responses.iter().map(|(peer, _)| *peer).collect();
        Ok(responses
            .into_iter()
            .map(|(_, metadata)| metadata)
            .collect())
    }

    pub(super) async fn ongoing_reassignments(
        &self,
        preference: &mut PeerPreference,
        lease: SendLease,
    ) -> Result<BTreeMap<PartitionId, OngoingReassignment>, ApplyError> {
        let (_, reassignments) = self.find_forwarder(preference, lease).await?;
        Ok(reassignments)
    }

    /// Returns a broker that reaches the active controller, and the reassignments in progress.
    ///
    /// A broker that is cut off from the controllers still responds to `Metadata`. It would hold a
    /// change for up to a minute, and forward it when the cluster is in another state
    /// (decision 12). Brokers forward `ListPartitionReassignments` just like a change, so a
    /// response proves that this broker has just reached the controller. It can still lose that
    /// connection before the change is sent. The step then gets no response, and the trio leader
    /// reads the result from the metadata (decision 5).
    pub(super) async fn find_forwarder(
        &self,
        preference: &mut PeerPreference,
        lease: SendLease,
    ) -> Result<Forwarder<N::Connection>, ApplyError> {
        let read = |reply| match reply {
            Reply::Reassignments(reassignments) => Some(reassignments),
            _ => None,
        };
        let (forwarder, reassignments) = self
            .first_response(preference, &Request::ListReassignments, read, lease)
            .await?;

        self.client
            .known
            .learn_reassigning(&reassignments, self.client.network.now());
        self.selector().responded(&forwarder.broker);
        preference.responsive = vec![forwarder.broker];
        Ok((forwarder, reassignments))
    }

    /// Unregisters a dead broker, after a last check that it is dead. Kafka itself does not check
    /// this, and a live broker that was unregistered must be restarted.
    async fn unregister(
        &self,
        broker: BrokerId,
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        let mut preference = PeerPreference {
            excluded: BTreeSet::from([broker]),
            responsive: Vec::new(),
        };

        // Before Kafka 4.0, `DescribeCluster` leaves out fenced brokers. So a missing broker counts
        // as unregistered only if the response includes the fenced ones.
        let read = |reply| match reply {
            Reply::Cluster {
                registered,
                includes_fenced,
            } => Some(includes_fenced && !registered.contains_key(&broker)),
            _ => None,
        };
        let (peer, is_unregistered) = self
            .first_response(&preference, &Request::DescribeCluster, read, lease)
            .await?;
        if is_unregistered {
            return Ok(step_status(&[], &[]));
        }

        preference.responsive.push(peer.broker);
        self.confirm_unreachable(broker, lease).await?;

        let not_registered = StepRefusal::KafkaError(ResponseError::BrokerIdNotRegistered.code());
        let request = Request::UnregisterBroker(broker);
        match self.send(request, &preference, lease).await {
            Ok(_) => {}
            Err(ApplyError::Refused(refusal, _)) if refusal == not_registered => {}
            Err(error) => return Err(error),
        }

        Ok(step_status(&[], &[]))
    }

    /// Tries a new connection to a broker that is about to be unregistered. Returns `Ok` only if
    /// the attempt fails in a way that points to the broker, such as a refusal or a timeout.
    ///
    /// Only time tells a slow broker from a frozen one, so the attempt waits for as long as the
    /// step can afford. A broker that has only just returned, and needs even longer to respond,
    /// still counts as unreachable.
    async fn confirm_unreachable(
        &self,
        broker: BrokerId,
        lease: SendLease,
    ) -> Result<(), ApplyError> {
        let within = self
            .remaining(lease)?
            .saturating_sub(KEPT_TO_UNREGISTER)
            .clamp(RECHECK_TIMEOUT, CONNECT_TIMEOUT);
        let Err(error) = self.client.open(broker, Purpose::SignOfLife, within).await else {
            return Err(ApplyError::Stale(StepRefusal::BrokerRestarted));
        };

        match error.cause {
            Cause::ConnectionRefused
            | Cause::ConnectTimedOut
            | Cause::NoResponse(_)
            | Cause::Closed
            | Cause::Other(ProbeError::ClosedEarly | ProbeError::NoRoute) => Ok(()),
            // This error does not show that the broker is dead. Either the broker has responded,
            // for example by refusing authentication, or this node has a problem of its own
            // (invariant 5).
            Cause::Kafka(_) | Cause::Other(_) => Err(ApplyError::MayBeAlive(error.message)),
        }
    }

    /// Sends a change and returns the partitions that Kafka refused.
    pub(super) async fn send_for_partitions(
        &self,
        request: Request,
        preference: &PeerPreference,
        lease: SendLease,
    ) -> Result<Vec<(StepRefusal, PartitionId)>, ApplyError> {
        match self.send(request, preference, lease).await? {
            Reply::PartitionResults(results) => refusals(results),
            other => Err(ApplyError::NoResponse(format!(
                "unexpected reply {other:?}"
            ))),
        }
    }

    /// Sends a change to a broker, which forwards it to the active controller. Tries another broker
    /// only if the request has certainly had no effect.
    pub(super) async fn send(
        &self,
        request: Request,
        preference: &PeerPreference,
        lease: SendLease,
    ) -> Result<Reply, ApplyError> {
        self.send_to(self.peers_for_changes(preference), request, lease)
            .await
    }

    /// Sends a change through one of these brokers, trying them in order. Goes on to the next
    /// broker only if the request has certainly had no effect.
    pub(super) async fn send_to(
        &self,
        peers: Vec<BrokerId>,
        request: Request,
        lease: SendLease,
    ) -> Result<Reply, ApplyError> {
        let mut last_error = "no broker is known".to_owned();
        for peer in peers {
            let within = self.remaining(lease)?.min(RECHECK_TIMEOUT);
            let connection = match self.client.connection(peer, Purpose::Steps, within).await {
                Ok(connection) => connection,
                Err(error) => {
                    last_error = error.message;
                    self.selector().timed_out(&peer);
                    continue;
                }
            };

            // Check the time limit and the Raft term again just before sending.
            let within = self.remaining(lease)?;
            let network = &self.client.network;
            let error = match network.call(&connection, request.clone(), within).await {
                Ok(reply) => {
                    self.selector().succeeded(&peer);
                    return Ok(reply);
                }
                Err(error) => error,
            };
            if !error.may_have_arrived {
                last_error = error.message;
                continue;
            }

            match error.cause {
                Cause::Kafka(ResponseError::NotController | ResponseError::NotLeaderOrFollower) => {
                    last_error = error.message;
                    self.selector().responded(&peer);
                }
                // Any other error code is a refusal, except for a timeout inside Kafka. After that,
                // Kafka may still carry out the request.
                Cause::Kafka(code) if code != ResponseError::RequestTimedOut => {
                    return Err(ApplyError::Refused(refusal_from(code), error.message));
                }
                _ => {
                    self.selector().timed_out(&peer);
                    return Err(ApplyError::NoResponse(error.message));
                }
            }
        }

        Err(ApplyError::Unreachable(last_error))
    }

    /// Returns the brokers that may forward a change to the active controller, in the order in
    /// which to try them.
    pub(super) fn peers_for_changes(&self, preference: &PeerPreference) -> Vec<BrokerId> {
        self.selector()
            .by_preference(self.brokers(&preference.excluded), &preference.responsive)
    }

    /// Returns the brokers that are most likely to send current metadata soon.
    fn metadata_sources(&self, excluded: &BTreeSet<BrokerId>) -> BTreeSet<BrokerId> {
        let known = &self.client.known;
        let now = self.client.network.now();

        let mut peers = self.brokers(excluded);
        peers.sort_by_cached_key(|peer| {
            (
                !known.responds(*peer),
                known.lags(*peer, now),
                known.round_trip(*peer),
            )
        });
        peers.into_iter().take(METADATA_SOURCES_MAX).collect()
    }

    /// Asks several brokers at the same time for the metadata of these topics, and returns up to
    /// `count` responses. Brokers that are known to lag in the metadata log come last.
    ///
    /// The first response may take all of `within`. Each further one must arrive soon after the one
    /// before, or before `others_within` has passed since the start.
    async fn read_metadata(
        &self,
        excluded: &BTreeSet<BrokerId>,
        topics: &BTreeSet<TopicId>,
        count: usize,
        within: Duration,
        others_within: Duration,
    ) -> Vec<(BrokerId, Arc<ClusterMetadata>)> {
        let others_until = self.client.network.now().plus(others_within);
        let mut requests: FuturesUnordered<_> = self
            .metadata_sources(excluded)
            .into_iter()
            .map(|peer| self.read_metadata_from(peer, topics, within))
            .collect();

        let mut responses = Vec::new();
        // A broker whose disk hangs responds from old metadata, and can be the fastest. So keep
        // waiting while all responses are from brokers that lag in the metadata log.
        let lags = |(broker, _): &(BrokerId, _)| {
            self.client.known.lags(*broker, self.client.network.now())
        };
        while responses.len() < count || responses.iter().all(lags) {
            let next = if responses.is_empty() {
                requests.next().await
            } else {
                let left = others_until.since(self.client.network.now());
                let limit = left.max(SECOND_REPLY_WITHIN);
                self.client.within(limit, requests.next()).await.flatten()
            };
            let Some(response) = next else {
                break;
            };
            responses.extend(response);
        }

        responses.sort_by_key(lags);
        responses.truncate(count);
        responses
    }

    async fn read_metadata_from(
        &self,
        peer: BrokerId,
        topics: &BTreeSet<TopicId>,
        within: Duration,
    ) -> Option<(BrokerId, Arc<ClusterMetadata>)> {
        let request = Request::Metadata(topics.clone());
        let purpose = match self.client.existing_connection(peer, Purpose::StepMetadata) {
            Some(_) => Purpose::StepMetadata,
            None => Purpose::Steps,
        };

        match self.client.ask(peer, purpose, request, within).await {
            Ok(Reply::Metadata(metadata)) => Some((peer, metadata)),
            _ => None,
        }
    }

    /// Sends a read-only request to several brokers, and returns the first response that `read`
    /// accepts. Brokers that have just responded are asked first, and the others after
    /// `HEDGE_AFTER`.
    pub(super) async fn first_response<T: Send>(
        &self,
        preference: &PeerPreference,
        request: &Request,
        read: impl Fn(Reply) -> Option<T> + Send,
        lease: SendLease,
    ) -> Result<(Responder<N::Connection>, T), ApplyError> {
        let within = self.remaining(lease)?;
        let mut responses: FuturesUnordered<_> = self
            .brokers(&preference.excluded)
            .into_iter()
            .map(|broker| self.ask_hedged(broker, preference, request, within, lease))
            .collect();

        let first = async move {
            while let Some(response) = responses.next().await {
                if let Some((responder, reply)) = response
                    && let Some(found) = read(reply)
                {
                    return Some((responder, found));
                }
            }
            None
        };

        let found = self.client.within(within, first).await.flatten();
        found.ok_or_else(|| {
            ApplyError::Unreachable(format!("no broker responded to {request:?} in time"))
        })
    }

    /// Sends a read-only request to one broker. If `preference` names brokers that have just
    /// responded and this one is not among them, waits for `HEDGE_AFTER` first.
    async fn ask_hedged(
        &self,
        broker: BrokerId,
        preference: &PeerPreference,
        request: &Request,
        connect_within: Duration,
        lease: SendLease,
    ) -> Option<(Responder<N::Connection>, Reply)> {
        let network = &self.client.network;
        if !preference.responsive.is_empty() && !preference.responsive.contains(&broker) {
            network.sleep(HEDGE_AFTER).await;
        }

        let connection = self
            .client
            .connection(broker, Purpose::Steps, connect_within)
            .await
            .ok()?;
        // Let the request outlast the step's time limit. A timeout would close the connection, and
        // the next attempt would have to reconnect and be too late again. A late response does no
        // harm, because this request changes nothing.
        let within = self.remaining(lease).ok()?.max(READ_BACK_TIMEOUT);
        let reply = network
            .call(&connection, request.clone(), within)
            .await
            .ok()?;

        Some((Responder { broker, connection }, reply))
    }

    /// Returns the time limit for the next request, or an error if nothing may be sent any more
    /// (invariant 2).
    ///
    /// Kafka does not know which node is the trio leader, and a node that is cut off from the
    /// others learns late that its Raft term has ended. Checking only the term would then let two
    /// trio leaders send changes. The time limit prevents that, because it is shorter than the
    /// shortest Raft election timeout (decision 2). Neither check can stop a request that a broker
    /// already holds.
    pub(super) fn remaining(&self, lease: SendLease) -> Result<Duration, ApplyError> {
        if !self.client.network.leads(lease.term) {
            return Err(ApplyError::Deposed(lease.term));
        }

        let remaining = lease.until.since(self.client.network.now());
        if remaining < REQUEST_TIMEOUT_MIN {
            Err(ApplyError::Expired)
        } else {
            Ok(remaining)
        }
    }
}

fn is_slow(round_trip: Duration) -> bool {
    round_trip >= HEDGE_AFTER
}

fn merge(responses: &[Arc<ClusterMetadata>]) -> Result<Arc<ClusterMetadata>, ApplyError> {
    ClusterMetadata::merge_responses(responses.iter().cloned()).ok_or_else(|| {
        ApplyError::Unreachable("no broker returned its metadata in time".to_owned())
    })
}

/// Returns the partitions that the failed broker leads, and whose new leader comes first in the new
/// replica order. A preferred election can move these partitions away from the failed broker.
fn electable_partitions(moves: &[Move], failed: BrokerId) -> BTreeSet<PartitionId> {
    moves
        .iter()
        .filter(|moved| moved.leader == Some(failed))
        .filter(|moved| moved.new_replicas.first() == Some(&moved.new_leader))
        .flat_map(|moved| moved.partitions.iter())
        .collect()
}

/// Moves the partitions in `refused` from `ready` to `skipped`, each with its reason. Ignores
/// partitions that are not in `ready`.
fn skip(
    ready: &mut Vec<ReadyPartition>,
    skipped: &mut Vec<(StepRefusal, PartitionId)>,
    refused: Vec<(StepRefusal, PartitionId)>,
) {
    let refused: BTreeMap<PartitionId, StepRefusal> = refused
        .into_iter()
        .map(|(reason, id)| (id, reason))
        .collect();

    for partition in ready.iter() {
        if let Some(reason) = refused.get(&partition.id) {
            skipped.push((*reason, partition.id));
        }
    }
    ready.retain(|partition| !refused.contains_key(&partition.id));
}

/// Returns the partitions that Kafka refused, with the reasons. If a partition timed out inside
/// Kafka, the whole request counts as having no response, because Kafka may still carry it out.
pub(super) fn refusals(
    results: BTreeMap<PartitionId, Option<ResponseError>>,
) -> Result<Vec<(StepRefusal, PartitionId)>, ApplyError> {
    let mut refused = Vec::new();
    for (id, error) in results {
        match error {
            None => {}
            // These errors mean that the goal is reached: the preferred replica already leads, or
            // the reassignment to cancel has ended.
            Some(ResponseError::ElectionNotNeeded | ResponseError::NoReassignmentInProgress) => {}
            Some(ResponseError::RequestTimedOut) => {
                let message = "the request timed out inside Kafka".to_owned();
                return Err(ApplyError::NoResponse(message));
            }
            Some(code) => refused.push((refusal_from(code), id)),
        }
    }

    Ok(refused)
}

pub(super) fn refusal_from(code: ResponseError) -> StepRefusal {
    match code {
        ResponseError::PreferredLeaderNotAvailable => StepRefusal::PreferredNotAvailable,
        // `InvalidPartitions` means that somebody else has added partitions to the topic since the
        // plan was made.
        ResponseError::UnknownTopicOrPartition | ResponseError::InvalidPartitions => {
            StepRefusal::Stale
        }
        ResponseError::TopicAlreadyExists => StepRefusal::TopicExists,
        ResponseError::PolicyViolation => StepRefusal::PolicyViolation,
        ResponseError::InvalidReplicaAssignment | ResponseError::InvalidReplicationFactor => {
            StepRefusal::InvalidReplicas
        }
        ResponseError::InvalidConfig => StepRefusal::InvalidSetting,
        code if is_denial(code) => StepRefusal::Denied,
        code => StepRefusal::KafkaError(code.code()),
    }
}

/// Converts the error of an election that followed a reorder of replicas into `NoResponse`. The
/// reorder has already changed Kafka, so the step must not count as "nothing sent", and the trio
/// leader must read the result from the metadata.
pub(super) fn after_reorder(error: ApplyError) -> ApplyError {
    match error {
        ApplyError::NoResponse(_) => error,
        error => ApplyError::NoResponse(format!(
            "replicas were reordered, but no leader was elected: {error}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_between_reorder_and_election_has_an_unknown_outcome() {
        for error in [
            ApplyError::Expired,
            ApplyError::Unreachable("no route".to_owned()),
            ApplyError::Refused(StepRefusal::Denied, "denied".to_owned()),
            ApplyError::Stale(StepRefusal::Stale),
            ApplyError::NoResponse("silence".to_owned()),
            ApplyError::Deposed(Term(3)),
        ] {
            assert!(
                matches!(after_reorder(error.clone()), ApplyError::NoResponse(_)),
                "{error:?}"
            );
        }
    }

    #[test]
    fn timeout_inside_kafka_counts_as_no_response() {
        let id = PartitionId {
            topic: TopicId([1; 16]),
            number: 0,
        };
        let result = |error| refusals([(id, error)].into());
        assert!(matches!(
            result(Some(ResponseError::RequestTimedOut)),
            Err(ApplyError::NoResponse(_))
        ));

        assert_eq!(result(None), Ok(Vec::new()));
        assert_eq!(
            result(Some(ResponseError::ElectionNotNeeded)),
            Ok(Vec::new())
        );
        let refused = result(Some(ResponseError::PreferredLeaderNotAvailable));
        assert_eq!(refused, Ok(vec![(StepRefusal::PreferredNotAvailable, id)]));
    }
}
