//! Why a requested change has no plan, and which request would work instead.

use std::collections::BTreeSet;

use tanist_model::basics::ids::BrokerId;
use tanist_model::change::refusal::{ChangeRefusal, ExcludedBrokers, Remainder};
use tanist_model::change::request::{BalanceGoal, ChangeRequest, TopicOwner};
use tanist_model::kafka::metadata::NamedPartitions;
use tanist_model::operator::query::PartitionProblem;

use super::warnings::changed_since;
use crate::render::answer::risks::{cannot_see, grant_describe};
use crate::render::change::recovery::{other_replica_elected, unrecovered_lines};
use crate::render::formatting::{
    count_text, escape, join_and, join_commas, named_partitions, similar_text,
};
use crate::{Text, actions, text};

/// Sentences name at most this many brokers or topics.
const NAMES_MAX: usize = 8;

/// Why there is no plan, and what people can do instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusalParts {
    pub why: Text,
    /// The nearest request that is possible.
    pub instead: Option<Text>,
    /// What to change in the tool that manages the topic.
    pub patch: Option<String>,
}

/// Returns why there is no plan, and the nearest request that is possible.
pub(crate) fn refusal_text(refusal: &ChangeRefusal) -> Text {
    let RefusalParts {
        why: mut text,
        instead,
        patch,
    } = refusal_parts(refusal);
    text.extend(patch.map(|patch| format!("\n\n{patch}")));
    text.extend(instead.map(|instead| text!("\nYou can run: {}", instead)));
    text
}

/// Says which part of a change was not carried out. Gives no advice, because Tanist may already
/// have made a new plan for that part.
fn remainder_text(remainder: &Remainder) -> Text {
    match remainder {
        Remainder::Leaders {
            brokers,
            partitions,
        } => text!(
            "{} still {} {}.",
            join_and(brokers),
            if brokers.len() == 1 { "leads" } else { "lead" },
            named_partitions(partitions)
        ),
        Remainder::Replicas { broker, partitions } => text!(
            "{broker} still has replicas of {}.",
            named_partitions(partitions)
        ),
        Remainder::Moves { partitions } => {
            text!("It has not moved {}.", named_partitions(partitions))
        }
    }
}

/// Explains a refused change in separate parts, with the nearest possible request if there is one.
pub fn refusal_parts(refusal: &ChangeRefusal) -> RefusalParts {
    let nearest = match refusal {
        ChangeRefusal::TooManyPartitions { nearest, .. }
        | ChangeRefusal::InternalTopic { nearest, .. }
        | ChangeRefusal::OnlyForAllBrokers { nearest, .. } => Some(nearest),
        ChangeRefusal::ReplicaDown { nearest, .. }
        | ChangeRefusal::TooFewBrokers { nearest, .. }
        | ChangeRefusal::FactorTooLow { nearest, .. } => nearest.as_ref(),
        _ => None,
    };

    let patch = match refusal {
        ChangeRefusal::OwnedByTool { patch, .. } => Some(patch.clone()),
        _ => None,
    };
    let excluded: Text = match refusal {
        ChangeRefusal::TooFewBrokers { excluded, .. }
        | ChangeRefusal::TooLittleDisk { excluded, .. }
        | ChangeRefusal::FewerRacks { excluded, .. } => excluded_text(excluded),
        _ => Text::default(),
    };

    RefusalParts {
        why: reason(refusal) + &excluded,
        instead: nearest.map(|request| actions::change(request)),
        patch,
    }
}

fn replica_down_text(
    broker: BrokerId,
    partitions: &NamedPartitions,
    drain: Option<&ChangeRequest>,
) -> Text {
    let next = match drain {
        Some(_) => format!("Bring {broker} back, or replace its replicas first."),
        None => "Bring one of the two brokers back, and then drain the other one.".to_owned(),
    };
    text!(
        "{broker} is down and has a replica of {}. Kafka could not finish this change until \
         {broker} returns. {next}",
        named_partitions(partitions)
    )
}

fn excluded_text(excluded: &ExcludedBrokers) -> Text {
    let drained = excluded.drained.iter().map(|broker| {
        let command = actions::change(&ChangeRequest::Return { broker: *broker });
        text!(
            " {broker} gets no replicas, because it is drained. To use it again: {}.",
            command
        )
    });
    let in_maintenance = excluded.maintenance.iter().map(|broker| {
        text!(
            " {broker} gets no replicas during its maintenance. To end that: {}.",
            actions::end_maintenance(*broker)
        )
    });

    drained.chain(in_maintenance).take(NAMES_MAX).collect()
}

