//! Adopting an existing table that outboxd didn't create. Whatever the type of its payload column,
//! a claim returns the producer's bytes.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use outboxd_client::{Insertion, NewMessage, Outbox, publish};
use outboxd_core::{LeaseStatus, Payload, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::ErrorClass;
use outboxd_store::{
    Migrated, Notify, OutboxError, Selection, Store, StoreOptions, TableName, migrate,
};
use outboxd_test_support::docs::block;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::tools::tool;
use sqlx::{AssertSqlSafe, Connection};

use crate::backend::reason_of;
use crate::backend::{LAPSES_MAX, LEASE, TestStore, held, lane, settlement};

const TEXTS: [&str; 6] = [
    r#"{"b":1,"a":1.0,"n":12345678901234567890,"d":1,"d":2}"#,
    r#"{"nul":"\u0000","lone":"\ud800","pair":"\ud83d\ude00"}"#,
    "  [1 ,\n\t2.50e+3 , -0.0]  ",
    "\"a\u{202e}b\u{7f}\u{1f600}\"",
    "null",
    "1e400",
];

/// Makes an outbox from a handmade table with this payload column.
async fn adopted(column: &str) -> (TestStore, StoreOptions, Store) {
    let store = TestStore::postgres().await;
    let sql = format!(
        "create table by_hand (id uuid primary key default gen_random_uuid(), topic text not null, payload {column})"
    );
    store.execute(&sql).await.unwrap();
    let options = StoreOptions {
        table: TableName::parse("shop.by_hand").unwrap(),
        payload_max: 200,
        notify: Notify::PollOnly,
        ..store.options.clone()
    };
    assert_eq!(migrate(&options).await.unwrap(), Migrated { from: 0, to: 10 });
    let by_hand = Store::connect(&options).await.unwrap();
    (store, options, by_hand)
}

async fn payload(store: &Store) -> Payload {
    let claims =
        store.outbox.claim_oldest(&[lane("t", 2)], LEASE, LAPSES_MAX).await.unwrap().claims;
    assert_eq!(claims.len(), 1);
    let shown = store.admin.show(claims[0].message.id).await.unwrap().unwrap();
    let bytes = claims[0].message.payload.as_bytes();
    assert!(bytes.is_empty() || shown.payload.as_deref() == Some(&*String::from_utf8_lossy(bytes)));
    let settled =
        store.outbox.settle(&[settlement(&claims[0], Transition::Delivered)]).await.unwrap();
    assert_eq!(settled, [LeaseStatus::Held]);
    claims.into_iter().next().unwrap().message.payload
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn payloads_of_json_text_and_bytea_come_out_byte_for_byte() {
    for column in ["json", "text", "varchar", "bytea"] {
        let (by_hand, _, store) = adopted(column).await;
        let mut connection = by_hand.postgres_connection().await;
        for text in TEXTS {
            let expression = if column == "bytea" { "convert_to($1, 'UTF8')" } else { "$1" };
            let sql = format!(
                "insert into shop.by_hand (topic, payload) values ('t', {expression}::{column})"
            );
            sqlx::query(AssertSqlSafe(sql)).bind(text).execute(&mut connection).await.unwrap();

            assert_eq!(payload(&store).await, Payload::Bytes(text.into()), "{column}");
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn bytes_that_are_not_utf8_come_out_of_bytea() {
    let (by_hand, _, store) = adopted("bytea").await;
    let bytes: Vec<u8> = (0..=127)
        .map(|byte: u8| byte.wrapping_mul(3).wrapping_sub(1))
        .chain([0, 255, 92])
        .collect();
    let sql = "insert into shop.by_hand (topic, payload) values ('t', $1)";
    sqlx::query(sql).bind(&bytes).execute(&mut by_hand.postgres_connection().await).await.unwrap();

    let claims =
        store.outbox.claim_oldest(&[lane("t", 1)], LEASE, LAPSES_MAX).await.unwrap().claims;

    assert_eq!(claims[0].message.payload, Payload::Bytes(bytes));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn jsonb_keeps_its_own_normal_form() {
    let (by_hand, _, store) = adopted("jsonb").await;
    let sql =
        r#"insert into shop.by_hand (topic, payload) values ('t', '{"b":1,"a":1.0,"d":1,"d":2}')"#;
    sqlx::query(sql).execute(&mut by_hand.postgres_connection().await).await.unwrap();

    assert_eq!(payload(&store).await, Payload::Bytes(br#"{"a": 1.0, "b": 1, "d": 2}"#.to_vec()));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_large_payload_of_any_type_stays_in_the_database() {
    for column in ["json", "jsonb", "text", "bytea"] {
        let (by_hand, _, store) = adopted(column).await;
        // The second payload is so long that PostgreSQL stores it outside its row.
        for (text, bytes) in [
            ("repeat('x', 199)", 201),
            ("(select string_agg(md5(n::text), '') from generate_series(1, 200) n)", 6402),
        ] {
            let sql = format!(
                "insert into shop.by_hand (topic, payload) values ('t', ('\"' || {text} || '\"')::{column})"
            );
            sqlx::query(AssertSqlSafe(sql))
                .execute(&mut by_hand.postgres_connection().await)
                .await
                .unwrap();

            assert_eq!(payload(&store).await, Payload::TooLarge { bytes }, "{column}");
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn missing_values_of_an_adopted_table_are_empty() {
    let (by_hand, _, store) = adopted("text, created_at timestamptz").await;
    by_hand.execute("insert into by_hand (topic) values ('t')").await.unwrap();

    let claims =
        store.outbox.claim_oldest(&[lane("t", 1)], LEASE, LAPSES_MAX).await.unwrap().claims;

    assert_eq!(
        (&claims[0].message.payload, claims[0].message.created_at_ms),
        (&Payload::Bytes(Vec::new()), 0)
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_state_column_of_an_adopted_table_may_have_any_string_type() {
    for column in ["char(12)", "varchar(20)"] {
        let (by_hand, _, store) =
            adopted(&format!("text, state {column} not null default 'pending'")).await;
        by_hand.execute("insert into by_hand (topic, payload) values ('t', '')").await.unwrap();

        let claims =
            store.outbox.claim_oldest(&[lane("t", 1)], LEASE, LAPSES_MAX).await.unwrap().claims;
        assert_eq!(
            store.outbox.renew(&[held(&claims[0])], LEASE).await.unwrap(),
            [LeaseStatus::Held],
            "{column}"
        );
        let settled =
            store.outbox.settle(&[settlement(&claims[0], Transition::Delivered)]).await.unwrap();

        assert_eq!(settled, [LeaseStatus::Held], "{column}");
    }
}

/// A claim finds its rows by their physical location (`ctid`), which is only unique within one
/// table.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_of_a_table_that_inherits_the_outbox_are_not_claimed() {
    let store = TestStore::postgres().await;
    store.execute("create table archive () inherits (outbox)").await.unwrap();
    store
        .execute("insert into archive (topic, payload) select 't', '{}' from generate_series(1, 5)")
        .await
        .unwrap();
    assert_eq!(store.outbox.due_topics().await.unwrap().topics.len(), 0);
    let id = store.publish_one(crate::backend::draft("t")).await;

    let claims =
        store.outbox.claim_oldest(&[lane("t", 5)], LEASE, LAPSES_MAX).await.unwrap().claims;

    assert_eq!(claims.iter().map(|claim| claim.message.id).collect::<Vec<_>>(), [id]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_adopted_table_may_have_a_date_column_for_created_at() {
    let (by_hand, _, store) = adopted("text, created_at date").await;
    by_hand.execute("insert into by_hand values (default, 't', '', '2020-01-02')").await.unwrap();

    let claims =
        store.outbox.claim_oldest(&[lane("t", 1)], LEASE, LAPSES_MAX).await.unwrap().claims;

    // The margin covers every time zone of a server.
    assert!(claims[0].message.created_at_ms.abs_diff(1_577_923_200_000) <= 14 * 3_600_000);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_client_publishes_into_json_and_text_columns() {
    for column in ["json", "text", "jsonb"] {
        let (_by_hand, options, store) = adopted(column).await;
        let text = r#"{"a": 1, "b": 2}"#;
        let message = NewMessage::from_json("t", text);
        outboxd_test_support::sql::publish(&options.url, "shop.by_hand", 100, vec![message])
            .await
            .unwrap();

        assert_eq!(payload(&store).await, Payload::Bytes(text.into()));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_that_cannot_be_adopted_says_why() {
    let store = TestStore::postgres().await;
    for (columns, why) in [
        (
            "id bigint primary key, topic text not null, payload json",
            "the id is of type bigint, not uuid",
        ),
        ("id uuid primary key, topic text not null, payload int", "the payload is of type integer"),
        ("id uuid, aggregatetype text, aggregateid text, payload jsonb", "fill it by a trigger"),
        ("name text", "\"topic\" does not exist"),
        // A claim finds its rows by their physical location (`ctid`), which is only unique within
        // one partition.
        ("id uuid, topic text, payload json) partition by list (topic", "it is partitioned"),
    ] {
        store
            .execute(&format!("drop table if exists odd; create table odd ({columns})"))
            .await
            .unwrap();
        let options =
            StoreOptions { table: TableName::parse("shop.odd").unwrap(), ..store.options.clone() };

        let text = reason_of(ErrorClass::Broken, migrate(&options).await);

        assert!(text.contains(why), "{text}");
        // The failed migration left no table behind.
        let error = store.execute("select 1 from odd_control").await.unwrap_err().to_string();
        assert!(error.contains("does not exist"), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_migration_into_a_missing_schema_says_to_create_the_schema() {
    let store = TestStore::postgres().await;
    let options = StoreOptions {
        table: TableName::parse("nowhere.outbox").unwrap(),
        ..store.options.clone()
    };

    let text = reason_of(ErrorClass::Broken, migrate(&options).await);

    assert!(
        text.contains("\"nowhere\" does not exist; create it with \"create schema\""),
        "{text}"
    );
    assert!(!text.contains("outboxd migrate"), "{text}");
}

#[tokio::test]
async fn sqlite_payloads_come_out_byte_for_byte() {
    let store = TestStore::sqlite().await;
    for text in TEXTS {
        store.publish(vec![crate::backend::draft("order.created").payload(text)]).await;
        let claim = store.claim_one().await;
        assert_eq!(claim.message.payload, Payload::Bytes(text.into()));
        store.settle_one(&claim, Transition::Delivered).await;
    }
}

#[tokio::test]
async fn sqlite_rows_with_unusual_value_types_are_delivered_along_with_the_others() {
    let store = TestStore::sqlite().await;
    for odd in [
        "(topic, payload, headers) values ('t', '{}', cast('{\"a\":\"b\"}' as blob))",
        "(topic, payload, key) values ('t', '{}', cast(x'61ff' as text))",
        "(topic, payload, id) values ('t', '{}', upper('01a2840b-1214-705b-8328-08f188651cc2'))",
        "(topic, payload) values ('t', '{}')",
    ] {
        store.execute(&format!("insert into outbox {odd}")).await.unwrap();
    }
    // Repeating an insert conflicts with the existing ID, and the producer can ignore that.
    let again = "insert into outbox (topic, payload, id) values ('t', '{}', upper('01a2840b-1214-705b-8328-08f188651cc2'))";
    store.execute(&format!("{again} on conflict do nothing")).await.unwrap();
    store.execute(&again.replace("insert", "insert or ignore")).await.unwrap();
    let no_uuid = "insert into outbox (topic, payload, id) values ('t', '{}', printf('%036d', 1))";
    assert!(store.execute(no_uuid).await.unwrap_err().to_string().contains("must be a UUID"));

    let claims =
        store.outbox.claim_oldest(&[lane("t", 9)], LEASE, LAPSES_MAX).await.unwrap().claims;

    assert_eq!(claims.len(), 4);
    assert!(claims.iter().any(|claim| claim.message.headers == [("a".into(), "b".into())]));
    for claim in &claims {
        assert!(store.admin.show(claim.message.id).await.unwrap().is_some());
        store.settle_one(claim, Transition::Delivered).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_with_old_rows_is_adopted_only_once_they_have_a_state() {
    let store = TestStore::postgres().await;
    let long_ago =
        "create table by_hand (id uuid primary key, topic text not null, payload json, sent_at timestamptz);
        insert into by_hand values (gen_random_uuid(), 't', '{}', now() - interval '1 year')";
    store.execute(long_ago).await.unwrap();
    let options =
        StoreOptions { table: TableName::parse("shop.by_hand").unwrap(), ..store.options.clone() };

    let text = reason_of(ErrorClass::Broken, migrate(&options).await);
    assert!(text.contains("no column \"state\""), "{text}");

    store
        .execute("insert into by_hand values (gen_random_uuid(), 'unsent', '{}', null)")
        .await
        .unwrap();
    let recipe = block(include_str!("../../docs/guides/migrations.md"), "Adopt an existing table");
    store.execute(&recipe.replace("outbox", "by_hand")).await.unwrap();
    migrate(&options).await.unwrap();
    let due = Store::connect(&options).await.unwrap().outbox.due_topics().await.unwrap();
    assert_eq!(Vec::from_iter(due.topics.iter().map(|due| &*due.topic)), ["unsent"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_whose_producers_may_delete_their_rows_is_adopted_only_on_request() {
    let store = TestStore::postgres().await;
    let produce = "create table by_hand (id uuid primary key, topic text not null, payload json);
        insert into by_hand values (gen_random_uuid(), 't', '{}'); delete from by_hand; select pg_stat_force_next_flush()";
    store.execute(produce).await.unwrap();
    let options =
        StoreOptions { table: TableName::parse("shop.by_hand").unwrap(), ..store.options.clone() };

    let text = reason_of(ErrorClass::Broken, migrate(&options).await);

    store.execute(text.split_once("keep their rows, run: ").unwrap().1).await.unwrap();
    assert_eq!(migrate(&options).await.unwrap().from, 0);
}

async fn grelmicro(tool: &Path, database: &str, what: &str) -> String {
    let mut command = Command::new(tool.join("bin/python"));
    command.arg(outboxd_test_support::repository().join("tests/store/drivers/run_grelmicro.py"));
    command.arg(TestPostgres::shared().socket_folder()).args([database, what]);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().into()
}

#[tokio::test]
#[ignore = "needs another language; tests/all clients runs it"]
async fn a_grelmicro_outbox_is_adopted_and_its_producer_keeps_working() {
    let tool = tool("grelmicro");
    let store = TestStore::postgres().await;
    let database = store
        .options
        .url
        .split(['/', '?'])
        .find(|part| part.starts_with("test"))
        .unwrap()
        .to_string();
    grelmicro(&tool, &database, "create").await;
    let before = r#"[{"topic": "t", "payload": {"n": 1}, "key": "k", "headers": {"h": "v", "n": 2}, "dedup_key": "d"},
        {"topic": "t", "payload": {"n": 2}}]"#;
    assert_eq!(grelmicro(&tool, &database, before).await, "[true, true]");
    store
        .execute("insert into public.grelmicro_outbox (id, topic, payload, state, last_error) values (gen_random_uuid(), 'u', '{}', 'dead', 'x')")
        .await
        .unwrap();
    let options = StoreOptions {
        table: TableName::parse("grelmicro_outbox").unwrap(),
        ..store.options.clone()
    };

    assert_eq!(migrate(&options).await.unwrap(), Migrated { from: 0, to: 10 });

    assert_eq!(migrate(&options).await.unwrap(), Migrated { from: 10, to: 10 });
    grelmicro(&tool, &database, "create").await;
    let after = r#"[{"topic": "t", "payload": {"n": 3}}, {"topic": "other", "payload": {}, "dedup_key": "d"},
        {"topic": "t", "payload": {"n": 4}, "delay": 3600}]"#;
    // grelmicro's dedup keys hold across topics.
    assert_eq!(grelmicro(&tool, &database, after).await, "[true, false, true]");
    let adopted = Store::connect(&options).await.unwrap();
    let claims = adopted
        .outbox
        .claim_oldest(&[lane("t", 10), lane("other", 10)], LEASE, LAPSES_MAX)
        .await
        .unwrap()
        .claims;
    let payloads: Vec<_> = claims
        .iter()
        .map(|claim| String::from_utf8_lossy(claim.message.payload.as_bytes()))
        .collect();
    assert_eq!(payloads, [r#"{"n": 1}"#, r#"{"n": 2}"#, r#"{"n": 3}"#]);
    assert_eq!(claims[0].message.key.as_deref(), Some("k"));
    assert_eq!(
        claims[0].message.headers[..2],
        [("h".into(), "v".into()), ("n".into(), "2".to_string())]
    );
    let settlements: Vec<_> =
        claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
    assert_eq!(adopted.outbox.settle(&settlements).await.unwrap(), [LeaseStatus::Held; 3]);
    // Our client also respects grelmicro's dedup keys, and operators can redrive the dead letters
    // of grelmicro's relay.
    let mut connection = store.postgres_connection().await;
    let mut transaction = connection.begin().await.unwrap();
    let outbox = Outbox::new("grelmicro_outbox").unwrap();
    let duplicate =
        publish(&mut transaction, &outbox, NewMessage::from_json("new", "{}").dedup_key("d"))
            .await
            .unwrap();
    transaction.commit().await.unwrap();
    assert_eq!((duplicate.insertion, duplicate.id), (Insertion::Duplicate, claims[0].message.id.0));
    let all = Selection::Matching { topic: None, reason: None };
    assert_eq!(adopted.admin.redrive(&all, 10, Duration::ZERO, Duration::ZERO).await.unwrap(), 1);
    assert_eq!(
        adopted
            .outbox
            .claim_oldest(&[lane("u", 10)], LEASE, LAPSES_MAX)
            .await
            .unwrap()
            .claims
            .len(),
        1
    );
}

/// Makes a table by hand and migrates it.
async fn adopt(store: &TestStore, columns: &str) -> Result<(StoreOptions, Migrated), OutboxError> {
    let sql = format!(
        "drop table if exists by_hand; create table by_hand (id uuid primary key, topic text not null, payload json, {columns})"
    );
    store.execute(&sql).await.unwrap();
    let table = TableName::parse("shop.by_hand").unwrap();
    let options = StoreOptions { table, notify: Notify::PollOnly, ..store.options.clone() };
    migrate(&options).await.map(|migrated| (options, migrated))
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_column_that_means_something_else_is_named_with_the_statement_that_fixes_it() {
    let store = TestStore::postgres().await;
    for (columns, why, fix) in [
        (
            "available_at timestamp not null default now()",
            "a different instant in each time zone",
            "at time zone 'UTC'",
        ),
        (
            "headers json not null default '{}'",
            "headers is of type json, not jsonb",
            "using headers::jsonb",
        ),
        (
            "state text not null default 'new'",
            "the default of state is 'new'",
            "set default 'pending'",
        ),
        (
            "state varchar(8) not null default 'new'",
            "the default of state is 'new'",
            "set default 'pending'",
        ),
        ("lease_id text", "lease_id is of type text, not uuid", "using lease_id::uuid"),
    ] {
        let error = reason_of(ErrorClass::Broken, adopt(&store, columns).await);
        assert!(error.contains(why) && error.contains(fix), "{error}");

        // The error names the statement that fixes the table.
        let statement = error.split("run: ").nth(1).unwrap();
        store.execute(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
        let table = TableName::parse("shop.by_hand").unwrap();
        migrate(&StoreOptions { table, ..store.options.clone() }).await.unwrap();
        store
            .execute("drop table by_hand_versions, by_hand_control, by_hand_keys, by_hand_sleepers")
            .await
            .unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_with_missing_values_in_an_adopted_table_are_delivered_all_the_same() {
    let store = TestStore::postgres().await;
    let (options, _) =
        adopt(&store, "state text, attempts int, lapses int, available_at timestamptz")
            .await
            .unwrap();
    let adopted = Store::connect(&options).await.unwrap();
    store.execute("insert into by_hand (id, topic) values (gen_random_uuid(), 't')").await.unwrap();
    store
        .execute("insert into by_hand (id, topic, attempts, lapses) values (gen_random_uuid(), 't', null, null)")
        .await
        .unwrap();

    let claims =
        adopted.outbox.claim_oldest(&[lane("t", 5)], LEASE, LAPSES_MAX).await.unwrap().claims;

    assert_eq!(
        claims.iter().map(|claim| (claim.attempt.0, claim.lapses)).collect::<Vec<_>>(),
        [(1, 0); 2]
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_row_without_an_id_does_not_hide_the_messages_after_it() {
    let (by_hand, _, store) = adopted("json").await;
    let sql = "alter table by_hand drop constraint by_hand_pkey, alter column id drop not null;
        insert into by_hand (id, topic, payload, available_at) values (null, 't', '1', '2001-01-01'), (default, 't', '2', default)";
    by_hand.execute(sql).await.unwrap();

    let due = store.outbox.due_topics().await.unwrap();

    assert_eq!(Vec::from_iter(due.topics.iter().map(|due| &*due.topic)), ["t"]);
    assert_eq!(payload(&store).await, Payload::Bytes(b"2".to_vec()));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn invalid_rows_from_before_the_adoption_do_not_block_other_messages() {
    // Such a table is refused now, but earlier versions adopted it.
    let (store, _, adopted) = adopted("json").await;
    let add_invalid_row = "do $$ declare
            rule text := (select pg_get_expr(conbin, conrelid) from pg_constraint where conrelid = 'by_hand'::regclass and conname = 'outboxd_row');
        begin
            alter table by_hand drop constraint outboxd_row, disable trigger user;
            insert into by_hand (topic, attempts, headers) values ('t', -1, '[]'), ('t', 0, '{}');
            execute format('alter table by_hand add constraint outboxd_row check (%s) not valid', rule);
        end $$";
    store.execute(add_invalid_row).await.unwrap();

    let claims =
        adopted.outbox.claim_oldest(&[lane("t", 5)], LEASE, LAPSES_MAX).await.unwrap().claims;

    assert_eq!(claims.len(), 2);
    let settlements: Vec<_> =
        claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
    assert_eq!(adopted.outbox.settle(&settlements).await.unwrap(), [LeaseStatus::Held; 2]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_applications_table_with_a_conflicting_name_is_refused() {
    for store in [TestStore::postgres().await, TestStore::sqlite().await] {
        for part in ["control", "keys", "versions"] {
            let name = format!("new_{part}");
            store.execute(&format!("create table {name} (number int)")).await.unwrap();
            let schema = if store.options.url.starts_with("sqlite") { "" } else { "shop." };
            let table = TableName::parse(&format!("{schema}new")).unwrap();

            let error = reason_of(
                ErrorClass::Broken,
                migrate(&StoreOptions { table, ..store.options.clone() }).await,
            );

            assert!(
                error.contains(&name) && error.contains("outboxd did not create it"),
                "{error}"
            );
            store.execute(&format!("drop table {name}")).await.unwrap();
        }
    }
}
