//! Texts about access to Tanist: logins, refused requests, and the settings files of the nodes.

use crate::render::alerts::AlertText;
use crate::render::formatting::{count_text, escape, join_and, texts, utc_text};
use tanist_model::basics::ids::NodeId;
use tanist_model::operator::access::{
    Login, LoginKind, RefusalBatch, RefusalCause, Refusals, RefusedRequests,
};
use tanist_model::settings::node::{ComparedSetting, NodeSettings};

/// Returns a part of a sentence, such as "with a token from 192.0.2.1 at n2".
pub fn login_text(login: &Login) -> String {
    let mut words = vec![login_kind(login.kind).to_owned()];
    if let Some(address) = &login.address {
        words.push(format!("from {}", escape(address)));
    }
    if let Some(node) = login.node {
        words.push(format!("at {node}"));
    }
    words.join(" ")
}

fn login_kind(kind: LoginKind) -> &'static str {
    match kind {
        LoginKind::Anonymous => "without a login",
        LoginKind::Socket => "on the Unix socket",
        LoginKind::Token => "with a token",
        LoginKind::Certificate => "with a client certificate",
        LoginKind::PageToken => "on the web page with a token",
        LoginKind::IdentityProvider => "on the web page through the identity provider",
    }
}

/// Says how many requests a node has refused, with an example. Prefers an example whose sender is
/// known.
pub(crate) fn refusals_summary(node: NodeId, refusals: &Refusals) -> String {
    let total = refusals.total();
    let start = format!("{node} refused {}", count_text(total, "request"));
    match refusals.listed.iter().min_by_key(|one| one.by.is_none()) {
        Some(one) if one.count == total => format!("{start} {}", refused_text(one)),
        Some(one) => format!("{start}, {} of them {}", one.count, refused_text(one)),
        None => start,
    }
}

pub(crate) fn refusal_lines(batch: &RefusalBatch) -> Vec<String> {
    let Refusals { listed, unlisted } = &batch.refusals;
    let mut lines = vec![format!("Until {} UTC:", utc_text(batch.until_wall_ms))];
    for one in listed {
        let count = count_text(one.count, "request");
        lines.push(format!("  {count} {}", refused_text(one)));
    }
    if *unlisted > 0 {
        lines.push(format!(
            "  {unlisted} more, which the node has only counted"
        ));
    }
    lines
}

fn refused_text(requests: &RefusedRequests) -> String {
    let why = match &requests.why {
        RefusalCause::NoLogin => "a login is required".to_owned(),
        RefusalCause::WrongToken => "the token is not valid".to_owned(),
        RefusalCause::PlainText => "other machines must use TLS".to_owned(),
        RefusalCause::NotConfirmed => "the provider did not confirm the person".to_owned(),
        RefusalCause::NoRole => "this person may not sign in".to_owned(),
        RefusalCause::MissingRole { request, needed } => {
            format!("{} needs the role {needed}", escape(request))
        }
        RefusalCause::NeedsOtherPerson => "another person must approve".to_owned(),
    };

    let login = login_text(&requests.login);
    match &requests.by {
        Some(person) => format!("by {} {login}: {why}", escape(&person.0)),
        None => format!("{login}: {why}"),
    }
}

fn setting_name(setting: ComparedSetting) -> &'static str {
    match setting {
        ComparedSetting::Roles => "api.roles",
        ComparedSetting::IsolateCommand => "isolate.command",
        ComparedSetting::Receivers => "the receivers of alerts",
    }
}

fn setting_names(settings: &[ComparedSetting]) -> String {
    join_and(settings.iter().copied().map(setting_name))
}

pub(crate) fn settings_summary(node: NodeId, changed: &[ComparedSetting]) -> String {
    if changed.is_empty() {
        return format!("{node} reported its settings file for the first time");
    }
    format!("{node} started with a change to {}", setting_names(changed))
}

pub(crate) fn settings_lines(settings: &NodeSettings) -> Vec<String> {
    let name = setting_name(ComparedSetting::Roles);
    let mut lines = vec![match settings.digests.get(&ComparedSetting::Roles) {
        Some(digest) => format!("  {name}: digest {}", digest.short()),
        None => format!("  {name}: not set"),
    }];

    for (person, role) in &settings.roles {
        lines.push(format!("  {} has the role {role}", escape(&person.0)));
    }
    if settings.unlisted_roles > 0 {
        lines.push(format!(
            "  and {}",
            count_text(settings.unlisted_roles, "more role")
        ));
    }
    lines
}

/// Says in which settings the file of `node` differs from that of `other`, and what to do.
pub fn settings_difference(node: NodeId, other: NodeId, settings: &[ComparedSetting]) -> String {
    format!(
        "The settings of {node} differ from those of {other} in {}. Make the files agree, and \
         restart the node whose file you change.",
        setting_names(settings)
    )
}

/// Says that a setting which people have changed does not apply on this node.
pub fn unknown_setting(name: &str) -> String {
    format!(
        "This node does not understand the changed value of {}, and ignores it while it leads: \
         upgrade it.",
        escape(name)
    )
}

/// Returns the alert for the sentences of [`settings_difference`].
pub fn settings_differ(differences: Vec<String>) -> AlertText {
    AlertText::new(
        "the Tanist nodes have different settings",
        texts(differences),
    )
}
