//! The locks that the clones of `Queues` share.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

#[derive(Default)]
pub(crate) struct Shared {
    /// Held while a search decompresses a batch, which can take much memory.
    pub(super) decompressing: AsyncMutex<()>,
    /// By the name of the position group.
    redrives: Mutex<HashMap<String, Weak<AsyncMutex<()>>>>,
}

impl Shared {
    /// Waits for other redrives of these clones with the same position, which would send the same jobs.
    pub(super) async fn lock_position(&self, position_group: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut redrives = self.redrives.lock();
            redrives.retain(|_, turn| turn.strong_count() > 0);
            let turn = redrives.get(position_group).and_then(Weak::upgrade).unwrap_or_default();
            redrives.insert(position_group.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }
}
