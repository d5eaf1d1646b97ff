//! The share groups in the metadata, as their coordinators and operators have changed them.
//!
//! A partition drops its delivery state whenever the number of its start rises. So that must happen with each reset, and never
//! otherwise.

use std::collections::BTreeMap;

use manager_metadata::configs::{ConfigChange, ConfigOperation};
use manager_metadata::groups::{GroupChange, GroupConfigs, OffsetReset, StartAt};
use manager_metadata::{Command, Metadata, PartitionId, TopicId};

use super::{Verdict, demand};
use crate::rng::Rng;

const NAMES: [&str; 2] = ["workers", "auditors"];

/// The number of partitions of each topic.
pub(super) type Topics = BTreeMap<TopicId, usize>;

#[derive(Clone, Copy, Debug)]
struct Start {
    at: StartAt,
    /// The number that the metadata has shown for it. `None` after a reset.
    reset: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct ShareStarts {
    groups: BTreeMap<String, BTreeMap<TopicId, Vec<Start>>>,
    delivery_limits: BTreeMap<String, u16>,
    /// The highest number that a group of this name has had in a partition.
    highest: BTreeMap<(String, TopicId, PartitionId), u64>,
}

impl ShareStarts {
    pub(super) fn draw(topic: TopicId, rng: &mut Rng) -> Command {
        let change = match rng.below(8) {
            0 => GroupChange::Delete,
            1 => GroupChange::DeleteOffsets(vec![topic]),
            2 => {
                let limit = rng.between(0, 9).to_string();
                GroupChange::Configs(vec![ConfigChange::set("share.delivery.count.limit", &limit)])
            }
            3 => GroupChange::SubscribeFromEarliest(vec![topic]),
            4..6 => GroupChange::Subscribe(vec![topic]),
            _ => {
                let (partition, offset) = (PartitionId::new(rng.below(3) as u32), rng.below(100) as i64);
                GroupChange::Reset(vec![OffsetReset { topic, partition, offset }])
            }
        };
        Command::ChangeGroup { name: NAMES[rng.below(2) as usize].to_owned(), change }
    }

    /// Does what a command of [`Self::draw`] says. Returns whether that is possible.
    pub(super) fn execute(&mut self, name: String, change: GroupChange, topics: &Topics) -> bool {
        let at = if let GroupChange::SubscribeFromEarliest(_) = change {
            StartAt::Earliest
        } else {
            StartAt::Configured
        };
        let new = |partitions| vec![Start { at, reset: None }; partitions];
        match change {
            GroupChange::Delete => self.groups.remove(&name).is_some(),
            GroupChange::Expire(_) => unreachable!("it is never drawn"),
            GroupChange::DeleteOffsets(gone) => {
                self.groups.get_mut(&name).map(|group| group.remove(&gone[0])).is_some()
            }
            GroupChange::Subscribe(wanted) | GroupChange::SubscribeFromEarliest(wanted) => {
                let group = self.groups.entry(name).or_default();
                if let Some(partitions) = topics.get(&wanted[0]) {
                    group.entry(wanted[0]).or_insert_with(|| new(*partitions));
                }
                true
            }
            GroupChange::Reset(resets) => {
                let OffsetReset { topic, partition, offset } = resets[0];
                let Some(partitions) = topics.get(&topic).filter(|count| partition.as_usize() < **count)
                else {
                    return false;
                };
                let starts =
                    self.groups.entry(name).or_default().entry(topic).or_insert_with(|| new(*partitions));
                starts[partition.as_usize()] = Start { at: StartAt::Offset(offset), reset: None };
                true
            }
            GroupChange::Configs(changes) => {
                let ConfigOperation::Set(limit) = &changes[0].operation else { return false };
                let limit = limit.parse().ok().filter(|limit| *limit >= 1);
                limit.map(|limit| self.delivery_limits.insert(name, limit)).is_some()
            }
        }
    }

    /// Follows the topics, and compares the groups with the metadata after a command.
    pub(super) fn check(&mut self, metadata: &Metadata, topics: &Topics) -> Verdict {
        let names = metadata.share_groups().map(|group| &group.name);
        demand!(names.eq(self.groups.keys()), "has other share groups than {:?}", self.groups.keys());
        for (stored, (name, group)) in metadata.share_groups().zip(&mut self.groups) {
            group.retain(|topic, _| topics.contains_key(topic));
            demand!(stored.topics().eq(group.keys().copied()), "gives {name} other topics than {group:?}");
            for (topic, starts) in group {
                starts.resize(topics[topic], Start { at: StartAt::Earliest, reset: None });
                for (partition, start) in (0..).map(PartitionId::new).zip(starts) {
                    let found = stored.start(*topic, partition).ok_or("loses the start of a share group")?;
                    let highest = self.highest.entry((name.clone(), *topic, partition)).or_default();
                    let is_numbered = start.reset.map_or(found.reset > *highest, |it| it == found.reset);
                    demand!(found.at == start.at && is_numbered, "starts {name} at {found:?}, not {start:?}");
                    (*highest, start.reset) = (found.reset, Some(found.reset));
                }
            }
        }
        for name in NAMES {
            let default = GroupConfigs::default().delivery_count_limit;
            let expected = self.delivery_limits.get(name).copied().unwrap_or(default);
            let found = metadata.group_configs(name).delivery_count_limit;
            demand!(found == expected, "gives {name} {found} deliveries, not {expected}");
        }
        Ok(())
    }
}
