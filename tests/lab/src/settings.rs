//! Writes the settings files of Kafka nodes.
//!
//! Brokers know controllers by names such as `controller-101`. Each JVM has its own hosts file,
//! which maps these names to the node's own proxies. IP addresses would let nodes bypass their
//! proxies, because Kafka passes on the controllers' addresses in its responses.

use std::collections::BTreeMap;
use std::path::Path;

use crate::links::{Links, Route, controller_proxy_address};
use crate::options::{Authorization, ClusterOptions, KafkaTimeouts, KraftMode, NetworkKind};
use crate::secrets::{self, Secrets};
use crate::{BrokerId, ControllerId, Host, Listener, TANIST_NODES};

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum ProcessRoles {
    Broker,
    Controller,
    #[strum(serialize = "broker,controller")]
    Both,
}

impl ProcessRoles {
    pub(crate) fn is_broker(self) -> bool {
        matches!(self, Self::Broker | Self::Both)
    }

    pub(crate) fn is_controller(self) -> bool {
        matches!(self, Self::Controller | Self::Both)
    }
}

/// The `node.id` of the first separate controller. Brokers start at 1.
pub(crate) const FIRST_CONTROLLER_ID: i32 = 101;
const CONTROLLER_COUNT: i32 = 3;

pub(crate) fn nodes(options: &ClusterOptions) -> BTreeMap<i32, ProcessRoles> {
    let mut nodes: BTreeMap<i32, ProcessRoles> = (1..=options.brokers)
        .map(|id| (id, ProcessRoles::Broker))
        .collect();
    match options.kraft_mode {
        KraftMode::Isolated => nodes.extend(
            (0..CONTROLLER_COUNT).map(|n| (FIRST_CONTROLLER_ID + n, ProcessRoles::Controller)),
        ),
        KraftMode::Combined => nodes
            .extend((1..=CONTROLLER_COUNT.min(options.brokers)).map(|id| (id, ProcessRoles::Both))),
    }
    nodes
}

pub(crate) fn rack(broker: BrokerId) -> char {
    match broker.0 % 3 {
        1 => 'a',
        2 => 'b',
        _ => 'c',
    }
}

pub(crate) fn properties(
    options: &ClusterOptions,
    links: &Links,
    id: i32,
    role: ProcessRoles,
    node: &Path,
    secrets: &Secrets,
) -> String {
    let (own, advertised): (Vec<String>, Vec<String>) = listeners(links, id).into_iter().unzip();
    let voters: Vec<String> = links
        .controllers()
        .map(|(id, address)| format!("{}@{}:{}", id.0, controller_name(id.0), address.port()))
        .collect();
    let log_directories: Vec<String> = options
        .log_directories(node)
        .iter()
        .map(|folder| folder.display().to_string())
        .collect();

    let mut lines = vec![
        format!("process.roles={role}"),
        format!("node.id={id}"),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("listeners={}", own.join(",")),
        format!("advertised.listeners={}", advertised.join(",")),
        format!("controller.listener.names={CONTROLLER_LISTENER}"),
        format!(
            "listener.security.protocol.map={}",
            security_protocols(options)
        ),
        format!("log.dirs={}", log_directories.join(",")),
    ];

    if role.is_broker() {
        lines.push(format!("inter.broker.listener.name={REPLICATION_LISTENER}"));
        lines.push(format!("broker.rack={}", rack(BrokerId(id))));
    }

    let factor = options.brokers.min(3);
    // The benchmarks use two of three. A smaller cluster has fewer replicas.
    let in_sync = (factor + 1) / 2;
    lines.push(format!("default.replication.factor={factor}"));
    lines.push(format!("min.insync.replicas={in_sync}"));
    for internal in ["offsets.topic", "transaction.state.log"] {
        lines.push(format!("{internal}.replication.factor={factor}"));
    }

    lines.push(format!("transaction.state.log.min.isr={in_sync}"));
    if options.authorization == Authorization::Acls {
        lines.extend(ACL_SETTINGS.map(str::to_owned));
        // Controllers must elect a leader before they can read any ACL.
        if !role.is_broker() {
            lines.push("super.users=User:ANONYMOUS".to_owned());
        }
    }

    if role.is_broker() {
        for node in TANIST_NODES {
            lines.extend(secrets::listener_settings(
                secrets,
                Listener::Tanist(node),
                options.authentication(node),
            ));
        }
    }

    lines.extend(SMALL_MACHINE_SETTINGS.map(str::to_owned));
    if options.timeouts == KafkaTimeouts::Tuned {
        lines.extend(TUNED_TIMEOUTS.map(str::to_owned));
    }

    lines.extend(options.settings.iter().cloned());
    lines.push(String::new());
    lines.join("\n")
}

