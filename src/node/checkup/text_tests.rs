//! Checks the complete report of `tanist doctor`.

use std::collections::BTreeMap;
use std::time::Duration;

use expect_test::expect;

use super::conclusions::conclude;
use tanist_model::answer::checkup::{
    Ability, Access, Checkup, CheckupSettings, ModeSource, ReadingLoad,
};
use tanist_model::failover::fast_failover::{FastFailover, KafkaRelease};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::settings::mode::Mode;
use tanist_text::render::{Style, checkup};

/// Returns the text for a user who has all permissions except some.
fn doctor_text(mode: Mode, exceptions: &[(Ability, Access)]) -> String {
    let mut access: BTreeMap<_, _> = Ability::ALL
        .into_iter()
        .map(|ability| (ability, Access::Allowed))
        .collect();
    access.extend(exceptions.iter().cloned());
    let view = Checkup {
        cluster: "MkU3OEVBNTcwNTJENDM2Qg".to_owned(),
        broker: "kafka-1:9092".to_owned(),
        release: KafkaRelease::V4_4,
        brokers: 3,
        topics: 12,
        partitions_per_broker: 500,
        reading_load: Some(ReadingLoad {
            idle_permille: 12,
            busy_permille: 31,
        }),
        lacks_other_replicas: false,
        no_offsets_topic: None,
        hidden_partitions: None,
        unusable_brokers: BTreeMap::new(),
        broker_timeouts: Vec::new(),
        session_timeout: DEFAULT_SESSION_TIMEOUT,
        access,
        unneeded_permissions: vec!["IdempotentWrite".to_owned()],
        unneeded_topic_permissions: ["Write", "Delete"].map(str::to_owned).into(),
        settings: CheckupSettings {
            isolate_after: None,
            mode,
            mode_source: ModeSource::RunningNode,
            fast_failover: FastFailover::Tested,
            timeout: Duration::from_secs(3),
            replace_silent_after: Duration::from_secs(15),
            failover_waits: Duration::ZERO,
        },
    };

    checkup(&conclude(view), Style::plain(110)).plain()
}

#[test]
fn lost_host_shows_no_gain_with_default_timeouts() {
    let text = doctor_text(Mode::Auto, &[]);
    let row = text
        .lines()
        .find(|line| line.starts_with("the host is lost"));
    assert_eq!(row.unwrap().matches("about 60 s").count(), 2, "{text}");
    assert!(text.contains("\nsocket.timeout.ms="), "{text}");
}

