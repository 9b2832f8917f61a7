//! Finds and reads the files that a JavaScript or TypeScript plugin imports.
//!
//! Like `source.rs`, this searches the text instead of parsing it. A mistake is harmless: a file
//! that is found wrongly is never run, and the engine reports a file that was missed.

use std::io;
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::file::read_regular;
use crate::source::{SOURCE_BYTES_MAX, is_source};

/// The most files that one plugin may import, directly or not.
const IMPORTS_MAX: usize = 64;

/// The extensions of JSON and text files. `plugins/engine/runtime/data_files.ts` has the same list.
const DATA_EXTENSIONS: [&str; 7] = ["json", "txt", "html", "md", "csv", "sql", "xml"];

/// A file that a source plugin imports.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Import {
    /// Relative to the plugin's folder.
    pub(crate) path: String,
    pub(crate) text: String,
    /// The content of the file's signature file, if it has one. The caller of [`read`] adds it.
    pub(crate) signature: Option<String>,
}

/// Encodes the imports as JSON, which is the format of [`crate::Content::code`] and of the engine.
pub(crate) fn encode(imports: &[Import]) -> Bytes {
    if imports.is_empty() {
        Bytes::new()
    } else {
        serde_json::to_vec(imports).unwrap_or_default().into()
    }
}

pub(crate) fn decode(code: &[u8]) -> Vec<Import> {
    serde_json::from_slice(code).unwrap_or_default()
}

/// Reads the files that the source file `main_file` imports, directly or not, without their
/// signatures.
pub(crate) fn read(main_file: &Path, source: &[u8]) -> io::Result<Vec<Import>> {
    let folder = main_file.with_file_name(".");
    let main_name = main_file.file_name().unwrap_or_default().to_string_lossy();
    let mut unread = paths_in(&main_name, &String::from_utf8_lossy(source));
    let mut imports: Vec<Import> = Vec::new();
    while let Some(path) = unread.pop() {
        // A missing file is left for the engine to report.
        let Ok(file) = folder.join(&path).canonicalize() else { continue };
        let is_already_read = path == main_name || imports.iter().any(|import| import.path == path);
        if is_already_read {
            continue;
        }
        let invalid = |why: &str| io::Error::other(format!("cannot import {path:?}: {why}"));
        if !file.starts_with(folder.canonicalize()?) {
            return Err(invalid("it links to a file outside the plugin folder"));
        }
        if imports.len() == IMPORTS_MAX {
            return Err(invalid(&format!(
                "a plugin can import at most {IMPORTS_MAX} files; create a project instead"
            )));
        }
        let bytes =
            read_regular(&file, SOURCE_BYTES_MAX).map_err(|error| invalid(&error.to_string()))?;
        let text = String::from_utf8(bytes)
            .map_err(|_| invalid("it is not valid UTF-8; save it as UTF-8"))?;
        if !is_data(&path) {
            unread.extend(paths_in(&path, &text));
        }
        imports.push(Import { path, text, signature: None });
    }
    imports.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(imports)
}

/// Returns the files inside the folder that `text`, the content of `file`, imports at run time.
fn paths_in(file: &str, text: &str) -> Vec<String> {
    let mut paths = vec![];
    for (at, quote) in text.match_indices(['"', '\'']) {
        let before = &text[..at];
        let after = &text[at + 1..];
        let is_relative_path = after.starts_with('.');
        if is_relative_path && is_import(before) {
            let specifier = after.split(quote).next().unwrap_or_default();
            paths.extend(resolve(file, specifier));
        }
    }
    paths.retain(|path| is_source(Path::new(path)) || is_data(path));
    paths
}

/// Returns whether the path is a JSON or text file that may be imported. Hidden files and folders
/// may not, because tools keep credentials there.
fn is_data(path: &str) -> bool {
    let is_hidden = path.split('/').any(|segment| segment.starts_with('.'));
    !is_hidden
        && path.rsplit_once('.').is_some_and(|(_, extension)| DATA_EXTENSIONS.contains(&extension))
}

/// Returns whether a string that follows the text `before` is the path of an import. An import of
/// only types doesn't count, because it needs no file at run time.
fn is_import(before: &str) -> bool {
    let mut before = before.trim_end();
    // Skip a block comment just before the string.
    if let Some(rest) = before.strip_suffix("*/")
        && let Some((code, _comment)) = rest.rsplit_once("/*")
    {
        before = code.trim_end();
    }
    // Without `from`, it can only be `import "./file.js"`.
    let Some(code) = before.strip_suffix("from").filter(|code| !is_in_comment(code)) else {
        return before.ends_with("import") && !is_in_comment(before);
    };
    // The clause is the text between the nearest `import` or `export` and `from`.
    let find_last = |keyword: &'static str| {
        code.rmatch_indices(keyword).find(|(at, _)| !is_in_comment(&code[..*at]))
    };
    let nearest = find_last("import").max(find_last("export"));
    let clause = nearest.map_or("", |(at, keyword)| code[at + keyword.len()..].trim());
    !names_only_types(clause)
}

/// Returns whether an import's clause is like `type { A }` or `{ type A, type B }`.
fn names_only_types(clause: &str) -> bool {
    if clause.starts_with("type ") || clause.starts_with("type{") {
        return true;
    }
    let Some(names) = clause.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) else {
        return false;
    };
    names.contains("type ")
        && names.split(',').map(str::trim).all(|name| name.is_empty() || name.starts_with("type "))
}

/// Guesses whether the text `before` ends inside a comment, from how its last line starts.
fn is_in_comment(before: &str) -> bool {
    let line = before.rsplit(['\n', '\r']).next().unwrap_or_default().trim_start();
    let is_in_block_comment = line.starts_with(['*', '/']) && !line.contains("*/");
    line.starts_with("//") || is_in_block_comment
}

/// Returns the path that `specifier`, such as `../lib.ts`, means in `file`, or `None` if it leaves
/// the folder.
fn resolve(file: &str, specifier: &str) -> Option<String> {
    let mut path: Vec<&str> = file.split('/').collect();
    path.pop();
    for segment in specifier.split('/') {
        match segment {
            "." | "" => {}
            ".." => drop(path.pop()?),
            _ => path.push(segment),
        }
    }
    Some(path.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_imports_of_values_are_found() {
        for (text, expected) in [
            ("import { a,\r\n b } from './_money.ts';", Some("lib/_money.ts")),
            ("import{a}from\"../b.js\"", Some("b.js")),
            ("import './setup.mjs'", Some("lib/setup.mjs")),
            ("export * from './c/d.ts'", Some("lib/c/d.ts")),
            ("import { type A, b } from './b.ts'", Some("lib/b.ts")),
            ("import {\n  // export helpers\n  a,\n} from /* here */ './a.js'", Some("lib/a.js")),
            ("import type from './a.js'", Some("lib/a.js")),
            ("import type { A } from './types.ts'", None),
            ("import { type A, type B, } from './types.ts'", None),
            ("// import { a } from './old.ts'", None),
            (" * import { a } from './old.ts'", None),
            ("import a from '../../outside.ts'", None),
            ("import a from './a.json' with { type: 'json' }", Some("lib/a.json")),
            ("import a from '../mail.html'", Some("mail.html")),
            ("import a from './.docker/config.json'", None),
            ("import a from './orders.toml'", None),
            ("const file = './a.ts'", None),
        ] {
            assert_eq!(paths_in("lib/orders.ts", text), Vec::from_iter(expected), "{text}");
        }
    }
}
