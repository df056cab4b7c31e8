//! Creates the language model from its settings, and checks that it answers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::sync::watch;

use crate::adapters::language_model::{LanguageModel, ModelOptions};
use crate::config::sections::LlmSection;
use crate::ports::Reviewer as _;
use tanist_model::review::{NoReview, ReviewAnswer, ReviewBrief};
use tanist_text::render::no_review;

/// How long the check may take, and when it is repeated if it fails. The server may start after
/// this node.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the model that the settings name, if any.
pub(crate) fn language_model(settings: &LlmSection) -> anyhow::Result<Option<Arc<LanguageModel>>> {
    let (Some(base_url), Some(model)) = (settings.url.clone(), settings.model.clone()) else {
        return Ok(None);
    };

    let read = |file: &std::path::PathBuf| {
        std::fs::read_to_string(file)
            .with_context(|| format!("cannot read {}, the llm.key_file", file.display()))
    };
    let key = settings
        .key_file
        .as_ref()
        .map(read)
        .transpose()?
        .map(Into::into);

    let options = ModelOptions {
        base_url,
        model,
        key,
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
    while let ReviewAnswer::NoReview(why) = model.review(&brief, CHECK_INTERVAL).await.answer
        && why != NoReview::Off
    {
        let until = "Until it answers, plans go on without a review. With house rules, changes \
                     wait for a person.";
        problem.send_replace(Some(format!("{} {until}", no_review(why))));
        tokio::time::sleep(CHECK_INTERVAL).await;
    }

    problem.send_replace(None);
}
