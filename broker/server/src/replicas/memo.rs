//! Remembers the result of a walk over all partitions, so that an idle broker does not repeat the walk each second.

use std::sync::Arc;

use manager_metadata::{ManagerClient, Metadata};
use raft_net::NodeStatus;

/// A value that follows from the metadata and the node's status alone.
#[derive(Default)]
pub(crate) struct Memo<T> {
    /// The versions of the metadata and of the status from which the value was computed.
    source: Option<(Arc<Metadata>, u64)>,
    value: T,
}

impl<T: Clone> Memo<T> {
    /// Calls `compute` only if the metadata or the status has changed since the last call.
    pub(crate) fn get(
        &mut self,
        client: &ManagerClient,
        compute: impl FnOnce(&Metadata, &NodeStatus) -> T,
    ) -> T {
        let metadata = client.view().current();
        let version = *client.handle().changes().borrow();

        let is_current = |(known, at): &(Arc<Metadata>, u64)| Arc::ptr_eq(known, &metadata) && *at == version;
        if !self.source.as_ref().is_some_and(is_current) {
            self.value = client.handle().read_status(|status| compute(&metadata, status));
            self.source = Some((metadata, version));
        }
        self.value.clone()
    }
}
