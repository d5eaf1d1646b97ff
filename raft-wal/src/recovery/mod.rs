//! Recovers a group from its segments, and tells a torn write from damage.
//!
//! A process or machine that stops during a write leaves incomplete records at the end of a log. They were never
//! acknowledged, so recovery drops them. This is a *torn write*.
//!
//! But if the group's metadata, or a later record, says that an unreadable record was durable, then it may have been
//! acknowledged. Recovery ends the log before it as well, but puts it **in doubt**, and keeps the damaged files until a
//! leader has repaired the log. A read error of the disk means damage, unless the log has no other copy: then it stops
//! the opening.
//!
//! Example: records 1 to 9 are intact, and record 10 is not. If nothing says that record 10 was durable, its write was
//! torn, and the log ends after record 9. If record 12 says that record 10 was durable, the log ends after record 9
//! too, but in doubt.
//!
//! Recovery cuts no file and overwrites no byte. The next write begins a new segment, which says where the log before
//! it ends. Until then, the metadata says so.

mod extent;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, HardState, LogId, LogIndex, Membership, Term, TermRuns};

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::{Damage, OpenError, SegmentName, StateError};
use crate::journal::group_meta::GroupMeta;
use crate::segment::frame::Seed;
use crate::segment::index::SegmentFile;
use crate::segment::scan::{self, Names};
use crate::segment::writer::{LogEnd, Pin};
use crate::state;
use crate::state_id::StateId;

use extent::{Bad, Extent, lacks_first_state, read_log};

/// A group as [`crate::Wal::open`] found it. All of this is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupState {
    /// The group.
    pub group: GroupId,
    /// The first configuration.
    pub genesis: Configuration,
    /// The note that the group was created with.
    pub note: Bytes,
    /// Term and vote.
    pub hard_state: HardState,
    /// The terms of its log. The log starts at [`LogId::ZERO`], or after the first of `states`.
    pub runs: TermRuns,
    /// The memberships in the log, with their indexes, in order.
    pub memberships: Vec<(LogIndex, Membership)>,
    /// The kept states, oldest first: see [`crate::Wal::state`].
    pub states: Vec<StateId>,
    /// The last entry that may be lost; `None` if the log is whole. The index is `u64::MAX` if only its term is known.
    ///
    /// Pass it to [`raft_core::Restored::doubt`], and call [`crate::Batch::repaired`] once the core has no doubt any
    /// more.
    pub doubt: Option<LogId>,
    /// The damage that this opening found. `None` if an earlier opening found it, and the log is not repaired yet.
    ///
    /// Damage without `doubt` has cost no entry: for example, the first of `states` is missing, and a later one is intact.
    pub damage: Option<LogDamage>,
}

/// The place and the kind of damage in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogDamage {
    /// The damaged file.
    pub file: PathBuf,
    /// The byte at which the first damaged record begins.
    pub offset: u64,
    /// The kind of damage.
    pub damage: Damage,
}

impl std::fmt::Display for LogDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at byte {}: {}", self.file.display(), self.offset, self.damage)
    }
}

/// The log of a group on a disk.
#[derive(Clone, Copy)]
pub(crate) struct Files<'a> {
    pub(crate) fs: &'a Arc<dyn Fs>,
    pub(crate) groups: &'a Path,
    pub(crate) disk: DiskId,
    pub(crate) group: GroupId,
    pub(crate) life: u32,
}

