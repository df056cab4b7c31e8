//! `tanist node backup`, and the file that it writes.
//!
//! The first line names the format and has the SHA-256 of the second line, which is the replicated
//! state. An export of the audit log follows. The state names its last record, so a file that was
//! cut off is noticed too.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use super::client::ApiEndpoint;
use super::find_endpoint;
use super::input_file::InputFile;
use crate::command_language::arguments::Target;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::Respondent as _;
use tanist_controller::state::State;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::verification::MissingRecords;
use tanist_model::audit::export::{ExportCheck, verify_export};
use tanist_model::basics::chain::sha256;
use tanist_model::basics::ids::{ClusterId, RecordIndex};
use tanist_model::operator::request::RequestBody;
use tanist_text::render;

/// Writes a backup into a new file, and checks it. Leaves no file behind after an error.
pub(super) async fn run(
    path: &Path,
    target: Target,
    style: OutputStyle,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    let mut node = find_endpoint(target)?;
    let answer = node.ask(&RequestBody::StateExport).await?;
    let OperatorResponse::ExportPage { lines, .. } = answer else {
        return style.print(&answer, out);
    };

    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .with_context(|| format!("cannot create {}: choose a new file", path.display()))?;
    let written = write_file(&file, &lines.concat(), &mut node).await;
    let (_, state) = written.and_then(|()| check_path(path)).map_err(|error| {
        // If the file stays, a restore refuses it.
        let _ = fs::remove_file(path);
        error.context("no backup was made: try again, or use another node")
    })?;

    write!(out, "{}", summary(path, &state, style.format))?;
    Ok(ExitStatus::Yes)
}

/// Says what a backup has, and which records it lacks.
fn summary(path: &Path, state: &State, format: OutputFormat) -> String {
    let missing = MissingRecords {
        gaps: state.audit_gaps.clone(),
        unstored_from: None,
        is_unreadable: false,
    };
    match format {
        OutputFormat::Table => {
            let mut lines = render::missing_records(&missing);
            lines.push(format!(
                "{} has the state and the audit log up to record {}\n",
                path.display(),
                state.head.index
            ));
            lines.join("\n")
        }
        OutputFormat::Json => {
            let content = serde_json::json!({ "head": state.head, "missing_records": missing });
            render::answer::json::line("backup", content)
        }
    }
}

async fn write_file(file: &File, state: &str, node: &mut ApiEndpoint) -> anyhow::Result<()> {
    let mut out = BufWriter::new(file);
    writeln!(out, "{}\n{state}", first_line(state.as_bytes()))?;

    let mut from = RecordIndex(1);
    loop {
        let with_header = from == RecordIndex(1);
        let answer = node
            .ask(&RequestBody::AuditExport { from, with_header })
            .await?;
        let OperatorResponse::ExportPage { lines, next } = answer else {
            bail!("the node cannot read its audit log");
        };
        for line in lines {
            writeln!(out, "{line}")?;
        }
        match next {
            Some(next) if next > from => from = next,
            Some(_) | None => break,
        }
    }

    out.flush()?;
    Ok(file.sync_all()?)
}

fn first_line(state: &[u8]) -> String {
    format!("tanist-backup-1 {}", sha256(state))
}

fn check_path(path: &Path) -> anyhow::Result<(ClusterId, State)> {
    check(&mut InputFile::open(path, &std::env::temp_dir())?)
}

/// Checks a whole backup, and returns its Kafka cluster and its state.
pub(super) fn check(file: &mut InputFile) -> anyhow::Result<(ClusterId, State)> {
    let mut lines = file.lines()?;
    let first = lines.next().transpose()?.unwrap_or_default();
    let state = lines.next().transpose()?.unwrap_or_default();
    ensure!(
        first == first_line(&state).as_bytes(),
        "the file is damaged, or is not a backup"
    );

    let state = State::decode_snapshot(&state)?;
    ensure!(state.head.index.0 > 0, "the node had no data");
    match verify_export(lines, Some(state.head))? {
        ExportCheck::Good { header, gaps, .. } => {
            // A restore ends at the state, so it would lack the record that names a later gap.
            for gap in gaps {
                ensure!(
                    state.audit_gaps.iter().any(|known| known.covers(&gap)),
                    "records were deleted while the backup was made"
                );
            }
            Ok((ClusterId(header.cluster), state))
        }
        damage => bail!("its audit log is {damage}"),
    }
}

/// Returns the lines of a backup that follow the header of its export.
pub(super) fn record_lines(
    file: &mut InputFile,
) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
    Ok(file.lines()?.skip(3))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::audit::export::{ExportHeader, to_line};
    use tanist_model::audit::gap::{AuditGap, AuditGapReason};
    use tanist_model::basics::chain::{ChainHead, ChainedRecord};

    #[test]
    fn changed_or_shortened_backup_is_refused() {
        let bytes = br#"{"by":"ada"}"#.to_vec();
        let mut state = State::default();
        state.head = ChainHead::GENESIS.extend(&bytes);
        let encoded = state.encode_snapshot().unwrap();
        let lines = [
            first_line(&encoded).into_bytes(),
            encoded,
            ExportHeader::new("c", ChainHead::GENESIS)
                .to_line()
                .unwrap(),
            to_line(&ChainedRecord {
                index: state.head.index,
                bytes,
                hash: state.head.hash,
            }),
        ]
        .map(|line| String::from_utf8(line).unwrap());

        let file = tempfile::NamedTempFile::new().unwrap();
        let is_accepted = |text: &str| {
            fs::write(file.path(), text).unwrap();
            check_path(file.path()).is_ok()
        };
        let good = lines.join("\n");
        assert!(is_accepted(&good));
        assert!(!is_accepted(&good.replace(r#""ada""#, r#""eve""#)));
        assert!(!is_accepted(
            &good.replace(r#""applied":0"#, r#""applied":1"#)
        ));
        assert!(!is_accepted(&lines[..3].join("\n")));
    }

    #[test]
    fn summary_names_the_gaps() {
        let mut state = State::default();
        state.audit_gaps.push(AuditGap {
            after: ChainHead::GENESIS,
            end: ChainHead::GENESIS.extend(b"1").extend(b"2"),
            reason: AuditGapReason::Lost,
        });
        let text = summary(Path::new("backup"), &state, OutputFormat::Table);
        assert!(text.contains("records 1 to 2 were lost"), "{text}");
    }
}
