//! Keeps a broker that has missed a topic's deletion from acknowledging records for a new topic of the same name.
//!
//! A name is used again only once the old partitions can accept no more records:
//!
//! - A partition with several replicas has lost its majority as soon as enough brokers have removed their replicas.
//! - The only replica of a partition accepts records only under a *lease*, because a silent broker may be dead or
//!   cut off. The managers grant the lease, or else a majority of the brokers, which report the deletions that they
//!   know. So once half of the brokers know of a deletion, the old partition stops within one lease.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use broker_coordinators::calls::{Call, Receiver, Response};
use broker_core::service::{PartitionError, TopicError};
use flotilla_ops::task;
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use manager_metadata::placement::PlacementError;
use manager_metadata::{Deletion, FeatureLevel, ManagerClient, Metadata, Remains, TopicName};
use raft_core::{GroupId, LogIndex, NodeId};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::ClusterBackend;
use super::topic_errors::read_error;

/// How long a lease lasts, from the moment at which the broker has asked for it.
const LEASE: Duration = Duration::from_secs(5);
/// How long another broker waits for the end of a lease. Clocks differ in speed.
const LEASE_WAIT: Duration = Duration::from_millis(5_500);
/// A broker that accepts records renews its lease this long before the end.
const RENEWAL_LEAD: Duration = Duration::from_secs(3);
/// How long the managers, or another broker, may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// After this time without a lease from the managers, the brokers are asked as well.
const HEDGE_AFTER: Duration = Duration::from_millis(200);
/// How long a creation waits for the brokers to remove their replicas, and how often it asks them.
const REMOVAL_WAIT: Duration = Duration::from_secs(5);
const REMOVAL_POLL: Duration = Duration::from_millis(10);

/// This broker's right to accept records in partitions that have no other replica.
#[derive(Default)]
pub(super) struct Lease {
    ends_at: Option<Instant>,
    /// The incarnations of deleted topics that other brokers have reported.
    deleted: BTreeSet<u32>,
    is_renewing: bool,
}

impl Lease {
    fn lasts(&self, time: Duration) -> bool {
        self.ends_at.is_some_and(|end| Instant::now() + time < end)
    }
}

impl ClusterBackend {
    /// Fails if a new topic may have taken the name of this partition's topic.
    pub(super) async fn check_lease(&self, group: GroupId, wait: Duration) -> Result<(), PartitionError> {
        if !needs_lease(&self.metadata(), group) {
            return Ok(());
        }

        if !self.lease.borrow().lasts(RENEWAL_LEAD) {
            self.begin_renewal();
            let mut lease = self.lease.subscribe();
            let _ = timeout(wait, lease.wait_for(|it| it.lasts(Duration::ZERO) || !it.is_renewing)).await;
        }

        // A renewal updates the metadata, so the metadata is read after the lease.
        let lease = self.lease.borrow();
        if lease.deleted.contains(&group.incarnation()) || self.metadata().is_deleted(group) {
            return Err(PartitionError::NotLeader { leader: None });
        }
        if lease.lasts(Duration::ZERO) { Ok(()) } else { Err(PartitionError::NoMajority) }
    }

    fn begin_renewal(&self) {
        let Some(backend) = self.this.upgrade() else { return };
        if !self.lease.send_if_modified(|lease| !std::mem::replace(&mut lease.is_renewing, true)) {
            return;
        }

        task::spawn("lease", async move {
            let asked_at = Instant::now();
            let granted = backend.request_lease().await;
            backend.lease.send_modify(|lease| match granted {
                Some(deleted) => {
                    *lease = Lease { ends_at: Some(asked_at + LEASE), deleted, is_renewing: false }
                }
                None => lease.is_renewing = false,
            });
        });
    }

    /// Returns the incarnations of deleted topics that this broker's metadata may still contain.
    async fn request_lease(&self) -> Option<BTreeSet<u32>> {
        let of_managers = pin!(async {
            self.client.with_timeout(ANSWER_TIME).read_current().await.ok().map(|_| BTreeSet::new())
        });
        let of_brokers = pin!(async {
            if self.peer_calls.reaches_managers() {
                sleep(HEDGE_AFTER).await;
            }
            lease_of_brokers(&self.client).await
        });

        match select(of_managers, of_brokers).await {
            Either::Left((None, of_brokers)) => of_brokers.await,
            Either::Right((None, of_managers)) => of_managers.await,
            Either::Left((granted, _)) | Either::Right((granted, _)) => granted,
        }
    }
}

