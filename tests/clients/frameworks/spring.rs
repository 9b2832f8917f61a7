//! A Spring Boot application whose migration, publisher, receiver and relay are those of the
//! guides.

use std::fs::File;
use std::net::TcpStream;
use std::process::{Child, Command};

use outboxd_test_support::docs::blocks;
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{PATIENCE, RelayProcess};
use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;

use super::{PAGE, Project, SHOP_TABLES, recipe, with_line};
use crate::idempotency_page::post;

const GUIDE: &str = concat!(
    include_str!("../../../docs/guides/idempotent-receivers.md"),
    include_str!("../examples/idempotent-receivers.md")
);
const RESOURCES: &str = "src/main/resources";

/// The imports that the guides leave to an IDE.
const HEAD: &str = "package shop;
    import java.util.*;
    import org.springframework.beans.factory.annotation.*;
    import org.springframework.http.*;
    import org.springframework.jdbc.core.*;
    import org.springframework.stereotype.*;
    import org.springframework.transaction.annotation.*;
    import org.springframework.transaction.support.*;
    import org.springframework.web.bind.annotation.*;\n";

#[derive(Clone, Copy)]
enum Migrator {
    Flyway,
    Liquibase,
}

struct Application<'a> {
    project: &'a Project,
    port: u16,
    process: Option<Child>,
}

impl Drop for Application<'_> {
    fn drop(&mut self) {
        self.stop();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.project.stage.path().join("spring.log"))
                .unwrap_or_default();
            log.lines().filter(|line| !line.starts_with('\t')).for_each(|line| println!("{line}"));
        }
    }
}

impl<'a> Application<'a> {
    /// Follows the guides, and compiles the application. `parameters` are those of its JDBC URL.
    fn new(project: &'a Project, migrator: Migrator, parameters: &str) -> Self {
        let application = Application { project, port: reserve_port(), process: None };
        application.configure_relay();
        let migration = application.add_migrations(migrator);
        let (driver, user, timeout) = match project.is_mysql() {
            true if TestMySql::is_mariadb() => ("mariadb", "root", "Spring on MySQL"),
            true => ("mysql", "root", "Spring on MySQL"),
            false => ("postgresql", "postgres", "Timeouts"),
        };
        let properties = format!(
            "server.address=127.0.0.1\nserver.port={}\nspring.datasource.username={user}\nspring.datasource.password=\n\
             spring.datasource.url=jdbc:{driver}://127.0.0.1:{}/{}{parameters}\n{}{migration}",
            application.port,
            project.port(),
            project.name(),
            recipe(timeout, "properties"),
        );
        project.write(&format!("{RESOURCES}/application.properties"), &properties);
        application.compile();
        application
    }

    fn configure_relay(&self) {
        let [settings, manifest] = blocks(GUIDE, "toml")[..] else { panic!("two blocks") };
        self.project.sh(blocks(GUIDE, "sh")[0]);
        self.project.write("outboxd.toml", &(self.project.read("outboxd.toml") + settings));
        self.project
            .write("plugins/invoices.toml", &manifest.replace("8080", &self.port.to_string()));
    }

    /// Returns the tool's properties.
    fn add_migrations(&self, migrator: Migrator) -> String {
        let project = self.project;
        let tables = match project.is_mysql() {
            true => {
                SHOP_TABLES.replace("body text", "body text character set utf8mb4")
                    + blocks(GUIDE, "mysql")[0]
            }
            false => SHOP_TABLES.to_owned() + blocks(GUIDE, "sql")[0],
        };
        match migrator {
            Migrator::Flyway => {
                project.write(&format!("{RESOURCES}/db/migration/V1__shop.sql"), &tables);
                project.sh(recipe(
                    if project.is_mysql() { "Spring on MySQL" } else { "Flyway" },
                    "sh",
                ));
                format!("spring.liquibase.enabled=false\n{}", recipe("Flyway", "properties"))
            }
            Migrator::Liquibase => {
                execute(&project.stage.database, &tables);
                project.write(
                    &format!("{RESOURCES}/db/changelog/db.changelog-master.yaml"),
                    recipe("Liquibase", "yaml"),
                );
                project.sh(recipe("Liquibase", "sh"));
                let url = match project.is_mysql() {
                    true => properties_with("allowMultiQueries").into(),
                    false => format!(
                        "spring.liquibase.url=jdbc:postgresql://127.0.0.1:{}/{}\n",
                        project.direct.port(),
                        project.name()
                    ),
                };
                format!("spring.flyway.enabled=false\n{}{url}", recipe("Liquibase", "properties"))
            }
        }
    }

