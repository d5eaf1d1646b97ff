//! The dead letters of one share group and one topic: where they are, which of them are done, and where their jobs are.

use std::collections::BTreeMap;
use std::ops::Range;

use broker_client::admin::Detail;
use broker_client::groups::Position;
use broker_client::offsets::{Bounds, by_number, partitions};
use broker_client::topic::Topic;
use broker_client::{Error, ErrorKind, IfAbsent};
use broker_core::protocol::ConfigResource;
use broker_core::record::{Content, Isolation};
use manager_metadata::configs::group_table::DEAD_LETTER_TOPIC;
use manager_metadata::configs::table::ORIGIN;
use uuid::Uuid;

use super::cursor::Cursor;
use super::letter::{JobSource, Letter};
use super::queued::Unfinished;
use super::read::{KEPT_BYTES, read};
use super::{LetterOwner, RedriveError, check_names, position_group};
use crate::jobs::Jobs;
use crate::queues::Queues;
use crate::values::value;

/// The dead letters that a share group had written for a topic when [`Queues::mailbox`] was called.
pub struct Mailbox {
    pub(super) queues: Queues,
    pub(super) group: String,
    pub(super) position_group: String,
    pub(super) letters: Topic,
    /// Whether `letters` is the topic of a queue. The cursors then include what that queue has finished.
    pub(super) is_queue: bool,
    pub(super) jobs: Topic,
    /// The id of `jobs`, and that of the topic from which a link or a restore has filled it at the same offsets.
    pub(super) job_topic_ids: Vec<Uuid>,
    /// By the partitions of `letters`.
    pub(super) slots: BTreeMap<i32, Slot>,
}

/// One partition of the dead-letter topic.
pub(super) struct Slot {
    pub(super) bounds: Bounds,
    pub(super) cursor: Cursor,
    /// The last commit that this client has read or made.
    pub(super) committed: Option<Position>,
    /// Empty unless the topic is a queue.
    pub(super) unfinished: Unfinished,
}

pub(super) async fn bounds_of(letters: &Topic) -> Result<BTreeMap<i32, Bounds>, Error> {
    let all = partitions(letters.name(), letters.partitions());
    letters.client().bounds(&all, Isolation::ReadCommitted).await.complete().map(by_number)
}

/// The commits of a group in the partitions of a topic.
pub(super) async fn committed_in(letters: &Topic, group: &str) -> Result<BTreeMap<i32, Position>, Error> {
    let positions = letters.client().consumer_group_offsets(group, false).await?;
    let of_topic = positions.into_iter().filter(|((topic, _), _)| topic == letters.name());
    of_topic.map(|((_, partition), position)| Ok((partition, position?))).collect()
}

impl Queues {
    /// The name of a group's dead-letter topic, if it has one.
    ///
    /// # Errors
    /// Also if the user may not see the group's configs.
    pub async fn dead_letter_topic_of(&self, group: &str) -> Result<Option<String>, Error> {
        let configs = self.client.configs(ConfigResource::Group, group, Detail::Values).await?;
        Ok(Some(value(&configs, DEAD_LETTER_TOPIC.name).to_owned()).filter(|name| !name.is_empty()))
    }

    /// Finds the dead letters of a share group and a topic. It changes nothing.
    ///
    /// # Errors
    /// See [`RedriveError`].
    pub async fn mailbox(&self, group: &str, topic: &str) -> Result<Mailbox, RedriveError> {
        check_names(group, topic)?;
        let name = self.dead_letter_topic_of(group).await?;
        let name = name.ok_or_else(|| RedriveError::NoDeadLetters { group: group.to_owned() })?;
        let letters = match self.client.topic(&name, IfAbsent::Fail).await {
            Err(Error { kind: ErrorKind::UnknownTopic { topic }, .. }) => {
                return Err(RedriveError::DeadLettersDeleted { topic });
            }
            letters => letters?,
        };
        let jobs = self.client.topic(topic, IfAbsent::Fail).await?;

        // A user need not have the right to see these configs. The letters of a copied topic are then uncertain.
        let configs =
            self.client.configs(ConfigResource::Topic, topic, Detail::Values).await.unwrap_or_default();
        let origins =
            value(&configs, ORIGIN.name).split(',').filter_map(|it| it.strip_prefix("topic=")?.parse().ok());
        let job_topic_ids = origins.chain([jobs.id()]).collect();

        // In this order, no commit is beyond the bounds because of a redrive that runs meanwhile.
        let position_group = position_group(group, topic);
        let mut committed = committed_in(&letters, &position_group).await?;
        let is_queue = self.is_dead_letter_queue(group, &name).await?;

        let mut slots = BTreeMap::new();
        for (partition, bounds) in bounds_of(&letters).await? {
            let committed = committed.remove(&partition);
            let cursor = Cursor::within(bounds, committed.as_ref());
            let mut slot = Slot { bounds, cursor, committed, unfinished: Unfinished::default() };

            if is_queue {
                let queue = self.jobs_in(&name, letters.clone());
                slot.unfinished = Unfinished::of(&queue, partition, bounds.start..bounds.end).await?;
                slot.unfinished.apply_to(&mut slot.cursor, bounds.end);
            }
            slots.insert(partition, slot);
        }

        Ok(Mailbox {
            queues: self.with_client(letters.client()),
            group: group.to_owned(),
            position_group,
            slots,
            letters,
            is_queue,
            jobs,
            job_topic_ids,
        })
    }
}

