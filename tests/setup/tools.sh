# Finds the tools that some tests need. This file and the scripts that read it work with bash 3.2, which macOS has.

PATH="$PATH:/usr/sbin:/sbin" # mkfs and losetup are there
cache="${XDG_CACHE_HOME:-$HOME/.cache}/tanist"
python_home="$cache/python" # tests look for python/bin/python3 below the cache
linters_home="$cache/linters"

has_commands() {
  local command
  for command in "$@"; do
    command -v "$command" >/dev/null || return 1
  done
}

has_java() {
  local version
  version="$(java -version 2>&1 | sed -nE 's/.*version "([0-9]+).*/\1/p')" || return 1
  [[ "$version" =~ ^[0-9]+$ ]] && ((version >= 25))
}

can_mount() {
  local folder status=0
  folder="$(mktemp -d)"
  mount -t tmpfs tanist-test "$folder" 2>/dev/null && umount "$folder" || status=1
  rmdir "$folder"
  return "$status"
}

# has TOOL: tests name their tools with these words.
has() {
  case "$1" in
    librdkafka) [[ "$OSTYPE" == linux* ]] && has_commands c++ make pkg-config && pkg-config --exists openssl ;;
    Kafka) has librdkafka && has_java && has_commands mvn ps setpriv ;;
    Chromium) has_commands chromium ;;
    Prometheus) has_commands prometheus promtool prometheus-alertmanager ;;
    Python) has_commands python3 ;;
    PyPI) cmp -s tests/setup/python.txt "$python_home/installed.txt" ;;
    linters) has_commands shellcheck && cmp -s tests/setup/linters.txt "$linters_home/installed.txt" ;;
    llama.cpp) [[ -e "$cache/llama/bin/llama-server" && -e "$cache/model.gguf" ]] ;;
    mount) can_mount ;;
    *) echo "a test names the unknown tool $1: add it to tests/setup/tools.sh" >&2 && exit 2 ;;
  esac
}

how_to_get() {
  case "$1" in
    librdkafka) echo "use Linux, and install a C++ compiler, make, pkg-config and the headers of OpenSSL" ;;
    Kafka) echo "use Linux, and install Java 25 or newer, Maven, procps and util-linux" ;;
    Chromium) echo "install Chromium, and put it on the PATH as chromium" ;;
    Prometheus) echo "put prometheus, promtool and prometheus-alertmanager on the PATH" ;;
    Python) echo "install Python 3" ;;
    PyPI) echo "install Python 3.15 or newer with venv, and run make setup" ;;
    linters) echo "install ShellCheck, and Python 3.15 or newer with venv, and run make lint again" ;;
    llama.cpp) echo "install llama.cpp or micromamba, and run make setup" ;;
    mount) echo "run as root on Linux" ;;
  esac
}
