//! Reads of entries that are no longer in memory.
//!
//! They leave the node as outputs and come back as inputs, like writes. Two kinds of users need old entries: the state
//! machines of this node, and followers that are behind. The state machines share one queue and each follower has one.
//! The queues take turns, so a follower that is far behind does not hold up the others.
//!
//! After a crash, all groups replay their logs at once. Their reads are served in a fixed order, so that one group after the other
//! becomes ready, instead of all at the end. The groups that no other node leads come first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use raft_core::{GroupId, NodeId, TermRuns};
use raft_wal::{Entry, LogReader, ReadError};

use crate::node::limits::Limits;

/// The most reads in flight while only state machines wait for reads, as a multiple of the [`Limits`] on reads and on their bytes.
const REPLAY_READS: usize = 8;
const REPLAY_BYTES: u64 = 4;

/// Who needs the entries. A group has at most one read for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Purpose {
    /// The node that needs them, or `None` for the state machine on this node.
    pub(crate) follower: Option<NodeId>,
    /// Whether that node has lost them to damage. Otherwise it has never had them.
    pub(crate) is_repair: bool,
    pub(crate) group: GroupId,
    /// [`Group::instance`](crate::node::group::Group::instance)
    pub(crate) instance: u64,
}

/// A read of a group's log, for a thread that may block.
#[derive(Debug)]
#[must_use = "the group waits until the result is reported"]
pub struct LogRead {
    purpose: Purpose,
    reader: LogReader,
    range: TermRuns,
    max_bytes: u64,
    /// Whether another node leads the group, so that no client waits for this replica.
    is_led_elsewhere: bool,
}

/// The result of a [`LogRead`], for [`Node::read_done`](crate::sans_io::Node::read_done).
#[derive(Debug)]
#[must_use = "the group waits until the result is reported"]
pub struct LogReadDone {
    pub(crate) purpose: Purpose,
    /// The terms of the entries that were to be read.
    pub(crate) range: TermRuns,
    pub(crate) result: Result<Vec<Entry>, ReadError>,
}

impl LogRead {
    pub(crate) fn new(purpose: Purpose, reader: LogReader, range: TermRuns, max_bytes: u64) -> Self {
        Self { purpose, reader, range, max_bytes, is_led_elsewhere: false }
    }

    pub(crate) fn led_elsewhere(self, is_led_elsewhere: bool) -> Self {
        Self { is_led_elsewhere, ..self }
    }

    fn place_in_replay(&self) -> (bool, GroupId) {
        (self.is_led_elsewhere, self.purpose.group)
    }

    pub(crate) fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// The group whose log is read.
    pub fn group(&self) -> GroupId {
        self.purpose.group
    }

    /// Reads the entries. Blocks on the disk.
    pub fn run(self) -> LogReadDone {
        let Self { purpose, reader, range, max_bytes, .. } = self;
        LogReadDone { purpose, result: reader.read(&range, max_bytes), range }
    }
}

/// The reads that are queued or in flight.
#[derive(Debug, Default)]
pub(crate) struct LogReads {
    /// By follower; `None` for the state machines.
    queues: BTreeMap<Option<NodeId>, VecDeque<LogRead>>,
    /// The queue from which the last read was taken.
    served: Option<NodeId>,
    /// The purposes of all reads, queued or in flight.
    known: BTreeSet<Purpose>,
    /// The most bytes that each read in flight may return.
    in_flight: BTreeMap<Purpose, u64>,
}

impl LogReads {
    /// Whether a read for this purpose is queued or in flight.
    pub(crate) fn contains(&self, purpose: Purpose) -> bool {
        self.known.contains(&purpose)
    }

    /// Queues a read, unless there is one for the same purpose.
    pub(crate) fn request(&mut self, read: LogRead) {
        if !self.known.insert(read.purpose) {
            return;
        }

        let queue = self.queues.entry(read.purpose.follower).or_default();
        let place = match read.purpose.follower {
            Some(_) => queue.len(),
            None => queue.partition_point(|earlier| earlier.place_in_replay() <= read.place_in_replay()),
        };
        queue.insert(place, read);
    }

