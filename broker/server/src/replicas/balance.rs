//! Hands partitions over to the brokers that should lead them.
//!
//! The first replica of a partition is its preferred leader, and placement spreads those evenly. After a broker was away,
//! others lead its partitions. So each leader looks whether the preferred broker is there again. A draining or demoted
//! broker leads nothing: it hands over to another one that is neither. Nor does a broker lead whose copy of the
//! metadata has stopped: it may serve no client.
//!
//! During a transfer, producers get an error that names the next leader, and they send the batch again.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flotilla_ops::{rounds, task};
use manager_metadata::{BrokerState, ManagerClient, Metadata};
use raft_core::{GroupId, NodeId};
use raft_net::{NodeHandle, NodeStatus, Outcome, Progress};
use tokio::task::JoinSet;

use crate::pace::Pace;
use crate::share::state::Shares;

/// How often to look.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often in a row a partition is found with the wrong leader before it is handed over. A broker that was away has time to
/// get ready, and one that comes and goes does not get its partitions each time.
const ROUNDS_BEFORE_TRANSFER: u32 = 10;
/// The most transfers in one round.
const AT_ONCE: usize = 256;
/// How long a transfer may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The brokers that may lead a partition next, the best one first, and whether this broker should lead nothing.
type Successors = (Vec<NodeId>, bool);

/// Looks and hands over until the node stops.
pub(crate) async fn run(client: ManagerClient, shares: Arc<Shares>) {
    let mut ticks = rounds::every(INTERVAL);
    let mut found = BTreeMap::new();
    let mut pace = Pace::default();
    let mut has_work = false;
    let handle = client.handle();
    loop {
        ticks.tick().await;
        if !pace.is_due(&client) && !has_work {
            continue;
        }

        let metadata = client.view().current();
        let misled = handle.read_status(|status| misled(&metadata, handle.id(), status));
        has_work = !misled.is_empty();
        hand_over(handle, &shares, &due(&mut found, misled)).await;
    }
}

/// Hands these partitions over without patience, as far as this broker leads them and should not.
pub(crate) async fn hand_over_now(client: &ManagerClient, shares: &Arc<Shares>, groups: &[GroupId]) {
    let (metadata, handle) = (client.view().current(), client.handle());
    let mut misled = handle.read_status(|status| misled(&metadata, handle.id(), status));
    let due: Vec<_> = groups.iter().filter_map(|group| misled.remove_entry(group)).collect();
    for some in due.chunks(AT_ONCE) {
        hand_over(handle, shares, some).await;
    }
}

async fn hand_over(handle: &NodeHandle, shares: &Arc<Shares>, due: &[(GroupId, Successors)]) {
    let mut transfers = JoinSet::new();
    for (group, to) in ready(handle, due).await {
        let handle = handle.clone();
        let shares = shares.clone();
        transfers.spawn(task::named("leader balance", async move {
            let _handovers = shares.prepare_handover(|leaving| leaving == group).await;
            match handle.transfer_leadership(group, Some(to), TIMEOUT).await {
                Outcome::Done(_) => {
                    tracing::info!(%group, %to, "balance: moved the partition's leadership to another broker")
                }
                other => {
                    tracing::debug!(%group, %to, ?other, "balance: this broker still leads the partition")
                }
            }
        }));
    }
    while transfers.join_next().await.is_some() {}
}

/// Whether a broker should lead nothing, because it is draining, demoted or has left the cluster.
pub(crate) fn should_not_lead(metadata: &Metadata, broker: NodeId) -> bool {
    metadata.broker(broker).is_none_or(|known| known.state == BrokerState::Draining)
        || metadata.demotion(broker).is_some()
}

/// The partitions that this broker leads although it should not, each with its next leaders.
fn misled(metadata: &Metadata, me: NodeId, status: &NodeStatus) -> BTreeMap<GroupId, Successors> {
    let has_stopped = |broker: &NodeId| status.is_behind(GroupId::ROOT, *broker);
    let drains = should_not_lead(metadata, me) || has_stopped(&me);
    let successors = |group: &GroupId| {
        let is_ready = |broker: &NodeId| {
            *broker != me
                && status.live.contains(broker)
                && !status.is_behind(*group, *broker)
                && !has_stopped(broker)
        };
        let ready: Vec<NodeId> = if has_stopped(&me) {
            // Its metadata may know neither the partition nor the other brokers.
            status.memberships.get(group)?.replicas().map(|replica| replica.node).filter(is_ready).collect()
        } else {
            let brokers = metadata.partition(*group)?.replicas.as_slice();
            let wanted = if drains { brokers } else { &brokers[..1] };
            wanted
                .iter()
                .copied()
                .filter(|broker| is_ready(broker) && !should_not_lead(metadata, *broker))
                .collect()
        };
        (!ready.is_empty()).then_some((ready, drains))
    };
    let led = status.groups.iter().filter(|(group, state)| **group != GroupId::ROOT && state.serving);
    led.filter_map(|(group, _)| Some((*group, successors(group)?))).collect()
}

