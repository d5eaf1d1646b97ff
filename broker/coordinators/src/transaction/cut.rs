//! Takes a [cut](broker_core::cut) of the whole cluster. One broker calls all brokers four times:
//!
//! 1. `Pause`: each transaction coordinator delays its commits, and waits until the earlier commits have all their
//!    markers.
//! 2. `ReadOffsets`: each group coordinator reads the offsets of its transactional groups.
//! 3. `ReadPartitions`: each leader reads its partition. This follows the offsets, so no offset overtakes its program's
//!    output.
//! 4. `Finish`: the commits continue. A coordinator counts only if it has proposed no commit since step 1, and every
//!    leader counts only if a majority confirms its epoch.
//!
//! No transaction commits between steps 1 and 4, so each is wholly inside or outside the cut. No clock takes part in
//! that.

use core::time::Duration;
use std::collections::BTreeMap;

use async_trait::async_trait;
use broker_core::clock::within;
use broker_core::cut::{CutId, CutOffset, PartitionCut};
use broker_core::record::{LeaderEpoch, Offset};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use manager_metadata::{PartitionId, TopicId};
use parking_lot::Mutex;
use raft_core::{GroupId, NodeId, Time};
use serde::{Deserialize, Serialize};

use super::pause::PAUSE_MAX;
use crate::calls::{Call, CutCall, CutStep as Step, Network, Response, ask};
use crate::coordinator::encode;

/// How long the leaders of one broker may take to confirm their epochs, and how many do so at a time.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
const CONFIRMED_AT_ONCE: usize = 256;
/// A call carries up to 128 KiB.
const PAGE_BYTES: usize = 100 << 10;
/// How long a broker remembers an attempt whose caller has gone.
const ATTEMPT_LIFE: Duration = Duration::from_secs(10);

/// The offset of a transactional group in a partition.
pub type GroupOffset = (TopicId, PartitionId, CutOffset);

/// A cut of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// Its place among the cuts of the cluster.
    pub id: CutId,
    /// The partitions whose leaders have answered. The cut is useless for a copy that includes any other partition,
    /// unless that partition was created after the cut.
    pub partitions: BTreeMap<GroupId, PartitionReading>,
    /// The offsets of all groups that commit in transactions.
    pub offsets: Vec<GroupOffset>,
}

/// What a leader reads of its partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionReading {
    /// Its part of the cut.
    pub cut: PartitionCut,
    /// How far a restore would come, according to the leader's last state file.
    pub backed_up_end: Offset,
}

/// What a leader has read, and in which epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Led<T> {
    /// The Raft group.
    pub group: GroupId,
    /// The epoch in which this broker served the group, before the reading.
    pub epoch: LeaderEpoch,
    /// The reading.
    pub value: T,
}

/// Why an attempt has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CutError {
    /// A broker has not answered in time.
    #[error("broker {0} does not answer, or cannot deliver the markers of a committed transaction")]
    Broker(NodeId),
    /// No leader has vouched for a coordinator.
    #[error("a coordinator of transactions or groups has no leader, or its leader has changed")]
    Coordinator,
}

/// One broker, as a cut sees it.
#[async_trait]
pub trait CutHost: Send + Sync {
    /// Its links to the other brokers.
    fn network(&self) -> &dyn Network;

    /// The attempts in which it takes part.
    fn attempts(&self) -> &Mutex<Attempts>;

    /// The Raft groups of all transaction coordinators in the cluster.
    fn transaction_coordinators(&self) -> Vec<GroupId>;

    /// The same for the group coordinators.
    fn group_coordinators(&self) -> Vec<GroupId>;

    /// Sends [`Request::Pause`](super::Request::Pause) to each transaction coordinator that it runs, and then reads
    /// [`settled_commits`](super::TransactionCoordinator::settled_commits).
    async fn pause(&self) -> Vec<Led<Option<u64>>>;

