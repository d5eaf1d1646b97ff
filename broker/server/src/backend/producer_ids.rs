//! Gives out producer ids, from blocks that this broker gets from the managers.
//!
//! The broker fetches its first block when it starts, so that producers can start while the managers are away. No id is
//! given out twice. Some ids are never used, because a broker that restarts gets a new block.
//!
//! The managers count from 0, as Kafka does. Each cluster adds its own high number, because a producer can reach this cluster with
//! an id from another one, for example after a change of DNS. If a producer of this cluster had the same id, a partition would take
//! the batches of one producer for retries of the other, and would acknowledge them without storing them.

use std::ops::Range;
use std::time::Duration;

use broker_core::service::{ProducerIdError, ProducerIdentity};
use manager_metadata::ManagerClient;
use manager_metadata::client::RequestError;
use raft_wal::ClusterId;
use tokio::sync::{Mutex, MutexGuard};

/// How long a client waits for a new block. It then tries again by itself.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts to fetch the first block.
const RETRY: Duration = Duration::from_secs(1);

/// Where the ids of a cluster begin. Kafka's counter stays below this range, and JavaScript's numbers hold each id exactly.
const FIRST_IDS: Range<i64> = 1 << 40..1 << 52;

/// The first producer id of a cluster. Its id is a random number.
fn first_id(cluster: ClusterId) -> i64 {
    let choices = (FIRST_IDS.end - FIRST_IDS.start) as u128;
    FIRST_IDS.start + (cluster.as_u128() % choices) as i64
}

/// Whether this cluster may have given out an id, if the managers' counter is at `next`. Older versions added nothing to the counter.
pub(super) fn may_be_own(id: i64, cluster: Option<ClusterId>, next: i64) -> bool {
    id < next || cluster.is_none_or(|cluster| (0..next).contains(&(id - first_id(cluster))))
}

/// The block of this broker.
#[derive(Default)]
pub(crate) struct ProducerIdPool {
    /// Locked while the broker waits for a new block, so that many clients at once cause a single request.
    block: Mutex<Range<i64>>,
}

impl ProducerIdPool {
    /// Returns the next id.
    pub(crate) async fn next(&self, client: &ManagerClient) -> Result<ProducerIdentity, ProducerIdError> {
        let next = async {
            let mut block = self.filled(client).await?;
            block.next().map(|id| ProducerIdentity { id, epoch: 0 }).ok_or(ProducerIdError::NoManagers)
        };
        // The timeout includes the wait for the lock, which another client may hold during its own request.
        tokio::time::timeout(TIMEOUT, next).await.unwrap_or(Err(ProducerIdError::NoManagers))
    }

    /// Fetches the first block. Tries until it has one.
    pub(super) async fn prepare(&self, client: &ManagerClient) {
        while self.filled(client).await.is_err() {
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Returns the block, with at least one id in it.
    async fn filled(&self, client: &ManagerClient) -> Result<MutexGuard<'_, Range<i64>>, ProducerIdError> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            *block = new_block(client).await?;
        }
        Ok(block)
    }
}

async fn new_block(client: &ManagerClient) -> Result<Range<i64>, ProducerIdError> {
    let client = client.with_timeout(TIMEOUT);
    let broker = client.handle().id();
    match client.allocate_producer_ids(broker).await {
        Ok(block) => {
            let first = first_id(client.handle().cluster().ok_or(ProducerIdError::NoManagers)?);
            let ids = block.ids();
            Ok(first.saturating_add(ids.start)..first.saturating_add(ids.end))
        }
        // The managers may have given out a block that never arrives. The client tries again and gets another one.
        Err(error @ (RequestError::NotDone(_) | RequestError::Unknown(_))) => {
            tracing::debug!(why = %error, "allocate producer ids: failed, the client will try again");
            Err(ProducerIdError::NoManagers)
        }
        Err(error) => {
            tracing::error!(why = %error, "allocate producer ids: refused");
            Err(ProducerIdError::NoManagers)
        }
    }
}
