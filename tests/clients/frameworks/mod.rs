//! Follows the guides' recipes in the small projects of this folder. `tests/all` runs one test for
//! Spring and one for Go, and `tests/long frameworks` runs the rest.

mod clients;
mod go;
mod rails;
mod spring;

use std::process::{Command, Output};

use outboxd_test_support::docs::blocks;
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::pgbouncer::TestPgBouncer;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::sql::{Session, database_name, execute, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{binary, repository, wait_for};

const PAGE: &str = concat!(
    include_str!("../../../docs/guides/frameworks.md"),
    include_str!("../examples/frameworks.md")
);

const SHOP_TABLES: &str = "
    create table customers (id bigint primary key, name text);
    create table orders (id bigint primary key, customer_id bigint);
    create table notes (id serial primary key, customer_id bigint, body text);
    create table invoices (order_id bigint not null);";

/// The first block in `language` after a heading of the page.
fn recipe(heading: &str, language: &str) -> &'static str {
    blocks(PAGE.split_once(&format!("# {heading}\n")).expect("the heading").1, language)[0]
}

/// Replaces the line that contains `marker`.
fn with_line(code: &str, marker: &str, line: &str) -> String {
    code.replace(code.lines().find(|old| old.contains(marker)).expect("the line"), line)
}

enum Server {
    Shared,
    Postgres(TestPostgres),
    MySql(TestMySql),
}

/// A folder with the page's `outboxd.toml`, and an empty database.
struct Project {
    stage: Stage,
    /// The outbox, with its schema on PostgreSQL.
    table: &'static str,
    /// Gives the server a TCP port.
    direct: Proxy,
    pooler: Option<Proxy>,
    server: Server,
}

impl Project {
    fn postgres() -> Project {
        let server = TestPostgres::shared();
        Project::new(
            server.database(),
            "public.outbox",
            Proxy::for_socket(server.socket()),
            Server::Shared,
        )
    }

    /// The application reaches its database through PgBouncer, and has its tables and the outbox in
    /// the schema `app`.
    fn pooled() -> Project {
        let server = TestPostgres::shared();
        let database = server.database();
        let name = database_name(&database);
        execute(
            &database,
            &format!("create schema app; alter database {name} set search_path = app"),
        );
        let project = Project::new(
            database,
            "app.outbox",
            Proxy::for_socket(server.socket()),
            Server::Shared,
        );
        Project { pooler: Some(Proxy::for_socket(TestPgBouncer::shared().socket())), ..project }
    }

    fn freezable_postgres(table: &'static str) -> Project {
        let server = TestPostgres::start();
        Project::new(
            server.database(),
            table,
            Proxy::for_socket(server.socket()),
            Server::Postgres(server),
        )
    }

    fn freezable_mysql() -> Project {
        let server = TestMySql::start();
        Project::new(
            server.database(),
            "outbox",
            Proxy::for_socket(server.socket()),
            Server::MySql(server),
        )
    }

    fn new(database: String, table: &'static str, direct: Proxy, server: Server) -> Project {
        let mut stage = Stage::sqlite();
        stage.database = database;
        let settings = recipe("Configure the relay", "toml").replace("public.outbox", table);
        let own = format!(
            "database = {:?}\nplugins = {:?}\nadmin = \"off\"\n",
            stage.database,
            stage.plugins()
        );
        std::fs::write(stage.config(), own + &settings).unwrap();
        Project { stage, table, direct, pooler: None, server }
    }

    /// Creates the shop's tables and the outbox, for a test of publishing only.
    fn migrated(self) -> Project {
        execute(&self.stage.database, SHOP_TABLES);
        self.stage.outboxd(&["migrate"]).ok();
        self
    }

    fn is_mysql(&self) -> bool {
        matches!(self.server, Server::MySql(_))
    }

    fn name(&self) -> &str {
        database_name(&self.stage.database)
    }

    /// The port that the application connects to.
    fn port(&self) -> u16 {
        self.pooler.as_ref().unwrap_or(&self.direct).port()
    }

    fn url(&self) -> String {
        match self.is_mysql() {
            true => format!("mysql://root@127.0.0.1:{}/{}", self.port(), self.name()),
            false => self.pooler.as_ref().unwrap_or(&self.direct).postgres_url(self.name()),
        }
    }

