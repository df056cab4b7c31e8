#!/usr/bin/env bash
# Installs what `make test` (argument: test) or `make demo` (argument: demo) needs besides Rust, and says what it installs. If
# everything is there, it ends at once.
#
# Debian packages need root; without root, the script prints the command to run. The language model and Kafka's jars go into
# the cache ($XDG_CACHE_HOME/tanist, by default ~/.cache/tanist), which `make clean` leaves alone.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
PATH="$PATH:/usr/sbin:/sbin" # mkfs and losetup are there

purpose="${1:?usage: setup.sh test|demo}"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/tanist"
python_home="$cache/python" # tests look for python/bin/python3 below the cache
required=() # Debian packages that everything needs
optional=() # Debian packages without which some tests are skipped

say() { printf 'setup: %s\n' "$*"; }

# need LIST PACKAGE COMMAND...: adds the package to the list if one of the commands is missing.
need() {
  local -n list="$1"
  local command
  for command in "${@:3}"; do
    command -v "$command" >/dev/null || { list+=("$2"); return 0; }
  done
}

has_java() { # Kafka 4 needs Java 17
  local version
  version="$(java -version 2>&1 | sed -nE '1s/.*version "([0-9]+).*/\1/p')" || return 1
  [[ "$version" =~ ^[0-9]+$ ]] && ((17 <= version))
}

find_python() { # the packages of the tests need Python 3.10
  local python
  for python in /usr/bin/python3 python3; do
    "$python" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 10))' 2>/dev/null && echo "$python" && return 0
  done
  return 1
}

list_packages() {
  need required gcc cc
  need required g++ c++
  need required make make
  [[ -e /usr/include/stdlib.h ]] || required+=(libc6-dev)
  # librdkafka's TLS, for tanist-measure and the lab
  need required pkgconf pkg-config
  [[ -e /usr/include/openssl/ssl.h ]] || required+=(libssl-dev)
  [[ -e /etc/ssl/certs/ca-certificates.crt ]] || required+=(ca-certificates)
  has_java || required+=(openjdk-17-jre-headless)
  need required maven mvn
  need required procps ps
  need required util-linux setpriv flock
  find_python >/dev/null || required+=(python3-venv)
  if [[ "$purpose" == test ]]; then
    need optional prometheus prometheus promtool
    need optional prometheus-alertmanager prometheus-alertmanager
    # tests of the web page
    need optional chromium chromium
    # tests that stall a disk
    need optional util-linux fsfreeze
    need optional mount losetup
    need optional e2fsprogs mkfs.ext4
    need optional nbdkit nbdkit
    need optional libnbd-bin nbdfuse
    need optional fuse3 fusermount3
    # tests of brokers behind a proxy
    need optional haproxy haproxy
    # tests that lose a host
    need optional iproute2 ip ss
    need optional util-linux nsenter
  fi
}

apt_install() {
  export DEBIAN_FRONTEND=noninteractive
  local install=(apt-get install -qq -y --no-install-recommends -o DPkg::Lock::Timeout=600 -o Acquire::Retries=3 -o Dpkg::Use-Pty=0)
  "${install[@]}" "$@" >/dev/null 2>&1 || { apt-get update -qq -o Acquire::Retries=3 && "${install[@]}" "$@" >/dev/null; }
}

install_packages() {
  local all=("${required[@]}" "${optional[@]}")
  ((${#all[@]})) || return 0
  if ! command -v apt-get >/dev/null || [[ "$(id -u)" != 0 ]]; then
    say "missing Debian packages: ${all[*]}"
    say "install them with:  sudo sh -c 'apt-get update && apt-get install -y --no-install-recommends ${all[*]}'"
    ((${#required[@]} == 0)) && return 0
    exit 1
  fi
  say "installing Debian packages: ${all[*]}"
  ((${#required[@]} == 0)) || apt_install "${required[@]}"
  ((${#optional[@]} == 0)) || apt_install "${optional[@]}" || say "some packages could not be installed; tests that need them are skipped"
}

install_python_packages() {
  cmp -s tests/setup/python.txt "$python_home/installed.txt" && return 0
  say "installing a solver, an MCP client and a browser driver for tests from PyPI (200 MB)"
  rm -rf "$python_home"
  if "$(find_python)" -m venv "$python_home" &&
    "$python_home/bin/python3" -m pip install --quiet --no-input --disable-pip-version-check --no-deps --only-binary :all: -r tests/setup/python.txt; then
    cp tests/setup/python.txt "$python_home/installed.txt"
  else
    say "the Python packages of the tests could not be installed; tests that need them are skipped"
  fi
}

install_model() {
  [[ -e "$cache/llama/bin/llama-server" && -e "$cache/model.gguf" ]] && return 0
  mkdir -p "$cache/llama/bin"
  if command -v llama-server >/dev/null; then
    ln -sf "$(command -v llama-server)" "$cache/llama/bin/llama-server"
  elif command -v micromamba >/dev/null; then
    say "installing llama.cpp from conda-forge (1 GB)"
    rm -rf "$cache/llama"
    micromamba create --quiet --yes --prefix "$cache/llama" --override-channels --channel conda-forge 'llama.cpp=*=cpu*' >/dev/null || true
  fi
  if [[ ! -e "$cache/llama/bin/llama-server" ]]; then
    say "llama-server is missing: install llama.cpp or micromamba; until then, tests with a real language model are skipped"
  elif [[ ! -e "$cache/model.gguf" ]]; then
    say "downloading a small language model from Hugging Face (270 MB)"
    HF_HUB_DISABLE_PROGRESS_BARS=1 "$python_home/bin/python3" tests/setup/model.py "$cache/model.gguf" ||
      say "the language model could not be downloaded; tests that need it are skipped"
  fi
}

list_packages
install_packages
command -v cargo >/dev/null || { say "Rust is missing: install it with rustup"; exit 1; }
mkdir -p "$cache"
exec {lock}>"$cache/setup.lock"
flock "$lock"
[[ "$purpose" == demo && "${LLM:-on}" == off ]] || install_python_packages
[[ "${LLM:-on}" == off ]] || install_model
say "ready"
