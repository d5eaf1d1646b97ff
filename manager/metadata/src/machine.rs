//! The metadata as a state machine for raft-net, and the view that the rest of the process reads.
//!
//! After each entry that changed the metadata, the machine publishes the new version, and only then returns the
//! response. So a task that has its response finds its own change in the view.
//!
//! If this program cannot read an entry, a newer version wrote it. The machine does not skip it, because this copy
//! would then differ from the others for good. It stops there instead: see [`MetadataView::unreadable`]. That happens
//! only to a node that is older than the feature level of the cluster. All nodes refuse a command of a higher level.

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft_core::{LogId, LogIndex};
use raft_net::log_machine::{Body, CannotApply};
use raft_net::{LogMachine, WriteState};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::config_history::{ConfigHistory, ConfigRecord};
use crate::finding::Finding;
use crate::state::command::{from_bytes, to_bytes};
use crate::state::{Command, CommandError, Metadata, Unreadable};

/// The state machine of the managers' group. Managers run it as founders, and brokers as learners.
pub struct MetadataMachine {
    state: Arc<Metadata>,
    view: watch::Sender<Arc<Metadata>>,
    unreadable: Arc<OnceLock<LogIndex>>,
    config_history: Arc<ConfigHistory>,
}

/// The metadata that this node has applied, and notice of its changes. The leader may have newer metadata. Cheap to
/// clone; each clone remembers which version it has seen.
#[derive(Clone, Debug)]
pub struct MetadataView {
    versions: watch::Receiver<Arc<Metadata>>,
    unreadable: Arc<OnceLock<LogIndex>>,
    config_history: Arc<ConfigHistory>,
}

/// The node has stopped, so the view will not change any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has stopped applying metadata")]
pub struct ViewClosed;

/// A query for [`Logs::query`](raft_net::log_machine::Logs::query).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Returns the whole metadata, encoded by [`Metadata::encode`].
    Whole,
    /// Returns the index of the last entry that changed the metadata, a [`LogIndex`] in postcard. With
    /// [`raft_net::log_machine::Consistency::Linearizable`], the query brings the local view up to date without copying
    /// the metadata.
    ChangedAt,
}

impl MetadataMachine {
    /// A machine that has applied nothing, and its view.
    pub fn new() -> (Self, MetadataView) {
        let state = Arc::new(Metadata::default());
        let (view, versions) = watch::channel(state.clone());
        let unreadable = Arc::new(OnceLock::new());
        let config_history = Arc::<ConfigHistory>::default();
        let machine =
            Self { state, view, unreadable: unreadable.clone(), config_history: config_history.clone() };
        (machine, MetadataView { versions, unreadable, config_history })
    }

    fn apply_entry(&mut self, id: LogId, body: &Body) -> Result<Bytes, Unreadable> {
        let mut next = Metadata::clone(&self.state);
        let response = match body {
            Body::Noop => Bytes::new(),
            Body::Command(command) => next.apply_encoded(id.index, command)?.encode(),
            Body::Batch(_) => return Err(Unreadable),
        };
        next.end_entry(id);
        if next.changed_at() != self.state.changed_at() {
            if let Body::Command(command) = body
                && let Ok(command) = Command::decode(command, self.state.level())
            {
                self.config_history.note(&command, &self.state, &next);
            }
            self.state = Arc::new(next);
            self.view.send_replace(self.state.clone());
        }
        Ok(response)
    }
}

impl LogMachine for MetadataMachine {
    fn knows(&self, command: &[u8]) -> bool {
        !matches!(Command::decode(command, self.state.level()), Err(CommandError::Unknown))
    }

    fn apply(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        self.apply_entry(id, body).map_err(|why| {
            let _ = self.unreadable.set(id.index);
            CannotApply(format!("{why}; upgrade this node"))
        })
    }

    /// A broker with newer metadata notices a recovery by comparing log entries, whereas it would accept a snapshot.
    /// So the log is kept until every broker has confirmed the recovery.
    fn snapshot(&self) -> Option<WriteState> {
        if !self.state.last_recovery().unconfirmed.is_empty() {
            return None;
        }

        let state = self.state.clone();
        Some(Box::new(move |out| out.write_all(&state.encode())))
    }

