//! The components that are embedded in the binary. A manifest with `component = "builtin:print"`
//! needs no `.wasm` file.

use bytes::Bytes;
use outboxd_base::toml_reader::plain_table;

/// The built-in components by name. `plugins/build` builds these files.
static COMPONENTS: [(&str, &[u8]); 8] = [
    ("builtin:aws", include_bytes!("../../../../plugins/builtin/aws.wasm")),
    ("builtin:broker", include_bytes!("../../../../plugins/builtin/broker.wasm")),
    ("builtin:cache", include_bytes!("../../../../plugins/builtin/cache.wasm")),
    ("builtin:jobs", include_bytes!("../../../../plugins/builtin/jobs.wasm")),
    ("builtin:print", include_bytes!("../../../../plugins/builtin/print.wasm")),
    ("builtin:redis", include_bytes!("../../../../plugins/builtin/redis.wasm")),
    ("builtin:smtp", include_bytes!("../../../../plugins/builtin/smtp.wasm")),
    ("builtin:webhook", include_bytes!("../../../../plugins/builtin/webhook.wasm")),
];

/// Returns the built-in component that the manifest names, or `None` if the manifest has no
/// `component` key. If the manifest is invalid, the component is empty, and [`check`] or the
/// manifest parser reports the error.
pub fn component_of(manifest: &str) -> Option<Bytes> {
    let Some(table) = plain_table(manifest) else {
        // The manifest is not valid TOML, so look for the key as text. Otherwise, a syntax error
        // would make a running plugin's manifest look like an unrelated file.
        let mut top_level_lines = manifest.lines().take_while(|line| !line.starts_with('['));
        return top_level_lines.any(is_component_line).then(Bytes::new);
    };
    let name = table.get("component")?.as_str().unwrap_or_default();
    let known = COMPONENTS.iter().find(|(known, _)| *known == name);
    Some(known.map_or(Bytes::new(), |(_, component)| Bytes::from_static(component)))
}

/// Returns whether the manifest names a built-in plugin and doesn't set `instances.reuse`. No
/// built-in plugin keeps state between calls.
pub fn reuses_instances_by_default(manifest: &str) -> bool {
    plain_table(manifest).is_some_and(|table| {
        table.contains_key("component")
            && table.get("instances").and_then(|instances| instances.get("reuse")).is_none()
    })
}

fn is_component_line(line: &str) -> bool {
    line.trim_start()
        .strip_prefix("component")
        .is_some_and(|rest| rest.trim_start().starts_with('='))
}

/// Checks the value of `component` in a manifest.
pub fn check(name: &str) -> Result<(), String> {
    let known = COMPONENTS.map(|(known, _)| known);
    if known.contains(&name) {
        return Ok(());
    }
    let known = known.join(", ");
    Err(format!(
        "{name:?} is not a built-in plugin; use one of {known}, or remove the key to load NAME.wasm from this folder"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Content;

    #[test]
    fn only_a_built_in_plugin_reuses_instances_unless_its_manifest_decides() {
        assert!(reuses_instances_by_default("component = 'builtin:webhook'"));
        for manifest in ["", "component = 'builtin:webhook'\ninstances.reuse = 1"] {
            assert!(!reuses_instances_by_default(manifest), "{manifest}");
        }
    }

    const PRINT: &str = "component = \"builtin:print\"\ntopics = [\"hello\"]\n";

    #[test]
    fn a_built_in_component_takes_precedence_over_a_wasm_file() {
        let content = Content::new("another component".into(), Some(PRINT.into()));

        assert!(content.component.starts_with(b"\0asm"));
        assert_eq!(content.digest, Content::new("".into(), Some(PRINT.into())).digest);
        assert_ne!(
            content.digest,
            Content::new("".into(), Some(PRINT.replace("hello", "orders"))).digest
        );
        assert_eq!(component_of("topics = [\"hello\"]"), None);
        assert_eq!(component_of("[settings]\ncomponent = \"builtin:print\""), None);
    }

    /// Another version of Rust could bypass the replacements in
    /// `plugins/libraries/lean/src/libc.rs`. The extra imports would slow down every call.
    #[test]
    fn the_lean_plugins_import_no_streams() {
        for name in ["aws", "broker", "webhook"] {
            let component = component_of(&format!("component = \"builtin:{name}\"")).unwrap();
            let names = String::from_utf8_lossy(&component);

            assert!(
                names.contains("wasi:config/store") && !names.contains("wasi:io/streams"),
                "{name}"
            );
        }
    }

    #[test]
    fn a_wrong_name_or_a_syntax_error_gives_an_empty_component() {
        assert_eq!(component_of("component = \"builtin:pirnt\""), Some(Bytes::new()));
        assert_eq!(component_of("component = \"builtin:print\ntopics = []"), Some(Bytes::new()));
        assert_eq!(component_of("topics = [\n[settings]\ncomponent = 1"), None);

        let error = check("builtin:pirnt").unwrap_err();

        assert!(error.contains("builtin:print") && error.contains("remove the key"), "{error}");
    }
}
