//! Reports the time of the node's syncs to the limit on cold reads.

use std::sync::Arc;
use std::time::Duration;

use broker_core::partition::ColdReads;
use flotilla_ops::rounds;
use raft_net::NodeHandle;

/// How often the limit changes. It falls to its minimum within a second.
const INTERVAL: Duration = Duration::from_millis(250);

/// Adapts the limit until the task is aborted.
pub(super) async fn report(handle: NodeHandle, cold_reads: Arc<ColdReads>) {
    let mut ticks = rounds::every(INTERVAL);
    let mut before = handle.counts().sync_times;
    loop {
        ticks.tick().await;
        let now = handle.counts().sync_times;
        let syncs = u32::try_from(now.count().saturating_sub(before.count())).unwrap_or(u32::MAX);
        let mean = now.sum().saturating_sub(before.sum()) / syncs.max(1);
        before = now;

        // A sync is counted only when it ends.
        let hangs = handle.read_status(|status| status.disk_hangs);
        cold_reads.adapt(if hangs { Duration::MAX } else { mean });
    }
}
