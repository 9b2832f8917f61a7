//! The text, HTML and attachments of an email, as MIME.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lettre::message::header::{ContentTransferEncoding, ContentType};
use lettre::message::{Body, MaybeString, MultiPart, MultiPartBuilder, SinglePart};
use outboxd_core::safe_text;
use serde::Deserialize;

use super::text::{single_line, with_crlf};

const NAME_BYTES_MAX: usize = 255;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = r#"an object with "filename" and "content""#)]
pub(super) struct Attachment {
    filename: String,
    /// The file's bytes in base64.
    content: String,
    content_type: Option<String>,
    /// Makes it an inline image, which the HTML refers to as `cid:ID`.
    content_id: Option<String>,
}

pub(super) struct Content {
    text: Option<String>,
    html: Option<String>,
    files: Vec<File>,
}

struct File {
    name: String,
    bytes: Vec<u8>,
    content_type: ContentType,
    content_id: Option<String>,
}

enum Part {
    Single(SinglePart),
    Multi(MultiPart),
}

impl Content {
    pub(super) fn new(
        text: Option<String>,
        html: Option<String>,
        files: Option<Vec<Attachment>>,
    ) -> Result<Content, String> {
        let files: Vec<File> =
            files.into_iter().flatten().map(File::new).collect::<Result<_, _>>()?;
        if text.is_none() && html.is_none() && files.is_empty() {
            return Err(r#"the email has no content; set "text" or "html""#.into());
        }
        Ok(Content { text, html, files })
    }

    /// The content headers, an empty line and the body.
    pub(super) fn formatted(&self) -> Vec<u8> {
        let plain = || text_part(ContentType::TEXT_PLAIN, self.text.as_deref().unwrap_or_default());
        let html = self.html.as_deref().map(|html| text_part(ContentType::TEXT_HTML, html));
        let body = match html {
            Some(html) if self.text.is_some() => {
                Part::Multi(MultiPart::alternative().singlepart(plain()).singlepart(html))
            }
            Some(html) => Part::Single(html),
            None => Part::Single(plain()),
        };
        let (inline, attached) = self.files.iter().partition(|file| file.content_id.is_some());
        match body.with_files(MultiPart::related(), inline).with_files(MultiPart::mixed(), attached)
        {
            Part::Single(part) => part.formatted(),
            Part::Multi(part) => part.formatted(),
        }
    }
}

impl Part {
    /// Wraps this part and the files in a multipart of the given kind. Without files, it stays as
    /// it is.
    fn with_files(self, kind: MultiPartBuilder, files: Vec<&File>) -> Part {
        let outer = match self {
            _ if files.is_empty() => return self,
            Part::Single(part) => kind.singlepart(part),
            Part::Multi(part) => kind.multipart(part),
        };
        Part::Multi(files.into_iter().map(File::part).fold(outer, MultiPart::singlepart))
    }
}

impl File {
    fn new(attachment: Attachment) -> Result<File, String> {
        let Attachment { filename, mut content, content_type, content_id } = attachment;
        let [content_type, content_id] =
            [content_type, content_id].map(|text| text.filter(|text| !text.is_empty()));
        let invalid = |rule: &str| format!("attachment {:?}: {rule}", safe_text(&filename, 100));
        let name = single_line(&filename);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(invalid("filename must have 1 to 255 bytes"));
        }
        let is_short = |text: &str| (1..=NAME_BYTES_MAX).contains(&text.len());
        let is_id = |id: &str| {
            is_short(id) && id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte))
        };
        if content_id.as_deref().is_some_and(|id| !is_id(id)) {
            return Err(invalid(
                "content_id must have 1 to 255 ASCII characters, without spaces and angle brackets",
            ));
        }
        let content_type =
            single_line(content_type.as_deref().unwrap_or("application/octet-stream"));
        let content_type =
            ContentType::parse(&content_type).ok().filter(|_| is_short(&content_type));
        let content_type = content_type
            .ok_or_else(|| invalid(r#"content_type must look like "application/pdf""#))?;
        // PostgreSQL and MySQL break base64 into lines.
        content.retain(|char| !char.is_ascii_whitespace());
        let bytes = STANDARD.decode(content).map_err(|_| invalid("content must be base64"))?;
        Ok(File { name, bytes, content_type, content_id })
    }

    fn part(&self) -> SinglePart {
        let attachment = match self.content_id.clone() {
            Some(id) => lettre::message::Attachment::new_inline_with_name(id, self.name.clone()),
            None => lettre::message::Attachment::new(self.name.clone()),
        };
        attachment.body(
            encoded(self.bytes.clone(), ContentTransferEncoding::Base64),
            self.content_type.clone(),
        )
    }
}

fn text_part(content_type: ContentType, text: &str) -> SinglePart {
    SinglePart::builder()
        .header(content_type)
        .body(encoded(with_crlf(text), ContentTransferEncoding::QuotedPrintable))
}

/// Encodes a body. If lettre chose the encoding, it would pass ASCII control characters through.
fn encoded(content: impl Into<MaybeString>, encoding: ContentTransferEncoding) -> Body {
    Body::new_with_encoding(content, encoding)
        .expect("base64 and quoted-printable can encode anything")
}
