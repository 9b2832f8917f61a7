//! Reads what each manifest in the folder subscribes to, whether or not its plugin loads.
//!
//! Fan-out needs this even for a broken manifest, since a missed copy can't be made later. So this
//! module also guesses what an invalid manifest means, and tells it apart from the TOML files of
//! other programs.
//!
//! A plugin's *overrides* are the values in `[plugin.NAME]` of outboxd.toml, which replace those of
//! its manifest.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use outboxd_base::input;
use outboxd_base::toml_reader::{nearest, plain_table};
use outboxd_core::{OnDead, Order, RetryPolicy, Subscription, TopicPattern, one_line};
use outboxd_egress::PluginSettings;
use outboxd_files::{
    MANIFEST_BYTES_MAX, check_name, has_code, has_no_keys, read_regular, valid_name,
};
use std::sync::Arc;
use toml::{Table, Value};

use crate::declaration::{Declaration, ManifestState};
use crate::manifest::{Ceiling, Manifest};

/// A manifest's errors are truncated to this length. Characters.
const ERRORS_CHARS_MAX: usize = 2000;

/// The relay's settings that decide whether a manifest is valid.
#[derive(Clone, Default)]
pub struct ManifestRules {
    /// `[sandbox]` in outboxd.toml: the allowlist and limits that no manifest can exceed.
    pub ceiling: Ceiling,
    pub default_retry: RetryPolicy,
    pub settings: Arc<PluginSettings>,
}

/// A `NAME.toml` in the plugin folder.
pub struct ManifestFile {
    pub path: PathBuf,
    /// What is wrong with the file. `None` if it is a valid manifest.
    pub flaw: Option<Flaw>,
    /// The plugin's name, topics and subscriptions. They are guessed if the manifest is invalid.
    pub(super) declaration: Declaration,
    pub(super) has_no_keys: bool,
    /// `None` for a broken symbolic link.
    pub(super) identity: Option<FileIdentity>,
    /// `None` if the manifest is invalid.
    pub(super) settings: Option<BTreeMap<String, String>>,
}

/// Why a TOML file in the plugin folder is not a valid manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// It is empty, as it is while an editor saves it.
    Empty,
    /// It has only comments, and there is no component beside it.
    OnlyComments,
    /// It seems to belong to another program. It is ignored, unless it was a subscriber's manifest
    /// before.
    Foreign,
    /// It is meant as a manifest, but has mistakes. The error starts with the file's name.
    Invalid(String),
}

/// The device, inode, size and modification time (seconds and nanoseconds) of a file. A rename
/// keeps all of them.
pub(super) type FileIdentity = (u64, u64, u64, i64, i64);

pub(super) fn identity_of(path: &Path) -> Option<FileIdentity> {
    fs::metadata(path)
        .ok()
        .map(|meta| (meta.dev(), meta.ino(), meta.size(), meta.mtime(), meta.mtime_nsec()))
}

impl ManifestFile {
    /// The plugin's name, which starts the topics of its copies.
    pub fn name(&self) -> &str {
        &self.declaration.name
    }

    /// Whether it is named like `crm copy.toml` or `crm (1).toml`, beside `crm.toml`.
    pub(super) fn is_file_managers_copy(&self) -> bool {
        let name = self.path.file_stem().unwrap_or_default().to_string_lossy();
        name.split_once(' ').is_some_and(|(original, rest)| {
            (rest.starts_with('(') || rest.to_lowercase().contains("copy"))
                && self.path.with_file_name(format!("{original}.toml")).exists()
        })
    }
}

impl ManifestRules {
    /// Parses the manifest of the plugin `name`, with its overrides. The error has all of its
    /// mistakes on one line.
    pub fn parse(&self, name: &str, text: &str) -> Result<Manifest, String> {
        self.parse_with(&format!("{name}.toml"), name, text).map_err(|errors| {
            let all: Vec<_> = errors.iter().map(ToString::to_string).collect();
            one_line(&all.join("; "), ERRORS_CHARS_MAX)
        })
    }

