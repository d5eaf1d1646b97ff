//! Three nodes of the crate `openraft`, on a single-threaded tokio runtime. Nodes call each other directly.
//!
//! The settings are chosen for speed:
//!
//! - one thread, because two threads keep waking each other;
//! - the feature `single-threaded` (no locks), and the leader ids of standard Raft (smaller ids);
//! - nodes without data, and a [`Responder`] without its own channel;
//! - proposals that do not wait for each other (`client_write_ff`), and appends of up to 4,096 entries;
//! - pipelined appends (`stream_append`), which take 2 to 4 % less CPU time than one append after the other;
//! - no snapshots, rare heartbeats, and no log level compiled in.
//!
//! `broadcast_submitted_on_append` and `enable_unbounded_state_machine_buffer` change the CPU time by less than 1 %, so
//! they keep their defaults.

use std::any::Any;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::{self, Debug, Display};
use std::future::Future;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::leader_id_std::LeaderId;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::responder::Responder;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, ClientWriteResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{
    Config, EmptyNode, EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, SnapshotPolicy,
    StoredMembership,
};
use tokio::runtime::Runtime;
use tokio::task::LocalSet;

use crate::Group;
use crate::store::Log;
use crate::work::{Client, Machine, assert_same};

openraft::declare_raft_types!(
    /// The type parameters of openraft.
    pub Types:
        D = Payload,
        R = u64,
        Node = EmptyNode,
        LeaderId = LeaderId<u64, NodeId>,
        Responder<T> = Completion,
);

thread_local! {
    static COMPLETED: RefCell<Completed> = RefCell::new(Completed::default());
}

/// The answers that the client has not read yet, oldest first, and the client's waker if it waits.
#[derive(Default)]
struct Completed {
    answers: VecDeque<u64>,
    waiting: Option<Waker>,
}

/// Completes one proposal. Everything runs on one thread, so it needs no channel.
pub struct Completion(());

impl<T: 'static> Responder<Types, T> for Completion {
    fn on_complete(self, result: T) {
        // openraft asks for a responder of any result. The compiler resolves this check.
        let result = (&result as &dyn Any).downcast_ref::<ClientWriteResult<Types>>().expect("a write");

        COMPLETED.with_borrow_mut(|completed| {
            completed.answers.push_back(result.as_ref().expect("a leader").data);
            if let Some(waiting) = completed.waiting.take() {
                waiting.wake();
            }
        });
    }
}

/// Waits for the next answer.
async fn completed() -> u64 {
    std::future::poll_fn(|context| {
        COMPLETED.with_borrow_mut(|completed| match completed.answers.pop_front() {
            Some(answer) => Poll::Ready(answer),
            None => {
                completed.waiting = Some(context.waker().clone());
                Poll::Pending
            }
        })
    })
    .await
}

/// The payload of an entry.
#[derive(Clone, Debug)]
pub struct Payload(Bytes);

impl Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

type NodeId = u64;
type Raft = openraft::Raft<Types, Applier>;

/// The log of one node. Clones share it.
#[derive(Clone, Default)]
pub struct Store(Rc<RefCell<Inner>>);

struct Inner {
    log: Log<EntryOf<Types>>,
    vote: Option<VoteOf<Types>>,
    leads: bool,
}

