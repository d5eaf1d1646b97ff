//! Changes the replication factor of a topic without pinning its partitions, and removes pins.

use std::time::Duration;

use broker_core::service::TopicError;
use futures_util::{StreamExt, TryStreamExt, stream};
use manager_metadata::reassign::factor::resize;
use manager_metadata::reassign::offsets::OFFSETS_REPLICAS;
use manager_metadata::{ManagerClient, Metadata, Partition, Replicas};
use raft_core::NodeId;

use super::reassignments::refusal;
use super::topic_errors::{placement_error, read_error, settings_error};
use super::topic_rules;
use crate::leaders;

/// How many partitions change at the same time.
const AT_ONCE: usize = 64;

/// See [`Placement::set_replication_factor`](broker_core::service::Placement::set_replication_factor).
pub(super) async fn set(
    client: &ManagerClient,
    name: &str,
    factor: usize,
    timeout: Duration,
) -> Result<Vec<Vec<NodeId>>, TopicError> {
    let client = &client.with_timeout(timeout);
    let metadata = client.read_current().await.map_err(|error| read_error(&error))?;
    let topic = metadata.topic(name).ok_or_else(|| TopicError::Absent { name: name.to_owned() })?;
    let before = topic.partitions.iter().map(|partition| partition.replicas.as_slice().len()).max();
    topic_rules::check_factor(&metadata, factor, before)?;

    let live = leaders::live(client.handle());
    let is_in_sync = |partition: &Partition, broker| {
        live.contains(&broker)
            && !client.handle().read_status(|status| status.is_behind(partition.group, broker))
    };
    let resized =
        resize(topic, factor, &client.candidates(&metadata, &live), is_in_sync).map_err(placement_error)?;
    let resized: Vec<(Partition, Replicas)> =
        resized.into_iter().map(|(it, replicas)| (it.clone(), replicas)).collect();

    // Without a pin, the managers would add the replicas of an internal topic again.
    let must_pin = topic.kind.is_internal() && factor < OFFSETS_REPLICAS;
    let change = |(partition, replicas): (Partition, Replicas)| async move {
        match must_pin {
            true => client.reassign(&partition, replicas).await,
            false => client.set_replicas(partition.group, partition.epoch, replicas).await,
        }
    };
    let changes = stream::iter(resized).map(change).buffer_unordered(AT_ONCE);
    changes.try_collect::<Vec<u64>>().await.map_err(|error| refusal(error, name, timeout))?;

    let metadata = client.view().current();
    let partitions = metadata.topic_by_id(topic.id).into_iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|partition| partition.replicas.as_slice().to_vec()).collect())
}

/// See [`Placement::unpin`](broker_core::service::Placement::unpin).
pub(super) async fn unpin(
    client: &ManagerClient,
    name: &str,
    timeout: Duration,
) -> Result<usize, TopicError> {
    let client = client.with_timeout(timeout);
    let metadata = client.read_current().await.map_err(|error| read_error(&error))?;
    let topic = metadata.topic(name).ok_or_else(|| TopicError::Absent { name: name.to_owned() })?;

    client.unpin(topic.id).await.map_err(|error| settings_error(name, timeout, error))?;
    Ok(pinned(&metadata, name).len())
}

/// See [`Placement::pinned`](broker_core::service::Placement::pinned).
pub(super) fn pinned(metadata: &Metadata, name: &str) -> Vec<i32> {
    let partitions = (0..).zip(metadata.topic(name).into_iter().flat_map(|topic| &topic.partitions));
    partitions.filter(|(_, partition)| metadata.is_pinned(partition.group)).map(|(index, _)| index).collect()
}
