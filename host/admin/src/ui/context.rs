//! What the links and forms of a page need to know about the request: the relative URL of the root,
//! the selected outbox and the CSRF token.
//!
//! The context is a task-local variable, because nearly every template would otherwise need it as
//! an argument.

use maud::{Html, html};

use super::layout::{hidden, link};
use crate::form::nonce_field;
use crate::guard::CSRF_FIELD;
use crate::prefix::root_of;

/// Marks a query that an operator has typed. A link's values are not trimmed, since a key may
/// really end with a space.
pub const TYPED_FIELD: &str = "typed";

tokio::task_local! {
    static CONTEXT: Context;
}

pub struct Context {
    /// The relative URL of the root, such as `../`. Relative URLs work under any path prefix that a
    /// proxy adds.
    root: String,
    outbox: Option<String>,
    csrf_token: Option<String>,
}

impl Context {
    /// The context of a request for `path`.
    pub fn new(path: &str, outbox: Option<&str>, csrf_token: Option<String>) -> Context {
        Context { root: root_of(path), outbox: outbox.map(Into::into), csrf_token }
    }

    /// Runs `render` with this context.
    pub async fn scope<T>(self, render: impl Future<Output = T>) -> T {
        CONTEXT.scope(self, render).await
    }
}

/// Turns a URL such as `/keys` into one that is relative to the current page. Use it for assets and
/// for the actions of GET forms, and [`url`] for everything else.
pub fn relative(url: &str) -> String {
    let from_root = |context: &Context| Some(format!("{}{}", context.root, url.strip_prefix('/')?));
    CONTEXT.try_with(from_root).ok().flatten().unwrap_or_else(|| url.into())
}

/// Like [`relative`], but also adds the selected `outbox=` parameter, unless the URL has one.
pub fn url(url: impl AsRef<str>) -> String {
    let url = url.as_ref();
    let (address, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    if address.contains("?outbox=") || address.contains("&outbox=") {
        return relative(url);
    }
    let Some(outbox) = outbox() else { return relative(url) };
    let separator = if address.contains('?') { '&' } else { '?' };
    let parameter = link("", &[("outbox", Some(&outbox))]);
    // `link` starts the parameter with `?`, which the separator replaces.
    relative(&format!("{address}{separator}{}{fragment}", &parameter[1..]))
}

/// Returns the hidden fields of a GET form. One has its values trimmed: see `filters.rs`. The other
/// keeps it in the selected outbox. A parameter in the form's action would be lost, because
/// browsers replace the query with the fields.
pub fn filter_fields() -> Html {
    html! { (hidden(TYPED_FIELD, "true")) @if let Some(outbox) = outbox() { (hidden("outbox", &outbox)) } }
}

/// Renders a form that posts `content` to `path`. Every POST form is made here.
pub fn post_form(path: &str, class: &str, content: Html) -> Html {
    post_form_with_id(None, path, class, content)
}

/// Like [`post_form`], for a form that has controls elsewhere on its page.
pub fn post_form_with_id(id: Option<&str>, path: &str, class: &str, content: Html) -> Html {
    let csrf_token = CONTEXT.try_with(|context| context.csrf_token.clone()).ok().flatten();
    html! {
        // Without `autocomplete`, Back restores ticks by their position, in which another row may
        // be by then.
        form id=[id] class=(class) method="post" action=(url(path)) autocomplete="off" {
            // `guard` requires this to be the first field.
            @if let Some(token) = csrf_token { (hidden(CSRF_FIELD, &token)) }
            (nonce_field())
            (content)
        }
    }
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

        let urls = CONTEXT.sync_scope(context, || {
            [url("/keys?state=held#top"), url("/?outbox="), relative("/assets/x")]
        });

        assert_eq!(urls, ["../keys?state=held&outbox=a%2Fb#top", "../?outbox=", "../assets/x"]);
    }
}
