//! A file beside the database that counts the synced writes.
//!
//! If redb's newest state is damaged, it silently falls back to the previous one. The node may then
//! have forgotten a vote or an acknowledgement. The counter reveals this, and costs one more small
//! sync per write.
//!
//! The counter cannot detect that the whole directory was restored from a copy. The trio leader
//! detects that: see [`tanist_consensus::PeerFault`].

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::error::StoreError;

/// The size of each of the file's two slots for the count. They are written in turn, so if a crash
/// damages one, the other still has the previous count.
const SLOT_BYTES: u64 = 512;
const SLOTS: u64 = 2;
const MAGIC: &[u8; 8] = b"tnstgrd1";
const CONTENT_BYTES: usize = 8 + 16 + 8;
const RECORD_BYTES: usize = CONTENT_BYTES + 32;

#[derive(Debug)]
pub(super) struct WriteCounter {
    file: File,
    store_id: [u8; 16],
}

impl WriteCounter {
    pub(super) fn create(path: &Path, store_id: [u8; 16], count: u64) -> Result<(), StoreError> {
        let failed = |source| StoreError::io("creating the write counter file", source);
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(path)
            .map_err(failed)?;
        let mut slot = record(store_id, count);
        slot.resize(usize::try_from(SLOT_BYTES).unwrap_or(slot.len()), 0);
        for _ in 0..SLOTS {
            file.write_all(&slot).map_err(failed)?;
        }
        file.sync_all().map_err(failed)
    }

    /// Opens the file and returns the highest stored count.
    pub(super) fn open(
        path: &Path,
        dir: &Path,
        store_id: [u8; 16],
    ) -> Result<(Self, u64), StoreError> {
        if !path.exists() {
            return Err(StoreError::damaged(
                dir,
                "the write counter file is missing",
            ));
        }

        let opened = OpenOptions::new().read(true).write(true).open(path);
        let file =
            opened.map_err(|source| StoreError::io("opening the write counter file", source))?;
        let mut highest = None;
        for slot in 0..SLOTS {
            let mut bytes = [0; RECORD_BYTES];
            // A slot that cannot be read completely counts as damaged.
            if file
                .read_exact_at(&mut bytes, slot.saturating_mul(SLOT_BYTES))
                .is_ok()
            {
                highest = highest.max(read(&bytes, store_id));
            }
        }

        let count = highest.ok_or_else(|| {
            StoreError::damaged(dir, "both halves of the write counter file are unreadable")
        })?;
        Ok((Self { file, store_id }, count))
    }

    /// Stores the number of writes. Call this after a write is synced and before any other node
    /// hears of it.
    pub(super) fn store(&self, count: u64) -> Result<(), StoreError> {
        let failed = |source| StoreError::io("writing the write counter file", source);
        let at = (count % SLOTS).saturating_mul(SLOT_BYTES);
        self.file
            .write_all_at(&record(self.store_id, count), at)
            .map_err(failed)?;
        self.file.sync_data().map_err(failed)
    }
}

fn record(store_id: [u8; 16], count: u64) -> Vec<u8> {
    let mut record = [MAGIC.as_slice(), &store_id, &count.to_be_bytes()].concat();
    record.extend(Sha256::digest(&record));
    record
}

fn read(bytes: &[u8; RECORD_BYTES], store_id: [u8; 16]) -> Option<u64> {
    let count = bytes.get(CONTENT_BYTES - 8..CONTENT_BYTES)?;
    let count = u64::from_be_bytes(count.try_into().ok()?);
    (record(store_id, count) == *bytes).then_some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reopened_file_returns_the_last_stored_count() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("counter");
        WriteCounter::create(&path, [7; 16], 1).unwrap();
        let (counter, count) = WriteCounter::open(&path, dir.path(), [7; 16]).unwrap();
        assert_eq!(count, 1);
        for count in 2..9 {
            counter.store(count).unwrap();
        }
        assert_eq!(WriteCounter::open(&path, dir.path(), [7; 16]).unwrap().1, 8);
    }

    #[test]
    fn if_one_slot_is_damaged_the_other_one_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("counter");
        WriteCounter::create(&path, [7; 16], 1).unwrap();
        let (counter, _) = WriteCounter::open(&path, dir.path(), [7; 16]).unwrap();
        counter.store(2).unwrap();
        counter.store(3).unwrap();
        counter
            .file
            .write_all_at(&[0xff; 4], SLOT_BYTES + 20)
            .unwrap();

        assert_eq!(WriteCounter::open(&path, dir.path(), [7; 16]).unwrap().1, 2);
        counter.file.write_all_at(&[0xff; 4], 20).unwrap();
        let error = WriteCounter::open(&path, dir.path(), [7; 16])
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("write counter file") && error.contains("node init"),
            "{error}"
        );
    }

    #[test]
    fn write_counter_of_another_store_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("counter");
        WriteCounter::create(&path, [7; 16], 1).unwrap();
        assert!(matches!(
            WriteCounter::open(&path, dir.path(), [8; 16]),
            Err(StoreError::Damaged { .. })
        ));
    }
}
