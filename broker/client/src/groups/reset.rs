//! Finds the offsets at which a group should continue. [`Client::set_offsets`] then sets them.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::record::Isolation;
use manager_metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};

use super::committed::GroupOffsets;
use crate::api::TopicPartition;
use crate::client::Client;
use crate::error::{Error, ErrorKind};
use crate::offsets::Target;

/// Where a group moves in each partition. An offset that a partition does not have becomes its nearest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// To this place.
    To(Target),
    /// By this many offsets. A partition in which the group has no offset stays so.
    By(i64),
}

/// What to reset.
#[derive(Clone, Copy, Debug)]
pub struct Reset<'a> {
    /// Where to.
    pub to: Move,
    /// Only this topic. `None` for all partitions of the topics in which the group has offsets.
    pub topic: Option<&'a str>,
    /// Only this partition of the topic.
    pub partition: Option<i32>,
}

/// Why there are no new offsets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResetError {
    /// The reset names a topic or a partition that does not exist.
    #[error("there is no such topic or partition")]
    NoSuchPartition,
    /// The reset names no topic, or shifts.
    #[error("the group has no offsets in the selected partitions")]
    NoOffsets,
    /// A leader does not answer.
    #[error(transparent)]
    Client(#[from] Error),
}

impl Reset<'_> {
    /// The topics that it changes, at most.
    pub fn topics(&self, offsets: &GroupOffsets) -> BTreeSet<String> {
        match self.topic {
            Some(topic) => [topic.to_owned()].into(),
            None => offsets.positions().into_keys().map(|(topic, _)| topic).collect(),
        }
    }
}

impl Client {
    /// The new offsets of a group that has `offsets`. It changes nothing.
    ///
    /// # Errors
    /// See [`ResetError`].
    pub async fn plan_reset(
        &self,
        offsets: &GroupOffsets,
        reset: Reset<'_>,
    ) -> Result<BTreeMap<TopicPartition, i64>, ResetError> {
        let topics = reset.topics(offsets);
        self.find_topics(topics.iter().map(String::as_str).collect()).await?;

        let before = offsets.positions();
        let mut partitions = match reset.topic {
            Some(CONSUMER_OFFSETS | TRANSACTION_STATE) => Vec::new(),
            Some(topic) => self.partitions_of(topic),
            None if before.is_empty() => return Err(ResetError::NoOffsets),
            None => {
                let all = topics.iter().flat_map(|topic| self.partitions_of(topic));
                BTreeSet::from_iter(all.chain(before.keys().cloned())).into_iter().collect()
            }
        };
        partitions.retain(|(_, number)| reset.partition.is_none_or(|chosen| chosen == *number));
        if partitions.is_empty() {
            return Err(ResetError::NoSuchPartition);
        }
        if let (Move::By(_), GroupOffsets::Shared(progress)) = (reset.to, offsets)
            && let Some((topic, partition)) =
                partitions.iter().find(|it| progress.get(it) == Some(&None)).cloned()
        {
            return Err(Error::from(ErrorKind::NoLeader { topic, partition }).into());
        }
        let position = |partition: &TopicPartition| before.get(partition).copied().flatten();
        partitions.retain(|partition| matches!(reset.to, Move::To(_)) || position(partition).is_some());
        if partitions.is_empty() {
            return Err(ResetError::NoOffsets);
        }
        let bounds = self.bounds(&partitions, Isolation::ReadUncommitted).await.complete()?;
        Ok(match reset.to {
            Move::To(target) => self.seek(&bounds, target).await?,
            Move::By(count) => {
                let shifted = bounds.into_iter().filter_map(|(partition, bounds)| {
                    let offset = bounds.nearest(position(&partition)?.saturating_add(count));
                    Some((partition, offset))
                });
                shifted.collect()
            }
        })
    }
}
