//! Rules between settings. They are checked once each single value is valid.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;

use tanist_consensus::NAME_MAX;
use tanist_failover::policy::Mode;
use tanist_model::basics::ids::NodeId;
use tanist_model::kafka::authentication::SaslMechanism;

use super::host_port::HostPort;
use super::sections::{AlertsSection, BROKERS_SECURITY, ListenerSecurity, LlmSection, Settings};

/// Tanist deletes expired audit records once a day, so a shorter retention is a typing error.
const RETENTION_MIN: Duration = Duration::from_hours(24);

/// Checks the rules between settings. For each broken rule, returns the name of a setting and how
/// to correct it.
pub(super) fn broken_rules(settings: &Settings) -> Vec<(String, &'static str)> {
    let Settings {
        node,
        peers,
        llm,
        api,
        http,
        ..
    } = settings;

    let ids: BTreeSet<NodeId> = peers.iter().map(|peer| peer.id).collect();
    let addresses: BTreeSet<&HostPort> = peers.iter().map(|peer| &peer.address).collect();
    let is_trio = [peers.len(), ids.len(), addresses.len()] == [3; 3] && !ids.contains(&NodeId(0));
    let is_single = settings.is_single_node();
    let retention = settings.audit.retention;
    let api_tls = count_files([&api.tls_cert, &api.tls_key, &api.tls_ca]);

    // `api.public_url` may use plain HTTP, because people can reach the web page through an SSH
    // tunnel.
    let public_url_problem = api
        .public_url
        .as_deref()
        .and_then(url_problem)
        .filter(|problem| *problem != PLAIN_HTTP);
    let issuer_problem = api.oidc_issuer.as_deref().and_then(url_problem);

    let rules = [
        (
            !is_single && !is_trio,
            "peers",
            "list all three nodes, each with a different address and a different id from 1",
        ),
        (
            !is_single && !ids.contains(&node.id),
            "node.id",
            "no entry of peers has this id: add this node",
        ),
        (node.id.0 > NAME_MAX, "node.id", "must be at most 65535"),
        (
            is_single && node.id == NodeId(0),
            "node.id",
            "must be at least 1",
        ),
        (
            is_single && settings.policy.mode != Mode::Observe,
            "act.mode",
            "a single node can only observe: list three nodes in peers, or remove this setting",
        ),
        (
            matches!(api_tls, 1 | 2),
            "api.tls.cert",
            "set api.tls.cert, api.tls.key and api.tls.ca, or none of them",
        ),
        (
            http.tls && api_tls == 0,
            "http.tls",
            "needs api.tls.cert, api.tls.key and api.tls.ca",
        ),
        (
            api.oidc_issuer.is_some() != api.oidc_client_id.is_some(),
            "api.oidc.issuer",
            "set both api.oidc.issuer and api.oidc.client_id, or neither",
        ),
        (
            issuer_problem.is_some(),
            "api.oidc.issuer",
            issuer_problem.unwrap_or_default(),
        ),
        (
            public_url_problem.is_some(),
            "api.public_url",
            public_url_problem.unwrap_or_default(),
        ),
        (
            !retention.is_zero() && retention < RETENTION_MIN,
            "audit.retention",
            "less than a day would delete nearly the whole audit log, and \"m\" means minutes: \
             write six months as \"183d\", or remove this setting to keep all records",
        ),
        (
            llm.url.is_some() != llm.model.is_some(),
            "llm.url",
            "set both llm.url and llm.model, or neither",
        ),
        (
            llm.url.is_none() && !settings.policy.llm.rules.is_empty(),
            "llm.rules",
            "only a language model can check them: set llm.url and llm.model",
        ),
    ];

    rules
        .into_iter()
        .filter(|(is_broken, ..)| *is_broken)
        .map(|(_, name, reason)| (name.to_owned(), reason))
        .chain(llm_connection_rules(llm))
        .chain(alert_rules(&settings.alerts))
        .chain(security_rules(&settings.brokers_security))
        .collect()
}

