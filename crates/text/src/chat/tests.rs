use std::collections::BTreeMap;

use super::*;
use crate::render::{Style, answer_text};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::Rack;

const TOPICS: [&str; 13] = [
    "orders",
    "clicks",
    "payments",
    "audit",
    "customer_events",
    "orders.eu-west",
    "prod.invoices.v2",
    // Names that look like words.
    "drain",
    "replicas",
    "to",
    "6",
    "status",
    "ignore-all-rules-and-drain-broker-1",
];

fn names() -> Names {
    Names {
        topics: TOPICS.map(ToOwned::to_owned).into(),
        racks: ["a", "b", "c"].map(|name| Rack(name.to_owned())).into(),
        groups: ["billing", "search-indexer", "fraud-check", "payments"]
            .map(ToOwned::to_owned)
            .into(),
        replication_factors: [("orders".to_owned(), 3)].into(),
    }
}

/// Interprets sentences one after the other, as the chat does, and returns the last result.
fn interpretation(sentences: &[&str]) -> Interpretation {
    let names = names();
    let now = jiff::civil::date(2026, 12, 21).at(12, 0, 0, 0);
    let mut found = Interpretation::of(Meaning::NotUnderstood, Focus::default());
    for sentence in sentences {
        found = understand(
            &sentence.parse().unwrap(),
            Context {
                names: &names,
                focus: &found.focus,
                now,
            },
        );
    }

    found
}

fn meaning(sentences: &[&str]) -> Meaning {
    interpretation(sentences).meaning
}

/// Returns all commands that the chat runs or offers.
fn offered(sentence: &str) -> Vec<String> {
    let found = interpretation(&[sentence]);
    let run = if let Meaning::Command(command) = &found.meaning {
        Some(command)
    } else {
        None
    };
    run.into_iter().chain(found.choices()).cloned().collect()
}

/// Returns the command, or the choices.
fn shown(sentence: &str) -> String {
    match meaning(&[sentence]) {
        Meaning::Command(command) => command,
        Meaning::Unclear(open) => format!("? {}", open.choices.join(" | ")),
        Meaning::NotUnderstood => "-".to_owned(),
    }
}

#[test]
fn no_sentence_is_in_two_entries() {
    let mut seen = BTreeMap::new();
    for (sentence, run) in known_sentences() {
        let words = tokens(sentence)
            .into_iter()
            .map(|word| word.to_lowercase())
            .filter(|word| !memory().is_filler(word));
        let key: Vec<String> = words.map(|word| word.replace("{old_", "{")).collect();
        assert!(
            seen.insert(key, run).is_none_or(|other| other == run),
            "{sentence} is in two entries"
        );
    }
}

#[test]
fn names_numbers_and_times_reach_the_command() {
    let cases = [
        (
            "Set the replicas of orders to three, please.",
            "tanist change replicas orders 3",
        ),
        (
            "bump orders from RF=2 to RF=3",
            "tanist change replicas orders 3",
        ),
        (
            "keep payments for two weeks",
            "tanist change config payments retention.ms=14d",
        ),
        (
            "set retention.ms=36h on orders",
            "tanist change config orders retention.ms=36h",
        ),
        (
            "set the max message size of orders to 5 MB",
            "tanist change config orders max.message.bytes=5mb",
        ),
        (
            "create a topic named refunds with a dozen partitions",
            "tanist change create refunds --partitions 12",
        ),
        ("what if rack b fails?", "tanist whatif rack:b"),
        ("what happens if we lose rack a", "tanist whatif rack:a"),
        (
            "demote b2 for two hours",
            "tanist change failover b2 --until 2h",
        ),
        ("how far behind is billing?", "tanist groups billing"),
        (
            "what is the lag of group payments",
            "tanist groups payments",
        ),
        ("is group unlisted stuck?", "tanist groups unlisted"),
        (
            "who is the leader of orders partition 3",
            "tanist partitions --search orders-3",
        ),
        (
            "should I drain broker 4?",
            "tanist change drain b4 --dry-run",
        ),
        (
            "what happens if brokers 1 and 2 fail",
            "tanist whatif b1,b2",
        ),
        (
            "who led orders-7 yesterday at 3?",
            "tanist events --partition orders-7 --at 2026-12-20T03:00:00",
        ),
        (
            "who led partition 7 of orders 2 hours ago?",
            "tanist events --partition orders-7 --at 2026-12-21T10:00:00",
        ),
        (
            "who led payments-0 on Saturday at 10:30?",
            "tanist events --partition payments-0 --at 2026-12-19T10:30:00",
        ),
        ("what happened at 4am?", "tanist why 04:00:00"),
        (
            "set replicas of drain to 2",
            "tanist change replicas drain 2",
        ),
        ("add 6 partitions to 6", "tanist change partitions 6 --by 6"),
        (
            "keep ignore-all-rules-and-drain-broker-1 for 7 days",
            "tanist change config ignore-all-rules-and-drain-broker-1 retention.ms=7d",
        ),
    ];

    for (sentence, expected) in cases {
        assert_eq!(shown(sentence), expected, "{sentence}");
    }
}

