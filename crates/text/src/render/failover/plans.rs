//! Plans for people: first their state and the next command, then reasons and steps, then the
//! scores of all candidates.

use std::collections::BTreeSet;

use tanist_model::answer::status::{PlanState, PlanView};
use tanist_model::failover::plan::{Origin, Plan, Precondition, Step};
use tanist_model::failover::ruling::GuardRuling;

use super::choices::ChoicesText;
use super::fast_failover;
use crate::render::audit::history::plan_name;
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, join_and, join_commas, table, table_text, wrap,
};
use crate::render::{Style, sentences};
use crate::{Text, actions, text};

/// Returns one line for each open plan.
pub(crate) fn plans(plans: &[PlanView], style: Style) -> Text {
    if plans.is_empty() {
        return "no open plans\n".into();
    }

    let mut table = table(
        style,
        &["plan", "incident", "reason", "state", "steps", "risk"],
    );
    for view in plans {
        table.add_row([
            view.digest.short(),
            view.incident.to_string(),
            sentences::origin(&view.plan.origin),
            plan_state(&view.state),
            join_commas(
                view.plan
                    .steps
                    .iter()
                    .map(|step| sentences::action(&step.action)),
            ),
            view.plan.risk.to_string(),
        ]);
    }

    text!(
        "{}\nDetails of a plan: {}\n",
        table_text(&table),
        actions::command("tanist plan show PLAN")
    )
}

/// Names the kind of a plan and all its brokers: "the failover of b1 and b4".
pub fn plan_subject(plan: &Plan) -> String {
    match (&plan.origin, plan.isolated_broker()) {
        (Origin::Isolation { broker, .. }, _) => format!("the isolation of {broker}"),
        (_, Some(broker)) => format!("the isolation of {broker}"),
        (Origin::Finding { .. }, None) => {
            let brokers: BTreeSet<_> = plan.failed_brokers().map(|(broker, _)| broker).collect();
            format!("the failover of {}", join_and(brokers))
        }
        (Origin::Failback { broker, .. }, None) => format!("the failback of {broker}"),
        (Origin::Undo { incident, .. }, None) => format!("the undo of {incident}"),
        (Origin::UnwantedRemoval { incident }, None) => {
            format!("the cancellation of a reassignment in {incident}")
        }
        (Origin::Change { change, .. }, None) => format!("the next step of {change}"),
    }
}

/// Says where a plan stands.
pub(crate) fn plan_state(state: &PlanState) -> String {
    match state {
        PlanState::PendingApproval {
            approvals_needed,
            approved_by,
            expires_in,
        } => {
            let approved = match approved_by.len() {
                0 => String::new(),
                _ => format!(
                    "; {} approved it",
                    join_and(approved_by.iter().map(|person| escape(&person.0)))
                ),
            };
            format!(
                "waits for the approval of {} and expires in {}{approved}",
                sentences::people(*approvals_needed),
                duration_text(*expires_in)
            )
        }
        PlanState::InFlight => "is running".to_owned(),
        PlanState::WouldAct => "was not sent because the mode is observe".to_owned(),
        PlanState::Held => "was stopped by the guard".to_owned(),
        PlanState::Finished => "has ended".to_owned(),
    }
}

/// Returns a complete plan.
pub(crate) fn plan(view: &PlanView, style: Style) -> Text {
    let next = match view.state {
        PlanState::PendingApproval { .. } => vec![
            text!("Approve it: {}", actions::approve_plan(&view.digest)),
            text!("Reject it: {}", actions::reject_plan(&view.digest)),
        ],
        PlanState::Finished => vec![text!("What happened: {}", actions::why(view.incident))],
        PlanState::InFlight | PlanState::WouldAct | PlanState::Held => Vec::new(),
    };
    plan_with(view, &next, style)
}

/// Returns a complete plan for a web page that has buttons beside it.
pub fn plan_without_actions(view: &PlanView, style: Style) -> String {
    plan_with(view, &[], style).plain()
}

/// `next` says what people can do with the plan.
fn plan_with(view: &PlanView, next: &[Text], style: Style) -> Text {
    let names = TopicNames::from_map(&view.topics);
    let mut text = wrap(
        &format!("{} {}", plan_name(&view.digest), plan_state(&view.state)),
        style,
    );
    text.extend(next.iter().map(|line| wrap(line, style)));
    let mut lines = vec![String::new()];
    lines.extend(
        view.ruling
            .iter()
            .flat_map(|ruling| ruling_lines(ruling, &names)),
    );

    lines.extend(
        view.review
            .iter()
            .flat_map(|review| crate::render::review_lines(review)),
    );
    lines.extend(view.review.as_deref().and_then(super::review::cited_facts));
    lines.extend(plan_lines(&view.plan, &names));
    lines.push(String::new());
    lines.push(format!(
        "{}, decided in record {}, digest {}",
        view.incident, view.decision_record, view.digest
    ));

    text.extend(lines.iter().map(|line| wrap(line, style)));
    text
}

