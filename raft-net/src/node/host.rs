//! The parts of a node that its groups share: connections, requests, and the next round of the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{BootId, GroupId, NodeId, ReplicaId, Term, Time};
use raft_wal::{Batch, Entry};

use crate::control::ControlMessage;
use crate::frame::{Frame, FrameBody};
use crate::metrics::counters::Counters;
use crate::node::mutant::Mutant;
use crate::node::output::{Output, Ticket};
use crate::node::peer::congestion::Congestion;
use crate::node::peer::copy_budget::CopyBudget;
use crate::node::peer::delays::Delays;
use crate::node::peer::neighbours::Neighbours;
use crate::node::peer::throttles::Throttles;
use crate::node::request::leader_types::LeaderTypes;
use crate::node::request::requests::{Pending, Requests};
use crate::node::storage::disk::Owed;
use crate::node::storage::lanes::StateWorks;
use crate::node::storage::log_reads::LogReads;
use crate::node::storage::space_state::{Pace, Rooms};
use crate::outcome::Outcome;
use crate::request::Origin;

/// The most groups, on this node or elsewhere, whose leader a node remembers.
const MAX_LEADERS: usize = 1 << 20;

/// The node, as its groups see it.
pub(crate) struct Host {
    pub(crate) id: NodeId,
    /// See [`Origin::boot`].
    pub(crate) boot: u64,
    /// Writes for the next round of the log.
    pub(crate) batch: Batch,
    /// Bytes of the entries in `batch`.
    pub(crate) batch_bytes: usize,
    /// Who must hear that `batch` is durable.
    pub(crate) owed: Vec<Owed>,
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    pub(crate) neighbours: Neighbours,
    pub(crate) delays: Delays,
    /// Whether the link to any peer extends timers.
    pub(crate) is_congested: bool,
    /// The usual time of a flush if this node's disk is slow, and otherwise zero.
    pub(crate) slow_flush: Duration,
    /// Nodes whose disks had no room for records when they last said so, connected or not.
    pub(crate) full: BTreeSet<NodeId>,
    pub(crate) rooms: Rooms,
    pub(crate) pace: Pace,
    /// The groups that this node leads.
    pub(crate) led: BTreeSet<GroupId>,
    pub(crate) outputs: VecDeque<Output>,
    /// An empty list, whose memory the leaders reuse for their followers.
    pub(crate) followers: Vec<NodeId>,
    pub(crate) requests: Requests,
    pub(crate) reads: LogReads,
    pub(crate) states: StateWorks,
    pub(crate) throttles: Throttles,
    pub(crate) copies: CopyBudget,
    /// The leader of each group, with the highest term heard of.
    pub(crate) leaders: BTreeMap<GroupId, (Term, NodeId)>,
    pub(crate) leader_types: LeaderTypes,
    /// The members that are behind, as that leader says. Groups without any are not listed.
    pub(crate) behind: BTreeMap<GroupId, Vec<NodeId>>,
    /// The nodes that should hold each group, and may not be members yet.
    pub(crate) expected: BTreeMap<GroupId, Vec<NodeId>>,
    /// Groups that have changed since the status was last published.
    pub(crate) unpublished: BTreeSet<GroupId>,
    /// Whether something has happened that callers may wait for, and that the status does not show.
    pub(crate) has_news: bool,
    /// The priorities of the replicas here, also of those that are not open. Only those that differ from the default.
    pub(crate) priorities: BTreeMap<GroupId, u8>,
    /// See [`Node::set_write_version`](crate::sans_io::Node::set_write_version).
    pub(crate) write_version: u32,
    pub(crate) mutant: Option<Mutant>,
    /// Whether a replica here has begun or ceased to serve, was fenced, or is gone.
    pub(crate) has_leadership_changed: bool,
    /// See [`Node::set_clock`](crate::sans_io::Node::set_clock).
    pub(crate) clock: Option<fn() -> Duration>,
    pub(crate) counters: Arc<Counters>,
}

impl Host {
    pub(crate) fn new(
        id: NodeId,
        boot: u64,
        batch: Batch,
        retry_interval: Duration,
        election_timeout: Duration,
    ) -> Self {
        Self {
            id,
            boot,
            batch,
            batch_bytes: 0,
            owed: Vec::new(),
            peers: BTreeMap::new(),
            neighbours: Neighbours::default(),
            delays: Delays::new(election_timeout),
            is_congested: false,
            slow_flush: Duration::ZERO,
            full: BTreeSet::new(),
            rooms: Rooms::default(),
            pace: Pace::default(),
            led: BTreeSet::new(),
            outputs: VecDeque::new(),
            followers: Vec::new(),
            requests: Requests::new(retry_interval),
            reads: LogReads::default(),
            states: StateWorks::default(),
            throttles: Throttles::default(),
            copies: CopyBudget::default(),
            leaders: BTreeMap::new(),
            leader_types: LeaderTypes::default(),
            behind: BTreeMap::new(),
            expected: BTreeMap::new(),
            unpublished: BTreeSet::new(),
            has_news: false,
            priorities: BTreeMap::new(),
            write_version: u32::MAX,
            mutant: None,
            has_leadership_changed: false,
            clock: None,
            counters: Arc::default(),
        }
    }

