//! Faults of simulated and real Kafka clusters.
//!
//! A fault is written as one line of text, such as `client-freeze b1,b2 from tanist2 inbound`.
//! Scenarios, the command line of `tanist-lab` and messages use it.

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::{Display, EnumString, IntoStaticStr, VariantNames};

use super::protocol::Client;
use tanist_model::basics::ids::{BrokerId, ControllerId, NodeId};

/// Each Tanist node has its own listener on every broker.
pub const TANIST_NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// One kind of failure, with the brokers or controllers that it affects.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Fault {
    pub kind: FaultKind,
    /// Never empty.
    pub targets: BTreeSet<FaultTarget>,
}

/// The broker or controller that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultTarget {
    /// `b1`.
    Broker(BrokerId),
    /// `k101`.
    Controller(ControllerId),
}

/// A client listener of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Listener {
    /// The listener of one Tanist node, `tanist2`.
    Tanist(NodeId),
    /// The listener of clients and operators, `clients`.
    Clients,
}

/// The client listeners of a broker to which a network fault applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum AffectedListeners {
    #[default]
    All,
    Only(Listener),
}

/// Which direction of a connection is affected, seen from the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Display, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum Direction {
    /// Requests do not arrive.
    Inbound,
    /// Requests take effect, but their responses do not arrive.
    Outbound,
    #[default]
    Both,
}

/// What goes wrong in a fault. In the text of a fault, the kind is the variant's name in kebab
/// case, such as `client-cut`.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Display,
    EnumString,
    IntoStaticStr,
    VariantNames,
)]
#[strum(serialize_all = "kebab-case")]
pub enum FaultKind {
    /// SIGKILL. Healing starts the process again.
    Kill,
    /// SIGTERM, a controlled shutdown. Healing starts the process again.
    Terminate,
    /// SIGSTOP. Healing sends SIGCONT. The name `stop` is accepted too, because scenarios in bug
    /// reports may use it.
    #[strum(to_string = "hang", serialize = "stop")]
    Hang,
    /// Client listeners reset their connections and refuse new ones.
    ClientCut(AffectedListeners),
    /// Packets to and from client listeners do not arrive until the fault is healed.
    ClientFreeze(AffectedListeners, Direction),
    /// Client listeners delay all data by this time in each direction.
    ClientDelay(AffectedListeners, Duration),
    /// Client listeners limit the bytes per second of each connection, in each direction. Only real
    /// clusters have this fault.
    ClientLimit(AffectedListeners, u64),
    /// Clients have no permissions: every request except `ApiVersions` is refused. Only simulated
    /// clusters have this fault.
    ClientDeny(AffectedListeners),
    /// Clients lack the `ALTER` permission: they can read, but not change anything. Only simulated
    /// clusters have this fault.
    AlterDeny(AffectedListeners),
    /// Each response reports an exceeded quota and this throttle time. Only simulated clusters have
    /// this fault.
    ClientThrottle(AffectedListeners, Duration),
    /// New connections are accepted and closed at once, as if there were too many. Only simulated
    /// clusters have this fault.
    ClientCap(AffectedListeners),
    /// A proxy accepts each connection that would be refused, and closes it. Only simulated
    /// clusters have this fault; real ones can start with haproxy.
    ClientProxy(AffectedListeners),
    /// Followers cannot fetch from the target, but it can fetch from other leaders.
    ReplicationFreeze(Direction),
    /// The target cannot fetch from other leaders, but they can fetch from it.
    FetchFreeze,
    /// The target replicates each record this much later, but stays in the ISR. Only simulated
    /// clusters have this fault.
    Lag(Duration),
    /// Packets between the target and all controllers do not arrive until the fault is healed.
    ControllerFreeze(Direction),
    /// The path from the target to all controllers resets connections and refuses new ones.
    ControllerCut,
    /// [`Self::Hang`], from the moment when a fast failover arrives at the target. Only simulated
    /// clusters have this fault.
    HangAtFailover,
    /// [`Self::ControllerCut`], from the moment when a fast failover arrives at the target. Only
    /// simulated clusters have this fault.
    CutAtFailover,
    /// All log directories of the target are cordoned, from Kafka 4.3 on. Only simulated clusters
    /// have this fault.
    Cordon,
    /// The file system of the log directory is frozen (`fsfreeze`): writers block at once.
    DiskFreeze,
    /// The block device of the log directory stops responding: writers block at the next flush.
    DiskStall,
    /// The broker works, but uses each change of the metadata only after this time, as on a machine
    /// without enough CPU time. Only simulated clusters have this fault.
    MetadataDelay(Duration),
    /// The log directory returns I/O errors. The broker halts, because it has no other directory.
    /// Only simulated clusters have this fault.
    DiskFail,
}

