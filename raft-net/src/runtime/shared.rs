//! The state that the tasks around the node share: its introduction, its admission policy and its counters.
//!
//! Only the node's task changes the introduction and the policy. The other tasks read them at each handshake. No lock
//! is held over an `await`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use raft_core::{Configuration, DiskId, NodeId, ReplicaId};
use raft_wal::ClusterId;
use tokio::sync::{Notify, Semaphore, mpsc};

use crate::address_book::{Entries, Entry};
use crate::handshake::{Admitted, Hello, Policy, Purpose, RefusalCode, RefusalReason, admit};
use crate::metrics::counters::{Counters, count};
use crate::metrics::load::Queue;
use crate::node::SILENCE;
use crate::runtime::ClusterRole;
use crate::runtime::acceptor::Source;
use crate::runtime::calls::Calls;
use crate::runtime::event::{Event, InlineTurns};
use crate::runtime::foreign::Foreign;
use crate::runtime::io_threads::IoRuntimes;
use crate::runtime::reports::Reports;
use crate::runtime::transport::ErasedConnector;
use crate::tls::certificates::Certificates;

/// The same refusal of the same node is logged once in this time, so that strangers cannot flood the log.
const QUIET: Duration = Duration::from_secs(10);
/// A stranger's address gets this many lines about bad handshakes in that time. One mistake seldom comes alone.
const STRANGERS_LINES: u8 = 8;
/// The most refusals remembered for [`QUIET`]. Further ones are not logged.
const REFUSALS: usize = 256;

pub(crate) struct Shared {
    pub(crate) role: ClusterRole,
    pub(crate) certificates: Option<Arc<Certificates>>,
    /// `None` for TCP.
    pub(crate) connector: Option<Arc<dyn ErasedConnector>>,
    pub(crate) io_runtimes: IoRuntimes,
    pub(crate) counters: Arc<Counters>,
    pub(crate) foreign: Arc<Foreign>,
    pub(crate) reports: Arc<Reports>,
    pub(crate) calls: Arc<Calls>,
    /// Events for the node's task.
    pub(crate) events: mpsc::Sender<Event>,
    /// Room for received frames: one permit for each byte.
    pub(crate) frame_bytes: Arc<Semaphore>,
    /// The most bytes of received frames that wait for the node's task, over all connections.
    pub(crate) frame_bytes_max: usize,
    /// Adds the node's id to log lines, because several nodes may run in one process.
    pub(crate) span: tracing::Span,
    pub(crate) inline: Arc<dyn InlineTurns>,
    /// Wakes the node's task when the queue to a peer has room again, or an inline turn leaves it work.
    pub(crate) wake: Arc<Notify>,
    serials: AtomicU64,
    standing: RwLock<Standing>,
    refused: Recent<(NodeId, RefusalCode)>,
    /// The addresses with a bad handshake, and which of their lines the log has.
    strangers: Recent<(Option<IpAddr>, u8)>,
    /// The durable marks of this disk.
    marks: AtomicU64,
    /// See [`Shared::tolerated_silence`].
    silence_millis: AtomicU64,
}

/// What has a line in the log since a moment.
type Recent<K> = Mutex<BTreeMap<K, Instant>>;

/// Whether this deserves another line in the log. Then it has one now.
fn is_new<K: Ord>(recent: &Recent<K>, key: K) -> bool {
    let mut recent = recent.lock().unwrap_or_else(PoisonError::into_inner);
    let now = Instant::now();
    recent.retain(|_, at| now.duration_since(*at) < QUIET);
    if recent.len() >= REFUSALS || recent.contains_key(&key) {
        return false;
    }
    recent.insert(key, now);
    true
}

struct Standing {
    me: Hello,
    policy: Policy,
    /// The nodes to which no connection is opened: see [`Cut`](crate::runtime::Cut).
    cut: BTreeSet<NodeId>,
    /// Whether the node does nothing at the moment: see [`NodeHandle::pause`](crate::NodeHandle::pause).
    is_paused: bool,
    /// `None` without an address book.
    addresses: Option<Entries>,
}

