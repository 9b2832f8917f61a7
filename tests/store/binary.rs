//! Binary payloads.

use std::time::Duration;

use outboxd_core::binary::{self, CONTENT_TYPE_HEADER};
use outboxd_core::{Claim, Draft, FollowUp, OnDead, Order, Payload, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Extent, Search, Selection};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, lane, on_every_database, on_every_store,
    settlement,
};

const PROTOBUF: &str = "application/x-protobuf";
const ORDERED: Order = Order::ByKey { on_dead: OnDead::Skip };

on_every_store! {
    any_bytes_are_claimed_unchanged_with_their_content_type
    the_limit_applies_to_the_bytes_and_not_to_their_encoding
    json_that_only_resembles_a_binary_payload_stays_json
    copies_follow_ups_and_redrives_keep_the_bytes
    a_binary_payload_is_shown_in_base64_and_found_by_its_content_type
    a_replacing_publish_can_be_binary
}

mod tables {
    use super::*;

    on_every_database! {
        plain_sql_publishes_any_bytes_and_names_a_mistake
    }

    /// Calls the database's routine in a transaction. `payload` is an expression, and
    /// `content_type` a literal.
    async fn in_sql(store: &TestStore, payload: &str, content_type: &str) -> Result<(), String> {
        let values = format!("'{TOPIC}', {payload}, {content_type}, 'k', '{{\"a\": \"b\"}}'");
        let call = match &store.options.url[..5] {
            "sqlit" => format!(
                "insert into outbox_publish_binary (topic, payload, content_type, key, headers) values ({values})"
            ),
            "mysql" => format!("call outbox_publish_binary({values}, null, null, null)"),
            _ => format!("select outbox_publish_binary({values})"),
        };
        store.execute("begin").await.unwrap();
        let called = store.execute(&call).await;
        store.execute("commit").await.unwrap();
        called.map(drop).map_err(|error| error.to_string())
    }

    fn literal(store: &TestStore, bytes: &[u8]) -> String {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        if store.options.url.starts_with("postgres") {
            format!("decode('{hex}', 'hex')")
        } else {
            format!("x'{hex}'")
        }
    }

    async fn plain_sql_publishes_any_bytes_and_names_a_mistake(store: TestStore) {
        for payload in [vec![], bytes(256), bytes(1 << 20)] {
            in_sql(&store, &literal(&store, &payload), "'text/csv; a=\"b\"'").await.unwrap();

            let message = store.claim_one().await.message;
            assert!(message.payload == Payload::Bytes(payload));
            let headers = [
                ("a".into(), "b".into()),
                (CONTENT_TYPE_HEADER.into(), "text/csv; a=\"b\"".into()),
            ];
            assert_eq!((message.key.as_deref(), &message.headers[..]), (Some("k"), &headers[..]));
        }
        let long = format!("'a/{}'", "b".repeat(254));
        for wrong in [
            "null",
            "''",
            "'protobuf'",
            "'a/'",
            "'a/b/c'",
            "'a/b\n'",
            "'é/b'",
            "'a/b;{{secret:A}}'",
            &long,
        ] {
            let error = in_sql(&store, &literal(&store, b""), wrong).await.unwrap_err();
            assert!(error.contains("use a media type"), "{wrong}: {error}");
        }
        assert!(in_sql(&store, "null", "'a/b'").await.unwrap_err().contains("the payload is null"));
        // As with JSON, SQLite leaves the limit to the relay.
        match in_sql(&store, &literal(&store, &bytes((1 << 20) + 1)), "'a/b'").await {
            Err(error) => assert!(error.contains("are allowed"), "{error}"),
            Ok(()) => {
                assert!(matches!(store.claim_one().await.message.payload, Payload::TooLarge { .. }))
            }
        }
    }
}

fn image() -> FollowUp {
    let headers = [(CONTENT_TYPE_HEADER.into(), "image/png".into())].into();
    FollowUp::New(Draft {
        topic: "image".into(),
        payload: binary::encode(b"\x89PNG\0"),
        headers,
        ..Draft::default()
    })
}

/// Every byte value in turn.
fn bytes(count: usize) -> Vec<u8> {
    (0..=255).cycle().take(count).collect()
}

fn content_type(claim: &Claim) -> Option<&str> {
    claim
        .message
        .headers
        .iter()
        .find(|(name, _)| name == CONTENT_TYPE_HEADER)
        .map(|(_, value)| value.as_str())
}

fn payloads(claims: Vec<Claim>) -> Vec<Payload> {
    claims.into_iter().map(|claim| claim.message.payload).collect()
}

