#!/usr/bin/env bash
# Runs the Rust tests of `make test` (argument: test) or `make check` (argument: check). Ends with the time of each stage, and with
# the tests that this machine cannot run.
#
# After `cargo test`, it runs the ignored tests that test.txt and check.txt name, one at a time.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source tests/setup/tools.sh

target="${1:?usage: run.sh test|check}"
times=""
skipped=""
failed=""

export MAKEFILES="$PWD/tests/setup/unoptimised.mk"

# stage NAME COMMAND...
stage() {
  local began=$SECONDS
  "${@:2}" || failed+="FAILED: $1"$'\n'
  times+="$(printf '%5d s  %s' $((SECONDS - began)) "$1")"$'\n'
}

# can_run TEST TOOL...: lists the test as skipped if a tool is missing.
can_run() {
  local test="$1" tool
  shift
  for tool in "$@"; do
    has "$tool" && continue
    skipped+="SKIPPED: $test"$'\n'"  It needs $tool: $(how_to_get "$tool")."$'\n'
    if [[ -n "${CI:-}" && ("$tool" == Kafka || "$tool" == librdkafka) ]]; then
      failed+="FAILED: CI must not skip $test"$'\n'
    fi
    return 1
  done
}

# run_ignored CARGO_TARGET NAME
run_ignored() {
  local command=("${cargo_test[@]}" --quiet "$1" -- --ignored --exact "$2")
  # Cargo succeeds if a name matches no test.
  if [[ "$("${command[@]}" --list)" != *"$2: test"* ]]; then
    echo "$1 has no ignored test $2: correct its line in tests/runners"
    return 1
  fi
  "${command[@]}"
}

# run_list FILE
run_list() {
  local lines option name tools
  if ! lines="$(grep '^[^#]' "$1")"; then
    failed+="FAILED: $1 names no test"$'\n'
    return
  fi
  while read -r option name tools; do
    if can_run "$name" $tools; then
      stage "$name" run_ignored "$option" "$name" </dev/null
    fi
  done <<<"$lines"
}

finish() {
  printf '\n%s%5d s  in total\n%s%s' "$times" "$SECONDS" "$skipped" "$failed"
  [[ -z "$failed" ]] || exit 1
  exit 0
}

cargo_test=(cargo test --locked)
if can_run "the lab, tanist-measure and all tests on real Kafka" librdkafka; then
  cargo_test+=(--workspace)
fi
programs=(--tests)
[[ "$target" == test ]] || programs+=(--bench decisions --bench balance)

stage "build" "${cargo_test[@]}" "${programs[@]}" --no-run
[[ -z "$failed" ]] || finish
stage "tests that need no tools" "${cargo_test[@]}" --no-fail-fast
run_list tests/runners/test.txt
[[ "$target" == test ]] || run_list tests/runners/check.txt
finish
