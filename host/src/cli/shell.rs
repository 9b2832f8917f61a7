//! `outboxd completions` and `outboxd man`, generated from the definition of the command line.

use clap::CommandFactory as _;
use clap_complete::Shell;

use super::args::Cli;
use super::output;

pub fn completions(shell: Shell) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "outboxd", &mut script);
    output::line(String::from_utf8_lossy(&script).trim_end());
}

/// Prints one page with a section for each command and subcommand.
pub fn man() -> anyhow::Result<()> {
    let mut page = Vec::new();
    let mut command = Cli::command();
    command.build();
    clap_mangen::Man::new(command.clone()).render(&mut page)?;
    append_sections("outboxd", &command, &mut page)?;
    output::line(String::from_utf8_lossy(&page).trim_end());
    Ok(())
}

/// Appends a section for each subcommand of `command`, recursively. `parent_path` is the full name
/// of `command`.
fn append_sections(
    parent_path: &str,
    command: &clap::Command,
    page: &mut Vec<u8>,
) -> std::io::Result<()> {
    for command in command.get_subcommands().filter(|command| command.get_name() != "help") {
        let name = format!("{parent_path} {}", command.get_name());
        let man = clap_mangen::Man::new(command.clone());
        page.extend_from_slice(format!(".SH \"{}\"\n", name.to_uppercase()).as_bytes());
        man.render_description_section(page)?;
        man.render_synopsis_section(page)?;
        man.render_options_section(page)?;
        append_sections(&name, command, page)?;
    }
    Ok(())
}
