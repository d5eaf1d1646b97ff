//! Takes a batch: checks all of it, then turns it into writes.
//!
//! Nothing changes before the whole batch has passed the check, so a refused batch has no effect. After the check,
//! nothing can fail. A case that the check rules out panics there. If it were skipped instead, an operation could get
//! lost, and be reported durable later.

use std::iter::Peekable;
use std::sync::{Arc, OnceLock};
use std::vec::Drain;

use bytes::BytesMut;
use raft_core::{GroupId, HardState, LogId, Term, TermRuns};

use super::flush::{Life, Pending};
use super::{Removed, Wal};
use crate::batch::{Batch, LogChange, Operation};
use crate::disk::fs::DiskRequest;
use crate::disk::layout;
use crate::entry::{Entry, EntryKind};
use crate::error::SubmitError;
use crate::journal::group_meta::{Change, Genesis, GroupMeta};
use crate::round::Round;
use crate::segment::frame::{FRAME_HEADER_LEN, MAX_NOTE_BYTES};
use crate::segment::index::{Index, Shared};
use crate::segment::writer::{Group, GroupWrite, GroupWriter, KeptState, LogEnd};
use crate::state_id::StateFile;

/// Why a lookup of a group cannot fail after the check.
const CHECKED: &str = "the check refuses operations on a group that does not exist";

/// The headers of several rounds share a buffer of this size.
const ARENA_BYTES: usize = 4096;

/// A reused batch may keep space for this many operations, however small the last batch was.
const SPARE_OPERATIONS: usize = 1024;

/// The operations of a batch, sorted by group.
type Operations<'a> = Peekable<Drain<'a, (GroupId, Operation)>>;

impl Wal {
    /// Takes a batch: checks all of it, and gives it a round. Does no I/O.
    ///
    /// From now on [`Wal::last`], [`Wal::runs`] and reads show its result. It becomes durable with a [`Wal::flush`].
    ///
    /// # Errors
    /// See [`SubmitError`]; then nothing of the batch was done.
    pub fn submit(&mut self, mut batch: Batch) -> Result<Round, SubmitError> {
        self.submit_from(&mut batch)
    }

    /// Like [`Wal::submit`], but a refused batch keeps its operations. The caller can drop those of the group at fault
    /// ([`SubmitError::group`], [`Batch::forget`]) and submit the others.
    ///
    /// # Errors
    /// See [`SubmitError`]; then nothing of the batch was done.
    pub fn submit_from(&mut self, batch: &mut Batch) -> Result<Round, SubmitError> {
        // A stable sort: the operations on one group keep their order.
        batch.operations.sort_by_key(|(group, _)| *group);
        for operations in batch.operations.chunk_by(|a, b| a.0 == b.0) {
            self.check(operations[0].0, operations)?;
        }

        // A replica that catches up appends thousands of entries at once. Later batches do not need that capacity.
        batch.operations.shrink_to(SPARE_OPERATIONS.max(4 * batch.operations.len()));

        let header_bytes = batch.operations.len() * FRAME_HEADER_LEN;
        if self.arena.capacity() < header_bytes {
            self.arena = BytesMut::with_capacity(header_bytes.max(ARENA_BYTES));
        }
        let round = self.submitted.next();
        let mut pending = Pending { round, ..Pending::default() };
        let mut operations = batch.operations.drain(..).peekable();
        while let Some((id, operation)) = operations.next() {
            self.carry_out(id, operation, &mut operations, &mut pending);
        }
        drop(operations);
        self.spare_operations = std::mem::take(&mut batch.operations);
        self.submitted = round;
        self.pending.push_back(pending);
        Ok(round)
    }

