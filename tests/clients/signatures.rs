//! Signatures of the webhook plugin, checked by the libraries that receivers use.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::tools::{program, tool};
use outboxd_test_support::{guests, wait_for};
use serde_json::{Value, json};
use uuid::Uuid;

use outboxd_test_support::stage::{PATIENCE, Stage};

const NEW: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// A key without its padding, as some services write it.
const OLD: &str = "whsec_b3VyIG9sZCBrZXkgb2YgMjQgYnl0ZXM";
/// Keys as `openssl rand -base64 24` and `openssl rand -hex 16` print them. Both can be read as
/// text and as base64.
const BARE: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const HEX: &str = "0f1e2d3c4b5a69788796a5b4c3d2e1f0";
/// The first key pair of RFC 8032, section 7.1.
const PRIVATE: &str = "whsk_nWGxne/9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A=";
const PUBLIC: &str = "whpk_11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=";
const PAYLOAD: &str = r#"{"order": 7,  "note": "naïve – “quoted”", "total": 1.50}"#;

/// Secrets by name.
const SECRETS: [(&str, &str); 5] =
    [("NEW", NEW), ("OLD", OLD), ("PRIVATE", PRIVATE), ("BARE", BARE), ("HEX", HEX)];

/// Delivers a message that is signed with the [`SECRETS`] in `setting`, and returns the requests.
/// The receiver sends `answers` as its first responses.
fn deliver_signed(setting: &str, answers: Vec<Answer>) -> Vec<Received> {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.script(answers);
    let each = |line: fn(&str) -> String| SECRETS.map(|(name, _)| line(name)).concat();
    stage.configure(&format!(
        "[secrets]\n{}",
        each(|name| format!("{name} = {{ env = \"{name}\" }}\n"))
    ));
    let manifest = format!(
        "topics = [\"orders\"]\n[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\n{1}\
         [retry]\nmax = \"5s\"\n[settings]\nurl = \"{0}/hooks\"\nsecret = \"{setting}\"\n",
        receiver.url(""),
        each(|name| format!("{name} = []\n")),
    );
    stage.install("webhook", &guests::plugin("webhook"), &manifest);
    let id = stage.publish("orders", PAYLOAD);
    let _relay = stage.relay_in(&SECRETS);
    stage.wait_until(&id, "delivered");
    receiver.received()
}

fn request(received: &Received, secret: &str) -> Value {
    let headers: BTreeMap<&str, &str> = received
        .headers
        .keys()
        .filter_map(|name| Some((name.as_str(), received.header(name.as_str())?)))
        .collect();
    // The JavaScript library needs the padding.
    let secret = if secret == OLD { format!("{OLD}=") } else { secret.into() };
    json!({ "secret": secret, "headers": headers, "body": String::from_utf8_lossy(&received.body) })
}

/// Checks a request with a verifier, which must then have read the body.
fn run_verifier(verifier: &mut Command, request: &Value) -> Result<(), String> {
    verifier.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = verifier.spawn().expect("the verifier starts");
    child.stdin.take().expect("a pipe").write_all(request.to_string().as_bytes()).expect("written");
    let output = child.wait_with_output().expect("the verifier ends");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    let read: Value = serde_json::from_slice(&output.stdout).expect("the body as JSON");
    assert_eq!(read, serde_json::from_str::<Value>(PAYLOAD).expect("JSON"));
    Ok(())
}

fn script(program: impl AsRef<Path>, name: &str) -> Command {
    let mut command = Command::new(program.as_ref());
    command.arg(outboxd_test_support::repository().join("tests/clients/verify").join(name));
    command
}

fn python_verifier() -> Command {
    script(tool("python").join("bin/python"), "official.py")
}

fn javascript_verifier() -> Command {
    let folder = tool("node");
    let mut command = script(program("node", "nodejs"), "official.js");
    command.env("NODE_PATH", folder.join("node_modules"));
    command
}

#[test]
fn the_official_python_and_javascript_libraries_accept_only_a_valid_signature() {
    let [received] = &deliver_signed("NEW", vec![])[..] else { panic!("one request") };
    let genuine = request(received, NEW);
    let mut forged = genuine.clone();
    let mut late = genuine.clone();
    forged["body"] = json!(PAYLOAD.replace('7', "8"));
    late["headers"]["webhook-timestamp"] = json!("1700000000");

    for verifier in [python_verifier, javascript_verifier] {
        assert_eq!(run_verifier(&mut verifier(), &genuine), Ok(()), "{genuine:#}");
        for (refused, why) in [
            (&forged, "No matching signature"),
            (&late, "too old"),
            (&request(received, OLD), "No matching signature"),
        ] {
            let error = run_verifier(&mut verifier(), refused).expect_err(why);
            assert!(error.contains(why), "{error}");
        }
    }
}

