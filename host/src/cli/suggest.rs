//! Suggests the correct command for common mistakes, such as `outboxd start`.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};

/// Returns a line to print instead of `error`, which `cli` returned for `args`.
pub fn correction(cli: Command, args: &[OsString], error: &Error) -> Option<String> {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.as_str(),
        _ => "",
    };
    // A rejected argument that is valid JSON was probably meant as the payload.
    let is_payload =
        serde_json::from_str::<serde::de::IgnoredAny>(context(ContextKind::InvalidArg)).is_ok();
    let invoke_example = "outboxd plugin invoke FILE --payload '{}'";
    match (command_path(cli.clone(), args).as_str(), error.kind()) {
        ("", ErrorKind::InvalidSubcommand) => {
            suggest_command(&cli, context(ContextKind::InvalidSubcommand))
        }
        ("migrate", ErrorKind::UnknownArgument) if context(ContextKind::InvalidArg) == "up" => {
            Some("to apply every migration, use \"outboxd migrate\"".into())
        }
        // "failed" is the only value that clap rejects for `--state`. Others are checked later.
        ("replay", ErrorKind::ValueValidation)
            if context(ContextKind::InvalidArg).starts_with("--state") =>
        {
            Some(
                "there is no state \"failed\"; to send dead letters again, use \"outboxd redrive\""
                    .into(),
            )
        }
        ("publish", ErrorKind::UnknownArgument) if is_payload => Some(
            "the payload needs --payload before it: outboxd publish TOPIC --payload '{}'".into(),
        ),
        ("plugin invoke" | "plugins invoke", ErrorKind::UnknownArgument) if is_payload => {
            Some(format!("the payload needs --payload before it: {invoke_example}"))
        }
        ("plugin invoke" | "plugins invoke", ErrorKind::MissingRequiredArgument) => Some(format!(
            "pass the plugin's file, such as plugins/NAME.ts, and a payload: {invoke_example}"
        )),
        _ => None,
    }
}

/// Returns the command that `args` name before their first mistake, such as `plugin invoke`.
fn command_path(cli: Command, args: &[OsString]) -> String {
    let matches = cli.ignore_errors(true).try_get_matches_from(args).unwrap_or_default();
    let commands = std::iter::successors(matches.subcommand(), |(_, matches)| matches.subcommand());
    commands.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
}

/// Suggests a command for the unknown one that the user `typed`. Clap would only suggest a similar
/// spelling, such as `stats` for `start`.
fn suggest_command(cli: &Command, typed: &str) -> Option<String> {
    if ["start", "serve", "up"].contains(&typed) {
        return Some(format!(
            "there is no command {typed:?}; to start a relay, use \"outboxd run\""
        ));
    }
    // The subcommands of `plugins` repeat those of `plugin`.
    let parents = cli.get_subcommands().filter(|parent| parent.get_name() != "plugins");
    let forms: Vec<String> = parents
        .filter(|parent| parent.get_subcommands().any(|command| command.get_name() == typed))
        .map(|parent| format!("\"outboxd {} {typed}\"", parent.get_name()))
        .collect();
    (!forms.is_empty())
        .then(|| format!("there is no command {typed:?}; use {}", forms.join(" or ")))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::args::Cli;

    fn suggestion(line: &str) -> Option<String> {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = Cli::command().try_get_matches_from(&args).expect_err(line);
        correction(Cli::command(), &args, &error)
    }

    #[test]
    fn common_mistakes_get_the_correct_command() {
        for (line, form) in [
            ("outboxd start", "\"outboxd run\""),
            ("outboxd --config a.toml start --once", "\"outboxd run\""),
            ("outboxd retry-now", "\"outboxd messages retry-now\""),
            ("outboxd test", "\"outboxd endpoints test\" or \"outboxd plugin test\""),
            ("outboxd migrate up", "\"outboxd migrate\""),
            ("outboxd replay --state failed", "\"outboxd redrive\""),
            ("outboxd publish orders {}", "outboxd publish TOPIC --payload '{}'"),
            ("outboxd publish --key k orders [1] --json", "outboxd publish TOPIC --payload '{}'"),
            ("outboxd plugin invoke orders", "outboxd plugin invoke FILE --payload '{}'"),
            ("outboxd plugin invoke orders.ts {}", "outboxd plugin invoke FILE --payload '{}'"),
        ] {
            assert!(
                suggestion(line).is_some_and(|text| text.ends_with(form)),
                "{line}: {:?}",
                suggestion(line)
            );
        }
    }

    #[test]
    fn other_mistakes_keep_the_usual_error() {
        for line in [
            "outboxd migrat",
            "outboxd plugin start",
            "outboxd publish orders created",
            "outboxd publish orders --paylod {}",
            "outboxd plugin invoke --help",
            "outboxd stats {}",
        ] {
            assert_eq!(suggestion(line), None, "{line}");
        }
    }
}
