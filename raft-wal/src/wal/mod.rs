//! The logs of all groups on one disk.
//!
//! [`Wal::open`] is in `open.rs`, [`Wal::submit`] in `submit.rs`, and [`Wal::flush`] in `flush.rs`. A log has one owner,
//! on one thread. Readers on other threads use a [`LogReader`].

mod delayed;
mod deleted_files;
mod flush;
mod hole_repair;
pub(crate) mod maintenance;
mod open;
mod removals;
mod salvage;
mod scrub;
mod submit;
mod unsynced;

pub(crate) use open::journal_bytes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use raft_core::{DiskId, GroupId, HardState, LogId, LogIndex, TermRuns};

use crate::batch::{Batch, Operation};
use crate::disk::fs::DiskRequest;
use crate::disk::layout;
use crate::entry::Entry;
use crate::error::{ReadError, StateError};
use crate::identity::{ClusterId, Identity, IdentityError};
use crate::journal::Journal;
use crate::journal::group_meta::Change;
use crate::journal::growth::JournalGrowth;
use crate::journal::peers::Peers;
use crate::options::{Options, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN};
use crate::round::Round;
use crate::segment::frame::SEGMENT_HEADER_LEN;
use crate::segment::index::{Common, Shared};
use crate::segment::part::LogPart;
use crate::segment::reader::{self, LogReader};
use crate::segment::scan;
use crate::segment::tail::TailCache;
use crate::segment::writer::{Group, Pin};
use crate::state::{self, StateWriter, StoredState};
use crate::state_id::StateId;

use delayed::Delayed;
use deleted_files::Search;
use flush::{InFlight, Life, Pending, Pinned};
use removals::Removals;
use scrub::Scrub;
use unsynced::Unsynced;

/// The most segments of a log that [`Wal::roll_segment`] causes.
const ROLLED_SEGMENTS_MAX: usize = 1024;

/// What the disk remembers of a group that was removed.
#[derive(Clone, Copy, Debug, Default)]
struct Removed {
    life: u32,
    hard_state: HardState,
    /// The last entry that it had or may have had.
    last: Option<LogId>,
}

/// The logs of all groups on one disk. The documentation of the crate says what its owner must do.
pub struct Wal {
    common: Arc<Common>,
    dir: PathBuf,
    identity: Identity,
    options: Options,
    /// In boxes, because the nodes of the map are often half empty.
    groups: BTreeMap<GroupId, Box<Group>>,
    removed: BTreeMap<GroupId, Removed>,
    /// The sizes of segments that were chosen for single groups.
    segment_bytes: BTreeMap<GroupId, u64>,
    /// Lives of groups that have left files, but no metadata.
    orphans: BTreeMap<GroupId, u32>,
    peers: Peers,
    journal: Journal,
    journal_growth: JournalGrowth,
    /// See [`JournalSize::wanted_bytes`](crate::JournalSize).
    wanted_journal_bytes: u64,
    /// The last round of the journal that [`Wal::empty_journal`] still has to fold.
    emptying_through: Option<u64>,
    submitted: Round,
    durable: Round,
    /// The rounds that no flush has written completely, oldest first.
    pending: VecDeque<Pending>,
    in_flight: Option<InFlight>,
    /// The most bytes of entries in the next flush.
    flush_bytes: usize,
    /// How long the last flushes have taken, newest first.
    flush_times: [Duration; 3],
    /// The bytes of entries that are pending or in flight.
    unwritten_bytes: usize,
    tail: TailCache,
    delayed: Delayed,
    /// By file of the journal.
    unsynced: [Unsynced; 2],
    /// The parts of logs that are durable, but not in the journal yet.
    unmarked: BTreeMap<Life, LogPart>,
    /// Groups with names of files that may exist only in the journal.
    unsynced_names: BTreeSet<Life>,
    /// Marks of other disks that are not in the journal yet, encoded.
    peer_changes: Vec<u8>,
    /// Whether the next flush records how far each log is durable.
    is_mark_due: bool,
    /// Whether the last round of the journal was that of a clean exit.
    is_closed: bool,
    /// Removals of files that nothing needs any more, and of those that other threads may still use.
    removals: Removals,
    pinned_removals: Vec<Pinned>,
    is_in_maintenance: bool,
    scrub: Scrub,
    search: Search,
    /// Buffers for reuse.
    spare_operations: Vec<(GroupId, Operation)>,
    arena: BytesMut,
    /// The lock on the directory.
    lock: Arc<dyn Send + Sync>,
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wal")
            .field("dir", &self.dir)
            .field("identity", &self.identity)
            .field("groups", &self.groups.len())
            .field("submitted", &self.submitted)
            .field("durable", &self.durable)
            .finish_non_exhaustive()
    }
}

