//! Tests of plans for another retention, if the disks do not show all records.

use super::clusters::Cluster;
use super::{SMALL, setting};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{ChangePlan, ChangeWarning};
use tanist_model::change::refusal::ChangeRefusal;

/// Kafka keeps the records for 30 days, and the last 4 hours (6 GB) are on the disks.
const TIERED: &str = "setting remote.storage.enable true\n\
                      own retention.ms 2592000000\n\
                      own local.retention.ms 14400000\n\
                      setting retention.bytes -1\n\
                      setting local.retention.bytes -2\n";

fn plan(settings: &str, name: &str, value: &str) -> Result<ChangePlan, ChangeRefusal> {
    Cluster::parse(&format!("{SMALL}{settings}")).plan(&setting(name, Some(value)))
}

#[test]
fn shorter_retention_deletes_remote_records() {
    for (name, value) in [("retention.ms", "1d"), ("retention.bytes", "10GB")] {
        let plan = plan(TIERED, name, value).unwrap();
        assert_eq!(plan.risk, Risk::DataLoss);
        assert_eq!(plan.warnings, [ChangeWarning::DeletesRemoteRecords]);

        let disks = plan.preview.retention.unwrap();
        assert!(disks.is_tiered);
        assert_eq!(disks.deleted_bytes_max, Some(0));
    }
}

#[test]
fn shorter_local_retention_frees_disks_without_a_loss() {
    for (name, value) in [
        ("local.retention.ms", "2h"),
        ("local.retention.bytes", "500MB"),
    ] {
        let plan = plan(TIERED, name, value).unwrap();
        assert_eq!(plan.risk, Risk::Reversible);
        assert_eq!(plan.warnings, []);
        let disks = plan.preview.retention.unwrap();
        assert_eq!(disks.deleted_bytes_max, Some(3_000_000_000));
    }
}

#[test]
fn only_a_longer_local_retention_fills_disks() {
    assert_eq!(plan(TIERED, "retention.ms", "-1").unwrap().warnings, []);

    let warnings = plan(TIERED, "local.retention.ms", "-2").unwrap().warnings;
    assert!(matches!(warnings[..], [ChangeWarning::DiskFills { .. }]));
}

#[test]
fn values_that_kafka_refuses_or_ignores_are_refused() {
    for (settings, name, value) in [
        (TIERED, "retention.ms", "1h"),
        (TIERED, "local.retention.ms", "31d"),
        (TIERED, "local.retention.ms", "-1"),
        (TIERED, "cleanup.policy", "compact"),
        ("", "local.retention.ms", "1h"),
    ] {
        let result = plan(settings, name, value);
        assert!(
            matches!(result, Err(ChangeRefusal::InvalidValue { .. })),
            "{name}={value}"
        );
    }
}

#[test]
fn unknown_sizes_do_not_count_as_an_empty_topic() {
    let cluster = Cluster::parse("broker b1\np0 led b1 of 1 isr 1\nown retention.ms 9000\n");
    let plan = cluster.plan(&setting("retention.ms", Some("1s"))).unwrap();
    assert_eq!(plan.preview.retention, None);
    assert_eq!(plan.warnings, [ChangeWarning::DeletesRecords]);
}
