//! Tells the operator of the keys that were sent to the wrong partition of an ordered queue.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::service::KeyRule;
use manager_metadata::finding::Finding;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the status mentions a misplaced key.
const REMEMBERED: Duration = Duration::from_secs(15 * 60);
/// How many queues the status names.
const NOTICES_MAX: usize = 10;

/// The queues to which a sender has lately sent a key in the wrong partition, each with the time and the rule.
#[derive(Default)]
pub(crate) struct MisplacedKeys(Mutex<BTreeMap<String, (Instant, KeyRule)>>);

impl MisplacedKeys {
    pub(crate) fn note(&self, queue: &str, rule: KeyRule) {
        let mut queues = self.0.lock();
        queues.retain(|_, (at, _)| at.elapsed() < REMEMBERED);

        if queues.len() < NOTICES_MAX || queues.contains_key(queue) {
            queues.insert(queue.to_owned(), (Instant::now(), rule));
        }
    }

    /// Each text continues "broker 1 ".
    pub(super) fn notices(&self) -> Vec<Finding> {
        let queues = self.0.lock();
        let recent = queues.iter().filter(|(_, (at, _))| at.elapsed() < REMEMBERED);

        let notice = |(queue, (_, rule)): (&String, &(Instant, KeyRule))| {
            let (verb, harm) = match rule.refuses {
                true => ("refused", ""),
                false => ("stored", ", so the jobs of a key may run out of order"),
            };
            let text = format!(
                "has {verb} jobs of the ordered queue '{queue}' whose keys belong to another partition{harm}. In \
                 clients that are based on librdkafka, set partitioner=murmur2_random. If the senders choose the \
                 partitions themselves, set the group's share.key.partition.check=off"
            );
            Finding::of_topic(queue, text)
        };
        recent.map(notice).collect()
    }
}
