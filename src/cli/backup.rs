//! `tanist node backup`, and the file that it writes.
//!
//! The first line names the format and has the SHA-256 of the second line, which is the replicated
//! state. An export of the audit log follows. The state names its last record, so a file that was
//! cut off is noticed too.

use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal as _, Seek as _, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use super::client::ApiEndpoint;
use super::find_endpoint;
use super::input_file::{InputFile, is_standard_stream, nameless_file, private_file};
use super::progress_bar::ProgressBar;
use crate::command_language::arguments::Target;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::Respondent as _;
use crate::node::services::history::new_record;
use tanist_controller::state::{State, decode_state};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::verification::MissingAuditRecords;
use tanist_model::audit::export::{ExportCheck, gap_from_line, split_line, verify_export};
use tanist_model::audit::record::decode_record;
use tanist_model::basics::chain::{ChainHead, sha256};
use tanist_model::basics::ids::{ClusterId, Digest, RecordIndex, Term};
use tanist_model::operator::request::RequestBody;
use tanist_platform::clock;
use tanist_store::audit::{AuditStore, PageLimit};
use tanist_text::render;

const FORMAT: &str = "tanist-backup-1";

/// A node stores an audit record just after it has applied it to its state. A busy disk takes longer.
const STORED_WITHIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Writes a backup into a new file, and checks it. Leaves no file behind after an error. Standard
/// output gets a backup only after this check.
pub(super) async fn run(
    path: &Path,
    target: Target,
    style: OutputStyle,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    let is_streamed = is_standard_stream(path);
    ensure!(
        !(is_streamed && io::stdout().is_terminal()),
        "a terminal would change the backup: redirect it into a file, and leave out the option -t \
         of kubectl, or give -T to docker compose"
    );

    let mut node = find_endpoint(target)?;
    let answer = node.ask(&RequestBody::StateExport).await?;
    let OperatorResponse::ExportPage { lines, .. } = answer else {
        return if is_streamed {
            style.print(&answer, &mut io::stderr())
        } else {
            style.print(&answer, out)
        };
    };

    let file = if is_streamed {
        nameless_file(&std::env::temp_dir())
            .context("cannot create a temporary file: set TMPDIR to a writable folder")?
    } else {
        private_file(path)
            .with_context(|| format!("cannot create {}: choose a new file", path.display()))?
    };
    let written = write_file(&file, &lines.concat(), &mut node).await;
    let mut file = InputFile(file);
    let backup = written.and_then(|()| check(&mut file)).map_err(|error| {
        if !is_streamed {
            // Ignore a failure to delete the invalid file, because a restore would refuse that file
            // anyway.
            let _ = fs::remove_file(path);
        }
        error.context("no backup was made: try again, or use another node")
    })?;

    let summary = backup.summary(style.format);
    if is_streamed {
        file.0.rewind()?;
        io::copy(&mut file.0, out)?;
        out.flush()?;
        write!(io::stderr(), "{summary}")?;
    } else {
        write!(out, "{summary}")?;
    }
    Ok(ExitStatus::Yes)
}

/// A backup that has passed its check.
pub(super) struct Backup {
    pub(super) cluster: ClusterId,
    pub(super) state: State,
    /// The SHA-256 of the whole file.
    pub(super) digest: Digest,
}

impl Backup {
    /// Says up to which audit record the backup reaches, and which records it lacks.
    pub(super) fn summary(&self, format: OutputFormat) -> String {
        let Self { state, digest, .. } = self;
        let missing = MissingAuditRecords {
            gaps: state.audit_gaps.clone(),
            unstored_from: None,
            is_unreadable: false,
        };

        match format {
            OutputFormat::Table => {
                let mut lines = render::missing_audit_records(&missing);
                if !missing.gaps.is_empty() {
                    lines.push(
                        "Without these records, only the digest shows an edited state.".into(),
                    );
                }
                lines.push(format!(
                    "The backup has the state and the audit log up to record {}.",
                    state.head.index
                ));
                lines.push(format!("Its SHA-256 is {digest}.\n"));
                lines.join("\n")
            }
            OutputFormat::Json => {
                let content = serde_json::json!({
                    "head": state.head,
                    "missing_audit_records": missing,
                    "sha256": digest,
                });
                render::answer::json::line("backup", content)
            }
        }
    }
}

