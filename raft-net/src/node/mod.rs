//! Many Raft groups on one node, without I/O. The contract stands at [`Node`].
//!
//! | file | what it does |
//! |---|---|
//! | `open.rs`, `close.rs` | the beginning and the end of a group here |
//! | `founding.rs` | the state that a typed group begins with |
//! | `receive.rs` | inputs from other nodes |
//! | `turn.rs` | serves the groups, hands out outputs |
//! | `group.rs`, `applier.rs`, `apply.rs`, `replicate.rs` | one group: its core, its state machine, its followers |
//! | `host.rs` | what the groups share |
//! | `request/` | commands, batches, queries and membership changes |
//! | `storage/` | writes, reads, snapshots and hole repair |
//! | `peer/` | liveness, delays and progress of other nodes |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Configuration, GroupId, NodeId, Raft, ReplicaId, Time};
use raft_wal::{GroupState, Space, Wal};

use crate::codec::MAX_PAYLOAD_BYTES;
use crate::metrics::busy::Busy;
use crate::metrics::counters::Counters;
use crate::metrics::load::{Load, Queue};
use crate::older_copy::OlderCopy;
use crate::request::ENVELOPE_BYTES;

mod applier;
mod apply;
mod close;
mod founding;
mod group;
mod host;
mod limits;
mod mutant;
mod open;
mod output;
mod peer;
mod receive;
mod replicate;
mod request;
mod status;
mod storage;
mod turn;

pub(crate) use founding::{ADOPTED, GivenState};
pub use limits::Limits;
pub(crate) use limits::{DISK_STALL, SILENCE};
#[cfg(feature = "simulation")]
pub use mutant::Mutant;
#[cfg(not(feature = "simulation"))]
pub(crate) use mutant::Mutant;
pub(crate) use open::former_members;
pub use open::{GroupSpec, OpenGroupError};
pub use output::{Output, Ticket};
pub use peer::copy_budget::CopyRate;
pub(crate) use peer::inquiry::{Inquiry, Part, Report};
pub use peer::log_sync::LogSync;
pub use peer::progress::Question;
pub use peer::release::Release;
pub use peer::throttles::Throttle;
pub(crate) use request::commands::Route;
pub(crate) use request::leader_types::Caller;
pub use status::{GroupStatus, Health, NodeStatus};
pub(crate) use storage::load::read_state;
pub use storage::log_reads::{LogRead, LogReadDone};
pub use storage::state_work::{StateWork, StateWorkDone};

use group::Group;
use host::Host;
use peer::campaign_queue::Campaigns;
use storage::disk::Disk;

/// The most groups that one tick, and one pump, serves. Thousands of groups may wake at once. The node must read the
/// answers to what some of them have sent before the others send, or it would read ever older answers.
const GROUPS_AT_ONCE: usize = 256;
/// Why the group of an admitted request is open.
const ADMITTED: &str = "only requests to open groups are admitted";
/// Why the group of a pending request is open.
const ENDS_WITH_GROUP: &str = "a group that is removed ends its requests";

/// How to make a node.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The node's id.
    pub id: NodeId,
    /// A random number, different in each run of the process. It keeps the request ids of two runs apart.
    pub boot: u64,
    /// Seeds the random part of election timeouts.
    pub seed: u64,
    /// Timeouts and windows of all groups.
    pub raft: raft_core::Options,
    /// Bounds of the node.
    pub limits: Limits,
}

