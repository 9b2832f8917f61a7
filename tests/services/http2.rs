//! A target that speaks only HTTP/2.

use outboxd_test_support::nginx::Nginx;
use outboxd_test_support::stage::Stage;

#[test]
fn the_error_names_the_protocol() {
    let stage = Stage::sqlite();
    let nginx = Nginx::listening(&stage, "http2", "return 200;");
    stage.install_webhook(&format!("http://127.0.0.1:{}/", nginx.port));
    let _relay = stage.relay();

    let message = stage.wait_until(&stage.publish("orders", "{}"), "dead");

    assert!(message["last_error"].to_string().contains("speaks only HTTP/2"), "{message:#}");
}
