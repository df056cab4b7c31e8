#!/usr/bin/env bash
# Runs ShellCheck, Ruff and the type checker ty on all scripts except those in unlinted.txt. `make lint` calls it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source tests/setup/tools.sh

has linters || { echo "cannot check the scripts: $(how_to_get linters)" >&2 && exit 1; }

scripts() {
  find benches config crates packaging simulations src tests -name "$1" | grep -vxFf tests/runners/unlinted.txt
}

scripts '*.sh' | xargs shellcheck --external-sources
scripts '*.py' | xargs "$linters_home/bin/ruff" check --quiet --no-cache --target-version py315 --line-length 150 --extend-select B,E,I,UP
# The packages that the tests import are too large to install for a lint.
scripts '*.py' | xargs "$linters_home/bin/ty" check --quiet --python "$linters_home" --ignore import-not-found