/// A fault cannot be applied to one of its targets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{fault} is impossible: there is no {target}")]
pub struct ImpossibleFault {
    pub fault: String,
    pub target: FaultTarget,
}

/// The text of a fault has a wrong or missing word.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{word:?}: expected {expected}")]
pub struct FaultParseError {
    /// The word that does not fit, or an empty string if a word is missing.
    pub word: String,
    pub expected: String,
}

impl Fault {
    /// Returns a fault with a single target.
    pub fn at(kind: FaultKind, target: impl Into<FaultTarget>) -> Self {
        Self {
            kind,
            targets: BTreeSet::from([target.into()]),
        }
    }

    /// Returns the fault that ends a broker's process without a controlled shutdown.
    pub fn kill(broker: BrokerId) -> Self {
        Self::at(FaultKind::Kill, broker)
    }

    /// Returns the fault that suspends a broker's process while its connections stay open.
    pub fn hang(broker: BrokerId) -> Self {
        Self::at(FaultKind::Hang, broker)
    }

    /// Returns the fault that cuts all client listeners of a broker.
    pub fn client_cut(broker: BrokerId) -> Self {
        Self::at(FaultKind::ClientCut(AffectedListeners::All), broker)
    }
}

impl From<BrokerId> for FaultTarget {
    fn from(broker: BrokerId) -> Self {
        Self::Broker(broker)
    }
}

impl From<ControllerId> for FaultTarget {
    fn from(controller: ControllerId) -> Self {
        Self::Controller(controller)
    }
}

impl Listener {
    /// Returns the listener of each Tanist node, then the one for all other clients.
    pub fn all() -> impl Iterator<Item = Self> {
        TANIST_NODES
            .into_iter()
            .map(Self::Tanist)
            .chain([Self::Clients])
    }

    /// Returns the listener that a client uses. Only Tanist nodes have their own.
    pub fn from_client(client: Client) -> Self {
        match client {
            Client::Node(node) => Self::Tanist(node),
            Client::Application(_) | Client::Operator(_) | Client::Consumer(_) => Self::Clients,
        }
    }
}

impl AffectedListeners {
    /// Returns whether the fault applies to this listener.
    pub fn includes(self, listener: Listener) -> bool {
        match self {
            Self::All => true,
            Self::Only(affected) => affected == listener,
        }
    }
}

impl FaultKind {
    pub(crate) fn affected_listeners(mut self) -> AffectedListeners {
        self.parameters().listeners.copied().unwrap_or_default()
    }

    pub(crate) fn is_fatal(self) -> bool {
        matches!(self, Self::Kill | Self::DiskFail)
    }

    /// Returns the fault that this one turns into when a fast failover arrives. `None` for faults
    /// that begin at once.
    pub(crate) fn at_failover(self) -> Option<Self> {
        match self {
            Self::HangAtFailover => Some(Self::Hang),
            Self::CutAtFailover => Some(Self::ControllerCut),
            _ => None,
        }
    }

    /// Returns whether only a live process can have this fault.
    pub(crate) fn needs_live_process(self) -> bool {
        matches!(
            self,
            Self::Kill | Self::Terminate | Self::Hang | Self::DiskFail
        )
    }

    /// Returns whether two faults set the same property of a target, such as the state of a
    /// listener or of the disk. Only one of them can then be active at a time.
    pub(crate) fn overlaps(self, other: Self) -> bool {
        let own = self.affected_listeners();
        let others = other.affected_listeners();
        let same_listener =
            own == others || own == AffectedListeners::All || others == AffectedListeners::All;
        same_listener && self.affected_property() == other.affected_property()
    }

