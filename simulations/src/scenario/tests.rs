//! Tests of scenarios: errors name the line and the word, and replaying a scenario does not change
//! it.

use std::time::Duration;

use super::parse::parse;
use super::{Command, Player, commands_of, replay, replay_measured, text_of};
use crate::injected_bug::InjectedBug;
use crate::kafka::Kafka;
use crate::random::{Episode, RandomWorld};

fn error(text: &str) -> String {
    parse(text)
        .map(|_| "read".to_owned())
        .unwrap_or_else(|error| error.to_string())
}

#[test]
fn error_names_line_word_and_expectation() {
    let cases = [
        (
            "",
            "line 1: \"\": expected `world seed=...` as the first command",
        ),
        (
            "run 1s\n",
            "line 1: \"run\": expected `world seed=...` as the first command",
        ),
        ("world seed=x\n", "line 1: \"seed=x\": expected a number"),
        (
            "world brokers=4 replication=5\n",
            "line 1: \"replication=5\": expected at most as many replicas as brokers (4)",
        ),
        (
            "world\n\nkill b9\n",
            "line 3: \"b9\": expected a broker of this world: b1 to b3",
        ),
        (
            "world\n\nkill k7\n",
            "line 3: \"k7\": expected k101, k102 or k103",
        ),
        (
            "world combined=on\n\nkill k101\n",
            "line 3: \"k101\": expected k1, k2 or k3",
        ),
        (
            "world combined=on brokers=2 replication=2\n",
            "line 1: \"combined=on\": expected at least three brokers, which are also the \
             controllers",
        ),
        (
            "world\n\ncrash n4\n",
            "line 3: \"n4\": expected a Tanist node: n1, n2 or n3",
        ),
        (
            "world\n\nrun soon\n",
            "line 3: \"soon\": expected a span such as 250ms, 9s, 5m or 2h",
        ),
        (
            "world\n\nrun 10s\n\nuntil 5s\n",
            "line 5: \"5s\": expected 10s or later",
        ),
        (
            "world\n\nreassign p9 to b1\n",
            "line 3: \"p9\": expected a partition of this world: p0 to p5",
        ),
        (
            "world\n----\nfine\n\n----\n",
            "line 5: \"----\": expected a command above it",
        ),
        (
            "world\n\nclient-cut b1 from tanist7\n",
            "line 3: \"tanist7\": expected a listener: tanist1, tanist2, tanist3 or clients",
        ),
        (
            "world seed=1 seed=2\n",
            "line 1: \"seed=2\": expected each key only once",
        ),
        (
            "world elr=on version=3.9\n",
            "line 1: \"elr=on\": expected no elr=on, because eligible leader replicas need \
             version=4.1",
        ),
        (
            "world\n\nkill b1,b2,b1\n",
            "line 3: \"b1\": expected each target once",
        ),
        (
            "world\n\nclient-freeze b1 inbound outbound\n",
            "line 3: \"outbound\": expected from LISTENER",
        ),
        (
            "world\n\nclient-delay b1 20ms 30ms\n",
            "line 3: \"30ms\": expected from LISTENER",
        ),
    ];

    for (text, expected) in cases {
        assert_eq!(error(text), expected, "{text:?}");
    }

    let violation = error("world\n\nexpect violation Z9\n");
    assert!(
        violation.starts_with("line 3: \"Z9\": expected the number of an invariant: 1, 2, 3,"),
        "{violation}"
    );
    assert!(error("world\n\nexplode b1\n").starts_with("line 3: \"explode\": expected a command"));
}

#[test]
fn error_names_the_first_wrong_word() {
    for (command, word) in [
        ("clock n1 jumps soon", "soon"),
        ("clock n1 leaps 3ms", "leaps"),
        ("clock n1 rate", ""),
        ("disk n1 good again", "again"),
        ("disk n1 melts", "melts"),
        ("slow n1 5ms 6ms", "6ms"),
        ("expect b1 leads something", "something"),
        ("expect p0 led by", ""),
        ("expect all sleep", "sleep"),
        ("expect q0 blocked", "q0"),
        ("must converge in 10m", "in"),
        ("approve by alice via", ""),
        ("approve of alice", "of"),
        ("undo inc-4 by alice on n2", "on"),
        ("reassign p0 onto b1", "onto"),
        ("elect some", "some"),
        ("delete-topic now", "now"),
    ] {
        let error_text = answer(command);
        assert!(
            error_text.starts_with(&format!("line 3: {word:?}: expected ")),
            "{command}: {error_text}"
        );
    }
}

