//! HTTP requests through tinyproxy.

use std::net::TcpListener;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;

use crate::broker_stage::BrokerStage as _;
use outboxd_test_support::daemon::{Daemon, certificate};
use outboxd_test_support::stage::{PATIENCE, Stage};

const PASSWORD: &str = "s3cretCanary";

fn tinyproxy(settings: &str) -> Daemon {
    let program = tool("tinyproxy").join("tinyproxy");
    let settings = format!(
        "Listen 127.0.0.1\nPort {{port}}\nLogLevel Connect\nBasicAuth shop {PASSWORD}\n{settings}\n"
    );
    Daemon::new(program, "-d -c proxy.conf").file("proxy.conf", &settings).started()
}

fn login(proxy: &Daemon) -> String {
    format!("http://shop:{PASSWORD}@127.0.0.1:{}", proxy.port)
}

/// A stage whose webhook posts to `url`, and may reach its origin and the private `networks`.
fn posting_to(url: &str, networks: &str, settings: &str) -> Stage {
    let stage = Stage::sqlite();
    stage.configure(settings);
    let grants = format!(
        "[grants]\nhosts = [{:?}]\nprivate_networks = [{networks}]",
        url.trim_end_matches("/hook")
    );
    stage.manifest(&format!(
        "component = 'builtin:webhook'\ntopics = ['*']\n{grants}\n[retry]\nmax_attempts = 10000\n[settings]\nurl = {url:?}"
    ));
    stage
}

#[test]
fn a_name_is_checked_and_the_proxy_gets_its_address() {
    let proxy = tinyproxy("");
    let target = Receiver::start();
    let url = target.url("/hook").replace("127.0.0.1", "localhost");
    let settings = format!("[proxy]\nurl = {:?}", login(&proxy));
    let allowed = posting_to(&url, "'127.0.0.0/8'", &settings);
    let denied = posting_to(&url, "", &settings);

    let _denied = denied.relay();
    denied.wait_for_retry(&denied.publish("orders", "{}"), &["is not a public address"]);
    assert!(!proxy.output().contains("CONNECT 127."), "{}", proxy.output());

    let _allowed = allowed.relay();
    allowed.deliver("orders");
    allowed.deliver("orders");

    assert_eq!(
        proxy.output().matches(&format!("CONNECT {}", target.address())).count(),
        1,
        "{}",
        proxy.output()
    );
    let request = &target.received()[0];
    assert_eq!(
        request.header("host"),
        Some(format!("localhost:{}", target.address().port()).as_str())
    );
    assert_eq!(request.header("proxy-authorization"), None);
    allowed.wait_for_finding_of("proxy", "ok", "is reachable with proxy");
    assert!(!allowed.outboxd(&["run", "--check"]).ok().contains(PASSWORD));
}

#[test]
fn tls_runs_through_the_tunnel_and_the_certificate_is_verified() {
    let proxy = tinyproxy("");
    let target = Receiver::start();
    for (name, error) in [("good.pem", None), ("expired.pem", Some("it expired on"))] {
        let arguments = format!("front.py {{port}} {} {name}", target.address().port());
        let script = include_str!("../servers/front.py").replace("CERT_REQUIRED", "CERT_NONE");
        let front = Daemon::new("/usr/bin/python3", &arguments).file("front.py", &script).started();
        let settings =
            format!("extra_ca = [{:?}]\n[proxy]\nfrom_environment = true", certificate("ca.pem"));
        let stage = posting_to(&format!("https://127.0.0.1:{}/hook", front.port), "", &settings);

        let relay = stage.relay_in(&[
            ("https_proxy", &login(&proxy)),
            ("no_proxy", "a.test, <local>, 10.0.0.0/8,"),
        ]);

        match error {
            None => drop(stage.deliver("orders")),
            Some(error) => stage.wait_for_retry(&stage.publish("orders", "{}"), &[error]),
        }
        assert!(
            proxy.output().contains(&format!("CONNECT 127.0.0.1:{}", front.port)),
            "{}",
            proxy.output()
        );
        assert!(!relay.log().contains("does not use a proxy"));
    }
}

#[test]
fn a_delegated_name_goes_to_the_proxy_unresolved_and_a_refusal_is_retried() {
    // The filter refuses every host before the proxy looks it up.
    let proxy = tinyproxy("Filter \"/dev/null\"\nFilterDefaultDeny Yes");
    let settings = format!("[proxy]\nurl = {:?}\nresolve = 'proxy'", login(&proxy));
    let stage = posting_to("https://hooks.invalid/hook", "", &settings);
    let _relay = stage.relay();

    let id = stage.publish("orders", "{}");

    stage.wait_for_retry(
        &id,
        &["refused CONNECT hooks.invalid:443 (status 403); allow that host and port"],
    );
}

