//! Recognizes the JavaScript and TypeScript files that are plugins, which are those that export a
//! handler.
//!
//! It searches the text instead of parsing it, because it must work on a file with syntax errors,
//! on a file that `[trust]` does not allow to run, and in commands that have no sandbox. If a
//! comment misleads the search, the engine finds that out when it loads the file.
//!
//! A file that was once a plugin stays one until it is deleted, so that a half-saved file does not
//! unload it.

use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use encoding_rs::UTF_8;

use crate::file::open_regular;

/// The extensions of source files. If a plugin has several such files, the first one counts.
pub(crate) const EXTENSIONS: [&str; 4] = ["ts", "mts", "js", "mjs"];

/// The largest source file that is loaded. Bytes.
pub(crate) const SOURCE_BYTES_MAX: u64 = 1 << 20;

/// Returns whether the file has a JavaScript or TypeScript extension, and is not a type declaration
/// such as `types.d.ts`.
pub fn is_source(path: &Path) -> bool {
    let is_declaration =
        path.file_stem().is_some_and(|stem| stem.as_encoded_bytes().ends_with(b".d"));
    extension_index(path).is_some() && !is_declaration
}

/// Returns the index of the file's extension in [`EXTENSIONS`].
pub(crate) fn extension_index(path: &Path) -> Option<usize> {
    EXTENSIONS
        .iter()
        .position(|known| path.extension().is_some_and(|extension| extension == *known))
}

/// Returns whether the file is readable and exports a handler.
pub fn has_handler(path: &Path) -> bool {
    // A byte order mark selects UTF-16, so that such a plugin gets an error and isn't ignored.
    read_start_and_end(path).is_ok_and(|bytes| exports_handle(&UTF_8.decode(&bytes).0))
}

/// Reads the whole file, or only its start and its end if it is too large to load.
fn read_start_and_end(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = open_regular(path)?;
    let mut bytes = vec![];
    (&file).take(SOURCE_BYTES_MAX).read_to_end(&mut bytes)?;
    // Skip the middle, but don't go back over what was just read.
    let tail_offset = file.metadata()?.len().saturating_sub(SOURCE_BYTES_MAX);
    file.seek(SeekFrom::Start(tail_offset.max(bytes.len() as u64)))?;
    file.take(SOURCE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns whether the source text seems to export a handler.
pub(crate) fn exports_handle(text: &str) -> bool {
    let mentions_handle =
        text.contains("handle") && words(text).any(|word| matches!(word, "handle" | "handleBatch"));
    // `handler` and the default export may be objects with a method `handle`. They count only if
    // the text mentions such a method somewhere.
    let is_handler = |name: &str| matches!(name, "handle" | "handleBatch" | "handler" | "default");
    let mut exports = text.match_indices("export").filter(|(at, _)| starts_statement(&text[..*at]));
    mentions_handle
        && exports
            .any(|(at, word)| exported_names(&text[at + word.len()..]).into_iter().any(is_handler))
}

/// Returns whether a new statement can start after the text `before`.
fn starts_statement(before: &str) -> bool {
    // Skip indentation and a byte order mark.
    let before = before.trim_end_matches([' ', '\t', '\u{feff}']);
    before.is_empty() || before.ends_with(['\n', '\r', ';', '}', ')']) || before.ends_with("*/")
}

/// Returns the names in an export statement, given the text after `export`.
fn exported_names(statement: &str) -> Vec<&str> {
    if statement.starts_with(is_part_of_a_word) {
        // It was a longer word, such as `exports`.
        return vec![];
    }
    let Some(list) = statement.trim_start().strip_prefix('{') else {
        // A declaration has at most two keywords before its name, as in `async function handle`.
        let is_keyword =
            |word: &&str| matches!(*word, "async" | "function" | "const" | "let" | "var");
        return words(statement).take(3).find(|word| !is_keyword(word)).into_iter().collect();
    };
    // Otherwise it is a list, such as `{ a as b, c }`.
    let names: Vec<&str> = words(list.split(['{', '}']).next().unwrap_or_default()).collect();
    // In `a as b`, only `b` is exported.
    let is_renamed = |at: usize| names.get(at + 1) == Some(&"as");
    (0..names.len()).filter(|at| !is_renamed(*at)).map(|at| names[at]).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|char| !is_part_of_a_word(char)).filter(|word| !word.is_empty())
}

fn is_part_of_a_word(char: char) -> bool {
    char.is_alphanumeric() || matches!(char, '_' | '$')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_handler_export_is_found() {
        for text in [
            "export function handle() {}",
            "\u{feff}export async function handle(message: Message) { syntax error",
            "import 'a'\r\n\texport const handle: Handler = () => {}",
            "const a=1;export{a as handle}",
            "function handle(){}export {\n  other,\n  handle // the entry point\n}",
            "/** Delivers. */ export\nfunction handle() {}",
            "export const { handle } = create()",
            "export function handleBatch(messages) {}",
            "export const handler = { handle() {} }",
            "export default { async handle() {} }",
        ] {
            assert!(exports_handle(text), "{text}");
        }
    }

    #[test]
    fn other_modules_and_scripts_have_no_handler() {
        for text in [
            "",
            "function handle() {}",
            "// export function handle() {}",
            "/**\n * export function handle() {}\n */",
            "export function handleAll() { handle() }",
            "export { handle as deliver }",
            "export type Handler = { handle(): void }",
            "export const handler = async (event) => {}",
            "export default { plugins: [] }",
            "exports.handle = () => {}",
        ] {
            assert!(!exports_handle(text), "{text}");
        }
    }
}
