//! A TCP proxy that passes at most 2 MB/s, and can freeze. The lab has a better one, but only for
//! Linux.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const TIME_PER_BYTE: Duration = Duration::from_nanos(500);

/// Its tasks end with the runtime of the test.
pub(super) struct SlowLink {
    pub(super) address: SocketAddr,
    is_frozen: watch::Sender<bool>,
}

impl SlowLink {
    pub(super) async fn open(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (is_frozen, seen) = watch::channel(false);

        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let Ok(server) = TcpStream::connect(target).await else {
                    continue;
                };
                let (from_client, to_client) = client.into_split();
                let (from_server, to_server) = server.into_split();
                tokio::spawn(forward(from_client, to_server, seen.clone()));
                tokio::spawn(forward(from_server, to_client, seen.clone()));
            }
        });
        Self { address, is_frozen }
    }

    /// From now on, nothing arrives, not even the end of a connection.
    pub(super) fn freeze(&self) {
        self.is_frozen.send_replace(true);
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    is_frozen: watch::Receiver<bool>,
) -> io::Result<()> {
    loop {
        let mut bytes = Vec::with_capacity(64 << 10);
        let read = from.read_buf(&mut bytes).await;
        if *is_frozen.borrow() {
            return std::future::pending().await;
        }
        if read? == 0 {
            return Ok(());
        }

        tokio::time::sleep(TIME_PER_BYTE * u32::try_from(bytes.len()).unwrap()).await;
        to.write_all(&bytes).await?;
    }
}