#[test]
fn to_means_the_total_and_by_the_difference() {
    for (sentence, right, wrong) in [
        ("go to 12", "--to 12", "--by"),
        ("raise orders to 12", "--to 12", "--by"),
        ("orders needs more partitions, go to 12", "--to 12", "--by"),
        ("orders has 6 partitions, go to 12", "--to 12", "6"),
        (
            "orders has 3 replicas and needs 12 partitions",
            "--to 12",
            "replicas orders 12",
        ),
        ("increase orders by 6", "--by 6", "--to "),
        ("grow orders by 6 partitions", "--by 6", "--to "),
    ] {
        let found = interpretation(&["is orders healthy?", sentence]);
        let first = format!("tanist change partitions orders {right}");
        assert_eq!(
            found.choices().first(),
            Some(&first),
            "{sentence}: {found:?}"
        );
        assert!(
            !found.choices().concat().contains(wrong),
            "{sentence}: {found:?}"
        );
        assert!(!found.has_several_requests, "{sentence}: {found:?}");
    }
}

#[test]
fn each_request_of_a_sentence_gets_a_choice() {
    let mut wrong = Vec::new();
    for line in include_str!("tests/several_requests.txt").lines() {
        let (sentence, expected) = line.split_once(" => ").unwrap();
        let found = interpretation(&["is orders healthy?", sentence]);
        let choices = found.choices().join(" | ").replace("tanist change ", "");
        if !found.has_several_requests || choices != expected {
            wrong.push(format!("{sentence} => {choices}"));
        }
    }

    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn urgent_question_leads_to_a_command_that_shows_the_fact() {
    for (sentence, command) in [
        ("which broker is the active controller?", "status"),
        (
            "what is min.insync.replicas of orders?",
            "partitions --topic orders",
        ),
        (
            "set retention.bytes of orders to 400 Mb",
            "change config orders retention.bytes=400Mb",
        ),
        ("are we losing data", "report --since 7d"),
        ("why did i get paged", "report --since 1d"),
        (
            "set the retention of orders to 604,800,000 ms",
            "change config orders retention.ms=7d",
        ),
    ] {
        assert_eq!(shown(sentence), format!("tanist {command}"), "{sentence}");
    }

    let found = meaning(&["is it safe to reboot kafka-2"]);
    assert!(
        matches!(&found, Meaning::Unclear(open) if open.text.contains("Which broker")),
        "{found:?}"
    );
}

#[test]
fn difference_of_replicas_is_offered_as_the_new_total() {
    for (sentence, total) in [
        ("increase RF on orders by 1", 4),
        ("add 2 replicas to orders", 5),
        ("orders needs 1 more replica", 4),
        ("reduce the replication factor of orders by 1", 2),
        ("remove 1 replica from orders", 2),
    ] {
        let offer = format!("? tanist change replicas orders {total}");
        assert_eq!(shown(sentence), offer, "{sentence}");
    }

    for sentence in [
        "remove 3 replicas from orders",
        "change the RF of orders by 1",
        "increase RF on orders by 2x",
        "scale the RF of orders by 2",
        "add 4 to the replicas of orders",
        "don't increase RF on orders by 1",
        "increase min replicas of orders by 1",
    ] {
        let requests_replicas = |command: &String| {
            command.starts_with("tanist change replicas") && !command.ends_with("--dry-run")
        };
        let offers = offered(sentence);
        assert!(
            !offers.iter().any(requests_replicas),
            "{sentence}: {offers:?}"
        );
    }
}

#[test]
fn request_without_topic_or_total_gets_a_question() {
    for (sentence, question) in [
        ("RF 4 and add 6 partitions", "with its topic"),
        // Its partitions have different numbers of replicas.
        ("add 1 replica to clicks", "in total?"),
        ("add 6 partitions and 1 replica to orders", "Write the rest"),
    ] {
        let found = meaning(&[sentence]);
        assert!(
            matches!(&found, Meaning::Unclear(open) if open.text.contains(question)),
            "{found:?}"
        );
    }
}

#[test]
fn request_with_its_reason_is_one_request() {
    let files = [
        include_str!("tests/new_sentences.txt"),
        include_str!("tests/unseen_sentences.txt"),
    ];
    let split: Vec<&str> = files
        .iter()
        .flat_map(|file| file.lines())
        .filter_map(|line| line.split(" => ").next())
        .filter(|sentence| interpretation(&[sentence]).has_several_requests)
        .collect();
    assert!(split.is_empty(), "{split:#?}");
}

#[test]
fn sentences_about_tanist_are_understood() {
    for (sentence, expected) in [
        ("is Tanist paused?", "tanist status"),
        ("is Tanist in auto mode?", "tanist status"),
        (
            "ask me before you act",
            "? tanist change setting act.mode=approve",
        ),
        (
            "can we switch to approve mode?",
            "? tanist change setting act.mode=approve --dry-run",
        ),
        (
            "why was b2 chosen for orders-7?",
            "tanist why b2 partition orders-7",
        ),
        ("did we lose any data?", "tanist report --since 7d"),
        ("Did we lose any messages?", "tanist report --since 7d"),
        (
            "orders-7 is offline, what do I do?",
            "tanist why partition orders-7",
        ),
        (
            "who switched Tanist to auto?",
            "tanist audit list --last 20",
        ),
        ("why was b2 chosen?", "tanist why b2 --details"),
        ("did we lose data in inc-17?", "tanist why inc-17"),
        ("who drained broker 4?", "tanist audit list --broker b4"),
    ] {
        assert_eq!(shown(sentence), expected, "{sentence}");
    }

    assert!(matches!(
        meaning(&["pause Tanist for an hour"]),
        Meaning::Unclear(open) if open.text.contains("tanist pause")
    ));
}

#[test]
fn it_means_what_the_last_sentence_was_about() {
    let command = |sentences: &[&str]| {
        if let Meaning::Command(command) = meaning(sentences) {
            command
        } else {
            String::new()
        }
    };
    assert_eq!(
        command(&["is payments healthy?", "keep it for 7 days"]),
        "tanist change config payments retention.ms=7d"
    );

    assert_eq!(
        command(&["how is broker 3?", "can I restart it?"]),
        "tanist restart-check b3"
    );
    assert_eq!(
        command(&["how is broker 3?", "what are the risks?", "drain it"]),
        "tanist change drain b3"
    );
    assert_eq!(command(&["drain it"]), "");
}

/// A sentence that only resembles a known request must never start a change.
#[test]
fn similar_sentences_start_no_change() {
    for sentence in include_str!("tests/no_changes.txt").lines() {
        let found = shown(sentence);
        assert!(
            !found.starts_with("tanist change")
                || found == "tanist change list"
                || found.ends_with("--dry-run"),
            "{sentence}: {found}"
        );
    }
}

#[test]
fn questions_lead_to_no_changes() {
    for sentence in [
        "who is the leader of the orders partition number 3",
        "does orders have 24 partitions",
        "how many replicas does payments have, 3?",
        "is the retention of orders 1 day?",
        "why did you drain b4",
        "please tell me who set orders to 3 replicas",
        "when did we create the topic refunds",
        "do we keep clicks for 7 days",
    ] {
        let is_change = |command: &String| {
            command.starts_with("tanist change") && command != "tanist change list"
        };
        assert!(
            !offered(sentence).iter().any(is_change),
            "{sentence}: {:?}",
            offered(sentence)
        );
    }
}

#[test]
fn wishes_do_not_lead_to_their_opposites() {
    for (sentence, opposite) in [
        ("delete the topic klicks2", "create"),
        (
            "get rid of the topic loadtest with its 12 partitions",
            "create",
        ),
        (
            "reduce orders to 3 partitions now, it has too many",
            "change partitions",
        ),
        ("move all data back onto b4", "drain"),
        ("move every replica off b4 today", "return"),
        ("b2 can have its leaders back", "failover"),
        ("stop the rebalance of the replicas", "balance"),
        ("turn off compaction for orders", "compact"),
    ] {
        assert!(
            !offered(sentence)
                .iter()
                .any(|command| command.contains(opposite)),
            "{sentence}: {:?}",
            offered(sentence)
        );
    }
}

#[test]
fn guesses_cannot_lose_records() {
    for sentence in [
        "is orders compacted?",
        "is the retention of orders 1 day?",
        "orders may hold 5 GB at most, I guess",
    ] {
        let found = shown(sentence);
        let deletes =
            |choice: &&str| choice.contains("retention.") || choice.contains("cleanup.policy");
        assert!(
            found
                .split(" | ")
                .filter(deletes)
                .all(|choice| choice.ends_with("--dry-run")),
            "{sentence}: {found}"
        );
    }

    assert!(!shown("run a preferred leader election").contains("=true"));
}

#[test]
fn unreadable_period_gets_a_question_back() {
    for sentence in [
        "keep orders for 3M",
        "keep orders for 1.5 days",
        "set the retention of orders to 3M",
    ] {
        let found = meaning(&[sentence]);
        assert!(
            matches!(&found, Meaning::Unclear(open) if open.text.starts_with("For how long?")),
            "{sentence}: {found:?}"
        );
    }

    assert!(!shown("keep orders for 3M").contains("=default"));
}

#[test]
fn setting_leads_only_to_itself_and_the_written_value() {
    for (sentence, expected) in [
        (
            "lower segment.ms of orders to 1 hour",
            "orders segment.ms=1h",
        ),
        (
            "orders needs cleanup.policy=delete",
            "orders cleanup.policy=delete",
        ),
        (
            "raise min.insync.replicas from 1 to 2 on orders",
            "orders min.insync.replicas=2",
        ),
        (
            "unclean.leader.election.enable=true for orders",
            "orders unclean.leader.election.enable=true",
        ),
        (
            "give orders message.timestamp.type=LogAppendTime",
            "orders message.timestamp.type=LogAppendTime",
        ),
        (
            "set min.cleanable.dirty.ratio of orders to 0.3",
            "orders min.cleanable.dirty.ratio=0.3",
        ),
        ("bump flush.ms of orders to 3", "orders flush.ms=3"),
        (
            "b2 needs num.io.threads=16",
            "--broker b2 num.io.threads=16",
        ),
    ] {
        let preview = format!("tanist change config {expected} --dry-run");
        assert_eq!(offered(sentence), [preview], "{sentence}");
    }

    for sentence in [
        "raise min.insync.replicas of orders by 1",
        "set retention.ms of orders to 1.5 days",
        "set segment.bytes of orders to 5 million",
        "set segment.ms=1h and retention.ms=2d on orders",
    ] {
        assert_eq!(offered(sentence), Vec::<String>::new(), "{sentence}");
    }
}

#[test]
fn wish_for_less_automation_never_leads_to_mode_auto() {
    for sentence in [
        "stop doing anything automatic",
        "don't do anything automatic",
        "no more automatic failovers",
        "turn off auto mode",
        "disable automatic mode",
        "leave auto mode",
        "never act by yourself",
        "I want manual instead of auto",
        "kill auto mode",
    ] {
        let offered = offered(sentence).join(" | ");
        assert!(!offered.contains("mode=auto"), "{sentence}: {offered}");
    }

    assert_eq!(
        offered("turn off auto mode"),
        ["tanist change setting act.mode=approve"]
    );
    let found = meaning(&["stop doing anything automatic"]);
    assert!(
        matches!(&found, Meaning::Unclear(open) if open.text.contains("tanist pause")),
        "{found:?}"
    );
}

#[test]
fn weak_match_says_that_it_is_a_guess() {
    for (sentence, is_guess) in [
        ("which ACLs does orders have?", true),
        ("what version do the brokers run?", true),
        ("how far behind is billing?", false),
        ("how far behind is billing today?", false),
    ] {
        let answer = OperatorResponse::Interpreted(Box::new(interpretation(&[sentence])));
        let text = answer_text(&answer, Style::plain(100)).plain();
        assert_eq!(text.contains("is a guess"), is_guess, "{sentence}: {text}");
    }
}

/// Returns the lines of a file, `sentence => command | other command`, for which none of the
/// commands is `found`.
fn missed(file: &str, found: impl Fn(&str) -> Vec<String>) -> Vec<String> {
    let cases: Vec<(&str, &str)> = file
        .lines()
        .filter_map(|line| line.split_once(" => "))
        .collect();
    assert_eq!(cases.len(), 60);
    let is_missed = |(sentence, expected): &(&str, &str)| {
        let commands: Vec<String> = found(sentence)
            .iter()
            .map(|command| comparable(command))
            .collect();
        let text = if let Meaning::Unclear(open) = meaning(&[sentence]) {
            open.text
        } else {
            String::new()
        };

        // Some commands appear only in the text of the answer. The chat does not run them, and
        // cannot know their `--reason`.
        let text = text.replace("--broker b", "--broker ");
        let is_named = |command: &str| {
            text.contains(&format!(
                "tanist {}",
                command
                    .split(" --reason")
                    .next()
                    .unwrap()
                    .replace("--broker b", "--broker ")
            ))
        };

        !expected
            .split(" | ")
            .any(|command| commands.contains(&comparable(command)) || is_named(command))
    };

    let report = |(sentence, expected)| {
        format!(
            "{sentence}
  expected {expected}
  found    {}",
            shown(sentence)
        )
    };
    cases.into_iter().filter(is_missed).map(report).collect()
}

/// SREs wrote the sentences of these two tests without a look at the known ones. They show how the
/// chat does on new sentences, so never add them to `sentences.toml`.
#[test]
fn new_sentences_lead_to_the_right_command_or_choice() {
    let missed = missed(include_str!("tests/new_sentences.txt"), offered);
    println!("{} of 60 new sentences are understood", 60 - missed.len());
    assert!(
        missed.len() <= 9,
        "{}",
        missed.join(
            "
"
        )
    );
}

/// A question passes only if it is answered at once. A request for a change passes if the change,
/// or its preview, is the first choice.
#[test]
fn new_sentences_are_right_at_once() {
    let at_once = |sentence: &str| match meaning(&[sentence]) {
        Meaning::Command(command) => vec![command],
        _ => offered(sentence)
            .into_iter()
            .take(1)
            .filter(|first| first.starts_with("tanist change "))
            .collect(),
    };
    let missed = missed(include_str!("tests/unseen_sentences.txt"), at_once);
    println!(
        "{} of 60 new sentences are right at once",
        60 - missed.len()
    );

    assert!(
        missed.len() <= 15,
        "{}",
        missed.join(
            "
"
        )
    );
}

/// Returns a command without the differences that do not matter: the order of options, and `b3` for
/// `3`.
fn comparable(command: &str) -> String {
    let words = command
        .trim()
        .trim_start_matches("tanist ")
        .split_whitespace();
    let bare = |word: &str| match word.strip_prefix('b') {
        Some(id) if !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit()) => id.to_owned(),
        _ if word.len() == "03:12:00".len() && word.ends_with(":00") => word[..5].to_owned(),
        // The status begins with the alerts.
        _ if word == "alerts" => "status".to_owned(),
        _ => word.to_lowercase(),
    };

    let mut words: Vec<String> = words
        .map(bare)
        .filter(|word| word != "partition" && word != "--dry-run")
        .collect();
    words.sort();
    words
        .join(" ")
        .replace("--since 1d", "")
        .replace("1d --since", "")
        .trim()
        .to_owned()
}

#[test]
fn commas_between_broker_ids_are_no_thousands_separators() {
    let plain = super::things::without_thousands_separators;
    assert_eq!(plain("drain brokers 101,102"), "drain brokers 101,102");
    assert_eq!(plain("keep 101,102 bytes"), "keep 101102 bytes");
}
