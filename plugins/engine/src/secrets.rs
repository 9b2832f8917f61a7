//! Placeholders for secrets, and reading and signing with secrets. `runtime/host.ts` has the
//! functions' types.
//!
//! A handler might copy `{{secret:NAME}}` from a message into a request, where the host would fill
//! it in. To prevent that, the engine chooses a random *marker*, which no message can guess, and a
//! placeholder is the marker, the name and the marker again. Code that writes `{{secret:NAME}}`
//! itself keeps using that form.

use std::cell::RefCell;

use rquickjs::{Ctx, Exception, Object, Result};

use crate::bindings::outboxd::plugin::secrets;
use crate::bindings::wasi::random::random;
use crate::values::{self, Bytes, Text};

const OPEN: &str = "{{secret:";
const CLOSE: &str = "}}";

thread_local! {
    /// The marker. It is `None` if the plugin's code writes `{{secret:NAME}}` itself, and empty
    /// until the first placeholder is needed.
    static MARKER: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub fn define(host: &Object<'_>) -> Result<()> {
    values::define(host, "placeholder", |name: Text| placeholder(&name.0))?;
    values::define(host, "findPlaceholder", |text: Text| {
        MARKER.with_borrow(|marker| find(marker.as_deref(), &text.0))
    })?;
    values::define(host, "hasMarker", |bytes: Bytes| {
        let contains =
            |marker: &str| !marker.is_empty() && String::from_utf8_lossy(&bytes.0).contains(marker);
        MARKER.with_borrow(|marker| marker.as_deref().is_some_and(contains))
    })?;
    values::define(host, "readSecret", |ctx: Ctx<'_>, name: Text| {
        secrets::read(&name.0).map_err(|why| Exception::throw_message(&ctx, &why))
    })?;
    values::define(host, "sign", |ctx: Ctx<'_>, name: Text, algorithm: Text, data: Bytes| {
        secrets::sign(&name.0, &algorithm.0, &data.0)
            .map(Bytes)
            .map_err(|why| Exception::throw_message(&ctx, &why))
    })
}

/// Decides whether to use a marker, by searching the modules' bytecode for a literal `{{secret:`.
pub fn choose_form<'a>(mut modules: impl Iterator<Item = &'a [u8]>) {
    // Bytecode stores a string in Latin-1 or in UTF-16.
    let wide: Vec<u8> = OPEN.bytes().flat_map(|byte| [byte, 0]).collect();
    let has_literal = |code: &[u8]| {
        let mut braces = code.iter().enumerate().filter(|(_, byte)| **byte == b'{');
        braces
            .any(|(at, _)| code[at..].starts_with(OPEN.as_bytes()) || code[at..].starts_with(&wide))
    };
    MARKER.set((!modules.any(has_literal)).then(String::new));
}

/// Tells the host the marker, which applies for one call only.
pub fn begin_call() {
    MARKER.with_borrow(|marker| marker.as_deref().map(secrets::set_marker));
}

/// Rewrites each `{{secret:NAME}}` in a setting to the form of placeholder that is in use.
pub fn with_marker(setting: String) -> String {
    let Some((before, rest)) = setting.split_once(OPEN) else { return setting };
    let Some((name, after)) = rest.split_once(CLOSE) else { return setting };
    [before, &placeholder(name), &with_marker(after.into())].concat()
}

fn placeholder(name: &str) -> String {
    MARKER.with_borrow_mut(|marker| {
        let Some(marker) = marker else { return [OPEN, name, CLOSE].concat() };
        if marker.is_empty() {
            *marker = format!(
                "secret{:016x}{:08x}",
                random::get_random_u64(),
                random::get_random_u64() as u32
            );
            secrets::set_marker(marker);
        }
        [marker, name, marker].concat()
    })
}

/// Returns the offset of the first placeholder.
fn find(marker: Option<&str>, text: &str) -> Option<usize> {
    Some(marker.unwrap_or(OPEN)).filter(|open| !open.is_empty()).and_then(|open| text.find(open))
}
