//! Suggests a plugin's file to a user who has passed its name instead of a path.

use anyhow::bail;

use super::args::PluginCommand;
use crate::cli::options::Global;
use crate::cli::settings;

/// The extensions of a plugin's file, in the order in which a relay prefers them. A built-in plugin
/// has only a manifest.
const EXTENSIONS: [&str; 6] = ["wasm", "ts", "mts", "js", "mjs", "toml"];

/// Fails if `command` was given a plugin's name where it needs a path.
pub fn check_is_path(global: &Global, command: &PluginCommand) -> anyhow::Result<()> {
    let (subcommand, name) = match command {
        PluginCommand::Check { file, .. } if !file.exists() => ("check", file),
        PluginCommand::Test { path } if !path.exists() => ("test", path),
        PluginCommand::Dev { path } if !path.exists() => ("dev", path),
        PluginCommand::Invoke(args) if !args.file.is_file() => ("invoke", &args.file),
        PluginCommand::Try(args) if !args.file.is_file() => ("try", &args.file),
        _ => return Ok(()),
    };
    // An argument with an extension was meant as a path, so the command reports the missing file.
    if name.extension().is_some() {
        return Ok(());
    }
    let Some(stem) = name.file_name() else { return Ok(()) };
    let plugins = settings::load_for_checks(global)?.plugins;
    // The last candidate is `NAME/NAME`, where a project's build puts its component.
    let candidates = [name.clone(), plugins.join(name), name.join(stem)];
    let mut files = candidates
        .iter()
        .flat_map(|candidate| EXTENSIONS.map(|extension| candidate.with_extension(extension)));
    match files.find(|file| file.is_file()) {
        Some(file) => bail!(
            "pass the plugin's file instead of its name: outboxd plugin {subcommand} {}",
            file.display()
        ),
        None => bail!(
            "{name:?} is not a file; pass the path of a plugin, such as {:?}",
            plugins.join("NAME.ts")
        ),
    }
}
