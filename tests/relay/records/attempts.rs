//! The record of an attempt.

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{execute, number};
use serde_json::json;

use super::*;

crate::on_every_database! {
    a_result_is_written_whatever_bytes_the_response_contains,
}

const TWO_REQUESTS: &str =
    "const customer = o.saved() ?? o.post(url + '/customers', data).json().id;
    if (data.saves && !o.saved()) o.save(customer);
    o.log('billing');
    const response = await fetch(`${url}/${customer}/invoices`, { method: 'PUT', body: 'total=5' });
    if (!(await response.json()).id) throw o.retry('no invoice');";

fn a_result_is_written_whatever_bytes_the_response_contains(stage: Stage) {
    let target = Receiver::start();
    let bodies = [
        b"a\0b".to_vec(),
        b"\x12\x80\x01token".to_vec(),
        br#""\ud800 \u0000 ?1""#.to_vec(),
        "€\x01😀".repeat(100_000).into_bytes(),
    ];
    target.answer(move |request| {
        Answer::status(200).body(bodies[request.json().as_u64().unwrap() as usize].clone())
    });
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}{FULL}"));
    let ids = stage.publish_lines("orders", &["0", "1", "2", "3"].map(String::from));

    run(&stage, "run --once");

    let kept = Vec::from_iter(ids.iter().map(|id| exchanges(&stage, id)[0].clone()));
    let facts = Vec::from_iter(
        kept.iter().map(|one| json!([one["response"].is_string(), one["response_cut"]])),
    );
    assert_eq!(json!(facts), json!([[false, true], [false, true], [true, false], [true, true]]));
    assert_eq!(kept[2]["response"], r#""\ud800 \u0000 ?1""#);
    assert!(kept.iter().all(|one| one["destination"] == format!("POST {}", target.url("/in"))
        && one["content"]["body_is_payload"] == true));
    assert_eq!(
        number(
            &stage.database,
            "select count(*) from outbox where length(concat(history)) < 34000"
        ),
        4
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_summary_is_small_and_a_failure_keeps_its_validation_error() {
    let stage = Stage::postgres();
    let target = Receiver::start();
    target.answer(|request| {
        Answer::status(request.json().as_u64().unwrap() as u16)
            .body(format!("{} iban is wrong", "x".repeat(1500)))
    });
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}retry.max_attempts = 1"));
    let [delivered, dead] = ["200", "422"].map(|status| stage.publish("orders", status));

    run(&stage, "run --once");

    let message = stage.show(&delivered);
    let exchange = &message["records"][0]["exchanges"][0];
    assert_eq!(
        json!([exchange["http_status"], exchange["content"], message["history"][0]["request"]]),
        json!([200, null, null])
    );
    assert_eq!(exchange["response"], message["history"][0]["response"]);
    assert_contains(
        &run(&stage, &format!("messages show {dead}")),
        &["/in -> 422 in ", "iban is wrong"],
    );
    assert_eq!(stage.show(&dead)["history"][0]["response"].as_str().unwrap().len(), 256);
    let added = "select pg_column_size(history)::bigint - pg_column_size(history #- '{0,exchanges}') from outbox where state = 'delivered'";
    assert!((1..=150).contains(&number(&stage.database, added)));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_table_that_rejects_the_bodies_still_gets_the_result_and_the_destination() {
    let stage = Stage::postgres();
    execute(&stage.database, "alter table outbox add check (length(history::text) < 1000)");
    let target = Receiver::start();
    target.script([Answer::status(200).body("x".repeat(5000))]);
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}{FULL}"));
    let id = stage.publish("orders", "{}");

    run(&stage, "run --once");

    assert_contains(
        &run(&stage, &format!("messages show {id}")),
        &["delivered at the first attempt", "/in -> 200", "body: (not kept)"],
    );
}

#[test]
fn a_table_that_rejects_any_record_still_gets_the_result() {
    let stage = Stage::sqlite();
    execute(
        &stage.database,
        "create trigger strict after update on outbox when new.history like '%POST%' begin select raise(abort, 'no'); end",
    );
    let target = Receiver::start();
    manifest(&stage, "plugins/orders", &target, WEBHOOK);
    let id = stage.publish("orders", "{}");

    run(&stage, "run --once");

    assert_eq!(stage.show(&id)["state"], "delivered");
}

#[test]
fn a_full_record_is_shown_by_every_command_and_makes_a_passing_test_case() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|_| {
        Answer::status(201)
            .header("x-request-id", "req-1")
            .body(json!({ "a": "x ".repeat(300), "id": "cus_9s6XKzkNRiz8i3Xk2Lq7" }).to_string())
    });
    manifest(&stage, "plugins/billing", &target, FULL);
    handler(&stage, "plugins/billing", TWO_REQUESTS);
    let id = stage.publish("billing", r#"{"name":"Ann"}"#);

    run(&stage, "run --once");

    let tried = run(&stage, &format!("plugin try plugins/billing.js {id}"));
    let invoked = run(&stage, r#"plugin invoke plugins/billing.js --payload {"name":"Ann"}"#);
    for shown in [&run(&stage, &format!("messages show {id}")), &tried, &invoked] {
        assert_contains(
            shown,
            &[
                "/in/customers -> 201",
                r#"{"name":"Ann"}"#,
                "/invoices -> 201",
                "total=5",
                "content-type: application/json",
                "x-request-id: req-1",
            ],
        );
    }
    assert_eq!(tried.matches("(recorded)").count(), 2, "{tried}");
    assert_eq!(stage.show(&id)["records"][0]["log"], "billing");
    run(&stage, &format!("messages record {id} -o plugins/billing.tests/recorded.json"));
    run(&stage, "plugin test plugins/billing.js");
}

#[test]
fn a_dry_run_of_more_than_1000_unrecorded_requests_ends_with_a_report() {
    let stage = Stage::any();
    let target = Receiver::start();
    manifest(&stage, "plugins/billing", &target, "limits.requests = 1001");
    handler(&stage, "plugins/billing", "o.post(url, {});");
    let id = stage.publish("billing", "{}");
    run(&stage, "run --once");
    handler(&stage, "plugins/billing", "for (let n = 0; n < 1001; n++) o.post(url + '/new', {});");

    let tried = stage.outboxd(&["plugin", "try", "plugins/billing.js", &id]);

    assert!(tried.stdout.contains("of 1 message would be delivered"), "{}", tried.stderr);
}

#[test]
fn a_test_case_joins_the_steps_of_several_attempts() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.script(
        [(201, r#"{"id":1}"#), (500, "{}"), (201, r#"{"id":2}"#)]
            .map(|(status, body)| Answer::status(status).body(body)),
    );
    manifest(&stage, "plugins/billing", &target, "");
    handler(&stage, "plugins/billing", TWO_REQUESTS);
    let id = stage.publish("billing", r#"{"saves":true}"#);
    let _relay = stage.relay();
    stage.wait_until(&id, "delivered");

    let case: Value = serde_json::from_str(&run(&stage, &format!("messages record {id}"))).unwrap();

    let bodies = Vec::from_iter(
        case["replies"].as_array().unwrap().iter().map(|reply| &reply["body"]["id"]),
    );
    assert_eq!(json!(bodies), json!([1, 2]));
}

#[test]
fn a_test_case_has_the_requests_that_precede_the_reading_of_a_checkpoint() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.script([200, 201, 422, 503, 200, 202].map(Answer::status));
    manifest(&stage, "plugins/billing", &target, "");
    let steps =
        "const expect = (path, status) => { if (o.post(url + path, data).status != status) throw o.cancel(path); };
        expect('/login', 200);
        if (!o.saved()) { expect('/customers', 201); o.save(1); }
        expect('/invoices', 202);";
    handler(&stage, "plugins/billing", steps);
    let id = stage.publish("billing", "{}");
    let statuses = |expected: &str| {
        let case: Value = serde_json::from_str(&run(
            &stage,
            &format!("messages record {id} --expect {expected}"),
        ))
        .unwrap();
        json!(Vec::from_iter(
            case["replies"].as_array().unwrap().iter().map(|reply| &reply["status"])
        ))
    };

    run(&stage, "run --once");
    assert_eq!(statuses("cancel"), json!([200, 422]));
    for _ in 0..2 {
        run(&stage, &format!("redrive {id}"));
        run(&stage, "run --once");
    }

    assert_eq!(statuses("success"), json!([200, 201, 202]));
}

#[test]
fn a_validation_error_in_latin_1_can_be_read() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.script([Answer::status(422).body([&[b'x'; 1500][..], b" ung\xfcltige IBAN"].concat())]);
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}retry.max_attempts = 1"));
    let id = stage.publish("orders", "{}");

    run(&stage, "run --once");

    assert_contains(&run(&stage, &format!("messages show {id}")), &["ung\u{fffd}ltige IBAN"]);
}

