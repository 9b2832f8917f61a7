//! Builds Go programs with the modules that `frameworks/go/go.mod` pins.

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use outboxd_test_support::repository;
use outboxd_test_support::tools::tool;

/// Runs `go build` in a folder.
pub fn build(folder: &Path, arguments: &[&str]) {
    // With an empty cache, tests that start together would each compile the same packages.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock();
    tool("go-modules");
    for file in ["go.mod", "go.sum"] {
        std::fs::copy(
            repository().join("tests/clients/frameworks/go").join(file),
            folder.join(file),
        )
        .expect("copied");
    }
    let mut go = Command::new(tool("go").join("bin/go"));
    go.arg("build")
        .args(arguments)
        .current_dir(folder)
        .env("GOTOOLCHAIN", "local")
        .env("GOFLAGS", "-buildvcs=false");
    let output = go.output().expect("go starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