impl Files<'_> {
    fn dir(&self) -> Arc<Path> {
        layout::group_dir(self.groups, self.group, self.life)
    }

    fn segment(&self, number: u64) -> SegmentFile {
        let seed = Seed::new(self.disk, self.group, self.life, number);
        SegmentFile { path: layout::segment_path(&self.dir(), number), seed }
    }

    fn state(&self, last: LogIndex) -> Arc<Path> {
        layout::state_path(&self.dir(), last)
    }

    fn has_intact_state(&self, last: LogId) -> Result<bool, OpenError> {
        match state::find(self.fs, self.state(last.index), self.group, &(Arc::new(()) as Pin)) {
            Ok(found) => Ok(found.last() == last),
            Err(StateError::Io { path, source }) if !scan::is_damage(&source) => {
                Err(OpenError::io("read", path)(source))
            }
            Err(_) => Ok(false),
        }
    }

    fn name(&self, number: u64) -> SegmentName {
        SegmentName { disk: self.disk, group: self.group, life: self.life, number }
    }

    fn names(&self) -> Result<Names, OpenError> {
        let dir = self.dir();
        scan::list(&**self.fs, &dir).map_err(OpenError::io("list", dir))
    }

    /// The last record that any intact header in these segments calls durable. Ignores the bytes of `bad` before the
    /// damage. An unreadable part may have called record `next` durable.
    fn evidence(&self, numbers: &[u64], bad: Option<&Bad>, next: u64) -> Result<u64, OpenError> {
        let mut claim = 0;
        for &number in numbers {
            let from = bad.filter(|bad| bad.segment == number).map_or(0, |bad| bad.offset);
            let file = self.segment(number);
            let unreadable = |error| OpenError::io("read", &file.path)(error);
            if from == 0
                && let Ok(header) =
                    scan::header(&**self.fs, &file.path, self.name(number)).map_err(unreadable)?
            {
                claim = claim.max(header.synced_through);
            }
            let searched =
                scan::search(&**self.fs, &file, from, |_, header| claim = claim.max(header.synced_through));
            match searched {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    scan::damage_of(error).map_err(unreadable)?;
                    claim = claim.max(next);
                }
                Ok(()) => {}
            }
        }
        Ok(claim)
    }

    /// Whether the files hold a record that was durable.
    pub(crate) fn hold_durable_records(&self) -> Result<bool, OpenError> {
        Ok(self.evidence(&self.names()?.segments, None, 1)? > 0)
    }
}

/// How the last process that used the log has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastEnd {
    /// It has marked the last record of each group before it exited.
    Clean,
    /// It died, but the machine has run on. So the page cache has kept every write, except that the last one may be short.
    Killed,
    /// Perhaps the power was cut.
    Unknown,
}

/// Whether no such end causes this damage. Then it counts even if no record calls these bytes durable.
fn is_never_torn(damage: &Damage, end: LastEnd) -> bool {
    let is_short = matches!(damage, Damage::Short { .. } | Damage::Missing);
    (end == LastEnd::Killed && !is_short)
        || matches!(
            damage,
            Damage::Misplaced(_)
                | Damage::Impossible { .. }
                | Damage::Membership { .. }
                | Damage::Unreadable { .. }
        )
}

/// A group as its files show it. Nothing has changed yet.
pub(crate) struct Reading {
    pub(crate) group: GroupId,
    /// The metadata as it is now, with the whole log.
    pub(crate) meta: GroupMeta,
    pub(crate) end: LogEnd,
    pub(crate) damage: Option<LogDamage>,
    /// The file with the last records, and the part of it that may exist only in the page cache.
    unsynced: Option<(Arc<Path>, std::ops::Range<u64>)>,
    /// The numbers of segments that are missing in the middle of the log.
    pub(crate) damaged: Vec<u64>,
    /// Segments that hold no entry of the log.
    pub(crate) unused: Vec<Arc<Path>>,
    /// States within the log that are not kept.
    pub(crate) unused_states: Vec<Arc<Path>>,
}

