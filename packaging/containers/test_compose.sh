#!/usr/bin/env bash
# Tests compose.yaml. run.sh starts this script.
set -euo pipefail
source checks.sh

# A project of its own, because the test deletes all volumes.
export COMPOSE_FILE="$REPO/packaging/compose.yaml" COMPOSE_PROJECT_NAME="tanist-test-$$" COMPOSE_PROGRESS=quiet
unset TANIST_IMAGE
next_image="tanist:test-$$"
folder="$(mktemp -d)"
cd "$folder"
trap 'docker compose down --volumes --timeout 0; docker image rm "$next_image" &>/dev/null || true; rm -r "$folder"' EXIT

on() { docker compose exec -T "tanist-$1" tanist "${@:2}"; }
has_page() { shows /brokers/b3 curl --silent localhost:7403; }
led_by_b2() {
  on 1 status -o json | python3 -c 'import json, sys
print(sum(broker["partitions_led"] for broker in json.load(sys.stdin)["status"]["brokers"] if broker["id"] == 2))'
}
producer_reports() { docker compose logs producer | grep --count "records sent"; }
has_reports() { (($(producer_reports) >= $1)) && echo yes; }
followers_then_leader() {
  on 1 status -o json </dev/null | python3 -c 'import json, sys
leader = json.load(sys.stdin)["status"]["trio_leader"]
print(*sorted((1, 2, 3), key=lambda node: node == leader))'
}
image_of() { docker inspect --format '{{.Image}}' "$(docker compose ps --quiet "tanist-$1")"; }
lose_volume() {
  docker compose rm --stop --force "tanist-$1" "init-$1"
  docker volume rm "${COMPOSE_PROJECT_NAME}_tanist-$1"
}

docker compose up --detach --build
has_page
shows " 401 " curl --silent --include --header "Host: example.com" localhost:7403/api/v1/status
shows '^127\.0\.0\.1:' docker compose port page 8080
shows '^yes$' has_reports 4
shows '^[1-9]$' led_by_b2

docker compose kill kafka-2
shows '^0$' led_by_b2
has_failover 1
shows '^yes$' has_reports $(($(producer_reports) + 3))
docker compose start kafka-2
shows '^[1-9]$' led_by_b2
shows '"incidents":\[\]' on 1 status -o json
say "writes go on without a killed broker, and it gets its leadership back"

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

prepare_upgrade
build_next_image tanist:compose "$next_image"
export TANIST_IMAGE="$next_image"
order="$(followers_then_leader)"
for node in $order; do
  docker compose up --detach --no-deps "tanist-$node"
  shows '"quorum":"present"' on "$node" status -o json
done
next_id="$(docker image inspect --format '{{.Id}}' "$next_image")"
for node in 1 2 3; do shows "^$next_id$" image_of "$node"; done
has_page
check_upgraded

for node in 1 2 3; do lose_volume "$node"; done
docker compose run --rm --no-deps -T init-1 node restore - --old-nodes-stopped --config /etc/tanist/tanist.toml <backup
docker compose up --detach --no-deps {init,tanist}-{1,2,3}
check_restored
