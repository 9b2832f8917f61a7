//! The admin UI in a browser behind nginx, under a path prefix, through a tunnel, and with the
//! read-only token.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::process::SIGHUP;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::receiver::{Answer, Receiver};

use super::{open_until, relay};
use outboxd_test_support::nginx::Nginx;
use outboxd_test_support::stage::Stage;

/// Configures the tokens `s3cret-canary` and `look-canary`, and `more` top-level keys.
fn with_tokens(stage: &Stage, more: &str) {
    let mut config = format!("{more}\n");
    for (key, token) in [("admin_token", "s3cret-canary"), ("admin_read_only_token", "look-canary")]
    {
        std::fs::write(stage.path().join(key), token).expect("written");
        config += &format!("{key} = {{ file = {key:?} }}\n");
    }
    config += &std::fs::read_to_string(stage.config()).expect("the configuration");
    std::fs::write(stage.config(), config).expect("written");
}

/// The browser keeps the credentials of a URL, as it does those of its login dialog.
fn log_in(browser: &mut Browser, site: &str, token: &str) {
    browser.open(&site.replace("://", &format!("://ada:{token}@")));
}

/// Follows links from the overview to a new message, and discards it.
fn discard_a_message(browser: &mut Browser, stage: &Stage, site: &str) {
    let id = stage.publish("unrouted", "{}");
    browser.open(site);
    browser.press("nav [href$='/messages']");
    browser.press(".rows .title");
    browser.press("[href*='/confirm/discard']");
    browser.press(".question button");

    assert_eq!(stage.show(&id)["state"], "dead", "{site}: {}", browser.text());
    let url = browser.evaluate("location.href");
    assert!(url.as_str().is_some_and(|url| url.starts_with(site) && url.contains(&id)), "{url}");
    assert_eq!(
        browser.evaluate("getComputedStyle(document.body).margin"),
        "0px",
        "{site} has no stylesheet"
    );
    assert_eq!(browser.evaluate("typeof refresh"), "function", "{site} has no script");
}

fn submit_a_forged_form(browser: &mut Browser, site: &str, id: &str) {
    let script = format!(
        "{{ const form = document.createElement('form'); form.method = 'post'; form.action = '{site}do/messages/discard'; \
         form.innerHTML = '<input name=id value={id}>'; document.documentElement.append(form); form.submit(); }}"
    );
    browser.navigate_by(|browser| {
        browser.evaluate(&script);
    });
    assert!(
        browser.text().contains("requests of other sites are not served"),
        "{}",
        browser.text()
    );
}

#[test]
fn forms_work_behind_nginx_and_under_a_prefix_but_not_for_another_site() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let other_site = Receiver::start();
    other_site.answer(|_| Answer::status(200).header("content-type", "text/html"));
    with_tokens(&stage, "admin_prefix = \"/kept\"");
    let (_relay, port) = relay(&stage);
    let locations = format!(
        "location / {{ proxy_pass http://127.0.0.1:{port}; }} location /tools/stripped/ {{ proxy_pass http://127.0.0.1:{port}/; }}"
    );
    let nginx = Nginx::start(&stage, &locations);
    let root = format!("http://outbox.example:{}/", nginx.port);
    log_in(&mut browser, &root, "s3cret-canary");

    for prefix in ["", "tools/stripped/", "kept"] {
        discard_a_message(&mut browser, &stage, &format!("{root}{prefix}"));
    }

    let id = stage.publish("unrouted", "{}");
    browser.open(&other_site.url("/").replace("127.0.0.1", "evil.example"));
    submit_a_forged_form(&mut browser, &root, &id);
    assert_eq!(stage.show(&id)["state"], "pending");
}

