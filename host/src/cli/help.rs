//! The list of commands in `outboxd --help`, grouped by task. Clap has only one heading for all
//! subcommands.

use clap::Command;

/// Each heading with its commands. Every top-level command is listed, and so are the subcommands
/// that are easy to confuse with another command.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("Get started", &["init", "demo", "publish", "receive"]),
    ("Run a relay", &["run", "ui", "migrate", "privileges", "doctor", "environment"]),
    ("Inspect messages", &["stats", "ls", "messages", "failures", "changes"]),
    ("Send messages again", &["redrive", "replay", "messages retry-now"]),
    ("Control delivery", &["pause", "resume", "keys", "endpoints", "portal", "purge"]),
    (
        "Work on plugins",
        &["plugin", "plugins", "plugin check", "plugin test", "plugin try", "plugin invoke"],
    ),
    ("Set up your shell", &["completions", "man"]),
];

/// Replaces the flat list of commands in the help of `cli`.
pub fn grouped(cli: Command) -> Command {
    let header = cli.get_styles().get_header();
    let literal = cli.get_styles().get_literal();
    let width = GROUPS
        .iter()
        .flat_map(|(_, paths)| paths.iter().map(|path| path.len()))
        .max()
        .unwrap_or_default();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, paths) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for path in paths {
            let about = find(&cli, path).and_then(Command::get_about).cloned().unwrap_or_default();
            template += &format!("  {literal}{path:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    cli.help_template(template)
}

/// Returns the command at a path such as `plugin check`.
pub fn find<'a>(cli: &'a Command, path: &str) -> Option<&'a Command> {
    path.split(' ').try_fold(cli, |parent, name| parent.find_subcommand(name))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::args::Cli;

    #[test]
    fn every_command_is_in_one_group() {
        let cli = Cli::command();
        let paths = GROUPS.iter().flat_map(|(_, paths)| paths.iter().copied());

        let mut grouped: Vec<&str> = paths.filter(|path| !path.contains(' ')).collect();
        let mut commands: Vec<&str> = cli.get_subcommands().map(Command::get_name).collect();
        grouped.sort_unstable();
        commands.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn each_entry_has_a_description_that_fits_on_its_line() {
        let help = grouped(Cli::command()).render_help().to_string();

        for path in GROUPS.iter().flat_map(|(_, paths)| paths.iter()) {
            let about =
                find(&Cli::command(), path).expect(path).get_about().expect(path).to_string();
            let line =
                help.lines().find(|line| line.starts_with(&format!("  {path}  "))).expect(path);
            assert!(line.ends_with(&about) && line.chars().count() <= 100, "{line}");
        }
    }
}
