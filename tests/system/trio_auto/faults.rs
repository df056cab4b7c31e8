//! Failures that Tanist must handle: a leader that is killed, frozen, or cut off from its clients.

use std::time::{Duration, Instant};

use tanist_lab::trio::NODE_IDS;
use tanist_lab::{Acks, Fault, FaultKind};
use tanist_model::answer::status::StatusView;
use tanist_model::audit::record::{Body, Resolution};
use tanist_model::basics::ids::BrokerEpoch;
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::failover::plan::Origin;
use tanist_model::kafka::metadata::BrokerState;
use tanist_platform::clock;

use crate::dry_runs::Forecast;
use crate::testbed::{AutoTestbed, Intent, LoadedTopic, VICTIM, intents, opened, until};

/// Kafka alone needs 7 to 10 s after a kill or a freeze. If the recovery is faster, Tanist caused
/// it.
pub(crate) const BEFORE_KAFKA: Duration = Duration::from_secs(6);
pub(crate) const KILL_WITHIN: Duration = Duration::from_secs(5);
const STOP_WITHIN: Duration = Duration::from_secs(6);
/// Kafka alone never replaces a leader that only clients cannot reach.
const CUT_WITHIN: Duration = Duration::from_secs(8);
const CUT_FOR: Duration = Duration::from_secs(60);

pub(crate) async fn killed_leader_is_replaced_until_it_returns(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("kill").await;
    // A forecast leaves out a survivor that is unfit at that moment, and is outdated once it is fit.
    let mut forecast = until("a forecast in which both survivors may lead", async || {
        let forecast = Forecast::make(testbed, &loaded.topic, "b1").await;
        (forecast.candidates_min == Some(2)).then_some(forecast)
    })
    .await;
    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    assert!(took < KILL_WITHIN, "acks=all after {took:?}");

    let plan = await_done(testbed, &loaded, 1).await.plan;
    println!("kill: choices {:?}", plan.choices);
    forecast.allow_for_stalled_survivor(&plan);
    forecast.has_leaders(testbed, &loaded.topic.name).await;

    for id in NODE_IDS {
        let intent = await_done(testbed, &loaded, id).await;
        println!("kill: stages {}", stages(&intent));
        let records = testbed.records(id, &loaded).await;
        assert_eq!(
            opened(&records),
            [intent.incident],
            "n{id}: there must be one incident: {records:?}"
        );
        assert!(
            intents(&records)
                .iter()
                .all(|other| other.incident == intent.incident),
            "n{id}: {records:?}"
        );
    }

    testbed.verified().await;
    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    await_failback(testbed, &loaded).await;
    testbed.end(loaded).await;
}

/// Each response of the surviving brokers to Tanist takes 300 ms.
pub(crate) async fn killed_leader_is_replaced_by_slow_brokers(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("slow-survivors").await;
    let delays: [Fault; 3] = NODE_IDS.map(|node| {
        format!("client-delay b2,b3 from tanist{node} 150ms")
            .parse()
            .unwrap()
    });
    for delay in &delays {
        testbed.cluster.inject(delay).unwrap();
    }

    killed_leader_is_replaced(testbed, &loaded, BEFORE_KAFKA).await;

    for delay in &delays {
        testbed.cluster.heal(delay).unwrap();
    }
    testbed.cluster.restart(VICTIM).await.unwrap();
    await_failback(testbed, &loaded).await;
    testbed.end(loaded).await;
}

/// Kills the victim, and returns the plan that has replaced it.
pub(crate) async fn killed_leader_is_replaced(
    testbed: &AutoTestbed,
    loaded: &LoadedTopic,
    within: Duration,
) -> Intent {
    let at = testbed.cluster.inject(&Fault::kill(VICTIM)).unwrap();
    let took = testbed.serves(loaded, Acks::All, at).await;
    assert!(took < within, "acks=all after {took:?}");

    let intent = await_done(testbed, loaded, 1).await;
    println!("{}: stages {}", loaded.topic.name, stages(&intent));
    intent
}

