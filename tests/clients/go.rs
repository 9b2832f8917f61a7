//! Runs Go with the modules that Debian packages.

use std::process::Command;
use std::sync::Once;

use outboxd_test_support::tools::tool;

/// Returns the `go` command with the tool `module` installed.
pub fn command(module: &str) -> Command {
    static LIBRARY_BUILT: Once = Once::new();
    let program = tool("go").join("bin/go");
    let path = tool(module);
    let go = || {
        let mut command = Command::new(&program);
        // Debian installs Go modules in a GOPATH.
        command.env("GO111MODULE", "off").env("GOPATH", &path).env("GOTOOLCHAIN", "local").env("GOFLAGS", "");
        command
    };
    // With an empty cache, tests that start together would each compile the standard library.
    LIBRARY_BUILT.call_once(|| {
        let built = go().args(["build", "database/sql", "encoding/json", "net/http"]).status();
        assert!(built.expect("go starts").success());
    });
    go()
}
