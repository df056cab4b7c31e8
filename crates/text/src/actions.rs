//! The actions that Tanist's messages offer to the reader. Each has a command for the terminal, and
//! the equivalent request for a button on the web page.
//!
//! A test in `src/command_language/arguments.rs` reads each command with the parser of the command
//! line, and compares the two.

use std::collections::BTreeSet;

use crate::Text;
use crate::render::formatting::{escape, shell_word};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId};
use tanist_model::basics::input::Reason;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::recovery::RecoveryScope;
use tanist_model::change::request::{BalanceGoal, ChangeCommand, ChangeRequest, PartitionCount};
use tanist_model::change::restart::Interruption;
use tanist_model::failover::outlook::BrokerFailure;
use tanist_model::failover::plan::PlanDigest;
use tanist_model::kafka::throttle::THROTTLED_REPLICAS;
use tanist_model::operator::action::Action;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::{
    GroupQuery, PartitionFilter, PartitionPage, PartitionProblem, PartitionQuery, RestartCheck,
};
use tanist_model::operator::question::{Detail, WhyQuestion};
use tanist_model::operator::request::RequestBody;

/// How many partitions a list shows by default.
pub const LISTED_PARTITIONS: u32 = 20;

/// How the commands for Kafka's own tools name the cluster, until [`for_cluster`] has completed them.
const ANY_CLUSTER: &str = "--bootstrap-server KAFKA:9092";

/// Returns whether a text has a command that [`for_cluster`] must complete.
pub fn lacks_cluster(text: &str) -> bool {
    text.contains(ANY_CLUSTER)
}

/// Puts a node's `bootstrap.servers` into the commands for Kafka's own tools, so that they run when
/// pasted. A simulated node has none.
pub fn for_cluster(text: &str, servers: &[String]) -> String {
    if servers.is_empty() {
        return text.to_owned();
    }

    let option = format!("--bootstrap-server {}", shell_word(&servers.join(",")));
    text.replace(ANY_CLUSTER, &option)
}

/// Offers a command without a request that a button could send. This is for commands of other
/// programs, and for those that the reader must complete.
pub fn command(command: impl Into<String>) -> Text {
    Text::action(Action {
        command: command.into(),
        request: None,
    })
}

/// Offers Kafka's own command for changing the target brokers of a running reassignment.
pub fn reassign_by_hand() -> Text {
    command(
        "kafka-reassign-partitions.sh --bootstrap-server KAFKA:9092 --execute --additional \
         --reassignment-json-file FILE",
    )
}

/// Offers Kafka's own command for removing a stopped broker from the cluster.
pub fn unregister(broker: BrokerId) -> Text {
    command(format!(
        "kafka-cluster.sh unregister --bootstrap-server KAFKA:9092 --id {}",
        broker.0
    ))
}

/// Offers Kafka's own command for removing the replication throttle of these topics. The command
/// deletes one setting at a time, because some releases refuse a whole request if the topic lacks
/// one of its settings.
pub fn lift_throttle(topics: &[&str]) -> Text {
    let lift = |topic: &str| {
        format!(
            "for s in {}; do kafka-configs.sh --bootstrap-server KAFKA:9092 --alter \
             --entity-type topics --entity-name {topic} --delete-config $s; done",
            THROTTLED_REPLICAS.join(" ")
        )
    };

    let names: Vec<String> = topics.iter().map(|name| shell_word(name)).collect();
    command(match names.as_slice() {
        [topic] => lift(topic),
        _ => format!("for t in {}; do {}; done", names.join(" "), lift("$t")),
    })
}

fn tanist(words: &str, request: impl Into<Option<RequestBody>>) -> Text {
    Text::action(Action {
        command: format!("tanist {words}"),
        request: request.into(),
    })
}

/// Offers `tanist status`.
pub fn status() -> Text {
    tanist("status", RequestBody::Status)
}

/// Offers `tanist risks`.
pub fn risks() -> Text {
    tanist("risks", RequestBody::Risks)
}