    pub(crate) fn has(&self, mutant: Mutant) -> bool {
        cfg!(feature = "simulation") && self.mutant == Some(mutant)
    }

    /// Sends a frame, if there is a connection. Raft and the table of requests repeat what is lost.
    pub(crate) fn send(&mut self, group: GroupId, to: NodeId, content: FrameBody) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        let frame = Frame { group, from: self.id, to, content };
        peer.sent(&frame);
        self.outputs.push_back(Output::Send(frame));
    }

    /// Sends a control message once, if the peer is connected.
    pub(crate) fn send_control(&mut self, to: NodeId, message: ControlMessage) {
        let (group, content) = message.encode(Origin { node: self.id, boot: self.boot });
        self.send(group, to, content);
    }

    /// Adds an entry to the next round of the log.
    pub(crate) fn append(&mut self, group: GroupId, entry: Entry) {
        self.batch_bytes += entry.payload.len();
        self.copies.appended(group, entry.payload.len());
        self.batch.append(group, entry);
    }

    pub(crate) fn answer(&mut self, ticket: Ticket, outcome: Outcome) {
        self.outputs.push_back(Output::Answer { ticket, outcome });
    }

    /// Ends a request, unless it has ended already.
    pub(crate) fn end(&mut self, ticket: Ticket, outcome: Outcome) {
        match (self.requests.take(ticket), outcome) {
            (Some(pending), Outcome::Done(response)) => self.done(ticket, &pending, response),
            (Some(_), outcome) => self.answer(ticket, outcome),
            (None, _) => {}
        }
    }

    /// Answers a command or batch whose entry was applied, unless it has ended already.
    pub(crate) fn applied(&mut self, now: Time, ticket: Ticket, response: Bytes, is_leader: bool) {
        if let Some(pending) = self.requests.take(ticket) {
            if is_leader {
                self.counters.commit_times.record(now.since(pending.began()));
                if let Some(yielding) = self.copies.yielding() {
                    yielding.committed(now, pending.began());
                }
            }
            self.done(ticket, &pending, response);
        }
    }

    fn done(&mut self, ticket: Ticket, pending: &Pending, response: Bytes) {
        self.requests.release_follower(pending);
        self.answer(ticket, pending.done(response));
    }

    pub(crate) fn leads(&mut self, group: GroupId) {
        self.led.insert(group);
        self.announce(group);
    }

    /// Tells all peers what this node says as the group's leader, as soon as there is room in their queues.
    pub(crate) fn announce(&mut self, group: GroupId) {
        for peer in self.peers.values_mut() {
            peer.announcements.insert(group);
        }
    }

    /// Takes the next group to announce to a peer, if there is room for a frame.
    pub(crate) fn next_announcement(&mut self, to: NodeId) -> Option<GroupId> {
        self.peers.get_mut(&to).filter(|peer| matches!(peer.room(), (1.., 1..)))?.announcements.pop_first()
    }

    /// Takes the next group that a peer is asked about, if there is room for a frame.
    pub(crate) fn next_question(&mut self, to: NodeId) -> Option<GroupId> {
        self.peers.get_mut(&to).filter(|peer| peer.room().0 > 0)?.questions.pop_first()
    }

    /// Records a leader if its term is the highest so far. A disconnected leader is replaced regardless of the term,
    /// which may have been lost with its disk. Once [`MAX_LEADERS`] groups are known, new groups are ignored.
    pub(crate) fn heard_leader(&mut self, group: GroupId, term: Term, leader: NodeId) {
        if self.leaders.len() >= MAX_LEADERS && !self.leaders.contains_key(&group) {
            return;
        }

        let is_away = |node: &NodeId| *node != leader && *node != self.id && !self.peers.contains_key(node);
        if self.leaders.get(&group).is_none_or(|(known, node)| *known < term || is_away(node)) {
            self.leaders.insert(group, (term, leader));
            self.behind.remove(&group);
            self.unpublished.insert(group);
        }
    }

    /// Forgets what a node has led. It may have restarted, and announces on each new connection what it still leads.
    pub(crate) fn forget_leader(&mut self, leader: NodeId) {
        self.leaders.retain(|group, (_, node)| {
            if *node == leader {
                self.behind.remove(group);
                self.leader_types.forget(*group);
                self.unpublished.insert(*group);
            }
            *node != leader
        });
    }

    /// A leader has stepped down. The group has none until another node announces itself.
    pub(crate) fn leader_withdrew(&mut self, group: GroupId, term: Term, leader: NodeId) {
        if self.leaders.get(&group).is_some_and(|(known, node)| *node == leader && *known <= term) {
            self.leaders.remove(&group);
            self.leader_types.forget(group);
            self.behind.remove(&group);
            self.unpublished.insert(group);
        }
    }
}

