//! Parses `[settings]`, and finds the entries that won't do what their author expects.

use std::collections::BTreeMap;

use outboxd_base::toml_reader::Reader;

/// Manifest keys that are probably misplaced if they appear in `[settings]`. That happens easily:
/// TOML puts a key at the end of the file into the last table, which is usually `[settings]`.
const MISPLACED: [&str; 13] = [
    "ordered",
    "order_per_topic",
    "renamed_from",
    "on_dead",
    "topics",
    "subscribe",
    "concurrency",
    "per_key",
    "per_key_rate",
    "max_attempts",
    "dead_letter_topic",
    "at_most_once",
    "subscribe_types",
];

pub(super) fn read(reader: &Reader) -> BTreeMap<String, String> {
    if let Some((name, source)) = reader.reference_in("settings") {
        reader.skip("settings");
        reader.error(
            "settings",
            format!("a manifest cannot read variables or files; {}", advice(&name, source, "…")),
        );
        return BTreeMap::new();
    }
    reader.map("settings").unwrap_or_default()
}

pub(super) fn mistakes(settings: &BTreeMap<String, String>) -> Vec<String> {
    let misplaced = MISPLACED
        .into_iter()
        .filter(|key| settings.contains_key(*key))
        .map(|key| format!("{key:?} is under [settings], where the relay ignores it; move it"));
    let unexpanded = settings.iter().filter_map(|(name, value)| {
        let variable = variable_in(value)?;
        Some(format!("${variable} is not expanded in a setting; {}", advice(name, "env", variable)))
    });
    misplaced
        .chain(unexpanded)
        .map(|mistake| mistake + ", or set warnings.settings = false if it is intended")
        .collect()
}

/// Explains how to fill a setting from a variable or a file. `source` is `env` or `file`.
fn advice(name: &str, source: &str, value: &str) -> String {
    format!(
        "write settings.{} = {{ {source} = {value:?} }} under [plugin.NAME] of outboxd.toml",
        name.escape_debug()
    )
}

/// Finds `${NAME}`, or a leading `$NAME`. Only capitals count, since a template writes a price as
/// `${total}`.
fn variable_in(value: &str) -> Option<&str> {
    let braced = value.split("${").skip(1).filter_map(|rest| rest.split(['}', ':']).next());
    let bare = value.strip_prefix('$').and_then(|rest| rest.split('/').next());
    braced.chain(bare).find(|name| {
        name.starts_with(|first: char| first.is_ascii_uppercase())
            && name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
    })
}
