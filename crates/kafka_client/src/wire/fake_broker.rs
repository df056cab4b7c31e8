//! A fake broker for tests, which responds with any bytes.

#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "only tests call this module, also those of other crates"
)]

use bytes::{BufMut, Bytes, BytesMut};
use strum::IntoEnumIterator as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::{Api, Endpoint};

/// Stops listening when it is dropped.
pub struct FakeBroker {
    pub endpoint: Endpoint,
    task: JoinHandle<()>,
}

impl Drop for FakeBroker {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FakeBroker {
    /// Listens, and runs `script` for each connection.
    pub async fn start<S, F>(script: S) -> Self
    where
        S: Fn(Peer) -> F + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::new("127.0.0.1", listener.local_addr().unwrap().port());
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(script(Peer { stream }));
            }
        });
        Self { endpoint, task }
    }
}

#[derive(Debug, Clone)]
pub struct ReceivedRequest {
    pub key: i16,
    pub version: i16,
    pub correlation: i32,
    /// The whole request, including its header.
    pub bytes: Bytes,
}

pub struct Peer {
    pub stream: TcpStream,
}

impl Peer {
    /// Reads one request. Returns `None` after the client has closed the connection.
    pub async fn request(&mut self) -> Option<ReceivedRequest> {
        let length = self.stream.read_i32().await.ok()?;
        let mut frame = vec![0; usize::try_from(length).unwrap()];
        self.stream.read_exact(&mut frame).await.ok()?;
        let i16_at = |at: usize| i16::from_be_bytes(frame[at..at + 2].try_into().unwrap());
        let correlation = i32::from_be_bytes(frame[4..8].try_into().unwrap());
        let key = i16_at(0);
        let version = i16_at(2);
        Some(ReceivedRequest {
            key,
            version,
            correlation,
            bytes: frame.into(),
        })
    }

    /// Sends a response. `body` must include the header tags.
    pub async fn respond(&mut self, correlation: i32, body: &[u8]) {
        self.stream
            .write_all(&frame(correlation, body))
            .await
            .unwrap();
    }

    /// Responds to `ApiVersions` with all versions that Tanist supports.
    pub async fn negotiate(&mut self) {
        let request = self.request().await.unwrap();
        self.respond(request.correlation, &all_versions()).await;
    }

    /// Closes the connection with RST instead of FIN.
    pub fn reset(self) {
        self.stream.set_zero_linger().unwrap();
        drop(self.stream);
    }

    /// Does not respond until the client closes the connection.
    pub async fn hang(mut self) {
        let mut ignored = [0; 256];
        while self
            .stream
            .read(&mut ignored)
            .await
            .is_ok_and(|read| read > 0)
        {}
    }
}

pub fn frame(correlation: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = BytesMut::new();
    frame.put_i32(i32::try_from(body.len() + 4).unwrap());
    frame.put_i32(correlation);
    frame.put_slice(body);
    frame.to_vec()
}

/// Returns the body of an `ApiVersions` response (version 3) with all versions that Tanist
/// supports.
pub fn all_versions() -> Vec<u8> {
    let mut body = BytesMut::new();
    body.put_i16(0);
    body.put_u8(u8::try_from(Api::iter().len() + 1).unwrap());
    for api in Api::iter() {
        body.put_i16(api.key());
        body.put_i16(api.versions().min);
        body.put_i16(api.versions().max);
        body.put_u8(0);
    }
    body.put_i32(0);
    body.put_u8(0);
    body.to_vec()
}
