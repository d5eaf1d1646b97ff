//! The facts about a group that the disk keeps outside its log.
//!
//! A group gets its row when it is created, and keeps it when it is removed. `docs/formats/journal.md` describes the
//! bytes.

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, HardState, LogId, LogIndex, Membership, TermRuns};
use serde::{Deserialize, Serialize};

use crate::disk::fs::Birth;
use crate::segment::frame::Link;
use crate::state::StateId;

/// A group's first configuration and its note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Genesis {
    pub(crate) configuration: Configuration,
    pub(crate) note: Bytes,
}

/// A segment file of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// The index of its first entry. It holds the entries up to that of the next segment.
    pub(crate) first: LogIndex,
    /// The sequence number of its header.
    pub(crate) sequence: u64,
}

/// The last record of a log that is known to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The segment that holds the record; 0 before the group has one.
    pub(crate) segment: u64,
    /// The first byte of the record in that segment.
    pub(crate) offset: u64,
    pub(crate) link: Link,
    /// No record of the group has a higher sequence number, as far as the disk knows. It is higher than that of the
    /// marked record if later ones are lost. New records get higher ones, so they cannot be mistaken for the lost ones.
    pub(crate) highest: u64,
}

/// A part of a log. The row of a group holds the whole log up to its mark, and each later part extends it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct LogPart {
    /// The terms of the entries. An older part may hold entries after [`TermRuns::before`]; they were dropped.
    pub(crate) entries: TermRuns,
    /// The memberships among the entries, with their indexes.
    pub(crate) memberships: Vec<(LogIndex, Membership)>,
    /// The segments that begin in this part. Each holds at least one entry, except the last one.
    pub(crate) segments: Vec<Segment>,
    pub(crate) mark: Mark,
}

impl LogPart {
    /// A part without entries, which begins after `last`.
    pub(crate) fn after(last: LogId, mark: Mark) -> Self {
        Self { entries: TermRuns::empty(last), memberships: Vec::new(), segments: Vec::new(), mark }
    }

    /// Whether there is a segment for the first entry, as in the log of each row. A later part need not have one.
    pub(crate) fn is_whole(&self) -> bool {
        let first = self.entries.before().index.next();
        self.entries.is_empty() || self.segments.first().is_some_and(|segment| segment.first <= first)
    }

    /// Drops the entries after `last`, which is an entry of the log.
    pub(crate) fn truncate(&mut self, last: LogId) {
        if last.index < self.entries.before().index {
            self.entries = TermRuns::empty(last);
        } else {
            self.entries.truncate(last.index);
        }
        let keep = self.memberships.partition_point(|(index, _)| *index <= last.index);
        self.memberships.truncate(keep);
    }

    /// Lets the segment `new` take the place of `old`, whose last record would be `mark`.
    pub(crate) fn replace_segment(&mut self, old: u64, new: Segment, mark: Mark) {
        if let Some(segment) = self.segments.iter_mut().find(|segment| segment.number == old) {
            *segment = new;
        }
        if self.mark.segment == old {
            self.mark = Mark { highest: self.mark.highest, ..mark };
        }
    }

    pub(crate) fn begin_segment(&mut self, segment: Segment) {
        let keep = self.segments.partition_point(|before| before.first < segment.first);
        self.segments.truncate(keep);
        self.segments.push(segment);
    }

    /// Lets the log start after `start`, which is one of its entries. Returns the segments that hold no entry any more.
    pub(crate) fn start_after(&mut self, start: LogId) -> Vec<Segment> {
        self.entries.compact(start.index);
        self.memberships.retain(|(index, _)| *index > start.index);
        drop_before(&mut self.segments, start.index.next())
    }

    /// Adds a part that was written later, and that begins at an entry of this one or before it.
    pub(crate) fn extend(&mut self, later: Self) {
        self.truncate(later.entries.before());
        self.entries.extend(&later.entries);
        self.memberships.extend(later.memberships);
        later.segments.into_iter().for_each(|segment| self.begin_segment(segment));
        let highest = self.mark.highest.max(later.mark.highest);
        self.mark = Mark { highest, ..later.mark };
    }
}

/// Removes the segments that end before entry `first`.
pub(crate) fn drop_before(segments: &mut Vec<Segment>, first: LogIndex) -> Vec<Segment> {
    let keep = segments.partition_point(|segment| segment.first <= first).saturating_sub(1);
    segments.drain(..keep).collect()
}

/// Bytes of a segment that a round of the journal holds. They follow its changes, in the same order. The
/// segment gets them later, from a maintenance or an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Redo {
    pub(crate) segment: u64,
    /// The first byte in that segment.
    pub(crate) offset: u64,
    pub(crate) len: u64,
    pub(crate) crc: u32,
}

/// The row of a group.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    /// How often the group was created on this disk.
    pub(crate) life: u32,
    /// `None` after the group was removed.
    pub(crate) genesis: Option<Genesis>,
    pub(crate) hard_state: HardState,
    /// The last entry that may be lost; `None` if the log is whole. For a removed group, the last entry that it had.
    pub(crate) doubt: Option<LogId>,
    /// The state files, oldest first. If the log does not start at zero, it starts after the first of them.
    pub(crate) states: Vec<StateId>,
    pub(crate) log: LogPart,
}

impl Row {
    /// Whether this disk commits entries alone, by the latest membership.
    pub(crate) fn is_only_voter(&self, disk: DiskId) -> bool {
        let of_log = self.log.memberships.last().map(|(_, membership)| membership);
        let latest = of_log.or(self.states.last().map(|state| &state.membership)).cloned();
        let latest = latest.or(self.genesis.as_ref().map(|genesis| genesis.configuration.clone().into()));
        latest.is_some_and(|it: Membership| {
            !it.voters().voters().is_empty() && it.is_quorum(|voter| voter.disk == disk)
        })
    }
}

