//! Checks that reads of endpoints stay cheap in large tables. The tests run the store's own SQL
//! files. On PostgreSQL they use plans that were made while the tables were empty.

use super::lines;
use crate::backend::TestStore;

macro_rules! statement {
    ($database:literal, $name:literal) => {
        include_str!(concat!(
            "../../../host/store/src/",
            $database,
            "/sql/endpoints/",
            $name,
            ".sql"
        ))
        .replace("{endpoint_columns}", "url")
        .replace("{secret_columns}", "secret")
        .replace("{has_only_waited}", "0")
        .replace("{endpoints}", "outbox_endpoints")
        .replace("{now}", "0")
        .replace("{table}", "outbox")
    };
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_reads_only_the_rows_that_it_returns() {
    let store = TestStore::postgres().await;
    let tenants = statement!("postgres", "endpoints_of_tenants");
    let targets = statement!("postgres", "endpoints_with_secrets");
    let explain = "explain (analyze, costs off, timing off, summary off)";
    let script = format!(
        "set plan_cache_mode = force_generic_plan; set enable_seqscan = off;
         prepare tenants as {tenants}; prepare targets as {targets}; execute tenants('{{t7}}'); execute targets('{{ep_7}}');
         insert into outbox_endpoints (id, tenant, slot, url, secret)
             select 'ep_' || n, 't' || n / 2, n % 2 + 1, 'https://a.example', 's' from generate_series(1, 100000) as n;
         insert into outbox (topic, key, payload)
             select case n % 2 when 0 then 'hooks/@endpoints' else 'other' end, 'ep_' || n % 10, '1' from generate_series(1, 5000) as n;
         {explain} execute tenants('{{t7}}'); {explain} execute targets('{{ep_7}}');
         reset enable_seqscan; analyze outbox;
         {explain} select * from outbox_endpoint_deliveries where endpoint_id = 'ep_2' order by id desc limit 2"
    );

    let plans = lines(&store.options.url, &script).await.unwrap().join("\n");

    let mut counts = plans
        .split("rows=")
        .skip(1)
        .map(|rest| rest.split([' ', '.']).next().unwrap().parse::<u32>().unwrap());
    assert!(counts.all(|rows| (1..=2).contains(&rows)) && !plans.contains("Removed"), "{plans}");
    assert!(plans.contains("outbox_by_endpoint"), "{plans}");
    let indexed = lines(
        &store.options.url,
        "reindex index outbox_by_endpoint; select reltuples from pg_class where relname = 'outbox_by_endpoint'",
    );
    assert_eq!(indexed.await.unwrap(), ["2500"]);
}

#[tokio::test]
async fn sqlite_searches_an_index_and_sorts_nothing() {
    let store = TestStore::sqlite().await;
    for (select, search) in [
        (statement!("sqlite", "endpoints_of_tenants"), "(tenant=?)"),
        (statement!("sqlite", "endpoints_with_secrets"), "PRIMARY KEY (id=?)"),
        (statement!("sqlite", "endpoint_deliveries"), "outbox_by_endpoint (key=? AND id<?)"),
    ] {
        let select = select
            .replace("?1", "'[]'")
            .replace("?2", "'f'")
            .replace("?3", "2")
            .replace("?4", "'acme'")
            .replace("?5", "1");

        let plan = lines(&store.options.url, &format!("explain query plan {select}"))
            .await
            .unwrap()
            .join("\n");

        assert!(plan.contains(search) && !plan.contains("ORDER BY"), "{plan}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysql_reads_only_the_rows_that_it_returns() {
    let store = TestStore::mysql().await;
    let digits = "(select 0 as n union select 1 union select 2 union select 3 union select 4 union select 5 union select 6 union select 7 union select 8 union select 9)";
    let fill = format!(
        "insert into outbox_endpoints (id, tenant, slot, url, secret)
         select concat('ep_', a.n, b.n, c.n, d.n), concat('t', a.n, b.n, c.n), d.n + 1, 'https://a.example', 's'
         from {digits} as a, {digits} as b, {digits} as c, {digits} as d order by 1"
    );
    store.execute(&fill).await.unwrap();
    for (select, value, rows) in [
        (statement!("mysql", "endpoints_of_tenants"), "x'74313233'", 10),
        (statement!("mysql", "endpoints_with_secrets"), "x'65705f31323334'", 1),
    ] {
        let select = select.replace("?1", value);
        let counted =
            "show session status where variable_name in ('Handler_read_key', 'Handler_read_next')";

        let found = lines(&store.options.url, &format!("{select}; {counted}")).await.unwrap();

        let reads: usize = found[rows..]
            .iter()
            .map(|line| line.split_once('|').unwrap().1.parse::<usize>().unwrap())
            .sum();
        assert!(found.len() == rows + 2 && (1..100).contains(&reads), "{found:?}");
    }
}
