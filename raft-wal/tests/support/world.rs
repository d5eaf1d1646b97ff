//! A log, and a simple model of it that knows what may be lost.

use std::collections::{BTreeMap, VecDeque};
use std::io::Read;

use super::{DIR, Rng, content, group, open, read_all, small, state_file};
use bytes::Bytes;
use raft_core::{
    Configuration, DiskId, GroupId, HardState, LogId, LogIndex, Membership, NodeId, ReplicaId, Term,
};
use raft_wal::Lanes;
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{
    DiskRequest, DumpedEntry, Entry, EntryKind, Fs, GroupState, JournalGrowth, Maintenance, Options, Round,
    Wal, dump,
};

#[derive(Clone, Debug, PartialEq, Eq)]
struct Model {
    genesis: Configuration,
    note: Bytes,
    /// The entry before the first one.
    start: LogId,
    entries: Vec<Entry>,
    /// The last entries of the kept states.
    states: Vec<LogId>,
}

impl Model {
    fn last(&self) -> LogId {
        self.entries.last().map_or(self.start, |entry| entry.id)
    }

    /// Whether both end with the same entries. A crash can keep these, but not an earlier change of the start.
    fn ends_like(&self, other: &Self) -> bool {
        let common = self.entries.len().min(other.entries.len());
        let end = |model: &Self| model.entries[model.entries.len() - common..].to_vec();
        (self.last(), &self.genesis, &self.note) == (other.last(), &other.genesis, &other.note)
            && end(self) == end(other)
    }
}

/// The state of a group after an operation.
#[derive(Clone, Debug, Default)]
struct State {
    log: Option<Model>,
    hard_state: HardState,
    /// False after an opening without the group: the log then keeps term and vote, but does not show them.
    is_hard_state_known: bool,
}

/// The states of a group since the last opening, oldest first.
#[derive(Clone, Debug, Default)]
struct History {
    states: Vec<State>,
    /// Whether the group was removed before. Then a later life may begin in doubt.
    was_removed: bool,
    /// The last state that was reported complete.
    acknowledged: usize,
    /// The last state of each outstanding round.
    rounds: VecDeque<(Round, usize)>,
}

const GROUPS: u32 = 4;

pub struct World {
    pub rng: Rng,
    pub fs: MemoryDisk,
    pub options: Options,
    growth: JournalGrowth,
    histories: BTreeMap<GroupId, History>,
    /// The requests of the flush in flight that were not executed yet, and the round to report after them.
    unexecuted: Option<(Round, VecDeque<DiskRequest>)>,
    /// A maintenance that is late.
    maintenance: Option<Maintenance>,
}

impl World {
    /// The same world with a copy of the disk.
    pub fn fork(&self) -> Self {
        let (rng, options, histories) = (self.rng.clone(), self.options.clone(), self.histories.clone());
        Self {
            rng,
            fs: self.fs.fork(),
            options,
            growth: self.growth,
            histories,
            unexecuted: None,
            maintenance: None,
        }
    }

