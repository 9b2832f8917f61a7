//! Follows the five pages of the tutorial that leads to production, once with FastAPI and once with
//! Express.

mod budget;
mod terminal;

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;

use outboxd_test_support::docs::blocks;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::sql::number;
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::{http, repository, wait_for};

use terminal::Terminal;

const PAGES: &str = concat!(
    include_str!("../../../docs/tutorials/1-publish.md"),
    include_str!("../../../docs/tutorials/2-receive.md"),
    include_str!("../../../docs/tutorials/3-failures.md"),
    include_str!("../../../docs/tutorials/4-database.md"),
    include_str!("../../../docs/tutorials/5-relays.md"),
);

/// Each is also the heading of the sections with its code.
const FRAMEWORKS: [&str; 2] = ["FastAPI", "Express"];

// The ports in the pages.
const POSTGRES: &str = "5432";
const SHOP: &str = "8000";
const FIRST_RELAY: &str = "8787";
const SECOND_RELAY: &str = "8788";
const PROVIDER: &str = "9000";
const PROMETHEUS: &str = "9090";

/// Apart from the ports, these are the only changes to the pages. They shorten the waits for a
/// takeover and an alert.
const SHORTER_WAITS: [(&str, &str); 2] =
    [("migrate = ", "relay.lease = \"10s\"\nmigrate = "), ("_interval: 5s", "_interval: 2s")];

#[test]
fn a_fastapi_shop_gets_from_its_first_message_to_two_relays_with_alerts() {
    follow("FastAPI");
}

#[test]
fn an_express_shop_gets_from_its_first_message_to_two_relays_with_alerts() {
    follow("Express");
}

fn follow(framework: &str) {
    let mut reader = Reader::new(framework);

    publish(&mut reader);
    check_that_a_failed_order_leaves_no_message(&mut reader);
    receive(&mut reader);
    check_that_a_duplicate_creates_no_invoice(&mut reader);
    fail_and_recover(&mut reader);
    prepare_the_database(&mut reader);
    run_two_relays(&mut reader);

    assert_eq!(reader.blocks.next(), None, "the test leaves out the end of the tutorial");
}

fn publish(reader: &mut Reader) {
    reader.run_through("app=$!");
    reader.wait_for_port(SHOP);

    let printed = reader.run_through("outboxd messages list");
    assert!(printed.contains("pending"), "{printed}");

    let printed = reader.run_through("outboxd run --once");
    assert!(printed.contains("ada@example.com"), "{printed}");
    assert_eq!(reader.count("outbox where state = 'delivered'"), 1);
}

/// The constraint rejects a second order only at its commit, after the route has published.
fn check_that_a_failed_order_leaves_no_message(reader: &mut Reader) {
    let script = r#"
        psql "$DATABASE_URL" -c 'alter table orders add constraint one_each unique (email) initially deferred'
        order
        psql "$DATABASE_URL" -c 'alter table orders drop constraint one_each'
    "#;

    reader.terminal.run(script);

    assert_eq!(reader.count("orders"), 1);
    assert_eq!(reader.count("outbox"), 1);
}

fn receive(reader: &mut Reader) {
    reader.run_through("app=$!");
    reader.wait_for_port(SHOP);

    let printed = reader.run_through("outboxd run --once");
    assert!(printed.contains("invoices.created"), "{printed}");
    assert_eq!(reader.count("invoices"), 1);

    let printed = reader.run_through("/internal/invoices");
    assert!(printed.contains("HTTP/1.1 401"), "{printed}");
}

fn check_that_a_duplicate_creates_no_invoice(reader: &mut Reader) {
    let script = r#"
        outboxd replay "$(psql "$DATABASE_URL" -XAtc 'select id from received')"
        outboxd run --once
    "#;

    let printed = reader.terminal.run(script);

    assert!(printed.contains("1 delivered"), "{printed}");
    assert_eq!(reader.count("invoices"), 1);
}

fn fail_and_recover(reader: &mut Reader) {
    reader.run_through("relay=$!");
    reader.wait_for_count("outbox where state = 'pending' and last_error is not null", 1);
    reader.run_through("outboxd failures");

    reader.run_through("provider=$!");
    reader.wait_for_port(PROVIDER);
    reader.run_through("retry-now");
    reader.wait_for_count("outbox where topic = 'invoices.created' and state = 'delivered'", 1);

    reader.run_through("--status 422");
    reader.wait_for_count("outbox where state = 'dead'", 1);
    let printed = reader.run_through("--state dead");
    assert!(printed.contains("the provider rejected the email"), "{printed}");

    reader.run_through("outboxd redrive");
    reader.wait_for_count("outbox where topic = 'invoices.created' and state = 'delivered'", 2);

    // The provider has printed two emails, and the second of them twice.
    let printed = reader.terminal.printed();
    let idempotency_keys =
        BTreeSet::from_iter(printed.lines().filter(|line| line.starts_with("idempotency-key: ")));
    assert_eq!(idempotency_keys.len(), 2, "{printed}");
    assert!(printed.contains("authorization: Bearer my-test-token"), "{printed}");
}

