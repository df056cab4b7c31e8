# Three Kafka brokers and three Tanist nodes, to try a failover on one machine. Do not use this in production.
# Run these commands in this folder. docs/guides/try-on-kafka.md explains them.
#
#   docker compose up --detach                      # then open http://localhost:7403
#   docker compose kill kafka-2
#   docker compose exec tanist-1 tanist why b2
#   docker compose start kafka-2
#   docker compose down --volumes
name: tanist

x-kafka: &kafka
  image: apache/kafka:4.4.0

x-kafka-settings: &kafka-settings
  CLUSTER_ID: dGFuaXN0LWNvbXBvc2UtMQ
  KAFKA_CONTROLLER_QUORUM_VOTERS: 100@controller:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_HEAP_OPTS: -Xmx384m

x-broker-settings: &broker-settings
  <<: *kafka-settings
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: PLAINTEXT://:9092
  # With the default, a follower that contacts its new leader too early waits for 1 s.
  KAFKA_REPLICA_FETCH_BACKOFF_MS: 100

# Keeps the name and address of a killed broker, as a real machine does. Docker removes both when a container ends.
# Tanist would treat that as a silent broker, and wait 3 s before it acts.
x-host: &host
  <<: *kafka
  command: sleep infinity
  stop_signal: SIGKILL

x-broker: &broker
  <<: *kafka
  depends_on:
    controller: { condition: service_started }
  healthcheck:
    test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/9092"]
    interval: 2s
    retries: 150

# The service "certificates" builds this image. To upgrade to another one, see docs/guides/install.md#upgrade-the-image.
x-tanist: &tanist
  image: ${TANIST_IMAGE:-tanist:compose}
  pull_policy: never
  configs:
    - { source: tanist, target: /etc/tanist/tanist.toml }

# Prepares an empty data directory. It asks the brokers for the ID of the cluster.
x-init: &init
  <<: *tanist
  command: node init --if-needed --config /etc/tanist/tanist.toml
  depends_on:
    certificates: { condition: service_completed_successfully }
    topic: { condition: service_completed_successfully }

x-node: &node
  <<: *tanist
  command: run --config /etc/tanist/tanist.toml

services:
  # The controller runs apart from the brokers, so that no failover waits for the election of a controller.
  controller:
    <<: *kafka
    environment:
      <<: *kafka-settings
      KAFKA_NODE_ID: 100
      KAFKA_PROCESS_ROLES: controller
      KAFKA_LISTENERS: CONTROLLER://controller:9093
    volumes: ["controller:/var/lib/kafka/data"]

  host-1: *host
  kafka-1:
    <<: *broker
    network_mode: service:host-1
    environment:
      <<: *broker-settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://host-1:9092
    volumes: ["kafka-1:/var/lib/kafka/data"]

  host-2: *host
  kafka-2:
    <<: *broker
    network_mode: service:host-2
    environment:
      <<: *broker-settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://host-2:9092
    volumes: ["kafka-2:/var/lib/kafka/data"]

  host-3: *host
  kafka-3:
    <<: *broker
    network_mode: service:host-3
    environment:
      <<: *broker-settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://host-3:9092
    volumes: ["kafka-3:/var/lib/kafka/data"]

  topic:
    <<: *kafka
    command: >-
      /opt/kafka/bin/kafka-topics.sh --bootstrap-server host-1:9092 --create --if-not-exists
      --topic orders --partitions 6 --replication-factor 3 --config min.insync.replicas=2
    depends_on:
      kafka-1: { condition: service_healthy }
      kafka-2: { condition: service_healthy }
      kafka-3: { condition: service_healthy }

  # Writes to all partitions with acks=all, and logs its longest wait every 5 s.
  producer:
    <<: *kafka
    command: >-
      /opt/kafka/bin/kafka-producer-perf-test.sh --bootstrap-server host-1:9092,host-2:9092,host-3:9092
      --topic orders --throughput 20 --record-size 100 --num-records 10000000
      --command-property acks=all partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner
    depends_on:
      topic: { condition: service_completed_successfully }

  certificates:
    <<: *tanist
    build:
      context: ..
      dockerfile: packaging/Dockerfile
      # TANIST_COMMIT comes from your environment, if it is set there.
      args: [PROFILE=release, TANIST_COMMIT]
    command: node certificates --for tanist-1,tanist-2,tanist-3 --folder /var/lib/tanist
    # A new volume gets the owner of this folder in the image, so the user tanist can write to it.
    volumes: ["certificates:/var/lib/tanist"]

  init-1:
    <<: *init
    environment: &settings-1
      TANIST__NODE__ID: 1
      TANIST__NODE__TLS__CERT: /etc/tanist/nodes/node-1.crt
      TANIST__NODE__TLS__KEY: /etc/tanist/nodes/node-1.key
    volumes: &volumes-1 ["tanist-1:/var/lib/tanist", "certificates:/etc/tanist/nodes:ro"]

  tanist-1:
    <<: *node
    environment: *settings-1
    volumes: *volumes-1
    depends_on:
      init-1: { condition: service_completed_successfully }
    network_mode: service:page

  init-2:
    <<: *init
    environment: &settings-2
      TANIST__NODE__ID: 2
      TANIST__NODE__TLS__CERT: /etc/tanist/nodes/node-2.crt
      TANIST__NODE__TLS__KEY: /etc/tanist/nodes/node-2.key
    volumes: &volumes-2 ["tanist-2:/var/lib/tanist", "certificates:/etc/tanist/nodes:ro"]

  tanist-2:
    <<: *node
    environment: *settings-2
    volumes: *volumes-2
    depends_on:
      init-2: { condition: service_completed_successfully }

  init-3:
    <<: *init
    environment: &settings-3
      TANIST__NODE__ID: 3
      TANIST__NODE__TLS__CERT: /etc/tanist/nodes/node-3.crt
      TANIST__NODE__TLS__KEY: /etc/tanist/nodes/node-3.key
    volumes: &volumes-3 ["tanist-3:/var/lib/tanist", "certificates:/etc/tanist/nodes:ro"]

  tanist-3:
    <<: *node
    environment: *settings-3
    volumes: *volumes-3
    depends_on:
      init-3: { condition: service_completed_successfully }

  # Without TLS, a node shows its page only on its loopback interface, which a published port does not reach.
  # This service forwards the connections, as `ssh -L` would. It owns the network of tanist-1, so that it outlives a restart of that node.
  page:
    image: alpine/socat:1.8.0.3
    command: TCP4-LISTEN:8080,fork,reuseaddr TCP4:127.0.0.1:7403
    stop_signal: SIGKILL
    networks:
      default: { aliases: [tanist-1] }
    # Keep 127.0.0.1, because visitors can read without a login.
    ports: ["127.0.0.1:7403:8080"]

configs:
  tanist:
    content: |
      peers = [
          { id = 1, address = "tanist-1:7401" },
          { id = 2, address = "tanist-2:7401" },
          { id = 3, address = "tanist-3:7401" },
      ]
      node.tls.ca = "/etc/tanist/nodes/ca.crt"
      kafka.bootstrap.servers = "host-1:9092,host-2:9092,host-3:9092"
      act.mode = "auto"
      # The default of 5 minutes is too long to watch.
      act.failback_after = "30s"

volumes:
  certificates:
  controller:
  kafka-1:
  kafka-2:
  kafka-3:
  tanist-1:
  tanist-2:
  tanist-3:
