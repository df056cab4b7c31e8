//! Takes the snapshot for a dry run. Another thread makes the dry run itself, so that no failover
//! waits for it.

use crate::broker_views::observed_brokers;
use crate::context::StepContext;
use crate::planning::{PlanningSubject, RequestSender};
use tanist_dry_run::what_if::ClusterSnapshot;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_observe::partition_health::FreshFailures;

/// Takes a snapshot of the cluster, and has another thread make the dry run from it. Any node can
/// do this, because each one reads the whole cluster and gets the reports of the others.
pub(crate) fn order_dry_run(
    context: &mut StepContext<'_>,
    sender: RequestSender,
    request: &OperatorRequest,
) {
    if context.metadata().is_none() {
        return context.answer(
            sender,
            OperatorResponse::Refused(RequestRefusal::NoMetadata),
        );
    }

    let snapshot = context.assemble();
    let readings = context.observations.tracker.readings();
    let failures = FreshFailures::of(&observed_brokers(&snapshot), readings);
    let cluster = Box::new(ClusterSnapshot::new(
        snapshot,
        failures,
        readings,
        &context.options.policy,
        context.now.wall_ms,
    ));

    let subject = match &request.body {
        RequestBody::WhatIf(question) => PlanningSubject::WhatIf(cluster, question.clone()),
        other => PlanningSubject::Snapshot {
            cluster,
            anonymous: *other == RequestBody::Snapshot { anonymous: true },
        },
    };
    context.order_plan(sender, request, subject);
}
