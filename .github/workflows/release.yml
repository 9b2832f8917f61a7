# A tag such as v0.8.0 builds and tests every platform, and then drafts a GitHub release with the packages.
# Nothing goes to a registry: see RELEASING.md.
name: release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']
  # A trial run, which leaves artifacts but no release.
  workflow_dispatch:

permissions:
  contents: read

concurrency: release-${{ github.ref }}

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  clients:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: |
          version="$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)"
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version" >&2
            exit 1
          fi
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
          package-manager-cache: false
      - run: host/packaging/clients dist
      - uses: actions/upload-artifact@v7
        with:
          name: clients
          path: dist
          if-no-files-found: error
          overwrite: true

  build:
    needs: clients
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: linux-aarch64, runner: ubuntu-24.04-arm }
          - { platform: macos-arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: '3.15'
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
          package-manager-cache: false
      - name: Install the Rust of rust-toolchain.toml
        run: rustup toolchain install --no-self-update
      - name: Install the tools that check the Debian package
        if: runner.os == 'Linux'
        run: sudo tests/scripts/apt lintian binutils
      - name: Build, run the demo, make the packages and deliver a message with each
        run: host/packaging/release dist ${{ matrix.platform }}
      # Artifacts lose the executable bit, so only packages travel.
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.platform }}
          path: dist
          if-no-files-found: error
          overwrite: true

  attach:
    needs: [tests, clients, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: parts
      - run: SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)" host/packaging/collect dist parts/*
      - name: Draft the release
        if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        # A second run replaces the files of a draft, but never those of a published release.
        run: |
          case "$(gh release view "$GITHUB_REF_NAME" --json isDraft --jq .isDraft || true)" in
          true) gh release upload "$GITHUB_REF_NAME" dist/* --clobber ;;
          false) echo "$GITHUB_REF_NAME is already published: tag a new version" >&2 && exit 1 ;;
          *) gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "outboxd $GITHUB_REF_NAME" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." ;;
          esac
