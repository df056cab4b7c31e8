//! The page `Settings`: what Tanist may do, and the settings that people can change while it runs.

use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::parts::{self, Sign};
use super::people;
use super::site::{Page, Site};
use crate::server::access::Visitor;
use tanist_model::answer::change::ChangeSummary;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::input::Reason;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_model::settings::changeable::{HOUSE_RULES, TANIST_SETTINGS};
use tanist_model::settings::mode::Mode;
use tanist_text::Text;
use tanist_text::render::{self, Style};

/// The page lists at most this many past changes of settings.
const HISTORY_MAX: usize = 10;

/// The width of the text of `tanist doctor`.
const DOCTOR_COLUMNS: u16 = 110;

const REASON_FIELD: &str = "/change/propose/request/tanist_setting/reason";
const MODES: [(Mode, &str, &str); 3] = [
    (
        Mode::Observe,
        "Observe",
        "It changes nothing, and records what it would do.",
    ),
    (Mode::Approve, "Approve", "Each plan waits for a person."),
    (
        Mode::Auto,
        "Auto",
        "It sends plans at once if they can be undone in seconds.",
    ),
];

pub(super) async fn page(site: &Site, status: &StatusView) -> Page {
    let parts = vec![
        verdict(status, &site.visitor),
        mode(status, &site.visitor),
        house_rules(status, site),
        others(status, site),
        people::part(site).await,
        receivers(site),
        permissions(site).await,
        history(status, site).await,
        files(status, site),
    ];

    Page {
        title: "Settings".to_owned(),
        tab: Tab::Settings,
        parts,
    }
}

fn verdict(status: &StatusView, visitor: &Visitor) -> Markup {
    let hindrances = render::hindrances(status, str::to_owned);
    if !hindrances.is_empty() {
        let headline = match status.paused {
            Some(_) => "Tanist is paused.",
            None => "Tanist cannot act now.",
        };
        let why = with_controls(&Text::join(hindrances, " "), visitor);
        return parts::verdict(Sign::Warning, headline, &why);
    }

    let (headline, more) = match status.mode {
        Mode::Observe => (
            "Tanist only watches.",
            "It changes nothing in Kafka, and records what it would do.",
        ),
        Mode::Approve => (
            "Tanist asks before it acts.",
            "Each plan waits until a person approves it.",
        ),
        Mode::Auto => (
            "Tanist acts by itself if it can undo the plan.",
            "All other plans wait for a person.",
        ),
    };
    parts::verdict(Sign::Good, headline, more)
}

fn change(name: &str, value: &str) -> RequestBody {
    let name = name.to_owned();
    let value = Some(value.to_owned());
    let reason = Some(Reason::to_fill_in());
    RequestBody::Change(ChangeCommand::propose(ChangeRequest::TanistSetting {
        name,
        value,
        reason,
    }))
}

fn mode(status: &StatusView, visitor: &Visitor) -> Markup {
    let request = change("act.mode", status.mode.name());
    let may_change = parts::may(visitor, &request);
    html! {
        section.part id="mode" {
            h2 { "What may Tanist do?" }
            form.part method="post" action="/do" {
                (parts::request(&request))
                fieldset.choice disabled[!may_change] {
                    legend.visually-hidden { "Mode" }
                    @for (mode, name, effect) in MODES { label {
                        input type="radio" name="/change/propose/request/tanist_setting/value"
                            value=(mode.name())
                            checked[mode == status.mode];
                        " " b { (name) } " " span { (effect) }
                    } }
                }
                @if !may_change {
                    p.soft { "Only an admin can change the settings on this page." }
                } @else {
                    p.actions {
                        (parts::reason(REASON_FIELD, 14)) " "
                        button.button { "Change the mode" } " "
                        span.soft {
                            "Limiting Tanist takes effect at once. Allowing it more needs an \
                             approval." }
                    }
                }
            }
        }
    }
}

fn house_rules(status: &StatusView, site: &Site) -> Markup {
    let changed = status
        .settings
        .get(HOUSE_RULES)
        .map(|changed| &changed.value);
    let list = changed.or(site.options.settings.get(HOUSE_RULES));
    let rules: Vec<String> = list
        .and_then(|list| serde_json::from_str(list).ok())
        .unwrap_or_default();
    let request = change(HOUSE_RULES, "[]");
    let has_model = site.options.settings.contains_key("llm.url");

    html! {
        section.part id="rules" {
            (parts::heading("House rules",
                "If the language model says that a change or a failback breaks one, it waits for \
                 a person."))
            @if !rules.is_empty() { ol.rules { @for rule in &rules { li { (rule) } } } }
            @if !has_model {
                p.soft {
                    "Only a language model can check rules. Name one in " code { "llm.url" } " and "
                    code { "llm.model" } "."
                }
            } @else if rules.is_empty() {
                p.soft {
                    "There are none yet. With rules, the names of topics and racks go to the \
                     model's server." }
            }
            @if parts::may(&site.visitor, &request) && (has_model || !rules.is_empty()) { details {
                summary.link { "Change the rules" }
                form.part method="post" action="/do" {
                    (parts::request(&request))
                    textarea name="/change/propose/request/tanist_setting/value"
                        aria-label="One rule on each line" rows="5"
                        placeholder="One rule on each line" required { (rules.join("\n")) }
                    p.actions {
                        (parts::reason(REASON_FIELD, 14)) " "
                        button.button { "Request the change" } " "
                        span.soft {
                            "It needs an approval. To remove all rules, write " code { "[]" } "."
                        }
                    }
                }
            } }
        }
    }
}

