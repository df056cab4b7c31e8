//! Gets tickets from the KDCs, over TCP (RFC 4120, sections 3.1 and 3.3).

use std::io;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use futures::future::select_ok;
use jiff::SignedDuration;
use picky_asn1::wrapper::{Asn1SequenceOf, IntegerAsn1, OctetStringAsn1};
use picky_krb::constants::error_codes::{
    KDC_ERR_C_PRINCIPAL_UNKNOWN, KDC_ERR_CLIENT_REVOKED, KDC_ERR_ETYPE_NOSUPP, KDC_ERR_KEY_EXPIRED,
    KDC_ERR_NAME_EXP, KDC_ERR_NEVER_VALID, KDC_ERR_PREAUTH_FAILED, KDC_ERR_S_PRINCIPAL_UNKNOWN,
    KDC_ERR_SVC_UNAVAILABLE, KRB_AP_ERR_BAD_INTEGRITY, KRB_AP_ERR_SKEW,
};
use picky_krb::constants::key_usages::{
    AS_REP_ENC, AS_REQ_TIMESTAMP, TGS_REP_ENC_SESSION_KEY, TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR,
    TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR_CKSUM,
};
use picky_krb::constants::types::{
    AS_REQ_MSG_TYPE, PA_ENC_TIMESTAMP, PA_TGS_REQ_TYPE, TGS_REQ_MSG_TYPE,
};
use picky_krb::data_types::{self, PaData, PaEncTsEnc};
use picky_krb::messages::{
    AsRep, AsReq, EncAsRepPart, EncTgsRepPart, KdcRep, KdcReq, KdcReqBody, KrbError, TgsRep, TgsReq,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::config::Config;
use super::messages::{
    Key, Principal, VERSION, absent, application_request, decode_time, encode_time, flags, integer,
    now, present, random, string,
};
use super::{KerberosOptions, SECTION};
use crate::wire::security::SaslOptions;
use crate::wire::tokens::FetchError;
use tanist_platform::clock;

/// The time limit for one request to one KDC.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Tickets of Active Directory list the user's groups, and have up to 64 KiB.
const RESPONSE_BYTES_MAX: u32 = 1 << 20;

/// The lifetime that Tanist asks for. The KDC shortens it to the realm's limit.
const LIFETIME: SignedDuration = SignedDuration::from_hours(24);

/// Lets a KDC refer the client to another realm (RFC 6806).
const CANONICALIZE: u32 = 1 << 16;

/// Ends a circle of realms that refer to each other.
const REALMS_MAX: usize = 5;

/// A ticket with its session key.
pub(in crate::wire) struct Ticket {
    pub(super) client: Principal,
    service: Principal,
    /// The part that only the service can read.
    pub(super) sealed: data_types::Ticket,
    pub(super) key: Key,
    pub(super) asked_at: Instant,
    /// From `asked_at` on, so that it does not depend on this machine's clock.
    pub(super) lifetime: Duration,
}

/// Why a KDC has given no ticket.
#[derive(Debug)]
pub(super) enum KdcError {
    NoKdc {
        realm: String,
    },
    Unreachable {
        kdcs: Vec<String>,
        error: io::Error,
    },
    /// `clock_ahead` is how far this machine's clock is ahead of the KDC's.
    Refused {
        code: u32,
        clock_ahead: SignedDuration,
    },
    /// The response is encrypted with another key.
    WrongKey,
    Invalid(anyhow::Error),
}

impl From<anyhow::Error> for KdcError {
    fn from(error: anyhow::Error) -> Self {
        Self::Invalid(error)
    }
}

/// Returns a ticket with which the client can get further ones.
pub(super) async fn log_in(
    config: &Config,
    client: &Principal,
    key: &Key,
) -> Result<Ticket, KdcError> {
    let service = Principal::ticket_granting(&client.realm, &client.realm);
    let body = KdcReqBody {
        cname: present(client.client_name()?),
        ..request_body(&service, key, 0)?
    };

    // Most realms demand this proof of the key, and the others accept it.
    let (time, microseconds) = encode_time(now())?;
    let timestamp = PaEncTsEnc {
        patimestamp: time.into(),
        pausec: present(microseconds),
    };
    let proof = key.encrypt(AS_REQ_TIMESTAMP, &timestamp)?;
    let request = AsReq::from(request(AS_REQ_MSG_TYPE, &body, PA_ENC_TIMESTAMP, &proof)?);

    let asked_at = clock::now();
    let response: AsRep = exchange(config, &client.realm, &request).await?;
    open(response.0, &body, key, AS_REP_ENC, asked_at)
}

/// Returns a ticket for a service, which may be in another realm than the client.
pub(super) async fn service_ticket(
    config: &Config,
    login: &Ticket,
    mut service: Principal,
) -> Result<Ticket, KdcError> {
    let mut referral: Option<Ticket> = None;
    for _ in 0..REALMS_MAX {
        let granting = referral.as_ref().unwrap_or(login);
        let realm = granting
            .service
            .granting_realm()
            .unwrap_or(&granting.service.realm);
        let is_own_realm = realm == service.realm;
        let wanted = if is_own_realm {
            service.clone()
        } else {
            Principal::ticket_granting(&service.realm, realm)
        };

        let ticket = further_ticket(config, granting, &wanted).await?;
        match ticket.service.granting_realm() {
            None => return Ok(ticket),
            Some(next) if is_own_realm => next.clone_into(&mut service.realm),
            Some(_) => {}
        }
        referral = Some(ticket);
    }
    Err(anyhow!("the realms refer to each other for {service}").into())
}

async fn further_ticket(
    config: &Config,
    granting: &Ticket,
    service: &Principal,
) -> Result<Ticket, KdcError> {
    let key = &granting.key;
    let body = request_body(service, key, CANONICALIZE)?;
    let checksum = key.checksum(TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR_CKSUM, &encode(&body)?)?;
    let proof = application_request(
        granting,
        TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR,
        (key.checksum_type(), checksum),
        None,
    )?;
    let request = TgsReq::from(request(TGS_REQ_MSG_TYPE, &body, PA_TGS_REQ_TYPE, &proof)?);

    let asked_at = clock::now();
    let response: TgsRep = exchange(config, &service.realm, &request).await?;
    open(response.0, &body, key, TGS_REP_ENC_SESSION_KEY, asked_at)
}

fn request_body(service: &Principal, key: &Key, options: u32) -> anyhow::Result<KdcReqBody> {
    let (end, _) = encode_time(now().checked_add(LIFETIME)?)?;
    Ok(KdcReqBody {
        kdc_options: flags(options).into(),
        cname: absent(),
        realm: string(&service.realm)?.into(),
        sname: present(service.service_name()?),
        from: absent(),
        till: end.into(),
        rtime: absent(),
        nonce: integer(random()).into(),
        etype: Asn1SequenceOf(key.types_with_own_first()).into(),
        addresses: absent(),
        enc_authorization_data: absent(),
        additional_tickets: absent(),
    })
}

fn request(
    kind: u8,
    body: &KdcReqBody,
    proof_type: [u8; 1],
    proof: &impl Serialize,
) -> anyhow::Result<KdcReq> {
    let proof = PaData {
        padata_type: IntegerAsn1(proof_type.to_vec()).into(),
        padata_data: OctetStringAsn1(encode(proof)?).into(),
    };
    Ok(KdcReq {
        pvno: integer(VERSION).into(),
        msg_type: integer(kind).into(),
        padata: present(Asn1SequenceOf(vec![proof])),
        req_body: body.clone().into(),
    })
}

/// Decrypts a response, and checks that it belongs to the request.
fn open(
    response: KdcRep,
    request: &KdcReqBody,
    key: &Key,
    usage: i32,
    asked_at: Instant,
) -> Result<Ticket, KdcError> {
    let plain = key
        .decrypt(usage, &response.enc_part)
        .ok_or(KdcError::WrongKey)?;
    // MIT's KDC uses the second form for both kinds of responses.
    let secret = decode::<EncAsRepPart>(&plain)
        .map(|part| part.0)
        .or_else(|_| decode::<EncTgsRepPart>(&plain).map(|part| part.0))?;
    if secret.nonce.0 != request.nonce.0 {
        return Err(anyhow!("the response belongs to another request").into());
    }

    let start = secret
        .start_time
        .0
        .as_ref()
        .map_or(&secret.auth_time.0, |start| &start.0);
    let lifetime = decode_time(&secret.end_time)?.duration_since(decode_time(start)?);
    Ok(Ticket {
        client: Principal::decode(&response.cname, &response.crealm),
        service: Principal::decode(&secret.sname, &secret.srealm),
        sealed: response.ticket.0,
        key: Key::decode(&secret.key).context("the session key is not for AES")?,
        asked_at,
        lifetime: lifetime
            .try_into()
            .context("the ticket ends before it begins")?,
    })
}

async fn exchange<T: DeserializeOwned>(
    config: &Config,
    realm: &str,
    request: &impl Serialize,
) -> Result<T, KdcError> {
    let kdcs = config.kdcs(realm);
    if kdcs.is_empty() {
        return Err(KdcError::NoKdc {
            realm: realm.to_owned(),
        });
    }

    let response = send(&kdcs, &encode(request)?).await;
    let response = response.map_err(|error| KdcError::Unreachable { kdcs, error })?;
    if let Ok(refusal) = decode::<KrbError>(&response) {
        return Err(KdcError::Refused {
            code: refusal.0.error_code.0,
            clock_ahead: now().duration_since(decode_time(&refusal.0.stime)?),
        });
    }
    Ok(decode(&response)?)
}

/// Sends a request to the KDC that accepts a connection first, and to the next one if that fails.
/// Only one of them gets it at a time, because each counts a wrong key against the account.
async fn send(kdcs: &[String], request: &[u8]) -> io::Result<Vec<u8>> {
    let mut connecting: Vec<_> = kdcs
        .iter()
        .map(|kdc| Box::pin(TcpStream::connect(kdc)))
        .collect();
    loop {
        let (stream, others) =
            tokio::time::timeout(REQUEST_TIMEOUT, select_ok(connecting)).await??;
        let response = tokio::time::timeout(REQUEST_TIMEOUT, send_on(stream, request)).await;
        let response = response.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if response.is_ok() || others.is_empty() {
            return response;
        }
        connecting = others;
    }
}

async fn send_on(mut stream: TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), request].concat())
        .await?;

    let length = stream.read_u32().await?.min(RESPONSE_BYTES_MAX);
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response).await?;

    match decode::<KrbError>(&response) {
        Ok(refusal) if refusal.0.error_code.0 == KDC_ERR_SVC_UNAVAILABLE => {
            Err(io::Error::other("it says that it is not available"))
        }
        _ => Ok(response),
    }
}

