//! Which alerts follow from a situation, when they do, and which node sends them to people.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fixtures::{FOLLOWER, GONE, auto, failing_over, fence};
use super::world::{VICTIM, World};
use crate::event::{Event, GroupSummary, NodeRole, PauseFile};
use tanist_failover::fixture::{hidden_payroll_on, log_dir, log_dirs_reading};
use tanist_failover::policy::Policy;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, NodeId, Term};
use tanist_model::failover::observation::{Fact, ProbeError, ProbeKind};
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_text::render::alerts::AlertText;
use tanist_text::render::answer::groups::GroupAlerts;

fn groups_read(alerts: GroupAlerts) -> Event {
    Event::GroupsRead(GroupSummary {
        alerts,
        ..GroupSummary::default()
    })
}

fn line(alert: &Notification) -> String {
    format!("{:?} {}: {}", alert.level, alert.key, alert.title)
}

/// Returns the active alerts.
fn active(world: &World) -> Vec<String> {
    world.controller.state().alerts.values().map(line).collect()
}

/// Returns each alert when it began or changed, and the keys of those that ended.
fn history(world: &World) -> Vec<String> {
    world.find(|body| match body {
        Body::Alert { alert } => Some(line(alert)),
        Body::AlertEnded { key } => Some(format!("{key} ended")),
        _ => None,
    })
}

#[test]
fn reading_without_a_response_raises_a_ticket() {
    let mut world = auto();
    let refused = world.refused_readings.clone();
    world
        .refused_readings
        .retain(|probe| *probe != ProbeKind::TopicSettings);
    world.late_ends.insert(BrokerId(2));
    world.commit_for_seconds(260);
    assert_eq!(active(&world), [""; 0]);

    world.commit_for_seconds(45);
    let alert = format!("{:?}", world.controller.state().alerts["readings"]);
    let expected = "n1 cannot read the log end offsets of b2; the log directories of b2; the \
                    topic settings; the broker settings of b2.";
    assert!(alert.contains(expected), "{alert}");

    world.refused_readings = refused;
    world.late_ends.clear();
    world.commit_for_seconds(95);
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn problem_raises_an_alert_if_it_lasts() {
    let check = |peers: &'static str, early: u64, late: u64, expected: &str| {
        let mut world = auto();
        world.peers_say(peers);
        world.commit_for_seconds(early);
        assert_eq!(active(&world), [""; 0], "{peers}");
        world.commit_for_seconds(late - early);
        assert_eq!(active(&world).join("; "), expected, "{peers}");
    };
    let doubting = "n2 local-health 8\nn3 local-health 8\n";

    check(
        doubting,
        8,
        15,
        "Ticket nodes-abstain: too few Tanist nodes vote, so Tanist cannot fail over",
    );
    let denied = "n2 sees b1 denied 60s\nn3 sees b1 denied 60s\n";
    check(
        denied,
        8,
        15,
        "Ticket inc-4: the Tanist nodes cannot judge b1",
    );

    let split = "n2 sees b1 timed-out 4s sent 5s\n";
    check(
        split,
        8,
        15,
        "Ticket inc-4: the Tanist nodes disagree about b1",
    );
    let behind = "n2 metadata b1 lagging 99 records 99\nn3 metadata b1 lagging 99 records 99\n";
    check(
        behind,
        8,
        15,
        "Ticket inc-4: 6 partitions refuse acks=all writes: b1 lags in the metadata log",
    );
}

#[test]
fn failing_new_connections_page_if_no_broker_accepts_any() {
    let title_for = |peers: &'static str| {
        let mut world = auto();
        world.peers_say(peers);
        world.commit_for_seconds(15);
        active(&world).join("; ")
    };
    assert_eq!(
        title_for("n2 cannot-connect b1\n"),
        "",
        "one node alone may be the reason"
    );

    let one = "n2 cannot-connect b1\nn3 cannot-connect b1\n";
    assert_eq!(
        title_for(one),
        "Ticket connections: new connections to b1 fail"
    );
    let all = "n2 cannot-connect b1\n\
               n3 cannot-connect b1\n\
               n2 cannot-connect b2\n\
               n3 cannot-connect b2\n\
               n2 cannot-connect b3\n\
               n3 cannot-connect b3\n";

    assert_eq!(
        title_for(all),
        "Page connections: new connections to all brokers fail"
    );
}

