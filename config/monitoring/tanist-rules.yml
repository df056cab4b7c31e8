# Prometheus alert rules for Kafka and Tanist. Load this file with `rule_files` in prometheus.yml.
#
# Severity "critical" means that somebody must act now, "warning" that somebody should look at it during the day.
# docs/reference/alerts.md explains each alert. docs/reference/metrics.md explains the metrics.
#
# All three Tanist nodes report the same cluster, so the rules combine them with `without (instance, pod)`. The label
# "cluster" comes from the scrape configuration.
groups:
  - name: kafka
    rules:
      - alert: KafkaPartitionsOffline
        expr: max without (instance, pod) (tanist_partitions_offline) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} Kafka partitions have no leader"
          description: "Clients can neither read nor write them. Start their brokers with their disks if you can. Otherwise, recover first, and replace brokers or disks only afterwards. See the brokers and the command: tanist status"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaPartitionsUnderMinIsr
        expr: max without (instance, pod) (tanist_partitions_under_min_isr) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} Kafka partitions refuse acks=all writes"
          description: "Too few of their replicas are in sync. See which brokers are missing: tanist partitions --under-min-isr"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaPartitionsAtMinIsr
        # Topics without a replica to spare are always at min ISR. They matter here only if a replica is missing.
        expr: |
          max without (instance, pod) (tanist_partitions_at_min_isr) > 0
            and max without (instance, pod) (tanist_partitions_under_replicated) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} Kafka partitions will refuse acks=all writes if one more replica fails"
          description: "Restart no broker until its replicas are in sync again: tanist partitions --at-min-isr"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaPartitionsUnderReplicated
        expr: max without (instance, pod) (tanist_partitions_under_replicated) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} Kafka partitions have had a replica out of sync for 30 minutes"
          description: "A broker is down or too slow. See which one: tanist brokers"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaUncleanElection
        expr: max without (instance, pod) (increase(tanist_unclean_elections_total[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: Kafka has elected a leader that was not in sync
          description: "Acknowledged records may be lost. Find out which topics have unclean.leader.election.enable=true, and tell their owners"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaReplicaFallsBehind
        # Half of replica.lag.time.max.ms. After the other half, Kafka removes the replica from the ISR.
        expr: max without (instance, pod) (tanist_broker_lag_seconds) > 15
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A replica on Kafka broker {{ $labels.broker }} is {{ humanizeDuration $value }} behind its leader"
          description: "Check the broker's disk, network and load. See which partitions lag: tanist partitions --lagging"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaIsrFlaps
        expr: max without (instance, pod) (increase(tanist_isr_shrinks_total[30m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Kafka broker {{ $labels.broker }} keeps falling out of sync"
          description: "It has lost and regained the ISR {{ printf \"%.0f\" $value }} times in 30 minutes. Check its garbage collection, disk and network: tanist brokers"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaControllerUnreachable
        expr: max without (instance, pod) (tanist_controller_reachable) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Kafka's controller does not respond through any broker
          description: "Tanist cannot fail over. Either the brokers still forward to a lost controller, or none is active. Start the controllers that are down; a majority must run"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaControllerDown
        expr: max without (instance, pod) (tanist_controller_voters_behind) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A Kafka controller has been down for 10 minutes
          description: "If more controllers fail, no partition can get a new leader. See which one is down, and start it: tanist risks"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaBrokerFenced
        expr: max without (instance, pod) (tanist_broker_fenced) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Kafka broker {{ $labels.broker }} has been down for 10 minutes"
          description: "Restart it with its disks. If it is gone for good, see whether to drain it or to recover first (tanist advise). See what happened: tanist why b{{ $labels.broker }}"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaLogDirOffline
        expr: max without (instance, pod) (tanist_log_dir_offline) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Kafka broker {{ $labels.broker }} has lost the log directory {{ $labels.dir }}"
          description: "The broker still runs, but the replicas in this directory are gone. Repair the disk, and restart the broker. Replace the disk only if all partitions have a leader: it may have the last in-sync replica of a partition"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaDiskFillsUp
        # 85 % full, or 60 % full and full within a day if it continues to grow as in the last six hours.
        expr: |
          max without (instance, pod) (tanist_log_dir_used_bytes / tanist_log_dir_size_bytes) > 0.85
            or (max without (instance, pod) (tanist_log_dir_used_bytes / tanist_log_dir_size_bytes) > 0.6
              and max without (instance, pod)
                (predict_linear(tanist_log_dir_used_bytes[6h], 86400) / tanist_log_dir_size_bytes) > 1)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of Kafka broker {{ $labels.broker }} is {{ humanizePercentage $value }} full"
          description: "The broker stops when {{ $labels.dir }} is full. Shorten the retention of large topics (tanist change config), or add space"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaReassignmentStuck
        expr: min without (instance, pod) (tanist_reassignment_idle_seconds) > 1800
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A Kafka reassignment has made no progress for {{ humanizeDuration $value }}"
          description: "Perhaps its throttle is too low, or the new broker is down. See which topics are affected: tanist risks"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaThrottleLeftBehind
        expr: |
          max without (instance, pod) (tanist_replication_throttles) > 0
            and max without (instance, pod) (tanist_partitions_reassigning) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} Kafka topics still have a replication throttle"
          description: "No reassignment runs, so the throttle only slows down replicas that must catch up. For the command that removes it: tanist risks"
          runbook: docs/reference/alerts.md#kafka-alerts
      - alert: KafkaLeadersUneven
        expr: |
          max without (broker, instance, pod) (tanist_broker_leaders)
            > 1.3 * avg without (broker, instance, pod) (tanist_broker_leaders) + 10
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "One Kafka broker leads {{ $value }} partitions, far more than the others"
          description: "To spread the leaders evenly: tanist change balance"
          runbook: docs/reference/alerts.md#kafka-alerts

  - name: tanist
    rules:
      - alert: TanistDown
        # The first part finds a cluster that had metrics within the last day. The second one finds a wrong configuration.
        expr: |
          (max without (instance, pod) (max_over_time(tanist_quorum_nodes[1d]))
            unless max without (instance, pod) (tanist_quorum_nodes))
            or absent(max_over_time(tanist_quorum_nodes[1d]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Prometheus reaches no Tanist node
          description: "Tanist does not protect this Kafka cluster, so only Kafka itself replaces failed leaders. On each Tanist machine, run: systemctl status tanist"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistWithoutMajority
        expr: max without (instance, pod) (tanist_quorum_nodes) < 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Tanist cannot act, because no two of its nodes reach each other
          description: "Kafka still replaces failed leaders itself, but later. Start the other nodes and check the network between them: tanist status"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistNodeMissing
        expr: max without (instance, pod) (tanist_quorum_nodes) == 2
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: One of the three Tanist nodes is missing
          description: "If another one fails, Tanist cannot act. See which node is silent, and start it: tanist status"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistObservationsStale
        expr: min without (instance, pod) (tanist_observation_age_seconds{source="metadata"}) > 30
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No Tanist node has had metadata from Kafka for {{ humanizeDuration $value }}"
          description: "Either all brokers are down, or Tanist can no longer reach them or authenticate. See the reason: tanist status"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistPlanWaits
        # While no broker is down, the plan only returns leadership, which can wait.
        expr: |
          max without (instance, pod) (tanist_plans{state="waiting"}) > 0
            and ignoring (state) max without (broker, instance, pod) (tanist_broker_votes_failed) > 1
        labels: { severity: critical }
        annotations:
          summary: A Tanist plan waits for your approval
          description: "A broker has failed, and the plan expires after 10 minutes. Read it and approve or reject it: tanist plan list"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistAuthenticationFails
        expr: count without (instance, pod) (tanist_authentication_failures > 0) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} of three Tanist nodes cannot authenticate to Kafka"
          description: "They may not notice that a broker fails. See the cause and what to correct: tanist status"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistCertificateExpires
        expr: max without (instance, pod) (tanist_certificates_expiring) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A certificate that Tanist needs has expired or expires soon
          description: "Renew it now. Otherwise, Tanist and perhaps other clients cannot connect then. See which one: tanist risks"
          runbook: docs/reference/alerts.md#tanist-alerts
      - alert: TanistPausedForLong
        expr: max without (instance, pod) (tanist_paused) == 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: Tanist has been paused for 4 hours
          description: "It does not react to failures. See who paused it and why: tanist status. To end the pause: tanist resume"
          runbook: docs/reference/alerts.md#tanist-alerts
