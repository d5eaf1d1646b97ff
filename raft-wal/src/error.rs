//! The errors of this crate: one enum for each operation, with the facts as fields.
//!
//! A failed [`crate::DiskRequest`] has no type here, because it ends the process.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use raft_core::{DiskId, GroupId, HardState, LogId, LogIndex, Term};

use crate::identity::IdentityError;

/// A size is out of bounds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid option {field} = {value}: use {min} to {max}")]
#[non_exhaustive]
pub struct OptionsError {
    /// The field of [`crate::Options`].
    pub field: &'static str,
    /// Its value.
    pub value: u64,
    /// The smallest valid value.
    pub min: u64,
    /// The largest valid value.
    pub max: u64,
}

/// The disk, group and number of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentName {
    /// The disk it was written on.
    pub disk: DiskId,
    /// The group it belongs to.
    pub group: GroupId,
    /// How often the group had been created on that disk.
    pub life: u32,
    /// Its number within the group.
    pub number: u64,
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disk, group, life, number } = self;
        write!(f, "segment {number} of group {group} (created {life} times) on disk {disk}")
    }
}

/// A segment file that belongs somewhere else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misplaced {
    /// The segment that belongs here, from the identity of the directory and the path of the file.
    pub expected: SegmentName,
    /// The segment that the file holds, from its header.
    pub found: SegmentName,
}

/// Why bytes on disk are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// The file, or the part of it that counts, ends within a record.
    #[error("expected {expected} more bytes, found {found}")]
    Short {
        /// The bytes that the record needs.
        expected: u64,
        /// The bytes that are there.
        found: u64,
    },
    /// There is no record at this place.
    #[error("expected the magic number {expected:#018x}, found {found:#018x}")]
    Magic {
        /// The number that begins every record of this kind.
        expected: u64,
        /// The number on disk.
        found: u64,
    },
    /// The header was changed, or written for another place.
    #[error("expected header CRC {expected:#010x}, found {found:#010x}")]
    HeaderCrc {
        /// The CRC of the bytes.
        expected: u32,
        /// The CRC on disk.
        found: u32,
    },
    /// The payload was changed.
    #[error("expected payload CRC {expected:#010x}, found {found:#010x}")]
    PayloadCrc {
        /// The CRC in the header.
        expected: u32,
        /// The CRC of the bytes.
        found: u32,
    },
    /// The record does not follow the one before it: its number is wrong.
    #[error("expected record number {expected}, found {found}")]
    Sequence {
        /// The number after that of the previous record.
        expected: u64,
        /// The number on disk.
        found: u64,
    },
    /// The record does not follow the one before it: it was written after another one.
    #[error(
        "expected a record that follows the one with CRC {expected:#010x}, found one that follows {found:#010x}"
    )]
    Chain {
        /// The header CRC of the previous record.
        expected: u32,
        /// The value on disk.
        found: u32,
    },
    /// A newer version of this program wrote the record, or it is damaged although its CRC is correct.
    #[error("unknown record: kind {kind}, flags {flags:#x}")]
    Unknown {
        /// The code of its kind.
        kind: u8,
        /// Its flags and reserved bits.
        flags: u32,
    },
    /// Another version of this program wrote the segment, in another format.
    #[error("expected segment format version {expected}, found {found}")]
    Version {
        /// The version that this program writes.
        expected: u32,
        /// The version on disk.
        found: u32,
    },
    /// The segment is intact, but belongs to another disk, group or file name.
    #[error("expected {}, found {}", .0.expected, .0.found)]
    Misplaced(Box<Misplaced>),
    /// The record is intact, but cannot follow the ones before it.
    #[error("expected {expected}, found a record at index {index} of term {term}")]
    Impossible {
        /// A record that could have followed.
        expected: &'static str,
        /// The record's index.
        index: LogIndex,
        /// The record's term.
        term: Term,
    },
    /// The entry is intact, but its payload is not a membership.
    #[error("entry {index} should hold a membership, but its {bytes}-byte payload does not decode as one")]
    Membership {
        /// The entry's index.
        index: LogIndex,
        /// The length of its payload.
        bytes: u32,
    },
    /// A segment is missing that a later one continues, or the group has no segments at all.
    #[error("the file is missing")]
    Missing,
    /// The log ends before a record that was durable.
    #[error("the log ends after record {found}, but record {expected} was durable")]
    EndsEarly {
        /// The last record known to have been durable.
        expected: u64,
        /// The last record in the log.
        found: u64,
    },
    /// The disk could not read the bytes.
    #[error("the disk could not read these bytes{}", cause(*.errno))]
    Unreadable {
        /// The system's error number, if there is one.
        errno: Option<i32>,
    },
}

