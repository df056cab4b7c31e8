//! Finds commands that cannot work after the earlier commands of a scenario, for example a fault
//! that ends without having started.
//!
//! Different faults of one target may overlap, and each needs its own `heal`. Two faults that block
//! the same connections may not, because both would end together. The text does not show whether a
//! process has ended by itself, so such mistakes are reported during the run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::disk::DiskFault;
use crate::injected_bug::InjectedBug;
use crate::kafka::fault::{Fault, FaultKind, FaultTarget};
use tanist_model::basics::ids::{BrokerId, ControllerId, NodeId};

use super::command::{Command, ExternalChange, NodeAction, Span};
use super::parse::{ScenarioError, parse_error};
use super::topic::TopicChoice;

/// Longest simulated time of a scenario: 1,000 days. A longer time is a typing error, and its
/// simulation would take too long.
const SPAN_MAX: Duration = Duration::from_secs(1000 * 24 * 3600);

#[derive(Debug, Clone, Default)]
pub(super) struct Validator {
    /// Longest possible simulated time so far.
    span: Duration,
    bug: InjectedBug,
    /// Controllers that share a process with the broker of the same number.
    combined: BTreeSet<ControllerId>,
    /// The stage of each fault, by its kind and its process. A process that is both broker and
    /// controller is listed as the broker.
    faults: BTreeMap<(FaultKind, FaultTarget), FaultStage>,
    machines: BTreeMap<NodeId, NodeState>,
    topics: Vec<TopicState>,
}

#[derive(Debug, Clone)]
struct TopicState {
    name: String,
    deleted_at_line: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultStage {
    /// Started in this line and not healed yet.
    Active(usize),
    Healed,
}

#[derive(Debug, Clone, Copy)]
struct NodeState {
    process: ProcessState,
    /// The line that suspended the process, if it is suspended.
    suspended_at_line: Option<usize>,
    disk: Option<DiskFault>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    Running,
    /// The process may have ended by itself, because of a disk fault or an injected bug.
    Unknown,
    /// Killed in this line.
    Dead(usize),
}

impl Validator {
    /// Adds the command in line `at`.
    ///
    /// Errors: [`ScenarioError`] if the command cannot work after the earlier ones.
    pub(super) fn check(
        &mut self,
        at: usize,
        line: &str,
        command: &Command,
    ) -> Result<(), ScenarioError> {
        match command {
            Command::World(setting) => {
                self.bug = setting.bug;
                let topics = setting.topics().iter().map(|topic| TopicState {
                    name: topic.name.clone(),
                    deleted_at_line: None,
                });
                self.topics = topics.collect();
                if setting.combined {
                    self.combined.extend(setting.controllers());
                }
                Ok(())
            }
            Command::Run(span) | Command::Converge(span) => {
                self.add_time(at, line, self.span.saturating_add(*span))
            }
            Command::Until(span) => self.add_time(at, line, *span),
            Command::Inflict(fault) => self.start_fault(at, fault),
            Command::Heal(fault) => self.heal(at, fault),
            Command::Node(node, what) => self.node_action(at, *node, *what),
            Command::ExternalChange(what) => self.external_change(at, line, what),
            Command::Traffic(Some(topic), _) => self.check_topic(at, line, topic),
            Command::UntilNext(_)
            | Command::Traffic(None, _)
            | Command::Link(..)
            | Command::Operator { .. }
            | Command::Ask(_)
            | Command::Expect(_) => Ok(()),
        }
    }

    fn add_time(&mut self, at: usize, line: &str, span: Duration) -> Result<(), ScenarioError> {
        self.span = span;
        if span <= SPAN_MAX {
            return Ok(());
        }

        // The duration is the last word of every command that lets time pass.
        let word = line.split_whitespace().next_back().unwrap_or_default();
        Err(parse_error(
            at,
            word,
            format!(
                "at most 1000 days ({}) in the whole scenario",
                Span(SPAN_MAX)
            ),
        ))
    }

    fn external_change(
        &mut self,
        at: usize,
        line: &str,
        what: &ExternalChange,
    ) -> Result<(), ScenarioError> {
        match what {
            ExternalChange::Elect(_)
            | ExternalChange::Throttle(_)
            | ExternalChange::Unregister(_) => Ok(()),
            ExternalChange::Reassign(partition, _) => self.check_topic(at, line, &partition.topic),
            ExternalChange::MinIsr(topic, _) => self.check_topic(at, line, topic),
            ExternalChange::Create(topic) => {
                self.topics
                    .retain(|known| known.name != topic.name || known.deleted_at_line.is_none());
                if self.topics.iter().any(|known| known.name == topic.name) {
                    let expected = format!("a new name, or `delete-topic {}` first", topic.name);
                    return Err(parse_error(at, &topic.name, expected));
                }

                self.topics.push(TopicState {
                    name: topic.name.clone(),
                    deleted_at_line: None,
                });
                Ok(())
            }
            ExternalChange::Delete(topic) => {
                self.check_topic(at, line, topic)?;
                if let Some(state) = self
                    .topics
                    .iter_mut()
                    .find(|state| topic.matches(&state.name))
                {
                    state.deleted_at_line = Some(at);
                }
                Ok(())
            }
        }
    }

    /// Checks that the topic has not been deleted.
    fn check_topic(&self, at: usize, line: &str, topic: &TopicChoice) -> Result<(), ScenarioError> {
        let state = self.topics.iter().find(|state| topic.matches(&state.name));
        let Some(since) = state.and_then(|state| state.deleted_at_line) else {
            return Ok(());
        };

        let verb = line.split_whitespace().next().unwrap_or_default();
        Err(parse_error(
            at,
            verb,
            format!("no further change of the topic{topic}, which was deleted in line {since}"),
        ))
    }

