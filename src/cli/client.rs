//! Sends a request of the command line to a node, over its Unix socket or its HTTP port.

use std::io::Write;
use std::pin::pin;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Identity, redirect, retry};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::Value;

use super::progress_bar::ProgressBar;
use crate::command_language::address::{ApiAddress, AskError, TlsError, TlsFiles, read};
use crate::command_language::exit::ExitStatus;
use crate::command_language::respondent::{Respondent, request_id};
use crate::server::access::is_this_machine;
use crate::server::command_line::{self, Envelope};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::basics::ids::RequestId;
use tanist_model::operator::request::{OPERATOR_VERSION, RequestBody};
use tanist_platform::{http_client, text_file};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Each request has a time within which the trio must answer, and the client waits this much
/// longer. The node's server gives up 3 s after that time, and its response should arrive before
/// the client gives up.
const ANSWER_MARGIN: Duration = Duration::from_secs(8);

/// Sends a request once. To repeat it, use the same `id`: the node then carries it out only once.
/// Without TLS files, TCP uses plain text, which a node accepts only from its own machine.
///
/// Errors: after [`AskError::NoResponse`], the node may have carried out the request.
pub(super) async fn send(
    address: &ApiAddress,
    tls: Option<&TlsFiles>,
    token: Option<&SecretString>,
    id: RequestId,
    body: &RequestBody,
) -> Result<OperatorResponse, AskError> {
    let unreadable = |error: serde_json::Error| AskError::Unreadable {
        address: address.clone(),
        why: error.to_string(),
    };
    let failed = |error: reqwest::Error| {
        let address = address.clone();
        let was_sent = !error.is_connect();
        let why = anyhow::Error::new(error).root_cause().to_string();
        if was_sent {
            AskError::NoResponse {
                address,
                why,
                only_reads: body.only_reads(),
            }
        } else {
            AskError::Unreachable { address, why }
        }
    };

    let (client, origin) = client(address, tls).map_err(|source| AskError::Tls {
        address: address.clone(),
        source,
    })?;
    let mut request = client
        .post(origin + command_line::PATH)
        .header(CONTENT_TYPE, "application/json")
        .body(
            serde_json::to_vec(&Envelope {
                version: OPERATOR_VERSION,
                id,
                body,
            })
            .map_err(unreadable)?,
        )
        .timeout(body.rule().within.saturating_add(ANSWER_MARGIN));

    if let Some(token) = token {
        if tls.is_none() && matches!(address, ApiAddress::Tcp(place) if !is_this_machine(place)) {
            return Err(AskError::Tls {
                address: address.clone(),
                source: TlsError::TokenInPlainText,
            });
        }
        request = request.bearer_auth(token.expose_secret());
    }

    let response = request.send().await.map_err(failed)?;
    let status = response.status();
    let json = response.bytes().await.map_err(failed)?;
    if status.is_success() {
        return serde_json::from_slice(&json).map_err(unreadable);
    }

    let problem: Value = serde_json::from_slice(&json).unwrap_or_default();
    let why = problem
        .get("detail")
        .and_then(Value::as_str)
        .map_or_else(|| status.to_string(), tanist_text::render::escape);
    let address = address.clone();
    Err(if status.is_server_error() {
        AskError::NoResponse {
            address,
            why,
            only_reads: body.only_reads(),
        }
    } else {
        AskError::Refused { address, why }
    })
}

/// Returns a client and the beginning of its URLs.
fn client(address: &ApiAddress, tls: Option<&TlsFiles>) -> Result<(Client, String), TlsError> {
    let unusable = |error: reqwest::Error| {
        TlsError::Unusable(anyhow::Error::new(error).root_cause().to_string())
    };
    let builder = Client::builder()
        .connect_timeout(CONNECT_TIMEOUT)
        .no_proxy();
    let builder = builder
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .tls_certs_only([]);

    let (builder, origin) = match (address, tls) {
        (ApiAddress::Unix(path), _) => (
            builder.unix_socket(path.as_path()),
            "http://localhost".to_owned(),
        ),
        (ApiAddress::Tcp(place), None) => (builder, format!("http://{place}")),
        (ApiAddress::Tcp(place), Some(TlsFiles { cert, key, ca })) => {
            let identity =
                Identity::from_pem(&[read(cert)?, read(key)?].join(&b'\n')).map_err(unusable)?;
            let authorities = text_file::read(ca)
                .and_then(http_client::authorities)
                .map_err(|error| TlsError::Unreadable(ca.clone(), error))?;
            (
                builder.identity(identity).tls_certs_only(authorities),
                format!("https://{place}"),
            )
        }
    };

    Ok((builder.build().map_err(unusable)?, origin))
}

