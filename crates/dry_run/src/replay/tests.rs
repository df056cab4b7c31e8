use std::time::Duration;

use expect_test::{Expect, expect};

use super::*;
use tanist_failover::evaluate::{evaluate, prune};
use tanist_failover::fixture::{PLAIN, crashed, parse};
use tanist_model::audit::record::{AuditRecord, RECORD_VERSION};
use tanist_model::basics::ids::{IncidentId, NodeId, RecordIndex, Term};
use tanist_text::render::{self, Style};

const SIX: &str = "broker b1\n\
                   broker b2\n\
                   broker b3\n\
                   broker b4\n\
                   broker b5\n\
                   broker b6\n\
                   p0..p5 led b1 of 1,2,3 isr 1,2,3 min 2\n";

/// Returns the settings, and for each snapshot the decision about b1. Each is taken this many
/// seconds after the first.
fn incident(snapshots: &[(u64, &str)]) -> Vec<AuditEntry> {
    let (_, policy) = parse(snapshots[0].1);
    let decided = snapshots.iter().map(|(seconds, text)| {
        let (mut snapshot, _) = parse(text);
        snapshot.taken_at = snapshot.taken_at.plus(Duration::from_secs(*seconds));
        let evaluation = evaluate(&snapshot, &policy).remove(0);
        Body::Decided(Box::new(Decision {
            is_earlier_plan: false,
            snapshot: Box::new(prune(&snapshot, &evaluation)),
            finding: Some(evaluation.finding),
            plan_digest: evaluation.planned.plan().map(|(_, digest)| digest),
            plan: evaluation.planned.plan().map(|(plan, _)| plan.clone()),
            ruling: evaluation.planned.ruling().cloned(),
            review: None,
            verdict: evaluation
                .planned
                .inaction()
                .map_or(DecidedAction::WouldAct, DecidedAction::DoNothing),
        }))
    });

    let bodies = [Body::PolicyChanged {
        settings: policy.settings(),
    }]
    .into_iter()
    .chain(decided);
    let entry = |(index, body)| {
        let at = Default::default();
        let written_by = NodeId(1);
        let term = Term(1);
        let incident = Some(IncidentId(4));
        let record = AuditRecord {
            version: RECORD_VERSION,
            at,
            wall_ms: 0,
            written_by,
            term,
            policy: policy.digest(),
            incident,
            login: None,
            body,
        };

        AuditEntry {
            topics: [].into(),
            index: RecordIndex(index),
            hash: None,
            record,
        }
    };

    (4..).zip(bodies).map(entry).collect()
}

fn text(entries: &[AuditEntry], set: &str) -> String {
    let set = set
        .split_whitespace()
        .map(|setting| setting.parse().unwrap())
        .collect();
    render::answer(
        &answer(
            &Replay {
                incident: IncidentId(4),
                set,
            },
            entries,
        ),
        Style::plain(150),
    )
}

fn check(entries: &[AuditEntry], settings: &[&str], expected: &Expect) {
    expected.assert_eq(
        &settings
            .iter()
            .map(|set| text(entries, set))
            .collect::<Vec<_>>()
            .join("----\n"),
    );
}