/// Returns the error for these commands, which start in line 3 and are two lines apart.
fn answer(commands: &str) -> String {
    answer_in("world", commands)
}

fn answer_in(world: &str, commands: &str) -> String {
    error(&format!(
        "{world}\n\n{}\n",
        commands.split("; ").collect::<Vec<_>>().join("\n\n")
    ))
}

#[test]
fn fault_with_a_wrong_target_is_rejected() {
    let cases = [
        (
            "kill t1",
            "\"t1\": expected a target of kill, such as b1 or k101",
        ),
        (
            "hang k101,t2",
            "\"t2\": expected a target of hang, such as b1 or k101",
        ),
        (
            "disk-freeze k101",
            "\"k101\": expected a target of disk-freeze, such as b1",
        ),
        (
            "client-cut t1",
            "\"t1\": expected a target of client-cut, such as b1",
        ),
        (
            "controller-cut b1,k101",
            "\"k101\": expected a target of controller-cut, such as b1",
        ),
        (
            "heal client-delay k103 20ms",
            "\"k103\": expected a target of client-delay, such as b1",
        ),
        (
            "client-limit b1 4096B/s",
            "\"client-limit\": expected another fault, because only the real clusters of \
             `tanist-lab` have this one",
        ),
        (
            "lag b2 30s",
            "\"30s\": expected less than replica.lag.time.max.ms (30s); for a follower that drops \
             out of the ISR, use `fetch-freeze`",
        ),
        ("link n2 n2 cut", "\"n2\": expected another node than n2"),
    ];

    for (commands, expected) in cases {
        assert_eq!(
            answer(commands),
            format!("line 3: {expected}"),
            "{commands}"
        );
    }

    for commands in [
        "kill b1,k101",
        "hang k102",
        "controller-freeze b1,b2 inbound",
        "disk-fail b2",
    ] {
        assert_eq!(answer(commands), "read", "{commands}");
    }
}

#[test]
fn healing_an_inactive_or_repeating_an_active_fault_fails() {
    let cases = [
        (
            "heal kill b1",
            "line 3: \"b1\": expected an active fault: there is none",
        ),
        (
            "kill b1; heal kill b1; heal kill b1",
            "line 7: \"b1\": expected an active fault: there is none",
        ),
        (
            "kill b1; heal kill b1,b2",
            "line 5: \"b2\": expected an active fault: there is none",
        ),
        (
            "terminate b1; heal kill b1",
            "line 5: \"b1\": expected an active fault: terminate b1",
        ),
        (
            "client-delay b1 20ms; heal client-delay b1 30ms",
            "line 5: \"b1\": expected an active fault: client-delay b1 20ms",
        ),
        (
            "kill b1; kill b1",
            "line 5: \"b1\": expected `heal kill b1` first: the fault is active since line 3",
        ),
        (
            "kill b1,b2; kill b3,b2",
            "line 5: \"b2\": expected `heal kill b2` first: the fault is active since line 3",
        ),
        (
            "terminate b1; heal terminate b1; terminate b1; terminate b1",
            "line 9: \"b1\": expected `heal terminate b1` first: the fault is active since line 7",
        ),
        (
            "kill b1; hang b1",
            "line 5: \"b1\": expected `heal kill b1` first: it is dead since line 3",
        ),
        (
            "disk-fail b1; terminate b1",
            "line 5: \"b1\": expected `heal disk-fail b1` first: it is dead since line 3",
        ),
        (
            "client-freeze b1; client-freeze b1 from tanist1",
            "line 5: \"b1\": expected `heal client-freeze b1` first: it affects the same \
             connections since line 3, and both would end together",
        ),
        (
            "controller-cut b1; controller-freeze b1",
            "line 5: \"b1\": expected `heal controller-cut b1` first: it affects the same \
             connections since line 3, and both would end together",
        ),
        (
            "delete-topic; delete-topic",
            "line 5: \"delete-topic\": expected no further change of the topic, which was \
             deleted in line 3",
        ),
        (
            "delete-topic; reassign p0 to b1",
            "line 5: \"reassign\": expected no further change of the topic, which was deleted in \
             line 3",
        ),
        (
            "crash n1; crash n1",
            "line 5: \"n1\": expected `restart n1` first: it is dead since line 3",
        ),
        (
            "crash n1; suspend n1",
            "line 5: \"n1\": expected `restart n1` first: it is dead since line 3",
        ),
        (
            "restart n1",
            "line 3: \"n1\": expected `crash n1` first: it runs",
        ),
        (
            "crash n1; restart n1; restart n1",
            "line 7: \"n1\": expected `crash n1` first: it runs",
        ),
        (
            "disk n1 stalls; restart n1",
            "line 5: \"n1\": expected `crash n1` first: it runs",
        ),
        (
            "suspend n1; suspend n1",
            "line 5: \"n1\": expected `continue n1` first: it is suspended since line 3",
        ),
        (
            "continue n1",
            "line 3: \"n1\": expected `suspend n1` first: it is not suspended",
        ),
        (
            "suspend n1; crash n1; continue n1",
            "line 7: \"n1\": expected `suspend n1` first: it is not suspended",
        ),
    ];

    for (commands, expected) in cases {
        assert_eq!(answer(commands), expected, "{commands}");
    }
}

