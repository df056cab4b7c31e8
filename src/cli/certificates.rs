//! `tanist node certificates`: creates the certificates with which the three nodes recognise each
//! other, or renews them.

use std::io::Write;
use std::path::Path;

use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::node::certificates::{AUTHORITY, AUTHORITY_KEY, NODE_YEARS, issue};
use tanist_text::render;

pub(crate) fn create(
    hosts: &[String],
    folder: &Path,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    let is_renewal = folder.join(AUTHORITY_KEY).exists();
    let names = issue(hosts, folder)?
        .iter()
        .map(|file| file.display().to_string())
        .collect::<Vec<_>>();
    match output {
        OutputFormat::Table => {
            let key = folder.join(AUTHORITY_KEY);
            writeln!(
                to,
                "Created {}.\n\
                 Copy {AUTHORITY} and the two files of a node to its machine. The certificates \
                 are valid for {NODE_YEARS} years. To renew them, run this command again with the \
                 same folder. Keep {} safe: with it, anyone can create a certificate for a node.",
                names.join(", "),
                key.display()
            )?;

            if !is_renewal {
                writeln!(
                    to,
                    "This is a new authority. If your nodes already have certificates, they will \
                     refuse these: name the old folder with --folder instead."
                )?;
            }
        }
        OutputFormat::Json => write!(
            to,
            "{}",
            render::answer::json::line("certificates", serde_json::json!(names))
        )?,
    }

    Ok(ExitStatus::Yes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authority_stays_the_same_when_certificates_are_renewed() {
        let folder = tempfile::tempdir().unwrap();
        let hosts = ["tanist-1", "tanist-2", "tanist-3"].map(str::to_owned);
        let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        create(&hosts, folder.path(), OutputFormat::Table, &mut Vec::new()).unwrap();
        let authority = read(AUTHORITY);
        let node = read("node-2.crt");
        create(&hosts, folder.path(), OutputFormat::Table, &mut Vec::new()).unwrap();
        assert_eq!(read(AUTHORITY), authority);
        assert_ne!(read("node-2.crt"), node);
    }

    #[test]
    fn renewal_without_the_right_key_changes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let own = root.path().join("own");
        let other = root.path().join("other");
        let hosts = ["tanist-1".to_owned()];
        let files = issue(&hosts, &own).unwrap();
        issue(&hosts, &other).unwrap();
        let read = |file: &Path| std::fs::read_to_string(file).unwrap();
        let contents = || files.iter().map(|file| read(file)).collect::<Vec<_>>();
        let before = contents();

        std::fs::remove_file(own.join(AUTHORITY_KEY)).unwrap();
        let error = issue(&hosts, &own).unwrap_err().to_string();
        assert!(error.contains("ca.key is missing"), "{error}");

        std::fs::copy(other.join(AUTHORITY_KEY), own.join(AUTHORITY_KEY)).unwrap();
        let error = issue(&hosts, &own).unwrap_err().to_string();
        assert!(error.contains("is not the key of"), "{error}");
        assert_eq!(contents(), before);

        // The key may belong to any authority in the file.
        let both = [read(&own.join(AUTHORITY)), read(&other.join(AUTHORITY))].concat();
        std::fs::write(own.join(AUTHORITY), both).unwrap();
        issue(&hosts, &own).unwrap();
    }
}
