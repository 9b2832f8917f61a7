//! A plugin's compiled code: the table for stack traces, the compiler's findings, and the bytecode of its modules.
//! A module follows those that it imports.

use rquickjs::{Ctx, Module, Result, WriteOptions};

/// Writes each part after its length.
pub fn join<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    parts.flat_map(|part| part.len().to_le_bytes().into_iter().chain(part.iter().copied())).collect()
}

pub fn split(mut code: &[u8]) -> Vec<&[u8]> {
    let next = || {
        let (length, rest) = code.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(usize::from_le_bytes(*length))?;
        code = rest;
        Some(part)
    };
    std::iter::from_fn(next).collect()
}

/// Compiles a module without running it. Fails if it imports a module that the runtime has not declared.
pub fn bytecode(ctx: &Ctx<'_>, name: &str, source: &str) -> Result<Vec<u8>> {
    Module::declare(ctx.clone(), name, source)?.write(WriteOptions { strip_source: true, ..WriteOptions::default() })
}

pub fn module<'js>(ctx: &Ctx<'js>, bytecode: &[u8]) -> Result<Module<'js>> {
    // SAFETY: QuickJS copies the bytes. It trusts them, but damaged ones can only harm this instance's own memory.
    unsafe { Module::load(ctx.clone(), bytecode) }
}
