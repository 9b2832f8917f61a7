//! Active Record, with its migrations, callbacks and associations.

use outboxd_test_support::sql::execute;
use outboxd_test_support::tools::tool;

use super::{Project, SHOP_TABLES, recipe};

fn migrate(project: &Project) -> String {
    tool("rails");
    project.copy("rails");
    let application = project.read("config/application.rb");
    project
        .write("config/application.rb", &application.replace("# @PAGE@", recipe("Rails", "ruby")));
    project.write("db/migrate/20260101000000_create_outbox.rb", recipe("The migration", "ruby"));
    project.write("app/models/outbox.rb", recipe("The model", "ruby"));
    execute(&project.stage.database, SHOP_TABLES);
    let direct = format!("export URL='{}'", project.direct.postgres_url(project.name()));
    project.sh(&format!("{direct}\n{}\nrake db:migrate", recipe("The migration", "sh")));
    project.assert_doctor_accepts_the_schema();
    direct
}

#[test]
#[ignore = "tests/long frameworks"]
fn with_its_own_tests_and_a_frozen_server() {
    let project = Project::freezable_postgres("public.outbox");
    let environment = migrate(&project);

    project.sh(&format!(
        "{environment}; rake db:test:prepare; ruby test/order_test.rb; ruby time_out.rb"
    ));
    project.assert_each_places_an_order(&[format!("{environment}; ruby place_order.rb")]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn with_a_pooler_and_another_schema() {
    let project = Project::pooled();
    migrate(&project);

    project.assert_each_places_an_order(&[format!(
        "URL='{}&prepared_statements=false' ruby place_order.rb",
        project.url()
    )]);
}
