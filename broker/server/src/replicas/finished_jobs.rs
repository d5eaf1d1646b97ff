//! Deletes the finished jobs of the queues that this broker leads, and tells the operator what prevents that.
//!
//! A log has no holes, so a partition keeps everything from its first unfinished job on. If the queue's retention is
//! short, the finished jobs also wait for their other readers: see [`JobRetention::unread_ms`]. A full
//! disk shortens the retention to 0.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use broker_client::Client;
use broker_client::groups::{GroupOffsets, GroupSummary};
use broker_core::partition::{Command, Retention, Upkeep};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::PartitionRead;
use broker_core::service::share::REDRIVE_INFIX;
use broker_gateway::Gateway;
use bytes::Bytes;
use flotilla_ops::input::units::show_size;
use flotilla_ops::table::printable;
use manager_metadata::Metadata;
use manager_metadata::clock;
use manager_metadata::configs::{JobRetention, sqs};
use manager_metadata::finding::Finding;
use raft_core::{GroupId, NodeId};

use super::record_partitions::{RecordPartition, RecordPartitions};
use crate::backup::backups::Backups;

/// How long a queue of SQS keeps a new message in any case. A busy queue then never drops its whole log only to begin
/// the next, and a new consumer group has time for its first commit.
const SQS_KEEPS: Duration = Duration::from_secs(30);
/// How long a new leader waits for the links to find it.
const LINKS_ARRIVE_WITHIN: Duration = Duration::from_secs(8);
/// How long the coordinators may take to list the consumer groups.
const LIST_WITHIN: Duration = Duration::from_secs(2);
/// With many consumer groups, the pause after a list is this many times as long as the list took.
const LIST_PAUSE_FACTOR: u32 = 20;
/// The status names a partition that has kept this many bytes beyond its retention, without progress for this long.
const PINNED_BYTES: u64 = 32 << 20;
const PINNED_FOR: Duration = Duration::from_secs(15);

/// What this broker knows about the queues that it leads.
pub(crate) struct FinishedJobs {
    brokers: Client,
    /// Whether that client has the rights of a node, which needs TLS on the Kafka ports.
    is_node: bool,
    tenures: HashMap<GroupId, Tenure>,
    next_list: Instant,
    /// Whether the disk is full or filling fast, so that nothing may wait longer than it must.
    is_urgent: bool,
}

/// One partition within one epoch.
struct Tenure {
    epoch: LeaderEpoch,
    began: Instant,
    /// The start of the log, and since when it has been there.
    start: (Offset, Instant),
    /// The first offset that a link still needs.
    link: Option<Offset>,
    /// The reader for which the last deletion has waited.
    slowest: Option<Reader>,
    /// Whether the finished jobs must go whatever the retention, because the disk of a replica is full.
    needs_room: bool,
}

/// Who reads a queue besides its share groups.
enum Reader {
    ConsumerGroup(String),
    /// The coordinators have not listed all their groups.
    UnknownGroups,
    Link,
    Backup,
}

/// The finished jobs of a partition that are beyond their retention.
pub(super) struct Finished<'a> {
    partition: &'a RecordPartition,
    end: Offset,
    /// The jobs before this offset no longer wait for a [`Reader`].
    overdue_end: Offset,
}

/// The partitions of queues that this broker leads, and in which retention applies.
pub(super) fn led_queues(partitions: &RecordPartitions) -> impl Iterator<Item = &RecordPartition> {
    partitions.led().filter(|it| it.queue.is_some() && partitions.metadata.topic_configs(&it.topic).expires())
}

impl FinishedJobs {
    /// The gateway's client asks the coordinators how far the consumer groups have read.
    pub(crate) fn new(gateway: &Gateway) -> Self {
        Self {
            brokers: gateway.display.clone(),
            is_node: gateway.check_encrypted().is_ok(),
            tenures: HashMap::new(),
            next_list: Instant::now(),
            is_urgent: false,
        }
    }

    /// Looks at the partitions, before the other methods are called.
    pub(super) fn begin_round(
        &mut self,
        partitions: &RecordPartitions,
        is_urgent: bool,
        full_disks: &BTreeSet<NodeId>,
    ) {
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.tenures);
        self.is_urgent = is_urgent;

