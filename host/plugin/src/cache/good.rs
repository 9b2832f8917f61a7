//! Stores each plugin's last good version, which runs instead if the plugin's file is broken at the next start.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256};

use super::{Cache, write_atomically};
use crate::compile::Content;

/// The size of the header, which holds the lengths of the manifest and the signature. Bytes.
const HEAD: usize = 16;
/// The length that marks an absent part, since a missing manifest differs from an empty one.
const ABSENT: u64 = u64::MAX;
/// Precedes the name of a source file, which is followed by a zero byte and the text. No component starts like this.
const SOURCE: &[u8] = b"\0src";
/// Precedes the imports of a source file, which are JSON and so end at the zero byte of [`SOURCE`].
const IMPORTS: &[u8] = b"\0imp";

impl Cache {
    /// Saves a validated plugin as the last good version.
    pub(crate) fn save_last_good(&self, folder: &Path, name: &str, content: &Content) -> io::Result<()> {
        let Some(path) = self.good(folder, name).filter(|_| !self.is_good(folder, name, content)) else {
            return Ok(());
        };
        let code = self.mac_of_content(&path, content).finalize().into_bytes();
        let Content { component, manifest, signature, .. } = content;
        let texts = [manifest, signature].map(|text| text.as_deref().unwrap_or_default().as_bytes());
        write_atomically(&path, &[&code[..], &head(content), texts[0], texts[1], &label(content), component].concat())
    }

    /// Returns whether this content is the last good version.
    pub(crate) fn is_good(&self, folder: &Path, name: &str, content: &Content) -> bool {
        let Some(path) = self.good(folder, name) else { return false };
        let mut code = [0; 32];
        let read = fs::File::open(&path).and_then(|mut file| file.read_exact(&mut code));
        read.is_ok() && self.mac_of_content(&path, content).verify_slice(&code).is_ok()
    }

    pub(crate) fn has_last_good(&self, folder: &Path, name: &str) -> bool {
        self.good(folder, name).is_some_and(|path| path.exists())
    }

    /// Returns a plugin's last good version, if one was saved and its HMAC matches.
    pub(crate) fn last_good(&self, folder: &Path, name: &str) -> Option<Content> {
        let path = self.good(folder, name)?;
        let bytes = Bytes::from(fs::read(&path).ok()?);
        let (code, content) = (bytes.get(..32)?, parse(bytes.slice(32..))?);
        self.mac_of_content(&path, &content).verify_slice(code).ok()?;
        Some(content)
    }

    /// Deletes the saved version of a removed plugin, so that it does not come back.
    pub(crate) fn remove_last_good(&self, folder: &Path, name: &str) {
        if let Some(path) = self.good(folder, name) {
            fs::remove_file(path).ok();
        }
    }

    /// Deletes the saved versions of a folder's plugins, except those that are still `there`.
    pub(crate) fn retain_last_good(&self, folder: &Path, there: impl Fn(&str) -> bool) {
        let suffix = format!("-{}.good", folder_id(folder));
        let Some(Ok(entries)) = self.versions.as_ref().map(fs::read_dir) else { return };
        for entry in entries.flatten() {
            let file = entry.file_name();
            let name = file.to_str().and_then(|file| file.strip_suffix(&suffix));
            if name.is_some_and(|name| !there(name)) {
                fs::remove_file(entry.path()).ok();
            }
        }
    }

    /// Records that a version was rolled back, so that a restart does not load it.
    pub(crate) fn mark_bad(&self, folder: &Path, name: &str, digest: &str) -> io::Result<()> {
        self.good(folder, name).map_or(Ok(()), |path| write_atomically(&path.with_extension("bad"), digest.as_bytes()))
    }

    pub(crate) fn is_bad(&self, folder: &Path, name: &str, digest: &str) -> bool {
        let marked = self.good(folder, name).and_then(|path| fs::read(path.with_extension("bad")).ok());
        marked.is_some_and(|marked| marked == digest.as_bytes())
    }

    fn good(&self, folder: &Path, name: &str) -> Option<PathBuf> {
        Some(self.versions.as_ref()?.join(format!("{name}-{}.good", folder_id(folder))))
    }

