//! `fetch`: concurrent requests, aborts, redirects, and bodies that are compressed or incomplete.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::json;

use crate::source::{KEY, Source};

fn never() -> Answer {
    Answer::status(200).after(Duration::from_secs(3600))
}

/// Runs a handler on a message that stays the same, and returns the idempotency key of each path.
fn keys_of_attempt(source: &Source, id: &str, handler: &str) -> BTreeMap<String, String> {
    let before = source.target.count();
    source.write(&format!("{handler} throw o.cancel('done');"));
    source.stage.outboxd(&["run", "--once"]).ok();
    source.stage.outboxd(&["redrive", id]).ok();
    keys(source, before)
}

fn keys(source: &Source, from: usize) -> BTreeMap<String, String> {
    let received = source.target.received().into_iter().skip(from);
    received
        .map(|request| {
            (request.path.clone(), request.header("idempotency-key").unwrap().to_owned())
        })
        .collect()
}

#[test]
fn requests_beyond_the_limit_wait_for_a_slot_and_an_abort_frees_one() {
    let source = Source::new();
    source.manifest("[limits]\nrequests_at_once = 3");
    source.target.answer(|request| {
        if request.path.starts_with("/hangs") { never() } else { Answer::status(200) }
    });

    let result = source.call(
        "const controller = new AbortController();
        const hanging = [1, 2].map((n) => send(`/hangs-${n}`, { signal: controller.signal }));
        await send('/beside');
        hanging.push(send('/hangs-3', { signal: controller.signal }));
        let order = '';
        setTimeout(() => { order += 'timer '; controller.abort(); }, 200);
        const settled = Promise.allSettled(hanging);
        await send('/queued');
        throw o.cancel(order + (await settled).map(({ reason }) => reason.name));",
        "{}",
    );

    assert!(result.starts_with("cancel: timer AbortError,AbortError,AbortError"), "{result}");
    assert_eq!(source.paths().last().unwrap(), "/queued");
}

#[test]
fn an_uncaught_abort_is_a_retry_and_a_forgotten_request_is_still_sent() {
    let source = Source::new();
    source.target.script([never()]);
    let aborts = "const c = new AbortController(); setTimeout(() => c.abort(), 200); await send('/', { signal: c.signal });";

    assert!(source.call(aborts, "{}").starts_with("retry: AbortError"));
    assert_eq!(source.call("send('/a').then(() => send('/b'));", "{}"), "success: ");

    assert!(source.paths().ends_with(&["/a".into(), "/b".into()]));
}

#[test]
fn test_cases_follow_the_order_in_which_requests_start() {
    let source = Source::new();
    let body = "const all = Promise.all([1, 2, 3, 4, 5].map((n) => send(`/${n}`)));
        const last = o.post(`${api}/6`, {});
        throw o.cancel([...await all, last, await send('/7')].map(({ status }) => status));";

    source.write(body);

    let requests = Vec::from_iter(
        (1..=7).map(|n| json!({ "method": "POST", "url": source.target.url(&format!("/{n}")) })),
    );
    let replies = Vec::from_iter((1..=7).map(|n| json!({ "status": 400 + n })));
    let expect = json!({ "outcome": "cancel", "error": "401,402,403,404,405,406,407", "requests": requests });
    let case = json!({ "message": { "payload": {} }, "replies": replies, "expect": expect });
    std::fs::create_dir(source.stage.plugins().join("orders.tests")).unwrap();
    std::fs::write(source.stage.plugins().join("orders.tests/order.json"), case.to_string())
        .unwrap();
    source.stage.outboxd(&["plugin", "test", "plugins/orders.js"]).ok();
}

#[test]
fn a_request_keeps_its_idempotency_key_whichever_response_comes_first() {
    let source = Source::new();
    let id = source.stage.publish("orders", "{}");
    let chains = "await Promise.all(['a', 'b'].map(async (name) => { await send(`/${name}`); await send(`/${name}-next`); }));";

    let attempts = ["/a", "/b"].map(|slow| {
        let delay = move |path: &str| Duration::from_millis(if path == slow { 200 } else { 0 });
        source.target.answer(move |request| Answer::status(200).after(delay(&request.path)));
        keys_of_attempt(&source, &id, chains)
    });

    assert_eq!(attempts[0], attempts[1]);
    assert_ne!(attempts[0]["/a-next"], attempts[0]["/b-next"]);
}

