//! The HTTP API. Each request of the command line has an address, and the answers are those of
//! `-o json`.
//!
//! The types of requests and answers are the only definition: the description in OpenAPI is
//! generated from them.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use futures::future::ready;
use futures::stream::{StreamExt as _, iter, once, unfold};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::page::site::Site;
use super::routes::Sender;
use crate::command_language::respondent::repeatable_request_id;
use crate::strict_json;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::verification::MissingAuditRecords;
use tanist_model::basics::ids::RecordIndex;
use tanist_model::operator::action::Action;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::request::{OPERATOR_VERSION, RequestBody};
use tanist_text::render::{self, Style};

/// How often a stream looks for new records.
const RECORDS_INTERVAL: Duration = Duration::from_secs(1);

/// The limit of open streams of audit records. Each occupies one connection of the HTTP port.
const STREAMS_MAX: usize = 8;

/// One message contains at most this many records.
const RECORDS_MAX: u32 = 200;

const PREFIX: &str = "/api/v1/";

const IDEMPOTENCY_KEY: &str = "idempotency-key";
const LAST_EVENT: &str = "last-event-id";

/// The description of the API. It never changes while the program runs.
static DESCRIPTION: LazyLock<Value> = LazyLock::new(describe);

#[derive(Clone)]
struct Server {
    site: Site,
    /// Limits the number of streams.
    free: Arc<Semaphore>,
}

pub(super) fn router(site: Site) -> Router {
    let description = || async {
        (
            [(CONTENT_TYPE, "application/json")],
            DESCRIPTION.to_string(),
        )
    };
    let mut router = Router::new()
        .route("/api/v1/openapi.json", get(description))
        .route("/api/v1/records", get(records))
        .route("/api/{*unknown}", any(unknown));

    for name in DESCRIPTION
        .get("paths")
        .and_then(Value::as_object)
        .into_iter()
        .flat_map(Map::keys)
    {
        let request = name.trim_start_matches(PREFIX).to_owned();
        let method = if let Some(question) = question(&request) {
            get(move |server, sender| read(server, sender, question))
        } else {
            post(move |server, sender, headers, body| send(server, sender, headers, body, request))
        };
        router = router.route(name, method);
    }

    router = router.method_not_allowed_fallback(wrong_method);
    router.with_state(Server {
        site,
        free: Arc::new(Semaphore::new(STREAMS_MAX)),
    })
}

/// Returns the request with this name, if it only reads and has no parameters.
fn question(name: &str) -> Option<RequestBody> {
    serde_json::from_value(name.into())
        .ok()
        .filter(RequestBody::only_reads)
}

async fn read(
    State(server): State<Server>,
    Extension(visitor): Sender,
    question: RequestBody,
) -> Response {
    respond(&server.site.seen_by(visitor).ask_once(question, None).await)
}

/// Carries out any request. The body contains its parameters as JSON.
async fn send(
    State(server): State<Server>,
    Extension(visitor): Sender,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
    name: String,
) -> Response {
    if let Some(refused) = refuse_unless_json(&headers) {
        return refused;
    }

    let body = match body {
        Ok(body) => body,
        Err(error) => return problem(error.status(), &error.body_text(), None),
    };
    let parameters = if body.is_empty() {
        Ok(json!({}))
    } else {
        serde_json::from_slice::<Value>(&body)
    };

    let request = parameters.and_then(|parameters| match &parameters {
        // In JSON, a request without parameters is just its name as a string. Try that form first,
        // and then the name with an empty object.
        Value::Object(none) if none.is_empty() => serde_json::from_value(name.as_str().into())
            .or_else(|_| serde_json::from_value(json!({ &name: {} }))),
        Value::Null | Value::Array(_) => Err(serde::de::Error::custom("expected an object")),
        _ => strict_json::from_value(json!({ &name: parameters })),
    });
    let request: RequestBody = match request {
        Ok(request) => request,
        Err(error) => {
            return problem(
                StatusCode::BAD_REQUEST,
                &format!("Invalid parameters: {error}."),
                None,
            );
        }
    };

    let key = headers
        .get(IDEMPOTENCY_KEY)
        .map(|key| repeatable_request_id(&[key.as_bytes(), name.as_bytes(), &body]));
    respond(&server.site.seen_by(visitor).ask_once(request, key).await)
}

