//! A local HTTP server in the place of Slack and the others. It records all requests and responds
//! as a test wants.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde_json::Value as Json;
use tokio::net::TcpListener;

/// A request that has arrived.
#[derive(Debug, Clone)]
pub(crate) struct Received {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) bytes: Bytes,
    pub(crate) body: Json,
}

/// How the server responds to a request.
pub(crate) enum Reply {
    Now(u16, &'static str),
    Late(Duration),
    With(u16, &'static str, &'static str),
}

pub(crate) const OK: Reply = Reply::Now(200, "ok");

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) url: String,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Server {
    /// Starts a server. `reply` gets the number of the request, from 0, and the request.
    pub(crate) async fn start(
        reply: impl Fn(usize, &Received) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::start_at("127.0.0.1:0", reply).await
    }

    pub(crate) async fn start_at(
        address: &str,
        reply: impl Fn(usize, &Received) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let received: Arc<Mutex<Vec<Received>>> = Arc::default();
        let seen = Arc::clone(&received);
        let reply = Arc::new(reply);
        let app = Router::new().fallback(move |uri: Uri, headers: HeaderMap, bytes: Bytes| {
            let seen = Arc::clone(&seen);
            let reply = Arc::clone(&reply);
            async move {
                let body = serde_json::from_slice(&bytes).unwrap();
                let request = Received {
                    path: uri.path().to_owned(),
                    headers,
                    bytes,
                    body,
                };
                let reply = {
                    let mut seen = seen.lock().unwrap();
                    seen.push(request.clone());
                    reply(seen.len() - 1, &request)
                };

                respond(reply).await
            }
        });

        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        Self { url, received }
    }

    pub(crate) fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    /// Waits until this many requests have arrived.
    pub(crate) async fn wait_for(&self, count: usize) -> Vec<Received> {
        wait_until(
            &format!("{count} requests, but got {:#?}", self.received()),
            || count <= self.received().len(),
        )
        .await;
        self.received()
    }

    /// Returns all requests after a time in which unwanted ones would have arrived.
    pub(crate) async fn settled(&self) -> Vec<Received> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.received()
    }
}

async fn respond(reply: Reply) -> Response {
    let status = |code| StatusCode::from_u16(code).unwrap();
    match reply {
        Reply::Now(code, text) => (status(code), text).into_response(),
        Reply::Late(delay) => {
            tokio::time::sleep(delay).await;
            StatusCode::OK.into_response()
        }
        Reply::With(code, name, value) => (status(code), [(name, value)]).into_response(),
    }
}

pub(crate) async fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    for _ in 0..1000 {
        if is_done() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("waited for {what}");
}
