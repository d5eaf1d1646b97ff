//! Producers, which time their writes, and workers, which behave like Kafka's share consumers.

use std::sync::Arc;
use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::ProducerIdentity;
use broker_core::service::share::{AcknowledgeType, Acknowledgements, AcquireLimit, LockOwner, Remarks};
use broker_core::share::ShareRuntime;
use bytes::Bytes;
use manager_metadata::groups::{AutoOffsetReset, ShareStart, StartAt};
use raft_core::GroupId;
use raft_net::log_machine::Outcome;

use super::Twin;
use super::plan::MS;
use super::queues::policy;
use crate::full::app::partition::Batch;
use crate::full::plan::Micros;
use crate::rng::Rng;

/// The longest time from the answer to a write until the next write.
pub(super) const WRITE_PAUSE: Micros = 600 * MS;
/// The default of `retry.backoff.ms`.
pub(super) const RETRY_BACKOFF: Micros = 100 * MS;
/// The default of `request.timeout.ms`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of the share group.
const WORKERS: u64 = 1;

/// A batch with one record and without a producer id.
pub(super) fn record(offset: Offset) -> Bytes {
    let content = Batch { producer: 0, sequence: 0, records: 1 };
    let batch = content.encode_as(ProducerIdentity { id: -1, epoch: -1 }, -1, 0, 0);

    // The checksum does not cover the base offset.
    [&offset.as_i64().to_be_bytes(), &batch[8..]].concat().into()
}

impl Twin {
    /// Writes one record after the other, and repeats each until it is committed.
    pub(super) async fn produce(self, group: GroupId, mut rng: Rng) {
        while self.world.nodes().leader(group).is_none() {
            self.world.pause(RETRY_BACKOFF).await;
        }

        loop {
            self.world.pause(rng.between(WRITE_PAUSE / 3, WRITE_PAUSE)).await;
            self.record.borrow_mut().began_write(group, self.world.micros());

            while !self.write(group).await {
                self.world.pause(RETRY_BACKOFF).await;
            }
            self.record.borrow_mut().committed(group, self.world.micros());
        }
    }

    async fn write(&self, group: GroupId) -> bool {
        let Some(host) = self.world.nodes().leader(group) else { return false };
        let proposing = self.world.ask(host, |node, now, ticket| {
            node.propose(now, ticket, group, record(Offset::ZERO), REQUEST_TIMEOUT)
        });

        matches!(proposing.await, Outcome::Done(_))
    }

    /// Runs one job after the other.
    pub(super) async fn work(self, group: GroupId, owner: LockOwner, longest_job: Micros, mut rng: Rng) {
        loop {
            let leader = self.world.nodes().leader(group);
            let runtime = leader.and_then(|host| self.queues.open(&self.world, &self.tasks, host, group));
            let takes = rng.between(longest_job / 2, longest_job);

            let has_run = match runtime {
                Some(runtime) => self.run_job(group, &runtime, owner, takes).await.is_some(),
                None => false,
            };
            if !has_run {
                self.world.pause(RETRY_BACKOFF).await;
            }
        }
    }

    /// Only the leader that has delivered a job accepts its acknowledgement.
    async fn run_job(
        &self,
        group: GroupId,
        runtime: &Arc<ShareRuntime>,
        owner: LockOwner,
        takes: Micros,
    ) -> Option<()> {
        let start = ShareStart { reset: 1, at: StartAt::Earliest };
        let queue = runtime.open(WORKERS, start, policy(), AutoOffsetReset::Earliest);
        let limit = AcquireLimit {
            records: 1,
            is_strict: true,
            bytes: 1 << 20,
            is_first: true,
            lock: None,
            with_followers: false,
        };
        let offsets = queue.acquire(owner, limit).await.ok()?.records.pop()?.offsets;

        self.record.borrow_mut().delivered(group, offsets.start, runtime.epoch());
        self.world.pause(takes).await;

        let ranges = vec![(offsets, AcknowledgeType::Accept)];
        let accept = Acknowledgements { owner, leased_in: None, ranges, remarks: Remarks::default() };
        queue.acknowledge(&accept).await.ok()
    }
}
