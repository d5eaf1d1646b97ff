//! The partitions that the cleaner cannot compact, and what the status says about them.

use std::collections::BTreeMap;

use broker_core::partition::cleaner::{CleanerError, Ending};
use flotilla_ops::table;
use manager_metadata::Metadata;
use manager_metadata::finding::Finding;
use raft_core::GroupId;

/// Why a partition that is due gets no pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Unreadable,
    TooLarge,
    Missing,
    NoRoom,
    Unconfirmed,
    Interrupted,
}

impl Cause {
    pub(super) fn of_error(error: &CleanerError) -> Self {
        match error {
            CleanerError::Unreadable { .. } => Self::Unreadable,
            CleanerError::TooLarge { .. } => Self::TooLarge,
            CleanerError::Missing { .. } => Self::Missing,
        }
    }

    pub(super) fn of(ending: Ending) -> Option<Self> {
        match ending {
            Ending::Finished | Ending::Skipped { .. } => None,
            Ending::NoRoom { .. } | Ending::DiskFull => Some(Self::NoRoom),
            Ending::Unconfirmed => Some(Self::Unconfirmed),
            Ending::Interrupted => Some(Self::Interrupted),
        }
    }

    /// Continues "because ", and ends with what to do. `None` if the managers have the text.
    fn text(self) -> Option<&'static str> {
        Some(match self {
            Self::Unreadable => return None,
            Self::TooLarge => {
                "the retained records of a batch do not fit into a log entry: look for `the cleaner stops` in the \
                 broker's log, and see \"Compact a topic\" in docs/topics.md"
            }
            Self::Missing => {
                "records are missing from the replica: look for `damaged` in the broker's log, and wait \
                              for the repair"
            }
            Self::NoRoom => {
                "there is no disk space for a copy of the live records: free up space on the partition's brokers, or move \
                 partitions to other brokers"
            }
            Self::Unconfirmed => {
                "the managers have not confirmed the topic's cleanup policy: see the other problems, and check the \
                 broker's connection to the managers"
            }
            Self::Interrupted => {
                "the compaction passes keep being interrupted: check the partition's replicas and their network"
            }
        })
    }
}

/// The partitions that one broker leads and cannot compact.
#[derive(Debug, Default)]
pub(super) struct Uncleanable(BTreeMap<Cause, Vec<GroupId>>);

impl Uncleanable {
    pub(super) fn add(&mut self, group: GroupId, cause: Cause) {
        self.0.entry(cause).or_default().push(group);
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    pub(super) fn unreadable(&self) -> Vec<GroupId> {
        self.0.get(&Cause::Unreadable).cloned().unwrap_or_default()
    }

    /// One text for each cause, and one if the pass of `crowding` makes producers wait.
    pub(super) fn problems(&self, metadata: &Metadata, crowding: Option<GroupId>) -> Vec<Finding> {
        let name = |group: &GroupId| {
            metadata
                .partition_of(*group)
                .map(|(topic, id)| (topic.name.as_str(), format!("{}/{}", topic.name, id.as_u32())))
        };
        let stuck = self.0.iter().filter_map(|(cause, groups)| {
            let (topic, first) = groups.iter().find_map(name)?;
            let why = cause.text()?;
            let text = match groups.len() - 1 {
                0 => format!("cannot compact {first}, because {why}"),
                more => format!(
                    "cannot compact {first} and {}, because {why}",
                    table::count(more, "other partition")
                ),
            };
            Some(Finding::of_topic(topic, text))
        });
        let waiting = crowding.as_ref().and_then(name).map(|(topic, partition)| {
            let text = format!(
                "needs its free disk space to compact {partition}, so producers have to wait: if this recurs, add \
                 disk space"
            );
            Finding::of_topic(topic, text)
        });
        stuck.chain(waiting).collect()
    }
}
