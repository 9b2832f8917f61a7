//! Builds a component from a guest in the WebAssembly text format, without any toolchain.
//!
//! A source that starts with `(component` or `(module` is complete. Any other source is put into a
//! module that already has a memory, an allocator and the handler's export. Such a source defines
//! `(func $main (result i32) …)`, which returns the address of the handler's result. `$ok`,
//! `$retry` and `$cancel` write such a result, and the globals `$payload`, `$payload_len` and
//! `$attempt` describe the message.
//!
//! A guest uses version 1.0.0 of the plugin interface, as released components do, unless its source
//! names a later one.

use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

/// The WIT world of these guests: the plugin interface, and the parts of WASI that they use.
const WORLD: &str = r#"
package test:guests;
world guest {
    include outboxd:plugin/plugin-wasi-http@1.3.0;
    import outboxd:script/code@1.0.0;
    import wasi:cli/environment@0.2.12;
    import wasi:cli/exit@0.2.12;
    import wasi:cli/stdin@0.2.12;
    import wasi:cli/stdout@0.2.12;
    import wasi:cli/stderr@0.2.12;
    import wasi:clocks/monotonic-clock@0.2.12;
    import wasi:clocks/wall-clock@0.2.12;
    import wasi:filesystem/preopens@0.2.12;
    import wasi:filesystem/types@0.2.12;
    import wasi:io/poll@0.2.12;
    import wasi:io/streams@0.2.12;
    import wasi:random/random@0.2.12;
    import wasi:sockets/instance-network@0.2.12;
    import wasi:sockets/ip-name-lookup@0.2.12;
    import wasi:sockets/tcp-create-socket@0.2.12;
    import wasi:sockets/tcp@0.2.12;
    import wasi:sockets/udp-create-socket@0.2.12;
}
"#;

/// The code that surrounds a guest's source. The guest may use the memory below 4096, and the
/// handler's result is written at 64.
const PRELUDE: &str = r#"
  (memory (export "memory") 2)
  (global $heap (mut i32) (i32.const 65536))
  (global $payload (mut i32) (i32.const 0))
  (global $payload_len (mut i32) (i32.const 0))
  (global $attempt (mut i32) (i32.const 0))
  (func $realloc (export "cabi_realloc") (param $old i32) (param $old_len i32) (param $align i32) (param $len i32) (result i32)
    (local $at i32)
    (local.set $at (i32.and (i32.add (global.get $heap) (i32.const 15)) (i32.const -16)))
    (global.set $heap (i32.add (local.get $at) (local.get $len)))
    (block $enough (loop $grow
      (br_if $enough (i32.ge_u (i32.mul (memory.size) (i32.const 65536)) (global.get $heap)))
      (br_if $grow (i32.ge_s (memory.grow (i32.const 16)) (i32.const 0)))
      unreachable))
    (memory.copy (local.get $at) (local.get $old) (local.get $old_len))
    (local.get $at))
  (func $ok (result i32) (i64.store (i32.const 64) (i64.const 0)) (i32.const 64))
  (func $failure (param $kind i32) (param $at i32) (param $len i32) (result i32)
    (i32.store8 (i32.const 64) (i32.const 1))
    (i32.store8 (i32.const 72) (local.get $kind))
    (i32.store (i32.const 80) (local.get $at))
    (i32.store (i32.const 84) (local.get $len))
    (i32.store8 (i32.const 88) (i32.const 0))
    (i32.const 64))
  (func $retry (param $at i32) (param $len i32) (result i32) (call $failure (i32.const 0) (local.get $at) (local.get $len)))
  (func $cancel (param $at i32) (param $len i32) (result i32) (call $failure (i32.const 1) (local.get $at) (local.get $len)))
  (func (export "outboxd:plugin/handler@1.0.0#handle")
    (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i64) (result i32)
    (global.set $payload (local.get 7))
    (global.set $payload_len (local.get 8))
    (global.set $attempt (local.get 11))
    (call $main))
"#;

/// Builds the component of a guest's source.
pub(crate) fn build(text: &str) -> Vec<u8> {
    let code = text
        .lines()
        .find(|line| !line.trim().is_empty() && !line.trim_start().starts_with(";;"))
        .unwrap_or_default();
    if code.starts_with("(component") {
        return wat::parse_str(text).expect("the text of a component");
    }
    if code.starts_with("(module") {
        return encode(text);
    }
    // Imports must come before everything else.
    let (imports, rest): (Vec<&str>, Vec<&str>) =
        text.lines().partition(|line| line.trim_start().starts_with("(import"));
    let module = format!("(module\n{}\n{PRELUDE}\n{})", imports.join("\n"), rest.join("\n"));
    encode(&module)
}

