# Values for the Strimzi cluster "my-cluster" in the same namespace. Its listener on port 9093 has
# `tls: true` and `authentication: { type: tls }`. Create this user first:
#
#   apiVersion: kafka.strimzi.io/v1
#   kind: KafkaUser
#   metadata:
#     name: tanist
#     labels: { strimzi.io/cluster: my-cluster }
#   spec:
#     authentication: { type: tls }
#
# If the cluster has an authorizer, this prints the permissions to add:
#   kubectl exec tanist-1 -- tanist doctor --acls --config /etc/tanist/tanist.toml
kafka:
  bootstrapServers: my-cluster-kafka-bootstrap:9093

# Both secrets contain a ca.crt. Only the first one has signed the certificates of the brokers.
secrets: [my-cluster-cluster-ca-cert, tanist]

settings: |
  kafka.brokers_security.protocol = "SSL"
  kafka.brokers_security.tls.ca = "/etc/tanist/secrets/my-cluster-cluster-ca-cert/ca.crt"
  kafka.brokers_security.tls.cert = "/etc/tanist/secrets/tanist/user.crt"
  kafka.brokers_security.tls.key = "/etc/tanist/secrets/tanist/user.key"
  # The topics that have a KafkaTopic. Strimzi would undo changes of their settings.
  change.owners = { "*" = "strimzi" }
