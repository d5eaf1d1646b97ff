//! Forming or joining the cluster, and opening the root group.

use raft_core::{Configuration, GroupId, NodeId, Time};
use raft_wal::{ClusterId, IdentityError};

use super::Driver;
use crate::formation::Verdict;
use crate::handshake::{Hello, Purpose};
use crate::node::{GroupSpec, OpenGroupError};
use crate::runtime::disk::DiskFailure;

impl Driver {
    /// A founder has answered at its listed address.
    pub(super) fn heard(&mut self, hello: &Hello) {
        let now = self.now();
        if let Some(formation) = &mut self.formation {
            let verdict = formation.heard(now, hello);
            self.on_verdict(verdict);
        }
    }

    pub(super) fn check_formation(&mut self, now: Time) {
        if let Some(formation) = &self.formation {
            let verdict = formation.verdict(now);
            self.on_verdict(verdict);
        }
    }

    /// The founders that have not answered yet.
    pub(super) fn waiting_for(&self) -> Vec<NodeId> {
        self.formation.as_ref().map(|formation| formation.waiting_for(self.now())).unwrap_or_default()
    }

    fn on_verdict(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Waiting => {}
            Verdict::Trouble(trouble) => {
                if self.trouble.as_ref() != Some(&trouble) {
                    tracing::error!(%trouble, "this node cannot join the cluster");
                    self.trouble = Some(trouble);
                }
            }
            Verdict::Formed { cluster, genesis } => self.join(cluster, &genesis, genesis.clone()),
            Verdict::Joined { cluster, genesis } => self.join(cluster, &genesis, Configuration::none()),
        }
    }

    /// Stores the cluster's id, opens the root group with `mine` as its first configuration, and lets peers connect.
    fn join(&mut self, cluster: ClusterId, genesis: &Configuration, mine: Configuration) {
        match self.node.wal_mut().set_cluster(cluster) {
            Ok(()) => {}
            Err(IdentityError::Io(why)) => {
                let path = self.node.wal_mut().dir().to_path_buf();
                let request = "store the cluster's id in";
                (self.hooks.on_error)(&DiskFailure::Request { request, path, why });
                self.has_failed = true;
                return;
            }
            Err(error) => panic!("the formation knows the cluster of this disk, and chose another: {error}"),
        }
        tracing::info!(%cluster, voters = ?genesis.voters(), "the cluster is formed");
        let me = self.shared.hello(Purpose::Form).replica;
        if genesis.voter_on(me.node).is_some_and(|voter| voter != me) {
            tracing::warn!(disk = %me.disk, "this node has a new disk, which has no vote until an operator adds it");
        }
        self.formation = None;
        self.shared.formed(cluster, genesis);
        if let Err(error) = self.open_root(Some(mine)) {
            tracing::error!(%error, "cannot open the root group");
        }
    }

    pub(super) fn open_root(&mut self, genesis: Option<Configuration>) -> Result<(), OpenGroupError> {
        let (machine, note) = self.root.take().expect("the driver opens the root group once");
        let spec = GroupSpec { group: GroupId::ROOT, genesis, note, machine };
        self.node.open_group(self.now(), spec)?;
        self.is_formed.send_replace(true);
        self.is_status_stale = true;
        Ok(())
    }
}
