//! The help and the errors lead someone who guesses to the right command.

use std::process::Command;

use outboxd_test_support::binary;
use outboxd_test_support::stage::Stage;

#[test]
fn the_help_groups_the_commands_by_task() {
    let help = |args: &[&str]| {
        let output = Command::new(binary()).args(args).output().expect("outboxd runs");
        String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
    };

    for args in [&["--help"][..], &["-h"], &["help"], &[]] {
        let help = help(args);
        let (_, group) = help.split_once("\nSend messages again:\n").expect(&help);
        let lines = group.lines().take_while(|line| !line.is_empty());
        let commands: Vec<&str> = lines.filter_map(|line| line.trim().split("  ").next()).collect();
        assert_eq!(commands, ["redrive", "replay", "messages retry-now"]);
        assert!(help.contains("--database <URL>") && !help.contains('\x1b'), "{help}");
    }
    assert!(!help(&["plugin", "--help"]).contains("Send messages again"));
}

#[test]
fn a_guessed_command_line_fails_with_the_right_form() {
    let stage = Stage::any();

    for (args, form) in [
        (&["start"][..], "use \"outboxd run\""),
        (&["ls", "--state", "failed"], "use --failed"),
        (&["redrive", "--state", "dead,failed"], "use --failed"),
        (&["purge", "--state", "failed"], "--state dead"),
        (&["publish", "orders", "{}"], "outboxd publish TOPIC --payload '{}'"),
        (&["plugin", "invoke", "orders"], "outboxd plugin invoke FILE --payload '{}'"),
    ] {
        let error = stage.outboxd(args).fails(2);
        assert!(error.lines().next().is_some_and(|line| line.contains(form)), "{args:?}: {error}");
    }
}

#[test]
fn the_name_of_a_plugin_leads_to_its_file() {
    let stage = Stage::any();
    std::fs::write(stage.plugins().join("log.toml"), "component = \"builtin:print\"")
        .expect("written");

    let error = stage.outboxd(&["plugin", "invoke", "log", "--payload", "{}"]).fails(1);

    let (_, file) = error.trim_end().split_once("outboxd plugin invoke ").expect(&error);
    stage.outboxd(&["plugin", "invoke", file, "--payload", "{}"]).ok();
    for verb in ["check", "test", "try", "dev"] {
        let error = stage.outboxd(&["plugin", verb, "log"]).fails(1);
        assert!(error.ends_with(&format!("outboxd plugin {verb} {file}\n")), "{error}");
    }
    let error = stage.outboxd(&["plugin", "invoke", "other", "--payload", "{}"]).fails(1);
    assert!(error.contains("\"other\" is not a file; pass the path of a plugin"), "{error}");
}