/// Returns a refusal unless the request's content type is JSON. Browsers send JSON to another site
/// only after a CORS preflight. So a foreign web site cannot send requests with the permissions of
/// its visitors.
pub(super) fn refuse_unless_json(headers: &HeaderMap) -> Option<Response> {
    let is_json = headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    (!is_json).then(|| {
        problem(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "Send the parameters as application/json.",
            None,
        )
    })
}

async fn wrong_method() -> Response {
    problem(
        StatusCode::METHOD_NOT_ALLOWED,
        "/api/v1/openapi.json says which method each request needs.",
        None,
    )
}

async fn unknown() -> Response {
    problem(
        StatusCode::NOT_FOUND,
        "There is no such request. /api/v1/openapi.json lists all of them.",
        None,
    )
}

fn respond(answer: &OperatorResponse) -> Response {
    let content = match answer {
        OperatorResponse::Incomplete { answer, .. } => &**answer,
        answer => answer,
    };
    let status = match content {
        OperatorResponse::NotFound(_) => StatusCode::NOT_FOUND,
        OperatorResponse::Refused(RequestRefusal::MissingRole { .. }) => StatusCode::FORBIDDEN,
        OperatorResponse::Refused(
            RequestRefusal::Busy
            | RequestRefusal::NoMetadata
            | RequestRefusal::NotAdmitted
            | RequestRefusal::AuditRebuilding
            | RequestRefusal::StillReading { .. }
            | RequestRefusal::GroupsNotRead
            | RequestRefusal::EventsUnreadable,
        )
        | OperatorResponse::NotTrioLeader { .. }
        | OperatorResponse::NoQuorum { .. } => StatusCode::SERVICE_UNAVAILABLE,
        OperatorResponse::OutcomeUnknown
        | OperatorResponse::Refused(RequestRefusal::Unanswered) => StatusCode::GATEWAY_TIMEOUT,
        OperatorResponse::Refused(RequestRefusal::Change(why)) if why.is_fulfilled() => {
            StatusCode::OK
        }
        OperatorResponse::Refused(_) | OperatorResponse::Superseded { .. } => StatusCode::CONFLICT,
        _ => StatusCode::OK,
    };

    match render::answer::json::answer(answer) {
        Ok(json) if status == StatusCode::OK => {
            ([(CONTENT_TYPE, "application/json")], json).into_response()
        }
        Ok(_) => problem(
            status,
            render::answer(answer, Style::plain(u16::MAX)).trim_end(),
            Some(answer),
        ),
        Err(error) => problem(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string(), None),
    }
}

/// Says what went wrong, in the format of RFC 9457.
pub(super) fn problem(
    status: StatusCode,
    detail: &str,
    answer: Option<&OperatorResponse>,
) -> Response {
    let title = status.canonical_reason().unwrap_or("Error");
    let body = json!({
        "type": "about:blank",
        "title": title,
        "status": status.as_u16(),
        "detail": detail,
        "answer": answer,
        "actions": answer.map(render::answer::json::actions_of).unwrap_or_default(),
    });
    (
        status,
        [(CONTENT_TYPE, "application/problem+json")],
        body.to_string(),
    )
        .into_response()
}