/// Offers `tanist whatif`, with `--all` if the question names nothing that fails.
pub fn what_if(question: WhatIf) -> Text {
    let mut words = vec!["whatif".to_owned()];
    words.extend(
        question
            .failed
            .iter()
            .map(|target| shell_word(&target.to_string())),
    );
    words.extend(question.failed.is_empty().then(|| "--all".to_owned()));
    words.extend(
        (question.fault != BrokerFailure::Crash)
            .then(|| format!("--fault {}", question.fault.word())),
    );

    words.extend(question.details.then(|| "--details".to_owned()));
    words.extend(question.review.then(|| "--review".to_owned()));
    tanist(&words.join(" "), RequestBody::WhatIf(question))
}

/// Offers `tanist advise`.
pub fn advise() -> Text {
    tanist("advise", RequestBody::Change(ChangeCommand::Advise))
}

/// Offers to list the partitions with this problem, or without a filter for `None`.
pub fn partitions(problem: Option<PartitionProblem>) -> Text {
    let option = match problem {
        None => "",
        Some(PartitionProblem::Offline) => " --offline",
        Some(PartitionProblem::UnderMinIsr) => " --under-min-isr",
        Some(PartitionProblem::AtMinIsr) => " --at-min-isr",
        Some(PartitionProblem::UnderReplicated) => " --under-replicated",
        Some(PartitionProblem::Lagging) => " --lagging",
    };
    let filter = PartitionFilter::default();
    let page = PartitionPage::Worst {
        limit: LISTED_PARTITIONS,
    };

    tanist(
        &format!("partitions{option}"),
        RequestBody::Partitions(PartitionQuery {
            topic: None,
            problem,
            filter,
            page,
        }),
    )
}

/// Offers `tanist groups` for one consumer group. If its name would need quoting in a shell, or
/// looks like an option, offers the list of all groups instead.
pub fn group(name: &str) -> Text {
    if shell_word(name) != name || name.starts_with('-') {
        return tanist("groups", RequestBody::Groups(GroupQuery::default()));
    }
    let query = GroupQuery {
        name: Some(name.to_owned()),
        ..GroupQuery::default()
    };
    tanist(&format!("groups {name}"), RequestBody::Groups(query))
}

/// Offers `tanist why` for an incident.
pub fn why(incident: IncidentId) -> Text {
    ask_why(&incident.to_string())
}

/// Offers `tanist why` with `question` as its arguments.
pub fn ask_why(question: &str) -> Text {
    let request = question
        .parse::<WhyQuestion>()
        .ok()
        .map(|question| RequestBody::Why { question });
    tanist(&format!("why {}", escape(question)), request)
}

/// Offers to repeat a `tanist why` with `--details`. `question` is the original question, including
/// the word "why".
pub fn more_details(question: &str) -> Text {
    let asked = question.parse::<WhyQuestion>().ok();
    let request = asked.map(|asked| RequestBody::Why {
        question: WhyQuestion {
            detail: Detail::Full,
            ..asked
        },
    });
    tanist(&format!("{} --details", escape(question)), request)
}

/// Offers `tanist audit list`, without a filter.
pub fn audit_list() -> Text {
    tanist("audit list", RequestBody::AuditList(Box::default()))
}

/// Offers `tanist audit list` for the records of one change.
pub fn records_of(change: ChangeId) -> Text {
    let request = RequestBody::AuditList(Box::new(AuditSearch {
        incident: Some(change.0),
        ..AuditSearch::default()
    }));
    tanist(&format!("audit list --incident {change}"), request)
}

/// Offers `tanist restart-check`, without accepting an interruption.
pub fn restart_check(broker: BrokerId) -> Text {
    let check = RestartCheck {
        broker,
        interruption: Interruption::Forbidden,
    };
    tanist(
        &format!("restart-check {broker}"),
        RequestBody::RestartCheck(check),
    )
}

/// Offers `tanist resume`, which ends a pause of Tanist.
pub fn resume() -> Text {
    tanist("resume", RequestBody::Resume)
}

