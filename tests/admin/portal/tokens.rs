//! The tokens and the settings that the portal refuses, and its sessions.

use axum::body::Body;
use axum::http::Request;
use outboxd_test_support::portal::{KEY, claims, from_now, install, sign, token};
use outboxd_test_support::stage::Stage;
use serde_json::json;

use super::fixture::{Fixture, SETTINGS, Session, URL, api_request, writer};

#[test]
fn a_wrong_token_is_refused_with_the_reason() {
    let portal = Fixture::new();
    let valid = claims(URL, "acme", json!({}));
    let with = |changes| token(URL, "acme", changes);
    let unsigned = sign("none", &valid, KEY).rsplit_once('.').unwrap().0.to_owned() + ".";

    for (token, expected) in [
        (sign("HS512", &valid, KEY), "algorithm must be HS256"),
        (sign("RS256", &valid, KEY), "algorithm must be HS256"),
        (unsigned, "with HS256"),
        (sign("HS256", &valid, "another-key-that-also-has-32-bytes"), "another key"),
        (with(json!({ "aud": "https://app.example.com" })), "\"aud\" must be"),
        (with(json!({ "aud": null })), "no valid \"aud\""),
        (with(json!({ "sub": "" })), "\"sub\" must have"),
        (with(json!({ "sub": null })), "no string in \"sub\""),
        (with(json!({ "sub": 7 })), "no string in \"sub\""),
        (with(json!({ "user": 7 })), "its \"user\" is invalid"),
        (with(json!({ "exp": null })), "no valid \"exp\""),
        (with(json!({ "exp": from_now(2 * 3600) })), "more than an hour"),
        (with(json!({ "nbf": from_now(2000) })), "in the future"),
        (with(json!({ "scope": "admin" })), "\"scope\""),
        (with(json!({ "outbox": "eu" })), "must not have \"outbox\""),
        (with(json!({ "user": "a".repeat(4000) })), "larger than"),
        ("a.b.c".into(), "must be a JWT"),
    ] {
        for (path, body) in [("/api/endpoints", None), ("/session", Some(json!({})))] {
            let response = portal.send(api_request(&token, path, body));

            assert_eq!((response.status.as_u16(), &*response.cookie), (401, ""), "{expected}");
            assert!(
                response.json()["error"].as_str().unwrap().contains(expected),
                "{}",
                response.text
            );
        }
    }
    for changes in
        [json!({ "exp": from_now(3600) as f64 + 0.5 }), json!({ "aud": [format!("{URL}/")] })]
    {
        assert_eq!(portal.send(api_request(&with(changes), "/api/endpoints", None)).status, 200);
    }
}

#[test]
fn a_session_has_its_own_path_and_a_cookie_that_opens_nothing_else() {
    let portal = Fixture::new();
    let token = writer("acme");
    let acme = Session::of(&token);
    let globex = Session::of(&writer("globex"));

    let opened = portal.send(api_request(&token, "/session", Some(json!({}))));

    assert_eq!(opened.json()["location"], format!("{}/endpoints", acme.path));
    assert!(opened.cookie.starts_with(&format!("{}; Path={}; Max-Age=", acme.cookie, acme.path)));
    assert!(opened.cookie.ends_with("; HttpOnly; SameSite=Strict; Secure"), "{}", opened.cookie);
    assert!(opened.policy.ends_with("frame-ancestors https://app.example.com"));
    let mixed = Session { cookie: globex.cookie, path: acme.path };
    let page = portal.page(&mixed, "/endpoints");
    assert_eq!(page.status, 401);
    assert_eq!(page.link("[data-expired] a"), "https://app.example.com/hooks");
    let by_cookie = Request::get("/api/endpoints").header("cookie", acme.cookie);
    assert_eq!(portal.send(by_cookie.body(Body::empty()).unwrap()).status, 401);
}

#[test]
fn unsafe_settings_are_refused() {
    let stage = Stage::sqlite();
    let key = format!("{{ file = {:?} }}", stage.path().join("portal.key"));
    std::fs::write(stage.path().join("short"), &KEY[1..]).unwrap();

    for (old, new, expected) in [
        ("portal.key", "short".into(), "key 1 is under 32 bytes"),
        (&format!("keys = [{key}]"), String::new(), "must list a key"),
        (&key, "'in-the-file'".into(), "list of tables"),
        ("admin = ", format!("admin_token = {key}\nadmin = "), "also an admin token"),
        ("admin = ", format!("admin_read_only_token = {key}\nadmin = "), "also an admin token"),
        (URL, "http://webhooks.example.com".into(), "must start with https://"),
        (URL, format!("{URL}/portal"), "without a path"),
        ("https://app.example.com/hooks", "javascript:alert(1)".into(), "is not a URL"),
    ] {
        install(&stage, SETTINGS);
        stage.replace_setting(old, &new);

        let error = stage.outboxd(&["run", "--check"]).fails(2);

        assert!(error.contains(expected), "{error}");
        assert!(!error.contains(&KEY[1..]), "{error}");
    }
    install(&stage, SETTINGS);
    let printed = stage.outboxd(&["run", "--check"]).ok();
    assert!(
        printed.contains(&format!("url = \"{URL}\"\n# keys: 1")) && !printed.contains(KEY),
        "{printed}"
    );
}

#[test]
fn the_command_makes_a_link_that_only_reads_unless_asked() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    let disable = |args: &[&str]| {
        let link = portal.stage.outboxd(&[&["portal", "link", "acme"], args].concat()).ok();
        let token = link.trim().strip_prefix(&format!("{URL}/#")).unwrap();
        portal.send(api_request(token, &format!("/api{endpoint}/disable"), Some(json!({})))).status
    };

    assert_eq!(disable(&[]), 403);
    assert_eq!(disable(&["--write", "--expires", "1h"]), 200);
    let too_long = portal.stage.outboxd(&["portal", "link", "acme", "--expires", "2h"]).fails(2);
    assert!(too_long.contains("at most 1h"), "{too_long}");
}
