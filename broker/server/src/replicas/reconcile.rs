//! Adapts this node to the metadata: opens and removes partitions, and connects to other brokers.
//!
//! A broker that starts opens all partitions on its disk at once, so that they take part in their groups while the
//! managers are away. It creates and removes logs only after a linearizable read: a broker that was away applies old
//! metadata first, and would create partitions that were deleted or moved long ago.
//!
//! A log that an operator has recovered from the last copy ([`raft_net::recover_log`]) also waits for such a read, and then
//! for the other replicas: see [`super::recovered`].
//!
//! A round compares the topics that have changed since the last round that left nothing to do. After any other round,
//! it compares everything that should exist with everything that does. So the next round makes up for one that failed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::group::Settings;
use broker_coordinators::group::{GroupMachine, GroupPartition};
use broker_coordinators::transaction::{self, TransactionMachine, TransactionPartition};
use broker_core::partition::{PRODUCERS_MAX, PartitionMachine, PartitionReader};
use bytes::Bytes;
use flotilla_ops::task;
use manager_metadata::client::ReadError;
use manager_metadata::reassign::tracker::Answers;
use manager_metadata::{InternalTopic, ManagerClient, Metadata, MetadataView, gate};
use raft_core::{GroupId, NodeId, ReplicaId};
use raft_net::log_machine::GroupSpec;
use raft_net::{FoundLog, HostPort, LogMachine, NodeHandle, OpenGroupError, Refusal};
use raft_wal::LogReader;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::plan::{Disk, PartitionLog, Plan, scope};
use super::registry::Hosted;
use super::segments::SegmentSizes;
use super::{moved, offset_cleanup, recovered, sync_times};
use crate::backend::{ClusterBackend, topic_layouts};
use crate::transactions::markers;

/// The pause before the next attempt, if a group could not be opened.
const RETRY: Duration = Duration::from_secs(5);

/// The pause before the next attempt to read the current metadata.
const READ_RETRY: Duration = Duration::from_millis(200);

/// The pause between two questions about partitions that move away.
const MOVED_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for each answer about them. New partitions wait meanwhile.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// How many groups are opened or removed at the same time. Together they share flushes of the log.
const AT_ONCE: usize = 64;

/// Compares the metadata with this node.
pub(crate) struct Reconciler {
    me: ReplicaId,
    client: ManagerClient,
    view: MetadataView,
    backend: Arc<ClusterBackend>,
    settings: (Settings, transaction::Settings),
    peers: BTreeMap<NodeId, HostPort>,
    disk: Disk,
    /// The metadata that this node matches completely, if there is such a version.
    settled: Option<Arc<Metadata>>,
    /// Groups whose log an operator has recovered from this disk's replica alone.
    recovered: BTreeSet<GroupId>,
    segments: SegmentSizes,
    /// The earliest time for the next question about partitions that move away.
    ask_at: Instant,
}

/// The result of a round.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    /// Everything that should exist does.
    Done,
    /// A partition could not be opened. The next round tries again.
    Incomplete,
    /// The node is stopping.
    Stopping,
}

