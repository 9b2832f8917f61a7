//! Functions that JavaScript cannot express, or runs too slowly. `runtime/host.ts` has their types.

use rquickjs::{Ctx, Exception, Module, Object, Result, Value};
use sha2::Digest;
use url::{Url, form_urlencoded, quirks};

use crate::values::{self, Bytes, Pairs, Text};
use crate::{code, source_map};

/// `runtime/typescript.ts`, bundled by `build`. It is parsed only in an instance that compiles
/// TypeScript.
const TYPESCRIPT: &str = include_str!(env!("OUTBOXD_TYPESCRIPT_JS"));

pub fn define(host: &Object<'_>) -> Result<()> {
    values::define(host, "runJobs", run_jobs)?;
    values::define(host, "declareModule", declare_module)?;
    values::define(host, "loadTypeScript", load_typescript)?;
    values::define(host, "bytecode", |ctx: Ctx<'_>, name: Text, source: Text| {
        code::bytecode(&ctx, &name.0, &source.0).map(Bytes)
    })?;
    values::define(host, "decodeMappings", |mappings: Text, libraries: Bytes| {
        source_map::table(&mappings.0, &libraries.0).map(Bytes)
    })?;
    values::define(host, "encodeUtf8", |text: Text| Bytes(text.0.into_bytes()))?;
    values::define(host, "decodeUtf8", decode_utf8)?;
    values::define(host, "digest", digest)?;
    values::define(host, "normalizeUrl", |url: Text| Url::parse(&url.0).ok().map(String::from))?;
    values::define(host, "parseUrl", parse_url)?;
    values::define(host, "changeUrl", change_url)?;
    values::define(host, "parseQuery", |query: Text| {
        Pairs(form_urlencoded::parse(query.0.as_bytes()).into_owned().collect())
    })?;
    values::define(host, "serializeQuery", |pairs: Pairs| {
        form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs.0).finish()
    })
}

fn run_jobs(ctx: Ctx<'_>) -> Result<()> {
    ctx.drain_jobs().map_err(|_| Exception::throw_message(&ctx, "a microtask failed"))
}

/// Makes a module importable. Its source finds `exports` in `import.meta`.
fn declare_module<'js>(
    ctx: Ctx<'js>,
    name: Text,
    source: Text,
    exports: Object<'js>,
) -> Result<()> {
    let module = Module::declare(ctx, name.0, source.0)?;
    module.meta()?.set("exports", exports)?;
    module.eval()?.1.finish()
}

fn load_typescript(ctx: Ctx<'_>) -> Result<Object<'_>> {
    let (module, evaluated) = Module::declare(ctx, "outboxd:typescript", TYPESCRIPT)?.eval()?;
    evaluated.finish::<()>()?;
    module.namespace()
}

fn decode_utf8(ctx: Ctx<'_>, bytes: Bytes, is_fatal: bool) -> Result<Value<'_>> {
    let text = match String::from_utf8(bytes.0) {
        Ok(text) => text,
        Err(_) if is_fatal => {
            return Err(Exception::throw_type(&ctx, "the bytes are not valid UTF-8"));
        }
        Err(error) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
    };
    rquickjs::String::from_str(ctx, &text).map(rquickjs::String::into_value)
}

fn digest(algorithm: Text, data: Bytes) -> Option<Bytes> {
    Some(Bytes(match algorithm.0.as_str() {
        "SHA-1" => sha1::Sha1::digest(data.0).to_vec(),
        "SHA-256" => sha2::Sha256::digest(data.0).to_vec(),
        "SHA-384" => sha2::Sha384::digest(data.0).to_vec(),
        "SHA-512" => sha2::Sha512::digest(data.0).to_vec(),
        _ => return None,
    }))
}

fn parse_url(ctx: Ctx<'_>, url: Text, base: Option<Text>) -> Result<Option<Object<'_>>> {
    let url = match base {
        Some(base) => Url::parse(&base.0).and_then(|base| base.join(&url.0)),
        None => Url::parse(&url.0),
    };
    url.ok().map(|url| url_parts(ctx, &url)).transpose()
}

/// Sets one part of a URL. As the standard requires, a value that is invalid for the part changes
/// nothing.
fn change_url(ctx: Ctx<'_>, href: Text, part: Text, value: Text) -> Result<Option<Object<'_>>> {
    let Ok(mut url) = Url::parse(&href.0) else { return Ok(None) };
    let value = &value.0;
    match part.0.as_str() {
        "protocol" => quirks::set_protocol(&mut url, value).unwrap_or(()),
        "username" => quirks::set_username(&mut url, value).unwrap_or(()),
        "password" => quirks::set_password(&mut url, value).unwrap_or(()),
        "host" => quirks::set_host(&mut url, value).unwrap_or(()),
        "hostname" => quirks::set_hostname(&mut url, value).unwrap_or(()),
        "port" => quirks::set_port(&mut url, value).unwrap_or(()),
        "pathname" => quirks::set_pathname(&mut url, value),
        "search" => quirks::set_search(&mut url, value),
        "hash" => quirks::set_hash(&mut url, value),
        _ => return Ok(None),
    }
    url_parts(ctx, &url).map(Some)
}

fn url_parts<'js>(ctx: Ctx<'js>, url: &Url) -> Result<Object<'js>> {
    let parts = Object::new(ctx)?;
    parts.set("href", quirks::href(url))?;
    parts.set("origin", quirks::origin(url))?;
    parts.set("protocol", quirks::protocol(url))?;
    parts.set("username", quirks::username(url))?;
    parts.set("password", quirks::password(url))?;
    parts.set("host", quirks::host(url))?;
    parts.set("hostname", quirks::hostname(url))?;
    parts.set("port", quirks::port(url))?;
    parts.set("pathname", quirks::pathname(url))?;
    parts.set("search", quirks::search(url))?;
    parts.set("hash", quirks::hash(url))?;
    Ok(parts)
}