/// A node without its I/O: many groups, one log, one stream of frames to each connected node.
///
/// It owns no socket, thread or clock, and no method waits for a file. Its *driver* owns those: the runtime of this
/// crate, or a simulator. The driver works in turns:
///
/// 1. **Hand in what has happened**, in any number and order:
///    - connections: [`connected`](Self::connected), [`disconnected`](Self::disconnected), [`receive`](Self::receive),
///      [`receiving`](Self::receiving), [`send_capacity`](Self::send_capacity);
///    - finished work: [`disk_done`](Self::disk_done), [`read_done`](Self::read_done),
///      [`state_done`](Self::state_done), [`maintained`](Self::maintained), [`disk_space`](Self::disk_space);
///    - the time: [`tick`](Self::tick), when [`next_deadline`](Self::next_deadline) has come;
///    - requests, each with a new [`Ticket`]: [`submit`](Self::submit), [`propose`](Self::propose),
///      [`query`](Self::query), [`change_membership`](Self::change_membership),
///      [`transfer_leadership`](Self::transfer_leadership), [`remove_group`](Self::remove_group). Only
///      [`open_group`](Self::open_group) answers at once.
/// 2. **Call [`pump`](Self::pump) once.** The node turns all of that into outputs. The more was handed in, the more one
///    flush of the disk covers.
/// 3. **Carry out every [`Output`]** that [`poll_output`](Self::poll_output) returns.
///    [`publish`](Self::publish) copies the new state of the groups.
///
/// # What the driver owes the node
///
/// - **Time** never goes back.
/// - **Writes** are executed in order. Report a round only when all its requests have succeeded. If one fails, end the
///   process and do not retry: after a failed fsync the next one can succeed although the data is gone.
/// - **Reads** are run and reported. Until then their group waits.
/// - **Work on states** is run and reported. It includes applying entries, for a machine with a
///   [worker](crate::LogMachine::worker). If it fails, end the process.
/// - **Maintenance** is run and reported. If one fails, end the process.
/// - **Frames** may be dropped, but not changed. Hand in a frame only if it came from the node that it names as its
///   sender, and from the process with which that node has last [connected](Self::connected).
/// - **An older copy** of the data directory ends the process: see [`older_copy`](Self::older_copy).
///
/// # What the node promises
///
/// - A frame may leave at once, even before the writes that were output earlier are executed. The node holds back what
///   promises something that is not durable yet.
/// - Every ticket is answered once. For a command or batch, [`Outcome::Done`](crate::log_machine::Outcome::Done) means
///   that a majority of the voters has it on disk, and that the state machine on this node has applied it.
pub struct Node {
    options: NodeOptions,
    me: ReplicaId,
    wal: Wal,
    /// Logs that were found on disk and whose groups have not been opened yet.
    recovered: BTreeMap<GroupId, GroupState>,
    groups: BTreeMap<GroupId, Group>,
    closing: Vec<close::Closing>,
    /// The number of groups that were closed so far.
    closed: u64,
    /// Whether any group has had a worker.
    has_workers: bool,
    host: Host,
    disk: Disk,
    /// Groups that the next pump serves, because something happened to them or they have work left.
    ready: BTreeSet<GroupId>,
    /// The group with which the next pump begins, so that no group is always last.
    next_served: GroupId,
    /// The number of groups opened so far.
    opened: u64,
    /// The number of connections so far.
    connections: u64,
    /// When each group needs its next tick. A group is listed at most once, at its `timer`.
    timers: BTreeSet<(Time, GroupId)>,
    campaigns: Campaigns,
    /// Groups that have not been told yet whether these nodes live.
    reports: BTreeSet<(NodeId, GroupId)>,
    ping_at: Time,
    /// When leaders here compare their members again.
    compare_at: Time,
    mark_at: Option<Time>,
    /// When the node reads old entries again.
    scrub_at: Time,
    last_sequence: u64,
    last_read: u64,
    last_change: u64,
    is_stopping: bool,
    /// The free space on the disk when it was last reported.
    space: Option<Space>,
    /// While the disk is full, when its leaders next try a leadership transfer.
    full_disk_transfer_at: Time,
    /// When those leaders next try a transfer to a replica with free disk space.
    transfer_to_free_space_at: Time,
    older_copy: Option<OlderCopy>,
    questions: peer::progress::Questions,
    inquiries: peer::inquiry::Inquiries,
    last_states: storage::last_states::LastStates,
    /// What is known about the machines of the groups that are about to open.
    given: BTreeMap<GroupId, GivenState>,
    /// When the root group first opened, which is when this run of the node began to connect to its cluster.
    joined_at: Option<Time>,
}

impl Node {
    /// Makes a node from an opened log and the groups recovered from it. A group takes part only after
    /// [`Node::open_group`].
    ///
    /// [`Limits::command_bytes`] is lowered to what an entry of the log and a frame can hold.
    pub fn new(mut options: NodeOptions, mut wal: Wal, recovered: Vec<GroupState>) -> Self {
        let entry_bytes = usize::try_from(wal.max_entry_bytes()).unwrap_or(usize::MAX).min(MAX_PAYLOAD_BYTES);
        let command_bytes = &mut options.limits.command_bytes;
        *command_bytes = entry_bytes.saturating_sub(ENVELOPE_BYTES).min(*command_bytes);

        recovered.iter().for_each(|state| open::report_damage(state, &wal));
        Self {
            me: ReplicaId::new(options.id, wal.identity().disk),
            host: Host::new(
                options.id,
                options.boot,
                wal.batch(),
                limits::RETRY_INTERVAL,
                options.raft.election_timeout,
            ),
            wal,
            recovered: recovered.into_iter().map(|state| (state.group, state)).collect(),
            groups: BTreeMap::new(),
            closing: Vec::new(),
            closed: 0,
            has_workers: false,
            disk: Disk::default(),
            ready: BTreeSet::new(),
            next_served: GroupId::ROOT,
            opened: 0,
            connections: 0,
            timers: BTreeSet::new(),
            campaigns: Campaigns::new(options.seed),
            reports: BTreeSet::new(),
            ping_at: Time::ZERO,
            compare_at: Time::ZERO,
            mark_at: None,
            scrub_at: Time::ZERO,
            last_sequence: 0,
            // Each boot numbers its reads and changes from a different start, so that a late reply to the previous boot
            // matches no current request.
            last_read: options.boot,
            last_change: options.boot,
            is_stopping: false,
            space: None,
            full_disk_transfer_at: Time::ZERO,
            transfer_to_free_space_at: Time::ZERO,
            older_copy: None,
            questions: peer::progress::Questions::default(),
            inquiries: peer::inquiry::Inquiries::new(options.boot),
            last_states: storage::last_states::LastStates::default(),
            given: BTreeMap::new(),
            joined_at: None,
            options,
        }
    }