#[test]
fn doctor_says_first_whether_tanist_is_ready() {
    let missing = [Ability::ReadTopicSettings, Ability::CreateTopics]
        .map(|ability| (ability, Access::MissingPermission));
    expect![[r#"
        Tanist is set up to move leadership (act.mode is "auto" on the running node).
        Kafka cluster MkU3OEVBNTcwNTJENDM2Qg: 3 brokers, 12 topics that this user may see. Tanist asked kafka-1:9092
          and changed nothing.
        Three Tanist nodes cost an average broker about 2 % of a core while the cluster is idle, and 4 % if all
          partitions get some records and topics come and go.

        If a broker fails, running producers with default timeouts wait
        FAILURE                 WITHOUT TANIST  WITH TANIST  NEW CLIENTS: ACKS=ALL  OTHER REQUESTS
        the process dies        about 10 s      about 10 s   about 10 s             about 0.4 s
        the process hangs       about 60 s      about 60 s   about 10 s             about 10 s
        the host is lost        about 60 s      about 60 s   about 10 s             about 10 s
        clients cannot connect  until repaired  about 60 s   about 15.4 s           about 15.4 s
        the disk hangs          until repaired  about 60 s   about 43 s             about 3.4 s
        followers cannot fetch  until repaired  about 6.4 s  about 6.4 s            about 0 s
        These are estimates for 500 partitions on a broker and broker.session.timeout.ms = 9000, from measurements
          with 6 and 500 partitions. They assume that the active controller survives. The last two columns are for
          clients that connect after the failure, with Tanist.
        Producers that were connected to a broker that hangs wait for their own timeout, also without Tanist: 30 s in
          Java (request.timeout.ms), 60 s in librdkafka (socket.timeout.ms). Consumer groups can wait longer. To free
          them sooner, set isolate.command: a program that resets the connections of that broker, or ends it.

        A fast failover takes a failed broker out of the ISRs. Writes with acks=all then continue at once, instead of
          waiting 9 s or more for Kafka. It has two risks. First, Kafka does not document the request: other forms of
          it have halted controllers, and a patch release can change it. Second, in a rare race, Kafka drops the
          failed broker from some or all replica lists, instead of only the ISR. Tanist alerts you and adds it back.
          No acks=all record is lost.
        Tanist does not use it here, because Tanist does not know min.insync.replicas.

        What would help
          Grant DescribeConfigs on all topics, so that Tanist can know min.insync.replicas of each topic.
          `tanist doctor --acls` prints the commands that grant missing permissions.

        If a whole host is lost
        A host that loses its power or network closes no connection. New leaders then do not help running applications
          until their own timeouts end. Tanist cannot see the settings of clients. Details: docs/guides/lost-host.md

        # Producers and consumers: Java
        request.timeout.ms=3000
        socket.connection.setup.timeout.ms=2000

        # Consumers, and producers without transactions: librdkafka
        socket.timeout.ms=3000
        socket.connection.setup.timeout.ms=2000

        # Transactional producers: librdkafka
        socket.connection.setup.timeout.ms=2000

        # Tanist: tanist.toml, in the section [act]
        replace_silent_after = "3s"

          gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With these
                    settings and Kafka alone, they paused for about 10 s.
          price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                    enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait more than
                    2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).
                  Tanist then replaces a silent leader before Kafka would. If that leader is only cut off, with
                    producers on its side, the election deletes the records that it has acknowledged meanwhile with
                    acks=1.
          limit   Transactions can still wait 30 s for their coordinator, and in librdkafka 60 s for the lost host. Do
                    not shorten socket.timeout.ms for transactional producers: that can cause a fatal error.

        If the host had the active controller, brokers with default timeouts forward Tanist's requests to it for 30 s.
          Tanist is then no faster than Kafka alone.

        What Tanist can do on this cluster
        ABILITY                                                     POSSIBLE
        see brokers, partitions and ISRs                            yes
        know min.insync.replicas of each topic                      no: the user lacks DescribeConfigs on all topics
        see how far replicas lag                                    yes
        tell a dead broker from one that only clients cannot reach  yes
        see reassignments                                           yes
        see disks that fail or fill up                              yes
        move leadership                                             yes
        take a failed broker out of the ISR                         yes
        add partitions (tanist change)                              yes
        change topic settings (tanist change)                       yes
        create topics (tanist change)                               no: the user lacks Create on the cluster
        limit the traffic of reassignments (tanist change)          yes
        compare surviving replicas (tanist recover)                 yes

        This user has permissions that Tanist does not need (IdempotentWrite on the cluster; Write and Delete on
          topics). If Kafka has an authorizer, create a user that has only the permissions in `tanist doctor --acls`.
    "#]].assert_eq(&doctor_text(Mode::Auto, &missing));
}

fn first_part(exceptions: &[(Ability, Access)]) -> String {
    let text = doctor_text(Mode::Auto, exceptions);
    text.split("\nWhat Tanist can do")
        .next()
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn doctor_says_what_happens_if_a_failover_is_refused() {
    let refused = Access::Refused("Duplicate partition.".to_owned());
    expect![[r#"
        Tanist is set up to move leadership (act.mode is "auto" on the running node).
        Kafka cluster MkU3OEVBNTcwNTJENDM2Qg: 3 brokers, 12 topics that this user may see. Tanist asked kafka-1:9092
          and changed nothing.
        Three Tanist nodes cost an average broker about 2 % of a core while the cluster is idle, and 4 % if all
          partitions get some records and topics come and go.

        If a broker fails, running producers with default timeouts wait
        FAILURE                 WITHOUT TANIST  WITH TANIST  NEW CLIENTS: ACKS=ALL  OTHER REQUESTS
        the process dies        about 10 s      about 10 s   about 10 s             about 0.4 s
        the process hangs       about 60 s      about 60 s   about 10 s             about 10 s
        the host is lost        about 60 s      about 60 s   about 10 s             about 10 s
        clients cannot connect  until repaired  about 60 s   about 15.4 s           about 15.4 s
        the disk hangs          until repaired  about 60 s   about 43 s             about 3.4 s
        followers cannot fetch  until repaired  about 6.4 s  about 6.4 s            about 0 s
        These are estimates for 500 partitions on a broker and broker.session.timeout.ms = 9000, from measurements
          with 6 and 500 partitions. They assume that the active controller survives. The last two columns are for
          clients that connect after the failure, with Tanist.
        Producers that were connected to a broker that hangs wait for their own timeout, also without Tanist: 30 s in
          Java (request.timeout.ms), 60 s in librdkafka (socket.timeout.ms). Consumer groups can wait longer. To free
          them sooner, set isolate.command: a program that resets the connections of that broker, or ends it.
        This cluster does not let Tanist take a failed broker out of the ISR (Duplicate partition). Tanist then only
          elects new leaders: reads and writes with acks=1 work again at once, but writes with acks=all wait until
          Kafka itself removes the broker.

        If a whole host is lost
        A host that loses its power or network closes no connection. New leaders then do not help running applications
          until their own timeouts end. Tanist cannot see the settings of clients. Details: docs/guides/lost-host.md

        # Producers and consumers: Java
        request.timeout.ms=3000
        socket.connection.setup.timeout.ms=2000

        # Consumers, and producers without transactions: librdkafka
        socket.timeout.ms=3000
        socket.connection.setup.timeout.ms=2000

        # Transactional producers: librdkafka
        socket.connection.setup.timeout.ms=2000

        # Tanist: tanist.toml, in the section [act]
        replace_silent_after = "3s"

          gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With these
                    settings and Kafka alone, they paused for about 10 s.
          price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                    enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait more than
                    2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).
                  Tanist then replaces a silent leader before Kafka would. If that leader is only cut off, with
                    producers on its side, the election deletes the records that it has acknowledged meanwhile with
                    acks=1.
          limit   Transactions can still wait 30 s for their coordinator, and in librdkafka 60 s for the lost host. Do
                    not shorten socket.timeout.ms for transactional producers: that can cause a fatal error.

        If the host had the active controller, brokers with default timeouts forward Tanist's requests to it for 30 s.
          Tanist is then no faster than Kafka alone.
    "#]]
    .assert_eq(&first_part(&[(Ability::RemoveFromIsr, refused)]));
}

#[test]
fn doctor_says_what_happens_without_permission_to_fail_over() {
    let missing = [Ability::MoveLeadership, Ability::RemoveFromIsr]
        .map(|ability| (ability, Access::MissingPermission));
    expect![[r#"
        Tanist leaves failovers to Kafka, because its user lacks Alter on the cluster (act.mode is "auto" on the
          running node).
        Kafka cluster MkU3OEVBNTcwNTJENDM2Qg: 3 brokers, 12 topics that this user may see. Tanist asked kafka-1:9092
          and changed nothing.
        Three Tanist nodes cost an average broker about 2 % of a core while the cluster is idle, and 4 % if all
          partitions get some records and topics come and go.

        If a broker fails, running producers with default timeouts wait
        FAILURE                 WITHOUT TANIST  WITH TANIST     NEW CLIENTS: ACKS=ALL  OTHER REQUESTS
        the process dies        about 10 s      about 10 s      about 10 s             about 10 s
        the process hangs       about 60 s      about 60 s      about 10 s             about 10 s
        the host is lost        about 60 s      about 60 s      about 10 s             about 10 s
        clients cannot connect  until repaired  until repaired  until repaired         until repaired
        the disk hangs          until repaired  until repaired  until repaired         until repaired
        followers cannot fetch  until repaired  until repaired  until repaired         until repaired
        These are estimates for 500 partitions on a broker and broker.session.timeout.ms = 9000, from measurements
          with 6 and 500 partitions. They assume that the active controller survives. The last two columns are for
          clients that connect after the failure, with Tanist.
        Producers that were connected to a broker that hangs wait for their own timeout, also without Tanist: 30 s in
          Java (request.timeout.ms), 60 s in librdkafka (socket.timeout.ms). Consumer groups can wait longer. To free
          them sooner, set isolate.command: a program that resets the connections of that broker, or ends it.

        A fast failover takes a failed broker out of the ISRs. Writes with acks=all then continue at once, instead of
          waiting 9 s or more for Kafka. It has two risks. First, Kafka does not document the request: other forms of
          it have halted controllers, and a patch release can change it. Second, in a rare race, Kafka drops the
          failed broker from some or all replica lists, instead of only the ISR. Tanist alerts you and adds it back.
          No acks=all record is lost.
        It is tested on Kafka 4.4, which this broker runs. To send only documented requests:
          tanist change setting act.fast_failover=never

        What would help
          Grant Alter on the cluster, so that Tanist can move leadership and take a failed broker out of the ISR.
          `tanist doctor --acls` prints the commands that grant missing permissions.

        If a whole host is lost
        A host that loses its power or network closes no connection. New leaders then do not help running applications
          until their own timeouts end. Tanist cannot see the settings of clients. Details: docs/guides/lost-host.md

        # Producers and consumers: Java
        request.timeout.ms=3000
        socket.connection.setup.timeout.ms=2000

        # Consumers, and producers without transactions: librdkafka
        socket.timeout.ms=3000
        socket.connection.setup.timeout.ms=2000

        # Transactional producers: librdkafka
        socket.connection.setup.timeout.ms=2000

        # Tanist: tanist.toml, in the section [act]
        replace_silent_after = "3s"

          gain    In trials with librdkafka and mode auto, writes paused for about 5 s instead of 61 s. With these
                    settings and Kafka alone, they paused for about 10 s.
          price   Clients repeat more requests on a slow cluster. Producers then write duplicates unless
                    enable.idempotence=true, which is not the default in librdkafka. Consumers must not wait more than
                    2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).
                  Tanist then replaces a silent leader before Kafka would. If that leader is only cut off, with
                    producers on its side, the election deletes the records that it has acknowledged meanwhile with
                    acks=1.
          limit   Transactions can still wait 30 s for their coordinator, and in librdkafka 60 s for the lost host. Do
                    not shorten socket.timeout.ms for transactional producers: that can cause a fatal error.

        If the host had the active controller, brokers with default timeouts forward Tanist's requests to it for 30 s.
          Tanist is then no faster than Kafka alone.
    "#]]
    .assert_eq(&first_part(&missing));
}
