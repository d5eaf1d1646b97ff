//! Gives out producer ids, from blocks that this broker gets from the managers.
//!
//! The broker fetches its first block when it starts, so that producers can start while the managers are away. No id is
//! given out twice. Some ids are never used, because a broker that restarts gets a new block.

use std::ops::Range;
use std::time::Duration;

use broker_core::service::{ProducerIdError, ProducerIdentity};
use manager_metadata::ManagerClient;
use manager_metadata::client::RequestError;
use tokio::sync::{Mutex, MutexGuard};

/// How long a client waits for a new block. It then tries again by itself.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts to fetch the first block.
const RETRY: Duration = Duration::from_secs(1);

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
        Ok(block) => Ok(block.ids()),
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
