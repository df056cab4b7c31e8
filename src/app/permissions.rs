//! Checks which permissions Kafka grants to this node, so that a missing one shows in `tanist status` before it is
//! needed. The check changes nothing in Kafka.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::kafka_access::KafkaAccess;
use crate::adapters::kafka::wire::{Allowed, Connection, Endpoint, Endpoints, Operation, Options, WireError};
use crate::config::Settings;
use tanist_core::decide::policy::Mode;

/// Permissions rarely change. After a change, `tanist status` is up to date within a minute.
const PERMISSION_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Used until Kafka has answered for the first time.
const PERMISSION_RETRY_INTERVAL: Duration = Duration::from_secs(5);

const PERMISSION_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// What the last check has found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct PermissionProblem {
    /// Full sentences for `tanist status`
    pub(super) text: Option<String>,
    pub(super) lacks_rights: bool,
}

/// Asks the brokers whether they would accept this node's changes.
#[derive(Debug, Clone)]
struct PermissionCheck {
    needed: Needed,
    endpoints: Vec<Endpoint>,
    connect_options: Options,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Needed {
    Now,
    /// The node is in `observe` mode. Missing permissions are reported anyway, so that an operator can grant them
    /// before changing the mode.
    WhenActing,
}

impl Needed {
    fn of(mode: Mode) -> Self {
        match mode {
            Mode::Observe => Self::WhenActing,
            Mode::Approve | Mode::Auto => Self::Now,
        }
    }
}

impl PermissionCheck {
    fn new(settings: &Settings, kafka: &KafkaAccess) -> Self {
        let connect_options = Options { connect_within: PERMISSION_QUERY_TIMEOUT, ..kafka.connect.clone() };
        Self { needed: Needed::of(settings.policy.mode), endpoints: kafka.brokers.clone(), connect_options }
    }

    /// Asks one broker after the other until one answers.
    async fn query(&self) -> PermissionReply {
        let (mut last_error, mut login_failed) = ("the settings name none".to_owned(), false);
        for endpoint in &self.endpoints {
            let answer = async {
                Ok(Connection::open(endpoint, &self.connect_options)
                    .await?
                    .allowed(Endpoints::Brokers, PERMISSION_QUERY_TIMEOUT)
                    .await?
                    .body)
            };
            match answer.await {
                Ok(allowed) => return PermissionReply::Known(allowed),
                Err(WireError::LoginFailed { .. }) => login_failed = true,
                Err(error) => last_error = error.to_string(),
            }
        }
        if login_failed { PermissionReply::LoginFailed } else { PermissionReply::Unanswered(last_error) }
    }

    /// Returns the problem as full sentences for `tanist status`.
    fn problem(&self, reply: &PermissionReply) -> Option<String> {
        match reply {
            PermissionReply::Known(allowed) if !allowed.may(Operation::Describe) => Some(
                "Cannot check this node's permissions in Kafka: grant its user DESCRIBE on the cluster (`tanist doctor \
                 --acls --config FILE` prints the command)."
                    .to_owned(),
            ),
            reply if reply.lacks_rights() => Some(self.missing_alter().to_owned()),
            // The probe already reports that Kafka does not answer, and this node sends no changes.
            PermissionReply::Unanswered(error) if self.needed == Needed::Now => Some(format!(
                "This node's permissions in Kafka are not known yet: no broker of kafka.bootstrap.servers answers ({error})."
            )),
            // `tanist status` already names the problem with the login.
            _ => None,
        }
    }

    fn missing_alter(&self) -> &'static str {
        match self.needed {
            Needed::Now => {
                "Kafka would refuse elections and changes of replicas from this node, because its user lacks ALTER on \
                 the cluster. Grant it (`tanist doctor --acls --config FILE` prints the command), or run `tanist change \
                 setting act.mode=observe`."
            }
            Needed::WhenActing => {
                "Before you change act.mode from \"observe\", grant this node's user ALTER on the cluster. Otherwise \
                 Kafka refuses elections and changes of replicas."
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PermissionReply {
    Known(Allowed),
    LoginFailed,
    /// No answer. Contains the last error.
    Unanswered(String),
}

impl PermissionReply {
    /// Returns whether Kafka would refuse changes from this node.
    fn lacks_rights(&self) -> bool {
        match self {
            // Without DESCRIBE, the other rights are unknown.
            Self::Known(allowed) => allowed.may(Operation::Describe) && !allowed.may(Operation::Alter),
            Self::LoginFailed | Self::Unanswered(_) => false,
        }
    }
}

/// Starts the checks. The channel contains the current problem.
pub(super) fn spawn_permission_checks(
    settings: &Settings,
    kafka: &KafkaAccess,
    mode: watch::Receiver<Mode>,
) -> (JoinHandle<()>, watch::Receiver<PermissionProblem>) {
    let (sender, problem) = watch::channel(PermissionProblem::default());
    (tokio::spawn(check_permissions(PermissionCheck::new(settings, kafka), mode, sender)), problem)
}

async fn check_permissions(
    mut check: PermissionCheck,
    mut mode: watch::Receiver<Mode>,
    sender: watch::Sender<PermissionProblem>,
) {
    let mut known = false;
    loop {
        check.needed = Needed::of(*mode.borrow_and_update());
        let reply = check.query().await;
        let answered = !matches!(reply, PermissionReply::Unanswered(_) | PermissionReply::LoginFailed);
        // If Kafka does not answer this time, the last answer still counts. The probe reports that Kafka is
        // unreachable.
        if answered || !known {
            let problem = PermissionProblem { text: check.problem(&reply), lacks_rights: reply.lacks_rights() };
            if *sender.borrow() != problem {
                problem.text.iter().for_each(|text| tracing::warn!("{text}"));
                sender.send_replace(problem);
            }
        }
        known |= answered;
        let pause = if known { PERMISSION_CHECK_INTERVAL } else { PERMISSION_RETRY_INTERVAL };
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
        let mut settings = Settings::example();
        settings.policy.mode = mode;
        let check = PermissionCheck::new(&settings, &KafkaAccess::from_settings(&settings));
        check.problem(reply).unwrap_or_default()
    }

    fn known(allowed: &[Operation]) -> PermissionReply {
        PermissionReply::Known(Allowed::of(allowed))
    }

    #[test]
    fn alter_and_describe_are_enough() {
        let both = known(&[Operation::Describe, Operation::Alter]);
        assert_eq!((problem(Mode::Auto, &both), both.lacks_rights()), (String::new(), false));
        let without_alter = known(&[Operation::Describe, Operation::ClusterAction]);
        assert!(without_alter.lacks_rights());
        for (mode, words) in [(Mode::Auto, "setting act.mode=observe"), (Mode::Observe, "Before you change act.mode")] {
            let problem = problem(mode, &without_alter);
            assert!(problem.contains(words) && problem.contains("ALTER on the cluster"), "{problem}");
        }
    }

    #[test]
    fn tanist_reports_if_it_cannot_read_its_permissions() {
        let unanswered = || PermissionReply::Unanswered("refused".to_owned());
        for (reply, part, lacks_rights) in [(known(&[]), "DESCRIBE", false), (unanswered(), "not known yet", false)] {
            let problem = problem(Mode::Auto, &reply);
            assert!(problem.contains(part) && reply.lacks_rights() == lacks_rights, "{problem}");
        }
        assert_eq!(problem(Mode::Observe, &unanswered()), "");
    }
}
