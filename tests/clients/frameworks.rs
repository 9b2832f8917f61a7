//! Follows the recipes of docs/guides/frameworks.md in the small projects of `frameworks/`. Each commits order 7, rolls another
//! back, and gives up on order 9, whose publish never returns. They need large packages, so `tests/long frameworks` runs them.

use std::path::Path;
use std::process::Command;

use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::sql::{database_name, execute, tcp_url};
use outboxd_test_support::stage::Stage;
use outboxd_test_support::tools::tool;

const PAGE: &str = include_str!("../../docs/guides/frameworks.md");

/// A second order 7 fails at its commit, after its publish.
const ORDERS: &str = "create table orders (id bigint primary key deferrable initially deferred)";
/// Once the migration has created the outbox, a publish of order 9 hangs.
const HANGS: &str = "
    create function hang() returns trigger language plpgsql as 'begin perform pg_sleep(600); return new; end';
    create function add_hang() returns event_trigger language plpgsql as $$ begin
        if to_regclass('public.outbox') is not null then
            create or replace trigger hang before insert on public.outbox
            for each row when (new.payload ->> 'order' = '9') execute function public.hang();
        end if;
    end $$;
    create event trigger add_hang on ddl_command_end when tag in ('CREATE TABLE') execute function add_hang()";

struct Project {
    stage: Stage,
    proxy: Proxy,
}

impl Project {
    /// Copies the folder, with an empty database and the page's `outbox.sql`.
    fn new(folder: &str) -> Project {
        let (mut stage, server) = (Stage::sqlite(), TestPostgres::shared());
        stage.database = server.database();
        stage.configure("");
        stage.replace_setting("admin = ", "migrate = \"off\"\nadmin = ");
        execute(&stage.database, &format!("{ORDERS}; {HANGS}"));
        let project = Project { stage, proxy: Proxy::before_postgres(server.socket_folder()) };
        let source = outboxd_test_support::repository().join("tests/clients/frameworks").join(folder);
        let binary = outboxd_test_support::binary();
        project.sh(&format!("cp -r {source:?}/. .; outboxd() {{ {binary:?} \"$@\"; }}; {}", blocks(PAGE, "sh")[0]), "");
        project
    }

    fn url(&self) -> String {
        tcp_url(&self.proxy, &self.stage.database)
    }

    fn fill(&self, file: &str, marker: &str, code: &str) {
        let path = self.stage.path().join(file);
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace(marker, code)).unwrap();
    }

    fn sh(&self, script: &str, url: &str) {
        let mut shell = Command::new("timeout");
        let output =
            shell.args(["240", "sh", "-euc", script]).env("URL", url).current_dir(self.stage.path()).output().unwrap();
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
        assert!(output.status.success(), "{stdout}\n{stderr}");
    }

    fn assert_only_the_commit_is_delivered(&self) {
        std::fs::write(
            self.stage.plugins().join("orders.toml"),
            "component = \"builtin:print\"\ntopics = [\"orders.*\"]",
        )
        .unwrap();
        let run = self.stage.outboxd(&["run", "--once"]);
        let log = run.stdout + &run.stderr;
        assert!(
            log.replace(' ', "").contains("{\"order\":7}") && log.contains(": 1 delivered") && !log.contains("WARN"),
            "{log}"
        );
    }
}

#[test]
#[ignore = "tests/long frameworks"]
fn spring() {
    let (jars, _, project) = (tool("spring"), tool("jdk"), Project::new("spring"));
    // Debian's Spring can only make proxies for interfaces.
    let component =
        block(PAGE, "Spring with JPA and Flyway").replace("class Outbox", "class Outbox implements Publisher");
    project.fill("Shop.java", "@PAGE@", &component);
    let timeout = blocks(PAGE, "properties")[0].trim().split_once('?').unwrap().1;
    let url = format!(
        "jdbc:postgresql://127.0.0.1:{}/{}?user=postgres&{timeout}",
        project.proxy.port(),
        database_name(&project.stage.database)
    );
    let patterns = "spring3-*.jar eclipselink.jar eclipselink-jpa-2.1-spec.jar org.eclipse.persistence.jpa.jpql.jar aopalliance.jar \
        asm-all.jar commons-logging.jar junit4.jar hamcrest.jar postgresql.jar";

    project.sh(
        &format!(
            "export CLASSPATH=\".:$(cd {jars:?}; realpath {patterns} | paste -sd:)\"; javac --release 8 -proc:none Shop.java
             java org.junit.runner.JUnitCore Shop"
        ),
        &url,
    );

    project.assert_only_the_commit_is_delivered();
}

#[test]
#[ignore = "tests/long frameworks"]
fn pgx_and_gorm() {
    let (go, packages) = (tool("go").join("bin/go"), tool("go-frameworks"));
    for test in ["TestPgx", "TestGorm"] {
        let project = Project::new("go");
        project.fill("shop_test.go", "// @PAGE@", &blocks(PAGE, "go").join("\n"));

        // Debian installs Go modules in a GOPATH.
        let settings = format!("GO111MODULE=off GOPATH={packages:?} GOTOOLCHAIN=local GOFLAGS=");
        project.sh(&format!("{settings} {go:?} test -run {test} shop_test.go"), &project.url());

        project.assert_only_the_commit_is_delivered();
    }
}

#[test]
#[ignore = "tests/long frameworks"]
fn rails() {
    let (_, project) = (tool("rails"), Project::new("rails"));
    let write = |file: &str, text: &str| {
        let path = project.stage.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new("."))).unwrap();
        std::fs::write(path, text).unwrap();
    };
    project.fill("config/application.rb", "# @PAGE@", block(PAGE, "Rails"));
    write("db/migrate/20260101000000_create_outbox.rb", block(PAGE, "The migration"));
    write("app/models/outbox.rb", block(PAGE, "The model"));
    write(
        "orders.rb",
        "require './config/environment'
         Order.create!(id: 7)
         Order.transaction { Order.create!(id: 8); raise ActiveRecord::Rollback }
         begin; Order.create!(id: 9); abort 'no timeout'; rescue => error; error = error.cause until error.is_a?(Timeout::Error); end
         abort 'no new connection' unless Order.count == 1",
    );

    project.sh(
        "mv outbox.sql db; rake db:migrate db:test:prepare; ruby test/order_test.rb; ruby orders.rb",
        &project.url(),
    );

    project.assert_only_the_commit_is_delivered();
}
