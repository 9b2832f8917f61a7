use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use outboxd_core::{TopicPattern, one_line};

use super::builtin::component_of;
use crate::input;
use crate::plugin::compile::{COMPONENT_BYTES_MAX, Content};
use crate::plugin::serving::Declared;

/// The host reads no larger manifest. Bytes.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;
/// The host reads no larger signature. Bytes.
const SIGNATURE_BYTES_MAX: u64 = 64 << 10;
/// The host loads at most this many plugins.
const PLUGINS_MAX: usize = 1000;

/// The traits of a file that change with its content. A changed stamp makes the host read the file; the digest then
/// decides whether the plugin is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    dev: u64,
    ino: u64,
    size: u64,
    mtime: (i64, i64),
    ctime: (i64, i64),
}

impl Stamp {
    fn of(meta: &Metadata) -> Stamp {
        Stamp {
            dev: meta.dev(),
            ino: meta.ino(),
            size: meta.size(),
            mtime: (meta.mtime(), meta.mtime_nsec()),
            ctime: (meta.ctime(), meta.ctime_nsec()),
        }
    }
}

/// The stamps of a component, and of its manifest and signature if it has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamps {
    component: Stamp,
    manifest: Option<Stamp>,
    signature: Option<Stamp>,
}

impl Stamps {
    /// Tells whether the manifest was removed since `before`.
    pub(crate) fn lost_manifest(&self, before: &Stamps) -> bool {
        before.manifest.is_some() && self.manifest.is_none()
    }
}

/// A plugin in the folder.
pub(crate) struct Found {
    /// The component, or the manifest that names a built-in one.
    pub(crate) file: PathBuf,
    pub(crate) stamps: Stamps,
    /// None if the stamps are known already.
    pub(crate) content: Option<Content>,
}

/// The findings of one look at the folder.
#[derive(Default)]
pub(crate) struct Look {
    pub(crate) found: BTreeMap<String, Found>,
    /// The files that are no plugins, each with the reason.
    pub(crate) skipped: BTreeMap<String, String>,
    /// Manifests whose component is missing.
    pub(crate) lone_manifests: Vec<PathBuf>,
    /// The subscribers that manifests name, whether their plugins load or not.
    pub(crate) subscribers: Vec<Declared>,
    /// A file changed while it was read: look again soon.
    pub(crate) unstable: bool,
}

/// Looks at every plugin of the folder, and reads those with new stamps. It never blocks on a pipe or a device.
pub(crate) fn look(dir: &Path, known: &BTreeMap<String, Stamps>) -> io::Result<Look> {
    let mut look = Look::default();
    for entry in fs::read_dir(dir)? {
        let Ok(entry) = entry else {
            look.unstable = true;
            continue;
        };
        let path = entry.path();
        look.subscribers.extend(subscriber(&path));
        if !is_plugin(&path) {
            if is_lone_manifest(&path) {
                look.lone_manifests.push(path);
            }
            continue;
        }
        let shown = one_line(&path.file_name().unwrap_or_default().to_string_lossy(), 300);
        let Some(stem) = path.file_stem().and_then(|stem| stem.to_str()) else {
            look.skipped.insert(shown, "its name is not UTF-8".into());
            continue;
        };
        if stem.starts_with(['.', '_']) {
            continue;
        }
        if let Err(why) = check_name(stem) {
            look.skipped.insert(shown, why);
            continue;
        }
        if look.found.len() >= PLUGINS_MAX {
            look.skipped.insert(shown, format!("there are {PLUGINS_MAX} plugins already"));
            continue;
        }
        match read(&path, known.get(stem)) {
            Ok(Some(found)) => {
                look.found.insert(stem.to_string(), found);
            }
            Ok(None) => look.unstable = true,
            // The file went away between the listing and the look.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.symlink_metadata().is_err() => {
                look.unstable = true
            }
            Err(error) if path.is_symlink() && path.metadata().is_err() => {
                look.skipped.insert(shown, format!("the link leads nowhere: {error}"));
            }
            Err(error) => {
                look.skipped.insert(shown, error.to_string());
            }
        }
    }
    Ok(look)
}

/// Tells whether the file stands for a plugin of its folder: a manifest that names its component, else `NAME.wasm`.
pub fn is_plugin(path: &Path) -> bool {
    let names_its_component = |manifest: &Path| {
        let bytes = read_regular(manifest, MANIFEST_BYTES_MAX)?;
        Ok::<bool, io::Error>(component_of(&String::from_utf8_lossy(&bytes)).is_some())
    };
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("wasm") => !names_its_component(&path.with_extension("toml")).unwrap_or(false),
        // A manifest that cannot be read may be one that serves: it is not gone.
        Some("toml") => names_its_component(path).unwrap_or_else(|error| {
            error.kind() == io::ErrorKind::PermissionDenied && path.with_extension("wasm").symlink_metadata().is_err()
        }),
        _ => false,
    }
}

/// The subscriber that a file declares, if it is a manifest.
fn subscriber(path: &Path) -> Option<Declared> {
    let name = path.file_name()?.to_str()?.strip_suffix(".toml").filter(|name| !name.starts_with(['.', '_']))?;
    check_name(name).ok()?;
    match read_regular(path, MANIFEST_BYTES_MAX) {
        Ok(bytes) => Declared::read(name, &String::from_utf8_lossy(&bytes)),
        Err(_) => (path.is_file() || path.is_symlink()).then(|| Declared::unreadable(name)),
    }
}

