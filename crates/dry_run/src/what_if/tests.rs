use expect_test::{Expect, expect};

use super::*;
use tanist_failover::fixture::{PLAIN, crashed, parse};
use tanist_failover::policy::Mode;
use tanist_model::answer::impact::BrokerTrouble;
use tanist_model::audit::record::RECORD_VERSION;
use tanist_model::basics::ids::ControllerId;
use tanist_model::failover::snapshot::IsolationLimits;
use tanist_model::kafka::hidden::HiddenPartitions;
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::readings::Readings;
use tanist_text::render::{self, Style};

const SIX: &str = "broker b1 rack a\n\
                   broker b2 rack b\n\
                   broker b3 rack c\n\
                   broker b4 rack a\n\
                   broker b5 rack b\n\
                   broker b6 rack c\n\
                   p0..p3 led b1 of 1,2,3 isr 1,2,3 min 2\n\
                   p4..p7 led b4 of 4,2,3 isr 4,2,3\n\
                   p8..p9 led b2 of 2,3,1 isr 2,3,1\n\
                   p10..p11 led b5 of 5,6,4 isr 5,6,4\n\
                   grows p8 100 50000\n";

fn cluster(text: &str) -> ClusterSnapshot {
    let (snapshot, policy) = parse(text);
    let mut cluster = ClusterSnapshot::new(
        snapshot,
        FreshFailures::default(),
        &Readings::default(),
        &policy,
        0,
    );
    cluster.controllers = [ControllerId(9)].into();
    cluster
}

/// Reads a question such as "b1 rack:a".
fn ask(cluster: &ClusterSnapshot, failed: &str, fault: BrokerFailure) -> OperatorResponse {
    let failed = failed
        .split_whitespace()
        .map(|target| target.parse().unwrap())
        .collect();
    answer(
        cluster,
        &WhatIf {
            failed,
            fault,
            ..WhatIf::default()
        },
        |_, _| (),
    )
}

fn view(cluster: &ClusterSnapshot, failed: &str, fault: BrokerFailure) -> WhatIfView {
    let OperatorResponse::WhatIf(view) = ask(cluster, failed, fault) else {
        panic!("{failed} is unknown")
    };
    *view
}

fn shows(answer: &OperatorResponse, expected: &Expect) {
    expected.assert_eq(&render::answer(answer, Style::plain(120)));
}

/// Returns the sentences before the first table.
fn verdict(cluster: &ClusterSnapshot, failed: &str, fault: BrokerFailure) -> String {
    let text = render::answer(&ask(cluster, failed, fault), Style::plain(200));
    format!("{}\n\n", text.split("\n\n").next().unwrap().trim_end())
}

#[test]
fn only_details_show_scores() {
    for details in [false, true] {
        let question = WhatIf {
            failed: ["rack:a".parse().unwrap()].into(),
            details,
            ..WhatIf::default()
        };
        let forecast = answer(&cluster(SIX), &question, |_, _| ());
        let text = render::answer(&forecast, Style::plain(200));
        assert_eq!(text.contains("score 460"), details, "{text}");
    }
}

