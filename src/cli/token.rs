//! Reads the token that identifies the person to a node. The token is never a command-line
//! argument, because other users of the machine can see arguments.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::fd::AsFd as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use secrecy::SecretString;

use super::input_file::is_standard_stream;
use tanist_platform::text_file;

/// A token has less than a hundred bytes.
const LINE_BYTES_MAX: u64 = 4096;

/// Reads `--token-file`, or else `TANIST_TOKEN`. Returns `None` without both.
///
/// An empty token is an error. Otherwise a script whose secret is missing would act with the
/// permissions of its Unix user.
pub(super) fn read(file: Option<&Path>) -> anyhow::Result<Option<SecretString>> {
    let text = match file {
        Some(file) if is_standard_stream(file) => first_line_of_input()?,
        Some(file) => text_file::read(file)
            .context("cannot read the --token-file: name a file, not the token itself")?,
        None => match std::env::var_os("TANIST_TOKEN") {
            Some(value) => value.to_string_lossy().into_owned(),
            None => return Ok(None),
        },
    };

    let token = text.trim();
    ensure!(
        !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()),
        "--token-file or TANIST_TOKEN must hold one token and nothing else: create one with \
         `tanist people token NAME`"
    );
    Ok(Some(token.into()))
}

/// Reads the first line of standard input byte by byte. A buffer could swallow the following input,
/// which a command such as `tanist mcp` needs.
fn first_line_of_input() -> io::Result<String> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut line = Vec::new();
    BufReader::with_capacity(1, input.take(LINE_BYTES_MAX)).read_until(b'\n', &mut line)?;

    // In UTF-16, the line ends with the first half of its line break.
    let text = text_file::decode(&line);
    Ok(text
        .trim_end_matches(char::REPLACEMENT_CHARACTER)
        .to_owned())
}
