//! Remembers the large states of queues, so that the next read fetches only the pages that have changed.

use std::collections::HashMap;
use std::time::Duration;

use broker_core::share::{QueueDownload, QueueState};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::api::TopicPartition;

/// A client remembers each state that has at least this size, for this long.
const REMEMBERED_BYTES_MIN: usize = 4 << 10;
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// The large states that a client has read recently, by group and partition. The next read reuses their pages.
#[derive(Default)]
pub(crate) struct RecentStates(Mutex<HashMap<(String, TopicPartition), (QueueState, Instant)>>);

impl RecentStates {
    pub(super) fn download(&self, group: &str, partition: &TopicPartition) -> QueueDownload {
        let states = self.0.lock();
        let earlier = states.get(&(group.to_owned(), partition.clone()));
        earlier.map(|(state, _)| QueueDownload::after(state)).unwrap_or_default()
    }

    pub(super) fn note(&self, group: &str, partition: &TopicPartition, state: &QueueState) {
        let mut states = self.0.lock();
        states.retain(|_, (_, read_at)| read_at.elapsed() < REMEMBERED_FOR);
        if state.bytes() >= REMEMBERED_BYTES_MIN {
            states.insert((group.to_owned(), partition.clone()), (state.clone(), Instant::now()));
        }
    }
}
