//! Explains why a node cannot check something, and how to fix it.

use std::collections::BTreeSet;

use tanist_model::answer::risk::UnavailableProbe;
use tanist_model::answer::status::{FailoverObstacle, StatusView};
use tanist_model::basics::ids::ClusterId;
use tanist_model::failover::observation::{ProbeError, ProbeKind};
use tanist_model::failover::snapshot::MissingData;

use crate::render::formatting::{capitalized, escape, join_and, join_commas};

/// What to do if a broker runs, but connections to it are accepted and closed.
pub(crate) const CLOSED_EARLY_REMEDY: &str = "check the target of any proxy in front of it, its \
    connection limits, and the security protocol of its listener";

/// Returns one line for each reason, with the remedy.
pub(crate) fn probe_error_lines(
    unavailable: &BTreeSet<UnavailableProbe>,
    cluster: Option<&ClusterId>,
) -> Vec<String> {
    let reasons: BTreeSet<ProbeError> = unavailable.iter().map(|failed| failed.error).collect();
    let line = |why: ProbeError| {
        let probes: Vec<_> = unavailable
            .iter()
            .filter(|failed| failed.error == why)
            .collect();
        let subjects: BTreeSet<&str> = probes
            .iter()
            .map(|failed| probe_subject(failed.probe))
            .collect();
        let brokers: BTreeSet<_> = probes.iter().filter_map(|failed| failed.broker).collect();
        let cluster_responds = probes
            .iter()
            .all(|failed| failed.broker.is_some() && failed.probe != ProbeKind::Metadata);
        let remedy = if why == ProbeError::NoResponse && cluster_responds {
            format!("check {}", join_and(&brokers))
        } else {
            remedy(why, cluster)
        };
        let brokers = if brokers.is_empty() {
            String::new()
        } else {
            format!(" of {}", join_and(brokers))
        };

        format!(
            "{}{brokers} ({}): {remedy}",
            join_commas(subjects),
            probe_error_name(why)
        )
    };

    reasons.into_iter().map(line).collect()
}

/// Says what Kafka does not show to this node's user. `partition_count` is the number of partitions
/// that it sees.
pub fn hidden_by_kafka(view: &StatusView, partition_count: Option<u32>) -> Vec<String> {
    let subjects = |why: ProbeError| {
        let probes = view
            .unavailable_probes
            .iter()
            .filter(|failed| failed.error == why);
        let subjects: BTreeSet<&str> = probes.map(|failed| probe_subject(failed.probe)).collect();
        (!subjects.is_empty()).then(|| capitalized(&join_commas(subjects)))
    };
    let lines = [
        (partition_count == Some(0)).then(|| {
            "Topics. Either there are none, or this user lacks Describe on them.".to_owned()
        }),
        subjects(ProbeError::Denied)
            .map(|subjects| format!("{subjects}. This user lacks Describe on the cluster.")),
        subjects(ProbeError::Unsupported)
            .map(|subjects| format!("{subjects}. This cluster does not offer the requests.")),
        (view.failover_obstacle == Some(FailoverObstacle::ControllersHidden)).then(|| {
            "While Tanist cannot see the active controller, it can only watch this cluster."
                .to_owned()
        }),
        view.missing.contains(&MissingData::MinIsr).then(|| {
            "The settings of some topics, so it cannot tell whether they have enough replicas in \
             sync for writes with acks=all. This needs DescribeConfigs on them."
                .to_owned()
        }),
    ];

    lines.into_iter().flatten().collect()
}

/// Returns one line that says what a node cannot check, why, and how to fix it.
pub fn probe_error_line(probe: ProbeKind, why: ProbeError) -> String {
    let subject = probe_subject(probe);
    let reason = probe_error_name(why);
    format!(
        "this node cannot check {subject} ({reason}): {}",
        remedy(why, None)
    )
}

pub(crate) fn probe_subject(probe: ProbeKind) -> &'static str {
    match probe {
        ProbeKind::Connection | ProbeKind::Ping => "the reachability",
        ProbeKind::Metadata => "the cluster metadata",
        ProbeKind::Quorum => "the active controller and the metadata lag",
        ProbeKind::Offsets => "the log end offsets",
        ProbeKind::LogDirs => "the log directories",
        ProbeKind::Reassignments => "the reassignments in progress",
        ProbeKind::TopicSettings => "the topic settings",
        ProbeKind::BrokerSettings => "the broker settings",
    }
}

pub(crate) fn remedy(why: ProbeError, cluster: Option<&ClusterId>) -> String {
    match why {
        ProbeError::NotTried => "wait a few seconds".to_owned(),
        ProbeError::Denied => {
            "run `tanist doctor --acls --config FILE` to see how to give this node's user the \
             missing permissions"
                .to_owned()
        }
        ProbeError::AuthenticationFailed(_) => {
            "this node cannot authenticate; \"Problems of this node\" in `tanist status` says what \
             to do"
                .to_owned()
        }
        ProbeError::ClosedEarly => {
            format!("check that the broker runs; then {CLOSED_EARLY_REMEDY}")
        }
        ProbeError::Local => {
            "check the DNS, the network and the limit of open files of this node".to_owned()
        }
        ProbeError::NoRoute => "check the network and the DNS of this node".to_owned(),
        ProbeError::Malformed => {
            "check that this node's bootstrap servers are Kafka listeners, and that it uses \
             their security protocol"
                .to_owned()
        }
        ProbeError::WrongCluster => {
            let own = cluster
                .map(|id| format!(" {}", escape(&id.0)))
                .unwrap_or_default();
            format!(
                "this node belongs to cluster{own}: correct its bootstrap servers, or follow \
                 \"Kafka was recreated\" in docs/guides/troubleshooting.md"
            )
        }
        ProbeError::NoResponse => {
            "check that Kafka is running, and that this node can reach its addresses".to_owned()
        }
        ProbeError::Stale => {
            "the response came too late: check the network if this continues".to_owned()
        }
        ProbeError::Unsupported => "update Kafka to version 3.9 or later".to_owned(),
    }
}

pub(crate) fn probe_error_name(why: ProbeError) -> &'static str {
    match why {
        ProbeError::NotTried => "not tried yet",
        ProbeError::Denied => "access denied",
        ProbeError::AuthenticationFailed(failure) => failure.name(),
        ProbeError::ClosedEarly => "accepted and closed",
        ProbeError::NoRoute => "no route",
        ProbeError::Local => "local error",
        ProbeError::Malformed => "unreadable response",
        ProbeError::WrongCluster => "different cluster",
        ProbeError::NoResponse => "no response",
        ProbeError::Stale => "response too old",
        ProbeError::Unsupported => "unsupported version",
    }
}
