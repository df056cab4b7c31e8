//! The commands of a scenario. Each one prints the text that it was parsed from.

use std::fmt;
use std::time::Duration;

use crate::disk::DiskFault;
use crate::kafka::fault::Fault;
use crate::kafka::protocol::ElectionKind;
use crate::kafka::spec::Traffic;
use crate::net::{Cut, LinkFault};
use tanist_controller::event::PauseFile;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::change::request::BalanceGoal;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_model::settings::mode::Mode;

use super::settings::WorldSettings;
use super::topic::{PartitionName, TopicChoice, TopicSettings, write_traffic};

/// What a scenario can wait for, to start a fault in the middle of a plan. A fixed time would miss
/// that moment as soon as Tanist becomes a little faster or slower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum Moment {
    /// Tanist has committed a plan that it will run.
    Plan,
    /// Tanist has sent a change to Kafka.
    Request,
    /// Tanist has recorded how a plan has ended.
    Outcome,
}

/// One instruction of a scenario, such as `kill b1` or `run 30s`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    World(Box<WorldSettings>),
    Run(Duration),
    /// Lets time pass until this time since the start.
    Until(Duration),
    UntilNext(Moment),
    Inflict(Fault),
    Heal(Fault),
    /// Replaces the traffic of a topic. `None` means all topics.
    Traffic(Option<TopicChoice>, Traffic),
    Node(NodeId, NodeAction),
    Link(NodeId, NodeId, LinkFault),
    Operator {
        by: String,
        via: NodeId,
        action: OperatorAction,
    },
    /// Asks the Tanist nodes a question: a command such as `tanist status`, without its first word.
    Ask(String),
    /// Another tool or person changes Kafka.
    ExternalChange(ExternalChange),
    Expect(Expectation),
    /// All plans and incidents must end within this time.
    Converge(Duration),
}

/// A fault of one Tanist node, or the end of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAction {
    Crash,
    Restart,
    Suspend,
    Continue,
    /// Sets or ends a fault of the node's disk.
    Disk(Option<DiskFault>),
    /// Makes the node take this long for each input. Zero ends the fault.
    Slow(Duration),
    /// Sets the rate of the node's monotonic clock, in permille.
    ClockRate(u64),
    /// Makes the node's wall clock jump by this many milliseconds.
    WallClockJump(i64),
    /// Cuts the node off from the other nodes, or connects it again.
    Isolate(Cut),
    PauseFile(PauseFile),
}

/// What a simulated operator asks Tanist to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperatorAction {
    Approve,
    Reject,
    Pause,
    Resume,
    BeginMaintenance(BrokerId, Duration),
    EndMaintenance(BrokerId),
    /// Restores the replica orders that an incident has changed: `inc-A` or `inc-4`.
    Undo(String),
    Change(ChangeAction),
}

/// A request for a change, or about the newest change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeAction {
    Replicas(TopicChoice, u16),
    Partitions(TopicChoice, u32),
    Drain(BrokerId),
    Return(BrokerId),
    /// Demotes a broker. If a duration is given, the demotion ends by itself after it.
    Demote(BrokerId, Option<Duration>),
    Promote(BrokerId),
    Balance(BalanceGoal),
    /// Changes `min.insync.replicas`.
    MinIsr(TopicChoice, u16),
    /// Changes `act.mode`.
    Mode(Mode),
    /// Recovers the partitions without a leader: all, or those with a replica on this broker.
    Recover(Option<BrokerId>),
    Approve,
    /// Approves with a reason, which lets leaders move although followers cannot fetch.
    Override,
    Reject,
    Pause,
    Resume,
    Undo,
    /// Undoes the change before the newest one.
    UndoPrevious,
}

impl fmt::Display for ChangeAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replicas(topic, count) => write!(f, "replicas{topic} {count}"),
            Self::Partitions(topic, total) => write!(f, "partitions{topic} {total}"),
            Self::Drain(broker) => write!(f, "drain {broker}"),
            Self::Return(broker) => write!(f, "return {broker}"),
            Self::Demote(broker, None) => write!(f, "demote {broker}"),
            Self::Demote(broker, Some(lasts)) => write!(f, "demote {broker} for {}", Span(*lasts)),
            Self::Promote(broker) => write!(f, "promote {broker}"),
            Self::Balance(BalanceGoal::Leaders) => f.write_str("balance leaders"),
            Self::Balance(BalanceGoal::Replicas) => f.write_str("balance replicas"),
            Self::MinIsr(topic, least) => write!(f, "min-isr{topic} {least}"),
            Self::Mode(mode) => write!(f, "mode {mode}"),
            Self::Recover(None) => f.write_str("recover all"),
            Self::Recover(Some(broker)) => write!(f, "recover {broker}"),
            Self::Approve => f.write_str("approve"),
            Self::Override => f.write_str("override"),
            Self::Reject => f.write_str("reject"),
            Self::Pause => f.write_str("pause"),
            Self::Resume => f.write_str("resume"),
            Self::Undo => f.write_str("undo"),
            Self::UndoPrevious => f.write_str("undo previous"),
        }
    }
}

