//! What is wrong with the cluster and what to do, the worst first.

use std::collections::{BTreeMap, BTreeSet};

use flotilla_ops::table;
use manager_metadata::alerts::{Alerts, Offender};
use manager_metadata::usage::Usage;
use manager_metadata::{BrokerId, BrokerState, Rack, Topic};
use raft_core::{GroupId, NodeId};

use super::view::{ClusterView, Unhealthy};
use super::{BrokerStatus, Copies, is_there, reporting};

pub(super) fn problems(
    view: &ClusterView,
    alerts: &BTreeMap<BrokerId, Alerts>,
    managers_down: &[NodeId],
    brokers: &[BrokerStatus],
    partitions: &[(&Topic, u32, Copies<'_>)],
) -> Vec<String> {
    let health = view.health().err();
    let own = health.as_ref().map(Unhealthy::to_string);
    let mut problems: Vec<String> = own.iter().cloned().collect();
    if matches!(health, Some(Unhealthy::NoLeader { .. })) && view.live.is_empty() {
        // It does not see the brokers either. They may be well.
        let id = view.manager;
        problems.push(format!(
            "manager {id} is not connected to any other node: ask another manager, or start the other nodes"
        ));
        return problems;
    }
    let mut reported = Vec::new();
    for (node, alerts) in reporting(view, alerts) {
        reported.extend(alerts.problems.iter().map(|problem| format!("{node} {problem}")));
    }
    let alerts = || alerts.iter().filter(|(broker, _)| view.live.contains(broker));
    // Waiting does not help these, so they come before all advice to wait.
    problems.extend(alerts().filter_map(|(broker, alerts)| stopped_replicas(*broker, alerts, partitions)));
    problems.extend(without_leader(view, partitions));
    match partitions.iter().filter(|(_, _, copies)| copies.lacks_room()).count() {
        0 => {}
        count => problems.push(format!(
            "{} no majority of replicas with free disk space, so writes are rejected",
            partitions_have(count)
        )),
    }
    problems.extend(view.full.iter().map(|node| disk_full(view, *node)));
    let away = brokers.iter().filter(|broker| broker.state == "away");
    let is_settled = partitions.iter().all(|(_, _, copies)| copies.leader.is_some() && !copies.is_copying());
    let mut advice: Vec<&String> = view.restore.iter().flat_map(|restore| &restore.advice).collect();
    for broker in away {
        let subject = format!("broker {} is unavailable", broker.id);
        let own = advice.extract_if(.., |line| line.starts_with(&subject)).next();
        problems.push(broker_away(view, broker, is_settled, own.map(|line| &line[subject.len()..])));
    }
    problems.extend(of_managers(view, managers_down));
    problems.extend(advice.into_iter().cloned());
    problems.extend(drains_that_wait_for_racks(view, partitions));
    for (broker, alerts) in alerts() {
        problems.extend(alerts.offenders.iter().map(|offender| share_exhausted(*broker, offender)));
    }
    problems.extend(alerts().filter_map(|(broker, alerts)| uncleanable(*broker, alerts, partitions)));
    problems.extend(reported.into_iter().filter(|problem| Some(problem) != own.as_ref()));
    problems.extend(
        view.metadata.usage().iter().filter_map(Usage::problem).map(|it| format!("the cluster {it}")),
    );
    if !brokers.is_empty() {
        problems.extend(view.foreign.iter().map(|node| {
            format!(
                "node {node} belongs to another cluster: check its --managers and --data. If the managers have lost their \
                 data, restore the backup"
            )
        }));
    }
    let catches_up = |copies: &Copies<'_>, broker: &BrokerId| {
        let has_stopped = |(id, alerts): (&BrokerId, &Alerts)| {
            id == broker && alerts.stopped_replicas.contains(&copies.partition.group)
        };
        is_there(view, *broker) && !alerts().any(has_stopped)
    };
    let behind = partitions.iter().filter(|(_, _, copies)| {
        copies.leader.is_some() && copies.missing.iter().any(|broker| catches_up(copies, broker))
    });
    match behind.count() {
        0 => {}
        count => problems.push(format!("{} under-replicated: wait for the replicas to catch up. If this persists, check the \
            logs and the network of the brokers that are out of sync. To find them, run: flotilla cluster partitions \
            --problems", partitions_are(count))),
    }
    problems
}

/// Names the first of these partitions, and counts the others. `None` if none of them exists.
fn first_of(groups: &BTreeSet<GroupId>, partitions: &[(&Topic, u32, Copies<'_>)]) -> Option<String> {
    if groups.is_empty() {
        return None;
    }
    let mut found = partitions.iter().filter(|(_, _, it)| groups.contains(&it.partition.group));
    let (topic, partition, _) = found.next()?;
    Some(match found.count() {
        0 => format!("{}/{partition}", topic.name),
        count => format!("{}/{partition} and of {}", topic.name, table::count(count, "other partition")),
    })
}

fn stopped_replicas(
    broker: BrokerId,
    alerts: &Alerts,
    partitions: &[(&Topic, u32, Copies<'_>)],
) -> Option<String> {
    let stopped = first_of(&alerts.stopped_replicas, partitions)?;
    Some(format!(
        "broker {broker} has stopped its replica of {stopped}, which will not catch up: search the broker's log for \
         `this replica stops`, fix the cause, and restart the broker. If its disk is damaged, see: \
         flotilla cluster replace --help"
    ))
}

fn uncleanable(
    broker: BrokerId,
    alerts: &Alerts,
    partitions: &[(&Topic, u32, Copies<'_>)],
) -> Option<String> {
    let stopped = first_of(&alerts.uncleanable, partitions)?;
    Some(format!(
        "broker {broker} has stopped the compaction of {stopped}, because it cannot read a batch: search the broker's log \
         for `the cleaner stops`, and see docs/operate/compaction.md"
    ))
}

fn share_exhausted(broker: BrokerId, offender: &Offender) -> String {
    let Offender { client, resource, used, .. } = offender;
    if resource == Offender::CONNECTIONS {
        return format!(
            "client {client} has used up its share of the connections to broker {broker} ({used}), so its new connections \
             are closed: check whether the client leaks connections"
        );
    }
    format!(
        "client {client} holds most of its share of the memory of broker {broker} ({} MiB of {resource}), so it is \
         throttled: check why the client does not finish its requests or read its responses",
        used >> 20
    )
}

/// A good replica leaves a draining broker only when no broker that is away, and not yet lost, would keep the partition in more
/// racks. See [`manager_metadata::reassign::plan`].
fn drains_that_wait_for_racks(view: &ClusterView, partitions: &[(&Topic, u32, Copies<'_>)]) -> Vec<String> {
    let Some(restore) = &view.restore else { return Vec::new() };
    let (mut draining, mut targets, mut returning) = (Vec::new(), Vec::new(), Vec::new());
    for broker in view.metadata.brokers() {
        match (broker.state, restore.away.get(&broker.id().as_u64())) {
            (BrokerState::Draining, None) => draining.push(broker.id()),
            (BrokerState::InService, None) if !view.full.contains(&broker.id()) => targets.push(broker.id()),
            (BrokerState::InService, Some(seconds)) if *seconds < restore.after_seconds => {
                returning.push(broker)
            }
            _ => {}
        }
    }
    if draining.is_empty() || returning.is_empty() {
        return Vec::new();
    }
    let (racks, mut waits) = (view.metadata.racks(), BTreeMap::<_, usize>::new());
    for (_, _, copies) in partitions {
        let replicas = copies.partition.replicas.as_slice();
        let Some(from) = replicas.iter().find(|broker| draining.contains(broker)) else { continue };
        let neighbours =
            |to| racks.count(racks.of(to), replicas.iter().copied().filter(|other| other != from));
        let best = targets.iter().filter(|to| !replicas.contains(to)).map(|to| neighbours(*to)).min();
        let awaited = returning.iter().find(|broker| best.is_some_and(|best| neighbours(broker.id()) < best));
        if let Some(awaited) = awaited.filter(|_| copies.live == replicas.len()) {
            *waits.entry((*from, awaited.id(), awaited.rack.as_ref())).or_default() += 1;
        }
    }
    let describe = |((from, awaited, rack), count): ((BrokerId, BrokerId, Option<&Rack>), usize)| {
        format!(
            "the drain of broker {from} waits for broker {awaited}{}, which is needed to keep the replicas of {} in separate \
             racks: start broker {awaited}. Once it has been unavailable for {} s, the replicas move to other racks",
            rack.map_or(String::new(), |rack| format!(" in rack {rack}")),
            table::count(count, "partition"),
            restore.after_seconds
        )
    };
    waits.into_iter().map(describe).collect()
}

fn without_leader(view: &ClusterView, partitions: &[(&Topic, u32, Copies<'_>)]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut stopped: BTreeMap<BTreeSet<NodeId>, usize> = BTreeMap::new();
    for (_, _, copies) in partitions.iter().filter(|(_, _, copies)| copies.is_stopped()) {
        let away = copies.partition.replicas.as_slice().iter().filter(|id| !is_there(view, **id));
        *stopped.entry(away.copied().collect()).or_default() += 1;
    }
    for (away, count) in stopped {
        problems.push(format!(
            "{} no majority of replicas available, so writes are rejected: restart broker {}. If most of the replicas' disks \
             are permanently lost, see: flotilla log recover --help. If the brokers are running, check their network \
             connection to manager {}",
            partitions_have(count),
            either(&away),
            view.manager
        ));
    }
    let leaderless =
        partitions.iter().filter(|(_, _, copies)| copies.leader.is_none() && !copies.is_stopped());
    match leaderless.count() {
        0 => {}
        count => problems.push(format!(
            "{} no leader: wait for an election. If this persists, check the logs of the brokers that `flotilla cluster \
             partitions --problems` lists, and whether these brokers can reach each other. A partition that is moving also \
             needs its former brokers. If most of the replicas' disks were replaced, or most of their logs are damaged, \
             recover only the affected partitions: see --group and --keep-disks in flotilla log recover --help. If no \
             replica is left, delete the topic",
            partitions_have(count)
        )),
    }
    problems
}

fn disk_full(view: &ClusterView, node: NodeId) -> String {
    if view.managers.contains(node) {
        return format!("the disk of manager {node} is nearly full: free some space");
    }
    format!(
        "the disk of broker {node} is nearly full, so the broker rejects writes: shorten the retention of large topics, \
         delete topics, or enlarge the disk"
    )
}

/// `is_settled` says that no partition can be on its way from one broker to another.
/// `advice` is the rest of the sentence in which the managers say that its partitions cannot move.
fn broker_away(view: &ClusterView, broker: &BrokerStatus, is_settled: bool, advice: Option<&str>) -> String {
    let since = broker.away_seconds.map_or(String::new(), |seconds| format!(" (for {seconds} s)"));
    let id = broker.id;
    match broker.partitions {
        _ if view.live.contains(&NodeId::new(id)) => format!(
            "broker {id} is unavailable{since}, although its process is running: see its log for the reason. If the broker \
             has a new disk, run: flotilla cluster replace {id}"
        ),
        0 if !is_settled => format!(
            "broker {id} is unavailable{since}: start it, and keep its disk. The disk may hold the only replica of \
             partitions that are moving to other brokers"
        ),
        0 => format!(
            "broker {id} is unavailable{since} and holds no partitions: start it. If the broker is permanently gone, run: \
             flotilla cluster decommission {id}"
        ),
        _ => {
            let advice =
                advice.unwrap_or(": start it. If its disk is lost, see: flotilla cluster replace --help");
            format!("broker {id} is unavailable{since}{advice}")
        }
    }
}

fn of_managers(view: &ClusterView, managers_down: &[NodeId]) -> Vec<String> {
    let mut problems = Vec::new();
    let runs = |id: &&NodeId| **id == view.manager || view.live.contains(id);
    for id in view.behind.get(&GroupId::ROOT).into_iter().flatten().filter(runs) {
        problems.push(if view.managers.contains(*id) {
            format!("manager {id} is behind on the metadata: wait for it to catch up, and check its network. If the manager \
                has a new disk, run: flotilla cluster replace {id}")
        } else {
            format!(
                "broker {id} no longer follows the metadata, so topics cannot be created and retention is paused: see GET \
                 /healthz on that broker for the remedy"
            )
        });
    }
    let has_stopped = |id: &NodeId| {
        view.live.contains(id) && view.behind.get(&GroupId::ROOT).is_some_and(|all| all.contains(id))
    };
    for id in view.metadata.last_recovery().unconfirmed.iter().filter(|id| !has_stopped(id)) {
        problems.push(format!(
            "broker {id} may have newer metadata than the recovered managers, so topics cannot be created and retention is \
             paused: start the broker. If its disk is lost, replace the disk, or drain and decommission the broker"
        ));
    }
    for id in &view.without_vote {
        problems.push(format!(
            "manager {id} has no vote: {}run flotilla cluster add-manager {id} (after `log recover`, run flotilla cluster \
             replace {id} instead). If the manager was removed, delete it from `managers` on every node",
            if runs(&id) { "" } else { "start it, and " }
        ));
    }
    for id in &view.unlisted {
        problems.push(format!(
            "manager {id} has a vote, but manager {} does not list it: add manager {id} to that manager's `managers` \
             setting, or run flotilla cluster remove-manager {id}",
            view.manager
        ));
    }
    let managers_down: Vec<NodeId> =
        managers_down.iter().copied().filter(|id| !view.without_vote.contains(id)).collect();
    if !managers_down.is_empty() && 2 * managers_down.len() >= view.managers.len() - view.without_vote.len() {
        problems.push(format!(
            "the managers have no majority, so nothing can be created or repaired: start or reconnect manager {}. If most of \
             the managers' disks are permanently lost, see: flotilla cluster log recover --help",
            either(&managers_down)
        ));
    } else {
        let away = |id| {
            format!(
                "manager {id} is unavailable: start or reconnect it. Keep the other managers running until then"
            )
        };
        problems.extend(managers_down.iter().map(away));
    }
    problems
}

/// For example `2 or 3`.
fn either<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join(" or ")
}

fn partitions_are(count: usize) -> String {
    if count == 1 { "1 partition is".to_owned() } else { format!("{count} partitions are") }
}

fn partitions_have(count: usize) -> String {
    if count == 1 { "1 partition has".to_owned() } else { format!("{count} partitions have") }
}
