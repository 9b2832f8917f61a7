//! The fields of every `--json` output. New fields are added here. A field that is removed or
//! renamed breaks somebody's script.

use std::collections::BTreeSet;

use outboxd_test_support::guests;
use serde_json::Value;

use outboxd_test_support::stage::Stage;

/// Lists every field of a document, for example `headers.trace` or `[].id`.
fn fields(document: &str) -> String {
    fn collect(value: &Value, path: &str, into: &mut BTreeSet<String>) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    let path =
                        if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                    into.insert(path.clone());
                    collect(value, &path, into);
                }
            }
            Value::Array(items) => {
                items.iter().for_each(|item| collect(item, &format!("{path}[]"), into))
            }
            _ => {}
        }
    }
    let value =
        serde_json::from_str(document).unwrap_or_else(|error| panic!("{error}: {document}"));
    let mut found = BTreeSet::new();
    collect(&value, "", &mut found);
    found.into_iter().collect::<Vec<_>>().join(" ")
}

/// Lists the commands that have `--json`, from the manual page.
fn commands_with_json(manual: &str) -> BTreeSet<String> {
    let synopses = manual.lines().filter(|line| line.contains(r"[\fB\-\-json\fR]"));
    let names = synopses.filter_map(|line| line.strip_prefix(r"\fBoutboxd ")?.split(r"\fR").next());
    names.map(|name| name.replace(r"\-", "-").replace("plugins ", "plugin ")).collect()
}

#[test]
fn the_fields_of_every_json_output_stay_as_they_are() {
    const SUMMARY: &str = "attempts available_at_ms created_at_ms dead_at_ms delivered_at_ms expires_at_ms id key lapses last_error \
                           reason state topic";
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let component = stage.plugins().join("verbs.wasm");
    let component = component.to_str().expect("text");
    let payload = r#"{"do": "cancel", "reason": "gone"}"#;
    let mut pinned = BTreeSet::new();
    let mut answer = |command: &str, args: &[&str]| {
        pinned.insert(command.to_owned());
        let words: Vec<&str> = command.split(' ').collect();
        stage.outboxd(&[&words, args, &["--json"]].concat()).stdout
    };
    let published = answer("publish", &["verbs", "--payload", payload, "--header", "trace=abc"]);
    let id = serde_json::from_str::<Value>(&published).expect("JSON")[0]["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    // A blocked key is listed with its dead letter.
    stage.install("ordered", &guests::guest("verbs"), "topics = [\"ordered\"]\nordered = true\n");
    stage.outboxd(&["publish", "ordered", "--key", "a", "--payload", payload]).ok();
    stage.outboxd(&["run", "--once"]).ok();
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    let mut json = |command: &str, args: &[&str]| fields(&answer(command, args));

    assert_eq!(fields(&published), "[].id [].insertion");
    assert_eq!(
        json("messages list", &[]),
        SUMMARY.split(' ').map(|name| format!("[].{name}")).collect::<Vec<_>>().join(" ")
    );
    let mut of_one: Vec<&str> = SUMMARY.split(' ').collect();
    of_one.extend(["dedup_key", "headers", "headers.trace", "history", "payload", "payload_bytes"]);
    of_one.extend(["payload_base64", "content_type"]);
    of_one.extend(["history[].at_ms", "history[].attempt", "history[].digest", "history[].error"]);
    of_one.extend(["history[].reason", "history[].result", "history[].took_ms"]);
    of_one.extend(["due_at_ms", "redrives", "plugin", "checkpoint", "original", "cause"]);
    of_one.extend(["copies", "follow_ups", "related_incomplete"]);
    of_one.extend(["records", "records[].exchanges", "records[].exchanges_omitted"]);
    of_one.sort_unstable();
    assert_eq!(json("messages show", &[&id]), of_one.join(" "));
    assert_eq!(
        json("stats", &[]),
        "[].blocked_keys [].dead [].delivered [].delivered_is_estimate [].discarded [].held [].is_estimate [].last_error [].oldest_due_ms [].parked [].paused [].pending [].processing \
         [].resting_keys [].scheduled [].topic [].unrouted"
    );
    assert_eq!(
        json("keys", &[]),
        "[].depth [].due_in_ms [].error [].head [].key [].reason [].since_ms [].state [].topic"
    );
    // Some fields are absent here: findings without a problem have no advice, and no plugin version
    // is a canary.
    assert_eq!(json("doctor", &["--plugins", "nowhere"]), "[].advice [].check [].found [].verdict");
    assert_eq!(
        json("plugin list", &["--admin", &admin]),
        "[].brokers [].calls [].canary [].credentials [].digest [].error [].faults [].file [].hosts [].last_error [].limits [].limits.concurrency \
         [].limits.cpu_ms [].limits.deadline_ms [].limits.memory_bytes [].loaded_at_ms [].name [].previous \
         [].private_networks [].secrets [].state [].tcp [].topics"
    );
    assert_eq!(
        json("plugin check", &[component]),
        "brokers bytes compile_ms credentials digest endpoint_hosts exports file goldens hosts imports memory_bytes memory_bytes_at_start private_networks \
         publish schedules secrets start_ms subscribe tcp tcp_denied topics untrusted"
    );
    assert_eq!(
        json("plugin invoke", &[component, "--topic", "verbs", "--payload", payload]),
        "after_ms cpu_us error exchanges exchanges_omitted memory_bytes outcome published requests response_excerpt saved sends"
    );
    assert_eq!(json("ls", &[]), json("messages list", &[]));
    assert_eq!(json("plugins", &["--admin", &admin]), json("plugin list", &["--admin", &admin]));
    assert_eq!(
        json("plugin try", &[component]),
        "[].error [].error_before [].exchanges [].exchanges_omitted [].id [].published [].requests [].result [].sends [].topic"
    );
    assert_eq!(
        json("failures", &[]),
        "groups groups[].attempts groups[].cause groups[].curve groups[].dead groups[].error groups[].example groups[].since_ms \
         groups[].topics groups[].waiting more"
    );
    stage.outboxd(&["pause", "verbs"]).ok();
    assert_eq!(json("changes", &[]), "[].action [].at_ms [].changed [].id [].via [].what [].who");
    const ENDPOINT: &str = "config created_at_ms disabled_at_ms disabled_reason failing_since_ms header_names id last_error \
                            previous_secret_expires_at_ms revision state tenant topics updated_at_ms url";
    assert_eq!(json("endpoints add", &["acme", "http://127.0.0.1:9/"]), "id secret");
    assert_eq!(json("endpoints list", &[]).replace("[].", ""), ENDPOINT);
    let listed: Value =
        serde_json::from_str(&stage.outboxd(&["endpoints", "list", "--json"]).ok()).expect("JSON");
    let endpoint = listed[0]["id"].as_str().expect("an ID");
    assert_eq!(
        json("endpoints show", &[endpoint]),
        ENDPOINT.replace(" disabled_at_ms", " deliveries disabled_at_ms")
    );
    assert_eq!(json("endpoints rotate", &[endpoint]), "id secret");
    let manifest = "endpoints = { tenant = '{key}', catalog = 'events.json' }";
    let catalog = r#"{"paid": {"description": "", "example": {}}}"#;
    std::fs::write(stage.plugins().join("events.json"), catalog).expect("written");
    stage.install("hooks", &guests::guest("verbs"), manifest);
    assert_eq!(
        json("endpoints catalog", &[]).replace("event_types[]", ""),
        "event_types .description .example .fields .name .summary formats"
    );
    assert_eq!(
        pinned,
        commands_with_json(&stage.outboxd(&["man"]).ok()),
        "a command's fields are not pinned here"
    );
}
