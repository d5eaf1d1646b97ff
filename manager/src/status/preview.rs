//! What the leading manager would move now, and why it moves nothing: `flotilla cluster rebalance --dry-run`. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use flotilla_ops::table::count;
use manager_metadata::disks::BALANCE_LIMIT;
use manager_metadata::reassign::plan::{COPIES_AT_ONCE, Plan, Situation};
use manager_metadata::reassign::progress::MoveProgress;
use manager_metadata::{BrokerId, BrokerState, Demotion, Metadata};
use raft_core::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::moves;
use super::reorders::evened_out;
use super::view::ClusterView;

/// The next moves. The names of the fields are a contract.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The replicas that get another broker.
    pub replicas: Vec<PlannedMove>,
    /// The partitions that another one of their brokers should lead.
    pub leaders: Vec<PlannedMove>,
    /// How many partitions are being copied to another broker, as far as this manager can tell.
    pub copying: usize,
    /// The progress of the moves that have begun.
    #[serde(default)]
    pub move_progress: Option<MoveProgress>,
    /// Why nothing moves, or not all that should.
    pub reasons: Vec<String>,
}

/// A replica or the leadership of a partition goes from one broker to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    /// `TOPIC/NUMBER`.
    pub partition: String,
    /// The broker that has it now.
    pub from: u64,
    /// The broker that gets it.
    pub to: u64,
    /// Why the leader changes, for people. `None` for a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

impl Preview {
    /// Plans as the leading manager does, with what this manager knows.
    pub fn of(view: &ClusterView) -> Self {
        let (reassignment, metadata) = match (&view.reassignment, view.health()) {
            (Some(reassignment), Ok(())) => (reassignment, &view.metadata),
            (_, Err(why)) => return Self { reasons: vec![why.to_string()], ..Self::default() },
            _ => {
                return Self {
                    reasons: vec!["the managers have not elected a leader yet".to_owned()],
                    ..Self::default()
                };
            }
        };
        let restore_after = Duration::from_secs(reassignment.after_seconds);
        let away = reassignment.away.iter().map(|(id, time)| (NodeId::new(*id), Duration::from_secs(*time)));
        let away: BTreeMap<BrokerId, Duration> = away.collect();
        let moving = copying(metadata, &view.behind, |broker| !away.contains_key(broker));
        let moving = &moving.into_iter().collect();
        let can_lead = |node: &NodeId| view.live.contains(node) && !metadata.fitness(*node).counts_as_away();
        let leaders = view.leaders.iter().filter(|(_, (_, node))| can_lead(node));
        let led = &leaders.map(|(group, _)| *group).collect();
        let (none, stuck) = (&BTreeSet::new(), &BTreeMap::new());
        let plan = Situation {
            metadata,
            disks: &reassignment.disks,
            traffic: &reassignment.traffic,
            away: &away,
            moving,
            stuck,
            avoided: &view.full,
            postponed: none,
            keep_leader: none,
            led,
            restore_after,
        }
        .plan();
        let (replicas, leaders) = named(metadata, &plan);
        let reasons = plan.advice(&away).iter().map(ToString::to_string).collect();
        let move_progress = moves::progress(view);
        let mut preview = Self { replicas, leaders, copying: moving.len(), move_progress, reasons };
        preview.reasons.extend(moves::notices(view));
        preview.reasons.extend(waits_for(metadata, &away, restore_after));
        preview.reasons.extend(unfit(metadata, &away));
        let full = view.full.iter().filter(|id| metadata.broker(**id).is_some());
        preview.reasons.extend(
            full.map(|id| format!("the disk of broker {id} is nearly full, so no replicas move to it")),
        );
        let filled = reassignment
            .disks
            .reports()
            .keys()
            .filter(|id| reassignment.disks.exceeds(**id, BALANCE_LIMIT) && !view.full.contains(id));
        preview.reasons.extend(filled.map(|id| {
format!("the disk of broker {id} is more than {BALANCE_LIMIT} % full, so balancing adds no replicas to it")
}));
        preview.explain(metadata, moving);
        preview
    }

