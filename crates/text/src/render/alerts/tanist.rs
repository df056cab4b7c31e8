//! The texts of the alerts about Tanist itself: its nodes, its access to Kafka and its audit log.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::audit::gap::AuditGap;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::observation::{COMMIT_TIME_MAX, ProbeKind};
use tanist_model::kafka::hidden::HiddenPartitions;

use super::AlertText;
use crate::render::answer::risks::{cannot_see, grant_describe};
use crate::render::formatting::{duration_text, join_and};
use crate::render::kafka::probe_errors::probe_subject;
use crate::{Text, actions, text};

/// What happens to a failed leader while Tanist cannot act.
const KAFKA_ALONE: &str =
    "Kafka alone replaces only leaders whose heartbeats stop, by default after about 10 s.";

/// Warns that Kafka's controller does not respond to the requests that brokers forward to it.
/// Tanist talks only to brokers, so it cannot tell whether Kafka has an active controller.
pub fn controller_unreachable() -> AlertText {
    AlertText::new(
        "Kafka's controller does not respond through any broker, so Tanist cannot fail over"
            .to_owned(),
        vec![
            "If the active controller hangs or has lost its host, brokers keep forwarding to it \
             for controller.socket.timeout.ms (30 s by default). The next controller replaces \
             failed leaders meanwhile. See docs/guides/lost-host.md."
                .into(),
            "If this lasts longer, Kafka may have no active controller, and then no partition can \
             get a new leader. Start the Kafka controllers that are down, and check the network \
             to them. A majority must run."
                .into(),
        ],
    )
}

/// Says which of its regular probes give a node no data. `missing` has the affected brokers for
/// each kind of probe.
pub fn missing_readings(
    node: NodeId,
    missing: &BTreeMap<ProbeKind, BTreeSet<BrokerId>>,
) -> AlertText {
    let mut subjects = Vec::new();
    for (probe, brokers) in missing {
        let subject = probe_subject(*probe);
        if brokers.is_empty() {
            subjects.push(subject.to_owned());
        } else {
            subjects.push(format!("{subject} of {}", join_and(brokers)));
        }
    }

    AlertText::new(
        format!("Kafka has not responded to some requests of the Tanist node {node} for minutes"),
        vec![
            text!("{node} cannot read {}.", subjects.join("; ")),
            "A failover may overlook a new throttle, a reassignment or a lagging replica.".into(),
            text!(
                "Check the load and the disks of the brokers, and the network from {node} to them."
            ),
        ],
    )
}

/// Describes a node that reaches a majority, but gets no audit record committed.
pub fn nothing_recorded(node: NodeId) -> AlertText {
    AlertText::new(
        format!("the Tanist node {node} cannot record anything"),
        vec![
            "Unless another node has taken over, Tanist cannot act.".into(),
            KAFKA_ALONE.into(),
            text!("Check the disk of {node}, and start the Tanist nodes that are down."),
        ],
    )
}

/// Says that too few nodes are healthy enough to vote.
pub fn nodes_abstain() -> AlertText {
    AlertText::new(
        "too few Tanist nodes vote, so Tanist cannot fail over".to_owned(),
        vec![
            "A node does not vote while it is overloaded or cannot reach most brokers.".into(),
            KAFKA_ALONE.into(),
            text!(
                "Check the CPU time, the disks and the network of the nodes. `{}` shows each of them.",
                actions::status()
            ),
        ],
    )
}

/// Says that a plan has expired because of slow commits.
pub fn slow_commits() -> AlertText {
    AlertText::new(
        "a plan has expired, because the Tanist nodes stored it too slowly".to_owned(),
        vec![
            "While they are this slow, a failover can be late or fail.".into(),
            KAFKA_ALONE.into(),
            text!(
                "Check the disks of the Tanist nodes, and the network between them. Two nodes \
                 should store an audit record within {}.",
                duration_text(COMMIT_TIME_MAX)
            ),
        ],
    )
}

/// Describes a node that knows no trio leader. `reachable` are the nodes that it reaches, including
/// itself. It cannot know whether the others still reach each other.
pub fn no_majority(reachable: &BTreeSet<NodeId>) -> AlertText {
    AlertText::new(
        format!(
            "{} cannot reach the other Tanist nodes",
            join_and(reachable)
        ),
        vec![
            "If they do not reach each other either, Tanist cannot act.".into(),
            KAFKA_ALONE.into(),
            "Start the Tanist nodes that are down, and check the network between them.".into(),
        ],
    )
}

/// Says that nodes without data cannot join, because the trio has no leader.
pub fn empty_nodes_wait(empty: &BTreeSet<NodeId>) -> AlertText {
    AlertText::new(
        format!("Tanist has no majority, and no data on {}", join_and(empty)),
        vec![
            "Tanist cannot act. An empty node can only join while both other nodes run.".into(),
            "Start the Tanist nodes that are down. If two have lost their data, follow \"Lost \
             disks\" in docs/guides/backups.md."
                .into(),
        ],
    )
}

/// Says that `others` run with the data of another trio than the node `me`.
pub fn two_trios(me: NodeId, others: &BTreeSet<NodeId>) -> AlertText {
    let others = join_and(others);
    AlertText::new(
        format!("the Tanist node {me} is not in the same trio as {others}"),
        vec![
            "Each trio has its own pause, roles and audit log. Only a trio with two running nodes \
             can change Kafka."
                .into(),
            "Choose the trio to keep, and let the other nodes join it with empty data \
             directories. Follow \"Two trios\" in docs/guides/backups.md."
                .into(),
        ],
    )
}

