//! Decodes bytes that a peer could send, with right lengths and CRCs. What decodes must encode to the same meaning.
//!
//! `nonsense.rs` calls these functions with random bytes, and the fuzz targets in `raft-net/fuzz` with those that reach new
//! code. `docs/internals/formats/frame.md` describes the bytes.
#![allow(dead_code)] // Each fuzz target uses one function.

use raft_net::sans_io::{DecodeError, Decoder, FIXED_BYTES, Frame, Greeting, encode};

/// Decodes a handshake. `bytes` are its content, without preamble and CRC.
pub(crate) fn handshake(bytes: &[u8]) {
    let _ = Greeting::decode(bytes);
    let mut message = b"FLOT".to_vec();
    message.extend_from_slice(&2_u16.to_le_bytes());
    message.extend_from_slice(&((bytes.len() + 12) as u16).to_le_bytes());
    message.extend_from_slice(bytes);
    message.extend_from_slice(&crc32fast::hash(&message).to_le_bytes());
    if let Ok(greeting) = Greeting::decode(&message) {
        assert_eq!(Greeting::decode(&greeting.encode()), Ok(greeting));
    }
}

fn decode(bytes: &[u8]) -> Result<Option<Frame>, DecodeError> {
    let mut decoder = Decoder::new();
    // The last byte arrives late.
    let (first, last) = bytes.split_at(bytes.len().saturating_sub(1));
    decoder.buffer().extend_from_slice(first);
    if let Some(frame) = decoder.next_frame()? {
        return Ok(Some(frame));
    }
    decoder.buffer().extend_from_slice(last);
    decoder.next_frame()
}

fn varint(mut value: u32) -> Vec<u8> {
    let mut out = Vec::new();
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
    out
}

/// Decodes a frame. `bytes` are its kind, the length of its header, the header and the payload. Returns whether it is valid.
pub(crate) fn frame(bytes: &[u8]) -> bool {
    let _ = decode(bytes);
    let Some(([kind, header_len], content)) = bytes.split_first_chunk() else { return false };
    let (header, payload) = content.split_at(content.len().min(usize::from(*header_len)));
    let mut header = header.to_vec();
    for _ in 0..8 {
        let mut frame = vec![0; FIXED_BYTES];
        frame[0..4].copy_from_slice(&((FIXED_BYTES + header.len() + payload.len()) as u32).to_le_bytes());
        frame[8] = *kind;
        frame[36..40].copy_from_slice(&(header.len() as u32).to_le_bytes());
        frame.extend_from_slice(&header);
        frame.extend_from_slice(payload);
        // The entries of these kinds have CRCs of their own.
        let covered = if matches!(kind, 1 | 7) { FIXED_BYTES + header.len() } else { frame.len() };
        let crc = crc32fast::hash(&frame[8..covered]);
        frame[4..8].copy_from_slice(&crc.to_le_bytes());
        match decode(&frame) {
            Ok(Some(frame)) => {
                let again = encode(&frame).expect("what a peer can send, this node can send").concat();
                assert_eq!(decode(&again), Ok(Some(frame)));
                return true;
            }
            // The header also has the CRC of each entry.
            Err(DecodeError::PayloadCrc { expected, found, .. }) => {
                let (wrong, right) = (varint(expected), varint(found));
                let Some(at) = header.windows(wrong.len()).rposition(|bytes| bytes == wrong) else {
                    return false;
                };
                header.splice(at..at + wrong.len(), right);
            }
            Ok(None) => panic!("a whole frame was taken for a part of one"),
            Err(_) => return false,
        }
    }
    false
}
