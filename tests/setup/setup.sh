#!/usr/bin/env bash
# Installs what `make lint`, `make demo`, `make test` or all other tests need besides Rust (argument: lint, demo, test or all), and
# says what it installs. If everything is there, it ends at once.
#
# Packages need root and apt-get. Otherwise, the script says what is missing, and only `demo` fails. The language model and Kafka's
# jars go into the cache ($XDG_CACHE_HOME/tanist, by default ~/.cache/tanist), which `make clean` leaves alone.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source tests/setup/tools.sh

purpose="${1:?usage: setup.sh lint|demo|test|all}"
packages="" # the missing ones, with Debian's names

say() { printf 'setup: %s\n' "$*"; }

# need PACKAGE COMMAND...: adds the package if one of the commands is missing.
need() { has_commands "${@:2}" || packages+=" $1"; }

list_packages() {
  [[ "$OSTYPE" == linux* ]] || return 0 # run.sh says which tests other systems skip
  need gcc cc
  need g++ c++
  need make make
  [[ -e /usr/include/stdlib.h ]] || packages+=" libc6-dev"
  # librdkafka's TLS, for tanist-measure and the lab
  need pkgconf pkg-config
  [[ -e /usr/include/openssl/ssl.h ]] || packages+=" libssl-dev"
  [[ -e /etc/ssl/certs/ca-certificates.crt || -d /etc/pki/tls ]] || packages+=" ca-certificates"
  if [[ "$purpose" == lint ]]; then
    need shellcheck shellcheck
    return 0
  fi
  has_java || packages+=" openjdk-25-jre-headless"
  need maven mvn
  need procps ps
  need util-linux setpriv flock
  need python3 python3
  [[ "$purpose" == demo ]] || need chromium chromium
  if [[ "$purpose" == all ]]; then
    need prometheus prometheus promtool
    need prometheus-alertmanager prometheus-alertmanager
    # tests that stall a disk
    need util-linux fsfreeze
    need mount losetup
    need e2fsprogs mkfs.ext4
    need nbdkit nbdkit
    need libnbd-bin nbdfuse
    need fuse3 fusermount3
    # tests of brokers behind a proxy
    need haproxy haproxy
    # tests of Kerberos
    need krb5-kdc krb5kdc
    need krb5-admin-server kadmin.local
    need faketime faketime
    # tests that lose a host
    need iproute2 ip ss
    need util-linux nsenter
  fi
}

apt_install() {
  export DEBIAN_FRONTEND=noninteractive
  local install=(apt-get install -qq -y --no-install-recommends -o DPkg::Lock::Timeout=600 -o Acquire::Retries=3 -o Dpkg::Use-Pty=0)
  "${install[@]}" "$@" >/dev/null 2>&1 || { apt-get update -qq -o Acquire::Retries=3 && "${install[@]}" "$@" >/dev/null; }
}

install_packages() {
  [[ -n "$packages" ]] || return 0
  if ! has_commands apt-get; then
    say "install these with your package manager; the names are Debian's:$packages"
  elif [[ "$(id -u)" != 0 ]]; then
    say "install the missing packages with:  sudo sh -c 'apt-get update && apt-get install -y --no-install-recommends$packages'"
  else
    say "installing Debian packages:$packages"
    # One unknown package must not keep the others out.
    apt_install $packages || for package in $packages; do
      apt_install "$package" || say "cannot install $package"
    done
  fi
}

# install_python_packages REQUIREMENTS FOLDER DESCRIPTION
install_python_packages() {
  cmp -s "$1" "$2/installed.txt" && return 0
  if ! python3 -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 15))' 2>/dev/null; then
    say "Python 3.15 or newer with venv is missing; until it is on the PATH, checks that need Python packages cannot run"
    return 0
  fi
  say "installing $3"
  rm -rf "$2"
  if python3 -m venv "$2" &&
    "$2/bin/python3" -m pip install --quiet --no-input --disable-pip-version-check --no-deps --only-binary :all: -r "$1"; then
    cp "$1" "$2/installed.txt"
  else
    say "the Python packages could not be installed; checks that need them cannot run"
  fi
}

install_model() {
  has llama.cpp && return 0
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
if [[ "$purpose" == demo ]]; then
  for tool in librdkafka Kafka; do
    has "$tool" || { say "cannot run Kafka: $(how_to_get "$tool")"; exit 1; }
  done
fi
has_commands cargo || { say "Rust is missing: install it with rustup"; exit 1; }
[[ "$purpose" != test ]] || exit 0

mkdir -p "$cache"
exec 9>"$cache/setup.lock"
! has_commands flock || flock 9
if [[ "$purpose" == lint ]]; then
  install_python_packages tests/setup/linters.txt "$linters_home" "Ruff and ty from PyPI"
  exit 0
fi
[[ "$purpose" == demo && "${LLM:-on}" == off ]] ||
  install_python_packages tests/setup/python.txt "$python_home" "a solver, an MCP client and a browser driver for tests from PyPI (200 MB)"
[[ "${LLM:-on}" == off ]] || install_model
say "ready"
