# Addresses of brokers, as in Kafka's own tools.
kafka:
  bootstrapServers: ""

# Further settings of Tanist (config/tanist.toml explains all of them), for example:
#   act.mode = "auto"
#   kafka.brokers_security.tls.ca = "/etc/tanist/secrets/kafka-ca/ca.crt"
settings: ""

# Secret with the certificates of the nodes. Create it with:
#   tanist node certificates --for RELEASE-1,RELEASE-2,RELEASE-3 --folder certificates
#   kubectl create secret generic tanist-nodes --from-file=certificates/{ca.crt,node-{1,2,3}.{crt,key}}
# Keep the folder in a safe place. A renewal needs its ca.key.
nodesSecret: tanist-nodes

# Secrets with passwords and other certificates. Each gets the folder /etc/tanist/secrets/NAME.
# values-strimzi.yaml has an example.
secrets: []

# Environment variables, written as in a pod, for example [{ name: TANIST_LOG, value: debug }].
# A variable such as TANIST__ACT__MODE overrides `settings`.
env: []
envFrom: []

# The chart gives this account no permissions.
serviceAccount:
  create: true
  name: ""           # the name of the release; without `create`, "default"
  annotations: {}
  # Tanist itself never calls Kubernetes. Switch this on if your isolate.command does.
  mountToken: false

# Whether the web page and the HTTP API use HTTPS. This also needs api.tls.cert, api.tls.key and api.tls.ca in `settings`.
http:
  tls: false

image:
  repository: tanist
  tag: ""            # the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

storage:
  size: 10Gi
  className: ""      # the default of the cluster

# Enough for 30,000 partitions: see "Cost of a node" in BENCHMARKS.md.
resources:
  requests: { cpu: 100m, memory: 192Mi }
  limits: { memory: 1Gi }

podLabels: {}
podAnnotations: {}
service:
  annotations: {}

# Written as in a pod.
extraVolumes: []
extraVolumeMounts: []

# If your cluster assigns the IDs, as OpenShift does, set the three numbers to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: { type: RuntimeDefault }

# During an upgrade, a node must be ready for this long before the next one stops.
minReadySeconds: 10

# Only for a restore (docs/guides/backups.md): "backup", or the number of the node that still has its data.
restoreFrom: ""

# The three nodes prefer different zones and machines. Pods of the brokers should run on other machines.
topologyKey: topology.kubernetes.io/zone
# Whether a node waits if it would share a zone with another one. If your machines have no zone label, no node starts then.
requireZones: false
nodeSelector: {}
tolerations: []
priorityClassName: ""

# Prometheus Operator
serviceMonitor:
  enabled: false
  labels: {}
  cluster: ""        # the label "cluster" of the metrics; by default, alerts.cluster in `settings`
  # Needed with http.tls, because Prometheus connects to the addresses of the pods. For example:
  #   { serverName: tanist.example.com, ca: { secret: { name: tanist-api, key: ca.crt } } }
  tlsConfig: {}
prometheusRule:
  enabled: false
  labels: {}
# A ConfigMap that Grafana's sidecar finds
dashboard:
  enabled: false
  labels: { grafana_dashboard: "1" }
