//! Runs the code of the SQL and migration guides. Each block is put into a small program of
//! `publish/`, which places order 7 twice. The second time fails (on PostgreSQL at the commit), and
//! must leave no message.

use std::path::PathBuf;
use std::process::Command;

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::pgbouncer::TestPgBouncer;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::tools::tool;
use serde_json::Value;

use outboxd_test_support::docs::block;
use outboxd_test_support::sql::{database_name, execute, tcp_url};
use outboxd_test_support::stage::Stage;

const PAGE: &str = concat!(
    include_str!("../../docs/guides/publishing-sql.md"),
    include_str!("../../docs/guides/migrations.md"),
    include_str!("examples/publishing-sql.md")
);

/// A shop with a table of orders. Two orders with the same number make the commit fail.
struct Shop {
    stage: Stage,
    proxy: Option<Proxy>,
    /// URL for the programs.
    url: String,
}

const ORDERS: &str = "create table orders (id bigint primary key deferrable initially deferred)";

impl Shop {
    fn postgres() -> Shop {
        let stage = Stage::postgres();
        let proxy = Proxy::for_postgres(TestPostgres::shared().socket_folder());
        let url = tcp_url(&proxy, &stage.database);
        execute(&stage.database, ORDERS);
        Shop { stage, proxy: Some(proxy), url }
    }

    /// Behind PgBouncer, with the orders and the outbox in the schema `app`. `parameters` end the
    /// URL.
    fn pooled(parameters: &str) -> Shop {
        let stage = Stage::postgres();
        let name = database_name(&stage.database);
        execute(
            &stage.database,
            &format!("create schema app; alter database {name} set search_path = app"),
        );
        execute(&stage.database, ORDERS);
        stage.replace_setting("admin = ", "table = 'app.outbox'\nadmin = ");
        stage.outboxd(&["migrate"]).ok();
        let proxy = Proxy::for_socket(TestPgBouncer::shared().socket());
        let url = tcp_url(&proxy, &stage.database) + parameters;
        Shop { stage, proxy: Some(proxy), url }
    }

    /// `url` is a driver's address of the shop, with PORT and NAME. User NAME has the privileges
    /// that the page names.
    fn mysql(url: &str) -> Shop {
        let server = TestMySql::shared();
        let stage = Stage::on(server.database());
        let name = database_name(&stage.database);
        let user = format!("{name}@'127.0.0.1'");
        let statements = format!(
            "create table orders (id bigint primary key); create user {user}; grant insert on orders to {user};
             grant select, insert on outbox to {user};
             grant execute on procedure outbox_publish to {user};
             grant execute on procedure outbox_publish_with to {user}"
        );
        execute(&stage.database, &statements);
        let url = url.replace("PORT", &server.port().to_string()).replace("NAME", name);
        Shop { stage, proxy: None, url }
    }

    fn sqlite() -> Shop {
        let stage = Stage::sqlite();
        execute(&stage.database, "create table orders (id integer primary key)");
        let url = stage.database.clone();
        Shop { stage, proxy: None, url }
    }

    /// Writes the program `file` of `publish/` with the page's block in it.
    fn write(&self, file: &str, heading: &str) -> PathBuf {
        let source = outboxd_test_support::repository().join("tests/clients/publish").join(file);
        let program = std::fs::read_to_string(source)
            .expect("a program")
            .replace("@PAGE@", block(PAGE, heading));
        // The file gets another name, since `django.py` would hide Django.
        let path = self.stage.path().join(if file == "Shop.java" {
            file.into()
        } else {
            format!("page_{file}")
        });
        std::fs::write(&path, program).expect("written");
        path
    }

    fn run(&self, command: &mut Command) {
        let output = command
            .arg(&self.url)
            .current_dir(self.stage.path())
            .output()
            .expect("the program starts");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}\n{said}", String::from_utf8_lossy(&output.stdout));
    }

    /// Checks that only the committed order has a message.
    fn assert_one_order_published(&self) {
        let list = self.stage.outboxd(&["messages", "list", "--json"]).ok();
        let list: Value = serde_json::from_str(&list).expect("JSON");
        assert_eq!(list.as_array().map(Vec::len), Some(1), "{list:#}");
        let message = self.stage.show(list[0]["id"].as_str().expect("an id"));
        let payload = message["payload"].as_str().map(serde_json::from_str::<Value>);
        assert_eq!(message["topic"], "orders.created", "{message:#}");
        assert_eq!(payload.expect("a text").expect("JSON"), serde_json::json!({ "order": 7 }));
    }
}

fn python(shop: &Shop, file: &str, heading: &str) {
    let python = tool("python");
    shop.run(Command::new(python.join("bin/python")).arg(shop.write(file, heading)));
    shop.assert_one_order_published();
}

fn node(shop: &Shop, file: &str, heading: &str) {
    let node = tool("node");
    shop.run(
        Command::new("node")
            .env("NODE_PATH", node.join("node_modules"))
            .arg(shop.write(file, heading)),
    );
    shop.assert_one_order_published();
}

#[test]
fn asyncpg() {
    python(&Shop::postgres(), "asyncpg.py", "asyncpg");
}

#[test]
fn psycopg() {
    python(&Shop::postgres(), "psycopg.py", "psycopg");
}

#[test]
fn sqlalchemy() {
    python(&Shop::postgres(), "sqlalchemy.py", "SQLAlchemy");
}

#[test]
fn django() {
    python(&Shop::postgres(), "django.py", "Django");
}

