//! Names and tokens of people, and the requests that change their roles and tokens.

use std::str::FromStr;

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};

use tanist_model::basics::ids::Person;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::people::{
    DIGEST_PREFIX, NAME_CHARS_MAX, PersonSetting, UserRole, is_valid_name,
};

/// Tokens begin with this, so that people and tools recognise them.
const PREFIX: &str = "tanist_";

/// Tokens of this length cannot be guessed.
const TOKEN_BYTES: usize = 32;

/// The name of a person or a program, as an admin types it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PersonName(pub Person);

impl FromStr for PersonName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = || Self(Person(text.to_owned()));
        is_valid_name(text)
            .then(name)
            .ok_or_else(|| format!("expected 1 to {NAME_CHARS_MAX} characters, such as olga"))
    }
}

/// Returns the digest of a token. Tanist stores nothing else of it.
pub fn digest(token: &str) -> String {
    format!(
        "{DIGEST_PREFIX}{}",
        hex::encode(Sha256::digest(token.trim()))
    )
}

/// Returns a new token, or `None` if the system has no random numbers.
pub fn create_token() -> Option<String> {
    let mut secret = [0; TOKEN_BYTES];
    SystemRandom::new().fill(&mut secret).ok()?;
    Some(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(secret)))
}

/// Returns the request that makes `token` the only token of a person. With `None`, the request
/// revokes the person's token, and frees the name from its account at the identity provider.
pub fn token_request(person: Person, token: Option<&str>) -> RequestBody {
    set(&PersonSetting::Token(person), token.map(digest))
}

/// Returns the request that gives a role to a person.
pub fn role_request(person: Person, role: UserRole) -> RequestBody {
    set(&PersonSetting::Role(person), Some(role.to_string()))
}

/// Returns the request that binds a name to the account with this digest, unless it has another.
pub fn account_request(person: Person, digest: String) -> RequestBody {
    set(&PersonSetting::Account(person), Some(digest))
}

fn set(setting: &PersonSetting, value: Option<String>) -> RequestBody {
    let request = ChangeRequest::TanistSetting {
        name: setting.name(),
        value,
        reason: None,
    };
    RequestBody::Change(ChangeCommand::propose(request))
}
