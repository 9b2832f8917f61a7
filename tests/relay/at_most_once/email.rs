//! Emails, sent to a server that does what the recipient's name says.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::json;

use super::{AT_MOST_ONCE, assert_end, count, wait_until_finished, write};

/// The recipients that the server was asked for, and those whose email it has kept.
#[derive(Default)]
struct Mailboxes {
    asked: Vec<String>,
    kept: Vec<String>,
    /// The server refuses new connections, from the email to `crash` until a test resets this.
    is_down: bool,
}

fn serve(mut stream: &TcpStream, mailboxes: &Mutex<Mailboxes>) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    let mut recipient = String::new();
    let mut fault = String::new();
    if mailboxes.lock().unwrap().is_down {
        return stream.write_all(b"554 no service\r\n");
    }
    stream.write_all(b"220 ready\r\n")?;
    while let Some(line) = lines.next() {
        let is_recipient = line.starts_with("RCPT");
        if is_recipient {
            recipient = line.split(['<', '@']).nth(1).unwrap().to_owned();
            let asked = &mut mailboxes.lock().unwrap().asked;
            fault = if asked.contains(&recipient) { String::new() } else { recipient.clone() };
            asked.push(recipient.clone());
        }
        let is_content = line == "DATA";
        if is_content {
            stream.write_all(b"354 continue\r\n")?;
            lines.find(|line| line == ".");
            mailboxes.lock().unwrap().kept.extend((fault != "deferred").then(|| recipient.clone()));
        }
        let reply = match &*fault {
            "cut-early" if is_recipient => break,
            "greylisted" if is_recipient => "450 4.2.0 Greylisted",
            "unknown" if is_recipient => "550 5.1.1 No such user",
            "deferred" if is_content => "451 4.3.0 Try again later",
            "cut" | "cut-twice" if is_content => break,
            "crash" if is_content => {
                mailboxes.lock().unwrap().is_down = true;
                wait_for(PATIENCE, || !mailboxes.lock().unwrap().is_down);
                break;
            }
            _ => "250 ok",
        };
        write!(stream, "{reply}\r\n")?;
        // The next email meets a dead connection.
        if is_content && reply.starts_with('2') {
            break;
        }
    }
    Ok(())
}

fn mail_server(stage: &Stage) -> Arc<Mutex<Mailboxes>> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    stage.configure(&format!(
        "[brokers]\nmail = {{ url = '{url}', tls = false, private_networks = ['127.0.0.1'] }}"
    ));
    let mailboxes = Arc::<Mutex<Mailboxes>>::default();
    let shared = mailboxes.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mailboxes = shared.clone();
            std::thread::spawn(move || serve(&stream, &mailboxes));
        }
    });
    mailboxes
}

fn publish(stage: &Stage, topic: &str, name: &str) -> String {
    let email = json!({ "to": format!("{name}@a.test"), "subject": "Your order", "text": "It has shipped." });
    stage.publish_lines_of_key(topic, name, &[email.to_string()]).remove(0)
}

const BUILT_IN: &str = "component = 'builtin:smtp'\ntopics = ['email']\nsettings = { broker = 'mail', from = 'shop@a.test' }\n";
const GRANTED: &str = "retry.max_attempts = 999\ngrants.brokers.mail = ['shop@a.test']\n";
const HANDLER: &str = "import * as o from 'outboxd';
export function handle(message) {
  const send = () => o.sendToBroker('mail', 'shop@a.test', o.jsonOf(message));
  if (message.key === 'cut-twice') try { return send(); } catch { return send(); }
  if (message.key === 'saved' && o.saved()) return;
  send();
  if (message.key === 'saved') o.save('sent');
  throw o.throttled('a later step failed');
}";

#[test]
fn an_email_is_retried_only_if_the_server_cannot_have_kept_it() {
    let stage = Stage::any();
    let mailboxes = mail_server(&stage);
    write(&stage, "email.toml", &format!("{BUILT_IN}{GRANTED}{AT_MOST_ONCE}"));
    write(&stage, "handler.toml", &format!("topics = ['handler']\n{GRANTED}{AT_MOST_ONCE}"));
    write(&stage, "handler.js", HANDLER);
    let cases = [
        ("email", "ada", "delivered", 1),
        ("email", "cut-early", "delivered", 1),
        ("email", "greylisted", "delivered", 1),
        ("email", "deferred", "delivered", 1),
        ("email", "unknown", "dead cancelled", 0),
        (
            "email",
            "cut",
            "in doubt: the email to cut@a.test may have arrived: it got no confirmation",
            1,
        ),
        (
            "handler",
            "cut-twice",
            "in doubt: the email to cut-twice@a.test may have arrived*no further write",
            1,
        ),
        ("handler", "accepted", "in doubt: the email to accepted@a.test was accepted", 1),
        ("handler", "saved", "delivered", 1),
    ];
    let ids = cases.map(|(topic, name, ..)| publish(&stage, topic, name));

    let _relay = stage.relay();
    wait_until_finished(&stage);

    for ((_, name, expected, emails), id) in cases.into_iter().zip(ids) {
        assert_end(&stage, &id, expected);
        assert_eq!(
            mailboxes.lock().unwrap().kept.iter().filter(|kept| *kept == name).count(),
            emails,
            "{name}"
        );
    }
}

/// Clients of other brokers resend by themselves once their whole session is lost.
#[test]
fn an_unconfirmed_email_is_not_resent_when_its_server_comes_back() {
    let stage = Stage::any();
    let mailboxes = mail_server(&stage);
    write(&stage, "email.toml", &format!("{BUILT_IN}{GRANTED}{AT_MOST_ONCE}"));
    let unconfirmed = publish(&stage, "email", "crash");
    let _relay = stage.relay();
    assert!(wait_for(PATIENCE, || mailboxes.lock().unwrap().is_down));
    let refused = publish(&stage, "email", "ada");
    assert!(wait_for(PATIENCE, || count(&stage, "last_error like '%no service%'") == 1));

    mailboxes.lock().unwrap().is_down = false;
    wait_until_finished(&stage);

    assert_eq!(mailboxes.lock().unwrap().kept, ["crash", "ada"]);
    assert_end(&stage, &unconfirmed, "in doubt: the email to crash@a.test may have arrived");
    assert_end(&stage, &refused, "delivered");
}