#[test]
fn second_broker_of_a_rack_sees_the_plan_for_the_first() {
    shows(
        &ask(&cluster(SIX), "rack:a", BrokerFailure::Crash),
        &expect![[r#"
            If rack a fails now, running applications wait about 1 s, but no topic stops for good.
            Tanist acts by itself, and writes of new clients work again after about 0.2 s. Without it, Kafka replaces the leaders
              after about 8.9 s.
            It is not known where Kafka's controllers run. This assumes that the active one and a majority survive.
            This assumes that Tanist's own nodes run elsewhere (node.shares_host_with).
            If a host loses its power or network, clients wait longer: see `tanist whatif rack:a --fault hang`.
            One more failure would then stop writes to 12 partitions of t1.

                                             KAFKA ALONE  WITH TANIST
            Running applications wait        about 8.9 s  about 1 s
            New clients wait                 about 8.9 s  about 0.2 s
            Partitions without a leader      0            0
            Partitions that refuse acks=all  0            0
            Most leaders on one broker       10           6

            What Tanist decides
              b1 and b4: Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately; take b4 out of the
                ISR of 6 partitions and elect new leaders immediately; reorder the replicas of 4 partitions after the previous step.

            PARTITIONS  NOW  KAFKA ALONE  WITH TANIST  LAST KNOWN LAG (BEST FIRST)
            t1-1..3     b1   b2           b3           b3 (rack c, 0 records behind), b2 (rack b, 0 records behind)
            t1-5..7     b4   b2           b3           b3 (rack c, 0 records behind), b2 (rack b, 0 records behind)
            t1-0        b1   b2           b2           b2 (rack b, 0 records behind), b3 (rack c, 0 records behind)
            t1-4        b4   b2           b2           b2 (rack b, 0 records behind), b3 (rack c, 0 records behind)

            BROKER  RACK  LEADS NOW  KAFKA ALONE  WITH TANIST
            b1      a     4          0            0
            b4      a     4          0            0
            b3      c     0          0            6
            b2      b     2          10           4
            The traffic is not known yet: Tanist measures it during its first minute.

            This is a dry run on the cluster as it was at 1970-01-01 00:00:00 UTC. It has changed nothing. Times are estimates.
        "#]],
    );
}

#[test]
fn new_replica_is_eligible_before_its_log_end_offset_is_read() {
    let leaders = |cluster: &ClusterSnapshot| view(cluster, "b1", BrokerFailure::Crash).leaders;
    let mut partly_read = cluster(&format!("{SIX}ends p0..p3 1=1000 3=1000"));
    assert_eq!(leaders(&partly_read), leaders(&cluster(SIX)));
    assert!(
        verdict(&partly_read, "b1", BrokerFailure::Crash)
            .contains("no recent log end offsets of 4 new or idle replicas")
    );

    partly_read
        .snapshot
        .missing
        .insert(MissingData::LogEndOffsets(BrokerId(2)));
    assert!(
        leaders(&partly_read)
            .iter()
            .all(|group| group.with_tanist == Some(BrokerId(3)))
    );
}

#[test]
fn brokers_that_share_a_partition_are_replaced_together() {
    let view = view(
        &cluster(&format!("{SIX}p12 led b4 of 4,1,2 isr 4,1,2")),
        "rack:a",
        BrokerFailure::Crash,
    );
    let decided = view
        .decisions
        .iter()
        .map(|decision| (decision.broker.0, &decision.conclusion.reaction));

    assert_eq!(
        decided.collect::<Vec<_>>(),
        [(1, &ActionSummary::Acts), (4, &ActionSummary::Acts)]
    );
}

#[test]
fn guard_holds_back_if_two_racks_fail() {
    shows(
        &ask(&cluster(SIX), "b1 b2", BrokerFailure::Hang),
        &expect![[r#"
            If b1 and b2 hang or lose power now, 6 partitions of t1 refuse writes with acks=all. For other partitions, running
              applications wait about 60 s.
            Tanist does not act, and Kafka replaces the leaders after about 9 s.
            Connected producers wait for their own timeout: by default 60 s in librdkafka, and 30 s in Java. Consumer groups can
              wait longer. For shorter timeouts, see `tanist doctor`.
            It is not known where Kafka's controllers run. This assumes that the active one and a majority survive.
            This assumes that Tanist's own nodes run elsewhere (node.shares_host_with).
            One more failure would then stop writes to 4 partitions of t1.
            To see why these topics stop, and how to prevent it: tanist risks

                                             KAFKA ALONE  WITH TANIST
            Running applications wait        about 60 s   about 60 s
            New clients wait                 about 9 s    about 9 s
            Partitions without a leader      0            0
            Partitions that refuse acks=all  6            6
            Most leaders on one broker       6            6

            TOPIC  WITHOUT LEADER  REFUSE ACKS=ALL
            t1     0               6

            What Tanist decides
              b1 and b2: Tanist does not act: 2 brokers are unreachable at once, in different racks (a and b), so the network may be
                the reason: check the network first.

            PARTITIONS  NOW  KAFKA ALONE  WITH TANIST  LAST KNOWN LAG (BEST FIRST)
            t1-0..2     b1   b3           b3           b3 (rack c, 0 records behind)
            t1-8..9     b2   b3           b3           b3 (rack c, 0 records behind)
            t1-3        b1   b3           b3           b3 (rack c, 0 records behind)

            BROKER  RACK  LEADS NOW  KAFKA ALONE  WITH TANIST
            b1      a     4          0            0
            b2      b     2          0            0
            b3      c     0          6            6
            The traffic is not known yet: Tanist measures it during its first minute.

            This is a dry run on the cluster as it was at 1970-01-01 00:00:00 UTC. It has changed nothing. Times are estimates.
        "#]],
    );
}

#[test]
fn each_fault_gets_its_finding() {
    use BrokerFailure::{ClientsCutOff, Crash, DiskStalled, FollowersCutOff, Hang};
    let cluster = cluster(SIX);
    let mut text = String::new();
    for fault in [Crash, Hang, DiskStalled, FollowersCutOff, ClientsCutOff] {
        let finding = view(&cluster, "b1", fault).decisions[0]
            .conclusion
            .finding
            .unwrap();
        assert_eq!(BrokerFailure::from_finding(finding), Some(fault));
        text += &verdict(&cluster, "b1", fault);
    }

    expect![[r#"
        If b1 fails now, running applications wait about 1 s, but no topic stops for good.
        Tanist acts by itself, and writes of new clients work again after about 0.2 s. Without it, Kafka replaces the leaders after about 8.9 s.
        If a host loses its power or network, clients wait longer: see `tanist whatif b1 --fault hang`.
        One more failure would then stop writes to 6 partitions of t1.

        If b1 hangs or loses power now, running applications wait about 60 s, but no topic stops for good.
        Tanist acts by itself, and writes of new clients work again after about 8.9 s. Without it, Kafka replaces the leaders after about 8.9 s.
        Connected producers wait for their own timeout: by default 60 s in librdkafka, and 30 s in Java. Consumer groups can wait longer. For shorter timeouts, see `tanist doctor`.
        It is not known where Kafka's controllers run. This assumes that the active one and a majority survive.
        This assumes that Tanist's own nodes run elsewhere (node.shares_host_with).
        One more failure would then stop writes to 6 partitions of t1.

        If b1 has a disk that hangs now, running applications wait about 60 s, but no topic stops for good.
        Tanist acts by itself, and writes of new clients work again after about 3.2 s. Without it, Kafka does not notice this failure.
        Connected producers wait for their own timeout: by default 60 s in librdkafka, and 30 s in Java. Consumer groups can wait longer. For shorter timeouts, see `tanist doctor`.
        Tanist sees a disk that hangs only while clients write to it.
        One more failure would then stop writes to 6 partitions of t1.

        If b1 is cut off from followers now, running applications wait about 6.2 s, but no topic stops for good.
        Tanist acts by itself, and writes work again after about 6.2 s. Without it, Kafka does not notice this failure.

        If b1 is cut off from clients now, running applications wait about 60 s, but no topic stops for good.
        Tanist acts by itself, and writes of new clients work again after about 15.2 s. Without it, Kafka does not notice this failure.
        Connected producers wait for their own timeout: by default 60 s in librdkafka, and 30 s in Java. Consumer groups can wait longer. For shorter timeouts, see `tanist doctor`.
        This assumes that Tanist cannot connect either. If it can, its plan waits for an approval.

    "#]].assert_eq(&text);
}

#[test]
fn plan_that_does_not_run_by_itself_saves_nothing() {
    let mut observing = cluster(SIX);
    observing.policy.mode = Mode::Observe;
    let mut approving = cluster(SIX);
    approving.policy.mode = Mode::Approve;
    let cases = [
        (observing, "b1", BrokerFailure::DiskStalled),
        (
            cluster(&format!("{SIX}paused")),
            "b1",
            BrokerFailure::ClientsCutOff,
        ),
        (approving, "b2", BrokerFailure::FollowersCutOff),
    ];

    assert!(
        cases
            .iter()
            .all(|(cluster, failed, fault)| !view(cluster, failed, *fault).is_safe())
    );
    expect![[r#"
        If b1 has a disk that hangs now, 4 partitions of t1 refuse writes with acks=all.
        The mode is observe, so Tanist only records its plan, and Kafka does not notice this failure. With that plan, writes of new clients would work again after about 3.2 s.
        Connected producers wait for their own timeout: by default 60 s in librdkafka, and 30 s in Java. Consumer groups can wait longer. For shorter timeouts, see `tanist doctor`.
        Tanist sees a disk that hangs only while clients write to it.
        One more failure would then stop writes to 2 partitions of t1.

        If b1 is cut off from clients now, 4 partitions of t1 have no leader.
        Tanist does not act, and Kafka does not notice this failure.
        This assumes that Tanist cannot connect either. If it can, its plan waits for an approval.

        If b2 is cut off from followers now, 2 partitions of t1 refuse writes with acks=all.
        Tanist's plan waits for an approval, and Kafka does not notice this failure.

    "#]].assert_eq(&cases.map(|(cluster, failed, fault)| verdict(&cluster, failed, fault)).concat());
}

#[test]
fn broker_with_a_gray_failure_takes_over_nothing() {
    let view = view(&cluster(SIX), "b1 b2", BrokerFailure::FollowersCutOff);
    assert!(
        view.leaders
            .iter()
            .all(|group| group.with_tanist == Some(BrokerId(3))),
        "{:?}",
        view.leaders
    );
}

#[test]
fn times_are_those_of_the_slowest_partition_and_client() {
    let isolating = |text: &str| {
        let mut cluster = cluster(text);
        let limits = IsolationLimits {
            after: Duration::from_secs(10),
            dispensable: [BrokerId(1)].into(),
        };
        cluster.snapshot.constraints.isolation = Some(limits);
        cluster
    };

    let isolates = |text: &str, failed| {
        view(&isolating(text), failed, BrokerFailure::Hang)
            .isolates_after
            .is_some()
    };
    assert!(
        !isolates(SIX, "b2")
            && !isolates(SIX, "rack:a")
            && !isolates(&format!("{SIX}paused"), "b1")
    );

    let mut active = cluster(SIX);
    active.controllers = [1, 2, 3].map(ControllerId).into();
    active.snapshot.controller = Some(ControllerId(1));
    let cases = [
        (isolating(SIX), BrokerFailure::Hang),
        (
            cluster(&format!("{SIX}p12 led b1 of 1,2,3,4 isr 1,2,3")),
            BrokerFailure::Crash,
        ),
        (
            cluster(&SIX.replace("min 2", "min 1")),
            BrokerFailure::FollowersCutOff,
        ),
        (active, BrokerFailure::Crash),
    ];

    expect![[r#"
        If b1 hangs or loses power now, running applications wait about 11 s (about 60 s if isolate.command cannot reach the host), but no topic stops for good.
        Tanist acts by itself, and writes of new clients work again after about 8.9 s. Without it, Kafka replaces the leaders after about 8.9 s.
        Connected producers wait for their own timeout: by default 60 s in librdkafka, and 30 s in Java. Consumer groups can wait longer. For shorter timeouts, see `tanist doctor`.
        It is not known where Kafka's controllers run. This assumes that the active one and a majority survive.
        This assumes that Tanist's own nodes run elsewhere (node.shares_host_with).
        After 10 s, Tanist runs isolate.command to free connected clients. That cannot be undone.
        One more failure would then stop writes to 6 partitions of t1.

        If b1 fails now, running applications wait about 8.9 s, but no topic stops for good.
        Tanist acts by itself, and writes work again after about 8.9 s. Without it, Kafka replaces the leaders after about 8.9 s.
        If a host loses its power or network, clients wait longer: see `tanist whatif b1 --fault hang`.
        One more failure would then stop writes to 7 partitions of t1.

        If b1 is cut off from followers now, running applications wait about 6.2 s, but no topic stops for good.
        Tanist acts by itself, and writes work again after about 6.2 s. Without it, Kafka shrinks the ISRs after about 40 s.

        If b1 fails now, running applications wait about 4.2 s, but no topic stops for good.
        Tanist acts by itself, and writes work again after about 4.2 s. Without it, Kafka replaces the leaders after about 10.9 s.
        Kafka's active controller fails too. All times include the election of a new one.
        If a host loses its power or network, clients wait longer: see `tanist whatif b1 --fault hang`.
        One more failure would then stop writes to 6 partitions of t1.

    "#]].assert_eq(&cases.map(|(cluster, fault)| verdict(&cluster, "b1", fault)).concat());
}

#[test]
fn first_sentence_has_the_wait_of_running_applications() {
    let headline = |cluster: &ClusterSnapshot, failed: &str, fault| {
        render::answer::what_if::headline(&view(cluster, failed, fault))
    };
    let mut six = cluster(SIX);
    assert!(headline(&six, "b1", BrokerFailure::Hang).contains("wait about 60 s"));
    assert!(headline(&six, "b1", BrokerFailure::Crash).contains("wait about 1 s"));

    six.policy.mode = Mode::Observe;
    assert!(headline(&six, "b1", BrokerFailure::Crash).contains("wait about 8.9 s"));
}

#[test]
fn stopped_internal_topic_stops_transactions_or_groups() {
    let headline = |name: &str, partitions: &str| {
        let mut cluster = cluster(&format!("broker b1\nbroker b2\n{partitions}"));
        let metadata = std::sync::Arc::make_mut(&mut cluster.snapshot.metadata);
        for topic in metadata.topics.values_mut() {
            name.clone_into(&mut topic.name);
        }
        render::answer::what_if::headline(&view(&cluster, "b1", BrokerFailure::Crash))
    };

    let both_needed = "p0..p3 led b1 of 1,2 isr 1,2 min 2\n";
    expect!["If b1 fails now, 4 partitions of __transaction_state refuse writes with acks=all. All transactional producers stop, whatever topics they write to."]
        .assert_eq(&headline(TRANSACTIONS_TOPIC, both_needed));
    let one_replica = "p0 led b1 of 1 isr 1 min 1\np1..p3 led b2 of 2 isr 2\n";
    expect!["If b1 fails now, 1 partition of __consumer_offsets has no leader. About 25 % of the consumer groups can neither commit nor rebalance, whatever topics they read."]
        .assert_eq(&headline(OFFSETS_TOPIC, one_replica));
    assert!(!headline("orders", both_needed).contains("whatever"));
}

#[test]
fn no_time_is_promised_if_no_partition_recovers() {
    for failed in ["b1 b2 b3", "b1 b2"] {
        let text = verdict(&cluster(PLAIN), failed, BrokerFailure::Crash);
        assert!(text.contains("No failover helps"), "{text}");
        assert!(!text.contains("about"), "{text}");
    }
}

#[test]
fn silent_active_controller_needs_short_broker_timeouts() {
    let mut combined = cluster(SIX);
    combined.controllers = [1, 2, 3].map(ControllerId).into();
    combined.snapshot.controller = Some(ControllerId(1));
    let wait_ms = |view: &WhatIfView| view.outage.unwrap().acks_all.time().unwrap().as_millis();

    let blocked = view(&combined, "b1", BrokerFailure::Hang);
    assert_eq!(blocked.controllers, ControllersAfter::ForwardingBlocked);
    assert_ne!(blocked.reaction(), Some(&ActionSummary::Acts));
    assert_eq!(wait_ms(&blocked), 10_900);
    assert_eq!(wait_ms(&view(&combined, "b1", BrokerFailure::Crash)), 4_200);

    combined.forwarding_timeout = Duration::from_secs(2);
    combined.policy.act.replace_silent_after = Duration::from_secs(3);
    assert_eq!(wait_ms(&view(&combined, "b1", BrokerFailure::Hang)), 4_200);
}

#[test]
fn unknown_controllers_are_named() {
    let mut six = cluster(SIX);
    assert!(verdict(&six, "b1", BrokerFailure::Hang).contains("not known where"));

    six.controllers.clear();
    assert!(!view(&six, "b1", BrokerFailure::Crash).is_safe());
}

#[test]
fn broker_without_a_rack_makes_the_answer_for_racks_unknown() {
    let mixed = cluster(&SIX.replace("b6 rack c", "b6"));
    assert!(view(&mixed, "b1", BrokerFailure::Crash).is_safe());
    assert!(!view(&mixed, "rack:a", BrokerFailure::Crash).is_safe());
    assert!(verdict(&mixed, "rack:a", BrokerFailure::Crash).contains("b6 has no rack"));
    expect![[r#"
        It is not known whether topics stop if one broker or rack fails.
        b6 has no rack, so it is not known what stops if a rack fails. Set broker.rack on each broker that lacks it, and restart that broker.

    "#]]
    .assert_eq(&verdict(&mixed, "", BrokerFailure::Crash));
}

#[test]
fn cluster_without_racks_gets_an_answer_only_for_brokers() {
    let rackless =
        cluster("broker b1\nbroker b2\nbroker b3\np0..p3 led b1 of 1,2,3 isr 1,2,3 min 2\n");
    expect![[r#"
        If any one broker fails, running applications wait up to about 1 s, but no further topic stops for good. For a rack, this is not known: the brokers have no rack, or all the same one.

    "#]]
    .assert_eq(&verdict(&rackless, "", BrokerFailure::Crash));
}

#[test]
fn rack_with_two_nodes_gets_no_failover() {
    let shared = cluster(&format!("{SIX}n2 no-vote b1\nn3 no-vote b4"));
    let view = view(&shared, "rack:a", BrokerFailure::Hang);
    assert_eq!(view.lost_nodes, Some([NodeId(2), NodeId(3)].into()));
    assert!(!view.decisions.iter().any(has_plan_to_run));
}

#[test]
fn failure_of_a_broker_with_hidden_replicas_is_not_safe() {
    let mut cluster = cluster(PLAIN);
    cluster.hidden_partitions = Some(HiddenPartitions {
        topics: [("payroll".to_owned(), 2)].into(),
        brokers: [BrokerId(3)].into(),
    });

    assert!(view(&cluster, "b1", BrokerFailure::Crash).is_safe());
    assert!(!view(&cluster, "b3", BrokerFailure::Crash).is_safe());
    let anonymous = cluster.anonymous().to_text().unwrap();
    assert!(!anonymous.contains("payroll"), "{anonymous}");
}

#[test]
fn state_of_the_cluster_counts() {
    let mut after_crash = cluster(&crashed(""));
    after_crash
        .failures
        .troubles
        .insert(BrokerId(1), BrokerTrouble::Down);
    let mut unknown = cluster(PLAIN);
    unknown.snapshot.missing.insert(MissingData::MinIsr);
    assert!(!view(&unknown, "b1", BrokerFailure::Crash).is_safe());
    let mut combined = cluster(SIX);
    combined.controllers = [1, 2, 4].map(ControllerId).into();
    let thin = cluster(&format!(
        "{PLAIN}p6 led b2 of 2 isr 2\np7 led b1 of 1,2,3 isr 1,2"
    ));

    let cases = [
        (&after_crash, "b1"),
        (&after_crash, "b2"),
        (&unknown, "b1"),
        (&combined, "rack:a"),
        (&thin, "b2"),
        (&thin, "b9"),
    ];
    expect![[r#"
        b1 is already down, so nothing else stops because of it.
        6 partitions of t1 accept no writes already: see `tanist status`.
        6 partitions of t1 accept writes again then, because other brokers lead them.

        If b2 fails now, 6 partitions of t1 refuse writes with acks=all.
        6 partitions of t1 accept no writes already: see `tanist status`.
        No failover helps: these writes fail until enough brokers are back.
        To see why these topics stop, and how to prevent it: tanist risks

        If b1 fails now, running applications wait about 1 s, but it is not known whether topics stop for good.
        Tanist does not know min.insync.replicas of all topics, so more can stop. It needs the DescribeConfigs permission, and up to 30 s for a new topic.
        Tanist acts by itself, and writes of new clients work again after about 0.2 s. Without it, Kafka replaces the leaders after about 8.9 s.
        If a host loses its power or network, clients wait longer: see `tanist whatif b1 --fault hang`.
        One more failure would then stop writes to 6 partitions of t1.

        If rack a fails now, 8 partitions of t1 have no leader, and 4 partitions of t1 refuse writes with acks=all.
        No failover helps: these writes fail until enough brokers are back.
        Kafka's controllers run on these brokers, and lose their majority. Neither Kafka nor Tanist can then elect a leader.
        This assumes that Tanist's own nodes run elsewhere (node.shares_host_with).
        To see why these topics stop, and how to prevent it: tanist risks

        If b2 fails now, 1 partition of t1 has no leader, and 1 partition of t1 refuses writes with acks=all. For other partitions, running applications wait about 1 s.
        Tanist acts by itself, and the other writes of new clients work again after about 0.2 s. Without it, Kafka shrinks the ISRs after about 8.9 s.
        If a host loses its power or network, clients wait longer: see `tanist whatif b2 --fault hang`.
        One more failure would then stop writes to 6 partitions of t1.
        To see why these topics stop, and how to prevent it: tanist risks

        the cluster has no b9, only b1, b2, b3, rack:a, rack:b, rack:c

    "#]].assert_eq(&cases.map(|(cluster, failed)| verdict(cluster, failed, BrokerFailure::Crash)).concat());
}

#[test]
fn single_failures_are_listed_with_the_worst_first() {
    let cluster = cluster(&format!(
        "{SIX}p12 led b3 of 3,6,1 isr 3,6,1\np13 led b5 of 5 isr 5"
    ));
    shows(
        &ask(&cluster, "", BrokerFailure::Crash),
        &expect![[r#"
            3 of 9 single failures stop partitions. The worst is if rack b fails.

            FAILS   WITHOUT LEADER  REFUSE ACKS=ALL  LEADERS  KAFKA ALONE  WITH TANIST  TANIST
            rack b  1               0                5        about 8.9 s  about 1 s    acts
            b5      1               0                3        about 8.9 s  about 1 s    acts
            rack c  0               1                1        about 8.9 s  about 1 s    acts
            rack a  0               0                8        about 8.9 s  about 1 s    acts
            b1      0               0                4        about 8.9 s  about 1 s    acts
            b4      0               0                4        about 8.9 s  about 1 s    acts
            b2      0               0                2        about 8.9 s  about 1 s    acts
            b3      0               0                1        about 8.9 s  about 1 s    acts
            b6      0               0                0        about 8.9 s  about 0.2 s  acts

            The times say how long running applications wait for partitions that do not stop. Kafka's controllers and Tanist's nodes
              fail too only if they are known to share a broker's host.
            Details of the worst: tanist whatif rack:b
            This is a dry run on the cluster as it was at 1970-01-01 00:00:00 UTC. It has changed nothing. Times are estimates.
        "#]],
    );
}

#[test]
fn file_gives_the_same_cluster_or_says_why_not() {
    let cluster = cluster(SIX);
    let text = cluster.to_text().unwrap();
    let read = |text: &str| ClusterSnapshot::from_file_content(text.as_bytes());
    assert_eq!(read(&text), Ok(cluster));
    assert_eq!(
        read(&text[..text.len() / 2]),
        Err(SnapshotFileError::Damaged)
    );
    assert_eq!(
        read(&text.replace("\"min_isr\":2", "\"min_isr\":1")),
        Err(SnapshotFileError::Damaged)
    );

    assert_eq!(
        read(&text.replacen(
            &format!("\"version\":{RECORD_VERSION}"),
            "\"version\":99",
            1
        )),
        Err(SnapshotFileError::OtherVersion(99))
    );
    for other in ["", "{}", "\u{0}\n\n"] {
        assert_eq!(read(other), Err(SnapshotFileError::OtherFormat));
    }
}

#[test]
fn anonymous_snapshot_has_no_names_and_the_same_leaders() {
    let mut named = cluster(&SIX.replace("rack ", "rack secret-"));
    let metadata = std::sync::Arc::make_mut(&mut named.snapshot.metadata);
    metadata.cluster.0 = "secret".to_owned();
    metadata
        .topics
        .values_mut()
        .for_each(|topic| topic.name = "secret".to_owned());
    for seen in named
        .snapshot
        .reports
        .values_mut()
        .flat_map(|received| received.report.brokers.values_mut())
    {
        seen.listener.0 = "secret".into();
    }

    named.policy.change.owners.insert(
        "secret*".to_owned(),
        tanist_model::change::request::TopicOwner::Strimzi,
    );
    named
        .policy
        .llm
        .rules
        .push("Keep secret for a week.".parse().unwrap());

    let anonymous = named.clone().anonymous();
    assert!(!anonymous.to_text().unwrap().contains("secret"));
    let leaders = |cluster, rack| {
        let leaders = view(cluster, rack, BrokerFailure::Crash).leaders;
        let text = serde_json::to_string(&leaders).unwrap();
        text.replace("secret-b", "r2").replace("secret-c", "r3")
    };
    assert_eq!(
        leaders(&anonymous, "rack:r1"),
        leaders(&named, "rack:secret-a")
    );
}