fn prepare_the_database(reader: &mut Reader) {
    let printed = reader.run_through("outboxd doctor");
    let findings =
        printed.lines().filter(|line| line.starts_with("warn") || line.starts_with("fail"));
    assert!(findings.count() == 1 && printed.contains("warn  relay "), "{printed}");

    let printed = reader.terminal.run(r#"psql "$DATABASE_URL" -c 'select * from orders' || true"#);
    assert!(printed.contains("permission denied"), "{printed}");
}

fn run_two_relays(reader: &mut Reader) {
    reader.run_through("second=$!");
    http::wait_until(&reader.address(FIRST_RELAY), "/readyz", "200 OK");
    http::wait_until(&reader.address(SECOND_RELAY), "/readyz", "200 OK");
    reader.run_through("/readyz");

    let rules = repository().join("docs/deploy/alerts.yml");
    reader.terminal.run(&format!("cp '{}' alerts.yml", rules.display()));
    reader.run_through("prometheus=$!");
    reader.wait_for_series("sum(up)==2");

    reader.run_through("kill -9");
    reader.wait_for_count("outbox where topic = 'orders.created' and state = 'delivered'", 23);
    reader.wait_for_count("outbox where topic = 'invoices.created' and state = 'delivered'", 22);
    assert_eq!(reader.count("invoices"), 22);
    reader.run_through("outboxd stats");
    // This alert is pending for two minutes. `tests/deploy` checks that it then fires.
    reader.wait_for_series(r#"ALERTS{alertname="OutboxdDown"}"#);

    reader.run_through("--status 422");
    reader.wait_for_series(r#"ALERTS{alertname="OutboxdTicket",kind="dead-letters",plugin!=""}"#);
    reader.run_through("kill $app");
}

/// Pastes the pages' blocks into a terminal, and looks at the results.
struct Reader {
    terminal: Terminal,
    /// The blocks that have not run yet.
    blocks: std::vec::IntoIter<String>,
    /// The reserved port for each port in the pages.
    ports: BTreeMap<&'static str, u16>,
    database: String,
    /// A server for this reader alone, because the pages create a role.
    _server: TestPostgres,
}

impl Reader {
    fn new(framework: &str) -> Reader {
        let written_ports = [POSTGRES, SHOP, FIRST_RELAY, SECOND_RELAY, PROVIDER, PROMETHEUS];
        let ports = BTreeMap::from(written_ports.map(|port| (port, reserve_port())));
        let server = TestPostgres::start_on(ports[POSTGRES], &[]);
        server.execute("create database shop");
        Reader {
            terminal: Terminal::open(ports[FIRST_RELAY]),
            blocks: blocks_for(framework, &ports).into_iter(),
            database: format!("postgres://postgres@127.0.0.1:{}/shop", ports[POSTGRES]),
            ports,
            _server: server,
        }
    }

    /// Runs the next blocks, up to and including the first that contains `text`. Returns what that
    /// one has printed.
    fn run_through(&mut self, text: &str) -> String {
        for block in self.blocks.by_ref() {
            let printed = self.terminal.run(&block);
            if block.contains(text) {
                return printed;
            }
        }
        panic!("no further block contains {text:?}");
    }

    fn address(&self, written_port: &str) -> String {
        format!("127.0.0.1:{}", self.ports[written_port])
    }

    fn count(&self, rows: &str) -> i64 {
        number(&self.database, &format!("select count(*) from {rows}"))
    }

    fn wait_for_count(&self, rows: &str, expected: i64) {
        let is_reached = wait_for(PATIENCE, || self.count(rows) == expected);
        assert!(is_reached, "{rows}: expected {expected} rows, found {}", self.count(rows));
    }

    fn wait_for_port(&self, written_port: &str) {
        let address = self.address(written_port);
        assert!(
            wait_for(PATIENCE, || TcpStream::connect(&address).is_ok()),
            "nothing listens at {address}"
        );
    }

    /// Waits until a Prometheus query has a result.
    fn wait_for_series(&self, query: &str) {
        http::wait_until(
            &self.address(PROMETHEUS),
            &format!("/api/v1/query?query={query}"),
            "\"value\"",
        );
    }
}

/// Returns the blocks for one framework, except those that install packages. The terminal has
/// pinned versions of them.
fn blocks_for(framework: &str, ports: &BTreeMap<&'static str, u16>) -> Vec<String> {
    let mut pages = replace_ports(PAGES, ports);
    for (written, shorter) in SHORTER_WAITS {
        assert!(pages.contains(written), "the pages no longer contain {written:?}");
        pages = pages.replace(written, shorter);
    }
    let other = FRAMEWORKS.into_iter().find(|name| *name != framework).expect("two frameworks");
    let other_heading = format!("# {other}\n");
    let sections = pages.split("\n##").filter(|section| !section.starts_with(&other_heading));
    sections
        .flat_map(|section| blocks(section, "sh"))
        .filter(|block| !block.contains("pip install") && !block.contains("npm install"))
        .map(str::to_owned)
        .collect()
}

/// Replaces whole numbers in one pass, because a reserved port such as 18000 can contain a written
/// one.
fn replace_ports(text: &str, ports: &BTreeMap<&'static str, u16>) -> String {
    let is_separator = |character: char| !character.is_ascii_digit();
    let replace = |piece: &str| {
        let digits = piece.trim_end_matches(is_separator);
        match ports.get(digits) {
            Some(reserved) => piece.replace(digits, &reserved.to_string()),
            None => piece.to_owned(),
        }
    };
    text.split_inclusive(is_separator).map(replace).collect()
}