#[expect(clippy::too_many_lines, reason = "one sentence for each refusal")]
fn reason(refusal: &ChangeRefusal) -> Text {
    match refusal {
        ChangeRefusal::UnknownTopic { topic, similar } => {
            text!(
                "There is no topic {}.{}",
                topic.text(),
                similar_text(similar)
            )
        }
        ChangeRefusal::UnknownPartition { topic, number } => {
            text!("{} has no partition {number}.", topic.text())
        }
        ChangeRefusal::UnknownBroker { broker, known } => {
            let more = known.len().saturating_sub(NAMES_MAX);
            let more = if more == 0 {
                String::new()
            } else {
                format!(" and {more} more")
            };
            text!(
                "There is no broker {broker}. Brokers: {}{more}.",
                join_commas(known.iter().take(NAMES_MAX))
            )
        }
        ChangeRefusal::UnknownSetting { name, similar } => {
            text!(
                "Tanist cannot change the setting {}.{}",
                escape(name),
                similar_text(similar)
            )
        }
        ChangeRefusal::InvalidValue {
            name,
            value,
            allowed,
        } => {
            text!(
                "{} is no valid value for {}. Allowed: {allowed}.",
                escape(value),
                escape(name)
            )
        }
        ChangeRefusal::OnlyForAllBrokers { name, .. } => {
            text!("{name} must be the same on all brokers.")
        }
        ChangeRefusal::UnknownChange { change } => {
            text!(
                "There is no change {change} that was carried out: see `{}`.",
                actions::list_changes()
            )
        }
        ChangeRefusal::TopicNameCollides { topic, existing } => text!(
            "Kafka refuses the name {} beside {}, because its metrics write \".\" as \"_\": \
             choose another name.",
            topic.text(),
            escape(existing)
        ),
        ChangeRefusal::TopicExists { topic } => text!("The topic {} exists already.", topic.text()),
        ChangeRefusal::NothingToChange => {
            "Nothing would change: everything is already as requested.".into()
        }
        ChangeRefusal::FewerPartitions { current } => text!(
            "The topic has {}, and Kafka cannot remove any. Create a new topic instead, and let \
             the clients move to it.",
            count_text(*current, "partition")
        ),
        ChangeRefusal::PlanTooLarge { partitions, limit } => text!(
            "This would move {partitions} partitions, and one change can move {limit}. Move them \
             in parts with `tanist change reassign`."
        ),
        ChangeRefusal::TooManyPartitions { limit, .. } => {
            text!("One change can create 1 to {limit} partitions.")
        }
        ChangeRefusal::FixedPartitions { topic } => text!(
            "The number of partitions of {} must not change. Otherwise, Kafka no longer finds \
             what it has stored there, such as the offsets of consumer groups.",
            topic.text()
        ),
        ChangeRefusal::TooFewBrokers {
            topic,
            needed,
            available,
            ..
        } => text!(
            "{} needs {} for {}, but only {available} can take replicas. Add brokers first.",
            escape(topic),
            count_text(*needed, "broker"),
            count_text(*needed, "replica")
        ),
        ChangeRefusal::FactorTooLow { lowest, .. } => text!(
            "Each partition must keep at least {}, because min.insync.replicas is {lowest}. To \
             have fewer, lower min.insync.replicas first.",
            count_text(*lowest, "replica")
        ),
        ChangeRefusal::DiskWouldFill { broker, percent } => text!(
            "The disk of {broker} would be {percent} % full, and the limit is 85 %. Shorten the \
             retention of large topics, or add brokers or disks."
        ),
        ChangeRefusal::TooLittleDisk { partitions, .. } => text!(
            "{} would fill a disk above 85 % on every broker where it would be as safe as now. \
             Shorten the retention of large topics, or add brokers or disks.",
            named_partitions(partitions)
        ),
        ChangeRefusal::FewerRacks { partitions, .. } => text!(
            "{} would have replicas in fewer racks than now, and so be less safe. Add a broker \
             in another rack.",
            named_partitions(partitions)
        ),
        ChangeRefusal::InvalidReplicas { topic, number } => {
            text!(
                "The replicas of {}-{number} are not valid: list at least one broker, and each \
                 only once.",
                topic.text()
            )
        }
        ChangeRefusal::InternalTopic { topic, .. } => {
            text!(
                "{} belongs to Kafka, which keeps its own state in it.",
                topic.text()
            )
        }
        ChangeRefusal::OwnedByTool { topic, tool, .. } => {
            let tool = match tool {
                TopicOwner::Strimzi => "Strimzi",
                TopicOwner::Terraform => "Terraform",
            };
            let topic = topic.text();
            text!(
                "{tool} manages {topic} (setting change.owners) and would undo the change. \
                 Change it there:"
            )
        }
        ChangeRefusal::NotDrained { broker } => text!(
            "Tanist has not drained {broker}, so it does not know which replicas to move back. \
             To use the broker again: {}",
            actions::balance(BalanceGoal::Replicas)
        ),
        ChangeRefusal::NotDemoted { broker } => {
            text!(
                "{broker} has no manual failover to end. To spread the leaders evenly: {}",
                actions::balance_leaders()
            )
        }
        ChangeRefusal::DemotionIsOpen { change } => text!(
            "The failover {change} has not ended. Wait for it, or end it: {}",
            actions::reject_change(*change)
        ),
        ChangeRefusal::InMaintenance { broker } => text!(
            "{broker} is in maintenance, so it gets no leadership. To end that: {}",
            actions::end_maintenance(*broker)
        ),
        ChangeRefusal::CannotUndo { change } => text!(
            "{change} cannot be undone: it has created or recovered partitions. Kafka can neither \
             remove partitions nor restore lost records, and Tanist deletes no topics."
        ),
        ChangeRefusal::NothingToRecover => text!(
            "There is nothing to recover: Kafka lists a leader for each of these partitions. To \
             see whether others have none: {}",
            actions::partitions(Some(PartitionProblem::Offline))
        ),
        ChangeRefusal::CannotRecover(unrecovered) => {
            Text::join(unrecovered_lines(unrecovered), " ")
        }
        ChangeRefusal::SurvivingReplicasChanged => text!(
            "The surviving replicas have changed since the plan was made, for example because a \
             broker has returned or failed. Some partitions may have a leader by now: `{}` lists \
             the others.",
            actions::partitions(Some(PartitionProblem::Offline))
        ),
        ChangeRefusal::OtherReplicaElected {
            partitions,
            leaders,
        } => other_replica_elected(partitions, leaders),
        ChangeRefusal::OnlyForAdmins => {
            text!(
                "Only an admin can do this: {}, or {}",
                actions::command("tanist change setting NAME=VALUE"),
                actions::command("tanist people role NAME ROLE")
            )
        }
        ChangeRefusal::NoLeaderToFetchFrom {
            broker,
            partitions,
            awaited,
        } => text!(
            "The replicas of {broker} cannot move to other brokers, because there is no leader to \
             fetch {} from. {}",
            named_partitions(partitions),
            crate::render::sentences::start_or_recover(awaited, &BTreeSet::new())
        ),
        ChangeRefusal::HiddenPartitions(hidden) => text!(
            "The broker is not empty, so do not switch it off. {}. {}",
            cannot_see(hidden),
            grant_describe()
        ),
        ChangeRefusal::Unhealthy { partitions } => text!(
            "{} cannot change now, because replicas are missing or Kafka is moving them. Try \
             again when they are healthy: see `{}`.",
            named_partitions(partitions),
            actions::risks()
        ),
        ChangeRefusal::ReplicaDown {
            broker,
            partitions,
            nearest,
        } => replica_down_text(*broker, partitions, nearest.as_deref()),
        ChangeRefusal::ChangedSince(since) => {
            text!(
                "There is nothing to undo, because somebody has changed this since: {}.",
                changed_since(since)
            )
        }
        ChangeRefusal::NotEnded { change } => {
            text!(
                "{change} has not ended yet. Wait for it, or end it: {}",
                actions::reject_change(*change)
            )
        }
        ChangeRefusal::SingleNode => crate::render::sentences::SINGLE_NODE.into(),
        ChangeRefusal::ChangeIsRunning { change } => text!(
            "{change} is not complete, and Tanist could not end it in mode observe. Pause or \
             reject it first: {}",
            actions::pause_change(*change)
        ),
        ChangeRefusal::TrioRecovered => {
            "Tanist was recovered, which cancels requests that wait for approval.".into()
        }
        ChangeRefusal::AllNodesDown => {
            "All Tanist nodes were down, which cancels requests that wait for approval.".into()
        }
        ChangeRefusal::ClusterChanged => {
            "The cluster has changed meanwhile. Request the change again.".into()
        }
        ChangeRefusal::Unfinished(remainder) => remainder_text(remainder),
        ChangeRefusal::BrokerDown { broker } => {
            text!("{broker} has been down for too long to get replicas. Request the change again.")
        }
        ChangeRefusal::LeadersCannotMove { cordoned } => text!(
            "Kafka moves no leader on request while a replica is on the cordoned {cordoned}. It \
             would choose the new leaders itself, and could delete acks=1 records. Remove the \
             setting cordoned.log.dirs of {cordoned} until the change is done."
        ),
        ChangeRefusal::TooManyOpenChanges => text!(
            "Too many changes are open. End some: {}",
            actions::list_changes()
        ),
        ChangeRefusal::TooManySuggestions => {
            "Assistants have suggested 20 changes within an hour. Wait, or ask a person to \
             request this one."
                .into()
        }
        ChangeRefusal::ClusterUnknown => text!(
            "Tanist does not know the cluster yet: see `{}`.",
            actions::status()
        ),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::{ChangeId, IncidentId};
    use tanist_model::basics::input::TopicName;
    use tanist_model::change::plan::ChangedSince;

    fn topic() -> TopicName {
        "orders".parse().unwrap()
    }

    fn ids(brokers: &[i32]) -> Vec<BrokerId> {
        brokers.iter().copied().map(BrokerId).collect()
    }

    #[test]
    fn refusals_name_the_reason_and_the_nearest_request() {
        let replicas = |count| {
            Box::new(ChangeRequest::Replicas {
                topic: topic(),
                count,
                internal: true,
            })
        };
        let change = ChangeId(IncidentId(31));
        let changed_since = ChangedSince {
            settings: vec!["retention.ms of orders".to_owned()],
            ..ChangedSince::default()
        };

        let refusals = [
            ChangeRefusal::UnknownTopic {
                topic: topic(),
                similar: vec!["orders-v2".to_owned()],
            },
            ChangeRefusal::UnknownBroker {
                broker: BrokerId(7),
                known: ids(&[1, 2, 3]),
            },
            ChangeRefusal::UnknownSetting {
                name: "retention".to_owned(),
                similar: vec!["retention.ms".to_owned()],
            },
            ChangeRefusal::InvalidValue {
                name: "retention.ms".to_owned(),
                value: "soon".to_owned(),
                allowed: "a time such as 7d".to_owned(),
            },
            ChangeRefusal::NothingToChange,
            ChangeRefusal::FewerPartitions { current: 12 },
            ChangeRefusal::TooFewBrokers {
                topic: "orders".to_owned(),
                needed: 5,
                available: 3,
                excluded: ExcludedBrokers {
                    drained: [BrokerId(4)].into(),
                    maintenance: [BrokerId(5)].into(),
                },
                nearest: Some(replicas(3)),
            },
            ChangeRefusal::FactorTooLow {
                lowest: 2,
                nearest: Some(replicas(2)),
            },
            ChangeRefusal::DiskWouldFill {
                broker: BrokerId(3),
                percent: 91,
            },
            ChangeRefusal::OwnedByTool {
                topic: topic(),
                tool: TopicOwner::Strimzi,
                patch: "spec:\n".to_owned(),
            },
            ChangeRefusal::NotDrained {
                broker: BrokerId(3),
            },
            ChangeRefusal::CannotUndo { change },
            ChangeRefusal::NotEnded { change },
            ChangeRefusal::ChangedSince(changed_since),
            ChangeRefusal::ReplicaDown {
                broker: BrokerId(2),
                partitions: [("orders".to_owned(), [0].into())].into(),
                nearest: Some(Box::new(ChangeRequest::Drain {
                    broker: BrokerId(2),
                })),
            },
            ChangeRefusal::Unhealthy {
                partitions: [(
                    "orders".to_owned(),
                    (0..12).map(|number| 2 * number).collect(),
                )]
                .into(),
            },
        ];

        expect![[r#"
            There is no topic orders. Similar names: orders-v2.
            There is no broker b7. Brokers: b1, b2, b3.
            Tanist cannot change the setting retention. Similar names: retention.ms.
            soon is no valid value for retention.ms. Allowed: a time such as 7d.
            Nothing would change: everything is already as requested.
            The topic has 12 partitions, and Kafka cannot remove any. Create a new topic instead, and let the clients move to it.
            orders needs 5 brokers for 5 replicas, but only 3 can take replicas. Add brokers first. b4 gets no replicas, because it is drained. To use it again: tanist change return b4. b5 gets no replicas during its maintenance. To end that: tanist maintenance end --broker b5.
            You can run: tanist change replicas orders 3 --internal
            Each partition must keep at least 2 replicas, because min.insync.replicas is 2. To have fewer, lower min.insync.replicas first.
            You can run: tanist change replicas orders 2 --internal
            The disk of b3 would be 91 % full, and the limit is 85 %. Shorten the retention of large topics, or add brokers or disks.
            Strimzi manages orders (setting change.owners) and would undo the change. Change it there:

            spec:

            Tanist has not drained b3, so it does not know which replicas to move back. To use the broker again: tanist change balance --replicas
            chg-31 cannot be undone: it has created or recovered partitions. Kafka can neither remove partitions nor restore lost records, and Tanist deletes no topics.
            chg-31 has not ended yet. Wait for it, or end it: tanist reject chg-31 --reason TEXT
            There is nothing to undo, because somebody has changed this since: retention.ms of orders.
            b2 is down and has a replica of orders-0. Kafka could not finish this change until b2 returns. Bring b2 back, or replace its replicas first.
            You can run: tanist change drain b2
            orders-0, orders-2, orders-4, orders-6, orders-8, orders-10, orders-12, orders-14 and 4 more cannot change now, because replicas are missing or Kafka is moving them. Try again when they are healthy: see `tanist risks`."#]].assert_eq(&Text::join(refusals.iter().map(refusal_text), "\n").plain());
    }
}
