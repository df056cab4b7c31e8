//! Creates the certificates with which the three nodes recognise each other.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context;
use jiff::civil::Date;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use crate::adapters::peers::tls::certificate_name;
use tanist_model::basics::ids::NodeId;
use tanist_platform::clock;
use tanist_platform::text_file;

pub(crate) const AUTHORITY: &str = "ca.crt";

pub(crate) const AUTHORITY_KEY: &str = "ca.key";

const AUTHORITY_YEARS: i16 = 20;

pub(crate) const NODE_YEARS: i16 = 2;

/// Writes a certificate and a key for each host, and returns the files. The first host is node 1.
/// An existing authority is used again.
pub(crate) fn issue(hosts: &[String], folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let today = today()?;
    let authority = authority(folder, today)?;
    let mut files = vec![folder.join(AUTHORITY)];
    for (id, host) in (1..).map(NodeId).zip(hosts) {
        let name = certificate_name(id);
        let mut params = CertificateParams::new(vec![name.clone(), host.clone()])
            .with_context(|| format!("{host:?} is not the name of a host"))?;
        params.distinguished_name.push(DnType::CommonName, &name);
        limit(&mut params, today, NODE_YEARS)?;
        let key = KeyPair::generate()?;
        let certificate = folder.join(format!("{name}.crt"));
        let private = folder.join(format!("{name}.key"));
        write(&private, &key.serialize_pem())?;
        write(&certificate, &params.signed_by(&key, &authority)?.pem())?;
        files.extend([certificate, private]);
    }

    Ok(files)
}

fn today() -> anyhow::Result<Date> {
    let now = jiff::Timestamp::from_millisecond(i64::try_from(clock::wall_ms())?)?;
    Ok(now.to_zoned_datetime(jiff::tz::TimeZone::UTC).date())
}

/// Reads the authority of the folder, or creates one if the folder has no certificates yet.
pub(crate) fn authority(folder: &Path, today: Date) -> anyhow::Result<Issuer<'static, KeyPair>> {
    let certificate = folder.join(AUTHORITY);
    let private = folder.join(AUTHORITY_KEY);
    if private.exists() {
        return read_authority(&certificate, &private);
    }

    // If the folder has certificates but no key of the authority, do not create a new authority.
    // Running nodes would refuse every certificate that it signs.
    let first_node = folder.join(format!("{}.crt", certificate_name(NodeId(1))));
    anyhow::ensure!(
        !certificate.exists() && !first_node.exists(),
        "cannot renew the certificates, because {} is missing: put it back. If it is lost, follow \
         \"Change the authority\" in docs/guides/certificates.md",
        private.display()
    );

    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "Tanist nodes");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    limit(&mut params, today, AUTHORITY_YEARS)?;
    let key = KeyPair::generate()?;
    write(&private, &key.serialize_pem())?;
    write(&certificate, &params.self_signed(&key)?.pem())?;
    Ok(Issuer::new(params, key))
}

/// Reads the certificate authority whose key is in `private`. While the authority is being
/// replaced, the file `certificate` lists both the old and the new one.
fn read_authority(certificate: &Path, private: &Path) -> anyhow::Result<Issuer<'static, KeyPair>> {
    let read = |file: &Path| {
        text_file::read(file).with_context(|| format!("cannot read {}", file.display()))
    };
    let key = KeyPair::from_pem(&read(private)?)
        .with_context(|| format!("{} is not a key", private.display()))?;

    let listed = read(certificate)?;
    let own = CertificateDer::pem_slice_iter(listed.as_bytes())
        .filter_map(Result::ok)
        .find(|candidate| has_key(candidate, &key))
        .with_context(|| {
            format!(
                "{} is not the key of {}: put back the two files that were created together",
                private.display(),
                certificate.display()
            )
        })?;

    Issuer::from_ca_cert_der(&own, key).with_context(|| {
        format!(
            "{} is not the certificate of an authority",
            certificate.display()
        )
    })
}

fn has_key(certificate: &CertificateDer<'_>, key: &KeyPair) -> bool {
    x509_parser::parse_x509_certificate(certificate)
        .is_ok_and(|(_, parsed)| parsed.public_key().raw.ends_with(key.public_key_raw()))
}

/// Makes a certificate valid from yesterday on, because clocks differ.
fn limit(params: &mut CertificateParams, today: Date, years: i16) -> anyhow::Result<()> {
    let at = |date: Date| -> anyhow::Result<_> {
        Ok(date_time_ymd(
            date.year().into(),
            u8::try_from(date.month())?,
            u8::try_from(date.day())?,
        ))
    };
    params.not_before = at(today.yesterday()?)?;
    params.not_after = at(today.checked_add(jiff::Span::new().years(years))?)?;
    Ok(())
}

/// Writes a certificate or a key, so that only the owner may read it. An existing file is replaced
/// atomically.
pub(crate) fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    let new = file.with_extension("new");
    let written = OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(&new);
    written
        .and_then(|mut open| open.write_all(text.as_bytes()))
        .and_then(|()| fs::rename(&new, file))
        .with_context(|| format!("cannot write {}", file.display()))
}
