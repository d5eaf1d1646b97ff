//! Copies the offsets of groups. Consumers can move one group at a time, so a group that has moved must never be set back.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use broker_client::groups::GroupSummary;
use broker_client::{Client, CoordinatorType, TopicPartition, text};
use broker_core::service::group::GroupType;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    BrokerId, DescribeShareGroupOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use crate::filter::Filter;
use crate::link::Link;

/// How long a coordinator may take to list its groups.
const LIST_WITHIN: Duration = Duration::from_secs(10);
/// How many groups one request names.
const GROUPS_AT_ONCE: usize = 250;

/// The committed offsets of a group, each with its metadata.
pub(crate) type Offsets = BTreeMap<TopicPartition, (i64, Option<StrBytes>)>;

/// Where the copy of each partition ends.
pub(crate) type Ends = BTreeMap<TopicPartition, i64>;

/// The offsets that the link has last seen at the source, cut down to the ends of the copies.
pub(crate) type Seen = HashMap<String, BTreeMap<TopicPartition, i64>>;

/// The chosen groups of a cluster.
#[derive(Default)]
pub(crate) struct Groups {
    pub(crate) listed: Vec<GroupSummary>,
    offsets: BTreeMap<String, Offsets>,
    /// Why groups or their offsets are missing.
    pub(crate) gaps: Vec<String>,
}

impl Groups {
    /// With `is_stable`, the offsets of an open transaction are a gap.
    pub(crate) async fn read(client: &Client, filter: &Filter, is_stable: bool) -> Self {
        let mut groups = Self::default();
        for broker in client.brokers() {
            let listed = client.groups_of(broker, Instant::now() + LIST_WITHIN).await;
            groups.gaps.extend(listed.as_ref().err().map(|gap| format!("groups may be missing: {gap}")));
            let listed: Vec<_> =
                listed.into_iter().flatten().filter(|group| filter.takes(&group.name)).collect();
            let committing: Vec<_> =
                listed.iter().filter(|group| group.group_type != GroupType::Share).collect();
            for part in committing.chunks(GROUPS_AT_ONCE) {
                if let Err(error) = groups.fetch(client, broker, part, is_stable).await {
                    groups.gaps.push(format!("offsets are missing: {error}"));
                }
            }
            groups.listed.extend(listed);
        }
        groups
    }

    async fn fetch(
        &mut self,
        client: &Client,
        coordinator: BrokerId,
        groups: &[&GroupSummary],
        is_stable: bool,
    ) -> Result<(), broker_client::Error> {
        let wanted = groups.iter().map(|it| {
            OffsetFetchRequestGroup::default().with_group_id(text(&it.name).into()).with_topics(None)
        });
        let request =
            OffsetFetchRequest::default().with_groups(wanted.collect()).with_require_stable(is_stable);
        for group in client.call(coordinator, &request).await?.groups {
            let (mut offsets, mut outcome) =
                (Offsets::new(), broker_client::Error::check(group.error_code, None));
            for topic in group.topics {
                for it in topic.partitions {
                    outcome = outcome.and(broker_client::Error::check(it.error_code, None));
                    // A copy, because the original keeps the whole response in memory.
                    let metadata = it.metadata.as_deref().map(text);
                    offsets.insert(
                        (topic.name.to_string(), it.partition_index),
                        (it.committed_offset, metadata),
                    );
                }
            }
            offsets.retain(|_, (offset, _)| *offset >= 0);
            match outcome {
                Ok(()) => drop(self.offsets.insert(group.group_id.to_string(), offsets)),
                Err(error) => self
                    .gaps
                    .push(format!("the offsets of group '{}' are missing: {error}", group.group_id.as_str())),
            }
        }
        Ok(())
    }
}

/// Whether to commit the source's offset. `seen` is the one before it, unless the link has just started.
fn is_due(offset: i64, seen: Option<i64>, here: Option<i64>) -> bool {
    match here {
        // That is also so when it has expired here, where the group has no members.
        None => true,
        Some(here) if offset > here => seen != Some(offset),
        // Back only after a reset at the source, and if the offset here is still the link's.
        Some(here) => offset < here && seen == Some(here),
    }
}

/// Whether a group has refused a commit from outside, because it has members.
pub(crate) fn has_moved(error: &broker_client::Error) -> bool {
    use ResponseError::{IllegalGeneration, NonEmptyGroup, RebalanceInProgress, UnknownMemberId};
    matches!(error.code(), Some(UnknownMemberId | IllegalGeneration | RebalanceInProgress | NonEmptyGroup))
}

