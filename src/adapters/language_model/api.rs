//! Which of OpenAI's two protocols a server gets.

use reqwest::Url;

use tanist_model::settings::model_api::ModelApi;

/// Returns the protocol for a server, unless a setting names one.
pub(super) fn usual_api(base_url: &str) -> ModelApi {
    // The address of a single deployment at Azure has no Responses API.
    if is_openai(base_url) && !base_url.contains("/deployments/") {
        ModelApi::Responses
    } else {
        ModelApi::ChatCompletions
    }
}

/// Returns whether this is an address of OpenAI or Azure OpenAI.
pub(super) fn is_openai(base_url: &str) -> bool {
    let url = Url::parse(base_url).ok();
    let host = format!(
        ".{}",
        url.as_ref().and_then(Url::host_str).unwrap_or_default()
    );
    let is_azure = [".azure.com", ".azure.us"]
        .iter()
        .any(|domain| host.ends_with(domain));
    host.ends_with(".api.openai.com")
        || (is_azure && url.is_some_and(|url| url.path().starts_with("/openai")))
}

#[cfg(test)]
mod tests {
    use super::ModelApi::{ChatCompletions, Responses};
    use super::usual_api;

    #[test]
    fn only_openai_and_azure_get_the_responses_api() {
        for (url, api) in [
            ("https://api.openai.com/v1", Responses),
            ("https://EU.api.openai.com/v1/", Responses),
            ("https://mine.openai.azure.com/openai/v1", Responses),
            (
                "https://mine.openai.azure.com/openai/deployments/a?api-version=1",
                ChatCompletions,
            ),
            ("https://mine.services.ai.azure.com/openai/v1", Responses),
            ("https://mine.services.ai.azure.com/models", ChatCompletions),
            ("https://api.openai.com.example/v1", ChatCompletions),
            ("https://api.anthropic.com/v1", ChatCompletions),
            ("http://localhost:11434/v1", ChatCompletions),
        ] {
            assert_eq!(usual_api(url), api, "{url}");
        }
    }
}
