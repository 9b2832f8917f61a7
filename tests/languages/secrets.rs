//! Secrets in a JavaScript handler: placeholders, readable secrets and signed tokens.

use std::process::Command;

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::tools::program;
use serde_json::json;

use crate::source::{KEY, Source};

/// The SDK's placeholder, and the one that released handlers may have in their code.
const PLACEHOLDERS: [&str; 2] = ["o.secret('KEY')", "'{{secret:KEY}}'"];

#[test]
fn a_placeholder_is_filled_in_after_a_url_library_has_escaped_it() {
    for placeholder in PLACEHOLDERS {
        let source = Source::new();
        let sends = format!(
            "const key = {placeholder}, headers = {{ authorization: o.setting('auth') }};
            await fetch(new URL(`/bot${{key}}?${{new URLSearchParams({{ key }})}}`, api), {{ headers }});"
        );

        assert_eq!(source.call(&sends, "{}"), "success: ");

        assert_eq!(source.paths(), ["/botkey-4f9c/2a7b?key=key-4f9c%2F2a7b"]);
        assert_eq!(
            source.target.received()[0].header("authorization"),
            Some(&*format!("Bearer {KEY}"))
        );
    }
}

#[test]
fn a_placeholder_that_cannot_be_filled_in_is_never_sent() {
    let source = Source::new();
    for placeholder in PLACEHOLDERS {
        for (sends, error) in [
            ("send('/', { body: JSON.stringify({ key }) })", "inside a body; use readSecret"),
            ("send('/', { body: btoa(`a${key}`) })", "inside a body"),
            ("send('/', { body: new URLSearchParams({ key }) })", "inside a form body"),
            (
                "send('/', { headers: { authorization: `Basic ${btoa(`me:${key}`)}` } })",
                "inside a Basic header",
            ),
            ("send(`/?data=${btoa(key)}`)", "once it is encoded"),
        ] {
            let result = source
                .call(&format!("const key = {placeholder}; await {sends};"), r#""Hi {{name}}""#);

            assert!(
                result.starts_with("retry: ")
                    && result.contains(error)
                    && result.contains("\"KEY\""),
                "{sends}: {result}"
            );
        }
    }
    for (uses, error) in [
        ("o.save({ auth: o.setting('auth') })", "store the secret's name instead"),
        (
            "await crypto.subtle.digest('SHA-256', new TextEncoder().encode(`a${o.secret('KEY')}`))",
            "use readSecret",
        ),
        (
            "await send('/', { headers: { authorization: ['{{', 'secret:KEY}}'].join('') } })",
            "must come from secret()",
        ),
    ] {
        assert!(source.call(uses, "{}").contains(error), "{uses}");
    }
    assert_eq!(source.target.count(), 0);
}

#[test]
fn a_placeholder_from_a_message_or_a_response_is_never_filled_in() {
    let source = Source::new();
    source.target.answer(|_| Answer::status(200).body("{{secret:KEY}}"));
    let payload =
        json!({ "plain": "{{secret:KEY}}", "encoded": "e3tzZWNyZXQ6S0VZfX0=" }).to_string();
    let copies = "await send(`/?a=${text}&b=${encodeURIComponent(text)}`, { body: text, headers: { text, authorization: o.setting('auth') } });";
    let from_response = "await (await fetch(api)).text()";

    for text in ["payload.plain", "atob(payload.encoded)", from_response] {
        assert_eq!(source.call(&format!("const text = {text}; {copies}"), &payload), "success: ");

        let request = source.target.received().pop().unwrap();
        assert_eq!(
            (request.header("text"), &request.body[..]),
            (Some("{{secret:KEY}}"), &b"{{secret:KEY}}"[..])
        );
        assert!(
            !request.path.contains("4f9c")
                && request.header("authorization").unwrap().ends_with(KEY),
            "{request:?}"
        );
    }

    // A handler that writes the placeholder itself can't tell it from such text, so the request is
    // refused.
    source.manifest("");
    let manifest = source.stage.plugins().join("orders.toml");
    std::fs::write(
        &manifest,
        std::fs::read_to_string(&manifest).unwrap().replace("{{secret:KEY}}", ""),
    )
    .unwrap();
    for (text, payload) in [("payload.plain", &*payload), (from_response, "{}")] {
        let result = source.call(
            &format!(
                "o.log('{{{{secret:KEY}}}}'); await send('/', {{ headers: {{ text: {text} }} }});"
            ),
            payload,
        );

        assert!(result.contains("cannot supply a secret's placeholder"), "{result}");
    }
}

#[test]
fn a_secret_is_readable_only_if_both_files_allow_it_and_stays_redacted() {
    let source = Source::new();
    let reads = "const key = o.readSecret('KEY'); await send('/', { body: key }); throw o.cancel(`${key} ${btoa(key)}`);";
    assert!(source.call(reads, "{}").contains("reading the secret \"KEY\" is not granted"));

    source.manifest("read_secrets = ['KEY']");
    assert!(source.call(reads, "{}").starts_with("cancel: [secret] [secret]"));
    assert_eq!(source.target.received()[0].body, KEY);

    source.stage.replace_setting("read_secrets = ['KEY']", "");
    assert!(source.call(reads, "{}").contains("add it to [sandbox] read_secrets of outboxd.toml"));
    assert_eq!(source.target.count(), 1);
}

#[test]
fn node_verifies_a_token_of_each_algorithm() {
    let source = Source::new();
    let node = |script: &str| {
        let mut node = Command::new(program("node", "nodejs"));
        let output = node.args(["-e", script]).current_dir(source.stage.path()).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let signs = "await send('/', { body: o.signJwt({ iss: 'é' }, { secret: 'KEY', algorithm: payload, header: { kid: '7' } }) });";
    for (algorithm, key, format, file) in [
        ("RS256", "'rsa', { modulusLength: 2048 }", "pkcs1", "pem"),
        (
            "RS256",
            "'rsa', { modulusLength: 2048 }",
            "pkcs8",
            "JSON.stringify({ private_key: pem })",
        ),
        ("ES256", "'ec', { namedCurve: 'P-256' }", "pkcs8", r"pem.replaceAll('\n', '\\n')"),
        ("EdDSA", "'ed25519'", "pkcs8", "pem"),
    ] {
        node(
            &format!(
            "const pem = crypto.generateKeyPairSync({key}).privateKey.export({{ type: '{format}', format: 'pem' }});
            fs.writeFileSync('key.pem', pem); fs.writeFileSync('key', {file});"
        )
            .replace("crypto.", "require('crypto')."),
        );

        assert_eq!(source.call(signs, &format!("{algorithm:?}")), "success: ");

        let token = String::from_utf8(source.target.received().pop().unwrap().body.into()).unwrap();
        let verified = node(&format!(
            "const [parts, key] = ['{token}'.split('.'), {{ key: fs.readFileSync('key.pem'), dsaEncoding: 'ieee-p1363' }}];
            const [header, claims, signature] = parts.map((part) => Buffer.from(part, 'base64url'));
            const content = Buffer.from(parts.slice(0, 2).join('.'));
            console.log(require('crypto').verify('{algorithm}' === 'EdDSA' ? null : 'sha256', content, key, signature), `${{header}}${{claims}}`);"
        ));
        assert_eq!(
            verified.trim(),
            format!(r#"true {{"typ":"JWT","kid":"7","alg":"{algorithm}"}}{{"iss":"é"}}"#)
        );
    }
    assert!(source.call(signs, "\"RS256\"").contains("secret \"KEY\" is not a key for RS256"));
}
