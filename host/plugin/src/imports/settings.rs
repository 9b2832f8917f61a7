//! The interface `wasi:config/store`: the manifest's settings, and the keys that plugin.wit
//! reserves for the SDKs.

use std::collections::BTreeMap;

use outboxd_base::toml_reader::plain_table;
use toml::Value;

use self::bindings::wasi::config::store::{Error, Host};
use super::DEFAULT_KEY;
use crate::runtime::call_state::CallState;

pub(super) mod bindings {
    wasmtime::component::bindgen!({ path: "../../wit/v1", world: "wasi:config/imports@0.2.0-rc.1" });
}

/// The TOML type of each setting, as `outboxd:setting-type:NAME` returns it.
pub(crate) type SettingTypes = BTreeMap<String, &'static str>;

/// Reads the types from the manifest's own text. Overrides are left out, since their values are all
/// strings.
pub(crate) fn setting_types(manifest: &str) -> SettingTypes {
    let Some(Value::Table(settings)) =
        plain_table(manifest).and_then(|mut table| table.remove("settings"))
    else {
        return SettingTypes::new();
    };
    let type_of = |value: &Value| match value {
        Value::Boolean(_) => "boolean",
        Value::Integer(_) => "integer",
        Value::Float(_) => "float",
        _ => "string",
    };
    settings.iter().map(|(name, value)| (name.clone(), type_of(value))).collect()
}

impl Host for CallState {
    fn get(&mut self, key: String) -> Result<Option<String>, Error> {
        Ok(match key.as_str() {
            DEFAULT_KEY => Some(key),
            "outboxd:secrets" => Some(self.call.signing.granted_names().join("\n")),
            // These three are flags: an empty string means yes, and no value means no.
            "outboxd:cpu-spent" => {
                self.call.diagnostics.poll_cpu(&self.call.bounds.cpu).then(String::new)
            }
            "outboxd:batch-runs" => self.has_runs.then(String::new),
            "outboxd:kafka-options" => Some(String::new()),
            _ => match key.strip_prefix("outboxd:setting-type:") {
                Some(name) => self.setting_types.get(name).copied().map(String::from),
                None => self.settings.get(&key).cloned(),
            },
        })
    }

    fn get_all(&mut self) -> Result<Vec<(String, String)>, Error> {
        Ok(self.settings.iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}
