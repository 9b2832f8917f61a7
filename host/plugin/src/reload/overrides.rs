//! Applies a plugin's *overrides* to its manifest. They are the table `[plugin.NAME]` in
//! outboxd.toml, which lets one plugin folder serve every environment. This module does no I/O.

use std::time::Duration;

use outboxd_base::input::without_bom;
use outboxd_base::toml_reader::{ConfigError, plain_table};
use outboxd_files::Content;
use sha2::{Digest, Sha256};
use toml::{Table, Value};

use super::manifests::ManifestRules;
use crate::manifest::{Ceiling, Manifest};

impl ManifestRules {
    /// Parses the manifest of the plugin `name`, and applies its overrides. Errors cite `file`.
    pub fn parse_with(
        &self,
        file: &str,
        name: &str,
        text: &str,
    ) -> Result<Manifest, Vec<ConfigError>> {
        let settings = &self.settings;
        let parse = |file: &str, text: &str| {
            Manifest::parse(file, text, name, &self.ceiling, &self.default_retry)
        };
        let Some(overrides) = settings.overrides.get(name) else { return parse(file, text) };
        // The manifest's own mistakes are found first, because only they have line numbers.
        let without_overrides = parse_without_overrides(file, name, text)?;
        // A command that sends nothing, such as `plugin test`, ignores the overrides if one of them
        // has no value on this machine.
        if settings.skips_overrides(name) {
            return Ok(without_overrides);
        }
        let mut merged = plain_table(text).unwrap_or_default();
        merge(&mut merged, plain_table(overrides).unwrap_or_default());
        // Line numbers would refer to the merged text, which the operator never sees.
        let without_lines = |errors: Vec<ConfigError>| {
            errors.into_iter().map(|error| ConfigError { line: 0, ..error }).collect()
        };
        parse(&format!("{file} with [plugin.{name}] of outboxd.toml"), &merged.to_string())
            .map_err(without_lines)
    }

    /// Identifies what a subscriber sends, and where. Its limits, order and retries don't count.
    /// The settings that the overrides of `name` replace do count, since those may be another
    /// plugin's. Returns `None` unless it subscribes, and if its overrides aren't known.
    pub(super) fn fingerprint(&self, name: &str, content: &Content) -> Option<String> {
        const KEYS: [&str; 7] = [
            "component",
            "subscribe",
            "subscribe_types",
            "event_type",
            "settings",
            "grants",
            "endpoints",
        ];
        let mut table = plain_table(without_bom(content.manifest.as_deref()?))?;
        let own_settings = table.get("settings").map(Value::to_string).unwrap_or_default();
        if let Some(overrides) = self.settings.overrides.get(name) {
            merge(&mut table, plain_table(overrides)?);
        }
        if !table.contains_key("subscribe") || self.settings.skips_overrides(name) {
            return None;
        }
        table.retain(|key, _| KEYS.contains(&key));
        // A built-in component changes with each release of outboxd.
        let code = if content.is_built_in { [0; 32] } else { content.code_digest() };
        let text = format!("{own_settings}\n{table}");
        let hash = Sha256::new().chain_update(code).chain_update(text).finalize();
        Some(hex::encode(&hash[..8]))
    }
}

/// Parses a manifest without its overrides. The limits of `[sandbox]` don't apply, because the
/// manifest may name another environment's hosts, which this relay need not allow.
pub(super) fn parse_without_overrides(
    file: &str,
    name: &str,
    text: &str,
) -> Result<Manifest, Vec<ConfigError>> {
    // A ceiling holds the limits of `[sandbox]`. This one allows the TCP peers that the manifest
    // names.
    let tcp = plain_table(text)
        .and_then(|table| table.get("grants")?.get("tcp")?.as_array().cloned())
        .unwrap_or_default();
    let permissive_ceiling = Ceiling {
        private_networks: ["0.0.0.0/0", "::/0"]
            .iter()
            .filter_map(|network| network.parse().ok())
            .collect(),
        tcp: tcp
            .iter()
            .filter_map(|peer| outboxd_egress::TcpPeer::parse(peer.as_str()?).ok())
            .collect(),
        cpu: Duration::MAX,
        deadline: Duration::MAX,
        ..Ceiling::default()
    };
    // Use the widest default delays, so that none conflicts with a delay that the manifest sets.
    let default_retry = outboxd_core::RetryPolicy::default();
    let backoff =
        outboxd_core::Backoff { base: Duration::ZERO, max: Duration::MAX, ..default_retry.backoff };
    Manifest::parse(
        file,
        text,
        name,
        &permissive_ceiling,
        &outboxd_core::RetryPolicy { backoff, ..default_retry },
    )
}

fn merge(table: &mut Table, overrides: Table) {
    for (key, value) in overrides {
        match (table.get_mut(&key), value) {
            (Some(Value::Table(inner)), Value::Table(overrides)) => merge(inner, overrides),
            // A credential's grant is either a list of hosts, or a table with `hosts` and other
            // keys. A list that overrides such a table replaces only its hosts.
            (Some(Value::Table(grant)), hosts @ Value::Array(_)) => {
                drop(grant.insert("hosts".into(), hosts))
            }
            (_, value) => drop(table.insert(key, value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAPTOP: &str = "grants.hosts = ['http://127.0.0.1:9000']\nsettings = { url = 'http://127.0.0.1:9000', method = 'PUT' }";

    fn parse(text: &str, overrides: &str) -> Result<Manifest, String> {
        let overrides = [("shop".into(), overrides.into())].into();
        let settings = outboxd_egress::PluginSettings { overrides, ..Default::default() }.into();
        ManifestRules { settings, ..ManifestRules::default() }
            .parse_with("shop.toml", "shop", text)
            .map_err(|errors| errors[0].to_string())
    }

    #[test]
    fn overrides_replace_single_keys_and_only_the_result_must_fit_the_sandbox() {
        let manifest = parse(
            LAPTOP,
            "settings.url = 'https://a.example/x'\ngrants.hosts = ['https://a.example']",
        )
        .unwrap();

        assert_eq!(Vec::from_iter(manifest.settings.values()), ["PUT", "https://a.example/x"]);
        assert_eq!(
            Vec::from_iter(manifest.grants.hosts.iter().map(ToString::to_string)),
            ["https://a.example"]
        );
        assert!(
            parse(LAPTOP, "settings.a = 'b'")
                .unwrap_err()
                .starts_with("shop.toml with [plugin.shop] of outboxd.toml: ")
        );
        assert!(
            parse("\ntopcs = []", "settings.a = 'b'").unwrap_err().starts_with("shop.toml:2: ")
        );
    }
}
