//! The JavaScript engine, which runs source files and bundles.

use std::sync::LazyLock;

use bytes::Bytes;

use crate::executable::Executable;

/// `plugins/engine/build` builds this file.
const BYTES: &[u8] = include_bytes!("../../../../plugins/engine/engine.wasm");

/// The engine's component.
pub static ENGINE: LazyLock<Executable> =
    LazyLock::new(|| Executable::new(Bytes::from_static(BYTES)));
