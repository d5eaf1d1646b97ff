//! Opening the groups of a node.

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex, Membership, NodeId, Raft, ReplicaId, Restored, Time};
use raft_wal::{GroupState, LogReader, SubmitError, Wal};

use crate::control;
use crate::machine::checkpoint::Owner;
use crate::machine::{LogMachine, catch_panic};
use crate::node::Node;
use crate::node::applier::Applier;
use crate::node::group::Group;
use crate::node::peer::standing_state::DEFAULT_PRIORITY;
use crate::older_copy::LOST;
use crate::recover::{Recovery, membership_at_start};
use crate::schema::SchemaError;

/// A group to open on this node.
pub struct GroupSpec {
    /// The group's id.
    pub group: GroupId,
    /// The first voters, for a group whose log is not on this disk yet. `None` opens only a log that is there. An empty
    /// configuration creates a non-voting replica. It gets entries once
    /// [`add_voter`](crate::NodeHandle::add_voter) or [`add_observer`](crate::NodeHandle::add_observer) has added it. One of the
    /// root group, or with a typed machine, follows the leader without that.
    pub genesis: Option<Configuration>,
    /// A label for people, stored with the log. At most 1 KiB.
    pub note: Bytes,
    /// The state machine that applies the group's entries.
    pub machine: Box<dyn LogMachine>,
}

