//! The managers' rounds: the real decisions on demotions and on swaps of leaders. A command takes effect at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use manager_metadata::alerts::Alerts;
use manager_metadata::groups::GroupChange;
use manager_metadata::reassign::balance::Reorder;
use manager_metadata::reassign::demotions::Demotions;
use manager_metadata::reassign::tracker::{Leader, MoveTracker};
use manager_metadata::{
    BrokerId, Command, Demotion, Fitness, Metadata, Replicas, TopicId, TopicKind, TopicName, TopicSettings,
};
use raft_core::GroupId;
use uuid::Uuid;

use super::Twin;
use super::plan::{Plan, SECOND};
use super::world::replica_on;
use crate::full::leaders::{apply, cluster_of};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::{Invariant, Violation};

/// How often managers and brokers act.
pub(super) const ROUND: Duration = Duration::from_secs(1);
/// Longer than any run, so that no replica moves.
const RESTORE_AFTER: Duration = Duration::from_secs(3_600);
/// By this time, a broker whose disk hangs must count as hanging.
const NOTICED_WITHIN: Micros = 15 * SECOND;
/// After so long with fast syncs, a broker must be fit, unless it was sick more than once.
const FIT_WITHIN: Micros = 70 * SECOND;

pub(super) struct Managers {
    pub(super) metadata: Metadata,
    /// The partition of each topic of the plan.
    pub(super) groups: Vec<GroupId>,
    /// The latest report of each broker.
    pub(super) alerts: BTreeMap<BrokerId, Alerts>,
}

impl Managers {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut metadata = cluster_of(plan.brokers as u64);
        let mut groups = Vec::new();

        for (topic, number) in plan.topics.iter().zip(1..) {
            let id = TopicId::new(Uuid::from_u128(number));
            let name = TopicName::new(format!("topic-{number}")).expect("a valid name");
            let brokers = topic.hosts.iter().map(|host| replica_on(*host).node).collect();
            let partitions = vec![Replicas::new(brokers).expect("each broker occurs once")];
            let kind = TopicKind::Records(TopicSettings::default());
            apply(&mut metadata, Command::CreateTopic { name, id, kind, partitions });

            let created = metadata.topics().find(|topic| topic.id == id).expect("the topic is valid");
            groups.push(created.partitions[0].group);
            if topic.longest_job.is_some() {
                let change = GroupChange::Subscribe(vec![id]);
                apply(&mut metadata, Command::ChangeGroup { name: "workers".to_owned(), change });
            }
        }
        Self { metadata, groups, alerts: BTreeMap::new() }
    }

    /// The brokers of each partition, the preferred leader first.
    pub(super) fn assignments(&self) -> Vec<(GroupId, Vec<BrokerId>)> {
        let partitions = self.metadata.topics().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| (partition.group, partition.replicas.as_slice().to_vec())).collect()
    }
}

/// The reports from which the managers decide on demotions.
fn as_heard(mut alerts: BTreeMap<BrokerId, Alerts>, mutant: Option<Mutant>) -> BTreeMap<BrokerId, Alerts> {
    if mutant == Some(Mutant::DemotedAmongSlowDisks) {
        for report in alerts.values_mut() {
            report.sync_ms = Some(if report.has_slow_disk { 1_000 } else { 1 });
        }
    }
    alerts
}

impl Twin {
    pub(super) async fn manage(self) {
        let mut demotions = Demotions::default();
        let mut tracker = MoveTracker::new(RESTORE_AFTER);

        loop {
            self.world.pause(ROUND.as_micros() as Micros).await;
            self.demote(&mut demotions);
            self.swap_leaders(&mut tracker);
            (0..self.plan.brokers).for_each(|host| self.check_fitness(host));
        }
    }

    fn demote(&self, demotions: &mut Demotions) {
        let Managers { metadata, alerts, .. } = &mut *self.managers.borrow_mut();
        let alerts = as_heard(alerts.clone(), self.mutant);
        demotions.look(metadata, &alerts, ROUND);

        let ignores_slow_disks =
            matches!(self.mutant, Some(Mutant::DemotedAmongSlowDisks | Mutant::HandoverToSlowDisk));
        for command in demotions.due(metadata, &alerts, self.world.micros() as i64 / 1_000) {
            match command {
                Command::MarkSlowDisk { .. } if ignores_slow_disks => continue,
                Command::Demote { after: None, .. } if self.mutant == Some(Mutant::DemotionNeverEnds) => {
                    continue;
                }
                Command::Demote { after: Some(Demotion::SlowDisk), .. } => {
                    self.mark(Mark::DemotedForSlowDisk)
                }
                _ => {}
            }

            self.note(None, "manage", None, format!("{command:?}"));
            apply(metadata, command);
        }
    }

    fn swap_leaders(&self, tracker: &mut MoveTracker) {
        let Managers { metadata, alerts, .. } = &mut *self.managers.borrow_mut();
        let live: BTreeSet<BrokerId> = metadata.brokers().map(|broker| broker.id()).collect();

        tracker.look(Leader::Me, metadata, &live, ROUND);
        tracker.hear_traffic(alerts.values().flat_map(|alerts| &alerts.traffic).copied(), ROUND);
        tracker.hear_leaders(metadata, |group| Some(replica_on(self.world.nodes().leader(group)?).node));

        for Reorder { group, epoch, replicas, cause } in tracker.plan(metadata).orders {
            self.note(
                None,
                "manage",
                Some(group),
                format!("prefers n{} ({cause:?})", replicas.preferred_leader()),
            );
            self.mark(Mark::LeadersSwapped);

            apply(metadata, Command::SetReplicas { group, epoch, replicas });
            tracker.reordered(group);
        }
    }

    /// Checks X56. Without it, managers that do nothing would pass.
    fn check_fitness(&self, host: usize) {
        let now = self.world.micros();
        let broker = replica_on(host).node;
        let fitness = self.managers.borrow().metadata.fitness(broker);
        let past: Vec<_> =
            self.plan.spells.iter().filter(|it| it.host == host && it.during.start <= now).collect();

        let wanted = match past[..] {
            [] => Fitness::Fit,
            [spell] if now > spell.during.end + FIT_WITHIN => Fitness::Fit,
            [.., spell]
                if spell.sync.is_none()
                    && (spell.during.start + NOTICED_WITHIN..spell.during.end).contains(&now) =>
            {
                Fitness::Hanging
            }
            _ => return,
        };
        if fitness != wanted {
            let seen = format!("counts as {fitness:?}, and should count as {wanted:?}");
            self.record.borrow_mut().violated(Violation::by(broker, Invariant::X56, seen));
        }
    }
}
