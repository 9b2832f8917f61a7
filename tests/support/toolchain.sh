# shellcheck shell=bash
# How the test scripts build outboxd. It ends the script that sources it if Rust or a C compiler is missing.

if ! command -v cargo >/dev/null; then
    echo "cargo is missing: install Rust from https://rustup.rs, then run this again" >&2
    exit 1
fi
if ! command -v cc >/dev/null; then
    echo "cc is missing: install a C compiler, for example with \`apt install build-essential\`" >&2
    exit 1
fi

export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$HOME/.cache/outboxd/target}"

# on_workspace SUBCOMMAND ARGUMENTS…: runs cargo on all crates, so that dependencies always get the same features.
# By themselves, tests/demo and tests/core leave out broker clients, OpenTelemetry and jemalloc. tests/all and tests/long need
# those, and set OUTBOXD_TEST_ALL_FEATURES so that everything they run shares one build.
on_workspace() {
    if [ -n "${OUTBOXD_TEST_ALL_FEATURES:-}" ]; then
        tests/scripts/cargo "$1" --locked --workspace "${@:2}"
    else
        cargo "$1" --locked --workspace --no-default-features "${@:2}"
    fi
}
