use std::time::Duration;

use super::clusters::Cluster;
use super::replicas;
use crate::{change_effect, may_undo_itself};
use tanist_failover::fixture::{log_dir, log_dirs_reading};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::change::effect::{ChangeEffect, Measurement, Worsening};
use tanist_model::change::plan::{ChangePlan, DiskForecast};
use tanist_model::change::request::{BalanceGoal, ChangeRequest};

/// b1 leads everything. Each partition has 1 GB.
const CLUSTER: &str = "broker b1 rack a\n\
                       broker b2 rack b\n\
                       broker b3 rack c\n\
                       p0..p2 led b1 of 1,2 isr 1,2 min 1\n\
                       size 1000000000\n\
                       disk 100000000000 50000000000\n";

/// Sets what producers write to the leaders on each broker, in MB/s.
fn set_traffic(cluster: &mut Cluster, traffic: [u64; 3]) {
    let usage = |(id, traffic): (i32, u64)| (BrokerId(id), (0, Some(traffic * 1_000_000)));
    cluster.readings.disk_usage = (1..).zip(traffic).map(usage).collect();
}

fn effect(cluster: &Cluster, plan: &ChangePlan, before: &Measurement) -> ChangeEffect {
    change_effect(
        plan,
        before,
        cluster.measure(plan),
        Duration::from_secs(9),
        &cluster.readings,
    )
}

#[test]
fn measurement_shows_moved_bytes_racks_and_shares() {
    let mut cluster = Cluster::parse(CLUSTER);
    set_traffic(&mut cluster, [60, 0, 0]);
    let plan = cluster.plan(&replicas(3)).unwrap();
    let before = cluster.measure(&plan);
    let expected = Measurement {
        leaders_percent: Some(300),
        busiest_broker: Some((BrokerId(1), 300)),
        fullest_disk_percent: Some(50),
        racks: Some(2),
        refusing_writes: 0,
        under_replicated: 0,
    };

    assert_eq!(before, expected);
    cluster.carry_out(plan.clone());
    assert_eq!(
        effect(&cluster, &plan, &before).moved_bytes,
        None,
        "the new replicas are not read yet"
    );
    cluster.set_sizes(1_000_000_000, None);
    let effect = effect(&cluster, &plan, &before);
    assert_eq!(
        (effect.moved_bytes, effect.after.racks, effect.worse),
        (Some(3_000_000_000), Some(3), vec![])
    );

    set_traffic(&mut cluster, [1, 0, 0]);
    assert_eq!(
        cluster.measure(&plan).busiest_broker,
        None,
        "any broker carries that"
    );
}

#[test]
fn worse_is_what_more_partitions_or_a_new_leader_suffer_from() {
    let worse = |traffic, isr: &str| {
        let mut cluster = Cluster::parse(CLUSTER);
        set_traffic(&mut cluster, [60, 50, 50]);
        let plan = cluster
            .plan(&ChangeRequest::Balance {
                what: BalanceGoal::Leaders,
                bytes_max: None,
            })
            .unwrap();
        assert!(may_undo_itself(&plan));
        let before = cluster.measure(&plan);
        cluster = Cluster::parse(&CLUSTER.replace("isr 1,2 min 1", isr));
        set_traffic(&mut cluster, traffic);
        effect(&cluster, &plan, &before).worse
    };

    let calm = "isr 1,2 min 2";
    assert_eq!(worse([60, 50, 50], calm), []);
    assert_eq!(worse([50, 90, 30], calm), [], "a little more");
    assert_eq!(worse([30, 110, 30], calm), [Worsening::BusierBroker]);
    assert_eq!(
        worse([110, 30, 30], calm),
        [],
        "the change has moved no leader to b1"
    );

    assert_eq!(
        worse([60, 50, 50], "isr 1 min 1"),
        [Worsening::UnderReplicated]
    );
    assert_eq!(
        worse([60, 50, 50], "isr 1 min 2"),
        [Worsening::RefusingWrites, Worsening::UnderReplicated]
    );
}

#[test]
fn forecast_and_measurement_compare_all_disks() {
    let mut cluster = Cluster::parse(CLUSTER);
    // b1 gets no new replica from the change.
    let dir = log_dir("/data", Some((100_000_000_000, 30_000_000_000)));
    let replica_bytes = cluster
        .metadata()
        .partitions
        .keys()
        .map(|id| (*id, 1_000_000_000))
        .collect();

    cluster
        .readings
        .note_log_dirs(&log_dirs_reading(1, Timestamp(2), vec![dir], replica_bytes));
    let plan = cluster.plan(&replicas(3)).unwrap();
    let expected = DiskForecast {
        broker: BrokerId(1),
        percent_before: 70,
        percent_after: 70,
    };

    assert_eq!(plan.preview.fullest_disk, Some(expected));
    assert_eq!(cluster.measure(&plan).fullest_disk_percent, Some(70));
}

#[test]
fn people_decide_about_leaders_that_they_have_chosen() {
    let cluster = Cluster::parse(CLUSTER);
    let chosen = [(
        "t1".parse().unwrap(),
        [(0, vec![BrokerId(2), BrokerId(1)])].into(),
    )]
    .into();
    let plan = cluster
        .plan(&ChangeRequest::Reassign {
            replicas: chosen,
            log_dirs: [].into(),
        })
        .unwrap();
    assert!(!may_undo_itself(&plan));
}
