//! A database whose clock jumps forward.

use std::sync::mpsc::channel;

use outboxd_test_support::receiver::{Answer, Receiver};
use sqlx::{Connection as _, SqliteConnection};

use outboxd_test_support::stage::{PATIENCE, Stage};

/// Makes every lease look as if it had expired an hour ago, like a clock that jumps forward.
fn expire_leases(stage: &Stage) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let mut connection = SqliteConnection::connect(&stage.database).await.expect("the outbox");
        let leap =
            "update outbox set available_at = available_at - 3600000 where state = 'processing'";
        sqlx::query(leap).execute(&mut connection).await.expect("a leap");
    });
}

#[test]
fn a_relay_does_not_repeat_its_own_running_call_after_the_lease_expires() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let (tell, called) = channel::<()>();
    let (go, gone) = channel::<()>();
    receiver.answer(move |_| {
        let _ = tell.send(());
        let _ = gone.recv_timeout(PATIENCE);
        Answer::status(200)
    });
    stage.install_webhook(&receiver.url("/hooks"));
    let id = stage.publish("orders", "{}");
    let relay = stage.relay();
    called.recv_timeout(PATIENCE).expect("a call");

    expire_leases(&stage);
    relay.wait_for_log("expired while its call was running here");
    go.send(()).expect("the receiver waits");

    stage.wait_until(&id, "delivered");
    assert_eq!(receiver.received().len(), 1);
}
