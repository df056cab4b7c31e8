# An example for Alertmanager: one outage pages a person once, although both Tanist and the Prometheus rules notice it.
route:
  receiver: tickets
  group_by: [alertname, cluster]
  routes:
    - matchers: [severity = critical]
      receiver: pager
    - matchers: [severity = info]
      receiver: news

inhibit_rules:
  # Tanist has already reported the outage as an incident, so the Prometheus rules about it stay quiet.
  - source_matchers: [alertname = TanistIncident, severity = critical]
    target_matchers:
      - alertname =~ "KafkaPartitions.+|KafkaControllerUnreachable|KafkaBrokerFenced|KafkaReplicaFallsBehind|KafkaIsrFlaps|TanistObservationsStale|TanistPlanWaits"
    equal: [cluster]
  - source_matchers: [alertname = TanistIncident, severity = warning]
    target_matchers: [alertname =~ "KafkaBrokerFenced|KafkaPartitionsAtMinIsr|KafkaPartitionsUnderReplicated"]
    equal: [cluster]
  # After an outage, Tanist only informs, while Prometheus still has the old values for a minute.
  - source_matchers: [alertname = TanistIncident, severity = info]
    target_matchers: [alertname =~ "KafkaPartitionsOffline|KafkaPartitionsUnderMinIsr"]
    equal: [cluster]
  # Both notice these problems of Tanist itself.
  - source_matchers: [alertname = TanistIncident, incident = authentication]
    target_matchers: [alertname = TanistAuthenticationFails]
    equal: [cluster]
  - source_matchers: [alertname = TanistIncident, incident = certificates]
    target_matchers: [alertname = TanistCertificateExpires]
    equal: [cluster]
  - source_matchers: [alertname = TanistIncident, incident = paused]
    target_matchers: [alertname = TanistPausedForLong]
    equal: [cluster]
  - source_matchers: [alertname = TanistIncident, incident =~ "no-majority|node-.+"]
    target_matchers: [alertname =~ "TanistWithoutMajority|TanistNodeMissing"]
    equal: [cluster]
  # While a broker is down, its replicas are the expected consequence.
  - source_matchers: [alertname = KafkaBrokerFenced]
    target_matchers: [alertname =~ "KafkaPartitionsAtMinIsr|KafkaPartitionsUnderReplicated|KafkaLeadersUneven"]
    equal: [cluster]

receivers:
  # Replace them with your own receivers: https://prometheus.io/docs/alerting/latest/configuration/#receiver
  - name: pager
    webhook_configs: [{ url: "http://127.0.0.1:9099/page" }]
  - name: tickets
    webhook_configs: [{ url: "http://127.0.0.1:9099/ticket" }]
  # What Tanist has done, and which brokers are back. No action is needed.
  - name: news
    webhook_configs: [{ url: "http://127.0.0.1:9099/news" }]
