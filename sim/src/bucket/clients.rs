//! What producers, consumers, cleaners and administrators do to each living history.

use broker_core::record::builder::NewRecord;
use raft_core::GroupId;

use super::healing::QUIET_MS;
use super::partition::Kind;
use super::process::BrokerId;
use super::state::State;
use super::world::World;

/// The most topics that a history ever creates, and the most that exist at a time.
const CREATED_MAX: usize = 7;
const EXISTING_MAX: usize = 4;

impl World {
    pub(super) fn serve_clients(&mut self) {
        let state = &mut *self.shared.lock();
        for history in state.living() {
            state.change_topics(history);

            let partitions = state.histories[history].existing();
            let led: Vec<_> = partitions.filter_map(|(group, it)| Some((group, it.leader?))).collect();
            for (group, broker) in led {
                let leader = BrokerId { history, broker };
                state.use_partition(leader, group);

                let partition = &state.histories[history].partitions[&group];
                let (start, end) = partition.state.tiers(|tiers| (tiers.log_start(), tiers.high_watermark()));
                if partition.kind == Kind::Tiered && start < end && state.rng.chance(100) {
                    let from = start.plus(state.rng.below(end.since(start)) as u32);
                    self.processes.entry(leader).and_modify(|process| process.consume(group, from));
                }
            }
        }
    }
}

impl State {
    fn change_topics(&mut self, number: usize) {
        let history = &self.histories[number];
        if !self.has_faults() || history.running().next().is_none() {
            return;
        }

        let existing: Vec<GroupId> = history.existing().map(|(group, _)| group).collect();
        let may_create = history.partitions.len() < CREATED_MAX && existing.len() < EXISTING_MAX;
        if may_create && (existing.len() < 2 || self.rng.chance(10)) {
            let kind = [Kind::Plain, Kind::Compacted, Kind::Tiered][self.rng.below(3) as usize];
            let is_excluded = self.plan.has_late_backups && self.rng.chance(500);
            let group = self.histories[number].create_topic(kind, (!is_excluded).then_some(self.now_ms));
            self.events.push(format!("history {number} creates {group}, {kind:?}, excluded: {is_excluded}"));
        }

        let Some(group) = self.rng.pick(&existing) else { return };
        let history = &mut self.histories[number];
        let Some(partition) = history.partitions.get_mut(group) else { return };
        let change = match partition.backed_up_ms {
            _ if self.rng.chance(3) => {
                partition.deleted_ms = Some(self.now_ms);
                "deletes"
            }
            None if self.rng.chance(50) => {
                partition.backed_up_ms = Some(self.now_ms);
                "includes"
            }
            Some(_) if self.plan.has_late_backups && partition.kind != Kind::Tiered && self.rng.chance(4) => {
                partition.backed_up_ms = None;
                "excludes"
            }
            _ => return,
        };
        history.index += 1;
        self.events.push(format!("history {number} {change} {group}"));
    }

    /// Writes, trims and cleans.
    fn use_partition(&mut self, leader: BrokerId, group: GroupId) {
        let now_ms = self.now_ms;
        let is_quiet = now_ms >= QUIET_MS;
        let trims_early = self.plan.has_early_trims && self.has_faults();
        let history = &mut self.histories[leader.history];
        let Some(partition) = history.partitions.get_mut(&group) else { return };

        if partition.kind == Kind::Compacted && (!is_quiet || partition.is_cleaning()) {
            let end = partition.state.tiers(|tiers| self.plan.tuning.cleanable_end(tiers));
            partition.clean(partition.backed_up_ms.map(|_| end), now_ms);
        }
        if is_quiet {
            return;
        }

        // No two records have the same value, in any history.
        if self.rng.chance(300) {
            let records = (0..self.rng.between(1, 3)).map(|_| NewRecord {
                key: Some(format!("k{}", self.rng.below(8)).into()),
                value: self.rng.chance(800).then(|| format!("<{:016x}>", self.rng.any()).into()),
                timestamp_ms: Some(now_ms),
                ..NewRecord::default()
            });
            partition.write(&records.collect::<Vec<_>>());
        }

        if partition.kind != Kind::Compacted && self.rng.chance(15) {
            let start = partition.state.tiers(|tiers| tiers.log_start());
            let end = if trims_early {
                partition.ledger.end()
            } else {
                partition.state.tiers(|it| it.uploaded_end())
            };
            let start = start.plus(self.rng.below(end.since(start) + 1) as u32);
            partition.trim(start, now_ms);
            self.events.push(format!("{leader} trims {group} to {start}"));
        }
    }
}
