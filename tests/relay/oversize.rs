//! Input above a limit is refused before it fills the memory.

use std::fs::File;
use std::process::Command;

use outboxd_client::{NewMessage, PublishError};
use outboxd_test_support::guests;

use outboxd_test_support::stage::Stage;

const MEMORY_KIB_MAX: u64 = 256 << 10;

#[tokio::main(flavor = "current_thread")]
async fn publish(stage: &Stage, message: NewMessage) -> Result<String, PublishError> {
    let published =
        outboxd_test_support::sql::publish(&stage.database, "outbox", 1 << 20, vec![message])
            .await?;
    Ok(published[0].id.to_string())
}

#[test]
fn a_message_with_huge_headers_dies_alone_and_passes_with_a_higher_payload_max() {
    let stage = Stage::any();
    stage.install("plain", &guests::guest("verbs"), "");
    stage.install("ordered", &guests::guest("verbs"), "ordered = true");
    let with_headers = |bytes: usize| {
        let message = |topic| {
            NewMessage::from_json(topic, "{}").key(bytes.to_string()).header("a", "x".repeat(bytes))
        };
        ["plain", "ordered"].map(|topic| publish(&stage, message(topic)).unwrap())
    };
    let huge = with_headers(4 << 20);
    let large = with_headers(1 << 20);

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(huge.each_ref().map(|id| stage.show(id)["reason"].take()), ["too-large"; 2]);
    assert_eq!(large.map(|id| stage.show(&id)["state"].take()), ["delivered"; 2]);
    let config = std::fs::read_to_string(stage.config()).unwrap();
    std::fs::write(stage.config(), format!("payload_max = \"5MiB\"\n{config}")).unwrap();
    stage.outboxd(&["redrive", &huge[0], &huge[1]]).ok();
    let _relay = stage.relay();
    huge.iter().for_each(|id| assert_eq!(stage.wait_until(id, "delivered")["attempts"], 1));
}

#[test]
fn a_huge_topic_or_key_is_refused_at_publish() {
    let stage = Stage::any();
    let huge = "x".repeat(2 << 20);

    for message in
        [NewMessage::from_json(&huge, "{}"), NewMessage::from_json("orders", "{}").key(&huge)]
    {
        let refusal = publish(&stage, message).unwrap_err().to_string();

        assert!(
            refusal.len() < 300 && (refusal.contains("bytes") || refusal.contains("MiB")),
            "{refusal:.300}"
        );
    }
    assert_eq!(stage.outboxd(&["messages", "list"]).ok(), "no messages\n");
}

/// Makes a file of 1 GiB that takes no room on the disk.
fn huge_file(stage: &Stage, name: &str) {
    let path = stage.path().join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    File::create(path).unwrap().set_len(1 << 30).unwrap();
}

#[test]
fn a_command_refuses_a_huge_file_and_an_endless_stream_in_one_line() {
    let stage = Stage::sqlite();
    huge_file(&stage, "huge");
    std::fs::write(stage.path().join("secret.toml"), "secrets.KEY = { file = \"huge\" }").unwrap();

    for (arguments, words) in [
        ("publish orders --file huge", "payload_max"),
        ("publish orders --file - </dev/zero", "payload_max"),
        ("publish orders --lines </dev/zero", "line 1 of standard input"),
        ("stats --config huge", "at most 4 MiB"),
        ("stats --config /dev/zero", "at most 4 MiB"),
        ("run --once --config secret.toml", "at most 4 MiB"),
        ("plugin build huge --output built.wasm", "at most 64 MiB"),
    ] {
        let script = format!("ulimit -d {MEMORY_KIB_MAX} && exec \"$0\" {arguments}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_outboxd")]).current_dir(stage.path());
        let output = shell.output().unwrap();

        let refusal = String::from_utf8_lossy(&output.stderr);
        assert!(matches!(output.status.code(), Some(1 | 2)), "{arguments}: {output:?}");
        assert!(refusal.contains(words) && refusal.lines().count() == 1, "{arguments}: {refusal}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_relay_refuses_huge_files_of_plugins_and_stays_small() {
    outboxd_test_support::tools::linux_only();
    let stage = Stage::sqlite();
    stage.install_verbs("");
    for name in ["a", "b", "c"] {
        stage.install(name, &guests::guest("verbs"), "");
    }
    let files = [
        ("a.wasm", "at most 64 MiB"),
        ("b.toml", "at most 1 MiB"),
        ("c.tests/one.json", "at most 2 MiB"),
    ];
    files.iter().for_each(|(name, _)| huge_file(&stage, &format!("plugins/{name}")));

    let relay = stage.relay();

    files.iter().for_each(|(_, words)| relay.wait_for_log(words));
    stage.wait_until(&stage.publish("verbs", "{}"), "delivered");
    let status = std::fs::read_to_string(format!("/proc/{}/status", relay.pid())).unwrap();
    let peak_kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    assert!(peak_kib.parse::<u64>().unwrap() < MEMORY_KIB_MAX, "{peak_kib} KiB");
}
