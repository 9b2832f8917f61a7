//! `[brokers]` of outboxd.toml. Nothing connects here.

use outboxd_brokers::BrokerOptions;
use secrecy::ExposeSecret as _;

use crate::broker_stage::BrokerStage as _;
use outboxd_test_support::stage::Stage;

#[test]
fn urls_get_their_usual_ports_and_are_shown_without_credentials() {
    for (url, shown) in [
        ("kafka://a,b:1", "kafka://a:9092,b:1"),
        ("amqps://u:p@a/shop%2Feu", "amqps://a:5671/shop%2Feu"),
        ("amqp://a/%2f", "amqp://a:5672"),
        ("tls://token@[::1]", "tls://[::1]:4222"),
        ("smtp://u:p@a", "smtp://a:587"),
        ("smtps://a", "smtps://a:465"),
        ("rediss://:p/@a/3", "rediss://a:6379/3"),
    ] {
        assert_eq!(BrokerOptions::from_url(url).unwrap().url(), shown);
    }
    let login = BrokerOptions::from_url("amqp://u:p%40:%C3%BC@a").unwrap().login.load_full();
    assert_eq!(login.password.as_ref().unwrap().expose_secret(), "p@:ü");
}

#[test]
fn each_mistake_gets_one_line_without_the_password() {
    let stage = Stage::sqlite();
    for (entry, words) in [
        (r#""amqp://u:canary@a""#, "must be a table"),
        (r#"{ tls = true }"#, "url: is required"),
        (r#"{ url = "mqtt://u:canary@a" }"#, "must begin with one of kafka://"),
        (r#"{ url = "kafka://u:canary" }"#, "must name its servers"),
        (r#"{ url = "kafka://a/orders" }"#, "takes no path"),
        (r#"{ url = "amqp://u:canary%@a" }"#, "%25"),
        (r#"{ url = "redis://a?password=canary" }"#, "takes no query"),
        (r#"{ url = "redis://a", password = "canary" }"#, "must not hold the secret itself"),
        (r#"{ url = "kafka://a", user = "u" }"#, "password: is required"),
        (r#"{ url = "kafka://a", mechanism = "scram-sha512" }"#, "did you mean \"scram-sha-512\""),
        (r#"{ url = "kafka://a", length = 5 }"#, "unknown key \"length\""),
        (
            r#"{ url = "kafka://a", compression = "zstd" }"#,
            "\"zstd\" is not built into outboxd; use one of none, gzip",
        ),
        (r#"{ url = "kafka://a", client_id = "" }"#, "1 to 255 bytes"),
        (r#"{ url = "kafka://a", properties = { acks = 1 } }"#, "acks=all"),
        (
            r#"{ url = "kafka://a", properties = { "sasl.password" = "canary" } }"#,
            "use the broker's user, password",
        ),
        (
            r#"{ url = "kafka://a", properties = { "enable.ssl.certificate.verification" = false } }"#,
            "cannot be set",
        ),
        (
            r#"{ url = "kafka://a", properties = { partitioner = "random" } }"#,
            "allowed: broker.address.family",
        ),
        (
            r#"{ url = "kafka://a", properties = { "max.in.flight.requests.per.connection" = 6 } }"#,
            "from 1 to 5",
        ),
        (
            r#"{ url = "kafka://a", properties = { "linger.ms" = 5000 } }"#,
            "quarter of the broker's timeout",
        ),
        (r#"{ url = "kafka://a", properties = { linger.ms = 5 } }"#, "in quotes"),
        (r#"{ url = "nats://a", inbox_prefix = "shop.>" }"#, "is not a subject"),
        (r#"{ url = "nats://a", tls_first = true, tls = false }"#, "asks for TLS"),
        (r#"{ url = "redis://a", sentinel_user = "u" }"#, "sentinel_password: is required"),
        (r#"{ url = "smtps://a", tls = false }"#, "asks for TLS"),
        (r#"{ url = "smtp://a", ehlo_name = "a b" }"#, "is not a host name"),
        (r#"{ url = "amqps://a", tls = false }"#, "asks for TLS"),
        (r#"{ url = "amqps://a", ca = "outboxd.toml" }"#, "holds no certificate"),
        (r#"{ url = "nats://a", timeout = "0s" }"#, "between 1s and 5m"),
        (r#"{ url = "nats://a", message_max = "1GiB" }"#, "64MiB"),
        (r#"{ url = "nats://a", destinations = ["*.a"] }"#, "is not a destination"),
    ] {
        stage.configure(&format!("[brokers]\nevents = {entry}"));

        let said = stage.outboxd(&["run", "--check"]).fails(2);

        assert!(
            said.lines().count() == 1 && said.contains(words) && !said.contains("canary"),
            "{entry}: {said}"
        );
    }
}

#[test]
fn the_printed_configuration_can_be_read_back_unchanged() {
    let keys = r#"sentinel = "shop"
        [brokers]
        log = { url = "kafka://b", client_id = "shop", compression = "lz4", properties = { "linger.ms" = 5 } }
        bus = { url = "nats://c", inbox_prefix = "replies", tls_first = true }
        mail = { url = "smtp://e", tls = false, connections = 2, ehlo_name = "shop", partial_delivery = true }
        jobs = { url = "amqp://d", mandatory = false }"#;
    let stage = Stage::sending_to("redis://:canary@a/2", keys);
    let printed = stage.outboxd(&["run", "--check"]).ok();

    std::fs::write(stage.config(), &printed).unwrap();

    assert_eq!(stage.outboxd(&["run", "--check"]).ok(), printed);
    for setting in [
        "\"shop\"",
        "\"lz4\"",
        "\"linger.ms\" = \"5\"",
        "\"replies\"",
        "tls_first = true",
        "mandatory = false",
    ] {
        assert!(printed.contains(setting), "{setting}: {printed}");
    }
    assert!(
        printed.contains("url = \"redis://a:6379/2\"") && !printed.contains("canary"),
        "{printed}"
    );
}
