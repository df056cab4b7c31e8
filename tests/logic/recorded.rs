//! Replays decisions that were recorded on a real cluster. They must give the same result again.
//!
//! `tests/fixtures/recorded/` contains exported audit logs. CONTRIBUTING.md explains how to record
//! new ones.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use tanist_dry_run::replay::{ReplayResult, replay};
use tanist_failover::policy::Policy;
use tanist_model::answer::incident::IncidentsView;
use tanist_model::audit::export::{from_line, read_lines, verify_export};
use tanist_model::audit::record::{AuditRecord, Body, decode_record};
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_text::render::totals;

pub(crate) fn recorded() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/recorded");
    let mut files: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    files
}

pub(crate) fn records(file: &Path) -> Vec<AuditRecord> {
    let lines: Vec<Vec<u8>> = read_lines(fs::read(file).unwrap().as_slice())
        .collect::<Result<_, _>>()
        .unwrap();
    lines[1..]
        .iter()
        .map(|line| decode_record(&from_line(line).unwrap().bytes).unwrap())
        .collect()
}

/// Returns the output of a command that reads an export, and must succeed.
pub(crate) fn from_export(arguments: &[&str], file: &Path) -> String {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_tanist"))
        .args(arguments)
        .arg("--export")
        .arg(file)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the ID of the first incident in the first audit log.
fn first_incident() -> String {
    let records = records(&recorded()[0]);
    records
        .iter()
        .find_map(|record| record.incident)
        .unwrap()
        .to_string()
}

#[test]
fn recorded_audit_logs_are_valid() {
    for file in recorded() {
        let bytes = fs::read(&file).unwrap();
        let verdict = verify_export(read_lines(bytes.as_slice()), None).unwrap();
        assert!(verdict.is_good(), "{}: {verdict:?}", file.display());
    }
}

#[test]
fn recorded_decisions_give_the_same_result() {
    let mut replayed = 0;
    let mut acted = 0;
    let mut kinds = BTreeSet::new();
    for file in recorded() {
        let mut policy = None;
        for (index, record) in records(&file).iter().enumerate() {
            if let Body::PolicyChanged { settings } = &record.body {
                let recorded = Policy::from_settings(settings).unwrap();
                assert_eq!(recorded.digest(), record.policy, "{}", file.display());
                policy = Some(recorded);
            }

            let Body::Decided(decision) = &record.body else {
                continue;
            };

            let policy = policy
                .as_ref()
                .expect("the policy is recorded before the first decision");
            assert_eq!(
                replay(decision, policy),
                ReplayResult::Same,
                "{}: record {}",
                file.display(),
                index + 1
            );

            replayed += 1;
            acted += u32::from(matches!(decision.verdict, DecidedAction::Act { .. }));
            kinds.extend(decision.finding.iter().map(|finding| finding.kind));
        }
    }

    println!("{replayed} decisions replayed, {acted} of them started a plan; findings: {kinds:?}");
    let wanted = [
        FindingKind::BrokerCrashed,
        FindingKind::BrokerUnresponsive,
        FindingKind::ClientListenerUnreachable,
    ];
    assert!(wanted.iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
    assert!(acted >= 3, "too few decisions started a plan: {acted}");
}

#[test]
fn export_can_be_replayed_unless_it_was_changed() {
    let replay = |file: &Path| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_tanist"));
        let output = command
            .args(["replay", &first_incident(), "--export"])
            .arg(file)
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };

    let file = recorded().remove(0);
    let (status, text) = replay(&file);
    assert!(
        status == Some(0) && text.contains("the replay gives the same plan"),
        "{text}"
    );
    let changed = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        &changed,
        fs::read_to_string(file)
            .unwrap()
            .replace(r#""paused":false"#, r#""paused":true"#),
    )
    .unwrap();

    let (status, text) = replay(changed.path());
    assert!(status == Some(2) && text.contains("broken"), "{text}");
}

#[test]
fn export_without_the_leader_says_how_to_ask() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_tanist"))
        .args(["why", "orders-99", "--export"])
        .arg(recorded().remove(0))
        .output()
        .unwrap();

    let answer = String::from_utf8_lossy(&output.stdout);
    assert!(answer.contains("remove --export"), "{output:?}");
}

