# shellcheck shell=bash
# The functions that tests/core, tests/all, tests/long and tests/bench/scenarios share. They source this file in the repository's
# folder, and end with `conclude`. It must work with bash 3, which macOS has.

. tests/support/toolchain.sh
# Many tests wait for a timeout or a server, so more threads than cores are useful.
export RUST_TEST_THREADS="${RUST_TEST_THREADS:-$(($(getconf _NPROCESSORS_ONLN) * 2))}"
# These would override a test's configuration, and point it at a real outbox.
unset DATABASE_URL OUTBOXD_{ADMIN,CONFIG,DATABASE,ENVIRONMENT,PLUGINS,TABLE}
# Nothing may be written into the clone.
export PYTHONDONTWRITEBYTECODE=1 RUFF_NO_CACHE=true

# A disk that stands still for seconds fails tests that expect a response in time. Temporary files are therefore in
# memory, if there is room for them and programs may be run from there.
if [ -z "${TMPDIR:-}" ] && [ "$(df -k /dev/shm 2>/dev/null | awk 'END { print int($4 / 1000000) }')" -ge 8 ] &&
    ! grep -q ' /dev/shm .*noexec' /proc/mounts; then
    export TMPDIR=/dev/shm
fi

# What the conclusion reports is collected in files, which a nested script adds to as well.
if [ -z "${OUTBOXD_TEST_REPORT:-}" ]; then
    mkdir -p "$CARGO_TARGET_DIR"
    OUTBOXD_TEST_REPORT="$(mktemp -d "$CARGO_TARGET_DIR/report-XXXXXX")"
    touch "$OUTBOXD_TEST_REPORT"/{steps,failed,skipped}
    export OUTBOXD_TEST_REPORT
    is_outermost=1
fi
report="$OUTBOXD_TEST_REPORT"
failed=0

# The same commit then gets the same random cases.
fix_seeds() {
    export PROPTEST_RNG_SEED=1
}

# install_missing PROGRAM=PACKAGE…: as root on Debian, installs the package of each missing program. PROGRAM is a name or
# a pattern of paths. Anywhere else, the tests that need one are skipped.
install_missing() {
    local pair missing=''
    for pair in "$@"; do
        PATH="$PATH:/usr/sbin" type -P "${pair%=*}" >/dev/null || compgen -G "/${pair%=*}" >/dev/null || missing+=" ${pair#*=}"
    done
    # shellcheck disable=SC2086 # One word for each package.
    [ -z "$missing" ] || [ "$(id -u)" != 0 ] || ! type -P apt-get >/dev/null || tests/scripts/apt $missing
}

# check NAME COMMAND…: runs the command and records its duration. A failure does not stop the script.
check() {
    local name="$1" start=$SECONDS result=ok
    shift
    printf '\n== %s\n' "$name"
    if ! "$@"; then
        result=FAILED
        failed=1
    fi
    printf '%-7s %4ds  %s\n' "$result" $((SECONDS - start)) "$name" >>"$report/steps"
}

# tested ARGUMENTS…: runs `cargo test` on the workspace, and prints the failures and the counts. A failed run keeps the whole output.
# It includes the tests that are ignored only because they need something, unless the arguments choose among ignored tests.
tested() {
    local log status skips
    [[ " $* " = *' -- '* ]] || set -- "$@" --
    if [[ ! " $* " =~ \ --(ignored|include-ignored|doc)\  ]]; then
        # With --bench, the harness runs no test, and lists each with its reason for being ignored. --list leaves that out.
        skips="$(on_workspace test "$@" --bench 2>&1 </dev/null | awk -f tests/support/other-parts.awk)" || return
        # shellcheck disable=SC2086 # One word for each option.
        set -- "$@" --include-ignored $skips
    fi
    log="$(mktemp "$report/cargo-test-XXXXXX")"
    on_workspace test --no-fail-fast "$@" 2>&1 </dev/null | tee "$log" |
        { grep -a --line-buffered -E '^ +Compiling outboxd|has been running for over|chaos totals of' || true; } && status=0 || status=$?
    awk -v status=$status -v report="$report" -f tests/support/results.awk "$log"
}

# repeats SUITE: prints the filters of the suite's tests that only tests/long runs.
repeats() {
    sed -n "s/^$1 //p" tests/support/repeats.txt
}

# with_tools 'NAME…' COMMAND…: runs the command, or skips it if tests/scripts/install-tools can't install these tools.
with_tools() {
    # shellcheck disable=SC2086 # One word for each tool.
    if tests/scripts/install-tools $1; then
        "${@:2}"
    else
        echo "the tools of \`${*:2}\`: run \`tests/scripts/install-tools $1\` to see why they can't be installed" >>"$report/skipped"
    fi
}

# with_dist COMMAND…: runs the command with the binary that packages have, for tests with limits on time or memory.
# A debug build needs several times the CPU. Even its short calls then count as long ones, and get a low priority.
# OUTBOXD_TEST_BINARY names another binary.
with_dist() {
    local binary="${OUTBOXD_TEST_BINARY:-}"
    if [ -z "$binary" ]; then
        cargo build --quiet --locked --profile dist --package outboxd || return
        binary="$(realpath "$CARGO_TARGET_DIR/dist/outboxd")"
    fi
    OUTBOXD="$binary" OUTBOXD_TEST_BINARY="$binary" "$@"
}

# The simulation's thousands of scenarios need optimized code. Below level 2, a crate reuses the unoptimized generic code of its dependencies.
# shellcheck disable=SC2034 # The scripts use it.
optimized=(--config=profile.dev.package.outboxd-{core,store,relay}.opt-level=2)

# with_program NAME COMMAND…: runs the command, or skips it if that program is missing.
with_program() {
    if type -P "$1" >/dev/null; then "${@:2}"; else echo "$1: install it" >>"$report/skipped"; fi
}

# Prints the steps, failed tests and skipped tests, and exits. A skipped test is a failure.
conclude() {
    [ ! -s "$report/skipped" ] || failed=1
    [ -n "${is_outermost:-}" ] || exit $failed
    printf '\n'
    cat "$report/steps"
    printf '%-7s %4ds  %s\n' "$([ $failed = 0 ] && echo ok || echo FAILED)" $SECONDS 'in all'
    [ ! -s "$report/failed" ] || { printf '\nFailed tests (their output is in %s):\n' "$report" && head -n 60 "$report/failed"; }
    if [ -s "$report/skipped" ]; then
        printf '\nSkipped tests, and what they need:\n'
        sort "$report/skipped" | uniq -c | sort -rn
        printf '\nA skipped test counts as a failure. "cargo test" runs only the tests that need nothing but the compilers.\n'
    else
        printf '\nNothing was skipped.\n'
    fi
    [ $failed != 0 ] || rm -r "$report"
    exit $failed
}
