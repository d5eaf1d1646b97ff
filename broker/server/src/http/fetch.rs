//! The Fetch request with which the HTTP API reads from a leader, or waits there.

use std::time::Duration;

use broker_core::record::Isolation;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};

use super::offsets::{Positions, text};

/// The version of Fetch requests.
pub(super) const FETCH: i16 = 11;

/// Asks for about `bytes` from these partitions, and for at least one batch.
pub(super) fn request(
    topic: &str,
    isolation: Isolation,
    partitions: &[i32],
    positions: &Positions,
    bytes: usize,
    wait: Duration,
) -> FetchRequest {
    let share = bytes.div_ceil(partitions.len().max(1)) as i32;
    let wanted = partitions.iter().map(|partition| {
        FetchPartition::default()
            .with_partition(*partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(positions.get(partition).copied().unwrap_or(0))
            .with_partition_max_bytes(share)
    });
    let wanted = FetchTopic::default().with_topic(text(topic).into()).with_partitions(wanted.collect());
    FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_wait_ms(wait.as_millis() as i32)
        .with_min_bytes(1)
        .with_max_bytes(bytes as i32)
        .with_isolation_level(isolation as i8)
        .with_session_epoch(-1)
        .with_topics(vec![wanted])
}