    /// Calls [`resume`](super::TransactionCoordinator::resume) on a transaction coordinator, if that runs in this
    /// epoch.
    fn resume(&self, group: GroupId, epoch: LeaderEpoch) -> Option<u64>;

    /// Reads [`transactional_offsets`](crate::group::GroupStore::transactional_offsets) at each group coordinator that
    /// it runs.
    fn read_offsets(&self) -> Vec<Led<Vec<GroupOffset>>>;

    /// Reads each partition with records that it serves.
    fn read_partitions(&self) -> Vec<Led<PartitionReading>>;

    /// Whether a majority confirms, after this call, that the broker leads the group in this epoch.
    async fn confirm(&self, group: GroupId, epoch: LeaderEpoch, timeout: Duration) -> bool;
}

/// The readings of one broker.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Readings {
    commits: Vec<Led<Option<u64>>>,
    offsets: Vec<Led<Vec<GroupOffset>>>,
    partitions: Vec<Led<PartitionReading>>,
}

/// What a broker has read for the cuts that are under way.
#[derive(Debug, Default)]
pub struct Attempts(BTreeMap<u64, Attempt>);

#[derive(Debug)]
struct Attempt {
    begun: Time,
    readings: Readings,
    /// The confirmed readings, while they take further pages.
    encoded: Bytes,
}

/// Makes one attempt. `attempt` is a random number.
///
/// # Errors
/// If a broker or a coordinator is unavailable. The commits have then waited for at most a second.
pub async fn take(host: &dyn CutHost, attempt: u64) -> Result<Cut, CutError> {
    let network = host.network();
    let mut brokers = network.connections().relays;
    brokers.push(network.id());
    let send = |broker: NodeId, step: Step, timeout: Duration| async move {
        let call = CutCall { attempt, step };
        let response = match broker == network.id() {
            true => within(network.clock(), timeout, answer(host, call)).await,
            false => ask(network, broker, &Call::Cut(call), timeout).await,
        };
        if let Some(Response::Cut(Some(page))) = response { Ok(page) } else { Err(CutError::Broker(broker)) }
    };

    for step in [Step::Pause, Step::ReadOffsets, Step::ReadPartitions] {
        let answers = join_all(brokers.iter().map(|broker| send(*broker, step, PAUSE_MAX))).await;
        if let Some(error) = answers.into_iter().find_map(Result::err) {
            join_all(brokers.iter().map(|broker| send(*broker, Step::Cancel, PAUSE_MAX))).await;
            return Err(error);
        }
    }

    let collect = |broker: NodeId| async move {
        let mut encoded = Vec::new();
        let mut page = send(broker, Step::Finish, CONFIRM_TIMEOUT + PAUSE_MAX).await?;
        encoded.extend_from_slice(&page);
        while page.len() == PAGE_BYTES {
            page = send(broker, Step::NextPage(encoded.len()), PAUSE_MAX).await?;
            encoded.extend_from_slice(&page);
        }
        postcard::from_bytes::<Readings>(&encoded).map_err(|_| CutError::Broker(broker))
    };
    let readings: Result<Vec<_>, _> =
        join_all(brokers.iter().copied().map(collect)).await.into_iter().collect();
    assemble(host, readings?)
}

fn assemble(host: &dyn CutHost, all: Vec<Readings>) -> Result<Cut, CutError> {
    let mut commits = BTreeMap::new();
    let mut offsets = BTreeMap::new();
    let mut cut = Cut::default();
    for readings in all {
        commits.extend(readings.commits.into_iter().map(|led| (led.group, led)));
        offsets.extend(readings.offsets.into_iter().map(|led| (led.group, led.value)));
        cut.partitions.extend(readings.partitions.into_iter().map(|led| (led.group, led.value)));
    }

    // A coordinator that this broker has not heard of may have unavailable siblings.
    let is_exactly = |mut expected: Vec<GroupId>, found: Vec<&GroupId>| {
        expected.sort_unstable();
        expected.iter().eq(found)
    };
    if !is_exactly(host.transaction_coordinators(), commits.keys().collect())
        || !is_exactly(host.group_coordinators(), offsets.keys().collect())
    {
        return Err(CutError::Coordinator);
    }

    cut.id.epochs = commits.values().map(|led| u64::from(led.epoch.as_i32().unsigned_abs())).sum();
    cut.id.commits = commits.values().filter_map(|led| led.value).sum();
    cut.offsets = offsets.into_values().flatten().collect();
    Ok(cut)
}

