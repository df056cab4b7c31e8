name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  # Each run builds the workspace once, so files for later builds only cost time.
  CARGO_INCREMENTAL: "0"

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests install Debian packages as root. Ubuntu has Chromium only as a snap.
    container: rust:1.95-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      - run: make test

  # The tests on real Kafka need Linux.
  macos:
    runs-on: macos-14
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      - run: cargo run --locked -- demo
      - run: cargo test --locked

  dist:
    if: startsWith(github.ref, 'refs/tags/')
    needs: test
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than root, and the package takes its date from git.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: tanist-${{ github.ref_name }}
          path: target/dist/
          if-no-files-found: error

  # The job "dist" skips the image, because its container has no Docker.
  image:
    if: startsWith(github.ref, 'refs/tags/')
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - name: Build the image
        run: |
          version="${GITHUB_REF_NAME#v}"
          file="tanist-$version-$(uname -m)-linux-image.tar"
          docker build --file packaging/Dockerfile --tag "tanist:$version" --tag tanist:compose \
            --label "org.opencontainers.image.version=$version" .
          docker save --output "$file" "tanist:$version"
          sha256sum "$file" >"$file.sha256"
      - name: Start the compose file, and wait for its page
        working-directory: packaging
        timeout-minutes: 10
        run: |
          docker compose up --detach --no-build
          until curl --silent http://localhost:7403 | grep --quiet /brokers/b3; do sleep 2; done
      - if: failure()
        run: docker compose --file packaging/compose.yaml logs --tail 50
      - uses: actions/upload-artifact@v4
        with:
          name: tanist-${{ github.ref_name }}-image
          path: tanist-*-image.tar*
          if-no-files-found: error
