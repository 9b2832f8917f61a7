//! Extends `Stage` for tests with a broker. Its relay sends each message to the broker `events`,
//! with the topic as the destination.

use outboxd_test_support::wait_for;
use serde_json::Value;

use outboxd_test_support::stage::{PATIENCE, Stage};

pub const MANIFEST: &str = "component = \"builtin:broker\"\ntopics = [\"*\"]\nordered = false\n[grants.brokers]\nevents = [\"*\"]\n\
    [limits]\nconcurrency = 16\n[retry]\nmax_attempts = 10000\n[settings]\nbroker = \"events\"\n";

impl BrokerStage for Stage {
    fn stage(&self) -> &Stage {
        self
    }
}

pub trait BrokerStage {
    fn stage(&self) -> &Stage;

    /// Returns a stage for the broker at `url`. `keys` are further lines of the broker's
    /// configuration.
    fn sending_to(url: &str, keys: &str) -> Stage {
        let stage = Stage::sqlite();
        stage.broker(url, keys);
        stage.manifest(MANIFEST);
        stage
    }

    fn broker(&self, url: &str, keys: &str) {
        self.stage().configure(&format!("[brokers.events]\nurl = {url:?}\n{keys}"));
    }

    fn manifest(&self, text: &str) {
        std::fs::write(self.stage().plugins().join("events.toml"), text)
            .expect("the manifest is written");
    }

    /// Publishes a message, waits until it is delivered, and returns its ID.
    fn deliver(&self, topic: &str) -> String {
        let id = self.stage().publish(topic, "{}");
        self.stage().wait_until(&id, "delivered");
        id
    }

    /// Waits until an attempt has failed with all of `words` in its error. The message must be
    /// neither dead nor delivered.
    fn wait_for_retry(&self, id: &str, words: &[&str]) {
        let mut shown = Value::Null;
        let found = wait_for(PATIENCE, || {
            shown = self.stage().show(id);
            shown["last_error"]
                .as_str()
                .is_some_and(|error| words.iter().all(|word| error.contains(word)))
        });
        assert!(
            found && shown["state"] != "dead" && shown["state"] != "delivered",
            "no retry for {words:?}: {shown:#}"
        );
    }

    /// Runs `doctor` until its finding about the broker has this verdict and these words. It takes
    /// several runs if a connection times out on a busy machine.
    fn wait_for_finding(&self, verdict: &str, words: &str) {
        self.wait_for_finding_of("broker", verdict, words);
    }

    fn wait_for_finding_of(&self, check: &str, verdict: &str, words: &str) {
        let mut said = String::new();
        let found = wait_for(PATIENCE, || {
            said = self.stage().outboxd(&["doctor", "--all"]).stdout;
            said.lines().any(|line| {
                line.starts_with(&format!("{verdict:<4}  {check}")) && line.contains(words)
            })
        });
        assert!(found && !said.contains("canary"), "no {verdict} with {words:?}: {said}");
    }
}

/// The payloads `{"n":0}`, `{"n":1}`, …
pub fn numbered(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|n| format!("{{\"n\":{n}}}")).collect()
}

/// Returns the body of the response to a GET on the admin address.
pub fn get(admin: &str, path: &str) -> String {
    outboxd_test_support::http::get(admin, path).split_once("\r\n\r\n").expect("a body").1.into()
}
