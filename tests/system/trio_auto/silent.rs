//! A leader whose connections time out: Tanist chooses who leads next, and Kafka decides when.

use std::time::Duration;

use tanist_failover::policy::Policy;
use tanist_lab::client::BatchLoad;
use tanist_lab::trio::NODE_IDS;
use tanist_lab::{BrokerId, TopicPlan};

use crate::faults::await_done;
use crate::gray::inject;
use crate::lag::{
    await_more_records, await_other_leader, elections, fall_behind, lost_since, start_acks_one,
};
use crate::late_requests::forget_pauses;
use crate::testbed::{AutoTestbed, LoadedTopic, VICTIM, until};

/// The cut lasts for this many records, which is 6 s of the traffic. Kafka fences a broker 7 to 9 s
/// after the cut, and its next heartbeat must arrive before that.
const RECORDS_DURING_CUT: usize = 12_000;

/// By the order of the replicas, Kafka would elect b2.
pub(crate) async fn hang_beside_a_lagging_follower_elects_the_other(testbed: &AutoTestbed) {
    let [slow, healthy] = BatchLoad::FOLLOWERS;
    let loaded = load_beside(testbed, "beside-hang").await;
    let producer = start_acks_one(testbed, "hang", &[slow, healthy]).await;

    let freeze = fall_behind(testbed, slow, &producer).await;
    let (hang, at) = inject(testbed, "hang b1");
    let leader = await_other_leader(testbed, "hang", VICTIM).await;
    testbed.cluster.heal(&freeze).unwrap();

    println!("hang: {leader} leads after {:?}", at.elapsed());
    assert_eq!(leader, healthy);
    assert_eq!(elections(testbed, &loaded).await, 0);
    testbed.await_words(&["why", "b1"], "next in line").await;
    await_first_replica(testbed, "hang", healthy).await;

    testbed.cluster.heal(&hang).unwrap();
    await_first_replica(testbed, "hang", VICTIM).await;
    producer.stop().unwrap();
    testbed.await_calm().await;
    testbed.cluster.delete_topic("hang").await.unwrap();
    testbed.end(loaded).await;
}

/// b1 and its producer lose the other brokers, the controllers and Tanist. An election would delete
/// all that b1 acknowledges meanwhile.
pub(crate) async fn cut_off_zone_loses_no_record(testbed: &AutoTestbed) {
    let loaded = load_beside(testbed, "beside-zone").await;
    let producer = start_acks_one(testbed, "zone", &BatchLoad::FOLLOWERS).await;

    let from_cluster =
        ["controller", "replication", "fetch"].map(|path| format!("{path}-freeze b1"));
    let from_trio = NODE_IDS.map(|node| format!("client-freeze b1 from tanist{node}"));
    let all = from_cluster.iter().chain(&from_trio);
    let cuts: Vec<_> = all.map(|fault| inject(testbed, fault).0).collect();
    await_more_records(&producer, RECORDS_DURING_CUT).await;
    for cut in &cuts {
        testbed.cluster.heal(cut).unwrap();
    }

    await_done(testbed, &loaded, 1).await;
    testbed.await_calm().await;
    assert_eq!(elections(testbed, &loaded).await, 0);
    assert_eq!(lost_since(testbed, "zone", producer, 0).await, 0);
    testbed.end(loaded).await;
}

/// Packets between b1 and all its clients are lost. It still sends heartbeats.
pub(crate) async fn leader_that_kafka_keeps_is_replaced_at_last(testbed: &AutoTestbed) {
    forget_pauses(testbed).await;
    let loaded = testbed.load_topic("kept").await;
    let (freeze, at) = inject(testbed, "client-freeze b1");
    await_other_leader(testbed, "kept", VICTIM).await;

    // The silence counts from the last response, which can be a moment older than the fault.
    let took = at.elapsed();
    println!("kept: another broker leads after {took:?}");
    assert!(
        took > Policy::default().silence_before_election() - Duration::from_secs(1),
        "{took:?}"
    );

    testbed.cluster.heal(&freeze).unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// Starts a load with acks=all on a topic that the victim only follows.
async fn load_beside(testbed: &AutoTestbed, name: &str) -> LoadedTopic {
    let [one, other] = BatchLoad::FOLLOWERS;
    let plan = TopicPlan::led_by(name, other, 1, &[one, VICTIM]);
    testbed.load_topic_as_planned(plan).await
}

async fn await_first_replica(testbed: &AutoTestbed, topic: &str, broker: BrokerId) {
    until(&format!("{broker} to be the first replica"), async || {
        let view = testbed.cluster.topic(topic).await.ok()?;
        (view.partitions[0].replicas[0] == broker.0).then_some(())
    })
    .await;
}