fn needs_lease(metadata: &Metadata, group: GroupId) -> bool {
    metadata.level() >= FeatureLevel::TOPIC_CHANGES
        && metadata.brokers().len() > 1
        && metadata.partition(group).is_none_or(|partition| partition.replicas.majority() == 1)
}

async fn lease_of_brokers(client: &ManagerClient) -> Option<BTreeSet<u32>> {
    let metadata = client.view().current();
    let ask = |broker| ask_removed(client, broker, metadata.changed_at());
    let mut answers: FuturesUnordered<_> = metadata.brokers().map(|broker| ask(broker.id())).collect();

    let mut missing = metadata.brokers().len() / 2 + 1;
    let mut deleted = BTreeSet::new();
    while missing > 0 {
        if let Some(removed) = answers.next().await? {
            deleted.extend(removed);
            missing -= 1;
        }
    }
    Some(deleted)
}

/// Waits until no partition of a deleted topic with this name can accept records. Returns how long the brokers have
/// taken.
pub(super) async fn await_name(client: &ManagerClient, name: &TopicName) -> Result<Duration, TopicError> {
    let metadata = client.read_current().await.map_err(|error| read_error(&error))?;
    if metadata.topic(name.as_str()).is_some() {
        return Err(TopicError::Exists { name: name.to_string() });
    }
    let Some(deletion) = metadata.deletions().find(|it| it.name == *name) else { return Ok(Duration::ZERO) };

    let begun = Instant::now();
    let mut silent: BTreeSet<NodeId> = metadata.brokers().map(|broker| broker.id()).collect();
    let mut removals: FuturesUnordered<_> =
        silent.iter().map(|it| await_removal(client, *it, deletion)).collect();
    let mut lease_end = None;

    loop {
        let (broker, lease_wait) = match deletion.remains(|broker| silent.contains(&broker)) {
            Remains::Nothing => return Ok(begun.elapsed()),
            // The silent brokers are too few to grant another lease.
            Remains::OnlyReplica(broker) if silent.len() <= metadata.brokers().len() / 2 => {
                (broker, Some(*lease_end.get_or_insert_with(|| Instant::now() + LEASE_WAIT)))
            }
            Remains::OnlyReplica(broker) | Remains::Majority(broker) => (broker, None),
        };

        match timeout_at(lease_wait.unwrap_or(begun + REMOVAL_WAIT), removals.next()).await {
            Ok(Some(confirmed)) => drop(silent.remove(&confirmed)),
            _ if lease_wait.is_some() => return Ok(begun.elapsed()),
            _ => return Err(TopicError::Unplaced(PlacementError::DeletionUnconfirmed { broker })),
        }
    }
}

/// Returns `broker` once it has removed its replicas of a deleted topic.
async fn await_removal(client: &ManagerClient, broker: NodeId, deletion: &Deletion) -> NodeId {
    loop {
        let removed = ask_removed(client, broker, deletion.at.prev()).await;
        if removed.is_some_and(|removed| removed.contains(&deletion.incarnation)) {
            return broker;
        }
        sleep(REMOVAL_POLL).await;
    }
}

async fn ask_removed(client: &ManagerClient, broker: NodeId, after: LogIndex) -> Option<Vec<u32>> {
    if broker == client.handle().id() {
        return Some(removed_topics(client, after));
    }

    let call = Call::RemovedTopics(after);
    let response = client.handle().call(broker, call.to_bytes(Receiver::Leader), ANSWER_TIME).await.ok()?;
    let Response::RemovedTopics(removed) = call.response(&response)? else { return None };
    Some(removed)
}

/// The answer to [`Call::RemovedTopics`].
pub(crate) fn removed_topics(client: &ManagerClient, after: LogIndex) -> Vec<u32> {
    let metadata = client.view().current();
    let deletions = metadata.deletions().take_while(|deletion| deletion.at > after);
    let mut removed: BTreeSet<u32> = deletions.map(|deletion| deletion.incarnation).collect();

    if !removed.is_empty() {
        client.handle().read_status(|status| {
            for group in status.groups.keys() {
                removed.remove(&group.incarnation());
            }
        });
    }
    removed.into_iter().collect()
}
