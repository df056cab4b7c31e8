//! Finds out who sent a request and what that person may do.
//!
//! The kernel names the user of a Unix socket, and the certificate names the person on a TLS connection. There are no
//! passwords or tokens.

use nix::unistd::{Uid, User};
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo, UdsConnectInfo};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::api::people::People;
use crate::model::ids::Person;
use crate::model::operator::{RequestBody, RequestRefusal, UserRole};
use crate::model::people::is_valid_name;

/// The person who sent a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Caller {
    pub(super) person: Person,
    /// The role of people who have none of their own.
    pub(super) default_role: UserRole,
}

impl Caller {
    /// Returns a refusal if the role of the caller does not permit the request.
    pub(super) fn check(&self, people: &People, body: &RequestBody) -> Result<(), RequestRefusal> {
        let role = match self.default_role {
            // A wrong setting must not lock them out. They can edit the settings file anyway.
            UserRole::Admin => people.role_in_file(&self.person).unwrap_or(UserRole::Admin),
            default => people.role_of(&self.person).unwrap_or(default),
        };
        let needed = body.rule().role;
        if needed <= role { Ok(()) } else { Err(RequestRefusal::MissingRole { by: self.person.clone(), needed }) }
    }
}

/// Returns the sender of a request, or `None` if the connection does not identify one.
pub(super) fn caller(extensions: &tonic::Extensions) -> Option<Caller> {
    if let Some(socket) = extensions.get::<UdsConnectInfo>() {
        return socket.peer_cred.map(|peer| caller_from_uid(peer.uid()));
    }
    if let Some(secured) = extensions.get::<TlsConnectInfo<TcpConnectInfo>>() {
        let certificates = secured.peer_certs()?;
        let person = certificate_name(certificates.first()?.as_ref())?;
        return Some(Caller { person, default_role: UserRole::Reader });
    }
    // Plain text is allowed on loopback only. It does not show who is asking, so the caller may only read.
    extensions
        .get::<TcpConnectInfo>()
        .map(|_| Caller { person: Person(ANONYMOUS.to_owned()), default_role: UserRole::Reader })
}

/// The name of every caller over plain TCP. The settings refuse control characters, so they cannot give this name a
/// role.
const ANONYMOUS: &str = "anonymous\u{7f}";

fn caller_from_uid(uid: u32) -> Caller {
    let uid = Uid::from_raw(uid);
    let name = User::from_uid(uid).ok().flatten().map(|user| user.name).filter(|name| is_valid_name(name));
    let name = name.unwrap_or_else(|| format!("uid {uid}"));
    // Root and the user that runs the node could replace the program or its data anyway, so a lower role would not
    // protect anything.
    let default_role = if uid.is_root() || uid == Uid::effective() { UserRole::Admin } else { UserRole::Reader };
    Caller { person: Person(name), default_role }
}

/// Returns the common name of a verified certificate, or else its first alternative name.
pub(in crate::api) fn certificate_name(der: &[u8]) -> Option<Person> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let common_name = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok().map(str::to_owned));
    let alternative_name = || {
        let names = certificate.subject_alternative_name().ok().flatten()?;
        let text = |name: &GeneralName<'_>| {
            if let GeneralName::RFC822Name(name) | GeneralName::DNSName(name) | GeneralName::URI(name) = name {
                Some((*name).to_owned())
            } else {
                None
            }
        };
        names.value.general_names.iter().find_map(text)
    };
    let name = common_name.or_else(alternative_name)?;
    is_valid_name(&name).then_some(Person(name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::model::operator::Reason;

    #[test]
    fn role_permits_its_requests_and_those_of_lower_roles() {
        let roles = BTreeMap::from([
            (Person("olga".to_owned()), UserRole::Operator),
            (Person("root".to_owned()), UserRole::Reader),
        ]);
        let people = People::from(roles);
        let pause = RequestBody::Pause { reason: "maintenance".parse::<Reason>().unwrap() };
        let approve = RequestBody::Approve { digest: "0123456789ab".parse().unwrap() };
        let olga = Caller { person: Person("olga".to_owned()), default_role: UserRole::Reader };
        assert_eq!(olga.check(&people, &RequestBody::Status), Ok(()));
        assert_eq!(olga.check(&people, &pause), Ok(()));
        let refused = RequestRefusal::MissingRole { by: olga.person.clone(), needed: UserRole::Approver };
        assert_eq!(olga.check(&people, &approve), Err(refused));
        let stranger = Caller { person: Person("eve".to_owned()), default_role: UserRole::Reader };
        assert!(stranger.check(&people, &pause).is_err());
        // A role in the settings applies to root as well.
        let root = Caller { person: Person("root".to_owned()), default_role: UserRole::Admin };
        assert!(root.check(&people, &pause).is_err());
        assert_eq!(root.check(&People::from(BTreeMap::new()), &approve), Ok(()));
    }

    #[test]
    fn certificate_name_prefers_common_name() {
        let der = |common: Option<&str>, names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let mut params = rcgen::CertificateParams::new(names).unwrap();
            params.distinguished_name = rcgen::DistinguishedName::new();
            if let Some(common) = common {
                params.distinguished_name.push(rcgen::DnType::CommonName, common);
            }
            params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().to_vec()
        };
        let named = |der: Vec<u8>| certificate_name(&der).map(|person| person.0);
        assert_eq!(named(der(Some("alice"), &["a.example"])).as_deref(), Some("alice"));
        assert_eq!(named(der(None, &["b.example"])).as_deref(), Some("b.example"));
        assert_eq!(named(der(None, &[])), None);
        assert_eq!(named(der(Some("al\u{1b}ice"), &[])), None);
        assert_eq!(certificate_name(b"no certificate"), None);
    }
}
