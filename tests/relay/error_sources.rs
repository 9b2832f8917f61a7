//! Warnings and errors name the settings that they come from.

use outboxd_test_support::guests;
use outboxd_test_support::receiver::Receiver;

use outboxd_test_support::stage::Stage;

#[test]
fn an_error_about_the_database_names_it_and_the_setting_it_came_from() {
    let stage = Stage::sqlite();
    stage.replace_setting(&format!("database = {:?}", stage.database), "");
    let with_variable = |url: &str, args: &[&str]| {
        let output = stage.command(args).env("DATABASE_URL", url).output().expect("outboxd starts");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };

    let (code, stderr) = with_variable("oracle://shop:canary@db/shop", &["stats"]);
    assert!(
        code == Some(2) && stderr.contains("DATABASE_URL: ") && stderr.contains("\"oracle\""),
        "{stderr}"
    );
    assert!(!stderr.contains("canary"), "{stderr}");
    for args in
        [&["stats"][..], &["migrate"], &["run", "--once"], &["publish", "a", "--payload", "{}"]]
    {
        let (_, stderr) = with_variable("postgres://shop:canary@127.0.0.1:1/shop", args);
        assert!(
            stderr.contains("postgres://shop:…@127.0.0.1:1/shop, from DATABASE_URL"),
            "{args:?}: {stderr}"
        );
        assert!(!stderr.contains("canary"), "{args:?}: {stderr}");
    }

    let missing = stage.path().join("outbx.db");
    let stderr =
        stage.outboxd(&["stats", "--database", &format!("sqlite:{}", missing.display())]).fails(1);
    assert!(stderr.contains(&format!("{}, from --database", missing.display())), "{stderr}");

    std::fs::write(stage.config(), "\ndatabase = \"nowhere\"\n").expect("written");
    let stderr = stage.outboxd(&["stats"]).fails(2);
    assert!(stderr.contains("outboxd.toml:2: the database URL must begin with"), "{stderr}");

    let output = stage
        .command(&["run", "--check"])
        .env("OUTBOXD_ADMIN", "nonsense")
        .output()
        .expect("outboxd starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("\"nonsense\", from OUTBOXD_ADMIN, is not an address"), "{stderr}");
}

#[test]
fn a_relay_reports_that_it_created_the_database_and_has_no_plugin() {
    let stage = Stage::sqlite();
    let misspelt = stage.path().join("outbx.db");

    let finished =
        stage.outboxd(&["run", "--once", "--database", &format!("sqlite:{}", misspelt.display())]);

    let stderr = &finished.stderr;
    let has = |what: &str, path: &std::path::Path| {
        stderr.lines().any(|line| line.contains(what) && line.contains(&path.display().to_string()))
    };
    assert!(has("did not exist and was created", &misspelt), "{stderr}");
    assert!(has("contains no NAME.wasm", &stage.plugins()), "{stderr}");
    assert!(stderr.ends_with("outboxd: no message was due that a plugin handles\n"), "{stderr}");
    finished.ok();
}

#[test]
fn run_once_ends_with_a_summary_and_names_a_missing_component() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    stage.install_webhook(&receiver.url("/hooks"));
    std::fs::write(stage.plugins().join("mail.toml"), "topics = [\"mail\"]\n").expect("written");
    stage.publish("orders", "{}");
    stage.publish("orders", "{}");

    let stderr = stage.outboxd(&["run", "--once"]).stderr;

    assert!(stderr.ends_with("outboxd: 2 delivered\n"), "{stderr}");
    let component = stage.plugins().join("mail.wasm").display().to_string();
    assert!(
        stderr.lines().any(|line| line.contains("has no component") && line.contains(&component)),
        "{stderr}"
    );
    assert!(!stderr.contains("was created"), "{stderr}");
}

#[test]
fn test_cases_pass_although_a_secret_is_unset() {
    let stage = Stage::sqlite();
    stage.configure(
        "[secrets]\nSHOP_KEY = { env = \"NOT_SET_HERE\" }\nSHOP_URL = { env = \"NOT_SET_HERE\" }",
    );
    let manifest = "topics = [\"orders\"]\n[grants]\nhosts = [\"https://hooks.example.com\"]\n\
         [grants.secrets]\nSHOP_KEY = []\nSHOP_URL = [\"https://hooks.example.com\"]\n\
         [settings]\nurl = \"{{secret:SHOP_URL}}\"\nsecret = \"SHOP_KEY\"\n";
    stage.install("webhook", &guests::plugin("webhook"), manifest);
    let tests = stage.plugins().join("webhook.tests");
    std::fs::create_dir(&tests).expect("made");
    let golden = r#"{ "replies": [ { "status": 200 } ],
        "expect": { "outcome": "success", "requests": [ { "method": "POST", "url": "{{secret:SHOP_URL}}" } ] } }"#;
    std::fs::write(tests.join("delivers.json"), golden).expect("written");

    let component = stage.plugins().join("webhook.wasm").display().to_string();
    stage.outboxd(&["plugin", "test", &component]).ok();
}

#[test]
fn the_help_of_run_names_the_log_level_variable() {
    let stage = Stage::sqlite();

    assert!(stage.outboxd(&["run", "--help"]).ok().contains("OUTBOXD_LOG"));
}
