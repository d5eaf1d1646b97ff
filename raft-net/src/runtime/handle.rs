//! The embedding API: a handle to a running node.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{DiskId, GroupId, LogId, MembershipChange, NodeId, ReplicaId, Time};
use raft_wal::{DiskRequest, Fs, LogReader};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::address::HostPort;
use crate::metrics::counters::Counters;
use crate::node::{GroupSpec, Node, NodeStatus, OpenGroupError};
use crate::older_copy::LOST;
use crate::outcome::{Consistency, Outcome, Refusal, RequestError, UnknownReason};
use crate::runtime::calls::Calls;
use crate::runtime::cuts::Cut;
use crate::runtime::event::InlineTurns;
use crate::runtime::foreign::Foreign;
use crate::runtime::inbox::{Inbox, Request, Write};
use crate::runtime::proposal::{Proposal, ProposeOptions};
use crate::runtime::reports::Reports;
use crate::schema;
use crate::tls::certificates::Certificates;

/// How many groups [`NodeHandle::hand_over`] hands over at the same time.
const TRANSFERS_AT_ONCE: usize = 64;

/// A log that was on the disk when the node started.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundLog {
    /// The group.
    pub group: GroupId,
    /// The label that the group was created with.
    pub note: Bytes,
    /// Whether the group has gone on with this copy alone ([`recover_log`](crate::recover_log)), and no other replica has
    /// joined it since. If the group has moved to other nodes before, do not open it: it would have two leaders. So ask the
    /// other replicas first, except for those on [`NodeHandle::lost_disks`].
    pub is_alone: bool,
}

/// A handle to a running node. Clones are cheap and can be used from any task.
///
/// Every request ends with one [`Outcome`] within its `timeout`, unless a [`LogMachine`](crate::LogMachine) keeps the node's
/// thread busy for longer. While the disk is behind, commands and batches wait in the node, in order. If too many wait there, the callers
/// wait for room.
#[derive(Clone)]
pub struct NodeHandle {
    pub(crate) replica: ReplicaId,
    pub(crate) address: SocketAddr,
    pub(crate) inbox: Inbox,
    pub(crate) inline: Arc<dyn InlineTurns>,
    /// Whether the node belongs to its cluster and has opened the root group.
    pub(crate) is_formed: watch::Receiver<bool>,
    pub(crate) status: Arc<RwLock<NodeStatus>>,
    pub(crate) changes: watch::Receiver<u64>,
    pub(crate) leaderships: watch::Receiver<()>,
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) foreign: Arc<Foreign>,
    pub(crate) reports: Arc<Reports>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) founders: Arc<[NodeId]>,
    pub(crate) certificates: Option<Arc<Certificates>>,
    pub(crate) found: Arc<[FoundLog]>,
    pub(crate) removed: Arc<[GroupId]>,
    /// Carries no value. It closes when the node has ended.
    pub(crate) ended: CancellationToken,
}

// Promised to embedders, so it must not depend on the channels inside.
impl std::panic::UnwindSafe for NodeHandle {}
impl std::panic::RefUnwindSafe for NodeHandle {}

