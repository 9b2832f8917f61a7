//! Turns a message for an SMTP server into an email. It does no I/O.
//!
//! The destination is the sender's address, so a grant decides whom a plugin may send as. The body
//! is JSON with the recipients and the content. Plugins never write MIME, so no value can become a
//! header or a recipient.

mod address;
mod content;
mod text;

use lettre::Address;
use lettre::message::header::{self, Header, HeaderName, HeaderValue, Headers};
use lettre::message::{Mailbox, Mailboxes};
use outboxd_core::{one_line, safe_text};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use self::address::{address, mailboxes};
use self::content::Content;
use self::text::single_line;
use crate::BrokerError;
use crate::message::Outgoing;

/// The most recipients of an email. Every server must accept this many (RFC 5321, 4.5.3.1.8).
const RECIPIENTS_MAX: usize = 100;
/// The longest line of an email (RFC 5322, 2.1.1).
const LINE_BYTES_MAX: usize = 998;
const FIELDS: [&str; 9] =
    ["to", "cc", "bcc", "reply_to", "from_name", "subject", "text", "html", "attachments"];
const ESCAPED_IN_ID: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

pub(crate) struct Mail {
    pub(crate) sender: Address,
    /// The addresses in `to`, `cc` and `bcc`, without duplicates.
    pub(crate) recipients: Vec<Address>,
    pub(crate) message_id: String,
    header_lines: String,
    content: Content,
}

impl Mail {
    pub(crate) fn of(message: &Outgoing) -> Result<Mail, BrokerError> {
        // The sender comes from the plugin's settings or code, so an operator can fix it.
        let sender = address(&message.destination).map_err(|why| {
            BrokerError::Denied(format!("the destination must be the sender's address, but {why}"))
        })?;
        Mail::from_sender(sender, message).map_err(BrokerError::Refused)
    }

    fn from_sender(sender: Address, message: &Outgoing) -> Result<Mail, String> {
        let mut fields = Fields::parse(message.body())?;
        let mut list = |name: &str| {
            mailboxes(fields.take(name)?).map_err(|why| format!("field {name:?}: {why}"))
        };
        let to = list("to")?;
        let cc = list("cc")?;
        let bcc = list("bcc")?;
        let reply_to = list("reply_to")?;
        let recipients = distinct_recipients(to.iter().chain(&cc).chain(&bcc))?;
        let from_name =
            fields.take::<String>("from_name")?.and_then(|name| address::display_name(&name));
        let message_id =
            format!("<{}@{}>", utf8_percent_encode(&message.id, ESCAPED_IN_ID), sender.domain());

        let mut headers = Headers::new();
        headers.set(header::Subject::from(single_line(
            &fields.take::<String>("subject")?.unwrap_or_default(),
        )));
        headers.set(header::MessageId::from(message_id.clone()));
        headers.set(header::Date::now());
        headers.set(header::MIME_VERSION_1_0);
        let mut header_lines = [
            address_header::<header::From>(vec![Mailbox::new(from_name, sender.clone())]),
            address_header::<header::To>(to),
            address_header::<header::Cc>(cc),
            address_header::<header::ReplyTo>(reply_to),
            headers.to_string(),
        ]
        .concat();
        for (name, value) in &message.headers {
            header_lines.push_str(&custom_header(name, value)?);
        }
        if let Some(line) = header_lines.lines().find(|line| line.len() > LINE_BYTES_MAX) {
            return Err(format!(
                "header {:?} has a word that is too long for an email",
                safe_text(line, 40)
            ));
        }

        // An email may consist of its subject alone, if `text` or `html` is given as an empty
        // string. Check that first, because `take` treats an empty string as absent.
        let has_empty_field = ["text", "html"]
            .iter()
            .any(|name| fields.0.get(*name).is_some_and(|value| value == ""));
        let html: Option<String> = fields.take("html")?;
        let mut text: Option<String> = fields.take("text")?;
        if has_empty_field && text.is_none() && html.is_none() {
            text = Some(String::new());
        }
        let content = Content::new(text, html, fields.take("attachments")?)?;
        Ok(Mail { sender, recipients, message_id, header_lines, content })
    }

