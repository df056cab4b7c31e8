//! Names, keys and times of Kerberos, and the message that shows a ticket (RFC 4120).

use std::fmt;

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use picky_asn1::bit_string::BitString;
use picky_asn1::date::GeneralizedTime;
use picky_asn1::restricted_string::IA5String;
use picky_asn1::wrapper::{Asn1SequenceOf, IntegerAsn1, OctetStringAsn1, Optional};
use picky_krb::constants::etypes::{AES128_CTS_HMAC_SHA1_96, AES256_CTS_HMAC_SHA1_96};
use picky_krb::constants::types::{AP_REQ_MSG_TYPE, NT_PRINCIPAL, NT_SRV_INST};
use picky_krb::crypto::CipherSuite;
use picky_krb::data_types::{
    Authenticator, AuthenticatorInner, Checksum, EncryptedData, EncryptionKey, KerberosFlags,
    KerberosStringAsn1, KerberosTime, PrincipalName,
};
use picky_krb::messages::{ApReq, ApReqInner};
use secrecy::{ExposeSecret as _, SecretSlice};
use serde::Serialize;

use super::kdc::Ticket;
use tanist_platform::clock;

pub(super) const VERSION: u8 = 5;

/// The types of keys that Tanist can use, the strongest first.
const KEY_TYPES: [CipherSuite; 2] = [
    CipherSuite::Aes256CtsHmacSha196,
    CipherSuite::Aes128CtsHmacSha196,
];

/// The service that grants tickets.
const KRBTGT: &str = "krbtgt";

/// A name such as `kafka/kafka-1@EXAMPLE.COM`.
#[derive(Debug, Clone)]
pub(super) struct Principal {
    pub(super) parts: Vec<String>,
    pub(super) realm: String,
}

impl Principal {
    /// Returns the service of the KDC in `realm` that grants tickets for the KDC in `target`.
    pub(super) fn ticket_granting(target: &str, realm: &str) -> Self {
        Self {
            parts: vec![KRBTGT.to_owned(), target.to_owned()],
            realm: realm.to_owned(),
        }
    }

    pub(super) fn decode(name: &PrincipalName, realm: &KerberosStringAsn1) -> Self {
        Self {
            parts: name
                .name_string
                .0
                .0
                .iter()
                .map(|part| part.0.to_string())
                .collect(),
            realm: realm.0.to_string(),
        }
    }

    /// Returns the realm whose KDC accepts a ticket for this service, if it is one that grants tickets.
    pub(super) fn granting_realm(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [service, realm] if service == KRBTGT => Some(realm),
            _ => None,
        }
    }

    pub(super) fn client_name(&self) -> Result<PrincipalName> {
        self.name(NT_PRINCIPAL)
    }

    pub(super) fn service_name(&self) -> Result<PrincipalName> {
        self.name(NT_SRV_INST)
    }

    fn name(&self, kind: u8) -> Result<PrincipalName> {
        let parts = self
            .parts
            .iter()
            .map(|part| string(part))
            .collect::<Result<Vec<_>>>()?;
        Ok(PrincipalName {
            name_type: integer(kind).into(),
            name_string: Asn1SequenceOf::from(parts).into(),
        })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.parts.join("/"), self.realm)
    }
}

/// The key of a principal or of a session. Each method takes the number that RFC 4120 gives to the
/// purpose, for which it derives a key.
#[derive(Clone)]
pub(super) struct Key {
    suite: CipherSuite,
    value: SecretSlice<u8>,
}

impl Key {
    /// Returns `None` unless the key has one of the [`KEY_TYPES`].
    pub(super) fn new(key_type: u16, value: &[u8]) -> Option<Self> {
        let suite = match usize::from(key_type) {
            AES256_CTS_HMAC_SHA1_96 => CipherSuite::Aes256CtsHmacSha196,
            AES128_CTS_HMAC_SHA1_96 => CipherSuite::Aes128CtsHmacSha196,
            _ => return None,
        };
        (value.len() == suite.cipher().key_size()).then(|| Self {
            suite,
            value: value.to_vec().into(),
        })
    }

    pub(super) fn decode(key: &EncryptionKey) -> Option<Self> {
        let [key_type] = key.key_type.0.0.as_slice() else {
            return None;
        };
        Self::new((*key_type).into(), &key.key_value.0.0)
    }

    /// Returns the types to ask a KDC for. It encrypts its response for the first one.
    pub(super) fn types_with_own_first(&self) -> Vec<IntegerAsn1> {
        let mut types = KEY_TYPES;
        types.sort_by_key(|suite| *suite != self.suite);
        types.iter().map(integer).collect()
    }

    /// Returns a new key of the same type.
    pub(super) fn random_like(&self) -> Result<Self> {
        let mut value = vec![0; self.value.expose_secret().len()];
        aws_lc_rs::rand::fill(&mut value)
            .ok()
            .context("the system has no random numbers")?;
        Ok(Self {
            suite: self.suite.clone(),
            value: value.into(),
        })
    }

