//! The log of one group on one disk, as a power cut would leave it.
//!
//! An image follows the group's metadata ([`crate::full::journal`]), which has the term, the vote and the list of segments, and then decodes
//! the segments. It has its own rules and never uses the log that is being tested.

mod segments;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use raft_core::{DiskId, GroupId, HardState, LogId, LogIndex};
use raft_wal::EntryKind;

use raft_net::sans_io::RequestId;

use super::state::{State, is_marker};
use crate::full::content;
use crate::full::disk::SimDisk;
use crate::full::journal::{self, Change, GroupMeta, Journaled, Segment};

use segments::Place;

/// An entry on a disk or in a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Held {
    /// The hash of all its bytes.
    pub(crate) raw: u64,
    /// The hash of what a state machine sees of it.
    pub(crate) content: u64,
    /// The request that a command came with.
    pub(crate) request: Option<RequestId>,
}

impl Held {
    pub(crate) fn of(kind: EntryKind, payload: &[u8]) -> Self {
        Self {
            raw: content::raw(kind, payload),
            content: content::of_payload(kind, payload),
            request: content::request_of(kind, payload),
        }
    }
}

/// Something that became durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// An entry was added to the end of the log.
    Entry(LogId, Held),
    /// The log was cut after this index.
    Cut(LogIndex),
    /// Term and vote changed, from the first to the second.
    HardState(HardState, HardState),
    /// The group and its log were removed from this disk.
    Removed,
    /// A state counts that ends with this entry. `None` if its file is not whole.
    State(LogId, Option<State>),
    /// A state without content counts, of a machine on disk.
    Marker(LogId),
    /// The log starts after this entry, with which a state ends.
    Start(LogId),
    /// A state has replaced the log, which now starts after this entry.
    Restart(LogId),
    /// A record that makes no sense at this place.
    Nonsense(&'static str),
}

fn dir_of(wal_dir: &Path, group: GroupId, life: u32) -> PathBuf {
    wal_dir.join("groups").join(format!("{:016x}.{life}", group.as_u64()))
}

fn name(segment: u64) -> String {
    format!("{segment:020}.seg")
}

fn state_name(last: LogId) -> String {
    format!("{:020}.state", last.index.as_u64())
}

#[derive(Clone, Debug)]
pub(crate) struct Image {
    disk: DiskId,
    group: GroupId,
    wal_dir: PathBuf,
    /// The directory of this life of the group.
    dir: PathBuf,
    position: journal::Place,
    /// The bytes that the next opening writes to the segments again.
    journaled: Vec<Journaled>,
    place: Option<Place>,
    /// The sequence number and the CRC of the last record. The next record must continue them.
    sequence: u64,
    crc: u32,
    is_created: bool,
    /// How often the group was created on this disk.
    life: u32,
    /// The segments that count, according to the metadata.
    segments: Vec<Segment>,
    /// All segments that the metadata has ever named, and those that were not read yet.
    known: BTreeSet<(u64, u64)>,
    ahead: VecDeque<Segment>,
    hard_state: HardState,
    /// The last entries of the states that count, oldest first.
    states: Vec<LogId>,
    /// The entry after which the log starts.
    start: LogIndex,
    last: LogIndex,
    /// The entry that was read last. It may lie before the start of the log.
    read: LogIndex,
    is_lost: bool,
}

impl Image {
    /// The log of a group on an empty disk with this log directory.
    pub(crate) fn new(wal_dir: &Path, disk: DiskId, group: GroupId) -> Self {
        Self {
            disk,
            group,
            wal_dir: wal_dir.to_path_buf(),
            dir: dir_of(wal_dir, group, 0),
            position: journal::Place::default(),
            journaled: Vec::new(),
            place: None,
            sequence: 0,
            crc: 0,
            is_created: false,
            life: 0,
            segments: Vec::new(),
            known: BTreeSet::new(),
            ahead: VecDeque::new(),
            hard_state: HardState::default(),
            states: Vec::new(),
            start: LogIndex::ZERO,
            last: LogIndex::ZERO,
            read: LogIndex::ZERO,
            is_lost: false,
        }
    }

