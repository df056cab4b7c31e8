//! Runs the small language model that `make setup` installs, with llama.cpp's `llama-server`.

use std::time::Duration;

use super::LabError;
use super::jars::cache_folder;
use super::process::{Process, ProcessSpawner};
use super::reserved_port::ReservedPort;
use tanist_platform::http_client::http_client;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const START_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A running server. It stops when this value is dropped, or when this process ends.
#[derive(Debug)]
pub struct ModelServer {
    /// The base URL of its OpenAI-compatible API. It accepts any name of a model.
    pub url: String,
    _process: Process,
    _spawner: ProcessSpawner,
    _log: tempfile::NamedTempFile,
}

impl ModelServer {
    /// The value of `llm.request_extra` for this model. Without limits, it never ends a reply.
    pub const REQUEST_EXTRA: &str = r#"{"response_format": {"json_schema": {"schema": {
        "properties": {
            "assessment": {"pattern": "^[A-Za-z0-9 .,-]{1,120}$"},
            "because": {"maxItems": 3}
        }
    }}}}"#;

    /// The value of `llm.answer_tokens_max` for this model.
    pub const ANSWER_TOKENS_MAX: u32 = 200;

    /// Starts the server and waits until it responds. Returns `None` if it is not installed.
    pub async fn start() -> Result<Option<Self>, LabError> {
        let cache = cache_folder()?;
        let server = cache.join("llama/bin/llama-server");
        let model = cache.join("model.gguf");
        if !server.exists() || !model.exists() {
            return Ok(None);
        }

        let address = ReservedPort::any()?.address();
        let mut program = vec![
            server.display().to_string(),
            "--model".to_owned(),
            model.display().to_string(),
        ];

        // On a busy machine, a second thread makes it slower, because the threads wait for each
        // other by spinning.
        let options = format!(
            "--port {} --threads 1 --parallel 1 --ctx-size 8192 --jinja --temp 0",
            address.port()
        );
        program.extend(options.split(' ').map(str::to_owned));
        let log = tempfile::NamedTempFile::new()
            .map_err(LabError::file("create a log in", &std::env::temp_dir()))?;
        let spawner = ProcessSpawner::start()?;
        let process = spawner.spawn("llama-server", &program, log.path())?;

        let is_ready = async || {
            let url = format!("http://{address}/health");
            http_client(&url)
                .no_proxy()
                .build()?
                .get(&url)
                .send()
                .await?
                .error_for_status()
        };

        let ready = async {
            while is_ready().await.is_err() && process.exit_status().is_none() {
                tokio::time::sleep(START_CHECK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(START_TIMEOUT, ready).await.is_err()
            || process.exit_status().is_some()
        {
            let output = std::fs::read_to_string(log.path()).unwrap_or_default();
            return Err(LabError::Usage(format!(
                "llama-server did not start:\n{output}"
            )));
        }

        Ok(Some(Self {
            url: format!("http://{address}/v1"),
            _process: process,
            _spawner: spawner,
            _log: log,
        }))
    }
}
