//! Tests that the reference pages for `outboxd.toml` and for manifests list every key with its
//! default.
//!
//! Each page starts with an example file. To find out which keys a section really has, a test adds
//! an unknown key, whose error lists the known ones.

use std::collections::BTreeSet;
use std::path::Path;

use outboxd_base::toml_reader::ConfigError;
use outboxd_core::RetryPolicy;
use outboxd_plugin::{Ceiling, Manifest};

use super::{Environment, Overrides, Purpose, resolve};

const CONFIGURATION: &str = include_str!("../../../docs/reference/configuration.md");
const MANIFEST: &str = include_str!("../../../docs/reference/manifest.md");

/// Parses a file, and returns its errors or its settings as a string that can be compared.
type Parse = fn(&str) -> Result<String, Vec<ConfigError>>;

/// Returns the example file of each page, with its parser.
fn example_files() -> [(&'static str, Parse); 2] {
    let first_block = |page: &'static str| page.split("```toml\n").nth(1)?.split("```").next();
    let [relay, plugin] =
        [CONFIGURATION, MANIFEST].map(|page| first_block(page).expect("a TOML block"));
    [(relay, configuration), (plugin, manifest)]
}

fn configuration(text: &str) -> Result<String, Vec<ConfigError>> {
    let file = Some((Path::new("outboxd.toml"), text));
    let mut settings =
        resolve(file, Overrides::default(), &Environment::default(), Purpose::Plugins)?;
    // This only says whether the file has the line.
    settings.has_chosen_retention = false;
    Ok(format!("{settings:#?}"))
}

fn manifest(text: &str) -> Result<String, Vec<ConfigError>> {
    let mut manifest =
        Manifest::parse("shop.toml", text, "shop", &Ceiling::default(), &RetryPolicy::default())?;
    // This only says whether the file has the line `ordered = false`.
    manifest.accepts_reordering = false;
    Ok(format!("{manifest:#?}"))
}

#[test]
fn the_example_files_show_the_defaults() {
    for (file, parse) in example_files() {
        assert_eq!(parse(file).unwrap(), parse("").unwrap());
    }
}

#[test]
fn the_page_names_every_key_and_no_other() {
    let mut compared = 0;
    for (file, parse) in example_files() {
        for (section, documented) in sections(file) {
            let header = if section.is_empty() { String::new() } else { format!("[{section}]\n") };
            let errors =
                parse(&format!("{header}nothing-like-any-key = 1")).err().unwrap_or_default();
            // Sections whose keys are the user's own names have no list of known keys.
            let known = errors.first().and_then(|error| error.message.split_once("known here: "));
            let Some((_, known)) = known else { continue };

            assert_eq!(documented, known.split(", ").collect(), "[{section}]");
            compared += 1;
        }
    }
    // These are all sections except those whose keys are names, such as [secrets],
    // [grants.credentials] and [settings].
    assert_eq!(compared, 17);
}

#[test]
fn the_page_names_every_key_of_an_outbox() {
    assert_names_every_key(2, "outboxes.tenants");
}

#[test]
fn the_page_names_every_key_for_citus() {
    assert_names_every_key(3, "outboxes.shop.citus");
}

/// Checks the keys in a TOML block of the configuration page. Blocks are counted from 1, and the
/// tables before `first` are not checked.
fn assert_names_every_key(block: usize, first: &str) {
    let file = CONFIGURATION
        .split("```toml\n")
        .nth(block)
        .and_then(|rest| rest.split("```").next())
        .expect("a block");
    assert!(configuration(file).is_ok());
    let text = format!("[outboxes]\n{file}");
    let all = sections(&text);
    for (section, documented) in
        &all[all.iter().position(|(section, _)| *section == first).expect("the table")..]
    {
        let header = format!("[{section}]");
        let errors = configuration(&file.replacen(
            &header,
            &format!("{header}\nnothing-like-any-key = 1"),
            1,
        ))
        .unwrap_err();

        let (_, known) = errors[0].message.split_once("known here: ").expect("a list");
        assert_eq!(*documented, known.split(", ").collect(), "{header}");
    }
}

/// Returns the path and the keys of each table in a file. Keys that are commented out count too,
/// and so do the names of nested tables.
fn sections(file: &str) -> Vec<(&str, BTreeSet<&str>)> {
    let mut sections = vec![("", BTreeSet::new())];
    for line in file.lines() {
        if let Some((path, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
            let (_, keys) =
                sections.iter_mut().find(|(path, _)| *path == parent).expect("the table around it");
            keys.insert(name);
            sections.push((path, BTreeSet::new()));
        } else if let Some((key, _)) = line.trim_start_matches("# ").split_once(" = ") {
            sections.last_mut().expect("there is one").1.insert(key);
        }
    }
    sections
}
