//! Examines this machine: who may write plugins, limits, certificates and the version of the sandbox.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use outboxd_base::platform::WATCH_ADVICE;
use outboxd_egress::RootsBase;
use outboxd_plugin::{ENGINE_NAME, ENGINE_VERSION, ENGINE_VERSION_MIN, Watch};
use outboxd_store::Finding;
use rustix::fs::{StatVfsMountFlags, statvfs};

use crate::cli::output::for_shell;

use super::manifests::Folder;
use crate::config::Config;

pub fn examine(config: &Config, plugins: &Folder) -> Vec<Finding> {
    vec![folder(&config.plugins), plugins.validity(), watching(config), authorities(config), sandbox(ENGINE_VERSION)]
}

/// A plugin decides what is delivered and gets secrets, so only its owner should be able to write it.
fn folder(dir: &Path) -> Finding {
    const CHECK: &str = "plugins folder";
    let (entries, resolved) = match fs::read_dir(dir).and_then(|entries| Ok((entries, fs::canonicalize(dir)?))) {
        Ok(found) => found,
        Err(error) => {
            return Finding::warn(
                CHECK,
                format!("{dir:?}: {error}"),
                "create it, or name another folder with --plugins",
            );
        }
    };
    let files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    let plugins = files.iter().filter(|file| outboxd_plugin::is_plugin(file)).count();
    // A folder can be replaced by everybody who may write the one above it, unless that one is sticky as /tmp is.
    let above =
        resolved.ancestors().skip(1).filter(|path| fs::metadata(path).is_ok_and(|meta| meta.mode() & 0o1000 == 0));
    let places = above.map(Path::to_path_buf).chain([resolved.clone()]).chain(files);
    let Some((who, path)) = places.filter_map(|path| Some((writer(&path)?, path))).max() else {
        return Finding::ok(CHECK, format!("{plugins} plugins in {dir:?}, only their owner may write"));
    };
    let path = for_shell(&path.to_string_lossy());
    let found = format!("{path} may be written by {}", who.name());
    match who {
        Writer::Everybody => {
            let advice = format!("run \"chmod o-w {path}\": a plugin that is put there gets messages and secrets");
            Finding::fail(CHECK, found, advice)
        }
        Writer::Group => {
            let advice = format!("run \"chmod g-w {path}\", unless the group is meant to deploy plugins");
            Finding::warn(CHECK, found, advice)
        }
    }
}

/// Who besides the owner may write a file, from least to most dangerous.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Writer {
    Group,
    Everybody,
}

impl Writer {
    fn name(self) -> &'static str {
        match self {
            Writer::Everybody => "everybody",
            Writer::Group => "its group",
        }
    }
}

/// Returns who besides the owner may write `path`. The mode is irrelevant on a read-only file system such as a
/// ConfigMap.
fn writer(path: &Path) -> Option<Writer> {
    if statvfs(path).is_ok_and(|system| system.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        return None;
    }
    let mode = fs::metadata(path).ok()?.mode();
    match mode & 0o022 {
        0 => None,
        bits if bits & 0o002 != 0 => Some(Writer::Everybody),
        _ => Some(Writer::Group),
    }
}

fn watching(config: &Config) -> Finding {
    const CHECK: &str = "watching";
    if config.watch != Watch::Auto {
        return Finding::ok(CHECK, "not by notifications, as configured");
    }
    match outboxd_plugin::try_watching(&config.plugins) {
        Ok(()) => Finding::ok(CHECK, "changes in the plugins folder are detected immediately"),
        Err(_) if !config.plugins.exists() => Finding::ok(CHECK, "there is no plugins folder yet"),
        Err(error) => Finding::warn(
            CHECK,
            format!("the plugins folder cannot be watched: {error}"),
            format!("{WATCH_ADVICE}; until then the folder is checked every 2 s"),
        ),
    }
}

fn authorities(config: &Config) -> Finding {
    const CHECK: &str = "authorities";
    match config.roots.count() {
        Ok(0) => Finding::fail(
            CHECK,
            "no certificate authority is known, so no https target can be reached",
            "install ca-certificates, or set tls_roots = \"webpki\" under [sandbox]",
        ),
        Ok(count) => {
            let base = if config.roots.base == RootsBase::Webpki { "Mozilla's, built in" } else { "this machine's" };
            Finding::ok(
                CHECK,
                format!("{count} certificate authorities: {base}, and {} extra files", config.roots.extra_ca.len()),
            )
        }
        Err(error) => Finding::fail(CHECK, error, "fix extra_ca under [sandbox]"),
    }
}

fn sandbox(version: &str) -> Finding {
    const CHECK: &str = "sandbox";
    let numbers = |version: &str| version.split('.').map(|part| part.parse().unwrap_or(0)).collect::<Vec<u32>>();
    if numbers(version) < numbers(ENGINE_VERSION_MIN) {
        let found = format!("{ENGINE_NAME} {version} has known security holes, which {ENGINE_VERSION_MIN} closes");
        return Finding::fail(CHECK, found, "install a newer outboxd");
    }
    Finding::ok(CHECK, format!("{ENGINE_NAME} {version}, without a known security hole"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use outboxd_store::Verdict;
    use tempfile::TempDir;

    use super::*;

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn a_plugin_that_everybody_may_write_is_not_hidden_by_a_folder_that_only_the_group_may() {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("shop.wasm");
        fs::write(&file, "").unwrap();
        chmod(&file, 0o666);
        chmod(dir.path(), 0o775);

        let finding = folder(dir.path());

        assert_eq!(finding.verdict, Verdict::Fail);
        assert!(finding.found.contains("shop.wasm may be written by everybody"), "{finding:?}");
    }

    #[test]
    fn a_folder_that_everybody_may_replace_is_not_hidden_by_a_plugin_that_only_the_group_may_write() {
        let above = TempDir::new().unwrap();
        let dir = above.path().join("plugins");
        fs::create_dir(&dir).unwrap();
        let file = dir.join("shop.wasm");
        fs::write(&file, "").unwrap();
        chmod(&file, 0o664);
        chmod(&dir, 0o755);
        chmod(above.path(), 0o777);

        let open = folder(&dir);
        chmod(above.path(), 0o1777);
        let sticky = folder(&dir);

        assert_eq!(open.verdict, Verdict::Fail, "{open:?}");
        assert_eq!(sticky.verdict, Verdict::Warn, "{sticky:?}");
        assert!(sticky.found.contains("shop.wasm may be written by its group"), "{sticky:?}");
    }

    #[test]
    fn a_sandbox_with_known_holes_fails_and_the_one_built_in_does_not() {
        assert_eq!(sandbox("48.0.7").verdict, Verdict::Fail);
        assert_eq!(sandbox("unknown").verdict, Verdict::Fail);
        assert_eq!(sandbox("48.0.12").verdict, Verdict::Ok);
        assert_eq!(sandbox(ENGINE_VERSION).verdict, Verdict::Ok);
    }
}