pub fn duplicate_node(node: NodeId) -> AlertText {
    AlertText::new(
        format!("a second Tanist node calls itself {node}"),
        vec![
            "The trio refuses it, and works on with the node at the address in `peers`.".into(),
            "Look for a cloned machine or the trial of a restore, and stop that node. If you find \
             none, its key may be stolen: see docs/guides/certificates.md."
                .into(),
        ],
    )
}

/// Says that a node has stopped for good. `reason` is its own message, which says what to do.
pub fn faulted_node(node: NodeId, reason: &str) -> AlertText {
    AlertText::new(
        format!("the Tanist node {node} has stopped, because a node has lost audit records"),
        vec![
            format!("{node} reports: {reason}.").into(),
            "If one more Tanist node fails, Tanist cannot act.".into(),
        ],
    )
}

/// Warns that a Tanist node does not report. If a second node fails, the trio has no majority.
pub fn silent_node(node: NodeId) -> AlertText {
    AlertText::new(
        format!("the Tanist node {node} does not report"),
        vec![
            "If one more Tanist node fails, Tanist cannot act.".into(),
            text!("Start or restart {node}, or replace it."),
        ],
    )
}

/// Describes Tanist nodes that Kafka does not allow to change the cluster.
pub fn changes_denied(nodes: &BTreeSet<NodeId>) -> AlertText {
    AlertText::new(
        format!("Kafka refuses changes from {}", join_and(nodes)),
        vec![
            "Tanist can only act while a node with the permissions leads it.".into(),
            text!(
                "Give their Kafka user Alter on the cluster. This prints the command: {}",
                actions::command("tanist doctor --acls --config FILE")
            ),
        ],
    )
}

/// Describes partitions that an ACL hides from Tanist.
pub fn hidden_partitions(hidden: &HiddenPartitions) -> AlertText {
    AlertText::new(
        cannot_see(hidden),
        vec![
            "If one of these brokers fails, only Kafka moves their leadership.".into(),
            grant_describe(),
        ],
    )
}

/// Describes nodes that cannot authenticate to Kafka. Each reason also says what to do.
///
/// `only_at` are the brokers that refuse the credentials, if others accept them.
pub fn authentication_failed<'a>(
    nodes: &BTreeSet<NodeId>,
    reasons: BTreeSet<String>,
    only_at: impl IntoIterator<Item = &'a BrokerId>,
) -> AlertText {
    let names = join_and(only_at);
    let hint = (!names.is_empty()).then(|| {
        format!(
            "Other brokers accept these credentials, so read the log of {names} before you change \
             Tanist's settings."
        )
    });
    let consequence = "Until then, Tanist may not notice that a broker fails.".to_owned();
    AlertText::new(
        format!("{} cannot authenticate to Kafka", join_and(nodes)),
        hint.into_iter()
            .chain(reasons)
            .chain([consequence])
            .map(Text::from)
            .collect(),
    )
}

/// Warns about expiring certificates that `nodes` need to connect to Kafka. Each text in
/// `certificates` names one certificate and says what to do.
pub fn certificate_expires(nodes: &BTreeSet<NodeId>, certificates: BTreeSet<String>) -> AlertText {
    let subject = if certificates.len() == 1 {
        "a certificate expires"
    } else {
        "certificates expire"
    };
    let title = format!(
        "{subject} soon, and {} cannot connect then",
        join_and(nodes)
    );
    AlertText::new(title, certificates.into_iter().map(Text::from).collect())
}

/// Like [`certificate_expires`], if at least one of the certificates has expired already.
pub fn certificate_expired(nodes: &BTreeSet<NodeId>, certificates: BTreeSet<String>) -> AlertText {
    let title = format!(
        "a certificate has expired, and new connections of {} can fail",
        join_and(nodes)
    );
    AlertText::new(title, certificates.into_iter().map(Text::from).collect())
}

/// Describes nodes whose files in `node.tls` are broken. Each reason names the files and says what
/// to do.
pub fn broken_certificate_files(nodes: &BTreeSet<NodeId>, reasons: BTreeSet<String>) -> AlertText {
    let warning = "Restart no node until this is corrected. A running node keeps its last good \
                   files, but after a restart it may not reach the others.";
    AlertText::new(
        format!("the certificate files of {} are broken", join_and(nodes)),
        reasons
            .into_iter()
            .map(Text::from)
            .chain([warning.into()])
            .collect(),
    )
}

/// Reminds the reader that Tanist has been paused for more than 4 hours.
pub fn paused_for_long() -> AlertText {
    AlertText::new(
        "Tanist has been paused for more than 4 hours".to_owned(),
        vec![text!(
            "If a broker fails now, Tanist does not act. To continue: {}",
            actions::resume()
        )],
    )
}

/// Says that a node's audit log was damaged, and asks the reader to check its disk.
pub fn audit_log_rebuilt(node: NodeId) -> AlertText {
    AlertText::new(
        format!("the audit log of {node} was damaged, and Tanist rebuilt it"),
        vec![text!(
            "Check the disk of {node}, and who can change its files. This alert ends after a day."
        )],
    )
}

/// Says that a node does not store audit records, or that the nodes store different ones.
pub fn audit_copies_differ(problems: BTreeSet<String>) -> AlertText {
    AlertText::new(
        "the audit log is not stored safely on every node".to_owned(),
        problems.into_iter().map(Text::from).collect(),
    )
}

/// Says that no node has some audit records any more.
pub fn audit_records_lost(gap: AuditGap) -> AlertText {
    let advice = "Tanist stores new audit records again. Keep your earlier exports, and find out \
                  what happened to the folder audit in node.data_dir. This alert ends after a day.";
    AlertText::new(
        format!("the audit log has a gap: {gap}"),
        vec![advice.into()],
    )
}
