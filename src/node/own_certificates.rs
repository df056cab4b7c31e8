//! When the certificates expire that a node uses for other nodes and for people.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::adapters::kafka::wire::certificate_file_expiry;
use crate::adapters::peers::tls::belong_together;
use crate::config::Settings;
use tanist_model::kafka::login::CertificateExpiry;

/// A file with certificates, and when the first of them expires.
#[derive(Debug)]
pub(super) struct OwnCertificate {
    file: PathBuf,
    /// `None` for an authority.
    key: Option<PathBuf>,
    expiry: Mutex<Option<CertificateExpiry>>,
}

impl OwnCertificate {
    /// Reads the files in `node.tls` and `api.tls`.
    pub(super) fn all(settings: &Settings) -> Vec<Self> {
        let Settings { node, api, .. } = settings;
        [
            (Some(&node.tls_cert), Some(&node.tls_key)),
            (Some(&node.tls_ca), None),
            (api.tls_cert.as_ref(), api.tls_key.as_ref()),
            (api.tls_ca.as_ref(), None),
        ]
        .into_iter()
        .filter_map(|(file, key)| Some(Self::new(file?.clone(), key.cloned())))
        .collect()
    }

    fn new(file: PathBuf, key: Option<PathBuf>) -> Self {
        let expiry = Mutex::new(certificate_file_expiry(&file));
        Self { file, key, expiry }
    }

    /// Returns `None` if the file has never been readable. Does not wait for the disk.
    pub(super) fn expiry(&self) -> Option<CertificateExpiry> {
        self.lock().clone()
    }

    /// Reads the file again. If the node cannot use it, the old certificate stays in use, so its
    /// expiry still counts.
    pub(super) fn reread(&self) {
        let found = certificate_file_expiry(&self.file);
        if found.is_none() || found == self.expiry() {
            return;
        }

        if self
            .key
            .as_ref()
            .is_none_or(|key| belong_together(&self.file, key))
        {
            *self.lock() = found;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<CertificateExpiry>> {
        self.expiry.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn renewal_counts_once_the_node_can_use_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.crt");
        let key_file = folder.path().join("node.key");
        let write_certificate = |last_year: i32| {
            let key = KeyPair::generate().unwrap();
            let mut params = CertificateParams::new(vec!["node-1".to_owned()]).unwrap();
            params.not_after = date_time_ymd(last_year, 1, 1);
            fs::write(&file, params.self_signed(&key).unwrap().pem()).unwrap();
            key.serialize_pem()
        };

        fs::write(&key_file, write_certificate(2020)).unwrap();
        let own = OwnCertificate::new(file.clone(), Some(key_file.clone()));
        let expires_at = || {
            own.reread();
            own.expiry().unwrap().wall_ms
        };
        let old = expires_at();

        fs::remove_file(&file).unwrap();
        assert_eq!(expires_at(), old, "the certificate is missing");

        let new_key = write_certificate(2040);
        assert_eq!(expires_at(), old, "the key is still the old one");

        fs::write(&key_file, new_key).unwrap();
        assert!(expires_at() > old);
    }
}
