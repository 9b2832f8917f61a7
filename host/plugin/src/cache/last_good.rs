//! Stores each plugin's last good version, which runs instead if the plugin's file is broken at the
//! next start.
//!
//! The file `NAME-FOLDER_ID.good` has these parts, in order:
//!
//! - An HMAC of 32 bytes.
//! - A header with the lengths of the manifest and the signature.
//! - The manifest and the signature.
//! - The catalog, if it has one.
//! - For a source file only: its imports, if it has any, and its file name.
//! - The component, or the text of the source file.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256};

use super::{Cache, write_atomically};
use crate::compile::Content;

const MAC_BYTES: usize = 32;
/// The size of the header, which holds the lengths of the manifest and the signature. Bytes.
const HEADER_BYTES: usize = 16;
/// The length that marks an absent part, since a missing manifest differs from an empty one.
const ABSENT: u64 = u64::MAX;
/// Precedes the name of a source file, which is followed by a zero byte and the text. No component
/// starts like this.
const SOURCE_MARKER: &[u8] = b"\0src";
/// Precedes the imports of a source file, which are JSON and so end at the zero byte of
/// [`SOURCE_MARKER`].
const IMPORTS_MARKER: &[u8] = b"\0imp";
/// Precedes the catalog, which is JSON and is followed by a zero byte.
const CATALOG_MARKER: &[u8] = b"\0cat";

impl Cache {
    /// Saves a validated plugin as the last good version, unless it already is.
    pub(crate) fn save_last_good(
        &self,
        folder: &Path,
        name: &str,
        content: &Content,
    ) -> io::Result<()> {
        let Some(path) = self.last_good_path(folder, name) else { return Ok(()) };
        if self.is_last_good(folder, name, content) {
            return Ok(());
        }
        let mac = self.mac_of_content(&path, content).finalize().into_bytes();
        let Content { component, manifest, signature, .. } = content;
        let [manifest, signature] =
            [manifest, signature].map(|text| text.as_deref().unwrap_or_default().as_bytes());
        write_atomically(
            &path,
            &[
                &mac[..],
                &header(content),
                manifest,
                signature,
                &catalog_part(content),
                &source_prefix(content),
                component,
            ]
            .concat(),
        )
    }

    /// Returns whether this content is the last good version.
    pub(crate) fn is_last_good(&self, folder: &Path, name: &str, content: &Content) -> bool {
        let Some(path) = self.last_good_path(folder, name) else { return false };
        let mut mac = [0; MAC_BYTES];
        let read = fs::File::open(&path).and_then(|mut file| file.read_exact(&mut mac));
        read.is_ok() && self.mac_of_content(&path, content).verify_slice(&mac).is_ok()
    }

    pub(crate) fn has_last_good(&self, folder: &Path, name: &str) -> bool {
        self.last_good_path(folder, name).is_some_and(|path| path.exists())
    }

    /// Returns a plugin's last good version, if one was saved and its HMAC matches.
    pub(crate) fn last_good(&self, folder: &Path, name: &str) -> Option<Content> {
        let path = self.last_good_path(folder, name)?;
        let bytes = Bytes::from(fs::read(&path).ok()?);
        let mac = bytes.get(..MAC_BYTES)?;
        let content = parse(bytes.slice(MAC_BYTES..))?;
        self.mac_of_content(&path, &content).verify_slice(mac).ok()?;
        Some(content)
    }

    /// Deletes the saved version of a removed plugin, so that it does not come back.
    pub(crate) fn remove_last_good(&self, folder: &Path, name: &str) {
        if let Some(path) = self.last_good_path(folder, name) {
            fs::remove_file(path).ok();
        }
    }

    /// Deletes the saved versions of a folder's plugins, except those for which `exists` is true.
    pub(crate) fn retain_last_good(&self, folder: &Path, exists: impl Fn(&str) -> bool) {
        let suffix = format!("-{}.good", folder_id(folder));
        let Some(Ok(entries)) = self.last_good_dir.as_ref().map(fs::read_dir) else { return };
        for entry in entries.flatten() {
            let file = entry.file_name();
            let name = file.to_str().and_then(|file| file.strip_suffix(&suffix));
            if name.is_some_and(|name| !exists(name)) {
                fs::remove_file(entry.path()).ok();
            }
        }
    }

    /// Records that a version was rolled back, so that a restart does not load it.
    pub(crate) fn mark_rolled_back(
        &self,
        folder: &Path,
        name: &str,
        digest: &str,
    ) -> io::Result<()> {
        self.last_good_path(folder, name)
            .map_or(Ok(()), |path| write_atomically(&path.with_extension("bad"), digest.as_bytes()))
    }

    pub(crate) fn was_rolled_back(&self, folder: &Path, name: &str, digest: &str) -> bool {
        let marked = self
            .last_good_path(folder, name)
            .and_then(|path| fs::read(path.with_extension("bad")).ok());
        marked.is_some_and(|marked| marked == digest.as_bytes())
    }

    fn last_good_path(&self, folder: &Path, name: &str) -> Option<PathBuf> {
        Some(self.last_good_dir.as_ref()?.join(format!("{name}-{}.good", folder_id(folder))))
    }

