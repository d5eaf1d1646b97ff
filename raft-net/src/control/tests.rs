//! Control messages keep the bytes of the released versions.

use super::*;
use crate::codec::{Decoder, encode};

const SENDER: Origin = Origin { node: NodeId::new(1), boot: 9 };
const RECEIVER: NodeId = NodeId::new(2);
const GROUP: GroupId = GroupId::new(7, 3);

/// Each message with its whole frame in the format of `82d7d622`. Never change the bytes.
fn released() -> Vec<(ControlMessage, &'static str)> {
    vec![
        (
            ControlMessage::Report { content: "up".into() },
            "2e000000ab7ac9050300000000000000ffffffff0100000000000000020000000000000004000000010900007570",
        ),
        (
            ControlMessage::VersionRequest { group: GROUP },
            "3000000099dd33df0300000000000000feffffff01000000000000000200000000000000080000000100838080807000",
        ),
        (
            ControlMessage::VersionReply { group: GROUP, requester: RECEIVER, version: Some(4) },
            "31000000502e8c2e0400000000000000feffffff0100000000000000020000000000000009000000020083808080700400",
        ),
        (
            ControlMessage::VersionReply { group: GROUP, requester: RECEIVER, version: None },
            "31000000788aeea40400000000000000feffffff0100000000000000020000000000000009000000020083808080700002",
        ),
        (
            ControlMessage::AddressBook { entries: "\0".into() },
            "2d0000006aff27200300000000000000fdffffff01000000000000000200000000000000040000000109000000",
        ),
        (
            ControlMessage::CallRequest { number: 258, content: "ask".into() },
            "380000003256d0a80300000000000000fcffffff01000000000000000200000000000000040000000109000000020100000000000061736b",
        ),
        (
            ControlMessage::CallResponse { number: 258, content: Bytes::new() },
            "35000000353c8e1e0300000000000000fcffffff010000000000000002000000000000000400000001090000010201000000000000",
        ),
        (
            ControlMessage::CommitsRequest { group: GROUP },
            "3000000019c2635f0300000000000000fbffffff01000000000000000200000000000000080000000100838080807000",
        ),
        (
            ControlMessage::Reserve { lendable_bytes: 4096 },
            "2e000000831261aa0400000000000000f9ffffff0100000000000000020000000000000006000000010080200002",
        ),
        (
            ControlMessage::Note { group: GROUP, note: "\x01".into() },
            "310000000ca5269a0300000000000000f8ffffff0100000000000000020000000000000008000000010083808080700001",
        ),
    ]
}

fn parse_frame(digits: &str) -> Frame {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    let mut decoder = Decoder::new();
    decoder.buffer().extend((0..digits.len()).step_by(2).map(byte));
    decoder.next_frame().unwrap().unwrap()
}

fn frame(group: GroupId, content: FrameBody) -> Frame {
    Frame { group, from: SENDER.node, to: RECEIVER, content }
}

#[test]
fn released_messages_are_read_and_written_as_before() {
    for (message, digits) in released() {
        assert_eq!(ControlMessage::decode(&parse_frame(digits)).as_ref(), Some(&message));

        let (group, content) = message.encode(SENDER);
        let bytes = encode(&frame(group, content)).unwrap().concat();
        let written: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(written, digits);
        assert!(is_reserved(group));
    }
}

#[test]
fn commands_and_malformed_calls_are_not_control_messages() {
    let other_incarnation = GroupId::new(u32::MAX, 1);
    let cases: [(GroupId, &[u8]); 5] = [
        (GroupId::ROOT, b"add"),
        (other_incarnation, b"add"),
        (CALLS, &[]),
        (CALLS, &[0; 8]),
        (CALLS, &[2; 9]),
    ];

    for (group, command) in cases {
        let request = request_id(SENDER.node, 1, 0);
        let submit = frame(group, FrameBody::Submit { request, command: Bytes::copy_from_slice(command) });
        assert_eq!(ControlMessage::decode(&submit), None, "{group} {command:?}");
    }
}
