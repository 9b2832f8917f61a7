//! Fuzz targets for the code that parses outside input. Each target's `try_one` takes one input,
//! and panics if it breaks a rule.
//!
//! `tests/fuzz/run` searches for such inputs, guided by coverage. Inputs worth keeping are saved in
//! `corpus/TARGET/`, and a plain `cargo test` replays them.

use std::path::{Path, PathBuf};

#[path = "targets/address.rs"]
mod address;
#[path = "targets/answer.rs"]
mod answer;
#[path = "targets/aws.rs"]
mod aws;
#[path = "targets/broker.rs"]
mod broker;
#[path = "targets/config.rs"]
mod config;
#[path = "targets/credential.rs"]
mod credential;
#[path = "targets/database_url.rs"]
mod database_url;
#[path = "targets/follow_up.rs"]
mod follow_up;
#[path = "targets/golden.rs"]
mod golden;
#[path = "targets/mail.rs"]
mod mail;
#[path = "targets/manifest.rs"]
mod manifest;
#[path = "targets/pattern.rs"]
mod pattern;
#[path = "targets/plugin_file.rs"]
mod plugin_file;
#[path = "targets/proxy.rs"]
mod proxy;
#[path = "targets/redact.rs"]
mod redact;
#[path = "targets/render.rs"]
mod render;
#[path = "targets/router.rs"]
mod router;
#[path = "targets/schedule.rs"]
mod schedule;
#[path = "targets/search.rs"]
mod search;
#[path = "targets/source.rs"]
mod source;
#[path = "targets/store.rs"]
mod store;
#[path = "targets/table.rs"]
mod table;
#[path = "targets/template.rs"]
mod template;
#[path = "targets/url.rs"]
mod url;
#[path = "targets/value.rs"]
mod value;
#[path = "targets/verdict.rs"]
mod verdict;

type Target = fn(&[u8]);

/// All targets, each with the name of its corpus.
pub const TARGETS: &[(&str, Target)] = &[
    ("address", address::try_one),
    ("answer", answer::try_one),
    ("aws", |bytes| as_text(bytes, aws::try_one)),
    ("broker", |bytes| as_text(bytes, broker::try_one)),
    ("config", |bytes| as_text(bytes, config::try_one)),
    ("credential", |bytes| as_text(bytes, credential::try_one)),
    ("database_url", |bytes| as_text(bytes, database_url::try_one)),
    ("follow_up", |bytes| as_text(bytes, follow_up::try_one)),
    ("golden", |bytes| as_text(bytes, golden::try_one)),
    ("mail", |bytes| as_text(bytes, mail::try_one)),
    ("manifest", |bytes| as_text(bytes, manifest::try_one)),
    ("pattern", |bytes| as_text(bytes, pattern::try_one)),
    ("plugin_file", plugin_file::try_one),
    ("proxy", proxy::try_one),
    ("redact", |bytes| as_text(bytes, redact::try_one)),
    ("render", |bytes| as_text(bytes, render::try_one)),
    ("router", |bytes| as_text(bytes, router::try_one)),
    ("schedule", |bytes| as_text(bytes, schedule::try_one)),
    ("search", |bytes| as_text(bytes, search::try_one)),
    ("source", source::try_one),
    ("store", store::try_one),
    ("table", |bytes| as_text(bytes, table::try_one)),
    ("template", |bytes| as_text(bytes, template::try_one)),
    ("url", |bytes| as_text(bytes, url::try_one)),
    ("value", value::try_one),
    ("verdict", verdict::try_one),
];

/// The target that `OUTBOXD_FUZZ_TARGET` names.
pub fn chosen() -> Target {
    let name = std::env::var("OUTBOXD_FUZZ_TARGET").unwrap_or_default();
    let known = TARGETS.iter().find(|(known, _)| *known == name);
    known.unwrap_or_else(|| panic!("OUTBOXD_FUZZ_TARGET={name:?} is no target")).1
}

/// The folder of the inputs that are kept for a target.
pub fn corpus(target: &str) -> PathBuf {
    // Cargo names the folder at run time, since clones may share a target folder.
    let package =
        std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&package).join("corpus").join(target)
}

fn as_text(bytes: &[u8], try_one: fn(&str)) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        try_one(text);
    }
}

/// Checks that an error is one readable line, which cannot disturb a terminal or a log.
fn assert_readable(error: &str) {
    assert!(!error.is_empty() && !error.contains(['\n', '\r', '\0', '\u{1b}']), "{error:?}");
}

/// Runs a future to its end while the clock stands still.
fn wait<T>(future: impl Future<Output = T>) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(future)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_saved_input_still_passes() {
        for (name, try_one) in TARGETS {
            let files: Vec<_> = std::fs::read_dir(corpus(name))
                .expect(name)
                .map(|file| file.expect(name).path())
                .collect();
            assert!(!files.is_empty(), "{name} has no corpus");
            for file in files {
                println!("{}", file.display());
                try_one(&std::fs::read(&file).expect(name));
            }
        }
    }

    #[test]
    fn every_corpus_has_a_target() {
        for folder in std::fs::read_dir(corpus("")).expect("corpus") {
            let name = folder.expect("corpus").file_name().into_string().expect("a name");
            assert!(TARGETS.iter().any(|(target, _)| *target == name), "{name}");
        }
    }
}