    /// Whether everything that was submitted is durable.
    pub fn is_acknowledged(&self) -> bool {
        self.histories.values().all(|history| history.rounds.is_empty())
    }

    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let options = Options { tail_cache_bytes: rng.below(3) * 3000, ..small() };
        let histories = (0..GROUPS).map(|number| (group(number), History::default())).collect();
        let growth = if seed % 2 == 1 { JournalGrowth::UpTo(64 << 10) } else { JournalGrowth::Never };
        Self { rng, fs: MemoryDisk::new(), options, growth, histories, unexecuted: None, maintenance: None }
    }

    /// Opens the log, and checks that it has everything that must survive, and nothing else.
    pub fn open(&mut self) -> Wal {
        self.maintenance = None;
        let (mut wal, states) = open(&self.fs, self.options.clone()).unwrap();
        wal.set_journal_growth(self.growth);
        let states: BTreeMap<GroupId, GroupState> =
            states.into_iter().map(|state| (state.group, state)).collect();
        assert_eq!(wal.groups().collect::<Vec<_>>(), states.keys().copied().collect::<Vec<_>>());
        for (&group, history) in &mut self.histories {
            let found = states.get(&group).map(|state| Model {
                genesis: state.genesis.clone(),
                note: state.note.clone(),
                start: state.runs.before(),
                entries: read_all(&wal, group),
                states: state.states.iter().map(|state| state.last).collect(),
            });
            if let (Some(model), Some(state)) = (&found, states.get(&group)) {
                assert_eq!(state.runs.last_id(), model.last());
                assert!(model.entries.iter().all(|entry| state.runs.contains(entry.id)));
                let held = |entry: &Entry| Some((entry.id.index, entry.membership()?));
                let memberships: Vec<(LogIndex, Membership)> =
                    model.entries.iter().filter_map(held).collect();
                assert_eq!(state.memberships, memberships);
            }
            let fresh = [State { is_hard_state_known: true, ..State::default() }];
            let allowed = match history.states.is_empty() {
                true => &fresh[..],
                false => &history.states[history.acknowledged..],
            };
            let is_allowed = match &found {
                None => allowed.iter().any(|state| state.log.is_none()),
                Some(found) => {
                    let logs = || allowed.iter().filter_map(|state| state.log.as_ref());
                    logs().any(|log| log.ends_like(found))
                        && logs().any(|log| log.start == found.start)
                        && logs().any(|log| log.states == found.states)
                }
            };
            let ends =
                |log: &Option<Model>| log.as_ref().map(|log| (log.start, log.last(), log.states.clone()));
            assert!(
                is_allowed,
                "group {group}: recovered {:?}, which is none of {:?}",
                ends(&found),
                allowed.iter().map(|state| ends(&state.log)).collect::<Vec<_>>()
            );
            for last in found.iter().flat_map(|found| &found.states) {
                let mut read = Vec::new();
                wal.state(group, *last).unwrap().open().unwrap().read_to_end(&mut read).unwrap();
                assert_eq!(read, content(*last));
            }
            let latest = allowed.last().unwrap();
            let hard_state = states.get(&group).map(|state| {
                let hard_state = state.hard_state;
                // An entry may have reached the disk before its term did.
                let of_entry = HardState { term: state.runs.last_id().term, vote: None };
                let fits = |state: &State| {
                    !state.is_hard_state_known
                        || state.hard_state == hard_state
                        || (hard_state == of_entry && state.hard_state.term < of_entry.term)
                };
                assert!(allowed.iter().any(fits), "group {group}: {hard_state:?} is none of {allowed:#?}");
                assert_eq!(state.damage, None, "group {group}: a crash was taken for damage");
                assert!(state.doubt.is_none() || history.was_removed, "group {group}: a false doubt");
                hard_state
            });
            let state = State {
                log: found,
                hard_state: hard_state.unwrap_or(latest.hard_state),
                is_hard_state_known: hard_state.is_some(),
            };
            let was_removed = history.was_removed;
            *history = History { states: vec![state], was_removed, ..History::default() };
        }
        self.unexecuted = None;
        wal
    }

    pub fn submit(&mut self, wal: &mut Wal) {
        let mut batch = wal.batch();
        self.handle_states(wal, &mut batch);
        for _ in 0..=self.rng.below(12) {
            let group = group(self.rng.below(u64::from(GROUPS)) as u32);
            let history = self.histories.get_mut(&group).unwrap();
            let mut state = history.states.last().cloned().unwrap_or_default();
            let was_there = state.log.is_some();
            self.rng = step(std::mem::replace(&mut self.rng, Rng::new(0)), group, &mut state, &mut batch);
            history.was_removed |= was_there && state.log.is_none();
            history.states.push(state);
        }
        let round = wal.submit(batch).unwrap();
        for history in self.histories.values_mut() {
            history.rounds.push_back((round, history.states.len() - 1));
        }
        self.check_live(wal);
    }

    /// Keeps a state, lets the log start after one, or replaces the log by one.
    fn handle_states(&mut self, wal: &Wal, batch: &mut raft_wal::Batch) {
        let group = group(self.rng.below(u64::from(GROUPS)) as u32);
        let history = self.histories.get_mut(&group).unwrap();
        let mut state = history.states.last().cloned().unwrap_or_default();
        let Some(model) = &mut state.log else { return };
        let newest = model.states.last().copied().unwrap_or(model.start);
        match self.rng.below(8) {
            0 | 1 => {
                let new = model.entries.iter().filter(|entry| entry.id > newest);
                let Some(last) = new.map(|entry| entry.id).nth(self.rng.below(4) as usize) else { return };
                batch.keep_state(group, state_file(wal, group, last, false));
                model.states.push(last);
            }
            2 | 3 => {
                let nth = self.rng.below(model.states.len() as u64) as usize;
                let Some(start) = model.states.get(nth).copied() else { return };
                batch.start_after(group, start);
                model.entries.retain(|entry| entry.id > start);
                model.states.drain(..nth);
                model.start = start;
            }
            4 => {
                let last = model.last();
                let start = LogId::new(last.term.next(), last.index.plus(1 + self.rng.below(20)));
                batch.restart(group, state_file(wal, group, start, true));
                (model.start, model.entries, model.states) = (start, Vec::new(), vec![start]);
            }
            _ => return,
        }
        history.states.push(state);
    }

    /// Executes this many requests. A maintenance works between any two of them.
    pub fn execute(&mut self, wal: &mut Wal, count: usize) {
        for _ in 0..count {
            self.maintenance = self.maintenance.take().or_else(|| wal.maintenance());
            if self.unexecuted.is_none() {
                let mut rng = self.rng.clone();
                self.unexecuted = wal.flush().map(|flush| {
                    (flush.round, Lanes::of(flush.requests).interleave(|bound| rng.below(bound)).into())
                });
            }
            if (self.unexecuted.is_none() || self.rng.one_in(8))
                && let Some(maintenance) = self.maintenance.take()
            {
                maintenance.run(&self.fs).unwrap();
                wal.maintained(maintenance);
                continue;
            }
            let Some((round, requests)) = &mut self.unexecuted else { return };
            if let Some(request) = requests.pop_front() {
                self.fs.execute(&request).unwrap();
                continue;
            }
            wal.completed(*round);
            assert_eq!(wal.durable(), *round);
            for history in self.histories.values_mut() {
                while history.rounds.front().is_some_and(|front| front.0 <= *round) {
                    history.acknowledged = history.rounds.pop_front().unwrap().1;
                }
            }
            self.unexecuted = None;
        }
    }

    /// The process dies, perhaps during a maintenance.
    pub fn die(&mut self, mut wal: Wal) {
        if let Some(maintenance) = self.maintenance.take().or_else(|| wal.maintenance()) {
            self.fs.set_fuse(Some(self.rng.below(20)));
            let _ = maintenance.run(&self.fs);
            self.fs.set_fuse(None);
        }
    }

    /// Checks that submitted entries can be read at once, executed or not.
    fn check_live(&mut self, wal: &Wal) {
        for (&group, history) in &mut self.histories {
            let Some(state) = history.states.last_mut() else { continue };
            assert_eq!(wal.contains(group), state.log.is_some());
            let Some(model) = state.log.clone() else { continue };
            if std::mem::replace(&mut state.is_hard_state_known, true) {
                assert_eq!(wal.hard_state(group), Some(state.hard_state));
            }
            state.hard_state = wal.hard_state(group).unwrap();
            assert_eq!(wal.last(group), Some(model.last()));
            let runs = wal.runs(group).unwrap();
            let (start, last) = (model.start.index, model.last().index);
            let after = start.plus(self.rng.below(last.since(start) + 1));
            let through = after.plus(self.rng.below(last.since(after) + 1));
            let max_bytes = self.rng.below(2500);
            let read = wal.read(group, &runs.slice(after, through).unwrap(), max_bytes).unwrap();
            let wanted = &model.entries[after.since(start) as usize..through.since(start) as usize];
            assert_eq!(read, wanted[..read.len()]);
            assert_eq!(read.is_empty(), wanted.is_empty());
            let len = |entries: &[Entry]| entries.iter().map(|e| e.payload.len() as u64).sum::<u64>();
            assert!(read.len() <= 1 || len(&read) <= max_bytes);
            assert!(read.len() == wanted.len() || len(&wanted[..=read.len()]) > max_bytes);
        }
    }

    /// Checks that a dump shows the log while its owner runs. All requests must have been executed.
    pub fn check_dump(&self) {
        for (&group, history) in &self.histories {
            let Some(model) = history.states.last().and_then(|state| state.log.clone()) else { continue };
            let dumped: Vec<DumpedEntry> =
                dump(&self.fs, std::path::Path::new(DIR), group).unwrap().collect::<Result<_, _>>().unwrap();
            assert_eq!(dumped.len(), model.entries.len());
            for (dumped, entry) in dumped.iter().zip(&model.entries) {
                assert_eq!(dumped.crc, raft_wal::CrcState::Ok);
                assert_eq!((dumped.term, dumped.index), (entry.id.term, entry.id.index));
                assert_eq!((dumped.kind, &dumped.payload), (entry.kind, &*entry.payload));
            }
        }
    }
}