#[test]
fn broker_and_controller_in_one_process_are_one_target() {
    let combined = |commands: &str| answer_in("world combined=on", commands);
    let nothing = "expected an active fault: there is none";
    let first =
        |fault: &str| format!("expected `heal {fault}` first: the fault is active since line 3");
    for (commands, line, word, expected) in [
        (
            "kill b1; kill k1",
            5,
            "k1",
            first("kill b1") + ", and k1 is the same process",
        ),
        ("kill k1; kill b1", 5, "b1", first("kill b1")),
        ("hang k2; hang b1,b2", 5, "b2", first("hang b2")),
        (
            "kill b1,k1",
            3,
            "k1",
            first("kill b1") + ", and k1 is the same process",
        ),
        (
            "terminate b3; heal kill k3",
            5,
            "k3",
            "expected an active fault: terminate b3".to_owned(),
        ),
        (
            "kill b1; heal kill k1; heal kill b1",
            7,
            "b1",
            nothing.to_owned(),
        ),
        ("heal hang k1", 3, "k1", nothing.to_owned()),
    ] {
        assert_eq!(
            combined(commands),
            format!("line {line}: \"{word}\": {expected}"),
            "{commands}"
        );
    }

    let dead = "line 5: \"k1\": expected `heal kill b1` first: it is dead since line 3";
    assert_eq!(combined("kill b1; hang k1"), dead);
    for commands in [
        "kill b1; heal kill k1; kill k1; heal kill b1",
        "kill b1; kill k2",
        "kill b1; hang k2",
    ] {
        assert_eq!(combined(commands), "read", "{commands}");
    }

    assert_eq!(answer("kill b1; kill k101"), "read");
}

#[test]
fn different_faults_of_one_broker_may_overlap() {
    for commands in [
        "kill b1; heal kill b1; kill b1; heal kill b1",
        "kill b1,k101; heal kill k101; heal kill b1",
        "terminate b1; kill b1; heal kill b1; heal terminate b1",
        // A delayed shutdown may end after the first command that starts the broker again.
        "terminate b1; heal terminate b1; heal terminate b1",
        "client-freeze b1 from clients; client-cut b1 from tanist1; client-delay b1 20ms; heal \
         client-cut b1 from tanist1",
        "disk-freeze b1; kill b1; heal disk-freeze b1; heal kill b1",
        "hang b1; terminate b1; kill b1",
        "cut n1; cut n1; join n1; link n1 n2 cut; link n1 n2 cut; pause-file n1; no-pause-file \
         n1; no-pause-file n1",
        "suspend n1; crash n1; restart n1; suspend n1; continue n1",
        // The parser cannot know whether a disk fault has already ended the process, so it accepts
        // both `restart` and `crash`.
        "disk n1 full; run 1s; restart n1; disk n1 good; restart n1",
        "disk n1 fails; run 1s; crash n1; disk n1 good; restart n1",
    ] {
        assert_eq!(answer(commands), "read", "{commands}");
    }

    // An injected bug may end any process, so the parser accepts a restart without a crash.
    assert_eq!(
        error("world injected-bug=fake-sync\n\nrestart n1\n"),
        "read"
    );
}

