//! Runs the production probes in a simulated process: passes their calls to the simulated cluster, and the answers back.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::ResponseError;

use crate::kafka::is_denial;
use crate::kafka::probe::PingError;
use crate::kafka::timing::PollIntervals;
use crate::model::ids::{BrokerId, Listener};
use crate::model::observation::{ProbeError, ProbeRequest};
use crate::model::time::Timestamp;

use super::kafka::protocol::{Answer, CallId, ClientEvent, ClusterRequest, ConnectionId, Delivery, Endpoint};
use super::probe_client::{Call, Done, PingDone, PingLine, ProbeTasks};
use super::process_context::ProcessContext;
use super::process_input::ProcessInput;

#[derive(Debug, Clone)]
pub(in crate::sim) struct ProbeOptions {
    pub(in crate::sim) listener: Listener,
    pub(in crate::sim) bootstrap: Vec<BrokerId>,
    pub(in crate::sim) poll_intervals: PollIntervals,
}

pub(in crate::sim) struct ProbeRunner {
    tasks: ProbeTasks,
    /// Tasks that wait until a time.
    sleepers: BTreeMap<u64, Done>,
    last_sleeper: u64,
    requests: BTreeMap<CallId, PendingRequest>,
    pings: BTreeMap<CallId, PendingPing>,
    /// Who wants to know when a connection for pings closes.
    open: BTreeMap<PingLine, PingDone>,
}

#[derive(Debug)]
struct PendingRequest {
    line: ConnectionId,
    deadline: Timestamp,
    done: Done,
}

#[derive(Debug)]
struct PendingPing {
    line: PingLine,
    sent_at: Timestamp,
    within: Duration,
    done: PingDone,
}

impl ProbeRunner {
    pub(in crate::sim) fn start(options: &ProbeOptions, context: &mut ProcessContext<'_>) -> Self {
        let mut probe = Self {
            tasks: ProbeTasks::new(options),
            sleepers: BTreeMap::new(),
            last_sleeper: 0,
            requests: BTreeMap::new(),
            pings: BTreeMap::new(),
            open: BTreeMap::new(),
        };
        probe.run(context);
        probe
    }

    pub(in crate::sim) fn probe_now(&mut self, context: &mut ProcessContext<'_>, request: ProbeRequest) {
        self.tasks.probe_now(request);
        self.run(context);
    }

    pub(in crate::sim) fn on_timer(&mut self, context: &mut ProcessContext<'_>, sleeper: u64) {
        // The task may not wait any more.
        let _ = self.sleepers.remove(&sleeper).map(|done| done.send(Err(ProbeError::NoAnswer)));
        self.run(context);
    }

    pub(in crate::sim) fn on_kafka_event(&mut self, context: &mut ProcessContext<'_>, delivery: Delivery) {
        let Delivery { connection: line, call, event, .. } = delivery;
        if let (Endpoint::Broker(broker), 0..=1) = (line.endpoint, line.index) {
            self.on_ping_event(PingLine { broker, index: line.index }, call, &event);
        } else {
            self.on_answer(context, line, call, event);
        }
        self.run(context);
    }

    fn on_ping_event(&mut self, line: PingLine, call: CallId, event: &ClientEvent) {
        let throttle_time = match event {
            ClientEvent::Opened => None,
            ClientEvent::Answered { throttle_time, .. } => *throttle_time,
            ClientEvent::Refused => return self.fail_pings(line, PingError::Refused),
            ClientEvent::Closed => return self.fail_pings(line, PingError::Closed),
        };
        let _ = self.pings.remove(&call).map(|pending| pending.done.send(Ok(throttle_time)));
    }

    /// Tells all tasks that wait for this connection why it is lost.
    fn fail_pings(&mut self, line: PingLine, error: PingError) {
        let _ = self.open.remove(&line).map(|done| done.send(Err(error)));
        for (_, pending) in self.pings.extract_if(.., |_, pending| pending.line == line) {
            let _ = pending.done.send(Err(error));
        }
    }