impl Reconciler {
    pub(crate) fn new(
        backend: Arc<ClusterBackend>,
        groups: Settings,
        transactions: transaction::Settings,
    ) -> Self {
        let client = backend.client.clone();
        let (me, view) = (client.handle().replica(), client.view().clone());
        let on_disk = client.handle().found_on_disk().iter();
        let found = on_disk.clone().map(|log| log.group).collect();
        let recovered = on_disk.filter(|log| log.is_alone).map(|log| log.group).collect();
        let removed = client.handle().placement().removed_from_disk().iter().copied().collect();
        Self {
            me,
            client,
            view,
            backend,
            settings: (groups, transactions),
            peers: BTreeMap::new(),
            disk: Disk { found, removed, is_recovered: false },
            settled: None,
            recovered,
            segments: SegmentSizes::default(),
            ask_at: Instant::now(),
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(mut self) {
        // The readers of all partitions that are opened here share this limit.
        let cold_reads = self.backend.registry().cold_reads.clone();
        let reporting = sync_times::report(self.client.handle().clone(), cold_reads);
        let _reporting = AbortOnDropHandle::new(task::spawn("sync times", reporting));

        if !self.open_found().await {
            return;
        }

        self.disk.is_recovered = !self.client.handle().placement().lost_disks().await.is_empty();
        loop {
            let mut metadata = self.view.current();
            let retry = match self.round(&mut metadata).await {
                Round::Stopping => return,
                Round::Done => None,
                Round::Incomplete => Some(RETRY),
            };

            let scope = self.scope(&metadata);
            let moving = self.remove_moved(&metadata, &scope).await;
            self.segments.adapt(&metadata, &scope, self.backend.registry(), self.client.handle()).await;

            let retry = retry.or(moving);
            self.settled = retry.is_none().then_some(metadata);
            let changed = self.view.changed();
            let closed = match retry {
                None => changed.await.is_err(),
                Some(delay) => tokio::time::timeout(delay, changed).await.is_ok_and(|news| news.is_err()),
            };
            if closed {
                return;
            }
        }
    }

    /// Opens the logs on the disk, and waits for the gate. Returns `false` if the node stops first.
    async fn open_found(&self) -> bool {
        let handle = self.client.handle();
        let found: Vec<PartitionLog> =
            handle.found_on_disk().iter().filter(|log| !log.is_alone).map(found_log).collect();
        gate::passed_or_unknown(&self.client).await;

        // A broker without metadata serves no clients, so its replicas vote and leave the lead to others.
        let lacks_metadata = !self.view.current().level().is_served();
        let followers: Vec<GroupId> = found.iter().filter(|_| lacks_metadata).map(|log| log.group).collect();
        for group in &followers {
            handle.set_priority(*group, 0).await;
        }

        self.open(found).await;
        let has_passed = gate::passed(&self.view).await;
        for group in followers {
            handle.set_priority(group, 1).await;
        }
        has_passed
    }

    /// Replaces `metadata` by the later version on which the round acts.
    async fn round(&mut self, metadata: &mut Arc<Metadata>) -> Round {
        self.connect(metadata).await;
        if self.plan(metadata).is_empty() {
            return Round::Done;
        }

        let Some(current) = self.read_current().await else { return Round::Stopping };
        *metadata = current;
        let Plan { remove, open } = self.plan(metadata);
        self.remove(remove).await;
        let (recovered, others): (Vec<_>, Vec<_>) =
            open.into_iter().partition(|log| self.recovered.contains(&log.group));
        let mut ended = self.open(others).await;
        if !recovered.is_empty() {
            let all = recovered.len();
            let ready = recovered::ready(self.client.handle(), metadata, recovered).await;
            let rest = if ready.len() < all { Round::Incomplete } else { Round::Done };
            ended = ended.and(rest).and(self.open(ready).await);
        }
        ended
    }

    fn plan(&self, metadata: &Metadata) -> Plan {
        Plan::new(metadata, self.me, &self.disk, &self.scope(metadata), |group| {
            self.backend.registry().contains(group)
        })
    }

    fn scope(&self, metadata: &Metadata) -> Vec<GroupId> {
        scope(metadata, self.settled.as_deref(), &self.disk, || self.backend.registry().groups())
    }

    async fn connect(&mut self, metadata: &Metadata) {
        for broker in metadata.brokers().filter(|broker| broker.id() != self.me.node) {
            if self.peers.get(&broker.id()) != Some(&broker.peer) {
                self.client.handle().add_peer(broker.id(), broker.peer.clone()).await;
                self.peers.insert(broker.id(), broker.peer.clone());
            }
        }
    }

    /// The metadata with all changes that were committed before this call. Waits until a leader confirms that. `None`
    /// if the node stops first.
    async fn read_current(&self) -> Option<Arc<Metadata>> {
        loop {
            match self.client.read_current().await {
                Ok(metadata) => return Some(metadata),
                Err(ReadError::Refused(Refusal::Stopping)) => return None,
                Err(why) => tracing::debug!(%why, "reconcile: waiting for the managers"),
            }
            tokio::time::sleep(READ_RETRY).await;
        }
    }

    async fn remove(&mut self, groups: Vec<GroupId>) {
        let mut removals = JoinSet::new();
        for group in groups {
            tracing::info!(%group, "remove: the partition's topic was deleted");
            self.forget(group);
            make_room(&mut removals).await;
            let handle = self.client.handle().clone();
            removals.spawn(task::named("reconciler", async move { handle.remove_group(group).await }));
        }
        while removals.join_next().await.is_some() {}
    }

    /// Removes the logs that [`moved::released`] allows. Returns when to look again, if a partition is moving away.
    async fn remove_moved(&mut self, metadata: &Metadata, scope: &[GroupId]) -> Option<Duration> {
        let mut groups = scope.to_vec();
        groups.retain(|group| self.backend.registry().contains(*group));

        let questions = moved::questions(metadata, self.me, &groups);
        if questions.is_empty() {
            return None;
        }
        if Instant::now() >= self.ask_at {
            let mut said = self.client.handle().placement().ask_replicas(questions, ANSWER_TIME).await;
            if self.client.nearly_full().contains(&self.me.node) {
                // The managers count on this space, so the removal must not wait for a broker that is down.
                let own = said.iter_mut().filter(|((_, broker), _)| *broker == self.me.node);
                own.for_each(|(_, progress)| progress.has_room = false);
            }

            groups.retain(|group| moved::released(metadata, self.me, *group, &said).is_some());
            if !groups.is_empty() {
                self.remove_released(&groups, &said).await;
            }
            self.ask_at = Instant::now() + MOVED_INTERVAL;
        }
        Some(MOVED_INTERVAL)
    }

    async fn remove_released(&mut self, groups: &[GroupId], said: &Answers) {
        // The managers may have given a partition back to this broker.
        let Ok(metadata) = self.client.with_timeout(ANSWER_TIME).read_current().await else { return };
        for groups in groups.chunks(AT_ONCE) {
            let mut removals = JoinSet::new();
            for &group in groups {
                let Some(committed) = moved::released(&metadata, self.me, group, said) else { continue };
                let handle = self.client.handle().clone();
                removals.spawn(task::named("reconciler", async move {
                    handle.placement().remove_replica(group, committed).await.then_some(group)
                }));
            }
            while let Some(removed) = removals.join_next().await {
                if let Ok(Some(group)) = removed {
                    tracing::info!(%group, "remove: the partition has moved to other brokers");
                    self.forget(group);
                }
            }
        }
    }

    /// If the partition returns, it begins with a new log.
    fn forget(&mut self, group: GroupId) {
        self.backend.registry().remove(group);
        self.segments.forget(group);
        self.disk.found.remove(&group);
        self.recovered.remove(&group);
        self.disk.removed.insert(group);
    }

    async fn open(&self, partitions: Vec<PartitionLog>) -> Round {
        let mut openings = JoinSet::new();
        let mut round = Round::Done;
        for partition in partitions {
            if let Some(ended) = make_room(&mut openings).await {
                round = round.and(ended);
            }
            openings.spawn(task::named(
                "reconciler",
                open(self.backend.clone(), self.settings.clone(), partition),
            ));
        }
        while let Some(ended) = openings.join_next().await {
            round = round.and(ended.unwrap_or(Round::Incomplete));
        }
        round
    }
}

impl Round {
    /// The result of a round with these two parts.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Round::Stopping, _) | (_, Round::Stopping) => Round::Stopping,
            (Round::Incomplete, _) | (_, Round::Incomplete) => Round::Incomplete,
            (Round::Done, Round::Done) => Round::Done,
        }
    }
}