    fn start_fault(&mut self, at: usize, fault: &Fault) -> Result<(), ScenarioError> {
        for target in &fault.targets {
            let process = self.process_of(*target);
            let known = self
                .faults
                .insert((fault.kind, process), FaultStage::Active(at));
            if let Some(FaultStage::Active(line)) = known {
                let one = Fault::at(fault.kind, process);
                let mut expected =
                    format!("`heal {one}` first: the fault is active since line {line}");
                if process != *target {
                    expected.push_str(&format!(", and {target} is the same process"));
                }
                return Err(parse_error(at, &target.to_string(), expected));
            }

            if let Some(expected) = self.blocking_fault(fault.kind, process) {
                return Err(parse_error(at, &target.to_string(), expected));
            }
        }

        Ok(())
    }

    /// If another active fault of the process keeps this fault from starting, returns a text that
    /// says what must happen first.
    fn blocking_fault(&self, kind: FaultKind, process: FaultTarget) -> Option<String> {
        self.faults.iter().find_map(|((known, at), stage)| {
            let FaultStage::Active(line) = stage else {
                return None;
            };
            if *at != process || *known == kind {
                return None;
            }

            let first = Fault::at(*known, process);
            if known.is_fatal() && kind.needs_live_process() {
                return Some(format!(
                    "`heal {first}` first: it is dead since line {line}"
                ));
            }

            let what = || {
                format!(
                    "`heal {first}` first: it affects the same connections since line {line}, \
                     and both would end together"
                )
            };
            known.overlaps(kind).then(what)
        })
    }

    fn process_of(&self, target: FaultTarget) -> FaultTarget {
        match target {
            FaultTarget::Controller(id) if self.combined.contains(&id) => {
                FaultTarget::Broker(BrokerId(id.0))
            }
            FaultTarget::Broker(_) | FaultTarget::Controller(_) => target,
        }
    }

    fn heal(&mut self, at: usize, fault: &Fault) -> Result<(), ScenarioError> {
        for target in &fault.targets {
            let process = self.process_of(*target);
            let known = self.faults.get(&(fault.kind, process));
            // If something delayed a shutdown, the broker may have to be started a second time.
            let again = fault.kind == FaultKind::Terminate && known == Some(&FaultStage::Healed);
            if !again && !matches!(known, Some(FaultStage::Active(_))) {
                let expected = format!("an active fault: {}", self.active_faults(process));
                return Err(parse_error(at, &target.to_string(), expected));
            }
            self.faults
                .insert((fault.kind, process), FaultStage::Healed);
        }

        Ok(())
    }

    fn active_faults(&self, process: FaultTarget) -> String {
        let active = self
            .faults
            .iter()
            .filter(|(_, stage)| matches!(stage, FaultStage::Active(_)));
        let of_process = active.filter(|((_, at), _)| *at == process);
        let names: Vec<String> = of_process
            .map(|((kind, at), _)| Fault::at(*kind, *at).to_string())
            .collect();
        if names.is_empty() {
            "there is none".to_owned()
        } else {
            names.join(", ")
        }
    }

    fn node_action(
        &mut self,
        at: usize,
        node: NodeId,
        what: NodeAction,
    ) -> Result<(), ScenarioError> {
        let injected = self.bug;
        let new = NodeState {
            process: process_after_start(injected, None),
            suspended_at_line: None,
            disk: None,
        };
        let machine = self.machines.entry(node).or_insert(new);
        let reject = |expected: String| Err(parse_error(at, &node.to_string(), expected));
        if let (NodeAction::Crash | NodeAction::Suspend, ProcessState::Dead(line)) =
            (what, machine.process)
        {
            return reject(format!(
                "`restart {node}` first: it is dead since line {line}"
            ));
        }

        match what {
            NodeAction::Crash => {
                machine.process = ProcessState::Dead(at);
                machine.suspended_at_line = None;
            }
            NodeAction::Restart if machine.process == ProcessState::Running => {
                return reject(format!("`crash {node}` first: it runs"));
            }
            NodeAction::Restart => {
                machine.process = process_after_start(injected, machine.disk);
                machine.suspended_at_line = None;
            }
            NodeAction::Suspend => {
                if let Some(line) = machine.suspended_at_line {
                    return reject(format!(
                        "`continue {node}` first: it is suspended since line {line}"
                    ));
                }
                machine.suspended_at_line = Some(at);
            }
            NodeAction::Continue if machine.suspended_at_line.is_none() => {
                return reject(format!("`suspend {node}` first: it is not suspended"));
            }
            NodeAction::Continue => machine.suspended_at_line = None,
            NodeAction::Disk(fault) => {
                machine.disk = fault;
                if machine.process == ProcessState::Running {
                    machine.process = process_after_start(injected, fault);
                }
            }
            NodeAction::Slow(_)
            | NodeAction::ClockRate(_)
            | NodeAction::WallClockJump(_)
            | NodeAction::Isolate(_)
            | NodeAction::PauseFile(_) => {}
        }

        Ok(())
    }
}

/// Returns the state of a process after its start. It may end by itself if its disk fails or if the
/// simulation has an injected bug.
fn process_after_start(bug: InjectedBug, disk: Option<DiskFault>) -> ProcessState {
    match disk {
        Some(DiskFault::Full | DiskFault::SyncFails | DiskFault::Corrupt | DiskFault::Lost) => {
            ProcessState::Unknown
        }
        Some(DiskFault::Stalled | DiskFault::Slow(_)) | None if bug == InjectedBug::None => {
            ProcessState::Running
        }
        Some(DiskFault::Stalled | DiskFault::Slow(_)) | None => ProcessState::Unknown,
    }
}