    fn keeps_log_after_recovery(&self) -> bool {
        true
    }

    fn survives_holes(&self) -> bool {
        true
    }

    fn restore(&mut self, state: &mut dyn io::Read) -> Result<(), CannotApply> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes).map_err(|error| CannotApply(error.to_string()))?;
        let state =
            Metadata::decode(&bytes).map_err(|why| CannotApply(format!("cannot read a snapshot: {why}")))?;
        self.state = Arc::new(state);
        self.view.send_replace(self.state.clone());
        Ok(())
    }

    /// Answers a [`Query`]. The answer to any other bytes is empty.
    fn query(&self, query: &[u8]) -> Bytes {
        match from_bytes(query) {
            Some(Query::Whole) => self.state.encode(),
            Some(Query::ChangedAt) => to_bytes(&self.state.changed_at()),
            None => Bytes::new(),
        }
    }
}

impl Query {
    /// The bytes of the query.
    pub fn encode(self) -> Bytes {
        to_bytes(&self)
    }
}

impl MetadataView {
    /// The newest version that this node has applied.
    pub fn current(&self) -> Arc<Metadata> {
        self.versions.borrow().clone()
    }

    /// The changes of configs between two versions, the oldest first. This node remembers the last 256.
    pub fn config_changes(&self, before: &Metadata, after: &Metadata) -> Vec<ConfigRecord> {
        self.config_history.between(before, after)
    }

    /// The same for changes of users, ACLs and access keys.
    pub fn access_changes(&self, before: &Metadata, after: &Metadata) -> Vec<Finding> {
        self.config_history.access_between(before, after)
    }

    /// The entry at which this node stopped, because a newer version wrote it. Later changes are missing here until the
    /// node is upgraded. `None` if there is no such entry.
    pub fn unreadable(&self) -> Option<LogIndex> {
        self.unreadable.get().copied()
    }

    /// Waits for a version that this clone has not seen, and returns the newest one.
    ///
    /// # Errors
    /// When the node has stopped.
    pub async fn changed(&mut self) -> Result<Arc<Metadata>, ViewClosed> {
        self.versions.changed().await.map_err(|_| ViewClosed)?;
        Ok(self.versions.borrow_and_update().clone())
    }

