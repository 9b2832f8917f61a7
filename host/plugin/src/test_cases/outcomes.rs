//! The outcomes that a test case expects.

use outboxd_core::safe_text;
use serde::Deserialize;

use crate::runtime::batch::{MessageReport, OVERTAKING};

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
            other => Err(format!(
                "expect.outcome {other:?} is not one of \"success\", \"retry\", \"cancel\", \"fault\""
            )),
        }
    }

    pub(super) fn compare_all(
        expected: &[ExpectedOutcome],
        actual: &[MessageReport],
    ) -> Result<(), String> {
        (1..).zip(expected.iter().zip(actual)).try_for_each(
            |(number, (expected, message_report))| {
                let with_number =
                    |why| if actual.len() > 1 { format!("message {number}: {why}") } else { why };
                expected.compare(message_report).map_err(with_number)
            },
        )
    }

    fn compare(&self, message_report: &MessageReport) -> Result<(), String> {
        // The expected text may be in either form of the error, but only the redacted one is shown.
        let (actual, error, after) = message_report.verdict.outcome.parts();
        let (_, unredacted, _) = message_report.unredacted.parts();
        let error = error.unwrap_or_default();
        let unredacted = unredacted.unwrap_or_default();
        if message_report.is_behind_failure && actual == "success" {
            return Err(format!("the handler {OVERTAKING}"));
        }
        if actual != self.outcome {
            return Err(format!(
                "expected {}, got {actual}: {}",
                self.outcome,
                safe_text(error, 500)
            ));
        }
        if let Some(expected_text) = &self.error
            && !error.contains(expected_text)
            && !unredacted.contains(expected_text)
        {
            return Err(format!(
                "expected {expected_text:?} in the error text {:?}",
                safe_text(error, 500)
            ));
        }
        let after_ms = after.map(|after| after.as_millis() as u64);
        if let Some(expected) = self.after_ms
            && self.after_ms != after_ms
        {
            let actual = after_ms.map_or("none".into(), |ms| format!("{ms} ms"));
            return Err(format!("expected a delay of {expected} ms, got {actual}"));
        }
        Ok(())
    }
}
