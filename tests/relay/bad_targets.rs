//! Targets that are denied, or that cut their response short, cause no delay for other messages and
//! no duplicate.

use outboxd_test_support::guests;
use outboxd_test_support::receiver::Receiver;

use outboxd_test_support::stage::Stage;

#[test]
fn messages_to_a_denied_host_delay_no_others() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let manifest = format!(
        "topics = [\"hooks\"]\n[grants]\nhosts = [\"http://{}\"]\n[settings]\nurl = \"{{header.endpoint}}\"\n",
        receiver.address(),
    );
    stage.install("webhook", &guests::plugin("webhook"), &manifest);
    let publish = |endpoint: &str| {
        let endpoint = format!("endpoint={endpoint}");
        let published =
            stage.outboxd(&["publish", "hooks", "--payload", "{}", "--header", &endpoint]);
        published.ok().trim().to_owned()
    };
    let refused: Vec<String> =
        (0..20).map(|_| publish("https://hooks.example.com/refused")).collect();
    let fine = publish(&receiver.url("/fine"));

    let _relay = stage.relay();

    stage.wait_until(&fine, "delivered");
    let refused = stage.wait_until(&refused[0], "dead");
    assert_eq!(
        (&refused["reason"], &refused["attempts"]),
        (&"retry".into(), &3.into()),
        "{refused:#}"
    );
}

#[test]
fn a_200_with_a_truncated_body_counts_as_delivered() {
    let stage = Stage::sqlite();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        use std::io::{Read as _, Write as _};
        for mut stream in listener.incoming().flatten() {
            let _ = tell.send(());
            let _ = stream.read(&mut [0; 64 << 10]);
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf");
        }
    });
    stage.install_webhook(&format!("http://{address}/hooks"));
    let id = stage.publish("orders", "{}");

    let _relay = stage.relay();

    let message = stage.wait_until(&id, "delivered");
    assert_eq!(message["attempts"], 1, "{message:#}");
    assert_eq!(told.try_iter().count(), 1);
}
