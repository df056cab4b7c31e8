//! Starts a real Alertmanager on a free port.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

pub(crate) struct Alertmanager {
    process: Child,
    pub(crate) url: String,
    _folder: tempfile::TempDir,
}

impl Alertmanager {
    /// Returns an error if Alertmanager is not installed.
    pub(crate) async fn start(config: &Path) -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let process = Command::new("prometheus-alertmanager")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.path={}", folder.path().display()))
            .arg(format!("--web.listen-address={address}"))
            .arg("--cluster.listen-address=")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;

        let started = Self {
            process,
            url: format!("http://{address}"),
            _folder: folder,
        };
        for _ in 0..300 {
            if TcpStream::connect(address).is_ok() {
                return Ok(started);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }

        panic!("Alertmanager did not start within 30 s");
    }

    /// Returns the JSON at a path below `/api/v2`.
    pub(crate) async fn get(&self, path: &str) -> serde_json::Value {
        let response = reqwest::get(format!("{}/api/v2/{path}", self.url))
            .await
            .unwrap();
        serde_json::from_slice(&response.bytes().await.unwrap()).unwrap()
    }
}

impl Drop for Alertmanager {
    fn drop(&mut self) {
        // Ignore errors, because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