    /// Pretends that the group was created.
    #[cfg(test)]
    pub(crate) fn create(&mut self) {
        self.is_created = true;
    }

    /// Whether the creation of the group is durable.
    pub(crate) fn is_created(&self) -> bool {
        self.is_created
    }

    /// The durable term and vote.
    pub(crate) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The last entries of the states that count, oldest first.
    pub(crate) fn states(&self) -> &[LogId] {
        &self.states
    }

    /// Loses the log, but not the term and the vote. Returns its directory; `None` if the log is empty.
    pub(crate) fn lose(&mut self) -> Option<PathBuf> {
        if !self.is_created || self.last == LogIndex::ZERO {
            return None;
        }
        self.start_anew(LogIndex::ZERO);
        self.is_lost = true;
        self.known.clear(); // The numbers of the lost segments can return.
        Some(self.dir.clone())
    }

    /// Whether the log was lost, and the group has not repaired it yet.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Reads everything that has become durable since the last call, and adds it to `news`.
    pub(crate) fn refresh(&mut self, disk: &SimDisk, news: &mut Vec<News>) {
        let (mut position, dir) = (self.position, self.wal_dir.clone());
        let checkpoint = position.read_on(disk, &dir, self.group, |change, mut journaled| {
            let is_present = !matches!(&change, Change::Log(_, life, ..) if *life != self.life);
            self.remember(change, disk, news);
            if is_present {
                self.journaled.append(&mut journaled);
            }
        });
        self.position = position;
        self.journaled.retain(|journaled| journaled.round > checkpoint);
        self.read_log(disk, news);
    }

    /// Takes in a change of the group's metadata.
    fn remember(&mut self, change: Change, disk: &SimDisk, news: &mut Vec<News>) {
        match change {
            Change::GroupMeta(group, meta) if group == self.group => self.begin(meta, disk, news),
            Change::HardState(group, hard_state) if group == self.group => self.vote(hard_state, news),
            Change::Log(group, life, part, _) if group == self.group && life == self.life => {
                for segment in part.segments {
                    self.segments.retain(|before| before.first < segment.first);
                    self.segments.push(segment);
                    self.learn(segment);
                }
            }
            Change::Mended(group, life, old, new, _) if group == self.group && life == self.life => {
                self.known.insert(new.id()); // Its entries were read already.
                self.segments.iter_mut().filter(|segment| segment.number == old).for_each(|it| *it = new);
            }
            // The entries that a state needs are durable before it counts.
            Change::State(group, life, state) if group == self.group && life == self.life => {
                self.read_log(disk, news);
                if state.0.index > self.last {
                    news.push(News::Nonsense("a state that is ahead of its log"));
                }
                self.keep_state(&state, disk, news);
            }
            Change::Start(group, life, start) if group == self.group && life == self.life => {
                self.read_log(disk, news);
                if start.index > self.last {
                    news.push(News::Nonsense("a start of its log after the end of it"));
                }
                self.start_after(start, news);
                let first = self.segments.partition_point(|segment| segment.first <= start.index.next());
                self.segments.drain(..first.saturating_sub(1));
            }
            Change::Restart(group, life, state) if group == self.group => {
                self.read_log(disk, news);
                self.restart(life, &state, disk, news);
            }
            Change::Doubt(group, None) if group == self.group => self.is_lost = false,
            _ => {}
        }
    }

    /// Forgets the log on the disk. The next one starts after this entry.
    fn start_anew(&mut self, start: LogIndex) {
        (self.place, self.sequence, self.crc) = (None, 0, 0);
        (self.start, self.last, self.read) = (start, start, start);
        self.states.clear();
    }