impl Wal {
    /// The disk, and the cluster that it belongs to.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The largest payload of an entry, inclusive, in bytes.
    pub fn max_entry_bytes(&self) -> u64 {
        self.options.max_entry_bytes
    }

    /// Chooses the size at which a group begins a new segment file, in bytes. `None` means [`Options::segment_bytes`],
    /// whose bounds hold here, too: a value beyond them counts as the nearest one. Segments that exist stay as they are.
    /// The log forgets the choice when the group is removed or the directory is closed.
    pub fn set_segment_bytes(&mut self, group: GroupId, bytes: Option<u64>) {
        match bytes.filter(|_| self.groups.contains_key(&group)) {
            Some(bytes) => {
                self.segment_bytes.insert(group, bytes.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX))
            }
            None => self.segment_bytes.remove(&group),
        };
    }

    /// Lets the next entry of a group begin a new segment file, so that the present one can be deleted by itself. Does no
    /// I/O. Does nothing if that segment has no entry, or if the log has 1,024 segments already: beyond that, only their
    /// size ends them.
    pub fn roll_segment(&mut self, group: GroupId) {
        if let Some(group) = self.groups.get_mut(&group)
            && group.end.offset > SEGMENT_HEADER_LEN as u64
            && group.shared.read().segments().len() < ROLLED_SEGMENTS_MAX
        {
            group.end.file = None;
        }
    }

    /// The last entry of the segment that holds entry `index`. The log can delete that file once it starts there or later.
    /// `None` if it is the last segment, which may still grow, or if there is none.
    pub fn segment_end(&self, group: GroupId, index: LogIndex) -> Option<LogIndex> {
        let log = self.groups.get(&group)?.shared.read();
        let next = log.segments().partition_point(|segment| segment.first <= index);
        log.segments().get(next).filter(|_| next > 0).map(|next| next.first.prev())
    }

    /// The length of the segment that the next entry of a group goes to, in bytes. 0 if that entry begins a new one.
    pub fn open_segment_bytes(&self, group: GroupId) -> u64 {
        self.groups.get(&group).filter(|group| group.end.file.is_some()).map_or(0, |group| group.end.offset)
    }

    /// Joins the disk to a cluster, permanently. Does nothing if it belongs to that cluster already. Blocks on the
    /// disk; durable on return.
    ///
    /// # Errors
    /// [`IdentityError::Belongs`] if the disk belongs to another cluster. After [`IdentityError::Io`] the process must
    /// end.
    pub fn set_cluster(&mut self, cluster: ClusterId) -> Result<(), IdentityError> {
        match self.identity.cluster {
            Some(present) if present == cluster => Ok(()),
            Some(present) => Err(IdentityError::Belongs { present, attempted: cluster }),
            None => {
                let identity = Identity { cluster: Some(cluster), ..self.identity.clone() };
                identity.store(&*self.common.fs, &self.dir)?;
                self.identity = identity;
                Ok(())
            }
        }
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// How many times the directory was opened, plus its rounds of marks, as far as they are durable.
    ///
    /// This number falls only if an operator restores an older copy of the directory. So report it to the other nodes,
    /// which then notice such a copy: see [`Wal::note_peer`].
    pub fn marks(&self) -> u64 {
        self.journal.durable_marks()
    }

    /// Raises [`Wal::marks`], if it is lower, so that other nodes accept a directory that was restored from an older copy. The
    /// next flush makes it durable, together with what was submitted before.
    ///
    /// Pass more than other nodes can remember of this disk, such as the milliseconds since 1970: there are at most ten rounds
    /// of marks in a second. Call it only if nothing depends any more on the votes and entries that the copy lacks.
    pub fn raise_marks(&mut self, to: u64) {
        self.journal.raise_marks(to);
        self.is_mark_due = true;
    }

    /// Remembers the marks that another disk reported, if they are higher than before. The next round of marks makes
    /// them durable. At most 4,096 disks are remembered; a further one replaces the disk that was heard from longest
    /// ago.
    pub fn note_peer(&mut self, disk: DiskId, marks: u64) {
        if self.peers.note(disk, marks) {
            Change::Peer(disk, marks).encode(&mut self.peer_changes);
        }
    }

    /// The highest marks that another disk has reported. `None` if the disk is not remembered.
    pub fn peer_marks(&self, disk: DiskId) -> Option<u64> {
        self.peers.marks(disk)
    }

    /// All remembered disks, with the highest marks that each has reported.
    pub fn peers(&self) -> impl Iterator<Item = (DiskId, u64)> + '_ {
        self.peers.by_age()
    }

    /// The groups that were removed from this disk and have not returned, sorted.
    pub fn removed_groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.removed.keys().copied()
    }

    /// An empty batch, which reuses the memory of an earlier one.
    pub fn batch(&mut self) -> Batch {
        Batch { operations: std::mem::take(&mut self.spare_operations) }
    }

    /// Whether all submitted rounds are durable, and no flush is in flight.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.in_flight.is_none()
    }

    /// The bytes of entries that are not durable yet.
    pub fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes
    }

    /// The bytes that will still take room on the disk: those that are not durable yet, and those that only the journal
    /// has.
    pub fn needed_room(&self) -> usize {
        self.unwritten_bytes + self.delayed.bytes()
    }

    /// The bytes in the journal that the checkpoint does not include yet, and the size of its files. Writes wait if it is
    /// nearly full.
    pub fn journal_bytes(&self) -> (u64, u64) {
        self.journal.bytes()
    }

    /// The segments of a log have all records up to `last`. The group may have been removed since.
    fn files_reach(&mut self, (id, life): Life, last: u64) {
        if let Some(group) = self.groups.get(&id) {
            let mut index = group.shared.write();
            if index.life() == life {
                self.tail.dropped(index.files_reach(last));
            }
        }
    }

    /// Removes files that nothing needs any more, with the next maintenances.
    fn remove_files(&mut self, removals: Vec<DiskRequest>) {
        self.delayed.drop_removed(&removals);
        self.removals.extend(removals);
    }

    /// The last durable round; at first [`Round::ZERO`].
    pub fn durable(&self) -> Round {
        self.durable
    }

    /// Whether the group exists, durable or not.
    pub fn contains(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group)
    }

    /// The groups that exist, durable or not, sorted by id.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.keys().copied()
    }

    /// The last entry, durable or not; [`LogId::ZERO`] if the log is empty. `None` if there is no such group.
    pub fn last(&self, group: GroupId) -> Option<LogId> {
        self.groups.get(&group).map(|group| group.shared.read().runs().last_id())
    }

    /// The terms of the whole log, durable or not. `None` if there is no such group.
    pub fn runs(&self, group: GroupId) -> Option<TermRuns> {
        self.groups.get(&group).map(|group| group.shared.read().runs().clone())
    }

    /// Term and vote, durable or not. `None` if there is no such group.
    pub fn hard_state(&self, group: GroupId) -> Option<HardState> {
        self.groups.get(&group).map(|group| group.hard_state)
    }

    /// The last entry that may be lost. `None` if the log is whole, or if there is no such group. See
    /// [`crate::GroupState::doubt`].
    pub fn doubt(&self, group: GroupId) -> Option<LogId> {
        self.groups.get(&group).and_then(|group| group.doubt)
    }

    /// Whether a group's log is in [doubt](Self::doubt) only because the group was removed from this disk and created
    /// again. `false` once the log has entries or a state, because the disk does not record the cause of a doubt.
    pub fn is_empty_after_removal(&self, group: GroupId) -> bool {
        // Damage always raises the highest sequence number above 0.
        let group = self.groups.get(&group);
        group.is_some_and(|group| group.doubt.is_some() && group.end.highest == 0 && group.states.is_empty())
    }

    /// The life that follows `life` of a group.
    fn life_after(&self, group: GroupId, life: u32) -> u32 {
        life.max(self.orphans.get(&group).copied().unwrap_or(0)) + 1
    }

    /// Begins a state file of the group, for any thread that may block. Pass the result of [`StateWriter::finish`] to
    /// [`Batch::keep_state`]. `None` if there is no such group, or if it has this state already.
    ///
    /// Take the state from applied entries only: entries that are not committed can still be replaced.
    pub fn state_writer(&self, group: GroupId, id: StateId) -> Option<StateWriter> {
        let found = self.groups.get(&group)?;
        if found.states.iter().any(|state| state.last.index == id.last.index) {
            return None;
        }
        let life = found.shared.read().life();
        Some(self.write_state(&found.shared, life, id, found.pin.clone()))
    }

    /// Begins the file of a state that another replica has sent. Pass the result to [`Batch::restart`]. `None` if there
    /// is no such group.
    pub fn received_state_writer(&self, group: GroupId, id: StateId) -> Option<StateWriter> {
        let found = self.groups.get(&group)?;
        let life = self.life_after(group, found.shared.read().life());
        let pin = found.next_pin.get_or_init(|| Arc::new(()));
        Some(self.write_state(&found.shared, life, id, pin.clone()))
    }

    fn write_state(&self, shared: &Shared, life: u32, id: StateId, pin: Pin) -> StateWriter {
        let dir = shared.dir(life);
        let path = layout::state_path(&dir, id.last.index);
        StateWriter::new(self.common.fs.clone(), (dir, path), (shared.group, life), id, pin)
    }

    /// The last entries of the kept states, oldest first. `None` if there is no such group.
    pub fn states(&self, group: GroupId) -> Option<Vec<LogId>> {
        self.groups.get(&group).map(|group| group.states.iter().map(|state| state.last).collect())
    }

    /// The kept state that ends with `last`. `None` if there is none.
    pub fn state(&self, group: GroupId, last: LogId) -> Option<StoredState> {
        let found = self.groups.get(&group)?;
        let pin = found.states.iter().find(|state| state.last == last)?.pin.clone();
        let path = layout::state_path(&found.shared.dir(found.shared.read().life()), last.index);
        Some(StoredState::new(self.common.fs.clone(), path, group, last, pin))
    }

    /// The newest intact state after the end of the log. There is one if the disk has lost that end. `None` also if there is
    /// no such group. Blocks on the disk.
    ///
    /// A state includes committed entries only, so a log may begin anew after this one: see [`Batch::restart`].
    ///
    /// # Errors
    /// See [`StateError`]; never damage.
    pub fn state_after_end(&self, group: GroupId) -> Result<Option<StoredState>, StateError> {
        let Some(found) = self.groups.get(&group) else { return Ok(None) };
        let (life, end) = {
            let index = found.shared.read();
            (index.life(), index.runs().last_id())
        };
        let (fs, dir) = (&self.common.fs, found.shared.dir(life));
        let names =
            scan::list(&**fs, &dir).map_err(|source| StateError::Io { path: dir.to_path_buf(), source })?;
        for index in names.states.into_iter().rev().take_while(|index| *index > end.index) {
            let path = layout::state_path(&dir, index);
            match state::find(fs, path, group, &found.pin) {
                // After an earlier term, the group went on without it.
                Ok(state) if state.last().index == index && state.last() > end => return Ok(Some(state)),
                Ok(_) | Err(StateError::Damaged { .. }) => {}
                Err(StateError::Io { source, .. }) if scan::is_damage(&source) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Like [`LogReader::read`]. Blocks on the disk if the entries are not in memory.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read(&self, group: GroupId, expected: &TermRuns, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
        let found = self.groups.get(&group).ok_or(ReadError::UnknownGroup { group })?;
        reader::read(&found.shared, expected, max_bytes)
    }

    /// Like [`LogReader::read_cached`].
    ///
    /// # Errors
    /// See [`ReadError`]; never damage.
    pub fn read_cached(
        &self,
        group: GroupId,
        expected: &TermRuns,
        max_bytes: u64,
    ) -> Result<Option<Vec<Entry>>, ReadError> {
        let found = self.groups.get(&group).ok_or(ReadError::UnknownGroup { group })?;
        reader::read_cached(&found.shared, expected, max_bytes)
    }

    /// A reader of the group's log, for any thread. `None` if there is no such group.
    pub fn reader(&self, group: GroupId) -> Option<LogReader> {
        self.groups.get(&group).map(|group| LogReader::new(group.shared.clone()))
    }
}
