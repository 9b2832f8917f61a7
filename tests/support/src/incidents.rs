//! Failed deliveries that tests investigate both on the command line and in a browser.

use serde_json::json;

use crate::guests;
use crate::receiver::{Answer, Receiver};
use crate::stage::Stage;

const LOOPBACK: &str = "[grants]\nhosts = [\"http://127.0.0.1:*\"]\n";

/// Writes the manifest of a webhook into `folder`, below the plugins folder, and returns its path.
pub fn write_hook(stage: &Stage, folder: &str, url: &str) -> String {
    let folder = stage.plugins().join(folder);
    let manifest = format!(
        "component = \"builtin:webhook\"\ntopics = [\"orders\"]\n{LOOPBACK}[settings]\nurl = {url:?}\n"
    );
    std::fs::create_dir_all(&folder)
        .and_then(|()| std::fs::write(folder.join("hook.toml"), manifest))
        .expect("written");
    folder.join("hook.toml").display().to_string()
}

/// Dead-letters three orders, because their target has moved from `/old` to `/new`. Returns their
/// IDs.
pub fn set_up_moved_target(stage: &Stage, target: &Receiver) -> Vec<String> {
    target.answer(|request| {
        if request.path == "/new" { Answer::status(200) } else { Answer::status(410).body("moved") }
    });
    write_hook(stage, "", &target.url("/old?token=canary"));
    let ids = stage.publish_lines(
        "orders",
        &[1041, 1042, 1043].map(|n| json!({ "order": format!("No-{n}") }).to_string()),
    );
    stage.outboxd(&["run", "--once"]).ok();
    ids
}

/// Writes a manifest with the new address into the folder `candidates`, and returns its path.
pub fn write_fixed_plugin(stage: &Stage, target: &Receiver) -> String {
    write_hook(stage, "candidates", &target.url("/new"))
}

/// Installs `verbs`, whose follow-ups of topic `next` go to the subscribers `crm` and `lake`. The
/// target fails the second step of the first message once, and rejects everything for `crm`.
/// Publishes that first message, and returns its ID.
pub fn set_up_plugin_chain(stage: &Stage, target: &Receiver) -> String {
    target.script([Answer::status(200), Answer::status(500)]);
    target.answer(|request| Answer::status(if request.path == "/crm" { 410 } else { 200 }));
    let manifest = format!("{LOOPBACK}publish = [\"next\"]\n[retry]\nmax_attempts = 1");
    stage.install("verbs", &guests::guest("verbs"), &manifest);
    for name in ["crm", "lake"] {
        let url = target.url(&format!("/{name}"));
        let manifest = format!(
            "component = \"builtin:webhook\"\nsubscribe = [\"next\"]\n{LOOPBACK}[settings]\nurl = {url:?}"
        );
        std::fs::write(stage.plugins().join(format!("{name}.toml")), manifest).expect("written");
    }
    stage.publish(
        "verbs",
        &format!(r#"{{"do":"steps","url":{:?},"total":25000000000000000001}}"#, target.url("")),
    )
}

/// Delivers one charge with the response `body`, and dead-letters a second one with a 500. Returns
/// both IDs.
pub fn set_up_two_charges(stage: &Stage, target: &Receiver, body: &str) -> [String; 2] {
    stage.install_verbs("");
    let payload = json!({ "do": "charge", "url": target.url("/charges") }).to_string();
    target.script([Answer::status(201).body(body.to_owned()), Answer::status(500)]);
    std::array::from_fn(|_| {
        let id = stage.publish("verbs", &payload);
        stage.outboxd(&["run", "--once"]).ok();
        id
    })
}
