//! Plugins report the throttling that only they can recognize, so it uses no attempt.

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::Stage;

/// `keys` complete the manifest, with `URL` for the target.
fn assert_uses_no_attempt(
    stage: &Stage,
    keys: &str,
    accepted: impl Fn() -> Answer,
    throttled: Answer,
) {
    let target = Receiver::start();
    target.script([accepted(), throttled, accepted(), Answer::status(400)]);
    let manifest = format!(
        "retry.max_attempts = 1\ngrants.hosts = ['URL']\n\
         grants.secrets = {{ CLICKHOUSE_KEY = ['URL'], AWS_ACCESS_KEY_ID = ['URL'], AWS_SECRET_ACCESS_KEY = [] }}\n{keys}"
    );
    std::fs::write(stage.plugins().join("orders.toml"), manifest.replace("URL", &target.url("")))
        .expect("written");
    stage.configure(
        "[secrets]\nCLICKHOUSE_KEY.env = 'KEY'\nAWS_ACCESS_KEY_ID.env = 'KEY'\nAWS_SECRET_ACCESS_KEY.env = 'KEY'",
    );
    let _relay = stage.relay_in(&[("KEY", "made-up-key")]);

    for state in ["delivered", "delivered", "dead"] {
        stage.wait_until(&stage.publish("orders", "{}"), state);
    }

    assert_eq!(target.count(), 4);
}

#[test]
fn aws_reports_a_throttled_request() {
    let keys = "component = 'builtin:aws'\nsettings = { topic_arn = 'arn:aws:sns:eu-west-1:1:orders', endpoint = 'URL' }\n";
    for batch in ["", "batch.count = 10"] {
        let accepted = || Answer::status(200).body("<MessageId>1</MessageId>");
        let throttled = Answer::status(400).body("<Code>Throttling</Code>");

        assert_uses_no_attempt(&Stage::sqlite(), &[keys, batch].concat(), accepted, throttled);
    }
}

#[test]
fn clickhouse_reports_too_many_queries() {
    let stage = Stage::sqlite();
    std::fs::write(
        stage.plugins().join("orders.js"),
        include_str!("../../plugins/examples/clickhouse/clickhouse.js"),
    )
    .unwrap();
    let accepted = || Answer::status(200).header("x-clickhouse-query-id", "1");
    let throttled = Answer::status(500).header("x-clickhouse-exception-code", "202");

    assert_uses_no_attempt(
        &stage,
        "settings = { url = 'URL', table = 'orders' }",
        accepted,
        throttled,
    );
}