    /// This node and its disk.
    pub fn replica(&self) -> ReplicaId {
        self.me
    }

    /// A connected node with its disk; also this node.
    pub fn peer(&self, node: NodeId) -> Option<ReplicaId> {
        let peer = self.host.peers.get(&node).map(|peer| peer.replica);
        peer.or_else(|| (node == self.me.node).then_some(self.me))
    }

    /// The log. A driver uses it for what concerns the disk as a whole: its identity, its marks, and closing it.
    pub fn wal_mut(&mut self) -> &mut Wal {
        &mut self.wal
    }

    /// Gives the node a monotonic clock, with which it bounds how long a group applies entries on its thread.
    pub(crate) fn set_clock(&mut self, clock: fn() -> Duration) {
        self.host.clock = Some(clock);
    }

    /// Whether [`Node::publish`] has changed the leadership of a replica here since the last call.
    pub(crate) fn take_leadership_change(&mut self) -> bool {
        std::mem::take(&mut self.host.has_leadership_changed)
    }

    /// The number of the last command that was submitted here.
    #[cfg(feature = "testing")]
    pub(crate) fn last_sequence(&self) -> u64 {
        self.last_sequence
    }

    /// The last entry that a group has applied. `None` while another thread works with its machine, and once it is fenced.
    #[cfg(feature = "testing")]
    pub(crate) fn applied(&self, group: GroupId) -> Option<raft_core::LogIndex> {
        let group = self.groups.get(&group).filter(|group| group.core.fault().is_none())?;
        group.applier.is_idle().then(|| group.applier.applied())
    }

    #[cfg(feature = "simulation")]
    #[doc(hidden)]
    pub fn put_back(&mut self, mutant: Option<Mutant>) {
        self.host.mutant = mutant;
    }

