//! Reads `[plugin.NAME]`, which overrides the settings and grants of a plugin's manifest that
//! differ between environments.
//!
//! A value is either written in the file or read like a secret, from `{ env = "NAME" }` or
//! `{ file = "PATH" }`. A list that is read in that way is separated by commas.

use std::cell::Cell;

use outboxd_base::toml_reader::Reader;
use outboxd_plugin::Secrets;
use secrecy::ExposeSecret as _;
use toml::{Table, Value};

use super::environment::Environment;
use super::secret::ReadSecret;

/// Adds each plugin's overrides to `secrets`, as TOML in the format of a manifest. It also records
/// which plugins have a value that is unavailable on this machine.
pub(super) fn add(secrets: Secrets, reader: &Reader, environment: &Environment, read: ReadSecret) -> Secrets {
    let (has_missing_value, mut incomplete) = (Cell::new(false), Vec::new());
    let read_external = |reader: &Reader, key: &str| {
        let value = read(reader, key, environment).map(|text| text.expose_secret().trim().to_owned());
        has_missing_value.set(has_missing_value.get() || value.is_none());
        value
    };
    let read_scalar = |reader: &Reader, key: &str| {
        if reader.is_table(key) { read_external(reader, key) } else { reader.scalar(key) }.map(Value::from)
    };
    let read_list = |reader: &Reader, key: &str| {
        if reader.is_table(key) {
            read_external(reader, key).map(|text| Value::from(Vec::from_iter(text.split(',').map(str::trim))))
        } else {
            reader.strings(key).map(Value::from)
        }
    };
    let read_plugin = |name: String| {
        let plugin = reader.table(&name)?;
        let (settings, grants) = (plugin.section("settings"), plugin.section("grants"));
        let mut granted = entries(&grants, ["hosts", "private_networks", "tcp"].map(String::from).into(), &read_list);
        for kind in ["secrets", "credentials"] {
            let section = grants.section(kind);
            granted.extend(unless_empty(kind, entries(&section, section.keys(), &read_list)));
        }
        let tables =
            [unless_empty("settings", entries(&settings, settings.keys(), &read_scalar)), unless_empty("grants", granted)];
        incomplete.extend(has_missing_value.take().then(|| name.clone()));
        Some((name, Table::from_iter(tables.into_iter().flatten()).to_string()))
    };
    let overrides = reader.keys().into_iter().filter_map(read_plugin).collect();
    secrets.with_overrides(overrides, incomplete)
}

/// Builds a table from those of `keys` for which `value` returns something.
fn entries(reader: &Reader, keys: Vec<String>, value: &dyn Fn(&Reader, &str) -> Option<Value>) -> Table {
    keys.into_iter().filter_map(|key| value(reader, &key).map(|value| (key, value))).collect()
}

fn unless_empty(name: &str, table: Table) -> Option<(String, Value)> {
    (!table.is_empty()).then(|| (name.into(), table.into()))
}