#[test]
fn during_a_key_rotation_receivers_can_verify_with_either_key() {
    let [received] = &deliver_signed("NEW OLD PRIVATE", vec![])[..] else { panic!("one request") };

    let signatures = received.header("webhook-signature").expect("signed");
    let kinds: Vec<&str> =
        signatures.split(' ').filter_map(|one| Some(one.split_once(',')?.0)).collect();
    assert_eq!(kinds, ["v1", "v1", "v1a"], "{signatures}");
    for verifier in [python_verifier, javascript_verifier] {
        for secret in [NEW, OLD] {
            assert_eq!(
                run_verifier(&mut verifier(), &request(received, secret)),
                Ok(()),
                "{secret}"
            );
        }
    }
}

#[test]
fn a_key_without_its_prefix_is_verified_by_the_official_libraries_and_by_receivers_that_use_its_text()
 {
    for (name, key) in [("BARE", BARE), ("HEX", HEX)] {
        let [received] = &deliver_signed(name, vec![])[..] else { panic!("one request") };

        for verifier in [python_verifier, javascript_verifier] {
            assert_eq!(run_verifier(&mut verifier(), &request(received, key)), Ok(()), "{name}");
        }
        assert_eq!(
            received.verify(&format!("whsec_{key}")),
            Ok(()),
            "decoded, as the libraries do"
        );
        assert_eq!(received.verify(key), Ok(()), "as text");
    }
}

#[test]
fn a_401_explains_that_the_secret_can_be_read_as_text_or_base64() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(401).body("bad signature"));
    stage.configure("[secrets]\nHEX = { env = \"HEX\" }");
    let manifest = format!(
        "topics = [\"orders\"]\n[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nHEX = []\n[retry]\nmax_attempts = 1\n\
         [settings]\nurl = \"{0}/hooks\"\nsecret = \"HEX\"\n",
        receiver.url("")
    );
    stage.install("webhook", &guests::plugin("webhook"), &manifest);
    let id = stage.publish("orders", PAYLOAD);
    let _relay = stage.relay_in(&[("HEX", HEX)]);

    let message = stage.wait_until(&id, "dead");

    let error = message["last_error"].as_str().expect("an error");
    assert!(
        error.starts_with(
            "responded with 401: bad signature (secret \"HEX\" can be read as text and as base64"
        ),
        "{error}"
    );
}

#[test]
fn an_asymmetric_signature_is_verified_with_the_public_key() {
    let [received] = &deliver_signed("PRIVATE", vec![])[..] else { panic!("one request") };
    let genuine = request(received, PUBLIC);
    let mut forged = genuine.clone();
    forged["body"] = json!("{}");

    assert!(
        received.header("webhook-signature").is_some_and(|signature| signature.starts_with("v1a,"))
    );
    assert_eq!(
        run_verifier(&mut script(program("node", "nodejs"), "ed25519.js"), &genuine),
        Ok(())
    );
    let refusal = run_verifier(&mut script(program("node", "nodejs"), "ed25519.js"), &forged)
        .expect_err("forged");
    assert!(refusal.contains("no matching signature"), "{refusal}");
}

#[test]
fn every_attempt_has_the_same_id_but_its_own_timestamp_and_signature() {
    let received = deliver_signed("NEW", vec![Answer::status(503).header("retry-after", "2")]);
    let [first, second] = &received[..] else { panic!("two requests") };

    let header =
        |received: &Received, name: &str| received.header(name).unwrap_or_default().to_owned();
    let second_of = |received: &Received| {
        header(received, "webhook-timestamp").parse::<u64>().expect("a number")
    };
    assert_eq!(first.id(), second.id());
    assert!(Uuid::parse_str(first.id()).is_ok(), "and so without a dot: {}", first.id());
    assert_eq!(header(first, "idempotency-key"), first.id());
    assert!(second_of(second) > second_of(first), "{received:#?}");
    assert_ne!(header(first, "webhook-signature"), header(second, "webhook-signature"));
    assert_eq!((first.verify(NEW), second.verify(NEW)), (Ok(()), Ok(())));
}

/// Makes an outbox whose plugin sends `orders` to endpoints, and imports one with `secret`.
/// Returns its ID.
fn import_endpoint(stage: &Stage, receiver: &Receiver, secret: &str) -> String {
    let manifest = format!(
        "component = 'builtin:webhook'\nendpoints.tenant = '{{key}}'\ngrants.endpoints.hosts = ['{}']",
        receiver.url("")
    );
    std::fs::write(stage.plugins().join("orders.toml"), manifest).unwrap();
    let add = format!(
        "insert into outbox_endpoint_call (action, tenant, url, secret) values ('add', 'acme', '{}', '{secret}')",
        receiver.url("/")
    );
    execute(&stage.database, &add);
    let listed: Value = stage.outboxd(&["endpoints", "list", "--json"]).ok().parse().unwrap();
    listed[0]["id"].as_str().unwrap().into()
}

