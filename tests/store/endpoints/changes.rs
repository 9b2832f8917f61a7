//! What operators and applications change about endpoints, and what relays record.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use outboxd_client::Outbox;
use outboxd_client::endpoints::{EndpointError, Settings};
use outboxd_core::{Draft, MessageId, endpoint_rules as rules};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::Unaudited as _;
use outboxd_store::{
    Endpoint, EndpointChange, EndpointFilter, EndpointState, MessageFilter, NewEndpoint,
    new_endpoint_secret,
};
use serde_json::{Value, json};

use super::config::configure;
use super::{By, URL, add, new_endpoint, target, with_client};
use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, lane, on_every_database, on_every_store,
};

const HOUR: Duration = Duration::from_secs(3600);

on_every_store! {
    a_new_config_ends_the_failures_and_the_same_one_changes_nothing
    each_outage_has_one_notice
    an_update_changes_only_what_is_given
    only_an_attempt_reads_secrets_and_header_values
    each_old_secret_signs_until_its_grace_period_ends
    at_most_ten_old_secrets_sign
    headers_do_not_follow_a_url_to_another_server
    disabling_enabling_and_deleting_can_be_repeated
    tenants_are_compared_exactly
    a_result_for_an_earlier_url_or_state_has_no_effect
    one_of_many_relays_disables_an_endpoint_and_publishes_the_notification
    endpoints_are_listed_in_pages
    concurrent_additions_stop_at_the_limit
    a_test_event_names_its_endpoint
}

mod in_a_transaction {
    use super::*;

    on_every_database! {
        a_rollback_undoes_every_change
        an_application_cannot_reach_another_tenants_endpoint
        a_notification_that_is_refused_leaves_the_endpoint_enabled
    }
}

fn new_url(url: &str) -> EndpointChange {
    EndpointChange::Update { url: Some(url.into()), topics: None, headers: None, config: None }
}

fn disable(reason: &str) -> EndpointChange {
    EndpointChange::Disable { reason: reason.into() }
}

fn notification() -> Draft {
    Draft {
        topic: TOPIC.into(),
        key: Some("acme".into()),
        payload: r#"{"a": "ü"}"#.into(),
        ..Draft::default()
    }
}

fn ids(endpoints: Vec<Endpoint>) -> Vec<String> {
    endpoints.into_iter().map(|endpoint| endpoint.id).collect()
}

async fn messages(store: &TestStore) -> usize {
    store.admin.list(&MessageFilter::default(), None, 100).await.unwrap().len()
}

async fn an_update_changes_only_what_is_given(store: TestStore) {
    for by in By::all(&store) {
        let headers = BTreeMap::from([("x-key".to_owned(), "a \"b\" \\".to_owned())]);
        let new = NewEndpoint {
            topics: vec!["ü.*".into(), "a,\"b\"".into()],
            headers,
            ..new_endpoint("Äcme")
        };
        let id = by.add(&store, &new).await.unwrap();

        assert_eq!(
            by.change(&store, "Äcme", &id, &new_url("https://acme.example/HOOKS")).await,
            Ok(true)
        );

        let found = target(&store, &id).await;
        assert_eq!(
            (found.endpoint.url.as_str(), found.endpoint.revision),
            ("https://acme.example/HOOKS", 2)
        );
        assert_eq!(
            (found.endpoint.topics, found.headers, found.secrets),
            (new.topics, new.headers, vec![new.secret])
        );

        let rest = EndpointChange::Update {
            url: None,
            topics: Some(vec!["b".into()]),
            headers: Some(BTreeMap::new()),
            config: None,
        };
        by.change(&store, "Äcme", &id, &rest).await.unwrap();

        let found = target(&store, &id).await;
        assert_eq!((found.endpoint.topics, found.headers.len()), (vec!["b".to_owned()], 0));
        assert_eq!(
            (found.endpoint.url.as_str(), found.endpoint.revision),
            ("https://acme.example/HOOKS", 3)
        );
    }
}

async fn only_an_attempt_reads_secrets_and_header_values(store: TestStore) {
    let new = NewEndpoint {
        headers: [("authorization".into(), "hunter2".into())].into(),
        ..new_endpoint("acme")
    };
    let id = store.admin.add_endpoint(&new).await.unwrap();

    let shown = store.admin.endpoint(&id).await.unwrap().unwrap();

    let all = format!("{} {:?} {new:?}", json!(shown), target(&store, &id).await);
    assert!(
        all.contains("authorization") && !all.contains("hunter2") && !all.contains("whsec_"),
        "{all}"
    );
}