#[test]
fn a_response_header_cannot_pass_for_a_delivery() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    target.script([Answer::status(422).header("result", "delivered")]);
    manifest(&stage, "plugins/orders", &target, &format!("{WEBHOOK}{FULL}retry.max_attempts = 1"));
    let id = stage.publish("orders", "{}");
    run(&stage, "run --once");

    run(&stage, &format!("redrive {id}"));
    // As if it had been held back. Discarding such a message undoes its replay, if it was ever
    // delivered.
    execute(&stage.database, "update outbox set reason = 'overload'");
    run(&stage, &format!("messages discard {id}"));

    assert_eq!(stage.show(&id)["state"], "dead");
}

#[test]
fn a_message_of_a_batch_keeps_nothing_of_the_others() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|request| Answer::status(200).body(request.body.clone()));
    manifest(&stage, "plugins/rows", &target, &format!("{FULL}batch.count = 2"));
    let source = "import * as o from 'outboxd';
        export function handleBatch(messages) {
          const names = messages.map(o.jsonOf);
          o.log(names);
          for (const name of names) o.post(`${o.setting('url')}/${name}`, names);
          return names.map(() => undefined);
        }";
    write(&stage, "plugins/rows.js", source);
    let ids = stage.publish_lines("rows", &[r#""ann""#.into(), r#""robert""#.into()]);

    run(&stage, "run --once");

    assert_eq!(exchanges(&stage, &ids[0])[1]["destination"], format!("POST {}", target.url("…")));
    assert!(!stage.show(&ids[0]).to_string().contains("robert"));
}

#[test]
fn a_request_without_a_response_keeps_its_body_and_its_error() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.script([Answer::status(200).after(outboxd_test_support::stage::PATIENCE)]);
    manifest(
        &stage,
        "plugins/orders",
        &target,
        &format!("{WEBHOOK}{FULL}retry.max_attempts = 1\nlimits.deadline = '2s'"),
    );
    let id = stage.publish("orders", "[7]");

    run(&stage, "run --once");

    let exchange = &exchanges(&stage, &id)[0];
    assert_eq!(
        json!([
            exchange["error"].is_string(),
            exchange["http_status"],
            exchange["content"]["body"]
        ]),
        json!([true, null, "[7]"])
    );
}