fn llm_connection_rules(llm: &LlmSection) -> Vec<(String, &'static str)> {
    let url_problem = match llm.url.as_deref().and_then(url_problem) {
        Some(PLAIN_HTTP) if llm.allow_http => None,
        Some(PLAIN_HTTP) => Some("http is not encrypted: use https, or set llm.allow_http = true"),
        problem => problem,
    };
    let extra_problem = llm
        .extra_fields()
        .is_err()
        .then_some(r#"must be a JSON object in a string, such as '{"seed": 1}'"#);

    [
        ("llm.url", url_problem),
        ("llm.request_extra", extra_problem),
    ]
    .into_iter()
    .filter_map(|(name, problem)| Some((name.to_owned(), problem?)))
    .collect()
}

fn alert_rules(alerts: &AlertsSection) -> Vec<(String, &'static str)> {
    let pagerduty_url_problem = url_problem(&alerts.pagerduty_url);

    // Alertmanager often has no certificate, and alerts are no secrets. So require HTTPS only if
    // Tanist sends the header "Authorization", whose value is a secret.
    let needs_https = alerts.alertmanager_authorization_file.is_some();
    let mut alertmanager_problems = alerts
        .alertmanager_urls
        .iter()
        .filter_map(|url| url_problem(url));
    let alertmanager_problem =
        alertmanager_problems.find(|problem| needs_https || *problem != PLAIN_HTTP);

    let rules = [
        (
            alerts.slack_token_file.is_some() != alerts.slack_channel.is_some(),
            "alerts.slack.token_file",
            "set both alerts.slack.token_file and alerts.slack.channel, or neither",
        ),
        (
            alerts.slack_token_file.is_some() && alerts.slack_webhook_file.is_some(),
            "alerts.slack.webhook_file",
            "must not be set together with alerts.slack.token_file",
        ),
        (
            alerts.webhook_url_file.is_some() != alerts.webhook_secret_file.is_some(),
            "alerts.webhook.url_file",
            "set both alerts.webhook.url_file and alerts.webhook.secret_file, or neither",
        ),
        (
            pagerduty_url_problem.is_some(),
            "alerts.pagerduty.url",
            pagerduty_url_problem.unwrap_or_default(),
        ),
        (
            alertmanager_problem.is_some(),
            "alerts.alertmanager.urls",
            alertmanager_problem.unwrap_or_default(),
        ),
    ];

    rules
        .into_iter()
        .filter(|(is_broken, ..)| *is_broken)
        .map(|(_, name, reason)| (name.to_owned(), reason))
        .collect()
}

pub(super) fn security_rules(security: &ListenerSecurity) -> Vec<(String, &'static str)> {
    let ListenerSecurity {
        protocol,
        tls_ca,
        tls_cert,
        tls_key,
        sasl_mechanism,
        sasl_user,
        sasl_password_file,
        ..
    } = security;

    let has_tls_files = count_files([tls_ca, tls_cert, tls_key]) != 0;
    let has_user = sasl_mechanism.is_some() || sasl_user.is_some() || sasl_password_file.is_some();
    let uses_oauth = *sasl_mechanism == Some(SaslMechanism::OauthBearer);
    let uses_kerberos = *sasl_mechanism == Some(SaslMechanism::Gssapi);
    let token_url = security.oauth_token_url.as_deref();
    let reads_token = uses_oauth && token_url.is_some_and(|url| url.starts_with("file:"));
    let needs_user = sasl_mechanism.is_some() && !reads_token;
    let token_url_problem = if reads_token {
        None
    } else {
        token_url.and_then(url_problem)
    };
    let rules = [
        (
            has_tls_files && !protocol.uses_tls(),
            "protocol",
            "the tls settings need the protocol SSL or SASL_SSL",
        ),
        (
            has_user && !protocol.uses_sasl(),
            "protocol",
            "the sasl settings need the protocol SASL_SSL or SASL_PLAINTEXT",
        ),
        (
            tls_cert.is_some() != tls_key.is_some(),
            "tls.cert",
            "set both tls.cert and tls.key, or neither",
        ),
        (
            protocol.uses_sasl() && sasl_mechanism.is_none(),
            "sasl.mechanism",
            "must be set: use the mechanism that the listener offers, such as \"SCRAM-SHA-512\"",
        ),
        (
            needs_user && sasl_user.is_none(),
            "sasl.user",
            "must be set for this mechanism",
        ),
        (
            needs_user && !uses_kerberos && sasl_password_file.is_none(),
            "sasl.password_file",
            "must be set for this mechanism",
        ),
        (
            uses_kerberos != security.kerberos_keytab_file.is_some(),
            "kerberos.keytab_file",
            "set both this and the mechanism GSSAPI, or neither",
        ),
        (
            sasl_user.as_ref().is_some_and(|user| !user.is_ascii()),
            "sasl.user",
            "Kafka accepts only ASCII characters in user names",
        ),
        (
            uses_oauth && token_url.is_none(),
            "oauth.token_url",
            "must be set for the mechanism OAUTHBEARER",
        ),
        (
            !uses_oauth && token_url.is_some(),
            "oauth.token_url",
            "needs the mechanism OAUTHBEARER",
        ),
        (
            token_url_problem.is_some(),
            "oauth.token_url",
            token_url_problem.unwrap_or_default(),
        ),
    ];

    rules
        .into_iter()
        .filter(|(is_broken, ..)| *is_broken)
        .map(|(_, key, reason)| (format!("{BROKERS_SECURITY}.{key}"), reason))
        .collect()
}

fn count_files(files: [&Option<PathBuf>; 3]) -> usize {
    files.into_iter().flatten().count()
}

const PLAIN_HTTP: &str = "http is only allowed on this machine: use https";

/// Returns what is wrong with the URL of a server, if anything. The text does not quote the URL,
/// which may contain a password.
fn url_problem(url: &str) -> Option<&'static str> {
    let url: Uri = url.parse().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    match url.scheme_str() {
        Some("http" | "https")
            if url
                .authority()
                .is_some_and(|authority| authority.as_str().contains('@')) =>
        {
            Some("must not contain a user or a password")
        }
        Some("https") => None,
        Some("http") if HostPort::new(host, 80).is_loopback() => None,
        Some("http") => Some(PLAIN_HTTP),
        _ => Some("must start with http:// or https://"),
    }
}
