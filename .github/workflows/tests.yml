# The parts of tests/all as parallel jobs, a plain `cargo test` without servers, and a scan for security advisories.
# The weekly run has the parts of tests/long instead.
name: tests

on:
  pull_request:
  push:
    branches: [main]
  # An advisory can appear without a commit.
  schedule:
    - cron: '17 5 * * 1'
  workflow_call:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  SCRIPT: ${{ github.event_name == 'schedule' && 'tests/long' || 'tests/all' }}

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: echo "parts=$("$SCRIPT" --list | cut -d' ' -f1 | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  part:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 240 || 60 }}
    # Root on Debian, where a part installs what it needs. Some tests create namespaces and mounts, and an init reaps orphans.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size=2g --tmpfs /tmp:exec,size=6g
    env:
      CARGO_INCREMENTAL: '0'
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The upgrade test builds the last release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup toolchain install --no-self-update
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
          package-manager-cache: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache@v6
        if: github.event_name != 'schedule'
        with:
          path: |
            /usr/local/cargo/registry
            ~/.cache/outboxd/target
          key: ${{ matrix.part }}-${{ hashFiles('rust-toolchain.toml', 'Cargo.toml', '**/Cargo.lock') }}
          restore-keys: ${{ matrix.part }}-
      # tests/machines makes cgroups. A group can pass on its controllers only if it has no processes itself.
      - if: matrix.part == 'core' || matrix.part == 'machines'
        run: |
          mkdir /sys/fs/cgroup/job
          xargs -n1 </sys/fs/cgroup/cgroup.procs >/sys/fs/cgroup/job/cgroup.procs || true
          echo '+memory +pids' >/sys/fs/cgroup/cgroup.subtree_control
      - run: tests/all tools
        if: github.event_name == 'schedule'
      - run: '"$SCRIPT" ${{ matrix.part }}'
      # The next run compiles our own crates again anyway, and they would fill most of the cache.
      - run: cargo clean --workspace --target-dir ~/.cache/outboxd/target

  # Fails if a test that needs a server or root isn't marked as ignored. These are the builds that users make: with rustc and our
  # own OpenSSL, with and without the optional features.
  cargo-test:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        features: ['', --no-default-features]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init --user 1001
    env:
      CARGO_INCREMENTAL: '0'
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install --no-self-update
      - run: cargo test --locked --no-fail-fast ${{ matrix.features }}

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup toolchain install --no-self-update
      - run: tests/scripts/supply-chain advisories
