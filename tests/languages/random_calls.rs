//! Draws calls with random requests, responses, follow-ups and results, and delivers them through a
//! relay. A handler that has succeeded after an accepted write must never be called again.

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::{setting, sql, wait_for};
use serde_json::{Value, json};

use crate::source::Source;

const CALLS: usize = 300;

/// The status 0 stands for a host that isn't granted, and so for no response.
const STATUSES: [u16; 14] = [200, 200, 201, 302, 307, 400, 401, 404, 409, 422, 500, 503, 503, 0];

/// Each call first reports itself with a read, which is no part of its delivery.
const HANDLER: &str = "
    o.get(`${api}/200/start/${payload.number}`);
    for (const [index, { method, status, isRead, isCaught }] of payload.steps.entries()) {
      if (method === 'publish') { o.publish('next', index); continue; }
      const url = `${status ? api : 'http://127.0.0.2'}/${status}/${payload.number}/${index}`;
      try {
        const response = await fetch(url, { method });
        if (isRead && !response.ok && isCaught) throw o.retry('failed');
        if (isRead) o.log(response.status);
      } catch (error) { o.log(error); }
    }
    if (payload.result === 'retry') throw o.retry('asked');
    if (payload.result === 'cancel') throw o.cancel('asked');";

fn draw_call(random: &mut fastrand::Rng, number: usize) -> Value {
    let steps = Vec::from_iter((0..random.usize(1..=4)).map(|_| {
        json!({
            "method": random.choice(["POST", "POST", "PUT", "DELETE", "GET", "publish"]),
            "status": random.choice(STATUSES),
            "isRead": random.bool(),
            "isCaught": random.bool(),
        })
    }));
    let result = random.choice(["success", "success", "success", "success", "retry", "cancel"]);
    json!({ "number": number, "steps": steps, "result": result })
}

fn is_write(step: &Value) -> bool {
    step["method"] != "GET" && step["method"] != "publish"
}

fn is_accepted(step: &Value) -> bool {
    let status = step["status"].as_u64().unwrap();
    let is_done = [302, 404, 409].contains(&status) && step["isRead"] == true;
    is_write(step) && ((200..300).contains(&status) || is_done)
}

/// Returns how often the handler must be called, if the reference leaves no doubt about that.
fn expected_calls(call: &Value) -> Option<usize> {
    let steps = call["steps"].as_array().unwrap();
    let is_overlooked = |step: &Value| {
        is_write(step) && step["status"].as_u64() >= Some(300) && step["isRead"] == false
    };
    match call["result"].as_str() {
        Some("retry") => Some(3),
        Some("cancel") => Some(1),
        _ if steps.iter().any(is_accepted) => Some(1),
        _ if steps.iter().any(is_overlooked) => Some(3),
        _ => None,
    }
}

#[test]
fn a_handler_that_has_succeeded_after_an_accepted_write_is_never_called_again() {
    let seed = setting("OUTBOXD_SEED").unwrap_or(1);
    let mut random = fastrand::Rng::with_seed(seed);
    let calls = Vec::from_iter((0..CALLS).map(|number| draw_call(&mut random, number)));
    let source = Source::new();
    source.manifest("publish = ['next']");
    source.write(HANDLER);
    source.target.answer(|request| Answer::status(request.path[1..4].parse().unwrap()));
    let warm_up = json!({ "number": "none", "steps": [] }).to_string();
    let _relay = source.stage.relay();
    source.stage.wait_until(&source.stage.publish("orders", &warm_up), "delivered");

    source.stage.publish_lines("orders", &Vec::from_iter(calls.iter().map(Value::to_string)));

    let mut session = sql::Session::open(&source.stage.database).unwrap();
    let unfinished =
        "select count(*) from outbox where topic = 'orders' and state not in ('delivered', 'dead')";
    assert!(wait_for(PATIENCE, || session.number(unfinished).unwrap() == 0), "seed {seed}");
    let paths = source.paths();
    for (number, call) in calls.iter().enumerate() {
        let start = format!("/200/start/{number}");
        let count = paths.iter().filter(|path| **path == start).count();
        assert!(
            expected_calls(call).is_none_or(|it| it == count),
            "seed {seed}: {count} calls of {call}"
        );
    }
}
