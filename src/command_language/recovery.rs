//! The arguments of `tanist recover`. None of them approves the plan: a person must see it first.

use clap::Args;

use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::TopicName;
use tanist_model::change::recovery::RecoveryScope;
use tanist_model::change::request::ChangeRequest;

#[derive(Debug, Args)]
pub(super) struct RecoverArguments {
    #[command(flatten)]
    scope: ScopeArguments,
    /// Recover only this partition of the topic
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["all", "broker"])]
    partition: Option<i32>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct ScopeArguments {
    /// Recover all partitions without a leader
    #[arg(long)]
    all: bool,
    /// Recover those with a replica on this broker, for example b1
    #[arg(long)]
    broker: Option<BrokerId>,
    /// Recover those of this topic
    #[arg(long)]
    topic: Option<TopicName>,
}

impl From<RecoverArguments> for ChangeRequest {
    fn from(RecoverArguments { scope, partition }: RecoverArguments) -> Self {
        let scope = match (scope.broker, scope.topic, partition) {
            (Some(broker), _, _) => RecoveryScope::Broker(broker),
            (None, Some(topic), Some(number)) => RecoveryScope::Partition { topic, number },
            (None, Some(topic), None) => RecoveryScope::Topic(topic),
            (None, None, _) => RecoveryScope::All,
        };
        Self::Recover { scope }
    }
}

#[cfg(test)]
mod tests {
    use crate::command_language::arguments::read_request;
    use crate::command_language::change::parse_request;
    use tanist_model::change::request::ChangeCommand;
    use tanist_model::operator::request::RequestBody;

    #[test]
    fn each_scope_is_requested_previewed_and_printed() {
        for scope in [
            "--all",
            "--broker b1",
            "--topic orders",
            "--topic orders --partition 7",
        ] {
            let line = format!("tanist recover {scope}");
            let request = parse_request(&line).unwrap();
            assert_eq!(tanist_text::actions::change(&request).plain(), line);

            assert_eq!(
                read_request(&line).unwrap(),
                RequestBody::Change(ChangeCommand::propose(request.clone()))
            );
            assert_eq!(
                read_request(&format!("{line} --dry-run")).unwrap(),
                RequestBody::Change(ChangeCommand::preview(request))
            );
        }
    }

    #[test]
    fn unclear_scope_and_reassignment_file_are_refused() {
        for words in [
            "",
            "--partition 7",
            "--all --partition 7",
            "--broker b1 --partition 7",
            "--broker b1 --topic orders",
            "--all --dry-run=reassignment",
        ] {
            assert!(
                read_request(&format!("tanist recover {words}")).is_err(),
                "{words}"
            );
        }
    }
}
