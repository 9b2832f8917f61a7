//! Reads a job from a payload, and refuses what its worker would reject or ignore.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::settings::{Format, Settings};
use crate::{celery, sidekiq};

/// Ruby parses 100 levels, of which a job's envelope takes some.
const DEPTH_MAX: i32 = 64;

pub struct Job<'a> {
    pub id: &'a str,
    pub task: String,
    pub queue: String,
    /// JSON as the producer wrote it, so that numbers keep their digits.
    pub args: Cow<'a, str>,
    pub kwargs: &'a str,
    pub options: Map<String, Value>,
}

impl<'a> Job<'a> {
    /// Reads a payload that names its task.
    pub fn parse(id: &'a str, payload: &'a [u8], settings: &Settings) -> Result<Job<'a>, String> {
        let format = settings.format;
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(payload)
            .map_err(|_| r#"the payload must be an object such as {"task": "NAME", "args": []}"#)?;
        let mut take =
            |name: &str| fields.remove(name).map(RawValue::get).filter(|json| *json != "null");
        let text = |json: &str| serde_json::from_str::<String>(json).ok();

        let task = take("task").and_then(text).ok_or(
            r#"task must be the name of a task; to take it from the topic, set task = "{topic}" in the settings"#,
        )?;
        let queue = take("queue")
            .map_or(Some(settings.queues[0].clone()), text)
            .ok_or("queue must be a string")?;
        if !settings.queues.contains(&queue) {
            return Err(format!("the queue {queue:?} is not in the setting `queues`"));
        }
        let args = take("args").unwrap_or(if format == Format::BullMq { "{}" } else { "[]" });
        if format != Format::BullMq && !args.starts_with('[') {
            return Err("args must be an array".into());
        }
        let kwargs = match (take("kwargs"), format) {
            (None, _) => "{}",
            (Some(_), Format::Sidekiq | Format::BullMq) => {
                return Err("this format has no kwargs; use args".into());
            }
            (Some(json), _) if json.starts_with('{') => json,
            _ => return Err("kwargs must be an object".into()),
        };
        let mut options = settings.options.clone();
        options.extend(format.options(take("options").unwrap_or("{}"))?);
        if let Some(name) = fields.keys().next() {
            return Err(format!(
                "unknown field {name:?}; known: task, args, kwargs, queue, options"
            ));
        }
        Job { id, task, queue, args: args.into(), kwargs, options }.checked(payload, settings)
    }

    /// Takes the whole payload as the arguments of a task.
    pub fn of_task(
        id: &'a str,
        task: String,
        payload: &'a [u8],
        settings: &Settings,
    ) -> Result<Job<'a>, String> {
        let json = serde_json::from_slice(payload)
            .map(RawValue::get)
            .map_err(|_| "the payload must be JSON")?;
        let (args, kwargs) = match settings.format {
            format if format == Format::BullMq || json.starts_with('[') => (json.into(), "{}"),
            Format::Celery | Format::CeleryOnRabbitMq if json.starts_with('{') => {
                ("[]".into(), json)
            }
            _ => (format!("[{json}]").into(), "{}"),
        };
        let (queue, options) = (settings.queues[0].clone(), settings.options.clone());
        Job { id, task, queue, args, kwargs, options }.checked(payload, settings)
    }

    fn checked(self, payload: &[u8], settings: &Settings) -> Result<Job<'a>, String> {
        let format = settings.format;
        if !settings.allows_task(&self.task) {
            return Err(format!("the task {:?} is not in the setting `tasks`", self.task));
        }
        if depth(payload) > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        for json in [&self.args, self.kwargs] {
            let value = serde_json::from_str(json)
                .map_err(|error| format!("its arguments can't be read: {error}"))?;
            if matches!(format, Format::Celery | Format::CeleryOnRabbitMq)
                && celery::has_typed_value(&value)
            {
                return Err(
                    "an argument has the keys __type__ and __value__, which Celery reserves".into(),
                );
            }
            if let (Format::ActiveJob, Some(key)) = (format, sidekiq::misused_key(&value)) {
                return Err(format!("an argument has the key {key}, which Active Job reserves"));
            }
        }
        Ok(self)
    }
}

