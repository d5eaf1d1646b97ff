//! Calls that open or remove the same group take turns, because they change its schema file.

use std::collections::BTreeSet;

use raft_core::GroupId;
use tokio::sync::watch;

/// The groups that are being opened or removed.
#[derive(Default)]
pub(crate) struct Claims(watch::Sender<BTreeSet<GroupId>>);

/// A group's place in [`Claims`], until this is dropped.
pub(super) struct Claim<'a>(&'a Claims, GroupId);

impl Claims {
    pub(super) async fn claim(&self, group: GroupId) -> Claim<'_> {
        while !self.0.send_if_modified(|groups| groups.insert(group)) {
            let _ = self.0.subscribe().wait_for(|groups| !groups.contains(&group)).await;
        }
        Claim(self, group)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.0.send_if_modified(|groups| groups.remove(&self.1));
    }
}
