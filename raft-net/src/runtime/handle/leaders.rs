//! Who leads a group, and which version it writes.

use std::time::Duration;

use raft_core::{GroupId, NodeId, Term};
use tokio::task::JoinSet;

use crate::node::NodeStatus;
use crate::outcome::Outcome;
use crate::runtime::handle::NodeHandle;
use crate::runtime::inbox::Request;
use crate::runtime::leadership::Leadership;

/// How many groups [`NodeHandle::hand_over`] hands over at the same time.
const TRANSFERS_AT_ONCE: usize = 64;
/// How long [`NodeHandle::finish_upgrade`] waits for a connected node, which may not have opened a group.
const TOLD_WITHIN: Duration = Duration::from_secs(2);

/// # Leaders and upgrades
impl NodeHandle {
    /// Waits until this node leads a group and is [serving](crate::GroupStatus::serving). The state of a typed group then has
    /// every command of earlier leaders. Cancel safe.
    ///
    /// `None` if that cannot happen: the node has stopped, the replica is fenced, or the group is not open here.
    pub async fn leadership(&self, group: GroupId) -> Option<Leadership> {
        let mut changes = self.leaderships.clone();
        loop {
            changes.mark_unchanged();
            changes.has_changed().ok()?;
            match self.status(group) {
                Some(status) if status.fenced.is_some() => return None,
                Some(status) if status.serving => {
                    return Some(Leadership {
                        group,
                        term: status.term,
                        status: self.status.clone(),
                        changes,
                    });
                }
                // The status of a group that was just opened comes with the next turn.
                None if group != GroupId::ROOT
                    && !self.look(move |node, _| node.core(group).is_some()).await? =>
                {
                    return None;
                }
                _ => changes.changed().await.ok()?,
            }
        }
    }

    /// The leader of a group, on this node or elsewhere, with its term. It is the latest that this node has heard of.
    pub fn leader(&self, group: GroupId) -> Option<(Term, NodeId)> {
        self.read_status(|status| status.leaders.get(&group).copied())
    }

    /// Chooses how much this node wants to lead a group, which need not be open yet. The default is 1. The node forgets the choice
    /// when it stops. For the root group, see also [`NodeBuilder::priority`](crate::NodeBuilder::priority).
    ///
    /// A leader hands over to a voter with a higher priority as soon as that has applied nearly all committed entries. With 0, this replica votes but does not
    /// lead, so a group whose other voters are all away or have 0 has no leader. There are two exceptions: it is the only voter, or
    /// no other voter can win because its log is the longest. Then it leads until it can hand over.
    pub async fn set_priority(&self, group: GroupId, priority: u8) {
        self.look(move |node, _| node.set_priority(group, priority)).await;
    }

    /// Hands leadership to the voter on node `to`, or to the best one that is up to date. A replica that
    /// still loads its state, or has [priority](Self::set_priority) 0, is no successor. Only the leader does it;
    /// other nodes refuse and name the leader.
    ///
    /// - *Done*: this node has stopped leading. Normally the chosen voter wins the election that follows.
    ///   [`NodeHandle::leader`] shows it.
    /// - *Refused*: this node still leads. [`Refusal::Transfer`](crate::Refusal::Transfer) or
    ///   [`Refusal::NotHandedOver`](crate::Refusal::NotHandedOver) says why.
    /// - *Unknown*: this node may have stopped leading.
    pub async fn transfer_leadership(
        &self,
        group: GroupId,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Outcome {
        self.request(|answer| Request::Transfer { group, to, timeout, answer }).await
    }

    /// Hands leadership of all groups that this node leads to other voters. Call it before [`stop`](Self::stop), so that the
    /// groups need not notice that their leader is gone. Takes at most `timeout`, and returns how many groups this node still
    /// leads, for example because no other voter answers.
    ///
    /// It lowers each [priority](Self::set_priority) of this node to at most 1, so that the groups do not hand back. If the node keeps
    /// running, set its priorities again.
    pub async fn hand_over(&self, timeout: Duration) -> usize {
        let led = |status: &NodeStatus| -> Vec<GroupId> {
            let led = status.groups.iter().filter(|(_, group)| group.leader == Some(self.id()));
            led.filter(|(_, group)| group.fenced.is_none()).map(|(id, _)| *id).collect()
        };
        let groups = self.read_status(led);
        let handing_over = async {
            self.look(|node, _| node.suspend_priorities()).await;

            let mut transfers = JoinSet::new();
            for group in groups {
                if transfers.len() >= TRANSFERS_AT_ONCE {
                    transfers.join_next().await;
                }
                let handle = self.clone();
                transfers.spawn(async move { handle.transfer_leadership(group, None, timeout).await });
            }
            while transfers.join_next().await.is_some() {}
        };
        let _ = tokio::time::timeout(timeout, handing_over).await;
        self.read_status(led).len()
    }

    /// Ends what [`NodeBuilder::write_version`](crate::NodeBuilder::write_version) has begun. Once all nodes that run have had this
    /// call, their groups write the new version, and no node can go back. Remove that option before the next start.
    /// [`Health::write_version`](crate::Health::write_version) shows when a group has begun.
    pub async fn finish_upgrade(&self) {
        let told = self.look(|node, _| {
            node.set_write_version(u32::MAX);
            node.version_listeners()
        });

        // A node handles its frames in order. Once it has answered, it no longer refuses commands for the sake of this node.
        self.ask_replicas(told.await.into_iter().flatten().collect(), TOLD_WITHIN).await;
    }
}
