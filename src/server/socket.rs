//! The Unix socket for commands on the node's own machine. The kernel reports which user has
//! connected, so only people who share a Unix user need a token.
//!
//! The socket shares no thread and no limit with the HTTP port, so it responds even if strangers
//! flood that port.

use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::middleware::map_request_with_state;
use axum::response::Response;
use axum::serve::IncomingStream;
use nix::unistd::{Uid, User};
use tokio::net::{UnixListener, UnixStream};

use super::access::{Denied, Visitor, token_of_program};
use super::command_line;
use super::page::site::Answer;
use super::people::People;
use super::rest::problem;
use tanist_model::basics::ids::{Actor, Person};
use tanist_model::operator::access::{Login, LoginKind, RefusalCause};
use tanist_model::settings::people::{UserRole, is_valid_name};

/// Why a node cannot listen at `api.socket`.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    #[error(
        "the socket {} is already in use: stop the other program, or change api.socket",
        .0.display()
    )]
    InUse(PathBuf),
    #[error(
        "cannot create the socket {}: create its directory with this node's user as the owner, \
         or change api.socket",
        .0.display()
    )]
    Create(PathBuf, #[source] io::Error),
}

/// A socket that is bound but does not respond yet. A node binds it first, to fail early if another
/// node uses it.
pub struct SocketServer {
    listener: UnixListener,
    path: PathBuf,
}

impl SocketServer {
    /// Creates the socket, for its owner and group only. Replaces one that a killed node has left
    /// behind.
    pub async fn bind(path: &Path) -> Result<Self, SocketError> {
        if UnixStream::connect(path).await.is_ok() {
            return Err(SocketError::InUse(path.to_owned()));
        }

        let create = || {
            // Create the socket's folder, because `/run` is empty after each boot.
            path.parent().map(std::fs::create_dir_all).transpose()?;
            let listener = match UnixListener::bind(path) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {
                    std::fs::remove_file(path).and_then(|()| UnixListener::bind(path))
                }
                bound => bound,
            }?;
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
            Ok(Self {
                listener,
                path: path.to_owned(),
            })
        };

        create().map_err(|error| SocketError::Create(path.to_owned(), error))
    }

    /// Responds to requests until `stop` completes, then waits for the responses in progress.
    pub async fn serve(
        self,
        answer: Answer,
        people: People,
        stop: impl Future<Output = ()> + Send + 'static,
    ) {
        let routes = command_line::router(answer).layer(map_request_with_state(people, identify));
        let service = routes.into_make_service_with_connect_info::<SocketUser>();
        // axum never returns an error here.
        let _ = axum::serve(self.listener, service)
            .with_graceful_shutdown(stop)
            .await;
        // If this fails, the next start replaces the socket.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[derive(Clone)]
struct SocketUser(Option<Uid>);

impl Connected<IncomingStream<'_, UnixListener>> for SocketUser {
    fn connect_info(stream: IncomingStream<'_, UnixListener>) -> Self {
        Self(
            stream
                .io()
                .peer_cred()
                .ok()
                .map(|peer| Uid::from_raw(peer.uid())),
        )
    }
}

async fn identify(
    State(people): State<People>,
    ConnectInfo(SocketUser(user)): ConnectInfo<SocketUser>,
    mut request: Request,
) -> Result<Request, Response> {
    let visitor = match token_of_program(request.headers()) {
        Some(token) => owner(&token, &people).ok_or(Denied::WrongToken),
        None => user
            .map(|uid| visitor(uid, &people))
            .ok_or(Denied::Anonymous),
    };
    let visitor =
        visitor.map_err(|denied| problem(StatusCode::UNAUTHORIZED, denied.text(), None))?;

    request.extensions_mut().insert(visitor);
    Ok(request)
}

/// Returns the visitor to whom a token belongs, or `None` if the token is unknown. The visitor has
/// the role of the token's owner, even if the Unix user has a higher one.
fn owner(token: &str, people: &People) -> Option<Visitor> {
    let login = Login {
        kind: LoginKind::Token,
        ..Login::SOCKET
    };
    let Some(person) = people.owner_of(token) else {
        people.refusals.count(None, login, RefusalCause::WrongToken);
        return None;
    };

    let role = people.role_of(&person).unwrap_or(UserRole::Reader);
    Some(Visitor::new(person, role).connected(login, people.refusals.clone()))
}

/// Returns the name of a Unix user in the audit log.
///
/// All who use `kubectl exec` or `sudo -u tanist` are the user "tanist". Under that name, their acts
/// would look like Tanist's own.
pub(crate) fn recorded_name(uid: Uid) -> Person {
    let person = user_name(uid);
    if person.0.eq_ignore_ascii_case(Actor::Tanist.name()) {
        Person(format!("Unix user {}", person.0))
    } else {
        person
    }
}

fn user_name(uid: Uid) -> Person {
    let name = User::from_uid(uid)
        .ok()
        .flatten()
        .map(|user| user.name)
        .filter(|name| is_valid_name(name));
    Person(name.unwrap_or_else(|| format!("uid {uid}")))
}

fn visitor(uid: Uid, people: &People) -> Visitor {
    let person = user_name(uid);

    // Root and the node's own user take their role only from the settings file. They can edit that
    // file and replace the program, so a lower role that an admin has set at runtime would protect
    // nothing, and could lock them out.
    let role = if uid.is_root() || uid == Uid::effective() {
        people.role_in_file(&person).unwrap_or(UserRole::Admin)
    } else {
        people.role_of(&person).unwrap_or(UserRole::Reader)
    };
    Visitor::new(recorded_name(uid), role).connected(Login::SOCKET, people.refusals.clone())
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use tanist_model::answer::response::OperatorResponse;
    use tanist_model::operator::request::OperatorRequest;

    /// Responds at the socket `s` in `folder` until the test ends.
    pub(crate) async fn serve_in<Response: Future<Output = OperatorResponse> + Send + 'static>(
        folder: &Path,
        answer: impl Fn(OperatorRequest) -> Response + Send + Sync + 'static,
    ) {
        let answer: Answer = Arc::new(move |request| Box::pin(answer(request)));
        let server = SocketServer::bind(&folder.join("s")).await.unwrap();
        tokio::spawn(server.serve(
            answer,
            People::from(BTreeMap::new()),
            std::future::pending(),
        ));
    }

    #[test]
    fn root_is_admin_and_others_read_unless_the_settings_say_otherwise() {
        let role = |uid, roles: &[(&str, UserRole)]| {
            let roles: BTreeMap<_, _> = roles
                .iter()
                .map(|(name, role)| (Person((*name).to_owned()), *role))
                .collect();
            visitor(Uid::from_raw(uid), &People::from(roles)).role
        };
        assert_eq!(role(0, &[]), UserRole::Admin);
        assert_eq!(role(0, &[("root", UserRole::Reader)]), UserRole::Reader);
        assert_eq!(role(54_321, &[]), UserRole::Reader);
        assert_eq!(
            role(54_321, &[("uid 54321", UserRole::Operator)]),
            UserRole::Operator
        );
    }

    #[tokio::test]
    async fn socket_in_use_is_reported_and_one_of_a_killed_node_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("run/tanist/s");
        let first = SocketServer::bind(&path).await.unwrap();
        assert!(matches!(
            SocketServer::bind(&path).await,
            Err(SocketError::InUse(_))
        ));
        drop(first);
        assert!(path.exists());
        SocketServer::bind(&path).await.unwrap();
        let refused = SocketServer::bind(&path.join("below-a-file"))
            .await
            .err()
            .unwrap();

        assert!(refused.to_string().contains("api.socket"), "{refused}");
    }
}