/// Starts a mail server that accepts everything, and returns its URL.
fn mail_server() -> String {
    use std::io::{BufRead as _, BufReader, Write as _};
    let serve = |stream: std::net::TcpStream| {
        (&stream).write_all(b"220 ready\r\n")?;
        let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
        while let Some(line) = lines.next() {
            if line == "DATA" {
                (&stream).write_all(b"354 continue\r\n")?;
                lines.find(|line| line == ".");
            }
            (&stream).write_all(b"250 ok\r\n")?;
        }
        std::io::Result::Ok(())
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        listener
            .incoming()
            .flatten()
            .for_each(|stream| drop(std::thread::spawn(move || serve(stream))))
    });
    url
}

#[test]
fn an_email_is_recorded_with_its_own_recipients_also_in_a_batch() {
    let stage = Stage::any();
    stage.configure(&format!(
        "[brokers]\nmail = {{ url = '{}', tls = false, private_networks = ['127.0.0.1'] }}",
        mail_server()
    ));
    write(
        &stage,
        "plugins/email.toml",
        &format!("{FULL}batch.count = 2\ngrants.brokers.mail = ['shop@a.test']"),
    );
    let source = "import * as o from 'outboxd';
        const email = (message) => ({ id: message.id, destination: 'shop@a.test', body: { to: o.jsonOf(message), text: 'Shipped' } });
        export const handleBatch = (messages) => o.sendAllToBroker('mail', messages.map(email));";
    write(&stage, "plugins/email.js", source);
    let batch =
        stage.publish_lines("email", &[r#""ann@a.test""#.into(), r#""robert@a.test""#.into()]);
    run(&stage, "run --once");
    let single = stage.publish("email", r#"["eve@a.test", "joe@a.test"]"#);
    run(&stage, "run --once");

    let shown = run(&stage, &format!("messages show {}", batch[0]));
    assert!(
        shown.contains("send: mail ann@a.test (from shop@a.test) -> confirmed")
            && !shown.contains("robert"),
        "{shown}"
    );
    assert_contains(
        &run(&stage, &format!("messages show {single}")),
        &["eve@a.test, joe@a.test (from", "Shipped"],
    );
}
