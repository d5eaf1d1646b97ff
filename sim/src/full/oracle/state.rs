//! A state file on a disk, read as `docs/internals/formats/state.md` describes it and never with the code that is being
//! tested.

use raft_core::{GroupId, LogId, Membership};
use serde::Deserialize;

use crate::full::machine::Reply;
use crate::rng::hash_bytes;

const MAGIC: &[u8] = b"FLSTATE\0";

/// The content of a state file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct State {
    /// The hash of all of it, with the membership and the table of answers.
    pub(crate) hash: u64,
    /// What the state machine wrote.
    pub(crate) reply: Reply,
    /// Whether it says who the members are.
    pub(crate) has_members: bool,
}

#[derive(Deserialize)]
struct Header {
    version: u16,
    group: GroupId,
    last: LogId,
    membership: Membership,
}

impl State {
    /// Reads a file that should hold this state of a group. `None` if it is not complete, or holds another one.
    pub(crate) fn decode(file: &[u8], of: GroupId, (last, membership): &(LogId, Membership)) -> Option<Self> {
        let mut rest = file.strip_prefix(MAGIC)?;
        let head = chunk(&mut rest, 0)?;
        let header: Header = postcard::from_bytes(head).ok()?;
        let is_same = (header.version, header.group, header.last) == (1, of, *last);
        let mut content = Vec::new();
        for number in 1.. {
            match chunk(&mut rest, number)? {
                [] => break,
                bytes => content.extend_from_slice(bytes),
            }
        }
        // First the answers to clients, with their length, then the state of the machine.
        let (len, after) = content.split_first_chunk()?;
        let machine = after.get(usize::try_from(u64::from_le_bytes(*len)).ok()?..)?;
        let has_members = !membership.voters().voters().is_empty();
        let hash = if has_members { hash_bytes(0, head) } else { 0 };
        let state = Self { hash: hash_bytes(hash, &content), reply: Reply::decode(machine)?.0, has_members };
        (is_same && header.membership == *membership && rest.is_empty()).then_some(state)
    }
}

/// Whether a file is complete, and has no content.
pub(crate) fn is_marker(file: &[u8]) -> bool {
    let mut rest = file.strip_prefix(MAGIC).unwrap_or_default();
    chunk(&mut rest, 0).is_some() && chunk(&mut rest, 1) == Some(&[]) && rest.is_empty()
}

/// Takes the first chunk of `rest`, which has this number. `None` if it is not whole.
fn chunk<'a>(rest: &mut &'a [u8], number: u64) -> Option<&'a [u8]> {
    let (len, after) = rest.split_first_chunk()?;
    let (crc, after) = after.split_first_chunk()?;
    let (bytes, after) = after.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    let found = crc32fast::hash(&[&number.to_le_bytes(), bytes].concat());
    *rest = after;
    (found == u32::from_le_bytes(*crc)).then_some(bytes)
}