impl Link {
    /// Commits the offsets of consumer groups in these partitions. Returns what has failed.
    pub(crate) async fn copy_offsets(&self, source: &Groups, ends: &Ends, seen: &mut Seen) -> Vec<String> {
        let here = Groups::read(&self.here, &self.groups, false).await;
        let mut failures = here.gaps;
        if source.gaps.is_empty() {
            seen.retain(|group, _| source.offsets.contains_key(group));
        }
        for (group, offsets) in &source.offsets {
            let mut cut = Offsets::new();
            for (partition, (offset, metadata)) in offsets {
                cut.extend(
                    ends.get(partition).map(|end| (partition.clone(), (*offset.min(end), metadata.clone()))),
                );
            }
            let seen = seen.entry(group.clone()).or_default();
            match self.copy_group(group, &cut, seen, here.offsets.get(group)).await {
                Err(error) if !has_moved(&error) => {
                    failures.push(format!("cannot commit the offsets of group '{group}': {error}"))
                }
                _ => seen.extend(cut.into_iter().map(|(partition, (offset, _))| (partition, offset))),
            }
            seen.retain(|partition, _| offsets.contains_key(partition));
        }
        failures
    }

    async fn copy_group(
        &self,
        group: &str,
        offsets: &Offsets,
        seen: &BTreeMap<TopicPartition, i64>,
        listed: Option<&Offsets>,
    ) -> Result<(), broker_client::Error> {
        // A group can be missing from the list because its coordinator moves, so only that can say that it has no offsets.
        let asked = match listed {
            None if !offsets.is_empty() => self.here.committed(group).await?,
            _ => BTreeMap::new(),
        };
        let due = offsets.iter().filter(|(partition @ (topic, number), (offset, _))| {
            let here = listed.and_then(|listed| Some(listed.get(partition)?.0));
            let here = here.or_else(|| asked.get(topic)?.get(number).copied());
            is_due(*offset, seen.get(partition).copied(), here)
        });
        commit(&self.here, group, &due.map(|(partition, it)| (partition.clone(), it.clone())).collect()).await
    }

    /// Moves the start offsets of a share group forward to those at the source, unless it has members here.
    pub(crate) async fn copy_share_group(
        &self,
        group: &str,
        ends: &Ends,
    ) -> Result<(), broker_client::Error> {
        let mut starts = share_starts(&self.source, group).await?;
        let here = match share_starts(&self.here, group).await {
            Err(error) if error.code() == Some(ResponseError::GroupIdNotFound) => Ends::new(),
            here => here?,
        };
        starts.retain(|partition, start| ends.contains_key(partition) && here.get(partition) < Some(&*start));
        if starts.is_empty() {
            return Ok(());
        }
        match self.here.set_offsets(group, GroupType::Share, &starts).await {
            Err(error) if has_moved(&error) => Ok(()),
            set => set,
        }
    }
}

/// It commits no leader epoch: one of the source would send a consumer back to the start, or make it wait forever.
pub(crate) async fn commit(
    here: &Client,
    group: &str,
    offsets: &Offsets,
) -> Result<(), broker_client::Error> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for ((topic, number), (offset, metadata)) in offsets {
        let committed = OffsetCommitRequestPartition::default()
            .with_partition_index(*number)
            .with_committed_offset(*offset)
            .with_committed_metadata(metadata.clone());
        topics.entry(topic).or_default().push(committed);
    }
    if topics.is_empty() {
        return Ok(());
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetCommitRequestTopic::default().with_name(text(name).into()).with_partitions(partitions)
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics.collect());
    let committing = here.call_coordinator(CoordinatorType::Group, group, &request, |response| {
        let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
        codes.find(|code| *code != 0).unwrap_or(0)
    });
    committing.await.map(drop)
}

async fn share_starts(client: &Client, group: &str) -> Result<Ends, broker_client::Error> {
    let wanted =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(group).into()).with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![wanted]);
    let asking = client.call_coordinator(CoordinatorType::Group, group, &request, |response| {
        response.groups.first().map_or(0, |group| group.error_code)
    });
    let mut starts = Ends::new();
    for topic in asking.await?.groups.into_iter().flat_map(|group| group.topics) {
        for it in topic.partitions {
            broker_client::Error::check(it.error_code, it.error_message.as_deref())?;
            starts.extend(
                (it.start_offset >= 0)
                    .then(|| ((topic.topic_name.to_string(), it.partition_index), it.start_offset)),
            );
        }
    }
    Ok(starts)
}

#[cfg(test)]
mod tests {
    use super::is_due;

    #[test]
    fn an_offset_follows_the_source_until_the_group_has_moved() {
        assert!(is_due(10, Some(10), None), "it has expired here");
        assert!(is_due(10, Some(5), Some(5)) && is_due(10, None, Some(5)), "the source has gone on");
        assert!(is_due(0, Some(10), Some(10)), "it was reset at the source");
        assert!(!is_due(10, Some(10), Some(3)), "it was reset here");
        for seen in [None, Some(5), Some(10)] {
            assert!(!is_due(10, seen, Some(20)), "the group has read on here");
        }
    }
}
