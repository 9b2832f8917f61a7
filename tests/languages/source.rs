//! Runs one call of a JavaScript handler that is given as text.

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::Stage;
use serde_json::Value;

pub const KEY: &str = "key-4f9c/2a7b";

/// A plugin that may reach any port on loopback, and send the secret `KEY` there.
pub struct Source {
    pub stage: Stage,
    pub target: Receiver,
}

impl Source {
    pub fn new() -> Source {
        let source = Source { stage: Stage::sqlite(), target: Receiver::start() };
        std::fs::write(source.stage.path().join("key"), KEY).expect("written");
        source.stage.configure("read_secrets = ['KEY']\n[secrets]\nKEY = { file = 'key' }");
        source.manifest("");
        source
    }

    /// `more` starts in `[grants]`.
    pub fn manifest(&self, more: &str) {
        let settings = format!(
            "[settings]\napi = {:?}\nauth = 'Bearer {{{{secret:KEY}}}}'",
            self.target.url("")
        );
        let grants =
            "[grants]\nhosts = ['http://127.0.0.1:*']\nsecrets.KEY = ['http://127.0.0.1:*']";
        std::fs::write(
            self.stage.plugins().join("orders.toml"),
            format!("{settings}\n{grants}\n{more}"),
        )
        .expect("written");
    }

    /// `body` can use the SDK as `o`, `api`, `payload`, and `send(path, options)`, which POSTs.
    pub fn write(&self, body: &str) {
        let source = format!(
            "import * as o from 'outboxd';
            export async function handle(message) {{
              const [api, payload] = [o.setting('api'), o.jsonOf(message)];
              const send = (path, options) => fetch(api + path, {{ method: 'POST', ...options }});
              {body}
            }}"
        );
        std::fs::write(self.stage.plugins().join("orders.js"), source).expect("written");
    }

    /// Returns the outcome and the error.
    pub fn call(&self, body: &str, payload: &str) -> String {
        self.write(body);
        let finished = self.stage.outboxd(&[
            "plugin",
            "invoke",
            "plugins/orders.js",
            "--payload",
            payload,
            "--json",
        ]);
        let Ok(result) = serde_json::from_str::<Value>(&finished.stdout) else {
            return finished.stderr;
        };
        format!(
            "{}: {}",
            result["outcome"].as_str().expect("an outcome"),
            result["error"].as_str().unwrap_or_default()
        )
    }

    pub fn paths(&self) -> Vec<String> {
        self.target.received().into_iter().map(|request| request.path).collect()
    }
}
