//! Checks this machine: who can write the plugin folder, whether its manifests are valid and
//! changes to it are detected, the certificate authorities, and the version of the sandbox.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use outboxd_base::platform::WATCH_ADVICE;
use outboxd_egress::RootsBase;
use outboxd_plugin::{ENGINE_NAME, ENGINE_VERSION, Watch};
use outboxd_store::Finding;
use rustix::fs::{StatVfsMountFlags, statvfs};

use super::manifests::PluginFolder;
use outboxd_config::Config;

const STICKY_BIT: u32 = 0o1000;

pub fn examine(config: &Config, plugins: &PluginFolder) -> Vec<Finding> {
    vec![
        check_permissions(&config.plugins),
        plugins.check_manifests(),
        check_watching(config),
        check_certificate_authorities(config),
        Finding::ok("sandbox", format!("{ENGINE_NAME} {ENGINE_VERSION}")),
    ]
}

/// Checks that only the owner can write the plugin folder and its files, because a plugin decides
/// what is delivered and gets secrets.
fn check_permissions(dir: &Path) -> Finding {
    const CHECK: &str = "plugins folder";
    let (entries, resolved) =
        match fs::read_dir(dir).and_then(|entries| Ok((entries, fs::canonicalize(dir)?))) {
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
    let plugin_count = files.iter().filter(|file| outboxd_plugin::is_plugin(file)).count();
    // Anyone who can write a parent folder can replace this one, unless the parent has the sticky
    // bit, as /tmp does.
    let parents = resolved
        .ancestors()
        .skip(1)
        .filter(|path| fs::metadata(path).is_ok_and(|meta| meta.mode() & STICKY_BIT == 0));
    let paths = parents.map(Path::to_path_buf).chain([resolved.clone()]).chain(files);
    let most_dangerous = paths.filter_map(|path| other_writer(&path).map(|who| (who, path))).max();
    let Some((who, path)) = most_dangerous else {
        return Finding::ok(
            CHECK,
            format!("{plugin_count} plugins in {dir:?}, only their owner may write"),
        );
    };
    let path = path.to_string_lossy();
    let path = shlex::try_quote(&path).unwrap_or_default();
    let found = format!("{path} may be written by {}", who.name());
    match who {
        Writer::Everybody => {
            let advice = format!(
                "run \"chmod o-w {path}\": a plugin that is put there gets messages and secrets"
            );
            Finding::fail(CHECK, found, advice)
        }
        Writer::Group => {
            let advice =
                format!("run \"chmod g-w {path}\", unless the group is meant to deploy plugins");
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

/// Returns who besides the owner may write `path`. The mode is irrelevant on a read-only file
/// system such as a ConfigMap.
fn other_writer(path: &Path) -> Option<Writer> {
    if statvfs(path).is_ok_and(|system| system.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        return None;
    }
    let mode = fs::metadata(path).ok()?.mode();
    // 0o020 is the write permission of the group, and 0o002 that of everybody.
    match mode & 0o022 {
        0 => None,
        bits if bits & 0o002 != 0 => Some(Writer::Everybody),
        _ => Some(Writer::Group),
    }
}

fn check_watching(config: &Config) -> Finding {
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

fn check_certificate_authorities(config: &Config) -> Finding {
    const CHECK: &str = "authorities";
    match config.roots.count() {
        Ok(0) => Finding::fail(
            CHECK,
            "no certificate authority is known, so no https target can be reached",
            "install ca-certificates, or set tls_roots = \"webpki\" under [sandbox]",
        ),
        Ok(count) => {
            let base = if config.roots.base == RootsBase::Webpki {
                "Mozilla's, built in"
            } else {
                "this machine's"
            };
            Finding::ok(
                CHECK,
                format!(
                    "{count} certificate authorities: {base}, and {} extra files",
                    config.roots.extra_ca.len()
                ),
            )
        }
        Err(error) => Finding::fail(CHECK, error, "fix extra_ca under [sandbox]"),
    }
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
    fn a_world_writable_plugin_fails_even_if_its_folder_only_gets_a_warning() {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("shop.wasm");
        fs::write(&file, "").unwrap();
        chmod(&file, 0o666);
        chmod(dir.path(), 0o775);

        let finding = check_permissions(dir.path());

        assert_eq!(finding.verdict, Verdict::Fail);
        assert!(finding.found.contains("shop.wasm may be written by everybody"), "{finding:?}");
    }

    #[test]
    fn a_world_writable_parent_folder_fails_unless_it_is_sticky() {
        let parent = TempDir::new().unwrap();
        let dir = parent.path().join("plugins");
        fs::create_dir(&dir).unwrap();
        let file = dir.join("shop.wasm");
        fs::write(&file, "").unwrap();
        chmod(&file, 0o664);
        chmod(&dir, 0o755);
        chmod(parent.path(), 0o777);

        let open = check_permissions(&dir);
        chmod(parent.path(), 0o1777);
        let sticky = check_permissions(&dir);

        assert_eq!(open.verdict, Verdict::Fail, "{open:?}");
        assert_eq!(sticky.verdict, Verdict::Warn, "{sticky:?}");
        assert!(sticky.found.contains("shop.wasm may be written by its group"), "{sticky:?}");
    }

    #[test]
    fn the_sandbox_is_no_older_than_its_last_security_fix() {
        let numbers = |version: &str| {
            Vec::from_iter(version.split('.').map(|part| part.parse::<u32>().unwrap()))
        };

        assert!(numbers(ENGINE_VERSION) >= numbers(outboxd_plugin::ENGINE_VERSION_MIN));
    }
}