/// A change that another tool or person makes in Kafka, without Tanist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExternalChange {
    Reassign(PartitionName, Vec<BrokerId>),
    Elect(ElectionKind),
    /// Creates a topic. Kafka places the replicas, and clients then begin to write.
    Create(TopicSettings),
    Delete(TopicChoice),
    /// Limits replication of all topics per broker, in bytes per second. `None` removes the limit.
    Throttle(Option<u64>),
    MinIsr(TopicChoice, u16),
    Unregister(BrokerId),
}

/// What an `expect` command checks. The scenario fails if it does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expectation {
    LeadsNothing(BrokerId),
    LedBy(PartitionName, BrokerId),
    /// All partitions accept acks=all writes.
    AllServe,
    /// All partitions that clients write to accept acks=all writes.
    BusyServe,
    /// The partition does not accept acks=all writes.
    Blocked(PartitionName),
    /// No acks=all record is lost, and no record that a consumer has read.
    NothingLost,
    /// Tanist has not changed Kafka so far.
    NothingSent,
    /// Check S16 holds for everything that was played so far.
    NeverWorse,
    HasTrioLeader,
    /// The highest level of the active alerts. `None` if there is none.
    AlertLevel(Option<AlertLevel>),
    /// How many alerts people have received so far. Updates do not count.
    AlertCount(usize),
    /// Tanist has not opened an incident so far.
    NoIncident,
    /// Tanist's last answer to a question or a request contains this text.
    AnswerSays(String),
    /// Tanist has answered a question or a request, and its last answer does not contain this text.
    AnswerLacks(String),
    /// This invariant was violated, because of the injected bug.
    Violation(String),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::World(setting) => write!(f, "world {setting}"),
            Self::Run(span) => write!(f, "run {}", Span(*span)),
            Self::Until(span) => write!(f, "until {}", Span(*span)),
            Self::UntilNext(moment) => write!(f, "until {moment}"),
            Self::Inflict(fault) => fault.fmt(f),
            Self::Heal(fault) => write!(f, "heal {fault}"),
            Self::Traffic(topic, traffic) => {
                f.write_str("traffic")?;
                if let Some(topic) = topic {
                    topic.fmt(f)?;
                }

                if *traffic == Traffic::default() {
                    f.write_str(" stop")
                } else {
                    write_traffic(f, *traffic, Traffic::default())
                }
            }
            Self::Node(node, what) => write_node_action(f, *node, *what),
            Self::Link(from, to, fault) => {
                let cut = if fault.cut == Cut::Yes { " cut" } else { "" };
                let loss = fault.loss_permille;
                let twice = fault.duplicate_permille;
                let late = Span(fault.delay_max);
                write!(
                    f,
                    "link {from} {to}{cut} loss={loss} duplicate={twice} delay={late}"
                )
            }
            Self::Operator { by, via, action } => {
                match action {
                    OperatorAction::Approve => f.write_str("approve")?,
                    OperatorAction::Reject => f.write_str("reject")?,
                    OperatorAction::Pause => f.write_str("pause")?,
                    OperatorAction::Resume => f.write_str("resume")?,
                    OperatorAction::BeginMaintenance(broker, lasts) => {
                        write!(f, "maintenance {broker} for {}", Span(*lasts))?;
                    }
                    OperatorAction::EndMaintenance(broker) => {
                        write!(f, "end-maintenance {broker}")?
                    }
                    OperatorAction::Undo(incident) => write!(f, "undo {incident}")?,
                    OperatorAction::Change(action) => write!(f, "change {action}")?,
                }

                write!(f, " by {by} via {via}")
            }
            Self::Ask(question) => write!(f, "ask {question}"),
            Self::ExternalChange(ExternalChange::Reassign(partition, brokers)) => {
                let list: Vec<String> = brokers.iter().map(ToString::to_string).collect();
                write!(f, "reassign {partition} to {}", list.join(","))
            }
            Self::ExternalChange(ExternalChange::Elect(ElectionKind::Preferred)) => {
                f.write_str("elect all")
            }
            Self::ExternalChange(ExternalChange::Elect(ElectionKind::Unclean)) => {
                f.write_str("elect all unclean")
            }
            Self::ExternalChange(ExternalChange::Create(topic)) => {
                write!(f, "create-topic {}", topic.name)?;
                topic.write_layout(f)?;

                // Always print the rates. Otherwise the parser would give the topic those of the
                // `world` command.
                let rate = topic.traffic.rate;
                write!(
                    f,
                    " writes={} writes-one={}",
                    rate.acks_all_per_s, rate.acks_one_per_s
                )?;
                write_traffic(f, topic.traffic, topic.traffic)
            }
            Self::ExternalChange(ExternalChange::Delete(topic)) => write!(f, "delete-topic{topic}"),
            Self::ExternalChange(ExternalChange::Throttle(Some(per_s))) => {
                write!(f, "throttle {per_s}")
            }
            Self::ExternalChange(ExternalChange::Throttle(None)) => f.write_str("throttle none"),
            Self::ExternalChange(ExternalChange::MinIsr(topic, least)) => {
                write!(f, "min-isr{topic} {least}")
            }
            Self::ExternalChange(ExternalChange::Unregister(broker)) => {
                write!(f, "unregister {broker}")
            }
            Self::Expect(what) => write!(f, "expect {what}"),
            Self::Converge(span) => write!(f, "must converge within {}", Span(*span)),
        }
    }
}

