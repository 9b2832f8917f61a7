//! The files of plugin projects, which are embedded in the binary.
//!
//! There are two kinds. `plugin new` writes the [`project`] files once, for the user to edit, and
//! replaces placeholders such as `{{name}}` in them. `plugin sdk` writes the [`sdk`] files into
//! `.outboxd/` for each build.

use super::args::Lang;

/// Path and text of a file.
pub type File = (&'static str, &'static str);

/// Embeds files from a folder of the repository. An entry `"path" = "file"` gives the file a
/// different path in the project.
macro_rules! files {
    (@text $from:literal $path:literal = $file:literal) => { files!(@text $from $file) };
    (@text $from:literal $file:literal) => { include_str!(concat!("../../../../", $from, "/", $file)) };
    ($from:literal: $($path:literal $(= $file:literal)?),* $(,)?) => {
        &[$(($path, files!(@text $from $path $(= $file)?))),*]
    };
}

/// The files of every plugin.
pub const COMMON: &[File] = files!("plugins/templates/common":
    "{{name}}.toml" = "manifest.toml",
    "{{name}}.tests/delivers.json" = "delivers.json",
    "{{name}}.tests/waits.json" = "waits.json",
    "{{name}}.tests/refuses.json" = "refuses.json",
);

const PROJECT: &[File] = files!("plugins/templates/common": "README.md", "build");

/// The plugin contract, which the binding generators of the languages read.
pub const WIT: &[File] = files!("wit/v1":
    "wit/plugin.wit" = "plugin.wit",
    "wit/deps/cli.wit" = "deps/cli.wit",
    "wit/deps/clocks.wit" = "deps/clocks.wit",
    "wit/deps/filesystem.wit" = "deps/filesystem.wit",
    "wit/deps/http.wit" = "deps/http.wit",
    "wit/deps/io.wit" = "deps/io.wit",
    "wit/deps/logging.wit" = "deps/logging.wit",
    "wit/deps/random.wit" = "deps/random.wit",
    "wit/deps/sockets.wit" = "deps/sockets.wit",
    "wit/deps/wasi-config/store.wit" = "deps/wasi-config/store.wit",
    "wit/deps/wasi-config/world.wit" = "deps/wasi-config/world.wit",
);

const RUST: &[File] = files!("plugins/templates/rust":
    ".gitignore" = "gitignore",
    // The template has another name, because `cargo install --git` reads every Cargo.toml and would
    // find this one broken.
    "Cargo.toml" = "crate.toml",
    "src/lib.rs",
);

const RUST_BUILD: &[File] = files!("plugins/templates/rust": "build");

const RUST_SDK: &[File] = files!("plugins/sdk-rust":
    "sdk/Cargo.toml" = "Cargo.toml",
    "sdk/src/batch.rs" = "src/batch.rs",
    "sdk/src/broker.rs" = "src/broker.rs",
    "sdk/src/redis.rs" = "src/redis.rs",
    "sdk/src/call.rs" = "src/call.rs",
    "sdk/src/http.rs" = "src/http.rs",
    "sdk/src/jwt.rs" = "src/jwt.rs",
    "sdk/src/lean_imports.rs" = "src/lean_imports.rs",
    "sdk/src/lib.rs" = "src/lib.rs",
    "sdk/src/outbox.rs" = "src/outbox.rs",
    "sdk/src/retry_after.rs" = "src/retry_after.rs",
);

const NODE: &[File] = files!("plugins/templates/js": ".gitignore" = "gitignore", "plugin.test.js", "tsconfig.json" = "project.json");
const JS: &[File] = files!("plugins/templates/js": "package.json", "plugin.js");
const TS: &[File] = files!("plugins/templates/ts": "package.json", "plugin.ts");

