//! `tanist config import`: reads the file of a Kafka client, and writes the files with its secrets.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Context;

use super::standard_output::StandardOutput;
use crate::command_language::arguments::ExistingFiles;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputFormat;
use crate::config::import::{Imported, NewFile, Sources, import};
use tanist_platform::text_file;
use tanist_text::render;

pub(super) fn run(
    file: &Path,
    secrets: &Path,
    existing: ExistingFiles,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    let imported = import_file(file, secrets, existing)?;
    match output {
        OutputFormat::Table => {
            write!(StandardOutput, "{}", imported.settings)?;
            write!(io::stderr(), "{}", summary(&imported))?;
        }
        OutputFormat::Json => write!(
            StandardOutput,
            "{}",
            render::answer::json::line("config_import", to_json(&imported))
        )?,
    }

    Ok(ExitStatus::Yes)
}

/// Reads the file of a Kafka client, and writes its secrets into a folder.
fn import_file(file: &Path, secrets: &Path, existing: ExistingFiles) -> anyhow::Result<Imported> {
    let properties = Properties::read(file)?;
    import_properties(
        &properties,
        secrets,
        existing,
        &format!("cannot import {}; nothing was written", properties.source),
    )
}

/// The properties of a Kafka client.
pub(super) struct Properties {
    /// Where they come from, for errors.
    pub(super) source: String,
    pub(super) content: String,
}

impl Properties {
    pub(super) fn read(file: &Path) -> Result<Self, CommandError> {
        let source = file.display().to_string();
        let content = text_file::read(file)
            .map_err(|error| usage(format!("cannot read {source} ({error}): check the path")))?;
        Ok(Self { source, content })
    }
}

/// Converts the properties of a Kafka client into settings, and writes their secrets into the
/// folder `secrets`. If the properties have problems, the error message begins with `refusal`.
pub(super) fn import_properties(
    properties: &Properties,
    secrets: &Path,
    existing: ExistingFiles,
    refusal: &str,
) -> anyhow::Result<Imported> {
    let folder = std::path::absolute(secrets)
        .with_context(|| format!("cannot use {}", secrets.display()))?;
    let imported = import(&properties.content, &folder, &Sources::MACHINE)
        .map_err(|error| usage(format!("{refusal}:\n  {error}")))?;
    if !imported.files.is_empty() {
        write_files(&folder, &imported.files, existing)?;
    }
    Ok(imported)
}

fn usage(message: String) -> CommandError {
    CommandError {
        status: ExitStatus::Usage,
        message,
    }
}

fn write_files(folder: &Path, files: &[NewFile], existing: ExistingFiles) -> anyhow::Result<()> {
    let found = files
        .iter()
        .find(|file| file.path.symlink_metadata().is_ok());
    if let Some(found) = found
        && existing == ExistingFiles::Keep
    {
        return Err(usage(format!(
            "{} exists; nothing was written: add --force to replace it, or choose another folder \
             with --secrets",
            found.path.display()
        ))
        .into());
    }

    std::fs::create_dir_all(folder)
        .with_context(|| format!("cannot create {}", folder.display()))?;
    for file in files {
        write_secret(file, existing).with_context(|| {
            format!(
                "cannot write {}: choose another folder with --secrets",
                file.path.display()
            )
        })?;
    }

    Ok(())
}

/// Creates a file that only its owner can read.
fn write_secret(file: &NewFile, existing: ExistingFiles) -> io::Result<()> {
    if existing == ExistingFiles::Replace {
        // Do not write into the old file, because others may be allowed to read it.
        match std::fs::remove_file(&file.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }

    let mut new = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&file.path)?;
    new.write_all(file.content.as_bytes())
}

/// Says what was written and ignored, and what to do next.
fn summary(imported: &Imported) -> String {
    let files: Vec<String> = imported
        .files
        .iter()
        .map(|file| format!("{}: {}", file.path.display(), file.description))
        .collect();
    let mut to_do = vec!["Copy the printed lines into the settings file of each node.".to_owned()];
    to_do.extend_from_slice(&imported.to_do);
    let parts = [
        ("Written", &files),
        ("Read and not needed", &imported.ignored),
        ("To do", &to_do),
    ];

    let filled = parts.into_iter().filter(|(_, lines)| !lines.is_empty());
    filled
        .map(|(title, lines)| format!("\n{title}:\n  {}\n", lines.join("\n  ")))
        .collect()
}

fn to_json(imported: &Imported) -> serde_json::Value {
    let files: Vec<String> = imported
        .files
        .iter()
        .map(|file| file.path.display().to_string())
        .collect();
    serde_json::json!({
        "settings": imported.settings,
        "files": files,
        "ignored": imported.ignored,
        "to_do": imported.to_do,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn existing_secret_is_replaced_only_with_force() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kafka.password");
        let write = |content: &str, existing| {
            let file = NewFile {
                path: path.clone(),
                content: content.to_owned(),
                description: String::new(),
            };
            write_files(folder.path(), &[file], existing)
        };

        write("first", ExistingFiles::Keep).unwrap();
        assert!(
            write("second", ExistingFiles::Keep)
                .unwrap_err()
                .to_string()
                .contains("--force")
        );
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "first");
        write("third", ExistingFiles::Replace).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "third");
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
}