    /// Returns the first rule that the budget for copies breaks.
    #[cfg(feature = "simulation")]
    #[doc(hidden)]
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        self.host.copies.check_invariants()
    }

    pub(crate) fn has(&self, mutant: Mutant) -> bool {
        self.host.has(mutant)
    }

    /// The term in which this node leads a group, and has applied the entries of all earlier leaders.
    #[cfg(feature = "testing")]
    pub(crate) fn serving_term(&self, group: GroupId) -> Option<raft_core::Term> {
        let status = self.groups.get(&group)?.status();
        (status.serving && status.fenced.is_none()).then_some(status.term)
    }

    /// Lets a node without a root group behave as one that has just joined its cluster.
    #[cfg(feature = "testing")]
    pub(crate) fn join_without_root(&mut self, now: Time) {
        self.joined_at = Some(now);
    }

    /// The voter to which a leader has begun to hand over for its higher priority, since the last call.
    #[cfg(feature = "testing")]
    pub(crate) fn take_preferred(&mut self, group: GroupId) -> Option<NodeId> {
        self.groups.get_mut(&group)?.standings.preferred.take()
    }

    /// The newest version that a group may write.
    #[cfg(feature = "testing")]
    pub(crate) fn admitted_version(&self, group: GroupId) -> u32 {
        self.groups.get(&group).map_or(0, |group| group.versions.admitted)
    }

    pub(crate) fn has_workers(&self) -> bool {
        self.has_workers
    }

    /// The health of a replica on this node. See [`NodeHandle::health`](crate::NodeHandle::health).
    pub fn health(&self, now: Time, group: GroupId) -> Option<Health> {
        let group = self.groups.get(&group)?;
        let freshness = group.freshness(&self.host, now);

        Some(Health {
            is_loaded: group.is_loaded(&freshness),
            staleness: freshness.staleness(now),
            write_version: group.versions.admitted,
            applied: group.applier.applied(),
            last_contact: group.contact(&self.host, now).map(|at| now.since(at)),
            fenced: group
                .core
                .fault()
                .map(|fault| group.failure.clone().unwrap_or_else(|| fault.to_string())),
            snapshot_failure: group.snapshots.failure.clone(),
            last_sync: group.log_syncs.completed(),
        })
    }

    /// The last round of the log that was submitted, with all that the groups have decided so far.
    pub(crate) fn last_round(&mut self, now: Time) -> raft_wal::Round {
        self.write_batch(now);
        self.disk.last
    }

    /// Lets the counters report the busy time that a runtime measures. Call it before [`Node::counters`].
    pub(crate) fn set_busy(&mut self, busy: Arc<Busy>) {
        self.host.counters = Arc::new(Counters { busy, ..Counters::default() });
    }

    /// The counters, to which the runtime adds what it sees.
    pub(crate) fn counters(&self) -> Arc<Counters> {
        self.host.counters.clone()
    }

    /// The load of the node, without the queues of the runtime.
    pub(crate) fn load(&self, now: Time) -> Load {
        let limits = &self.options.limits;
        let (journal, journal_limit) = self.wal.journal_bytes();

        Load {
            groups: self.groups.len(),
            led: self.host.led.len(),
            space: self.space,
            room: self.disk_room(),
            is_disk_stalled: self.disk.is_stalled(now),
            queues: vec![
                Queue::bytes(
                    "disk",
                    self.wal.unwritten_bytes() + self.host.batch_bytes,
                    limits.unwritten_bytes,
                ),
                Queue::bytes("journal", journal as usize, journal_limit as usize),
                Queue::items("pending", self.host.requests.len(), limits.pending_requests),
            ],
        }
    }

    /// The log of a group that was found on disk and has not been opened yet.
    pub fn recovered(&self, group: GroupId) -> Option<&GroupState> {
        self.recovered.get(&group)
    }

    /// The Raft core of an open group.
    pub fn core(&self, group: GroupId) -> Option<&Raft> {
        self.groups.get(&group).map(|g| &g.core)
    }

    /// The voters of a group, unless they are changing. `None` also while this node does not know yet that the latest change
    /// is committed: until then, the former voters may be needed to elect a leader.
    pub fn settled_voters(&self, group: GroupId) -> Option<&Configuration> {
        let core = self.core(group)?;
        let membership = core.membership();
        let is_settled = !membership.is_joint() && core.membership_index() <= core.commit();
        is_settled.then(|| membership.voters())
    }

    /// The outgoing queue of a peer has room for this many frames and bytes. Report it before each pump in which it may
    /// have changed.
    pub fn send_capacity(&mut self, node: NodeId, frames: usize, bytes: usize) {
        if let Some(peer) = self.host.peers.get_mut(&node) {
            peer.set_room(frames, bytes);
            if peer.has_much_room() {
                self.ready.append(&mut peer.blocked);
                self.next_served = peer.next_in_turn.take().unwrap_or(self.next_served);
            }
        }
    }

    /// The queue to `node` had no room for a frame that says who leads `group`. Nothing else would repeat it.
    pub fn announcement_dropped(&mut self, node: NodeId, group: GroupId) {
        if let Some(peer) = self.host.peers.get_mut(&node) {
            peer.announcements.insert(group);
        }
    }

    /// Lets a group take a snapshot of what it has applied, however short its log is. [`GroupStatus::snapshot`] shows
    /// when it is there.
    pub fn take_snapshot(&mut self, group: GroupId) {
        if let Some(open) = self.groups.get_mut(&group) {
            open.snapshots.is_requested = true;
            self.ready.insert(group);
        }
    }

    /// Takes a step towards dropping the whole log of a group. See
    /// [`Logs::discard_log`](crate::log_machine::Logs::discard_log).
    pub fn discard_log(&mut self, group: GroupId) {
        if let Some(open) = self.groups.get_mut(&group) {
            open.snapshots.is_discard_requested = true;
            self.ready.insert(group);
        }
    }

    /// Whether all writes are durable.
    pub fn is_disk_idle(&self) -> bool {
        self.wal.is_idle()
    }

    /// Replaces the throttles of this node. See
    /// [`Placement::throttle_learners`](crate::log_machine::Placement::throttle_learners).
    pub fn throttle_learners(&mut self, now: Time, throttles: Vec<Throttle>) {
        self.ready.extend(self.host.throttles.replace(now, throttles));
    }

    /// See [`Placement::set_copy_rate`](crate::log_machine::Placement::set_copy_rate).
    pub fn set_copy_rate(&mut self, now: Time, rate: CopyRate) {
        self.host.copies.set(now, rate, &mut self.ready);
    }

    /// See [`Placement::waiting_copies`](crate::log_machine::Placement::waiting_copies).
    pub fn waiting_copies(&self) -> BTreeSet<GroupId> {
        self.host.copies.waiting().chain(self.host.throttles.waiting()).collect()
    }
}