#[test]
fn a_redirect_keeps_credentials_only_within_its_origin() {
    let source = Source::new();
    let other = Receiver::start();
    let redirect = |status, to: &str| Answer::status(status).header("location", to);
    source.target.script([redirect(308, "/moved"), redirect(307, &other.url("/away"))]);
    other.script([redirect(303, "/seen")]);
    let follows = "const headers = { 'x-key': o.secret('KEY'), signature: 'v1' };
        const response = await send('/', { body: '7', headers, redirect: 'follow' });
        await send('/next');
        throw o.cancel([response.redirected, new URL(response.url).pathname]);";

    assert_eq!(source.call(follows, "{}"), "cancel: true,/seen");

    let ([_, moved, _], [away, seen]) = (&source.target.received()[..], &other.received()[..])
    else {
        panic!()
    };
    assert_eq!((moved.header("x-key"), moved.header("signature")), (Some(KEY), Some("v1")));
    assert_eq!(
        (away.header("x-key"), away.header("signature"), &away.body[..]),
        (None, None, &b"7"[..])
    );
    assert_eq!((&*seen.method, seen.body.len()), ("GET", 0));
    let keys = keys(&source, 0);
    assert!(keys["/"] == keys["/moved"] && keys["/"] != keys["/next"], "{keys:?}");

    source.manifest("read_secrets = ['KEY']");
    source
        .target
        .script([redirect(307, "http://elsewhere.invalid/"), redirect(307, &other.url("/"))]);
    assert!(source.call(follows, "{}").contains("is not granted"));
    let result =
        source.call("await send('/', { body: o.readSecret('KEY'), redirect: 'follow' });", "{}");
    assert!(
        result.starts_with("retry: ")
            && result.contains("may contain a secret")
            && other.count() == 2,
        "{result}"
    );
}

#[test]
fn a_body_is_decompressed_and_one_that_cannot_be_read_whole_fails_when_it_is_read() {
    let source = Source::new();
    source.manifest("[limits]\ndownload = '1KiB'");
    let gzip =
        b"\x1f\x8b\x08\0\0\0\0\0\x02\x03\xf3\x48\xcd\xc9\xc9\x07\0\x82\x89\xd1\xf7\x05\0\0\0";
    let encoded = |encoding, body: &[u8]| {
        Answer::status(200).header("content-encoding", encoding).body(body.to_vec())
    };
    for (answer, result) in [
        (encoded("gzip", gzip), "cancel: Hello"),
        (encoded("gzip", &gzip[..20]), "the response cannot be decompressed"),
        (encoded("br", b"?"), "only gzip and deflate are supported"),
        (Answer::status(200).body("x".repeat(2000)), "the response is incomplete"),
    ] {
        for reads in ["await (await send('/')).text()", "o.post(api, {}).text"] {
            source.target.script([answer.clone()]);

            let got = source.call(&format!("throw o.cancel({reads});"), "{}");

            assert!(
                got == result || (got.starts_with("retry: ") && got.contains(result)),
                "{reads}: {got}"
            );
        }
    }
    source.target.answer(|_| Answer::status(200).body("x".repeat(2000)));
    assert_eq!(
        source.call("await (await send('/')).body?.cancel(); o.post(api, {});", "{}"),
        "success: "
    );
}

#[test]
fn an_upload_is_limited_only_by_its_setting() {
    let source = Source::new();
    let uploads = "await send('/', { body: new Uint8Array(payload) });";

    assert_eq!(source.call(uploads, "8000000"), "success: ");

    assert_eq!(source.target.received()[0].body.len(), 8_000_000);
    for size in ["9000000", "12000000"] {
        assert!(source.call(uploads, size).contains("limits.upload"));
    }
}

#[test]
fn an_error_names_its_cause() {
    let throws = "console.time(); console.timeEnd(); throw new Error('billing failed', { cause: new RangeError('no such plan') });";

    let result = Source::new().call(throws, "{}");

    assert!(
        result.contains("Error: billing failed; caused by RangeError: no such plan"),
        "{result}"
    );
}

#[test]
fn a_request_from_a_timer_never_takes_the_key_of_one_that_follows_a_response() {
    let source = Source::new();
    let id = source.stage.publish("orders", "{}");
    let races = "const form = new FormData(); form.append('a', 'b');
        const later = new Promise((done) => setTimeout(done, 100)).then(() => send('/timer', { body: form }));
        await Promise.all([send('/first').then(() => send('/second')), later]);";

    let attempts = [0, 300].map(|delay_ms| {
        source.target.script([Answer::status(200).after(Duration::from_millis(delay_ms))]);
        keys_of_attempt(&source, &id, races)
    });

    assert_eq!(attempts[0]["/timer"], attempts[1]["/timer"]);
    assert!(
        attempts.iter().all(|attempt| attempt["/second"] != attempts[0]["/timer"]),
        "{attempts:?}"
    );
}

#[test]
fn an_interval_fires_only_once_more_after_the_handler_returns_although_requests_are_in_flight() {
    let source = Source::new();
    source.target.answer(|_| Answer::status(200).after(Duration::from_millis(100)));

    let result = source
        .call("await new Promise((done) => setInterval(() => done(void send('/')), 20));", "{}");

    assert_eq!((&*result, source.target.count()), ("success: ", 2));
}