/// A connected node.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) replica: ReplicaId,
    /// Tells this connection from earlier ones.
    pub(crate) life: BootId,
    pub(crate) connected_at: Time,
    pub(crate) congestion: Congestion,
    /// Pings that this node had to send since the peer's last one.
    pub(crate) missing_pings: u32,
    /// Whether too many of them are missing.
    pub(crate) is_silent: bool,
    /// The [`Host::slow_flush`] that the peer has last reported on this connection.
    pub(crate) slow_flush: Duration,
    /// Room in the outgoing queue, in frames and bytes: what the driver last reported, less what was sent since. `None`
    /// means unlimited: the driver has reported nothing yet.
    room: Option<(usize, usize)>,
    /// The most bytes ever reported, which is the room in an empty queue.
    capacity: usize,
    /// Whether the queue was three quarters full, and has not been half empty since. The last quarter is reserved for replies, the
    /// pieces of snapshots, and small appends to followers that are in sync.
    pub(crate) is_crowded: bool,
    /// The first of the blocked groups that could send nothing. That group is served first when there is room again.
    pub(crate) next_in_turn: Option<GroupId>,
    /// Groups that have more to send than there was room for.
    pub(crate) blocked: BTreeSet<GroupId>,
    /// Groups that this node leads and has not told this peer about yet.
    pub(crate) announcements: BTreeSet<GroupId>,
    /// Groups whose replica there this node has not asked yet: see [`Node::ask_replicas`](crate::sans_io::Node::ask_replicas).
    pub(crate) questions: BTreeSet<GroupId>,
}

impl Peer {
    pub(crate) fn new(
        now: Time,
        replica: ReplicaId,
        life: BootId,
        announcements: BTreeSet<GroupId>,
        election_timeout: Duration,
    ) -> Self {
        let blocked = BTreeSet::new();
        let questions = BTreeSet::new();
        Self {
            replica,
            life,
            connected_at: now,
            congestion: Congestion::new(now, election_timeout),
            missing_pings: 0,
            is_silent: false,
            slow_flush: Duration::ZERO,
            room: None,
            capacity: 0,
            is_crowded: false,
            next_in_turn: None,
            blocked,
            announcements,
            questions,
        }
    }

    /// The driver reports how much the outgoing queue can take now.
    pub(crate) fn set_room(&mut self, frames: usize, bytes: usize) {
        self.room = Some((frames, bytes));
        self.capacity = self.capacity.max(bytes);
        self.is_crowded &= bytes < self.capacity / 2;
    }

    /// Room for frames, and for the bytes of their entries. An empty queue takes one frame of any size.
    pub(crate) fn room(&self) -> (usize, usize) {
        /// Kept back for what a frame costs beside its entries.
        const SPARE: usize = 1_024;
        match self.room {
            Some((frames, bytes)) if bytes < self.capacity => (frames, bytes.saturating_sub(SPARE)),
            Some((frames, _)) => (frames, usize::MAX),
            None => (usize::MAX, usize::MAX),
        }
    }

    /// Whether at least half of the queue is free. With less, the node reads no old entries for this peer, and does not
    /// try the groups that are blocked: most of that work would be wasted.
    pub(crate) fn has_much_room(&self) -> bool {
        self.room.is_none_or(|(frames, bytes)| frames > 0 && bytes >= self.capacity / 2)
    }

    /// Whether a reply is lost that the peer would have sent by `due`.
    pub(crate) fn is_reply_lost(&mut self, now: Time, due: Time) -> bool {
        self.congestion.is_lost(now, due) || self.is_silent && now >= due
    }

    fn sent(&mut self, frame: &Frame) {
        let cost = frame.cost();
        self.congestion.sent(cost);

        if let Some((frames, bytes)) = &mut self.room {
            *frames = frames.saturating_sub(1);
            *bytes = bytes.saturating_sub(cost);
            self.is_crowded |= *bytes < self.capacity / 4;
        }
    }
}