/// Counts how often each partition was found in a row, and returns those whose time has come.
fn due(
    found: &mut BTreeMap<(GroupId, Successors), u32>,
    misled: BTreeMap<GroupId, Successors>,
) -> Vec<(GroupId, Successors)> {
    found.retain(|(group, to), _| misled.get(group) == Some(to));
    for misled in misled {
        *found.entry(misled).or_default() += 1;
    }
    let is_due = |(_, drains): &Successors, times: u32| *drains || times >= ROUNDS_BEFORE_TRANSFER;
    let mut due: Vec<_> = found.iter().filter(|((_, to), times)| is_due(to, **times)).collect();
    // Those that were tried last begin again from zero.
    due.sort_by_key(|(_, times)| Reverse(**times));
    let due: Vec<_> = due.into_iter().take(AT_ONCE).map(|(misled, _)| misled.clone()).collect();
    for misled in &due {
        found.remove(misled);
    }
    due
}

/// Asks the next leaders whether they can lead. Returns the first one of each partition that can.
async fn ready(handle: &NodeHandle, due: &[(GroupId, Successors)]) -> Vec<(GroupId, NodeId)> {
    let asked = due.iter().flat_map(|(group, (brokers, _))| brokers.iter().map(|broker| (*group, *broker)));
    let asked: Vec<_> = asked.collect();
    if asked.is_empty() {
        return asked;
    }
    first_ready(due, &handle.ask_replicas(asked, TIMEOUT).await)
}

/// The first broker for each partition that says that it has a vote and room for records.
fn first_ready(
    due: &[(GroupId, Successors)],
    answers: &BTreeMap<(GroupId, NodeId), Progress>,
) -> Vec<(GroupId, NodeId)> {
    let is_ready = |replica: &(GroupId, NodeId)| {
        answers.get(replica).is_some_and(|progress| progress.votes && progress.has_room)
    };
    let first = |(group, (brokers, _)): &(GroupId, Successors)| {
        brokers.iter().map(|broker| (*group, *broker)).find(is_ready)
    };
    due.iter().filter_map(first).collect()
}

#[cfg(test)]
mod tests {
    use manager_metadata::{Command, Demotion};
    use raft_core::{Configuration, DiskId, LogIndex, ReplicaId, RoleKind, Term};
    use raft_net::GroupStatus;

    use super::*;
    use crate::testing::{apply, cluster, lines};

    const PREFERRED: NodeId = NodeId::new(1);
    const OTHER: NodeId = NodeId::new(2);

    /// The node that leads the only partition of `lines`, connected to all others.
    fn leading(group: GroupId) -> NodeStatus {
        let state = GroupStatus { serving: true, ..GroupStatus::default() };
        let live = (1..=4).map(NodeId::new).collect();
        NodeStatus { groups: [(group, state)].into(), live, ..NodeStatus::default() }
    }

    #[test]
    fn a_partition_returns_to_its_preferred_leader_once_that_lacks_nothing() {
        let metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let mut status = leading(group);
        assert!(misled(&metadata, PREFERRED, &status).is_empty());
        assert_eq!(misled(&metadata, OTHER, &status), [(group, (vec![PREFERRED], false))].into());
        status.behind.insert(group, vec![PREFERRED]);
        assert!(misled(&metadata, OTHER, &status).is_empty());
        status.behind.clear();
        status.live.retain(|node| *node != PREFERRED);
        assert!(misled(&metadata, OTHER, &status).is_empty());
    }

