//! A trio leader that cannot act transfers its leadership to another node.

use serde_json::Value;
use tanist_lab::Fault;
use tanist_lab::trio::NODE_IDS;

use crate::test_trio::{TestTrio, is_done, kind, options};
use crate::testbed::{BEFORE_KAFKA, PeopleTestbed, with_testbed};

/// Cuts the trio leader off from Kafka. Another node must become leader for this `reason`, and
/// handle the next failure.
async fn leadership_is_transferred(testbed: &PeopleTestbed, fault: &str, reason: &str) {
    let topic = testbed.topic().await;
    let nodes = TestTrio::open(testbed, options("auto")).await;
    let (old_leader, other) = nodes.await_ready().await;
    let fault: Fault = fault
        .replace("LEADER", &old_leader.to_string())
        .parse()
        .unwrap();
    let transfers = async |node| -> Vec<Value> {
        nodes
            .records(node)
            .await
            .into_iter()
            .filter(|entry| kind(entry) == "leadership_transferred")
            .collect()
    };

    // A node that leads before it has reached a controller may have transferred its leadership at
    // the start.
    let earlier = transfers(other).await.len();
    let began = testbed.cluster.inject(&fault).unwrap();
    let next = nodes.another_leads(other, old_leader).await;
    println!(
        "{fault}: n{next} leads in place of n{old_leader} after {:?}",
        began.elapsed()
    );

    let transfers = transfers(next).await.split_off(earlier);
    assert_eq!(transfers.len(), 1, "{transfers:#?}");
    let transfer = &transfers[0]["record"]["body"]["leadership_transferred"];
    assert_eq!(
        (
            &transfers[0]["record"]["written_by"],
            &transfer["to"],
            &transfer["why"]
        ),
        (&old_leader.into(), &next.into(), &reason.into())
    );

    let listed = nodes
        .run_expecting(next, &["audit", "list", "--all", "--last", "200"], 0)
        .await
        .stdout;
    println!(
        "{}",
        listed
            .lines()
            .filter(|line| line.contains("leadership offered"))
            .collect::<String>()
    );

    let fault_at = testbed.freeze_victim();
    let took = testbed.recovered(&topic, fault_at).await;
    println!("acks=all after {took:?}");
    assert!(
        took < BEFORE_KAFKA,
        "the new trio leader must act: {took:?}"
    );
    let done = nodes.await_record(next, "an outcome", is_done).await;
    assert_eq!(done["record"]["written_by"], next, "{done:#}");
    testbed.cluster.heal(&fault).unwrap();
    for id in NODE_IDS {
        nodes.run_expecting(id, &["audit", "verify"], 0).await;
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn leader_without_brokers_transfers_leadership() {
    with_testbed(async |testbed| {
        leadership_is_transferred(
            testbed,
            "client-freeze b1,b2,b3 from tanistLEADER",
            "controller_unreachable",
        )
        .await
    });
}
