//! The frames that nodes send each other. Their size is limited before they are decoded.

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use tokio_util::codec::LengthDelimitedCodec;

use tanist_consensus::wire::{self, HistoryChunk, HistoryRequest, RaftPeerMessage};

/// A hello has a few hundred bytes. This limit applies until the other end has completed the
/// handshake, so that a stranger cannot fill this node's memory.
pub(super) const HELLO_BYTES_MAX: usize = 4 << 10;

/// The size limit of a frame after the handshake. It fits the largest Raft snapshot (16 MiB) with
/// its metadata.
pub(super) const FRAME_BYTES_MAX: usize = 17 << 20;

/// A frame that is sent after the handshake.
#[derive(Debug, Clone, PartialEq)]
pub enum PeerFrame {
    /// A Raft message. The receiver must validate it.
    Raft(Box<RaftPeerMessage>),
    /// An encoded [`crate::ports::PeerMessage`].
    Message(Bytes),
    HistoryRequest(HistoryRequest),
    HistoryChunk(HistoryChunk),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Frame {
    Hello(wire::Hello),
    Refusal(wire::Refusal),
    Keepalive,
    Peer(PeerFrame),
}

/// Why the bytes from another node cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("the bytes are not a valid frame")]
    Malformed(#[from] prost::DecodeError),
    /// The frame is empty or comes from a newer version.
    #[error("the frame is of an unknown kind")]
    UnknownKind,
}

/// Returns a codec for frames with a length prefix of four bytes, big-endian.
pub(super) fn codec(bytes_max: usize) -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder()
        .length_field_length(4)
        .max_frame_length(bytes_max)
        .new_codec()
}

pub(super) fn encode(frame: Frame) -> Bytes {
    use wire::frame::Body;
    let body = match frame {
        Frame::Hello(hello) => Body::Hello(hello),
        Frame::Refusal(refusal) => Body::Refusal(refusal),
        Frame::Keepalive => Body::Keepalive(wire::Keepalive {}),
        Frame::Peer(PeerFrame::Raft(message)) => Body::Raft(*message),
        Frame::Peer(PeerFrame::Message(message)) => Body::PeerMessage(message),
        Frame::Peer(PeerFrame::HistoryRequest(request)) => Body::HistoryRequest(request),
        Frame::Peer(PeerFrame::HistoryChunk(chunk)) => Body::HistoryChunk(chunk),
    };
    wire::Frame { body: Some(body) }.encode_to_vec().into()
}

/// Decodes a frame. After an error, the connection must be closed.
pub(super) fn decode(bytes: BytesMut) -> Result<Frame, FrameError> {
    use wire::frame::Body;
    let frame = wire::Frame::decode(bytes.freeze())?;
    Ok(match frame.body.ok_or(FrameError::UnknownKind)? {
        Body::Hello(hello) => Frame::Hello(hello),
        Body::Refusal(refusal) => Frame::Refusal(refusal),
        Body::Keepalive(wire::Keepalive {}) => Frame::Keepalive,
        Body::Raft(message) => Frame::Peer(PeerFrame::Raft(Box::new(message))),
        Body::PeerMessage(message) => Frame::Peer(PeerFrame::Message(message)),
        Body::HistoryRequest(request) => Frame::Peer(PeerFrame::HistoryRequest(request)),
        Body::HistoryChunk(chunk) => Frame::Peer(PeerFrame::HistoryChunk(chunk)),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio_util::codec::Decoder as _;

    use super::*;
    use tanist_consensus::wire::{LogEntry, Snapshot};

    fn raft_frame() -> Frame {
        let entry = LogEntry {
            kind: 1,
            term: 3,
            index: 9,
            data: Bytes::from_static(b"record"),
        };
        let snapshot = Snapshot {
            index: 4,
            term: 2,
            members: None,
            trio: 7,
            state: Bytes::from_static(b"state"),
        };

        let message = RaftPeerMessage {
            kind: 1,
            to: 2,
            from: 1,
            term: 3,
            index: 8,
            entries: vec![entry; 3],
            snapshot: Some(snapshot),
            ..RaftPeerMessage::default()
        };

        Frame::Peer(PeerFrame::Raft(Box::new(message)))
    }

    #[test]
    fn encoded_frame_can_be_decoded() {
        let chunk = HistoryChunk {
            request_id: 1,
            records: vec![Bytes::from_static(b"r")],
            ..HistoryChunk::default()
        };
        for frame in [
            Frame::Keepalive,
            Frame::Hello(wire::Hello {
                node_id: 3,
                ..wire::Hello::default()
            }),
            Frame::Refusal(wire::Refusal {
                reason: 2,
                detail: "no".into(),
            }),
            Frame::Peer(PeerFrame::Message(Bytes::from_static(b"{}"))),
            Frame::Peer(PeerFrame::HistoryRequest(HistoryRequest {
                request_id: 7,
                ..HistoryRequest::default()
            })),
            Frame::Peer(PeerFrame::HistoryChunk(chunk)),
            raft_frame(),
        ] {
            assert_eq!(
                decode(BytesMut::from(&encode(frame.clone())[..])),
                Ok(frame)
            );
        }
    }

    #[test]
    fn empty_frame_is_refused() {
        assert_eq!(decode(BytesMut::new()), Err(FrameError::UnknownKind));
    }

    #[test]
    fn excessive_frame_length_is_refused_without_allocation() {
        let mut codec = codec(HELLO_BYTES_MAX);
        let mut stream = BytesMut::from(&[0xff, 0xff, 0xff, 0xff, 1, 2, 3][..]);
        assert!(codec.decode(&mut stream).is_err());
        assert!(stream.capacity() < 1024);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]

        #[test]
        fn decoding_random_bytes_never_panics(
            bytes in proptest::collection::vec(any::<u8>(), 0..400)
        ) {
            let _either = decode(BytesMut::from(&bytes[..]));
        }

        #[test]
        fn decoding_a_corrupted_frame_never_panics(
            at in any::<prop::sample::Index>(),
            byte in any::<u8>()
        ) {
            let mut bytes = BytesMut::from(&encode(raft_frame())[..]);
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _either = decode(bytes);
        }

        #[test]
        fn decoding_a_random_stream_never_panics(
            bytes in proptest::collection::vec(any::<u8>(), 0..4000)
        ) {
            let mut codec = codec(HELLO_BYTES_MAX);
            let mut stream = BytesMut::from(&bytes[..]);
            while let Ok(Some(frame)) = codec.decode(&mut stream) {
                prop_assert!(frame.len() <= HELLO_BYTES_MAX);
                let _either = decode(frame);
            }
        }
    }
}