/// A log that was on the disk at the start.
fn found_log(found: &FoundLog) -> PartitionLog {
    let label = String::from_utf8_lossy(&found.note).into_owned();
    PartitionLog { group: found.group, label, voters: None }
}

/// Waits until another task may start. Returns the result of a task that has ended.
async fn make_room<T: 'static>(tasks: &mut JoinSet<T>) -> Option<T> {
    if tasks.len() < AT_ONCE {
        return None;
    }
    tasks.join_next().await?.ok()
}

/// Opens the Raft group of one partition.
async fn open(
    backend: Arc<ClusterBackend>,
    (settings, of_transactions): (Settings, transaction::Settings),
    partition: PartitionLog,
) -> Round {
    let (client, registry) = (backend.client.clone(), backend.registry());
    let (group, label) = (partition.group, partition.label.clone());
    let opened = match partition.internal() {
        Some(InternalTopic::ConsumerOffsets) => {
            let (machine, reader) = GroupMachine::new();
            let opened = open_log(client.handle(), partition, Box::new(machine)).await;
            let handle = client.handle().clone();
            let backend = backend.clone();
            let upkeep = move |runtime, reader| {
                let cleanup = offset_cleanup::run(runtime, reader, client.clone());
                let layouts = topic_layouts::run(backend.clone(), group);
                async { tokio::join!(cleanup, layouts).0 }
            };
            opened.map(|_| Hosted::Groups(GroupPartition::start(handle, group, reader, settings, upkeep)))
        }
        Some(InternalTopic::TransactionState) => {
            let (machine, reader) = TransactionMachine::new();
            let opened = open_log(client.handle(), partition, Box::new(machine)).await;
            let (handle, backend) = (client.handle().clone(), backend.clone());
            let deliver = move |runtime, reader| markers::run(backend.clone(), runtime, reader);
            opened.map(|_| {
                Hosted::Transactions(TransactionPartition::start(
                    handle,
                    group,
                    reader,
                    of_transactions,
                    deliver,
                ))
            })
        }
        None => {
            let machine = PartitionMachine::new(PRODUCERS_MAX);
            let (view, state) = (machine.watch(), machine.state());
            registry.producers.track(&label, &state);
            let opened = open_log(client.handle(), partition, Box::new(machine)).await;
            opened.map(|log| {
                let reader = PartitionReader::new(view, state, log)
                    .with_read_ahead(registry.read_ahead.clone())
                    .with_cold_reads(registry.cold_reads.clone());
                Hosted::Records(reader.with_tier(registry.backups.tier()))
            })
        }
    };
    match opened {
        Ok(hosted) => {
            registry.insert(group, hosted);
            tracing::info!(%group, partition = label, "open");
            Round::Done
        }
        Err(OpenGroupError::Stopping) => Round::Stopping,
        Err(error) => {
            tracing::error!(%group, partition = label, %error, "open");
            Round::Incomplete
        }
    }
}

async fn open_log(
    handle: &NodeHandle,
    partition: PartitionLog,
    machine: Box<dyn LogMachine>,
) -> Result<LogReader, OpenGroupError> {
    let PartitionLog { group, label, voters } = partition;
    handle.logs().open_log(GroupSpec { group, genesis: voters, note: Bytes::from(label), machine }).await
}
