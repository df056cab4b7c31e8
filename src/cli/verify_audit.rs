//! `tanist audit verify PATH`: verifies an export or the folder of a stopped node.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::Path;

use anyhow::Context as _;
use serde_json::json;

use crate::adapters::store::audit::verify_folder;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::node::data_dir::TemporaryFolder;
use tanist_model::chain::ChainHead;
use tanist_model::chain::export::{ExportCheck, read_lines, verify_export};
use tanist_text::render;

const WITHOUT_HEAD: &str = "To notice a rewritten log or missing records at its end, add --head \
                            with a record that you have kept elsewhere.";

pub(super) fn run(
    path: &Path,
    head: Option<ChainHead>,
    output: OutputFormat,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    let (is_intact, result) = match check(path, head) {
        Ok(check) => (check.is_good(), check.to_string()),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            (false, format!("broken: {error}"))
        }
        Err(error) => {
            return Err(error).context(format!(
                "cannot verify {}: name an export or the data directory of a stopped node",
                path.display()
            ));
        }
    };

    match output {
        OutputFormat::Table => {
            writeln!(out, "{}", render::escape(&result))?;
            if is_intact && head.is_none() {
                writeln!(out, "{WITHOUT_HEAD}")?;
            }
        }
        OutputFormat::Json => {
            let content = json!({ "intact": is_intact, "result": result });
            write!(out, "{}", render::json::line("verified_copy", content))?;
        }
    }
    Ok(if is_intact {
        ExitStatus::Yes
    } else {
        ExitStatus::No
    })
}

fn check(path: &Path, head: Option<ChainHead>) -> io::Result<ExportCheck> {
    if !path.is_dir() {
        return verify_export(read_lines(BufReader::new(File::open(path)?)), head);
    }

    let inner = path.join("audit");
    let dir = if inner.is_dir() {
        inner.as_path()
    } else {
        path
    };
    let name = format!("tanist-verify-{}", uuid::Uuid::new_v4());
    let copy = TemporaryFolder(std::env::temp_dir().join(name));
    verify_folder(dir, &copy.0, head)
}