/// After this time, the command tells the person that Tanist is still planning. Most plans take
/// much less.
const PLANNING_NOTICE_AFTER: Duration = Duration::from_secs(3);

/// Returns the answer of a node to `tanist status`.
pub(super) async fn ask_status(mut node: ApiEndpoint) -> Result<OperatorResponse, AskError> {
    node.ask(&RequestBody::Status).await
}

/// Returns whether Tanist cannot answer at the moment, for example because a node restarts.
pub(super) fn is_unavailable(answer: &Result<OperatorResponse, AskError>) -> bool {
    match answer {
        Ok(answer) => matches!(
            ExitStatus::of_answer(answer),
            ExitStatus::Unreachable | ExitStatus::NoQuorum
        ),
        Err(error) => matches!(
            error,
            AskError::Unreachable { .. } | AskError::NoResponse { .. }
        ),
    }
}

#[derive(Debug, Clone)]
pub(super) struct ApiEndpoint {
    pub address: ApiAddress,
    pub tls: Option<TlsFiles>,
    pub token: Option<SecretString>,
    /// The other nodes, which are asked if there is no connection to the first one.
    pub others: Vec<ApiAddress>,
}

impl Respondent for ApiEndpoint {
    async fn ask_or_preview(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        let answer = self.ask(body).await?;
        match (&answer, body.to_preview()) {
            (OperatorResponse::Refused(RequestRefusal::ObserveOnly), Some(preview)) => {
                self.ask(&preview).await
            }
            _ => Ok(answer),
        }
    }

    /// Sends a request, and again for as long as the node still reads its audit log for it.
    async fn ask(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        let mut progress = None;
        loop {
            let answer = self.ask_twice(body).await?;
            let OperatorResponse::Refused(RequestRefusal::StillReading { records }) = answer else {
                return Ok(answer);
            };

            let of = "audit records read";
            progress
                .get_or_insert_with(|| ProgressBar { of })
                .count(records);
        }
    }
}

impl ApiEndpoint {
    /// Sends a request, and repeats it once if there is no response or the trio leader has just
    /// changed.
    async fn ask_twice(&self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        // With the same ID, the node carries the request out at most once.
        let id = request_id();
        match self.send(id, body).await {
            Ok(OperatorResponse::NotTrioLeader { .. }) => self.send(id, body).await,
            Ok(
                OperatorResponse::OutcomeUnknown
                | OperatorResponse::Refused(RequestRefusal::Unanswered),
            )
            | Err(AskError::NoResponse { .. }) => {
                match self.send(id, body).await {
                    // The node has stopped, but it may have carried out the first attempt.
                    Err(AskError::Unreachable { address, why }) => Err(AskError::NoResponse {
                        address,
                        why,
                        only_reads: body.only_reads(),
                    }),
                    answer => answer,
                }
            }
            answer => answer,
        }
    }

    /// Sends a request once. If planning a change takes long, says so.
    async fn send(&self, id: RequestId, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        let mut answer = pin!(self.send_to_any_node(id, body));
        if !body.needs_plan() {
            return answer.await;
        }
        if let Ok(answer) = tokio::time::timeout(PLANNING_NOTICE_AFTER, &mut answer).await {
            return answer;
        }

        // Write the notice to standard error, because standard output may be JSON. If that fails,
        // still wait for the answer.
        let _ = writeln!(
            std::io::stderr(),
            "Tanist is planning. In a large cluster, this can take a minute."
        );
        answer.await
    }

    /// Asks the node, or another one if it is down.
    async fn send_to_any_node(
        &self,
        id: RequestId,
        body: &RequestBody,
    ) -> Result<OperatorResponse, AskError> {
        let Self {
            address,
            tls,
            token,
            others,
        } = self;
        let first = send(address, tls.as_ref(), token.as_ref(), id, body).await;
        if matches!(first, Err(AskError::Unreachable { .. })) {
            for other in others {
                match send(other, tls.as_ref(), token.as_ref(), id, body).await {
                    // Try the next node. If none can be reached, return the error about the first
                    // node, which is the most useful one.
                    Err(AskError::Unreachable { .. }) => {}
                    answer => return answer,
                }
            }
        }

        first
    }
}

#[cfg(test)]
mod tests;