#[test]
fn a_generated_token_logs_in_to_two_relays_and_through_a_tunnel_and_a_proxy() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let relays = [(); 2].map(|()| stage.relay_with(&["--admin", "127.0.0.1:0"]));
    let addresses = relays.each_ref().map(|relay| relay.admin());

    for address in &addresses {
        browser.open(stage.outboxd(&["ui", "--admin", address]).ok().trim());
        assert_eq!(
            browser.evaluate("location.href + ' ' + document.baseURI"),
            format!("http://{address}/ http://{address}/")
        );
    }
    let other_port = Receiver::start();
    other_port.answer(|_| Answer::status(200).header("content-type", "text/html"));
    browser.open(&other_port.url("/"));
    let sent = &other_port.received()[0];
    assert_eq!([sent.header("cookie"), sent.header("authorization")], [None; 2]);
    for address in &addresses {
        discard_a_message(&mut browser, &stage, &format!("http://{address}/"));
    }

    let token = stage.outboxd(&["ui", "--token", "--admin", &addresses[0]]).ok();
    let tunnel = Proxy::for_port(addresses[0].replace("127.0.0.1:", "").parse().expect("a port"));
    let nginx = Nginx::start(
        &stage,
        &format!("location /tools/ {{ proxy_pass http://{}/; }}", addresses[0]),
    );
    for site in [
        format!("http://localhost:{}/", tunnel.port()),
        format!("http://outbox.example:{}/tools/", nginx.port),
    ] {
        // A link to a page leads to that page.
        log_in(&mut browser, &format!("{site}messages"), token.trim());
        assert!(browser.evaluate("location.pathname").as_str().unwrap().ends_with("/messages"));
        assert_eq!(browser.evaluate("getComputedStyle(document.body).margin"), "0px");
        discard_a_message(&mut browser, &stage, &site);
    }
}

#[test]
fn without_a_token_forms_work_through_a_tunnel_but_not_under_a_rebound_name() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let (_relay, port) = relay(&stage);
    let tunnel = Proxy::for_port(port.parse().expect("a port"));
    discard_a_message(&mut browser, &stage, &format!("http://localhost:{}/", tunnel.port()));
    browser.open(&format!("http://evil.example:{}/", tunnel.port()));
    assert!(
        browser.text().contains("the Host of this request is not served here"),
        "{}",
        browser.text()
    );

    let nginx =
        Nginx::start(&stage, &format!("location / {{ proxy_pass http://127.0.0.1:{port}; }}"));
    // Browsers treat localhost like an HTTPS site: both get Sec-Fetch-Site.
    discard_a_message(&mut browser, &stage, &format!("http://localhost:{}/", nginx.port));
    let id = stage.publish("unrouted", "{}");
    let rebound = format!("http://evil.example:{}/", nginx.port);
    browser.open(&rebound);
    submit_a_forged_form(&mut browser, &rebound, &id);
    assert_eq!(stage.show(&id)["state"], "pending");
}

#[test]
fn the_read_only_token_sees_no_action_and_is_revoked_by_a_reload() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    with_tokens(&stage, "");
    stage.install_verbs("");
    let id = stage.publish("verbs", r#"{"do": "cancel", "reason": "look-canary"}"#);
    let (relay, port) = relay(&stage);
    assert_eq!(stage.wait_until(&id, "dead")["last_error"], "[secret]", "the token is redacted");
    let site = format!("http://127.0.0.1:{port}/");
    log_in(&mut browser, &site, "look-canary");
    open_until(&mut browser, &site, "verbs has 1 dead letter.");

    let controls = "[...document.querySelectorAll('main :is(button, .button, [type=checkbox])')]\
        .filter((control) => control.checkVisibility()).map((control) => control.textContent).join()";
    let message = format!("messages/{id}");
    for (path, visible) in [
        ("", ""),
        ("failures", ""),
        ("messages?state=dead", "Search"),
        (&message, ""),
        ("changes", ""),
    ] {
        browser.open(&format!("{site}{path}"));
        assert!(browser.text().contains("Read-only"), "{}", browser.text());
        assert_eq!(browser.evaluate(controls), visible, "/{path}");
    }
    browser.open(&format!("{site}{message}"));
    browser.press("[formaction$='/do/messages/redrive']");
    assert!(browser.text().contains("this token is read-only"), "{}", browser.text());

    // Without the admin token, commands use the read-only one.
    let list = || stage.outboxd(&["plugin", "list", "--admin", &format!("127.0.0.1:{port}")]);
    std::fs::write(stage.path().join("admin_read_only_token"), "rotated").expect("written");
    relay.signal(SIGHUP);
    relay.wait_for_log("were reloaded");
    std::fs::remove_file(stage.path().join("admin_token")).expect("removed");
    list().ok();
    std::fs::write(stage.path().join("admin_read_only_token"), "look-canary").expect("written");
    list().fails(1);
}
