#!/usr/bin/env bash
# The applications of `make bench-applications`. They need Go, Node.js, Python, a JDK and Maven.
#
#   run.sh install
#   run.sh go|node|python|streams BROKERS default|short
#
# Each producer writes with acks=all to the six partitions of the topic with its name, four times a second. It prints
# "NAME PARTITION MILLISECONDS" for each acknowledged record, and "NAME failed" for each that it gives up.
# With `short`, it has the timeouts of docs/guides/lost-host.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
installed=${XDG_CACHE_HOME:-$HOME/.cache}/tanist/applications

case $1 in
install)
    for tool in go npm python3 javac mvn; do
        command -v $tool >/dev/null || { echo "The applications need $tool: install it, and try again." >&2; exit 1; }
    done
    mkdir -p "$installed"
    go build -o "$installed/producers" .
    npm install --silent --prefix "$installed" kafkajs@2.2.4
    python3 -m pip install --quiet --upgrade --target "$installed/python" 'kafka-python==3.0.*'
    mvn -q -B dependency:copy-dependencies -DoutputDirectory="$installed/java"
    javac -nowarn -cp "$installed/java/*" -d "$installed/java" CopyStream.java
    ;;
go) exec "$installed/producers" "${@:2}" ;;
node) NODE_PATH=$installed/node_modules exec node producer.js "${@:2}" ;;
python) PYTHONPATH=$installed/python exec python3 producer.py "${@:2}" ;;
streams) exec java -Xmx400m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$installed/java/*:$installed/java" CopyStream "${@:2}" ;;
*) echo "unknown application $1: use go, node, python or streams" >&2; exit 2 ;;
esac
