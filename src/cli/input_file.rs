//! Files that a command reads twice: first to check them, and then to use them.

use std::fs::{self, File};
use std::io::{self, BufReader, Seek as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use anyhow::Context as _;
use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;
use sha2::{Digest as _, Sha256};

use super::progress_bar::ProgressBar;
use tanist_model::audit::export::{read_lines, read_lines_with_offsets};
use tanist_model::basics::ids::Digest;

const MIB: usize = 1 << 20;

/// A smaller file is read within a second.
const PROGRESS_MIB_MIN: usize = 32;

/// Returns whether the path is `-`, which stands for standard input or output.
pub(super) fn is_standard_stream(path: &Path) -> bool {
    path == Path::new("-")
}

/// An open file that can be read several times, even if its path names a pipe.
pub(super) struct InputFile(pub(super) File);

impl InputFile {
    /// Opens a file, or standard input for `-`. A pipe can be read only once, and a file with a byte
    /// order mark cannot be read from the middle. So their text is copied to a nameless file in
    /// `copy_folder`.
    pub(super) fn open(path: &Path, copy_folder: &Path) -> anyhow::Result<Self> {
        let opened = if is_standard_stream(path) {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            File::open(path)
        };
        let mut file =
            opened.with_context(|| format!("cannot read {}: check the path", path.display()))?;
        let mut start = [0; 3];
        if file.rewind().is_ok()
            && file.read_at(&mut start, 0).is_ok()
            && Encoding::for_bom(&start).is_none()
        {
            return Ok(Self(file));
        }

        let copy = nameless_copy(&mut file, copy_folder).with_context(|| {
            format!(
                "cannot copy {} into {}: name a regular file in UTF-8 instead",
                path.display(),
                copy_folder.display()
            )
        })?;
        Ok(Self(copy))
    }

    /// Returns what `sha256sum` prints for the file as Tanist has written it, whatever an editor has
    /// done to its line ends.
    pub(super) fn digest(&mut self) -> io::Result<Digest> {
        self.0.rewind()?;
        let mut hash = Sha256::new();
        for line in read_lines(BufReader::new(&self.0)) {
            hash.update(line?);
            hash.update(b"\n");
        }
        Ok(Digest(hash.finalize().into()))
    }

    /// Returns all lines, from the first one on. For a large file, a terminal shows the progress.
    pub(super) fn lines(&mut self) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
        Ok(self.lines_with_offsets()?.map(|line| Ok(line?.1)))
    }

    /// Like [`Self::lines`], with the offset at which each line begins.
    pub(super) fn lines_with_offsets(
        &mut self,
    ) -> io::Result<impl Iterator<Item = io::Result<(u64, Vec<u8>)>>> {
        self.0.rewind()?;
        let all_mib = usize::try_from(self.0.metadata()?.len()).unwrap_or(usize::MAX) / MIB;
        let bar = (all_mib >= PROGRESS_MIB_MIN).then(|| ProgressBar { of: "MiB" });

        let mut done_bytes = 0;
        Ok(
            read_lines_with_offsets(BufReader::new(&self.0)).inspect(move |line| {
                let before_mib = done_bytes / MIB;
                done_bytes += line.as_ref().map_or(0, |(_, line)| line.len() + 1);
                if let Some(bar) = &bar
                    && done_bytes / MIB > before_mib
                {
                    bar.show(done_bytes / MIB, all_mib);
                }
            }),
        )
    }
}

fn nameless_copy(input: &mut File, folder: &Path) -> io::Result<File> {
    let mut text = DecodeReaderBytesBuilder::new().build(input);
    let mut copy = nameless_file(folder)?;
    io::copy(&mut text, &mut copy)?;
    Ok(copy)
}

/// Creates a file that disappears with this process.
pub(super) fn nameless_file(folder: &Path) -> io::Result<File> {
    let path = folder.join(format!("tanist-input-{}", uuid::Uuid::new_v4()));
    let file = private_file(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

/// Creates a file for its owner only. Fails if it exists.
pub(super) fn private_file(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
}
