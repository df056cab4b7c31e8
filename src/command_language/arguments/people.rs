//! The arguments of `tanist people`.

use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use strum::VariantNames as _;

use tanist_model::operator::request::RequestBody;
use tanist_model::settings::people::UserRole;

use super::command::Query;
use crate::command_language::people::{PersonName, role_request, token_request};

#[derive(Debug, Subcommand)]
pub(super) enum PeopleArguments {
    /// List everybody who has a role or a token
    List,
    /// Give somebody a role
    Role {
        /// The user name, the name in the certificate, or the name at the identity provider
        name: PersonName,
        /// docs/guides/people.md says what each role may do
        #[arg(
            value_parser = PossibleValuesParser::new(UserRole::VARIANTS)
                .try_map(|role| role.parse::<UserRole>())
        )]
        role: UserRole,
    },
    /// Create a token, with which a person or a program uses the web page and the HTTP API
    ///
    /// It works on all nodes. An earlier token of the same person is no longer valid.
    Token { name: PersonName },
    /// Revoke the token of somebody at once
    ///
    /// This also frees the name from its account at the identity provider. The next account that
    /// signs in with this name gets it.
    Revoke { name: PersonName },
}

impl PeopleArguments {
    pub(super) fn into_query(self) -> Query {
        match self {
            Self::List => Query::Single(RequestBody::People),
            Self::Role {
                name: PersonName(person),
                role,
            } => Query::Single(role_request(person, role)),
            Self::Token {
                name: PersonName(person),
            } => Query::NewToken(person),
            Self::Revoke {
                name: PersonName(person),
            } => Query::Single(token_request(person, None)),
        }
    }
}
