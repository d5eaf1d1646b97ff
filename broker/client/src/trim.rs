//! Deletes the oldest records of partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use crate::api::{TopicPartition, text};
use crate::client::Client;
use crate::offsets::{Found, Led};

/// How long a leader may take to back up the records and commit the new log start.
const TIMEOUT_MS: i32 = 10_000;

impl Client {
    /// Deletes the records before these offsets, and returns the new log starts. It follows leaders that change, which is safe
    /// because a log start never goes back.
    pub async fn delete_records(&self, starts: &BTreeMap<TopicPartition, i64>) -> Found<i64> {
        let (mut found, mut attempts) = (Found { known: BTreeMap::new(), failure: None }, self.retry.begin());
        let mut missing: Vec<&TopicPartition> = starts.keys().collect();
        loop {
            for (leader, led) in self.by_leader(&missing, &mut found) {
                match self.call(leader, &request(&led, starts)).await {
                    Ok(response) => {
                        let answers = response.topics.iter().flat_map(|topic| {
                            let (name, answers) = (topic.name.as_str(), topic.partitions.iter());
                            answers.map(move |it| {
                                ((name, it.partition_index), (it.error_code, it.low_watermark))
                            })
                        });
                        found.take(answers.collect(), &led);
                    }
                    Err(error) => found.miss(error, &led),
                }
            }
            if !self.tries_again(&mut missing, &mut found, &mut attempts).await {
                return found;
            }
        }
    }
}

fn request(led: &Led<'_>, starts: &BTreeMap<TopicPartition, i64>) -> DeleteRecordsRequest {
    let topics = led.iter().map(|(name, numbers)| {
        let partitions = numbers.iter().map(|number| {
            let start = starts[&((*name).to_owned(), *number)];
            DeleteRecordsPartition::default().with_partition_index(*number).with_offset(start)
        });
        DeleteRecordsTopic::default().with_name(text(name).into()).with_partitions(partitions.collect())
    });
    DeleteRecordsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS)
}