fn others(status: &StatusView, site: &Site) -> Markup {
    html! {
        section.part id="others" {
            (parts::heading("Settings that can change without a restart",
                "They apply on all nodes. To use the files of the nodes again, write “default”."))
            @for setting in TANIST_SETTINGS
                .iter()
                .filter(|setting| !["act.mode", HOUSE_RULES].contains(&setting.name))
            {
                @let changed = status.settings.get(setting.name);
                @let in_file = site.options.settings.get(setting.name).map_or(
                    "",
                    |value| value.trim_matches('"'),
                );
                @let value = changed.map_or(in_file, |changed| changed.value.as_str());
                @let request = change(setting.name, value);
                article.change.brief id=(setting.name) {
                    div {
                        h3 { code { (setting.name) } " is " (value) }
                        p.soft { "It decides " (setting.effect) "." }
                        @if let Some(changed) = changed { p.soft.small {
                            (changed.by.name()) " changed it at "
                            (render::time_text(changed.wall_ms, status.now_wall_ms)) "."
                        } }
                    }
                    @if request.rule().role <= site.visitor.role {
                        (parts::form(&request, &html! {
                            input name="/change/propose/request/tanist_setting/value"
                                aria-label="New value" value=(value) required size="5";
                            (parts::reason(REASON_FIELD, 14))
                        }, &html! { button.button { "Change" } }))
                    }
                }
            }
        }
    }
}

fn receivers(site: &Site) -> Markup {
    let test = RequestBody::TestAlerts {
        level: AlertLevel::Information,
    };
    html! {
        section.part id="receivers" {
            header {
                div {
                    h2 { "Who is told?" } " "
                    p { "Tanist tells people about each problem once." }
                }
                @if !site.options.receivers.is_empty() {
                    " " (parts::button(&site.visitor, &test, "Send a test", false))
                }
            }
            @if site.options.receivers.is_empty() {
                p {
                    "There is no receiver yet. Name one in the settings files, such as "
                    code { "alerts.alertmanager.urls" } "."
                }
            } @else {
                table.table {
                    thead { tr { th scope="col" { "Receiver" } th scope="col" { "Gets" } } }
                    tbody { @for (name, level) in &site.options.receivers { tr {
                        th scope="row" { (name) }
                        td { (match level {
                            AlertLevel::Information => "everything",
                            AlertLevel::Ticket => "pages and tickets",
                            AlertLevel::Page => "pages",
                        }) }
                    } } }
                }
            }
        }
    }
}

/// What Kafka lets Tanist do, as `tanist doctor` says it.
async fn permissions(site: &Site) -> Markup {
    let answer = site.ask(RequestBody::Checkup).await;
    html! {
        section.part id="permissions" { @if let OperatorResponse::Checkup(view) = answer {
            h2 { "What can Tanist do on this cluster?" }
            p { (render::checkup_verdict(&view.checkup)) "." }
            details {
                summary.link { "Show all abilities, and how long clients wait after a failure" }
                (parts::text(&render::checkup(&view, Style::plain(DOCTOR_COLUMNS)).plain()))
            }
        } }
    }
}

async fn history(status: &StatusView, site: &Site) -> Markup {
    let changes = super::changes::list(site).await;
    let is_own =
        |change: &&ChangeSummary| matches!(change.request, ChangeRequest::TanistSetting { .. });
    let own: Vec<&ChangeSummary> = changes.iter().filter(is_own).take(HISTORY_MAX).collect();
    html! {
        section.part id="history" { @if !own.is_empty() {
            h2 { "Who changed what" }
            table.table {
                thead { tr {
                    th scope="col" { "Time (UTC)" }
                    th scope="col" { "Who" }
                    th scope="col" { "Request" }
                    th.wide scope="col" { "Result" }
                } }
                tbody { @for change in own { tr {
                    td.nowrap { (render::time_text(change.requested_wall_ms, status.now_wall_ms)) }
                    td { (render::requester(change)) }
                    td { (render::request_text(&change.request)) }
                    td.wide { (with_controls(&render::change_status(change), &site.visitor)) }
                } } }
            }
        } }
    }
}

/// All settings of this node. Passwords are in files of their own, so there are none here.
fn files(status: &StatusView, site: &Site) -> Markup {
    html! {
        section.part id="files" {
            details {
                summary.link { "Show the settings file of this node, with the defaults" }
                dl.facts {
                    @for (name, value) in site.options.settings.iter() {
                        dt { code { (name) } }
                        dd {
                            (value)
                            @if let Some(changed) = status.settings.get(name) {
                                ", but changed to " b { (changed.value) }
                            }
                        }
                    }
                }
            }
        }
    }
}