#[test]
fn period_can_be_cut_from_an_export() {
    let file = recorded().remove(0);
    let all = records(&file);
    let middle = &all[all.len() / 2];
    let since = jiff::Timestamp::from_millisecond(middle.wall_ms.try_into().unwrap()).unwrap();
    let since = since.strftime("%Y-%m-%dT%H:%M:%S").to_string();

    let part = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        &part,
        from_export(&["audit", "export", "--since", &since], &file),
    )
    .unwrap();
    let verified = from_export(&["audit", "verify"], part.path());
    assert!(verified.contains("this part of the log"), "{verified}");

    let first = all
        .iter()
        .position(|record| record.wall_ms / 1000 >= middle.wall_ms / 1000);
    assert_eq!(records(part.path()), all[first.unwrap()..]);
}

/// The part begins inside of the first incident, and has all of the later ones.
#[test]
fn part_answers_for_its_whole_incidents_and_names_the_others() {
    let file = recorded().remove(0);
    let incidents: BTreeSet<_> = records(&file)
        .iter()
        .filter_map(|record| record.incident)
        .collect();
    let [first, second, ..] = Vec::from_iter(incidents)[..] else {
        panic!("{file:?} needs two incidents");
    };

    // The ID of an incident is the index of its first record.
    let inside_first = (first.0 + 2).to_string();
    let part = tempfile::NamedTempFile::new().unwrap();
    let cut = from_export(&["audit", "export", "--from", &inside_first], &file);
    fs::write(&part, cut).unwrap();
    let ask = |line: &str| {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_tanist"))
            .args(line.split(' '))
            .arg("--export")
            .arg(part.path())
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        (output.status.code(), text)
    };

    let whole = from_export(&["why", &second.to_string()], &file);
    assert_eq!(ask(&format!("why {second}")), (Some(0), whole));
    let (status, text) = ask(&format!("why {first}"));
    assert_eq!(status, Some(1), "{text}");
    assert!(text.contains(&format!("{first} is left out")), "{text}");
    assert_eq!(ask(&format!("replay {second}")).0, Some(2));

    let report = "report --since 2020-01-01 -o json";
    let view = |json: &str| -> IncidentsView {
        let json: serde_json::Value = serde_json::from_str(json).unwrap();
        serde_json::from_value(json["incidents"].clone()).unwrap()
    };
    let mut all = view(&from_export(&Vec::from_iter(report.split(' ')), &file));
    let oldest = all.incidents.pop().unwrap();
    let of_part = view(&ask(report).1);
    assert_eq!(of_part.incidents, all.incidents);
    assert_eq!(of_part.left_out, [oldest.id].into());
    assert!(totals(&of_part).contains(&format!("left out, with their paging alerts: {first}")));
}

#[test]
fn export_from_a_pipe_gives_the_same_answers() {
    let run = |script: String| {
        std::process::Command::new("sh")
            .args(["-c", &script, env!("CARGO_BIN_EXE_tanist")])
            .arg(recorded().remove(0))
            .output()
            .unwrap()
    };

    for command in [
        &format!("replay {} --export", first_incident()),
        "audit verify",
        "audit list --export",
        "audit list --csv --export",
        "audit show 2 --export",
        &format!("why {} --export", first_incident()),
    ] {
        let from_file = run(format!(r#""$0" {command} "$1""#));
        let from_pipe = run(format!(r#"cat "$1" | "$0" {command} /dev/stdin"#));
        assert!(from_file.status.success(), "{from_file:?}");
        assert_eq!(from_pipe, from_file);
    }
}
