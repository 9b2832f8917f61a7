//! Validates the fields of a customer's webhook endpoint. The SQL routines apply the same rules,
//! with the same errors.
//!
//! No error quotes a value, since URLs and headers can hold credentials. Errors are kept short,
//! because MySQL limits them to 128 characters.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;

pub use crate::lineage::{COPY_TOPIC_SUFFIX, TOPIC_HEADER};
use crate::{TopicPattern, binary};

pub const ENDPOINTS_PER_TENANT_MAX: usize = 100;

/// The header of an endpoint copy or a test event that holds the tenant.
pub const TENANT_HEADER: &str = "outboxd-tenant";
/// The header that restricts a message to one endpoint.
pub const ENDPOINT_HEADER: &str = "outboxd-endpoint";
/// The topic of test events.
pub const TEST_TOPIC: &str = "outboxd.endpoint.test";

/// The header of a test event's webhook. It holds the type whose example it is, or [`TEST_TOPIC`].
pub const TEST_HEADER: &str = "outboxd-test";
/// The header that tells a handler the format that its endpoint has chosen.
pub const FORMAT_HEADER: &str = "outboxd-format";
/// The header that accompanies a format, with the event's summary from the catalog.
pub const SUMMARY_HEADER: &str = "outboxd-summary";

/// What is shown or stored in place of a credential.
pub const MASK: &str = "[secret]";

pub const SECRET_PREFIX: &str = "whsec_";

/// How long the previous secret also signs after a rotation, unless the caller chooses.
pub const GRACE_DEFAULT: Duration = Duration::from_secs(24 * 3600);
const GRACE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// The most old secrets that sign at once. Each makes the header with the signatures longer.
pub const OLD_SECRETS_MAX: usize = 10;

/// The headers that an endpoint may not set, because the message or the connection determines them.
/// The same goes for all `webhook-*` and `proxy-*` headers. An attempt would silently leave them
/// out, so they are rejected here.
pub const RESERVED_HEADERS: [&str; 13] = [
    "host",
    "content-length",
    "content-type",
    "content-encoding",
    "transfer-encoding",
    "connection",
    "keep-alive",
    "te",
    "trailer",
    "upgrade",
    "expect",
    "http2-settings",
    "idempotency-key",
];

pub const TOO_MANY: &str =
    "the tenant already has 100 endpoints, which is the limit; delete one first";
pub const STRAY_MASK: &str = "invalid endpoint URL or header: \"[secret]\" only stands for the value that is stored in its place; pass the full value";
pub const MOVES_HEADERS: &str =
    "invalid endpoint URL: it leads to another server, so enter the headers again, or remove them";
pub const TOO_MANY_SECRETS: &str = "invalid endpoint rotation: 10 old secrets still sign; wait until one expires, or expire them all now";
pub const TEST_WHILE_DISABLED: &str =
    "the endpoint is disabled; enable it before you send a test event";

/// Makes a secret of 24 bytes from two version 4 UUIDs, which come from the operating system's
/// random source.
pub fn secret_from(random: [Uuid; 2]) -> String {
    // Skip bytes 6 to 9 of each UUID, because they include its version and variant, which aren't
    // random.
    let key = random.map(|uuid| [&uuid.as_bytes()[..6], &uuid.as_bytes()[10..]].concat()).concat();
    format!("{SECRET_PREFIX}{}", binary::to_base64(&key))
}

pub fn check_tenant(tenant: &str) -> Result<(), String> {
    require(is_name(tenant), "tenant: use 1 to 255 bytes without control characters")
}

/// Checks only the form. Whether the host is public is decided at each attempt, when its name is
/// resolved.
pub fn check_url(url: &str) -> Result<(), String> {
    let rest =
        url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, port),
        // There is no port, so use one that passes the check below.
        _ => (authority, "1"),
    };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => {
            consists_of(address, |byte| byte.is_ascii_hexdigit() || b":.".contains(&byte))
        }
        None => consists_of(host, |byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)),
    };
    let is_port = !port.starts_with(['0', '+']) && port.parse::<u16>().is_ok();
    require(
        is_host
            && is_port
            && url.len() <= 2048
            && consists_of(url, |byte| byte.is_ascii_graphic() && byte != b'#'),
        "URL: use http(s)://host[:port]/path in at most 2048 ASCII characters, without spaces, user or fragment",
    )
}

