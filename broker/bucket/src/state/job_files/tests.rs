//! Job files in a store in memory.

use std::sync::Arc;

use serde_json::json;

use super::*;
use crate::moment::Moment;
use crate::state::{BrokerState, Inheritance, Keep};
use crate::testing::MemoryStore;

const MINUTE_MS: i64 = 60_000;
const JOBS: usize = 5_000;

#[derive(Default)]
struct Broker {
    store: Arc<MemoryStore>,
    files: JobFiles,
    tick: u64,
}

impl Broker {
    /// Writes the files of a round. Returns what the state file contains of the queue.
    async fn round(&mut self, minute: i64, state: QueueState) -> StoredQueue {
        self.tick += 1;
        let stamp = Stamp { tick: Some(self.tick), time_ms: minute * MINUTE_MS };
        let folder = self.store.folder();
        let states = [("mail".to_owned(), state)].into();

        let mut stored = self.files.store(&folder, (1, stamp), GroupId::ROOT, states).await.unwrap();
        for writer in [Writer::Broker(1), Writer::Catalog] {
            folder.write_state(writer, stamp, 0, &BrokerState::default()).await.unwrap();
        }
        let json = serde_json::to_string(&stored.remove("mail")).unwrap();
        serde_json::from_str(&json).unwrap()
    }

    async fn read(&self, mut stored: StoredQueue) -> Result<StoredQueue, ReadError> {
        self.store.folder().complete_queue("mail", &mut stored).await.map(|()| stored)
    }

    /// Lets hours pass without a large state, and deletes what has expired.
    async fn idle(&mut self, hours: std::ops::Range<i64>) {
        for hour in hours {
            self.round(hour * 60, QueueState::at(0)).await;
        }

        let folder = self.store.folder();
        let keep = Keep { undo_ms: 0, erasure_ms: 0 };
        folder.expire(&|_| false, &Inheritance::default(), keep, self.tick, Moment::at(0)).await.unwrap();
    }

    fn job_minutes(&self) -> BTreeSet<i64> {
        let objects = self.store.objects();
        let files = objects.keys().filter_map(|key| JobFile::parse(key.rsplit('/').next()?));
        files.map(|file| file.time_ms / MINUTE_MS).collect()
    }
}

/// Scheduled jobs with different times, of which the first ones are settled.
fn queue(settled: usize) -> QueueState {
    let runs: Vec<_> = (settled..JOBS).map(|job| json!([1, {"delayed": [0, (1 << 40) + job]}])).collect();
    serde_json::from_value(json!({"reset": 1, "start": settled, "runs": runs})).unwrap()
}

#[tokio::test]
async fn a_job_file_serves_until_the_hour_ends_or_the_changes_are_many() {
    let mut broker = Broker::default();

    for (minute, settled) in [(0, 0), (1, 3), (2, 500), (59, 510), (60, 510), (61, JOBS - 1)] {
        let stored = broker.round(minute, queue(settled)).await;
        assert!(serde_json::to_string(&stored).unwrap().len() < 500);
        assert_eq!(broker.read(stored).await.unwrap(), StoredQueue::Whole(queue(settled)));
    }
    assert_eq!(broker.job_minutes(), [0, 2, 60].into());
}

#[tokio::test]
async fn a_job_file_expires_with_the_last_state_file_that_refers_to_it() {
    let mut broker = Broker::default();
    for (minute, settled) in [(0, 0), (1, 500), (2, 501), (60, 501)] {
        broker.round(minute, queue(settled)).await;
    }
    // A list may omit the state file of the last round.
    broker.store.objects().retain(|key, _| !key.contains("/3600000-broker"));

    broker.idle(2..20).await;
    assert_eq!(broker.job_minutes(), [0, 1, 60].into());
    broker.idle(20..30).await;
    assert_eq!(broker.job_minutes(), [1, 60].into(), "the last file of the first hour needs one of them");
    broker.idle(30..180).await;
    assert_eq!(broker.job_minutes(), [].into());
}

#[tokio::test]
async fn a_damaged_or_missing_job_file_is_reported() {
    let mut broker = Broker::default();
    let stored = broker.round(0, queue(0)).await;

    broker.store.objects().values_mut().for_each(|content| content.truncate(100));
    assert!(broker.read(stored.clone()).await.unwrap_err().to_string().ends_with("it has a wrong CRC"));

    broker.store.objects().clear();
    assert!(broker.read(stored).await.unwrap_err().to_string().ends_with("it is missing"));
}

#[tokio::test]
async fn a_reference_is_not_read_as_a_whole_state() {
    let stored = Broker::default().round(0, queue(0)).await;

    assert!(serde_json::from_value::<QueueState>(json!(stored)).is_err());
}