        for RecordPartition { topic, number, group, reader, .. } in led_queues(partitions) {
            let view = *reader.watch().borrow();
            let Ok(epoch) = view.serving() else { continue };
            let new = Tenure {
                epoch,
                began: now,
                start: (view.log_start, now),
                link: None,
                slowest: None,
                needs_room: false,
            };
            let mut tenure = before.remove(group).filter(|tenure| tenure.epoch == epoch).unwrap_or(new);

            if tenure.start.0 != view.log_start {
                tenure.start = (view.log_start, now);
            }
            tenure.link = reader.state().links.needs_from(now);

            // A dead letter may await a redrive even if every share group has read it, except in a queue of SQS.
            let configs = partitions.metadata.topic_configs(topic);
            let keeps_letters = configs.takes_dead_letters() && configs.number(&sqs::CREATED) <= 0;
            let replicas = &topic.partitions[*number].replicas;
            tenure.needs_room = full_disks.iter().any(|node| replicas.contains(*node)) && !keeps_letters;
            self.tenures.insert(*group, tenure);
        }
    }

    /// `None` if the partition has no finished jobs to delete.
    pub(super) fn due<'a>(&self, partition: &'a RecordPartition, upkeep: &Upkeep) -> Option<Finished<'a>> {
        let now = Instant::now();
        let tenure = self.tenures.get(&partition.group)?;
        let retention = partition.queue.as_ref()?.retention;
        let log_start = partition.reader.watch().borrow().log_start;
        let unfinished = partition.first_unfinished().filter(|job| job.offset > log_start)?.offset;

        let finished_before = |age_ms: u64| {
            let least = if retention.is_of_sqs && !self.is_urgent { SQS_KEEPS } else { Duration::ZERO };
            let settled = upkeep.settled(Duration::from_millis(age_ms).max(least), now);
            older_than(partition, age_ms).min(settled).min(unfinished)
        };
        let finished_ms = if tenure.needs_room { 0 } else { retention.finished_ms? };
        let overdue_end = retention.unread_ms().map_or(Offset::ZERO, finished_before);
        let knows_links = self.is_urgent || now.duration_since(tenure.began) >= LINKS_ARRIVE_WITHIN;
        let end = if knows_links { finished_before(finished_ms).max(overdue_end) } else { overdue_end };

        (end > log_start).then_some(Finished { partition, end, overdue_end })
    }

    /// The commands that delete those of these jobs that no reader needs.
    pub(super) async fn delete(
        &mut self,
        metadata: &Metadata,
        backups: &Backups,
        all: Vec<Finished<'_>>,
    ) -> Vec<(GroupId, Bytes)> {
        let waits_for_readers = all.iter().any(|finished| finished.end > finished.overdue_end);
        let groups = if waits_for_readers { self.consumer_groups(metadata).await } else { None };
        let mut commands = Vec::new();

        for Finished { partition, end, overdue_end } in all {
            let RecordPartition { topic, group, reader, .. } = partition;
            let Some(tenure) = self.tenures.get_mut(group) else { continue };
            if (self.is_urgent || tenure.needs_room) && end > overdue_end {
                backups.expedite(*group, end);
            }

            let needs = [
                backups.needs_from(metadata, topic, reader).map(|offset| (offset, Reader::Backup)),
                tenure.link.map(|offset| (offset, Reader::Link)),
                groups
                    .as_deref()
                    .map_or(Some((Offset::ZERO, Reader::UnknownGroups)), |all| slowest(all, partition)),
            ];
            let needed = needs.into_iter().flatten().min_by_key(|(offset, _)| *offset);
            let needed = needed.filter(|(offset, _)| *offset.max(&overdue_end) < end);

            let start = needed.as_ref().map_or(end, |(offset, _)| overdue_end.max(*offset));
            tenure.slowest = needed.map(|(_, reader)| reader);
            if start > reader.watch().borrow().log_start {
                commands.push((*group, Command::StartAt(start).to_bytes()));
            }
        }
        commands
    }

    /// All consumer groups with their offsets. `None` if a group may be missing, or if the next list is not due.
    async fn consumer_groups(&mut self, metadata: &Metadata) -> Option<Vec<GroupSummary>> {
        // The ACLs hide the groups from this broker. The retention then ignores them, as in Kafka.
        if !self.is_node && metadata.access().is_on() {
            return Some(Vec::new());
        }

        let began = Instant::now();
        if began < self.next_list && !self.is_urgent {
            return None;
        }

        let is_consumer = |name: &str| metadata.share_group(name).is_none() && !name.contains(REDRIVE_INFIX);
        let list = self.brokers.list_groups(is_consumer, usize::MAX, (began + LIST_WITHIN).into()).await;
        self.next_list = began + began.elapsed().min(LIST_WITHIN) * LIST_PAUSE_FACTOR;

        let list = list.ok().filter(|list| list.gaps.is_empty())?;
        list.groups.iter().all(|group| group.offsets.is_some()).then_some(list.groups)
    }

    /// Describes the partition that keeps the most bytes beyond its retention. The text continues "broker 1 ".
    pub(super) fn notice(&self, partitions: &RecordPartitions) -> Option<Finding> {
        let pinned = led_queues(partitions).filter_map(|partition| {
            let tenure =
                self.tenures.get(&partition.group).filter(|it| it.start.1.elapsed() >= PINNED_FOR)?;
            let bytes = pinned_bytes(partition, partition.queue.as_ref()?.retention)?;
            Some((bytes, partition, cause(&partitions.metadata, partition, tenure)?))
        });
        let pinned: Vec<_> = pinned.collect();

        let (bytes, partition, cause) = pinned.iter().max_by_key(|(bytes, ..)| *bytes)?;
        let others = match pinned.len() - 1 {
            0 => String::new(),
            count => format!(" (and less in {count} more)"),
        };
        let queue = partition.topic.name.as_str();
        let text = format!(
            "keeps {} in partition {} of queue '{queue}'{others}, because {}",
            show_size(*bytes),
            partition.number,
            cause.text
        );
        Some(Finding { text, subjects: cause.subjects.clone() }.and_topic(queue))
    }
}