    /// Adds why no more moves.
    fn explain(&mut self, metadata: &Metadata, moving: &BTreeMap<GroupId, BrokerId>) {
        let copies = |to: &BrokerId| moving.values().filter(|other| *other == to).count();
        if let Some(busy) = moving.values().find(|to| copies(to) >= COPIES_AT_ONCE) {
            self.reasons.push(format!(
                "broker {busy} receives at most {COPIES_AT_ONCE} replicas at a time, so further moves \
                are waiting"
            ));
        } else if !moving.is_empty() && self.replicas.is_empty() {
            let partitions = count(moving.len() as i32, "partition");
            self.reasons.push(format!(
                "leaders are rebalanced after the replicas have moved: {partitions} remaining"
            ));
        }

        if self.is_empty() && metadata.brokers().any(|broker| broker.state == BrokerState::Draining) {
            self.reasons.push("replicas are rebalanced only while no broker is draining".to_owned());
        }
        if self.is_empty() && self.reasons.is_empty() {
            self.reasons.push("replicas and leaders are spread evenly".to_owned());
        }
    }

    fn is_empty(&self) -> bool {
        self.replicas.is_empty() && self.leaders.is_empty()
    }
}

/// The moves of replicas and those of leaders, with the names of their partitions.
fn named(metadata: &Metadata, plan: &Plan) -> (Vec<PlannedMove>, Vec<PlannedMove>) {
    let name = |group: GroupId| {
        let partition = metadata.partition_of(group);
        partition.map_or_else(|| group.to_string(), |(topic, id)| format!("{}/{id}", topic.name))
    };
    let replicas = plan.moves.iter().map(|next| PlannedMove {
        partition: name(next.group),
        from: next.from.as_u64(),
        to: next.to.as_u64(),
        cause: None,
    });
    let leaders = plan.orders.iter().filter_map(|order| {
        Some(PlannedMove {
            partition: name(order.group),
            from: metadata.partition(order.group)?.replicas.preferred_leader().as_u64(),
            to: order.replicas.preferred_leader().as_u64(),
            cause: Some(format!("to even out {}", evened_out(order.cause))),
        })
    });
    (replicas.collect(), leaders.collect())
}

/// The partitions that have moved, with each broker that is there and lacks entries or a vote. The leading manager knows more.
pub(crate) fn copying(
    metadata: &Metadata,
    behind: &BTreeMap<GroupId, Vec<NodeId>>,
    is_there: impl Fn(&BrokerId) -> bool,
) -> Vec<(GroupId, BrokerId)> {
    let mut copying = Vec::new();
    for (group, brokers) in behind {
        let Some(partition) = metadata.partition(*group).filter(|partition| partition.epoch > 0) else {
            continue;
        };
        let late = brokers.iter().filter(|broker| partition.replicas.contains(**broker) && is_there(broker));
        copying.extend(late.map(|broker| (*group, *broker)));
    }
    copying
}

/// The partitions of a broker that is away stay until it is lost, and balancing waits for as long.
fn waits_for(
    metadata: &Metadata,
    away: &BTreeMap<BrokerId, Duration>,
    after: Duration,
) -> impl Iterator<Item = String> {
    away.iter().filter_map(move |(broker, time)| {
        let replacement = match metadata.demotion(*broker) {
            Some(Demotion::Maintenance { .. }) => "it keeps its replicas during its maintenance".to_owned(),
            _ if *time < after => format!("its replicas move to other brokers after {} s", after.as_secs()),
            _ => return None,
        };

        Some(format!(
            "broker {broker} has been unavailable for {} s: {replacement}. Balancing waits until the broker is back or \
             replaced",
            time.as_secs()
        ))
    })
}

