#!/usr/bin/env bash
# Tests the Helm chart, with the commands of the guides. run.sh starts this script in the box.
set -euo pipefail
source checks.sh
[[ "$(kubectl config current-context)" == box ]] || { say "this test deletes data: start it with run.sh" && exit 2; }

on() { kubectl exec -i "tanist-$1" -c tanist -- tanist "${@:2}"; }
upgrade() { helm upgrade tanist ./chart --reuse-values "$@" >/dev/null; }
wait_for_trio() { kubectl rollout status statefulset/tanist --timeout=5m >/dev/null; }
# Prints each image ID of the trio's containers and init containers, after the number of containers that have it.
count_images() {
  kubectl get pod tanist-{1,2,3} \
    --output 'jsonpath={.items[*].status.initContainerStatuses[*].imageID} {.items[*].status.containerStatuses[*].imageID}' |
    xargs -n 1 | sort | uniq --count
}
wait_for_pod() {
  kubectl wait "pod/$1" --for=create --timeout=5m
  kubectl wait "pod/$1" --for="$2" --timeout=5m
}

check_no_second_restore() {
  kubectl delete "pod/$1"
  wait_for_pod "$1" condition=Ready
  shows "a new trio already" kubectl logs "$1" -c prepare
}

kafka="$(grep -o 'apache/kafka:.*' "$REPO/packaging/compose.yaml")"
sed "s|KAFKA_IMAGE|$kafka|" kafka.yaml | kubectl create --validate=false --filename -
kubectl rollout status statefulset/kafka --timeout=10m
kubectl exec kafka-1 -- /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092 --create \
  --topic orders --partitions 6 --replication-factor 3 --config min.insync.replicas=2

cd
kubectl create quota limits --hard=requests.cpu=2,requests.memory=2Gi,limits.memory=8Gi
tanist node certificates --for tanist-1,tanist-2,tanist-3 --folder certificates
kubectl create secret generic tanist-nodes --from-file=certificates/{ca.crt,node-{1,2,3}.{crt,key}}
helm install tanist ./chart --set kafka.bootstrapServers=kafka:9092 --set settings='act.mode = "auto"' \
  --set podSecurityContext.runAsGroup=4000,podAnnotations.team=kafka,podLabels.team=kafka,service.annotations.team=kafka \
  --set-json 'extraVolumes=[{"name":"more","emptyDir":{}}],extraVolumeMounts=[{"name":"more","mountPath":"/more"}]'
wait_for_trio
say "the trio starts under a ResourceQuota"

container="$(kubectl get pod kafka-2 --output 'jsonpath={.status.containerStatuses[0].containerID}')"
ctr --address /run/cri/containerd.sock --namespace k8s.io tasks kill --signal KILL "${container#*//}"
has_failover 1
say "a killed broker loses its leadership"

kubectl delete pvc/data-tanist-3 pod/tanist-3
wait_for_pod tanist-3 condition=Ready
has_failover 3
say "a node copies its lost data from the others"

add_person
back_up
shows "still exists" upgrade --set restoreFrom=2
kubectl delete statefulset tanist --cascade=foreground
kubectl delete pvc data-tanist-{1,2,3}
upgrade --set restoreFrom=backup
wait_for_pod tanist-1 'jsonpath={.status.initContainerStatuses[0].started}=true'
kubectl attach -i tanist-1 -c prepare <backup
wait_for_pod tanist-1 condition=Ready
check_no_second_restore tanist-1
upgrade --set restoreFrom=
wait_for_trio
check_restored

kubectl delete statefulset tanist --cascade=foreground
kubectl delete pvc data-tanist-{1,3}
upgrade --set restoreFrom=2
wait_for_pod tanist-2 condition=Ready
check_no_second_restore tanist-2
upgrade --set restoreFrom=
wait_for_trio
check_restored

# A release has a new chart, which names the new image.
version="$(sed -n 's/^appVersion: //p' chart/Chart.yaml)"
sed -i -E 's/^(version|appVersion): .*/&-next/' chart/Chart.yaml
build_next_image "tanist:$version" "tanist:$version-next"
docker save "tanist:$version-next" | ctr --address /run/cri/containerd.sock --namespace k8s.io images import - >/dev/null
old_images="$(count_images)"
prepare_upgrade
helm upgrade tanist ./chart --reset-then-reuse-values >/dev/null
wait_for_trio
shows '^ *6 ' count_images
[[ "$(count_images)" != "$old_images" ]] || { say "FAILED: the pods still run the old image" && exit 1; }
shows '"mode":"auto"' on 1 status -o json
check_upgraded

kubectl delete statefulset/kafka pod/controller --cascade=foreground
upgrade --set settings='act.mode = "observe"'
wait_for_trio
shows '"mode":"observe"' on 1 status -o json
say "an upgrade to mode observe works while Kafka is down"
