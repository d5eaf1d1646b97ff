//! Gives each partition to a worker for its leader at the source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::retry::RetryPolicy;
use kafka_protocol::messages::{BrokerId, MetadataResponse};
use manager_metadata::configs::table::REMOTE_STORAGE_ENABLE;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::configs::delete_retention_ms;
use crate::diff::{Pair, TopicDiff};
use crate::groups::LogStarts;
use crate::link::Link;
use crate::requests::{LinkedTopic, Partition};
use crate::worker::{Assignment, Worker};

/// The workers for each leader. One fetches while another waits for a commit.
const LANES: usize = 2;
/// The bytes that all workers fetch at a time, and the bounds for one of them.
const FETCH_BYTES: usize = 36 << 20;
const WORKER_BYTES: (usize, usize) = (1 << 20, 8 << 20);
/// The shortest time between two Metadata requests.
const REFRESH: Duration = Duration::from_millis(200);

/// The topics to copy, by name.
pub(crate) type Plan = BTreeMap<String, Arc<LinkedTopic>>;

impl TopicDiff {
    pub(crate) fn plan(&self) -> Plan {
        let topics = self.linked.iter().map(|(name, Pair { source, copy })| LinkedTopic {
            name: name.clone(),
            source_id: source.id,
            id: copy.id,
            partitions: copy.partitions,
            delete_retention_ms: delete_retention_ms(source),
            // Unstable records stay on the disks, which need not have room for the history of a tiered topic.
            begins_with_cut: self.has_cuts_of(name) && copy.config(&REMOTE_STORAGE_ENABLE) != Some("true"),
        });
        topics.map(|topic| (topic.name.clone(), Arc::new(topic))).collect()
    }
}

/// The partitions of each leader.
pub(crate) fn by_leader(plan: &Plan, source: &MetadataResponse) -> BTreeMap<BrokerId, Vec<Partition>> {
    let mut led: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for found in &source.topics {
        let topic = found.name.as_ref().and_then(|name| plan.get(name.as_str()));
        let Some(topic) = topic.filter(|topic| topic.source_id == found.topic_id) else { continue };
        for it in
            found.partitions.iter().filter(|it| it.leader_id.0 >= 0 && it.partition_index < topic.partitions)
        {
            let partition =
                Partition { topic: topic.clone(), number: it.partition_index, leader_epoch: it.leader_epoch };
            led.entry(it.leader_id).or_default().push(partition);
        }
    }
    for partitions in led.values_mut() {
        partitions
            .sort_by(|one, other| (&one.topic.name, one.number).cmp(&(&other.topic.name, other.number)));
    }
    led
}

impl Link {
    /// Copies the records of the linked topics, until there are no more diffs.
    pub(crate) async fn dispatch(
        &self,
        mut diffs: watch::Receiver<Arc<TopicDiff>>,
        log_starts: watch::Receiver<LogStarts>,
        has_transactions: Arc<Notify>,
    ) {
        // A worker goes on with its other partitions instead of waiting for one.
        let once = RetryPolicy::ONCE;
        let link = Self {
            source: self.source.with_retry(once.clone()),
            destination: self.destination.with_retry(once),
            ..self.clone()
        };
        let (is_stale, mut tasks) = (Arc::new(Notify::new()), JoinSet::new());
        let mut workers: BTreeMap<(BrokerId, usize), watch::Sender<Assignment>> = BTreeMap::new();
        loop {
            let plan = diffs.borrow_and_update().plan();
            // `follow_topics` reports a cluster that is down.
            let (source, _) = tokio::join!(self.source.metadata(None), self.destination.metadata(None));
            if let Ok(source) = source {
                let mut lanes: BTreeMap<_, Vec<_>> = BTreeMap::new();
                for (leader, partitions) in by_leader(&plan, &source) {
                    for (at, partition) in partitions.into_iter().enumerate() {
                        lanes.entry((leader, at % LANES)).or_default().push(partition);
                    }
                }
                let max_bytes = (FETCH_BYTES / lanes.len().max(1)).clamp(WORKER_BYTES.0, WORKER_BYTES.1);
                workers.retain(|lane, _| lanes.contains_key(lane));
                for (lane, partitions) in lanes {
                    let assignments = workers.entry(lane).or_insert_with(|| {
                        let (sender, receiver) = watch::channel(Assignment::default());
                        let worker = Worker::new(
                            link.clone(),
                            lane.0,
                            is_stale.clone(),
                            has_transactions.clone(),
                            log_starts.clone(),
                        );
                        tasks.spawn(worker.run(receiver));
                        sender
                    });
                    assignments.send_replace(Assignment { partitions, max_bytes });
                }
            }
            while let Some(ended) = tasks.try_join_next() {
                ended.expect("a worker does not panic");
            }
            sleep(REFRESH).await;
            tokio::select! {
                () = is_stale.notified() => {}
                changed = diffs.changed() => if changed.is_err() { return },
            }
        }
    }
}
