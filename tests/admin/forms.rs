//! A form takes effect once, and only on what its page showed. `tests/browser/every_form.rs` takes
//! each form through a browser.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{MessageId, Reason, Transition};
use outboxd_fakes::MemoryStore;
use outboxd_store::{OutboxAdmin as _, OutboxError, OutboxSubmissions as _, Selection};
use serde_json::json;
use tokio::sync::Notify;
use uuid::{Builder, Uuid};

use crate::fan_out::{FanOutFixture, dead, message};
use crate::intercepted::{Intercepted, Interceptor};
use crate::outage::FaultyStore;
use crate::router::{admin, fill_in, follow, get, submit, with_nonce};
use crate::selection::confirm;

const SECOND: Duration = Duration::from_secs(1);

/// Holds a pause until the test lets it continue.
#[derive(Default)]
struct HeldPause {
    reached: Notify,
    released: Notify,
}

#[async_trait]
impl Interceptor for HeldPause {
    async fn before(&self, operation: &str) -> Result<(), OutboxError> {
        if operation == "pause" {
            self.reached.notify_one();
            self.released.notified().await;
        }
        Ok(())
    }

    async fn after(&self, _: &str, _: &MemoryStore) -> Option<Box<dyn Any + Send>> {
        None
    }
}

async fn dead_letter(outbox: &FanOutFixture) -> MessageId {
    outbox.finished(message("mail", &[]), dead(Reason::Cancelled)).await
}

