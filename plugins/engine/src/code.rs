//! The format of a plugin's compiled code, which is a list of length-prefixed parts:
//!
//! 1. The source map table for stack traces. It may be empty.
//! 2. What the compiler found in the sources (`Findings` in `runtime/compile.ts`). It may be empty.
//! 3. The bytecode of each module. A module comes after those that it imports.

use rquickjs::{Ctx, Module, Result, WriteOptions};

/// Concatenates the parts, each preceded by its length.
pub fn join<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    parts
        .flat_map(|part| part.len().to_le_bytes().into_iter().chain(part.iter().copied()))
        .collect()
}

/// The inverse of [`join`].
pub fn split(mut code: &[u8]) -> Vec<&[u8]> {
    let next = || {
        let (length, rest) = code.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(usize::from_le_bytes(*length))?;
        code = rest;
        Some(part)
    };
    std::iter::from_fn(next).collect()
}

/// Compiles a module without running it. Fails if it imports a module that the runtime has not
/// declared.
pub fn bytecode(ctx: &Ctx<'_>, name: &str, source: &str) -> Result<Vec<u8>> {
    Module::declare(ctx.clone(), name, source)?
        .write(WriteOptions { strip_source: true, ..WriteOptions::default() })
}

/// Loads a module from its bytecode, without running it.
pub fn module<'js>(ctx: &Ctx<'js>, bytecode: &[u8]) -> Result<Module<'js>> {
    // SAFETY: QuickJS copies the bytes. It trusts them, but damaged ones can only harm this
    // instance's own memory.
    unsafe { Module::load(ctx.clone(), bytecode) }
}
