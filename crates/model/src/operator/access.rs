//! What the audit log says about access to Tanist: how people logged in, and what was refused.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{NodeId, Person};
use crate::settings::people::UserRole;

/// How many different refusals an audit record lists. The limit applies once to anonymous requests
/// and once to those of known people, so that a flood of anonymous requests cannot hide what a
/// known person has tried.
const LISTED_REFUSALS_MAX: usize = 8;

/// How a request has reached Tanist. The node finds this out itself, and no client can set it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    pub kind: LoginKind,
    /// The IP address at the other end of the connection. The Unix socket has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The node that has accepted the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

impl Login {
    /// A login on the Unix socket.
    pub const SOCKET: Self = Self {
        kind: LoginKind::Socket,
        address: None,
        node: None,
    };
}

/// How a person has proved who they are, or has tried to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LoginKind {
    Anonymous,
    /// The kernel has named the user of the Unix socket.
    Socket,
    Token,
    Certificate,
    /// The person has signed in on the web page with a token.
    PageToken,
    /// The person has signed in on the web page with OpenID Connect.
    IdentityProvider,
}

/// Why a node has refused access. `request` is Tanist's own name for a kind of request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RefusalCause {
    NoLogin,
    WrongToken,
    /// The request came from another machine without TLS.
    PlainText,
    /// The identity provider has not confirmed who the person is.
    NotConfirmed,
    /// The person has no role that allows signing in.
    NoRole,
    MissingRole {
        request: String,
        needed: UserRole,
    },
    /// The person has tried to give an approval that must come from another person.
    NeedsOtherPerson,
}

/// Requests that were refused in the same way. It contains nothing of their paths, headers or
/// bodies, where a token could stand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RefusedRequests {
    /// `None` unless the person has proved who they are.
    pub by: Option<Person>,
    pub login: Login,
    pub why: RefusalCause,
    pub count: u64,
}

/// The requests that one node has refused in a period. Its size is limited.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusals {
    pub listed: Vec<RefusedRequests>,
    /// How many more requests were refused after the list was full.
    pub unlisted: u64,
}

impl Refusals {
    /// Adds requests to the list, or only counts them if it is full.
    pub fn add(&mut self, new: RefusedRequests) {
        let same = self
            .listed
            .iter_mut()
            .find(|old| old.by == new.by && old.login == new.login && old.why == new.why);
        if let Some(same) = same {
            same.count = same.count.saturating_add(new.count);
            return;
        }

        let used = self
            .listed
            .iter()
            .filter(|old| old.by.is_some() == new.by.is_some())
            .count();
        if used < LISTED_REFUSALS_MAX {
            self.listed.push(new);
        } else {
            self.unlisted = self.unlisted.saturating_add(new.count);
        }
    }

    /// Adds the refusals of a later period.
    pub fn merge(&mut self, later: Self) {
        self.unlisted = self.unlisted.saturating_add(later.unlisted);
        for requests in later.listed {
            self.add(requests);
        }
    }

    /// Returns the number of refused requests, listed or not.
    pub fn total(&self) -> u64 {
        self.listed
            .iter()
            .map(|requests| requests.count)
            .fold(self.unlisted, u64::saturating_add)
    }
}

/// The refusals of one audit record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RefusalBatch {
    /// The node's wall clock at the end of the period. It also tells the node's batches apart.
    pub until_wall_ms: u64,
    pub refusals: Refusals,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_is_counted_and_does_not_hide_a_known_person() {
        let from = |machine: u32| RefusedRequests {
            by: None,
            login: Login {
                kind: LoginKind::Token,
                address: Some(format!("192.0.2.{machine}")),
                node: None,
            },
            why: RefusalCause::WrongToken,
            count: 1,
        };
        let eve = RefusedRequests {
            by: Some(Person("eve".to_owned())),
            ..from(1)
        };

        let mut refusals = Refusals::default();
        for machine in 0..200 {
            refusals.add(from(machine));
        }
        refusals.merge(refusals.clone());
        refusals.add(eve.clone());

        assert_eq!(refusals.total(), 401);
        assert_eq!(refusals.listed.len(), LISTED_REFUSALS_MAX + 1);
        assert_eq!(refusals.listed[0].count, 2);
        assert_eq!(refusals.listed.last(), Some(&eve));
    }
}