fn encode(text: &str) -> Vec<u8> {
    let version = ["1.3.0", "1.2.0", "1.1.0"]
        .into_iter()
        .find(|later| text.contains(&format!("@{later}")))
        .unwrap_or("1.0.0");
    let text = text.replace("@1.0.0", &format!("@{version}"));
    let text = text.replace(&format!("script/code@{version}"), "script/code@1.0.0");
    let mut module = wat::parse_str(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let mut resolve = Resolve::default();
    let (contract, _) =
        resolve.push_dir(outboxd_test_support::repository().join("wit/v1")).expect("the contract");
    resolve
        .push_dir(outboxd_test_support::repository().join("wit/script"))
        .expect("the package for interpreters");
    let package = resolve.push_str("guests.wit", WORLD).expect("the world of guests");
    let world = resolve.select_world(&[package], Some("guest")).expect("its only world");
    resolve.packages[contract].name.version = version.parse().ok();
    let canonical_names = false;
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, canonical_names)
        .expect("room for metadata");
    ComponentEncoder::default()
        .module(&module)
        .expect("a module of the world")
        .validate(true)
        .encode()
        .unwrap_or_else(|error| panic!("the guest is no component: {error:#}"))
}

/// Returns a guest that sends one request with `http.send`, and then runs the code `after`. The
/// result is at address 128: 0 for a response, or 1 for an error. The status or the kind of error
/// is at 132.
pub(crate) fn sends(method: &str, url: &str, after: &str) -> String {
    sends_with(method, url, &[], "", after)
}

/// Like [`sends`], with headers and a body.
pub(crate) fn sends_with(
    method: &str,
    url: &str,
    headers: &[(&str, &str)],
    body: &str,
    after: &str,
) -> String {
    let mut data = Vec::new();
    let mut at = 8192;
    let mut placed: std::collections::HashMap<Vec<u8>, usize> = std::collections::HashMap::new();
    // Equal strings are stored once, because the memory beyond 64 KiB belongs to the allocator.
    let mut place = |bytes: &[u8]| {
        if let Some(here) = placed.get(bytes) {
            return (*here, bytes.len());
        }
        let here = at;
        placed.insert(bytes.to_vec(), here);
        data.push(format!("(data (i32.const {here}) \"{}\")", escape(bytes)));
        at += bytes.len().next_multiple_of(8);
        (here, bytes.len())
    };
    let (method_at, method_len) = place(method.as_bytes());
    let (url_at, url_len) = place(url.as_bytes());
    let (body_at, body_len) = place(body.as_bytes());
    let mut table = Vec::new();
    for (name, value) in headers {
        for (here, len) in [place(name.as_bytes()), place(value.as_bytes())] {
            table.extend(u32::try_from(here).unwrap().to_le_bytes());
            table.extend(u32::try_from(len).unwrap().to_le_bytes());
        }
    }
    let (headers_at, _) = place(&table);
    format!(
        r#"
(import "outboxd:plugin/http@1.0.0" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i64 i32)))
{}
(func $main (result i32)
  (call $send (i32.const {method_at}) (i32.const {method_len}) (i32.const {url_at}) (i32.const {url_len})
    (i32.const {headers_at}) (i32.const {}) (i32.const {body_at}) (i32.const {body_len})
    (i32.const 0) (i64.const 0) (i32.const 128))
  {after})
"#,
        data.join("\n"),
        headers.len(),
    )
}

/// Guest code that reports the result of `http.send`, which is at address 128. After a response, it
/// cancels with the body as the error. After an error, it retries with a digit as the error: 0
/// denied, 1 DNS, 2 connect, 3 TLS, 4 timeout, 5 too large, 6 protocol.
pub(crate) const REPORT_RESPONSE: &str = r#"
  (if (i32.eqz (i32.load8_u (i32.const 128))) (then (return (call $cancel (i32.load (i32.const 144)) (i32.load (i32.const 148))))))
  (i32.store8 (i32.const 4000) (i32.add (i32.const 48) (i32.load8_u (i32.const 132))))
  (call $retry (i32.const 4000) (i32.const 1))"#;

/// Returns a guest that GETs the URL in its message's payload, and reports the result.
pub(crate) fn gets_its_payload() -> String {
    format!(
        r#"
(import "outboxd:plugin/http@1.0.0" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i64 i32)))
(data (i32.const 1024) "GET")
(func $main (result i32)
  (call $send (i32.const 1024) (i32.const 3) (global.get $payload) (global.get $payload_len)
    (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i64.const 0) (i32.const 128))
  {REPORT_RESPONSE})
"#
    )
}

fn escape(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("\\{byte:02x}")).collect()
}
