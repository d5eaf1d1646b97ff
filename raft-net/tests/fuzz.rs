//! No bytes from a peer make a node panic, and all that it accepts, it could have sent itself.

#[path = "common/sealed.rs"]
mod sealed;

use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

    #[test]
    fn a_handshake_can_hold_anything(kind in 1..3_u8, bytes in vec(any::<u8>(), 0..250)) {
        sealed::handshake(&[&[kind], &bytes[..]].concat());
    }

    #[test]
    fn a_frame_can_hold_anything(kind in 1..15_u8, header in vec(0..20_u8, 0..40), payload in vec(any::<u8>(), 0..20)) {
        sealed::frame(&[&[kind, header.len() as u8], &header[..], &payload].concat());
    }
}

/// An entry whose CRC is wrong at first. Its frame is accepted all the same, so these tests reach what follows the CRC.
#[test]
fn a_frame_gets_the_right_crc_of_its_entry() {
    // An append of term 2 with entry 5, a command of two bytes with CRC 9. See the example in
    // `docs/internals/formats/frame.md`.
    let header = [4, 2, 1, 4, 1, 2, 5, 5, 0, 0, 0, 1, 2, 2, 9];
    assert!(sealed::frame(&[&[1, header.len() as u8], &header[..], b"hi"].concat()));
}
