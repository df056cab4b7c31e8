//! Checks which permissions Kafka grants to this node, so that a missing one shows in
//! `tanist status` before it is needed. The check changes nothing in Kafka.

use std::time::Duration;

use tokio::sync::watch;

use crate::node::kafka_access::KafkaAccess;
use tanist_failover::policy::Mode;
use tanist_kafka_client::wire::{AccessMode, Allowed, Connection, Operation, WireError};

/// Permissions rarely change. After a change, `tanist status` is up to date within a minute.
const PERMISSION_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The interval between checks until Kafka has responded for the first time.
const PERMISSION_RETRY_INTERVAL: Duration = Duration::from_secs(5);

const PERMISSION_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// What the last check has found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PermissionProblem {
    /// Full sentences for `tanist status`
    pub(crate) text: Option<String>,
    pub(crate) lacks_permissions: bool,
}

/// Asks one broker after the other whether it would accept this node's changes, until one responds.
async fn query(kafka: &KafkaAccess) -> PermissionReply {
    let mut last_error = "the settings name none".to_owned();
    let mut authentication_failed = false;
    for endpoint in &kafka.brokers {
        let response = async {
            let connection = Connection::open(endpoint, &kafka.connect).await?;
            connection.allowed(PERMISSION_QUERY_TIMEOUT).await
        };
        match response.await {
            Ok(allowed) => return PermissionReply::Known(allowed.body),
            Err(WireError::AuthenticationFailed { .. }) => authentication_failed = true,
            Err(error) => last_error = error.to_string(),
        }
    }

    if authentication_failed {
        PermissionReply::AuthenticationFailed
    } else {
        PermissionReply::NoResponse(last_error)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PermissionReply {
    Known(Allowed),
    AuthenticationFailed,
    /// No response. Contains the last error.
    NoResponse(String),
}

impl PermissionReply {
    /// Returns the problem as full sentences for `tanist status`.
    fn problem(&self, mode: Mode) -> Option<String> {
        let text = match self {
            Self::Known(allowed) if !allowed.may(Operation::Describe) => {
                "Cannot check this node's permissions in Kafka: grant its user DESCRIBE on the \
                 cluster (`tanist doctor --acls --config FILE` prints the command)."
            }
            // The node needs no permissions yet, but an operator should grant them before changing
            // the mode.
            _ if self.lacks_permissions() && mode == Mode::Observe => {
                "Before you change act.mode from \"observe\", grant this node's user ALTER on \
                 the cluster. Otherwise Kafka refuses elections and changes of replicas."
            }
            _ if self.lacks_permissions() => {
                "Kafka would refuse elections and changes of replicas from this node, because \
                 its user lacks ALTER on the cluster. Grant it (`tanist doctor --acls --config \
                 FILE` prints the command), or run `tanist change setting act.mode=observe`."
            }
            // In mode `observe`, the probe already reports that Kafka does not respond, and this
            // node sends no changes.
            Self::NoResponse(error) if mode != Mode::Observe => &format!(
                "This node's permissions in Kafka are not known yet: no broker of \
                 kafka.bootstrap.servers responds ({error})."
            ),
            // `tanist status` already names the problem with authentication.
            _ => return None,
        };

        Some(text.to_owned())
    }

    /// Returns whether Kafka would refuse changes from this node.
    fn lacks_permissions(&self) -> bool {
        match self {
            // Without DESCRIBE, the other permissions are unknown.
            Self::Known(allowed) => {
                allowed.may(Operation::Describe) && !allowed.may(Operation::Alter)
            }
            Self::AuthenticationFailed | Self::NoResponse(_) => false,
        }
    }
}

/// Checks the permissions again and again, and publishes the current problem. `needed` is the
/// widest access mode that this node can ever use.
pub(crate) async fn check_permissions(
    mut kafka: KafkaAccess,
    mut mode: watch::Receiver<Mode>,
    needed: AccessMode,
    sender: watch::Sender<PermissionProblem>,
) {
    kafka.connect.connect_within = PERMISSION_QUERY_TIMEOUT;
    let mut known = false;
    loop {
        let current_mode = *mode.borrow_and_update();
        let reply = query(&kafka).await;
        let responded = !matches!(
            reply,
            PermissionReply::NoResponse(_) | PermissionReply::AuthenticationFailed
        );

        // If Kafka does not respond this time, keep the result of the last check. The probe already
        // reports that Kafka is unreachable.
        if responded || !known {
            let problem = match needed {
                // A node that only reads needs no permission to change Kafka. The probes report
                // missing permissions to read.
                AccessMode::ReadOnly => PermissionProblem::default(),
                AccessMode::ReadWrite => PermissionProblem {
                    text: reply.problem(current_mode),
                    lacks_permissions: reply.lacks_permissions(),
                },
            };
            if *sender.borrow() != problem {
                problem
                    .text
                    .iter()
                    .for_each(|text| tracing::warn!("{text}"));
                sender.send_replace(problem);
            }
        }

        known |= responded;
        let pause = if known {
            PERMISSION_CHECK_INTERVAL
        } else {
            PERMISSION_RETRY_INTERVAL
        };

        // The node is stopping if the channel has closed.
        if let Ok(Err(_closed)) = tokio::time::timeout(pause, mode.changed()).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(mode: Mode, reply: &PermissionReply) -> String {
        reply.problem(mode).unwrap_or_default()
    }

    fn known(allowed: &[Operation]) -> PermissionReply {
        PermissionReply::Known(Allowed::of(allowed))
    }

    #[test]
    fn alter_and_describe_are_enough() {
        let both = known(&[Operation::Describe, Operation::Alter]);
        assert_eq!(
            (problem(Mode::Auto, &both), both.lacks_permissions()),
            (String::new(), false)
        );
        let without_alter = known(&[Operation::Describe]);
        assert!(without_alter.lacks_permissions());
        for (mode, words) in [
            (Mode::Auto, "setting act.mode=observe"),
            (Mode::Observe, "Before you change act.mode"),
        ] {
            let problem = problem(mode, &without_alter);
            assert!(
                problem.contains(words) && problem.contains("ALTER on the cluster"),
                "{problem}"
            );
        }
    }

    #[test]
    fn tanist_reports_if_it_cannot_read_its_permissions() {
        let no_response = || PermissionReply::NoResponse("refused".to_owned());
        for (reply, part, lacks_permissions) in [
            (known(&[]), "DESCRIBE", false),
            (no_response(), "not known yet", false),
        ] {
            let problem = problem(Mode::Auto, &reply);
            assert!(
                problem.contains(part) && reply.lacks_permissions() == lacks_permissions,
                "{problem}"
            );
        }
        assert_eq!(problem(Mode::Observe, &no_response()), "");
    }
}