/// Why a group was not opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenGroupError {
    /// The group is open.
    #[error("group {0} is already open")]
    AlreadyOpen(GroupId),
    /// The group's log is not on this disk, and [`GroupSpec::genesis`] is `None`.
    #[error("group {0} is not on this disk; to create it, specify its first voters")]
    Absent(GroupId),
    /// The group's log was created with other voters than [`GroupSpec::genesis`].
    #[error("group {group} was created with other first voters; nothing on disk was changed")]
    OtherGenesis {
        /// The group.
        group: GroupId,
    },
    /// The group was to begin with existing data, and the process ended before that was stored.
    #[error("group {0} has not stored its initial state yet: pass that state again")]
    NotAdopted(GroupId),
    /// The group was to begin with existing data, but it has a log on this disk, which does not continue from that data.
    #[error(
        "group {0} already has a log on this disk, so it cannot adopt another state. To continue with the log, open the group \
         without adopting. To go back to a backup, adopt it as a group with a new id, or in a new data directory"
    )]
    HasLog(GroupId),
    /// The group was to be founded here, but another node has a group with this id.
    #[error(
        "group {group} already exists on node {node}: join it with host_group, or found a group with a new id"
    )]
    ExistsElsewhere {
        /// The group.
        group: GroupId,
        /// A node that has a replica, or leads the group.
        node: NodeId,
    },
    /// The group was to be founded here, but this node has a new disk, and cannot ask all founders whether the group exists.
    #[error(
        "group {group} may already exist: this node has a new disk, and founder {node} is not connected. Start that node, and \
         repeat the call"
    )]
    NotConfirmed {
        /// The group.
        group: GroupId,
        /// A founder that has not answered.
        node: NodeId,
    },
    /// The given state is not the one that the group began with, and the group has no snapshot that would replace it.
    #[error(
        "group {0} began with a different first state, so replaying its log on the given state would produce wrong results. \
         Pass the original state. Once the group has a snapshot (take_snapshot), the first state may change"
    )]
    OtherFirstState(GroupId),
    /// The state that the group was to begin with could not be stored.
    #[error("group {group} cannot store its first state: {why}")]
    Adoption {
        /// The group.
        group: GroupId,
        /// The cause.
        why: String,
    },
    /// Nodes use this id for messages of their own. Each reserved id has incarnation 0, which is meant for the root group only.
    #[error("the group id {0} is reserved for messages between nodes: use an incarnation above 0")]
    ReservedId(GroupId),
    /// The log did not create the group.
    #[error("cannot create the group's log: {0}")]
    Log(#[from] SubmitError),
    /// The node is stopping.
    #[error("this node is stopping")]
    Stopping,
    /// The types of the state machine cannot read what the group has stored.
    #[error(transparent)]
    Schema(#[from] SchemaError),
}

impl Node {
    /// Opens a group: from its log on disk, or as a new group with the first voters `spec.genesis`. Returns a reader of
    /// its log.
    ///
    /// The log's creation goes to the disk before anything else of the group, so no vote and no entry is acknowledged
    /// before it is durable. Reads no file. The entries of an existing log are applied piece by piece, once a leader
    /// has said which of them are committed.
    ///
    /// # Errors
    /// See [`OpenGroupError`]. Nothing has changed then.
    pub fn open_group(&mut self, now: Time, spec: GroupSpec) -> Result<LogReader, OpenGroupError> {
        let id = spec.group;
        let given = self.given.remove(&id).unwrap_or_default();

        if self.is_stopping {
            return Err(OpenGroupError::Stopping);
        }
        if self.is_open(id) {
            return Err(OpenGroupError::AlreadyOpen(id));
        }

        self.write_batch(now); // It may hold the removal of an earlier group with this id.
        self.check_group_id(id)?;

        let created = match self.recovered.get(&id) {
            Some(state) => (state.genesis.clone(), state.note.clone()),
            None => (spec.genesis.clone().unwrap_or_else(Configuration::none), spec.note.clone()),
        };
        let (membership, restored) = match (self.recovered.get(&id), spec.genesis) {
            (Some(state), Some(genesis)) if state.genesis.voters() != genesis.voters() => {
                return Err(OpenGroupError::OtherGenesis { group: id });
            }
            (Some(state), _) => (membership_at_start(state), restored(state, self.me)),
            (None, None) => return Err(OpenGroupError::Absent(id)),
            (None, Some(genesis)) => {
                let mut batch = self.wal.batch();
                batch.create(id, &genesis, spec.note);
                self.disk.last = self.wal.submit(batch)?;
                // If the group was on this disk before, the log remembers its votes.
                let hard_state = self.wal.hard_state(id).unwrap_or_default();
                (genesis.into(), Restored { hard_state, doubt: self.wal.doubt(id), ..Restored::default() })
            }
        };
        let reader = self.wal.reader(id).expect("the log was recovered or created");

        let mixed = id.as_u64().wrapping_mul(31).wrapping_add(self.me.node.as_u64());
        // A replica that is opened again must not repeat its random numbers.
        let seed = self.options.seed.wrapping_add(self.closed) ^ mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let prompt_commits = catch_panic(|| Ok(spec.machine.needs_prompt_commits())).unwrap_or(true);
        let keeps_log_after_recovery =
            catch_panic(|| Ok(spec.machine.keeps_log_after_recovery())) == Ok(true);
        let options = raft_core::Options { prompt_commits, ..self.options.raft.clone() };
        let core = Raft::new(self.me, membership, options, restored, seed, now);

        self.opened += 1;
        let is_in_doubt = self.wal.doubt(id).is_some();
        let newest_state = self.recovered.get(&id).and_then(newest_state);
        let applier =
            Applier::new(spec.machine, Owner { disk: self.me.disk, group: id }, newest_state.is_some());
        let mut group = Group::new((id, self.opened), core, applier, is_in_doubt, newest_state, created);

        group.standings.priority = self.host.priorities.get(&id).copied().unwrap_or(DEFAULT_PRIORITY);
        group.given = given;
        group.was_removed = self.wal.is_empty_after_removal(id);
        group.keeps_log_after_recovery = keeps_log_after_recovery && id == GroupId::ROOT;

        self.joined_at = self.joined_at.or((id == GroupId::ROOT).then_some(now));
        self.has_workers |= group.applier.has_worker();

        group.asked_for_commits = (!prompt_commits).then(Default::default);
        group.former = self.recovered.get(&id).map_or(Vec::new(), |state| former_members(state, &self.wal));
        group.former.retain(|node| *node != self.me.node);

        group.watch_members(&mut self.host, now);
        group.drain(&mut self.host, now, Vec::new());

        self.recovered.remove(&id);
        self.groups.insert(id, group);
        self.host.unpublished.insert(id);
        self.ready.insert(id);
        Ok(reader)
    }

    /// Refuses a reserved id, unless an earlier version has created a log with that id. Stored data must stay readable.
    pub(crate) fn check_group_id(&self, group: GroupId) -> Result<(), OpenGroupError> {
        if control::is_reserved(group) && !self.wal.contains(group) {
            return Err(OpenGroupError::ReservedId(group));
        }
        Ok(())
    }

    /// Whether a group is open, or is being closed and keeps its log.
    pub(crate) fn is_open(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group)
            || self.closing.iter().any(|it| it.group == group && it.kept.is_some())
    }

    /// The [`GroupSpec::genesis`] for hosting a group with these first voters. `None` if its log is already on this
    /// disk. A disk from which the group was removed may have voted, so it joins as a new replica instead of a founder.
    pub(crate) fn genesis_to_host(
        &self,
        group: GroupId,
        first_voters: &Configuration,
    ) -> Option<Configuration> {
        let is_founder =
            first_voters.is_voter(self.me) && self.wal.removed_groups().all(|removed| removed != group);
        let genesis = if is_founder { first_voters.clone() } else { Configuration::none() };
        (!self.recovered.contains_key(&group)).then_some(genesis)
    }
}

