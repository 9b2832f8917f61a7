//! What a page's links and forms need to know about its request: the way to the root, the selected outbox and the CSRF token.
//!
//! The context belongs to the request's task, since nearly every template would otherwise need it as an argument.

use maud::{Markup, html};

use super::layout::{hidden, link};
use crate::guard::CSRF_FIELD;

tokio::task_local! {
    static CONTEXT: Context;
}

pub struct Context {
    /// The relative URL of the root, which is right under any path prefix that a proxy adds.
    root: String,
    outbox: Option<String>,
    csrf_token: Option<String>,
}

impl Context {
    /// The context of a request for `path`.
    pub fn new(path: &str, outbox: Option<&str>, csrf_token: Option<String>) -> Context {
        let root = match path.matches('/').count() {
            0 | 1 => "./".into(),
            slashes => "../".repeat(slashes - 1),
        };
        Context { root, outbox: outbox.map(Into::into), csrf_token }
    }

    /// Runs the code that renders the response.
    pub async fn around<T>(self, render: impl Future<Output = T>) -> T {
        CONTEXT.scope(self, render).await
    }
}

/// Makes a URL that starts at the root relative to the page. For files, and for the actions of GET forms.
pub fn relative(url: &str) -> String {
    let from_root = |context: &Context| Some(format!("{}{}", context.root, url.strip_prefix('/')?));
    CONTEXT.try_with(from_root).ok().flatten().unwrap_or_else(|| url.into())
}

/// Like [`relative`], and stays in the selected outbox unless the URL names one.
pub fn url(url: impl AsRef<str>) -> String {
    let url = url.as_ref();
    let (address, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    let names_outbox = address.contains("?outbox=") || address.contains("&outbox=");
    let Some(outbox) = outbox().filter(|_| !names_outbox) else { return relative(url) };
    let (mark, parameter) = (if address.contains('?') { '&' } else { '?' }, link("", &[("outbox", Some(&outbox))]));
    relative(&format!("{address}{mark}{}{fragment}", &parameter[1..]))
}

/// Keeps a GET form in the selected outbox. A browser replaces the query of its action with the fields.
pub fn outbox_field() -> Markup {
    html! { @if let Some(outbox) = outbox() { (hidden("outbox", &outbox)) } }
}

/// The first field of each POST form.
pub fn csrf_field() -> Markup {
    let token = CONTEXT.try_with(|context| context.csrf_token.clone()).ok().flatten();
    html! { @if let Some(token) = token { (hidden(CSRF_FIELD, &token)) } }
}

fn outbox() -> Option<String> {
    CONTEXT.try_with(|context| context.outbox.clone()).ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_relative_and_stay_in_the_outbox_unless_they_name_one() {
        let context = Context::new("/messages/1", Some("a/b"), None);

        let urls =
            CONTEXT.sync_scope(context, || [url("/keys?state=held#top"), url("/?outbox="), relative("/assets/x")]);

        assert_eq!(urls, ["../keys?state=held&outbox=a%2Fb#top", "../?outbox=", "../assets/x"]);
    }
}