#[test]
fn scenario_is_limited_to_1000_days() {
    let most = |at: usize, word: &str| {
        format!("line {at}: \"{word}\": expected at most 1000 days (24000h) in the whole scenario")
    };
    for (commands, at, word) in [
        ("run 99999999999h", 3, "99999999999h"),
        ("until 24001h", 3, "24001h"),
        ("run 23999h; run 1h; run 1ms", 7, "1ms"),
        ("until 24000h; must converge within 1s", 5, "1s"),
        ("must converge within 24000h; run 1s", 5, "1s"),
    ] {
        assert_eq!(answer(commands), most(at, word), "{commands}");
    }

    assert_eq!(
        answer("run 12000h; until 23000h; must converge within 1000h"),
        "read"
    );
}

#[test]
fn failure_during_the_run_names_its_line() {
    let played = replay("world\n\ndisk n1 full\n\n# Too early.\nrestart n1\n").expect("a scenario");
    assert_eq!(played.failures, ["line 6: \"restart n1\": n1 runs already"]);
    assert!(
        played
            .text
            .ends_with("restart n1\n----\nno: n1 runs already\n"),
        "{}",
        played.text
    );
}

#[test]
fn random_runs_and_parts_of_them_are_valid_scenarios() {
    for seed in 1..=100 {
        let span = Duration::from_secs(3600);
        let plan = RandomWorld {
            seed,
            span,
            bug: InjectedBug::None,
        };
        let all = plan.episodes();
        let every = |nth: usize| all.iter().step_by(nth).cloned().collect::<Vec<Episode>>();

        for episodes in [1, 2, 3].map(every) {
            let commands = plan.commands(&episodes);
            let read = commands_of(&text_of("a random world", &commands));
            assert_eq!(
                read.map(|read| read.len()),
                Ok(commands.len()),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn printed_commands_can_be_parsed() {
    let lines = [
        "world seed=7 brokers=4 partitions=6 replication=3 mode=approve reviewer=garbage writes=20",
        "run 90s",
        "client-freeze b2 from tanist1 inbound",
        "heal client-freeze b2 from tanist1 inbound",
        "disk n1 slow 200ms",
        "clock n3 jumps -86400000ms",
        "link n1 n2 cut loss=10 duplicate=5 delay=30ms",
        "approve by alice via n2",
        "change recover all by alice via n1",
        "change recover b1 by alice via n1",
        "maintenance b1 for 2h by alice via n1",
        "end-maintenance b1 by alice via n1",
        "change replicas 2 by alice via n1",
        "change balance leaders by alice via n1",
        "change approve by alice via n1",
        "reassign p3 to b2,b1",
        "expect p0 led by b2",
        "expect no incident",
        "expect answer lacks \"b1 has crashed\"",
        "must converge within 10m",
    ];

    let script = parse(&lines.join("\n\n")).expect("all of them are commands");
    let printed: Vec<String> = script
        .blocks
        .iter()
        .map(|block| block.command.to_string())
        .collect();
    assert_eq!(printed, lines);
}

#[test]
fn printed_world_can_be_parsed() {
    let line = "world seed=7 brokers=4 partitions=6 replication=3 combined=on elr=off leader=b1 \
                operator=40s";
    let script = parse(line).expect("a world");
    let printed: Vec<String> = script
        .blocks
        .iter()
        .map(|block| block.command.to_string())
        .collect();
    assert_eq!(printed, [line]);
}

#[test]
fn second_run_of_a_scenario_writes_the_same_output() {
    let text = "# A dead broker.\n\
                world seed=7 brokers=4\n\
                \n\
                run 20s\n\
                \n\
                kill b1\n\
                \n\
                run 2s\n\
                \n\
                expect b1 leads nothing\n";

    let once = replay(text).expect("a scenario");
    assert_eq!(once.failures, Vec::<String>::new(), "{}", once.text);
    let twice = replay(&once.text).expect("still a scenario");
    assert_eq!(once.text, twice.text);
}

#[test]
fn file_keeps_the_story_and_the_terminal_all_details() {
    let played = replay("world partitions=1\nrun 6s\nkill b1\nrun 1s\nask why inc-A").unwrap();
    for kept in ["   6s finding   inc-A b1 BrokerCrashed\n", "\ninc-A, since"] {
        assert!(played.text.contains(kept), "{}", played.text);
    }
    for detail in ["inc-4", "leads term 2", "(n1 ", "   6.0"] {
        assert!(played.exact_text.contains(detail), "{}", played.exact_text);
        assert!(!played.text.contains(detail), "{}", played.text);
    }
}

#[test]
fn file_says_who_leads_if_the_scenario_names_a_node() {
    let played = replay("world\nrun 3s\ncrash n1").unwrap();
    assert!(played.text.contains("leads term 2"), "{}", played.text);
}

#[test]
fn command_about_an_incident_that_does_not_exist_fails() {
    let played = replay("world\nask why inc-A\nundo inc-B by alice").unwrap();
    assert_eq!(played.failures.len(), 2, "{}", played.text);
}

#[test]
fn start_after_a_slow_shutdown_is_no_false_alarm() {
    let lines = [
        "world seed=1 brokers=4",
        "run 10s",
        "disk-freeze b1",
        "terminate b4",
        "run 1s",
        "heal terminate b4",
        "run 30s",
        "heal disk-freeze b1",
        "run 20s",
    ];
    let mut player = Player::with_measurement();
    let mut output = Vec::new();
    for command in commands_of(&lines.join("\n\n")).unwrap() {
        output.extend(player.play(&command));
    }

    let output = output.join("\n");
    let (_, after_unfencing) = output.split_once("b4 is active").unwrap();
    assert!(after_unfencing.contains("b4 BrokerRecovering"), "{output}");
    assert_eq!(player.world().unwrap().detection_stats().false_alarms, 0);
}

/// Returns the replicas of all partitions at the start, such as `12 23` for b1,b2 and b2,b3.
fn placed(world: &str) -> String {
    let commands = commands_of(world).unwrap();
    let [Command::World(settings)] = commands.as_slice() else {
        panic!("{commands:?}");
    };

    let kafka = Kafka::new(&settings.world_setup().kafka, 1);
    let truth = kafka.truth();
    let lists: Vec<String> = truth
        .partitions()
        .map(|id| truth.replicas(id).unwrap())
        .map(|replicas| replicas.iter().map(|id| id.0.to_string()).collect())
        .collect();
    lists.join(" ")
}

#[test]
fn replicas_are_spread_over_the_named_racks() {
    for (world, replicas) in [
        ("racks=a,a,b partitions=4 replication=2", "13 23 31 13"),
        ("racks=a,a,b partitions=2 replication=2 leader=b3", "31 32"),
        ("brokers=6 racks=a,a,b,b,c,c partitions=2", "135 246"),
        ("brokers=4 racks=a,b partitions=2 replication=2", "12 23"),
        ("racks=none partitions=3 replication=2", "12 23 31"),
    ] {
        assert_eq!(placed(&format!("world {world}")), replicas, "{world}");
    }
}

#[test]
fn wrong_racks_are_explained() {
    assert_eq!(
        error("world racks=a,a,b,b"),
        "line 1: \"racks=a,a,b,b\": expected at most one rack for each of the 3 brokers, or \
         brokers=4"
    );
    assert!(error("world racks=a,").starts_with("line 1: \"racks=a,\": expected names"));
}

const TWO_TOPICS: &str = "world seed=1 brokers=4 partitions=6 replication=3 writes=20\n\
                          topic orders partitions=3 replication=3\n\
                          topic web-clicks partitions=2 replication=2 min-isr=1 writes=0";

#[test]
fn topics_have_their_own_replicas_and_lead_in_turn() {
    assert_eq!(placed(TWO_TOPICS), "123 243 312 42 13");
    assert_eq!(placed("world brokers=2\ntopic a partitions=2"), "12 21");
}

#[test]
fn printed_commands_with_topics_can_be_parsed() {
    let lines = [
        TWO_TOPICS,
        "reassign web-clicks-1 to b2,b1",
        "min-isr orders 1",
        "change replicas orders 2 by alice via n1",
        "change partitions web-clicks 4 by alice via n1",
        "change min-isr orders 1 by alice via n1",
        "expect orders-2 led by b3",
        "expect web-clicks-0 blocked",
        "traffic orders writes-one=500 busy=1 bursts=200ms/10s",
        "traffic stop",
        "delete-topic orders",
        "create-topic orders partitions=9 replication=2 writes=0 writes-one=5 busy=1",
        "expect orders-8 led by b1",
        "delete-topic web-clicks",
    ];

    let commands = commands_of(&lines.join("\n\n")).unwrap();
    let printed: Vec<String> = commands.iter().map(ToString::to_string).collect();
    assert_eq!(printed, lines);
}

#[test]
fn mistakes_with_topics_are_explained() {
    let topics = "a topic of this world: orders, web-clicks";
    let partitions =
        "a partition of this world: orders-0 to orders-2, web-clicks-0 to web-clicks-1";
    for (commands, line, word, expected) in [
        ("topic orders", 5, "orders", "each topic only once"),
        (
            "topic partitions=3",
            5,
            "partitions=3",
            "the name of a topic",
        ),
        ("topic logs brokers=3", 5, "brokers=3", "one of partitions,"),
        (
            "topic logs replication=5",
            5,
            "replication=5",
            "at most as many",
        ),
        (
            "topic logs partitions=400000",
            5,
            "partitions=400000",
            "at most",
        ),
        (
            "run 1s; topic logs",
            7,
            "topic",
            "all `topic` lines right after",
        ),
        ("expect p0 blocked", 5, "p0", partitions),
        ("expect orders-0 led to b1", 5, "to", "`b1 leads nothing`"),
        ("reassign orders-3 to b1", 5, "orders-3", partitions),
        ("traffic order stop", 5, "order", topics),
        ("traffic orders start", 5, "start", "`stop`, or a rate"),
        (
            "traffic bursts=1s/2s",
            5,
            "bursts=1s/2s",
            "`stop`, or a rate",
        ),
        (
            "traffic writes=5 bursts=2s/2s",
            5,
            "bursts=2s/2s",
            "the length",
        ),
        ("create-topic orders", 5, "orders", "a new name, or `delete"),
        ("create-topic", 5, "", "the name of a topic"),
        ("min-isr 1", 5, "1", topics),
        ("delete-topic", 5, "", topics),
        ("change replicas 2 by alice", 5, "2", topics),
        ("change replicas order 2 by alice", 5, "order", topics),
        (
            "delete-topic orders; min-isr web-clicks 2; min-isr orders 1",
            9,
            "min-isr",
            "no further change of the topic orders, which was deleted in line 5",
        ),
    ] {
        let error = answer_in(TWO_TOPICS, commands);
        let begins = format!("line {line}: {word:?}: expected {expected}");
        assert!(error.starts_with(&begins), "{commands}: {error}");
    }
}

#[test]
fn topic_lines_share_the_output_of_the_world() {
    let once = replay("world racks=none\n\n# Busy.\ntopic a partitions=1\ntopic b\n").unwrap();
    assert_eq!(
        once.text,
        "world racks=none\n\n# Busy.\ntopic a partitions=1\ntopic b\n----\n\
         3 brokers without racks, 1 partition of a and 6 partitions of b, all in sync; three \
         nodes start\n"
    );
    assert_eq!(replay(&once.text).unwrap().text, once.text);
}

/// Returns how many acks=all records were acknowledged with Tanist, and with Kafka alone.
fn acknowledged(commands: &str) -> (u64, u64) {
    let (played, run) = replay_measured(&commands.replace("; ", "\n")).unwrap();
    assert!(played.failures.is_empty(), "{}", played.text);

    let compared = run.unwrap().compare().unwrap();
    assert!(compared.write_rate_max.acks_all_per_s > 0);
    (
        compared.with_tanist.committed_records,
        compared.kafka_alone.committed_records,
    )
}

#[test]
fn traffic_starts_stops_and_comes_in_bursts() {
    let world = "world partitions=1; topic a; topic b";
    for (commands, records) in [
        (
            "run 1s; traffic writes=10; run 1s; traffic stop; run 1s",
            20,
        ),
        ("traffic writes=10; run 1s; traffic a stop; run 1s", 30),
        ("traffic a writes=10 bursts=1s/2s; run 3500ms", 20),
        (
            "traffic a writes=10 bursts=1s/2s; run 500ms; traffic a writes=10; run 2s",
            25,
        ),
    ] {
        let played = acknowledged(&format!("{world}; {commands}"));
        assert_eq!(played, (records, records), "{commands}");
    }

    let bursts = "world partitions=2 writes=10 busy=1 bursts=1s/2s; run 3500ms";
    assert_eq!(acknowledged(bursts), (20, 20));
}

#[test]
fn nothing_lost_names_the_lost_acks_one_records() {
    let text = "world partitions=1 writes-one=2000\nrun 6s\nexpect nothing lost\n\
                kill b1\nrun 1s\nexpect nothing lost\n";
    let played = replay(text).unwrap();
    let answers: Vec<&str> = played
        .text
        .lines()
        .filter(|line| line.starts_with("yes"))
        .collect();
    assert_eq!(answers, ["yes", "yes, except for 5 acks=1 records"]);
}

#[test]
fn rack_stands_for_its_brokers() {
    for (world, fault, meant) in [
        ("world brokers=4", "kill rack:a", "kill b1,b4"),
        ("world racks=x,x,y", "hang rack:y,k101", "hang b3,k101"),
        ("world racks=x,x,y", "lag rack:x 2s", "lag b1,b2 2s"),
    ] {
        let commands = |fault| commands_of(&format!("{world}\n{fault}\nheal {fault}")).unwrap();
        assert_eq!(commands(fault), commands(meant));
    }

    let expected = "line 3: \"rack:d\": expected a rack of this world:";
    assert_eq!(
        answer("kill rack:d"),
        format!("{expected} rack:a, rack:b, rack:c")
    );
    assert_eq!(
        answer_in("world racks=none", "kill rack:d"),
        format!("{expected} it has none")
    );
}

/// Returns the answers to the conditions of a scenario, such as `yes no`.
fn conditions(commands: &str) -> String {
    let mut player = Player::default();
    let mut answers = Vec::new();
    for command in commands_of(&commands.replace("; ", "\n")).unwrap() {
        let output = player.play(&command).concat();
        if let Command::Expect(_) = command {
            answers.push(if output == "yes" { "yes" } else { "no" });
        }
    }
    answers.join(" ")
}

#[test]
fn conditions_read_the_last_answer() {
    let both = r#"expect answer says "b1 has crashed"; expect answer lacks "b1 has crashed""#;
    let commands = format!(
        "world; run 6s; {both}; ask status; {both}; kill b1; run 1s; {both}; ask why b1; {both}; \
         pause by alice; {both}"
    );
    assert_eq!(conditions(&commands), "no no no yes no yes yes no no yes");
}

#[test]
fn condition_can_name_an_incident_by_its_letter() {
    let commands = r#"world; run 6s; kill b1; run 1s; ask why b1; expect answer says "inc-A,"; expect answer lacks "inc-A"; expect answer lacks "inc-B""#;
    assert_eq!(conditions(commands), "yes no no");
}

#[test]
fn topic_that_exists_is_not_created() {
    let played = replay("world\ntopic logs count=2\ncreate-topic logs.2").unwrap();
    assert!(
        played
            .text
            .ends_with("no: the topic logs.2 exists already\n")
    );
}

#[test]
fn text_of_a_condition_needs_quotes() {
    for command in ["expect answer says b1", "expect answer lacks \"\""] {
        assert!(answer(command).ends_with("expected a text in double quotes"));
    }
}

#[test]
fn change_is_no_incident_but_a_crash_is() {
    let commands = "world; run 6s; change partitions 7 by alice; expect no incident; kill b1; \
                    run 1s; expect no incident";
    assert_eq!(conditions(commands), "yes no");
}
