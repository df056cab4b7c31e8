//! Creates the language model from its settings, and checks that it answers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::sync::watch;

use crate::adapters::language_model::{LanguageModel, ModelOptions};
use crate::config::sections::LlmSection;
use crate::ports::Reviewer as _;
use tanist_model::failover::review::REVIEW_TIME_MAX;
use tanist_model::failover::review::{NoReview, ReviewBrief};
use tanist_text::render::failure_text;

/// The pause before a failed check of the language model is repeated. The model's server may start
/// later than this node.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the model that the settings name, if any.
pub(crate) fn language_model(settings: &LlmSection) -> anyhow::Result<Option<Arc<LanguageModel>>> {
    let (Some(base_url), Some(model)) = (settings.url.clone(), settings.model.clone()) else {
        return Ok(None);
    };

    let options = ModelOptions {
        base_url,
        model,
        api: settings.api,
        key_file: settings.key_file.clone(),
        key: None,
        key_header: settings.key_header.clone(),
        tls_ca: settings.tls_ca.clone(),
        request_extra: settings
            .extra_fields()
            .context("llm.request_extra must be a JSON object")?,
        answer_tokens_max: settings.answer_tokens_max,
    };
    Ok(Some(Arc::new(LanguageModel::new(options)?)))
}

/// Asks the model about an invented plan until it answers. Until then, `problem` holds a warning
/// for `status`.
pub(super) async fn check_model(
    model: Option<Arc<LanguageModel>>,
    problem: watch::Sender<Option<String>>,
) {
    let brief = ReviewBrief {
        plan: "change a setting".to_owned(),
        statements: vec!["The change can be undone.".to_owned()],
        ..ReviewBrief::default()
    };
    while let Some(failure) = model.review(&brief, REVIEW_TIME_MAX).await.failure()
        && failure.why != NoReview::Off
    {
        let until = "Until it answers, plans go on without a review. With house rules, changes \
                     wait for a person, unless the model only advises.";
        problem.send_replace(Some(format!("{} {until}", failure_text(&failure))));
        tokio::time::sleep(CHECK_INTERVAL).await;
    }

    problem.send_replace(None);
}
