//! `tanist node pause` and `tanist node resume`: create and delete the file `PAUSE`. The container
//! image has no other program that could.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use anyhow::Context;

use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::config::Settings;
use crate::node::data_dir::{CLUSTER_FILE, PAUSE_FILE};
use tanist_text::render;

/// Applies [`pause`] or [`resume`] to the pause file of this node, and prints what it returns.
pub(super) fn run(
    change: fn(&Path) -> io::Result<String>,
    settings: &Settings,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    // Check that this is really a node's data directory. A pause file in any other folder would
    // pause nothing.
    let dir = &settings.node.data_dir;
    anyhow::ensure!(
        dir.join(CLUSTER_FILE).exists(),
        "cannot find the data of a node in {}: run this on the machine of the node, as its user",
        dir.display()
    );

    let file = dir.join(PAUSE_FILE);
    let words = change(&file).with_context(|| {
        format!(
            "cannot change {}: run this as the user of the node, and check its disk",
            file.display()
        )
    })?;

    let text = match output {
        OutputFormat::Table => format!("{words}\n"),
        OutputFormat::Json => {
            render::answer::json::line("pause_file", serde_json::json!({ "words": words }))
        }
    };
    write!(to, "{text}")?;
    Ok(ExitStatus::Yes)
}

pub(super) fn pause(file: &Path) -> io::Result<String> {
    fs::write(file, "")?;
    Ok(format!(
        "Created {}. The other nodes learn of this pause only if they reach this one, so repeat \
         the command on each node that runs. To continue, run it with `resume` instead of `pause`.",
        file.display()
    ))
}

pub(super) fn resume(file: &Path) -> io::Result<String> {
    if let Err(error) = fs::remove_file(file)
        && error.kind() != ErrorKind::NotFound
    {
        return Err(error);
    }

    Ok(format!(
        "{} is gone. `tanist status` shows whether another pause remains.",
        file.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_file_is_created_only_in_a_data_directory() {
        let folder = tempfile::tempdir().unwrap();
        let mut settings = Settings::example();
        settings.node.data_dir = folder.path().to_owned();
        let file = folder.path().join("PAUSE");
        assert!(run(pause, &settings, OutputFormat::Table, &mut Vec::new()).is_err());

        fs::write(folder.path().join(CLUSTER_FILE), "shop").unwrap();
        run(pause, &settings, OutputFormat::Table, &mut Vec::new()).unwrap();
        assert!(file.exists());

        for _ in 0..2 {
            run(resume, &settings, OutputFormat::Table, &mut Vec::new()).unwrap();
            assert!(!file.exists());
        }
    }
}
