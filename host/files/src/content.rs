//! The bytes that make up a plugin version, and their digest.
//!
//! An operator can *pin* a plugin, which allows only certain digests. So a digest must not change
//! when outboxd is upgraded.

use bytes::Bytes;
use outboxd_base::input::without_bom;
use outboxd_base::toml_reader::plain_table;
use sha2::{Digest, Sha256};

use crate::code_section;
use crate::embedded::builtin::component_of;
use crate::embedded::engine::ENGINE;
use crate::executable::Executable;
use crate::imports::{self, Import};

/// A plugin's file with its manifest and signature, read once: the same bytes are hashed, checked
/// and compiled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// The component, or the text of a source file.
    pub component: Bytes,
    /// The name of the source file. `None` for a component.
    pub source_file: Option<String>,
    pub manifest: Option<String>,
    /// The text of the catalog that the manifest names.
    pub catalog: Option<String>,
    /// The text of `NAME.wasm.minisig`, `NAME.ts.minisig` and so on.
    pub signature: Option<String>,
    /// The version's ID: the SHA-256 of component and manifest, in hex. For a built-in component it
    /// covers only the manifest, so that upgrading outboxd does not break pins.
    pub digest: String,
    /// The hash of `component`, without the manifest. For a source file it includes the extension.
    pub component_sha256: [u8; 32],
    /// Whether the manifest names a built-in component.
    pub is_built_in: bool,
    /// What is compiled: the component without its code section, or the JavaScript engine.
    pub executable: Executable,
    /// The content of the component's code section, or the files that the source file imports.
    /// Empty if it has none.
    pub code: Bytes,
}

impl Content {
    /// `manifest` is `None` if there is no `NAME.toml`. If it names a built-in component, that
    /// replaces `component`.
    pub fn new(component: Bytes, manifest: Option<String>) -> Content {
        let built_in = manifest.as_deref().and_then(component_of);
        let is_built_in = built_in.is_some();
        let component = built_in.unwrap_or(component);
        let (bytes, code) = code_section::split(&component);
        // Each of the three hashes extends the previous one, so a large component is hashed only
        // once: first the executable, then the code section, then the manifest.
        let hasher = Sha256::new().chain_update(&bytes);
        let executable = Executable { sha256: hasher.clone().finalize().into(), bytes };
        let hasher = hasher.chain_update(&component[executable.bytes.len()..]);
        let component_sha256 = hasher.clone().finalize().into();
        let digest_hasher = if is_built_in { Sha256::new() } else { hasher };
        let digest = hex::encode(
            digest_hasher.chain_update(manifest.as_deref().unwrap_or_default()).finalize(),
        );
        let source_file = None;
        let signature = None;
        Content {
            component,
            source_file,
            manifest,
            catalog: None,
            signature,
            digest,
            component_sha256,
            is_built_in,
            executable,
            code,
        }
    }

    /// A JavaScript or TypeScript file, which the embedded engine runs. The digest does not cover
    /// the engine, so that upgrading outboxd does not break pins.
    pub fn of_source(file: &str, text: Bytes, manifest: Option<String>) -> Content {
        // The extension decides how the text is parsed.
        let extension = file.rsplit('.').next().unwrap_or_default();
        let component_sha256: [u8; 32] = Sha256::new()
            .chain_update(extension)
            .chain_update([0])
            .chain_update(&text)
            .finalize()
            .into();
        // Hash the source's hash, and not its text. Source and manifest are both text, so a hash of
        // their concatenation would stay the same if lines moved from one to the other.
        let digest = Sha256::new().chain_update("source").chain_update(component_sha256);
        Content {
            component: text,
            source_file: Some(file.into()),
            digest: hex::encode(
                digest.chain_update(manifest.as_deref().unwrap_or_default()).finalize(),
            ),
            manifest,
            catalog: None,
            signature: None,
            component_sha256,
            is_built_in: false,
            executable: ENGINE.clone(),
            code: Bytes::new(),
        }
    }

    /// Adds the files that a source file imports, in the form of [`Content::code`]. The digest
    /// covers their paths and texts.
    pub fn with_imports(mut self, code: Bytes) -> Content {
        for Import { path, text, .. } in imports::decode(&code) {
            let file =
                Sha256::new().chain_update(path).chain_update([0]).chain_update(text).finalize();
            self.digest = hex::encode(
                Sha256::new()
                    .chain_update("import")
                    .chain_update(self.digest)
                    .chain_update(file)
                    .finalize(),
            );
        }
        Content { code, ..self }
    }

    /// Adds the catalog, which the digest covers.
    pub fn with_catalog(mut self, catalog: Option<String>) -> Content {
        if let Some(text) = &catalog {
            let digest = Sha256::new().chain_update("catalog").chain_update(&self.digest);
            self.digest = hex::encode(digest.chain_update(text).finalize());
        }
        Content { catalog, ..self }
    }

    /// Lists the manifest of the plugin `name` and the imported files, and whether each is empty.
    /// The other files are invalid if they are.
    pub fn optional_files(&self, name: &str) -> Vec<(String, bool)> {
        let manifest = self.manifest.iter().map(|text| (format!("{name}.toml"), has_no_keys(text)));
        let imports = self.source_file.iter().flat_map(|_| imports::decode(&self.code));
        manifest.chain(imports.map(|file| (file.path, file.text.trim().is_empty()))).collect()
    }

    /// Identifies the code: the component, or the source file with its imports.
    pub fn code_digest(&self) -> [u8; 32] {
        let imports = self.source_file.iter().flat_map(|_| imports::decode(&self.code));
        let hasher = Sha256::new().chain_update(self.component_sha256);
        imports.fold(hasher, |hasher, file| hasher.chain_update(file.text)).finalize().into()
    }

    /// Attaches a signature.
    pub fn signed(self, signature: Option<String>) -> Content {
        Content { signature, ..self }
    }
}

/// Whether a manifest has at most comments, such as the first lines that a generator writes.
pub fn has_no_keys(manifest: &str) -> bool {
    plain_table(without_bom(manifest)).is_some_and(|table| table.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_covers_the_code_section_and_the_executable_does_not() {
        let with = |code: &str| code_section::with_code(b"\0asm\x0d\0\x01\0", code.as_bytes());
        let [first, second] = ["first", "second"].map(|code| Content::new(with(code).into(), None));

        assert_eq!(first.executable, second.executable);
        assert_eq!(first.digest, hex::encode(Sha256::digest(with("first"))));
        assert_eq!(second.code, "second");
    }

    #[test]
    fn the_digest_of_a_source_covers_its_language_its_text_and_its_manifest() {
        let versions = [
            ("a.ts", "one", "two"),
            ("a.js", "one", "two"),
            ("a.ts", "on", "etwo"),
            ("a.ts", "one", ""),
        ];

        let digests = versions.map(|(file, text, toml)| {
            Content::of_source(file, text.into(), Some(toml.into())).digest
        });

        assert_eq!(std::collections::BTreeSet::from(digests).len(), versions.len());
    }
}