/// A change of the facts that a disk keeps about its groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// The group has this row now: it was created, or removed.
    Row(GroupId, Box<Row>),
    HardState(GroupId, HardState),
    /// The log of the group has grown, in this life of the group. The round holds some of the bytes.
    Log(GroupId, u32, LogPart, Vec<Redo>),
    Doubt(GroupId, Option<LogId>),
    /// Another disk has reported these marks.
    Peer(DiskId, u64),
    /// The identity of the directory's `LOCK` file.
    Lock(Birth),
    /// There is a state file, in this life of the group.
    State(GroupId, u32, StateId),
    /// The log starts after the state that ends with this entry.
    Start(GroupId, u32, LogId),
    /// The log begins anew after a state that was received. The group has a new life, and so another directory.
    Restart(GroupId, u32, StateId),
    /// A new segment holds the entries of the damaged one with this number. The mark is its last record.
    Mended(GroupId, u32, u64, Segment, Mark),
    /// The log was opened while the machine ran with this boot id.
    Boot(u128),
}

impl Change {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        // This cannot fail, because a vector accepts every write.
        let bytes = postcard::to_allocvec(self).unwrap_or_default();
        debug_assert!(!bytes.is_empty());
        out.extend_from_slice(&bytes);
    }

    /// Decodes the first change in `bytes`, and removes it there. `None` if this program knows no such change.
    pub(crate) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (change, rest) = postcard::take_from_bytes(bytes).ok()?;
        *bytes = rest;
        Some(change)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{NodeId, ReplicaId, Term};

    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    fn segment(number: u64, first: u64) -> Segment {
        Segment { number, first: LogIndex::new(first), sequence: number * 100 }
    }

    fn mark(segment: u64, sequence: u64) -> Mark {
        Mark { segment, offset: 96, link: Link { sequence, crc: 8 }, highest: sequence }
    }

    fn part(before: LogId, term: u64, count: u64, segments: &[Segment], mark: Mark) -> LogPart {
        let mut part = LogPart::after(before, mark);
        part.entries.append(Term::new(term), count);
        segments.iter().for_each(|segment| part.begin_segment(*segment));
        part
    }

    #[test]
    fn a_change_decodes_to_itself_unless_it_is_cut_short() {
        let group = GroupId::new(3, 4);
        let replica = |n: u64| ReplicaId::new(NodeId::new(n), DiskId::new(u128::from(n) << 90));
        let configuration = Configuration::new([replica(2), replica(1)]).unwrap();
        let mut log = part(id(1, 4), 5, 6, &[segment(1, 5)], mark(1, 7));
        log.memberships.push((LogIndex::new(9), configuration.clone().into()));
        let genesis = Some(Genesis { configuration, note: Bytes::from_static(b"orders-0") });
        let hard_state = HardState { term: Term::new(9), vote: Some(replica(2)) };
        let state = StateId { last: id(1, 4), membership: Membership::default() };
        let states = vec![state.clone()];
        let row = Row { life: 2, genesis, hard_state, doubt: Some(id(1, 2)), states, log: log.clone() };
        let all = [
            Change::Row(group, Box::new(row)),
            Change::HardState(group, hard_state),
            Change::Log(group, 2, log, vec![Redo { segment: 1, offset: 96, len: 700, crc: 9 }]),
            Change::Doubt(group, None),
            Change::Peer(DiskId::new(u128::MAX - 1), 10),
            Change::Lock(Birth { inode: 11, nanos: 12 }),
            Change::State(group, 2, state.clone()),
            Change::Start(group, 2, id(1, 4)),
            Change::Restart(group, 3, state.clone()),
            Change::Mended(group, 2, 1, segment(9, 5), mark(9, 7)),
            Change::Boot(12),
        ];
        for change in all {
            let mut bytes = Vec::new();
            change.encode(&mut bytes);
            for len in 0..bytes.len() {
                assert_eq!(Change::decode(&mut &bytes[..len]), None, "{change:?} cut at {len}");
            }
            bytes.push(0xff);
            let mut rest = &bytes[..];
            assert_eq!(Change::decode(&mut rest), Some(change));
            assert_eq!(rest, [0xff]);
            assert_eq!(Change::decode(&mut rest), None, "an unknown kind");
        }
    }

    #[test]
    fn parts_in_any_grouping_give_the_same_log() {
        let parts = [
            part(id(0, 0), 1, 10, &[segment(1, 1)], mark(1, 11)),
            part(id(1, 10), 1, 10, &[segment(2, 15)], mark(2, 22)),
            // Entries 9 to 20 are dropped, and with them all of segment 2.
            part(id(1, 8), 3, 4, &[segment(3, 9)], mark(3, 27)),
            part(id(3, 12), 3, 1, &[], mark(3, 28)),
            part(id(3, 10), 4, 1, &[segment(4, 11), segment(5, 11)], mark(5, 31)),
        ];
        let fold = |parts: &[LogPart]| {
            let mut all = parts.iter().cloned();
            let first = all.next().unwrap();
            all.fold(first, |mut log, part| {
                log.extend(part);
                log
            })
        };
        let whole = fold(&parts);
        assert_eq!(whole.segments, [segment(1, 1), segment(3, 9), segment(5, 11)]);
        assert_eq!(whole.entries.last_id(), id(4, 11));
        assert_eq!(whole.mark, mark(5, 31));
        for split in 1..parts.len() {
            let (first, later) = parts.split_at(split);
            assert_eq!(fold(&[fold(first), fold(later)]), whole, "{split}");
        }
    }
}
