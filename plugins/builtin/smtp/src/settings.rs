//! Reads the manifest's `[settings]`.

use outboxd_payload_template::Template;

const KNOWN: &str = "broker, from, to, cc, bcc, reply_to, subject, text, html, attachments, header.NAME, allow_unknown_fields";

#[derive(Debug)]
pub struct Settings {
    /// A name from `[brokers]`.
    pub broker: String,
    pub from: Mailbox,
    /// Those of `to`, `cc`, `bcc` and `reply_to` that are set.
    pub addresses: Vec<(String, Vec<Mailbox>)>,
    /// Those of `subject`, `text` and `html` that are set.
    pub texts: Vec<(String, Template)>,
    /// The path of the attachments in the payload.
    pub attachments: Option<String>,
    pub headers: Vec<(String, Template)>,
    pub allows_unknown_fields: bool,
}

/// `Name <address>`. It is split before values are filled in, so that a name cannot change the
/// address.
#[derive(Debug)]
pub struct Mailbox {
    pub name: Template,
    pub address: Template,
}

impl Settings {
    /// An unknown key is an error, because a misspelled `to` would let the payload choose the
    /// recipients.
    pub fn parse(entries: impl IntoIterator<Item = (String, String)>) -> Result<Settings, String> {
        let mut broker = None;
        let mut from = None;
        let mut attachments = None;
        let mut addresses = vec![];
        let mut texts = vec![];
        let mut headers = vec![];
        let mut allows_unknown_fields = false;
        for (name, value) in entries {
            match name.as_str() {
                "broker" => broker = Some(value),
                "allow_unknown_fields" => {
                    allows_unknown_fields = value
                        .parse()
                        .map_err(|_| "setting `allow_unknown_fields` must be true or false")?;
                }
                "from" => from = Some(mailbox(&name, &value)?),
                "to" | "cc" | "bcc" | "reply_to" => {
                    addresses.push((name.clone(), mailboxes(&name, &value)?))
                }
                "subject" | "text" | "html" => {
                    texts.push((name.clone(), Template::parse(&name, &value)?))
                }
                "attachments" => {
                    let path =
                        value.strip_prefix("{payload.").and_then(|rest| rest.strip_suffix('}'));
                    attachments = Some(
                        path.ok_or(r#"setting `attachments` must look like "{payload.files}""#)?
                            .into(),
                    );
                }
                _ => match name.strip_prefix("header.").filter(|header| !header.is_empty()) {
                    Some(header) => headers.push((header.into(), Template::parse(&name, &value)?)),
                    None => return Err(format!("unknown setting {name:?}; known: {KNOWN}")),
                },
            }
        }
        Ok(Settings {
            broker: broker.ok_or(
                "setting `broker` is missing: name an SMTP server in [brokers] of outboxd.toml",
            )?,
            from: from.ok_or(
                r#"setting `from` is missing: write one such as "Shop <orders@example.com>""#,
            )?,
            addresses,
            texts,
            attachments,
            headers,
            allows_unknown_fields,
        })
    }
}

/// Splits a list at the commas outside quotes.
fn mailboxes(setting: &str, list: &str) -> Result<Vec<Mailbox>, String> {
    let mut is_quoted = false;
    let entries = list.split(move |char| {
        is_quoted ^= char == '"';
        char == ',' && !is_quoted
    });
    entries.filter(|entry| !entry.trim().is_empty()).map(|entry| mailbox(setting, entry)).collect()
}

fn mailbox(setting: &str, text: &str) -> Result<Mailbox, String> {
    let text = text.trim();
    let (name, address) =
        text.strip_suffix('>').and_then(|text| text.rsplit_once('<')).unwrap_or(("", text));
    if !address.contains(['@', '{']) || address.contains([' ', '<', '>', ';', ',', '"']) {
        return Err(format!(
            r#"setting `{setting}`: {text:?} must look like "a@example.com" or "Name <a@example.com>""#
        ));
    }
    Ok(Mailbox {
        name: Template::parse(setting, name.trim().trim_matches('"'))?,
        address: Template::parse(setting, address)?,
    })
}
