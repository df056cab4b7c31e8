use std::collections::BTreeMap;

use super::*;
use tanist_model::ids::Rack;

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
    }
}

/// Interprets sentences one after the other, as the chat does, and returns the last meaning.
fn meaning(sentences: &[&str]) -> Meaning {
    let (names, now) = (names(), jiff::civil::date(2026, 12, 21).at(12, 0, 0, 0));
    let mut found = Interpretation { meaning: Meaning::NotUnderstood, focus: Focus::default() };
    for sentence in sentences {
        found = understand(&sentence.parse().unwrap(), Context { names: &names, focus: &found.focus, now });
    }
    found.meaning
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
        let words =
            tokens(sentence).into_iter().map(|word| word.to_lowercase()).filter(|word| !memory().is_filler(word));
        let key: Vec<String> = words.map(|word| word.replace("{old_", "{")).collect();
        assert!(seen.insert(key, run).is_none_or(|other| other == run), "{sentence} is in two entries");
    }
}

#[test]
fn names_numbers_and_times_reach_the_command() {
    let cases = [
        ("Set the replicas of orders to three, please.", "tanist change replicas orders 3"),
        ("bump orders from RF=2 to RF=3", "tanist change replicas orders 3"),
        ("keep payments for two weeks", "tanist change config payments retention.ms=14d"),
        ("set retention.ms=36h on orders", "tanist change config orders retention.ms=36h"),
        ("set the max message size of orders to 5 MB", "tanist change config orders max.message.bytes=5mb"),
        ("create a topic named refunds with a dozen partitions", "tanist change create refunds --partitions 12"),
        ("what if rack b fails?", "tanist whatif rack:b"),
        ("what happens if brokers 1 and 2 fail", "tanist whatif b1,b2"),
        ("who led orders-7 yesterday at 3?", "tanist events --partition orders-7 --at 2026-12-20T03:00:00"),
        ("who led partition 7 of orders 2 hours ago?", "tanist events --partition orders-7 --at 2026-12-21T10:00:00"),
        ("who led payments-0 on Saturday at 10:30?", "tanist events --partition payments-0 --at 2026-12-19T10:30:00"),
        ("what happened at 4am?", "tanist why 04:00:00"),
        ("set replicas of drain to 2", "tanist change replicas drain 2"),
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
fn it_means_what_the_last_sentence_was_about() {
    let command =
        |sentences: &[&str]| if let Meaning::Command(command) = meaning(sentences) { command } else { String::new() };
    assert_eq!(
        command(&["is payments healthy?", "keep it for 7 days"]),
        "tanist change config payments retention.ms=7d"
    );
    assert_eq!(command(&["how is broker 3?", "can I restart it?"]), "tanist restart-check b3");
    assert_eq!(command(&["how is broker 3?", "what are the risks?", "drain it"]), "tanist change drain b3");
    assert_eq!(command(&["drain it"]), "");
}

/// A change begins only after its own sentence.
#[test]
fn similar_sentences_start_no_change() {
    for sentence in include_str!("tests/no_changes.txt").lines() {
        let found = shown(sentence);
        assert!(
            !found.starts_with("tanist change") || found == "tanist change list" || found.ends_with("--dry-run"),
            "{sentence}: {found}"
        );
    }
}

#[test]
fn guesses_cannot_lose_records() {
    for sentence in
        ["is orders compacted?", "is the retention of orders 1 day?", "orders may hold 5 GB at most, I guess"]
    {
        let found = shown(sentence);
        let deletes = |choice: &&str| choice.contains("retention.") || choice.contains("cleanup.policy");
        assert!(found.split(" | ").filter(deletes).all(|choice| choice.ends_with("--dry-run")), "{sentence}: {found}");
    }
    assert!(!shown("run a preferred leader election").contains("=true"));
}

/// An SRE wrote these sentences without a look at the known ones. They show how the chat does on new sentences, so never
/// add them to `sentences.toml`.
#[test]
fn new_sentences_lead_to_the_right_command_or_choice() {
    let (mut right, mut missed) = (0, Vec::new());
    let cases: Vec<(&str, &str)> =
        include_str!("tests/new_sentences.txt").lines().filter_map(|line| line.split_once(" => ")).collect();
    for (sentence, expected) in &cases {
        let found = shown(sentence);
        let offered: Vec<String> = found.trim_start_matches("? ").split(" | ").map(comparable).collect();
        let text = if let Meaning::Unclear(open) = meaning(&[sentence]) { open.text } else { String::new() };
        if expected
            .split(" | ")
            .any(|command| offered.contains(&comparable(command)) || text.contains(&format!("tanist {command}")))
        {
            right += 1;
        } else {
            missed.push(format!("{sentence}\n  expected {expected}\n  found    {found}"));
        }
    }
    println!("{right} of {} new sentences are understood", cases.len());
    assert!(85 * cases.len() <= 100 * right, "{right} of {}:\n{}", cases.len(), missed.join("\n"));
}

/// Returns a command without the differences that do not matter: the order of options, and `b3` for `3`.
fn comparable(command: &str) -> String {
    let words = command.trim().trim_start_matches("tanist ").split_whitespace();
    let bare = |word: &str| match word.strip_prefix('b') {
        Some(id) if !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit()) => id.to_owned(),
        _ if word.len() == "03:12:00".len() && word.ends_with(":00") => word[..5].to_owned(),
        // The status begins with the alerts.
        _ if word == "alerts" => "status".to_owned(),
        _ => word.to_lowercase(),
    };
    let mut words: Vec<String> = words.map(bare).filter(|word| word != "partition" && word != "--dry-run").collect();
    words.sort();
    words.join(" ").replace("--since 1d", "").replace("1d --since", "").trim().to_owned()
}
