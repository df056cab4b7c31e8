#!/usr/bin/env bash
# Runs the Rust tests of `make test` (argument: test) or `make check` (argument: check). Ends with the time of each stage, and with
# the tests that this machine cannot run.
#
# A test that needs a tool or much time is ignored with a reason such as "make check runs it with Kafka and Prometheus". This script
# finds these reasons in the output of `cargo test`, and starts each test whose tools are there.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source tests/setup/tools.sh

target="${1:?usage: run.sh test|check}"
log="$(mktemp)"
trap 'rm -f "$log"' EXIT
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

run_plain_tests() {
  "${cargo_test[@]}" --no-fail-fast --color never 2>&1 | tee "$log"
}

# Prints a line for each ignored test of this target: Cargo's option for its program, its name, and its tools.
list_further_tests() {
  awk -v wanted="make (test|$target) runs it" '
    $1 == "Running" {
      program = $NF
      sub(/.*\//, "", program)
      sub(/-[0-9a-f]+\)$/, "", program)
      option = $2 == "unittests" ? "--lib" : "--test=" program
    }
    $1 == "test" && match($0, wanted) {
      tools = substr($0, RSTART + RLENGTH)
      gsub(/ with | and |\)/, " ", tools)
      print option, $2, tools
    }' "$log"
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
stage "tests that need no tools" run_plain_tests

further="$(list_further_tests)"
if [[ -z "$further" ]] || { has librdkafka && [[ "$further" != *" Kafka"* ]]; }; then
  failed+="FAILED: cannot find the ignored tests in Cargo's output: adapt list_further_tests in $0"$'\n'
  finish
fi
while read -r option name tools; do
  if can_run "$name" $tools; then
    stage "$name" "${cargo_test[@]}" --quiet "$option" -- --include-ignored --exact "$name" </dev/null
  fi
done <<<"$further"
finish
