//! The interface `wasi:config/store`: the manifest's settings, and the keys that wit/README.md reserves for the SDKs.

use self::bindings::wasi::config::store::{Error, Host};
use crate::runtime::call_state::CallState;

pub(super) mod bindings {
    wasmtime::component::bindgen!({ path: "../../wit/v1", world: "wasi:config/imports@0.2.0-rc.1" });
}

impl Host for CallState {
    fn get(&mut self, key: String) -> Result<Option<String>, Error> {
        Ok(match key.as_str() {
            "outboxd:secrets" => Some(self.call.signing.granted_names().join("\n")),
            "outboxd:cpu-spent" => self.call.diagnostics.poll_cpu(&self.call.bounds.cpu).then(String::new),
            "outboxd:kafka-options" => Some(String::new()),
            _ => self.settings.get(&key).cloned(),
        })
    }

    fn get_all(&mut self) -> Result<Vec<(String, String)>, Error> {
        Ok(self.settings.iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}