/// Streams each new audit record as a server-sent event. After a lost connection, a client
/// continues where it was by sending `Last-Event-ID`.
async fn records(
    State(server): State<Server>,
    Extension(visitor): Sender,
    headers: HeaderMap,
) -> Response {
    let Ok(permit) = server.free.try_acquire_owned() else {
        return problem(
            StatusCode::SERVICE_UNAVAILABLE,
            "Too many streams are open.",
            None,
        );
    };

    let site = server.site.seen_by(visitor);
    let seen = headers
        .get(LAST_EVENT)
        .and_then(|last| last.to_str().ok()?.trim().parse::<u64>().ok());
    let last = match seen {
        Some(seen) => RecordIndex(seen),
        None => match site.ask(RequestBody::Status).await {
            OperatorResponse::Status(status) => status.audit.index,
            other => return respond(&other),
        },
    };

    // Send the current position as the first event ID. A client that reconnects before it has
    // received a record then continues from there.
    let first = Event::default().id(last.0.to_string());
    let start = (site, last, MissingAuditRecords::default(), permit);
    let stream = unfold(
        start,
        |(site, mut last, mut named, permit): (_, _, _, OwnedSemaphorePermit)| async move {
            tokio::time::sleep(RECORDS_INTERVAL).await;
            let list = RequestBody::AuditList(Box::new(AuditSearch {
                from: Some(RecordIndex(last.0.saturating_add(1))),
                ..AuditSearch::newest(RECORDS_MAX)
            }));
            let events = new_events(site.ask_once(list, None).await, &mut last, &mut named);
            Some((iter(events), (site, last, named, permit)))
        },
    );
    let stream = stream.flatten().map(Ok::<Event, Infallible>);

    Sse::new(once(ready(Ok(first))).chain(stream))
        .keep_alive(KeepAlive::default())
        .into_response()
}

/// Converts an answer with audit records into server-sent events. Also updates what the client has
/// received: `last` is its newest record, and `named` are the missing records that it has been told
/// about.
fn new_events(
    answer: OperatorResponse,
    last: &mut RecordIndex,
    named: &mut MissingAuditRecords,
) -> Vec<Event> {
    let (answer, missing) = match answer {
        OperatorResponse::Incomplete { answer, missing } => (*answer, missing),
        answer => (answer, MissingAuditRecords::default()),
    };
    // If the node cannot answer now, the next attempt continues at the same place.
    let OperatorResponse::Records(found) = answer else {
        return Vec::new();
    };

    // Serializing the missing records and the entries cannot fail, because they contain only types
    // that JSON can represent.
    let mut events = Vec::new();
    if missing != *named {
        let json = serde_json::to_string(&missing).unwrap_or_default();
        events.push(Event::default().event("missing_audit_records").data(json));
        *named = missing;
    }
    for entry in found.entries {
        *last = entry.index;
        let json = serde_json::to_string(&entry).unwrap_or_default();
        let event = Event::default().event("record").id(last.0.to_string());
        events.push(event.data(json));
    }
    events
}

/// Describes the API in OpenAPI 3.1.
fn describe() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut generator = settings.into_generator();
    let actions = generator.subschema_for::<Vec<Action>>().to_value();
    let missing = generator.subschema_for::<MissingAuditRecords>().to_value();
    let answers: Vec<Value> = variants::<OperatorResponse>(&mut generator)
        .into_iter()
        .map(|(kind, content, _)| {
            let mut properties = json!({
                "version": { "const": OPERATOR_VERSION },
                "kind": { "const": kind },
                "missing_audit_records": missing,
                "actions": actions,
            });
            let mut required = vec!["version".to_owned(), "kind".to_owned()];
            if let (Some(content), Some(all)) = (content, properties.as_object_mut()) {
                all.insert(kind.clone(), content);
                required.push(kind);
            }
            json!({ "type": "object", "properties": properties, "required": required })
        })
        .collect();

    let paths: Map<String, Value> = variants::<RequestBody>(&mut generator)
        .into_iter()
        .map(|(name, parameters, summary)| {
            (format!("{PREFIX}{name}"), path(&name, parameters, &summary))
        })
        .collect();
    let mut schemas = generator.take_definitions(true);
    schemas.insert("HttpAnswer".to_owned(), json!({ "oneOf": answers }));
    schemas.insert(
        "HttpProblem".to_owned(),
        json!({
            "type": "object",
            "description": "What went wrong (RFC 9457). `detail` says what to do.",
            "properties": {
                "type": { "type": "string" },
                "title": { "type": "string" },
                "status": { "type": "integer" },
                "detail": { "type": "string" }, "answer": {}, "actions": actions,
            },
            "required": ["type", "title", "status", "detail"],
        }),
    );

    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Tanist",
            "version": env!("CARGO_PKG_VERSION"),
            "description":
                "Everything that the command line can do. /api/v1/records streams the audit log \
                 as server-sent events. Without a token, you can only read, and only on the \
                 node's own machine.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
        "security": [{ "token": [] }, {}],
    })
}

