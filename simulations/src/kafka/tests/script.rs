//! Runs the commands of a script on one partition with three replicas, and compares the responses
//! with the expected text.
#![cfg(test)]

use std::fmt::Write as _;
use std::time::Duration;

use expect_test::Expect;
use kafka_protocol::ResponseError;

use super::lab::{Lab, usual};
use crate::kafka::protocol::{
    Acks, ClusterRequest, ElectionKind, Endpoint, FetchRequest, NewTopic, Reassignment, RecordId,
    ReplicaAssignment, ReplicationFactorChange, Reply, Request, Response,
};
use crate::kafka::spec::{Settings, Version};
use tanist_model::basics::ids::{BrokerEpoch, BrokerId};

pub(super) fn check(version: Version, script: &str, expected: Expect) {
    check_set(version, script, expected, |_| {});
}

pub(super) fn check_set(
    version: Version,
    script: &str,
    expected: Expect,
    set: impl Fn(&mut Settings),
) {
    let mut spec = usual(version, 1);
    set(&mut spec.settings);
    let mut lab = Lab::new(&spec, 5);
    let partition = lab.partitions()[0];
    let mut output = String::new();
    for command in script.split(';').map(str::trim) {
        let response = play(&mut lab, partition, command);
        writeln!(output, "{command:<22}{response}").unwrap();
    }
    let output: Vec<&str> = output.lines().map(str::trim_end).collect();
    expected.assert_eq(&(output.join("\n") + "\n"));
}

fn play(lab: &mut Lab, partition: tanist_model::basics::ids::PartitionId, command: &str) -> String {
    let (word, rest) = command.split_once(' ').unwrap_or((command, ""));

    match word {
        "run" => {
            lab.run(Duration::from_secs(
                rest.trim_end_matches('s').parse().unwrap(),
            ));
            String::new()
        }
        "heal" => {
            lab.heal(rest);
            String::new()
        }
        "show" => show(lab, partition),
        "lost" => format!(
            "{:?}",
            lab.kafka
                .truth()
                .lost_ranges()
                .iter()
                .map(|lost| lost.from..lost.to)
                .collect::<Vec<_>>()
        ),
        "alive" => format!("{}", lab.kafka.truth().has_process(parse_broker(rest))),
        "records" => format!("{}", lab.kafka.truth().records(partition).len()),
        "lost-acks-one" => format!("{}", lab.kafka.truth().lost_unreplicated()),
        "fetch" => fetch(lab, partition, rest),
        "find-leader" => describe_response(lab.request(
            Endpoint::Broker(parse_broker(rest)),
            ClusterRequest::FindLeader(partition),
            Duration::from_secs(1),
        )),
        "produce" => produce(lab, partition, rest),
        "cluster" => describe_response(lab.request(
            Endpoint::Broker(parse_broker(rest)),
            Request::DescribeCluster,
            Duration::from_secs(1),
        )),
        _ => match admin_request(lab, partition, word, rest) {
            Some(request) => describe_response(lab.admin(request)),
            None => {
                lab.inject(command);
                String::new()
            }
        },
    }
}

/// Returns `None` if `word` names no admin request.
fn admin_request(
    lab: &Lab,
    partition: tanist_model::basics::ids::PartitionId,
    word: &str,
    rest: &str,
) -> Option<ClusterRequest> {
    let request = match word {
        "prefer" | "unclean" => {
            let kind = if word == "prefer" {
                ElectionKind::Preferred
            } else {
                ElectionKind::Unclean
            };
            Request::ElectLeaders {
                kind,
                partitions: vec![partition],
            }
            .into()
        }
        "reorder" | "reorder-kept" => {
            let ids = |list: &str| {
                Some(
                    list.split(',')
                        .map(|id| BrokerId(id.parse().unwrap()))
                        .collect(),
                )
            };
            let count = if word == "reorder" {
                ReplicationFactorChange::Allowed
            } else {
                ReplicationFactorChange::Forbidden
            };

            Request::Reassign {
                // Several lists are sent in one request.
                reassignments: rest
                    .split('+')
                    .map(|list| Reassignment {
                        partition,
                        replicas: ids(list),
                    })
                    .collect(),
                factor_change: count,
            }
            .into()
        }
        "cancel" => Request::Reassign {
            reassignments: vec![Reassignment {
                partition,
                replicas: None,
            }],
            factor_change: ReplicationFactorChange::Allowed,
        }
        .into(),
        "list" => Request::ListReassignments.into(),
        "fence" => {
            let epoch = lab
                .kafka
                .truth()
                .registrations()
                .get(&parse_broker(rest))
                .map_or(BrokerEpoch(7), |registration| registration.epoch);
            ClusterRequest::FenceBroker {
                broker: parse_broker(rest),
                epoch,
            }
        }
        "fence-stale" => {
            let epoch = BrokerEpoch(lab.epoch(parse_broker(rest).0).0 - 1);
            ClusterRequest::FenceBroker {
                broker: parse_broker(rest),
                epoch,
            }
        }
        "unregister" => Request::UnregisterBroker(parse_broker(rest)).into(),
        "create" => ClusterRequest::CreateTopic(NewTopic {
            name: format!("made-{rest}"),
            assignment: ReplicaAssignment::RoundRobin {
                partitions: 1,
                factor: rest.parse().unwrap(),
            },
            min_isr: None,
        }),
        "delete" => ClusterRequest::DeleteTopic(partition.topic),
        "min-isr" => ClusterRequest::SetMinIsr {
            topic: partition.topic,
            min_isr: rest.parse().unwrap(),
        },
        _ => return None,
    };

    Some(request)
}