fn cause(errno: Option<i32>) -> String {
    errno.map(|errno| format!(": {}", io::Error::from_raw_os_error(errno))).unwrap_or_default()
}

/// Why the checkpoint or the journal cannot be used. Without them, the disk does not know its votes.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// The disk has an identity, so the file was there before.
    #[error("the file is missing")]
    Missing,
    /// A part that was durable is damaged, in both of its copies.
    #[error("the file is damaged")]
    Damaged,
    /// Another version of this program wrote it.
    #[error(
        "the file has format version {found}, not {expected}: start the version of this program that wrote it"
    )]
    Version {
        /// The version that this program reads.
        expected: u16,
        /// The version on disk.
        found: u16,
    },
    /// The file belongs to another disk.
    #[error("the file belongs to disk {found}, not to {expected}")]
    OtherDisk {
        /// The disk in the identity file.
        expected: DiskId,
        /// The disk in this file.
        found: DiskId,
    },
    /// The newest rounds are gone, although they were durable. They may have had votes and acknowledged entries.
    #[error("its newest writes are lost: it ends at round {found}, but round {expected} was durable")]
    EndsEarly {
        /// A round that was durable.
        expected: u64,
        /// The last round that can be read.
        found: u64,
    },
    /// The directory holds durable entries of a group that the file does not know. So the file is an older copy.
    #[error("the file is an older copy: it does not list group {group}, whose log is in this directory")]
    Forgets {
        /// The group.
        group: GroupId,
    },
    /// The file could not be read.
    #[error("the file could not be read: {0}")]
    Io(#[from] io::Error),
}

/// Why a log directory was not opened. No acknowledged entry was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// An option is out of bounds.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// Another process uses the directory, or another [`crate::Wal`] in this process.
    #[error("{} is in use by another process: stop that process, or choose another directory", .dir.display())]
    Locked {
        /// The log directory.
        dir: PathBuf,
    },
    /// A file operation failed.
    #[error(
        "could not {doing} {}: {source}. If the disk is full, free some space. If the disk is failing and other nodes \
         hold the same data, start the node with an empty disk, and restore its voting rights with `add_voter`",
        .path.display()
    )]
    Io {
        /// The operation, as a verb.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The identity file cannot be used.
    #[error(
        "cannot use {}: {reason}. Restore the file if you have it. Otherwise, if other nodes hold the same data, move the \
         whole directory aside, start the node, and restore its voting rights with `add_voter`",
        .path.display()
    )]
    Identity {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: IdentityError,
    },
    /// The checkpoint or the journal cannot be used.
    #[error(
        "cannot use {}: {reason}. This file records the node's votes and the length of its logs. Do not restore the file from \
         a backup, because an older version loses entries. Move the whole directory aside, start the node, and restore its \
         voting rights with `add_voter`. Keep the old directory if it contains the only replica of a log",
        .path.display()
    )]
    Journal {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: JournalError,
    },
    /// The directory is a copy of the one that was last in use.
    #[error(
        "{} is a copy: its LOCK file is not the one that was last in use. An older copy lacks entries and votes, so starting \
         it can lose acknowledged data. If this is the newest copy and the original will never run again, start once with \
         `Options::moved`. A single node has no other data, so never remove its directory. Only if other nodes hold the same \
         data can you move an older copy aside, start the node, and restore its voting rights with `add_voter`",
        .dir.display()
    )]
    Copied {
        /// The log directory.
        dir: PathBuf,
    },
    /// The disk could not read the end of a log that has no other copy. Nothing was given up, because the error may pass.
    #[error(
        "group {group} has no other replica, and the disk could not read {} at byte {offset}. Check the disk, and start the \
         node again. If the error persists, replace the file with a copy of its readable parts, made for example with \
         ddrescue. Then start and stop the node, and recover the group without the lost end of its log: see `recover_log`",
        .file.display()
    )]
    OnlyCopy {
        /// The group.
        group: GroupId,
        /// The file.
        file: PathBuf,
        /// The byte at which the record begins.
        offset: u64,
    },
    /// Another version of this program wrote a log. Nothing was changed.
    #[error(
        "group {group}: {} at byte {offset}: {damage}. Start the version of this program that wrote the file",
        .file.display()
    )]
    OtherVersion {
        /// The group.
        group: GroupId,
        /// The file.
        file: PathBuf,
        /// The byte at which the record begins.
        offset: u64,
        /// The part that this version cannot read.
        damage: Damage,
    },
    /// The directory has an earlier format, or its migration was interrupted: see [`crate::migrate`].
    #[error("{}", needs_migration(.dir))]
    NeedsMigration {
        /// The log directory.
        dir: PathBuf,
    },
}

