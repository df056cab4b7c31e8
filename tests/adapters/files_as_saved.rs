//! The program reads files as people save them, and refuses quickly what is no such file.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a text as editors and shells save it, each with a name.
pub(crate) fn variants(text: &str) -> [(&'static str, Vec<u8>); 4] {
    let windows = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    [
        ("empty last line", format!("{text}\n").into()),
        ("CR LF", windows.into()),
        (
            "UTF-16",
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        ("byte order mark", marked.into()),
    ]
}

/// Returns the exit status and all output. No node listens at the address. The standard input is
/// the folder's `file`, if there is one.
fn run(folder: &Path, line: &str) -> (Option<i32>, String) {
    let input = File::open(folder.join("file")).map_or_else(|_| Stdio::null(), Stdio::from);
    let output = Command::new(env!("CARGO_BIN_EXE_tanist"))
        .args(line.split(' '))
        .current_dir(folder)
        .stdin(input)
        .env("TANIST_SERVER", "unix:no-node")
        .env_remove("TANIST_CONFIG")
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    // A simulation repeats the lines of its file, also an empty last one.
    (output.status.code(), text.trim_end().to_owned())
}

#[test]
fn each_kind_of_file_gives_the_result_of_a_clean_one() {
    let settings = "node.id = 7\npeers = []\nkafka.bootstrap.servers = 'a:1'\n";
    let reassignment =
        "{\"partitions\": [\n{\"topic\": \"a\", \"partition\": 0, \"replicas\": [1]}]}\n";
    for (line, text, words) in [
        ("config print --config file", settings, "node.id = 7"),
        (
            "config import file --secrets .",
            "# A comment\nbootstrap.servers=a:1\n",
            "\"a:1\"",
        ),
        ("status --token-file file", "tanist_example\n", "no-node"),
        ("status --token-file -", "tanist_example\n", "no-node"),
        ("change reassign file --dry-run", reassignment, "no-node"),
        (
            "simulate file --no-summary",
            "world brokers=3\n\nrun 1s\n",
            "run 1s",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, text).unwrap();
        let clean = run(folder.path(), line);
        assert!(clean.1.contains(words), "{line}: {clean:?}");

        for (name, content) in variants(text) {
            std::fs::write(&file, content).unwrap();
            assert_eq!(run(folder.path(), line), clean, "{line}, {name}");
        }
    }
}

#[test]
fn endless_file_is_refused_at_its_limit() {
    for (line, limit) in [
        ("config check /dev/zero", "1 MiB"),
        ("config import /dev/zero --secrets .", "4 MiB"),
        ("simulate /dev/zero", "4 MiB"),
        ("status --token-file /dev/zero", "4 MiB"),
        ("change reassign /dev/zero", "64 MiB"),
        ("whatif b1 --snapshot /dev/zero", "256 MiB"),
    ] {
        let (status, text) = run(&std::env::temp_dir(), line);
        assert!(
            status != Some(0) && text.contains(&format!("larger than {limit}")),
            "{line}: {text}"
        );
    }
}

#[test]
fn settings_file_of_another_program_gets_a_short_answer() {
    let folder = tempfile::tempdir().unwrap();
    let text: String = (0..50_000)
        .map(|number| format!("key{number} = 1\n"))
        .collect();
    std::fs::write(folder.path().join("file"), text).unwrap();

    let (_, text) = run(folder.path(), "config check file");
    assert!(
        text.lines().count() < 50 && text.contains("more than 40 problems"),
        "{text}"
    );
}

#[test]
fn letter_in_another_encoding_matters_only_in_a_value() {
    let folder = tempfile::tempdir().unwrap();
    let check = |last: &[u8]| {
        let start = b"node.id = 1\npeers = []\nkafka.bootstrap.servers = 'a:1'\n";
        std::fs::write(folder.path().join("file"), [start, last].concat()).unwrap();
        run(folder.path(), "config print --config file")
    };

    assert_eq!(check(b"# M\xfcnchen").0, Some(0));
    let (_, text) = check(b"alerts.cluster = 'M\xfcnchen'");
    assert!(
        text.contains("file:4") && text.contains("save the file as UTF-8"),
        "{text}"
    );
}

#[test]
fn scenario_in_another_encoding_is_not_rewritten() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    let scenario = b"# M\xfcnchen\nworld brokers=3\n\nrun 1s\n";
    std::fs::write(&file, scenario).unwrap();

    let (_, text) = run(folder.path(), "simulate file --rewrite");
    assert!(text.contains("save the file as UTF-8"), "{text}");
    assert_eq!(std::fs::read(&file).unwrap(), scenario);
}