    fn compile(&self) {
        let project = self.project;
        let [outbox, service, call_on_mysql] = blocks(PAGE, "java")[..] else {
            panic!("three blocks")
        };
        let [receiver, insert_on_mysql] = blocks(GUIDE, "java")[..] else { panic!("two blocks") };
        let (outbox, receiver) = match project.is_mysql() {
            true => (
                with_line(outbox, "outbox_publish", call_on_mysql),
                with_line(receiver, "into received", insert_on_mysql),
            ),
            false => (outbox.into(), receiver.into()),
        };
        for (class, code) in
            [("Outbox", &*outbox), ("OrderService", service), ("InvoiceReceiver", &receiver)]
        {
            project.write(&format!("{class}.java"), &format!("{HEAD}{code}"));
        }
        project.copy("spring");
        tool("jdk");
        project.sh(&format!(
            "javac -J-XX:TieredStopAtLevel=1 -Xlint:all,-auxiliaryclass,-classfile,-path -Werror -encoding UTF-8 -parameters \
             -proc:none -cp {:?} -d classes *.java",
            tool("spring").join("*")
        ));
    }

    /// Returns false if it exits instead of listening.
    fn start(&mut self) -> bool {
        let folder = self.project.stage.path();
        let log = File::create(folder.join("spring.log")).unwrap();
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]);
        java.arg(format!("classes:{RESOURCES}:{}/*", tool("spring").display())).arg("shop.App");
        java.env("WEBHOOK_KEY", self.project.read("webhook.key").trim());
        java.env("LIQUIBASE_ANALYTICS_ENABLED", "false").env("REDGATE_DISABLE_TELEMETRY", "true");
        java.current_dir(folder).stderr(log.try_clone().unwrap()).stdout(log);
        let process = self.process.insert(java.spawn().unwrap());
        let listens = || TcpStream::connect(("127.0.0.1", self.port)).is_ok();
        assert!(wait_for(3 * PATIENCE, || listens() || process.try_wait().unwrap().is_some()));
        listens()
    }

    fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    fn post(&self, path: &str) -> String {
        post(self.port, path, "", "{}").expect("a response")
    }

    /// Starts a relay before the application, as a deployment may, and then has an order delivered
    /// twice.
    fn assert_receives_its_own_event_once(&mut self) -> RelayProcess {
        let project = self.project;
        let relay = project.stage.relay();
        relay.wait_for_log("opening the outbox fails");
        assert!(self.start());
        project.assert_doctor_accepts_the_schema();
        let is_delivered =
            || project.count(&format!("{} where state = 'delivered'", project.table)) == 1;

        assert_eq!([self.post("/rolled-back/8"), self.post("/orders/7")], ["200", "200"]);
        assert!(wait_for(PATIENCE, is_delivered), "{}", relay.log());
        project.stage.outboxd(&["replay", "--all", "--yes"]).ok();
        assert!(wait_for(PATIENCE, is_delivered), "{}", relay.log());

        project.assert_published_once(&[7]);
        let forged =
            crate::idempotency_page::signed(&uuid::Uuid::now_v7().to_string(), r#"{"order": 8}"#);
        assert_eq!(
            post(self.port, "/internal/invoices", &forged, r#"{"order": 8}"#).as_deref(),
            Some("401")
        );
        assert_eq!(self.post("/internal/invoices"), "401");
        let schema = project.table.trim_end_matches("outbox");
        assert_eq!(project.count(&format!("{schema}invoices")), 1);
        assert_eq!(project.count(&format!("{schema}invoices where order_id = 7")), 1);
        relay
    }

    fn assert_publishes_from_callbacks_and_only_in_a_transaction(&self) {
        let statuses =
            ["/callbacks", "/without-transaction", "/after-commit"].map(|path| self.post(path));

        assert_eq!(statuses, ["200", "500", "200"]);
        let count =
            |topic| self.project.count(&format!("{} where topic = '{topic}'", self.project.table));
        assert_eq!(
            ["customers.created", "notes.created", "notes.changed", "refused"].map(count),
            [1, 3, 1, 0]
        );
        let changed = self
            .project
            .stage
            .outboxd(&["messages", "list", "--topic", "notes.changed", "--json"])
            .ok();
        let changed: serde_json::Value = serde_json::from_str(&changed).unwrap();
        let message = self.project.stage.show(changed[0]["id"].as_str().unwrap());
        assert_eq!(message["payload"], r#"{"body":"naïve 😀 ? 'quoted' \\"}"#);
        // Spring only logs a listener's error.
        assert!(self.project.read("spring.log").contains("afterCompletion threw exception"));
    }

    fn assert_gives_up_and_recovers(&self) {
        self.project.assert_gives_up(|| self.post("/orders/9") == "200");

        assert_eq!(self.post("/orders/9"), "200");
        self.project.assert_published_once(&[7, 9]);
    }
}

fn properties_with(text: &str) -> &'static str {
    blocks(PAGE, "properties").into_iter().find(|block| block.contains(text)).expect("the block")
}

#[test]
fn an_application_migrates_publishes_receives_its_event_and_ignores_a_duplicate() {
    let project = Project::postgres();
    let mut application = Application::new(&project, Migrator::Flyway, "");

    application.assert_receives_its_own_event_once();

    application.assert_publishes_from_callbacks_and_only_in_a_transaction();
}

#[test]
#[ignore = "tests/long frameworks"]
fn flyway_with_another_schema_a_slow_migration_and_a_frozen_server() {
    let project = Project::freezable_postgres("app.outbox");
    execute(&project.stage.database, "create schema app");
    let mut application =
        Application::new(&project, Migrator::Flyway, "?currentSchema=app&stringtype=unspecified");
    project.write(&format!("{RESOURCES}/db/migration/V3__slow.sql"), "select pg_sleep(6);");

    application.assert_receives_its_own_event_once().terminate();

    application.assert_gives_up_and_recovers();
}

#[test]
#[ignore = "tests/long frameworks"]
fn flyway_continues_after_a_relay_has_migrated_first() {
    let project = Project::postgres();
    let mut application = Application::new(&project, Migrator::Flyway, "?preferQueryMode=simple");
    project.stage.outboxd(&["migrate"]).ok();
    assert!(!application.start() && project.read("spring.log").contains("non-empty schema"));

    let properties = format!("{RESOURCES}/application.properties");
    project.write(&properties, &(project.read(&properties) + properties_with("baseline")));

    assert!(application.start());
    assert_eq!(application.post("/orders/7"), "200");
    project.assert_published_once(&[7]);
    project.assert_doctor_accepts_the_schema();
}

#[test]
#[ignore = "tests/long frameworks"]
fn liquibase_with_a_pooler_and_another_schema() {
    let project = Project::pooled();
    let mut application = Application::new(&project, Migrator::Liquibase, "?prepareThreshold=0");

    application.assert_receives_its_own_event_once();

    application.assert_publishes_from_callbacks_and_only_in_a_transaction();
}

#[test]
#[ignore = "tests/long frameworks"]
fn flyway_on_mysql_with_a_frozen_server() {
    let project = Project::freezable_mysql();
    let mut application = Application::new(&project, Migrator::Flyway, "?useServerPrepStmts=true");

    application.assert_receives_its_own_event_once().terminate();

    application.assert_publishes_from_callbacks_and_only_in_a_transaction();
    application.assert_gives_up_and_recovers();
}

#[test]
#[ignore = "tests/long frameworks"]
fn liquibase_on_mysql_creates_the_outbox_without_comments_and_upgrades_it_with_them() {
    let project = Project::freezable_mysql();
    let mut application = Application::new(&project, Migrator::Liquibase, "");
    let changelog = format!("{RESOURCES}/db/changelog/db.changelog-master.yaml");
    let of_the_page = project.read(&changelog);
    project.write(&changelog, &of_the_page.replace("stripComments: false", "stripComments: true"));
    application.assert_receives_its_own_event_once();
    application.stop();

    project.write(&changelog, &of_the_page.replace("id: outbox-1", "id: outbox-2"));

    assert!(application.start());
    assert_eq!(project.count("DATABASECHANGELOG"), 2);
    project.assert_doctor_accepts_the_schema();
    application.assert_publishes_from_callbacks_and_only_in_a_transaction();
}