/// Reads a group that exists according to its metadata.
pub(crate) fn read(files: &Files<'_>, meta: &GroupMeta, last_end: LastEnd) -> Result<Reading, OpenError> {
    let names = files.names()?;
    let Extent { mut log, end, bad } = read_log(files, &names, meta)?;
    let numbers = &names.segments;
    bad.iter().try_for_each(|bad| refuse_to_judge(files, meta, bad))?;

    let mark = meta.log.mark;
    let (last, last_link) = (log.entries.last_id(), log.mark.link);
    // Segments that were begun later show how far the log was durable. After damage, the rest of its segment does too.
    let is_listed = |number: &u64| meta.log.segments.iter().any(|segment| segment.number == *number);
    let is_later = |number: &&u64| **number > log.mark.segment && !is_listed(number);
    let is_bad = |number: &&u64| bad.as_ref().is_some_and(|bad| bad.segment == **number);
    let telling: Vec<u64> =
        numbers.iter().filter(|number| is_later(number) || is_bad(number)).copied().collect();
    let claim = files.evidence(&telling, bad.as_ref(), last_link.sequence + 1)?;
    let is_known = last_link == mark.link && mark.highest > last_link.sequence;
    let has_no_start = bad.as_ref().is_some_and(|bad| bad.segment == 0);
    // The metadata names a state only once the log is durable up to it.
    let has_later_state = meta.states.last().is_some_and(|state| state.last.index > last.index);
    let is_lost = has_no_start
        || has_later_state
        || last_link.sequence < mark.link.sequence
        || claim > mark.highest.max(last_link.sequence)
        || (!is_known && bad.as_ref().is_some_and(|bad| is_never_torn(&bad.damage, last_end)));
    let is_cut = is_lost || is_known || bad.is_some();

    let mut meta = meta.clone();
    let mut damage = None;
    // After a torn end, the next opening must know that nothing else is lost.
    log.mark.highest = mark.highest.max(last_link.sequence + u64::from(bad.is_some()));
    if is_lost {
        log.mark.highest = log.mark.highest.max(claim).max(last_link.sequence + 1);
        let (segment, offset, kind) = match bad {
            Some(Bad { segment, offset, damage }) => (segment, offset, damage),
            None => {
                let expected = claim.max(mark.link.sequence).max(last_link.sequence + 1);
                (log.mark.segment, end, Damage::EndsEarly { expected, found: last_link.sequence })
            }
        };
        let file = match segment {
            0 => files.state(meta.log.entries.before().index),
            _ => files.segment(segment).path,
        };
        let file = file.to_path_buf();
        damage = Some(LogDamage { file, offset, damage: kind });
        put_in_doubt(&mut meta, last, last_end == LastEnd::Clean);
    } else if lacks_first_state(&names, &meta) {
        let file = files.state(log.entries.before().index).to_path_buf();
        damage = Some(LogDamage { file, offset: 0, damage: Damage::Missing });
    }
    if meta.hard_state.term < last.term {
        // A power cut kept the entry, but not the change of the metadata to its term. So the replica sent no vote in
        // that term.
        meta.hard_state = HardState { term: last.term, vote: None };
    }
    let segment = log.mark.segment;
    let unsynced = (last_link.sequence > mark.link.sequence).then(|| {
        let from = if mark.segment == segment { mark.offset } else { 0 };
        (files.segment(segment).path, from..end)
    });
    // The metadata keeps the state at the start even without its file, for the membership there.
    let is_there = |last: LogId| last == log.entries.before() || names.states.contains(&last.index);
    meta.states.retain(|state| log.entries.contains(state.last) && is_there(state.last));
    let is_used = |number: &u64| log.segments.iter().any(|segment| segment.number == *number);
    let unused = numbers.iter().filter(|number| !is_used(number));
    let unused = unused.map(|number| files.segment(*number).path).collect();
    let sealed = log.segments.iter().rev().skip(1).map(|segment| segment.number);
    let damaged = sealed.filter(|number| !numbers.contains(number)).collect();
    let is_kept = |last: &LogIndex| meta.states.iter().any(|state| state.last.index == *last);
    // A state after the end has committed entries that the log has lost, and may be their last copy. It stays until the log
    // reaches it again.
    let reached = names.states.iter().filter(|index| **index <= last.index);
    let unused_states = reached.filter(|index| !is_kept(index));
    let unused_states = unused_states.map(|last| files.state(*last)).collect();
    let listed = meta.log.segments.iter().map(|segment| segment.number);
    let highest = listed.chain(numbers.iter().copied()).max().unwrap_or(0);
    let end = LogEnd {
        segment,
        offset: end,
        file: (segment > 0 && !is_cut).then(|| files.segment(segment)),
        next_segment: highest + 1,
        last: last_link,
        highest: log.mark.highest,
        durable: last_link.sequence,
        has_dir: names.has_dir,
    };
    meta.log = log;
    Ok(Reading { group: files.group, meta, end, damage, unsynced, damaged, unused, unused_states })
}

