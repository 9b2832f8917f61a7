//! What operators read and record: searches, statuses, the audit log and the rollups for charts.

use std::time::Duration;

use outboxd_core::{
    AttemptRecord, Clues, MessageId, OnDead, Order, Reason, Settlement, State, Transition,
};
use outboxd_store::{Event, Extent, Fact, Intervention, Period, Scanned, Search, Selection, Tally};

use crate::backend::{TOPIC, TestStore, dead, draft, on_every_database, on_every_store, retry};

const HOUR: Duration = Duration::from_secs(3600);

on_every_store! {
    each_term_of_a_search_finds_its_messages
    a_text_search_ignores_case_and_escapes_but_not_digits_of_ids
    a_search_stops_at_its_window_or_its_limit_and_says_where
    statuses_report_due_expired_and_blocking_messages
    a_listed_message_has_its_failure_cause_and_a_full_read_has_its_large_payload
    a_redrive_can_be_undone_except_where_a_key_would_be_blocked
    audit_entries_are_listed_unchanged_and_newest_first
    rollups_of_relays_that_write_at_once_add_up
    the_last_delivery_and_each_first_failure_are_kept_until_forgotten_or_too_old
}

mod aged {
    use super::*;

    on_every_database! { rollups_older_than_their_period_are_deleted }
}

