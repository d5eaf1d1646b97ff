//! The payload of an entry that holds a membership.
//!
//! The log reads only these payloads, because a replica needs its group's membership when it opens. The bytes are
//! postcard, on disk as on the wire. Even for invalid bytes, decoding allocates at most a small multiple of
//! [`MAX_MEMBERSHIP_BYTES`].

use raft_core::{LogId, Membership};

use crate::entry::{Entry, EntryKind};
use crate::error::Damage;
use crate::segment::frame::FrameHeader;

/// The largest payload of an entry that holds a membership, inclusive.
pub const MAX_MEMBERSHIP_BYTES: usize = 1024;

/// Decodes a membership. `None` if the payload is too long or is not exactly one membership.
pub(crate) fn decode(payload: &[u8]) -> Option<Membership> {
    if payload.len() > MAX_MEMBERSHIP_BYTES {
        return None;
    }
    let (membership, rest) = postcard::take_from_bytes(payload).ok()?;
    rest.is_empty().then_some(membership)
}

/// The membership in an entry that was read from a file. `None` for entries of other kinds. A payload that
/// does not suit its kind is damage.
pub(crate) fn of_frame(header: &FrameHeader, payload: &[u8]) -> Result<Option<Membership>, Damage> {
    if header.kind == EntryKind::Noop && !payload.is_empty() {
        return Err(Damage::Impossible {
            expected: "a no-op without payload",
            index: header.index,
            term: header.term,
        });
    }
    if header.kind != EntryKind::Membership {
        return Ok(None);
    }
    let damage = Damage::Membership { index: header.index, bytes: header.payload_len };
    decode(payload).map(Some).ok_or(damage)
}

impl Entry {
    /// An entry from which on `membership` applies.
    pub fn of_membership(id: LogId, membership: &Membership) -> Self {
        // This cannot fail, because a vector accepts every write. If it failed all the same, `Wal::submit` would refuse
        // the empty payload.
        let payload = postcard::to_allocvec(membership).unwrap_or_default();
        Self { id, kind: EntryKind::Membership, payload: payload.into() }
    }

    /// The membership in the entry. `None` for entries of other kinds, and if the payload does not decode.
    pub fn membership(&self) -> Option<Membership> {
        (self.kind == EntryKind::Membership).then(|| decode(&self.payload)).flatten()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_core::{
        Configuration, DiskId, Learner, LogIndex, MAX_LEARNERS, MAX_VOTERS, NodeId, ReplicaId, Term,
    };

    use super::*;

    fn entry(membership: &Membership) -> Entry {
        Entry::of_membership(LogId::new(Term::new(1), LogIndex::new(1)), membership)
    }

    fn longest_id(nth: usize) -> ReplicaId {
        ReplicaId::new(NodeId::new(u64::MAX - nth as u64), DiskId::new(u128::MAX - nth as u128))
    }

    #[test]
    fn the_largest_membership_is_within_the_bound() {
        let voters = |from: usize| Configuration::new((from..from + MAX_VOTERS).map(longest_id)).unwrap();
        let learner = |nth| Learner { replica: longest_id(100 + nth), replaces: Some(longest_id(nth)) };
        let learners = (0..MAX_LEARNERS).map(learner).collect();
        let largest = Membership::new(voters(0), Some(voters(50)), learners).unwrap();
        let entry = entry(&largest);
        assert!(entry.payload.len() <= MAX_MEMBERSHIP_BYTES, "{}", entry.payload.len());
        assert!(entry.payload.len() > MAX_MEMBERSHIP_BYTES * 3 / 4, "{}", entry.payload.len());
        assert_eq!(entry.membership(), Some(largest));
    }

    #[test]
    fn the_example_in_the_format_description_has_the_right_bytes() {
        let replica = |n: u64| ReplicaId::new(NodeId::new(n), DiskId::new(n.into()));
        let learner = Learner { replica: replica(3), replaces: Some(replica(2)) };
        let voters = Configuration::new([replica(1), replica(2)]).unwrap();
        let drawn = Membership::new(voters, None, vec![learner]).unwrap();
        let bytes = [2, 1, 1, 2, 2, 1, 1, 0, 1, 3, 3, 1, 2, 2];
        assert_eq!(entry(&drawn).payload[..], bytes);
    }

    #[test]
    fn a_payload_that_is_cut_short_or_too_long_does_not_decode() {
        let entry = entry(&Configuration::new([longest_id(1), longest_id(2), longest_id(3)]).unwrap().into());
        for len in 0..entry.payload.len() {
            assert_eq!(decode(&entry.payload[..len]), None);
        }
        assert_eq!(decode(&[&entry.payload[..], &[0]].concat()), None);
        assert_eq!(decode(&vec![0; MAX_MEMBERSHIP_BYTES + 1]), None);
    }

    #[test]
    fn a_membership_that_lists_a_node_twice_does_not_decode() {
        // Two voters, no first candidate, no outgoing voters, no learners. In the second list both voters are node 1.
        assert!(decode(&[2, 1, 1, 2, 1, 0, 0, 0]).is_some());
        assert_eq!(decode(&[2, 1, 1, 1, 2, 0, 0, 0]), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Some(membership) = decode(&bytes) {
                prop_assert_eq!(entry(&membership).membership(), Some(membership));
            }
        }
    }
}
