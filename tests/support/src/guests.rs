//! Paths of the components that tests run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::{binary, repository, skip};

/// The committed component `name` of `tests/guests`. `tests/guests/build --check` compares it with
/// its source.
pub fn guest(name: &str) -> PathBuf {
    repository().join("tests/guests").join(name).with_extension("wasm")
}

/// The committed component of a built-in plugin. `plugins/build --check` compares it with its
/// source.
pub fn plugin(name: &str) -> PathBuf {
    repository().join("plugins/builtin").join(name).with_extension("wasm")
}

/// An example plugin in another language, which `plugins/build` builds on first use.
pub fn example(name: &str) -> PathBuf {
    static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = binary().with_file_name("example-plugins");
    if !built.contains(name) {
        let mut command = Command::new(repository().join("plugins/build"));
        let output = command
            .env("OUTBOXD", binary())
            .arg("--into")
            .arg(&folder)
            .arg(name)
            .output()
            .expect("it runs");
        // The script has this exit code if it can't install a toolchain.
        if output.status.code() == Some(77) {
            skip(&format!(
                "the toolchain of the example {name}: run `plugins/build {name}` to see what is missing"
            ));
        }
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        built.insert(name.into());
    }
    folder.join(name).with_extension("wasm")
}

/// Returns a copy of the component that behaves the same but has another digest, because a custom
/// section is appended.
pub fn marked(component: &[u8], mark: &str) -> Vec<u8> {
    let length = |length: usize| u8::try_from(length).expect("a short mark");
    let mut marked = component.to_vec();
    marked.extend([0, length(mark.len() + 1), length(mark.len())]);
    marked.extend(mark.as_bytes());
    marked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_and_plugins_are_components() {
        for file in [guest("verbs"), guest("wrong-version"), guest("no-export"), plugin("webhook")]
        {
            let bytes = std::fs::read(&file).unwrap();

            assert!(bytes.starts_with(b"\0asm\x0d\x00\x01\x00"), "{file:?} is no component");
        }
    }
}