pub fn check_topics(topics: &[String]) -> Result<(), String> {
    require(
        (1..=100).contains(&topics.len())
            && topics.iter().all(|topic| is_name(topic) && TopicPattern::parse(topic).is_ok()),
        "topics: list 1 to 100 patterns of 1 to 255 bytes, with \"*\" only at the end, as in \"orders.*\"",
    )
}

pub fn check_headers(headers: &BTreeMap<String, String>) -> Result<(), String> {
    let is_valid = |(name, value): (&String, &String)| {
        name.len() <= 100
            && consists_of(name, |byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
            && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
    };
    let is_reserved = |name: String| {
        name.starts_with("webhook-")
            || name.starts_with("proxy-")
            || RESERVED_HEADERS.contains(&name.as_str())
    };
    let bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    require(
        headers.len() <= 20 && bytes <= 16 << 10 && headers.iter().all(is_valid),
        "headers: use an object of at most 20 names such as x-api-key, with ASCII strings of at most 16 KiB in total",
    )?;
    require(
        !headers.keys().any(|name| is_reserved(name.to_ascii_lowercase())),
        "headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection",
    )
}

/// Refuses the masks of a sealed endpoint as the values of a new one.
pub fn check_unmasked(url: &str, headers: &BTreeMap<String, String>) -> Result<(), String> {
    let is_masked = has_mask(url) || headers.values().any(|value| has_mask(value));
    if is_masked { Err(STRAY_MASK.into()) } else { Ok(()) }
}

/// Whether a new URL leads to another server. An endpoint's headers must not follow it there,
/// because whoever may edit the URL may be unable to see them. Two spellings of a port differ.
pub fn has_other_origin(old_url: &str, new_url: &str) -> bool {
    fn origin(url: &str) -> &str {
        url.match_indices(['/', '?']).nth(2).map_or(url, |(end, _)| &url[..end])
    }
    !origin(old_url).eq_ignore_ascii_case(origin(new_url))
}

/// Also finds a mask that a URL library has percent-encoded.
pub fn has_mask(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.contains(MASK) || text.contains("%5bsecret%5d")
}

/// Accepts the format of Standard Webhooks, and any plain secret that another sender may have
/// issued.
pub fn check_secret(secret: &str) -> Result<(), String> {
    let is_ascii = consists_of(secret, |byte| matches!(byte, b' '..=b'~'));
    require(
        (8..=255).contains(&secret.len()) && is_ascii && secret.trim() == secret,
        "secret: use 8 to 255 ASCII characters, without spaces around them",
    )?;
    // Some senders use the URL-safe alphabet, and sign with the text itself.
    let is_key = |key: &str| {
        !key.starts_with(SECRET_PREFIX)
            && consists_of(key, |byte| byte.is_ascii_alphanumeric() || b"+/=_-".contains(&byte))
    };
    require(
        secret.strip_prefix(SECRET_PREFIX).is_none_or(is_key),
        "secret: only base64 may follow whsec_",
    )
}

pub fn check_grace(grace: Duration) -> Result<(), String> {
    require(grace <= GRACE_MAX, "grace period: use 0 to 30 days")
}

fn is_name(text: &str) -> bool {
    text.len() <= 255 && consists_of(text, |byte| !byte.is_ascii_control())
}

/// Returns whether `text` is not empty and has only allowed bytes.
fn consists_of(text: &str, is_allowed: impl Fn(u8) -> bool) -> bool {
    !text.is_empty() && text.bytes().all(is_allowed)
}

fn require(condition: bool, problem: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(format!("invalid endpoint {problem}")) }
}