/// Fails if the bytes of a bad end may be sound, and nothing would bring them back.
fn refuse_to_judge(files: &Files<'_>, meta: &GroupMeta, bad: &Bad) -> Result<(), OpenError> {
    let (group, file, offset) = (files.group, files.segment(bad.segment).path.to_path_buf(), bad.offset);
    match &bad.damage {
        damage @ (Damage::Unknown { .. } | Damage::Version { .. }) => {
            Err(OpenError::OtherVersion { group, file, offset, damage: damage.clone() })
        }
        Damage::Unreadable { .. } if meta.is_only_voter(files.disk) => {
            Err(OpenError::OnlyCopy { group, file, offset })
        }
        _ => Ok(()),
    }
}

/// Records in the metadata that entries after `last` may be lost, and how far they went.
fn put_in_doubt(meta: &mut GroupMeta, last: LogId, is_clean: bool) {
    let marked = meta.log.entries.last_id();
    let terms = [meta.hard_state.term, last.term, marked.term, meta.doubt.unwrap_or(LogId::ZERO).term];
    let term = terms.into_iter().max().unwrap_or_default();
    if is_clean && marked > last {
        meta.doubt = meta.doubt.max(Some(marked));
    } else if term > Term::ZERO {
        // The log may have had any number of entries in that term. So the replica moves on to the next term. The first
        // entry of the next leader then comes after all entries that may be lost, and ends the doubt.
        meta.doubt = Some(LogId::new(term, LogIndex::new(u64::MAX)));
        meta.hard_state = HardState { term: term.next(), vote: None };
    }
}

impl Reading {
    /// Makes the last records durable. After a failed sync, the kernel calls pages clean that never reached the disk, so
    /// a sync alone would not write them. So write the same bytes again first.
    pub(crate) fn sync(&self, fs: &dyn Fs) -> Result<(), OpenError> {
        let Some((path, range)) = &self.unsynced else { return Ok(()) };
        let mut offset = range.start;
        while offset < range.end {
            let len = (range.end - offset).min(scan::PIECE as u64) as usize;
            let bytes = fs.read_at(path, offset, len).map_err(OpenError::io("read", path))?;
            if bytes.is_empty() {
                return Err(OpenError::io("read", path)(io::ErrorKind::UnexpectedEof.into()));
            }
            let len = bytes.len() as u64;
            execute(fs, DiskRequest::Write { path: path.clone(), offset, data: vec![bytes.into()] })?;
            offset += len;
        }
        execute(fs, DiskRequest::SyncData { path: path.clone() })
    }

    /// What [`crate::Wal::open`] returns for the group; `None` if it was removed.
    pub(crate) fn state(&self) -> Option<GroupState> {
        let genesis = self.meta.genesis.clone()?;
        Some(GroupState {
            group: self.group,
            genesis: genesis.configuration,
            note: genesis.note,
            hard_state: self.meta.hard_state,
            runs: self.meta.log.entries.clone(),
            memberships: self.meta.log.memberships.clone(),
            states: self.meta.states.clone(),
            doubt: self.meta.doubt,
            damage: self.damage.clone(),
        })
    }
}
