//! The token that a relay generates if none is configured.

use std::os::unix::fs::PermissionsExt as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use outboxd_test_support::http::{generated_token, send};
use outboxd_test_support::stage::{Stage, cache};
use serde_json::Value;

/// Returns the status of a request. `headers` are complete lines.
fn status(admin: &str, line: &str, headers: &str) -> String {
    send(admin, &format!("{line} HTTP/1.0\r\nhost: {admin}\r\n{headers}\r\n"))[9..12].into()
}

/// Returns the request lines of every route of the API and the admin UI.
fn routes() -> Vec<String> {
    let api: Value =
        serde_json::from_str(include_str!("../../docs/reference/openapi.json")).unwrap();
    let quoted = include_str!("../../host/admin/src/ui/mod.rs").split('"');
    let pages = quoted.filter(|text| {
        text.starts_with('/') && !text.contains(' ') && !text.starts_with("/assets/")
    });
    let paths = api["paths"].as_object().unwrap().keys().map(String::as_str).chain(pages);
    let paths = paths.chain(["/api/openapi.json"]).map(|path| path.replace(['{', '}'], ""));
    paths.flat_map(|path| ["GET", "POST"].map(|method| format!("{method} {path}"))).collect()
}

#[test]
fn only_health_and_metrics_respond_without_the_token() {
    let (single, several) = (Stage::sqlite(), Stage::sqlite());
    several.replace_setting("database = ", "outboxes.shop.database = ");
    for stage in [single, several] {
        stage.install_verbs("");
        let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
        let admin = relay.admin();
        let basic = |token: &str| {
            format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("ada:{token}")))
        };
        let bearer = |token: &str| format!("authorization: Bearer {token}\r\n");

        assert!(routes().len() > 100);
        for line in routes() {
            for headers in [String::new(), bearer(""), bearer("wrong"), basic(""), basic("wrong")] {
                assert_eq!(status(&admin, &line, &headers), "401", "{line} {headers}");
            }
        }
        for line in ["GET /healthz", "GET /metrics"] {
            assert_eq!(status(&admin, line, ""), "200", "{line}");
        }
        let token = stage.outboxd(&["ui", "--token", "--admin", &admin]).ok().trim().to_owned();
        let guesses = (0..20).map(|guess| status(&admin, "GET /", &bearer(&guess.to_string())));
        assert_eq!(Vec::from_iter(guesses)[19], "429");
        for headers in [bearer(&token), basic(&token)] {
            assert_eq!(
                status(&admin, "GET /api/stats", &headers),
                "200",
                "guesses lock nobody out"
            );
        }
        assert!(relay.log().contains("outboxd ui") && !relay.log().contains(&token));
    }
}

#[test]
fn the_token_is_private_and_each_start_has_its_own() {
    let stage = Stage::sqlite();
    let admin = format!("127.0.0.1:{}", outboxd_test_support::port::reserve_port());
    let tokens = [(); 2].map(|()| {
        stage.relay_with(&["--admin", &admin]).admin();
        generated_token(&admin).unwrap()
    });

    let file = cache().join(format!("outboxd-admin-token-{admin}"));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_ne!(tokens[0], tokens[1]);
    assert!(stage.outboxd(&["ui", "--admin", &admin]).fails(1).contains("cannot reach a relay"));
}

#[cfg(target_os = "linux")]
#[test]
fn a_relay_without_a_writable_cache_keeps_its_token_in_shared_memory() {
    let stage = Stage::sqlite();
    let relay = stage.start(&["--admin", "127.0.0.1:0"], &[("OUTBOXD_CACHE", "/dev/null/cache")]);
    let admin = relay.admin();

    let link = stage.outboxd(&["ui", "--admin", &admin]).ok();

    let file = format!("/dev/shm/outboxd-admin-token-{admin}");
    let token = std::fs::read_to_string(&file).unwrap();
    std::fs::remove_file(file).unwrap();
    assert!(link.starts_with("http://admin"), "{link}");
    assert!(link.ends_with(&format!(":{token}@{admin}/login\n")), "{link}");
}