    /// Authenticates the component by its digest, which avoids hashing it again. A built-in component is covered only
    /// by its name in the manifest, so that it stays valid after outboxd is upgraded.
    fn mac_of_content(&self, path: &Path, content: &Content) -> Hmac<Sha256> {
        let component: &[u8] = if content.is_built_in { &[] } else { &content.component_sha256 };
        self.mac(path)
            .chain_update(head(content))
            .chain_update(content.manifest.as_deref().unwrap_or_default())
            .chain_update(content.signature.as_deref().unwrap_or_default())
            .chain_update(label(content))
            .chain_update(component)
    }
}

/// Identifies the plugin folder in a file name, since folders can share a cache. Symbolic links are not resolved, so
/// the ID survives repointing a link.
fn folder_id(folder: &Path) -> String {
    let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.into());
    hex::encode(&Sha256::digest(folder.as_os_str().as_encoded_bytes())[..8])
}

fn head(content: &Content) -> [u8; HEAD] {
    let length = |text: &Option<String>| text.as_ref().map_or(ABSENT, |text| text.len() as u64).to_le_bytes();
    let mut head = [0; HEAD];
    head[..8].copy_from_slice(&length(&content.manifest));
    head[8..].copy_from_slice(&length(&content.signature));
    head
}

/// Returns what tells a source file from a component.
fn label(content: &Content) -> Vec<u8> {
    let Some(file) = &content.source_file else { return vec![] };
    let imports = if content.code.is_empty() { &[] } else { IMPORTS };
    [imports, &content.code, SOURCE, file.as_bytes(), &[0]].concat()
}

/// Parses a saved plugin. Don't trust the result until its HMAC is verified.
fn parse(mut kept: Bytes) -> Option<Content> {
    let head = (kept.len() >= HEAD).then(|| kept.split_to(HEAD))?;
    let mut text = |length: &[u8]| {
        let length = u64::from_le_bytes(length.try_into().ok()?);
        if length == ABSENT {
            return Some(None);
        }
        let length = usize::try_from(length).ok().filter(|length| *length <= kept.len())?;
        Some(Some(String::from_utf8(kept.split_to(length).into()).ok()?))
    };
    let (manifest, signature) = (text(&head[..8])?, text(&head[8..])?);
    let imports = match kept.strip_prefix(IMPORTS) {
        Some(rest) => kept.split_to(IMPORTS.len() + rest.iter().position(|byte| *byte == 0)?).split_off(IMPORTS.len()),
        None => Bytes::new(),
    };
    let Some(labeled) = kept.strip_prefix(SOURCE) else { return Some(Content::new(kept, manifest).signed(signature)) };
    let end = labeled.iter().position(|byte| *byte == 0)?;
    let (file, text) = (str::from_utf8(&labeled[..end]).ok()?, kept.slice_ref(&labeled[end + 1..]));
    Some(Content::of_source(file, text, manifest).with_imports(imports).signed(signature))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::Compiler;

    #[test]
    fn the_last_good_plugin_comes_back_as_it_was_and_only_from_its_own_folder() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(Some(dir.path()), Compiler::InProcess);
        let (here, elsewhere) = (Path::new("/here"), Path::new("/elsewhere"));
        for manifest in [None, Some(String::new()), Some("topics = [\"a\"]".to_string())] {
            for signature in [None, Some("signed".to_string())] {
                let content = Content::new("component".into(), manifest.clone()).signed(signature);
                cache.save_last_good(here, "shop", &content).unwrap();

                assert_eq!(cache.last_good(here, "shop"), Some(content));
                assert_eq!(cache.last_good(elsewhere, "shop"), None);
            }
        }
    }

    #[test]
    fn a_kept_plugin_that_was_touched_does_not_come_back() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(Some(dir.path()), Compiler::InProcess);
        let folder = Path::new("/here");
        let content = Content::new("component".into(), Some("topics = []".into())).signed(Some("signed".into()));
        cache.save_last_good(folder, "shop", &content).unwrap();
        let path = cache.good(folder, "shop").unwrap();
        let whole = fs::read(&path).unwrap();

        for at in 0..whole.len() {
            let mut touched = whole.clone();
            touched[at] ^= 1;
            fs::write(&path, touched).unwrap();
            assert_eq!(cache.last_good(folder, "shop"), None, "byte {at}");
            fs::write(&path, &whole[..at]).unwrap();
            assert_eq!(cache.last_good(folder, "shop"), None, "the first {at} bytes");
        }
        fs::write(&path, whole).unwrap();
        assert_eq!(cache.last_good(folder, "shop"), Some(content));
    }
}