#[test]
fn repeated_pauses_raise_a_ticket() {
    let mut world = auto();
    world.peers_say("n2 pauses b1 2\nn3 pauses b1 4\n");
    world.commit_for_seconds(15);
    assert_eq!(active(&world), [""; 0]);
    world.peers_say("n2 pauses b1 3\nn3 pauses b1 4\n");
    world.commit_for_seconds(1);
    assert_eq!(
        active(&world),
        ["Ticket pauses-b1: b1 keeps pausing for seconds"]
    );
}

#[test]
fn slow_responses_raise_a_ticket_with_the_delay() {
    let mut world = auto();
    world.peers_say("n2 slow-responses b1 1s\nn3 slow-responses b1 1500ms\n");
    world.commit_for_seconds(55);
    assert_eq!(active(&world), [""; 0]);
    world.commit_for_seconds(10);
    assert_eq!(
        active(&world),
        ["Ticket slow-responses: requests to b1 take about 1 s"]
    );
}

#[test]
fn refused_writes_page_soon_unless_a_shutdown_is_the_reason() {
    let mut world = auto();
    // Kafka has fenced two brokers that respond, but cannot reach the controllers.
    world.peers_say(
        "n2 metadata b1 lagging 99 records 99\nn3 metadata b1 lagging 99 records 99\n\
         n2 metadata b3 lagging 99 records 99\nn3 metadata b3 lagging 99 records 99\n",
    );
    for partition in world.metadata.partitions.values_mut() {
        partition.leader = Some(BrokerId(2));
        partition.isr = [BrokerId(2)].into();
    }

    world.commit_for_seconds(15);
    assert_eq!(
        active(&world),
        ["Page inc-4: 6 partitions refuse acks=all writes: b1 and b3 lag in the metadata log"]
    );
}

#[test]
fn alert_names_the_leader_from_which_followers_do_not_fetch() {
    let mut world = failing_over();
    world.peers_say(GONE);
    world.live(Duration::from_secs(20));
    for partition in world.metadata.partitions.values_mut() {
        partition.leader = Some(BrokerId(2));
        partition.isr = [BrokerId(2)].into();
    }

    world.live(Duration::from_secs(15));
    let cause = "Page cluster: 6 partitions refuse acks=all writes: writes to b2 wait for b3";
    let known = "Information inc-4: b1 has crashed";
    assert_eq!(active(&world), [cause, known]);

    // The last broker dies, so no broker leads these partitions any more.
    world
        .metadata
        .partitions
        .values_mut()
        .for_each(|partition| partition.leader = None);
    world.live(Duration::from_secs(15));
    assert!(
        active(&world).contains(&"Information inc-4: b1 has crashed".to_owned()),
        "{:?}",
        active(&world)
    );
}

