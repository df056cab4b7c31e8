//! A certificate authority for tests.

use std::sync::LazyLock;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use tanist::adapters::peers::TlsFiles;
use tanist::adapters::peers::tls::certificate_name;
use tanist_model::basics::ids::NodeId;

/// Returns a certificate of the authority that most tests share.
pub(crate) fn certificate(node: NodeId) -> TlsFiles {
    static SHARED: LazyLock<Authority> = LazyLock::new(Authority::new);
    SHARED.certificate(node)
}

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    dir: tempfile::TempDir,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).expect("a certificate");
        std::fs::write(dir.path().join("ca.pem"), certificate.pem()).expect("room");
        Self {
            issuer: Issuer::new(params, key),
            dir,
        }
    }

    pub(crate) fn certificate(&self, node: NodeId) -> TlsFiles {
        self.certificate_until(node, 4000)
    }

    /// Returns a certificate that expires when this year begins.
    pub(crate) fn certificate_until(&self, node: NodeId, year: i32) -> TlsFiles {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec![certificate_name(node)]).expect("a name");
        params.not_after = date_time_ymd(year, 1, 1);
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");

        // Tests run in parallel, and must not overwrite each other's files.
        let folder = tempfile::tempdir_in(&self.dir).expect("a directory").keep();
        let path = |kind: &str| folder.join(format!("{node}-{kind}.pem"));
        std::fs::write(path("certificate"), certificate.pem()).expect("room");
        std::fs::write(path("key"), key.serialize_pem()).expect("room");
        TlsFiles {
            ca: self.dir.path().join("ca.pem"),
            certificate: path("certificate"),
            key: path("key"),
        }
    }
}
