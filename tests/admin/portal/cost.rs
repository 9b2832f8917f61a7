//! The rows that each page reads on PostgreSQL, with `OUTBOXD_PORTAL_ROWS` webhooks and with ten
//! times as many.

use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{setting, wait_for};

use super::fixture::{Fixture, Session, writer};

/// Adds delivered webhooks. Half are for `id`, and the rest for a hundred other endpoints.
fn fill(portal: &Fixture, id: &str, first: u64, last: u64) {
    let sql = format!(
        "alter table outbox disable trigger user;
         insert into outbox (id, topic, key, payload, headers, state, attempts, delivered_at)
         select ('01900000-0000-7000-8000-' || lpad(n::text, 12, '0'))::uuid, 'hooks/@endpoints',
             case when n % 2 = 0 then '{id}' else 'ep_' || n % 200 end, '{{}}',
             jsonb_build_object('outboxd-tenant', 'acme', 'outboxd-topic', 'orders.paid', 'outboxd-original', gen_random_uuid()),
             'delivered', 1, now()
         from generate_series({first}, {last}) n;
         alter table outbox enable trigger user;"
    );
    execute(&portal.stage.database, &sql);
    execute(&portal.stage.database, "vacuum analyze outbox");
}

/// Returns the rows that have been read so far. A session reports its counts when it ends.
fn rows_read(portal: &mut Fixture) -> i64 {
    portal.reconnect();
    let database = &portal.stage.database;
    let others = "select count(*) from pg_stat_activity
        where datname = current_database() and backend_type = 'client backend' and pid <> pg_backend_pid()";
    assert!(wait_for(PATIENCE, || number(database, others) == 0));
    number(
        database,
        "select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 'outbox'",
    )
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_page_reads_more_rows_in_a_larger_outbox() {
    let rows: u64 = setting("OUTBOXD_PORTAL_ROWS").unwrap_or(20_000);
    let mut portal = Fixture::on(Stage::postgres());
    let endpoint = portal.add("acme");
    let id = endpoint.trim_start_matches("/endpoints/");
    execute(&portal.stage.database, "update outbox_endpoints set failing_since = now()");
    let session = Session::of(&writer("acme"));
    let delivery =
        |number: u64| format!("{endpoint}/deliveries/01900000-0000-7000-8000-{number:012}");

    let [small, large] = [(1, rows), (rows + 1, 10 * rows)].map(|(first, last)| {
        fill(&portal, id, first, last);
        let pages = [
            ("/endpoints".into(), None),
            (endpoint.clone(), None),
            (format!("{endpoint}?failed=true"), None),
            (format!("{endpoint}?after=01900000-0000-7000-8000-000000009000"), None),
            (format!("{endpoint}/edit"), None),
            (format!("{endpoint}/resend"), None),
            (delivery(2), None),
            (delivery(first + 9) + "/resend", Some("")),
            (format!("{endpoint}/resend"), Some("since=1h")),
        ];
        pages.map(|(page, fields)| {
            let before = rows_read(&mut portal);
            let response = portal.send(session.request(&page, fields));
            assert!(response.status.as_u16() < 400, "{page}: {}", response.text);
            rows_read(&mut portal) - before
        })
    });

    println!("rows read: {small:?}, and with ten times as many: {large:?}");
    assert!(small[2] >= 5000, "the rows were not counted");
    assert!(large.iter().zip(small).all(|(large, small)| *large <= small));
}