/// Offers `tanist isolate` for a failed broker.
pub fn isolate(broker: BrokerId) -> Text {
    tanist(
        &format!("isolate {broker}"),
        RequestBody::Isolate { broker },
    )
}

/// Offers `tanist recover` for all partitions without a leader.
pub fn recover_all() -> Text {
    change(&ChangeRequest::Recover {
        scope: RecoveryScope::All,
    })
}

/// Offers `tanist recover` for a broker's partitions without a leader.
pub fn recover_broker(broker: BrokerId) -> Text {
    change(&ChangeRequest::Recover {
        scope: RecoveryScope::Broker(broker),
    })
}

/// Offers `tanist undo`, which restores the replica order from before the incident.
pub fn undo(incident: IncidentId) -> Text {
    tanist(&format!("undo {incident}"), RequestBody::Undo { incident })
}

/// Offers `tanist maintenance end` for one broker.
pub fn end_maintenance(broker: BrokerId) -> Text {
    tanist(
        &format!("maintenance end --broker {broker}"),
        RequestBody::EndMaintenance {
            brokers: [broker].into(),
        },
    )
}

/// Offers `tanist plan list`.
pub fn list_plans() -> Text {
    tanist("plan list", RequestBody::PlanList)
}

/// Offers `tanist plan show` with the plan's short digest.
pub fn show_plan(plan: &PlanDigest) -> Text {
    let digest = plan.short();
    tanist(
        &format!("plan show {digest}"),
        digest
            .parse()
            .ok()
            .map(|digest| RequestBody::PlanShow { digest }),
    )
}

/// Offers `tanist approve` with the plan's short digest.
pub fn approve_plan(plan: &PlanDigest) -> Text {
    let digest = plan.short();
    tanist(
        &format!("approve {digest}"),
        digest.parse().ok().map(|digest| RequestBody::Approve {
            digest,
            reason: None,
        }),
    )
}

/// Offers `tanist reject` for a plan. The reader must fill in the reason.
pub fn reject_plan(plan: &PlanDigest) -> Text {
    let digest = plan.short();
    let reason = Reason::to_fill_in();
    let request = digest
        .parse()
        .ok()
        .map(|digest| RequestBody::Reject { digest, reason });
    tanist(&format!("reject {digest} --reason TEXT"), request)
}

/// Offers `tanist change list`.
pub fn list_changes() -> Text {
    tanist("change list", RequestBody::Change(ChangeCommand::List))
}

/// Offers `tanist change show`.
pub fn show_change(change: ChangeId) -> Text {
    tanist(
        &format!("change show {change}"),
        RequestBody::Change(ChangeCommand::Show { change }),
    )
}

/// Offers `tanist approve` for a change.
pub fn approve_change(change: ChangeId) -> Text {
    tanist(
        &format!("approve {change}"),
        RequestBody::Change(ChangeCommand::Approve {
            change,
            reason: None,
        }),
    )
}

/// Offers `tanist approve` for a change that the guard holds. The reader must fill in the reason.
pub fn override_guard(change: ChangeId) -> Text {
    let request = ChangeCommand::Approve {
        change,
        reason: Some(Reason::to_fill_in()),
    };
    tanist(
        &format!("approve {change} --reason TEXT"),
        RequestBody::Change(request),
    )
}

/// Offers `tanist reject` for a change. The reader must fill in the reason.
pub fn reject_change(change: ChangeId) -> Text {
    let request = ChangeCommand::Reject {
        change,
        reason: Reason::to_fill_in(),
    };
    tanist(
        &format!("reject {change} --reason TEXT"),
        RequestBody::Change(request),
    )
}

/// Offers `tanist change pause`. The reader must fill in the reason.
pub fn pause_change(change: ChangeId) -> Text {
    let request = ChangeCommand::Pause {
        change,
        reason: Reason::to_fill_in(),
    };
    tanist(
        &format!("change pause {change} --reason TEXT"),
        RequestBody::Change(request),
    )
}

