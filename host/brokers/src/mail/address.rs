//! Parses email addresses. One string is always one address, so a value from a payload cannot add a
//! recipient.

use lettre::Address;
use lettre::message::Mailbox;
use outboxd_core::safe_text;
use serde_json::Value;

use super::text::single_line;

/// The longest address (RFC 5321, 4.5.3.1.3).
const ADDRESS_BYTES_MAX: usize = 254;
/// The most addresses in a list. This is far more than an email may have, and only bounds the work
/// of parsing.
const LIST_MAX: usize = 1000;

/// Reads one mailbox or a list of them. Empty addresses are left out.
pub(super) fn mailboxes(value: Option<Value>) -> Result<Vec<Mailbox>, String> {
    let is_given = |value: &&Value| {
        // A mailbox is an object with an address, or the address itself.
        let address = value.get("address").unwrap_or(value);
        !address.is_null() && address != ""
    };
    match value {
        None => Ok(vec![]),
        Some(Value::Array(values)) if values.len() > LIST_MAX => {
            Err(format!("{} addresses are too many", values.len()))
        }
        Some(Value::Array(values)) => values.iter().filter(is_given).map(mailbox).collect(),
        Some(value) => [&value].into_iter().filter(is_given).map(mailbox).collect(),
    }
}

/// Reads `"a@example.com"`, `"Name <a@example.com>"` or `{"name": …, "address": …}`.
fn mailbox(value: &Value) -> Result<Mailbox, String> {
    let (name, text) = match (value.as_str(), value["address"].as_str()) {
        (Some(text), _) => split_name(text.trim()).unwrap_or((String::new(), text)),
        (None, Some(text)) => (value["name"].as_str().unwrap_or_default().into(), text),
        (None, None) => {
            return Err(
                r#"expected an address, {"name": …, "address": …} or a list of them"#.into()
            );
        }
    };
    Ok(Mailbox::new(display_name(&name), address(text)?))
}

/// Splits `Name <address>` into its parts. Returns `None` if the text has another form, or if the
/// name could be a list of further addresses.
fn split_name(text: &str) -> Option<(String, &str)> {
    let (name, address) = text.strip_suffix('>')?.rsplit_once('<')?;
    let name = name.trim();
    if let Some(quoted) = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')) {
        let has_unescaped_quote = quoted.replace("\\\"", "").contains('"');
        if !has_unescaped_quote {
            return Some((quoted.replace("\\\"", "\""), address));
        }
    }
    let may_hold_addresses = name.contains(['@', '<', '>']);
    if may_hold_addresses { None } else { Some((name.into(), address)) }
}

pub(super) fn display_name(name: &str) -> Option<String> {
    Some(single_line(name)).filter(|name| !name.is_empty())
}

/// Reads `user@domain`, with the domain in its ASCII form. Quotes, comments and routes are
/// rejected, because servers disagree about them.
pub(super) fn address(text: &str) -> Result<Address, String> {
    let is_special =
        |char: char| char.is_control() || char.is_whitespace() || "<>()[],;:\\\"@".contains(char);
    let parsed = || {
        if text.len() > ADDRESS_BYTES_MAX {
            return None;
        }
        let (user, domain) = text.trim().split_once('@')?;
        let domain = idna::domain_to_ascii(domain).ok()?;
        if user.contains(is_special) || domain.contains(is_special) {
            return None;
        }
        Address::new(user, &domain).ok()
    };
    parsed().ok_or_else(|| format!("{:?} is not a single email address", safe_text(text, 100)))
}