impl Shared {
    pub(crate) fn new(
        role: ClusterRole,
        me: Hello,
        policy: Policy,
        counters: Arc<Counters>,
        (events, inline): (mpsc::Sender<Event>, Arc<dyn InlineTurns>),
        certificates: Option<Arc<Certificates>>,
        frame_bytes_max: usize,
    ) -> Self {
        let marks = me.marks;
        let standing = Standing { me, policy, cut: BTreeSet::new(), is_paused: false, addresses: None };
        Self {
            span: tracing::Span::current(),
            role,
            certificates,
            connector: None,
            io_runtimes: IoRuntimes::default(),
            counters,
            foreign: Arc::default(),
            reports: Arc::default(),
            calls: Arc::default(),
            events,
            frame_bytes: Arc::new(Semaphore::new(frame_bytes_max)),
            frame_bytes_max,
            inline,
            wake: Arc::default(),
            silence_millis: AtomicU64::new(SILENCE.as_millis() as u64),
            serials: AtomicU64::new(0),
            standing: RwLock::new(standing),
            refused: Mutex::default(),
            strangers: Mutex::default(),
            marks: AtomicU64::new(marks),
        }
    }

    /// Lets the node call its peers through the application's connector, if there is one.
    pub(crate) fn with_connector(self, connector: Option<Arc<dyn ErasedConnector>>) -> Self {
        Self { connector, ..self }
    }

    /// Lets the node move its connections to these runtimes.
    pub(crate) fn with_io_runtimes(self, io_runtimes: IoRuntimes) -> Self {
        Self { io_runtimes, ..self }
    }

