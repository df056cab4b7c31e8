//! Runs the production actuator in a simulated process.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::control::event::{Event, NodeRole, OperationId, StepResult};
use crate::kafka::StepSender;
use crate::kafka::timing::{READ_BACK_TIMEOUT, RECONNECT_INTERVAL};
use crate::model::ids::{BrokerId, Term};
use crate::model::plan::Step;

use super::executor::Executor;
use super::injected_bug::InjectedBug;
use super::kafka::protocol::Delivery;
use super::kafka_client::{PendingCalls, SimulatedClient};
use super::process_context::ProcessContext;
use super::process_input::ProcessInput;

/// ID for opening connections.
const WARM_OPERATION: OperationId = OperationId(u64::MAX - 1);

pub(in crate::sim) struct ActuatorRunner {
    actuator: Arc<StepSender<SimulatedClient>>,
    operations: Executor<Option<Event>>,
    calls: PendingCalls,
    results: Vec<Event>,
}

impl ActuatorRunner {
    pub(in crate::sim) fn new(brokers: Vec<BrokerId>, bug: InjectedBug) -> Self {
        let (client, calls) = PendingCalls::new(brokers, bug);
        let actuator = Arc::new(StepSender::new(client));
        Self { actuator, operations: Executor::default(), calls, results: Vec::new() }
    }

    pub(in crate::sim) fn set_role(&self, role: NodeRole) {
        self.calls.set_role(role);
    }

    /// Opens missing connections, now and every few seconds.
    pub(in crate::sim) fn warm(&mut self, context: &mut ProcessContext<'_>) {
        context.schedule(RECONNECT_INTERVAL, ProcessInput::WarmActuator);
        let actuator = Arc::clone(&self.actuator);
        self.start(context, WARM_OPERATION, async move {
            actuator.warm().await;
            None
        });
    }

    pub(in crate::sim) fn apply(
        &mut self,
        context: &mut ProcessContext<'_>,
        operation: OperationId,
        step: Step,
        (term, within): (Term, Duration),
    ) {
        self.calls.set_step(&step);
        let actuator = Arc::clone(&self.actuator);
        self.start(context, operation, async move {
            let result = actuator.apply(&step, term, within).await;
            Some(Event::StepFinished { operation, result: StepResult::new(&step, result) })
        });
    }

    pub(in crate::sim) fn read_back(
        &mut self,
        context: &mut ProcessContext<'_>,
        operation: OperationId,
        excluded: BTreeSet<BrokerId>,
    ) {
        let actuator = Arc::clone(&self.actuator);
        self.start(context, operation, async move {
            let result = actuator.read_back(&excluded, READ_BACK_TIMEOUT).await;
            Some(Event::ReadBack { operation, result })
        });
    }

    pub(in crate::sim) fn on_timeout(&mut self, context: &mut ProcessContext<'_>, call: u64) {
        self.calls.on_timeout(context, call);
        self.run(context);
    }

    pub(in crate::sim) fn on_kafka_event(&mut self, context: &mut ProcessContext<'_>, delivery: Delivery) {
        self.calls.on_kafka_event(context, delivery);
        self.run(context);
    }

    pub(in crate::sim) fn take_results(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.results)
    }

    pub(in crate::sim) fn pending_requests(&self) -> usize {
        self.calls.len()
    }

    fn start(
        &mut self,
        context: &mut ProcessContext<'_>,
        operation: OperationId,
        task: impl Future<Output = Option<Event>> + Send + 'static,
    ) {
        self.operations.spawn(operation.0, task);
        self.run(context);
    }

    /// Continues all operations until they wait for Kafka or for time to pass.
    fn run(&mut self, context: &mut ProcessContext<'_>) {
        self.calls.set_time(context.now());
        while let Some((operation, result)) = self.operations.poll_next() {
            if let Poll::Ready(event) = result {
                self.results.extend(event);
            }
            self.calls.start_new(context, OperationId(operation));
        }
    }
}
