//! Numbers with a meaning: nodes, disks, groups, terms, indexes, and points in time.
//!
//! Each has a type of its own, so that a term cannot be passed where an index is expected.

use core::fmt;
use core::time::Duration;

/// The number of a node, which is a process with one disk and one port. Unique in a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NodeId(u64);

impl NodeId {
    /// Any number is valid. Operators choose them.
    pub const fn new(id: u64) -> Self {
        Self(id)
    }

    /// The number, for disk and wire.
    pub const fn as_u64(self) -> u64 {
        self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A random number that is made when a disk is formatted.
///
/// A wiped or replaced disk has another one, so the node counts as another voter: it may have forgotten its votes and
/// its entries (thesis §3.8).
///
/// By itself, the id is serialized as a number of 128 bits, which a `serde_json::Value` cannot hold. A [`ReplicaId`]
/// has no such limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "u128", into = "u128"))]
pub struct DiskId {
    // A `u128` would align every replica to 16 bytes, so these are its two halves.
    upper: u64,
    lower: u64,
}

impl DiskId {
    /// Use a random number.
    pub const fn new(id: u128) -> Self {
        Self { upper: (id >> 64) as u64, lower: id as u64 }
    }

    /// The number, for disk and wire.
    pub const fn as_u128(self) -> u128 {
        (self.upper as u128) << 64 | self.lower as u128
    }
}

impl From<u128> for DiskId {
    fn from(id: u128) -> Self {
        Self::new(id)
    }
}

impl From<DiskId> for u128 {
    fn from(id: DiskId) -> Self {
        id.as_u128()
    }
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.as_u128())
    }
}

impl fmt::Debug for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "d{:08x}", self.upper >> 32)
    }
}

/// A replica: a node together with its disk. Votes and quorums count these pairs, never nodes alone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The node on which the replica runs.
    pub node: NodeId,
    /// The disk of that node.
    pub disk: DiskId,
}

impl ReplicaId {
    /// Pairs a node with its disk.
    pub const fn new(node: NodeId, disk: DiskId) -> Self {
        Self { node, disk }
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (disk {:08x})", self.node, self.disk.upper >> 32)
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:?}", self.node, self.disk)
    }
}

/// A Raft group: a number and an incarnation. No two groups of a cluster share both.
///
/// If a topic is deleted and created again, its new groups have other ids. So a forgotten replica of the old topic
/// cannot vote in the new one, and cannot be read in its place.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct GroupId(u64);

impl GroupId {
    /// The first group of a cluster, which exists without being created: that of the managers, or of the ATMs.
    pub const ROOT: GroupId = GroupId(0);

    /// Incarnations begin with 1; only [`GroupId::ROOT`] has 0.
    pub const fn new(number: u32, incarnation: u32) -> Self {
        Self(((number as u64) << 32) | incarnation as u64)
    }

    /// The inverse of [`GroupId::as_u64`].
    pub const fn from_u64(raw: u64) -> Self {
        Self(raw)
    }

    /// The form for disk and wire: the number in the upper half, the incarnation in the lower.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The number. A group of another incarnation may have the same one.
    pub const fn number(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// The incarnation, which tells groups with the same number apart.
    pub const fn incarnation(self) -> u32 {
        self.0 as u32
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.number(), self.incarnation())
    }
}

/// The text is not the id of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupIdError;

impl fmt::Display for GroupIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a group is NUMBER.INCARNATION, such as 7.1")
    }
}

impl core::error::Error for GroupIdError {}

/// The inverse of `Display`.
///
/// ```
/// use raft_core::{GroupId, GroupIdError};
///
/// assert_eq!("7.1".parse(), Ok(GroupId::new(7, 1)));
/// assert_eq!("7".parse::<GroupId>(), Err(GroupIdError));
/// ```
impl core::str::FromStr for GroupId {
    type Err = GroupIdError;

    fn from_str(text: &str) -> Result<Self, GroupIdError> {
        let (number, incarnation) = text.split_once('.').ok_or(GroupIdError)?;
        let parse = |digits: &str| digits.parse().map_err(|_| GroupIdError);
        Ok(Self::new(parse(number)?, parse(incarnation)?))
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{self}")
    }
}

/// A term: Raft's logical clock. Zero is the time before the first election, and no entry has it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term(u64);

impl Term {
    /// The term before the first election.
    pub const ZERO: Term = Term(0);

    /// For a number from disk or wire.
    pub const fn new(term: u64) -> Self {
        Self(term)
    }

    /// The number, for disk and wire.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The next term. Saturates at the largest number.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}

/// The index of an entry in the log. The first entry has index 1; zero is the place before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogIndex(u64);

impl LogIndex {
    /// The place before the first entry.
    pub const ZERO: LogIndex = LogIndex(0);

    /// The highest index that an entry may have. Replication names the index after the last entry, so that must exist.
    pub(crate) const LAST: LogIndex = LogIndex(u64::MAX - 1);

    /// For a number from disk or wire.
    pub const fn new(index: u64) -> Self {
        Self(index)
    }

    /// The number, for disk and wire.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The next index. Saturates at the largest number.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The index before this one; zero stays zero.
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// The index `count` entries later. Saturates at the largest number.
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// The number of entries in `(earlier, self]`; zero if `earlier` is not earlier.
    pub const fn since(self, earlier: LogIndex) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "i{}", self.0)
    }
}

/// Identifies an entry: two entries of a group with the same term and index are the same entry (Raft §5.3).
///
/// Ordered by term, then by index, as elections compare the last entries of two logs (Raft §5.4.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogId {
    /// The term of the leader that made the entry.
    pub term: Term,
    /// The index of the entry in the log.
    pub index: LogIndex,
}

impl LogId {
    /// The place before the first entry of a log.
    pub const ZERO: LogId = LogId { term: Term::ZERO, index: LogIndex::ZERO };

    /// Pairs a term with an index.
    pub const fn new(term: Term, index: LogIndex) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

impl fmt::Debug for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// Identifies one run of a node's process. After a restart the node has another one, so that other nodes notice the
/// restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct BootId(u64);

impl BootId {
    /// Use a number that no other run of the node has, such as a random one.
    pub const fn new(id: u64) -> Self {
        Self(id)
    }

    /// The number, for the wire.
    pub const fn as_u64(self) -> u64 {
        self.0
    }
}

impl fmt::Debug for BootId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b{:x}", self.0)
    }
}

/// A time on the host's monotonic clock, in microseconds.
///
/// The core never reads a clock: the host passes the time with each input that depends on it, and chooses when zero is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Time(u64);

impl Time {
    /// Time zero.
    pub const ZERO: Time = Time(0);

    /// The time `micros` microseconds after time zero.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// The microseconds since time zero.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The time `delay` later. Saturates at the largest number.
    pub const fn after(self, delay: Duration) -> Self {
        let micros = delay.as_micros();
        Self(if micros > u64::MAX as u128 { u64::MAX } else { self.0.saturating_add(micros as u64) })
    }

    /// The time that has passed since `earlier`; zero if it is not earlier.
    pub const fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}s")
    }
}
