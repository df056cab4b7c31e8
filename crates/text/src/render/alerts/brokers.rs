//! The texts of the alerts about brokers that pause, respond slowly, refuse authentication or
//! connections, or have recovered, and about Kafka's controllers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, ControllerId};
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::ProbeError;
use tanist_model::kafka::authentication::AuthenticationFailure;

use super::{AlertText, ENDS_SOON};
use crate::render::formatting::{duration_text, join_and};
use crate::{Text, actions, text};

pub(super) const PAUSE_CAUSES: &str = "Frequent causes are garbage collection with too small a heap, and a \
    disk that hangs. Check the broker's GC log, then the disks and the CPU of its host.";

/// Describes brokers that work at the moment, but keep pausing.
pub fn pauses(brokers: impl IntoIterator<Item = BrokerId>) -> AlertText {
    let names: Vec<BrokerId> = brokers.into_iter().collect();
    let keep = if names.len() == 1 { "keeps" } else { "keep" };
    AlertText::new(
        format!("{} {keep} pausing for seconds", join_and(names)),
        vec![PAUSE_CAUSES.into()],
    )
}

/// Describes a broker that has failed at least three times within a day.
pub fn keeps_failing(broker: BrokerId) -> AlertText {
    AlertText::new(
        format!("{broker} keeps failing"),
        vec![
            "It has failed at least three times within 24 h. Look for the cause in its log, in its \
             GC log, and on its host."
                .into(),
            text!("Details: {}", actions::ask_why(&broker.to_string())),
        ],
    )
}

/// Describes brokers that work, but slowly. `response_times` has those that respond slowly, and
/// `late_followers` those that replicate late. For `to_demote`, the alert offers a command that
/// moves their leadership to faster brokers.
pub fn slow_brokers(
    response_times: &BTreeMap<BrokerId, Duration>,
    to_demote: BTreeSet<BrokerId>,
    late_followers: &BTreeSet<BrokerId>,
) -> AlertText {
    let mut titles = Vec::new();
    let mut details = Vec::new();

    if let Some(slowest) = response_times.values().max() {
        titles.push(format!(
            "requests to {} take about {}",
            join_and(response_times.keys()),
            duration_text(*slowest)
        ));

        let mut response =
            text!("Tanist does not replace them as leaders, because they still work.");
        if !to_demote.is_empty() {
            let demote = actions::change(&ChangeRequest::Demote {
                brokers: to_demote,
                end: DemotionEnd::default(),
            });
            response += &text!(" To let faster brokers lead: {}", demote);
        }
        details.push(response);
        details.push(
            "Check the CPUs and disks of their hosts, and the network between them and their \
             clients."
                .into(),
        );
    }

    if !late_followers.is_empty() {
        let names = join_and(late_followers);
        let fetch = if late_followers.len() == 1 {
            "replicates"
        } else {
            "replicate"
        };
        titles.push(format!("{names} {fetch} records more than a second late"));
        details.push(text!(
            "Kafka keeps {names} in the ISRs, so each acks=all write to these partitions takes as \
             long. Check the disks of {names}, and the network between the brokers."
        ));
    }

    AlertText::new(titles.join(", and "), details)
}

/// Describes brokers whose incidents have ended.
pub fn recovered(brokers: &[BrokerId]) -> AlertText {
    AlertText::new(in_sync_title(brokers), vec![ENDS_SOON.into()])
}

pub(super) fn in_sync_title(brokers: &[BrokerId]) -> String {
    let is = if brokers.len() == 1 { "is" } else { "are" };
    format!("{} {is} back and in sync", join_and(brokers))
}

/// Describes controllers that are down. `has_spare` says whether the controllers would keep their
/// majority if one more failed.
pub fn controllers_down(down: &[ControllerId], has_spare: bool) -> AlertText {
    let names = join_and(down);
    let title = match down {
        [_] => format!("the Kafka controller {names} is down"),
        _ => format!("the Kafka controllers {names} are down"),
    };
    let risk = "If one more controller fails, no partition can get a new leader.".to_owned();
    let next = format!("Start or restart {names}, or check the network between the controllers.");
    AlertText::new(
        title,
        (!has_spare)
            .then_some(risk)
            .into_iter()
            .chain([next])
            .map(Text::from)
            .collect(),
    )
}

/// Describes brokers that reject Tanist's credentials although other brokers accept them, and that
/// no longer receive writes.
pub fn authentication_refused(brokers: &BTreeMap<BrokerId, AuthenticationFailure>) -> AlertText {
    let names = join_and(brokers.keys());
    let reasons: BTreeSet<&str> = brokers.values().map(|failure| failure.name()).collect();

    let title = format!("writes to {names} have stopped, and authentication fails there");
    let details = vec![
        text!(
            "Tanist cannot authenticate to {names} ({}), but other brokers accept the same \
             credentials. Clients are probably refused too.",
            join_and(reasons)
        ),
        "Tanist starts no failover, because a failed authentication does not prove that a broker \
         has failed."
            .into(),
        text!(
            "Look for the reason in the log of {names}. Compare the users, the certificates and \
             the keys of the identity provider with those of the other brokers."
        ),
    ];
    AlertText::new(title, details)
}

/// Describes brokers to which new connections fail, with the reasons. `concerns_all` says whether
/// they are several, and all other brokers are unreachable. `authentication_failures` are the texts
/// from [`super::authentication_failed`] for the connections that fail at authentication.
pub fn new_connections_fail(
    brokers: &BTreeMap<BrokerId, ProbeError>,
    concerns_all: bool,
    authentication_failures: BTreeSet<String>,
) -> AlertText {
    let title = match concerns_all {
        true => "new connections to all brokers fail".to_owned(),
        false => format!("new connections to {} fail", join_and(brokers.keys())),
    };
    let has_expired = |error: &ProbeError| {
        *error == ProbeError::AuthenticationFailed(AuthenticationFailure::CertificateExpired)
    };
    let next_step = if brokers.values().any(has_expired) {
        "A broker's certificate has expired or is not valid yet. Renew it, or correct the clocks."
    } else {
        "The log of the broker says why. Check whether its certificate has expired, whether it \
         has too many open files, and its settings max.connections and max.connections.per.ip. \
         If a proxy is in front of it, check that proxy's target."
    };

    let consequence = "Open connections still work. Unless only Tanist is refused, clients fail \
        when they connect again. Until this is fixed, restart neither brokers nor clients.";
    let details = [consequence, next_step]
        .map(str::to_owned)
        .into_iter()
        .chain(authentication_failures)
        .map(Text::from)
        .collect();
    AlertText::new(title, details)
}
