//! Where a consumer is in a topic, and where the topic's partitions begin and end.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use broker_client::offsets::{Bounds, OffsetSpec, Target, by_number, partitions};
use broker_core::record::Isolation;
use broker_core::service::TopicInfo;
use broker_core::service::group::{GroupType, NAME_BYTES_MAX};

use crate::error::HttpError;
use crate::failed::{Failed, retry_idempotent, unavailable};
use crate::gateway::Gateway;

/// An offset for each partition: that of the next message to read.
pub type Positions = BTreeMap<i32, i64>;

/// Reads a place in each partition, as people write it.
pub fn target(text: &str) -> Result<Target, HttpError> {
    Ok(match (text.trim().to_ascii_lowercase().as_str(), text.trim().parse::<i64>()) {
        ("earliest", _) => Target::Earliest,
        ("latest", _) => Target::Latest,
        (_, Ok(offset @ 0..)) => Target::Offset(offset),
        (_, Ok(count)) => Target::BeforeEnd(count.saturating_neg()),
        (_, Err(_)) => Target::Time(flotilla_ops::input::time::parse(text).map_err(|_| {
            HttpError::invalid(
                "use earliest, latest, an offset, -N, or a time such as 2026-03-01T14:30Z, 5min or 6mo",
            )
        })?),
    })
}

/// Checks the name of a consumer.
pub fn consumer(name: Option<&str>) -> Result<&str, HttpError> {
    match name {
        Some(name) if (1..=NAME_BYTES_MAX).contains(&name.len()) => Ok(name),
        Some(_) => {
            Err(HttpError::invalid(format!("a consumer name must be 1 to {NAME_BYTES_MAX} bytes long")))
        }
        None => Err(HttpError::invalid("add ?consumer=NAME. To register a consumer, use POST /consumers")),
    }
}

impl Gateway {
    /// The positions of a consumer in partitions 0 to `count - 1`. Partitions that it has not read yet are at 0.
    ///
    /// # Errors
    /// Status 404 if the consumer has no position in any of them.
    pub(crate) async fn positions(
        &self,
        topic: &str,
        count: usize,
        consumer: &str,
    ) -> Result<Positions, HttpError> {
        let committed = self.committed(topic, consumer).await?;
        if committed.is_empty() {
            let message = format!(
                "consumer '{consumer}' is not registered for topic '{topic}': register it with POST /consumers"
            );
            return Err(HttpError::new(StatusCode::NOT_FOUND, message));
        }
        let position = |partition| (partition, committed.get(&partition).map_or(0, |offset| *offset.max(&0)));
        Ok((0..count as i32).map(position).collect())
    }

    /// The committed offsets of a consumer. A negative one is no position, but shows that the consumer is registered.
    pub async fn committed(&self, topic: &str, consumer: &str) -> Result<Positions, HttpError> {
        Ok(self.client.committed(consumer).await?.remove(topic).unwrap_or_default())
    }

    /// Commits the positions of a consumer. Returns when a majority has them on disk.
    pub async fn commit(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        positions: &Positions,
    ) -> Result<(), HttpError> {
        let offsets =
            positions.iter().map(|(number, offset)| ((topic.name.to_string(), *number), *offset)).collect();
        retry_idempotent(|| async {
            self.check_same(topic).map_err(Failed::Refused)?;
            Ok(self.once.set_offsets(consumer, GroupType::Classic, &offsets).await?)
        })
        .await
    }

    /// Positions belong to one topic, but requests name it only by its name.
    ///
    /// # Errors
    /// Status 503 if it was deleted, and perhaps created again.
    pub fn check_same(&self, topic: &TopicInfo) -> Result<(), HttpError> {
        match self.backend.topic_id(&topic.name) {
            Some((id, _)) if id == topic.id => Ok(()),
            _ => Err(unavailable(&format!("topic '{}' was deleted during the request", topic.name))),
        }
    }

    /// Where the given partitions begin and end.
    pub(crate) async fn bounds(
        &self,
        topic: &str,
        numbers: impl IntoIterator<Item = i32>,
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, Bounds>, HttpError> {
        Ok(by_number(self.client.bounds(&partitions(topic, numbers), isolation).await.complete()?))
    }

    /// The same for display: it leaves out the partitions whose leaders do not answer in time.
    pub async fn known_bounds(
        &self,
        topic: &str,
        numbers: &[i32],
        isolation: Isolation,
    ) -> BTreeMap<i32, Bounds> {
        self.display.bounds(&partitions(topic, numbers.iter().copied()), isolation).await.by_number()
    }

    /// The last stable offsets, within `bounds`. They are asked for afterwards, so that new records do not look held back.
    pub async fn last_stable(&self, topic: &TopicInfo, bounds: &BTreeMap<i32, Bounds>) -> BTreeMap<i32, i64> {
        let known = partitions(&topic.name, bounds.keys().copied());
        let found = self.display.offsets(&known, OffsetSpec::LastStable).await.by_number();
        found
            .into_iter()
            .filter_map(|(number, offset)| Some((number, offset.min(bounds.get(&number)?.end))))
            .collect()
    }

    /// The offsets that wait behind open transactions, in one partition or in all.
    pub(crate) async fn held_back_in(&self, topic: &TopicInfo, partition: Option<i32>) -> i64 {
        let numbers: Vec<i32> =
            partition.map_or_else(|| (0..topic.partitions.len() as i32).collect(), |it| vec![it]);
        let bounds = self.known_bounds(&topic.name, &numbers, Isolation::ReadUncommitted).await;
        self.last_stable(topic, &bounds)
            .await
            .iter()
            .map(|(number, offset)| bounds[number].end - offset)
            .sum()
    }
}