impl Default for Inner {
    fn default() -> Self {
        Self { log: Log::starting_at(0), vote: None, leads: false }
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let inner = self.0.borrow();
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&last) => last + 1,
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        let (start, end) = (start.max(inner.log.first()), end.min(inner.log.next()));
        if start >= end {
            return Ok(Vec::new());
        }
        Ok(inner.log.range(start..end).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.0.borrow().vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let inner = self.0.borrow();
        let last = inner.log.next().checked_sub(1).and_then(|last| inner.log.get(last));
        Ok(LogState { last_purged_log_id: None, last_log_id: last.map(|entry| entry.log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.0.borrow_mut().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        {
            let inner = &mut *self.0.borrow_mut();
            for mut entry in entries {
                // The leader has already copied the payload into this log.
                if let EntryPayload::Normal(Payload(bytes)) = &mut entry.payload
                    && !inner.leads
                {
                    *bytes = inner.log.keep(bytes);
                }
                inner.log.push(entry);
            }
        }
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.0.borrow_mut().log.truncate_from(last.map_or(0, |last| last.index + 1));
        Ok(())
    }

    async fn purge(&mut self, _: LogIdOf<Types>) -> io::Result<()> {
        Ok(())
    }
}

/// The state machine of one node. Clones share it.
#[derive(Clone, Default)]
pub struct Applier(Rc<RefCell<Applied>>);

#[derive(Default)]
struct Applied {
    machine: Machine,
    last: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let applied = self.0.borrow();
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let applied = &mut *self.0.borrow_mut();
            applied.last = Some(entry.log_id);

            let answer = match entry.payload {
                EntryPayload::Normal(Payload(bytes)) => applied.machine.apply(&bytes),
                EntryPayload::Blank => 0,
                EntryPayload::Membership(membership) => {
                    applied.membership = StoredMembership::new(Some(entry.log_id), membership);
                    0
                }
            };
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, (): ()) -> io::Result<()> {
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}

impl RaftSnapshotBuilder<Types> for Applier {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        unreachable!("the policy never asks for one")
    }
}

/// All nodes, by id from 1. Calls between them need no encoding.
#[derive(Clone, Default)]
struct Network(Rc<RefCell<Vec<Raft>>>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, _: &EmptyNode) -> Link {
        Link { target, network: self.clone(), raft: None }
    }
}

struct Link {
    target: NodeId,
    network: Network,
    raft: Option<Raft>,
}

impl Link {
    fn raft(&mut self) -> &Raft {
        self.raft.get_or_insert_with(|| self.network.0.borrow()[self.target as usize - 1].clone())
    }
}

type Reply<T> = Result<T, RPCError<Types>>;
type Answers<'s> = BoxStream<'s, Reply<AppendResult<Types>>>;

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        self.raft().append_entries(rpc).await.map_err(|error| Unreachable::new(&error).into())
    }

    fn stream_append<'s, S>(&'s mut self, appends: S, _: RPCOption) -> BoxFuture<'s, Reply<Answers<'s>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin + 'static,
    {
        let answers = self.raft().stream_append(appends);
        let answers = answers.map(|answer| answer.map_err(|error| Unreachable::new(&error).into()));

        Box::pin(async move { Ok(Box::pin(answers) as Answers<'s>) })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Reply<VoteResponse<Types>> {
        self.raft().vote(rpc).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Err(Unreachable::new(&io::Error::other("there are no snapshots")).into())
    }
}

/// A group of three. Node 1 leads.
pub struct Cluster {
    runtime: Runtime,
    tasks: LocalSet,
    nodes: Vec<Raft>,
    stores: Vec<Store>,
    appliers: Vec<Applier>,
    client: Client,
}

impl Default for Cluster {
    fn default() -> Self {
        Self::new()
    }
}

impl Cluster {
    /// Creates three nodes and makes the first one leader.
    pub fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        let tasks = LocalSet::new();
        let stores: Vec<Store> = (0..3).map(|_| Store::default()).collect();
        let appliers: Vec<Applier> = (0..3).map(|_| Applier::default()).collect();
        let config = Config {
            heartbeat_interval: 1_000,
            election_timeout_min: 5_000,
            election_timeout_max: 10_000,
            max_payload_entries: 4_096,
            snapshot_policy: SnapshotPolicy::Never,
            ..Config::default()
        };
        let config = Arc::new(config.validate().expect("a valid configuration"));
        let network = Network::default();
        let nodes = tasks.block_on(&runtime, async {
            for id in 1..=3 {
                let (store, applier) = (stores[id - 1].clone(), appliers[id - 1].clone());
                let raft = Raft::new(id as u64, config.clone(), network.clone(), store, applier).await;
                network.0.borrow_mut().push(raft.expect("a node"));
            }
            let nodes = network.0.borrow().clone();
            let members: std::collections::BTreeSet<u64> = [1, 2, 3].into();
            nodes[0].initialize(members).await.expect("a pristine group");
            let leads = nodes[0].wait(Some(Duration::from_secs(10)));
            leads.state(openraft::ServerState::Leader, "node 1 leads").await.expect("a leader");
            nodes
        });
        stores[0].0.borrow_mut().leads = true;
        Self { runtime, tasks, nodes, stores, appliers, client: Client::default() }
    }
}

impl Group for Cluster {
    fn run(&mut self, depth: usize, entries: u64) {
        let end = self.client.proposed() + entries;
        let Self { runtime, tasks, nodes, stores, appliers, client } = self;
        tasks.block_on(runtime, async {
            let leader = &nodes[0];
            while client.proposed() < end || client.outstanding() > 0 {
                while client.proposed() < end && client.outstanding() < depth {
                    let bytes = stores[0].0.borrow_mut().log.keep(client.propose());
                    leader
                        .client_write_ff(Payload(bytes), Some(Completion(())))
                        .await
                        .expect("a running leader");
                }
                client.complete(completed().await);
            }
            let last = stores[0].0.borrow().log.next() - 1;
            for node in nodes.iter() {
                node.wait(Some(Duration::from_secs(10)))
                    .applied_index(Some(last), "the run")
                    .await
                    .expect("all applied");
            }
        });
        let machine = |at: usize| appliers[at].0.borrow().machine.clone();
        assert_same([&machine(0), &machine(1), &machine(2)], end);
    }
}