pub(crate) async fn frozen_leader_is_replaced_until_it_returns(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("stop").await;
    let fault = Fault::hang(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    assert!(took < STOP_WITHIN, "acks=all after {took:?}");
    await_done(testbed, &loaded, 1).await;
    testbed.cluster.heal(&fault).unwrap();
    await_failback(testbed, &loaded).await;
    testbed.end(loaded).await;
}

/// Other brokers take over the leadership. The broker stays in the cluster, because the controllers
/// can still reach it.
pub(crate) async fn broker_without_clients_is_replaced(testbed: &AutoTestbed) {
    let ongoing = OngoingFault::start(
        testbed,
        "client-cut",
        vec![Fault::client_cut(VICTIM)],
        CUT_WITHIN,
    )
    .await;
    ongoing.check_unchanged(testbed, BrokerState::Active).await;
    let actions = intents(&testbed.records(1, &ongoing.loaded).await);
    assert_eq!(
        actions.len(),
        1,
        "a live broker must not be taken out of the ISR again: {actions:?}"
    );

    ongoing.heal(testbed).await;
}

/// A running broker that some or all others cannot reach.
pub(crate) struct OngoingFault {
    loaded: LoadedTopic,
    faults: Vec<Fault>,
    at: Instant,
    broker_epoch: BrokerEpoch,
    process: Option<u32>,
}

impl OngoingFault {
    /// Simulates a firewall that lets only followers through. The broker looks dead to clients,
    /// controllers and Tanist, but it is running.
    pub(crate) async fn with_cut_clients(testbed: &AutoTestbed) -> Self {
        let faults = vec![
            Fault::client_cut(VICTIM),
            Fault::at(FaultKind::ControllerCut, VICTIM),
        ];
        Self::start(testbed, "firewall", faults, KILL_WITHIN).await
    }

    /// Injects the faults and waits until Tanist has replaced the leader.
    async fn start(
        testbed: &AutoTestbed,
        name: &str,
        faults: Vec<Fault>,
        within: Duration,
    ) -> Self {
        let loaded = testbed.load_topic(name).await;
        let epoch = testbed.cluster.broker_epoch(VICTIM).unwrap();
        let process = testbed.cluster.broker_pid(VICTIM);
        let at = faults
            .iter()
            .map(|fault| testbed.cluster.inject(fault).unwrap())
            .min()
            .unwrap();
        let took = testbed.serves(&loaded, Acks::All, at).await;
        assert!(took < within, "acks=all after {took:?}");
        await_done(testbed, &loaded, 1).await;

        Self {
            loaded,
            faults,
            at,
            broker_epoch: epoch,
            process,
        }
    }

    /// Checks that the broker reaches this state in Kafka, and keeps it until a minute after the
    /// cut.
    pub(crate) async fn check_unchanged(&self, testbed: &AutoTestbed, wanted: BrokerState) {
        let is_wanted = |status: &StatusView| {
            status
                .brokers
                .iter()
                .any(|broker| broker.id == VICTIM && broker.state == wanted)
        };
        testbed
            .await_status(&format!("b1 to be {wanted:?}"), is_wanted)
            .await;

        until("a minute to pass", async || {
            let status = testbed
                .await_status("a status from the trio leader", |_| true)
                .await;
            assert!(
                is_wanted(&status),
                "{:?} after the cut: {:?}",
                self.at.elapsed(),
                status.brokers
            );
            (self.at.elapsed() >= CUT_FOR).then_some(())
        })
        .await;
    }

    /// Ends the faults and waits until the broker leads again. It must not need a restart.
    pub(crate) async fn heal(self, testbed: &AutoTestbed) {
        for fault in &self.faults {
            testbed.cluster.heal(fault).unwrap();
        }

        await_failback(testbed, &self.loaded).await;
        assert_eq!(
            testbed.cluster.broker_epoch(VICTIM).unwrap(),
            self.broker_epoch,
            "the broker has registered again"
        );
        assert_eq!(
            testbed.cluster.broker_pid(VICTIM),
            self.process,
            "the broker was restarted"
        );

        testbed.end(self.loaded).await;
    }
}

/// Waits until a node has recorded a successful plan about the victim, and returns it.
pub(crate) async fn await_done(testbed: &AutoTestbed, loaded: &LoadedTopic, id: u8) -> Intent {
    let began = clock::now();
    let about_victim = |intent: &Intent| -> bool {
        matches!(intent.plan.origin, Origin::Finding { broker, .. } if broker == VICTIM)
    };
    let intent = testbed
        .await_records(
            id,
            loaded,
            "a successful plan about the victim",
            |records| {
                let done = |intent: &Intent| {
                    intent
                        .outcome
                        .as_ref()
                        .is_some_and(|outcome| outcome.status == OutcomeStatus::Done)
                };
                intents(records)
                    .into_iter()
                    .find(|intent| about_victim(intent) && done(intent))
            },
        )
        .await;

    println!(
        "{}: n{id} has recorded {}, decided by {} ({:?})",
        loaded.topic.name,
        intent.incident,
        intent.by,
        began.elapsed()
    );
    intent
}

/// Waits until the victim leads again. Its incident must be closed by a failback.
async fn await_failback(testbed: &AutoTestbed, loaded: &LoadedTopic) {
    testbed.failed_back(loaded).await;
    let records = testbed.records(1, loaded).await;
    let closed = records.iter().any(|entry| {
        matches!(
            entry.record.body,
            Body::IncidentClosed {
                resolution: Resolution::FailedBack
            }
        )
    });
    assert!(closed, "no incident was closed by a failback: {records:?}");
}

fn stages(intent: &Intent) -> String {
    let marks = intent.outcome.iter().flat_map(|outcome| &outcome.timeline);
    marks
        .map(|mark| format!("{:?} {} ms", mark.stage, mark.after_us / 1_000))
        .collect::<Vec<_>>()
        .join(", ")
}

/// A broker stays behind a firewall for a minute. Tanist replaces it once, and then leaves it
/// alone.
pub(crate) async fn broker_behind_a_firewall_stays_replaced(testbed: &AutoTestbed) {
    let ongoing = OngoingFault::with_cut_clients(testbed).await;
    ongoing.check_unchanged(testbed, BrokerState::Fenced).await;
    ongoing.heal(testbed).await;
}
