//! Applies the log of one partition of the internal topic to its [`GroupStore`].

use std::io;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use raft_core::{LogId, RoleKind, SoftState, Term};
use raft_net::{Body, CannotApply, LogMachine, Outcome, Refusal, UnknownReason, WriteState};
use tokio::sync::watch;

use super::classic::NotReplicated;
use super::store::{Applied, Entry, GroupStore};
use crate::record::LeaderEpoch;
use crate::service::Leadership;

/// The state machine of a partition that coordinates groups.
///
/// Its entries are record batches for raft-net, because only the leader takes those, and keeps their order. Their content
/// is an [`Entry`].
pub struct GroupMachine {
    store: Arc<RwLock<GroupStore>>,
    soft: SoftState,
    applied_term: Term,
    leadership: watch::Sender<Leadership>,
}

/// The store of a [`GroupMachine`], and whether its replica leads. Cheap to clone.
#[derive(Clone, Debug)]
pub struct GroupReader {
    store: Arc<RwLock<GroupStore>>,
    leadership: watch::Receiver<Leadership>,
}

impl GroupReader {
    /// Reads what this replica has applied. Keep `read` short: no entry is applied meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&GroupStore) -> T) -> T {
        read(&self.store.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether this replica leads the partition. The channel closes when the partition does.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }
}

impl GroupMachine {
    /// The state machine of a partition without groups.
    pub fn new() -> (Self, GroupReader) {
        let soft = SoftState { role: RoleKind::Follower, term: Term::ZERO, leader: None };
        let (leadership, changes) = watch::channel(Leadership::of(soft, Term::ZERO));
        let store: Arc<RwLock<GroupStore>> = Arc::default();
        let reader = GroupReader { store: store.clone(), leadership: changes };
        (Self { store, soft, applied_term: Term::ZERO, leadership }, reader)
    }

    /// Translates the outcome of an entry for the coordinator.
    ///
    /// # Errors
    /// If there is no answer.
    pub fn outcome(outcome: Outcome) -> Result<Applied, NotReplicated> {
        match outcome {
            Outcome::Done(answer) => Applied::from_bytes(&answer).ok_or(NotReplicated::TimedOut),
            Outcome::Refused(Refusal::TooLarge { .. }) => Err(NotReplicated::TooLarge),
            Outcome::Refused(Refusal::DiskFull) => Err(NotReplicated::DiskFull),
            Outcome::Refused(
                Refusal::NotLeader { .. }
                | Refusal::Transferring { .. }
                | Refusal::NoSuchGroup(_)
                | Refusal::Fenced(_)
                | Refusal::Stopping,
            )
            | Outcome::Unknown(
                UnknownReason::LeaderChanged | UnknownReason::Fenced(_) | UnknownReason::Stopped,
            ) => Err(NotReplicated::NotLeader),
            Outcome::Refused(_) | Outcome::Unknown(_) => Err(NotReplicated::TimedOut),
        }
    }

    fn publish(&self) {
        let now = Leadership::of(self.soft, self.applied_term);
        self.leadership.send_if_modified(|known| std::mem::replace(known, now) != now);
    }
}

impl LogMachine for GroupMachine {
    fn knows(&self, _command: &[u8]) -> bool {
        false
    }

    fn apply(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        let entry = match body {
            Body::Noop => None,
            Body::Batch(bytes) => Some(Entry::from_bytes(bytes).ok_or_else(newer)?),
            Body::Command(_) => return Err(newer()),
        };
        let answer = entry.map(|entry| {
            let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
            store.apply(LeaderEpoch::from_term(id.term), entry).to_bytes()
        });
        self.applied_term = id.term;
        self.publish();
        Ok(answer.unwrap_or_default())
    }

    fn snapshot(&self) -> Option<WriteState> {
        let store = self.store.read().unwrap_or_else(PoisonError::into_inner).clone();
        Some(Box::new(move |out| store.write(out).map_err(io::Error::other)))
    }

    fn restore(&mut self, state: &mut dyn io::Read) -> Result<(), CannotApply> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes).map_err(|error| CannotApply(error.to_string()))?;
        let store = GroupStore::read(&bytes).map_err(|_| newer())?;
        if !store.is_sound() {
            return Err(CannotApply("the state of the groups contradicts itself".to_owned()));
        }
        *self.store.write().unwrap_or_else(PoisonError::into_inner) = store;
        Ok(())
    }

    /// Only the coordinator, which is the leader, reads and writes the offsets.
    fn needs_prompt_commits(&self) -> bool {
        false
    }

    fn role_changed(&mut self, state: SoftState) {
        self.soft = state;
        self.publish();
    }
}

fn newer() -> CannotApply {
    CannotApply("a newer version wrote it; upgrade this broker".to_owned())
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;

    use super::*;
    use crate::group::store::{Command, LogTime, StoredGeneration};
    use crate::service::group::GroupName;

    fn store_generation(term: u64, group: &str) -> Body {
        let command = Command::StoreGeneration {
            group: GroupName::new(group),
            generation: StoredGeneration::default(),
        };
        let epoch = LeaderEpoch::from_term(Term::new(term));
        Body::Batch(Entry { epoch, at: LogTime::from_millis(7), command }.to_bytes())
    }

    fn apply(machine: &mut GroupMachine, term: u64, index: u64, body: &Body) -> Option<Applied> {
        let id = LogId::new(Term::new(term), LogIndex::new(index));
        Applied::from_bytes(&machine.apply(id, body).expect("a known entry"))
    }

    fn groups(reader: &GroupReader) -> Vec<String> {
        reader.read(|store| store.generations().map(|(name, _)| name.to_string()).collect())
    }

    #[test]
    fn a_coordinator_may_start_once_an_entry_of_its_own_term_is_applied() {
        let (mut machine, reader) = GroupMachine::new();
        let leadership = || *reader.leadership().borrow();
        assert_eq!(leadership(), Leadership::Elsewhere { leader: None });
        machine.role_changed(SoftState { role: RoleKind::Leader, term: Term::new(2), leader: None });
        apply(&mut machine, 1, 1, &store_generation(1, "old"));
        assert_eq!(leadership(), Leadership::Elected(LeaderEpoch::from_term(Term::new(2))));
        apply(&mut machine, 2, 2, &Body::Noop);
        assert_eq!(leadership(), Leadership::Serving(LeaderEpoch::from_term(Term::new(2))));
    }

    #[test]
    fn a_command_of_an_old_coordinator_that_a_new_leader_appends_has_no_effect() {
        let (mut machine, reader) = GroupMachine::new();
        assert_eq!(apply(&mut machine, 2, 1, &store_generation(1, "late")), Some(Applied::Stale));
        assert_eq!(apply(&mut machine, 2, 2, &store_generation(2, "now")), Some(Applied::Done));
        assert_eq!(groups(&reader), ["now"]);
    }

    #[test]
    fn a_snapshot_has_the_whole_store() {
        let (mut machine, _) = GroupMachine::new();
        apply(&mut machine, 1, 1, &store_generation(1, "a"));
        let write = machine.snapshot().expect("a snapshot");
        apply(&mut machine, 1, 2, &store_generation(1, "b"));
        let mut state = Vec::new();
        write(&mut state).expect("a vector takes everything");
        let (mut other, reader) = GroupMachine::new();
        apply(&mut other, 1, 1, &store_generation(1, "c"));
        other.restore(&mut state.as_slice()).expect("the same version");
        assert_eq!(groups(&reader), ["a"]);
        assert!(other.restore(&mut &state[..3]).is_err());
    }
}
