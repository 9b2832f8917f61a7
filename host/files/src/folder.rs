//! Decides which files in a folder are plugins, and reads them.
//!
//! Several files can share a plugin's name, and exactly one of them represents it: its *main
//! file*. See [`is_plugin`].
//!
//! A *stamp* is a file's metadata, such as its size and modification time. A scan compares stamps
//! to skip the plugins that haven't changed. They are also taken before and after a read, to detect
//! a file that is still being written.

use std::fs::{self, Metadata};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use outboxd_core::machine::Shortage;

use crate::catalog::read_catalog;
use crate::content::Content;
use crate::embedded::builtin::component_of;
use crate::file::{
    COMPONENT_BYTES_MAX, MANIFEST_BYTES_MAX, check_name, read_regular, require_regular,
};
use crate::imports::{self, Import};
use crate::source::{self, SOURCE_BYTES_MAX, has_handler, is_source};

/// The largest signature that is read. Bytes.
const SIGNATURE_BYTES_MAX: u64 = 64 << 10;

/// The metadata that changes with a file's content. A changed stamp causes a read, and the digest
/// then decides whether it is a new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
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

/// The stamps of a plugin's main file, and of its manifest and signature if it has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamps {
    /// The main file's precedence: zero for a component, and higher for each source extension.
    /// Among files with the same name, the one with the lowest rank is the plugin.
    rank: usize,
    main_file: Stamp,
    manifest: Option<Stamp>,
    signature: Option<Stamp>,
    /// A hash of the catalog, of the files that a source file imports, and of their signatures.
    other_files: u64,
    has_imports_in_subfolders: bool,
}

impl Stamps {
    /// Returns whether the plugin imports a file from a subfolder. A watch on the plugin folder
    /// doesn't report changes there.
    pub fn has_imports_in_subfolders(&self) -> bool {
        self.has_imports_in_subfolders
    }

    /// Returns whether a file was removed since `before`: either the manifest, or a file that took
    /// precedence over the current one.
    pub fn lost_a_file(&self, before: &Stamps) -> bool {
        (before.manifest.is_some() && self.manifest.is_none()) || self.rank > before.rank
    }
}

/// A plugin in the folder.
pub struct Found {
    /// The component, the source file, or the manifest that names a built-in one.
    pub file: PathBuf,
    pub stamps: Stamps,
    /// `None` if the files are unchanged.
    pub content: Option<Content>,
}

/// Returns whether the file represents a plugin: a manifest with a built-in component, or else
/// `NAME.wasm`, or else a source file that exports a handler.
pub fn is_plugin(path: &Path) -> bool {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("wasm") => !names_built_in(&manifest_of(path)).unwrap_or(false),
        Some("toml") => match names_built_in(path) {
            Ok(is_built_in) => is_built_in,
            // An unreadable manifest without code beside it may be that of a running built-in
            // plugin, which must not count as removed.
            Err(error) => {
                let is_shortage = Shortage::of(&error).is_some();
                (is_shortage || error.kind() == io::ErrorKind::PermissionDenied) && !has_code(path)
            }
        },
        _ => {
            may_be_a_plugin(path) && source_with_handler(path).is_some_and(|source| source == path)
        }
    }
}

/// Returns whether a component or a source file with a handler has the same name as `manifest`.
pub fn has_code(manifest: &Path) -> bool {
    exists(&manifest.with_extension("wasm")) || source_with_handler(manifest).is_some()
}

/// Returns whether this source file would be a plugin if only it were readable and exported a
/// handler.
pub fn is_ignored_source(path: &Path) -> bool {
    let has_precedence = || sources_beside(path).next().is_some_and(|first| first == path);
    may_be_a_plugin(path) && has_precedence() && source_with_handler(path).is_none()
}

/// Returns the name of the plugin that a file of this name would belong to.
pub fn plugin_name(file: &str) -> Option<&str> {
    let (name, extension) = file.rsplit_once('.')?;
    (matches!(extension, "wasm" | "toml") || source::EXTENSIONS.contains(&extension))
        .then_some(name)
}

/// Lists the source files that have the same name as `path`, in their order of precedence.
pub fn sources_beside(path: &Path) -> impl Iterator<Item = PathBuf> {
    let files = source::EXTENSIONS.map(|extension| path.with_extension(extension));
    files.into_iter().filter(|file| is_source(file) && exists(file))
}

fn source_with_handler(path: &Path) -> Option<PathBuf> {
    sources_beside(path).find(|source| has_handler(source))
}