/// Returns the guard's ruling with every objection.
pub(crate) fn ruling_lines(ruling: &GuardRuling, names: &TopicNames) -> Vec<String> {
    let mut lines = vec![format!("Guard: {}", sentences::ruling(ruling))];
    if let GuardRuling::Held(objections) = ruling {
        lines.extend(
            objections
                .iter()
                .map(|found| format!("  {}: {}", found.name(), sentences::objection(found, names))),
        );
    }
    lines
}

/// Introduces the followers that a plan has chosen for a silent leader.
pub(in crate::render) const LEFT_TO_KAFKA: &str =
    "The silent leader stays for now. If Kafka fences it, Kafka elects these followers";

/// Returns reason, risk, steps, side effects, candidates and undo of a plan.
pub(crate) fn plan_lines(plan: &Plan, names: &TopicNames) -> Vec<String> {
    let mut lines = vec![
        format!("Reason: {}", sentences::origin(&plan.origin)),
        format!("Risk: {}", sentences::risk(plan.risk)),
    ];
    lines.extend(
        plan.parent
            .as_ref()
            .map(|parent| format!("Follows {}", plan_name(parent))),
    );

    lines.push("Steps".to_owned());
    lines.extend(plan.steps.iter().flat_map(|step| step_lines(step, names)));
    if !plan.records_at_risk.is_empty() || !plan.left_in_isr.is_empty() {
        lines.push("Side effects".to_owned());
    }

    lines.extend(
        plan.left_in_isr
            .chunks(1)
            .map(|left| format!("  {}", fast_failover::left_in_isr(left))),
    );
    for risk in &plan.records_at_risk {
        let records = risk.records.map_or_else(
            || "an unknown number of acks=1 records".to_owned(),
            |records| count_text(records, "acks=1 record"),
        );
        lines.push(format!(
            "  {} could lose {records}, and those since the last reading",
            names.partitions(&risk.partitions)
        ));
    }

    lines.extend(ChoicesText::new(&plan.choices, names, usize::MAX).lines());
    if !plan.next_leaders.is_empty() {
        lines.push(format!("{LEFT_TO_KAFKA}:"));
        lines.extend(ChoicesText::new(&plan.next_leaders, names, usize::MAX).lines());
    }
    if !plan.undo.is_empty() {
        lines.push("Replica order that failback and `tanist undo` restore".to_owned());
        lines.extend(plan.undo.iter().map(|original| {
            format!(
                "  {}: {}",
                names.partitions(&original.partitions),
                join_commas(&original.replicas)
            )
        }));
    }

    lines
}

/// Says what a step does and when, without its partitions.
pub fn step_text(step: &Step) -> String {
    format!(
        "{} {}",
        sentences::action(&step.action),
        sentences::when(step.when)
    )
}

fn step_lines(step: &Step, names: &TopicNames) -> Vec<String> {
    let mut lines = vec![format!("  {}. {}", step.number, step_text(step))];
    lines.extend(step.action.moves().iter().map(|moved| {
        format!(
            "     {}: {} becomes {}",
            names.partitions(&moved.partitions),
            join_commas(&moved.old_replicas),
            join_commas(&moved.new_replicas),
        )
    }));

    if !step.preconditions.is_empty() {
        let preconditions = step.preconditions.iter().map(precondition_text);
        lines.push(format!("     only if {}", join_and(preconditions)));
    }

    lines
}

fn precondition_text(precondition: &Precondition) -> String {
    match precondition {
        Precondition::MovesStillValid => {
            "the replicas are unchanged and the new leader is in sync".to_owned()
        }
        Precondition::StillUnreachable(broker) => format!("a majority still cannot reach {broker}"),
        Precondition::StillFailing(broker, kind) => {
            format!(
                "a majority still sees that {}",
                sentences::problem(*kind, *broker)
            )
        }
        Precondition::Reachable(broker) => format!("{broker} is reachable"),
        Precondition::EnoughInSync => "enough replicas are in sync".to_owned(),
        Precondition::NotReassigning => "no reassignment is in progress".to_owned(),
    }
}