impl std::fmt::Debug for NodeHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeHandle")
            .field("replica", &self.replica)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl NodeHandle {
    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.replica.node
    }

    /// The node and its disk, as configurations of groups name them.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Where the node listens for other nodes.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The most bytes of commands and batches that wait for the node: see [`NodeBuilder::queue_bytes`](crate::NodeBuilder::queue_bytes).
    pub fn queue_bytes(&self) -> usize {
        self.inbox.bytes()
    }

    /// The nodes of other clusters that this one has refused in the last 10 seconds, sorted. At most 16.
    pub fn foreign_nodes(&self) -> Vec<NodeId> {
        self.foreign.nodes(Instant::now())
    }

    // Requests.

    /// Replicates a command and returns the response of the state machine on this node.
    ///
    /// Any member or learner of the group takes it and forwards it to the leader. If there is none, or if the leader
    /// changes, the node tries again until `timeout`. The command is applied at most once.
    ///
    /// While the cluster forms, a command for the root group waits. If the cluster does not form within `timeout`,
    /// [`Refusal::Forming`] names the founders that are missing.
    pub async fn submit(&self, group: GroupId, command: Bytes, timeout: Duration) -> Outcome {
        let timeout = match self.wait_until_formed(group, timeout).await {
            Ok(rest) => rest,
            Err(refusal) => return Outcome::Refused(refusal),
        };
        let (shares, timeout) = match self.inbox.reserve(command.len(), timeout).await {
            Ok(room) => room,
            Err(refusal) => return Outcome::Refused(refusal),
        };
        let send = |answer| {
            Request::Submit(Write { group, payload: command, timeout, answer, guard: None, _shares: shares })
        };
        self.request(send).await
    }

    /// Replicates a record batch. Only the leader takes it; other nodes refuse it and name the leader. A
    /// [`StateMachine`](crate::StateMachine) takes no batches: use [`Group::submit`](crate::Group::submit) for it.
    ///
    /// The node does not retry it. A client may, because a batch carries its own producer id and sequence number.
    pub async fn propose(&self, group: GroupId, batch: Bytes, timeout: Duration) -> Outcome {
        self.start_propose(group, batch, timeout).await.outcome().await
    }

    /// Like [`NodeHandle::propose`], but returns as soon as the batch has its place in the node. Batches are appended
    /// in the order in which these calls return.
    pub async fn start_propose(&self, group: GroupId, batch: Bytes, timeout: Duration) -> Proposal {
        self.start_propose_with(group, batch, timeout, ProposeOptions::default()).await
    }

    /// Reads the state machine on this node. With [`Consistency::Linearizable`], the leader first confirms that its
    /// state is new enough. A query of the root group waits while the cluster forms, as in [`NodeHandle::submit`].
    pub async fn query(
        &self,
        group: GroupId,
        query: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Outcome {
        let timeout = match self.wait_until_formed(group, timeout).await {
            Ok(rest) => rest,
            Err(refusal) => return Outcome::Refused(refusal),
        };
        self.request(|answer| Request::Query { group, query, consistency, timeout, answer }).await
    }

    /// Changes the members of a group, one change at a time. To add, replace or remove one voter, use
    /// [`NodeHandle::add_voter`] and [`NodeHandle::remove_voter`], which also wait until that is complete.
    ///
    /// Any member or learner of the group takes the change and forwards it to the leader. While there is none, the
    /// change waits.
    ///
    /// Before you add a node, it must have opened the group with an empty [`GroupSpec::genesis`]. The nodes must admit
    /// each other ([`NodeConfig::admit_learners`](crate::NodeConfig::admit_learners)).
    ///
    /// - *Done*: the change is committed. A new learner becomes a voter by itself once it has caught up, and replaces
    ///   the voter that the change names. [`NodeHandle::membership`] shows it.
    /// - *Refused*: nothing changes. [`Refusal::Change`] says why.
    /// - *Unknown*: the change may still happen, for example because the leader was replaced before it answered.
    ///   [`NodeHandle::membership`] shows whether it does.
    ///
    /// A leader that is removed hands leadership over first, and still answers.
    pub async fn change_membership(
        &self,
        group: GroupId,
        change: MembershipChange,
        timeout: Duration,
    ) -> Outcome {
        self.request(|answer| Request::Change { group, change, timeout, answer }).await
    }

    /// Hands leadership to the voter on node `to`, or to the one with the most complete log. Only the leader does it;
    /// other nodes refuse and name the leader.
    ///
    /// - *Done*: this node has stopped leading. Normally the chosen voter wins the election that follows.
    ///   [`NodeHandle::leader`] shows it.
    /// - *Refused*: this node still leads. [`Refusal::Transfer`] or [`Refusal::NotHandedOver`] says why.
    /// - *Unknown*: this node may have stopped leading.
    pub async fn transfer_leadership(
        &self,
        group: GroupId,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Outcome {
        self.request(|answer| Request::Transfer { group, to, timeout, answer }).await
    }

    /// Hands leadership of all groups that this node leads to other voters. Call it before [`stop`](Self::stop), so that the
    /// groups need not notice that their leader is gone. Takes at most `timeout`, and returns how many groups this node still
    /// leads, for example because no other voter answers.
    pub async fn hand_over(&self, timeout: Duration) -> usize {
        let led = |status: &NodeStatus| -> Vec<GroupId> {
            let led = status.groups.iter().filter(|(_, group)| group.leader == Some(self.id()));
            led.filter(|(_, group)| group.fenced.is_none()).map(|(id, _)| *id).collect()
        };
        let groups = self.read_status(led);
        let handing_over = async {
            let mut transfers = JoinSet::new();
            for group in groups {
                if transfers.len() >= TRANSFERS_AT_ONCE {
                    transfers.join_next().await;
                }
                let handle = self.clone();
                transfers.spawn(async move { handle.transfer_leadership(group, None, timeout).await });
            }
            while transfers.join_next().await.is_some() {}
        };
        let _ = tokio::time::timeout(timeout, handing_over).await;
        self.read_status(led).len()
    }

    async fn request(&self, request: impl FnOnce(oneshot::Sender<Outcome>) -> Request) -> Outcome {
        let (answer, outcome) = oneshot::channel();
        match self.inbox.send(request(answer)).await {
            Ok(()) => outcome.await.unwrap_or(Outcome::Unknown(UnknownReason::Stopped)),
            Err(_) => Outcome::Refused(Refusal::Stopping),
        }
    }

    /// Waits until this node hosts the root group, if the request is for that group. Returns what is left of `timeout`.
    async fn wait_until_formed(&self, group: GroupId, timeout: Duration) -> Result<Duration, Refusal> {
        if group != GroupId::ROOT {
            return Ok(timeout);
        }
        let began = Instant::now();
        let mut is_formed = self.is_formed.clone();
        match tokio::time::timeout(timeout, is_formed.wait_for(|is_formed| *is_formed)).await {
            Ok(Ok(_)) => Ok(timeout.saturating_sub(began.elapsed())),
            Ok(Err(_)) => Err(Refusal::Stopping),
            Err(_) => Err(Refusal::Forming { waiting_for: self.waiting_for() }),
        }
    }

    // Groups and nodes.

    /// The groups that were on the disk when this node started, without the root group. To take part in them, open them
    /// again.
    pub fn found_on_disk(&self) -> &[FoundLog] {
        &self.found
    }

    /// The groups that had been removed from the disk when this node started, and had not returned. Sorted.
    ///
    /// The disk has never held a group that is neither here nor in [`Self::found_on_disk`]. So it has given no vote there,
    /// and may begin that log as one of its first voters, however late. This does not hold for a restored backup.
    pub fn removed_from_disk(&self) -> &[GroupId] {
        &self.removed
    }

    /// The disks of other nodes that an operator has given up with [`recover_log`](crate::recover_log) on this disk. Empty if
    /// the node has stopped.
    pub async fn lost_disks(&self) -> BTreeSet<DiskId> {
        let lost = |node: &mut Node, _| {
            let peers = node.wal_mut().peers().filter(|(_, marks)| *marks == LOST);
            peers.map(|(disk, _)| disk).collect()
        };
        self.look(lost).await.unwrap_or_default()
    }

    /// Opens a group whose state machine sees the whole log: from its log on disk, or as a new group with the first
    /// voters `spec.genesis`. Returns a reader of its log.
    ///
    /// # Errors
    /// See [`OpenGroupError`]. Nothing has changed then.
    pub async fn open_log(&self, spec: GroupSpec) -> Result<LogReader, OpenGroupError> {
        let (answer, opened) = oneshot::channel();
        match self.inbox.send(Request::Open { spec, answer }).await {
            Ok(()) => opened.await.unwrap_or(Err(OpenGroupError::Stopping)),
            Err(_) => Err(OpenGroupError::Stopping),
        }
    }

    /// Removes a group and its log from this node. Durable on return, unless the node is stopping: then the next start
    /// finds the log again. Do not remove the root group: stop the node instead.
    ///
    /// Call it only after the deletion of exactly this group is committed, or after [`Self::remove_voter`] of this node: a
    /// majority of removed replicas loses the group.
    ///
    /// The disk remembers that it has lost these entries, so a new group with the same id would elect no leader. Give that
    /// one another incarnation ([`GroupId::new`]).
    pub async fn remove_group(&self, group: GroupId) {
        let (answer, removed) = oneshot::channel();
        if self.inbox.send(Request::Remove { group, answer }).await.is_ok() {
            let _ = removed.await;
            self.remove_schema(group).await;
        }
    }

    /// Removes the schema file of a group that is gone. One that is left behind does no harm.
    async fn remove_schema(&self, group: GroupId) {
        let fs = self.fs.clone();
        let removal = self.look(move |node, _| {
            let path = schema::path(node.wal_mut().dir(), group);
            let remove = move || {
                fs.len(&path).and_then(|_| fs.execute(&DiskRequest::RemoveFile { path: path.into() }))
            };
            (!node.wal_mut().contains(group)).then(|| tokio::task::spawn_blocking(remove))
        });
        if let Some(removal) = removal.await.flatten() {
            let _ = removal.await;
        }
    }

    /// Removes the log of an open group that goes on without this node. Returns whether it is gone.
    ///
    /// `committed` has the term and the commit index of a leader whose [members](crate::Progress::members) are others. If the log
    /// here has a later entry, that answer is out of date: the group may have added this node again. Then the log stays.
    pub async fn remove_replica(&self, group: GroupId, committed: LogId) -> bool {
        let (answer, removed) = oneshot::channel();
        let is_sent = self.inbox.send(Request::RemoveReplica { group, committed, answer }).await.is_ok();
        let is_removed = is_sent && removed.await.is_ok();
        self.remove_schema(group).await;
        is_removed
    }

    /// Lets a group on this node take a snapshot of what it has applied, however short its log is. Normally it does so by
    /// itself as the log grows ([`NodeBuilder::snapshot_interval`](crate::NodeBuilder::snapshot_interval)).
    /// [`GroupStatus::snapshot`](crate::GroupStatus::snapshot) shows when the snapshot is there.
    pub async fn take_snapshot(&self, group: GroupId) {
        self.look(move |node, _| node.take_snapshot(group)).await;
    }

    /// Takes a step towards dropping the whole log of a group on this node, with its segment files: the first call takes a
    /// snapshot, and a later one drops the log before it. Repeat the call until
    /// [`GroupStatus::start`](crate::GroupStatus::start) has advanced. The group then has only that one snapshot.
    ///
    /// Does nothing while an entry is not applied, or while a follower or a reader
    /// ([`LogMachine::needs_from`](crate::LogMachine::needs_from)) needs one.
    pub async fn discard_log(&self, group: GroupId) {
        self.look(move |node, _| node.discard_log(group)).await;
    }

    /// Lets the next entry of a group on this node begin a new segment file: see [`raft_wal::Wal::roll_segment`].
    pub async fn roll_segment(&self, group: GroupId) {
        self.look(move |node, _| node.wal_mut().roll_segment(group)).await;
    }

    /// Chooses the size at which a group on this node begins a new segment file, in bytes. `None` means that of the log's
    /// options. The node forgets the choice when it stops.
    pub async fn set_segment_bytes(&self, group: GroupId, bytes: Option<u64>) {
        self.look(move |node, _| node.wal_mut().set_segment_bytes(group, bytes)).await;
    }

    /// Keeps the log of an open group on this node short, in segment files of at most `segment_bytes`. The log then holds about
    /// one segment more than its readers ([`LogMachine::needs_from`](crate::LogMachine::needs_from)) need, or three segments if
    /// they need only the state. That costs a snapshot for each segment, unless those would take more space than they free.
    /// Segments end earlier as the disk fills. The node forgets the choice when the group is removed or the node stops.
    pub async fn trim_log(&self, group: GroupId, segment_bytes: u64) {
        self.look(move |node, _| node.trim_log(group, segment_bytes)).await;
    }

    /// Keeps so many free bytes, besides the disk's reserve, for batches that [make room](crate::LogMachine::makes_room). Leaders
    /// on this node refuse other batches that would need them. Replaces the amount of an earlier call.
    /// Returns the same as [`space_left`](Self::space_left).
    pub async fn set_aside(&self, bytes: u64) -> Option<crate::Space> {
        let set = move |node: &mut Node, _| {
            node.set_aside(bytes);
            node.space_left()
        };
        self.look(set).await?
    }

    /// The space on the disk once all that this node has taken is written. `None` if it is unknown, or the node has stopped.
    pub async fn space_left(&self) -> Option<crate::Space> {
        self.look(|node, _| node.space_left()).await?
    }

    /// Loses messages between this node and another one from now on, or none if `cut` is `None`: for tests, and for people
    /// who want to see what a partition does. The cut ends with the process.
    pub async fn cut(&self, node: NodeId, cut: Option<Cut>) {
        let _ = self.inbox.send(Request::Cut { node, cut }).await;
    }

    /// Lets the node do nothing for a while, like a process that is stopped or a machine that swaps: for tests, and for
    /// people who want to see what that does. Requests wait, also [`NodeHandle::stop`].
    pub async fn pause(&self, time: Duration) {
        let _ = self.inbox.send(Request::Pause { time }).await;
    }

    /// Tells the node where another one listens, until it stops. The two then stay connected. With another address
    /// for the same node, it no longer calls the former one.
    ///
    /// Nodes find each other by themselves, unless you turn their [address book](crate::NodeBuilder::address_book) off. Then,
    /// for two nodes that are no founders and share a group, call this on both, after each start. Only the one with the lower
    /// id connects.
    pub async fn add_peer(&self, node: NodeId, address: HostPort) {
        let _ = self.inbox.send(Request::AddPeer { node, address }).await;
    }

    /// Tells the cluster where this node is reached from now on. Returns when a majority of the root group's voters has stored
    /// that.
    ///
    /// To move a node, start it at its new address with its data directory. It calls the others, and they learn the address
    /// that it [advertises by default](crate::NodeBuilder::advertised_address). Call this if that is the wrong one, for example
    /// on a founder whose list still has its old address. It holds after a restart, until the configured address changes.
    ///
    /// # Errors
    /// *Refused* if the node has no address book, or is stopping. *Unknown* after `timeout`: the node goes on advertising it.
    pub async fn advertise(&self, address: HostPort, timeout: Duration) -> Result<(), RequestError> {
        let (answer, stored) = oneshot::channel();
        self.inbox.send(Request::Advertise { address, answer }).await.map_err(|_| Refusal::Stopping)?;
        let stored =
            tokio::time::timeout(timeout, stored).await.map_err(|_| UnknownReason::TimedOut(timeout))?;
        Ok(stored.map_err(|_| UnknownReason::Stopped)??)
    }

    /// Takes a node that is gone for good out of the address books of all nodes, so that they stop calling it. If it still runs
    /// or returns, it enters itself again. An address in [`NodeConfig::founders`](crate::NodeConfig::founders) stays in use.
    pub async fn forget_peer(&self, node: NodeId) {
        let _ = self.inbox.send(Request::ForgetPeer { node }).await;
    }

    /// Names the right disks of nodes that do not vote in the root group. Replaces the names of an earlier call.
    ///
    /// Of two processes with one id, a node keeps the one that connected first. A process with the right disk takes its place.
    /// A node that is connected to another disk asks its address once a second whether the right one answers there.
    pub async fn prefer_disks(&self, replicas: Vec<ReplicaId>) {
        let _ = self.inbox.send(Request::Prefer { replicas }).await;
    }

    /// Names the nodes that should become members of groups. While this node leads such a group, it lists them as
    /// [behind](crate::NodeStatus::behind) until they are members. Replaces the names of an earlier call.
    pub async fn expect_members(&self, members: BTreeMap<GroupId, Vec<NodeId>>) {
        let _ = self.inbox.send(Request::Expect { members }).await;
    }

    /// Limits how fast this node, as a leader, sends entries to learners. An entry waits until all throttles that cover it
    /// allow it. Replaces the throttles of an earlier call, and is forgotten at a restart.
    pub async fn throttle_learners(&self, throttles: Vec<crate::Throttle>) {
        self.look(move |node, now| node.throttle_learners(now, throttles)).await;
    }

    /// Stops the node as soon as its pending writes are on disk. Its directory and its port are free on return.
    pub async fn stop(&self) {
        let (answer, stopped) = oneshot::channel();
        if self.inbox.send(Request::Stop { answer }).await.is_ok() {
            let _ = stopped.await;
        }
        self.ended().await; // A node that is closing its log already takes no request.
    }

    /// Waits until the node has ended, because of [`NodeHandle::stop`] or because its disk has failed, or after a
    /// [panic](crate::LogMachine#panics) of a state machine or of a task that the node needs. Its directory and its port
    /// are free then.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Reads something of the node. `None` if it has stopped.
    pub(crate) async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&mut Node, Time) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, seen) = oneshot::channel();
        let look = Box::new(move |node: &mut Node, now| drop(answer.send(look(node, now))));
        self.inbox.send(Request::Look(look)).await.ok()?;
        seen.await.ok()
    }
}
