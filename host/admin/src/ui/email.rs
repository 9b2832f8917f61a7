//! Shows a captured email as its reader would see it.
//!
//! Its HTML is untrusted. It gets a sandboxed frame without an origin, whose content security
//! policy lets it run and fetch nothing.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use serde::Deserialize;

use super::attempts::preformatted_fact;
use super::context::url;
use super::frame::ErrorPage;
use super::layout::optional_fact;
use crate::Admin;
use crate::operations::attempts::RecordedExchange;
use crate::query::parse_id;

/// A link opens in a new tab, as it does in a mail client.
const SANDBOX: &str = "allow-popups allow-popups-to-escape-sandbox";

/// Browsers look up or connect to the hosts of these elements before they apply the policy.
const DISABLED_ELEMENTS: [&str; 6] = ["link", "meta", "iframe", "frame", "object", "embed"];

#[derive(Deserialize)]
pub struct Email {
    subject: String,
    text: Option<String>,
    html: Option<String>,
    attachments: Option<Vec<Attachment>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Attachment {
    filename: String,
    /// Base64.
    content: String,
    content_id: Option<String>,
}

impl Email {
    /// Recognizes an email by its fields, since a mail server's URL may be a missing secret.
    pub fn of(exchange: &RecordedExchange) -> Option<Email> {
        let content = exchange.content.as_ref().filter(|_| exchange.captured)?;
        let email: Email = serde_json::from_str(content.body.as_ref()?).ok()?;
        (email.text.is_some() || email.html.is_some()).then_some(email)
    }

    /// Renders items of a `dl.facts` list. `html_path` leads to [`html_body`].
    pub fn facts(&self, html_path: &str) -> Html {
        html! {
            (optional_fact("subject", Some(&self.subject)))
            @if self.html.is_some() { dt { "email" } dd { iframe title="Email" sandbox=(SANDBOX) src=(url(html_path)) {} } }
            @if let Some(text) = &self.text { (preformatted_fact("text", text)) }
            @for attachment in self.attachments.iter().flatten() { (optional_fact("attachment", Some(&attachment.filename))) }
        }
    }

    fn document(self) -> Option<String> {
        const BYTES_MAX: usize = 8 << 20;
        let mut html = self.html?;
        let mut attachments = self.attachments.unwrap_or_default();
        // One ID may be the start of another.
        attachments.sort_by(|a, b| b.content_id.cmp(&a.content_id));
        for Attachment { content, content_id, .. } in attachments {
            let Some(id) = content_id else { continue };
            // Browsers detect an image's real format.
            let image = format!("data:image/png;base64,{content}");
            html = html.replacen(
                &format!("cid:{id}"),
                &image,
                BYTES_MAX.saturating_sub(html.len()) / image.len(),
            );
        }
        let mut document = String::from("<!doctype html><base target=_blank>");
        for part in html.split_inclusive('<') {
            let starts_with = |name: &&str| {
                part.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
            };
            if document.ends_with('<') && DISABLED_ELEMENTS.iter().any(starts_with) {
                // This element is invisible, and ignores the attributes.
                document += "wbr ";
            }
            document += part;
        }
        Some(document)
    }
}

/// Serves the HTML of an email, by the positions of its attempt and its exchange.
pub async fn html_body(
    State(admin): State<Admin>,
    path: Result<Path<(String, usize, usize)>, PathRejection>,
) -> Result<Response, ErrorPage> {
    let Path((id, attempt, exchange)) = path?;
    let message = admin.load_message(parse_id(&id)?).await?;
    let document = message.and_then(|message| {
        Email::of(message.records.get(attempt)?.exchanges.get(exchange)?)?.document()
    });
    let Some(document) = document else { return Ok(StatusCode::NOT_FOUND.into_response()) };
    let policy = format!(
        "sandbox {SANDBOX}; default-src 'none'; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'self'"
    );
    let headers = [
        ("content-security-policy", &*policy),
        ("x-frame-options", "SAMEORIGIN"),
        ("x-dns-prefetch-control", "off"),
    ];
    Ok((headers, axum::response::Html(document)).into_response())
}