    fn on_answer(&mut self, context: &mut ProcessContext<'_>, line: ConnectionId, call: CallId, event: ClientEvent) {
        match event {
            ClientEvent::Opened => {}
            ClientEvent::Answered { answer, .. } => {
                if let Some(pending) = self.requests.remove(&call) {
                    finish(context, pending, answer_or_error(*answer));
                }
            }
            ClientEvent::Refused | ClientEvent::Closed => {
                let is_capped = matches!(event, ClientEvent::Closed) && line.index == ConnectionId::CHECK;
                let error = if is_capped { ProbeError::ConnectionLimit } else { ProbeError::NoAnswer };
                for (_, pending) in self.requests.extract_if(.., |_, pending| pending.line == line) {
                    finish(context, pending, Err(error));
                }
            }
        }
    }

    pub(in crate::sim) fn expire_requests(&mut self, context: &mut ProcessContext<'_>) {
        let now = context.now();
        for (_, late) in self.pings.extract_if(.., |_, pending| pending.sent_at.plus(pending.within) <= now) {
            let _ = late.done.send(Err(PingError::NoAnswer(late.within)));
        }
        for (_, late) in self.requests.extract_if(.., |_, pending| pending.deadline <= now) {
            context.close(late.line);
            finish(context, late, Err(ProbeError::NoAnswer));
        }
        self.run(context);
    }

    pub(in crate::sim) fn pending_requests(&self) -> usize {
        self.requests.len()
    }

    /// Continues the tasks, and starts the calls that they wait for.
    fn run(&mut self, context: &mut ProcessContext<'_>) {
        self.tasks.set_time(context.now());
        loop {
            let (calls, facts) = self.tasks.run();
            facts.into_iter().for_each(|fact| context.report_fact(fact));
            if calls.is_empty() {
                return;
            }
            for call in calls {
                self.start_call(context, call);
            }
        }
    }

    fn start_call(&mut self, context: &mut ProcessContext<'_>, call: Call) {
        match call {
            Call::Sleep(span, done) => {
                self.last_sleeper = self.last_sleeper.wrapping_add(1);
                self.sleepers.insert(self.last_sleeper, done);
                context.schedule(span, ProcessInput::ProbeTimer(self.last_sleeper));
            }
            Call::Watch(broker) => self.tasks.watch_broker(broker),
            Call::Connect { line, within, done } => {
                let call = context.connect(ping_connection(context, line));
                self.pings.insert(call, PendingPing { line, sent_at: context.now(), within, done });
            }
            Call::Ping { line, within, done } => {
                let call = context.request(ping_connection(context, line), ClusterRequest::ApiVersions);
                self.pings.insert(call, PendingPing { line, sent_at: context.now(), within, done });
            }
            Call::AwaitClose(line, done) => drop(self.open.insert(line, done)),
            Call::Close(line) => {
                context.close(ping_connection(context, line));
                self.fail_pings(line, PingError::Closed);
            }
            Call::Request { peer, connection, request, within, done } => {
                let line = context.connection(peer, connection);
                let deadline = context.now().plus(within);
                let call = context.request(line, request);
                self.requests.insert(call, PendingRequest { line, deadline, done });
            }
        }
    }
}

/// Passes an answer to the task that waits for it.
fn finish(context: &mut ProcessContext<'_>, pending: PendingRequest, answer: Result<Answer, ProbeError>) {
    if pending.line.index == ConnectionId::CHECK {
        context.close(pending.line);
    }
    // The task may not wait any more.
    let _ = pending.done.send(answer);
}

fn ping_connection(context: &ProcessContext<'_>, line: PingLine) -> ConnectionId {
    context.connection(Endpoint::Broker(line.broker), line.index)
}

/// Maps Kafka's error codes to the probe's errors.
fn answer_or_error(answer: Answer) -> Result<Answer, ProbeError> {
    match answer {
        Answer::Error(code) if is_denial(code) => Err(ProbeError::Denied),
        Answer::Error(ResponseError::UnsupportedVersion) => Err(ProbeError::Unsupported),
        Answer::Error(_) => Err(ProbeError::NoAnswer),
        answered => Ok(answered),
    }
}
