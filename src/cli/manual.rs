//! Man pages and completions, which packages contain. They come from the definition of the command
//! line.

use std::io::Write;
use std::path::Path;

use anyhow::Context;
use clap::CommandFactory as _;
use clap_complete::Shell;

use crate::command_language::arguments::Arguments;
use crate::command_language::exit::ExitStatus;

const PROGRAM: &str = "tanist";

pub(super) fn write_completions(shell: Shell, to: &mut dyn Write) -> anyhow::Result<ExitStatus> {
    // Generate the script into a buffer first, because clap panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), PROGRAM, &mut script);
    to.write_all(&script)?;
    Ok(ExitStatus::Yes)
}

pub(super) fn write_man_pages(folder: &Path) -> anyhow::Result<ExitStatus> {
    let failed = || format!("cannot write man pages to {}", folder.display());
    std::fs::create_dir_all(folder).with_context(failed)?;
    clap_mangen::generate_to(Arguments::command(), folder).with_context(failed)?;
    Ok(ExitStatus::Yes)
}