fn needs_migration(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        "{dir} has the format of an earlier version, or its migration was interrupted. Stop all nodes, and convert it with \
         the command `log migrate {dir}` of the program that owns it"
    )
}

/// Why a file of the journal cannot be used.
#[derive(Debug)]
pub(crate) struct Unusable {
    pub(crate) path: PathBuf,
    pub(crate) reason: JournalError,
}

impl From<Unusable> for OpenError {
    fn from(Unusable { path, reason }: Unusable) -> Self {
        Self::Journal { path, reason }
    }
}

impl OpenError {
    /// For `map_err`: the operation `doing`, a verb, failed on this path.
    pub(crate) fn io<P: AsRef<Path>>(doing: &'static str, path: P) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, path: path.as_ref().to_path_buf(), source }
    }
}

/// Why a batch was refused. Nothing of it was done, and the [`crate::Wal`] is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// The group does not exist when its operation comes.
    #[error("group {group} does not exist: create it first")]
    UnknownGroup {
        /// The group.
        group: GroupId,
    },
    /// The group exists already.
    #[error("group {group} already exists: remove it first, or use another incarnation")]
    GroupExists {
        /// The group.
        group: GroupId,
    },
    /// The entry does not follow the last one.
    #[error(
        "group {group}: entry {attempted} cannot follow {last}: indexes increase by one, and terms never decrease"
    )]
    NotNext {
        /// The group.
        group: GroupId,
        /// The last entry when the operation comes.
        last: LogId,
        /// The entry that was refused.
        attempted: LogId,
    },
    /// The term would fall, or a vote would change within its term.
    #[error(
        "group {group}: {attempted:?} cannot follow {present:?}: a term never decreases, and a vote cannot change within a term"
    )]
    HardStateReversal {
        /// The group.
        group: GroupId,
        /// Term and vote when the operation comes.
        present: Box<HardState>,
        /// The term and vote that were refused.
        attempted: Box<HardState>,
    },
    /// A payload is too large, or a no-op has one.
    #[error("group {group}: the payload of entry {id} has {bytes} bytes, but at most {max} are allowed")]
    PayloadTooLarge {
        /// The group.
        group: GroupId,
        /// The entry.
        id: LogId,
        /// The length of its payload.
        bytes: u64,
        /// The largest length allowed: [`crate::Options::max_entry_bytes`], or 0 for a no-op.
        max: u64,
    },
    /// An entry is marked as a membership, but its payload does not decode as one.
    #[error(
        "group {group}: the payload of entry {id} is not a membership: make the entry with Entry::of_membership"
    )]
    NoMembership {
        /// The group.
        group: GroupId,
        /// The entry.
        id: LogId,
    },
    /// The state was not written for the present log, or the log does not hold its last entry.
    #[error("group {group}: the log does not match a state that ends with entry {last}")]
    MisplacedState {
        /// The group.
        group: GroupId,
        /// The last entry of the state.
        last: LogId,
    },
    /// The log cannot start after an entry with which no kept state ends.
    #[error("group {group}: no state ends with entry {start}, so the log cannot start after it")]
    NoState {
        /// The group.
        group: GroupId,
        /// The entry.
        start: LogId,
    },
    /// The note is too long.
    #[error("group {group}: the note has {bytes} bytes, but at most {max} are allowed")]
    NoteTooLarge {
        /// The group.
        group: GroupId,
        /// The note's length.
        bytes: usize,
        /// The longest allowed: [`crate::MAX_NOTE_BYTES`].
        max: usize,
    },
}

