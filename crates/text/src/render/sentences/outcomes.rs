//! Sentences about how a step, a plan or an incident has ended.

use kafka_protocol::ResponseError;

use tanist_model::audit::record::{Resolution, Withdrawal};
use tanist_model::failover::outcome::{NotSentReason, OutcomeStatus, StepRefusal, StepStatus};

use crate::render::formatting::TopicNames;

pub(in crate::render) fn step_status(status: &StepStatus, names: &TopicNames) -> String {
    match status {
        StepStatus::Done { applied, refused } => {
            let mut text = if applied.is_empty() {
                "done".to_owned()
            } else {
                format!("done for {}", names.partitions(applied))
            };
            for (why, set) in refused {
                let reason = refusal(*why);
                text.push_str(&if set.is_empty() {
                    // There are no partitions to name if the step changes settings, which belong to
                    // topics or brokers.
                    format!("; refused in part: {reason}")
                } else {
                    format!("; not done for {}: {reason}", names.partitions(set))
                });
            }

            text
        }
        StepStatus::NotSent(why) => format!("not sent: {}", not_sent(*why)),
        StepStatus::Refused(why) => format!("refused: {}", refusal(*why)),
        StepStatus::NoResponse => "sent, but no response came".to_owned(),
        StepStatus::NotConfirmed => {
            "sent, and Kafka responded, but its metadata does not show the change".to_owned()
        }
        StepStatus::DryRun => "not sent because the mode is observe".to_owned(),
    }
}

/// Says why a step has failed, as a clause: "the cluster had changed".
pub fn refusal(why: StepRefusal) -> String {
    match why {
        StepRefusal::Stale => "the cluster had changed".to_owned(),
        StepRefusal::BrokerRestarted => "the broker had restarted".to_owned(),
        StepRefusal::PreferredNotAvailable => "the preferred leader was not available".to_owned(),
        StepRefusal::NotConfirmed => "Kafka's metadata does not show the change".to_owned(),
        StepRefusal::ReplicaLost => "the replica on the failed broker is lost".to_owned(),
        StepRefusal::NotReplicated => "the followers do not fetch from the new leader".to_owned(),
        StepRefusal::Denied | StepRefusal::ChangeDenied => {
            "Kafka denied access: run `tanist doctor --acls --config FILE` to see how to give \
             this node's user the missing permissions"
                .to_owned()
        }
        StepRefusal::TopicExists => "a topic with this name exists".to_owned(),
        StepRefusal::PolicyViolation => "a policy of the Kafka cluster forbids it".to_owned(),
        StepRefusal::InvalidReplicas => {
            "Kafka cannot assign these replicas, for example because a broker is cordoned or not \
             registered"
                .to_owned()
        }
        StepRefusal::CommandFailed => "isolate.command has failed".to_owned(),
        StepRefusal::InvalidSetting => "Kafka does not accept a setting".to_owned(),
        StepRefusal::KafkaError(code) => {
            let name = ResponseError::try_from_code(code)
                .map(|error| format!(" ({error})"))
                .unwrap_or_default();
            format!("Kafka responded with error {code}{name}")
        }
    }
}

/// Says why a step was not sent, as a clause: "the plan had expired".
pub fn not_sent(why: NotSentReason) -> &'static str {
    match why {
        NotSentReason::Unreachable => "Tanist could not reach a Kafka controller",
        NotSentReason::Expired => "the plan had expired",
        NotSentReason::SlowCommit => "the Tanist nodes had stored the plan too slowly",
        NotSentReason::TermChanged => "another Tanist node had become the trio leader",
        NotSentReason::PreconditionFailed => "the cluster had changed",
        NotSentReason::MissingRecords => "the election could have deleted too many records",
        NotSentReason::Paused => "Tanist had been paused",
        NotSentReason::EarlierStepFailed => "an earlier step had failed",
        NotSentReason::BrokerMayBeAlive => {
            "Tanist could not check whether the broker responds again: see the log of the trio \
             leader"
        }
    }
}

/// Says how a plan has ended: "done and verified".
pub fn outcome(status: OutcomeStatus) -> &'static str {
    match status {
        OutcomeStatus::Done => "done and verified",
        OutcomeStatus::Partial => "only partly done",
        OutcomeStatus::NotDone => "failed without changing anything",
        OutcomeStatus::Unknown => "unknown result",
    }
}

/// Says why a plan was withdrawn, as a clause in which "it" is the plan.
pub fn withdrawal(why: &Withdrawal) -> String {
    match why {
        Withdrawal::Expired => "it expired before enough people approved it".to_owned(),
        Withdrawal::Superseded { by: Some(by) } => format!("plan {} replaces it", by.short()),
        Withdrawal::Superseded { by: None } => {
            "it no longer fits the state of the cluster".to_owned()
        }
        Withdrawal::IncidentClosed => "the incident was closed".to_owned(),
        Withdrawal::TrioRecovered => "Tanist was recovered, which cancels approvals".to_owned(),
        Withdrawal::AllNodesDown => {
            "all Tanist nodes were down, which cancels approvals".to_owned()
        }
    }
}

/// Says why an incident was closed, as a clause: "the broker is healthy again".
pub fn resolution(how: Resolution) -> &'static str {
    match how {
        Resolution::Recovered => "the broker is healthy again",
        Resolution::FailedBack => "the broker is healthy and leads its partitions again",
        Resolution::Undone => "an operator undid the change",
        Resolution::BrokerRemoved => "the broker was removed from the cluster",
    }
}
