//! Sends the HTTP requests of `fetch` and the SDK. Headers are processed here, because doing so in
//! QuickJS would take longer than the host needs for the whole request.
//!
//! Headers are passed to and from JavaScript *packed*: as one string in which a NUL follows each
//! name and each value.

use std::io::Read as _;

use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};
use rquickjs::convert::{Coerced, List};
use rquickjs::{Ctx, FromJs, IntoJs, Object, Result, Value};

use crate::bindings::outboxd::plugin::{context, http};
use crate::bindings::wasi::config::store;
use crate::contract::throw_http_error;
use crate::values::{self, Bytes, Pairs, Text};

/// A response as JavaScript gets it: the status, the packed headers, the body, and the reason if
/// the body can't be read.
type Exchanged = List<(u16, String, Bytes, Option<String>)>;

pub fn define(host: &Object<'_>) -> Result<()> {
    values::define(host, "exchange", exchange)?;
    values::define(host, "startRequest", start)?;
    values::define(host, "waitForRequest", wait)?;
    values::define(host, "abortRequest", http::abort)?;
    values::define(host, "packHeaders", pack_headers)?;
    values::define(host, "unpackHeaders", |packed: Text| Pairs(unpack(&packed.0)))
}

/// Builds a request from JavaScript's arguments, and adds the default headers that the handler
/// hasn't set.
fn request<'js>(
    ctx: &Ctx<'js>,
    method: Text,
    url: Text,
    headers: Value<'js>,
    body: Value<'js>,
) -> Result<http::Request> {
    let mut headers = if headers.is_string() {
        unpack(&Text::from_js(ctx, headers)?.0)
    } else {
        Pairs::from_js(ctx, headers)?.0
    };
    let body = if body.is_string() {
        Text::from_js(ctx, body)?.0.into_bytes()
    } else {
        Bytes::from_js(ctx, body)?.0
    };
    // The relay replaces this placeholder by the request's default key.
    let key = store::get("outboxd:default-key").ok().flatten();
    for (name, default) in [("idempotency-key", key), ("traceparent", context::traceparent())] {
        let is_set = headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name));
        headers.extend(
            default.filter(|value| !is_set && !value.is_empty()).map(|value| (name.into(), value)),
        );
    }
    Ok(http::Request { method: method.0, url: url.0, headers, body, timeout_ms: None })
}

/// Sends one request, and waits for its response.
fn exchange<'js>(
    ctx: Ctx<'js>,
    method: Text,
    url: Text,
    headers: Value<'js>,
    body: Value<'js>,
) -> Result<Exchanged> {
    let request = request(&ctx, method, url, headers, body)?;
    http::send(&request).map(to_exchanged).map_err(|error| throw_http_error(&ctx, error))
}

/// Starts a request, and returns its ID.
fn start<'js>(
    ctx: Ctx<'js>,
    method: Text,
    url: Text,
    headers: Value<'js>,
    body: Value<'js>,
    timeout_ms: Option<f64>,
) -> Result<u32> {
    let request = request(&ctx, method, url, headers, body)?;
    Ok(http::start(&http::Request { timeout_ms: timeout_ms.map(|ms| ms as u64), ..request }))
}

/// Returns the ID of a request that has finished, and its response or the error that `exchange`
/// would throw.
fn wait(ctx: Ctx<'_>, timeout_ms: Option<f64>) -> Result<Option<List<(u32, Value<'_>)>>> {
    let Some((id, sent)) = http::wait(timeout_ms.map(|ms| ms.ceil() as u64)) else {
        return Ok(None);
    };
    let result = match sent {
        Ok(response) => to_exchanged(response).into_js(&ctx)?,
        Err(error) => {
            throw_http_error(&ctx, error);
            ctx.catch()
        }
    };
    Ok(Some(List((id, result))))
}