fn write_node_action(f: &mut fmt::Formatter<'_>, node: NodeId, what: NodeAction) -> fmt::Result {
    match what {
        NodeAction::Crash => write!(f, "crash {node}"),
        NodeAction::Restart => write!(f, "restart {node}"),
        NodeAction::Suspend => write!(f, "suspend {node}"),
        NodeAction::Continue => write!(f, "continue {node}"),
        NodeAction::Disk(None) => write!(f, "disk {node} good"),
        NodeAction::Disk(Some(DiskFault::Stalled)) => write!(f, "disk {node} stalls"),
        NodeAction::Disk(Some(DiskFault::Slow(more))) => {
            write!(f, "disk {node} slow {}", Span(more))
        }
        NodeAction::Disk(Some(DiskFault::Full)) => write!(f, "disk {node} full"),
        NodeAction::Disk(Some(DiskFault::SyncFails)) => write!(f, "disk {node} fails"),
        NodeAction::Disk(Some(DiskFault::Corrupt)) => write!(f, "disk {node} corrupt"),
        NodeAction::Disk(Some(DiskFault::Lost)) => write!(f, "disk {node} lost"),
        NodeAction::Slow(each) => write!(f, "slow {node} {}", Span(each)),
        NodeAction::ClockRate(permille) => write!(f, "clock {node} rate {permille}"),
        NodeAction::WallClockJump(by) => write!(f, "clock {node} jumps {by}ms"),
        NodeAction::Isolate(Cut::Yes) => write!(f, "cut {node}"),
        NodeAction::Isolate(Cut::No) => write!(f, "join {node}"),
        NodeAction::PauseFile(PauseFile::Present) => write!(f, "pause-file {node}"),
        NodeAction::PauseFile(PauseFile::Unreadable) => write!(f, "unreadable-pause-file {node}"),
        NodeAction::PauseFile(PauseFile::Absent) => write!(f, "no-pause-file {node}"),
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeadsNothing(broker) => write!(f, "{broker} leads nothing"),
            Self::LedBy(partition, broker) => write!(f, "{partition} led by {broker}"),
            Self::AllServe => f.write_str("all serve"),
            Self::BusyServe => f.write_str("busy serve"),
            Self::Blocked(partition) => write!(f, "{partition} blocked"),
            Self::NothingLost => f.write_str("nothing lost"),
            Self::NothingSent => f.write_str("nothing sent"),
            Self::NeverWorse => f.write_str("never worse"),
            Self::HasTrioLeader => f.write_str("a trio leader"),
            Self::AlertLevel(None) => f.write_str("no alert"),
            Self::AlertLevel(Some(AlertLevel::Information)) => f.write_str("only information"),
            Self::AlertLevel(Some(AlertLevel::Ticket)) => f.write_str("a ticket"),
            Self::AlertLevel(Some(AlertLevel::Page)) => f.write_str("a page"),
            Self::AlertCount(1) => f.write_str("1 alert"),
            Self::AlertCount(count) => write!(f, "{count} alerts"),
            Self::NoIncident => f.write_str("no incident"),
            Self::AnswerSays(text) => write!(f, "answer says \"{text}\""),
            Self::AnswerLacks(text) => write!(f, "answer lacks \"{text}\""),
            Self::Violation(number) => write!(f, "violation {number}"),
        }
    }
}

/// A duration as scenarios write it: `250ms`, `9s`, `5m`, `2h`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span(pub(crate) Duration);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.as_millis();
        match ms {
            0 => f.write_str("0s"),
            _ if ms.is_multiple_of(3_600_000) => write!(f, "{}h", ms / 3_600_000),
            _ if ms.is_multiple_of(60_000) => write!(f, "{}m", ms / 60_000),
            _ if ms.is_multiple_of(1000) => write!(f, "{}s", ms / 1000),
            _ => write!(f, "{ms}ms"),
        }
    }
}
