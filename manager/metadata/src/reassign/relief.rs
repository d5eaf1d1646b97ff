//! Moves replicas from nearly full disks to disks with free space. No I/O, no clock.
//!
//! A move takes bytes from a disk above a threshold, and leaves its target at or below that threshold. Balancing stays below all
//! thresholds. So the excess only shrinks, and the moves end.

use super::plan::{Move, Situation, exchange};
use super::space::Need;
use super::targets::Targets;
use crate::disks::{COPY_LIMIT, CRITICAL};
use crate::state::{BrokerId, BrokerState, Partition};

impl Situation<'_> {
    /// Adds moves, up to `room` in all, until no disk will be more than `threshold` percent full.
    pub(super) fn relieve(&self, threshold: u64, room: usize, targets: &mut Targets, moves: &mut Vec<Move>) {
        let mut sources: Vec<_> = self.disks.reports().iter().collect();
        sources.retain(|(broker, report)| self.is_live(**broker) && report.usage.exceeds(threshold));
        sources.sort_by_key(|(_, report)| report.usage.free_bytes);

        for (&from, report) in sources {
            let mut excess = -report.usage.spare(threshold);
            let mut staying = Vec::new();
            for &(group, bytes) in &report.sizes {
                let planned = moves.iter().find(|next| next.group == group);
                match self.metadata.partition(group).filter(|it| it.replicas.contains(from)) {
                    Some(partition) if planned.is_none() => staying.push((partition, i128::from(bytes))),
                    Some(_) if planned.is_some_and(|next| next.from != from) => {}
                    _ => excess -= i128::from(bytes),
                }
            }

            // The smallest replica that suffices comes first, and then the largest of those that do not.
            staying.sort_by_cached_key(|(partition, bytes)| {
                (self.should_stay(partition), *bytes < excess, bytes.abs_diff(excess))
            });
            for (partition, bytes) in staying {
                if excess <= 0 || moves.len() >= room {
                    break;
                }
                if let Some(next) = self.relieving_move(partition, from, threshold, targets) {
                    targets.moved(from, next.to, self.disks.size(partition));
                    moves.push(next);
                    excess -= bytes;
                }
            }
        }
    }

    /// Whether a partition moves only when writes are about to stop. That applies if a user has pinned it, if its move would interrupt
    /// consumer groups, or if the replica of a lost or draining broker may need the same target.
    fn should_stay(&self, partition: &Partition) -> bool {
        let mut brokers = partition.replicas.as_slice().iter().filter_map(|id| self.metadata.broker(*id));

        self.metadata.is_pinned(partition.group)
            || self.metadata.partition_of(partition.group).is_some_and(|(topic, _)| topic.kind.is_internal())
            || brokers.any(|broker| !self.is_live(broker.id()) || broker.state == BrokerState::Draining)
    }

    fn relieving_move(
        &self,
        partition: &Partition,
        from: BrokerId,
        threshold: u64,
        targets: &Targets,
    ) -> Option<Move> {
        let Partition { group, epoch, ref replicas, .. } = *partition;
        let is_critical = threshold == CRITICAL;
        let may_move =
            self.has_majority(partition) && self.is_settled(partition) && !self.postponed.contains(&group);
        if !may_move || self.should_stay(partition) && !is_critical {
            return None;
        }

        let need = Need { bytes: self.disks.size(partition), limit: threshold.min(COPY_LIMIT) };
        let to = targets.find(replicas, from, need).filter(|to| !targets.is_busy(*to))?;
        let stays_spread = targets.neighbours(replicas, from, to) <= targets.neighbours(replicas, from, from);
        let replicas = exchange(replicas, from, to).filter(|_| stays_spread || is_critical)?;
        Some(Move { group, epoch, from, to, replicas })
    }
}
