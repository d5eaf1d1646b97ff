//! Replicas that follow a group without a vote.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_core::{GroupId, NodeId};

use crate::node::{Part, Report};
use crate::outcome::{Refusal, RequestError, UnknownReason};
use crate::runtime::handle::NodeHandle;

/// How often these calls ask the other nodes.
const POLL: Duration = Duration::from_millis(50);

/// # Observers
///
/// An observer takes commands and reads like any member, but it has no vote, and no commit waits for it. Observers are not in the
/// log: each asks every leader for its entries. A typed replica that is no member does so as soon as its node opens the group.
///
/// ```
#[doc = include_str!("example_setup.txt")]
/// # let (node_2, counter_2) = start_node_2().await?;
/// let group = GroupId::new(1, 1);
/// let first_voters = Configuration::new([node.replica()])?;
/// let shard = node.host_group(group, &first_voters, Counter(0)).await?;
/// # let shard = shard.with_timeout(timeout);
/// shard.submit(5).await?;
///
/// let copy = node_2.host_group(group, &first_voters, Counter(0)).await?;
/// node.add_observer(group, node_2.id(), timeout).await?;
/// assert_eq!(copy.read_local(|counter| counter.0)?, 5);
/// assert_eq!(node.observers(group, timeout).await, [node_2.id()]);
/// # node_2.stop().await;
/// # node.stop().await;
/// # Ok(()) }
/// ```
impl NodeHandle {
    /// Lets a node follow a group without a vote. Returns when the node has applied all entries that were committed before this
    /// call. [`add_voter`](Self::add_voter) can promote it later.
    ///
    /// Any member takes the call. The node must have opened the group with an empty
    /// [`GroupSpec::genesis`](crate::log_machine::GroupSpec::genesis), or be a voter that was removed. For a former
    /// voter, and for a replica without a typed machine, repeat this call after its node has restarted.
    ///
    /// # Errors
    /// *Refused* if the node is not connected, has a vote, or is fenced. *Unknown* if it has not caught up in time. It may still do so.
    pub async fn add_observer(
        &self,
        group: GroupId,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        let began = Instant::now();
        let left = || timeout.saturating_sub(began.elapsed());
        let connected = tokio::time::timeout(timeout, self.replica_on(node)).await;
        let replica = connected.ok().flatten().ok_or(Refusal::NotConnected(node))?;

        // A removed replica cannot ask the leader for the members until it follows again.
        let was_observer = node == self.id() && self.observe_unless_led(group).await;
        if self.current_membership(group, left()).await?.is_member(replica) {
            if node == self.id() {
                self.look(move |me, _| me.restore_observer(group, was_observer)).await;
            }
            return Err(Refusal::IsVoter(node).into());
        }

        let commit = self.status(group).ok_or(Refusal::NoSuchGroup(group))?.commit;
        while !left().is_zero() {
            let inquiry = self.look(move |me, now| {
                me.observe(group, node);
                let inquiry = me.inquire(now, group);
                me.ask_again(now, inquiry);
                inquiry
            });
            let inquiry = inquiry.await.ok_or(UnknownReason::Stopped)?;

            // The node answers in order, so its report arrives before its progress.
            self.placement().ask_replicas(vec![(group, node)], left().min(20 * POLL)).await;
            let reports =
                self.look(move |me, _| me.end_inquiry(inquiry)).await.ok_or(UnknownReason::Stopped)?;
            match reports.get(&node) {
                Some(report) if report.is_fenced => return Err(Refusal::ObserverFenced(node).into()),
                Some(report) if report.applied >= commit => return Ok(()),
                _ => tokio::time::sleep(POLL.min(left())).await,
            }
        }
        Err(UnknownReason::TimedOut(timeout).into())
    }

    /// Lets a node stop following a group that it observes. Returns when the node has confirmed that. It then refuses commands and
    /// reads ([`Refusal::Removed`]), and keeps its log until [`release_group`](Self::release_group).
    ///
    /// Any node takes the call. A typed replica observes again when its node opens the group again, so stop opening it there.
    ///
    /// # Errors
    /// *Refused* if the node is not connected or has a vote, and for the root group, which all nodes follow. *Unknown* if the node
    /// has not answered in time.
    pub async fn remove_observer(
        &self,
        group: GroupId,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        if group == GroupId::ROOT {
            return Err(Refusal::FollowsRoot(node).into());
        }

        let began = Instant::now();
        let left = || timeout.saturating_sub(began.elapsed());
        let connected = tokio::time::timeout(timeout, self.replica_on(node)).await;
        connected.ok().flatten().ok_or(Refusal::NotConnected(node))?;

        while !left().is_zero() {
            self.look(move |me, _| me.stop_observing(group, node)).await.ok_or(UnknownReason::Stopped)?;
            let reports = self.reports(group, left().min(20 * POLL)).await.ok_or(UnknownReason::Stopped)?;
            match reports.get(&node).map(|report| report.part) {
                Some(Part::None) => return Ok(()),
                Some(Part::Member) => return Err(Refusal::IsVoter(node).into()),
                Some(Part::Observer) | None => tokio::time::sleep(POLL.min(left())).await,
            }
        }
        Err(UnknownReason::TimedOut(timeout).into())
    }

    /// The nodes that follow a group without being members, sorted. It asks all connected nodes, and leaves out those that have
    /// not answered within `timeout`. Any node takes the call.
    pub async fn observers(&self, group: GroupId, timeout: Duration) -> Vec<NodeId> {
        let reports = self.reports(group, timeout).await.unwrap_or_default();
        reports
            .into_iter()
            .filter(|(_, report)| report.part == Part::Observer)
            .map(|(node, _)| node)
            .collect()
    }

    /// Lets the replica on this node observe, if it follows no leader. Returns whether it was an observer before.
    async fn observe_unless_led(&self, group: GroupId) -> bool {
        let node = self.id();
        let is_led = self.status(group).is_some_and(|status| status.leader.is_some() && !status.removed);

        let observing = self.look(move |me, _| {
            let was_observer = me.is_observer(group);
            if !is_led {
                me.observe(group, node);
            }
            was_observer
        });
        observing.await.unwrap_or(false)
    }

    /// What this node and the connected nodes have of a group. `None` if this node has stopped.
    async fn reports(&self, group: GroupId, timeout: Duration) -> Option<BTreeMap<NodeId, Report>> {
        let began = Instant::now();
        let mut changes = self.changes();
        let inquiry = self.look(move |node, now| node.inquire(now, group)).await?;

        while self.look(move |node, now| node.ask_again(now, inquiry)).await? && began.elapsed() < timeout {
            let _ = tokio::time::timeout(POLL, changes.changed()).await;
        }
        self.look(move |node, _| node.end_inquiry(inquiry)).await
    }
}
