//! `outboxd plugin list`: lists the plugins of a running relay.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;

use crate::cli::options::Global;
use crate::cli::settings;
use crate::cli::{output, relay_api};
use outboxd_config::{Overrides, Purpose};

/// Timeout for the relay's response.
const TIMEOUT: Duration = Duration::from_secs(10);

pub async fn list(global: &Global, admin: Option<String>, json: bool) -> anyhow::Result<()> {
    let config =
        settings::load(global, Overrides { admin, ..Overrides::default() }, Purpose::Outbox)?;
    let plugins =
        relay_api::get(&config, relay_api::address(&config)?, "/api/plugins", TIMEOUT).await?;
    if json {
        return output::json(&plugins);
    }
    let rows: Vec<Vec<String>> = plugins.as_array().into_iter().flatten().map(row).collect();
    if rows.is_empty() {
        output::line("no plugins");
        return Ok(());
    }
    let header = [
        "name", "state", "topics", "reaches", "secrets", "limits", "digest", "loaded", "calls",
        "faults", "error",
    ];
    output::line(output::table(&header, &rows));
    Ok(())
}

/// Formats one element of the relay's `/api/plugins` as a table row.
fn row(plugin: &Value) -> Vec<String> {
    let text = |field: &str| plugin[field].as_str().unwrap_or_default().to_owned();
    let number =
        |field: &str| plugin[field].as_u64().map(|number| number.to_string()).unwrap_or_default();
    let prefixed = |field: &str, prefix: &str| {
        let items = plugin[field].as_array().into_iter().flatten().filter_map(Value::as_str);
        items.map(|item| format!("{prefix}{item}")).collect::<Vec<_>>()
    };
    let reaches = [
        prefixed("hosts", ""),
        prefixed("private_networks", ""),
        prefixed("tcp", "tcp://"),
        prefixed("brokers", "broker:"),
    ];
    let secrets = [prefixed("secrets", ""), prefixed("credentials", "credential:")];
    let loaded_at =
        plugin["loaded_at_ms"].as_u64().map(|ms| UNIX_EPOCH + Duration::from_millis(ms));
    let error = match plugin["error"].as_str() {
        Some(error) => format!("rejected: {error}"),
        None => text("last_error"),
    };
    vec![
        text("name"),
        text("state"),
        prefixed("topics", "").join(" "),
        reaches.concat().join(" "),
        secrets.concat().join(" "),
        format_limits(&plugin["limits"]),
        format_digests(plugin),
        loaded_at.map(|at| humantime::format_rfc3339_seconds(at).to_string()).unwrap_or_default(),
        number("calls"),
        number("faults"),
        error,
    ]
}

fn format_limits(limits: &Value) -> String {
    match (
        limits["memory_bytes"].as_u64(),
        limits["cpu_ms"].as_u64(),
        limits["deadline_ms"].as_u64(),
    ) {
        (Some(memory), Some(cpu), Some(deadline)) => {
            let [cpu, deadline] =
                [cpu, deadline].map(|ms| humantime::format_duration(Duration::from_millis(ms)));
            format!("{} MiB, {cpu} of {deadline}", memory >> 20)
        }
        _ => String::new(),
    }
}

/// Formats the plugin's digest, with that of its canary, or of its previous version if it is
/// parked.
fn format_digests(plugin: &Value) -> String {
    let short =
        |digest: &Value| digest.as_str().unwrap_or_default().chars().take(12).collect::<String>();
    let digest = short(&plugin["digest"]);
    let canary = &plugin["canary"];
    if canary["digest"].is_string() {
        format!(
            "{digest}, canary {}: {} calls, {} faults",
            short(&canary["digest"]),
            canary["calls"],
            canary["faults"]
        )
    } else if plugin["state"] == "parked" && plugin["previous"].is_string() {
        format!("{digest}, previous {}", short(&plugin["previous"]))
    } else {
        digest
    }
}
