//! pgx, GORM and goose.

use outboxd_test_support::sql::execute;

use super::{Project, SHOP_TABLES, recipe, with_line};

/// Builds goose and the program `name` with the page's code, and migrates with goose.
fn prepare(project: &Project, name: &str, code: &str) {
    project.copy("go");
    let source = format!("{name}/main.go");
    project.write(&source, &project.read(&source).replace("// @PAGE@", code));
    crate::go::build(project.stage.path(), &["-o", "bin/", "./goose", &format!("./{name}")]);
    execute(&project.stage.database, SHOP_TABLES);
    project.sh(&format!("mkdir migrations\n{}", recipe("Go with goose", "sh")));
    project.sh(&match project.is_mysql() {
        true => format!("bin/goose mysql '{}?multiStatements=true'", mysql_address(project)),
        false => format!("bin/goose postgres '{}'", project.direct.postgres_url(project.name())),
    });
    project.assert_doctor_accepts_the_schema();
}

fn mysql_address(project: &Project) -> String {
    format!("root@tcp(127.0.0.1:{})/{}", project.port(), project.name())
}

fn with_pgx(project: &Project, modes: &[&str]) {
    prepare(project, "pgx", recipe("Go with pgx", "go"));
    let command = |mode| format!("bin/pgx '{}&default_query_exec_mode={mode}'", project.url());
    project.assert_each_places_an_order(&Vec::from_iter(modes.iter().map(command)));
}

#[test]
fn goose_migrates_and_pgx_publishes_in_each_query_mode() {
    with_pgx(
        &Project::postgres(),
        &["cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"],
    );
}

#[test]
#[ignore = "tests/long frameworks"]
fn pgx_with_a_pooler_and_another_schema() {
    with_pgx(&Project::pooled(), &["exec", "simple_protocol"]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn pgx_with_a_frozen_server() {
    with_pgx(&Project::freezable_postgres("public.outbox"), &["cache_statement"]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn gorm_in_each_mode_with_a_frozen_server() {
    let project = Project::freezable_postgres("public.outbox");
    prepare(&project, "gorm", recipe("Go with GORM", "go"));

    let commands = ["default", "prepared", "simple"]
        .map(|mode| format!("bin/gorm {mode} '{}'", project.url()));

    project.assert_each_places_an_order(&commands);
}

#[test]
#[ignore = "tests/long frameworks"]
fn gorm_with_a_pooler_and_another_schema() {
    let project = Project::pooled();
    prepare(&project, "gorm", recipe("Go with GORM", "go"));

    project.assert_each_places_an_order(&[format!(
        "bin/gorm default '{}&default_query_exec_mode=exec'",
        project.url()
    )]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn goose_and_gorm_on_mysql() {
    let project = Project::freezable_mysql();
    prepare(
        &project,
        "gorm",
        &with_line(recipe("Go with GORM", "go"), "outbox_publish", recipe("Go on MySQL", "go")),
    );

    let modes = [("default", false), ("default", true), ("prepared", false)];
    let commands = modes.map(|(mode, interpolates)| {
        format!("bin/gorm {mode} '{}?interpolateParams={interpolates}'", mysql_address(&project))
    });

    project.assert_each_places_an_order(&commands);
}