    /// A state counts from now on.
    fn keep_state(&mut self, state: &journal::State, disk: &SimDisk, news: &mut Vec<News>) {
        let found = disk.durable(&self.dir, &state_name(state.0), |file| match is_marker(file) {
            true => News::Marker(state.0),
            false => News::State(state.0, State::decode(file, self.group, state)),
        });
        news.push(found.unwrap_or(News::State(state.0, None)));
        self.states.push(state.0);
    }

    fn start_after(&mut self, start: LogId, news: &mut Vec<News>) {
        self.states.retain(|state| *state >= start);
        if self.states.first() != Some(&start) {
            news.push(News::Nonsense("a start of its log without a state"));
        }
        (self.start, self.last) = (start.index, self.last.max(start.index));
        news.push(News::Start(start));
    }

    /// A state from another replica takes the place of the log, in a new life of the group.
    fn restart(&mut self, life: u32, state: &journal::State, disk: &SimDisk, news: &mut Vec<News>) {
        self.begin_life(life);
        self.segments.clear();
        self.start_anew(state.0.index);
        self.keep_state(state, disk, news);
        news.push(News::Restart(state.0));
    }

    fn begin_life(&mut self, life: u32) {
        self.life = life;
        self.dir = dir_of(&self.wal_dir, self.group, life);
        self.known.clear();
        self.ahead.clear();
        self.journaled.clear();
    }

    fn learn(&mut self, segment: Segment) {
        if self.known.insert(segment.id()) {
            self.ahead.push_back(segment);
        }
    }

    /// A segment before the last one, or one of several states, chosen by a number.
    pub(crate) fn old_file(&self, number: u64) -> Option<PathBuf> {
        let sealed = self.segments.len().saturating_sub(1);
        let segments = self.segments[..sealed].iter().map(|segment| name(segment.number));
        let states = self.states.iter().filter(|_| self.states.len() > 1).map(|state| state_name(*state));
        let mut files: Vec<String> = segments.chain(states).collect();
        let chosen = (number % files.len().max(1) as u64) as usize;
        (chosen < files.len()).then(|| self.dir.join(files.swap_remove(chosen)))
    }

    /// The group was created or removed, or its metadata is in a new checkpoint.
    fn begin(&mut self, meta: GroupMeta, disk: &SimDisk, news: &mut Vec<News>) {
        let start = meta.log.entries.before();
        let is_new = meta.life != self.life;
        match meta.states.first().filter(|first| is_new && self.is_created && first.0 == start) {
            Some(first) => self.restart(meta.life, first, disk, news),
            None if self.is_created && (meta.genesis.is_none() || is_new) => {
                self.start_anew(LogIndex::ZERO);
                news.push(News::Removed);
            }
            None => {}
        }
        if meta.life != self.life {
            self.begin_life(meta.life);
        }
        self.is_created = meta.genesis.is_some();
        self.is_lost &= meta.doubt.is_some();
        // The checkpoint can show a state first, or a new start, like a segment that replaces a damaged one.
        for state in &meta.states {
            if !self.states.contains(&state.0) {
                self.keep_state(state, disk, news);
            }
        }
        if start.index > self.start {
            self.start_after(start, news);
        }
        self.segments = meta.log.segments;
        // A new segment before a known one has replaced a damaged one, whose entries were read already. The checkpoint can show
        // that first, if the process died right after it wrote the change.
        let is_known = |segment: &Segment| self.known.contains(&segment.id());
        let mended = self.segments.iter().rposition(is_known).unwrap_or(0);
        self.known.extend(self.segments[..mended].iter().map(Segment::id));
        self.segments.clone().into_iter().for_each(|segment| self.learn(segment));
        self.vote(meta.hard_state, news);
    }

    fn vote(&mut self, hard_state: HardState, news: &mut Vec<News>) {
        if hard_state != self.hard_state {
            news.push(News::HardState(self.hard_state, hard_state));
            self.hard_state = hard_state;
        }
    }
}
