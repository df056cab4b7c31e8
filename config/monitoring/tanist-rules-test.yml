# Tests of the alert rules: promtool test rules config/monitoring/tanist-rules-test.yml
rule_files: [tanist-rules.yml]
evaluation_interval: 30s

tests:
  - name: partitions without a leader page after 30 seconds, once for the cluster
    interval: 30s
    input_series:
      - { series: 'tanist_partitions_offline{cluster="eu", instance="n1"}', values: "0 3 3 3 3 0" }
      - { series: 'tanist_partitions_offline{cluster="eu", instance="n2"}', values: "0 0 4 4 4 0" }
    alert_rule_test:
      - { alertname: KafkaPartitionsOffline, eval_time: 30s }
      - alertname: KafkaPartitionsOffline
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, cluster: eu }
            exp_annotations:
              summary: 4 Kafka partitions have no leader
              description: "Clients can neither read nor write them. Start their brokers with their disks if you can. Otherwise, recover first, and replace brokers or disks only afterwards. See the brokers and the command: tanist status"
              runbook: docs/reference/alerts.md#kafka-alerts
      - { alertname: KafkaPartitionsOffline, eval_time: 2m30s }

  - name: a node without connection to Kafka raises no alert while another one has metadata
    interval: 1m
    input_series:
      - { series: 'tanist_observation_age_seconds{source="metadata", instance="n1"}', values: "0+60x5 300x10" }
      - { series: 'tanist_observation_age_seconds{source="metadata", instance="n2"}', values: "0x5 31+60x10" }
    alert_rule_test:
      - { alertname: TanistObservationsStale, eval_time: 5m }
      - alertname: TanistObservationsStale
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, source: metadata }
            exp_annotations:
              summary: No Tanist node has had metadata from Kafka for 4m 31s
              description: "Either all brokers are down, or Tanist can no longer reach them or authenticate. See the reason: tanist status"
              runbook: docs/reference/alerts.md#tanist-alerts

  - name: a rolling restart raises no alert
    interval: 1m
    input_series:
      - { series: 'tanist_partitions_at_min_isr{instance="n1"}', values: "5 90 5 90 5 90 5x30" }
      - { series: 'tanist_partitions_under_replicated{instance="n1"}', values: "0 85 0 85 0 85 0x30" }
      - { series: 'tanist_partitions_under_min_isr{instance="n1"}', values: "0x40" }
      - { series: 'tanist_broker_fenced{instance="n1", broker="1"}', values: "0 1 0x40" }
      - { series: 'tanist_isr_shrinks_total{instance="n1", broker="1"}', values: "0 1 1x40" }
      - { series: 'tanist_quorum_nodes{instance="n1"}', values: "3x40" }
    alert_rule_test:
      - { alertname: KafkaPartitionsAtMinIsr, eval_time: 30m }
      - { alertname: KafkaPartitionsUnderReplicated, eval_time: 30m }
      - { alertname: KafkaPartitionsUnderMinIsr, eval_time: 5m }
      - { alertname: KafkaBrokerFenced, eval_time: 30m }
      - { alertname: KafkaIsrFlaps, eval_time: 10m }
      - { alertname: TanistDown, eval_time: 30m }

  - name: a controller that stays down is reported, but not its restart
    interval: 1m
    input_series:
      - { series: 'tanist_controller_voters_behind{instance="n1"}', values: "0 1 1 1 0x10 1x20" }
      - { series: 'tanist_controller_voters_behind{instance="n2"}', values: "0 1 1 1 0x10 1x20" }
    alert_rule_test:
      - { alertname: KafkaControllerDown, eval_time: 12m }
      - alertname: KafkaControllerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: A Kafka controller has been down for 10 minutes
              description: "If more controllers fail, no partition can get a new leader. See which one is down, and start it: tanist risks"
              runbook: docs/reference/alerts.md#kafka-alerts

  - name: a lost replica is reported, but topics without a replica to spare are not
    interval: 1m
    input_series:
      - { series: 'tanist_partitions_at_min_isr{cluster="healthy"}', values: "5x60" }
      - { series: 'tanist_partitions_under_replicated{cluster="healthy"}', values: "0x60" }
      - { series: 'tanist_partitions_at_min_isr{cluster="lost"}', values: "5x60" }
      - { series: 'tanist_partitions_under_replicated{cluster="lost"}', values: "5x60" }
    alert_rule_test:
      - alertname: KafkaPartitionsAtMinIsr
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, cluster: lost }
            exp_annotations:
              summary: 5 Kafka partitions will refuse acks=all writes if one more replica fails
              description: "Restart no broker until its replicas are in sync again: tanist partitions --at-min-isr"
              runbook: docs/reference/alerts.md#kafka-alerts

  - name: a broker that keeps leaving its ISRs is named
    interval: 1m
    input_series:
      - { series: 'tanist_isr_shrinks_total{instance="n1", broker="2"}', values: "0+1x60" }
      - { series: 'tanist_isr_shrinks_total{instance="n2", broker="3"}', values: "7x60" }
    alert_rule_test:
      - alertname: KafkaIsrFlaps
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, broker: "2" }
            exp_annotations:
              summary: Kafka broker 2 keeps falling out of sync
              description: "It has lost and regained the ISR 30 times in 30 minutes. Check its garbage collection, disk and network: tanist brokers"
              runbook: docs/reference/alerts.md#kafka-alerts

  - name: silence of all Tanist nodes pages for the cluster that lost them
    interval: 1m
    input_series:
      - { series: 'tanist_quorum_nodes{cluster="eu", instance="n1"}', values: "3x5 _x30" }
      - { series: 'tanist_quorum_nodes{cluster="us", instance="n1"}', values: "3x40" }
    alert_rule_test:
      - { alertname: TanistDown, eval_time: 5m }
      - alertname: TanistDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, cluster: eu }
            exp_annotations:
              summary: Prometheus reaches no Tanist node
              description: "Tanist does not protect this Kafka cluster, so only Kafka itself replaces failed leaders. On each Tanist machine, run: systemctl status tanist"
              runbook: docs/reference/alerts.md#tanist-alerts

  - name: a Prometheus that never reached a Tanist node also pages
    interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: TanistDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: Prometheus reaches no Tanist node
              description: "Tanist does not protect this Kafka cluster, so only Kafka itself replaces failed leaders. On each Tanist machine, run: systemctl status tanist"
              runbook: docs/reference/alerts.md#tanist-alerts

  - name: a disk that is nearly full, or will be full tomorrow, is reported
    interval: 5m
    input_series:
      - { series: 'tanist_log_dir_size_bytes{broker="1", dir="/data", instance="n1"}', values: "1000x100" }
      - { series: 'tanist_log_dir_used_bytes{broker="1", dir="/data", instance="n1"}', values: "900x100" }
      - { series: 'tanist_log_dir_size_bytes{broker="2", dir="/data", instance="n1"}', values: "1000x100" }
      - { series: 'tanist_log_dir_used_bytes{broker="2", dir="/data", instance="n1"}', values: "600+2x100" }
      - { series: 'tanist_log_dir_size_bytes{broker="3", dir="/data", instance="n1"}', values: "1000x100" }
      - { series: 'tanist_log_dir_used_bytes{broker="3", dir="/data", instance="n1"}', values: "700x100" }
    alert_rule_test:
      - alertname: KafkaDiskFillsUp
        eval_time: 7h
        exp_alerts:
          - exp_labels: { severity: warning, broker: "1", dir: /data }
            exp_annotations:
              summary: The disk of Kafka broker 1 is 90% full
              description: "The broker stops when /data is full. Shorten the retention of large topics (tanist change config), or add space"
              runbook: docs/reference/alerts.md#kafka-alerts
          - exp_labels: { severity: warning, broker: "2", dir: /data }
            exp_annotations:
              summary: The disk of Kafka broker 2 is 76.8% full
              description: "The broker stops when /data is full. Shorten the retention of large topics (tanist change config), or add space"
              runbook: docs/reference/alerts.md#kafka-alerts

  - name: a node that cannot authenticate to Kafka and a certificate that expires soon are reported once
    interval: 1m
    input_series:
      - { series: 'tanist_authentication_failures{instance="n1"}', values: "0x30" }
      - { series: 'tanist_authentication_failures{instance="n2"}', values: "2x30" }
      - { series: 'tanist_certificates_expiring{instance="n1"}', values: "1x30" }
      - { series: 'tanist_certificates_expiring{instance="n2"}', values: "1x30" }
    alert_rule_test:
      - alertname: TanistAuthenticationFails
        eval_time: 4m
        exp_alerts: []
      - alertname: TanistAuthenticationFails
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 1 of three Tanist nodes cannot authenticate to Kafka
              description: "They may not notice that a broker fails. See the cause and what to correct: tanist status"
              runbook: docs/reference/alerts.md#tanist-alerts
      - alertname: TanistCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: A certificate that Tanist needs has expired or expires soon
              description: "Renew it now. Otherwise, Tanist and perhaps other clients cannot connect then. See which one: tanist risks"
              runbook: docs/reference/alerts.md#tanist-alerts

  - name: a plan that waits pages only while a broker is down
    interval: 30s
    input_series:
      - { series: 'tanist_plans{cluster="outage", state="waiting", instance="n1"}', values: "0 1 1 1" }
      - { series: 'tanist_broker_votes_failed{cluster="outage", broker="1", instance="n1"}', values: "0 3 3 3" }
      - { series: 'tanist_plans{cluster="failback", state="waiting", instance="n1"}', values: "0 1 1 1" }
      - { series: 'tanist_broker_votes_failed{cluster="failback", broker="1", instance="n1"}', values: "0x4" }
    alert_rule_test:
      - alertname: TanistPlanWaits
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, state: waiting, cluster: outage }
            exp_annotations:
              summary: A Tanist plan waits for your approval
              description: "A broker has failed, and the plan expires after 10 minutes. Read it and approve or reject it: tanist plan list"
              runbook: docs/reference/alerts.md#tanist-alerts