/// Answers [`Call::Cut`]. A call must arrive at most once, because a repeated step would replace an earlier reading.
pub async fn answer(host: &dyn CutHost, call: CutCall) -> Response {
    Response::Cut(run(host, call).await)
}

async fn run(host: &dyn CutHost, CutCall { attempt, step }: CutCall) -> Option<Bytes> {
    let now = || host.network().clock().now();
    let attempts = || host.attempts().lock();

    match step {
        Step::Pause => {
            let commits = host.pause().await;
            let is_settled = commits.iter().all(|led| led.value.is_some());
            let readings = Readings { commits, ..Readings::default() };

            let begun = now();
            let mut attempts = attempts();
            attempts.0.retain(|_, older| begun.since(older.begun) < ATTEMPT_LIFE);
            attempts.0.insert(attempt, Attempt { begun, readings, encoded: Bytes::new() });
            is_settled.then(Bytes::new)
        }
        Step::ReadOffsets => {
            let offsets = host.read_offsets();
            attempts().0.get_mut(&attempt)?.readings.offsets = offsets;
            Some(Bytes::new())
        }
        Step::ReadPartitions => {
            let partitions = host.read_partitions();
            attempts().0.get_mut(&attempt)?.readings.partitions = partitions;
            Some(Bytes::new())
        }
        Step::Finish | Step::Cancel => {
            let Attempt { begun, mut readings, .. } = attempts().0.remove(&attempt)?;
            readings.commits.retain(|led| {
                let commits = host.resume(led.group, led.epoch);
                commits.is_some() && commits == led.value
            });
            if step == Step::Cancel {
                return None;
            }

            let encoded = encode(&confirmed(host, readings).await);
            let page = encoded.slice(..encoded.len().min(PAGE_BYTES));
            if page.len() == PAGE_BYTES {
                attempts().0.insert(attempt, Attempt { begun, readings: Readings::default(), encoded });
            }
            Some(page)
        }
        Step::NextPage(from) => {
            let encoded = attempts().0.get(&attempt)?.encoded.clone();
            let rest = encoded.get(from..)?;
            Some(encoded.slice_ref(&rest[..rest.len().min(PAGE_BYTES)]))
        }
    }
}

/// Drops the readings of each leader that may have been deposed.
async fn confirmed(host: &dyn CutHost, mut readings: Readings) -> Readings {
    let clock = host.network().clock();
    let deadline = clock.now().after(CONFIRM_TIMEOUT);
    let Readings { commits, offsets, partitions } = &mut readings;

    let mut leaders: Vec<_> = commits.iter().map(|led| (led.group, led.epoch)).collect();
    leaders.extend(offsets.iter().map(|led| (led.group, led.epoch)));
    leaders.extend(partitions.iter().map(|led| (led.group, led.epoch)));
    let confirm = |(group, epoch): (GroupId, LeaderEpoch)| async move {
        (group, host.confirm(group, epoch, deadline.since(clock.now())).await)
    };
    let outcomes: BTreeMap<GroupId, bool> =
        stream::iter(leaders).map(confirm).buffer_unordered(CONFIRMED_AT_ONCE).collect().await;

    commits.retain(|led| outcomes[&led.group]);
    offsets.retain(|led| outcomes[&led.group]);
    partitions.retain(|led| outcomes[&led.group]);
    readings
}
