use proptest::prelude::*;

use super::*;
use crate::transcript::checksum;

/// Decides on a call that is written as `METHOD SERVER/PATH RESULT`, separated by commas. A `?`
/// after the result means that it was never read.
fn delivery(requests: &str, call: SuccessfulCall<'_>) -> Delivery {
    let mut sent = Vec::new();
    let mut oversights = call.oversights.to_vec();
    for request in requests.split(", ").filter(|request| !request.is_empty()) {
        let [method, url, result] = request.split(' ').collect::<Vec<_>>()[..] else { panic!() };
        let server = url.split('/').next().unwrap();
        let response = match result.trim_end_matches('?') {
            "none" => Response::None,
            "confirmed" => Response::Confirmed,
            "unconfirmed" => Response::Unconfirmed,
            status => Response::Status(status.parse().unwrap()),
        };
        if result.ends_with('?') {
            let what = match response {
                Response::Status(status) => format!("HTTP {status} from"),
                _ => "a failed request to".into(),
            };
            oversights
                .push(Oversight::parse(format!("the handler ignored {what} {server}: check")));
        }
        let purpose = match method {
            "GET" => Purpose::Read,
            "TOKEN" => Purpose::Token,
            _ => Purpose::Write,
        };
        let address = checksum(url.as_bytes());
        let content = checksum(method.as_bytes());
        sent.push(Sent {
            purpose,
            server: server.into(),
            address,
            content,
            is_for_endpoint: server == "customer",
            response,
        });
    }
    SuccessfulCall { sent: &sent, oversights: &oversights, ..call }.delivery()
}

fn assert_all(call: SuccessfulCall<'_>, cases: &[(&str, &str)]) {
    for (requests, expected) in cases {
        let found = match delivery(requests, call) {
            Delivery::Complete => "complete".into(),
            Delivery::Partial(FailedWrite { description, is_unread: false }) => description,
            Delivery::Partial(FailedWrite { description, is_unread: true }) => description + "?",
            Delivery::Failed(_) => "retry".into(),
        };
        assert_eq!(found, *expected, "{requests}");
    }
}

fn script() -> SuccessfulCall<'static> {
    SuccessfulCall { reports_unread: true, ..SuccessfulCall::default() }
}

#[test]
fn a_success_is_final_after_an_accepted_write() {
    assert_all(
        script(),
        &[
            ("POST pay 200, POST chat 503", "HTTP 503 from chat"),
            ("POST chat 401?, POST pay 200", "HTTP 401 from chat?"),
            ("POST pay 409, POST chat none", "no response from chat"),
            ("POST pay 409, POST chat 409?", "HTTP 409 from chat?"),
            ("SEND events confirmed, SEND audit unconfirmed", "a failed send to a broker"),
            ("POST pay 200, GET ping 503", "complete"),
            ("POST pay 200, POST chat 422", "complete"),
        ],
    );
    let resumed = SuccessfulCall { has_other_write: true, ..script() };
    assert_all(resumed, &[("POST chat 503", "HTTP 503 from chat")]);
}

#[test]
fn a_call_without_an_accepted_write_is_retried_if_something_has_failed() {
    assert_all(
        script(),
        &[
            ("", "complete"),
            ("POST pay 503", "retry"),
            ("POST pay 401", "retry"),
            ("POST pay 301, GET pay/new 200", "retry"),
            ("POST pay 409?", "retry"),
            ("POST pay 422", "complete"),
            ("POST pay 503, POST chat 422", "retry"),
            ("TOKEN login 200, POST pay 503", "retry"),
            ("TOKEN login 200, GET gateway 503", "retry"),
            ("GET gateway 503, GET gateway 200", "complete"),
            ("GET gateway 401", "complete"),
            ("POST pay 422, GET ping 503", "complete"),
        ],
    );
    assert_all(SuccessfulCall::default(), &[("POST pay 422", "retry"), ("GET a 404", "complete")]);
}

#[test]
fn a_write_that_is_sent_again_has_only_its_last_result() {
    assert_all(
        script(),
        &[
            ("POST pay 503, POST pay 200", "complete"),
            ("POST pay 401, TOKEN login 200, POST pay 200", "complete"),
            ("POST pay 307, POST pay/new 200", "complete"),
            ("POST pay 503, POST pay 422", "complete"),
            ("POST pay 503, POST other 200", "HTTP 503 from pay"),
        ],
    );
}

#[test]
fn a_follow_up_or_the_manifest_excuses_only_a_failure_that_was_read() {
    let cases = [("POST pay 503", "HTTP 503 from pay"), ("POST pay 503?", "retry")];

    assert_all(SuccessfulCall { has_follow_up: true, ..script() }, &cases);
    assert_all(SuccessfulCall { allows_failures: true, ..script() }, &cases);
}

#[test]
fn a_swallowed_retry_fails_only_a_call_without_an_accepted_write() {
    let oversights = [Oversight::parse("the handler swallowed a retry".into())];
    let call = SuccessfulCall { oversights: &oversights, ..script() };

    assert_all(call, &[("GET job 200", "retry"), ("POST pay 409", "complete")]);
}

#[test]
fn a_batch_fails_if_it_overlooks_a_write_to_a_server_that_accepted_others() {
    let batch = SuccessfulCall { is_batch: true, ..script() };
    assert_all(
        batch,
        &[
            ("POST api/1 200, POST api/2 503?", "retry"),
            ("POST api/1 200, POST api/2 503", "HTTP 503 from api"),
            ("POST api/1 200, POST api/2 503, POST chat 503?", "HTTP 503 from chat?"),
        ],
    );
    let with_failure = SuccessfulCall { has_returned_failure: true, ..batch };
    assert_all(with_failure, &[("POST api/1 200, POST api/2 503", "complete")]);
    assert_all(
        SuccessfulCall { reports_unread: false, ..batch },
        &[
            ("POST api/1 503, POST api/2 200", "retry"),
            ("POST api/all 413, POST api/1 200, POST api/2 200", "HTTP 413 from api"),
        ],
    );
}

#[test]
fn an_overlooked_failure_of_a_customers_endpoint_is_retried_despite_other_writes() {
    assert_all(
        script(),
        &[
            ("POST audit 200, POST customer 503?", "retry"),
            ("POST customer 503, POST mail 200", "HTTP 503 from customer"),
            ("POST customer 200, POST audit 503?", "HTTP 503 from audit?"),
        ],
    );
}

fn any_request() -> impl Strategy<Value = String> {
    "(GET|POST|PUT|TOKEN) [ab]/[12] (200|204|(301|302|307|400|401|404|409|422|429|503|none)\\??)"
}

proptest! {
    #[test]
    fn no_single_message_is_retried_after_an_accepted_write(
        before in prop::collection::vec(any_request(), 0..6),
        accepted in "POST c/1 (200|202|303|404|409|410|412|confirmed)",
        after in prop::collection::vec(any_request(), 0..6),
        has_follow_up: bool,
        allows_failures: bool,
    ) {
        let requests = [before, vec![accepted], after].concat().join(", ");
        let call = SuccessfulCall { has_follow_up, allows_failures, ..script() };

        prop_assert!(!matches!(delivery(&requests, call), Delivery::Failed(_)), "{requests}");
    }
}