    /// Carries out an operation on the group `id`. If it changes the log, the next operations of that kind follow at
    /// once.
    fn carry_out(
        &mut self,
        id: GroupId,
        operation: Operation,
        rest: &mut Operations<'_>,
        pending: &mut Pending,
    ) {
        match operation {
            Operation::Create { genesis, note } => {
                self.create(id, Genesis { configuration: genesis, note }, pending);
            }
            Operation::HardState(hard_state) => {
                let group = self.groups.get_mut(&id).expect(CHECKED);
                if group.hard_state != hard_state {
                    group.hard_state = hard_state;
                    Change::HardState(id, hard_state).encode(&mut pending.changes);
                }
            }
            Operation::Log(first) => self.write(id, pending, |writer| {
                writer.write(first);
                while let Some((_, Operation::Log(next))) =
                    rest.next_if(|next| next.0 == id && matches!(next.1, Operation::Log(_)))
                {
                    writer.write(next);
                }
            }),
            Operation::Repaired => {
                let group = self.groups.get_mut(&id).expect(CHECKED);
                if group.doubt.take().is_some() {
                    Change::Doubt(id, None).encode(&mut pending.changes);
                }
                let aside = std::mem::take(&mut group.aside).into_iter();
                pending.removals.extend(aside.map(|path| DiskRequest::RemoveFile { path }));
            }
            Operation::KeepState(StateFile { life, id: state, .. }) => {
                let group = self.groups.get_mut(&id).expect(CHECKED);
                group.states.push(KeptState::new(state.last, &group.pin));
                Change::State(id, life, state).encode(&mut pending.last_changes);
            }
            Operation::StartAfter(start) => self.start_after(id, start, pending),
            Operation::Restart(state) => self.restart(id, state, pending),
            Operation::Mend(entries) => self.mend(id, entries, pending),
            Operation::Remove => self.remove(id, pending),
        }
    }

    fn start_after(&mut self, id: GroupId, start: LogId, pending: &mut Pending) {
        let index = self.groups.get(&id).expect(CHECKED).shared.read();
        let is_emptied = index.runs().last_id() == start
            && index.segments().last().is_some_and(|segment| segment.first <= start.index);
        drop(index);
        if is_emptied {
            self.write(id, pending, |writer| writer.leave_segment());
        }
        let group = self.groups.get_mut(&id).expect(CHECKED);
        let mut index = group.shared.write();
        let life = index.life();
        for segment in index.start_after(start.index) {
            let path = group.shared.segment_file(life, segment.number).path;
            pending.removals.push(DiskRequest::RemoveFile { path });
        }
        let old = group.states.partition_point(|state| state.last < start);
        let dir = group.shared.dir(life);
        let old = group.states.drain(..old);
        pending.pinned.extend(old.map(|state| {
            let path = layout::state_path(&dir, state.last.index);
            (state.pin, DiskRequest::RemoveFile { path })
        }));
        // The metadata must have the entry before the log can start after it.
        pending.marks.push((id, life));
        Change::Start(id, life, start).encode(&mut pending.last_changes);
    }

    fn restart(&mut self, id: GroupId, state: StateFile, pending: &mut Pending) {
        let group = self.groups.get_mut(&id).expect(CHECKED);
        let StateFile { life, id: state, .. } = state;
        let mut index = group.shared.write();
        let next = group.next_pin.take().unwrap_or_else(|| Arc::new(()));
        let old = std::mem::replace(&mut group.pin, next);
        if group.end.has_dir {
            pending.pinned.push((old, DiskRequest::RemoveDir { path: group.shared.dir(index.life()) }));
        }
        if !writes_to((id, index.life()), self.pending.iter().chain([&*pending])) {
            self.unsynced_names.remove(&(id, index.life()));
        }
        self.tail.dropped(index.restart(life, state.last));
        // Entries in memory leave it by sequence number, so these must go on rising.
        let highest = group.end.highest;
        group.end = LogEnd { next_segment: 1, has_dir: true, highest, ..LogEnd::default() };
        // They are in the old directory.
        group.aside.clear();
        group.damaged.clear();
        group.hole_repair = None;
        group.states = vec![KeptState::new(state.last, &group.pin)];
        Change::Restart(id, life, state).encode(&mut pending.changes);
    }

    fn create(&mut self, id: GroupId, genesis: Genesis, pending: &mut Pending) {
        // The group keeps its term, its vote and its last entry from an earlier life on this disk.
        let Removed { life, hard_state, last: doubt } = self.removed.remove(&id).unwrap_or_default();
        let life = self.life_after(id, life);
        let shared = Shared::new(self.common.clone(), id, Index::new(life, TermRuns::default(), Vec::new()));
        let end = LogEnd { next_segment: 1, ..LogEnd::default() };
        let group = Group {
            hard_state,
            doubt,
            end,
            states: Vec::new(),
            damaged: Vec::new(),
            hole_repair: None,
            aside: Vec::new(),
            pin: Arc::new(()),
            next_pin: OnceLock::new(),
            shared,
        };
        self.groups.insert(id, Box::new(group));
        let meta = GroupMeta { life, genesis: Some(genesis), hard_state, doubt, ..GroupMeta::default() };
        Change::GroupMeta(id, Box::new(meta)).encode(&mut pending.changes);
    }

