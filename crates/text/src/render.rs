//! Turns answers and records into text for people: first the result, then the reasons, then the
//! numbers.
//!
//! Names that come from users of the Kafka cluster, such as topics and racks, are escaped before
//! they reach a terminal.

pub mod access;
mod acls;
mod advice;
pub mod alerts;
mod answer;
pub mod audit_list;
mod capacity;
mod change_effect;
mod change_status;
mod changes;
pub mod choices;
mod cost;
mod demotions;
mod doctor;
mod events;
pub mod fast_failover;
pub mod formatting;
pub mod groups;
mod history;
pub mod house_rules;
mod impact;
mod incident;
pub mod json;
mod overview;
mod plans;
mod probe_errors;
pub mod prompt;
mod recovery;
mod replay;
mod replication;
mod requests;
mod restart;
mod restart_check;
mod review;
mod risks;
pub mod sentences;
mod status;
mod timeline;
mod timeouts;
pub mod trends;
pub mod what_if;
mod why;

pub use acls::{acls, recovery_right_hint};
pub use advice::advice_text;
pub use alerts::open_alerts;
pub use answer::{answer, answer_text, model_turn, other_commands, role_source};
pub use capacity::{capacity_headline, full_in, kept_for};
pub use change_effect::effect_table;
pub use change_status::{change_line, change_record, change_status, requester};
pub use changes::{RefusalParts, change_facts, refusal_parts};
pub use cost::{kafka_alone_text, outage_text, write_outage_text, writes_text};
pub use demotions::demotion_text;
pub use doctor::{checkup, checkup_verdict};
pub use events::{event_rows, past_partition};
pub use formatting::{
    bytes_text as bytes, count_text, duration_text as duration, escape, time_text,
};
pub use history::{missing_records, record_log_line, unknown_period};
pub use impact::{add_leadership, impact_text, leadership_text};
pub use incident::{
    IncidentStory, RecordText, Stage, WaitedFor, consumer_groups, incident_markdown,
    incident_story, record_texts, response_text, totals,
};
pub use overview::{IncidentAnswers, Overview, Urgency, overview};
pub use plans::{plan_without_actions, step_text};
pub use probe_errors::{hidden_by_kafka, probe_error_line};
pub use replication::problem_text;
pub use requests::request_text;
pub use restart::{restart_lines, restart_next, restart_phase, restart_record};
pub use restart_check::restart_objections;
pub use review::{exam_text, failure_text, no_review, review_lines};
pub use risks::{largest_topics, listed_risk_text, risk_text, targets_text};

pub use status::node_role;
pub use timeouts::timeout_advice;
pub use why::{MINUTE_MS, ReadFrom, add_missing_leader, moment_ms, why, why_unknown};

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