    /// Waits until a version satisfies `wanted`, and returns it. Begins with the current version, and may skip others.
    ///
    /// # Errors
    /// When the node stops first.
    pub async fn wait_for(
        &mut self,
        mut wanted: impl FnMut(&Metadata) -> bool,
    ) -> Result<Arc<Metadata>, ViewClosed> {
        match self.versions.wait_for(|metadata| wanted(metadata)).await {
            Ok(metadata) => Ok(metadata.clone()),
            Err(_) => Err(ViewClosed),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;
    use crate::state::{FeatureLevel, Response};
    use crate::testing::{RECOVERY_TERM, recovered, register, registration};

    fn at(index: u64) -> LogId {
        LogId::new(Term::new(1), LogIndex::new(index))
    }

    fn command(command: &Command) -> Body {
        Body::Command(command.encode())
    }

    #[test]
    fn a_change_is_in_the_view_when_its_response_is_given() {
        let (mut machine, mut view) = MetadataMachine::new();
        assert!(machine.apply(at(1), &Body::Noop).unwrap().is_empty());
        assert!(!view.versions.has_changed().unwrap());
        let response = machine.apply(at(2), &command(&register(1))).unwrap();
        assert!(matches!(Response::decode(&response), Some(Response::RegisterBroker(Ok(_)))));
        assert_eq!(view.current().changed_at(), LogIndex::new(2));
        assert!(view.versions.has_changed().unwrap());
        view.versions.mark_unchanged();
        machine.apply(at(3), &command(&register(1))).unwrap();
        assert!(!view.versions.has_changed().unwrap(), "an entry that changes nothing is not published");
    }

    /// A manager that skipped the entry would have other metadata than the others, and nothing would show it.
    #[test]
    fn the_machine_stops_at_an_entry_that_it_cannot_read() {
        let mut long = register(1).encode().to_vec();
        long.push(0);
        let unknown = [Bytes::new(), Bytes::from_static(b"\x01\xff\x01"), long.into()];
        let batch = Body::Batch(register(1).encode());
        for body in unknown.into_iter().map(Body::Command).chain([batch]) {
            let (mut machine, view) = MetadataMachine::new();
            machine.apply(at(1), &command(&register(2))).unwrap();
            let before = view.current();
            let error = machine.apply(at(2), &body).unwrap_err();
            assert!(error.to_string().ends_with("upgrade this node"), "{error}");
            assert_eq!((view.unreadable(), view.current()), (Some(LogIndex::new(2)), before));
            if let Body::Command(command) = body {
                assert!(!machine.knows(&command), "a leader of this version refuses it");
            }
        }
    }

    #[test]
    fn a_command_of_a_higher_level_is_refused_by_nodes_that_cannot_read_it() {
        let (mut machine, view) = MetadataMachine::new();
        let newer = Bytes::from_static(b"\x02\xff\x01");
        assert!(machine.knows(&newer), "the leader need not know it to refuse it");
        let response = machine.apply(at(1), &Body::Command(newer)).unwrap();
        let (needs, level) = (FeatureLevel::new(2), FeatureLevel::FIRST);
        assert_eq!(Response::decode(&response), Some(Response::TooNew { needs, level }));
        assert_eq!((view.unreadable(), view.current().changed_at()), (None, LogIndex::ZERO));
    }

    #[test]
    fn the_machine_stops_when_the_cluster_gets_a_level_that_it_does_not_know() {
        let (mut machine, view) = MetadataMachine::new();
        let (manager, to) =
            (raft_core::NodeId::new(101), FeatureLevel::new(FeatureLevel::NEWEST.as_u16() + 1));
        machine.apply(at(1), &command(&Command::RegisterManager { manager, knows: to })).unwrap();
        let before = view.current();
        let raise = Command::RaiseLevel { to, managers: vec![manager] };
        assert!(machine.apply(at(2), &command(&raise)).is_err());
        assert_eq!((view.unreadable(), view.current()), (Some(LogIndex::new(2)), before));
    }

    #[test]
    fn no_snapshot_replaces_the_log_until_every_broker_has_confirmed_a_recovery() {
        let (mut machine, _view) = MetadataMachine::new();
        machine.restore(&mut &recovered().encode()[..]).unwrap();

        for id in 1..=3 {
            assert!(machine.snapshot().is_none());

            let confirm = Command::ConfirmRecovery { broker: registration(id).replica, term: RECOVERY_TERM };
            machine.apply(LogId::new(RECOVERY_TERM, LogIndex::new(1_000 + id)), &command(&confirm)).unwrap();
        }
        assert!(machine.snapshot().is_some());
    }

    #[test]
    fn queries_read_the_applied_metadata() {
        let (mut machine, view) = MetadataMachine::new();
        machine.apply(at(1), &command(&register(1))).unwrap();
        machine.apply(at(2), &Body::Noop).unwrap();
        let whole = Metadata::decode(&machine.query(&Query::Whole.encode())).unwrap();
        assert_eq!(whole, *view.current());
        let changed_at: LogIndex = from_bytes(&machine.query(&Query::ChangedAt.encode())).unwrap();
        assert_eq!(changed_at, LogIndex::new(1));
        assert!(machine.query(b"").is_empty());
        assert!(machine.query(b"\x07").is_empty());
    }

    #[tokio::test]
    async fn a_view_waits_for_a_version_and_ends_with_the_node() {
        let (mut machine, mut view) = MetadataMachine::new();
        let wanted = registration(2).replica.node;
        let waiting =
            tokio::spawn(async move { (view.wait_for(|m| m.broker(wanted).is_some()).await, view) });
        machine.apply(at(1), &command(&register(1))).unwrap();
        machine.apply(at(2), &command(&register(2))).unwrap();
        let (found, mut view) = waiting.await.unwrap();
        assert_eq!(found.unwrap().changed_at(), LogIndex::new(2));
        drop(machine);
        assert_eq!(view.changed().await, Err(ViewClosed));
        assert!(view.current().broker(wanted).is_some(), "the applied metadata stays readable");
    }
}
