# shellcheck shell=bash
# Ends the script that sources it if Rust or a C compiler is missing.

if ! command -v cargo >/dev/null; then
    echo "cargo is missing: install Rust from https://rustup.rs, then run this again" >&2
    exit 1
fi
if ! command -v cc >/dev/null; then
    echo "cc is missing: install a C compiler, for example with \`apt install build-essential\`" >&2
    exit 1
fi
