//! The disk of a replica, and the writes in flight.

use super::raft_core::{
    AppendRequest, Content, HardState, LogChange, LogId, Persist, PersistToken, Restored,
};

use super::invariants::{Entries, EntryNo, ROOT};
use super::logs::Logs;
use super::replica::Replica;
use crate::invariant::{Checked, ensure};

/// A write that the core asked for, with the entries that the host found for it.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) token: PersistToken,
    pub(super) hard_state: Option<HardState>,
    /// The log is first cut after this index.
    cut: Option<u32>,
    /// Then so many entries are added, the last of which is this one.
    count: u32,
    last: EntryNo,
}

impl std::hash::Hash for Write {
    /// Everything but the token, whose place in the order is known to the core.
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (self.hard_state, self.cut, self.count, self.last).hash(state);
    }
}

impl Write {
    /// Finds the entries that the core wants to be written: its own, or those of the append that it is given. The log of the
    /// replica's host becomes what it is once all writes are done.
    ///
    /// # Errors
    /// When the core asks for entries that it was not given, or that do not follow its log (R3).
    pub(super) fn resolve(
        asked: Persist,
        source: Option<&AppendRequest>,
        replica: &mut Replica,
        logs: &mut Logs,
    ) -> Checked<Self> {
        let (me, node) = (replica.raft.me(), u64::from(replica.number));
        let Persist { token, hard_state, log } = asked;
        let (cut, range, content) = match log {
            LogChange::Unchanged => return Ok(Self { token, hard_state, cut: None, count: 0, last: ROOT }),
            LogChange::Append { cut, entries, content } => (cut, entries, content),
            LogChange::Restart { after } => {
                ensure!(false, R3, node, "starts its log anew after {after}, without a snapshot of it");
                return Ok(Self { token, hard_state, cut: None, count: 0, last: ROOT });
            }
        };
        let cut = cut.map(|cut| cut.as_u64() as u32);
        if let Some(cut) = cut {
            replica.log = logs.entries.ancestor(replica.log, cut);
        }
        ensure!(
            logs.entries.id(replica.log).index == range.before().index,
            R3,
            node,
            "appends {range:?} to the log {}",
            logs.show(replica.log)
        );
        let memberships = match (content, source) {
            (Content::Membership(membership), _) => vec![(range.last_index(), membership)],
            (Content::Payloads, Some(source)) => {
                let given = source.entries.slice(range.before().index, range.last_index());
                ensure!(
                    given.as_ref() == Some(&range),
                    R3,
                    node,
                    "appends {range:?}, and was sent {:?}",
                    source.entries
                );
                source.memberships.clone()
            }
            _ => Vec::new(),
        };
        replica.log = logs.extend(me, replica.log, &range, &memberships)?;
        Ok(Self { token, hard_state, cut, count: range.len() as u32, last: replica.log })
    }

    /// In how many steps it can reach a disk: term and vote, then the cut, then each entry.
    pub(super) fn steps(&self) -> usize {
        usize::from(self.hard_state.is_some()) + usize::from(self.cut.is_some()) + self.count as usize
    }
}

/// The durable content of a disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Image {
    pub(super) hard_state: HardState,
    pub(super) log: EntryNo,
    /// The disk shows that the log went on up to this entry, and has lost the end of it.
    pub(super) doubt: Option<LogId>,
}

impl Image {
    /// Does the first `steps` steps of a write.
    pub(super) fn apply(&mut self, write: &Write, steps: usize, entries: &Entries) {
        let mut left = steps as u32;
        if let Some(hard_state) = write.hard_state.filter(|_| left > 0) {
            left -= 1;
            self.hard_state = hard_state;
        }
        if let Some(cut) = write.cut.filter(|_| left > 0) {
            left -= 1;
            self.log = entries.ancestor(self.log, cut);
        }
        if left > 0 && write.count > 0 {
            let before = entries.index(write.last) - write.count;
            self.log = entries.ancestor(write.last, before + left.min(write.count));
        }
    }

    /// Whether an entry is on the disk, or may be among those that it has lost. A replica that lost an entry stands in for it:
    /// it refuses its vote to all who lack it.
    pub(super) fn has_held(&self, no: EntryNo, entries: &Entries) -> bool {
        entries.holds(self.log, no) || self.doubt.is_some_and(|extent| extent >= entries.id(no))
    }

    /// Reads the disk, as a host does when it starts.
    pub(super) fn restore(&self, entries: &Entries) -> Restored {
        Restored {
            hard_state: self.hard_state,
            log: entries.runs(ROOT, self.log),
            memberships: entries.memberships(ROOT, self.log),
            doubt: self.doubt,
            ..Restored::default()
        }
    }
}

/// Term and vote, for people.
pub(super) fn brief(state: HardState) -> String {
    match state.vote {
        Some(vote) => format!("term {}, vote for {}", state.term, vote.node),
        None => format!("term {}, no vote", state.term),
    }
}
