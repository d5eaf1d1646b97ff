//! The partitions of one ShareFetch: waits until one of them has records, and acquires those.

use broker_core::record::DEFAULT_MAX_BATCH_BYTES;
use broker_core::service::TopicKey;
use broker_core::service::share::{AcquireLimit, Acquired, ShareError, SharePartition};
use tokio::time::{Instant, sleep_until};

use crate::apis::call::Call;
use crate::apis::share_consumer::{AT_ONCE, CATCH_UP, ShareConsumer};
use crate::gather;
use crate::response_budget::Reserved;
use crate::share_session::PartitionKey;

/// One partition.
pub(super) struct Slot {
    pub(super) key: PartitionKey,
    /// Whether this request has added it to the session.
    pub(super) is_new: bool,
    pub(super) partition: Result<Box<dyn SharePartition>, ShareError>,
    pub(super) acquired: Acquired,
}

pub(super) struct Acquiring<'a> {
    call: &'a Call<'a>,
    consumer: &'a ShareConsumer,
    /// In the order in which they are served.
    pub(super) slots: Vec<Slot>,
}

impl Slot {
    /// The size of its batches.
    pub(super) fn bytes(&self) -> usize {
        self.acquired.batches.iter().map(|batch| batch.len()).sum()
    }

    fn is_ready(&self) -> bool {
        self.partition.as_ref().is_ok_and(|partition| partition.is_ready())
    }
}

impl<'a> Acquiring<'a> {
    /// Opens the partitions, and commits where the group starts in the new ones.
    pub(super) async fn open(
        call: &'a Call<'a>,
        consumer: &'a ShareConsumer,
        partitions: Vec<(PartitionKey, bool)>,
    ) -> Self {
        let slot = |(key, is_new)| Slot {
            key,
            is_new,
            partition: consumer.open(call, key),
            acquired: Acquired::default(),
        };
        let mut acquiring = Self { call, consumer, slots: partitions.into_iter().map(slot).collect() };
        if acquiring.unsubscribed().next().is_some() {
            Box::pin(acquiring.open_again()).await;
        }
        let new: Vec<_> = acquiring.slots.iter_mut().filter(|slot| slot.is_new).collect();
        let begun = gather::each(&new, AT_ONCE, |slot| async move {
            if let Ok(partition) = &slot.partition { partition.begin().await } else { Ok(()) }
        });
        for (begun, slot) in begun.await.into_iter().zip(new) {
            if let Err(error) = begun {
                slot.partition = Err(error);
            }
        }
        acquiring
    }

    fn unsubscribed(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.slots.iter_mut().filter(|slot| matches!(slot.partition, Err(ShareError::NotSubscribed)))
    }

    /// The group may have subscribed a moment ago, which this broker does not know yet.
    async fn open_again(&mut self) {
        let (call, consumer) = (self.call, self.consumer);
        let _ = call.backend().catch_up(CATCH_UP).await;
        for slot in self.unsubscribed() {
            slot.partition = consumer.open(call, slot.key);
        }
    }

    /// Whether the group delivers in the order of keys.
    pub(super) fn is_ordered(&self) -> bool {
        self.slots.iter().flat_map(|slot| &slot.partition).any(|partition| partition.is_ordered())
    }

    pub(super) fn has_records(&self) -> bool {
        self.slots.iter().any(|slot| !slot.acquired.records.is_empty())
    }

    /// Returns the memory that is reserved for the records.
    pub(super) async fn acquire(&mut self, limit: AcquireLimit, deadline: Instant) -> Reserved {
        // A list of jobs or a renewal must not count as a worker that finds no free lock.
        if limit.records == 0 && Instant::now() >= deadline {
            return Reserved::default();
        }

        let closing = self.consumer.session.as_ref().map(|session| &session.closing);
        while !closing.is_some_and(|closing| closing.is_cancelled()) {
            if let Some(first) = self.slots.iter().find(|slot| slot.is_ready()) {
                if limit.records == 0 {
                    break;
                }
                let rules = self.call.backend().batch_rules(TopicKey::Id(first.key.0));
                let least = rules.max_bytes.max(DEFAULT_MAX_BATCH_BYTES);
                let mut memory = self.call.context.responses.batches(least, limit.bytes).await;
                let bytes = self.take(AcquireLimit { bytes: limit.bytes.min(memory.bytes()), ..limit }).await;
                if bytes > 0 {
                    memory.shrink_to(bytes);
                    return memory;
                }
            }
            let has_failed = self.slots.iter().any(|slot| slot.partition.is_err());
            if has_failed || self.slots.is_empty() || Instant::now() >= deadline {
                break;
            }
            let ready = self.slots.iter().flat_map(|slot| &slot.partition).map(|partition| partition.ready());
            tokio::select! {
                biased;
                () = gather::any(ready.collect::<Vec<_>>()) => {}
                () = gather::any(closing.map(|closing| closing.cancelled())) => {}
                () = sleep_until(deadline) => break,
            }
        }
        Reserved::default()
    }

    /// Acquires what the partitions have now, and returns its size.
    async fn take(&mut self, mut limit: AcquireLimit) -> usize {
        let session = self.consumer.session.as_deref();
        session.inspect(|session| session.will_acquire());
        let (mut bytes, mut first) = (0, None);
        for slot in &mut self.slots {
            let Some(partition) = slot.partition.as_ref().ok().filter(|partition| partition.is_ready())
            else {
                continue;
            };
            match partition.acquire(self.consumer.owner, limit).await {
                Ok(acquired) if acquired.records.is_empty() => continue,
                Ok(acquired) => slot.acquired = acquired,
                Err(error) => {
                    slot.partition = Err(error);
                    continue;
                }
            }
            first.get_or_insert(slot.key);
            bytes += slot.bytes();
            limit.records = limit.records.saturating_sub(slot.acquired.count());
            limit.bytes = limit.bytes.saturating_sub(slot.bytes());
            limit.is_first = false;
            if limit.records == 0 || limit.bytes == 0 || slot.acquired.is_alone {
                break;
            }
        }
        session.zip(first).inspect(|(session, first)| session.record_acquisition(*first));
        bytes
    }
}