#[tokio::test(start_paused = true)]
async fn another_relay_waits_for_the_result_of_a_request_that_the_browser_has_dropped() {
    let store =
        Arc::new(Intercepted { memory: MemoryStore::default(), interceptor: HeldPause::default() });
    let [first, second] = [(); 2].map(|()| admin(store.clone(), vec![], vec![]));
    let fields = with_nonce("topic=orders");
    tokio::select! {
        _ = submit(&first, "/do/topics/pause", &fields) => panic!("the pause is held"),
        () = store.interceptor.reached.notified() => {}
    }

    let too_early = submit(&second, "/do/topics/pause", &fields).await;
    store.interceptor.released.notify_one();
    let repeat = submit(&second, "/do/topics/pause", &fields).await;

    assert!(too_early.status == 409 && too_early.text.contains("has not finished"));
    assert_eq!(repeat.location, "/?done=pause&changed=1&more=false&repeated=true");
    assert_eq!(second.store.interventions(9).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_submission_that_failed_in_the_database_does_not_run_again() {
    let admin = admin(FaultyStore::after(0, OutboxError::unavailable), vec![], vec![]);
    let fields = with_nonce("topic=orders");
    assert_eq!(submit(&admin, "/do/topics/pause", &fields).await.status, 503);

    let repeat = submit(&admin, "/do/topics/pause", &fields).await;

    assert!(repeat.status == 409 && repeat.text.contains("it failed"), "{}", repeat.text);
}

#[tokio::test]
async fn a_form_with_other_input_is_a_new_submission() {
    let outbox = FanOutFixture::new();
    let nonce = Uuid::now_v7();

    for topic in ["a", "b", "a"] {
        submit(&outbox.admin, "/do/topics/pause", &format!("topic={topic}&nonce={nonce}")).await;
    }

    assert_eq!(
        outbox.audit_log().await,
        [r#"pause topic "a" Some(1)"#, r#"pause topic "b" Some(1)"#]
    );
}

#[tokio::test]
async fn an_old_form_is_refused_and_an_old_submission_is_deleted() {
    let outbox = FanOutFixture::new();
    let two_days_ago_ms = outboxd_base::times::now_ms().unsigned_abs() - 48 * 3600 * 1000;
    let old = Builder::from_unix_timestamp_millis(two_days_ago_ms, &[0; 10]).into_uuid();
    outbox.store.begin_submission(old).await.unwrap();

    for nonce in [old.to_string(), String::new()] {
        let refused =
            submit(&outbox.admin, "/do/topics/pause", &format!("topic=a&nonce={nonce}")).await;
        assert!(refused.status == 400 && refused.text.contains("expired"), "{}", refused.text);
    }
    submit(&outbox.admin, "/do/topics/pause", "topic=b").await;

    assert_eq!(outbox.audit_log().await.len(), 1);
    assert_eq!(outbox.store.submission(old).await.unwrap(), None);
}

#[tokio::test]
async fn a_notice_stops_its_own_redrive_although_another_has_overlapping_filters() {
    let outbox = FanOutFixture::new();
    let mut theirs = Vec::new();
    for _ in 0..3 {
        dead_letter(&outbox).await;
        theirs.push(dead_letter(&outbox).await);
    }
    let ids = Vec::from_iter(theirs.iter().map(ToString::to_string));
    outbox.post("messages/actions/redrive", json!({ "ids": ids })).await;
    let notice = confirm(&outbox.admin, &get(&outbox.admin, "/confirm/redrive").await).await;

    let question = get(&outbox.admin, &notice.link(".notice a")).await;
    confirm(&outbox.admin, &question).await;

    assert_eq!(question.texts("h1"), ["Stop the redrive of 3 messages?"]);
    assert_eq!(outbox.pending().await, theirs);
}

#[tokio::test]
async fn a_discard_names_the_ticked_messages_and_spares_one_that_was_redriven_since() {
    let outbox = FanOutFixture::new();
    let [redriven, discarded] = [dead_letter(&outbox).await, dead_letter(&outbox).await];
    dead_letter(&outbox).await;
    let ticks = format!("id={redriven}&id={discarded}&back=/messages");
    let question =
        follow(&outbox.admin, &submit(&outbox.admin, "/confirm/discard", &ticks).await).await;
    assert_eq!(question.texts(".rows .tag"), ["dead", "dead"]);
    outbox.store.redrive(&Selection::Ids(vec![redriven]), 1, SECOND, SECOND).await.unwrap();

    let done = confirm(&outbox.admin, &question).await;

    assert!(done.texts(".notice")[0].starts_with("Discarded: 1. Skipped: 1"), "{}", done.text);
    assert_eq!(outbox.pending().await, [redriven]);
}

#[tokio::test]
async fn ticked_messages_are_replayed_unless_they_were_delivered_again_since() {
    let outbox = FanOutFixture::new();
    let id = outbox.finished(message("mail", &[]), Transition::Delivered).await;
    outbox.finished(message("mail", &[]), Transition::Delivered).await;
    let list = get(&outbox.admin, "/messages?state=delivered").await;
    assert_eq!(list.texts(".bar button"), ["Replay…"]);
    let ask = async || {
        follow(&outbox.admin, &submit(&outbox.admin, "/confirm/replay", &format!("id={id}")).await)
            .await
    };
    let [first_tab, second_tab] = [ask().await, ask().await];
    fill_in(&outbox.admin, &first_tab, &[]).await;
    assert_eq!(outbox.pending().await, [id]);
    outbox.store.advance(SECOND);
    outbox.finish("mail", Transition::Delivered).await;

    let stale = confirm(&outbox.admin, &second_tab).await;

    assert!(stale.texts(".notice")[0].starts_with("Nothing was changed."), "{}", stale.text);
    assert_eq!(outbox.pending().await, []);
}

#[tokio::test]
async fn a_mistyped_filter_returns_its_form_with_the_error_beside_the_field() {
    let outbox = FanOutFixture::new();
    let endpoint = format!("/endpoints/{}", outbox.add_endpoint("acme").await);

    for path in ["/messages", "/confirm/replay", &endpoint] {
        let page = get(&outbox.admin, &format!("{path}?key=kept&since=yesterday-ish")).await;

        assert_eq!(page.status, 400, "{path}");
        let errors = page.texts("[name=since][value=yesterday-ish] + .mistake");
        assert!(errors.len() == 1 && errors[0].contains("is not a time"), "{}", page.text);
        assert_eq!(page.texts("[name=key][value=kept]").len(), 1, "{path}");
    }
}

#[tokio::test]
async fn a_typed_filter_is_trimmed_but_a_link_is_not() {
    let outbox = FanOutFixture::new();
    for page in ["/messages", "/keys", "/endpoints"] {
        let (path, query) =
            get(&outbox.admin, page).await.form("form.filter", &[("topic", " a b ")]);

        let search = get(&outbox.admin, &format!("{path}?{query}")).await;

        assert_eq!(search.location, format!("{page}?topic=a%20b"));
    }
    assert_eq!(
        get(&outbox.admin, "/messages?key=a%20").await.texts("[name=key][value='a ']").len(),
        1
    );
}