/// Settings that let six JVMs run on two cores and start within ten seconds. None of them affects
/// failover.
const SMALL_MACHINE_SETTINGS: [&str; 10] = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "auto.create.topics.enable=false",
    "group.initial.rebalance.delay.ms=0",
    "num.network.threads=2",
    "num.io.threads=4",
    "background.threads=2",
    // This buffer takes most of an idle broker's heap.
    "log.cleaner.dedupe.buffer.size=4194304",
    // Kafka maps index files into memory in full, two for each replica.
    "log.index.size.max.bytes=1048576",
    "initial.broker.registration.timeout.ms=180000",
];

const TUNED_TIMEOUTS: [&str; 3] = [
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=500",
    "replica.lag.time.max.ms=5000",
];

const ACL_SETTINGS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

const CONTROLLER_LISTENER: &str = "CONTROLLER";
const REPLICATION_LISTENER: &str = "REPLICATION";

fn controller_name(id: i32) -> String {
    format!("controller-{id}")
}

fn client_listener_name(listener: Listener) -> String {
    listener.to_string().to_uppercase()
}

fn security_protocols(options: &ClusterOptions) -> String {
    let plain = [
        CONTROLLER_LISTENER.to_owned(),
        REPLICATION_LISTENER.to_owned(),
        client_listener_name(Listener::Clients),
    ];
    let mut protocols: Vec<String> = plain
        .iter()
        .map(|name| format!("{name}:PLAINTEXT"))
        .collect();

    for node in TANIST_NODES {
        let protocol = secrets::protocol(options.authentication(node));
        protocols.push(format!(
            "{}:{protocol}",
            client_listener_name(Listener::Tanist(node))
        ));
    }

    protocols.join(",")
}

/// Returns a node's entries for `listeners` and for `advertised.listeners`, in pairs.
fn listeners(links: &Links, id: i32) -> Vec<(String, String)> {
    let broker = BrokerId(id);
    let clients = Listener::all().map(|listener| {
        (
            client_listener_name(listener),
            Route::Client(broker, listener),
        )
    });
    let routes = [(REPLICATION_LISTENER.to_owned(), Route::Replication(broker))]
        .into_iter()
        .chain(clients);

    // A node that is only a controller has none of these routes.
    let of_broker = routes.filter_map(|(name, route)| {
        Some((
            format!("{name}://{}", links.direct(route)?),
            format!("{name}://{}", links.advertised(route)?),
        ))
    });
    let of_controller = links
        .controllers()
        .filter(|(own, _)| *own == ControllerId(id))
        .map(|(_, address)| {
            let listener = format!(
                "{CONTROLLER_LISTENER}://{}:{}",
                controller_name(id),
                address.port()
            );
            (listener.clone(), listener)
        });

    of_broker.chain(of_controller).collect()
}

/// Returns a node's hosts file. A broker finds the controllers at its proxies, if it has any.
/// Other nodes find them directly.
pub(crate) fn hosts(options: &ClusterOptions, id: i32) -> String {
    let nodes = nodes(options);
    let uses_proxies = options.network == NetworkKind::Proxies
        && nodes.get(&id).is_some_and(|role| role.is_broker());
    let lines = nodes
        .iter()
        .filter(|(_, role)| role.is_controller())
        .map(|(controller, _)| {
            let address = if uses_proxies && *controller != id {
                controller_proxy_address(BrokerId(id))
            } else {
                options.network.address(Host::of_node(*controller))
            };
            format!("{address} {}\n", controller_name(*controller))
        });

    ["127.0.0.1 localhost\n".to_owned()]
        .into_iter()
        .chain(lines)
        .collect()
}