/// Tells whether a TOML file is a manifest without its component. Other programs may have TOML files in the folder too.
fn is_lone_manifest(path: &Path) -> bool {
    let is_named_so = path.extension().is_some_and(|extension| extension == "toml")
        && path.file_stem().and_then(|stem| stem.to_str()).is_some_and(|stem| !stem.starts_with(['.', '_']));
    if !is_named_so || path.with_extension("wasm").symlink_metadata().is_ok() {
        return false;
    }
    let text = read_regular(path, MANIFEST_BYTES_MAX).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let is_of_a_manifest = |line: &str| {
        let line = line.trim_end();
        ["topics ", "topics=", "subscribe ", "subscribe="].iter().any(|key| line.starts_with(key))
            || line == "[grants]"
            || line == "[settings]"
    };
    text.is_some_and(|text| text.lines().any(is_of_a_manifest))
}

/// The name and content of the plugin in `path`, read as a look at its folder reads it; the error says why it is no
/// plugin.
pub(crate) fn read_one(path: &Path) -> Result<(String, Content), String> {
    let name = path.file_stem().and_then(|stem| stem.to_str()).ok_or("its name is not UTF-8")?;
    check_name(name)?;
    let found = read(path, None).map_err(|error| error.to_string())?;
    let content = found.and_then(|found| found.content).ok_or("it changed while it was read; try again")?;
    Ok((name.into(), content))
}

/// Checks a plugin's name, which is also a topic, a metric label and a word in log lines.
fn check_name(stem: &str) -> Result<(), String> {
    match TopicPattern::parse(stem) {
        Ok(TopicPattern::Exact(_)) => {}
        Ok(TopicPattern::Prefix(_)) => return Err("its name ends with \"*\"; name topics in the manifest".into()),
        Err(why) => return Err(why),
    }
    let plain = |char: char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_' | '.');
    if stem.len() > 100 || !stem.chars().all(plain) {
        return Err(
            "a plugin's name has at most 100 characters, each of them a-z, A-Z, 0-9, \"-\", \"_\" or \".\"".into()
        );
    }
    Ok(())
}

/// Reads a plugin. None if it changed meanwhile.
fn read(path: &Path, known: Option<&Stamps>) -> io::Result<Option<Found>> {
    let before = stamps(path)?;
    if before.component.size == 0 {
        // An empty file must not count as a plugin: a folder full of them would crowd the good ones out.
        return Err(io::Error::other("the file is empty"));
    }
    if known == Some(&before) {
        return Ok(Some(Found { file: path.into(), stamps: before, content: None }));
    }
    let component = read_regular(path, COMPONENT_BYTES_MAX)?;
    let manifest = before.manifest.map(|_| read_regular(&manifest_of(path), MANIFEST_BYTES_MAX)).transpose()?;
    let signature = before.signature.map(|_| read_regular(&signature_of(path), SIGNATURE_BYTES_MAX)).transpose()?;
    if stamps(path)? != before || component.len() as u64 != before.component.size {
        return Ok(None);
    }
    let text = |part, bytes| String::from_utf8(bytes).map_err(|_| io::Error::other(format!("its {part} is not UTF-8")));
    let manifest = manifest.map(|bytes| text("manifest", bytes)).transpose()?;
    let signature = signature.map(|bytes| text("signature", bytes)).transpose()?;
    let content = Content::new(component.into(), manifest).signed(signature);
    Ok(Some(Found { file: path.into(), stamps: before, content: Some(content) }))
}

fn manifest_of(component: &Path) -> PathBuf {
    component.with_extension("toml")
}

fn signature_of(component: &Path) -> PathBuf {
    component.with_extension("wasm.minisig")
}

fn stamps(path: &Path) -> io::Result<Stamps> {
    let beside = |part, path: PathBuf| match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found
            .and_then(regular)
            .map(|meta| Some(Stamp::of(&meta)))
            .map_err(|error| io::Error::other(format!("its {part}: {error}"))),
    };
    Ok(Stamps {
        component: Stamp::of(&regular(fs::metadata(path)?)?),
        manifest: beside("manifest", manifest_of(path))?,
        signature: beside("signature", signature_of(path))?,
    })
}

fn regular(meta: Metadata) -> io::Result<Metadata> {
    if meta.is_file() { Ok(meta) } else { Err(io::Error::other("it is no regular file")) }
}

fn read_regular(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    // The file may have become a pipe meanwhile: opening a pipe must not wait, so the type is checked again after it.
    const O_NONBLOCK: i32 = 0o4000;
    let file: File = fs::OpenOptions::new().read(true).custom_flags(O_NONBLOCK).open(path)?;
    regular(file.metadata()?)?;
    input::file(file, bytes_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_file_stands_for_each_plugin() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        let (own, beside) =
            (file("print.toml", "component = \"builtin:print\""), file("print.wasm", "another component"));
        let (manifest, component) = (file("shop.toml", "topics = [\"shop\"]"), file("shop.wasm", "a component"));

        assert!(is_plugin(&own) && !is_plugin(&beside));
        assert!(!is_plugin(&manifest) && is_plugin(&component));
        assert!(!is_plugin(&file("README.md", "component = \"builtin:print\"")));
    }
}