fn parse_broker(name: &str) -> BrokerId {
    BrokerId(name.trim_start_matches('b').parse().unwrap())
}

fn produce(lab: &mut Lab, partition: tanist_model::basics::ids::PartitionId, rest: &str) -> String {
    let (acks, endpoint) = rest.split_once(' ').unwrap();
    let acks = if acks == "all" {
        Acks::All
    } else {
        Acks::Leader
    };
    let server = Endpoint::Broker(BrokerId(endpoint.trim_start_matches('b').parse().unwrap()));
    let record = RecordId(lab.now.0);
    describe_response(lab.request(
        server,
        ClusterRequest::Produce {
            partition,
            acks,
            record,
            preceding_records: 0,
            timeout: Duration::from_secs(1),
        },
        Duration::from_secs(2),
    ))
}

/// Parses `b1 0` or, with the expected leader epoch, `b1 0 e2`.
fn fetch(lab: &mut Lab, partition: tanist_model::basics::ids::PartitionId, rest: &str) -> String {
    let words: Vec<&str> = rest.split(' ').collect();
    let leader_epoch = words.get(2).map(|epoch| epoch.parse().unwrap());
    let fetch_request = FetchRequest {
        partition,
        offset: words[1].parse().unwrap(),
        leader_epoch,
    };
    let endpoint = Endpoint::Broker(words[0].parse().unwrap());
    describe_response(lab.request(
        endpoint,
        ClusterRequest::Fetch(fetch_request),
        Duration::from_secs(1),
    ))
}

fn ids(list: &[BrokerId]) -> String {
    list.iter()
        .map(|id| id.0.to_string())
        .collect::<Vec<_>>()
        .join(",")
}

fn show(lab: &Lab, partition: tanist_model::basics::ids::PartitionId) -> String {
    let Some(one) = lab.kafka.truth().partition(partition) else {
        return "no such partition".to_owned();
    };

    let leader = one
        .leader
        .map_or("no leader".to_owned(), |leader| format!("{leader} leads"));
    let lists = [
        ("isr", &one.isr),
        ("elr", &one.elr),
        ("adding", &one.adding),
        ("removing", &one.removing),
    ];

    let fields = lists
        .iter()
        .filter(|(name, list)| *name == "isr" || !list.is_empty());
    let fields: Vec<String> = fields
        .map(|(name, list)| format!("{name} [{}]", ids(list)))
        .collect();
    format!(
        "{leader} in {} of {}, {}",
        one.leader_epoch,
        ids(&one.replicas),
        fields.join(", ")
    )
}

fn describe_response(response: Option<Response>) -> String {
    match response {
        None => "no response".to_owned(),
        Some(Response::Error(code)) => code.to_string(),
        Some(Response::Reply(Reply::Done)) => "done".to_owned(),
        Some(Response::Reply(Reply::PartitionResults(outcomes))) => {
            let one = |code: &Option<ResponseError>| {
                code.map_or("done".to_owned(), |code| code.to_string())
            };
            outcomes.values().map(one).collect::<Vec<_>>().join(", ")
        }
        Some(Response::Reply(Reply::Reassignments(ongoing))) if ongoing.is_empty() => {
            "nothing".to_owned()
        }
        Some(Response::Reply(Reply::Reassignments(ongoing))) => {
            let one = ongoing.values().next().unwrap();
            format!(
                "{} adding {} removing {}",
                ids(&one.replicas),
                ids(&one.adding),
                ids(&one.removing)
            )
        }
        Some(Response::Reply(Reply::Cluster { registered, .. })) => registered
            .iter()
            .map(|(id, state)| format!("{id} {state}"))
            .collect::<Vec<_>>()
            .join(", "),
        Some(Response::Produced {
            offset,
            leader_epoch,
        }) => format!("at {offset} in {leader_epoch}"),
        Some(Response::Fetched(fetched)) => {
            let epochs: String = fetched
                .epochs
                .iter()
                .map(|(at, epoch)| format!(", from {at} in {epoch}"))
                .collect();
            format!(
                "{} below {}{epochs}",
                fetched.records.len(),
                fetched.high_watermark
            )
        }
        Some(Response::PartitionLeader {
            leader,
            leader_epoch,
        }) => {
            let leader = leader.map_or("no leader".to_owned(), |leader| format!("{leader} leads"));
            format!("{leader} in {leader_epoch}")
        }
        Some(Response::TopicCreated(_)) => "created".to_owned(),
        Some(other) => format!("{other:?}"),
    }
}
