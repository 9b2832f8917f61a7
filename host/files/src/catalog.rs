//! Reads the file that a manifest names in `endpoints.catalog`. It is a part of the plugin's
//! version, so a change of it is reloaded and rolled back like one of the manifest.

use std::io;
use std::path::Path;

use outboxd_base::input;
use outboxd_base::toml_reader::plain_table;

use crate::file::read_regular;

const CATALOG_BYTES_MAX: u64 = 4 << 20;

/// A catalog must be in the plugin folder itself, so that a manifest can't reach other files.
pub(crate) fn is_file_name(name: &str) -> bool {
    name.ends_with(".json") && !name.contains(['/', '\0'])
}

/// Returns `None` if the manifest names no catalog, or if that doesn't exist.
pub fn read_catalog(manifest_path: &Path, manifest: &str) -> io::Result<Option<String>> {
    // Every scan gets here, and few manifests have the key.
    let table = manifest.contains("catalog").then(|| plain_table(manifest)).flatten();
    let name = table.as_ref().and_then(|table| table.get("endpoints")?.get("catalog")?.as_str());
    let Some(name) = name.filter(|name| is_file_name(name)) else { return Ok(None) };
    match read_regular(&manifest_path.with_file_name(name), CATALOG_BYTES_MAX).and_then(input::text)
    {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("its catalog {name:?}: {error}"))),
    }
}
