//! `tanist audit verify PATH` and `tanist audit export PATH`, which need no running node.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::json;

use super::export_range::{ExportRange, marked_header};
use super::input_file::InputFile;
use super::{audit_export, backup};
use crate::command_language::arguments::ExportPart;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::node::data_dir::TemporaryFolder;
use tanist_model::audit::export::{ExportHeader, gap_from_line, split_line, verify_export};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::RecordIndex;
use tanist_store::audit::{export_folder, verify_folder};
use tanist_text::render;

const WITHOUT_HEAD: &str = "To notice a rewritten log or missing records at its end, add --head \
                            with a record that you have kept elsewhere.";

pub(super) fn verify(
    path: &Path,
    head: Option<ChainHead>,
    output: OutputFormat,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    let (is_intact, result) = match check(path, head) {
        Ok(checked) => checked,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            (false, format!("broken: {error}"))
        }
        Err(error) => {
            return Err(error).context(format!(
                "cannot verify {}: name an export, a backup or the data directory of a stopped node",
                path.display()
            ));
        }
    };

    match output {
        OutputFormat::Table => {
            writeln!(out, "{}", render::escape(&result))?;
            if is_intact {
                match head {
                    Some(head) => {
                        writeln!(out, "Your head covers no record after {}.", head.index)?
                    }
                    None => writeln!(out, "{WITHOUT_HEAD}")?,
                }
            }
        }
        OutputFormat::Json => {
            let content = json!({ "intact": is_intact, "result": result });
            write!(
                out,
                "{}",
                render::answer::json::line("verified_copy", content)
            )?;
        }
    }
    Ok(if is_intact {
        ExitStatus::Yes
    } else {
        ExitStatus::No
    })
}

/// Returns whether the copy is intact, and the result in words.
fn check(path: &Path, head: Option<ChainHead>) -> io::Result<(bool, String)> {
    let check = if path.is_dir() {
        let copy = folder_for_copy();
        verify_folder(&audit_folder(path), &copy.0, head)?
    } else {
        let mut file = InputFile::open(path, &std::env::temp_dir()).map_err(io::Error::other)?;
        if backup::is_backup(&mut file)? {
            return check_backup(&mut file, head);
        }
        verify_export(file.lines()?, head)?
    };
    Ok((check.is_good(), check.to_string()))
}

fn check_backup(file: &mut InputFile, head: Option<ChainHead>) -> io::Result<(bool, String)> {
    let backup = match backup::check(file) {
        Ok(backup) => backup,
        Err(error) => return Ok((false, format!("broken: {error:#}"))),
    };

    // A restore ends at the last record that the backup's state names. If the state is older than
    // the expected `head`, a restore would drop later records, such as one that takes a person's
    // role away.
    let last = backup.state.head.index;
    if head.is_some_and(|head| head.index > last) {
        return Ok((
            false,
            format!("a restore would end before that head, at record {last}"),
        ));
    }

    let check = verify_export(backup::export_lines(file)?, head)?;
    let summary = backup.summary(OutputFormat::Table).replace('\n', " ");
    Ok((check.is_good(), format!("{check}. {}", summary.trim_end())))
}

/// Writes the records of a stopped node or of an export, as a running node would export them.
pub(super) fn export(
    path: &Path,
    part: ExportPart,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    if !path.is_dir() {
        let mut file = InputFile::open(path, &std::env::temp_dir())?;
        let (header, _) = audit_export::verify(&mut file, path)?;
        let range = ExportRange::scan(part, || lines_from(&mut file, header.clone(), part.from))?;
        return write_range(
            lines_from(&mut file, header, range.first)?,
            range,
            part,
            out,
        );
    }

    let open = |copy: &TemporaryFolder, from| {
        export_folder(&audit_folder(path), &copy.0, from).with_context(|| {
            format!(
                "cannot export {}: name the intact data directory of a stopped node",
                path.display()
            )
        })
    };
    let range = {
        let copy = folder_for_copy();
        ExportRange::scan(part, || open(&copy, part.from))?
    };

    let copy = folder_for_copy();
    write_range(open(&copy, range.first)?, range, part, out)
}

/// Returns the lines of a verified export from the record `from` on. They follow a header that is
/// adjusted to this new beginning.
fn lines_from(
    file: &mut InputFile,
    mut header: ExportHeader,
    from: RecordIndex,
) -> anyhow::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
    let mut lines = file.lines()?.skip(1).peekable();
    while let Some(Ok(line)) = lines.peek() {
        let end = match gap_from_line(line) {
            Some(gap) => gap.end,
            None => split_line(line)?.0,
        };
        if end.index >= from {
            break;
        }

        header.after = end;
        lines.next();
    }
    Ok(std::iter::once(Ok(header.to_line()?)).chain(lines))
}

fn write_range(
    lines: impl Iterator<Item = io::Result<Vec<u8>>>,
    mut range: ExportRange,
    part: ExportPart,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    for (place, line) in lines.enumerate() {
        let mut line = line.context("the export is incomplete: use another node")?;
        if place == 0 {
            line = marked_header(line, part)?;
        }
        out.write_all(&line)?;
        out.write_all(b"\n")?;
        if range.ends_with(&line) {
            break;
        }
    }
    Ok(ExitStatus::Yes)
}

/// Returns the folder of the audit log. `path` can be a node's data directory, or the audit log's
/// folder itself.
fn audit_folder(path: &Path) -> PathBuf {
    let inner = path.join("audit");
    if inner.is_dir() {
        inner
    } else {
        path.to_owned()
    }
}

fn folder_for_copy() -> TemporaryFolder {
    let name = format!("tanist-audit-{}", uuid::Uuid::new_v4());
    TemporaryFolder(std::env::temp_dir().join(name))
}