fn encode(value: &impl Serialize) -> anyhow::Result<Vec<u8>> {
    Ok(picky_asn1_der::to_vec(value)?)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> anyhow::Result<T> {
    picky_asn1_der::from_bytes(bytes).context("the response is no message of Kerberos")
}

impl KdcError {
    /// Returns whether the KDC has refused a further ticket only because of its service.
    pub(super) fn is_about_service(&self) -> bool {
        matches!(
            self,
            Self::Refused {
                code: KDC_ERR_S_PRINCIPAL_UNKNOWN | KDC_ERR_ETYPE_NOSUPP,
                ..
            }
        )
    }

    /// Returns the cause, and what to do about it.
    pub(super) fn explain(
        self,
        client: &Principal,
        sasl: &SaslOptions,
        options: &KerberosOptions,
    ) -> FetchError {
        let config = options.config_file.display();
        let keytab = sasl.password_file.display();
        FetchError::Refused(match self {
            Self::NoKdc { realm } => format!(
                "{config} names no KDC of the realm {realm}, and Tanist looks for none in the DNS: \
                 add a line `kdc = HOST` to that realm"
            ),
            Self::Unreachable { kdcs, error } => {
                return FetchError::Unavailable(format!(
                    "no KDC responds at {} over TCP ({error}): start it, or correct {config}",
                    kdcs.join(", ")
                ));
            }
            Self::Refused {
                code: KRB_AP_ERR_SKEW | KDC_ERR_NEVER_VALID,
                clock_ahead,
            } => format!(
                "the clock of this machine is {} min {} the KDC's: synchronise both with NTP",
                (clock_ahead.as_secs().unsigned_abs() + 30) / 60,
                if clock_ahead.is_negative() {
                    "behind"
                } else {
                    "ahead of"
                }
            ),
            Self::Refused {
                code: KDC_ERR_C_PRINCIPAL_UNKNOWN,
                ..
            } => format!(
                "the KDC does not know the principal {client}: create it, or correct {SECTION}.sasl.user"
            ),
            Self::Refused {
                code: KDC_ERR_NAME_EXP | KDC_ERR_CLIENT_REVOKED | KDC_ERR_KEY_EXPIRED,
                ..
            } => {
                format!("the principal {client} is locked or has expired: enable it at the KDC")
            }
            Self::WrongKey
            | Self::Refused {
                code: KDC_ERR_PREAUTH_FAILED | KRB_AP_ERR_BAD_INTEGRITY | KDC_ERR_ETYPE_NOSUPP,
                ..
            } => {
                return FetchError::WrongKey(format!(
                    "the keytab {keytab} lacks the key that the KDC has for {client}: export the \
                 keytab again. Each `ktadd` or new password makes older keytabs useless"
                ));
            }
            Self::Refused { code, .. } => {
                format!("the KDC refuses {client} with the error {code} of RFC 4120: read its log")
            }
            Self::Invalid(error) => {
                format!("cannot get a ticket for {client} ({error:#}): check the KDCs in {config}")
            }
        })
    }
}
