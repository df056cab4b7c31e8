//! Certificates and private keys in PEM, PKCS12 and JKS files.

use std::fmt::Display;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jks::KeyStoreError;
use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};

use super::encrypted_key;
use tanist_platform::text_file;

/// The first bytes of Java's own formats.
const JKS: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];
const JCEKS: [u8; 4] = [0xCE; 4];

/// The first byte of a PKCS12 file.
const ASN1_SEQUENCE: u8 = 0x30;

const CERTIFICATE: &str = "CERTIFICATE";
const PRIVATE_KEY: &str = "PRIVATE KEY";
const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";

/// A certificate or a key, as in a PEM file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Block {
    label: String,
    der: Vec<u8>,
}

/// What Tanist takes from a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    TrustedCertificates,
    KeyWithCertificates,
}

/// A password, and the name of the property that it comes from.
pub(super) struct Password {
    pub(super) property: String,
    pub(super) value: String,
}

/// Reads a key store in the format PEM, PKCS12 or JKS. `key` is the name of the property that
/// contains the file's path. Only in JKS files can a private key have a password of its own.
pub(super) fn read_store(
    key: &str,
    path: &str,
    content: &[u8],
    password: &Password,
    key_password: &Password,
    wanted: Wanted,
) -> Result<Vec<Block>, String> {
    let refused = |error: &dyn Display, password: &Password| {
        format!(
            "cannot open {path} ({error}): correct {}",
            password.property
        )
    };
    let text = text_file::decode(content);
    if content.starts_with(&JKS) {
        let store = open_jks(content, &password.value)
            .map_err(|error| refused(&jks_problem(error), password))?;
        jks_blocks(&store, &key_password.value, wanted)
            .map_err(|error| refused(&jks_problem(error), key_password))
    } else if content.starts_with(&JCEKS) {
        Err(format!(
            "{path} has Java's format JCEKS, which Tanist cannot read: convert it with `keytool \
             -importkeystore -srckeystore {path} -destkeystore {path}.p12 -deststoretype PKCS12`, \
             and set {key} to {path}.p12"
        ))
    } else if text.contains("-----BEGIN ") {
        Ok(parse_pem(&text))
    } else if content.first() == Some(&ASN1_SEQUENCE) {
        let open = if wanted == Wanted::TrustedCertificates {
            trusted_certificates
        } else {
            key_with_certificates
        };
        open(content, &password.value).map_err(|error| refused(&error, password))
    } else {
        Err(format!(
            "{path} is not a PEM, PKCS12 or JKS file: correct {key}"
        ))
    }
}

fn open_jks(content: &[u8], password: &str) -> Result<jks::KeyStore, KeyStoreError> {
    let mut store = jks::KeyStore::with_options(jks::KeyStoreOptions {
        ordered_aliases: true,
        ..Default::default()
    });
    match store.load(content, password.as_bytes()) {
        // The password of a JKS file only protects a checksum at its end. If no password is given,
        // accept a wrong checksum, as Java does.
        Err(KeyStoreError::InvalidDigest) if password.is_empty() => Ok(store),
        loaded => loaded.map(|()| store),
    }
}

/// Returns the `wanted` certificates and keys of a JKS store. As in Java, the certificate of a
/// private key is a trusted certificate too.
fn jks_blocks(
    store: &jks::KeyStore,
    key_password: &str,
    wanted: Wanted,
) -> Result<Vec<Block>, KeyStoreError> {
    let block = |certificate: &jks::Certificate| Block::new(CERTIFICATE, &certificate.content);
    let aliases = store.aliases();
    if wanted == Wanted::TrustedCertificates {
        let trusted =
            aliases
                .iter()
                .filter_map(|alias| match store.get_trusted_certificate_entry(alias) {
                    Ok(entry) => Some(block(&entry.certificate)),
                    Err(_) => store
                        .get_private_key_entry_certificate_chain(alias)
                        .ok()?
                        .first()
                        .map(block),
                });
        return Ok(trusted.collect());
    }

    let Some(alias) = aliases
        .iter()
        .find(|alias| store.is_private_key_entry(alias))
    else {
        return Ok(Vec::new());
    };

    let entry = store.get_private_key_entry(alias, key_password.as_bytes())?;
    Ok(entry
        .certificate_chain
        .iter()
        .map(block)
        .chain([Block::new(PRIVATE_KEY, &entry.private_key)])
        .collect())
}

fn jks_problem(error: KeyStoreError) -> String {
    match error {
        KeyStoreError::InvalidDigest => "wrong password".to_owned(),
        other => format!("it may be damaged: {other}"),
    }
}