#[test]
fn an_address_in_no_proxy_is_reached_directly() {
    let proxy = tinyproxy("");
    let target = Receiver::start();
    let stage = posting_to(&target.url("/hook"), "", "[proxy]\nfrom_environment = true");
    let _relay = stage.relay_in(&[("http_proxy", &login(&proxy)), ("no_proxy", "127.0.0.0/8")]);

    stage.deliver("orders");

    assert!(!proxy.output().contains("CONNECT 127."), "{}", proxy.output());
}

#[test]
fn a_message_outlasts_missing_credentials_a_wrong_password_and_an_outage() {
    let proxy = tinyproxy("");
    let target = Receiver::start();
    let settings = format!("[proxy]\nurl = '127.0.0.1:{}'", proxy.port);
    let stage = posting_to(&target.url("/hook"), "", &settings);
    stage.wait_for_finding_of(
        "proxy",
        "fail",
        "requires credentials (status 407); set user and password in [proxy]",
    );
    let file = stage.path().join("password");
    std::fs::write(&file, "wrongCanary").unwrap();
    stage.configure(&format!("{settings}\nuser = 'shop'\npassword = {{ file = {file:?} }}"));
    let relay = stage.relay();
    let id = stage.publish("orders", "{}");

    stage.wait_for_retry(
        &id,
        &[&format!("proxy http://127.0.0.1:{} rejected the credentials", proxy.port)],
    );
    proxy.kill();
    stage.wait_for_retry(
        &id,
        &[&format!("proxy http://127.0.0.1:{} cannot be reached", proxy.port)],
    );
    assert_eq!(target.count(), 0, "the relay never falls back to a direct connection");
    std::fs::write(&file, PASSWORD).unwrap();
    proxy.start();

    let shown = stage.wait_until(&id, "delivered");
    assert_eq!(shown["attempts"], 1, "the proxy's failures use no attempt");
    assert!(!format!("{shown}{}", relay.log()).contains("Canary"));
}

#[test]
fn a_proxy_that_accepts_and_closes_uses_no_attempt() {
    let proxy = tinyproxy("");
    let target = Receiver::start();
    proxy.kill();
    let listener = TcpListener::bind(("127.0.0.1", proxy.port)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let stage =
        posting_to(&target.url("/hook"), "", &format!("[proxy]\nurl = {:?}", login(&proxy)));
    let _relay = stage.relay();
    let id = stage.publish("orders", "{}");

    let has_failed = || {
        drop(listener.accept());
        stage.show(&id)["last_error"].to_string().contains("closes connections without a response")
    };
    assert!(wait_for(PATIENCE, has_failed), "{:#}", stage.show(&id));
    drop(listener);
    proxy.start();

    assert_eq!(stage.wait_until(&id, "delivered")["attempts"], 1);
}

#[test]
fn a_token_is_fetched_through_the_proxy() {
    let proxy = tinyproxy("");
    let issuer = Receiver::start();
    issuer
        .answer(|_| Answer::status(200).body(r#"{"access_token": "abc", "token_type": "Bearer"}"#));
    let credential = format!(
        "oauth2 = {:?}\nclient_id = 'shop'\nclient_secret = {{ env = 'PATH' }}",
        issuer.url("/token")
    );
    let stage = Stage::sqlite();
    stage
        .configure(&format!("[proxy]\nurl = {:?}\n[credentials.crm]\n{credential}", login(&proxy)));

    stage.wait_for_finding_of("credential", "ok", "crm");

    assert!(
        proxy.output().contains(&format!("CONNECT {}", issuer.address())),
        "{}",
        proxy.output()
    );
}

#[test]
fn each_mistake_in_the_settings_gets_one_line() {
    let stage = Stage::sqlite();
    for (keys, words) in [
        (
            "url = 'socks5://shop:canary@127.0.0.1:1'",
            "SOCKS and TLS to the proxy are not supported",
        ),
        ("url = 'http://shop:canary'", "proxy.url: must look like"),
        ("url = '127.0.0.1:1'\nexcept = ['10.*']", "proxy.except: \"10.*\" is not a domain"),
        (
            "url = '127.0.0.1:1'\nfrom_environment = true",
            "cannot be combined with from_environment",
        ),
        ("url = '127.0.0.1:1'\npassword = { env = 'PATH' }", "proxy.user: is required"),
        ("resolve = 'proxy'", "proxy.url: is required"),
    ] {
        stage.configure(&format!("[proxy]\n{keys}"));

        let error = stage.outboxd(&["run", "--check"]).fails(2);

        assert!(
            error.lines().count() == 1 && error.contains(words) && !error.contains("canary"),
            "{error}"
        );
    }
}
