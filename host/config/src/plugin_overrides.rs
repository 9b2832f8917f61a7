//! Reads `[plugin.NAME]`: the settings and hosts of a plugin that differ between environments.

use std::cell::Cell;

use outboxd_base::toml_reader::Reader;
use outboxd_plugin::Secrets;
use secrecy::ExposeSecret as _;
use toml::{Table, Value};

use super::environment::Environment;
use super::secret::ReadSecret;

/// Adds each plugin's overrides to `secrets`, as TOML in the form of a manifest.
pub(super) fn add(secrets: Secrets, reader: &Reader, environment: &Environment, read: ReadSecret) -> Secrets {
    let (lacks_a_value, mut incomplete) = (Cell::new(false), Vec::new());
    let outside = |reader: &Reader, key: &str| {
        let value = read(reader, key, environment).map(|text| text.expose_secret().trim().to_owned());
        lacks_a_value.set(lacks_a_value.get() || value.is_none());
        value
    };
    let text = |reader: &Reader, key: &str| {
        if reader.is_table(key) { outside(reader, key) } else { reader.scalar(key) }.map(Value::from)
    };
    let list = |reader: &Reader, key: &str| match reader.is_table(key) {
        true => outside(reader, key).map(|text| Value::from(Vec::from_iter(text.split(',').map(str::trim)))),
        false => reader.strings(key).map(Value::from),
    };
    let plugin = |name: String| {
        let plugin = reader.table(&name)?;
        let (settings, grants) = (plugin.section("settings"), plugin.section("grants"));
        let mut granted = entries(&grants, ["hosts", "private_networks", "tcp"].map(String::from).into(), &list);
        for kind in ["secrets", "credentials"] {
            let bound = grants.section(kind);
            granted.extend(unless_empty(kind, entries(&bound, bound.keys(), &list)));
        }
        let tables =
            [unless_empty("settings", entries(&settings, settings.keys(), &text)), unless_empty("grants", granted)];
        incomplete.extend(lacks_a_value.take().then(|| name.clone()));
        Some((name, Table::from_iter(tables.into_iter().flatten()).to_string()))
    };
    let overrides = reader.keys().into_iter().filter_map(plugin).collect();
    secrets.with_overrides(overrides, incomplete)
}

fn entries(reader: &Reader, keys: Vec<String>, value: &dyn Fn(&Reader, &str) -> Option<Value>) -> Table {
    keys.into_iter().filter_map(|key| value(reader, &key).map(|value| (key, value))).collect()
}

fn unless_empty(name: &str, table: Table) -> Option<(String, Value)> {
    (!table.is_empty()).then(|| (name.into(), table.into()))
}
