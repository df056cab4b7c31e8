//! Tests which settings are accepted, and how errors read.

use expect_test::{Expect, expect, expect_file};

use super::*;
use tanist_failover::policy::Mode;
use tanist_model::basics::ids::{ClusterId, NodeId};
use tanist_model::settings::definition::Permille;

use super::sections::SecurityProtocol;

/// The smallest valid file.
const SMALL: &str = r#"
node.id = 2
kafka.bootstrap.servers = "localhost:9092,[::1]:9093"
peers = [
    { id = 1, address = "127.0.0.1:7401" },
    { id = 2, address = "127.0.0.1:7411" },
    { id = 3, address = "127.0.0.1:7421" },
]
"#;

const NO_VARIABLES: [(OsString, OsString); 0] = [];

fn variables(pairs: &[(&str, &str)]) -> Vec<(OsString, OsString)> {
    pairs
        .iter()
        .map(|(name, value)| (OsString::from(*name), OsString::from(*value)))
        .collect()
}

/// Compares the error for invalid settings with `expected`.
fn refused(text: &str, pairs: &[(&str, &str)], expected: Expect) {
    let error = parse("t.toml", text, variables(pairs))
        .unwrap_err()
        .to_string();
    expected.assert_eq(&(error + "\n"));
}

#[test]
fn missing_settings_have_defaults() {
    let mut expected = Settings::example();
    expected.node.id = NodeId(2);
    expected.kafka.bootstrap_servers =
        vec![HostPort::new("localhost", 9092), HostPort::new("::1", 9093)];
    assert_eq!(parse("small.toml", SMALL, NO_VARIABLES).unwrap(), expected);
}

#[test]
fn printed_defaults_match_shipped_file_and_read_back() {
    let printed = print(&Settings::example());
    expect_file!["../../config/tanist.toml"].assert_eq(&printed);
    assert_eq!(
        parse("tanist.toml", &printed, NO_VARIABLES).unwrap(),
        Settings::example()
    );
}