/// Converts a response, and decompresses its body. It then removes `content-encoding`, or a library
/// would decompress the body again.
fn to_exchanged(http::Response { status, mut headers, mut body }: http::Response) -> Exchanged {
    let header = |wanted: &str| {
        headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.trim())
    };
    let mut problem = header("outboxd-cut").map(|why| match body.len() {
        0 => format!("the response is incomplete, with an empty body: {why}"),
        _ => format!("the response is incomplete: {why}"),
    });
    let encoding = header("content-encoding").filter(|_| problem.is_none() && !body.is_empty());
    match encoding.and_then(|encoding| decompressed(&encoding.to_ascii_lowercase(), &body)) {
        Some(Ok(content)) => {
            body = content;
            headers.retain(|(name, _)| name != "content-encoding" && name != "content-length");
        }
        Some(Err(why)) => problem = Some(format!("the response cannot be decompressed: {why}")),
        None => {}
    }
    List((status, pack(&headers), Bytes(body), problem))
}

/// Returns `None` if the encoding is not a compression, as with the character sets that some
/// servers name there.
fn decompressed(encoding: &str, body: &[u8]) -> Option<std::result::Result<Vec<u8>, String>> {
    let mut content = Vec::new();
    let read = match encoding {
        "gzip" | "x-gzip" => gunzip(body, &mut content),
        // Some servers leave out the zlib header.
        "deflate" if body[0] & 0x0f == 8 => ZlibDecoder::new(body).read_to_end(&mut content),
        "deflate" => DeflateDecoder::new(body).read_to_end(&mut content),
        _ if ["br", "zstd", "gzip", "deflate"].iter().any(|name| encoding.contains(name)) => {
            return Some(Err(format!(
                "its encoding is {encoding:?}, and only gzip and deflate are supported"
            )));
        }
        _ => return None,
    };
    Some(read.map(|_| content).map_err(|error| error.to_string()))
}

/// Decompresses each of the concatenated gzip members. As in Node.js, other bytes after the last
/// one are ignored.
fn gunzip(mut body: &[u8], content: &mut Vec<u8>) -> std::io::Result<usize> {
    loop {
        GzDecoder::new(&mut body).read_to_end(content)?;
        if !body.starts_with(&[0x1f, 0x8b]) {
            return Ok(content.len());
        }
    }
}

/// Validates and packs an object of headers, as a fast path for `fetch`. Returns `None` if a header
/// is invalid, repeated, or neither a string nor a number. `fetch` then falls back to the class
/// `Headers`.
fn pack_headers<'js>(
    ctx: Ctx<'js>,
    object: Object<'js>,
    default_type: Option<Text>,
) -> Result<Option<String>> {
    let mut headers: Vec<(String, String)> = Vec::new();
    for property in object.props::<rquickjs::String, Value>() {
        let (name, value) = property?;
        let Text(mut name) = name.into_value().get()?;
        if !value.is_string() && !value.is_number() {
            return Ok(None);
        }
        let Text(value) =
            Text::from_js(&ctx, value.get::<Coerced<rquickjs::String>>()?.0.into_value())?;
        let value = value.trim_matches(['\t', '\n', '\r', ' ']);
        name.make_ascii_lowercase();
        let is_token =
            |byte: u8| byte.is_ascii_alphanumeric() || b"-_!#$%&'*+.^`|~".contains(&byte);
        let is_valid = !name.is_empty()
            && name.bytes().all(is_token)
            && !value.bytes().any(|byte| matches!(byte, 0 | b'\r' | b'\n'));
        if !is_valid || headers.iter().any(|(known, _)| *known == name) {
            return Ok(None);
        }
        // A library may ask for an encoding that the engine lacks.
        if name != "accept-encoding" {
            headers.push((name, value.into()));
        }
    }
    if !headers.iter().any(|(name, _)| name == "content-type") {
        headers.extend(default_type.map(|Text(value)| ("content-type".into(), value)));
    }
    Ok(Some(pack(&headers)))
}

fn pack(headers: &[(String, String)]) -> String {
    let mut packed = String::with_capacity(
        headers.iter().map(|(name, value)| name.len() + value.len() + 2).sum(),
    );
    for (name, value) in headers {
        packed.extend([name, "\0", value, "\0"]);
    }
    packed
}

fn unpack(packed: &str) -> Vec<(String, String)> {
    let mut parts = packed.split('\0');
    std::iter::from_fn(|| Some((parts.next()?.into(), parts.next()?.into()))).collect()
}
