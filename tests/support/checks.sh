# shellcheck shell=bash
# The functions that tests/quick, tests/all and tests/long share. They source this file in the repository's folder, and
# end with `conclude`.

export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$HOME/.cache/outboxd/target}"
export RUSTC_WORKSPACE_WRAPPER="$PWD/tests/support/linted"
# Tests spend most of their time waiting, so more threads than cores are useful.
export RUST_TEST_THREADS="${RUST_TEST_THREADS:-$(($(nproc) * 2))}"
summary=()
failures=''
failed=0

# A disk that stands still for seconds fails tests that expect an answer in time. Temporary files are therefore in
# memory, if there is room for them and programs may be run from there.
if [ -z "${TMPDIR:-}" ] && [ "$(df -k /dev/shm 2>/dev/null | awk 'END { print int($4 / 1000000) }')" -ge 8 ] &&
    ! grep -q ' /dev/shm .*noexec' /proc/mounts; then
    export TMPDIR=/dev/shm
fi

# check NAME COMMAND…: runs the command and prints its duration; a failure does not stop the script.
check() {
    local name="$1" start=$SECONDS result=ok
    shift
    printf '\n== %s: %s\n' "$name" "$*"
    if ! "$@"; then
        result=FAILED
        failed=1
    fi
    summary+=("$(printf '%-7s %4ds  %s' "$result" $((SECONDS - start)) "$name")")
}

# tested ARGUMENTS…: runs `cargo test`, and keeps the first panics for the summary, since a log may be cut to its end.
tested() {
    local log status=0
    log="$(mktemp)"
    cargo test --locked --workspace --no-fail-fast "$@" | tee "$log" || status=$?
    [ $status = 0 ] || failures+="$(grep -a -m 5 -A 2 ' panicked at ' "$log" | cut -c 1-200)"$'\n'
    rm "$log"
    return $status
}

conclude() {
    printf '\n'
    printf '%s\n' "${summary[@]}"
    printf '%-7s %4ds  %s\n' "$([ $failed = 0 ] && echo ok || echo FAILED)" $SECONDS 'in all'
    printf '%s' "$failures"
    exit $failed
}

formatted() {
    local manifest
    cargo fmt --all --check || return 1
    for manifest in plugins/*/Cargo.toml tests/guests/Cargo.toml; do
        cargo fmt --all --check --manifest-path "$manifest" || return 1
    done
}
