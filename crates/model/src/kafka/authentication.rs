//! How Tanist authenticates to Kafka, and why authentication can fail.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Kafka's names of the SASL mechanisms that Tanist supports.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum SaslMechanism {
    #[serde(rename = "PLAIN")]
    Plain,
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    #[serde(rename = "OAUTHBEARER")]
    OauthBearer,
    /// Kerberos.
    #[serde(rename = "GSSAPI")]
    Gssapi,
}

impl SaslMechanism {
    /// Returns the name as it stands in Kafka's setting `sasl.mechanism`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OauthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }
}

/// Why a node could not authenticate to a broker or controller. None of these reasons means that
/// the broker has failed.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum AuthenticationFailure {
    /// A file with a certificate, a key or a password cannot be used.
    UnusableFile,
    /// The listener uses TLS, but the settings do not.
    TlsRequired,
    /// The settings use TLS, but the listener does not.
    NoTls,
    /// No common TLS version, or another problem of the TLS connection.
    TlsFailed,
    /// The listener's certificate was signed by an unknown authority.
    UnknownAuthority,
    /// The listener's certificate has expired or is not valid yet.
    CertificateExpired,
    /// The listener's certificate is valid for other host names.
    WrongHostName,
    /// The listener refuses this node's certificate, or requires one.
    ClientCertificateRefused,
    /// The listener requires SASL authentication, but the settings name none.
    SaslRequired,
    /// The settings name SASL authentication, but the listener has none.
    NoSasl,
    /// The listener does not offer the SASL mechanism.
    MechanismNotOffered,
    /// The user or the password is wrong.
    CredentialsRefused,
    /// The identity provider gives no token, or the KDC no ticket.
    NoToken,
    /// The broker could not prove that it knows the password.
    BrokerNotAuthentic,
    /// The broker did not follow the authentication protocol.
    InvalidResponse,
}

impl AuthenticationFailure {
    /// Returns a short name for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::UnusableFile => "unusable file",
            Self::TlsRequired => "TLS required",
            Self::NoTls => "no TLS",
            Self::TlsFailed => "TLS failed",
            Self::UnknownAuthority => "unknown certificate authority",
            Self::CertificateExpired => "certificate expired",
            Self::WrongHostName => "wrong host name in certificate",
            Self::ClientCertificateRefused => "client certificate refused",
            Self::SaslRequired => "SASL required",
            Self::NoSasl => "no SASL",
            Self::MechanismNotOffered => "SASL mechanism not offered",
            Self::CredentialsRefused => "credentials refused",
            Self::NoToken => "no token or ticket",
            Self::BrokerNotAuthentic => "broker not authentic",
            Self::InvalidResponse => "invalid response during authentication",
        }
    }
}

/// A certificate that a node's connections to Kafka depend on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateExpiry {
    /// A file of this node, or the address of a broker or controller.
    pub certificate: String,
    /// When it expires, in milliseconds since 1970 UTC.
    pub wall_ms: u64,
    /// From the beginning to the end of its validity.
    pub lifetime: Duration,
}

/// The problems of a node with authentication and permissions: why it cannot authenticate to Kafka
/// or to the other nodes, why it cannot change Kafka, and which certificates expire soon. Each text
/// also says what to do.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct AuthenticationProblems {
    pub failures: Vec<String>,
    pub expiring_certificates: Vec<String>,
    /// At least one of `expiring_certificates` has expired already.
    #[serde(default)]
    pub has_expired_certificate: bool,
    /// Kafka would refuse changes that this node may have to make.
    pub lacks_permissions: bool,
    /// A broker responds, but the node cannot reach the addresses in `advertised.listeners`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wrong_address: Option<String>,
    /// What is wrong with the files in `node.tls`, as they are on the disk now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken_certificate_files: Option<String>,
}
