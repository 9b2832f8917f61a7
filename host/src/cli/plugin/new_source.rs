//! `outboxd plugin new NAME.ts`: writes a plugin that is a single source file, with its manifest
//! and test cases.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use outboxd_files::sources_beside;

use super::templates::{COMMON, File};
use crate::cli::output;

const TYPESCRIPT: &str = include_str!("../../../../plugins/templates/source/handler.ts");
const JAVASCRIPT: &str = include_str!("../../../../plugins/templates/source/handler.js");

/// The files that give an editor the types of all source plugins in a folder. A relay ignores them.
pub const EDITOR_FILES: [File; 2] = [
    ("outboxd.d.ts", include_str!("../../../../plugins/engine/outboxd.d.ts")),
    ("tsconfig.json", include_str!("../../../../plugins/templates/source/tsconfig.json")),
];

/// Writes the plugin `name` to `file`. No existing file is changed, and an error leaves none of the
/// new ones behind.
pub fn new(file: &Path, name: &str) -> anyhow::Result<()> {
    // Unlike `Path::exists`, this also counts a dangling link.
    let exists = |path: &Path| path.symlink_metadata().is_ok();
    let others = ["wasm", "toml", "tests"].map(|extension| file.with_extension(extension));
    if let Some(existing) = sources_beside(file).chain(others).find(|path| exists(path)) {
        bail!("{existing:?} already exists; choose another name, or remove it");
    }
    let from_template = |(path, text): &File| {
        (file.with_file_name(path.replace("{{name}}", name)), text.replace("{{name}}", name))
    };
    let mut files: BTreeMap<PathBuf, String> =
        COMMON.iter().chain(&EDITOR_FILES).map(from_template).collect();
    // The folder may already have the editor files, from another plugin.
    files.retain(|path, _| !exists(path));
    let is_typescript =
        file.extension().is_some_and(|extension| extension == "ts" || extension == "mts");
    let handler = if is_typescript { TYPESCRIPT } else { JAVASCRIPT };
    // The handler comes last, so that a running relay does not load it without its manifest and
    // test cases.
    let files: Vec<(PathBuf, String)> =
        files.into_iter().chain([(file.into(), handler.into())]).collect();

    let tests = file.with_extension("tests");
    fs::create_dir_all(&tests).with_context(|| format!("cannot create {tests:?}"))?;
    let written = files.iter().try_for_each(|(path, text)| {
        fs::write(path, text).with_context(|| format!("cannot write {path:?}"))
    });
    if written.is_err() {
        // Errors are ignored here, so that the user sees the one that caused the cleanup.
        files.iter().for_each(|(path, _)| drop(fs::remove_file(path)));
        fs::remove_dir(&tests).ok();
    }
    written?;
    let file = file.display();
    output::line(format!(
        "created {file}, its manifest {name}.toml and test cases in {name}.tests/"
    ));
    output::line(
        "A relay runs it as soon as these are in its plugin folder. To rerun the test cases on each save:",
    );
    output::line(format!("  outboxd plugin dev {file}"));
    Ok(())
}