    /// Removes the group. Its metadata remembers how it ended, and its files go once that is durable.
    fn remove(&mut self, id: GroupId, pending: &mut Pending) {
        let mut group = self.groups.remove(&id).expect(CHECKED);
        self.segment_bytes.remove(&id);
        let mut index = group.shared.write();
        let last = Some(index.runs().last_id()).filter(|last| *last != LogId::ZERO).max(group.doubt);
        self.tail.dropped(index.remove());
        let (life, hard_state) = (index.life(), group.hard_state);
        if !writes_to((id, life), self.pending.iter().chain([&*pending])) {
            self.unsynced_names.remove(&(id, life));
        }
        if group.end.has_dir {
            pending.pinned.push((group.pin, DiskRequest::RemoveDir { path: group.shared.dir(life) }));
        }
        // A state may still arrive in the directory of the next life. If the group returns, it needs another one.
        let mut last_life = life;
        if let Some(pin) = group.next_pin.take() {
            last_life = self.life_after(id, life);
            pending.pinned.push((pin, DiskRequest::RemoveDir { path: group.shared.dir(last_life) }));
        }
        self.removed.insert(id, Removed { life: last_life, hard_state, last });
        let meta = GroupMeta { life: last_life, hard_state, doubt: last, ..GroupMeta::default() };
        Change::GroupMeta(id, Box::new(meta)).encode(&mut pending.changes);
    }

    /// Lets `write` write to the group's log.
    fn write(&mut self, id: GroupId, pending: &mut Pending, write: impl FnOnce(&mut GroupWriter<'_>)) {
        let group = self.groups.get_mut(&id).expect(CHECKED);
        let shared = group.shared.clone();
        let mut index = shared.write();
        let segment_bytes = self.segment_bytes.get(&id).copied().unwrap_or(self.options.segment_bytes);
        let mut writer =
            GroupWriter::new(&mut group.end, &shared, &mut index, &mut self.arena, segment_bytes);
        write(&mut writer);
        let Some(written) = writer.finish() else { return };
        if written.added > 0 {
            self.tail.added(&shared, pending.round, group.end.last.sequence, written.added);
        }
        self.tail.dropped(written.dropped);
        let life = index.life();
        if written.has_truncated {
            group.abandon_mending(pending);
        }
        let dead = written.dead.iter().map(|segment| shared.segment_file(life, segment.number).path);
        if group.doubt.is_some() {
            group.aside.extend(dead);
        } else {
            pending.removals.extend(dead.map(|path| DiskRequest::RemoveFile { path }));
        }
        self.unwritten_bytes += written.writes.iter().map(|write| write.len).sum::<usize>();
        pending.writes.push_back(GroupWrite {
            group: id,
            life,
            new_dir: written.creates_dir.then(|| shared.dir(life)),
            writes: written.writes,
            part: Some(written.part),
        });
    }

    /// Whether the operations, all on this group, can be carried out one after another.
    fn check(&self, group: GroupId, operations: &[(GroupId, Operation)]) -> Result<(), SubmitError> {
        let found = self.groups.get(&group);
        let mut present = match found {
            Some(found) => found.hard_state,
            None => self.removed.get(&group).copied().unwrap_or_default().hard_state,
        };
        // Most batches only append. For them, a log that begins after the last entry will do.
        let is_append = |next: &(GroupId, Operation)| matches!(next.1, Operation::Log(LogChange::Append(_)));
        let mut log = found.map(|found| match found.shared.read().runs() {
            runs if operations.iter().all(is_append) => TermRuns::empty(runs.last_id()),
            runs => runs.clone(),
        });
        let mut life = found.map_or(0, |found| found.shared.read().life());
        let mut states: Vec<LogId> =
            found.into_iter().flat_map(|found| found.states.iter().map(|state| state.last)).collect();
        for (_, operation) in operations {
            match (operation, &mut log) {
                (Operation::Create { .. }, Some(_)) => return Err(SubmitError::GroupExists { group }),
                (Operation::Create { note, .. }, None) => {
                    let (bytes, max) = (note.len(), MAX_NOTE_BYTES);
                    if bytes > max {
                        return Err(SubmitError::NoteTooLarge { group, bytes, max });
                    }
                    log = Some(TermRuns::default());
                }
                (_, None) => return Err(SubmitError::UnknownGroup { group }),
                (Operation::HardState(attempted), Some(_)) => {
                    check_hard_state(group, present, *attempted)?;
                    present = *attempted;
                }
                (Operation::Log(LogChange::Truncate(after)), Some(log)) => log.truncate(*after),
                (Operation::Log(LogChange::Append(entry)), Some(log)) => {
                    self.check_entry(group, log.last_id(), entry)?;
                    log.append(entry.id.term, 1);
                }
                (Operation::Repaired | Operation::Mend(_), Some(_)) => {}
                (Operation::KeepState(StateFile { group: of, life: written, id }), Some(log)) => {
                    let last = id.last;
                    let is_next = states.last().is_none_or(|before| *before < last);
                    if (*of, *written) != (group, life) || !log.contains(last) || !is_next {
                        return Err(SubmitError::MisplacedState { group, last });
                    }
                    states.push(last);
                }
                (Operation::StartAfter(start), Some(log)) => {
                    if !states.contains(start) || !log.contains(*start) {
                        return Err(SubmitError::NoState { group, start: *start });
                    }
                    log.compact(start.index);
                    states.retain(|state| state >= start);
                }
                (Operation::Restart(StateFile { group: of, life: written, id }), Some(log)) => {
                    if (*of, *written) != (group, self.life_after(group, life)) {
                        return Err(SubmitError::MisplacedState { group, last: id.last });
                    }
                    (life, *log, states) = (*written, TermRuns::empty(id.last), vec![id.last]);
                }
                (Operation::Remove, Some(_)) => log = None,
            }
        }
        Ok(())
    }

    fn check_entry(&self, group: GroupId, last: LogId, entry: &Entry) -> Result<(), SubmitError> {
        let id = entry.id;
        if id.index != last.index.next()
            || id.index == last.index
            || id.term < last.term
            || id.term == Term::ZERO
        {
            return Err(SubmitError::NotNext { group, last, attempted: id });
        }
        let max = if entry.kind == EntryKind::Noop { 0 } else { self.options.max_entry_bytes };
        let bytes = entry.payload.len() as u64;
        if bytes > max {
            return Err(SubmitError::PayloadTooLarge { group, id, bytes, max });
        }
        if entry.kind == EntryKind::Membership && entry.membership().is_none() {
            return Err(SubmitError::NoMembership { group, id });
        }
        Ok(())
    }
}

/// Whether one of these rounds writes to a log. It must sync the names of the log's files then, also if a later round
/// removes them.
fn writes_to<'a>(life: Life, rounds: impl IntoIterator<Item = &'a Pending>) -> bool {
    rounds.into_iter().flat_map(|round| &round.writes).any(|write| (write.group, write.life) == life)
}

