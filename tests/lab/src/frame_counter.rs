//! Counts Kafka requests by their frames: a length of four bytes (big-endian), followed by that many bytes.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(crate) struct FrameCounter(AtomicU64);

impl FrameCounter {
    pub(crate) fn add(&self, frames: u64) {
        self.0.fetch_add(frames, Ordering::Relaxed);
    }

    pub(crate) fn frames(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The position of a connection within its current frame.
#[derive(Debug, Default)]
pub(crate) struct FrameParser {
    /// The bytes of the length field that have arrived so far.
    length: Vec<u8>,
    /// Bytes of the frame's body that have not arrived yet.
    body_left: usize,
}

const LENGTH_BYTES: usize = 4;

impl FrameParser {
    /// Reads the next bytes of a connection. Returns in how many frames the length field has become complete.
    pub(crate) fn count_started(&mut self, bytes: &[u8]) -> u64 {
        let (mut rest, mut begun) = (bytes, 0);
        while !rest.is_empty() {
            if 0 < self.body_left {
                let passed = self.body_left.min(rest.len());
                self.body_left -= passed;
                rest = rest.get(passed..).unwrap_or_default();
                continue;
            }
            let (head, tail) = rest.split_at(rest.len().min(LENGTH_BYTES.saturating_sub(self.length.len())));
            self.length.extend_from_slice(head);
            rest = tail;
            if let Ok(length) = <[u8; LENGTH_BYTES]>::try_from(self.length.as_slice()) {
                self.body_left = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
                self.length.clear();
                begun += 1;
            }
        }
        begun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_in_chunks_of_any_size_are_counted() {
        let frames: Vec<u8> = [0_u32, 1, 300, 7]
            .iter()
            .flat_map(|length| length.to_be_bytes().into_iter().chain(vec![0xAB; usize::try_from(*length).unwrap()]))
            .collect();
        for size in 1..frames.len() {
            let mut parser = FrameParser::default();
            let counted: u64 = frames.chunks(size).map(|chunk| parser.count_started(chunk)).sum();
            assert_eq!(counted, 4, "chunks of {size} bytes");
            assert_eq!(parser.body_left, 0);
        }
    }
}
