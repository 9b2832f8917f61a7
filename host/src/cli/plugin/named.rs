//! Suggests a plugin's file to someone who has passed its name.

use anyhow::bail;

use super::args::PluginCommand;
use crate::cli::options::Global;
use crate::cli::settings;

/// In the order in which a relay prefers them. A built-in plugin has only a manifest.
const EXTENSIONS: [&str; 6] = ["wasm", "ts", "mts", "js", "mjs", "toml"];

/// Fails if `command` has got a name where it needs a path.
pub fn check(global: &Global, command: &PluginCommand) -> anyhow::Result<()> {
    let (verb, name) = match command {
        PluginCommand::Check { file, .. } if !file.exists() => ("check", file),
        PluginCommand::Test { path } if !path.exists() => ("test", path),
        PluginCommand::Dev { path } if !path.exists() => ("dev", path),
        PluginCommand::Invoke(args) if !args.file.is_file() => ("invoke", &args.file),
        PluginCommand::Try(args) if !args.file.is_file() => ("try", &args.file),
        _ => return Ok(()),
    };
    let Some(stem) = name.file_name().filter(|_| name.extension().is_none()) else { return Ok(()) };
    let plugins = settings::load_for_plugins(global)?.plugins;
    // The last place is that of a project's component.
    let places = [name.clone(), plugins.join(name), name.join(stem)];
    let mut files = places.iter().flat_map(|place| EXTENSIONS.map(|extension| place.with_extension(extension)));
    match files.find(|file| file.is_file()) {
        Some(file) => bail!("pass the plugin's file instead of its name: outboxd plugin {verb} {}", file.display()),
        None => bail!("{name:?} is not a file; pass the path of a plugin, such as {:?}", plugins.join("NAME.ts")),
    }
}
