//! The changes in one file of the journal, kept in memory so that a fold need not read the file.
//!
//! A grown file contains millions of changes, and nearly all of them say that a log has become longer. A maintenance
//! merges these, so the memory depends on the number of groups and not on the size of the file.

use std::collections::BTreeMap;

use raft_core::GroupId;

use crate::journal::group_meta::Change;
use crate::journal::group_table::{GroupTable, Impossible};
use crate::segment::part::LogPart;

/// Changes that have the same effect on a [`GroupTable`] as all changes that were added.
#[derive(Debug, Default)]
pub(super) struct Digest {
    /// Encoded changes, in order.
    earlier: Vec<u8>,
    /// What each log has gained since the last change of its group in `earlier`, with the life of the group.
    growth: BTreeMap<GroupId, (u32, LogPart)>,
}

impl Digest {
    /// The size of the changes that could not be merged, in bytes.
    pub(super) fn unmerged_bytes(&self) -> usize {
        self.earlier.len()
    }

    /// Adds encoded changes.
    pub(super) fn add(&mut self, mut changes: &[u8]) -> Result<(), Impossible> {
        while !changes.is_empty() {
            match Change::decode(&mut changes).ok_or(Impossible)? {
                Change::Log(group, life, part, _) => match self.growth.get_mut(&group) {
                    Some((known, before)) if *known == life => before.extend(part),
                    _ => {
                        self.end_growth(group);
                        self.growth.insert(group, (life, part));
                    }
                },
                other => {
                    other.group().into_iter().for_each(|group| self.end_growth(group));
                    other.encode(&mut self.earlier);
                }
            }
        }
        Ok(())
    }

    /// Applies all changes to the table that preceded them.
    pub(super) fn apply_to(self, table: &mut GroupTable) -> Result<(), Impossible> {
        let mut earlier = &self.earlier[..];
        while !earlier.is_empty() {
            table.apply(Change::decode(&mut earlier).ok_or(Impossible)?)?;
        }

        let mut growth = self.growth.into_iter();
        growth.try_for_each(|(group, (life, part))| table.apply(Change::Log(group, life, part, Vec::new())))
    }

    fn end_growth(&mut self, group: GroupId) {
        if let Some((life, part)) = self.growth.remove(&group) {
            Change::Log(group, life, part, Vec::new()).encode(&mut self.earlier);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{Configuration, Membership};

    use super::*;
    use crate::journal::group_meta::{Genesis, GroupMeta};
    use crate::segment::part::tests::{id, mark, part, segment};
    use crate::state_id::StateId;

    #[test]
    fn merged_changes_give_the_same_table_in_little_memory() {
        let group = GroupId::new(1, 1);
        let genesis = Some(Genesis { configuration: Configuration::none(), note: Bytes::new() });
        let state = |last| StateId { last, membership: Membership::default() };
        let log = |life, part| Change::Log(group, life, part, Vec::new());
        let mut changes = vec![
            Change::GroupMeta(group, Box::new(GroupMeta { life: 1, genesis, ..GroupMeta::default() })),
            log(1, part(id(0, 0), 1, 1, &[segment(1, 1)], mark(1, 2))),
        ];
        changes.extend((1..1000).map(|last| log(1, part(id(1, last), 1, 1, &[], mark(1, last + 2)))));
        changes.extend([
            Change::State(group, 1, state(id(1, 500))),
            Change::Start(group, 1, id(1, 500)),
            log(1, part(id(1, 1000), 1, 5, &[], mark(1, 1006))),
            log(1, part(id(1, 900), 2, 1, &[segment(2, 901)], mark(2, 1008))),
            Change::Restart(group, 2, state(id(3, 2000))),
            log(1, part(id(2, 901), 2, 1, &[], mark(2, 1009))),
            log(2, part(id(3, 2000), 3, 1, &[segment(1, 2001)], mark(1, 1011))),
        ]);

        for count in [1, 2].into_iter().chain(1000..=changes.len()) {
            let mut expected = GroupTable::default();
            let mut encoded = Vec::new();
            for change in &changes[..count] {
                change.encode(&mut encoded);
                expected.apply(change.clone()).unwrap();
            }

            let mut digest = Digest::default();
            digest.add(&encoded).unwrap();
            assert!(digest.unmerged_bytes() < 300, "{} bytes", digest.unmerged_bytes());
            let mut found = GroupTable::default();
            digest.apply_to(&mut found).unwrap();
            assert_eq!(found.groups, expected.groups, "after {count} changes");
        }
    }
}
