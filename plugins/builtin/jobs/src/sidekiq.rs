//! Sidekiq's jobs, and those of Active Job inside them.

use outboxd_placeholders::time::rfc3339;
use outboxd_plugin::redis::Write;
use serde_json::{Map, Value, json};

use crate::job::Job;

/// Sidekiq 8 keeps this name as an alias of its own wrapper.
const WRAPPER: &str = "ActiveJob::QueueAdapters::SidekiqAdapter::JobWrapper";

pub fn is_option(name: &str, value: &Value) -> bool {
    name == "retry" && (value.is_boolean() || value.is_u64())
}

/// Returns a key that Active Job reserves, if its value would fail in the worker.
pub fn misused_key(arguments: &Value) -> Option<&str> {
    match arguments {
        Value::Array(items) => items.iter().find_map(misused_key),
        Value::Object(fields) => fields.iter().find_map(|(name, value)| {
            let is_valid = match &**name {
                "_aj_globalid" | "_aj_serialized" => value.is_string(),
                "_aj_symbol_keys" | "_aj_ruby2_keywords" => value.is_array(),
                _ => true,
            };
            if is_valid { misused_key(value) } else { Some(name) }
        }),
        _ => None,
    }
}

pub fn plain(job: &Job<'_>, prefix: &str, now_ms: u64) -> Write {
    enqueue(job, json!({ "class": job.task }), &job.args, prefix, now_ms)
}

pub fn active_job(job: &Job<'_>, prefix: &str, now_ms: u64) -> Write {
    let keywords: Map<String, Value> = serde_json::from_str(job.kwargs).unwrap_or_default();
    let mut arguments = job.args.to_string();
    if !keywords.is_empty() {
        let names = Value::from_iter(keywords.keys().cloned());
        arguments =
            appended(&job.args, &appended(job.kwargs, &format!(r#""_aj_ruby2_keywords":{names}"#)));
    }
    let fields = json!({
        "job_class": job.task,
        "job_id": job.id,
        "queue_name": job.queue,
        "executions": 0,
        "exception_executions": {},
        "enqueued_at": rfc3339(now_ms),
    });
    let inner = appended(&fields.to_string(), &format!(r#""arguments":{arguments}"#));
    enqueue(
        job,
        json!({ "class": WRAPPER, "wrapped": job.task }),
        &format!("[{inner}]"),
        prefix,
        now_ms,
    )
}

fn enqueue(job: &Job<'_>, mut fields: Value, args: &str, prefix: &str, now_ms: u64) -> Write {
    fields["queue"] = json!(job.queue);
    // A job's ID has 24 digits, and the end of a UUID is its random part.
    fields["jid"] = json!(job.id.split('-').skip(1).collect::<String>());
    // Without this field, a worker that lacks the class would drop the job.
    fields["retry"] = job.options["retry"].clone();
    // Sidekiq 8 writes whole milliseconds, and still reads a fraction as seconds.
    let seconds = format!("{}.{:03}", now_ms / 1000, now_ms % 1000);
    let text = appended(
        &fields.to_string(),
        &format!(r#""created_at":{seconds},"enqueued_at":{seconds},"args":{args}"#),
    );
    let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}:") };
    Write::new(job.id).command(["SADD", &format!("{prefix}queues"), &job.queue]).command([
        "LPUSH",
        &format!("{prefix}queue:{}", job.queue),
        &text,
    ])
}

/// Adds items to the text of a JSON array or object.
fn appended(json: &str, items: &str) -> String {
    let (start, end) = json.split_at(json.len() - 1);
    let comma = if start[1..].trim().is_empty() { "" } else { "," };
    format!("{start}{comma}{items}{end}")
}