impl SubmitError {
    /// The group whose operations were refused.
    pub fn group(&self) -> GroupId {
        match self {
            Self::UnknownGroup { group }
            | Self::GroupExists { group }
            | Self::NotNext { group, .. }
            | Self::HardStateReversal { group, .. }
            | Self::PayloadTooLarge { group, .. }
            | Self::NoMembership { group, .. }
            | Self::MisplacedState { group, .. }
            | Self::NoState { group, .. }
            | Self::NoteTooLarge { group, .. } => *group,
        }
    }
}

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The group does not exist here, or was removed.
    #[error("group {group} does not exist on this disk")]
    UnknownGroup {
        /// The group.
        group: GroupId,
    },
    /// The log holds other entries than the caller expects, because it was truncated. Ask Raft again.
    #[error("group {group}: entry {index} has term {found}, not {expected}: the log has changed")]
    TermMismatch {
        /// The group.
        group: GroupId,
        /// The first index with another term.
        index: LogIndex,
        /// The term that the caller expects.
        expected: Term,
        /// The term in the log.
        found: Term,
    },
    /// The log does not hold all of these entries.
    #[error(
        "group {group}: the log does not hold all entries from {first} to {last}: it starts after {start} and ends at {end}"
    )]
    OutOfRange {
        /// The group.
        group: GroupId,
        /// The first index of the read.
        first: LogIndex,
        /// The last index of the read, inclusive.
        last: LogIndex,
        /// The last index before the start of the log.
        start: LogIndex,
        /// The last index of the log.
        end: LogIndex,
    },
    /// The file is damaged. The entry is not returned; the replica must be repaired from its peers.
    #[error("group {group}: {} at byte {offset}, entry {index}: {damage}", .file.display())]
    Damaged {
        /// The group.
        group: GroupId,
        /// The entry that was to be read.
        index: LogIndex,
        /// The file.
        file: PathBuf,
        /// The byte at which the damaged record begins.
        offset: u64,
        /// The kind of damage.
        damage: Damage,
    },
    /// The disk could not read the file, which is damage too.
    #[error("group {group}: could not read {}: {source}", .file.display())]
    Io {
        /// The group.
        group: GroupId,
        /// The file.
        file: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// Why a state file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The file is damaged, or it holds another state.
    #[error("{} is damaged at byte {offset}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The first byte of the damaged part.
        offset: u64,
    },
    /// The file could not be read.
    #[error("could not read {}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// Why [`crate::dump`] or [`crate::verify`] could not read a directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InspectError {
    /// No program has used the directory yet.
    #[error("{} is not a data directory: it has no `identity` file", .dir.display())]
    NoIdentity {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory does not hold the group.
    #[error("group {group} is not in {}: its `groups` directory shows which groups it holds", .dir.display())]
    UnknownGroup {
        /// The log directory.
        dir: PathBuf,
        /// The group.
        group: GroupId,
    },
    /// The identity file cannot be used.
    #[error("cannot use {}: {reason}", .path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: IdentityError,
    },
    /// The checkpoint or the journal cannot be used.
    #[error("cannot use {}: {reason}", .path.display())]
    Journal {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: JournalError,
    },
    /// A file could not be read.
    #[error("could not read {}: {source}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The directory has an earlier format, or its migration was interrupted: see [`crate::migrate`].
    #[error("{}", needs_migration(.dir))]
    NeedsMigration {
        /// The log directory.
        dir: PathBuf,
    },
}