/// The bundler and its polyfills, which projects in JavaScript and TypeScript share.
const BUNDLER: &[File] = files!("plugins/templates/js":
    "build",
    "bundler/build.mjs",
    "bundler/globals.mjs",
    "bundler/globals/atomics.ts",
    "bundler/globals/buffer.ts",
    "bundler/globals/intl-patterns.ts",
    "bundler/globals/intl.ts",
    "bundler/globals/node.ts",
    "bundler/globals/streams.ts",
    "bundler/globals/websocket.ts",
    "bundler/globals/xml.ts",
    "bundler/intl.mjs",
    "bundler/modules.mjs",
    "bundler/node/buffer.ts",
    "bundler/node/bytes.ts",
    "bundler/node/consumers.ts",
    "bundler/node/crypto.ts",
    "bundler/node/events.ts",
    "bundler/node/http.ts",
    "bundler/node/system.ts",
    "bundler/node/timers.ts",
    "bundler/node/types.ts",
    "bundler/node/unsupported.ts",
    "bundler/node/url.ts",
    "bundler/node/util.ts",
    "bundler/node/zlib.ts",
    "bundler/packages.json" = "package.json",
    "bundler/project.mjs",
    "bundler/undici.ts",
    "tsconfig.json",
);

/// The types of the modules that the JavaScript engine provides.
const ENGINE_TYPES: &[File] = files!("plugins/engine": "outboxd.d.ts");

/// The fake host for unit tests, and the parts of the engine's runtime that it imports.
const JS_TESTING: &[File] = files!("plugins/engine":
    "runtime/batches.ts",
    "runtime/discards.ts",
    "runtime/event_loop.ts",
    "runtime/host.ts",
    "runtime/mistakes.ts",
    "runtime/outcomes.ts",
    "runtime/places.ts",
    "runtime/sdk/environment.ts",
    "runtime/sdk/failures.ts",
    "runtime/sdk/http.ts",
    "runtime/sdk/incoming.ts",
    "runtime/sdk/kafka.ts",
    "runtime/sdk/messages.ts",
    "runtime/sdk/modules.ts",
    "runtime/sdk/outboxd.ts",
    "runtime/sdk/requests.ts",
    "runtime/sdk/secrets.ts",
    "runtime/tokens.ts",
    "runtime/web/abort.ts",
    "runtime/web/blob.ts",
    "runtime/web/body.ts",
    "runtime/web/bytes.ts",
    "runtime/web/console.ts",
    "runtime/web/crypto.ts",
    "runtime/web/events.ts",
    "runtime/web/fetch.ts",
    "runtime/web/form_data.ts",
    "runtime/web/headers.ts",
    "runtime/web/json.ts",
    "runtime/web/pair_list.ts",
    "runtime/web/streams.ts",
    "runtime/web/transport.ts",
    "runtime/web/url.ts",
    "testing/completion.ts",
    "testing/default_keys.ts",
    "testing/deliver.ts",
    "testing/fake_host.ts",
    "testing/hooks.mjs",
    "testing/modules.mjs",
    "testing/natives.ts",
    "testing/network.ts",
    "testing/register.mjs",
    "testing/vitest.mjs",
    "testing/writes.ts",
);

// The manifest replaces the common one.
const PYTHON: &[File] = files!("plugins/templates/python":
    "{{name}}.toml" = "manifest.toml",
    ".gitignore" = "gitignore",
    "app.py",
    "pyrightconfig.json" = "project.json",
    "pytest.ini",
    "requirements.txt",
    "test_app.py",
);

