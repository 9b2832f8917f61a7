//! `outboxd plugin new`: creates a plugin project, or a plugin that is a single source file.

use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, bail};
use clap::ValueEnum as _;
use outboxd_files::is_source;

use super::args::Lang;
use super::{new_source, sdk, templates};
use crate::cli::output;
use outboxd_config::WrongSettings;

/// `name` is the path of a source file, or the name of a project in `lang`.
pub fn new(name: &str, lang: Option<Lang>) -> anyhow::Result<()> {
    let file = Path::new(name);
    match lang {
        None if is_source(file) => {
            let name = file.file_stem().unwrap_or_default().to_string_lossy();
            check_name(&name)?;
            new_source::new(file, &name)
        }
        None => Err(WrongSettings::one(format!(
            "{name:?} does not end in .ts or .js; name a file such as plugins/orders.ts, or pass --lang to create a project"
        ))),
        Some(_) if is_source(file) => Err(WrongSettings::one(format!(
            "{name:?} is a source file, and --lang creates a project; leave out --lang or the extension"
        ))),
        Some(lang) => check_name(name).and_then(|()| create_project(name, lang)),
    }
}

fn check_name(name: &str) -> anyhow::Result<()> {
    let has_valid_start = name.starts_with(|first: char| first.is_ascii_lowercase());
    let has_valid_chars =
        name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
    if !has_valid_start || !has_valid_chars || name.len() > 60 {
        let message = format!(
            "{name:?} cannot be the name of a plugin; use a lower-case letter, then lower-case letters, digits and \"-\", 60 at most"
        );
        return Err(WrongSettings::one(message));
    }
    Ok(())
}

/// Writes the project into a new folder. An existing folder is an error, and stays as it is.
fn create_project(name: &str, lang: Lang) -> anyhow::Result<()> {
    let language = lang.to_possible_value().context("the language has no name")?;
    let setup: String =
        templates::setup(lang).iter().map(|command| format!("{command}\n")).collect();
    let test =
        templates::unit_tests(lang).map(|command| format!("{command}\n")).unwrap_or_default();
    let fill_in = |text: &str| {
        text.replace("{{name}}", name)
            .replace("{{lang}}", language.get_name())
            .replace("{{setup}}", &setup)
            .replace("{{test}}", &test)
    };
    let project =
        templates::project(lang).into_iter().map(|(path, text)| (fill_in(path), fill_in(text)));
    // `go get` and editors need the SDK before the first build.
    let sdk = templates::sdk(lang).into_iter();
    let sdk = sdk.map(|(path, text)| (format!("{}/{path}", sdk::FOLDER), text.to_owned()));
    create_folder(Path::new(name), project.chain(sdk))?;
    output::line(format!("created {name}/; its README.md explains the files. Next:"));
    if !setup.is_empty() {
        output::line(format!("  (cd {name} && {})", templates::setup(lang).join(" && ")));
    }
    output::line(format!("  {name}/build"));
    output::line(format!("  outboxd plugin test {name}/{name}.wasm"));
    Ok(())
}

/// Creates the folder with all its files. If two files have the same path, the later one is kept.
/// After an error the folder is removed, so that the command can be repeated.
fn create_folder(
    dir: &Path,
    files: impl IntoIterator<Item = (String, String)>,
) -> anyhow::Result<()> {
    match std::fs::create_dir(dir) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            bail!("{dir:?} already exists; choose another name, or remove it")
        }
        result => result.with_context(|| format!("cannot create {dir:?}"))?,
    }
    let written = files.into_iter().try_for_each(|(path, text)| {
        let path = dir.join(path);
        write(&path, &text).with_context(|| format!("cannot write {path:?}"))
    });
    if written.is_err() {
        // An error is ignored here, so that the user sees the one that caused the cleanup.
        std::fs::remove_dir_all(dir).ok();
    }
    written
}

/// Writes a file and creates its folders. A file named `build` is made executable.
pub(super) fn write(path: &Path, text: &str) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(path, text)?;
    if path.file_name().is_some_and(|name| name == "build") {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_that_fails_halfway_leaves_nothing_behind() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("orders");
        let file = |path: &str| (path.to_owned(), String::new());

        let error = create_folder(&dir, [file("README.md"), file("README.md/inside")]).unwrap_err();

        assert!(error.to_string().starts_with("cannot write"), "{error}");
        assert!(!dir.exists());
        create_folder(&dir, [file("README.md")]).unwrap();
        assert!(dir.join("README.md").exists());
    }

    #[test]
    fn a_languages_own_manifest_replaces_the_common_one() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("orders");

        create_folder(
            &dir,
            [("orders.toml".into(), "common".into()), ("orders.toml".into(), "python".into())],
        )
        .unwrap();

        assert_eq!(std::fs::read_to_string(dir.join("orders.toml")).unwrap(), "python");
    }
}
