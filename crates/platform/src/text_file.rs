//! Reads the files that people write or copy: settings, secrets, certificates and plans.
//!
//! A byte order mark, UTF-16 and the line ends of Windows give the same text as a clean file.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

/// The size limit of most files. A file with all public certificate authorities has 0.2 MiB.
pub const MIB_MAX: u64 = 4;

/// Reads a text file of at most [`MIB_MAX`].
pub fn read(path: &Path) -> io::Result<String> {
    read_up_to(path, MIB_MAX)
}

/// Like [`read`], with another limit.
pub fn read_up_to(path: &Path, mib_max: u64) -> io::Result<String> {
    Ok(decode(&read_bytes(path, mib_max)?))
}

/// Like [`read`], on another thread, so that a stalled disk delays no other task.
pub async fn read_async(path: &Path) -> io::Result<String> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || read(&path)).await?
}

/// Reads a file that may be binary. It stops at the limit, also in a pipe or a device.
pub fn read_bytes(path: &Path, mib_max: u64) -> io::Result<Vec<u8>> {
    let bytes_max = mib_max << 20;
    let mut content = Vec::new();
    let length = File::open(path)?
        .take(bytes_max + 1)
        .read_to_end(&mut content)?;

    if length as u64 > bytes_max {
        let problem = format!("the file is larger than {mib_max} MiB");
        return Err(io::Error::new(ErrorKind::FileTooLarge, problem));
    }
    Ok(content)
}

/// Returns the text of a file, with `\n` at the ends of its lines.
///
/// Bytes that are not UTF-8 become U+FFFD, because they do no harm in a comment. Check the values
/// that matter with [`check_letters`].
pub fn decode(content: &[u8]) -> String {
    let (text, ..) = encoding_rs::UTF_8.decode(content);
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Fails if a part of a decoded file was not UTF-8.
pub fn check_letters(text: &str) -> io::Result<()> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(io::Error::other(
            "it has a letter in another encoding, so save the file as UTF-8",
        ));
    }
    Ok(())
}

/// Returns the secret in the text of a file: its only line that is not blank. Spaces in that line
/// stay, because a password can have them.
pub fn secret(text: &str) -> io::Result<&str> {
    check_letters(text)?;
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    match (lines.next(), lines.next()) {
        (Some(secret), None) => Ok(secret),
        (None, _) => Err(io::Error::other("the file is empty")),
        (Some(_), Some(_)) => Err(io::Error::other(
            "the file must contain only the secret, in one line",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_the_same_however_its_file_was_saved() {
        let utf_16: Vec<u8> = "\u{feff}secret word\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for content in [
            b"secret word".as_slice(),
            b"secret word\n\n",
            b"secret word\r\n \r\n",
            b"secret word\r",
            b"\xef\xbb\xbfsecret word\n",
            &utf_16,
        ] {
            assert_eq!(secret(&decode(content)).unwrap(), "secret word");
        }
    }

    #[test]
    fn doubtful_secret_is_refused_without_showing_it() {
        for (content, cause) in [
            (b"\n".as_slice(), "empty"),
            (b"user\nhunter2\n", "one line"),
            (b"hunter\xfc", "UTF-8"),
        ] {
            let error = secret(&decode(content)).unwrap_err().to_string();
            assert!(
                error.contains(cause) && !error.contains("hunter"),
                "{error}"
            );
        }
    }

    #[test]
    fn endless_file_is_refused_at_the_limit() {
        let error = read(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.to_string(), "the file is larger than 4 MiB");
    }
}
