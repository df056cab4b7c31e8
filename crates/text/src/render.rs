//! Turns answers and audit records into text for people: first the result, then the reasons, then
//! the numbers.
//!
//! Names that come from users of the Kafka cluster, such as topics and racks, are escaped before
//! they reach a terminal.

pub mod alerts;
pub mod answer;
pub mod audit;
mod change;
pub mod failover;
pub mod formatting;
mod kafka;
pub mod sentences;

pub use alerts::open_alerts;
pub use answer::broker::{BrokerOverview, broker_overview};
pub use answer::capacity::{capacity_headline, full_in, kept_for};
pub use answer::doctor::{checkup, checkup_verdict};
pub use answer::events::{event_rows, past_partition};
pub use answer::impact::{
    add_leadership, add_partition_leader, add_topic_leaders, impact_text, leadership_text,
};
pub use answer::overview::{IncidentAnswers, Overview, Urgency, overview};
pub use answer::replication::{age_note, effective_value, problem_text};
pub use answer::restart_check::{before_restart, restart_objections};
pub use answer::risks::{largest_topics, listed_risk_text, no_risks_text, risk_text, targets_text};
pub use answer::{answer, answer_text, choice_label, model_turn, other_commands, role_source};
pub use audit::cost::{kafka_alone_text, outage_text, write_outage_text, writes_text};
pub use audit::first_answers::FirstAnswers;
pub use audit::history::{missing_audit_records, record_log_line, unknown_period, unwatched_text};
pub use audit::incident::{
    IncidentStory, RecordText, Stage, WaitedFor, consumer_groups, incident_markdown,
    incident_story, interventions_text, record_texts, response_text, totals,
};
pub use change::advice::advice_text;
pub use change::demotions::demotion_text;
pub use change::effect::effect_table;
pub use change::plan::{RefusalParts, change_facts, refusal_parts};
pub use change::requests::request_effect;
pub use change::requests::request_text;
pub use change::restart::{restart_lines, restart_next, restart_phase, restart_record};
pub use change::status::{change_line, change_record, change_status, requester};
pub use failover::plans::{plan_subject, plan_without_actions, step_text};
pub use failover::review::{exam_text, failure_text, no_review, review_lines};
pub use formatting::{
    bytes_text as bytes, count_text, duration_text as duration, escape, time_text,
};
pub use kafka::acls::{acls, recovery_permission_hint};
pub use kafka::probe_errors::{hidden_by_kafka, probe_error_line};

pub use answer::status::{hindrances, node_list, node_role};
pub use audit::why::{MINUTE_MS, ReadFrom, add_missing_leader, moment_ms, why, why_unknown};
pub use kafka::timeouts::timeout_advice;

/// How text is laid out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Style {
    /// Units: columns of the terminal.
    pub width: u16,
    /// Whether text may have colours.
    pub colour: Colour,
}

/// Whether text may have colours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    /// For files and pipes.
    Plain,
    /// For terminals.
    Ansi,
}

impl Style {
    /// Returns the style for files and pipes.
    pub fn plain(width: u16) -> Self {
        Self {
            width,
            colour: Colour::Plain,
        }
    }
}

#[cfg(test)]
mod tests;
