//! Paths of the components that tests run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::{binary, repository, skip};

const TARGET: &str = "wasm32-wasip2";

/// The component `name` of `tests/guests`, which is built on first use.
pub fn guest(name: &str) -> PathBuf {
    static BUILT: OnceLock<Result<(), String>> = OnceLock::new();
    match BUILT.get_or_init(build_guests) {
        Ok(()) => {}
        Err(errors)
            if errors.contains("can't find crate for `std`") || errors.contains("can't find crate for `core`") =>
        {
            skip(&format!("Rust's target {TARGET}: run `rustup target add {TARGET}`"))
        }
        Err(errors) => panic!("tests/guests can't be built:\n{errors}"),
    }
    let file = target_dir().join(TARGET).join("release").join(format!("{}.wasm", name.replace('-', "_")));
    // Cargo writes underscores in the file name of a library, but not in that of a program.
    let file = if file.exists() { file } else { file.with_file_name(format!("{name}.wasm")) };
    assert!(file.exists(), "tests/guests builds no component {name:?}");
    file
}

/// The committed component of a built-in plugin. `plugins/build --check` compares it with its source.
pub fn plugin(name: &str) -> PathBuf {
    repository().join("plugins/builtin").join(name).with_extension("wasm")
}

/// An example plugin in another language, which `plugins/build` builds on first use.
pub fn example(name: &str) -> PathBuf {
    static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let (mut built, folder) = (BUILT.lock().unwrap_or_else(PoisonError::into_inner), target_dir().join("examples"));
    if !built.contains(name) {
        let mut command = Command::new(repository().join("plugins/build"));
        let output = command.env("OUTBOXD", binary()).arg("--into").arg(&folder).arg(name).output().expect("it runs");
        // The script has this exit code if it can't install a toolchain.
        if output.status.code() == Some(77) {
            skip(&format!("the toolchain of the example {name}: run `plugins/build {name}` to see what is missing"));
        }
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        built.insert(name.into());
    }
    folder.join(name).with_extension("wasm")
}

/// The same component with other bytes: a custom section is added at its end.
pub fn marked(component: &[u8], mark: &str) -> Vec<u8> {
    let length = |length: usize| u8::try_from(length).expect("a short mark");
    let mut marked = component.to_vec();
    marked.extend([0, length(mark.len() + 1), length(mark.len())]);
    marked.extend(mark.as_bytes());
    marked
}

fn build_guests() -> Result<(), String> {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["build", "--quiet", "--release", "--locked", "--target", TARGET])
        .arg("--manifest-path")
        .arg(repository().join("tests/guests/Cargo.toml"))
        .arg("--target-dir")
        .arg(target_dir())
        // The caller's flags are for the host's code: coverage or a linker's flags would break the guest.
        .env("RUSTFLAGS", "")
        .env_remove("CARGO_ENCODED_RUSTFLAGS")
        .env_remove("CARGO_BUILD_TARGET")
        .output()
        .map_err(|error| format!("cargo can't be started: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// The folder is not the host's target folder, so that neither build discards the other's results.
fn target_dir() -> PathBuf {
    if let Some(folder) = std::env::var_os("CARGO_TARGET_DIR") {
        return PathBuf::from(folder).join("guests");
    }
    match std::env::home_dir() {
        Some(home) => home.join(".cache/outboxd/guests"),
        None => std::env::temp_dir().join("outboxd-guests"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_and_plugins_are_components() {
        for file in [guest("verbs"), guest("wrong-version"), guest("no-export"), plugin("webhook")] {
            let bytes = std::fs::read(&file).unwrap();

            assert!(bytes.starts_with(b"\0asm\x0d\x00\x01\x00"), "{file:?} is no component");
        }
    }
}
