//! The bounded queue of frames for one node.

use std::collections::VecDeque;
use std::sync::Mutex;

use bytes::Bytes;
use tokio::sync::Notify;

use super::frame::{FRAME_BYTES_MAX, Frame, PeerFrame, encode};
use super::{LinkStatus, lock};

/// Limits of the queue. If it is full, the oldest Raft messages are dropped, because a node that
/// lags this far asks for missing entries anyway.
const FRAMES_MAX: usize = 1_024;
const BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// Whether a frame has entered the queue. A queued frame can still be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendOutcome {
    /// The frame waits for the connection.
    Queued,
    /// The frame waits for the connection, and older frames were dropped to make room.
    QueuedDroppingOlder,
    /// There is no connection, so the frame was dropped.
    NotConnected,
    /// The frame exceeds the size limit, so it was dropped.
    TooLarge,
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: Mutex<Queue>,
    not_empty: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    status: LinkStatus,
    frames: VecDeque<QueuedFrame>,
    bytes: usize,
}

#[derive(Debug)]
struct QueuedFrame {
    bytes: Bytes,
    kind: FrameKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FrameKind {
    /// A Raft message. It is dropped first if the queue is full, because Raft sends lost messages
    /// again.
    Raft,
    /// Any other frame. If it is dropped, its sender might not send it again.
    Other,
}

impl Outbox {
    pub(super) fn push(&self, frame: PeerFrame) -> SendOutcome {
        let kind = if matches!(frame, PeerFrame::Raft(_)) {
            FrameKind::Raft
        } else {
            FrameKind::Other
        };
        let mut queue = lock(&self.queue);
        if !queue.status.up {
            queue.status.dropped_frames = queue.status.dropped_frames.saturating_add(1);
            return SendOutcome::NotConnected;
        }

        let bytes = encode(Frame::Peer(frame));
        if bytes.len() > FRAME_BYTES_MAX {
            queue.status.dropped_frames = queue.status.dropped_frames.saturating_add(1);
            return SendOutcome::TooLarge;
        }

        queue.bytes = queue.bytes.saturating_add(bytes.len());
        queue.frames.push_back(QueuedFrame { bytes, kind });
        let mut outcome = SendOutcome::Queued;
        while queue.frames.len() > FRAMES_MAX || queue.bytes > BYTES_MAX {
            queue.drop_oldest();
            outcome = SendOutcome::QueuedDroppingOlder;
        }

        drop(queue);
        self.not_empty.notify_one();
        outcome
    }

    /// Waits until there are frames, and takes all of them.
    pub(super) async fn take(&self) -> Vec<Bytes> {
        loop {
            let frames = lock(&self.queue).take();
            if !frames.is_empty() {
                return frames;
            }
            self.not_empty.notified().await;
        }
    }

    pub(super) fn open(&self) {
        lock(&self.queue).status.up = true;
    }

    /// Marks the connection as closed and drops all queued frames, because they would be outdated
    /// on the next connection.
    pub(super) fn close(&self) {
        let mut queue = lock(&self.queue);
        queue.status.up = false;
        let lost = u64::try_from(queue.frames.len()).unwrap_or(u64::MAX);
        queue.status.dropped_frames = queue.status.dropped_frames.saturating_add(lost);
        queue.frames.clear();
        queue.bytes = 0;
    }

    pub(super) fn status(&self) -> LinkStatus {
        lock(&self.queue).status.clone()
    }
}

impl Queue {
    fn take(&mut self) -> Vec<Bytes> {
        let count = u64::try_from(self.frames.len()).unwrap_or(u64::MAX);
        self.status.sent_frames = self.status.sent_frames.saturating_add(count);
        self.bytes = 0;
        self.frames.drain(..).map(|frame| frame.bytes).collect()
    }

    fn drop_oldest(&mut self) {
        let oldest_raft = self
            .frames
            .iter()
            .position(|frame| frame.kind == FrameKind::Raft)
            .unwrap_or(0);
        if let Some(removed) = self.frames.remove(oldest_raft) {
            self.bytes = self.bytes.saturating_sub(removed.bytes.len());
            self.status.dropped_frames = self.status.dropped_frames.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_consensus::wire::RaftPeerMessage;

    fn raft(term: u64) -> PeerFrame {
        PeerFrame::Raft(Box::new(RaftPeerMessage {
            term,
            ..RaftPeerMessage::default()
        }))
    }

    fn message() -> PeerFrame {
        PeerFrame::Message(Bytes::from_static(b"words"))
    }

    #[test]
    fn frame_without_connection_is_dropped_and_counted() {
        let outbox = Outbox::default();
        assert_eq!(outbox.push(raft(1)), SendOutcome::NotConnected);
        assert_eq!(
            outbox.status(),
            LinkStatus {
                dropped_frames: 1,
                ..LinkStatus::default()
            }
        );
    }

    #[tokio::test]
    async fn full_queue_drops_oldest_raft_message() {
        let outbox = Outbox::default();
        outbox.open();
        assert_eq!(outbox.push(message()), SendOutcome::Queued);
        for term in 1..FRAMES_MAX {
            assert_eq!(
                outbox.push(raft(u64::try_from(term).unwrap())),
                SendOutcome::Queued
            );
        }

        assert_eq!(outbox.push(raft(9_999)), SendOutcome::QueuedDroppingOlder);
        let frames = outbox.take().await;
        assert_eq!(frames.len(), FRAMES_MAX);
        assert_eq!(
            frames[0],
            encode(Frame::Peer(message())),
            "other messages stay"
        );
        assert_eq!(
            frames[1],
            encode(Frame::Peer(raft(2))),
            "the first Raft message is dropped"
        );

        assert_eq!(frames[FRAMES_MAX - 1], encode(Frame::Peer(raft(9_999))));
    }

    #[tokio::test]
    async fn queue_is_limited_by_size_and_huge_frame_is_refused() {
        let outbox = Outbox::default();
        outbox.open();
        let large = PeerFrame::Message(Bytes::from(vec![1; 16 << 20]));
        assert_eq!(outbox.push(large.clone()), SendOutcome::Queued);
        assert_eq!(outbox.push(large.clone()), SendOutcome::Queued);
        assert_eq!(outbox.push(large), SendOutcome::QueuedDroppingOlder);
        assert_eq!(outbox.take().await.len(), 2);
        let huge = PeerFrame::Message(Bytes::from(vec![1; FRAME_BYTES_MAX]));
        assert_eq!(outbox.push(huge), SendOutcome::TooLarge);
    }

    #[test]
    fn closed_connection_drops_queued_frames() {
        let outbox = Outbox::default();
        outbox.open();
        outbox.push(raft(1));
        outbox.close();
        assert_eq!(
            outbox.status(),
            LinkStatus {
                dropped_frames: 1,
                ..LinkStatus::default()
            }
        );

        outbox.open();
        assert!(lock(&outbox.queue).take().is_empty());
    }
}