/// The end of the records that are at least this old.
fn older_than(partition: &RecordPartition, age_ms: u64) -> Offset {
    let reader = &partition.reader;
    if age_ms == 0 {
        // Also a job that was cancelled long before its timestamp.
        return reader.watch().borrow().high_watermark;
    }

    let retention = Retention { bytes: None, ms: Some(age_ms) };
    reader.state().start_for(retention, clock::expiry_ms()).unwrap_or(Offset::ZERO)
}

/// The consumer group that has read the least of a partition. A group without an offset there has read nothing.
fn slowest(groups: &[GroupSummary], partition: &RecordPartition) -> Option<(Offset, Reader)> {
    let positions = groups.iter().filter_map(|group| {
        let Some(GroupOffsets::Committed(topics)) = &group.offsets else { return None };
        let committed = topics.get(partition.topic.name.as_str())?.get(&(partition.number as i32));
        Some((committed.map_or(0, |offset| (*offset).max(0)), &group.name))
    });
    positions.min().map(|(offset, name)| (Offset::new(offset), Reader::ConsumerGroup(name.clone())))
}

/// The bytes on this disk that are beyond the retention of finished jobs, if they are worth a notice.
fn pinned_bytes(partition: &RecordPartition, retention: JobRetention) -> Option<u64> {
    let reader = &partition.reader;
    let start = reader.local_start();
    let end = older_than(partition, retention.finished_ms?).max(start);

    Some(reader.bytes_from(start).saturating_sub(reader.bytes_from(end)))
        .filter(|bytes| *bytes >= PINNED_BYTES)
}

/// Why the log does not start later, and what to do.
fn cause(metadata: &Metadata, partition: &RecordPartition, tenure: &Tenure) -> Option<Finding> {
    let queue = partition.topic.name.as_str();
    let log_start = partition.reader.watch().borrow().log_start;
    let unfinished = partition.first_unfinished()?;
    if unfinished.offset > log_start {
        return tenure.slowest.as_ref().map(Reader::cause);
    }

    let Some(group) = unfinished.group.and_then(|number| metadata.share_group_by_number(number)) else {
        let text = format!(
            "no share group reads the jobs. Run `flotilla queue create {queue}`, or delete the topic"
        );
        return Some(Finding::general(text));
    };

    let job = format!("{}:{log_start}", partition.number);
    let text = match group.name == queue {
        true => format!(
            "job {job} is unfinished, and a queue deletes its jobs in order. Run workers, or look at the job with \
             `flotilla queue show {queue} {job}`, and cancel or discard it"
        ),
        false => format!(
            "share group '{}' has not finished job {job}. Run workers of that group, or delete the group",
            printable(&group.name)
        ),
    };
    Some(Finding::of_group(&group.name, text))
}

impl Reader {
    fn cause(&self) -> Finding {
        let text = match self {
            Self::ConsumerGroup(name) => {
                let text = format!(
                    "consumer group '{}' has not read the finished jobs. Run a consumer, or delete the group",
                    printable(name)
                );
                return Finding::of_group(name, text);
            }
            Self::UnknownGroups => "it waits for the coordinators to list the consumer groups",
            Self::Link => "a link has not copied the finished jobs: see flotilla link status",
            Self::Backup => {
                "the finished jobs are not in the backup yet. Repair the bucket, or lower backup-interval"
            }
        };
        Finding::general(text.to_owned())
    }
}
