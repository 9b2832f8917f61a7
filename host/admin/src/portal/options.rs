//! The settings of `[portal]`.

use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::http::Uri;
use outboxd_plugin::egress::{Destination, Host, Scheme};
use secrecy::SecretString;

#[derive(Clone, Debug)]
pub struct PortalOptions {
    pub listen: SocketAddr,
    /// The origin at which browsers reach the portal. It is also the audience of its tokens.
    pub url: String,
    pub keys: Keys,
    pub return_url: Option<ReturnUrl>,
    /// The company's name. It may be empty.
    pub title: String,
    /// The plugin whose catalog and grants apply, if several have endpoints.
    pub plugin: Option<String>,
}

/// The keys that verify tokens. Clones share them, so that a reload reaches the running portal.
#[derive(Clone, Debug)]
pub struct Keys(Arc<ArcSwap<Vec<SecretString>>>);

impl Keys {
    pub fn new(keys: Vec<SecretString>) -> Keys {
        Keys(Arc::new(ArcSwap::from_pointee(keys)))
    }

    pub fn get(&self) -> Arc<Vec<SecretString>> {
        self.0.load_full()
    }

    pub fn replace_with(&self, other: &Keys) {
        self.0.store(other.get());
    }
}

/// The application's page that makes a new link.
#[derive(Clone, Debug)]
pub struct ReturnUrl {
    pub url: String,
    /// The only origin that may frame the portal, or call its API from a browser.
    pub origin: String,
}

impl ReturnUrl {
    pub fn parse(url: &str) -> Result<ReturnUrl, &'static str> {
        let destination = destination_of(url)
            .ok_or(r#"is not a URL; write one such as "https://app.example.com/webhooks""#)?;
        Ok(ReturnUrl { url: url.into(), origin: destination.to_string() })
    }
}

/// Validates the portal's own URL, and returns it without a final slash.
pub fn parse_url(url: &str) -> Result<String, &'static str> {
    let origin = url.strip_suffix('/').unwrap_or(url);
    // It is compared as text with the audience of tokens and the Origin of forms.
    let destination = destination_of(url).filter(|it| it.to_string() == origin).ok_or(
        r#"must be the portal's own origin in lowercase, without a path or a default port, such as "https://webhooks.example.com""#,
    )?;
    let is_local = match &destination.host {
        Host::Name(name) => name.rsplit('.').next() == Some("localhost"),
        Host::Ip(ip) => ip.is_loopback(),
    };
    if destination.scheme == Scheme::Http && !is_local {
        return Err("must start with https://, unless its host is localhost or a loopback address");
    }
    Ok(origin.into())
}

pub(super) fn destination_of(url: &str) -> Option<Destination> {
    Destination::of(&url.parse::<Uri>().ok().filter(|_| !url.contains('\\'))?).ok()
}