/// Returns how deeply valid JSON is nested, without recursion.
fn depth(json: &[u8]) -> i32 {
    let (mut level, mut deepest, mut is_in_string) = (0, 0, false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => level += 1,
            b']' | b'}' if !is_in_string => level -= 1,
            _ => {}
        }
        deepest = deepest.max(level);
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(format: &str, fields: &str) -> Result<String, String> {
        let options =
            if ["sidekiq", "active_job"].contains(&format) { r#"{"retry": true}"# } else { "{}" };
        let entries = [
            ("broker", "b"),
            ("format", format),
            ("tasks", "a, shop.*"),
            ("queues", "q, mail"),
            ("options", options),
        ];
        let settings =
            Settings::parse(entries.map(|(name, value)| (name.into(), value.into())).into())?;
        let payload = format!(r#"{{"task": "shop.ship", {fields}}}"#);
        Job::parse("id", payload.as_bytes(), &settings)
            .map(|job| format!("{} {}", job.queue, job.args))
    }

    #[test]
    fn numbers_keep_their_digits() {
        assert_eq!(
            parse("celery", r#""queue": null, "args": [123456789012345678901, 1.10]"#).unwrap(),
            "q [123456789012345678901, 1.10]"
        );
    }

    fn settings(entries: &[(&str, &str)]) -> Result<Settings, String> {
        let is_sidekiq = entries.iter().any(|(_, value)| ["sidekiq", "active_job"].contains(value));
        let options = if is_sidekiq { r#"{"retry": true}"# } else { "{}" };
        let common = [("broker", "b"), ("task", "{topic}"), ("queues", "q"), ("options", options)];
        let all = common.iter().chain(entries);
        Settings::parse(all.map(|(name, value)| (name.to_string(), value.to_string())).collect())
    }

    #[test]
    fn a_jobs_options_override_the_defaults_which_are_checked_too() {
        let with = |options| settings(&[("format", "bullmq"), ("options", options)]);
        let settings = with(r#"{"attempts": 5, "removeOnComplete": true}"#).unwrap();

        let job = Job::parse("id", br#"{"task": "a", "options": {"attempts": 1}}"#, &settings);

        let options = Value::Object(job.unwrap().options).to_string();
        assert_eq!(options, r#"{"attempts":1,"removeOnComplete":true}"#);
        for invalid in [r#"{"priority": 1}"#, "attempts = 5"] {
            assert!(with(invalid).is_err_and(|why| why.starts_with("setting `options`")));
        }
    }

    #[test]
    fn the_manifest_must_choose_whether_sidekiq_retries() {
        for format in ["sidekiq", "active_job"] {
            let unchosen = settings(&[("format", format), ("options", "{}")]);
            assert!(unchosen.is_err_and(|why| why.contains("`retry`")));
        }
    }

    #[test]
    fn a_whole_payload_becomes_the_arguments() {
        for (format, payload, expected) in [
            ("bullmq", r#" {"a":1} "#, r#"{"a":1} {}"#),
            ("celery", r#"{"a":1}"#, r#"[] {"a":1}"#),
            ("celery", "7", "[7] {}"),
            ("sidekiq", r#"{"a":1}"#, r#"[{"a":1}] {}"#),
            ("active_job", "[1,2]", "[1,2] {}"),
        ] {
            let settings = settings(&[("format", format)]).unwrap();
            let job = Job::of_task("id", "a".into(), payload.as_bytes(), &settings).unwrap();
            assert_eq!(format!("{} {}", job.args, job.kwargs), expected);
        }
    }

    #[test]
    fn an_invalid_job_says_why() {
        let deep = format!(r#""args": {}{}"#, "[".repeat(70), "]".repeat(70));
        for (format, fields, why) in [
            ("celery", r#""task": "ab""#, "`tasks`"),
            ("celery", r#""queue": "admin""#, "`queues`"),
            ("celery", r#""args": {}"#, "an array"),
            ("celery", r#""kwargs": []"#, "an object"),
            ("celery", r#""countdown": 5"#, "countdown"),
            ("celery", r#""options": {"eta": 5}"#, "eta"),
            ("celery", r#""args": [{"__type__": "x", "__value__": 1}]"#, "reserves"),
            ("sidekiq", r#""kwargs": {"a": 1}"#, "no kwargs"),
            ("sidekiq", r#""args": [1e999]"#, "can't be read"),
            ("sidekiq", &deep, "nested"),
            ("active_job", r#""options": {"retry": "5"}"#, "retry"),
            ("active_job", r#""args": [{"_aj_symbol_keys": 5}]"#, "reserves"),
            ("bullmq", r#""options": {"priority": 1}"#, "priority"),
            ("bullmq", r#""options": {"backoff": {"delay": 1}}"#, "backoff"),
        ] {
            assert!(parse(format, fields).unwrap_err().contains(why), "{fields}");
        }
    }
}
