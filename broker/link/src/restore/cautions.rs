//! Warns of what the restored records mean for the programs that use them.

use broker_bucket::restore::Backup;
use broker_bucket::state::CatalogTopic;
use broker_core::record::Offset;

use super::records::{Copied, Outcomes};
use crate::report::named;

/// The topics to which each warning applies.
#[derive(Debug, Default)]
pub struct Cautions {
    /// The topics that lack deleted records which a program may not have processed at the recovery point.
    pub skipped_input: Vec<String>,
    transactional: Vec<String>,
    has_recent_transactions: bool,
    shortened: Vec<String>,
    undeleted: Vec<String>,
    unordered: Vec<String>,
}

impl Cautions {
    /// `name` is the name of the restored topic.
    pub(super) fn add_topic(
        &mut self,
        name: &str,
        backup: &Backup,
        topic: &CatalogTopic,
        outcomes: &Outcomes,
    ) {
        let copies = || outcomes.values().flatten();
        let name_if = |applies: fn(&Copied) -> bool| copies().any(applies).then(|| name.to_owned());
        self.transactional.extend(name_if(|it| it.has_transactions));
        self.shortened.extend(name_if(|it| it.findings.has_left_out));
        self.undeleted.extend(name_if(|it| it.offsets.start < it.findings.deleted_end.as_i64()));
        self.unordered.extend(name_if(|it| it.findings.is_end_uncertain));
        self.has_recent_transactions |= copies().any(|it| it.has_recent_transactions);

        let is_skipped = outcomes.iter().any(|(number, outcome)| {
            let lost_end = outcome.as_ref().ok().and_then(|it| it.findings.lost_end);
            lost_end.is_some() && slowest_reader(backup, topic, number.unsigned_abs()) < lost_end
        });
        self.skipped_input.extend(is_skipped.then(|| name.to_owned()));
    }

    /// The topics that may contain a part of a transaction. None does if all transactions ended early enough.
    pub fn partial_transactions(&self) -> &[String] {
        if self.has_recent_transactions { &self.transactional } else { &[] }
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let all: [(&[String], &str); 5] = [
            (
                self.partial_transactions(),
                "may contain only a part of a transaction, and an exactly-once program will repeat work. Rebuild the \
                 counts and balances that depend on these records",
            ),
            (
                &self.shortened,
                "will lack the transactions after the newest cut, so that each transaction is whole. A restore with \
                 --allow-partial-transactions keeps their records",
            ),
            (
                &self.skipped_input,
                "had records that were deleted around or after the recovery point, and that the backup cannot bring \
                 back. If a program deletes its input, as Kafka Streams does, work may be skipped",
            ),
            (
                &self.undeleted,
                "will again contain records that were deleted around or after the recovery point, because programs may \
                 have to read them again. If you erased records with `flotilla topic trim`, repeat that command",
            ),
            (
                &self.unordered,
                "had records near the time of --until whose timestamps do not show when they were sent, such as \
                 scheduled jobs. Check the end of each partition for missing or unwanted records",
            ),
        ];
        let due = all.into_iter().filter(|(topics, _)| !topics.is_empty());
        due.map(|(topics, text)| format!("{} {text}", named(topics, "topic"))).collect()
    }
}

/// The lowest position of any group in a partition.
fn slowest_reader(backup: &Backup, topic: &CatalogTopic, number: u32) -> Option<Offset> {
    let committed = backup.positions.committed.values().flatten();
    let offsets = committed.filter(|it| it.topic == topic.id && it.partition == number).map(|it| it.offset);
    let entry = backup.positions.partitions.get(&topic.partitions[number as usize]);
    offsets.chain(entry.into_iter().flat_map(|it| it.share_starts.values().copied())).min()
}
