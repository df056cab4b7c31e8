//! Writes the settings files of Kafka nodes.
//!
//! Brokers know controllers by names such as `controller-101`. Each JVM has its own hosts file, which maps these names
//! to the node's own proxies. IP addresses would let nodes bypass their proxies, because Kafka passes on the
//! controllers' addresses in its responses.

use std::collections::BTreeMap;
use std::path::Path;

use crate::links::{Caller, Links, NodePort, Route, controller_proxy_address};
use crate::options::{Authorization, ClusterOptions, KafkaTimeouts, KraftMode};
use crate::{BrokerId, ControllerId, LabError, Listener, NodeId, TANIST_NODES, secrets};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessRoles {
    Broker,
    Controller,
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
const FIRST_CONTROLLER_ID: i32 = 101;
const CONTROLLER_COUNT: i32 = 3;

pub(crate) fn nodes(options: &ClusterOptions) -> BTreeMap<i32, ProcessRoles> {
    let mut nodes: BTreeMap<i32, ProcessRoles> = (1..=options.brokers).map(|id| (id, ProcessRoles::Broker)).collect();
    match options.kraft_mode {
        KraftMode::Isolated => {
            nodes.extend((0..CONTROLLER_COUNT).map(|n| (FIRST_CONTROLLER_ID + n, ProcessRoles::Controller)))
        }
        KraftMode::Combined => {
            nodes.extend((1..=CONTROLLER_COUNT.min(options.brokers)).map(|id| (id, ProcessRoles::Both)))
        }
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
    (node, secrets): (&Path, &Path),
) -> Result<String, LabError> {
    let nodes = nodes(options);
    let role = nodes.get(&id).copied().ok_or_else(|| LabError::Usage(format!("this cluster has no node {id}")))?;
    let mut own = Vec::new();
    let mut advertised = Vec::new();
    if role.is_broker() {
        broker_listeners(links, BrokerId(id), &mut own, &mut advertised)?;
    }
    if role.is_controller() {
        controller_listeners(links, ControllerId(id), &mut own, &mut advertised)?;
    }
    let controllers: Vec<i32> = nodes.iter().filter(|(_, role)| role.is_controller()).map(|(id, _)| *id).collect();
    let voters = controllers
        .iter()
        .map(|id| {
            Ok(format!(
                "{id}@{}:{}",
                controller_name(*id),
                links.port_address(NodePort::Quorum(ControllerId(*id)))?.port()
            ))
        })
        .collect::<Result<Vec<_>, LabError>>()?;
    let log_directories: Vec<String> =
        options.log_directories(node).iter().map(|folder| folder.display().to_string()).collect();
    let mut lines = vec![
        format!("process.roles={}", process_roles(role)),
        format!("node.id={id}"),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("listeners={}", own.join(",")),
        format!("advertised.listeners={}", advertised.join(",")),
        format!(
            "controller.listener.names={}",
            if role.is_controller() { controller_listener_names() } else { CONTROLLER_LISTENER.to_owned() }
        ),
        format!("listener.security.protocol.map={}", security_protocols(options)),
        format!("log.dirs={}", log_directories.join(",")),
    ];
    if role.is_broker() {
        lines.push(format!("inter.broker.listener.name={REPLICATION_LISTENER}"));
        lines.push(format!("broker.rack={}", rack(BrokerId(id))));
    }
    let tuned: &[&str] = match options.timeouts {
        KafkaTimeouts::Stock => &[],
        KafkaTimeouts::Tuned => &TUNED_TIMEOUTS,
    };
    let copies = options.brokers.min(3);
    // The benchmarks use two of three. A smaller cluster has fewer replicas.
    let in_sync = (copies + 1) / 2;
    lines.push(format!("default.replication.factor={copies}"));
    lines.push(format!("min.insync.replicas={in_sync}"));
    for internal in ["offsets.topic", "transaction.state.log"] {
        lines.push(format!("{internal}.replication.factor={copies}"));
    }
    lines.push(format!("transaction.state.log.min.isr={in_sync}"));
    let access: &[&str] = match options.authorization {
        Authorization::Disabled => &[],
        Authorization::Acls => &ACL_SETTINGS,
    };
    lines.extend(access.iter().map(ToString::to_string));
    for node in TANIST_NODES {
        let login = options.login(node);
        if role.is_broker() {
            let listener = client_listener_name(Listener::Tanist(node));
            lines.extend(secrets::listener_settings(secrets, &listener, login));
        }
        if role.is_controller() {
            lines.extend(secrets::listener_settings(secrets, &tanist_listener_name(node), login));
        }
    }
    lines.extend(SMALL_MACHINE_SETTINGS.iter().chain(tuned).map(ToString::to_string));
    lines.extend(options.settings.iter().cloned());
    lines.push(String::new());
    Ok(lines.join("\n"))
}

/// Settings that let six JVMs run on two cores and start within ten seconds. None of them affects failover.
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

const TUNED_TIMEOUTS: [&str; 3] =
    ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=5000"];

const ACL_SETTINGS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

const CONTROLLER_LISTENER: &str = "CONTROLLER";
const REPLICATION_LISTENER: &str = "REPLICATION";

fn process_roles(role: ProcessRoles) -> &'static str {
    match role {
        ProcessRoles::Broker => "broker",
        ProcessRoles::Controller => "controller",
        ProcessRoles::Both => "broker,controller",
    }
}

fn controller_name(id: i32) -> String {
    format!("controller-{id}")
}

fn tanist_listener_name(node: NodeId) -> String {
    format!("CONTROLLER_TANIST{}", node.0)
}

fn client_listener_name(listener: Listener) -> String {
    listener.to_string().to_uppercase()
}

fn controller_listener_names() -> String {
    let mut names = vec![CONTROLLER_LISTENER.to_owned()];
    names.extend(TANIST_NODES.map(tanist_listener_name));
    names.join(",")
}

fn security_protocols(options: &ClusterOptions) -> String {
    let plain =
        [CONTROLLER_LISTENER.to_owned(), REPLICATION_LISTENER.to_owned(), client_listener_name(Listener::Clients)];
    let mut protocols: Vec<String> = plain.iter().map(|name| format!("{name}:PLAINTEXT")).collect();
    for node in TANIST_NODES {
        let protocol = secrets::protocol(options.login(node));
        for name in [tanist_listener_name(node), client_listener_name(Listener::Tanist(node))] {
            protocols.push(format!("{name}:{protocol}"));
        }
    }
    protocols.join(",")
}

fn broker_listeners(
    links: &Links,
    broker: BrokerId,
    own: &mut Vec<String>,
    advertised: &mut Vec<String>,
) -> Result<(), LabError> {
    own.push(format!("{REPLICATION_LISTENER}://{}", links.port_address(NodePort::Replication(broker))?));
    advertised.push(format!("{REPLICATION_LISTENER}://{}", links.advertised(Route::Replication(broker))?));
    for listener in Listener::all() {
        own.push(format!(
            "{}://{}",
            client_listener_name(listener),
            links.port_address(NodePort::Client(broker, listener))?
        ));
        advertised.push(format!(
            "{}://{}",
            client_listener_name(listener),
            links.advertised(Route::Client(broker, listener))?
        ));
    }
    Ok(())
}

fn controller_listeners(
    links: &Links,
    controller: ControllerId,
    own: &mut Vec<String>,
    advertised: &mut Vec<String>,
) -> Result<(), LabError> {
    let quorum = format!(
        "{CONTROLLER_LISTENER}://{}:{}",
        controller_name(controller.0),
        links.port_address(NodePort::Quorum(controller))?.port()
    );
    own.push(quorum.clone());
    advertised.push(quorum);
    for node in TANIST_NODES {
        own.push(format!(
            "{}://{}",
            tanist_listener_name(node),
            links.port_address(NodePort::Tanist(controller, node))?
        ));
        let route = Route::Controller(controller, Caller::Tanist(node));
        advertised.push(format!("{}://{}", tanist_listener_name(node), links.advertised(route)?));
    }
    Ok(())
}

/// Returns a node's hosts file. A broker finds the controllers at its proxies, and a controller finds all of them at
/// 127.0.0.1.
pub(crate) fn hosts(options: &ClusterOptions, id: i32) -> String {
    let nodes = nodes(options);
    let broker = nodes.get(&id).is_some_and(|role| role.is_broker());
    let lines = nodes.iter().filter(|(_, role)| role.is_controller()).map(|(controller, _)| {
        let address = if broker && *controller != id {
            controller_proxy_address(BrokerId(id))
        } else {
            std::net::Ipv4Addr::LOCALHOST
        };
        format!("{address} {}\n", controller_name(*controller))
    });
    ["127.0.0.1 localhost\n".to_owned()].into_iter().chain(lines).collect()
}