/// What one read of the dead-letter topic has found.
pub(super) struct Sorted {
    /// The letters of the mailbox, in the order of their offsets.
    pub(super) letters: Vec<Letter>,
    /// How many other records there were.
    pub(super) others: u64,
    /// The offset before which all wanted records were read.
    pub(super) end: i64,
}

/// The records at the offsets of some jobs.
pub(super) struct Originals<'a> {
    records: Vec<Content>,
    topic_ids: &'a [Uuid],
}

impl Originals<'_> {
    pub(super) fn source_of(&self, letter: &Letter) -> JobSource<'_> {
        let found = self.records.binary_search_by_key(&letter.offset, |record| record.offset.as_i64());
        letter.source(found.ok().map(|at| &self.records[at]), self.topic_ids)
    }
}

impl Mailbox {
    /// The topic that has the letters.
    pub fn dead_letter_topic(&self) -> &str {
        self.letters.name()
    }

    pub(super) fn owner(&self) -> LetterOwner<'_> {
        LetterOwner { group: &self.group, topic: self.jobs.name(), dead_letter_topic: self.letters.name() }
    }

    /// The letters as jobs of their own queue, if `is_queue`.
    pub(super) fn letter_queue(&self) -> Jobs {
        self.queues.jobs_in(self.letters.name(), self.letters.clone())
    }

    /// Reads the first of these offsets of the dead-letter topic. They are sorted, and there is at least one.
    pub(super) async fn read_letters(&self, partition: i32, offsets: Vec<i64>) -> Result<Sorted, Error> {
        let (records, end) = read(&self.letters, partition, Isolation::ReadCommitted, offsets).await?;

        let all = records.len();
        let letters: Vec<_> =
            records.into_iter().filter_map(|it| Letter::of(it, &self.group, self.jobs.name())).collect();
        Ok(Sorted { others: (all - letters.len()) as u64, letters, end })
    }

    /// The same with further fetches, for as many of the offsets as fit into the memory of one read.
    pub(super) async fn read_many(&self, partition: i32, mut offsets: &[i64]) -> Result<Sorted, Error> {
        let mut all = Sorted { letters: Vec::new(), others: 0, end: 0 };
        let mut bytes = 0;

        while !offsets.is_empty() && bytes < KEPT_BYTES {
            let Sorted { letters, others, end } = self.read_letters(partition, offsets.to_vec()).await?;
            offsets = &offsets[offsets.partition_point(|offset| *offset < end)..];

            bytes += letters.iter().map(|letter| letter.content.size()).sum::<usize>();
            all.letters.extend(letters);
            all.others += others;
            all.end = end;
        }
        Ok(all)
    }

    /// Reads the originals of the first letters, which are sorted by their jobs. Removes these letters, and returns them.
    pub(super) async fn read_originals<'a>(
        &self,
        letters: &mut &'a [Letter],
    ) -> Result<Option<(&'a [Letter], Originals<'_>)>, Error> {
        let Some(first) = letters.first() else { return Ok(None) };
        let of_partition = &letters[..letters.partition_point(|it| it.partition == first.partition)];
        let kept = self.kept_jobs(first.partition).await?;

        let offsets = of_partition.iter().map(|it| it.offset);
        let wanted: Vec<_> = offsets.filter(|offset| kept.contains(offset)).collect();
        let (records, end) = match wanted.last().copied() {
            Some(last) => {
                let (records, end) =
                    read(&self.jobs, first.partition, Isolation::ReadUncommitted, wanted).await?;
                (records, (end <= last).then_some(end))
            }
            None => (Vec::new(), None),
        };

        let passed = of_partition.partition_point(|it| end.is_none_or(|end| it.offset < end)).max(1);
        let originals = Originals { records, topic_ids: &self.job_topic_ids };
        Ok(letters.split_off(..passed).map(|passed| (passed, originals)))
    }

    /// The offsets that a partition of the jobs' topic still has.
    async fn kept_jobs(&self, partition: i32) -> Result<Range<i64>, Error> {
        let existing = partitions(self.jobs.name(), self.jobs.partitions().filter(|it| *it == partition));
        let bounds = self.jobs.client().bounds(&existing, Isolation::ReadUncommitted).await.complete()?;
        Ok(bounds.into_values().next().map_or(0..0, |bounds| bounds.start..bounds.end))
    }
}
