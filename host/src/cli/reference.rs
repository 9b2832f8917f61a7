//! Generates `docs/reference/cli.md` from the clap definition.

use clap::builder::StyledStr;
use clap::{Arg, Command, CommandFactory as _};
use outboxd_test_support::generated::assert_up_to_date;

use super::args::Cli;
use super::help::{GROUPS, find};

const INTRODUCTION: &str = "\
# Command line

<!-- Generated from the help texts in host/src/cli. To update, run the tests with OUTBOXD_UPDATE_DOCS=1. -->

Run `outboxd help COMMAND` to see this in your terminal. The exit code is 0 on success, 1 on failure, and 2 for invalid
usage or configuration.
";

const OPTIONS: &str = "| Argument | Description |\n|---|---|\n";

/// Escapes help text so that Markdown shows it literally.
fn escape(text: &StyledStr) -> String {
    let escape = |c: char| if r"\|*<`".contains(c) { format!("\\{c}") } else { c.to_string() };
    text.to_string().chars().map(escape).collect()
}

/// Lists the visible commands below `parent`, depth first, each with its full name.
fn commands<'a>(path: &str, parent: &'a Command) -> Vec<(String, &'a Command)> {
    let visible = parent
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && command.get_name() != "help");
    let with_children = |command: &'a Command| {
        let path = format!("{path} {}", command.get_name());
        // The subcommands of `plugins` repeat those of `plugin`.
        let children =
            if command.get_name() == "plugins" { vec![] } else { commands(&path, command) };
        [(path, command)].into_iter().chain(children)
    };
    visible.flat_map(with_children).collect()
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str()))
}

fn row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let mut help = arg
        .get_long_help()
        .or(arg.get_help())
        .map(escape)
        .unwrap_or_default()
        .replace("\n\n", ". ");
    if arg.get_action().takes_values() {
        let values: Vec<_> =
            arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
        if !values.is_empty() {
            help += &format!(" [values: {}]", values.join(", "));
        }
        if let [default] = arg.get_default_values() {
            help += &format!(" [default: `{}`]", default.display());
        }
    }
    if let Some(variable) = arg.get_env() {
        help += &format!(" [env: `{}`]", variable.display());
    }
    format!("| {short}`{}` | {help} |\n", arg.to_string().replace('|', "\\|"))
}

/// The message filters are the same for every command that takes them, so they get a section of
/// their own.
fn is_filter(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(super::filters::HEADING)
}

fn section(path: &str, command: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).map(escape).unwrap_or_default();
    let usage = command
        .clone()
        .render_usage()
        .to_string()
        .replace("Usage: ", "")
        .replace("\n       ", "\n");
    let mut text =
        format!("\n## {path}\n\n{}.\n\n```text\n{usage}\n```\n", about.replace("\n\n", ". "));
    let aliases: Vec<_> = command.get_all_aliases().map(|alias| format!("`{alias}`")).collect();
    if !aliases.is_empty() {
        text += &format!("\nAliases: {}\n", aliases.join(", "));
    }
    let rows: String =
        arguments(command).filter(|arg| !arg.is_global_set() && !is_filter(arg)).map(row).collect();
    if !rows.is_empty() {
        text += &format!("\n{OPTIONS}{rows}");
    }
    if arguments(command).any(is_filter) {
        text += "\nAlso takes the [filters](#filters).\n";
    }
    if let Some(notes) = command.get_after_help() {
        text += &format!("\n{}\n", escape(notes));
    }
    text
}

/// Lists the commands in the groups of `--help`. Subcommands that are in no group follow their
/// parent.
fn index(cli: &Command) -> String {
    let is_grouped = |path: &str| GROUPS.iter().any(|(_, paths)| paths.contains(&path));
    let mut text = String::new();
    for (heading, paths) in GROUPS {
        text += &format!("\n| {heading} | Description |\n|---|---|\n");
        for path in paths {
            let command = find(cli, path).expect(path);
            let children = if *path == "plugins" { vec![] } else { commands(path, command) };
            let ungrouped = children.into_iter().filter(|(path, _)| !is_grouped(path));
            for (path, command) in [((*path).to_owned(), command)].into_iter().chain(ungrouped) {
                let about = command.get_about().map(escape).unwrap_or_default();
                text += &format!(
                    "| [`outboxd {path}`](#outboxd-{}) | {about} |\n",
                    path.replace(' ', "-")
                );
            }
        }
    }
    text
}

#[test]
fn the_cli_reference_is_up_to_date() {
    let mut cli = Cli::command();
    cli.build();
    let commands = commands("outboxd", &cli);
    let (_, filtered) =
        commands.iter().find(|(_, command)| arguments(command).any(is_filter)).unwrap();

    let mut page = format!("{INTRODUCTION}{}", index(&cli));
    page += &format!("\n## Global options\n\n{OPTIONS}");
    page.extend(arguments(&cli).map(row));
    page += &format!("\n## Filters\n\nA message must match all filters.\n\n{OPTIONS}");
    page.extend(arguments(filtered).filter(|arg| is_filter(arg)).map(row));
    page.extend(commands.iter().map(|(path, command)| section(path, command)));

    assert_up_to_date("docs/reference/cli.md", &page);
}