#[test]
fn sqlite3() {
    python(&Shop::sqlite(), "sqlite3.py", "sqlite3");
}

#[test]
fn node_pg() {
    node(&Shop::postgres(), "pg.js", "Node, pg");
}

#[test]
fn node_drizzle() {
    node(&Shop::postgres(), "drizzle.js", "Node, Drizzle");
}

#[test]
fn sql_on_mysql() {
    let shop = Shop::mysql("mysql://NAME@127.0.0.1:PORT/NAME");
    execute(&shop.url, block(PAGE, "MySQL and MariaDB"));
    shop.assert_one_order_published();
}

#[test]
#[ignore = "tests/long frameworks"]
fn go_on_postgres() {
    for driver in ["pgx", "postgres"] {
        go(&Shop::postgres(), driver, "shop.go", "Go");
    }
}

#[test]
#[ignore = "tests/long frameworks"]
fn go_on_mysql() {
    go(
        &Shop::mysql("NAME@tcp(127.0.0.1:PORT)/NAME"),
        "mysql",
        "shop_mysql.go",
        "Go, go-sql-driver",
    );
}

fn go(shop: &Shop, driver: &str, file: &str, heading: &str) {
    let source = shop.write(file, heading);
    crate::go::build(shop.stage.path(), &["-o", "shop", source.to_str().expect("UTF-8")]);
    shop.run(Command::new(shop.stage.path().join("shop")).env("DRIVER", driver));
    shop.assert_one_order_published();
}

#[test]
#[ignore = "tests/long frameworks"]
fn java_on_postgres() {
    java(&Shop::postgres(), "Java, JDBC");
}

#[test]
#[ignore = "tests/long frameworks"]
fn java_on_mysql() {
    let driver = if TestMySql::is_mariadb() { "mariadb" } else { "mysql" };
    java(
        &Shop::mysql(&format!("jdbc:{driver}://127.0.0.1:PORT/NAME?user=NAME")),
        "Java, Connector/J",
    );
}

fn java(shop: &Shop, heading: &str) {
    let jars = tool("spring");
    tool("jdk");
    let program = shop.write("Shop.java", heading);
    shop.run(Command::new("java").arg("-cp").arg(jars.join("*")).arg(program));
    shop.assert_one_order_published();
}

#[test]
#[ignore = "tests/long frameworks"]
fn recipes_with_a_pooler_and_another_schema() {
    for (file, heading) in
        [("psycopg.py", "psycopg"), ("sqlalchemy.py", "SQLAlchemy"), ("django.py", "Django")]
    {
        python(&Shop::pooled(""), file, heading);
    }
    node(&Shop::pooled(""), "pg.js", "Node, pg");
    node(&Shop::pooled(""), "drizzle.js", "Node, Drizzle");
    go(&Shop::pooled("&default_query_exec_mode=exec"), "pgx", "shop.go", "Go");
    java(&Shop::pooled("&prepareThreshold=0"), "Java, JDBC");
}

/// Runs the page's command and a migration on an empty database. A relay must then find the table
/// up to date.
fn migrated_by(file: &str, heading: &str, environment: &[(&str, &str)]) {
    let python = tool("python");
    let mut shop = Shop::postgres();
    shop.url = tcp_url(shop.proxy.as_ref().expect("a proxy"), &TestPostgres::shared().database());
    shop.stage.database = shop.url.clone();
    shop.stage.configure("");
    let command = block(PAGE, "Create the outbox with your migrations");
    let outboxd = shop.stage.command(&[]);
    let mut shell = Command::new("sh");
    shell.args([
        "-euc",
        &format!("outboxd() {{ \"$BINARY\" \"$@\" --config outboxd.toml; }}\n{command}"),
        "sh",
    ]);
    shop.run(shell.env("BINARY", outboxd.get_program()));
    std::fs::write(shop.stage.path().join("page.py"), block(PAGE, heading)).expect("written");

    shop.run(
        Command::new(python.join("bin/python"))
            .arg(shop.write(file, heading))
            .envs(environment.iter().copied()),
    );

    let again = shop.stage.outboxd(&["migrate"]).ok();
    assert!(again.contains("up to date"), "{again}");
    shop.stage.publish("orders.created", "{}");
}

#[test]
fn an_alembic_migration_creates_the_outbox() {
    for mode in ["psycopg", "asyncpg", "sql"] {
        migrated_by("alembic.py", "Alembic", &[("MODE", mode)]);
    }
}

#[test]
fn a_django_migration_creates_the_outbox() {
    migrated_by("django_migration.py", "Django migrations", &[]);
}

#[test]
fn a_relay_that_may_not_migrate_waits_for_an_absent_or_incomplete_outbox() {
    for damage in ["", "drop table outbox_keys"] {
        let stage = Stage::sqlite();
        stage.replace_setting("admin = ", "migrate = 'off'\nadmin = ");
        match damage {
            "" => stage.replace_setting("admin = ", "table = 'absent'\nadmin = "),
            _ => execute(&stage.database, damage),
        }
        std::fs::write(
            stage.plugins().join("orders.toml"),
            "component = 'builtin:print'\ntopics = ['orders']",
        )
        .unwrap();
        assert!(stage.outboxd(&["run", "--once"]).fails(1).contains("outboxd migrate"));
        let relay = stage.relay();
        relay.wait_for_log("opening the outbox fails");

        stage.outboxd(&["migrate"]).ok();

        stage.wait_until(
            stage.outboxd(&["publish", "orders", "--payload", "{}"]).ok().trim(),
            "delivered",
        );
    }
}