#[test]
fn printed_file_has_every_setting() {
    let printed = print(&Settings::example());
    let has = |name: &str| {
        printed.lines().any(|line| {
            line.trim_start_matches("# ")
                .starts_with(&format!("{name} = "))
        })
    };
    let missing: Vec<String> = Settings::example()
        .entries()
        .into_iter()
        .map(|entry| entry.name)
        .collect();

    let missing: Vec<&String> = missing.iter().filter(|name| !has(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn sections_also_work() {
    let text = "[node]\n\
                id = 2\n\
                [[peers]]\n\
                id = 1\n\
                address = \"127.0.0.1:7401\"\n\
                [[peers]]\n\
                id = 2\n\
                address = \"127.0.0.1:7411\"\n\
                [[peers]]\n\
                id = 3\n\
                address = \"127.0.0.1:7421\"\n\
                [kafka]\n\
                bootstrap.servers = \"localhost:9092,[::1]:9093\"\n";

    assert_eq!(
        parse("t.toml", text, NO_VARIABLES).unwrap(),
        parse("t.toml", SMALL, NO_VARIABLES).unwrap()
    );
}

#[test]
fn node_listens_on_the_port_of_its_own_address() {
    let listen = |address: &str| {
        let mut settings = parse("t.toml", SMALL, NO_VARIABLES).unwrap();
        settings.peers[1].address = address.parse().unwrap();
        settings.listen_address().to_string()
    };
    assert_eq!(listen("127.0.0.2:7411"), "127.0.0.2:7411");
    assert_eq!(listen("localhost:7411"), "127.0.0.1:7411");
    assert_eq!(listen("tanist-2.example:7401"), "0.0.0.0:7401");
    assert_eq!(listen("[2001:db8::2]:7401"), "[::]:7401");
}

#[test]
fn printed_custom_settings_read_back() {
    let mut settings = parse(
        "small.toml",
        SMALL,
        variables(&[("TANIST__ACT__MODE", "auto")]),
    )
    .unwrap();
    settings.brokers_security.protocol = SecurityProtocol::Ssl;
    settings.node.cluster = Some(ClusterId("a \"quoted\" name".to_owned()));
    settings.peers[0].address = HostPort::new("::1", 7401);
    settings.policy.guard.blast_radius = Permille(125);
    assert_eq!(
        parse("again.toml", &print(&settings), NO_VARIABLES).unwrap(),
        settings
    );
}

#[test]
fn observe_only_file_allows_no_changes() {
    let settings = parse(
        "o.toml",
        include_str!("../../config/observe-only.toml"),
        NO_VARIABLES,
    )
    .unwrap();
    assert_eq!(settings.policy.mode, Mode::Observe);
}

#[test]
fn all_problems_are_reported_at_once() {
    let text = SMALL.replace("node.id = 2", "node.idd = 2\nnode.listen = \"here\"")
        + r#"
alerts.cluster = ""
change.throttle = "fast"
llm.answer_tokens_max = "many"
approval.second_person = 1
[act]
mode = "atuo"
failback_after = "2d"
[detect]
timeout = 3
timeout_min = "3s"
healthy_after = "1500us"
[api]
roles = { alice = "aprover" }
[detct]
ping_interval = "1s"
"#;

    refused(
        &text,
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:2: node.idd: unknown setting; the most similar one is node.id
              t.toml:3: node.listen: invalid socket address syntax; example: "0.0.0.0:7401"
              t.toml:11: alerts.cluster: must not be empty; example: "kafka"
              t.toml:12: change.throttle: expected a size such as 50MB; example: "50MB"
              t.toml:13: llm.answer_tokens_max: invalid type: string "many", expected u32; example: 25000
              t.toml:14: approval.second_person: invalid type: integer `1`, expected a boolean; example: false
              t.toml:16: act.mode: unknown variant `atuo`, expected one of `observe`, `approve`, `auto`; example: "observe"
              t.toml:17: act.failback_after: must be from "1s" to "1d"; example: "5m"
              t.toml:19: detect.timeout: expected a time in whole milliseconds, with its unit; example: "3s"
              t.toml:20: detect.timeout_min: unknown setting; the most similar one is detect.timeout
              t.toml:21: detect.healthy_after: expected a time in whole milliseconds, with its unit; example: "10s"
              t.toml:23: api.roles: unknown variant `aprover`, expected one of `none`, `reader`, `assistant`, `operator`, `approver`, `admin`
              t.toml:25: detct.ping_interval: unknown setting; the most similar one is detect.timeout
              t.toml: node.id: must be set; example: 1
        "#]],
    );
}

#[test]
fn retention_of_less_than_a_day_is_refused() {
    refused(
        &format!("{SMALL}\n[audit]\nretention = \"6m\""),
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:11: audit.retention: less than a day would delete nearly the whole audit log, and "m" means minutes: write six months as "183d", or remove this setting to keep all records
        "#]],
    );
}

#[test]
fn broken_rules_between_settings_are_reported() {
    let text = SMALL.replace("node.id = 2", "node.id = 4")
        + r#"
[alerts]
alertmanager.urls = ["https://alertmanager-1:9093", "http://alertmanager-2:9093"]
alertmanager.authorization_file = "a"
slack.channel = "kafka-alerts"
webhook.url_file = "a"
[llm]
url = "http://models.example/v1"
"#;

    refused(
        &text,
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:2: node.id: no entry of peers has this id: add this node
              t.toml:16: llm.url: set both llm.url and llm.model, or neither
              t.toml:16: llm.url: http is not encrypted: use https, or set llm.allow_http = true
              t.toml: alerts.slack.token_file: set both alerts.slack.token_file and alerts.slack.channel, or neither
              t.toml:14: alerts.webhook.url_file: set both alerts.webhook.url_file and alerts.webhook.secret_file, or neither
              t.toml:11: alerts.alertmanager.urls: http is only allowed on this machine: use https
        "#]],
    );
}

#[test]
fn single_node_can_only_observe() {
    let single = "node.id = 1\npeers = []\nkafka.bootstrap.servers = \"kafka:9092\"\n";
    assert_eq!(parse("t.toml", single, []).unwrap().node_ids().len(), 1);
    refused(
        &format!("{single}act.mode = \"auto\"\n"),
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:4: act.mode: a single node can only observe: list three nodes in peers, or remove this setting
        "#]],
    );
}

#[test]
fn invalid_peers_are_reported() {
    refused(
        &SMALL.replace("id = 3, address", "id = 3, adress"),
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:4: peers: unknown field `adress`, expected `id` or `address`
        "#]],
    );
    refused(
        &SMALL.replace("id = 3,", "id = 1,"),
        &[],
        expect![[r#"
        the settings are not valid:
          t.toml:4: peers: list all three nodes, each with a different address and a different id from 1
    "#]],
    );
}

#[test]
fn unreadable_files_are_reported_with_their_location() {
    refused(
        "[node]\nid = \n",
        &[],
        expect![[r#"
        the settings are not valid:
          t.toml:2: invalid TOML: string values must be quoted, expected literal string
    "#]],
    );
    let error = load(Path::new("no/such/file.toml"), NO_VARIABLES)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("no/such/file.toml: cannot read the settings file"),
        "{error}"
    );
}

#[test]
fn variables_override_the_file() {
    let variables = variables(&[
        ("TANIST__ACT__MODE", "auto"),
        // A single underscore after `TANIST` works too.
        ("TANIST_NODE__ID", "3"),
        ("TANIST__NODE__SHARES_HOST_WITH", "[1, 2]"),
        ("TANIST__NODE__CLUSTER", "4L6g3nShT-eMCtK--X86sw"),
        ("TANIST__KAFKA__BOOTSTRAP__SERVERS", "kafka-1:9092"),
        ("TANIST__API__ROLES", "{ bob = \"operator\" }"),
        ("TANIST_PORT", "tcp://10.0.0.1:7401"),
        ("TANIST_LOG", "info"),
    ]);

    let settings = parse("small.toml", SMALL, variables).unwrap();
    assert_eq!(settings.policy.mode, Mode::Auto);
    assert_eq!(
        (settings.node.id, settings.node.shares_host_with.len()),
        (NodeId(3), 2)
    );
    assert_eq!(
        settings.node.cluster,
        Some(ClusterId("4L6g3nShT-eMCtK--X86sw".to_owned()))
    );

    assert_eq!(
        settings.kafka.bootstrap_servers,
        [HostPort::new("kafka-1", 9092)]
    );
    assert_eq!(settings.api.roles.len(), 1);
}

#[test]
fn invalid_variables_are_reported() {
    refused(
        SMALL,
        &[
            ("TANIST__ACT__MOOD", "auto"),
            ("TANIST__DETECT__TIMEOUT", "often"),
        ],
        expect![[r#"
            the settings are not valid:
              environment TANIST__ACT__MOOD: act.mood: unknown setting; the most similar one is act.mode
              environment TANIST__DETECT__TIMEOUT: detect.timeout: expected a time in whole milliseconds, with its unit; example: "3s"
        "#]],
    );
}

#[test]
fn errors_contain_no_secrets() {
    let text = format!("{SMALL}kafka.sasl.password = \"hunter2\"\n");
    refused(
        &text,
        &[("TANIST__LLM__KEY", "hunter2")],
        expect![[r#"
            the settings are not valid:
              t.toml:9: kafka.sasl.password: unknown setting; the most similar one is kafka.brokers_security.sasl.password_file
              environment TANIST__LLM__KEY: llm.key: unknown setting; the most similar one is llm.key_file
        "#]],
    );

    let text = format!("{SMALL}[llm]\nurl = \"https://bot:hunter2@llm\"\nmodel = \"m\"\n");
    refused(
        &text,
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:10: llm.url: must not contain a user or a password
        "#]],
    );

    let text = format!(
        "{SMALL}[alerts]\nslack.webhook_file = \"https://hooks.slack.com/services/hunter2\"\n"
    );
    refused(
        &text,
        &[],
        expect![[r#"
            the settings are not valid:
              t.toml:10: alerts.slack.webhook_file: expected the path of a file, not a URL; example: "/etc/tanist/slack.url"
        "#]],
    );
}

#[test]
fn unreadable_file_in_the_settings_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("t.toml");
    let key = folder.path().join("kafka.key");
    let text = format!(
        "{SMALL}[kafka.brokers_security]\n\
         protocol = \"SSL\"\n\
         tls.cert = {file:?}\n\
         tls.key = {key:?}\n\
         tls.ca = \"/\"\n"
    );

    std::fs::write(&file, text).unwrap();
    let error = check(&file, NO_VARIABLES)
        .unwrap_err()
        .to_string()
        .replace(&file.display().to_string(), "t.toml");
    expect![[r#"
        the settings are not valid:
          t.toml:13: kafka.brokers_security.tls.ca: this user cannot read the file (Is a directory (os error 21)): correct the path or the permissions
          t.toml:12: kafka.brokers_security.tls.key: this user cannot read the file (No such file or directory (os error 2)): correct the path or the permissions
    "#]]
    .assert_eq(&(error + "\n"));

    load(&file, NO_VARIABLES).unwrap();
}

#[test]
fn every_setting_with_a_file_to_read_is_known() {
    for entry in Settings::example()
        .entries()
        .iter()
        .filter(|entry| entry.presence == Presence::Optional)
    {
        let is_path = entry
            .example
            .as_str()
            .is_some_and(|example| example.starts_with('/'));
        assert_eq!(names_file(&entry.name), is_path, "{}", entry.name);
    }
}

#[test]
fn section_kafka_is_enough_to_ask_kafka() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kafka.toml");
    std::fs::write(&file, "[kafka]\nbootstrap.servers = \"kafka-1:9092\"\n").unwrap();
    let settings = load_kafka(&file, NO_VARIABLES).unwrap();
    assert_eq!(
        settings.kafka.bootstrap_servers,
        [HostPort::new("kafka-1", 9092)]
    );
    std::fs::write(&file, "[node]\nid = 1\n").unwrap();
    let error = load_kafka(&file, NO_VARIABLES).unwrap_err();
    assert_eq!(error.problems.len(), 1, "{error}");
}

#[test]
fn model_in_kubernetes_needs_allow_http() {
    let mut settings = super::Settings::example();
    settings.llm.url = Some("http://ollama.ai.svc:11434/v1".to_owned());
    settings.llm.model = Some("small".to_owned());
    assert_eq!(super::rules::broken_rules(&settings)[0].0, "llm.url");

    settings.llm.allow_http = true;
    assert!(super::rules::broken_rules(&settings).is_empty());

    settings.llm.request_extra = Some("[]".to_owned());
    assert_eq!(
        super::rules::broken_rules(&settings)[0].0,
        "llm.request_extra"
    );
}