    fn read<T>(&self, look: impl FnOnce(&Standing) -> T) -> T {
        look(&self.standing.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn write(&self, change: impl FnOnce(&mut Standing)) {
        change(&mut self.standing.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// A connection on which nothing has arrived for this long is closed, and the groups suspect the peer. Live nodes ping
    /// every 100 ms.
    pub(crate) fn tolerated_silence(&self) -> Duration {
        Duration::from_millis(self.silence_millis.load(Ordering::Relaxed))
    }

    pub(crate) fn set_tolerated_silence(&self, silence: Duration) {
        self.silence_millis.store(silence.as_millis() as u64, Ordering::Relaxed);
    }

    pub(crate) fn id(&self) -> NodeId {
        self.read(|standing| standing.me.replica.node)
    }

    /// The introduction of this node in a handshake.
    pub(crate) fn hello(&self, purpose: Purpose) -> Hello {
        let marks = self.marks.load(Ordering::SeqCst);
        self.read(|standing| Hello { purpose, marks, ..standing.me.clone() })
    }

    /// Whether this node talks to the other end. See [`admit`].
    pub(crate) fn admit(&self, theirs: &Hello) -> Result<Admitted, RefusalReason> {
        self.read(|standing| admit(&standing.me, theirs, &standing.policy))
    }

    pub(crate) fn is_founder(&self, node: NodeId) -> bool {
        self.read(|standing| standing.policy.founders.contains(&node))
    }

    pub(crate) fn has_address_book(&self) -> bool {
        self.read(|standing| standing.addresses.is_some())
    }

    /// The entry of a node in the address book.
    pub(crate) fn address(&self, node: NodeId) -> Option<Entry> {
        self.read(|standing| standing.addresses.as_ref()?.get(&node).cloned())
    }

    pub(crate) fn set_addresses(&self, entries: Entries) {
        self.write(|standing| standing.addresses = Some(entries));
    }

    pub(crate) fn connected_disk(&self, node: NodeId) -> Option<DiskId> {
        self.read(|standing| standing.policy.connected.get(&node).copied())
    }

    pub(crate) fn is_cut(&self, node: NodeId) -> bool {
        self.read(|standing| standing.is_paused || standing.cut.contains(&node))
    }

    /// While the node pauses, it neither calls nor answers.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.write(|standing| standing.is_paused = is_paused);
    }

    pub(crate) fn set_cut(&self, node: NodeId, is_cut: bool) {
        self.write(|standing| {
            if is_cut {
                standing.cut.insert(node)
            } else {
                standing.cut.remove(&node)
            };
        });
    }

    /// The disk belongs to this cluster now, whose first configuration is `genesis`.
    pub(crate) fn formed(&self, cluster: ClusterId, genesis: &Configuration) {
        let is_founder = self.role == ClusterRole::Founder;
        self.write(|standing| {
            standing.me.cluster = Some(cluster);
            standing.me.genesis = is_founder.then(|| genesis.voters().to_vec());
        });
    }

    pub(crate) fn connected(&self, peer: ReplicaId) {
        self.calls.connected(peer.node);
        self.write(|standing| {
            standing.policy.connected.insert(peer.node, peer.disk);
        });
    }

    pub(crate) fn disconnected(&self, node: NodeId) {
        self.calls.disconnected(node);
        self.write(|standing| {
            standing.policy.connected.remove(&node);
        });
    }

    /// These replicas vote in the root group now.
    pub(crate) fn set_voters(&self, voters: &Configuration) {
        let voters = voters.voters().iter().map(|voter| (voter.node, voter.disk)).collect();
        self.write(|standing| standing.policy.voters = voters);
    }

    /// These are the right disks of other nodes now.
    pub(crate) fn prefer(&self, replicas: &[ReplicaId]) {
        let disks = replicas.iter().map(|replica| (replica.node, replica.disk)).collect();
        self.write(|standing| standing.policy.preferred = disks);
    }

    pub(crate) fn right_disk(&self, node: NodeId) -> Option<DiskId> {
        self.read(|standing| standing.policy.right_disk(node))
    }

    /// Call it before a peer can hear of these marks.
    pub(crate) fn set_marks(&self, marks: u64) {
        self.marks.store(marks, Ordering::SeqCst);
    }

    /// The most marks heard of each disk. Call it when a peer has gone, and not with each of its pings: its next
    /// handshake may have been sent before its last ping.
    pub(crate) fn remember(&self, disks: BTreeMap<DiskId, u64>) {
        self.write(|standing| standing.policy.remembered = disks);
    }

    /// What has arrived from other nodes and waits for the node's task.
    pub(crate) fn incoming(&self) -> [Queue; 2] {
        let events = self.events.max_capacity() - self.events.capacity();
        [
            Queue::bytes(
                "incoming",
                self.frame_bytes_max - self.frame_bytes.available_permits(),
                self.frame_bytes_max,
            ),
            Queue::items("incoming", events, self.events.max_capacity()),
        ]
    }

    /// The number of a new connection.
    pub(crate) fn next_serial(&self) -> u64 {
        self.serials.fetch_add(1, Ordering::Relaxed)
    }

    /// Counts a refusal, and logs it unless the same one was logged a moment ago.
    pub(crate) fn note_refusal(&self, node: NodeId, from: Source, reason: &RefusalReason) {
        count(&self.counters.refusals);
        if reason.code() == RefusalCode::WrongCluster {
            self.foreign.note(node, Instant::now());
        }
        if reason.code() == RefusalCode::NotFormed {
            tracing::debug!(%from, %reason, "refuse");
        } else if self.is_new(node, reason.code()) {
            tracing::warn!(%from, %reason, "refuse");
        }
    }

    fn is_new(&self, node: NodeId, code: RefusalCode) -> bool {
        is_new(&self.refused, (node, code))
    }

    /// Whether a bad handshake from this address gets another line in the log.
    pub(crate) fn may_log_stranger(&self, from: Source) -> bool {
        (0..STRANGERS_LINES).any(|line| is_new(&self.strangers, (from.ip(), line)))
    }
}
