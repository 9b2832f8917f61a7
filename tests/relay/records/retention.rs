//! `[retention.topics]`.

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::wait_for;

use super::*;

crate::on_every_database! {
    a_rule_deletes_its_topic_with_the_copies_but_no_blocking_dead_letter,
}

const RULES: &str = "[retention.topics]\n'*' = { delivered = '0s', dead = '0s' }\n'invoices.*' = { delivered = '7d', dead = 'never' }";

fn a_rule_deletes_its_topic_with_the_copies_but_no_blocking_dead_letter(stage: Stage) {
    let target = Receiver::start();
    target.answer(|_| Answer::status(422));
    super::events::hooks(&stage, &target, &["/a"], "");
    write(
        &stage,
        "plugins/lake.toml",
        "component = 'builtin:print'\nsubscribe = ['invoices.sent', 'orders']",
    );
    manifest(
        &stage,
        "plugins/ordered",
        &target,
        &format!("{WEBHOOK}ordered = true\nretry.max_attempts = 1"),
    );
    // More than a page of messages that stay, which finished at the same moment.
    stage.publish_lines("invoices.old", &vec!["1".to_owned(); 1100]);
    execute(
        &stage.database,
        "update outbox set state = 'delivered', delivered_at = (select at from (select min(created_at) as at from outbox) as m)",
    );
    for topic in ["orders", "invoices.sent", "ordered"] {
        run(&stage, &format!("publish {topic} --key ann --header tenant=acme --payload 1"));
    }
    run(&stage, "run --once");
    stage.configure(RULES);

    stage.relay().wait_for_log("purged 1 dead messages by [retention.topics]");

    let count = |condition: &str| {
        number(&stage.database, &format!("select count(*) from outbox where {condition}"))
    };
    assert_eq!(
        [count("true"), count("topic like '%invoices.%'"), count("topic = 'ordered'")],
        [1103, 1102, 1]
    );
}

#[test]
#[ignore = "takes a minute; tests/long runs it"]
fn a_running_relay_deletes_a_message_that_reaches_its_period() {
    let stage = Stage::any();
    stage.configure("[retention.topics]\notp.delivered = '20s'");
    write(&stage, "plugins/all.toml", "component = 'builtin:print'\ntopics = ['otp', 'orders']");
    stage.publish("otp", "1");
    let kept = stage.publish("orders", "1");

    let relay = stage.relay();

    assert!(wait_for(3 * PATIENCE, || relay.log().contains("purged 1 delivered")));
    assert_eq!(stage.show(&kept)["state"], "delivered");
}

#[test]
fn a_rule_cannot_exceed_the_global_period() {
    let stage = Stage::any();
    stage.configure(RULES);
    assert_contains(&run(&stage, "run --check"), &["[retention.topics]\n\"*\".dead = \"0s\""]);

    for (rule, error) in [
        ("a.delivered = '8d'", "longer than retention.delivered"),
        ("a.delivered = 'never'", "longer"),
        ("'*a'.dead = '1h'", "only at the end"),
        ("a.b.dead = '1h'", "unknown key"),
    ] {
        stage.configure(&format!("[retention.topics]\n{rule}"));
        assert_contains(&stage.outboxd(&["run", "--check"]).fails(2), &[error]);
    }
}