async fn write_file(file: &File, state: &str, node: &mut ApiEndpoint) -> anyhow::Result<()> {
    await_stored(decode_state(state.as_bytes())?.head.index, node).await?;

    let mut out = BufWriter::new(file);
    writeln!(out, "{}\n{state}", first_line(state.as_bytes()))?;

    let bar = ProgressBar { of: "records" };
    let mut from = RecordIndex(1);
    loop {
        let with_header = from == RecordIndex(1);
        let answer = node
            .ask(&RequestBody::AuditExport { from, with_header })
            .await?;
        let OperatorResponse::ExportPage { lines, next, last } = answer else {
            bail!("the node cannot read its audit log");
        };
        for line in lines {
            writeln!(out, "{line}")?;
        }
        match next {
            Some(next) if next > from => from = next,
            Some(_) | None => break,
        }
        bar.show_export(from, last);
    }

    out.flush()?;
    Ok(file.sync_all()?)
}

/// Waits until the node's audit log has the last record of its state.
async fn await_stored(head: RecordIndex, node: &mut ApiEndpoint) -> anyhow::Result<()> {
    let deadline = clock::now() + STORED_WITHIN;
    let request = RequestBody::AuditExport {
        from: head,
        with_header: false,
    };
    while let OperatorResponse::ExportPage { last, .. } = node.ask(&request).await?
        && last < head
    {
        ensure!(
            clock::now() < deadline,
            "the node has not stored audit record {head} yet"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn first_line(state: &[u8]) -> String {
    format!("{FORMAT} {}", sha256(state))
}

pub(super) fn is_backup(file: &mut InputFile) -> io::Result<bool> {
    let first = file.lines()?.next().transpose()?;
    Ok(first.is_some_and(|line| line.starts_with(FORMAT.as_bytes())))
}

/// Checks a whole backup.
pub(super) fn check(file: &mut InputFile) -> anyhow::Result<Backup> {
    let mut lines = file.lines()?;
    let first = lines.next().transpose()?.unwrap_or_default();
    let state = lines.next().transpose()?.unwrap_or_default();
    ensure!(
        first == first_line(&state).as_bytes(),
        "the file is damaged, or is not a backup"
    );

    let state = decode_state(&state)?;
    ensure!(state.head.index.0 > 0, "the node had no data");
    let (header, gaps) = match verify_export(lines, Some(state.head))? {
        ExportCheck::Good { header, gaps, .. } => (header, gaps),
        damage => bail!("its audit log is {damage}"),
    };
    ensure!(
        header.after == ChainHead::GENESIS,
        "its audit log lacks the first records"
    );

    // The saved state must know every gap of the export. A restore stops at the state's last
    // record, so it would lack the later audit record that explains a newer gap.
    for gap in &gaps {
        ensure!(
            state.audit_gaps.iter().any(|known| known.covers(gap)),
            "records were deleted while the backup was made"
        );
    }

    let state = if gaps.is_empty() || !has_gaps_up_to(file, state.head)? {
        derive_state(file, &state)?
    } else {
        state
    };
    Ok(Backup {
        cluster: ClusterId(header.cluster),
        state,
        digest: file.digest()?,
    })
}

/// Returns whether the backup's audit log has gaps up to `head`, where a restore ends.
///
/// With gaps, the saved state cannot be checked against the records. Gaps after `head` are
/// therefore ignored. Otherwise somebody could invent one to switch that check off, and it would
/// leave no trace in the restored log.
fn has_gaps_up_to(file: &mut InputFile, head: ChainHead) -> anyhow::Result<bool> {
    let is_later = |line: &Vec<u8>| match gap_from_line(line) {
        Some(gap) => gap.end.index > head.index,
        None => split_line(line).is_ok_and(|(record, _)| record.index > head.index),
    };
    let restored = export_lines(file)?.take_while(|line| !line.as_ref().is_ok_and(is_later));

    match verify_export(restored, Some(head))? {
        ExportCheck::Good { gaps, .. } => Ok(!gaps.is_empty()),
        damage => bail!("its audit log is {damage}"),
    }
}

/// Returns the state that follows from the records.
///
/// The hash chain does not cover the saved state, so anybody who can edit the file could give
/// themselves a role there. The saved state is therefore only compared with the derived one, and
/// only their settings must agree, which include roles and tokens. Another version of Tanist may
/// derive other details differently, and that must not make an old backup useless.
fn derive_state(file: &mut InputFile, saved: &State) -> anyhow::Result<State> {
    let mut state = State::default();
    for line in record_lines(file)? {
        if state.head == saved.head {
            break;
        }
        let line = line?;
        let (_, bytes) = split_line(&line)?;
        state.apply_stored(saved.applied, bytes)?;
    }

    ensure!(
        state.settings == saved.settings,
        "its roles, tokens or settings do not follow from its records, so somebody has edited it"
    );
    Ok(state)
}

/// Copies verified records up to `last` into an audit log, and returns their highest term.
pub(super) async fn copy_records(
    lines: impl Iterator<Item = io::Result<Vec<u8>>>,
    last: ChainHead,
    audit: &AuditStore,
) -> anyhow::Result<Term> {
    let mut term = Term(1);
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    for line in lines {
        let line = line?;
        if let Some(gap) = gap_from_line(&line) {
            if gap.end.index > last.index {
                break;
            }
            audit.append(std::mem::take(&mut batch)).await?;
            audit.add_gap(gap).await?;
            continue;
        }

        let (head, bytes) = split_line(&line)?;
        if head.index > last.index {
            break;
        }

        let record = decode_record(bytes).with_context(|| {
            format!(
                "cannot read record {}: use the version of Tanist that wrote it",
                head.index
            )
        })?;
        term = term.max(record.term);
        batch.push(new_record(head, bytes.to_vec(), &record));
        batch_bytes += bytes.len();
        if batch_bytes >= PageLimit::MAX.bytes_max || batch.len() >= PageLimit::MAX.records_max {
            audit.append(std::mem::take(&mut batch)).await?;
            batch_bytes = 0;
        }
    }

    ensure!(
        audit.append(batch).await? == last,
        "the file has changed since its check, and lacks record {}",
        last.index
    );
    Ok(term)
}

/// Returns the lines of the export in a backup.
pub(super) fn export_lines(
    file: &mut InputFile,
) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
    Ok(file.lines()?.skip(2))
}

/// Returns the lines of a backup that follow the header of its export.
pub(super) fn record_lines(
    file: &mut InputFile,
) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
    Ok(export_lines(file)?.skip(1))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::command_language::address::ApiAddress;
    use crate::server::socket::tests::serve_in;
    use tanist_model::audit::export::{ExportHeader, gap_to_line, to_line};
    use tanist_model::audit::gap::{AuditGap, AuditGapReason};
    use tanist_model::audit::record::{Body, RECORD_VERSION};
    use tanist_model::basics::canonical_json::to_canonical_bytes;
    use tanist_model::basics::chain::ChainedRecord;
    use tanist_model::basics::ids::RaftIndex;
    use tanist_model::fixture;

    #[tokio::test]
    async fn backup_waits_for_the_records_of_its_state() {
        let folder = tempfile::tempdir().unwrap();
        let stored = Arc::new(AtomicU64::new(40));
        let growing = Arc::clone(&stored);
        serve_in(folder.path(), move |_| {
            std::future::ready(OperatorResponse::ExportPage {
                lines: Vec::new(),
                next: None,
                last: RecordIndex(growing.fetch_add(1, Ordering::Relaxed) + 1),
            })
        })
        .await;
        let mut node = ApiEndpoint {
            token: None,
            address: ApiAddress::Unix(folder.path().join("s")),
            tls: None,
            others: Vec::new(),
        };

        await_stored(RecordIndex(43), &mut node).await.unwrap();
        assert_eq!(stored.load(Ordering::Relaxed), 43);
    }

    /// Returns a backup with a valid first line, whatever `edit` does to its state.
    fn backup(edit: impl FnOnce(&mut State)) -> String {
        let mut state = State::default();
        let mut lines = vec![
            ExportHeader::new("c", ChainHead::GENESIS)
                .to_line()
                .unwrap(),
        ];
        for (_, mut record) in fixture::history() {
            record.version = RECORD_VERSION;
            let bytes = to_canonical_bytes(&record).unwrap();
            state.apply(RaftIndex(7), &bytes).unwrap();
            lines.push(to_line(&ChainedRecord {
                index: state.head.index,
                bytes,
                hash: state.head.hash,
            }));
        }

        edit(&mut state);
        let encoded = state.encode_snapshot().unwrap();
        lines.splice(..0, [first_line(&encoded).into_bytes(), encoded]);
        String::from_utf8(lines.join(&b'\n')).unwrap()
    }

    fn check_text(text: &str) -> anyhow::Result<Backup> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        check(&mut InputFile(file))
    }

    #[test]
    fn changed_or_shortened_backup_is_refused() {
        let good = backup(|_| {});
        let as_written = format!("{good}\n");
        for text in [&as_written, &as_written.replace('\n', "\r\n")] {
            assert_eq!(
                check_text(text).unwrap().digest,
                sha256(as_written.as_bytes())
            );
        }

        assert!(check_text(&good.replace(r#""written_by":"#, r#""written_by":1"#)).is_err());
        assert!(check_text(&good.replace(r#""applied":7"#, r#""applied":8"#)).is_err());
        assert!(check_text(good.rsplit_once('\n').unwrap().0).is_err());
    }

    #[test]
    fn edited_state_is_not_restored() {
        let good = backup(|_| {});
        let edited = backup(|state| state.cluster_id = Some(ClusterId("edited".into())));
        assert_eq!(
            check_text(&edited).unwrap().state,
            check_text(&good).unwrap().state
        );
    }

    #[test]
    fn invented_gap_behind_the_state_does_not_end_its_check() {
        let good = check_text(&backup(|_| {})).unwrap().state;
        let gap = AuditGap {
            after: good.head,
            end: good.head.extend(b"invented"),
            reason: AuditGapReason::Lost,
        };
        let (_, mut record) = fixture::history().remove(0);
        record.body = Body::AuditGap {
            gap,
            earlier: Vec::new(),
        };
        let bytes = to_canonical_bytes(&record).unwrap();
        let ChainHead { index, hash } = gap.end.extend(&bytes);

        let forged = [
            backup(|state| state.audit_gaps.push(gap)).into_bytes(),
            gap_to_line(gap).unwrap(),
            to_line(&ChainedRecord { index, bytes, hash }),
        ];
        let forged = String::from_utf8(forged.join(&b'\n')).unwrap();
        assert_eq!(check_text(&forged).unwrap().state, good);
    }

    #[test]
    fn summary_names_the_gaps() {
        let mut backup = check_text(&backup(|_| {})).unwrap();
        backup.state.audit_gaps.push(AuditGap {
            after: ChainHead::GENESIS,
            end: ChainHead::GENESIS.extend(b"1").extend(b"2"),
            reason: AuditGapReason::Lost,
        });
        let text = backup.summary(OutputFormat::Table);
        assert!(text.contains("records 1 to 2 were lost"), "{text}");
    }
}
