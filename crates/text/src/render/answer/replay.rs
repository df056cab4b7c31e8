//! `tanist replay`: whether recorded decisions give the same result again, and what other settings
//! would have changed.

use tanist_model::answer::dry_run::{
    DifferenceCause, ReplayDifference, ReplayRefusal, ReplayView, ReplayedDecision, Silence,
    TimeoutEffect,
};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

use super::what_if::{conclusion_text, leader_text};
use crate::render::Style;
use crate::render::audit::history::plan_name;
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, join_and, utc_seconds, wrap,
};
use crate::{Text, actions, text};

pub(crate) fn replay(view: &ReplayView, style: Style) -> Text {
    let names = TopicNames::from_map(&view.topics);
    let mut lines = vec![headline(view)];
    for decision in &view.decisions {
        lines.push(Text::default());
        lines.extend(decision_lines(decision, &names));
    }

    let mut after_first = view
        .decisions
        .iter()
        .skip_while(|decision| decision.difference.is_none() && decision.timeout_effect.is_none())
        .skip(1);
    if view.is_repeatable() && after_first.any(|later| later.timeout_effect.is_none()) {
        lines.push(Text::default());
        lines.push(
            "Each decision is replayed on the cluster as it really was, so the later ones might \
             not have been needed."
                .into(),
        );
    }

    lines.iter().map(|line| wrap(line, style)).collect()
}

fn headline(view: &ReplayView) -> Text {
    let incident = view.question.incident;
    let all = view.decisions.len();
    let differing = view
        .decisions
        .iter()
        .filter(|decision| decision.difference.is_some())
        .count();
    let tried = escape(&join_and(
        view.question
            .set
            .iter()
            .map(|setting| format!("{}={}", setting.name, setting.value)),
    ));

    let decisions = count_text(all, "decision");
    let silence = view.silence.as_ref().map(silence_text);
    match (differing, silence) {
        _ if !view.is_repeatable() => {
            text!("{incident}: the replay differs for {differing} of {decisions}.")
        }
        (0, None) if tried.is_empty() => {
            text!("{incident}: the replay gives the same plan and verdict for {decisions}.")
        }
        (0, None) => text!("{incident}: {tried} would have changed nothing in {decisions}."),
        (0, Some(silence)) => text!("{incident}: {silence}"),
        (_, silence) => {
            let silence = silence
                .map(|text| format!(" Also, {text}"))
                .unwrap_or_default();
            text!("{incident}: {tried} would have changed {differing} of {decisions}.{silence}")
        }
    }
}

/// Says how a different `detect.timeout` would have changed Tanist's reaction to a time in which a
/// broker did not respond.
fn silence_text(silence: &Silence) -> String {
    let Silence {
        broker,
        lasted,
        recorded_timeout,
        tried_timeout,
        ..
    } = *silence;
    let with = format!(
        "with a timeout of {} instead of {}",
        duration_text(tried_timeout),
        duration_text(recorded_timeout)
    );
    let silent = duration_text(lasted);
    let apart = duration_text(tried_timeout.abs_diff(recorded_timeout));
    match silence.effect() {
        TimeoutEffect::Sooner => {
            format!("{with}, Tanist would have decided {apart} sooner.")
        }
        TimeoutEffect::Later => {
            let kafka = if tried_timeout >= DEFAULT_SESSION_TIMEOUT {
                " By then, Kafka may have replaced the leaders itself."
            } else {
                ""
            };
            format!(
                "{with}, Tanist would have decided {apart} later, because {broker} was silent \
                 for at least {silent}.{kafka}"
            )
        }
        TimeoutEffect::NotMade => {
            format!(
                "{with}, Tanist would have done nothing about this silence, because {broker} \
                 responded again after {silent}."
            )
        }
        TimeoutEffect::Unknown | TimeoutEffect::NotReplayed => format!(
            "it is not known what Tanist would have done {with}. The audit records show that \
             {broker} was silent for {silent}, but not when it responded again."
        ),
    }
}

fn decision_lines(decision: &ReplayedDecision, names: &TopicNames) -> Vec<Text> {
    let ReplayedDecision {
        record,
        wall_ms,
        recorded,
        difference,
        timeout_effect,
    } = decision;
    let finding = recorded
        .finding
        .map(|kind| format!(", {kind}"))
        .unwrap_or_default();

    let compared = match (difference, &recorded.plan) {
        (Some(_), _) => "differs".to_owned(),
        (None, Some(plan)) if recorded.reaction.has_plan_to_run() => {
            format!("the same {}", plan_name(plan))
        }
        (None, _) => "the same verdict".to_owned(),
    };
    let result = match timeout_effect {
        None => compared,
        Some(_) if difference.is_some() => compared,
        Some(TimeoutEffect::Sooner) => "would come sooner, so its plan could differ".to_owned(),
        Some(TimeoutEffect::Later) => "would come later, so its plan could differ".to_owned(),
        Some(TimeoutEffect::NotMade) => "would not have been decided".to_owned(),
        Some(TimeoutEffect::Unknown) => "might not have been decided".to_owned(),
        Some(TimeoutEffect::NotReplayed) => {
            "not replayed, because it depends on the decisions before it".to_owned()
        }
    };
    let mut lines = vec![text!(
        "record {record}, {} UTC{finding}: {result}",
        utc_seconds(*wall_ms)
    )];

    let Some(ReplayDifference {
        cause,
        again,
        leaders,
    }) = difference
    else {
        let label = timeout_effect.map_or("", |_| "recorded: ");
        lines.push(text!("  {label}{}", conclusion_text(recorded, names)));
        return lines;
    };

    lines.push(text!("  recorded: {}", conclusion_text(recorded, names)));
    lines.push(text!("  replayed: {}", conclusion_text(again, names)));
    if again.finding != recorded.finding {
        lines.push(text!(
            "  The finding is {}.",
            again
                .finding
                .map_or_else(|| "none".to_owned(), |kind| kind.to_string())
        ));
    }

    let reads_the_same = again.steps == recorded.steps
        && again.reaction == recorded.reaction
        && again.finding == recorded.finding;
    if reads_the_same && leaders.is_empty() {
        lines.push("  Only details differ, such as scores or the order of replicas.".into());
    }

    lines.extend(leaders.iter().map(|other| {
        let [again, recorded] = [other.again, other.recorded].map(leader_text);
        text!(
            "  The new leader of {} is {again} instead of {recorded}.",
            names.partitions(&other.partitions)
        )
    }));
    lines.extend(match cause {
        DifferenceCause::TriedSettings => None,
        DifferenceCause::OtherRules => Some(text!(
            "  Evidence and settings are the recorded ones. If the same release of Tanist has \
             written the record, report this as a bug, with the output of `{}`.",
            actions::command(format!("tanist audit show {record} -o json"))
        )),
    });

    lines
}

pub(crate) fn replay_refusal(why: &ReplayRefusal) -> Text {
    match why {
        ReplayRefusal::NoDecisions(incident) => {
            text!(
                "the audit log has no decision of {incident}: see `{}`",
                actions::audit_list()
            )
        }
        ReplayRefusal::SettingsUnknown(record) => text!(
            "cannot replay record {record}, because its settings are missing or belong to \
             another version of Tanist: use a complete export, and the version that wrote it"
        ),
        ReplayRefusal::CannotTry { name, possible } => text!(
            "cannot try {}, because the audit records do not show its effect. These settings work: \
             {}",
            escape(name),
            join_and(possible)
        ),
        ReplayRefusal::InvalidValue { name, why } => {
            text!("{} has an invalid value: {}", escape(name), escape(why))
        }
    }
}