    fn copy(&self, folder: &str) {
        self.sh(&format!(
            "cp -r {:?}/. .",
            repository().join("tests/clients/frameworks").join(folder)
        ));
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.stage.path().join(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.stage.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn try_sh(&self, script: &str) -> Output {
        let script = format!("outboxd() {{ {:?} \"$@\"; }}\n{script}", binary());
        Command::new("timeout")
            .args(["240", "sh", "-euc", &script])
            .current_dir(self.stage.path())
            .output()
            .unwrap()
    }

    fn sh(&self, script: &str) {
        let output = self.try_sh(script);
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
        assert!(output.status.success(), "{script}\n{stdout}\n{stderr}");
    }

    fn count(&self, rows: &str) -> i64 {
        number(&self.stage.database, &format!("select count(*) from {rows}"))
    }

    /// Checks that the outbox has exactly one `orders.created` for each of these orders.
    fn assert_published_once(&self, orders: &[i64]) {
        let created = format!("{} where topic = 'orders.created'", self.table);
        let announced = if self.is_mysql() {
            "json_extract(payload, '$.order')"
        } else {
            "(payload ->> 'order')::int"
        };
        for order in orders {
            assert_eq!(
                self.count(&format!("{created} and {announced} = {order}")),
                1,
                "order {order}"
            );
        }
        assert_eq!(self.count(&created), orders.len() as i64);
    }

    fn assert_doctor_accepts_the_schema(&self) {
        let report = self.stage.outboxd(&["doctor", "--all"]).stdout;
        let is_about_schema = |line: &&str| {
            line.split_whitespace()
                .nth(1)
                .is_some_and(|check| ["schema", "indexes", "procedures"].contains(&check))
        };
        let findings = Vec::from_iter(report.lines().filter(is_about_schema));
        assert!(
            findings.len() >= 2 && findings.iter().all(|line| line.starts_with("ok")),
            "{report}"
        );
    }

    /// Freezes the server while `place_order` is publishing. It must then fail, and so return
    /// false, without the server's help.
    fn assert_gives_up(&self, place_order: impl FnOnce() -> bool + Send) {
        let (lock, waiting) = match self.is_mysql() {
            true => (
                "lock tables outbox write".into(),
                "information_schema.processlist where state like 'Waiting for table%'",
            ),
            false => (format!("begin; lock table {}", self.table), "pg_locks where not granted"),
        };
        let mut holder = Session::open(&self.stage.database).unwrap();
        holder.execute(&lock).unwrap();
        std::thread::scope(|scope| {
            let placing = scope.spawn(place_order);
            let was_publishing = wait_for(PATIENCE, || self.count(waiting) > 0);
            self.set_frozen(true);
            let was_waiting = !placing.is_finished();
            let gave_up = wait_for(PATIENCE, || placing.is_finished());
            self.set_frozen(false);
            drop(holder);
            assert!(was_publishing && was_waiting, "it didn't wait in its publish");
            assert!(gave_up, "it still waits for the frozen server");
            assert!(!placing.join().unwrap(), "it reported success");
        });
    }

    fn set_frozen(&self, is_frozen: bool) {
        match &self.server {
            Server::Postgres(server) if is_frozen => server.freeze(),
            Server::Postgres(server) => server.thaw(),
            Server::MySql(server) if is_frozen => server.freeze(),
            Server::MySql(server) => server.thaw(),
            Server::Shared => panic!("other tests use this server"),
        }
    }

    /// Runs commands that take an order's number as their last argument. Each places an order, and
    /// then fails to place it again. On a server of the project's own, each must first give up
    /// while that is frozen.
    fn assert_each_places_an_order(&self, commands: &[String]) {
        let orders = Vec::from_iter(1..=commands.len() as i64);
        for (command, order) in commands.iter().zip(&orders) {
            let command = format!("{command} {order}");
            println!("{command}");
            if !matches!(self.server, Server::Shared) {
                self.assert_gives_up(|| self.try_sh(&command).status.success());
            }
            self.sh(&command);
            let again = self.try_sh(&command);
            let error = String::from_utf8_lossy(&again.stderr).to_lowercase();
            assert!(!again.status.success() && error.contains("duplicate"), "{error}");
        }
        self.assert_published_once(&orders);
    }
}
