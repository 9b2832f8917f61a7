//! The manifest's `[settings]`.

use std::collections::BTreeMap;

const NAMES: [&str; 5] = ["broker", "format", "tasks", "queues", "prefix"];

#[derive(Clone, Copy, PartialEq)]
pub enum Format {
    Celery,
    CeleryOnRabbitMq,
    Sidekiq,
    ActiveJob,
    BullMq,
}

pub struct Settings {
    pub broker: String,
    pub format: Format,
    /// The tasks that a producer may name. One that ends in `*` is a prefix.
    pub tasks: Vec<String>,
    /// The queues that it may name. The first is the default.
    pub queues: Vec<String>,
    /// The start of each key in Redis.
    pub prefix: String,
}

impl Settings {
    pub fn parse(entries: Vec<(String, String)>) -> Result<Settings, String> {
        let mut entries = BTreeMap::from_iter(entries);
        if let Some(name) = entries.keys().find(|name| !NAMES.contains(&name.as_str())) {
            return Err(format!("unknown setting {name:?}; known: {}", NAMES.join(", ")));
        }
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
        Ok(Settings {
            broker: take("broker", None)?,
            format,
            tasks: list("tasks", &take("tasks", None)?)?,
            queues,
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