    /// Returns the whole email. Every line ends with CRLF, and only addresses can contain non-ASCII
    /// characters.
    pub(crate) fn formatted(&self) -> Vec<u8> {
        [self.header_lines.as_bytes(), &self.content.formatted()].concat()
    }

    /// Whether an address requires the SMTPUTF8 extension.
    pub(crate) fn needs_utf8(&self) -> bool {
        !self.header_lines.is_ascii()
            || self.recipients.iter().any(|recipient| !recipient.user().is_ascii())
    }
}

/// The fields of the message's JSON body.
struct Fields(Map<String, Value>);

impl Fields {
    fn parse(body: &[u8]) -> Result<Fields, String> {
        let fields: Map<String, Value> =
            serde_json::from_slice(&crate::surrogates::well_formed(body)).map_err(
                |_| r#"an email must be a JSON object such as {"to": …, "subject": …, "text": …}"#,
            )?;
        match fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
            Some(name) => Err(format!(
                "an email has no field {:?}; use {}",
                safe_text(name, 64),
                FIELDS.join(", ")
            )),
            None => Ok(Fields(fields)),
        }
    }

    /// Removes a field and converts it. `null` counts as absent, and so does the empty string that
    /// Go and Django write instead.
    fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, String> {
        serde_json::from_value(self.0.remove(name).filter(|value| value != "").unwrap_or_default())
            .map_err(|error| format!("field {name:?}: {}", one_line(&error.to_string(), 200)))
    }
}

fn distinct_recipients<'a>(
    mailboxes: impl Iterator<Item = &'a Mailbox>,
) -> Result<Vec<Address>, String> {
    let mut recipients = vec![];
    for mailbox in mailboxes {
        if !recipients.contains(&mailbox.email) {
            recipients.push(mailbox.email.clone());
        }
    }
    match recipients.len() {
        0 => Err(r#"the email has no recipient; set "to""#.into()),
        1..=RECIPIENTS_MAX => Ok(recipients),
        count => Err(format!(
            "the email has {count} recipients; split it into emails with at most {RECIPIENTS_MAX}"
        )),
    }
}

/// Writes one mailbox per line. lettre would put all of them on one, which can exceed the limit.
fn address_header<H: Header + From<Mailboxes>>(mailboxes: Vec<Mailbox>) -> String {
    let start = format!("{}: ", H::name());
    // lettre encodes only whole headers, so format one for each mailbox and cut off its name.
    let encoded = |mailbox: Mailbox| {
        let header = format_header(H::from(Mailboxes::from(mailbox)).display());
        header[start.len()..].trim_end().to_owned()
    };
    let lines: Vec<String> = mailboxes.into_iter().map(encoded).collect();
    if lines.is_empty() { String::new() } else { format!("{start}{}\r\n", lines.join(",\r\n ")) }
}

/// Formats one of the message's own headers. A header that would change the sender, the recipients
/// or the structure gets the prefix `header-`.
fn custom_header(name: &str, value: &str) -> Result<String, String> {
    const RESERVED: [&str; 12] = [
        "from",
        "sender",
        "to",
        "cc",
        "bcc",
        "reply-to",
        "subject",
        "date",
        "message-id",
        "mime-version",
        "return-path",
        "apparently-to",
    ];
    let lower = name.to_ascii_lowercase();
    // The SDKs add these to every broker message, and they mean nothing to a recipient.
    if matches!(lower.as_str(), "traceparent" | "tracestate" | "content-type") {
        return Ok(String::new());
    }
    let is_reserved = RESERVED.contains(&lower.as_str())
        || lower.starts_with("content-")
        || lower.starts_with("resent-");
    let sent_name = if is_reserved { format!("header-{name}") } else { name.to_owned() };
    let is_printable = name.bytes().all(|byte| byte.is_ascii_graphic());
    match HeaderName::new_from_ascii(sent_name) {
        Ok(sent_name) if is_printable => {
            Ok(format_header(HeaderValue::new(sent_name, single_line(value))))
        }
        _ => Err(format!(
            "header name {:?} must have at most 76 ASCII characters, and no space or colon",
            safe_text(name, 100)
        )),
    }
}

fn format_header(header: HeaderValue) -> String {
    let mut headers = Headers::new();
    headers.insert_raw(header);
    headers.to_string()
}
