//! Shows alerts that were sent, in the terminal and in the log.

use tanist_model::answer::status::StatusView;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;

use super::AlertText;
use crate::render::Style;
use crate::render::formatting::{quote_final_command, utc_text, wrap};
use crate::{Text, actions, text};

/// Returns the line about an alert for the log of a node.
pub fn alert_log_line(alert: &Notification) -> String {
    format!(
        "alert {} ({}): {}",
        alert.key,
        level_name(alert.level),
        alert_text(alert).plain()
    )
}

/// Returns an alert as text for a list.
pub(in crate::render) fn alert_line(alert: &Notification) -> Text {
    // Show no time for an incident's alert. Its title and level change during the incident, so they
    // may not have applied since the alert began.
    if alert.incident.is_some() {
        return text!("{}: {}", level_name(alert.level), alert_text(alert));
    }

    text!(
        "{} since {} UTC: {}",
        level_name(alert.level),
        utc_text(alert.since_wall_ms),
        alert_text(alert)
    )
}

/// Returns the open alerts, the most urgent first.
pub fn open_alerts(view: &StatusView, style: Style) -> Text {
    if view.alerts.is_empty() && view.trio_leader.is_some() {
        return "There are no open alerts.\n".into();
    }

    let mut alerts: Vec<&Notification> = view.alerts.iter().collect();
    alerts.sort_by_key(|alert| std::cmp::Reverse(alert.level));
    let mut lines: Vec<Text> = alerts.into_iter().map(alert_line).collect();
    if view.trio_leader.is_none() {
        lines.push(text!(
            "This node knows no trio leader, so alerts may be missing. To see why: {}",
            actions::command("tanist status")
        ));
    }

    lines.iter().map(|line| wrap(line, style)).collect()
}

/// Returns the title and the details as one text.
pub(in crate::render) fn alert_text(alert: &Notification) -> Text {
    let AlertText {
        title: mut text,
        details,
        ..
    } = AlertText::of(alert);
    for detail in &details {
        text = quote_final_command(text);
        text += if text.plain().ends_with('.') {
            " "
        } else {
            ". "
        };
        text += detail;
    }

    text
}

pub(in crate::render) fn level_name(level: AlertLevel) -> &'static str {
    match level {
        AlertLevel::Information => "information",
        AlertLevel::Ticket => "ticket",
        AlertLevel::Page => "page",
    }
}
