//! How long each step takes in the simulated cluster. Values are drawn evenly from each range.
//!
//! The comments name the source of each value:
//!
//! - *Measured*: on Kafka 4.3.1 with three brokers and three controllers on one machine with two
//!   cores.
//! - *Recorded*: in a file of this repository, which the lab's `fitted.rs` compares with the model.
//! - *Kafka*: a default setting or a constant in Kafka's code, given by its name.
//! - *Estimate*: not measured separately.

use std::time::Duration;

pub(super) const MICROS_PER_S: u64 = 1_000_000;

/// A time span to draw from. Includes both ends.
pub type Range = (Duration, Duration);

const fn micros(least: u64, most: u64) -> Range {
    (Duration::from_micros(least), Duration::from_micros(most))
}

const fn millis(least: u64, most: u64) -> Range {
    (Duration::from_millis(least), Duration::from_millis(most))
}

/// One way over a loopback connection with a proxy. Measured: `ApiVersions` takes 1–2 ms for the
/// round trip.
pub const ONE_WAY: Range = micros(200, 600);
/// From the death of a process to the FIN at its clients. Measured: 10 ms.
pub(super) const FIN: Range = millis(2, 10);
/// A server's work on a request to which it can respond at once, or which it refuses. Estimate: the
/// measured 1–2 ms for `ApiVersions`, less [`ONE_WAY`] in each direction.
pub const PING_WORK: Range = micros(200, 900);
/// A broker's work on a request about its own metadata or logs. Measured: a few milliseconds for
/// some hundred partitions.
pub(super) const LOCAL_WORK: Range = millis(1, 5);
/// From the server that receives a request to the queue of the active controller. Estimate: chosen
/// so that, with [`QUORUM_WORK`], `DescribeQuorum` takes the measured 5–8 ms.
pub const TO_CONTROLLER: Range = millis(1, 4);
/// The active controller's work on `DescribeQuorum`. Measured: 5–8 ms for the whole call.
pub const QUORUM_WORK: Range = millis(3, 6);
/// From a change in the metadata log to the response to the request that caused it. Measured: the
/// request takes 50–95 ms for six partitions. Recorded: 24–110 ms, with a median of 44 ms.
pub const ADMIN_RESPONSE: Range = millis(30, 80);
/// Additional time for each metadata record of a request. Measured: 0.07–0.56 s for 2,000
/// partitions.
pub const ADMIN_PER_RECORD: Duration = Duration::from_micros(30);
/// From a new metadata record to a broker that has fetched it. Measured: brokers have a new record
/// within 25–60 ms.
pub const METADATA_DELAY: Range = millis(8, 45);
/// From a new metadata record until a broker of Kafka 3.9 uses it. These brokers fetch a record as
/// fast as newer ones, but learn that it is committed only with the next record or when their fetch
/// times out after [`METADATA_FETCH_WAIT`] (fixed by KIP-1166). Recorded: 70 of 759 views were more
/// than 0.3 s old.
pub(super) const METADATA_DELAY_3_9: Range = millis(8, 500);
/// The time between two `NoOpRecord`s: `metadata.max.idle.interval.ms`.
pub(super) const NO_OP_INTERVAL: Duration = Duration::from_millis(500);
/// How long a broker's fetch of the metadata log waits at most:
/// `KafkaRaftClient.MAX_FETCH_WAIT_MS`.
pub const METADATA_FETCH_WAIT: Duration = Duration::from_millis(500);
/// `DescribeQuorum` omits a broker that has not fetched for this long:
/// `LeaderState.OBSERVER_SESSION_TIMEOUT_MS`.
pub(super) const OBSERVER_SESSION_TIMEOUT: Duration = Duration::from_secs(300);
/// A broker's work for each partition that gets a new leader or epoch. Measured: after a fence, 500
/// partitions accept writes after 0.95 s and 2,000 after 5.0 s. Most of this time goes into syncing
/// checkpoints.
pub const LEADER_CHANGE_WORK: Duration = Duration::from_micros(2_100);
/// A broker's work for each change of a partition that brings no new leader or epoch. Measured: a
/// reorder before the fence adds 0.23 s for 500 partitions and 1.6 s for 2,000.
pub(super) const OTHER_CHANGE_WORK: Duration = Duration::from_micros(550);
/// From the election of a leader to a follower's first fetch from it. Measured: `acks=all` works
/// 0.05–0.2 s after a fence with six partitions.
pub(super) const FIRST_FETCH: Range = millis(10, 60);
/// From the repair of a connection, or SIGCONT, to the follower's next fetch. Measured: the broker
/// is back in every ISR within 1 s. Kafka waits `replica.fetch.backoff.ms` (1 s) after an error.
pub const FETCH_RETRY: Range = millis(50, 600);
/// How often a follower with the fault `lag` fetches. Each fetch is an event, so this is longer
/// than in Kafka, and adds to the lag.
pub(super) const LATE_FETCH_INTERVAL: Duration = Duration::from_millis(50);
/// How fast a follower catches up. Estimate: 20 MB/s with [`BYTES_PER_RECORD`]. Recorded: 14
/// partitions that lack 1.8 MB each catch up within 1 s, which needs at least 19 MB/s.
pub const CATCH_UP_RECORDS_PER_S: u64 = 200_000;
/// The size of a record for quotas and log directories, because simulated records have no content.
pub const BYTES_PER_RECORD: u64 = 100;
/// The most that a fetch returns for one partition: `replica.fetch.max.bytes`.
pub(super) const FETCH_PARTITION_BYTES_MAX: u64 = 1 << 20;
/// The most that a fetch returns for all partitions: `replica.fetch.response.max.bytes`.
pub(super) const FETCH_BYTES_MAX: u64 = 10 << 20;
/// From a fetch that returned records to the response to the next one. Estimate. Only matters with
/// throttles.
pub(super) const NEXT_FETCH: Duration = Duration::from_millis(10);
/// A quota counts what was fetched within this time: `replication.quota.window.num` windows of 1 s.
/// Measured: with 20 kB/s, a record of 900 kB is fetched every 11.1 s.
pub(super) const QUOTA_WINDOW: Duration = Duration::from_secs(11);
/// A replication quota allows a burst at first, as if it had already been measuring for this long
/// at the first fetch. Fitted to measurements with six records of 900 kB: they take 3.2 s with 1
/// MB/s (three at once, then one per second) and 31 s with 100 kB/s (after 8, 12, 20, 23 and 31 s).
pub(super) const QUOTA_HEAD_START: Duration = Duration::from_millis(1_500);
/// What idle fetches cost a quota (`KafkaApis.sizeOfThrottledPartitions`): about 100 bytes every
/// 500 ms. Estimate.
pub(super) const IDLE_FETCH_BYTES_PER_S: u64 = 200;
/// From an append until the in-sync followers have the record and the leader knows it. Measured:
/// `acks=all` takes 2–6 ms. Recorded: 6.7–7.4 ms through librdkafka, including its own work
/// (BENCHMARKS.md at commit 6fc9f8e1).
pub const REPLICATE: Range = millis(1, 4);
/// A killed leader has acknowledged the `acks=1` records of this last span before its death, but no
/// follower has fetched them. The value is the middle of [`REPLICATE`].
pub(super) const UNREPLICATED_BEFORE_KILL: Duration = Duration::from_micros(2_500);
/// From a leader's decision to change the ISR to the controller's record. Estimate.
pub const ISR_CHANGE_REQUEST: Range = millis(5, 25);
/// From unfencing until a fetch shows the leader that the follower has caught up. Fetches wait up
/// to 500 ms (`replica.fetch.wait.max.ms`). Measured: a broker unfenced after 0.98 s was in the ISR
/// after 1.2 s.
pub const ISR_EXPANSION: Range = millis(20, 450);
/// From the start of the process to its first registration. Recorded: brokers are in every ISR
/// 1–3 s after their start (`kafka-*.ndjson`, `unregistered`).
pub const BROKER_START: Range = millis(1_500, 2_000);
/// Log recovery for each partition after an unclean shutdown. Estimate for logs that are nearly
/// empty.
pub(super) const RECOVERY_PER_PARTITION: Duration = Duration::from_micros(500);
/// From registration to the first heartbeat that asks to be unfenced. Estimate, limited by the
/// recordings at [`BROKER_START`].
pub const METADATA_LOAD: Range = millis(250, 600);
/// The first wait between two registration attempts in 3.9. It doubles each time. Newer versions
/// try again every `broker.heartbeat.interval.ms` (KAFKA-19294, also in 3.9.2 and 4.0.1).
pub(super) const REGISTER_BACKOFF: Duration = Duration::from_millis(100);
/// From the time when a heartbeat is due until the controller has it. Estimate: [`ONE_WAY`] and
/// [`TO_CONTROLLER`].
pub const HEARTBEAT: Range = millis(1, 5);
/// From SIGCONT, or the repair of a connection, to the overdue heartbeat. Estimate. Recorded: the
/// broker is in sync within 1 s of SIGCONT.
pub const RESUME_DELAY: Range = millis(5, 60);
/// After a cut connection to the controllers is repaired, the requests on it time out before the
/// broker sends new ones. This takes at most the session timeout divided by this number
/// (`NodeToControllerChannelManager`, KAFKA-14392). Recorded with a session timeout of 9 s: the
/// broker is in sync after 1–6 s.
pub const SESSION_DIVISOR_AFTER_CUT: u32 = 2;
/// From the controller's permission to shut down until the process has ended. Estimate.
pub(super) const PROCESS_EXIT: Range = millis(400, 1_200);
/// The wait before a broker asks for the second time whether it may shut down
/// (`BrokerLifecycleManager`). After that, it asks every `broker.heartbeat.interval.ms`.
pub const SHUTDOWN_RETRY: Duration = Duration::from_millis(50);
/// A stalled block device blocks writers from the next commit of the file system on. Measured: 5 s,
/// the commit interval of ext4.
///
/// On a disk in use, this can happen earlier. The benchmark lab always commits just before it
/// stalls the device.
pub(super) const STALL_BLOCKS_WRITES: Range = millis(4_500, 5_300);
/// A standby controller calls an election after this time without a response:
/// `controller.quorum.fetch.timeout.ms`.
pub(super) const QUORUM_FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// From the call for an election to the next active controller. Estimate: at least two rounds of
/// votes, at most one vote without a winner and the wait after it
/// (`controller.quorum.election.backoff.max.ms`, 1 s).
pub(super) const QUORUM_ELECTION: Range = millis(50, 1_100);
/// From the clean shutdown of the active controller to the next one. Estimate. It is shorter than
/// [`QUORUM_ELECTION`], because the old controller names its successor (`EndQuorumEpoch`).
pub(super) const QUORUM_RESIGNATION: Range = millis(50, 400);
/// From the election of an active controller until a broker has found it. Estimate: includes a
/// retry after 20 ms (`controller.quorum.retry.backoff.ms`) and possibly a long poll of 500 ms.
pub(super) const FIND_CONTROLLER: Range = millis(50, 600);
/// From the start of a controller until it follows the quorum. Estimate.
pub(super) const CONTROLLER_START: Range = millis(1_200, 2_500);
/// How often a forwarded request is tried again while no controller is active:
/// `NodeToControllerRequestThread.doWork`.
pub(super) const FORWARD_RETRY: Duration = Duration::from_millis(100);
/// How long a broker tries to forward a request, from the time when it reads it: a constant in
/// `BrokerServer`. So a frozen broker holds an unread request without limit. Measured: a request
/// ran after 57 s, and none after 63 s.
pub(super) const FORWARD_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the controller looks for expired sessions within one session timeout (4.x):
/// `QuorumController.maybeFenceStaleBrokerPeriodNs`. Recorded: a dead broker is fenced after
/// 7.2–10.0 s with a timeout of 9 s, and after 2.6–3.4 s with 3 s.
pub const CHECKS_PER_SESSION: u32 = 8;
/// How soon the controller looks for expired sessions again after it has fenced a broker. Each
/// check fences only one broker.
pub(super) const SESSION_RECHECK: Duration = Duration::from_millis(10);
/// How often a leader looks for lagging followers within `replica.lag.time.max.ms`
/// (`ReplicaManager`, task `isr-expiration`). Recorded: with a limit of 5 s, they are removed after
/// 3–12 s.
pub const CHECKS_PER_REPLICA_LAG: u32 = 2;
/// How long the model remembers when the metadata log grew. Must be longer than [`METADATA_DELAY`],
/// so that all brokers have read the records by then.
pub const GROWTH_KEPT_FOR: Duration = Duration::from_secs(1);
