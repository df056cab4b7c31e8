//! Texts about access to Tanist: logins, refused requests, and the settings files of the nodes.

use super::formatting::escape;
use tanist_model::access::{Login, LoginKind};

/// Returns a part of a sentence, such as "with a token from 192.0.2.1 at n2".
pub fn login_text(login: &Login) -> String {
    let mut words = vec![login_kind(login.kind).to_owned()];
    if let Some(address) = &login.address {
        words.push(format!("from {}", escape(address)));
    }
    if let Some(node) = login.node {
        words.push(format!("at {node}"));
    }
    words.join(" ")
}

fn login_kind(kind: LoginKind) -> &'static str {
    match kind {
        LoginKind::Anonymous => "without a login",
        LoginKind::Socket => "on the Unix socket",
        LoginKind::Token => "with a token",
        LoginKind::Certificate => "with a client certificate",
        LoginKind::PageToken => "on the web page with a token",
        LoginKind::IdentityProvider => "on the web page through the identity provider",
    }
}