fn step(mut rng: Rng, group: GroupId, state: &mut State, batch: &mut raft_wal::Batch) -> Rng {
    let replica = |n: u64| ReplicaId::new(NodeId::new(n), DiskId::new(u128::from(n) << 70));
    let Some(model) = &mut state.log else {
        let voters = [3, 1, 2].into_iter().take(rng.below(4) as usize).map(replica);
        let genesis = Configuration::new(voters).unwrap();
        let note = Bytes::from(vec![b'n'; rng.below(1025) as usize]);
        batch.create(group, &genesis, note.clone());
        let (start, entries, states) = (LogId::ZERO, Vec::new(), Vec::new());
        state.log = Some(Model { genesis, note, start, entries, states });
        return rng;
    };
    match rng.below(20) {
        0 => {
            batch.remove(group);
            state.log = None;
        }
        1..=2 => {
            let present = state.hard_state;
            let term = Term::new(present.term.as_u64() + rng.below(2));
            let vote = match present.vote {
                Some(vote) if term == present.term => Some(vote),
                _ => (!rng.one_in(3)).then(|| replica(rng.below(3))),
            };
            state.hard_state = HardState { term, vote };
            state.is_hard_state_known = true;
            batch.hard_state(group, state.hard_state);
        }
        3..=4 => {
            // States are made of committed entries, which are never dropped.
            let least = model.states.last().map_or(0, |state| state.index.since(model.start.index));
            let keep = least + rng.below(model.entries.len() as u64 + 2 - least);
            batch.truncate(group, model.start.index.plus(keep));
            model.entries.truncate(keep as usize);
        }
        _ => {
            let last = model.last();
            let id = LogId::new(
                Term::new((last.term.as_u64() + u64::from(rng.one_in(5))).max(1)),
                last.index.next(),
            );
            if rng.one_in(6) {
                let voters = (0..=rng.below(3)).map(replica);
                let entry = Entry::of_membership(id, &Configuration::new(voters).unwrap().into());
                batch.append(group, entry.clone());
                model.entries.push(entry);
                return rng;
            }
            let (kind, len) = match rng.below(10) {
                0 => (EntryKind::Noop, 0),
                1 => (EntryKind::Batch, rng.below(6000)),
                _ => (EntryKind::Command, rng.below(300)),
            };
            let payload = Bytes::from((0..len).map(|_| rng.next() as u8).collect::<Vec<_>>());
            let entry = Entry { id, kind, payload: payload.into() };
            batch.append(group, entry.clone());
            model.entries.push(entry);
        }
    }
    rng
}
