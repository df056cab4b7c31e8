//! The certificates that a node uses for other nodes and for people: when they expire, and whether
//! the files for the other nodes are broken.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::adapters::peers::tls::{TlsError, TlsFiles, belong_together};
use crate::config::Settings;
use tanist_kafka_client::wire::certificate_file_expiry;
use tanist_model::basics::ids::NodeId;
use tanist_model::kafka::authentication::CertificateExpiry;

/// Returns the files in `node.tls`.
pub(crate) fn trio_files(settings: &Settings) -> TlsFiles {
    TlsFiles {
        ca: settings.node.tls_ca.clone(),
        certificate: settings.node.tls_cert.clone(),
        key: settings.node.tls_key.clone(),
    }
}

/// Checks the certificate files in `node.tls`, and keeps the last problem. Open connections do not
/// read the files again, so without this check a broken file would show only at the next restart.
#[derive(Debug)]
pub(super) struct TrioFilesCheck {
    files: TlsFiles,
    node: NodeId,
    problem: Mutex<Option<String>>,
}

impl TrioFilesCheck {
    /// Returns `None` for a single node, which does not use the files.
    pub(super) fn new(settings: &Settings) -> Option<Self> {
        (!settings.is_single_node()).then(|| Self {
            files: trio_files(settings),
            node: settings.node.id,
            problem: Mutex::default(),
        })
    }

    /// Returns the result of the last [`Self::reread`]. Does not wait for the disk.
    pub(super) fn problem(&self) -> Option<String> {
        lock(&self.problem).clone()
    }

    pub(super) fn reread(&self) {
        let problem = match self.files.check(self.node) {
            // An expired certificate is not reported here, because it has an alert of its own.
            Ok(()) | Err(TlsError::Expired(_)) => None,
            Err(error) => Some(format!("{:#}.", anyhow::Error::new(error))),
        };
        *lock(&self.problem) = problem;
    }
}

/// A file with certificates, and when the first of them expires.
#[derive(Debug)]
pub(super) struct OwnCertificate {
    file: PathBuf,
    /// The file with the private key. `None` for the certificate of an authority.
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
        lock(&self.expiry).clone()
    }

    /// Reads the file again and updates the expiry time. If the node cannot use the new file, it
    /// keeps using the old certificate, so the old expiry time is kept.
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
            *lock(&self.expiry) = found;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;
    use crate::node::certificates::issue;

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

    #[test]
    fn broken_files_are_named_until_they_are_corrected() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let hosts = ["a".to_owned(), "b".to_owned()];
        issue(&hosts, folder.path()).unwrap();
        issue(&hosts, &path("new")).unwrap();
        fs::write(path("empty"), "").unwrap();
        let check = TrioFilesCheck {
            files: TlsFiles {
                ca: path("ca.crt"),
                certificate: path("node-1.crt"),
                key: path("node-1.key"),
            },
            node: NodeId(1),
            problem: Mutex::default(),
        };

        for (file, replacement, expected) in [
            (
                "node-1.crt",
                "empty",
                "node-1.crt does not contain a certificate",
            ),
            (
                "node-1.key",
                "empty",
                "node-1.key does not contain a private key",
            ),
            (
                "node-1.key",
                "node-2.key",
                "node-1.key is not the key of node-1.crt",
            ),
            (
                "ca.crt",
                "new/ca.crt",
                "node-1.crt does not come from the authority in ca.crt",
            ),
        ] {
            let good = fs::read(path(file)).unwrap();
            fs::copy(path(replacement), path(file)).unwrap();
            check.reread();
            let problem = check.problem().unwrap();
            let problem = problem.replace(&path("").display().to_string(), "");
            assert!(problem.starts_with(expected), "{problem}");

            fs::write(path(file), good).unwrap();
            check.reread();
            assert_eq!(check.problem(), None);
        }

        let swapped = check.files.check(NodeId(2)).unwrap_err().to_string();
        assert!(swapped.contains("lacks the DNS name node-2"), "{swapped}");
    }
}