const PYTHON_SDK: &[File] = files!("plugins/templates/python":
    "build",
    "outboxd/__init__.py",
    "outboxd/answers.py",
    "outboxd/batches.py",
    "outboxd/calls.py",
    "outboxd/discards.py",
    "outboxd/environment.py",
    "outboxd/exact_json.py",
    "outboxd/headers.py",
    "outboxd/hints.py",
    "outboxd/host_log.py",
    "outboxd/kafka.py",
    "outboxd/loop.py",
    "outboxd/messages.py",
    "outboxd/oversights.py",
    "outboxd/placeholders.py",
    "outboxd/places.py",
    "outboxd/sender.py",
    "outboxd/signing.py",
    "outboxd/testing/__init__.py",
    "outboxd/testing/default_keys.py",
    "outboxd/testing/fake_host.py",
    "outboxd/testing/isolation.py",
    "outboxd/testing/records.py",
    "outboxd/testing/writes.py",
    "outboxd/traps.py",
    "outboxd/unchecked.py",
    "outboxd_build/__init__.py",
    "outboxd_build/code.wit",
    "outboxd_build/contents.py",
    "outboxd_build/ignore.py",
    "outboxd_build/imports.py",
    "outboxd_build/main.py",
    "outboxd_runtime/__init__.py",
    "outboxd_runtime/archive.py",
    "outboxd_runtime/clients.py",
    "outboxd_runtime/conditions.py",
    "outboxd_runtime/exchange.py",
    "outboxd_runtime/files.py",
    "outboxd_runtime/handler.py",
    "outboxd_runtime/library.py",
    "outboxd_runtime/long_loops.py",
    "outboxd_runtime/main.py",
    "outboxd_runtime/modules.py",
    "outboxd_runtime/native.py",
    "outboxd_runtime/pack.py",
    "outboxd_runtime/plan.py",
    "outboxd_runtime/process.py",
    "outboxd_runtime/project.py",
    "outboxd_runtime/temporary.py",
    "outboxd_runtime/threads.py",
    "outboxd_runtime/tls.py",
    "stubs/componentize_py_exports.py",
    "stubs/componentize_py_types.py",
    "stubs/wit_world/__init__.py",
    "stubs/wit_world/exports/__init__.py",
    "stubs/wit_world/exports/batch_handler.py",
    "stubs/wit_world/exports/handler.py",
    "stubs/wit_world/imports/__init__.py",
    "stubs/wit_world/imports/brokers.py",
    "stubs/wit_world/imports/context.py",
    "stubs/wit_world/imports/http.py",
    "stubs/wit_world/imports/logging.py",
    "stubs/wit_world/imports/messages.py",
    "stubs/wit_world/imports/outbox.py",
    "stubs/wit_world/imports/secrets.py",
    "stubs/wit_world/imports/store.py",
);

const GO: &[File] = files!("plugins/templates/go":
    ".gitignore" = "gitignore",
    "go.mod",
    "plugin.go",
);

const GO_SDK: &[File] = files!("plugins/templates/go":
    "build",
    "sdk/call.go",
    "sdk/exactjson/exactjson.go",
    "sdk/exactjson/exactjson_test.go",
    "sdk/gen/export_outboxd_plugin_handler/handle.go",
    "sdk/gen/outboxd_plugin_brokers/empty.s",
    "sdk/gen/outboxd_plugin_brokers/wit_bindings.go",
    "sdk/gen/outboxd_plugin_context/empty.s",
    "sdk/gen/outboxd_plugin_context/wit_bindings.go",
    "sdk/gen/outboxd_plugin_http/empty.s",
    "sdk/gen/outboxd_plugin_http/wit_bindings.go",
    "sdk/gen/outboxd_plugin_messages/empty.s",
    "sdk/gen/outboxd_plugin_messages/wit_bindings.go",
    "sdk/gen/outboxd_plugin_outbox/empty.s",
    "sdk/gen/outboxd_plugin_outbox/wit_bindings.go",
    "sdk/gen/outboxd_plugin_secrets/empty.s",
    "sdk/gen/outboxd_plugin_secrets/wit_bindings.go",
    "sdk/gen/wasi_config_store/empty.s",
    "sdk/gen/wasi_config_store/wit_bindings.go",
    "sdk/gen/wasi_logging_logging/empty.s",
    "sdk/gen/wasi_logging_logging/wit_bindings.go",
    "sdk/gen/wit_exports.go",
    "sdk/go.mod",
    "sdk/http.go",
    "sdk/keys.go",
    "sdk/messages.go",
    "sdk/nethttp/nethttp.go",
    "sdk/outboxd.go",
    "sdk/retryafter/retryafter.go",
    "sdk/retryafter/retryafter_test.go",
    "sdk/wit/LICENSE",
    "sdk/wit/README.md",
    "sdk/wit/runtime/runtime.go",
    "sdk/wit/types/option.go",
    "sdk/wit/types/result.go",
    "sdk/wit/types/tuple.go",
    "sdk/wit/types/unit.go",
);

