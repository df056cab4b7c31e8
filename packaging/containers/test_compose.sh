#!/usr/bin/env bash
# Tests compose.yaml. run.sh starts this script.
set -euo pipefail
source checks.sh

# A project of its own, because the test deletes all volumes.
export COMPOSE_FILE="$REPO/packaging/compose.yaml" COMPOSE_PROJECT_NAME="tanist-test-$$" COMPOSE_PROGRESS=quiet
folder="$(mktemp -d)"
cd "$folder"
trap 'docker compose down --volumes --timeout 0; rm -r "$folder"' EXIT

on() { docker compose exec -T "tanist-$1" tanist "${@:2}"; }
has_page() { shows /brokers/b3 curl --silent localhost:7403; }
lose_volume() {
  docker compose rm --stop --force "tanist-$1" "init-$1"
  docker volume rm "${COMPOSE_PROJECT_NAME}_tanist-$1"
}

docker compose up --detach --build
has_page
shows " 401 " curl --silent --include --header "Host: example.com" localhost:7403/api/v1/status
shows '^127\.0\.0\.1:' docker compose port page 8080
shows "records sent" docker compose logs producer

docker compose kill kafka-2
has_failover 1
docker compose start kafka-2
shows '"incidents":\[\]' on 1 status -o json
say "a killed broker loses its leadership, and recovers"

docker compose kill tanist-1
docker compose start tanist-1
has_page
say "the page survives a restart of its node"

lose_volume 3
docker compose up --detach --no-deps init-3 tanist-3
has_failover 3
say "a node copies its lost data from the others"

add_person
back_up
for node in 1 2 3; do lose_volume "$node"; done
docker compose run --rm --no-deps -T init-1 node restore - --old-nodes-stopped --config /etc/tanist/tanist.toml <backup
docker compose up --detach --no-deps {init,tanist}-{1,2,3}
check_restored