/// Refuses a lower term, and another vote in the same term.
fn check_hard_state(group: GroupId, present: HardState, attempted: HardState) -> Result<(), SubmitError> {
    let is_lower = attempted.term < present.term;
    let is_second_vote =
        attempted.term == present.term && present.vote.is_some() && attempted.vote != present.vote;
    if is_lower || is_second_vote {
        let (present, attempted) = (Box::new(present), Box::new(attempted));
        return Err(SubmitError::HardStateReversal { group, present, attempted });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{Configuration, LogIndex};

    use super::*;
    use crate::{Options, RealFs};

    #[test]
    fn a_small_batch_frees_the_capacity_of_a_large_one() {
        let dir = tempfile::tempdir().unwrap();
        let (mut wal, _) = Wal::open(Arc::new(RealFs::new()), dir.path(), Options::default()).unwrap();
        let group = GroupId::new(1, 1);
        let entry = |index| Entry {
            id: LogId::new(Term::new(1), LogIndex::new(index)),
            kind: EntryKind::Command,
            payload: b"entry".to_vec().into(),
        };

        let mut large = wal.batch();
        large.create(group, &Configuration::none(), Bytes::new());
        (1..=10_000).for_each(|index| large.append(group, entry(index)));
        wal.submit(large).unwrap();

        let mut small = wal.batch();
        assert!(small.operations.capacity() > 10_000, "a second large batch would reuse the memory");
        small.append(group, entry(10_001));
        wal.submit(small).unwrap();

        assert_eq!(wal.batch().operations.capacity(), SPARE_OPERATIONS);
    }
}