    #[test]
    fn a_draining_broker_leads_nothing() {
        let mut metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let status = leading(group);
        apply(&mut metadata, Command::SetBrokerState { broker: PREFERRED, state: BrokerState::Draining });
        let third = NodeId::new(3);
        assert_eq!(misled(&metadata, PREFERRED, &status), [(group, (vec![OTHER, third], true))].into());
        assert!(misled(&metadata, OTHER, &status).is_empty(), "the preferred leader must not get it back");
        // Two draining brokers once handed a partition to each other, again and again.
        apply(&mut metadata, Command::SetBrokerState { broker: OTHER, state: BrokerState::Draining });
        assert_eq!(misled(&metadata, PREFERRED, &status), [(group, (vec![third], true))].into());
        apply(&mut metadata, Command::SetBrokerState { broker: third, state: BrokerState::Draining });
        assert!(misled(&metadata, PREFERRED, &status).is_empty(), "no broker is better");
    }

    #[test]
    fn a_demoted_broker_leads_only_what_no_other_broker_can_lead() {
        let mut metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let mut status = leading(group);
        apply(
            &mut metadata,
            Command::Demote { broker: PREFERRED, before: None, after: Some(Demotion::SlowDisk) },
        );

        let others = vec![OTHER, NodeId::new(3)];
        assert_eq!(misled(&metadata, PREFERRED, &status), [(group, (others.clone(), true))].into());
        assert!(misled(&metadata, OTHER, &status).is_empty());

        status.behind.insert(group, others);
        assert!(misled(&metadata, PREFERRED, &status).is_empty());
    }

    /// It never finished joining, so its Kafka port hung. Yet it got its partitions back, and a third of the writes stalled.
    #[test]
    fn a_broker_whose_metadata_has_stopped_leads_nothing() {
        let metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let mut status = leading(group);
        let voters = [PREFERRED, OTHER].map(|node| ReplicaId::new(node, DiskId::new(1)));
        status.memberships.insert(group, Configuration::new(voters).expect("two nodes").into());
        status.behind.insert(GroupId::ROOT, vec![PREFERRED]);
        assert!(misled(&metadata, OTHER, &status).is_empty());
        assert_eq!(misled(&Metadata::default(), PREFERRED, &status), [(group, (vec![OTHER], true))].into());
        status.behind.insert(GroupId::ROOT, vec![PREFERRED, OTHER]);
        assert!(misled(&metadata, PREFERRED, &status).is_empty(), "no broker is better");
    }

    /// A draining broker asked only the first of the others. If that one's disk was nearly full, it kept the partition.
    #[test]
    fn a_broker_without_room_does_not_keep_another_one_from_leading() {
        let (group, third) = (GroupId::new(1, 1), NodeId::new(3));
        let due = [(group, (vec![OTHER, third], true))];
        let said = |has_room| Progress {
            role: RoleKind::Follower,
            term: Term::new(1),
            last: LogIndex::ZERO,
            commit: LogIndex::ZERO,
            votes: true,
            has_room,
            members: Vec::new(),
        };
        let mut answers = [((group, OTHER), said(false)), ((group, third), said(true))].into();
        assert_eq!(first_ready(&due, &answers), [(group, third)]);
        answers.insert((group, OTHER), said(true));
        assert_eq!(first_ready(&due, &answers), [(group, OTHER)]);
    }

    #[test]
    fn a_partition_waits_for_its_turn_but_not_on_a_draining_broker() {
        let (one, two) = (GroupId::new(1, 1), GroupId::new(2, 1));
        let (back, away) = ((one, (vec![PREFERRED], false)), (two, (vec![PREFERRED], true)));
        let mut found = BTreeMap::new();
        assert_eq!(due(&mut found, [back.clone(), away.clone()].into()), [away]);
        for _ in 2..ROUNDS_BEFORE_TRANSFER {
            assert!(due(&mut found, [back.clone()].into()).is_empty());
        }
        assert_eq!(due(&mut found, [back.clone()].into()), std::slice::from_ref(&back));
        assert!(due(&mut found, [back].into()).is_empty(), "a failed transfer is not repeated at once");
        assert!(due(&mut found, BTreeMap::new()).is_empty());
        assert!(found.is_empty());
    }

    /// The first partitions of a draining broker could not move, and all others waited for them.
    #[test]
    fn partitions_take_turns() {
        let misled: BTreeMap<_, _> =
            (1..=2 * AT_ONCE as u32).map(|group| (GroupId::new(group, 1), (vec![OTHER], true))).collect();
        let mut found = BTreeMap::new();
        let mut tried = due(&mut found, misled.clone());
        tried.extend(due(&mut found, misled.clone()));
        tried.sort();
        assert_eq!(tried, misled.into_iter().collect::<Vec<_>>());
    }
}
