#!/usr/bin/env bash
# Tests the compose file in Docker, or the chart in Kubernetes: run.sh compose|chart PROGRAM
#
# The compose file runs in your Docker if there is one. Otherwise, and always for the chart, this script starts engines
# of its own in a box (box.sh), so it never touches your cluster. With KEEP=1, the box stays for up to two hours.
set -euo pipefail
part="${1:?usage: run.sh compose|chart PROGRAM}"
TANIST="$(realpath "${2:?usage: run.sh compose|chart PROGRAM}")"
cd "$(dirname "${BASH_SOURCE[0]}")"
REPO="$(realpath ../..)"
export TANIST REPO WORK="${WORK:-$HOME/.cache/tanist/containers}"
source checks.sh

if [[ "$part" == compose ]] && docker info &>/dev/null; then
  exec ./test_compose.sh
fi
if [[ "$EUID" != 0 || ! -d /sys/fs/cgroup/freezer ]] || ! hash apt-get micromamba mvn; then
  say "SKIPPED the $part test: its box needs root, cgroups v1, Debian 12, micromamba and Maven"
  [[ "${ALLOW_SKIP:-}" != 1 ]] || exit 0
  say "FAILED: run it on such a machine, or set ALLOW_SKIP=1 to go on without it"
  exit 1
fi

if [[ ! -d "$WORK/tools/kafka/libs" ]]; then
  say "downloading Docker, Kubernetes and Helm into $WORK"
  apt-get update -qq
  ./tools.sh
fi
./box.sh start
[[ -n "${KEEP:-}" ]] || trap './box.sh stop' EXIT
./box.sh run ./docker.sh
[[ "$part" == compose ]] || ./box.sh run ./kubernetes.sh
./box.sh run "./test_$part.sh"
say "the $part test has passed, with stand-ins for the images rust, apache/kafka and alpine/socat, and for cargo"