/// Returns whether a source file's name and neighbors allow it to be a plugin.
fn may_be_a_plugin(path: &Path) -> bool {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    // A plugin project's folder can serve as the plugin folder. Its `plugin.ts` is not a plugin
    // then: the component that is built from it is.
    let is_project_source = || {
        stem == "plugin"
            && exists(&path.with_file_name("package.json"))
            && !exists(&manifest_of(path))
    };
    is_source(path)
        && !stem.starts_with(['.', '_'])
        && !exists(&path.with_extension("wasm"))
        && !names_built_in(&manifest_of(path)).unwrap_or(false)
        && !is_project_source()
}

/// Returns whether the manifest has the key `component`, which names a built-in plugin.
fn names_built_in(manifest: &Path) -> io::Result<bool> {
    let bytes = read_regular(manifest, MANIFEST_BYTES_MAX)?;
    Ok(component_of(&String::from_utf8_lossy(&bytes)).is_some())
}

/// Like `Path::exists`, but also true for a dangling symbolic link.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Reads the name and content of the plugin at `path`, exactly as a scan would.
pub fn read_one(path: &Path) -> Result<(String, Content), String> {
    let name = path.file_stem().and_then(|stem| stem.to_str()).ok_or("its name is not UTF-8")?;
    check_name(name)?;
    let found = read_plugin(path, None).map_err(|error| error.to_string())?;
    let content =
        found.and_then(|found| found.content).ok_or("it changed while it was read; try again")?;
    Ok((name.into(), content))
}

/// Reads a plugin's files. If their stamps equal `known`, the result has no content. Returns `None`
/// if a file changed during the read.
pub fn read_plugin(path: &Path, known: Option<&Stamps>) -> io::Result<Option<Found>> {
    // The stamps cover a source file's imports, which depend on its text. So a source file and its
    // imports are read on every scan.
    let source = if is_source(path) { Some(read_source(path)?) } else { None };
    let imports = match &source {
        Some(source) => read_imports(path, source)?,
        None => vec![],
    };
    // The same goes for the manifest and its catalog. An error of the manifest is reported below.
    let catalog_of = |manifest: &[u8]| read_catalog(path, &String::from_utf8_lossy(manifest));
    let first_manifest = read_regular(&manifest_of(path), MANIFEST_BYTES_MAX).unwrap_or_default();
    let catalog = catalog_of(&first_manifest)?;
    let stamps = read_stamps(path, &imports, catalog.as_deref())?;
    if stamps.main_file.size == 0 {
        // Empty files must not count toward the plugin limit, or they could crowd out real plugins.
        return Err(io::Error::other("the file is empty"));
    }
    if known == Some(&stamps) {
        return Ok(Some(Found { file: path.into(), stamps, content: None }));
    }

    let main_file =
        if is_source(path) { read_source(path)? } else { read_regular(path, COMPONENT_BYTES_MAX)? };
    let manifest = if stamps.manifest.is_some() {
        Some(read_regular(&manifest_of(path), MANIFEST_BYTES_MAX)?)
    } else {
        None
    };
    let signature = if stamps.signature.is_some() {
        Some(read_regular(&signature_of(path), SIGNATURE_BYTES_MAX)?)
    } else {
        None
    };

    // Check that nothing changed meanwhile. The source and its imports were first read before the
    // stamps were taken, so they are compared by their content.
    if let Some(source) = source {
        let is_unchanged = source == main_file
            && read_imports(path, &source).is_ok_and(|reread| reread == imports);
        if !is_unchanged {
            return Ok(None);
        }
    }
    let catalog = catalog_of(manifest.as_deref().unwrap_or_default())?;
    if read_stamps(path, &imports, catalog.as_deref())? != stamps
        || main_file.len() as u64 != stamps.main_file.size
    {
        return Ok(None);
    }

    let text = |part, bytes| {
        String::from_utf8(bytes).map_err(|_| io::Error::other(format!("its {part} is not UTF-8")))
    };
    let manifest = manifest.map(|bytes| text("manifest", bytes)).transpose()?;
    let signature = signature.map(|bytes| text("signature", bytes)).transpose()?;
    let content = match path.file_name() {
        Some(file) if is_source(path) => {
            Content::of_source(&file.to_string_lossy(), main_file.into(), manifest)
                .with_imports(imports::encode(&imports))
        }
        _ => Content::new(main_file.into(), manifest),
    };
    let content = content.with_catalog(catalog).signed(signature);
    Ok(Some(Found { file: path.into(), stamps, content: Some(content) }))
}