async fn any_bytes_are_claimed_unchanged_with_their_content_type(store: TestStore) {
    let all = [
        vec![],
        vec![0],
        b"\xff\xfe".to_vec(),
        b"null".to_vec(),
        br#""base64:AAAA""#.to_vec(),
        bytes(1 << 20),
    ];
    store.publish(all.iter().map(|payload| draft(TOPIC).binary(payload, PROTOBUF)).collect()).await;

    let claims = store.claim(9).await;

    assert!(claims.iter().all(|claim| content_type(claim) == Some(PROTOBUF)));
    assert!(payloads(claims) == all.map(Payload::Bytes));
}

async fn the_limit_applies_to_the_bytes_and_not_to_their_encoding(store: TestStore) {
    let store = store.reconnect(|options| options.payload_max = 3000).await;
    for order in [Order::None, ORDERED] {
        let sized =
            |count: usize| draft(TOPIC).key(&count.to_string()).binary(&bytes(count), PROTOBUF);
        store.publish(vec![sized(3000), sized(3001), sized(30_000)]).await;

        let claimed = payloads(store.claim_by_key(9, order).await);

        let too_large = |bytes| Payload::TooLarge { bytes };
        assert_eq!(claimed, [Payload::Bytes(bytes(3000)), too_large(3001), too_large(30_000)]);
    }
}

async fn json_that_only_resembles_a_binary_payload_stays_json(store: TestStore) {
    let store = store.reconnect(|options| options.payload_max = 3000).await;
    let small = binary::encode(b"abc");
    let large = binary::encode(&bytes(3000));
    let json = |text: &str| {
        draft(TOPIC)
            .headers(&[("content-type", PROTOBUF), ("a", CONTENT_TYPE_HEADER)])
            .payload(text)
    };
    store.publish(vec![json(&small), json(&large)]).await;

    let claimed = payloads(store.claim(9).await);

    assert_eq!(
        claimed,
        [Payload::Bytes(small.into()), Payload::TooLarge { bytes: large.len() as u64 }]
    );
}

async fn copies_follow_ups_and_redrives_keep_the_bytes(store: TestStore) {
    let id = store.publish_one(draft(TOPIC).binary(&bytes(256), PROTOBUF)).await;
    store.settle_one(&store.claim_one().await, dead()).await;
    store
        .admin
        .redrive(&Selection::Ids(vec![id]), 1, Duration::ZERO, Duration::ZERO)
        .await
        .unwrap();
    let claim = store.claim_one().await;
    let follow_ups = vec![FollowUp::Copy { topic: "copy".into() }, image()];

    store
        .outbox
        .settle(&[Settlement { follow_ups, ..settlement(&claim, Transition::Delivered) }])
        .await
        .unwrap();

    for (topic, payload, expected) in
        [("copy", bytes(256), PROTOBUF), ("image", b"\x89PNG\0".to_vec(), "image/png")]
    {
        let claim = store
            .outbox
            .claim_oldest(&[lane(topic, 1)], LEASE, LAPSES_MAX)
            .await
            .unwrap()
            .claims
            .remove(0);
        assert_eq!(
            (claim.message.payload.as_bytes(), content_type(&claim)),
            (&payload[..], Some(expected))
        );
    }
}

async fn a_binary_payload_is_shown_in_base64_and_found_by_its_content_type(store: TestStore) {
    let small = store.publish_one(draft(TOPIC).binary(&bytes(64 << 10), PROTOBUF)).await;
    let large = store.publish_one(draft(TOPIC).binary(&bytes((1 << 20) - 2), "image/png")).await;

    let shown = store.show(small).await;
    let cut = store.show(large).await;
    let whole = store.admin.whole(large).await.unwrap().unwrap();
    let found = store
        .admin
        .scan(&Search { text: Some("x-protobuf".into()), ..Search::default() }, 9, 9)
        .await
        .unwrap();

    assert_eq!((shown.payload.as_deref(), shown.content_type.as_deref()), (None, Some(PROTOBUF)));
    assert!(shown.binary_payload() == Some(bytes(64 << 10)));
    assert_eq!((cut.payload, cut.payload_base64, cut.payload_bytes), (None, None, (1 << 20) - 2));
    assert!(whole.binary_payload() == Some(bytes((1 << 20) - 2)));
    assert_eq!(found.ids, [small]);
    assert!(
        store.admin.listed(&[small], Extent::ROWS).await.unwrap()[0]
            .payload_start
            .starts_with("\"base64:AAEC")
    );
}

async fn a_replacing_publish_can_be_binary(store: TestStore) {
    for payload in [bytes(3), bytes(1 << 20)] {
        store.replace("k", draft(TOPIC).binary(&payload, PROTOBUF), None).await.unwrap();
    }

    assert!(payloads(store.claim(9).await) == [Payload::Bytes(bytes(1 << 20))]);
}
