//! The calls of `add_voter` on this node whose learner is not in the log yet, so that `remove_voter` can cancel them.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use raft_core::{GroupId, NodeId};
use tokio_util::sync::CancellationToken;

use crate::outcome::Refusal;

#[derive(Default)]
pub(crate) struct Additions(Mutex<Vec<Weak<Addition>>>);

/// One call of `add_voter`. It can be cancelled until this value is dropped.
pub(super) struct Addition {
    group: GroupId,
    node: NodeId,
    cancelled: CancellationToken,
    /// Locked while the call's change is on its way to the log.
    proposing: tokio::sync::Mutex<()>,
}

impl Additions {
    pub(super) fn begin(&self, group: GroupId, node: NodeId) -> Arc<Addition> {
        let cancelled = CancellationToken::new();
        let addition = Arc::new(Addition { group, node, cancelled, proposing: tokio::sync::Mutex::new(()) });

        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&addition));
        addition
    }

    /// Cancels the calls that add a node. Returns when the changes that they have already proposed have an outcome.
    pub(super) async fn cancel(&self, group: GroupId, node: NodeId) {
        let additions = self.of(group, node);
        additions.iter().for_each(|addition| addition.cancelled.cancel());

        for addition in additions {
            drop(addition.proposing.lock().await);
        }
    }

    fn of(&self, group: GroupId, node: NodeId) -> Vec<Arc<Addition>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter_map(Weak::upgrade).filter(|it| it.group == group && it.node == node).collect()
    }
}

impl Addition {
    /// Runs a step that changes nothing. A cancellation ends the step at once.
    pub(super) async fn prepare<T>(&self, step: impl Future<Output = T>) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            () = self.cancelled.cancelled() => Err(Refusal::Superseded(self.node)),
            result = step => Ok(result),
        }
    }

    /// Runs the step that changes the members, unless the call is cancelled. A later cancellation waits for the step.
    pub(super) async fn propose<T>(&self, step: impl Future<Output = T>) -> Result<T, Refusal> {
        let _proposing = self.prepare(self.proposing.lock()).await?;
        if self.cancelled.is_cancelled() {
            return Err(Refusal::Superseded(self.node));
        }

        Ok(step.await)
    }
}