/// Returns the certificates that Java trusts if this PKCS12 file is its truststore.
fn trusted_certificates(
    content: &[u8],
    password: &str,
) -> Result<Vec<Block>, p12_keystore::error::Error> {
    let certificates = Pkcs12Archive::from_pkcs12(content, password)?.certs;
    let is_trusted = |bag: &p12_keystore::CertificateBag| bag.trusted || bag.local_key_id.is_some();
    // OpenSSL does not mark certificates as trusted. So if the file has no marked certificate,
    // trust all of them.
    let has_marks = certificates.iter().any(is_trusted);
    let trusted = certificates
        .iter()
        .filter(|bag| !has_marks || is_trusted(bag));
    Ok(trusted
        .map(|bag| Block::new(CERTIFICATE, bag.cert.as_der()))
        .collect())
}

/// Returns the private key in a PKCS12 file and its certificates, the key's own one first.
fn key_with_certificates(
    content: &[u8],
    password: &str,
) -> Result<Vec<Block>, p12_keystore::error::Error> {
    let store = KeyStore::from_pkcs12(content, password, Pkcs12ImportPolicy::Strict)?;
    let Some((_alias, chain)) = store.private_key_chain() else {
        return Ok(Vec::new());
    };
    let certificates = chain
        .certs()
        .iter()
        .map(|certificate| Block::new(CERTIFICATE, certificate.as_der()));
    Ok(certificates
        .chain([Block::new(PRIVATE_KEY, chain.key().as_der())])
        .collect())
}

/// Reads PEM text. Like Kafka, it accepts text in which spaces replace the line breaks.
pub(super) fn parse_pem(text: &str) -> Vec<Block> {
    let block = |text: &str| {
        let (label, rest) = text.split_once("-----").unwrap_or_default();
        let (body, _) = rest.split_once("-----END ").unwrap_or_default();
        // The older PEM format marks an encrypted key with a header in front of the key.
        if body.contains("ENCRYPTED") {
            return Block::new(ENCRYPTED_KEY, &[]);
        }
        let body: String = body.split_whitespace().collect();
        // A damaged block stays as an empty one, so that the import fails.
        Block::new(label, &BASE64_STANDARD.decode(body).unwrap_or_default())
    };
    text.split("-----BEGIN ").skip(1).map(block).collect()
}

/// Returns the certificates as a PEM file, and the names of their owners.
pub(super) fn certificates(origin: &str, blocks: &[Block]) -> Result<(String, String), String> {
    let certificates: Vec<&Block> = blocks
        .iter()
        .filter(|block| block.label == CERTIFICATE)
        .collect();
    if certificates.is_empty() {
        return Err(format!(
            "{origin} contains no certificate: check that it is the right file and complete"
        ));
    }

    let owner = |block: &&Block| {
        let (_, certificate) = x509_parser::parse_x509_certificate(&block.der).ok()?;
        Some(certificate.subject().to_string())
    };
    let owners: Option<Vec<String>> = certificates.iter().map(owner).collect();
    let owners =
        owners.ok_or_else(|| format!("{origin} contains a damaged certificate: copy it again"))?;
    Ok((
        certificates.into_iter().map(Block::to_pem).collect(),
        owners.join("; "),
    ))
}

/// Returns the private key as a PEM file that is not encrypted.
pub(super) fn private_key(
    origin: &str,
    blocks: &[Block],
    password: &Password,
) -> Result<String, String> {
    match blocks
        .iter()
        .find(|block| block.label.ends_with(PRIVATE_KEY))
    {
        Some(key) if key.label == ENCRYPTED_KEY => {
            encrypted_key::decrypt(&key.der, &password.value)
                .map(|der| Block::new(PRIVATE_KEY, &der).to_pem())
                .ok_or_else(|| {
                    format!(
                        "cannot decrypt the private key in {origin}: correct {}. If that is right, \
                     convert the key with `openssl pkcs8 -topk8 -in FILE -out new.key`",
                        password.property
                    )
                })
        }
        Some(key) if key.der.is_empty() => Err(format!(
            "{origin} contains a damaged private key: copy it again"
        )),
        Some(key) => Ok(key.to_pem()),
        None => Err(format!(
            "{origin} contains no private key: check that it is the right file and complete"
        )),
    }
}

impl Block {
    fn new(label: &str, der: &[u8]) -> Self {
        Self {
            label: label.to_owned(),
            der: der.to_vec(),
        }
    }

    fn to_pem(&self) -> String {
        let body = BASE64_STANDARD.encode(&self.der);
        let lines: String = body
            .as_bytes()
            .chunks(64)
            .map(|line| String::from_utf8_lossy(line) + "\n")
            .collect();
        format!(
            "-----BEGIN {label}-----\n{lines}-----END {label}-----\n",
            label = self.label
        )
    }
}