/// Offers `tanist change resume`.
pub fn resume_change(change: ChangeId) -> Text {
    tanist(
        &format!("change resume {change}"),
        RequestBody::Change(ChangeCommand::Resume { change }),
    )
}

/// Offers the command that requests a change.
pub fn change(request: &ChangeRequest) -> Text {
    let needs_file = matches!(request, ChangeRequest::Reassign { .. });
    let propose =
        (!needs_file).then(|| RequestBody::Change(ChangeCommand::propose(request.clone())));
    tanist(&request_words(request), propose)
}

/// Offers the dry run of a change, which shows what it would do.
pub fn preview(request: ChangeRequest) -> Text {
    let words = format!("{} --dry-run", request_words(&request));
    tanist(&words, RequestBody::Change(ChangeCommand::preview(request)))
}

/// Offers the command that changes one of Tanist's own settings. With `None` as the value, the
/// value from the settings files applies again.
pub fn set(name: &str, value: Option<&str>) -> Text {
    change(&ChangeRequest::TanistSetting {
        name: name.to_owned(),
        value: value.map(str::to_owned),
        reason: None,
    })
}

/// Offers `tanist change balance`, without a limit on the moved bytes.
pub fn balance(what: BalanceGoal) -> Text {
    change(&ChangeRequest::Balance {
        what,
        bytes_max: None,
    })
}

/// Offers `tanist change balance` without options. It does the same as [`balance`] for leaders,
/// because leaders are the command's default.
pub fn balance_leaders() -> Text {
    let request = ChangeRequest::Balance {
        what: BalanceGoal::Leaders,
        bytes_max: None,
    };
    tanist(
        "change balance",
        RequestBody::Change(ChangeCommand::propose(request)),
    )
}

/// Offers `tanist failback`, which ends a broker's demotion.
pub fn promote(broker: BrokerId) -> Text {
    let request = ChangeRequest::Promote {
        brokers: [broker].into(),
    };
    tanist(
        &format!("failback {broker}"),
        RequestBody::Change(ChangeCommand::propose(request)),
    )
}

/// Returns the words after `tanist`.
fn request_words(request: &ChangeRequest) -> String {
    let words = change_words(request);
    if request.is_recovery() {
        words
    } else {
        format!("change {words}")
    }
}

/// Returns the words after `tanist change`.
#[expect(clippy::too_many_lines, reason = "one command for each request")]
fn change_words(request: &ChangeRequest) -> String {
    match request {
        ChangeRequest::Replicas {
            topic,
            count,
            internal,
        } => {
            format!(
                "replicas {} {count}{}",
                topic.text(),
                internal_flag(*internal)
            )
        }
        ChangeRequest::Partitions {
            topic,
            count: PartitionCount::To(total),
        } => {
            format!("partitions {} --to {total}", topic.text())
        }
        ChangeRequest::Partitions {
            topic,
            count: PartitionCount::By(more),
        } => {
            format!("partitions {} --by {more}", topic.text())
        }
        ChangeRequest::Setting {
            topic,
            name,
            value,
            internal,
        } => {
            let value = value.as_deref().unwrap_or("default");
            format!(
                "config {} {}={}{}",
                topic.text(),
                escape(name),
                escape(value),
                internal_flag(*internal)
            )
        }
        ChangeRequest::BrokerSetting {
            broker,
            name,
            value,
        } => {
            let owner = broker.map_or_else(
                || "--all-brokers".to_owned(),
                |broker| format!("--broker {broker}"),
            );
            format!(
                "config {owner} {}={}",
                escape(name),
                escape(value.as_deref().unwrap_or("default"))
            )
        }
        ChangeRequest::TanistSetting { name, value, .. } => {
            format!(
                "setting {}={}",
                escape(name),
                shell_word(value.as_deref().unwrap_or("default"))
            )
        }
        ChangeRequest::Drain { broker } => format!("drain {broker}"),
        ChangeRequest::Return { broker } => format!("return {broker}"),
        ChangeRequest::Demote {
            brokers,
            end: DemotionEnd::After { lasts },
        } => {
            format!(
                "failover {} --until {}s",
                broker_arguments(brokers),
                lasts.as_secs()
            )
        }
        ChangeRequest::Demote { brokers, .. } => format!("failover {}", broker_arguments(brokers)),
        ChangeRequest::Promote { brokers } => format!("failback {}", broker_arguments(brokers)),
        ChangeRequest::Balance { what, bytes_max } => {
            let what = match what {
                BalanceGoal::Leaders => "--leaders",
                BalanceGoal::Replicas => "--replicas",
            };
            let limit = bytes_max
                .map(|bytes| format!(" --max-bytes {bytes}"))
                .unwrap_or_default();
            format!("balance {what}{limit}")
        }
        ChangeRequest::Create {
            topic,
            partitions,
            profile,
        } => {
            format!(
                "create {} --partitions {partitions} --profile {profile}",
                topic.text()
            )
        }
        ChangeRequest::Reassign { .. } => "reassign FILE".to_owned(),
        ChangeRequest::Undo { change } => format!("undo {change}"),
        ChangeRequest::Recover { scope } => match scope {
            RecoveryScope::All => "recover --all".to_owned(),
            RecoveryScope::Broker(broker) => format!("recover --broker {broker}"),
            RecoveryScope::Topic(topic) => format!("recover --topic {topic}"),
            RecoveryScope::Partition { topic, number } => {
                format!("recover --topic {topic} --partition {number}")
            }
        },
    }
}