    /// Returns a name for the property of the target that this fault sets. Faults that set the same
    /// property, such as `disk-freeze` and `disk-stall`, return the same name.
    fn affected_property(self) -> &'static str {
        match self {
            Self::ClientFreeze(..) => "client-cut",
            Self::AlterDeny(_) => "client-deny",
            Self::ControllerCut => "controller-freeze",
            Self::DiskStall => "disk-freeze",
            _ => self.into(),
        }
    }

    fn can_affect(self, target: FaultTarget) -> bool {
        match target {
            FaultTarget::Broker(_) => true,
            FaultTarget::Controller(_) => matches!(self, Self::Kill | Self::Terminate | Self::Hang),
        }
    }

    fn parameters(&mut self) -> Parameters<'_> {
        let none = Parameters::default();
        match self {
            Self::ClientCut(listeners)
            | Self::ClientDeny(listeners)
            | Self::AlterDeny(listeners)
            | Self::ClientCap(listeners)
            | Self::ClientProxy(listeners) => Parameters {
                listeners: Some(listeners),
                ..none
            },
            Self::ClientFreeze(listeners, direction) => Parameters {
                listeners: Some(listeners),
                direction: Some(direction),
                ..none
            },
            Self::MetadataDelay(span) | Self::Lag(span) => Parameters {
                span: Some(span),
                ..none
            },
            Self::ClientDelay(listeners, span) | Self::ClientThrottle(listeners, span) => {
                Parameters {
                    listeners: Some(listeners),
                    span: Some(span),
                    ..none
                }
            }
            Self::ClientLimit(listeners, rate) => Parameters {
                listeners: Some(listeners),
                bytes_per_s: Some(rate),
                ..none
            },
            Self::ReplicationFreeze(direction) | Self::ControllerFreeze(direction) => Parameters {
                direction: Some(direction),
                ..none
            },
            Self::Kill
            | Self::Terminate
            | Self::Hang
            | Self::ControllerCut
            | Self::HangAtFailover
            | Self::CutAtFailover
            | Self::Cordon
            | Self::FetchFreeze
            | Self::DiskFreeze
            | Self::DiskStall
            | Self::DiskFail => none,
        }
    }
}

/// The parameters that a fault has. In its text they follow the targets, in any order. While the
/// text is parsed, these are the parameters that it has not set yet.
#[derive(Debug, Default)]
struct Parameters<'a> {
    listeners: Option<&'a mut AffectedListeners>,
    direction: Option<&'a mut Direction>,
    span: Option<&'a mut Duration>,
    bytes_per_s: Option<&'a mut u64>,
}

impl Parameters<'_> {
    /// Sets parameters from the words of a fault's text. Rejects a parameter that this kind of
    /// fault does not have: ignoring it would give the user a different fault than the text says.
    fn parse<'a>(
        mut self,
        mut words: impl Iterator<Item = &'a str>,
    ) -> Result<(), FaultParseError> {
        while let Some(word) = words.next() {
            let rate = word
                .strip_suffix("B/s")
                .and_then(|digits| digits.parse::<NonZeroU64>().ok());
            if word == "from"
                && let Some(listeners) = self.listeners.take()
            {
                *listeners =
                    AffectedListeners::Only(parse_listener(words.next().unwrap_or_default())?);
            } else if let Ok(value) = word.parse::<Direction>()
                && let Some(direction) = self.direction.take()
            {
                *direction = value;
            } else if let Ok(value) = humantime::parse_duration(word)
                && let Some(span) = self.span.take()
            {
                *span = value;
            } else if let Some(value) = rate
                && let Some(bytes_per_s) = self.bytes_per_s.take()
            {
                *bytes_per_s = value.get();
            } else {
                return Err(self.unexpected(word));
            }
        }

        // The duration and the bytes per second have no default, so the text must have set them.
        if self.span.is_some() || self.bytes_per_s.is_some() {
            Err(self.unexpected(""))
        } else {
            Ok(())
        }
    }

    /// Returns an error that lists the parameters that could follow.
    fn unexpected(&self, word: &str) -> FaultParseError {
        let missing = [
            self.listeners.as_ref().map(|_| "from LISTENER"),
            self.direction.as_ref().map(|_| "inbound or outbound"),
            self.span.as_ref().map(|_| "a span such as 200ms"),
            self.bytes_per_s.as_ref().map(|_| "a rate such as 4096B/s"),
        ];
        let missing: Vec<&str> = missing.into_iter().flatten().collect();
        parse_error(
            word,
            if missing.is_empty() {
                "nothing more".to_owned()
            } else {
                missing.join(" or ")
            },
        )
    }
}

impl FromStr for Fault {
    type Err = FaultParseError;

    fn from_str(text: &str) -> Result<Self, FaultParseError> {
        let mut words = text.split_whitespace();
        let name = words.next().unwrap_or_default();
        let unknown = |_| parse_error(name, format!("a fault: {}", FaultKind::VARIANTS.join(", ")));
        let mut kind: FaultKind = name.parse().map_err(unknown)?;
        let targets = parse_targets(kind, words.next().unwrap_or_default())?;
        kind.parameters().parse(words)?;
        Ok(Self { kind, targets })
    }
}

