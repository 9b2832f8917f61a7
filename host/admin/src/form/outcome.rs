//! The result of a submitted form.

use axum::Extension;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

/// What a form's handler returns. It is stored for a day, so it must hold no secret and nothing
/// that was typed.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct Outcome {
    /// The parameters that tell the next page what happened.
    pub parameters: Vec<(String, String)>,
    /// The next page, instead of the one in the form's field `back`. It is only for this browser,
    /// which gets a receipt: see [`super::has_receipt`].
    pub private_page: Option<String>,
    /// What doesn't belong into a URL. If there is any, the next page gets the parameter
    /// `submission`, for [`super::stored_outcome`].
    pub details: Option<String>,
}

impl Outcome {
    pub fn with(mut self, name: &str, value: impl ToString) -> Outcome {
        self.parameters.push((name.into(), value.to_string()));
        self
    }

    /// Like [`Outcome::with`], but leaves out a count of zero.
    pub fn with_count(self, name: &str, count: u64) -> Outcome {
        if count > 0 { self.with(name, count) } else { self }
    }
}

/// It travels to [`super::once()`] in the extensions of an empty response.
impl IntoResponse for Outcome {
    fn into_response(self) -> Response {
        Extension(self).into_response()
    }
}