/// Returns the name of each variant of an enum, the schema of its content if it has any, and its
/// description.
fn variants<T: JsonSchema>(
    generator: &mut SchemaGenerator,
) -> Vec<(String, Option<Value>, String)> {
    let schema = T::json_schema(generator).to_value();
    let mut found = Vec::new();
    for one in schema
        .get("oneOf")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        let text = one
            .get("description")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();

        // Variants without content are constants, and those without a description share one list.
        let constants = one
            .get("enum")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .chain(one.get("const"));
        found.extend(
            constants.filter_map(|name| Some((name.as_str()?.to_owned(), None, text.clone()))),
        );
        let contents = one
            .get("properties")
            .and_then(Value::as_object)
            .into_iter()
            .flatten();

        found.extend(
            contents.map(|(name, content)| (name.clone(), Some(content.clone()), text.clone())),
        );
    }

    found
}

/// Describes the address of one request.
fn path(name: &str, parameters: Option<Value>, summary: &str) -> Value {
    let content = |kind: &str, schema: &str| -> Value {
        json!({ kind: { "schema": { "$ref": format!("#/components/schemas/{schema}") } } })
    };
    let responses = json!({
        "200": {
            "description": "The answer",
            "content": content("application/json", "HttpAnswer"),
        },
        "default": {
            "description": "There is no answer",
            "content": content("application/problem+json", "HttpProblem"),
        },
    });
    let summary = if summary.is_empty() {
        name.replace('_', " ")
    } else {
        summary.replace('\n', " ")
    };

    if question(name).is_some() {
        return json!({
            "get": { "operationId": name, "summary": summary, "responses": responses },
        });
    }

    let schema = parameters.unwrap_or_else(|| json!({ "type": "object", "maxProperties": 0 }));
    let key = json!({
        "name": "Idempotency-Key", "in": "header", "schema": { "type": "string" },
        "description": "Requests with the same key are carried out once.",
    });
    json!({ "post": {
        "operationId": name,
        "summary": summary,
        "parameters": [key],
        "requestBody": {
            "required": true,
            "content": { "application/json": { "schema": schema } },
        },
        "responses": responses,
    } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_has_an_address() {
        let paths = DESCRIPTION.get("paths").unwrap().as_object().unwrap();
        for (path, method) in [
            ("status", "get"),
            ("why", "post"),
            ("pause", "post"),
            ("change", "post"),
        ] {
            assert!(
                paths[&format!("/api/v1/{path}")].get(method).is_some(),
                "{path}: {paths:?}"
            );
        }

        let schemas = DESCRIPTION.pointer("/components/schemas").unwrap();
        assert!(schemas.get("StatusView").is_some(), "{schemas}");
    }

    #[test]
    fn stream_names_missing_audit_records_when_they_change() {
        let mut last = RecordIndex(5);
        let mut named = MissingAuditRecords::default();
        for (unstored, events) in [(None, 0), (Some(6), 1), (Some(6), 0), (None, 1)] {
            let answer =
                OperatorResponse::Records(Box::default()).with_notice(MissingAuditRecords {
                    gaps: Vec::new(),
                    unstored_from: unstored.map(RecordIndex),
                    is_unreadable: false,
                });
            assert_eq!(new_events(answer, &mut last, &mut named).len(), events);
        }
    }
}