fn internal_flag(internal: bool) -> &'static str {
    if internal { " --internal" } else { "" }
}

fn broker_arguments(brokers: &BTreeSet<BrokerId>) -> String {
    let ids: Vec<String> = brokers.iter().map(ToString::to_string).collect();
    ids.join(" ")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::canonical_json::to_canonical_bytes;
    use tanist_model::basics::ids::Digest;

    /// If this fails, audit logs with these actions can no longer be read. Do not bless it.
    #[test]
    fn actions_of_alerts_keep_their_bytes() {
        let incident = IncidentId(17);
        let topic = "orders".parse().unwrap();
        let changes = [
            ChangeRequest::Replicas {
                topic,
                count: 3,
                internal: false,
            },
            ChangeRequest::Return {
                broker: BrokerId(2),
            },
            ChangeRequest::Undo {
                change: ChangeId(incident),
            },
            ChangeRequest::Drain {
                broker: BrokerId(2),
            },
            ChangeRequest::Recover {
                scope: RecoveryScope::All,
            },
            ChangeRequest::Recover {
                scope: RecoveryScope::Broker(BrokerId(2)),
            },
        ];

        let mut all = Text::from_iter([
            why(incident),
            undo(incident),
            show_plan(&Digest([10; 32])),
            status(),
            resume(),
        ]);
        all.extend([
            partitions(None),
            group("billing"),
            show_change(ChangeId(incident)),
        ]);

        all.extend(changes.iter().map(change));
        let bytes = all
            .actions()
            .map(|action| String::from_utf8(to_canonical_bytes(&action.request).unwrap()).unwrap());
        expect![[r#"
            {"why":{"question":"why inc-17"}}
            {"undo":{"incident":17}}
            {"plan_show":{"digest":"0a0a0a0a0a0a"}}
            "status"
            "resume"
            {"partitions":{"page":{"worst":{"limit":20}},"problem":null,"topic":null}}
            {"groups":{"name":"billing","topics":[]}}
            {"change":{"show":{"change":17}}}
            {"change":{"propose":{"request":{"replicas":{"count":3,"internal":false,"topic":"orders"}}}}}
            {"change":{"propose":{"request":{"return":{"broker":2}}}}}
            {"change":{"propose":{"request":{"undo":{"change":17}}}}}
            {"change":{"propose":{"request":{"drain":{"broker":2}}}}}
            {"change":{"propose":{"request":{"recover":{"scope":"all"}}}}}
            {"change":{"propose":{"request":{"recover":{"scope":{"broker":2}}}}}}"#]]
        .assert_eq(&bytes.collect::<Vec<_>>().join("\n"));
    }
}
