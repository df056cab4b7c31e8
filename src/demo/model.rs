//! Finds the language model of `tanist demo` from its options and from OpenAI's environment
//! variables. Only the demo reads these variables. A node reads only its settings.

use std::sync::Arc;

use anyhow::{Context, bail};
use reqwest::Url;
use secrecy::SecretString;

use crate::adapters::language_model::{LanguageModel, ModelOptions};
use crate::command_language::simulate::DemoArguments;
use crate::config::sections::LlmSection;
use tanist_sim::reviewer::EXAMPLE_RULES;

/// OpenAI's own clients use this address if `OPENAI_BASE_URL` is not set.
const OPENAI_URL: &str = "https://api.openai.com/v1";

/// The language model that `--llm-model` names.
pub(super) struct DemoModel {
    pub(super) client: Arc<LanguageModel>,
    /// What the pages of the nodes show as their settings.
    pub(super) settings: LlmSection,
    /// Lines that say where the questions go, and list the house rules.
    pub(super) introduction: Vec<String>,
}

impl DemoModel {
    /// Prepares the model without sending anything. Returns `None` without `--llm-model`, whatever
    /// the environment contains.
    pub(super) fn from_arguments(show: &DemoArguments) -> anyhow::Result<Option<Self>> {
        let Some(name) = &show.llm_model else {
            return Ok(None);
        };

        let (url, key) = address_and_key(
            show.llm_url.as_deref(),
            variable("OPENAI_BASE_URL").as_deref(),
            variable("OPENAI_API_KEY").map(SecretString::from),
        )?;
        let introduction = introduction(name, &url)?;

        let settings = LlmSection {
            url: Some(url.clone()),
            model: Some(name.clone()),
            key_file: show.llm_key_file.clone(),
            chat: true,
            ..LlmSection::default()
        };
        let client = LanguageModel::new(ModelOptions {
            base_url: url,
            model: name.clone(),
            key_file: settings.key_file.clone(),
            key,
            answer_tokens_max: settings.answer_tokens_max,
            ..ModelOptions::default()
        })?;

        Ok(Some(Self {
            client: Arc::new(client),
            settings,
            introduction,
        }))
    }
}

/// Returns the value of an environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().trim().to_owned();
    (!value.is_empty()).then_some(value)
}

/// Returns the address of the server, and the key of the environment if it belongs to this server.
fn address_and_key(
    option_url: Option<&str>,
    environment_url: Option<&str>,
    environment_key: Option<SecretString>,
) -> anyhow::Result<(String, Option<SecretString>)> {
    if option_url.is_none() && environment_url.is_none() && environment_key.is_none() {
        bail!(
            "--llm-model needs a server: set OPENAI_API_KEY to use OpenAI, or add --llm-url URL, \
             for example http://localhost:11434/v1 for Ollama"
        );
    }

    let url_of_key = environment_url.unwrap_or(OPENAI_URL);
    let url = option_url.unwrap_or(url_of_key);

    // Send `OPENAI_API_KEY` only to the server that it belongs to. Many people set it in every
    // shell, and trying another server must not reveal it.
    if url.trim_end_matches('/') != url_of_key.trim_end_matches('/') {
        return Ok((url.to_owned(), None));
    }
    Ok((url.to_owned(), environment_key))
}

fn introduction(name: &str, url: &str) -> anyhow::Result<Vec<String>> {
    let url = Url::parse(url)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
        .context(
            "the model's address must be a URL that starts with http:// or https://: check \
             --llm-url or OPENAI_BASE_URL",
        )?;

    // Show only the host, because the rest of the URL can contain a secret.
    let server = url.host_str().unwrap_or_default();
    let mut lines = vec![format!(
        "The model {name} at {server} gets the facts, and these house rules:"
    )];
    for (number, rule) in (1..).zip(EXAMPLE_RULES) {
        lines.push(format!("{number}. {rule}"));
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_of_the_environment_goes_only_to_its_server() {
        let own = "https://own.example/v1";
        let own_with_slash = "https://own.example/v1/";
        let other = "https://other.example/v1";

        for (option, environment, expected) in [
            (None, None, (OPENAI_URL, true)),
            (None, Some(own), (own, true)),
            (Some(OPENAI_URL), None, (OPENAI_URL, true)),
            (Some(own), Some(own_with_slash), (own, true)),
            (Some(other), None, (other, false)),
            (Some(other), Some(own), (other, false)),
            (Some(OPENAI_URL), Some(own), (OPENAI_URL, false)),
        ] {
            let key = Some(SecretString::from("sk-env"));
            let (url, key) = address_and_key(option, environment, key).unwrap();
            assert_eq!((url.as_str(), key.is_some()), expected);
        }
    }
}
