//! The parts of the page `Cluster` that only a single node shows: the data that Kafka hides from
//! the node, and the steps to set up automatic failover.

use maud::{Markup, html};

use super::parts;
use super::site::Site;
use tanist_model::answer::status::StatusView;
use tanist_text::render;

const SETTINGS_FILE: &str = "/etc/tanist/tanist.toml";

/// Says what Kafka hides from this node's user. The element is empty if there is nothing.
pub(super) fn hidden(site: &Site, status: &StatusView, partition_count: Option<u32>) -> Markup {
    let lines = render::hidden_by_kafka(status, partition_count);
    let cluster = site
        .options
        .watch_arguments
        .clone()
        .unwrap_or_else(|| format!("--config {SETTINGS_FILE}"));
    html! {
        section.part id="hidden" hidden[lines.is_empty()] {
            h2 { "What Tanist cannot see" }
            ul.points { @for line in &lines { li { (line) } } }
            p.soft {
                "To print the commands that grant the permissions: "
                code { "tanist doctor --acls " (cluster) }
            }
        }
    }
}

pub(super) fn next_steps(site: &Site) -> Markup {
    let watch_arguments = site.options.watch_arguments.as_deref();
    let servers = site
        .options
        .settings
        .get("kafka.bootstrap.servers")
        .map(String::as_str)
        .unwrap_or_default();
    let has_security_settings = site
        .options
        .settings
        .get("kafka.brokers_security.protocol")
        .is_some_and(|it| it != "\"PLAINTEXT\"");

    html! {
        section.part id="next-steps" {
            (parts::heading(
                "Next steps",
                "Each step is useful by itself. docs/guides/install.md has the details.",
            ))
            @if let Some(socket) = watch_arguments.and(site.options.settings.get("api.socket")) {
                p.soft {
                    "To run a command that these pages name, add "
                    code { "--server unix:" (socket) } "."
                }
            }
            ol.points {
                @if watch_arguments.is_some() { li {
                    p { b { "Keep it running. " }
                        "One node keeps the history, sends alerts, and records what it would \
                         have done. Install the package, and write " code { (SETTINGS_FILE) } ":" }
                    pre.text { "node.id = 1\npeers = []\nkafka.bootstrap.servers = " (servers) }
                    @if has_security_settings {
                        p {
                            "Add the security settings that this command prints: "
                            code {
                                "sudo tanist config import client.properties --secrets /etc/tanist"
                            }
                            ". The user tanist must be able to read its files."
                        }
                    }
                    pre.text {
                        "sudo -u tanist tanist node init --config " (SETTINGS_FILE)
                        "\nsudo systemctl enable --now tanist"
                    }
                } }
                li { p {
                    b { "Run three nodes. " }
                        "Tanist acts only if two of them see the same failure. They begin with a \
                         new audit log, so save that of the single node first: "
                    code { "tanist audit export > audit.ndjson" }
                } }
                li { p {
                    b { "Let it act. " } "When you agree with what " code { "tanist report" }
                    " says it would have done, run "
                    code { "tanist change setting act.mode=auto" }
                        ". Other brokers then take over from a dead one without waiting for \
                         Kafka's timeout."
                } }
            }
        }
    }
}