/// The live brokers in service that balancing leaves out.
fn unfit(metadata: &Metadata, away: &BTreeMap<BrokerId, Duration>) -> impl Iterator<Item = String> {
    let in_service = metadata.brokers().filter(|it| it.state == BrokerState::InService).map(|it| it.id());

    in_service.filter(|id| !away.contains_key(id) && !metadata.fitness(*id).is_fit()).map(|id| {
        let state = if metadata.demotion(id).is_some() { "is demoted" } else { "has a slow disk" };
        format!(
            "while broker {id} {state}, balancing gives it nothing, and no leaders are swapped for traffic"
        )
    })
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for PlannedMove { partition, from, to, .. } in &self.replicas {
            writeln!(f, "{partition}: a replica moves from broker {from} to broker {to}")?;
        }
        for PlannedMove { partition, from, to, cause } in &self.leaders {
            let why = cause.as_ref().map(|cause| format!(", {cause}")).unwrap_or_default();
            writeln!(f, "{partition}: leadership moves from broker {from} to broker {to}{why}")?;
        }
        if self.is_empty() {
            let is_moving = self.copying > 0 || self.move_progress.is_some();
            writeln!(f, "{} moves now.", if is_moving { "Nothing else" } else { "Nothing" })?;
        }
        self.reasons.iter().try_for_each(|reason| writeln!(f, "- {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use manager_metadata::Command;
    use manager_metadata::testing::{apply_all, create, newest_cluster, register};

    use super::*;
    use crate::status::reassignments::ReassignmentReport;
    use crate::status::view::tests::cluster_view;

    fn preview(brokers: u64, away: &[(u64, u64)], partitions: &[&[u64]]) -> String {
        let mut commands: Vec<_> = (1..=brokers).map(register).collect();
        commands.push(create("lines", 7, partitions));
        let reassignment = ReassignmentReport {
            away: away.iter().copied().collect(),
            after_seconds: 300,
            ..Default::default()
        };
        let metadata = Arc::new(apply_all(&commands));
        Preview::of(&ClusterView { metadata, reassignment: Some(reassignment), ..cluster_view() }).to_string()
    }

    #[test]
    fn a_new_broker_gets_copies() {
        let text = preview(4, &[], &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 2, 3]]);
        assert!(text.starts_with("lines/") && text.contains("to broker 4\n"), "{text}");
    }

    /// The preview listed moves that the leading manager would never begin.
    #[test]
    fn a_full_broker_gets_none() {
        let mut commands: Vec<_> = (1..=4).map(register).collect();
        commands.push(create("lines", 7, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 2, 3]]));
        let metadata = Arc::new(apply_all(&commands));
        let reassignment = Some(ReassignmentReport::default());
        let text = Preview::of(&ClusterView {
            metadata,
            reassignment,
            full: [NodeId::new(4)].into(),
            ..cluster_view()
        })
        .to_string();
        assert_eq!(
            text,
            "Nothing moves now.\n- the disk of broker 4 is nearly full, so no replicas move to it\n"
        );
    }

    #[test]
    fn it_says_why_nothing_moves() {
        let even = preview(3, &[], &[&[1, 2, 3]]);
        assert_eq!(even, "Nothing moves now.\n- replicas and leaders are spread evenly\n");
        let waits = preview(4, &[(3, 41)], &[&[1, 2, 3]]);
        assert!(
            waits.contains(
                "broker 3 has been unavailable for 41 s: its replicas move to other brokers after 300 s"
            ),
            "{waits}"
        );
        assert!(
            preview(4, &[(3, 300)], &[&[1, 2, 3]])
                .contains("lines/0: a replica moves from broker 3 to broker 4")
        );
        assert!(preview(3, &[(3, 300)], &[&[1, 2, 3]]).contains("start a broker with a new id"));
        assert!(preview(4, &[(4, 300)], &[&[1, 2, 3]]).contains("spread evenly"));
    }

    #[test]
    fn balancing_waits_for_a_demoted_broker_that_is_down() {
        for (demotion, seconds) in
            [(Demotion::Maintenance { until_ms: i64::MAX }, 900), (Demotion::SlowDisk, 41)]
        {
            let demote = Command::Demote { broker: NodeId::new(3), before: None, after: Some(demotion) };
            let metadata = newest_cluster(4, &[create("lines", 7, &[&[1, 2, 3][..]; 4]), demote]).into();
            let away = [(3, seconds)].into();
            let reassignment = Some(ReassignmentReport { away, after_seconds: 300, ..Default::default() });

            let text = Preview::of(&ClusterView { metadata, reassignment, ..cluster_view() }).to_string();

            assert!(text.starts_with("Nothing moves now.") && text.contains("Balancing waits"), "{text}");
        }
    }

    #[test]
    fn a_move_without_a_running_copy_is_still_a_move() {
        let move_progress = Some(MoveProgress { partitions: 1, ..Default::default() });

        assert_eq!(Preview { move_progress, ..Preview::default() }.to_string(), "Nothing else moves now.\n");
    }

    #[test]
    fn leaders_move_without_a_copy() {
        let text = preview(3, &[], &[&[1, 2, 3], &[1, 2, 3], &[1, 3, 2]]);
        assert!(text.contains("leadership moves from broker 1"), "{text}");
        assert!(text.contains(", to even out the number of partitions that each broker leads"), "{text}");
    }

    #[test]
    fn without_a_leader_nothing_moves() {
        let text = Preview::of(&ClusterView { root: None, ..cluster_view() }).to_string();
        assert!(text.contains("no leader is known"), "{text}");
    }
}