async fn each_old_secret_signs_until_its_grace_period_ends(store: TestStore) {
    for by in By::all(&store) {
        let new = new_endpoint("acme");
        let [second, third, fourth] = [(); 3].map(|()| new_endpoint_secret());
        let id = by.add(&store, &new).await.unwrap();
        for (secret, grace, signing) in [
            (&second, HOUR, vec![&second, &new.secret]),
            // A retry of the same rotation.
            (&second, HOUR, vec![&second, &new.secret]),
            (&third, HOUR, vec![&third, &second, &new.secret]),
            (&fourth, Duration::ZERO, vec![&fourth]),
        ] {
            let rotate = EndpointChange::Rotate { secret: secret.clone(), grace, force: false };

            assert_eq!(by.change(&store, "acme", &id, &rotate).await, Ok(true));

            let found = target(&store, &id).await;
            assert_eq!(Vec::from_iter(&found.secrets), signing, "{by:?}");
            let ends_at_ms = found.endpoint.previous_secret_expires_at_ms;
            let left_minutes =
                ends_at_ms.map_or(0, |at_ms| (at_ms - found.now_ms + 300_000) / 600_000 * 10);
            assert_eq!(left_minutes as u64, grace.as_secs() / 60);
        }
    }
}

async fn at_most_ten_old_secrets_sign(store: TestStore) {
    let rotate =
        |grace, force| EndpointChange::Rotate { secret: new_endpoint_secret(), grace, force };
    for by in By::all(&store) {
        let id = add(&store, "acme").await;
        let signing = async || target(&store, &id).await.secrets.len();
        // These have expired, and so don't count.
        for _ in 0..12 {
            let brief = rotate(Duration::from_millis(1), false);
            by.change(&store, "acme", &id, &brief).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        for _ in 0..10 {
            by.change(&store, "acme", &id, &rotate(HOUR, false)).await.unwrap();
        }

        let refused = by.change(&store, "acme", &id, &rotate(HOUR, false)).await;

        assert_eq!((refused, signing().await), (Err(rules::TOO_MANY_SECRETS.into()), 11));
        By::Operator.change(&store, "acme", &id, &rotate(HOUR, true)).await.unwrap();
        assert_eq!(signing().await, 2);
    }
}

async fn headers_do_not_follow_a_url_to_another_server(store: TestStore) {
    let headers = BTreeMap::from([("authorization".to_owned(), "hunter2".to_owned())]);
    for by in By::all(&store) {
        let new = NewEndpoint { headers: headers.clone(), ..new_endpoint("acme") };
        let id = by.add(&store, &new).await.unwrap();
        let change = async |url: &str, headers| {
            let update = EndpointChange::Update {
                url: Some(url.into()),
                topics: None,
                headers,
                config: None,
            };
            by.change(&store, "acme", &id, &update).await
        };

        for url in
            ["https://acme.example.org/hooks", "http://acme.example/", "https://acme.example:1"]
        {
            assert_eq!(change(url, None).await, Err(rules::MOVES_HEADERS.into()), "{by:?} {url}");
        }
        for url in
            ["https://ACME.example", "https://acme.example?a=http://b/", "https://acme.example/b"]
        {
            assert_eq!(change(url, None).await, Ok(true), "{by:?} {url}");
        }
        assert_eq!(change("https://one.example", Some(headers.clone())).await, Ok(true));
        assert_eq!(change("https://two.example", Some(BTreeMap::new())).await, Ok(true));
        assert_eq!(change("https://three.example", None).await, Ok(true));
    }
}

async fn disabling_enabling_and_deleting_can_be_repeated(store: TestStore) {
    for by in By::all(&store) {
        let id = add(&store, "acme").await;
        store.admin.record_endpoint_failure(&id, 1, "HTTP 500").await.unwrap();
        for change in [disable("unpaid ☃"), disable("again"), new_url("https://new.example")] {
            assert_eq!(by.change(&store, "acme", &id, &change).await, Ok(true));
        }
        let off = target(&store, &id).await.endpoint;
        assert_eq!(
            (off.state, off.disabled_reason.as_deref()),
            (EndpointState::Disabled, Some("unpaid ☃"))
        );
        assert!(off.failing_since_ms.is_some() && off.disabled_at_ms.is_some(), "{off:?}");

        for _ in 0..2 {
            assert_eq!(by.change(&store, "acme", &id, &EndpointChange::Enable).await, Ok(true));
        }
        let on = target(&store, &id).await.endpoint;
        assert_eq!((on.state, on.revision), (EndpointState::Enabled, 4));
        assert_eq!(
            (on.disabled_at_ms, on.disabled_reason, on.failing_since_ms, on.last_error),
            (None, None, None, None)
        );

        assert_eq!(by.change(&store, "acme", &id, &EndpointChange::Delete).await, Ok(true));
        assert_eq!(by.change(&store, "acme", &id, &EndpointChange::Delete).await, Ok(false));
        assert!(store.admin.endpoint_targets(&[id]).await.unwrap().is_empty());
    }
}

async fn tenants_are_compared_exactly(store: TestStore) {
    let tenants = ["acme", "Acme", "acme ", "äcme", "1", "01", "%"].map(str::to_owned);
    let mut added = Vec::new();
    for tenant in &tenants {
        added.push(add(&store, tenant).await);
    }

    for (tenant, id) in tenants.iter().zip(&added) {
        assert_eq!(
            ids(store.admin.endpoints_of(std::slice::from_ref(tenant)).await.unwrap()),
            [id.as_str()]
        );
    }
    assert_eq!(ids(store.admin.endpoints_of(&tenants).await.unwrap()), added);
    let odd =
        ["acme\0".to_owned(), String::new(), format!("{} ", added[0]), "' or 1 --".repeat(500)];
    assert!(store.admin.endpoints_of(&odd).await.unwrap().is_empty());
    assert!(store.admin.endpoints_of(&[]).await.unwrap().is_empty());
    assert!(store.admin.endpoint_targets(&odd).await.unwrap().is_empty());
    assert_eq!(store.admin.endpoint("a\0").await.unwrap(), None);
}

async fn a_result_for_an_earlier_url_or_state_has_no_effect(store: TestStore) {
    for by in By::all(&store) {
        let id = add(&store, "acme").await;
        store.admin.record_endpoint_failure(&id, 1, "first").await.unwrap();
        let since_ms = target(&store, &id).await.endpoint.failing_since_ms.expect("it fails");
        store.admin.record_endpoint_failure(&id, 1, "sec\0ond ☃").await.unwrap();
        by.change(&store, "acme", &id, &new_url(URL)).await.unwrap();
        let same = target(&store, &id).await.endpoint;
        assert_eq!(
            (same.failing_since_ms, same.last_error.as_deref()),
            (Some(since_ms), Some("second ☃"))
        );

        by.change(&store, "acme", &id, &new_url("https://new.example")).await.unwrap();
        store.admin.record_endpoint_failure(&id, 1, "late").await.unwrap();
        assert!(
            !store.admin.disable_failing_endpoint(&id, 1, "gone", &notification()).await.unwrap()
        );

        let moved = target(&store, &id).await.endpoint;
        assert_eq!(
            (moved.state, moved.failing_since_ms, messages(&store).await),
            (EndpointState::Enabled, None, 0)
        );

        store.admin.record_endpoint_failure(&id, 2, "new").await.unwrap();
        store.admin.record_endpoint_success(&id, 1).await.unwrap();
        assert!(target(&store, &id).await.endpoint.failing_since_ms.is_some());
        store.admin.record_endpoint_success(&id, 2).await.unwrap();
        assert_eq!(target(&store, &id).await.endpoint, moved);
    }
}

async fn one_of_many_relays_disables_an_endpoint_and_publishes_the_notification(store: TestStore) {
    let id = add(&store, "acme").await;
    let relays = join_all((0..4).map(|_| store.another_relay())).await;
    let message = notification();

    let tries =
        relays.iter().map(|relay| relay.admin.disable_failing_endpoint(&id, 1, "gone", &message));
    let won =
        join_all(tries).await.into_iter().map(Result::unwrap).filter(|has_won| *has_won).count();

    assert_eq!((won, messages(&store).await), (1, 1));
    assert_eq!(store.claim_one().await.message.key, message.key);
    assert_eq!(target(&store, &id).await.endpoint.disabled_reason.as_deref(), Some("gone"));
}

async fn a_notification_that_is_refused_leaves_the_endpoint_enabled(store: TestStore) {
    let id = add(&store, "acme").await;

    let refused = Draft { payload: "{".into(), ..notification() };
    store.admin.disable_failing_endpoint(&id, 1, "gone", &refused).await.unwrap_err();

    assert_eq!(target(&store, &id).await.endpoint.state, EndpointState::Enabled);
}

async fn endpoints_are_listed_in_pages(store: TestStore) {
    let mut all = Vec::new();
    for tenant in ["a", "b", "a", "b", "a"] {
        all.push(add(&store, tenant).await);
    }
    store.admin.change_endpoint(&all[2], &disable("manual")).await.unwrap();

    for (tenant, state, after, expected) in [
        (None, None, None, vec![0, 1]),
        (None, None, Some(1), vec![2, 3]),
        (None, Some(EndpointState::Disabled), None, vec![2]),
        (Some("a"), None, None, vec![0, 2]),
        (Some("a"), Some(EndpointState::Enabled), Some(0), vec![4]),
    ] {
        let filter = EndpointFilter { tenant: tenant.map(str::to_owned), state };

        let page = store
            .admin
            .list_endpoints(&filter, after.map(|at: usize| all[at].as_str()), 2)
            .await
            .unwrap();

        assert_eq!(
            ids(page),
            Vec::from_iter(expected.into_iter().map(|at: usize| all[at].clone())),
            "{filter:?}"
        );
    }
}

async fn concurrent_additions_stop_at_the_limit(store: TestStore) {
    let first = add(&store, "acme").await;
    for _ in 1..rules::ENDPOINTS_PER_TENANT_MAX - 2 {
        add(&store, "acme").await;
    }
    let new = new_endpoint("acme");

    let results =
        join_all(By::all(&store).iter().cycle().take(6).map(|by| by.add(&store, &new))).await;

    assert_eq!(Vec::from_iter(results.into_iter().filter_map(Result::err)), [rules::TOO_MANY; 4]);
    add(&store, "other").await;
    store.admin.change_endpoint(&first, &EndpointChange::Delete).await.unwrap();
    By::all(&store).last().unwrap().add(&store, &new).await.unwrap();
    assert_eq!(
        store.admin.endpoints_of(&["acme".into()]).await.unwrap().len(),
        rules::ENDPOINTS_PER_TENANT_MAX
    );
}

async fn a_test_event_names_its_endpoint(store: TestStore) {
    let outbox = Outbox::of(store.options.table.clone());
    for by in By::all(&store) {
        let id = add(&store, "Äcme").await;
        let send = async || match by {
            By::Operator => {
                store.admin.send_test_event(&id).await.map(Option::unwrap).map_err(super::refusal)
            }
            By::Application => {
                let sent = with_client!(store, true, |open| outbox
                    .endpoints("Äcme")
                    .send_test(open, &id)
                    .await);
                sent.map(MessageId).map_err(|error| error.to_string())
            }
        };

        let sent = send().await.unwrap();

        let mut claimed = store
            .outbox
            .claim_oldest(&[lane(rules::TEST_TOPIC, 9)], LEASE, LAPSES_MAX)
            .await
            .unwrap();
        let message = claimed.claims.pop().unwrap().message;
        let headers = BTreeMap::from_iter(message.headers);
        assert_eq!((message.id, headers[rules::TENANT_HEADER].as_str()), (sent, "Äcme"));
        assert_eq!(headers[rules::ENDPOINT_HEADER], id);
        let outboxd_core::Payload::Bytes(payload) = message.payload else { panic!("it is small") };
        let expected = json!({ "type": rules::TEST_TOPIC, "data": { "endpoint_id": id } });
        assert_eq!(serde_json::from_slice::<Value>(&payload).unwrap(), expected);
        store.admin.change_endpoint(&id, &disable("manual")).await.unwrap();
        assert_eq!(send().await.unwrap_err(), rules::TEST_WHILE_DISABLED);
    }
    assert_eq!(store.admin.send_test_event("ep_0").await.unwrap(), None);
}

async fn a_rollback_undoes_every_change(store: TestStore) {
    let outbox = Outbox::of(store.options.table.clone());
    let id = add(&store, "Äcme").await;
    let tenant = outbox.endpoints("Äcme");
    let before = target(&store, &id).await;

    let seen = with_client!(store, false, |open| {
        let settings = Settings::new().url(URL).topics(["ü.*"]).headers([("a", "b")]);
        let added = tenant.add(open, settings, None).await.unwrap();
        assert_eq!(rules::check_secret(&added.secret), Ok(()));
        tenant.send_test(open, &id).await.unwrap();
        tenant.rotate(open, &id, HOUR, None).await.unwrap();
        tenant.disable(open, &id, "unpaid").await.unwrap();
        assert_eq!(tenant.get(open, &added.id).await.unwrap().unwrap().topics, ["ü.*"]);
        tenant.list(open).await
    });

    let seen = seen.unwrap();
    let old = seen.iter().find(|endpoint| endpoint.id == id).unwrap();
    assert_eq!((seen.len(), old.disabled_reason.as_deref()), (2, Some("unpaid")));
    assert_eq!(old.created_at_ms, before.endpoint.created_at_ms);
    assert!(
        seen.iter().any(|endpoint| endpoint.headers.get("a").is_some_and(|value| value == "b"))
    );
    assert_eq!(store.admin.endpoints_of(&["Äcme".into()]).await.unwrap(), [before.endpoint]);
    assert_eq!((target(&store, &id).await.secrets, messages(&store).await), (before.secrets, 0));
}

async fn an_application_cannot_reach_another_tenants_endpoint(store: TestStore) {
    let outbox = Outbox::of(store.options.table.clone());
    let id = add(&store, "acme").await;
    let before = target(&store, &id).await.endpoint;
    let rotate =
        EndpointChange::Rotate { secret: new_endpoint_secret(), grace: HOUR, force: false };

    for tenant in ["ACME", "acme "] {
        for change in [
            new_url("https://b.example"),
            rotate.clone(),
            disable("x"),
            EndpointChange::Enable,
            EndpointChange::Delete,
        ] {
            assert_eq!(
                By::Application.change(&store, tenant, &id, &change).await,
                Ok(false),
                "{change:?}"
            );
        }
        let sent =
            with_client!(store, true, |open| outbox.endpoints(tenant).send_test(open, &id).await);
        assert!(matches!(sent, Err(EndpointError::NotFound)), "{sent:?}");
        assert_eq!(
            with_client!(store, true, |open| outbox.endpoints(tenant).get(open, &id).await)
                .unwrap(),
            None
        );
    }

    assert_eq!(target(&store, &id).await.endpoint, before);
}

async fn a_new_config_ends_the_failures_and_the_same_one_changes_nothing(store: TestStore) {
    for by in By::all(&store) {
        let id = add(&store, "acme").await;
        let mut results = Vec::new();
        for config in ["{}", r#"{"format": "a"}"#, r#"{"format": "a"}"#, r#"{"format": "A"}"#] {
            let revision = target(&store, &id).await.endpoint.revision;
            store.admin.record_endpoint_failure(&id, revision, "refused").await.unwrap();

            by.change(&store, "acme", &id, &configure(config)).await.unwrap();

            let found = target(&store, &id).await.endpoint;
            results.push((found.revision - revision, found.failing_since_ms.is_some()));
        }
        assert_eq!(results, [(0, true), (1, false), (0, true), (1, false)], "{by:?}");
    }
}

async fn each_outage_has_one_notice(store: TestStore) {
    let id = add(&store, "acme").await;
    let endpoints = &store.admin;
    let notice = Draft { topic: "notice".into(), payload: "{}".into(), ..Draft::default() };
    let notify = async |revision| {
        endpoints.notify_of_failing_endpoint(&id, revision, &notice).await.unwrap()
    };

    for _ in 0..2 {
        assert!(!notify(1).await, "it isn't failing");
        endpoints.record_endpoint_failure(&id, 1, "refused").await.unwrap();
        assert!(!target(&store, &id).await.has_failure_notice);
        assert!(!notify(0).await, "the endpoint has changed");

        let (first, second) = tokio::join!(notify(1), notify(1));

        assert!(first != second && target(&store, &id).await.has_failure_notice);
        endpoints.record_endpoint_success(&id, 1).await.unwrap();
        // An outage is identified by the millisecond of its start.
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(endpoints.stats().await.unwrap()[0].pending, 2);
}
