//! Checks that a file is a component for a supported version of the plugin interface. If it is
//! something else, the error says what it is.

use outboxd_files::COMPONENT_BYTES_MAX;
use wasmparser::BinaryReader;
use wasmtime::Engine;
use wasmtime::component::Component;

/// The WIT package. Its interface names end with a version.
const PACKAGE: &str = "outboxd:plugin/";
const HANDLER: &str = "outboxd:plugin/handler@";
/// The interface version that this host implements, as shown in errors.
const INTERFACE_VERSION: &str = "1.3";
const INTERFACE_MAJOR: &str = "1";

/// The two kinds of WebAssembly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Component,
    /// A core module, as produced by compilers that target WASI 0.1.
    Core,
}

/// Detects the kind of WebAssembly. The error says what the bytes look like instead.
pub fn kind(bytes: &[u8]) -> Result<Kind, String> {
    if bytes.is_empty() {
        return Err("the file is empty".into());
    }
    if bytes.len() as u64 > COMPONENT_BYTES_MAX {
        return Err(format!("the file has {} bytes; a component has at most 64 MiB", bytes.len()));
    }
    if Engine::detect_precompiled(bytes).is_some() {
        return Err("this is a precompiled native artefact, which outboxd never loads from here; use the .wasm it was made from".into());
    }
    // The header is `\0asm` and a version of four bytes, which differs between the two kinds.
    match bytes.get(..8) {
        Some(b"\0asm\x0d\0\x01\0") => check_not_truncated(bytes).map(|()| Kind::Component),
        Some(b"\0asm\x01\0\0\0") => Ok(Kind::Core),
        Some([0, b'a', b's', b'm', ..]) => {
            Err("this is WebAssembly of an unknown version; rebuild it with current tools".into())
        }
        _ if is_text(bytes) => Err("this is text, not a component; compile it first".into()),
        _ => Err("this is not a WebAssembly file".into()),
    }
}

/// Detects a truncated component by walking its length-prefixed sections.
fn check_not_truncated(bytes: &[u8]) -> Result<(), String> {
    let truncated = |_| {
        format!(
            "it is truncated: it ends at byte {}, in the middle of a section; copy it again",
            bytes.len()
        )
    };
    // After the header of 8 bytes, each section has an ID, a length and that many bytes.
    let mut sections = BinaryReader::new(&bytes[8..], 8);
    while !sections.eof() {
        sections.read_u8().map_err(truncated)?;
        let length = sections.read_var_u32().map_err(truncated)?;
        sections.read_bytes(length as usize).map_err(truncated)?;
    }
    Ok(())
}

/// Checks that the bytes are a component; the error says what they are.
pub fn check_kind(bytes: &[u8]) -> Result<(), String> {
    match kind(bytes)? {
        Kind::Component => Ok(()),
        Kind::Core => {
            Err("this is a core WebAssembly module, not a component; convert it with `outboxd plugin build`, \
            or build it for wasm32-wasip2"
                .into())
        }
    }
}

fn is_text(bytes: &[u8]) -> bool {
    let start = &bytes[..bytes.len().min(512)];
    start.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
}

/// Checks that the component targets a supported interface version. The error names the version
/// that it targets.
pub fn check_world(component: &Component) -> Result<(), String> {
    let ty = component.component_type();
    let engine = component.engine();
    let exports: Vec<String> = ty.exports(engine).map(|(name, _)| name.to_string()).collect();
    let versions: Vec<&str> =
        exports.iter().filter_map(|name| name.strip_prefix(HANDLER)).collect();
    let is_supported = |version: &str| major(version) == INTERFACE_MAJOR;
    match versions.as_slice() {
        [] if exports.is_empty() => {
            return Err(format!(
                "it exports nothing; a plugin exports outboxd:plugin/handler@{INTERFACE_VERSION}.0"
            ));
        }
        [] => {
            return Err(format!(
                "it exports {}, but no outboxd:plugin/handler; was it built for the world `plugin` of outboxd's wit/v1?",
                exports.join(", ")
            ));
        }
        [version] if is_supported(version) => {}
        [version] => {
            return Err(format!(
                "it was built for outboxd:plugin {version}; this relay supports {INTERFACE_VERSION}"
            ));
        }
        several => {
            return Err(format!(
                "it exports outboxd:plugin/handler in several versions ({}); keep one",
                several.join(", ")
            ));
        }
    }
    for (name, _) in ty.imports(engine) {
        if let Some(versioned_interface) = name.strip_prefix(PACKAGE)
            && let Some((_, version)) = versioned_interface.split_once('@')
            && !is_supported(version)
        {
            return Err(format!(
                "it imports {name}, of outboxd:plugin {version}; this relay supports {INTERFACE_VERSION}"
            ));
        }
    }
    Ok(())
}

/// Returns the largest initial size of any of the component's memories. Bytes.
pub fn memory_at_start(component: &Component) -> u64 {
    const PAGE: u64 = 64 << 10;
    let pages = component.resources_required().and_then(|needs| needs.max_initial_memory_size);
    pages.unwrap_or(0).saturating_mul(PAGE)
}

/// Returns the names of a component's exports and imports.
pub fn exports_and_imports(component: &Component) -> (Vec<String>, Vec<String>) {
    let ty = component.component_type();
    let engine = component.engine();
    let exports = ty.exports(engine).map(|(name, _)| name.to_string()).collect();
    (exports, ty.imports(engine).map(|(name, _)| name.to_string()).collect())
}

fn major(version: &str) -> &str {
    version.split('.').next().unwrap_or_default()
}

/// Formats an error and its causes on one line.
pub fn error_chain(error: &impl std::fmt::Display) -> String {
    let text = format!("{error:#}");
    outboxd_core::safe_text(&text.split_whitespace().collect::<Vec<_>>().join(" "), 1 << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_current_interface_version() {
        let package = format!("package outboxd:plugin@{INTERFACE_VERSION}.");

        assert!(include_str!("../../../../wit/v1/plugin.wit").contains(&package));
    }

    #[test]
    fn the_error_says_what_a_file_is_if_it_is_not_a_component() {
        for (bytes, words) in [
            (&b""[..], "empty"),
            (b"\0asm\x01\0\0\0", "core WebAssembly module"),
            (b"\0asm\x0a\0\x01\0", "unknown version"),
            (b"(component)", "text"),
            (b"\x7fELF\x02\x01\x01\0", "not a WebAssembly file"),
            (b"\0as", "not a WebAssembly file"),
            (b"\0asm\x0d\0\x01\0\x01", "it is truncated: it ends at byte 9"),
            (b"\0asm\x0d\0\x01\0\x01\x02\0", "truncated"),
            (b"\0asm\x0d\0\x01\0\x01\x80", "truncated"),
            (b"\0asm\x0d\0\x01\0\x01\xff\xff\xff\xff\xff", "truncated"),
        ] {
            let error = check_kind(bytes).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
