//! Producers that only cause load. Each has one connection, and does not follow leaders.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::time;

use crate::requests::{encode_batch, produce_batches};
use crate::{Acks, LabRequests, admin};
use tanist_kafka_client::wire::{TopicPartition, WireError};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The default of the Java client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// Loads one broker with records of a fixed size.
#[derive(Debug, Clone, Copy)]
pub struct RawProducer {
    record_bytes: usize,
    pause: Duration,
}

impl RawProducer {
    /// Its pause is much shorter than the half second that an idle fetch request waits.
    pub const LIGHT: Self = Self {
        record_bytes: 6,
        pause: Duration::from_millis(20),
    };
    /// As fast as the broker responds.
    pub const FLOOD: Self = Self {
        record_bytes: 4_000,
        pause: Duration::ZERO,
    };

    /// Writes records with acks=1 until the task is dropped.
    pub async fn run(self, address: SocketAddr, partition: TopicPartition) {
        let records = [(partition, Bytes::from(vec![b'x'; self.record_bytes]))];
        loop {
            if let Ok(connection) = admin::connect(address).await {
                while connection
                    .produce(&records, Acks::Leader, RESPONSE_TIMEOUT)
                    .await
                    .is_ok()
                {
                    time::sleep(self.pause).await;
                }
            }
            time::sleep(RECONNECT_DELAY).await;
        }
    }
}

/// Writes a batch with acks=all after each pause, until a request fails. It costs far less than a
/// producer of librdkafka, of which two cores cannot run 200.
pub async fn write_batches(
    address: SocketAddr,
    partition: TopicPartition,
    batch_records: u32,
    pause: Duration,
) -> Result<Infallible, WireError> {
    let connection = admin::connect(address).await?;
    let batches = [(
        partition,
        encode_batch(&Bytes::from_static(b"x"), batch_records)?,
    )];

    loop {
        produce_batches(
            &connection,
            &batches,
            Acks::All,
            REQUEST_TIMEOUT,
            REQUEST_TIMEOUT,
        )
        .await?;
        time::sleep(pause).await;
    }
}