fn publish_for_endpoint(stage: &Stage, receiver: &Receiver) -> Received {
    let id = stage.outboxd(&["publish", "orders", "--key", "acme", "--payload", PAYLOAD]).ok();
    let find = || receiver.received().into_iter().find(|request| request.id() == id.trim());
    assert!(wait_for(PATIENCE, || find().is_some()));
    find().unwrap()
}

#[test]
fn an_endpoint_with_an_imported_private_key_is_verified_with_the_public_key() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    import_endpoint(&stage, &receiver, PRIVATE);
    let _relay = stage.relay();

    let signed = request(&publish_for_endpoint(&stage, &receiver), PUBLIC);

    assert_eq!(run_verifier(&mut script(program("node", "nodejs"), "ed25519.js"), &signed), Ok(()));
}

#[test]
fn the_official_library_verifies_through_sealing_a_rotation_a_new_key_and_restarts() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let id = import_endpoint(&stage, &receiver, OLD);
    let verify = |secrets: &[&str]| {
        let received = publish_for_endpoint(&stage, &receiver);
        for secret in secrets {
            assert_eq!(run_verifier(&mut python_verifier(), &request(&received, secret)), Ok(()));
        }
    };
    let wait_until_sealed = || {
        let count = "select count(*) from outbox_endpoints where secret = ''";
        assert!(wait_for(PATIENCE, || number(&stage.database, count) == 1));
    };

    stage.endpoint_keys(&["first"]);
    let relay = stage.relay();
    verify(&[OLD]);
    wait_until_sealed();
    verify(&[OLD]);
    let rotate = format!(
        "insert into outbox_endpoint_call (action, tenant, id, secret) values ('rotate', 'acme', '{id}', '{NEW}')"
    );
    execute(&stage.database, &rotate);
    verify(&[OLD, NEW]);
    wait_until_sealed();
    relay.terminate();

    stage.endpoint_keys(&["second", "first"]);
    let relay = stage.relay();
    verify(&[OLD, NEW]);
    assert_eq!(stage.outboxd(&["endpoints", "reseal"]).ok(), "sealed 1 endpoint\n");
    verify(&[OLD, NEW]);
    relay.kill();

    stage.endpoint_keys(&["second"]);
    let _relay = stage.relay();
    verify(&[OLD, NEW]);
}

#[test]
fn each_format_of_the_migration_guide_is_accepted_by_its_vendors_library() {
    let guide = include_str!("../../docs/guides/migrating-webhooks.md");
    let formats = guide.split("```toml\n").skip(1).map(|block| block.split_once("```").unwrap().0);
    let vendors = [("stripe", NEW), ("github", "It's a Secret to Everybody"), ("svix", NEW)];
    assert_eq!(formats.clone().count(), vendors.len());

    for (format, (vendor, secret)) in formats.zip(vendors) {
        let stage = Stage::sqlite();
        let receiver = Receiver::start();
        let manifest = format!(
            "component = 'builtin:webhook'\ngrants.endpoints.hosts = ['{}']\n{format}",
            receiver.url("")
        );
        std::fs::write(stage.plugins().join("orders.toml"), manifest).unwrap();
        let file = stage.plugins().join("secret.txt");
        let with_secret = |args: &[&str], secret: &str| {
            std::fs::write(&file, secret).unwrap();
            stage
                .outboxd(
                    &[&["endpoints"], args, &["--json", "--secret-file", file.to_str().unwrap()]]
                        .concat(),
                )
                .ok()
        };
        let accepts = |secret: &str| {
            stage
                .outboxd(&["publish", "orders", "--header", "tenant=acme", "--payload", PAYLOAD])
                .ok();
            stage.outboxd(&["run", "--once"]).ok();
            let mut verifier = script(program("node", "nodejs"), "vendors.js");
            verifier.arg(vendor).env("NODE_PATH", tool("node").join("node_modules"));
            run_verifier(&mut verifier, &request(receiver.received().last().unwrap(), secret))
        };

        let added: Value =
            serde_json::from_str(&with_secret(&["add", "acme", &receiver.url("/")], secret))
                .unwrap();
        assert_eq!(accepts(secret), Ok(()), "{vendor}");
        assert!(
            accepts(OLD).is_err_and(|error| error.to_lowercase().contains("signature")),
            "{vendor}"
        );

        let rotated = NEW.replace('M', "N");
        with_secret(&["rotate", added["id"].as_str().unwrap()], &rotated);
        assert_eq!(
            (accepts(&rotated), accepts(secret).is_ok()),
            (Ok(()), vendor != "github"),
            "{vendor}"
        );
    }
}
