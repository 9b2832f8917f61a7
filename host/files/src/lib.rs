//! Finds, reads and checks the files of plugins, before any of their code is compiled or run.
//! This crate does not use wasmtime.
//!
//! ```text
//! folder.rs        decides which files are plugins, and reads them
//! source.rs        recognizes JavaScript and TypeScript that export a handler
//! imports.rs       finds the files that they import
//! manifest/        reads a plugin's topics, grants and limits
//! content.rs       the bytes of one version, and their digest
//! code_section.rs  code that is appended to an interpreter's component
//! embedded/        the components in the binary
//! trust.rs         pins and signatures
//! ```

mod catalog;
mod code_section;
mod content;
mod embedded;
mod executable;
mod file;
mod folder;
pub mod fuzzing;
mod imports;
mod limits;
pub mod manifest;
mod source;
mod trust;

pub use catalog::read_catalog;
pub use code_section::with_code;
pub use content::{Content, has_no_keys};
pub use embedded::builtin;
pub use embedded::engine::ENGINE;
pub use executable::Executable;
pub use file::{COMPONENT_BYTES_MAX, MANIFEST_BYTES_MAX, check_name, read_regular, valid_name};
pub use folder::{
    Found, Stamps, has_code, imported_by, is_ignored_source, is_plugin, plugin_name, read_one,
    read_plugin, sources_beside,
};
pub use limits::{Limits, MEMORY_BYTES_MAX};
pub use source::{has_handler, is_source};
pub use trust::{MinisignKey, Trust};
