//! The manifest's `[settings]`.

use std::collections::BTreeMap;

use outboxd_placeholders::Template;
use serde_json::{Map, Value};

use crate::{bullmq, sidekiq};

const NAMES: [&str; 7] = ["broker", "format", "task", "tasks", "queues", "options", "prefix"];

#[derive(Clone, Copy, PartialEq)]
pub enum Format {
    Celery,
    CeleryOnRabbitMq,
    Sidekiq,
    ActiveJob,
    BullMq,
}

impl Format {
    /// Reads a JSON object of options, and refuses those that the worker would ignore.
    pub fn options(self, json: &str) -> Result<Map<String, Value>, String> {
        let options: Map<String, Value> =
            serde_json::from_str(json).map_err(|_| "options must be a JSON object")?;
        let is_supported = match self {
            Format::Celery | Format::CeleryOnRabbitMq => |_: &str, _: &Value| false,
            Format::Sidekiq | Format::ActiveJob => sidekiq::is_option,
            Format::BullMq => bullmq::is_option,
        };
        match options.iter().find(|(name, value)| !is_supported(name, value)) {
            Some((name, value)) => Err(format!(
                "the option {name:?} with the value {value} is not supported; see docs/guides/jobs.md"
            )),
            None => Ok(options),
        }
    }
}

pub struct Settings {
    pub broker: String,
    pub format: Format,
    /// Set if it names the task. The whole payload is then the arguments.
    pub task: Option<Template>,
    /// The tasks that a producer may name. One that ends in `*` is a prefix.
    pub tasks: Vec<String>,
    /// The queues that it may name. The first is the default.
    pub queues: Vec<String>,
    /// A job's own options override these.
    pub options: Map<String, Value>,
    /// The start of each key in Redis.
    pub prefix: String,
}

impl Settings {
    pub fn parse(entries: Vec<(String, String)>) -> Result<Settings, String> {
        let mut entries = BTreeMap::from_iter(entries);
        if let Some(name) = entries.keys().find(|name| !NAMES.contains(&name.as_str())) {
            return Err(format!("unknown setting {name:?}; known: {}", NAMES.join(", ")));
        }
        let task =
            entries.remove("task").map(|task| Template::setting("task", &task)).transpose()?;
        let mut take = |name: &str, default: Option<&str>| {
            entries
                .remove(name)
                .or(default.map(Into::into))
                .ok_or_else(|| format!("setting `{name}` is required"))
        };
        let (format, queue, prefix) = match &*take("format", None)? {
            "celery" => (Format::Celery, Some("celery"), ""),
            "sidekiq" => (Format::Sidekiq, Some("default"), ""),
            "active_job" => (Format::ActiveJob, Some("default"), ""),
            "bullmq" => (Format::BullMq, None, "bull"),
            other => {
                return Err(format!(
                    "setting `format` is {other:?}; use celery, sidekiq, active_job or bullmq"
                ));
            }
        };
        let queues = list("queues", &take("queues", queue)?)?;
        if let Some(queue) = queues
            .iter()
            .find(|queue| queue.contains('*') || (format == Format::BullMq && queue.contains(':')))
        {
            return Err(format!("setting `queues` has {queue:?}; write each queue's own name"));
        }
        let options = format
            .options(&take("options", Some("{}"))?)
            .map_err(|why| format!("setting `options`: {why}"))?;
        if matches!(format, Format::Sidekiq | Format::ActiveJob) && !options.contains_key("retry") {
            return Err(r#"a job's `retry` overrides that of its Sidekiq class, so choose it: set options = '{"retry": true}', or false or a number"#.into());
        }
        Ok(Settings {
            broker: take("broker", None)?,
            format,
            tasks: list("tasks", &take("tasks", task.as_ref().map(|_| "*"))?)?,
            task,
            queues,
            options,
            prefix: take("prefix", Some(prefix))?,
        })
    }

    pub fn allows_task(&self, task: &str) -> bool {
        !task.is_empty()
            && self.tasks.iter().any(|allowed| {
                allowed.strip_suffix('*').map_or(allowed == task, |prefix| task.starts_with(prefix))
            })
    }
}

fn list(name: &str, text: &str) -> Result<Vec<String>, String> {
    let items = Vec::from_iter(text.split(',').map(|item| item.trim().to_owned()));
    if items.iter().any(String::is_empty) {
        return Err(format!("setting `{name}` has an empty name; separate the names with commas"));
    }
    Ok(items)
}