async fn each_term_of_a_search_finds_its_messages(store: TestStore) {
    let delivered =
        store.publish_one(draft(TOPIC).key("Ann").payload(r#"{"note": "Größe 100%_'\\"}"#)).await;
    store.settle_one(&store.claim_one().await, Transition::Delivered).await;
    let died = store.publish_one(draft(TOPIC).headers(&[("tenant", "acmé"), ("a.\"b", "c")])).await;
    store.age(HOUR).await;
    store
        .settle_one(
            &store.claim_one().await,
            Transition::Dead { reason: Reason::Trap, error: "no total".into() },
        )
        .await;
    let waiting =
        store.publish_one(draft("mail").key("ann").dedup_key("invoice-7").delay(HOUR)).await;
    let discarded = store.publish_one(draft("post")).await;
    store.admin.discard(&Selection::Ids(vec![discarded]), 1).await.unwrap();
    let between = store.show(waiting).await.summary.created_at_ms - 1_800_000;
    let any = Search::default;
    let text = |text: &str| Search { text: Some(text.into()), ..any() };
    let header =
        |name: &str, value: &str| Search { headers: [(name.into(), value.into())].into(), ..any() };

    for (search, mut expected) in [
        (any(), vec![delivered, died, waiting, discarded]),
        (
            Search { states: vec![State::Delivered, State::Pending], ..any() },
            vec![delivered, waiting],
        ),
        (
            Search { states: vec![State::Dead, State::Processing, State::Held], ..any() },
            vec![died, discarded],
        ),
        (Search { topics: vec!["mail".into(), "post".into()], ..any() }, vec![waiting, discarded]),
        (Search { keys: vec!["ann".into()], ..any() }, vec![waiting]),
        (Search { reasons: vec![Reason::Trap, Reason::Cpu], ..any() }, vec![died]),
        (Search { failed: true, ..any() }, vec![died]),
        (
            Search { not_due: true, topics: vec!["mail".into(), "post".into()], ..any() },
            vec![waiting],
        ),
        (Search { ids: died.0..=died.0, ..any() }, vec![died]),
        (Search { id_end: Some(died.to_string().split_off(20)), ..any() }, vec![died]),
        (Search { time_ms: 0..between, ..any() }, vec![delivered]),
        (Search { time_ms: between..Search::ALWAYS.end, ..any() }, vec![died, waiting, discarded]),
        (header("tenant", "acmé"), vec![died]),
        (header("a.\"b", "c"), vec![died]),
        (header("tenant", "acme"), vec![]),
        (text("gRöße 100%_'\\"), vec![delivered]),
        (text("%"), vec![delivered]),
        (text("ANN"), vec![delivered, waiting]),
        (text("acmé"), vec![died]),
        (text("no total"), vec![died]),
        (text("invoice-7"), vec![waiting]),
        (text(&waiting.to_string()), vec![waiting]),
    ] {
        expected.sort_by(|a, b| b.cmp(a));
        let scanned = store.admin.scan(&search, 100, 100).await.unwrap();
        assert_eq!(scanned, Scanned { ids: expected, stopped_at: None }, "{search:?}");
    }
}

async fn a_text_search_ignores_case_and_escapes_but_not_digits_of_ids(store: TestStore) {
    let sentence: String = ('一'..).take(300).collect();
    let payloads = [
        r#""Müller & Söhne""#,
        r#""M\u00FCller \u0026 S\u00f6hne""#,
        r#""MÜLLER & SÖHNE""#,
        r#""Анна \u0418ванова, ΟΔΟΣ, \ud83e\udd80, https:\/\/a.example\/7""#,
        &format!("\"{sentence}\""),
    ];
    let ids = store
        .publish(payloads.map(|payload| draft(TOPIC).payload(payload.to_owned())).into())
        .await;
    let id = ids[4].to_string();

    for (text, expected) in [
        ("müller & söhne", &ids[..3]),
        ("MÜLLER", &ids[..3]),
        (r"m\u00fcller", &ids[1..2]),
        ("muller", &[]),
        ("анна иванова, οδος, 🦀, https://a.example/7", &ids[3..4]),
        (&sentence, &ids[4..]),
        (&id[28..].to_uppercase(), &ids[4..]),
        (&id[30..], &[]),
        (&id[24..34], &[]),
    ] {
        let search = Search { text: Some(text.into()), oldest_first: true, ..Search::default() };
        assert_eq!(store.admin.scan(&search, 100, 100).await.unwrap().ids, expected, "{text}");
    }
}

async fn statuses_report_due_expired_and_blocking_messages(store: TestStore) {
    let blocking = store.publish_one(draft(TOPIC).key("a")).await;
    store
        .settle_one(
            &store.claim_by_key(1, Order::ByKey { on_dead: OnDead::Block }).await[0],
            dead(),
        )
        .await;
    let expired = store.publish_one(draft(TOPIC).expires(HOUR)).await;
    let later = store.publish_one(draft(TOPIC).key("b").delay(HOUR * 3).expires(HOUR * 4)).await;
    store.age(HOUR * 2).await;

    let statuses = store
        .admin
        .statuses(&[later, MessageId(uuid::Uuid::max()), expired, blocking])
        .await
        .unwrap();

    let facts = statuses.iter().map(|one| {
        (one.id, one.state, [one.is_due, one.is_expired, one.is_head, one.may_become_head])
    });
    assert_eq!(
        facts.collect::<Vec<_>>(),
        [
            (blocking, State::Dead, [true, false, true, true]),
            (expired, State::Pending, [true, true, false, false]),
            (later, State::Pending, [false, false, false, false]),
        ]
    );
    assert_eq!((statuses[0].attempts, statuses[0].reason.is_some()), (1, true));
}

async fn a_search_stops_at_its_window_or_its_limit_and_says_where(store: TestStore) {
    let ids = store.publish(["a", "b", "b", "a", "a"].map(draft).into()).await;

    for states in [vec![], vec![State::Pending]] {
        let search = Search { states, topics: vec!["a".into()], ..Search::default() };
        let scan = async |window, limit| store.admin.scan(&search, window, limit).await.unwrap();

        assert_eq!(
            scan(4, 9).await,
            Scanned { ids: vec![ids[4], ids[3]], stopped_at: Some(ids[1]) }
        );
        assert_eq!(scan(9, 1).await, Scanned { ids: vec![ids[4]], stopped_at: Some(ids[4]) });
        assert_eq!(
            scan(5, 3).await,
            Scanned { ids: vec![ids[4], ids[3], ids[0]], stopped_at: None }
        );
        let oldest_first = Search { oldest_first: true, ..search.clone() };
        let expected = Scanned { ids: vec![ids[0], ids[3]], stopped_at: Some(ids[3]) };
        assert_eq!(store.admin.scan(&oldest_first, 4, 9).await.unwrap(), expected);
        assert_eq!(store.admin.scan_failures(&oldest_first, 9, 2).await.unwrap().0, expected);
    }
}

async fn a_listed_message_has_its_failure_cause_and_a_full_read_has_its_large_payload(
    store: TestStore,
) {
    let payload = format!("\"{}\"", "é".repeat(50_000));
    let id = store.publish_one(draft(TOPIC).payload(payload.clone())).await;
    store.settle_one(&store.claim_one().await, retry(Duration::ZERO)).await;
    let claim = store.claim_one().await;
    let clues = Clues {
        request: Some("GET http://a.example/".into()),
        unanswered: true,
        trace_id: Some("4bf9".into()),
    };
    let record = AttemptRecord { clues: Some(clues.into()), ..AttemptRecord::of(claim.attempt) };
    store
        .outbox
        .settle(&[Settlement { record, ..Settlement::of(&claim, retry(HOUR)) }])
        .await
        .unwrap();
    let fresh = store.publish_one(draft(TOPIC)).await;

    let listed =
        store.admin.listed(&[id, MessageId(uuid::Uuid::max()), fresh], Extent::ROWS).await.unwrap();

    assert!(listed.len() == 2 && listed[0].last.is_none());
    assert_eq!(listed[1].cause(), "no answer from a.example");
    let (scanned, failures) = store
        .admin
        .scan_failures(&Search { failed: true, ..Search::default() }, 2, 9)
        .await
        .unwrap();
    assert_eq!(
        (scanned.ids, failures.iter().map(|one| one.cause()).collect()),
        (vec![id], vec![listed[1].cause()])
    );
    assert_eq!(listed[1].last.as_ref().unwrap().trace_id.as_deref(), Some("4bf9"));
    assert_eq!(listed[1].payload_start, payload.chars().take(200).collect::<String>());
    assert!(store.admin.listed(&[], Extent::CAUSES).await.unwrap().is_empty());
    assert_eq!(store.admin.whole(id).await.unwrap().unwrap().payload, Some(payload));
    assert_eq!(store.admin.checkpoint(id).await.unwrap(), None);
}

async fn a_redrive_can_be_undone_except_where_a_key_would_be_blocked(store: TestStore) {
    let mut ids = store.publish(vec![draft(TOPIC), draft(TOPIC).key("free")]).await;
    for claim in store.claim(2).await {
        store.settle_one(&claim, dead()).await;
    }
    ids.push(store.publish_one(draft(TOPIC).key("ordered")).await);
    store
        .settle_one(
            &store.claim_by_key(1, Order::ByKey { on_dead: OnDead::Block }).await[0],
            dead(),
        )
        .await;
    ids.push(store.publish_one(draft(TOPIC).delay(HOUR)).await);
    assert_eq!(store.admin.redrive(&Selection::Ids(ids.clone()), 9, HOUR, HOUR).await.unwrap(), 3);

    assert_eq!(store.admin.take_back(&ids).await.unwrap(), 2);

    for (id, state) in ids.iter().zip([State::Dead, State::Dead, State::Pending, State::Pending]) {
        assert_eq!(store.state_of(*id).await, state);
    }
    let back = store.show(ids[0]).await.summary;
    assert!(
        back.dead_at_ms.is_some()
            && back.reason.as_deref() == dead().cause().map(|(reason, _)| reason.as_str())
    );
}

async fn audit_entries_are_listed_unchanged_and_newest_first(store: TestStore) {
    let entry = |id: &str, changed| {
        let [id, who, via, action, what] =
            [id, "Zoë 🦀", "page", "redrive", "topic \"a'\\\""].map(String::from);
        Intervention { id, at_ms: 0, who, via, action, what, changed }
    };
    for entry in [entry("a", None), entry("b", None), entry("c", None), entry("b", Some(7))] {
        store.admin.keep(&entry).await.unwrap();
    }

    let mut kept = store.admin.interventions(2).await.unwrap();

    assert!(kept.iter_mut().all(|kept| std::mem::take(&mut kept.at_ms) > 1_700_000_000_000));
    assert_eq!(kept, [entry("c", None), entry("b", Some(7))]);
}

fn tally(cause: &str, waited_ms: i64) -> Tally {
    Tally { topic: TOPIC.into(), cause: cause.into(), delivered: 2, failed: 3, waited_ms }
}

async fn rollups_of_relays_that_write_at_once_add_up(store: TestStore) {
    let one = [tally("é", 9), tally("", 1)];
    let other = [tally("", 1), tally("é", 4)];
    for _ in 0..5 {
        tokio::try_join!(store.admin.add_tallies(&one, &[]), store.admin.add_tallies(&other, &[]))
            .unwrap();
    }

    for period in Period::ALL {
        let tallies = store.admin.tallies(period).await.unwrap();
        let mut sum = Tally::default();
        tallies
            .rows
            .iter()
            .filter(|(_, tally)| tally.cause == "é")
            .for_each(|(_, tally)| sum.add(tally));
        assert_eq!((sum.delivered, sum.failed, sum.waited_ms), (20, 30, 9));
        assert!((0..5).contains(&(tallies.slot_now - tallies.rows[0].0)), "{tallies:?}");
    }
}

async fn rollups_older_than_their_period_are_deleted(store: TestStore) {
    store.admin.add_tallies(&[tally("old", 0)], &[]).await.unwrap();
    store.execute("update outbox_tallies set slot = slot - 50").await.unwrap();
    assert_eq!(store.admin.tallies(Period::Day).await.unwrap().rows, []);

    store.admin.add_tallies(&[tally("new", 0)], &[]).await.unwrap();

    assert_eq!(store.admin.tallies(Period::Hour).await.unwrap().rows.len(), 2);
    assert_eq!(store.execute("delete from outbox_tallies where cause = 'old'").await.unwrap(), 1);
}

async fn the_last_delivery_and_each_first_failure_are_kept_until_forgotten_or_too_old(
    store: TestStore,
) {
    let [plain, webhook] = [(); 2].map(|()| MessageId(uuid::Uuid::new_v4()));
    let fact = |event, hours| Fact { topic: "é".into(), event, age: hours * HOUR };
    let failed =
        |id, endpoint: Option<&str>| Event::Failed { id, endpoint: endpoint.map(Into::into) };
    let write = async |facts: &[Fact]| store.admin.add_tallies(&[], facts).await.unwrap();
    let read = async || {
        let facts = store.admin.progress().await.unwrap().facts.into_iter();
        let mut facts = Vec::from_iter(facts.map(|fact| {
            assert_eq!(fact.topic, "é");
            (fact.age.div_duration_f64(HOUR).round() as u32, fact.event)
        }));
        facts.sort();
        facts
    };
    write(&[fact(Event::Delivered, 3)]).await;
    assert_eq!(read().await, []);

    write(&[fact(Event::Delivered, 4), fact(failed(plain, None), 200)]).await;
    assert_eq!(read().await, [(3, Event::Delivered)]);
    store.admin.forget_failures(&[]).await.unwrap();
    assert_eq!(read().await, []);

    write(&[fact(failed(plain, None), 1), fact(failed(webhook, Some("ep_1")), 2)]).await;
    write(&[fact(failed(plain, None), 0)]).await;
    let all = [(1, failed(plain, None)), (2, failed(webhook, Some("ep_1"))), (3, Event::Delivered)];
    assert_eq!(read().await, all);
    assert_eq!(store.admin.tallies(Period::Day).await.unwrap().rows, []);

    store.admin.forget_failures(&[webhook]).await.unwrap();
    assert_eq!(read().await, [(1, failed(plain, None)), (3, Event::Delivered)]);
}
