//! Founds a new cluster from a backup. The clients remember tokens, events and leases that the backup lacks.

use std::fs::File;
use std::time::{Duration, SystemTime};

use raft_net::{Group, NodeBuilder, NodeConfig, Sessions};

use crate::Result;
use crate::machine::Locks;
use crate::table::MAX_TTL_MILLIS;

/// Call this only after the old cluster has stopped.
pub(crate) async fn start(config: NodeConfig, backup: &str) -> Result<Group<Locks>> {
    let mut state: Locks = raft_net::read_backup(File::open(backup)?)?;
    prepare(&mut state, SystemTime::UNIX_EPOCH.elapsed()?)?;

    // A client may still rely on a lock that it has acquired after the backup.
    tokio::time::sleep(Duration::from_millis(MAX_TTL_MILLIS)).await;
    let (_, locks) = NodeBuilder::new(config).adopt_state().start(state).await?;

    if !locks.has_adopted() {
        eprintln!(
            "the directory contains an earlier restore, so the node continues with its log and ignores {backup}"
        );
    }
    Ok(locks)
}

/// Raises the counters to the microseconds since 1970.
///
/// Adding a fixed margin would issue the same numbers again if one backup were restored twice. The service issues less
/// than a number per microsecond, so the clock is ahead of all earlier clusters, unless it was set back behind their
/// restores.
pub(crate) fn prepare(state: &mut Locks, since_1970: Duration) -> Result<()> {
    let floor = u64::try_from(since_1970.as_micros())?;
    if floor <= state.table.last_event {
        return Err("the clock is behind an earlier restore of this service: set the clock".into());
    }
    state.table.raise_counters(floor);

    // The stored answers contain old tokens. The end of its session also tells each client to acquire its locks again.
    state.sessions = Sessions::default();
    Ok(())
}