    /// Computes the HMAC of a saved version. It covers the component by its digest, which avoids
    /// hashing the component again. A built-in component is covered only by its name in the
    /// manifest, so that the HMAC stays valid after outboxd is upgraded.
    fn mac_of_content(&self, path: &Path, content: &Content) -> Hmac<Sha256> {
        let component: &[u8] = if content.is_built_in { &[] } else { &content.component_sha256 };
        self.mac(path)
            .chain_update(header(content))
            .chain_update(content.manifest.as_deref().unwrap_or_default())
            .chain_update(content.signature.as_deref().unwrap_or_default())
            .chain_update(catalog_part(content))
            .chain_update(source_prefix(content))
            .chain_update(component)
    }
}

/// Identifies the plugin folder in a file name, since folders can share a cache. Symbolic links are
/// not resolved, so the ID survives repointing a link.
fn folder_id(folder: &Path) -> String {
    let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.into());
    hex::encode(&Sha256::digest(folder.as_os_str().as_encoded_bytes())[..8])
}

fn header(content: &Content) -> [u8; HEADER_BYTES] {
    let length = |text: &Option<String>| {
        text.as_ref().map_or(ABSENT, |text| text.len() as u64).to_le_bytes()
    };
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(&length(&content.manifest));
    header[8..].copy_from_slice(&length(&content.signature));
    header
}

fn catalog_part(content: &Content) -> Vec<u8> {
    let Some(catalog) = &content.catalog else { return vec![] };
    [CATALOG_MARKER, catalog.as_bytes(), &[0]].concat()
}

/// Returns the bytes that precede the text of a source file: its imports and its name. They are
/// empty for a component.
fn source_prefix(content: &Content) -> Vec<u8> {
    let Some(file) = &content.source_file else { return vec![] };
    let imports = &content.code;
    let imports_marker = if imports.is_empty() { &[] } else { IMPORTS_MARKER };
    [imports_marker, imports, SOURCE_MARKER, file.as_bytes(), &[0]].concat()
}

/// Parses a saved plugin. Don't trust the result until its HMAC is verified.
fn parse(mut unread: Bytes) -> Option<Content> {
    if unread.len() < HEADER_BYTES {
        return None;
    }
    let header = unread.split_to(HEADER_BYTES);
    // Takes the next text from the front. `None` means malformed, and `Some(None)` means absent.
    let mut take_text = |length: &[u8]| {
        let length = u64::from_le_bytes(length.try_into().ok()?);
        if length == ABSENT {
            return Some(None);
        }
        let length = usize::try_from(length).ok().filter(|length| *length <= unread.len())?;
        Some(Some(String::from_utf8(unread.split_to(length).into()).ok()?))
    };
    let manifest = take_text(&header[..8])?;
    let signature = take_text(&header[8..])?;
    let mut catalog = None;
    if let Some(rest) = unread.strip_prefix(CATALOG_MARKER) {
        let text = str::from_utf8(rest.split(|byte| *byte == 0).next()?).ok()?.to_owned();
        unread = unread.slice_ref(rest.get(text.len() + 1..)?);
        catalog = Some(text);
    }
    let mut imports = Bytes::new();
    if let Some(rest) = unread.strip_prefix(IMPORTS_MARKER) {
        let imports_len = rest.iter().position(|byte| *byte == 0)?;
        let marker_and_imports = unread.split_to(IMPORTS_MARKER.len() + imports_len);
        imports = marker_and_imports.slice(IMPORTS_MARKER.len()..);
    }
    let Some(source) = unread.strip_prefix(SOURCE_MARKER) else {
        // The rest is a component.
        return Some(Content::new(unread, manifest).with_catalog(catalog).signed(signature));
    };
    let name_len = source.iter().position(|byte| *byte == 0)?;
    let file = str::from_utf8(&source[..name_len]).ok()?;
    let text = unread.slice_ref(&source[name_len + 1..]);
    Some(
        Content::of_source(file, text, manifest)
            .with_imports(imports)
            .with_catalog(catalog)
            .signed(signature),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_good_version_is_restored_unchanged_and_only_for_its_own_folder() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(Some(dir.path()), &Default::default());
        let here = Path::new("/here");
        let elsewhere = Path::new("/elsewhere");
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
    fn a_saved_version_that_was_modified_is_not_restored() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(Some(dir.path()), &Default::default());
        let folder = Path::new("/here");
        let content = Content::new("component".into(), Some("topics = []".into()))
            .signed(Some("signed".into()));
        cache.save_last_good(folder, "shop", &content).unwrap();
        let path = cache.last_good_path(folder, "shop").unwrap();
        let original = fs::read(&path).unwrap();

        for at in 0..original.len() {
            let mut modified = original.clone();
            modified[at] ^= 1;
            fs::write(&path, modified).unwrap();
            assert_eq!(cache.last_good(folder, "shop"), None, "byte {at}");
            fs::write(&path, &original[..at]).unwrap();
            assert_eq!(cache.last_good(folder, "shop"), None, "the first {at} bytes");
        }
        fs::write(&path, original).unwrap();
        assert_eq!(cache.last_good(folder, "shop"), Some(content));
    }
}