fn parse_targets(kind: FaultKind, text: &str) -> Result<BTreeSet<FaultTarget>, FaultParseError> {
    let parse = |word: &str| parse_target(word).filter(|target| kind.can_affect(*target));
    let mut targets = BTreeSet::new();
    for word in text.split(',') {
        let impossible = || {
            let examples = ["b1", "k101"]
                .into_iter()
                .filter(|example| parse(example).is_some());
            let examples = examples.collect::<Vec<_>>().join(" or ");
            parse_error(word, format!("a target of {kind}, such as {examples}"))
        };
        if !targets.insert(parse(word).ok_or_else(impossible)?) {
            return Err(parse_error(word, "each target once"));
        }
    }

    Ok(targets)
}

fn parse_target(word: &str) -> Option<FaultTarget> {
    match word.split_at_checked(1)? {
        ("b", id) => id.parse().ok().map(|id| FaultTarget::Broker(BrokerId(id))),
        ("k", id) => id
            .parse()
            .ok()
            .map(|id| FaultTarget::Controller(ControllerId(id))),
        _ => None,
    }
}

fn parse_listener(word: &str) -> Result<Listener, FaultParseError> {
    let expected = || parse_error(word, "a listener: tanist1, tanist2, tanist3 or clients");
    Listener::all()
        .find(|listener| listener.to_string() == word)
        .ok_or_else(expected)
}

fn parse_error(word: &str, expected: impl Into<String>) -> FaultParseError {
    FaultParseError {
        word: word.to_owned(),
        expected: expected.into(),
    }
}

impl TryFrom<String> for Fault {
    type Error = FaultParseError;

    fn try_from(text: String) -> Result<Self, FaultParseError> {
        text.parse()
    }
}

impl From<Fault> for String {
    fn from(fault: Fault) -> Self {
        fault.to_string()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let targets: Vec<String> = self.targets.iter().map(ToString::to_string).collect();
        write!(f, "{} {}", self.kind, targets.join(","))?;
        let mut kind = self.kind;
        let parameters = kind.parameters();
        if let Some(AffectedListeners::Only(listener)) = parameters.listeners {
            write!(f, " from {listener}")?;
        }

        if let Some(direction) = parameters
            .direction
            .filter(|direction| **direction != Direction::Both)
        {
            write!(f, " {direction}")?;
        }

        if let Some(span) = parameters.span {
            write!(f, " {}ms", span.as_millis())?;
        }

        parameters
            .bytes_per_s
            .map_or(Ok(()), |rate| write!(f, " {rate}B/s"))
    }
}

impl fmt::Display for FaultTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(broker) => broker.fmt(f),
            Self::Controller(controller) => controller.fmt(f),
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tanist(node) => write!(f, "tanist{}", node.0),
            Self::Clients => f.write_str("clients"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_fault_can_be_parsed() {
        for text in [
            "kill b1",
            "terminate b1,b2",
            "hang k101",
            "client-cut b1 from tanist2",
            "client-freeze b1,b3 from clients inbound",
            "client-freeze b1 outbound",
            "client-delay b1 from tanist1 200ms",
            "client-limit b2 4096B/s",
            "client-deny b1",
            "alter-deny b1 from clients",
            "client-throttle b1 400ms",
            "client-cap b1",
            "client-proxy b1",
            "replication-freeze b1 inbound",
            "controller-freeze b2",
            "controller-cut b1",
            "lag b2 2000ms",
            "disk-freeze b1",
            "disk-stall b1",
            "disk-fail b1",
        ] {
            let fault: Fault = text.parse().unwrap();
            assert_eq!(fault.to_string(), text);
            let json = serde_json::to_string(&fault).unwrap();
            assert_eq!(serde_json::from_str::<Fault>(&json).unwrap(), fault);
        }
    }

    #[test]
    fn invalid_fault_text_is_explained() {
        for (text, expected) in [
            (
                "maim b1",
                "\"maim\": expected a fault: kill, terminate, hang, client-cut, ",
            ),
            (
                "kill",
                "\"\": expected a target of kill, such as b1 or k101",
            ),
            (
                "kill x1",
                "\"x1\": expected a target of kill, such as b1 or k101",
            ),
            ("kill b1,b1", "\"b1\": expected each target once"),
            ("kill b1 from tanist1", "\"from\": expected nothing more"),
            (
                "client-cut b1 inbound",
                "\"inbound\": expected from LISTENER",
            ),
            (
                "client-freeze b1 from tanist9",
                "\"tanist9\": expected a listener: tanist1, ",
            ),
            (
                "client-freeze b1 inbound outbound",
                "\"outbound\": expected from LISTENER",
            ),
            (
                "client-delay b1",
                "\"\": expected from LISTENER or a span such as 200ms",
            ),
            (
                "client-limit b1 0B/s",
                "\"0B/s\": expected from LISTENER or a rate such as 4096B/s",
            ),
        ] {
            let error = text.parse::<Fault>().unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }
}
