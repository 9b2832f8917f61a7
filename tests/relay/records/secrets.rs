//! A record hides what a handler uses as a credential, and shows the values of its message.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::dump;
use serde_json::json;

use super::*;

/// Responses of logins and secret stores. `@` stands for the credential.
const SOURCES: [&str; 8] = [
    r#"{"sessionId":"@"}"#,
    r#"{"data":{"ticket":"@","ttl":60}}"#,
    r#"{"SecretString":"@"}"#,
    r#"{"SecretString":"{\"crm\":\"@\"}"}"#,
    r#"{"value":"@","id":"crm"}"#,
    r#"["@"]"#,
    "<LoginResult><Sid>@</Sid></LoginResult>",
    "@",
];

const USES: usize = 10;

/// Fetches a credential, and sends it with each ID of the payload in another part of the request.
const HANDLER: &str = "const text = await (await fetch(`${url}/login/${data.n}`)).text();
    const key = text.slice(data.start, data.end), escaped = encodeURIComponent(key);
    const [path, query, field, header] = data.ids;
    const use = [
        { headers: { authorization: 'Bearer ' + key } },
        { headers: { authorization: 'Token ' + key } },
        { headers: { authorization: 'Basic ' + btoa('api:' + key) } },
        { headers: { authorization: 'Basic ' + btoa(key + ':') } },
        { headers: { 'x-api-key': key } },
        { headers: { 'x-session-id': key } },
        { headers: { cookie: 'theme=dark; sid=' + key } },
        { query: '&access_token=' + escaped },
        { body: JSON.stringify({ order: field, api_key: key }) },
        { body: `order=${field}&password=${escaped}` },
    ][data.use];
    const response = await fetch(`${url}/orders/${path}/ship?ref=${query}${use.query ?? ''}`, {
        method: 'POST',
        headers: { 'x-order-id': header, ...use.headers },
        body: use.body ?? JSON.stringify({ order: field }),
    });
    o.log('used ' + key);
    if (data.fails) throw o.cancel('rejected ' + key);";

fn text(rng: &mut Rng, alphabet: &str, length: usize) -> String {
    (0..length).map(|_| char::from(*rng.choice(alphabet.as_bytes()).unwrap())).collect()
}

const HEX: &str = "0123456789abcdef";
const BASE62: &str = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// The formats that IDs and credentials share, so that the format never reveals which one a value
/// is.
pub fn random_value(rng: &mut Rng) -> String {
    match rng.usize(..6) {
        0 => [8, 4, 4, 4, 12].map(|length| text(rng, HEX, length)).join("-"),
        1 => text(rng, HEX, 24),
        2 => text(rng, HEX, 40),
        3 => format!("01{}", text(rng, "0123456789ABCDEFGHJKMNPQRSTVWXYZ", 24)),
        4 => format!("pi_{}", text(rng, BASE62, 24)),
        _ => text(rng, BASE62, 22),
    }
}

#[test]
fn no_fetched_credential_is_kept_and_every_id_of_the_payload_is_readable() {
    let mut rng = Rng::with_seed(1);
    let stage = Stage::any();
    let target = Receiver::start();
    let mut credentials = Vec::new();
    let mut responses = Vec::new();
    let mut payloads = Vec::new();
    for n in 0..SOURCES.len() * USES {
        let source = SOURCES[n / USES];
        let credential = match rng.usize(..6) {
            0 => STANDARD.encode(rng.u128(..).to_le_bytes()),
            _ => random_value(&mut rng),
        };
        let start = source.find('@').unwrap();
        let ids = [(); 4].map(|()| random_value(&mut rng));
        let end = start + credential.len();
        payloads.push(json!({ "n": n, "start": start, "end": end, "use": n % USES, "ids": ids, "fails": rng.bool() }));
        responses.push(source.replace('@', &credential));
        credentials.push(credential);
    }
    target.answer(move |request| match request.path.strip_prefix("/in/login/") {
        Some(n) => Answer::status(200).body(responses[n.parse::<usize>().unwrap()].clone()),
        None => Answer::status(200),
    });
    let topics = ["full", "summary"];
    for topic in topics {
        manifest(&stage, &format!("plugins/{topic}"), &target, &format!("record = '{topic}'"));
        handler(&stage, &format!("plugins/{topic}"), HANDLER);
    }
    // A relay remembers the credentials that it has seen, so each one is sent only once.
    let topic_of = Vec::from_iter(payloads.iter().map(|_| topics[rng.usize(..2)]));
    for topic in topics {
        let own = payloads.iter().zip(&topic_of).filter(|(_, own)| **own == topic);
        stage.publish_lines(topic, &Vec::from_iter(own.map(|(payload, _)| payload.to_string())));
    }

    let log = stage.outboxd(&["run", "--once"]).stderr;

    assert_eq!(target.count(), 2 * payloads.len());
    let kept = dump(&stage.database) + &log;
    for (credential, payload) in credentials.iter().zip(&payloads) {
        assert!(!kept.contains(&credential[4..18]), "{credential} of {payload} is kept");
    }
    let with_checksum =
        Vec::from_iter(kept.match_indices(r#"sent"#).filter(|(at, _)| kept[..*at].ends_with('"')));
    assert_eq!(
        with_checksum.len(),
        SOURCES.len() * (USES - 2),
        "a body with a credential has no checksum"
    );
    for listed in list(&stage, &["--limit", "100"]) {
        let message = stage.show(listed["id"].as_str().unwrap());
        let payload: Value = serde_json::from_str(message["payload"].as_str().unwrap()).unwrap();
        // On a busy machine, a release may come first.
        let record =
            message["records"].as_array().unwrap().last().unwrap()["exchanges"].to_string();
        let recorded = if message["topic"] == "full" { 4 } else { 2 };
        for id in payload["ids"].as_array().unwrap().iter().take(recorded) {
            assert_contains(&record, &[id.as_str().unwrap()]);
        }
    }
}

#[test]
fn a_password_is_masked_in_a_body_that_equals_the_payload() {
    let stage = Stage::any();
    let target = Receiver::start();
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}record = 'full'"));
    let id = stage.publish("orders", r#"{"order":7,"password":"Xk3vQ9mZp2Lw"}"#);

    run(&stage, "run --once");

    assert_eq!(
        exchanges(&stage, &id)[0]["content"]["body"],
        r#"{"order":7,"password":"[secret]"}"#
    );
}

#[test]
fn a_compressed_response_is_decoded_and_redacted() {
    let stage = Stage::any();
    let target = Receiver::start();
    let gzip = "H4sIAAAAAAACA6tWSi0qyi9SslIqyS9JzFHILS0uUUhKVSjIL84sySxLVdJRKkgsLi7PL0oBqskozStJLTKCUkq1AF/OuEc+AAAA";
    target.script([Answer::status(422)
        .header("content-encoding", "gzip")
        .body(STANDARD.decode(gzip).unwrap())]);
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}retry.max_attempts = 1"));
    let id = stage.publish("orders", "{}");

    run(&stage, "run --once");

    assert_eq!(
        exchanges(&stage, &id)[0]["response"],
        r#"{"error":"total must be positive","password":"[secret]"}"#
    );
}