#[test]
fn refused_authentication_of_several_nodes_raises_one_ticket() {
    let mut world = auto();
    let reason = "Cannot authenticate to the brokers: correct the password.";
    let refused = AuthenticationProblems {
        failures: vec![reason.to_owned()],
        ..AuthenticationProblems::default()
    };
    world.event(Event::AuthenticationProblems(refused.clone()));
    world.authentication_problems = [(NodeId(2), refused.clone()), (NodeId(3), refused)].into();

    // No node can judge the broker, and authentication is the reason.
    world.peers_say("n2 sees b1 credentials-refused 60s\nn3 sees b1 credentials-refused 60s\n");
    world.commit_for_seconds(8);
    assert_eq!(active(&world), [""; 0]);
    world.commit_for_seconds(15);
    assert_eq!(
        active(&world),
        ["Ticket authentication: n1, n2 and n3 cannot authenticate to Kafka"]
    );

    let details = &world.controller.state().alerts["authentication"].details;
    assert_eq!(
        details.iter().filter(|detail| *detail == reason).count(),
        1,
        "{details:?}"
    );
    world.event(Event::AuthenticationProblems(
        AuthenticationProblems::default(),
    ));
    world.authentication_problems.clear();
    world.peers_say("");
    world.commit_for_seconds(90);
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn refused_authentication_pages_if_writes_have_stopped() {
    let refused = "n2 sees b1 credentials-refused 60s\nn3 sees b1 credentials-refused 60s\n";
    let pages = |world: &World| {
        let mut alerts = active(world);
        alerts.retain(|alert| alert.starts_with("Page"));
        alerts
    };
    let page = ["Page authentication: writes to b1 have stopped, and authentication fails there"];
    let all: BTreeSet<BrokerId> = (1..=3).map(BrokerId).collect();

    let mut world = auto();
    world.growing.clear();
    world.peers_say(refused);
    world.commit_for_seconds(30);
    assert_eq!(pages(&world), [""; 0], "its partitions were always idle");

    world.growing.clone_from(&all);
    world.commit_for_seconds(30);
    assert_eq!(pages(&world), [""; 0], "clients still write");

    world.growing.clear();
    world.commit_for_seconds(20);
    assert_eq!(pages(&world), page);
    world.commit_for_seconds(400);
    assert_eq!(pages(&world), page);
    assert!(world.sent.is_empty(), "{:?}", world.sent);

    world.growing = all;
    world.commit_for_seconds(10);
    assert_eq!(pages(&world), [""; 0]);
}

#[test]
fn credentials_that_all_brokers_refuse_blame_none_of_them() {
    let mut world = auto();
    world.growing = (1..=3).map(BrokerId).collect();
    world.commit_for_seconds(30);

    world.peers_say(
        "n2 sees b1 credentials-refused 60s\nn3 sees b1 credentials-refused 60s\n\
         n2 sees b2 credentials-refused 60s\nn3 sees b2 credentials-refused 60s\n\
         n2 sees b3 credentials-refused 60s\nn3 sees b3 credentials-refused 60s\n",
    );
    world.growing.clear();
    world.commit_for_seconds(30);
    assert!(
        !world
            .controller
            .state()
            .alerts
            .contains_key("authentication")
    );
}

fn fill_disk(world: &mut World, percent: u64) {
    let dirs = vec![log_dir("/data", Some((100, 100 - percent)))];
    let reading = log_dirs_reading(VICTIM.0, world.now().at, dirs, [].into());
    world.fact(Fact::LogDirs(reading));
    world.log_dirs_due.insert(VICTIM, u64::MAX);
}

#[test]
fn nearly_full_disk_is_a_ticket_until_it_has_room() {
    let mut world = auto();
    let ticket = format!("Ticket disk-{VICTIM}: the disk of {VICTIM} is nearly full");
    for (percent, is_open) in [(84, false), (85, true), (80, true), (79, false)] {
        fill_disk(&mut world, percent);
        world.commit_for_seconds(10);
        assert_eq!(active(&world).contains(&ticket), is_open, "{percent} %");
    }
}

#[test]
fn hidden_topic_is_a_ticket_until_no_broker_has_it() {
    let mut world = auto();
    world.fact(Fact::LogDirs(hidden_payroll_on(VICTIM.0, world.now().at)));
    world.log_dirs_due.insert(VICTIM, u64::MAX);
    world.commit_for_seconds(10);
    let ticket = format!(
        "Ticket hidden-topics: Tanist cannot see 2 partitions of payroll on {VICTIM}, because its \
         Kafka user lacks Describe on that topic"
    );
    assert_eq!(active(&world), [ticket]);

    fill_disk(&mut world, 10);
    world.commit_for_seconds(70);
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn alert_of_a_crash_names_only_a_full_disk() {
    for (percent, is_named) in [(50, false), (97, true)] {
        let mut world = auto();
        fill_disk(&mut world, percent);
        world.kill_and_commit();
        world.commit_for_seconds(10);

        let mut alerts = world.controller.state().alerts.values();
        let crash = alerts.find(|alert| alert.incident.is_some()).unwrap();
        let details = crash.details.concat();
        assert_eq!(
            details.contains("/data was at least"),
            is_named,
            "{details}"
        );
    }
}

#[test]
fn stopped_consumer_group_raises_a_ticket_until_it_reads_again() {
    let mut world = auto();
    let text = AlertText::new("the consumer group billing has stopped", Vec::new());
    world.event(groups_read([("groups-stopped", text)].into()));
    world.commit_for_seconds(2);
    assert_eq!(
        active(&world),
        ["Ticket groups-stopped: the consumer group billing has stopped"]
    );
    world.event(groups_read([].into()));
    world.commit_for_seconds(70);
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn new_leader_keeps_the_ticket_about_a_group_until_it_can_judge() {
    let mut world = auto();
    let text = AlertText::new("billing has stopped", Vec::new());
    world.event(groups_read([("groups-stopped", text)].into()));
    world.commit_for_seconds(2);
    world.event(Event::Role(NodeRole::Leaderless(Term(4))));
    world.event(groups_read([].into()));
    world.event(Event::Role(NodeRole::Leader(Term(5))));
    world.live(Duration::from_mins(5));
    assert_eq!(
        active(&world),
        ["Ticket groups-stopped: billing has stopped"]
    );

    world.live(Duration::from_mins(7));
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn recreated_cluster_is_named_despite_an_open_incident() {
    let mut world = World::leading(Policy::default());
    world.kill_and_commit();
    world.stop_polling();
    world.fact(Fact::Unavailable {
        broker: None,
        probe: ProbeKind::Metadata,
        error: ProbeError::WrongCluster,
    });
    world.commit_for_seconds(40);

    assert!(!world.controller.state().incidents.is_empty());
    let alerts = active(&world).join("\n");
    assert!(alerts.contains("another Kafka cluster"), "{alerts}");
}

#[test]
fn certificate_that_expires_soon_raises_a_ticket() {
    let mut world = auto();
    let text = "The certificate of kafka-1:9093 expires soon. Renew it now.";
    let expiring = AuthenticationProblems {
        expiring_certificates: vec![text.to_owned()],
        ..AuthenticationProblems::default()
    };
    world.authentication_problems.insert(NodeId(3), expiring);
    world.commit_for_seconds(15);
    let title = "a certificate expires soon, and n3 cannot connect then";
    assert_eq!(active(&world), [format!("Ticket certificates: {title}")]);
    assert_eq!(
        world.controller.state().alerts["certificates"].details,
        [text]
    );

    let reported = world.authentication_problems.get_mut(&NodeId(3)).unwrap();
    reported.has_expired_certificate = true;
    world.commit_for_seconds(5);
    let title = "a certificate has expired, and new connections of n3 can fail";
    assert_eq!(active(&world), [format!("Ticket certificates: {title}")]);
}

#[test]
fn broken_certificate_files_raise_a_ticket() {
    let mut world = auto();
    let text = "node.crt does not contain a certificate in PEM format.";
    let broken = AuthenticationProblems {
        broken_certificate_files: Some(text.to_owned()),
        ..AuthenticationProblems::default()
    };
    world.authentication_problems.insert(NodeId(3), broken);
    world.commit_for_seconds(15);

    assert_eq!(
        active(&world),
        ["Ticket certificate-files: the certificate files of n3 are broken"]
    );
    let alert = &world.controller.state().alerts["certificate-files"];
    assert_eq!(alert.details[..1], [text]);
}

#[test]
fn missing_permission_raises_a_ticket_before_a_change_fails() {
    let mut world = auto();
    world.event(Event::AuthenticationProblems(AuthenticationProblems {
        lacks_permissions: true,
        ..AuthenticationProblems::default()
    }));
    // Meanwhile, the trio leader tries to hand over to another node.
    world.commit_for_seconds(15);
    assert_eq!(
        active(&world),
        ["Ticket permissions: Kafka refuses changes from n1"]
    );
}

#[test]
fn unregistered_broker_raises_a_ticket() {
    let mut world = auto();
    world.metadata.brokers.get_mut(&BrokerId(3)).unwrap().state = BrokerState::Unregistered;
    world.report_metadata();
    world.commit_for_seconds(15);
    assert_eq!(
        active(&world),
        ["Ticket inc-4: b3 runs but is not registered with Kafka"]
    );
}

#[test]
fn paused_tanist_pages_if_clients_notice_a_failure() {
    let mut world = auto();
    world.event(Event::PauseFile(PauseFile::Present));
    world.kill_and_commit();
    world.peers_say(GONE);
    world.commit_for_seconds(7);
    assert_eq!(
        active(&world),
        ["Information inc-5: clients cannot reach the leader of 6 partitions: b1 has crashed"]
    );

    world.commit_for_seconds(10);
    assert_eq!(
        active(&world),
        ["Page inc-5: clients cannot reach the leader of 6 partitions: b1 has crashed"]
    );
    let details = &world.controller.state().alerts["inc-5"].details;
    assert_eq!(
        details.first().map(String::as_str),
        Some("Tanist does not act: Tanist is paused.")
    );
}

#[test]
fn alert_follows_a_failure_until_all_replicas_are_in_sync() {
    let mut world = failing_over();
    world.peers_say(GONE);
    world.live(Duration::from_secs(1));
    fence(&mut world);
    world.live(Duration::from_mins(6));
    let down = "b1 has crashed, and other brokers have taken over";
    assert_eq!(active(&world), [format!("Ticket inc-4: {down}")]);
    world.revive();
    world.metadata.brokers.get_mut(&VICTIM).unwrap().state = BrokerState::Active;
    for partition in world.metadata.partitions.values_mut() {
        partition.isr.remove(&VICTIM);
    }

    world.live(Duration::from_mins(3));
    assert_eq!(
        active(&world),
        ["Information inc-4: b1 is back, but not all of its replicas are in sync yet"]
    );
    for partition in world.metadata.partitions.values_mut() {
        partition.isr.insert(VICTIM);
    }

    world.live(Duration::from_mins(3));
    assert_eq!(active(&world), [""; 0]);
    let history = history(&world);
    let at_once = "Information inc-4: b1 is unreachable, and other brokers have taken over";
    assert_eq!(
        history[..2],
        [at_once, &format!("Information inc-4: {down}")]
    );
    assert_eq!(
        history.last().map(String::as_str),
        Some("inc-4 ended"),
        "{history:?}"
    );

    assert_eq!(
        history.iter().filter(|line| line.contains("ended")).count(),
        1,
        "{history:?}"
    );
}

#[test]
fn alert_is_logged_by_followers_but_not_during_replay() {
    let warned_as = |role: NodeRole| {
        let mut world = auto();
        world.rebuilt.insert(NodeId(3));
        world.pass(Duration::from_millis(250));
        world.commit_once();
        world.pass(Duration::from_secs(1));
        assert!(!world.proposed.is_empty());
        world.event(Event::Role(role));
        world.commit();
        assert_eq!(world.kinds().last(), Some(&"alert"));
        world.warned
    };

    let line = "alert audit-log-n3 (ticket): the audit log of n3 was damaged, and Tanist rebuilt \
                it. Check the disk of n3, and who can change its files. This alert ends \
                after a day.";
    assert_eq!(warned_as(FOLLOWER), [line]);
    assert_eq!(warned_as(NodeRole::Leaderless(Term(4))), [""; 0]);
}

#[test]
fn trio_leader_publishes_each_change_of_its_alerts_once() {
    let mut world = auto();
    world.live(Duration::from_secs(1));
    assert_eq!(world.notified, [Some(vec![])]);
    world.peers_say("n2 sees b1 denied 60s\nn3 sees b1 denied 60s\n");
    world.live(Duration::from_secs(30));
    let keys: Vec<_> = world
        .notified
        .iter()
        .flatten()
        .flatten()
        .map(|alert| alert.key.as_str())
        .collect();

    assert_eq!((world.notified.len(), keys.len()), (2, 1), "{keys:?}");
}

#[test]
fn follower_leaves_the_alerts_to_the_trio_leader() {
    let mut world = auto();
    world.live(Duration::from_secs(1));
    world.event(Event::Role(FOLLOWER));
    world.pass(Duration::from_secs(20));
    assert_eq!(world.notified, [Some(vec![]), None]);
}

#[test]
fn node_with_the_lowest_id_sends_alerts_without_a_majority() {
    let mut world = auto();
    world.live(Duration::from_secs(1));
    world.silent.insert(NodeId(3));
    world.event(Event::Role(NodeRole::Leaderless(Term(4))));
    world.pass(Duration::from_secs(4));
    assert_eq!(
        world.notified,
        [Some(vec![]), None],
        "an election takes less than this"
    );
    world.pass(Duration::from_secs(2));
    assert_eq!(world.notified, [Some(vec![]), None, Some(vec![])]);
}

#[test]
fn node_of_another_trio_pages_but_stops_no_failover() {
    let mut world = auto();
    world.event(Event::OtherTrio(NodeId(3)));
    world.commit_for_seconds(2);
    assert_eq!(
        active(&world),
        ["Page two-trios: the Tanist node n1 is not in the same trio as n3"]
    );

    world.commit_for_seconds(75);
    assert_eq!(active(&world), [""; 0]);

    world.event(Event::OtherTrio(NodeId(3)));
    world.kill_and_commit();
    assert!(!world.sent.is_empty());
}

#[test]
fn second_node_with_a_name_gets_a_ticket_if_it_stays() {
    let mut world = auto();
    world.event(Event::DuplicateNode(NodeId(3)));
    world.commit_for_seconds(25);
    assert_eq!(active(&world), [""; 0]);

    for _ in 0..12 {
        world.event(Event::DuplicateNode(NodeId(3)));
        world.commit_for_seconds(2);
    }
    assert_eq!(
        active(&world),
        ["Ticket duplicate-n3: a second Tanist node calls itself n3"]
    );
}

#[test]
fn faulted_node_pages_with_its_reason_until_it_is_back() {
    let mut world = auto();
    world.event(Event::PeerFaulted {
        from: NodeId(3),
        reason: "entry 11 is lost".to_owned(),
    });
    world.commit_for_seconds(1);
    world.silent.insert(NodeId(3));
    world.commit_for_seconds(70);
    let alert = &world.controller.state().alerts["raft-log-n3"];
    assert!(line(alert).starts_with("Page"), "{alert:?}");
    assert_eq!(alert.details[0], "n3 reports: entry 11 is lost.");

    world.silent.clear();
    world.commit_for_seconds(65);
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn trio_leader_that_missed_a_fault_keeps_its_page() {
    let mut world = auto();
    world.silent.insert(NodeId(3));
    world.commit_for_seconds(10);
    let page = Notification::new("raft-log-n3", AlertLevel::Page, "n3 has stopped", 0);
    let state = world.controller.state_mut();
    state.alerts.insert(page.key.clone(), page);

    world.commit_for_seconds(70);
    assert_eq!(active(&world), ["Page raft-log-n3: n3 has stopped"]);

    world.silent.clear();
    world.commit_for_seconds(65);
    assert_eq!(active(&world), [""; 0]);
}

#[test]
fn broker_of_a_recreated_cluster_ends_no_incident() {
    let mut world = World::leading(Policy::default());
    world.kill_and_commit();
    world.commit_for_seconds(15);
    world.stop_polling();
    world.fact(Fact::Unavailable {
        broker: None,
        probe: ProbeKind::Metadata,
        error: ProbeError::WrongCluster,
    });
    world.respond_again("");
    world.commit_for_seconds(40);

    assert!(!world.controller.state().incidents.is_empty());
    let alerts = active(&world).join("\n");
    assert!(!alerts.contains("is back"), "{alerts}");
}
