//! Adds a checksum to each value, computed from its key and its bytes. redb's own checksums protect
//! pages, but do not show that a value belongs to its key.

use sha2::{Digest as _, Sha256};

/// Eight bytes are enough to detect accidents. The checksum does not protect against attackers, who
/// could recompute it.
const DIGEST_BYTES: usize = 8;

pub(super) fn append_checksum(key: &[u8], bytes: &[u8]) -> Vec<u8> {
    [bytes, &digest(key, bytes)].concat()
}

/// Returns the bytes without the checksum, or `None` if the checksum is wrong for this key.
pub(super) fn verify_checksum<'a>(key: &[u8], stored: &'a [u8]) -> Option<&'a [u8]> {
    let (bytes, found) = stored.split_at_checked(stored.len().checked_sub(DIGEST_BYTES)?)?;
    (found == digest(key, bytes)).then_some(bytes)
}

fn digest(key: &[u8], bytes: &[u8]) -> [u8; DIGEST_BYTES] {
    let length = u64::try_from(key.len()).unwrap_or(u64::MAX).to_be_bytes();
    let full_digest = Sha256::new()
        .chain_update(length)
        .chain_update(key)
        .chain_update(bytes)
        .finalize();
    let mut digest = [0; DIGEST_BYTES];
    for (target, source) in digest.iter_mut().zip(full_digest) {
        *target = source;
    }
    digest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_key_or_bytes_fail_the_checksum() {
        let stored = append_checksum(b"key", b"value");
        assert_eq!(verify_checksum(b"key", &stored), Some(&b"value"[..]));
        assert_eq!(verify_checksum(b"kez", &stored), None);
        assert_eq!(verify_checksum(b"key", &stored[1..]), None);
        assert_eq!(verify_checksum(b"key", b"short"), None);
        for bit in 0..stored.len() * 8 {
            let mut flipped = stored.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(verify_checksum(b"key", &flipped), None, "bit {bit}");
        }
    }
}