fn restored(state: &GroupState, me: ReplicaId) -> Restored {
    let is_member = |membership: &Membership| membership.is_member(me);
    let mut later = state.memberships.iter().map(|(_, membership)| membership);

    // A node that only follows the root group has received only committed entries. It must keep them even if the leader
    // was restored from an older copy. This does not apply to other groups, where a first voter may have created its
    // log without `genesis`.
    let never_voted = state.group == GroupId::ROOT
        && state.genesis.voters().is_empty()
        && !is_member(&membership_at_start(state))
        && !later.any(is_member);
    let committed =
        if never_voted { state.runs.last_index() } else { newest_state(state).unwrap_or_default() };

    Restored {
        hard_state: state.hard_state,
        log: state.runs.clone(),
        memberships: state.memberships.clone(),
        doubt: state.doubt,
        committed,
    }
}

/// If the latest membership is that of a [recovery](crate::recovery::Recovery): the members before it whose disks are
/// not given up.
pub(crate) fn former_members(state: &GroupState, wal: &Wal) -> Vec<NodeId> {
    let Some(((index, _), earlier)) = state.memberships.split_last() else { return Vec::new() };
    let term = |index| state.runs.term_at(index).unwrap_or_default().as_u64();
    if term(*index).saturating_sub(term(index.prev())) < Recovery::TERMS {
        return Vec::new();
    }

    let before = earlier.last().map_or_else(|| membership_at_start(state), |(_, before)| before.clone());
    let kept = before.replicas().filter(|replica| wal.peer_marks(replica.disk) != Some(LOST));
    kept.map(|replica| replica.node).collect()
}

/// The last entry of the newest state on disk.
fn newest_state(state: &GroupState) -> Option<LogIndex> {
    state.states.last().map(|state| state.last.index)
}

/// Logs that a recovered log is damaged, or still waits for a leader to send the entries that it once had.
pub(super) fn report_damage(state: &GroupState, wal: &Wal) {
    let GroupState { group, doubt, damage, .. } = state;
    let last = state.runs.last_id();

    if let (Some(damage), None) = (damage, doubt) {
        tracing::warn!(%group, %damage, "a file of this log is lost, but no entries are missing: check the disk");
    } else if let Some(damage) = damage {
        tracing::error!(
            %group, note = %String::from_utf8_lossy(&state.note), %damage, %last,
            "this log is damaged; the replica keeps the intact beginning, and it neither leads nor votes for shorter \
             logs until a leader has repaired it"
        );
    } else if wal.is_empty_after_removal(*group) {
        tracing::info!(%group, "this replica was removed earlier, and waits for a leader to send the log again");
    } else if doubt.is_some() {
        tracing::warn!(
            %group, %last,
            "this log still lacks entries that it had before damage or a removal of the replica, and waits for a leader"
        );
    }
}
