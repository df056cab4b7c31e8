//! Finds the active controller, or makes another one active.
//!
//! All controllers are asked at the same time and without proxies, so that a stopped one hardly
//! causes a delay.

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time;

use super::batch_runner::POLL_INTERVAL;
use super::probe::RESPONSE_TIMEOUT;
use crate::admin;
use crate::cluster::Cluster;
use crate::differential::ControllerLocation;
use crate::differential::script::{ELECTED_WITHIN, HEALTHY_WITHIN};
use crate::wait::Wait;
use crate::{BrokerId, ControllerId, Fault, LabError};
use tanist_kafka_client::wire::Connection;

/// Long enough for a busy machine, because there nearly always is an active controller.
pub(super) const FIND_TIMEOUT: Duration = Duration::from_secs(10);
/// Two controllers can win each election. Missing the wanted one eight times in a row happens once
/// in 256 cases.
const RESTARTS_MAX: u32 = 8;

impl Cluster {
    /// Waits until a controller is active, and returns it.
    pub async fn active_controller(&self) -> Result<ControllerId, LabError> {
        let (id, _) = find_active_controller(self, None, FIND_TIMEOUT).await?;
        Ok(id)
    }
}

/// Returns the active controller, other than `excluded`, and a connection to it.
pub(super) async fn find_active_controller(
    cluster: &Cluster,
    excluded: Option<ControllerId>,
    within: Duration,
) -> Result<(ControllerId, Connection), LabError> {
    let wait = match excluded {
        Some(excluded) => Wait::begin(
            format!("a controller other than {excluded} to be active"),
            within,
        ),
        None => Wait::begin("a controller to be active", within),
    };
    loop {
        let others = cluster
            .links
            .controllers()
            .filter(|(id, _)| Some(*id) != excluded);
        let mut requests: FuturesUnordered<_> = others
            .map(|(id, address)| ask_if_active(id, address))
            .collect();
        while let Some(response) = requests.next().await {
            if let Some(active) = response {
                return Ok(active);
            }
        }

        wait.pause(POLL_INTERVAL, || {
            "no controller reports that it is active".to_owned()
        })
        .await?;
    }
}

async fn ask_if_active(
    id: ControllerId,
    address: SocketAddr,
) -> Option<(ControllerId, Connection)> {
    let request = async {
        let controller = admin::connect(address).await.ok()?;
        let quorum = controller.quorum(RESPONSE_TIMEOUT).await.ok()?.body;
        // A newly elected controller executes no requests until it knows the high watermark.
        quorum.high_watermark.map(|_| (id, controller))
    };
    time::timeout(RESPONSE_TIMEOUT, request)
        .await
        .ok()
        .flatten()
}

/// Restarts the active controller until one of the `wanted` controllers is active, because an
/// election cannot be controlled. Afterwards, every broker lists all brokers.
pub(super) async fn activate(
    cluster: &Cluster,
    wanted: ControllerLocation,
) -> Result<Connection, LabError> {
    let mut restarts = 0;
    loop {
        let (id, controller) = find_active_controller(cluster, None, FIND_TIMEOUT).await?;
        if wanted.matches(id) {
            return Ok(controller);
        }

        if restarts == RESTARTS_MAX {
            let response = format!("other controllers have won {RESTARTS_MAX} elections");
            return Err(LabError::Kafka {
                action: format!("make a controller active: {wanted:?}"),
                response,
            });
        }

        restarts += 1;
        let node = BrokerId(id.0);
        let kill = Fault::kill(node);
        cluster.inject(&kill)?;
        find_active_controller(cluster, Some(id), ELECTED_WITHIN).await?;
        cluster.heal(&kill)?;
        cluster.await_ready(node).await?;
        cluster.await_all_brokers_listed(HEALTHY_WITHIN).await?;
    }
}