    pub(super) fn encrypt(&self, usage: i32, value: &impl Serialize) -> Result<EncryptedData> {
        let plain = picky_asn1_der::to_vec(value)?;
        let cipher = self
            .suite
            .cipher()
            .encrypt(self.value.expose_secret(), usage, &plain)?;
        Ok(EncryptedData {
            etype: integer(&self.suite).into(),
            kvno: absent(),
            cipher: OctetStringAsn1(cipher).into(),
        })
    }

    /// Returns `None` if the data was encrypted with another key, or has been changed.
    pub(super) fn decrypt(&self, usage: i32, data: &EncryptedData) -> Option<Vec<u8>> {
        let key = self.value.expose_secret();
        self.suite
            .cipher()
            .decrypt(key, usage, &data.cipher.0.0)
            .ok()
    }

    pub(super) fn checksum(&self, usage: i32, data: &[u8]) -> Result<Vec<u8>> {
        let hasher = self.suite.cipher().checksum_type().hasher();
        Ok(hasher.checksum(self.value.expose_secret(), usage, data)?)
    }

    pub(super) fn checksum_type(&self) -> u32 {
        self.suite.cipher().checksum_type().into()
    }

    fn encode(&self) -> EncryptionKey {
        EncryptionKey {
            key_type: integer(&self.suite).into(),
            key_value: OctetStringAsn1(self.value.expose_secret().to_vec()).into(),
        }
    }
}

/// Returns the message that shows a ticket to its service, and proves that this node has the
/// ticket's key. `checksum` is a type and a value. The service uses `subkey` for what follows.
pub(super) fn application_request(
    ticket: &Ticket,
    usage: i32,
    (checksum_type, checksum): (u32, Vec<u8>),
    subkey: Option<&Key>,
) -> Result<ApReq> {
    let (time, microseconds) = encode_time(now())?;
    let authenticator = Authenticator::from(AuthenticatorInner {
        authenticator_vno: integer(VERSION).into(),
        crealm: string(&ticket.client.realm)?.into(),
        cname: ticket.client.client_name()?.into(),
        cksum: present(Checksum {
            cksumtype: integer(checksum_type).into(),
            checksum: OctetStringAsn1(checksum).into(),
        }),
        cusec: microseconds.into(),
        ctime: time.into(),
        subkey: subkey.map_or_else(absent, |key| present(key.encode())),
        seq_number: present(integer(0_u8)),
        authorization_data: absent(),
    });

    Ok(ApReq::from(ApReqInner {
        pvno: integer(VERSION).into(),
        msg_type: integer(AP_REQ_MSG_TYPE).into(),
        ap_options: flags(0).into(),
        ticket: ticket.sealed.clone().into(),
        authenticator: ticket.key.encrypt(usage, &authenticator)?.into(),
    }))
}

pub(super) fn now() -> Timestamp {
    let ms = i64::try_from(clock::wall_ms()).unwrap_or_default();
    Timestamp::from_millisecond(ms).unwrap_or_default()
}

/// Returns the second and the microseconds of a time.
///
/// The clock has only milliseconds, and the rest is random. Otherwise a service could take two
/// connections that open together for a replay.
pub(super) fn encode_time(at: Timestamp) -> Result<(KerberosTime, IntegerAsn1)> {
    let utc = at.to_zoned_datetime(TimeZone::UTC).datetime();
    let [month, day, hour, minute, second] = [
        utc.month(),
        utc.day(),
        utc.hour(),
        utc.minute(),
        utc.second(),
    ]
    .map(i8::unsigned_abs);
    let time = GeneralizedTime::new(utc.year().unsigned_abs(), month, day, hour, minute, second);

    let microseconds = u32::from(utc.millisecond().unsigned_abs()) * 1000 + random() % 1000;
    Ok((
        time.context("the clock has no valid time")?.into(),
        integer(microseconds),
    ))
}

pub(super) fn decode_time(time: &KerberosTime) -> Result<Timestamp> {
    let time = &time.0;
    let [month, day, hour, minute, second] = [
        time.month(),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
    ]
    .map(u8::cast_signed);
    let utc = DateTime::new(
        time.year().cast_signed(),
        month,
        day,
        hour,
        minute,
        second,
        0,
    )?;
    Ok(TimeZone::UTC.to_timestamp(utc)?)
}

/// Returns 31 random bits, because some KDCs take a larger number for a negative one.
pub(super) fn random() -> u32 {
    uuid::Uuid::new_v4().as_fields().0 >> 1
}

pub(super) fn integer(value: impl Into<u32>) -> IntegerAsn1 {
    IntegerAsn1::from_bytes_be_unsigned(value.into().to_be_bytes().to_vec())
}

pub(super) fn string(text: &str) -> Result<KerberosStringAsn1> {
    let ascii = IA5String::from_string(text.to_owned()).ok();
    Ok(ascii
        .with_context(|| format!("{text:?} is not ASCII"))?
        .into())
}

pub(super) fn flags(bits: u32) -> KerberosFlags {
    BitString::with_bytes(bits.to_be_bytes().to_vec()).into()
}

/// Returns the value of an optional field.
pub(super) fn present<T, Tagged: From<T>>(value: T) -> Optional<Option<Tagged>> {
    Optional(Some(value.into()))
}

pub(super) fn absent<Tagged>() -> Optional<Option<Tagged>> {
    Optional(None)
}