    /// The next read to begin. `None` if none is queued or enough are in flight.
    pub(crate) fn next(&mut self, limits: &Limits) -> Option<LogRead> {
        let after = (Excluded(self.served), Unbounded);
        let user = *self.queues.range(after).next().or_else(|| self.queues.iter().next())?.0;
        let is_replay = user.is_none() && self.queues.len() == 1;
        let queue = self.queues.get_mut(&user)?;
        let bytes = queue.front()?.max_bytes;

        let in_flight: u64 = self.in_flight.values().sum();
        let (most_reads, most_bytes) = match is_replay {
            false => (limits.log_reads, limits.log_read_bytes),
            true => (limits.log_reads * REPLAY_READS, replay_bytes(limits)),
        };
        let is_full = self.in_flight.len() >= most_reads || in_flight + bytes > most_bytes;
        if is_full && !self.in_flight.is_empty() {
            return None;
        }

        let read = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&user);
        }

        self.served = user;
        self.in_flight.insert(read.purpose, bytes);
        Some(read)
    }

    /// A read has ended, or is not needed any more.
    pub(crate) fn end(&mut self, purpose: Purpose) {
        self.in_flight.remove(&purpose);
        self.known.remove(&purpose);
    }
}

/// A node with small queues has little memory, and reads no more for a replay than for its followers.
fn replay_bytes(limits: &Limits) -> u64 {
    let affordable = limits.unwritten_bytes as u64 / 2;
    affordable.clamp(limits.log_read_bytes, limits.log_read_bytes.saturating_mul(REPLAY_BYTES))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::Configuration;
    use raft_wal::{RealFs, Wal};

    use super::*;

    #[test]
    fn a_follower_that_lacks_a_thousand_logs_does_not_hold_up_the_others() {
        let dir = tempfile::tempdir().unwrap();
        let options = raft_wal::Options::default();
        let (mut wal, _) = Wal::open(Arc::new(RealFs::new()), dir.path(), options).unwrap();
        let mut batch = wal.batch();
        batch.create(GroupId::new(1, 1), &Configuration::none(), bytes::Bytes::new());
        wal.submit(batch).unwrap();
        let mut reads = LogReads::default();
        let mut request = |follower: Option<u64>, group: u32| {
            let reader = wal.reader(GroupId::new(1, 1)).unwrap();
            let follower = follower.map(NodeId::new);
            let purpose = Purpose { follower, is_repair: false, group: GroupId::new(group, 1), instance: 1 };
            reads.request(LogRead::new(purpose, reader, TermRuns::default(), 10));
        };
        (1..=1_000).for_each(|group| request(Some(2), group));
        request(Some(3), 1);
        request(None, 1);
        request(None, 1);

        let limits = Limits { log_reads: 3, log_read_bytes: 1_000, ..Limits::default() };
        let mut users = Vec::new();
        for _ in 0..5 {
            while let Some(read) = reads.next(&limits) {
                users.push(read.purpose().follower.map_or(0, NodeId::as_u64));
            }
            assert!(reads.in_flight.len() <= 3);
            let oldest = *reads.in_flight.keys().next().unwrap();
            reads.end(oldest);
        }
        assert_eq!(users[..4], [2, 3, 0, 2], "the queues take turns");

        let narrow = Limits { log_reads: 100, log_read_bytes: 35, ..Limits::default() };
        while reads.next(&narrow).is_some() {}
        assert_eq!(reads.in_flight.len(), 3, "a fourth read would exceed 35 bytes");
    }

    #[test]
    fn a_replay_finishes_the_first_groups_first_with_32_reads_in_flight() {
        let dir = tempfile::tempdir().unwrap();
        let (mut wal, _) = Wal::open(Arc::new(RealFs::new()), dir.path(), Default::default()).unwrap();
        let mut batch = wal.batch();
        batch.create(GroupId::new(1, 1), &Configuration::none(), bytes::Bytes::new());
        wal.submit(batch).unwrap();
        let read = |group: u32| {
            let purpose =
                Purpose { follower: None, is_repair: false, group: GroupId::new(group, 1), instance: 1 };
            let reader = wal.reader(GroupId::new(1, 1)).unwrap();
            LogRead::new(purpose, reader, TermRuns::default(), 1 << 20).led_elsewhere(group <= 50)
        };
        let mut reads = LogReads::default();
        (1..=100).for_each(|group| reads.request(read(group)));

        let begun: Vec<_> =
            std::iter::from_fn(|| reads.next(&Limits::default())).map(|it| it.group()).collect();
        reads.end(read(51).purpose);
        reads.request(read(51));

        assert!(begun.into_iter().eq((51..=82).map(|group| GroupId::new(group, 1))));
        assert_eq!(reads.next(&Limits::default()).unwrap().group(), GroupId::new(51, 1));
    }
}
