//! All ports and proxies of a cluster.
//!
//! Other processes reach a node only through its proxies. There are two exceptions: controllers
//! connect to each other directly, and so does the lab, so that no fault affects the lab itself.
//! A cluster on hosts has no proxies.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::runtime::Handle;

use crate::link::{Link, LinkMode};
use crate::reserved_port::ReservedPort;
use crate::settings::ProcessRoles;
use crate::{BrokerId, ControllerId, Host, LabError, Listener, NodeId};

/// A connection path with its own proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Route {
    Client(BrokerId, Listener),
    /// From the other brokers to a broker's replication listener.
    Replication(BrokerId),
    /// From a broker to a controller.
    Controller(ControllerId, BrokerId),
}

impl Route {
    pub(crate) fn leads_to(self, node: i32) -> bool {
        match self {
            Self::Client(broker, _) | Self::Replication(broker) => broker.0 == node,
            Self::Controller(controller, _) => controller.0 == node,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Links {
    links: BTreeMap<Route, Link>,
    /// The ports on which the brokers themselves listen, by the route that leads there.
    broker_ports: BTreeMap<Route, ReservedPort>,
    controller_ports: BTreeMap<ControllerId, ReservedPort>,
    /// Empty in a cluster without haproxy.
    haproxy_ports: BTreeMap<Route, ReservedPort>,
}

impl Links {
    pub(crate) fn open(
        runtime: &Handle,
        nodes: &BTreeMap<i32, ProcessRoles>,
    ) -> Result<Self, LabError> {
        let mut links = Self::default();
        let brokers: Vec<BrokerId> = nodes
            .iter()
            .filter(|(_, role)| role.is_broker())
            .map(|(id, _)| BrokerId(*id))
            .collect();
        for (id, role) in nodes {
            if role.is_broker() {
                links.open_broker(runtime, BrokerId(*id))?;
            }
            if role.is_controller() {
                links.open_controller(runtime, ControllerId(*id), &brokers)?;
            }
        }

        Ok(links)
    }

    /// Chooses the ports of a cluster on hosts.
    pub(crate) fn without_proxies(nodes: &BTreeMap<i32, ProcessRoles>) -> Result<Self, LabError> {
        let mut links = Self::default();
        for (id, role) in nodes {
            let ip = Host::of_node(*id).address();
            if role.is_broker() {
                for route in routes_to(BrokerId(*id)) {
                    links
                        .broker_ports
                        .insert(route, ReservedPort::for_host(ip)?);
                }
            }
            if role.is_controller() {
                links
                    .controller_ports
                    .insert(ControllerId(*id), ReservedPort::for_host(ip)?);
            }
        }

        Ok(links)
    }

    fn open_broker(&mut self, runtime: &Handle, broker: BrokerId) -> Result<(), LabError> {
        for route in routes_to(broker) {
            let reserved = ReservedPort::any()?;
            self.links
                .insert(route, Link::open(runtime, reserved.address())?);
            self.broker_ports.insert(route, reserved);
        }
        Ok(())
    }

    fn open_controller(
        &mut self,
        runtime: &Handle,
        controller: ControllerId,
        brokers: &[BrokerId],
    ) -> Result<(), LabError> {
        let proxy_addresses: Vec<Ipv4Addr> = brokers
            .iter()
            .copied()
            .map(controller_proxy_address)
            .collect();
        let (quorum, proxies) = ReservedPort::on_all_addresses(&proxy_addresses)?;
        for (broker, reserved) in brokers.iter().zip(proxies) {
            // In combined mode, a node connects to its own controller directly.
            if broker.0 != controller.0 {
                let link = Link::on_port(runtime, reserved, quorum.address());
                self.links
                    .insert(Route::Controller(controller, *broker), link);
            }
        }

        self.controller_ports.insert(controller, quorum);
        Ok(())
    }

    /// Returns the address of the broker behind a route's proxy.
    pub(crate) fn direct(&self, route: Route) -> Option<SocketAddr> {
        self.broker_ports.get(&route).map(ReservedPort::address)
    }

    /// Reserves a port for haproxy in front of each client listener.
    pub(crate) fn reserve_haproxy_ports(&mut self) -> Result<(), LabError> {
        for route in self.links.keys() {
            if matches!(route, Route::Client(..)) {
                self.haproxy_ports.insert(*route, ReservedPort::any()?);
            }
        }
        Ok(())
    }

    /// Returns each address on which haproxy listens, with the address to which it forwards.
    pub(crate) fn haproxy_routes(&self) -> impl Iterator<Item = (SocketAddr, SocketAddr)> {
        self.haproxy_ports
            .iter()
            .filter_map(|(route, port)| Some((port.address(), self.links.get(route)?.address())))
    }

    /// Returns the first proxy's address, or the broker's if there is no proxy.
    pub(crate) fn advertised(&self, route: Route) -> Option<SocketAddr> {
        if let Some(port) = self.haproxy_ports.get(&route) {
            return Some(port.address());
        }

        self.links
            .get(&route)
            .map(Link::address)
            .or_else(|| self.direct(route))
    }

    /// Returns the address on which each controller itself listens.
    pub(crate) fn controllers(&self) -> impl Iterator<Item = (ControllerId, SocketAddr)> {
        self.controller_ports
            .iter()
            .map(|(id, port)| (*id, port.address()))
    }

    pub(crate) fn request_count(&self, route: Route) -> Option<u64> {
        self.links.get(&route).map(Link::request_count)
    }

    pub(crate) fn response_bytes(&self, route: Route) -> Option<u64> {
        self.links.get(&route).map(Link::response_bytes)
    }

    /// Returns a broker for which a reassignment waits in a proxy.
    pub(crate) fn held_reassignment(&self) -> Option<BrokerId> {
        self.links
            .iter()
            .filter(|(_, link)| link.holds_a_reassignment())
            .find_map(|(route, _)| match route {
                Route::Client(broker, _) => Some(*broker),
                _ => None,
            })
    }

    /// Returns how many connections this Tanist node has opened to brokers.
    pub(crate) fn connection_count(&self, node: NodeId) -> u64 {
        let is_from_node = |route: &Route| -> bool {
            matches!(route, Route::Client(_, Listener::Tanist(from)) if *from == node)
        };
        self.links
            .iter()
            .filter(|(route, _)| is_from_node(route))
            .map(|(_, link)| link.connection_count())
            .sum()
    }

    /// Changes every proxy whose route is `affected`. Returns their number.
    pub(crate) fn change_modes(
        &self,
        affected: impl Fn(Route) -> bool,
        change: impl Fn(&mut LinkMode),
    ) -> usize {
        let hit = self.links.iter().filter(|(route, _)| affected(**route));
        hit.map(|(_, link)| link.set(&change)).count()
    }

    pub(crate) fn recheck_targets(&self, node: i32) {
        self.links
            .iter()
            .filter(|(route, _)| route.leads_to(node))
            .for_each(|(_, link)| link.recheck_target());
    }
}

/// Returns the loopback address on which a broker reaches its proxies to the controllers.
pub(crate) fn controller_proxy_address(broker: BrokerId) -> Ipv4Addr {
    // `ClusterOptions::check` allows at most 12 brokers.
    Ipv4Addr::new(127, 0, 1, u8::try_from(broker.0).unwrap_or(u8::MAX))
}

fn routes_to(broker: BrokerId) -> impl Iterator<Item = Route> {
    Listener::all()
        .map(move |listener| Route::Client(broker, listener))
        .chain([Route::Replication(broker)])
}