#[test]
fn other_settings_give_other_plans() {
    let settings = [
        "",
        "score.promotion.2=never",
        "act.mode=approve act.fast_failover=never",
        "detect.timeout=9s",
    ];
    check(
        &incident(&[(0, &crashed(""))]),
        &settings,
        &expect![[r#"
        inc-4: the replay gives the same plan and verdict for 1 decision.

        record 5, 1970-01-01 00:00:00 UTC, BrokerCrashed: the same plan 38549af01b6f
          Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately
        ----
        inc-4: score.promotion.2=never would have changed 1 of 1 decision.

        record 5, 1970-01-01 00:00:00 UTC, BrokerCrashed: differs
          recorded: Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately
          replayed: Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately
          The new leader of t1-0..2 is b3 instead of b2.
        ----
        inc-4: act.mode=approve and act.fast_failover=never would have changed 1 of 1 decision.

        record 5, 1970-01-01 00:00:00 UTC, BrokerCrashed: differs
          recorded: Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately
          replayed: Tanist asks for an approval: move the leadership of 6 partitions immediately
        ----
        inc-4: detect.timeout=9s would have changed nothing in 1 decision.

        record 5, 1970-01-01 00:00:00 UTC, BrokerCrashed: the same plan 38549af01b6f
          Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately
    "#]],
    );
}

#[test]
fn other_weights_choose_other_leaders() {
    // b2 has so much traffic that b3 gets the first three partitions.
    let traffic = "load b1 60000000\nload b2 90000000\nload b3 0\ngrows p0..p5 1000 10000000\n";
    let entries = incident(&[(0, &crashed(traffic))]);
    let all_zero = "score.rack_weight=0 score.load_weight=0 score.health_weight=0";

    for (set, expected) in [
        ("score.load_weight=0", "t1-3..5 is b3 instead of b2"),
        ("score.health_weight=9", "would have changed nothing"),
        (all_zero, "t1-0..2 is b2 instead of b3"),
        ("score.load_weight=101", "must be from 0 to 100"),
    ] {
        let answer = text(&entries, set);
        assert!(answer.contains(expected), "{set}: {answer}");
    }
}

#[test]
fn larger_blast_radius_would_have_helped() {
    let down = ["b1", "b4", "b5"].map(|broker| {
        format!(
            "n1 sees {broker} refused 2000ms\n\
             n2 sees {broker} refused 2000ms\n\
             n3 sees {broker} refused 2000ms\n"
        )
    });
    let entries = incident(&[(0, &format!("{SIX}{}", down.concat()))]);
    check(
        &entries,
        &["guard.blast_radius=0.5"],
        &expect![[r#"
        inc-4: guard.blast_radius=0.5 would have changed 1 of 1 decision.

        record 5, 1970-01-01 00:00:00 UTC, ClientListenerUnreachable: differs
          recorded: Tanist does not act: 3 brokers are unreachable at once, and the limit is 2 (guard.blast_radius): check the network first
          replayed: Tanist acts: move the leadership of 6 partitions immediately
    "#]],
    );
}

#[test]
fn timeout_is_compared_with_the_silence() {
    let seen = |how: &str| {
        ["n1", "n2", "n3"]
            .map(|node| format!("{node} sees b1 {how}\n"))
            .concat()
    };
    let silent = format!("{PLAIN}{}", seen("timed-out 3000ms"));
    let back = format!(
        "{PLAIN}{}incident b1 inc-4 broker_unresponsive acted",
        seen("recovering 500ms")
    );

    let entries = incident(&[(0, &silent), (2, &back)]);
    for set in ["detect.timeout=6s", "detect.timeout=6s act.mode=approve"] {
        let answer = text(&entries, set);
        assert!(answer.contains("would not have been decided"), "{answer}");
        for contradiction in ["the same", "differs", "replayed:"] {
            assert!(!answer.contains(contradiction), "{answer}");
        }
    }

    let headline = |entries, set| text(entries, set).split("\n\n").next().unwrap().to_owned();
    let cases = [
        (&entries[..], "detect.timeout=6s"),
        (&entries, "detect.timeout=2s"),
        (&entries[..2], "detect.timeout=6s"),
    ];
    expect![[r#"
        inc-4: with a timeout of 6 s instead of 1 s, Tanist would have done nothing about this silence, because b1 responded again after 3 s.
        inc-4: with a timeout of 2 s instead of 1 s, Tanist would have decided 1 s later, because b1 was silent for at least 3 s.
        inc-4: it is not known what Tanist would have done with a timeout of 6 s instead of 1 s. The audit records show that b1 was silent for 1.50 s, but not
          when it responded again."#]].assert_eq(&cases.map(|(entries, set)| headline(entries, set)).join("\n"));
}

#[test]
fn partitions_without_a_leader_change_no_replay() {
    let entries = incident(&[(0, &crashed("p6..p99 led none of 2,3 isr 2"))]);
    assert!(text(&entries, "").contains("the replay gives the same plan"));
}

#[test]
fn differences_and_mistakes_are_explained() {
    let mut entries = incident(&[(0, &crashed(""))]);
    let mistakes = [
        "act.failback_after=1m",
        "guard.blast_radius=2",
        "score.promotion.2=always",
    ];
    let mut texts = mistakes.map(|set| text(&entries, set)).to_vec();
    texts.extend([text(&entries[..1], ""), text(&entries[1..], "")]);
    let Body::Decided(decision) = &mut entries[1].record.body else {
        panic!("no decision")
    };

    decision.snapshot.constraints.paused = true;
    texts.push(text(&entries, ""));
    expect![[r#"
        cannot try act.failback_after, because the audit records do not show its effect. These settings work: act.mode, act.fast_failover,
          act.replace_silent_after, approval.second_person, detect.timeout, guard.blast_radius, score.rack_weight, score.load_weight, score.health_weight and
          score.promotion.BROKER
        ----
        guard.blast_radius has an invalid value: must be from 0.0 to 0.5; example: 0.34
        ----
        score.promotion.2 has an invalid value: unknown variant `always`, expected one of `prefer`, `neutral`, `prefer_not`, `never`
        ----
        the audit log has no decision of inc-4: see `tanist audit list`
        ----
        cannot replay record 5, because its settings are missing or belong to another version of Tanist: use a complete export, and the version that wrote it
        ----
        inc-4: the replay differs for 1 of 1 decision.

        record 5, 1970-01-01 00:00:00 UTC, BrokerCrashed: differs
          recorded: Tanist acts: take b1 out of the ISR of 6 partitions and elect new leaders immediately
          replayed: Tanist does not act: Tanist is paused
          Evidence and settings are the recorded ones. If the same release of Tanist has written the record, report this as a bug, with the output of
            `tanist audit show 5 -o json`.
    "#]].assert_eq(&texts.join("----\n"));
}
