//! HTML forms that take effect once. This module knows no route and no page, and needs only a
//! store for submissions.
//!
//! - A form contains a [`nonce_field`], and hidden fields that name what its page showed.
//! - Its route is wrapped in [`once()`] and [`run_to_end`].
//! - Its handler gets the [`Fields`] as an extension, and compares them with the current state. It
//!   returns an [`Outcome`], which becomes a redirect. For bad input, it returns the form again,
//!   rendered from an [`Input`].

mod input;
mod once;
mod outcome;
mod receipt;

use axum::extract::{Form, FromRequest as _, Request};
use axum::http::header::ORIGIN;
use maud::{Html, html};
use uuid::Uuid;

pub use self::input::{Input, Mistake};
pub use self::once::{LIFETIME_MAX, once, run_to_end, stored_outcome};
pub use self::outcome::Outcome;
pub use self::receipt::{cookies, has_receipt, time_ms};
use crate::error::RequestError;
use crate::query::Fields;

const NONCE_FIELD: &str = "nonce";

/// Returns the hidden field that tells one rendering of a form from another.
pub fn nonce_field() -> Html {
    html! { input type="hidden" name=(NONCE_FIELD) value=(Uuid::now_v7()); }
}

/// Reads a form that a browser has posted.
///
/// It requires the header Origin or Sec-Fetch-Site, whose value the caller must have checked.
/// Browsers send at least one of them. A request with neither could come from another site.
pub async fn read(request: Request) -> Result<Fields, RequestError> {
    let headers = request.headers();
    if !headers.contains_key(ORIGIN) && !headers.contains_key("sec-fetch-site") {
        let why = "the request has no Origin, as forms of a browser have; programs use /api";
        return Err(RequestError::BadRequest(why.into()));
    }
    Ok(Form::from_request(request, &()).await?.0)
}

/// Returns the page in the field `back`. Anything but a path on this server is replaced by `/`.
pub fn back(fields: &Fields) -> &str {
    let is_local_path = |path: &&str| {
        // Browsers read `//host` as another server, and treat a backslash like a slash.
        let has_only_safe_characters =
            path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
        path.starts_with('/') && !path.starts_with("//") && has_only_safe_characters
    };
    fields.get("back").filter(is_local_path).unwrap_or("/")
}
