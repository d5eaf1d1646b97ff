//! Leadership as a value, for tasks that must run on one node at a time.

use std::sync::{Arc, PoisonError, RwLock};

use raft_core::{GroupId, Term};
use tokio::sync::watch;

use crate::node::NodeStatus;

/// One term in which this node leads a group. Cheap to clone. It does not keep the node running.
///
/// ```
/// # async fn send_invoices(_: raft_core::Term) {}
/// # async fn run(node: raft_net::NodeHandle) {
/// while let Some(leadership) = node.leadership(raft_core::GroupId::ROOT).await {
///     tokio::select! {
///         () = send_invoices(leadership.term()) => break,
///         () = leadership.lost() => {}
///     }
/// }
/// # }
/// ```
///
/// **It is no lock.** A leader that is cut off or paused learns of its successor late, so two nodes can hold a `Leadership` at
/// the same time.
///
/// - To change the group's own state, for example to end a lease, call
///   [`Group::submit_as_leader`](crate::Group::submit_as_leader). An ordinary `submit` would forward the command to the
///   next leader, even after the task has ended.
/// - To another system, pass the [`term`](Self::term) as a fencing token, and let that system refuse any token below
///   the highest that it has seen. Such a check stops the old leader only after the new leader has used its own token.
///   A group that adopts a backup begins with term 1 again, so add an offset from the state to the term, and
///   [raise the offset](crate::read_backup#numbers-that-clients-have-seen) at each restore.
#[derive(Clone, Debug)]
pub struct Leadership {
    pub(super) group: GroupId,
    pub(super) term: Term,
    pub(super) status: Arc<RwLock<NodeStatus>>,
    pub(super) changes: watch::Receiver<()>,
}

impl Leadership {
    /// The term. No other node leads the group in it, and every later leader has a higher one.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Whether this node still leads in that term, as far as it knows. Once `false`, it stays so.
    pub fn is_held(&self) -> bool {
        let status = self.status.read().unwrap_or_else(PoisonError::into_inner);
        let group = status.groups.get(&self.group);
        group.is_some_and(|group| group.serving && group.term == self.term && group.fenced.is_none())
    }

    /// Waits until this node has stepped down, was fenced or has stopped, or the group was removed from it. Cancel safe.
    pub async fn lost(&self) {
        let mut changes = self.changes.clone();
        while self.is_held() && changes.changed().await.is_ok() {}
    }
}