    /// Reads a manifest. Returns `None` if the file is not named like one, or was removed since the
    /// folder was listed.
    pub fn read(&self, path: &Path) -> Option<ManifestFile> {
        let file = path.file_name()?.to_string_lossy();
        let stem = file
            .strip_suffix(".toml")
            .filter(|stem| !stem.is_empty() && !stem.starts_with(['.', '_']))?;
        let invalid = |why: String| Flaw::Invalid(format!("{}: {why}", one_line(&file, 300)));
        let identity = identity_of(path);
        let is_broken_link = || identity.is_none() && path.is_symlink();
        let (text, manifest) = match read_regular(path, MANIFEST_BYTES_MAX).and_then(input::text) {
            Ok(text) => {
                let manifest = if let Some(flaw) = why_not_a_manifest(&text, has_code(path)) {
                    Err(flaw)
                } else if let Err(why) = check_name(stem) {
                    Err(invalid(why))
                } else {
                    self.parse(stem, &text).map_err(Flaw::Invalid)
                };
                (text, manifest)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => {
                return None;
            }
            Err(error) if is_broken_link() => {
                (String::new(), Err(invalid(format!("broken symbolic link: {error}"))))
            }
            Err(error) => (String::new(), Err(invalid(error.to_string()))),
        };
        let declaration = match &manifest {
            Ok(manifest) => Declaration::of(stem, manifest),
            // The name may be invalid too, so use the closest one that a plugin may have.
            Err(_) => guess_declaration(valid_name(stem), &text),
        };
        let settings = manifest.as_ref().ok().map(|manifest| manifest.settings.clone());
        Some(ManifestFile {
            path: path.into(),
            // An unreadable file has no text either.
            has_no_keys: !matches!(manifest, Err(Flaw::Invalid(_))) && has_no_keys(&text),
            flaw: manifest.err(),
            declaration,
            identity,
            settings,
        })
    }
}

/// Returns why the text is not a manifest at all, or `None` if it is meant as one, valid or not.
fn why_not_a_manifest(text: &str, has_code_beside_it: bool) -> Option<Flaw> {
    if input::without_bom(text).trim().is_empty() {
        return Some(Flaw::Empty);
    }
    if has_code_beside_it {
        return None;
    }
    // A file that isn't valid TOML may be a broken manifest, so it counts as one.
    let table = plain_table(text)?;
    if table.is_empty() {
        Some(Flaw::OnlyComments)
    } else if resembles_a_manifest(&table) {
        None
    } else {
        Some(Flaw::Foreign)
    }
}

/// Tells a manifest with mistakes from another program's file, such as `Cargo.toml` or
/// `outboxd.toml`.
fn resembles_a_manifest(table: &Table) -> bool {
    // These count even if they are misspelled, which `nearest` detects.
    const MAIN_KEYS: [&str; 3] = ["component", "topics", "subscribe"];
    // These must match exactly, since Cargo's `lints` resembles `limits`.
    const OTHER_KEYS: [&str; 4] = ["ordered", "grants", "limits", "settings"];
    fn mentions_subscribe_or_builtin(table: &Table) -> bool {
        table.iter().any(|(key, value)| match value {
            Value::Table(inner) => mentions_subscribe_or_builtin(inner),
            Value::String(text) if text.starts_with("builtin:") => true,
            _ => key == "subscribe",
        })
    }
    let is_known = |key: &String| {
        nearest(key, MAIN_KEYS.into_iter()).is_some() || OTHER_KEYS.contains(&key.as_str())
    };
    table.keys().any(is_known) || mentions_subscribe_or_builtin(table)
}

/// Guesses what an invalid manifest declares. If the file doesn't parse as TOML, each line is
/// parsed on its own.
fn guess_declaration(name: String, text: &str) -> Declaration {
    // Keep only the keys that are needed. The parser's limits apply to each line separately here,
    // so they would not bound a table of all the keys.
    let is_used = |(key, _): &(String, Value)| {
        matches!(key.as_str(), "subscribe" | "topics" | "ordered" | "on_dead" | "renamed_from")
    };
    let by_line = || text.lines().filter_map(plain_table).flatten().filter(is_used).collect();
    let table: Table = plain_table(text).unwrap_or_else(by_line);
    let patterns = table.get("subscribe").and_then(Value::as_array).into_iter().flatten();
    let subscriptions: Vec<_> = patterns
        .filter_map(|pattern| TopicPattern::parse(pattern.as_str()?).ok().map(Subscription))
        .collect();
    // The guessed order also applies to fan-out, where it makes the healthy subscribers wait. So
    // ignore the `ordered` of an owner, which is meant only for its own topics.
    let is_owner = table.contains_key("topics") && !table.contains_key("subscribe");
    let is_ordered =
        !is_owner && table.get("ordered").is_some_and(|ordered| ordered.as_bool() != Some(false));
    let skips_dead_letters = table.get("on_dead").and_then(Value::as_str) == Some("skip");
    let on_dead = if skips_dead_letters { OnDead::Skip } else { OnDead::Block };
    let order = if is_ordered { Order::ByKey { on_dead } } else { Order::None };
    Declaration {
        event_types: None,
        name,
        is_valid: false,
        subscriptions,
        topics: vec![],
        order,
        dead_letter_topic: None,
        renamed_from: table.get("renamed_from").and_then(Value::as_str).map(Into::into),
        is_twin: false,
        fingerprint: None,
        state: ManifestState::Present,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str, text: &str) -> Option<ManifestFile> {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(file), text).unwrap();
        ManifestRules::default().read(&dir.path().join(file))
    }

    #[test]
    fn files_of_other_programs_and_disabled_manifests_are_ignored() {
        for (file, text) in [
            (
                "Cargo.toml",
                "[package]\nname = \"x\"\n[lints]\n[dependencies]\ntracing-subscriber = \"0.3\"",
            ),
            ("rust-toolchain.toml", "[toolchain]\ncomponents = [\"clippy\"]"),
            ("pyproject.toml", "[project]\nname = \"x\"\n[tool.ruff]\nline-length = 120"),
            (
                "outboxd.toml",
                "database = \"sqlite:a.db\"\nplugins = \".\"\n[retry]\nbase = \"1s\"\n[secrets]",
            ),
            ("_crm.toml", "subscribe = [\"orders\"]"),
            (".#crm.toml", ""),
            ("crm.toml~", "subscribe = [\"orders\"]"),
        ] {
            assert!(read(file, text).is_none_or(|read| read.flaw == Some(Flaw::Foreign)), "{file}");
        }
    }

    #[test]
    fn an_invalid_manifest_orders_originals_only_if_it_may_be_an_ordered_subscriber() {
        let is_ordered = |text| read("crm.toml", text).unwrap().declaration.order != Order::None;

        assert!(is_ordered("subscribes = [\"orders\"]\nordered = true"));
        assert!(is_ordered("ordered = true\nsubscribe = [\"orders"));
        assert!(!is_ordered("subscribe = [\"orders"));
        assert!(!is_ordered("topics = [\"mail\"]\nordered = true\nlimits.cpu = 3"));
    }
}
