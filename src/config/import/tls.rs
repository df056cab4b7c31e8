//! Imports the properties for TLS.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::Import;
use super::key_files::{self, Block, Password, Wanted};
use crate::config::sections::ListenerSecurity;
use tanist_platform::text_file;

/// Properties that restrict or replace a client's TLS, and for which Tanist has no setting.
const RESTRICTIONS: [&str; 6] = [
    "ssl.cipher.suites",
    "ssl.curves.list",
    "ssl.sigalgs.list",
    "ssl.crl.location",
    "ssl.engine.factory.class",
    "ssl.provider",
];

impl Import<'_> {
    pub(super) fn add_tls(&mut self, security: &mut ListenerSecurity) {
        self.check_restrictions();

        let authorities = self.authorities();
        security.tls_ca = self.accept(authorities).flatten();
        let own_certificate = self.own_certificate();
        (security.tls_cert, security.tls_key) = self.accept(own_certificate).flatten().unzip();

        let check = "ssl.endpoint.identification.algorithm";
        // Java turns hostname verification off with an empty value, and librdkafka with "none".
        let is_off = self
            .values
            .get(check)
            .is_some_and(|name| name.is_empty() || name == "none");
        self.value(check);
        if is_off {
            security.tls_verify_hostname = false;
            self.to_do.push(
                "Remove tls.verify_hostname = false as soon as the brokers' certificates contain \
                 their host names. Until then, everybody with a certificate of the same authority \
                 can pretend to be a broker."
                    .into(),
            );
        }

        if self
            .value("enable.ssl.certificate.verification")
            .is_some_and(|value| value == "false")
        {
            self.warnings.push(
                "Set tls.ca to the certificate of the brokers' authority if it is not public. \
                 Tanist always checks the certificates, although \
                 enable.ssl.certificate.verification is false."
                    .into(),
            );
        }
    }

    /// Names the properties with which the client would refuse a connection that Tanist accepts.
    fn check_restrictions(&mut self) {
        for key in ["ssl.protocol", "ssl.enabled.protocols"] {
            let versions = self.value(key).unwrap_or_else(|| "TLS".to_owned());
            let allows = |wanted: &[&str]| {
                versions
                    .split(',')
                    .any(|version| wanted.contains(&version.trim()))
            };
            if !allows(&["TLS", "TLSv1.2", "TLSv1.3"]) {
                self.problems.push(format!(
                    "{key} = {versions} allows only versions that are not secure: let the \
                     listener accept TLSv1.2 or TLSv1.3, and correct {key}"
                ));
            } else if key == "ssl.enabled.protocols" && !allows(&["TLS", "TLSv1.2"]) {
                self.warnings.push(format!(
                    "Tanist also accepts TLSv1.2, although {key} does not. To exclude it, set that \
                     on the brokers."
                ));
            }
        }

        for key in RESTRICTIONS {
            if self.values.get(key).is_some_and(|value| !value.is_empty()) {
                self.warnings.push(format!(
                    "Tanist does not apply {key}. Check that your rules allow TLS without it."
                ));
            }
        }
    }

    /// Returns the file with the certificates that Tanist trusts, or `None` for those of the machine.
    fn authorities(&mut self) -> Result<Option<PathBuf>, String> {
        let keys = [
            "ssl.truststore.certificates",
            "ssl.ca.pem",
            "ssl.truststore.location",
            "ssl.ca.location",
        ];
        let found = match self.first(&keys) {
            // librdkafka also takes a word for the machine's authorities, or a folder.
            Some(("ssl.ca.location", word)) if word == "probe" => None,
            Some(("ssl.ca.location", folder)) if Path::new(&folder).is_dir() => {
                let blocks = self.blocks_in_folder(&folder)?;
                Some((folder, blocks))
            }
            _ => self.blocks(&keys, Wanted::TrustedCertificates)?,
        };
        let Some((origin, blocks)) = found else {
            return Ok(None);
        };

        let (certificates, owners) = key_files::certificates(&origin, &blocks)?;
        Ok(Some(self.add_file(
            "-ca.crt",
            certificates,
            format!("trusted certificates of {owners}"),
        )))
    }

    /// Returns the certificates that OpenSSL finds in a folder: those with a name such as `9d66eef0.0`.
    fn blocks_in_folder(&self, folder: &str) -> Result<Vec<Block>, String> {
        let is_hashed = |path: &PathBuf| {
            let parts = path
                .file_name()
                .and_then(|name| name.to_str()?.split_once('.'));
            parts.is_some_and(|(hash, number)| {
                hash.len() == 8
                    && u32::from_str_radix(hash, 16).is_ok()
                    && number.parse::<u8>().is_ok()
            })
        };
        let read = || -> io::Result<BTreeSet<Block>> {
            let mut blocks = BTreeSet::new();
            for entry in std::fs::read_dir(folder)? {
                let path = entry?.path();
                if is_hashed(&path) {
                    let content = (self.sources.file)(&path)?;
                    blocks.extend(key_files::parse_pem(&text_file::decode(&content)));
                }
            }
            Ok(blocks)
        };

        read().map(Vec::from_iter).map_err(|error| {
            format!(
                "cannot read all of {folder} ({error}): correct ssl.ca.location or the permissions"
            )
        })
    }

    /// Returns the files with Tanist's own certificate and its key.
    fn own_certificate(&mut self) -> Result<Option<(PathBuf, PathBuf)>, String> {
        let certificate_keys = [
            "ssl.certificate.location",
            "ssl.keystore.certificate.chain",
            "ssl.certificate.pem",
            "ssl.keystore.location",
        ];
        let key_keys = [
            "ssl.key.location",
            "ssl.keystore.key",
            "ssl.key.pem",
            "ssl.keystore.location",
        ];

        let certificate = self.blocks(&certificate_keys, Wanted::KeyWithCertificates)?;
        let key = self.blocks(&key_keys, Wanted::KeyWithCertificates)?;
        let ((certificate_origin, certificate), (key_origin, key)) = match (certificate, key) {
            (None, None) => return Ok(None),
            (Some(certificate), Some(key)) => (certificate, key),
            (Some((origin, _)), None) => {
                return Err(format!(
                    "{origin} contains a certificate, but its key is missing: set ssl.key.location"
                ));
            }
            (None, Some((origin, _))) => {
                return Err(format!(
                    "{origin} contains a key, but its certificate is missing: set \
                     ssl.certificate.location"
                ));
            }
        };

        let (certificates, owners) = key_files::certificates(&certificate_origin, &certificate)?;
        let key = key_files::private_key(&key_origin, &key, &self.key_password())?;
        let certificate_file =
            self.add_file(".crt", certificates, format!("certificate of {owners}"));
        Ok(Some((
            certificate_file,
            self.add_file(".key", key, "private key of this certificate".to_owned()),
        )))
    }

    /// Returns the certificates and keys from the first property in `keys` that is set, together
    /// with their origin for error messages.
    fn blocks(
        &mut self,
        keys: &[&str],
        wanted: Wanted,
    ) -> Result<Option<(String, Vec<Block>)>, String> {
        let Some((key, value)) = self.first(keys) else {
            return Ok(None);
        };
        let Some(store) = key.strip_suffix(".location") else {
            return Ok(Some((key.to_owned(), key_files::parse_pem(&value))));
        };

        let content = (self.sources.file)(Path::new(&value)).map_err(|error| {
            format!("cannot read {value} ({error}): correct {key} or the file's permissions")
        })?;
        let store_property = format!("{store}.password");
        let password = Password {
            value: self.value(&store_property).unwrap_or_default(),
            property: store_property,
        };
        let key_password = self.key_password();
        let blocks =
            key_files::read_store(key, &value, &content, &password, &key_password, wanted)?;
        Ok(Some((value, blocks)))
    }

    /// Returns the password of the private key, which is that of its store by default.
    fn key_password(&mut self) -> Password {
        let property = "ssl.key.password";
        let found = self.first(&[property, "ssl.keystore.password"]);
        Password {
            property: property.to_owned(),
            value: found.map(|(_, value)| value).unwrap_or_default(),
        }
    }
}