const C: &[File] = files!("plugins/templates/c":
    ".gitignore" = "gitignore",
    "handler.c",
    "compile_flags.txt",
);

const C_SDK: &[File] = files!("plugins/templates/c":
    "build",
    "call.h",
    "gen/plugin.c",
    "gen/plugin.h",
    "http.c",
    "json.c",
    "keys.c",
    "messages.c",
    "outboxd.c",
    "outboxd.h",
);

/// The files that the user edits. Of two files with the same path, the later one counts.
pub fn project(lang: Lang) -> Vec<File> {
    let own: &[&[File]] = match lang {
        Lang::Rust => &[RUST],
        Lang::Js => &[NODE, JS],
        Lang::Ts => &[NODE, TS],
        Lang::Python => &[PYTHON],
        Lang::Go => &[GO],
        Lang::C => &[C],
    };
    [COMMON, PROJECT, &own.concat()].concat()
}

/// The files that `plugin sdk` writes for each build.
pub fn sdk(lang: Lang) -> Vec<File> {
    let lists: &[&[File]] = match lang {
        Lang::Rust => &[WIT, RUST_BUILD, RUST_SDK],
        Lang::Js | Lang::Ts => &[BUNDLER, ENGINE_TYPES, JS_TESTING],
        Lang::Python => &[WIT, PYTHON_SDK],
        Lang::Go => &[WIT, GO_SDK],
        Lang::C => &[WIT, C_SDK],
    };
    lists.concat()
}

/// The commands that install a project's packages.
pub fn setup(lang: Lang) -> &'static [&'static str] {
    match lang {
        Lang::Js | Lang::Ts => &["npm install"],
        Lang::Python => &["python3 -m venv .venv", ".venv/bin/pip install -r requirements.txt"],
        Lang::Rust | Lang::Go | Lang::C => &[],
    }
}

/// The command that runs a project's unit tests.
pub fn unit_tests(lang: Lang) -> Option<&'static str> {
    match lang {
        Lang::Js | Lang::Ts => Some("npm test"),
        Lang::Python => Some(".venv/bin/pytest"),
        Lang::Rust | Lang::Go | Lang::C => None,
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use clap::ValueEnum as _;

    use super::*;

    fn files_of(folder: &Path) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        entries.flat_map(|path| if path.is_dir() { files_of(&path) } else { vec![path] }).collect()
    }

    #[test]
    fn every_file_of_the_templates_is_listed() {
        let root = outboxd_test_support::repository();
        let listed: Vec<File> = Lang::value_variants()
            .iter()
            .flat_map(|lang| [project(*lang), sdk(*lang)].concat())
            .collect();
        let templates = ["common", "rust", "js", "ts", "python", "go", "c"]
            .map(|name| root.join("plugins/templates").join(name));
        let folders = templates
            .into_iter()
            .chain(["plugins/sdk-rust/src", "wit/v1"].map(|folder| root.join(folder)));

        // pyrightconfig.json is only for the repository's own type check.
        for file in folders
            .flat_map(|folder| files_of(&folder))
            .filter(|file| !file.ends_with("pyrightconfig.json"))
        {
            let text = std::fs::read_to_string(&file).unwrap();
            assert!(listed.iter().any(|(_, listed)| *listed == text), "{file:?} is not listed");
        }
    }

    #[test]
    fn a_new_project_is_small() {
        for lang in Lang::value_variants() {
            let files: std::collections::BTreeMap<_, _> = project(*lang).into_iter().collect();
            let lines: usize = files.values().map(|text| text.lines().count()).sum();

            assert!(
                files.len() <= 12 && lines <= 150,
                "{lang:?}: {} files, {lines} lines",
                files.len()
            );
        }
    }
}
