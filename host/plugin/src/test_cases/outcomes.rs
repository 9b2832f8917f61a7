//! The outcomes that a test case expects.

use outboxd_core::safe_text;
use serde::Deserialize;

use super::wording;
use crate::runtime::batch::Judged;

/// The expected outcome of one message.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExpectedOutcome {
    /// `success`, `retry`, `cancel` or `fault`.
    pub(super) outcome: String,
    /// A substring of the error.
    pub(super) error: Option<String>,
    /// The retry delay that the plugin asks for.
    pub(super) after_ms: Option<u64>,
}

impl ExpectedOutcome {
    pub(super) fn check(&self) -> Result<(), String> {
        match self.outcome.as_str() {
            "success" | "retry" | "cancel" | "fault" => Ok(()),
            other => {
                Err(format!("expect.outcome {other:?} is not one of \"success\", \"retry\", \"cancel\", \"fault\""))
            }
        }
    }

    pub(super) fn compare_all(expected: &[ExpectedOutcome], actual: &[Judged]) -> Result<(), String> {
        (1..).zip(expected.iter().zip(actual)).try_for_each(|(number, (expected, judged))| {
            let at = |why| if actual.len() > 1 { format!("message {number}: {why}") } else { why };
            expected.compare(judged).map_err(at)
        })
    }

    fn compare(&self, judged: &Judged) -> Result<(), String> {
        let ((actual, error, after), (_, unredacted, _)) = (judged.verdict.outcome.parts(), judged.unredacted.parts());
        let (error, unredacted) = (error.unwrap_or_default(), unredacted.unwrap_or_default());
        if actual != self.outcome {
            return Err(format!("expected {}, got {actual}: {}", self.outcome, safe_text(error, 500)));
        }
        if let Some(words) =
            self.error.as_ref().filter(|words| ![error, unredacted].iter().any(|error| wording::contains(error, words)))
        {
            return Err(format!("expected {words:?} in the error text {:?}", safe_text(error, 500)));
        }
        let after_ms = after.map(|after| after.as_millis() as u64);
        if self.after_ms.is_some() && self.after_ms != after_ms {
            return Err(format!("expected a delay of {:?} ms, got {after_ms:?}", self.after_ms));
        }
        Ok(())
    }
}
