//! `--start`: lets the copy of a topic begin after records that cannot be copied, or that are not needed.

use std::str::FromStr;

use broker_client::offsets::Target;
use broker_client::{Error, TopicPartition};
use broker_core::record::Isolation;
use flotilla_ops::input::time;

use crate::link::Link;

/// `TOPIC=OFFSET` or `TOPIC=TIME`, or the same with `TOPIC/PARTITION`.
#[derive(Clone, Debug)]
pub struct Start {
    pub(crate) topic: String,
    pub(crate) partition: Option<i32>,
    target: Target,
}

impl FromStr for Start {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (subject, value) =
            text.split_once('=').ok_or("use TOPIC=OFFSET, TOPIC/PARTITION=OFFSET or TOPIC=TIME")?;
        let (topic, partition) = match subject.trim().split_once('/') {
            Some((topic, number)) => {
                (topic, Some(number.parse().map_err(|_| format!("'{number}' is not a partition number"))?))
            }
            None => (subject.trim(), None),
        };

        let target = match value.trim().parse::<i64>() {
            Ok(offset @ 0..) => Target::Offset(offset),
            Ok(_) => return Err("an offset cannot be negative".to_owned()),
            Err(_) => Target::Time(time::parse(value).map_err(|why| why.to_string())?),
        };
        Ok(Self { topic: topic.to_owned(), partition, target })
    }
}

impl Link {
    /// What `--start` says about a partition. A value for the partition overrides one for its topic.
    pub(crate) fn start_of(&self, (topic, number): &TopicPartition) -> Option<Target> {
        let applies =
            |start: &&Start| start.topic == *topic && start.partition.is_none_or(|it| it == *number);
        self.starts.iter().filter(applies).max_by_key(|start| start.partition).map(|start| start.target)
    }

    /// The offset of the source that `--start` stands for. It is at most the last stable offset.
    pub(crate) async fn resolve_start(&self, partition: &TopicPartition) -> Result<Option<i64>, Error> {
        let Some(target) = self.start_of(partition) else { return Ok(None) };
        let partitions = std::slice::from_ref(partition);

        let bounds = self.source.bounds(partitions, Isolation::ReadCommitted).await.complete()?;
        Ok(self.source.seek(&bounds, target).await?.remove(partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_an_offset_and_anything_else_a_time() {
        let parse = |text: &str| text.parse::<Start>().map(|it| (it.topic, it.partition, it.target));

        assert_eq!(parse("orders/3=70"), Ok(("orders".to_owned(), Some(3), Target::Offset(70))));
        assert_eq!(
            parse("orders=1970-01-02T00:00"),
            Ok(("orders".to_owned(), None, Target::Time(86_400_000)))
        );
        assert!(["orders", "orders/x=1", "orders=-1", "orders=soon"].iter().all(|text| parse(text).is_err()));
    }
}