/// Lists the files that a source file imports, directly or not, relative to its folder. An error
/// leaves the list empty.
pub fn imported_by(path: &Path) -> Vec<String> {
    let imports = read_source(path).and_then(|source| imports::read(path, &source));
    imports.unwrap_or_default().into_iter().map(|import| import.path).collect()
}

fn read_imports(path: &Path, source: &[u8]) -> io::Result<Vec<Import>> {
    let mut imports = imports::read(path, source)?;
    for import in &mut imports {
        let signature =
            read_regular(&signature_of(&path.with_file_name(&import.path)), SIGNATURE_BYTES_MAX);
        import.signature = signature.ok().map(|bytes| String::from_utf8_lossy(&bytes).into());
    }
    Ok(imports)
}

fn read_source(path: &Path) -> io::Result<Vec<u8>> {
    read_regular(path, SOURCE_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => io::Error::other(format!(
            "{error}; turn a larger source file into a component with \"outboxd plugin build\""
        )),
        _ => error,
    })
}

fn manifest_of(main_file: &Path) -> PathBuf {
    main_file.with_extension("toml")
}

fn signature_of(main_file: &Path) -> PathBuf {
    if is_source(main_file) {
        main_file.with_added_extension("minisig")
    } else {
        main_file.with_extension("wasm.minisig")
    }
}

fn read_stamps(path: &Path, imports: &[Import], catalog: Option<&str>) -> io::Result<Stamps> {
    let optional_stamp = |part: &str, file: PathBuf| {
        // A manifest that is a dangling link is an error, and doesn't count as removed.
        let is_linked_manifest = || part == "manifest" && file.is_symlink();
        match fs::metadata(&file).and_then(require_regular) {
            Ok(meta) => Ok(Some(Stamp::of(&meta))),
            Err(error) if error.kind() == io::ErrorKind::NotFound && !is_linked_manifest() => {
                Ok(None)
            }
            Err(error) => Err(io::Error::other(format!("its {part}: {error}"))),
        }
    };
    Ok(Stamps {
        rank: source::extension_index(path).map_or(0, |position| position + 1),
        main_file: Stamp::of(&require_regular(fs::metadata(path)?)?),
        manifest: optional_stamp("manifest", manifest_of(path))?,
        signature: optional_stamp("signature", signature_of(path))?,
        other_files: BuildHasherDefault::<DefaultHasher>::default().hash_one((imports, catalog)),
        has_imports_in_subfolders: imports.iter().any(|import| import.path.contains('/')),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_file_represents_each_plugin() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        let built_in = file("print.toml", "component = \"builtin:print\"");
        let shadowed = file("print.wasm", "another component");
        let manifest = file("shop.toml", "topics = [\"shop\"]");
        let component = file("shop.wasm", "a component");

        assert!(is_plugin(&built_in) && !is_plugin(&shadowed));
        assert!(!is_plugin(&manifest) && is_plugin(&component));
        assert!(!is_plugin(&file("README.md", "component = \"builtin:print\"")));
    }

    #[test]
    fn a_source_file_is_a_plugin_only_if_nothing_of_its_name_takes_precedence() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        let plugins =
            ["both.ts", "built.wasm", "module.mjs", "orders.v2.js", "print.toml", "stale.js"];
        let others = [
            "both.js",
            "built.ts",
            "print.ts",
            "plugin.ts",
            "types.d.ts",
            "_off.ts",
            ".#a.ts",
            "a.ts~",
            "a.cjs",
        ];
        plugins.iter().chain(&others).for_each(|name| write(name, "export function handle() {}"));
        write("print.toml", "component = \"builtin:print\"");
        ["package.json", "stale.ts", "helper.ts", "helper.js"]
            .iter()
            .for_each(|name| write(name, "{}"));
        fs::create_dir(dir.path().join("highlight.js")).unwrap();
        let files_where = |matches: fn(&Path) -> bool| {
            let entries = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap());
            let mut names: Vec<_> = entries
                .filter(|entry| matches(&entry.path()))
                .map(|entry| entry.file_name())
                .collect();
            names.sort();
            names
        };

        assert_eq!(files_where(is_plugin), plugins);
        assert_eq!(files_where(is_ignored_source), ["helper.ts", "highlight.js"]);
    }
}
