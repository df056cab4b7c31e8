//! The cluster that all tests share, with a new topic and load for each test. After each test, it
//! checks that no acknowledged record was lost.

use std::fs::File;
use std::ops::Deref;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tanist_kafka_client::wire::TopicView;
use tanist_lab::client::SteadyLoad;
use tanist_lab::{Acks, BrokerId, ClusterOptions, Fault, Testbed, TopicPlan};
use tanist_platform::clock;
use tokio::runtime::Runtime;

use crate::alone::alone;

/// The broker that fails in all tests.
pub(crate) const VICTIM: BrokerId = BrokerId(1);

/// Kafka alone needs 7 to 10 s to replace a leader. If the recovery is faster, Tanist caused it.
pub(crate) const BEFORE_KAFKA: Duration = Duration::from_secs(6);

/// Time limit for steps that have no limit of their own.
pub(crate) const PATIENCE: Duration = Duration::from_secs(40);

const PARTITIONS: usize = 3;
/// Enough that records are always in flight, and few enough to need hardly any CPU time.
const RECORDS_PER_S: u32 = 50;
/// Records that must be acknowledged before a test begins.
const FLOWING: usize = 20;

pub(crate) struct PeopleTestbed {
    runtime: Runtime,
    lab: Testbed,
    topics: Mutex<u32>,
    /// The current topic, and the clients that use it.
    load: Mutex<Option<(String, SteadyLoad)>>,
    _turn: File,
}

/// Lives as long as the process. The brokers die with the process, and the next lab removes the
/// folder.
static TESTBED: LazyLock<Mutex<PeopleTestbed>> = LazyLock::new(|| {
    let turn = alone();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let lab = runtime
        .block_on(Testbed::start(ClusterOptions::default()))
        .unwrap();

    Mutex::new(PeopleTestbed {
        runtime,
        lab,
        topics: Mutex::new(0),
        load: Mutex::new(None),
        _turn: turn,
    })
});

/// Runs one test at a time, on a healthy cluster.
pub(crate) fn with_testbed(case: impl AsyncFnOnce(&PeopleTestbed)) {
    // A failed test can leave dead brokers. They are started again below.
    let testbed = TESTBED.lock().unwrap_or_else(PoisonError::into_inner);
    let began = clock::now();
    testbed.runtime.block_on(async {
        // Ignore the load of a failed test.
        drop(testbed.take_load());
        testbed.heal().await;
        case(&testbed).await;
        testbed.verify_no_loss().await;
        testbed.heal().await;
    });
    println!("test finished after {:?}", began.elapsed());
}

impl Deref for PeopleTestbed {
    type Target = Testbed;

    fn deref(&self) -> &Testbed {
        &self.lab
    }
}

impl PeopleTestbed {
    pub(crate) async fn heal(&self) {
        self.heal_brokers(PATIENCE).await.unwrap();
    }

    /// Creates a topic that the victim leads, and starts a load on it. Checks and deletes the
    /// previous topic first.
    pub(crate) async fn topic(&self) -> TopicView {
        self.verify_no_loss().await;
        let number = {
            let mut number = self.topics.lock().unwrap();
            *number += 1;
            *number
        };
        if number > 1 {
            self.cluster
                .delete_topic(&format!("people-{}", number - 1))
                .await
                .unwrap();
        }

        let plan = TopicPlan::led_by(
            &format!("people-{number}"),
            VICTIM,
            PARTITIONS,
            &self.cluster.brokers(),
        );
        let topic = self.cluster.create_topic(&plan).await.unwrap();
        let load = self.start_load(&topic, RECORDS_PER_S).unwrap();

        until("the load to start", PATIENCE, async || {
            (load.acknowledged_count() >= FLOWING).then_some(())
        })
        .await;
        *self.load.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((topic.name.clone(), load));
        topic
    }

    fn take_load(&self) -> Option<(String, SteadyLoad)> {
        self.load
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }

    /// Stops the load, if there is one, and checks that all acknowledged records can be read.
    async fn verify_no_loss(&self) {
        let Some((topic, load)) = self.take_load() else {
            return;
        };

        self.heal().await;
        self.cluster.await_in_sync(&topic, PATIENCE).await.unwrap();
        self.stop_load_without_loss(&topic, load).await.unwrap();
    }

    pub(crate) fn kill_victim(&self) -> Instant {
        self.cluster.inject(&Fault::kill(VICTIM)).unwrap()
    }

    /// Freezes the victim. Returns the time. A frozen broker returns ten seconds sooner than a
    /// killed one, because Kafka makes a new process wait until the old session has expired.
    pub(crate) fn freeze_victim(&self) -> Instant {
        self.cluster.inject(&Fault::hang(VICTIM)).unwrap()
    }

    /// Returns how long after the fault every partition has accepted a record with acks=all.
    pub(crate) async fn recovered(&self, topic: &TopicView, fault: Instant) -> Duration {
        self.await_recovery(topic, Acks::All, fault, PATIENCE)
            .await
            .unwrap()
    }
}

/// No follower can fetch from the victim.
pub(crate) fn followers_cut_off() -> Fault {
    format!("replication-freeze {VICTIM}").parse().unwrap()
}

/// Calls `look` until it returns a value. Panics after this time.
pub(crate) async fn until<T>(
    awaited: &str,
    within: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> T {
    let end = clock::now() + within;
    loop {
        if let Some(value) = look().await {
            return value;
        }
        assert!(clock::now() < end, "waited {within:?} for {awaited}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
