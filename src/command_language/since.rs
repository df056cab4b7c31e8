//! How far back a question goes, as people write it: `30m`, `5 min ago`, `02:44`.

use std::str::FromStr;
use std::time::Duration;

use tanist_model::operator::question::{Moment, QuestionError};
use tanist_text::render::moment_ms;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Since(pub(super) Duration);

impl FromStr for Since {
    type Err = QuestionError;

    fn from_str(text: &str) -> Result<Self, QuestionError> {
        if let Moment::Ago(span) = text.parse()? {
            return Ok(Self(span));
        }
        let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let at_ms = text
            .parse()
            .ok()
            .and_then(|moment| moment_ms(moment, now_ms));
        let at_ms = at_ms.ok_or_else(|| QuestionError::NoTime(text.to_owned()))?;
        Ok(Self(Duration::from_millis(now_ms.saturating_sub(at_ms))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_spans_are_understood() {
        let since = |text: &str| text.parse::<Since>().ok().map(|Since(span)| span);
        assert_eq!(since("30m"), Some(Duration::from_secs(1800)));
        assert_eq!(since("5 min ago"), Some(Duration::from_secs(300)));
        assert!(since("02:44").is_some_and(|span| span <= Duration::from_secs(86_400)));
        assert_eq!(since("soon"), None);
    }
}
