//! Tells of records that wait behind open transactions. To a `read_committed` consumer, they look as if they did not exist.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker_client::Client;
use broker_client::offsets::OffsetSpec;
use broker_client::retry::RetryPolicy;
use broker_client::topic::Topic;
use broker_core::record::now_ms;
use flotilla_ops::note;
use flotilla_ops::table::{count, printable};
use kafka_protocol::messages::describe_transactions_response::TransactionState;

use super::connect::Wait;

/// How long a coordinator may take to name its transactions.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How often a consumer that follows a topic looks for a stall.
const INTERVAL: Duration = Duration::from_secs(3);

/// The last stable offset of each partition that holds records back, and their number.
#[derive(Debug, Default)]
pub(super) struct HeldBack(BTreeMap<i32, (i64, i64)>);

impl HeldBack {
    /// Ask for `ends` first, so that new records do not look held back.
    pub(super) fn between(last_stable: &BTreeMap<i32, i64>, ends: &BTreeMap<i32, i64>) -> Self {
        let held = last_stable
            .iter()
            .filter_map(|(number, from)| Some((*number, (*from, ends.get(number)? - from))));
        Self(held.filter(|(_, (_, records))| *records > 0).collect())
    }

    /// Empty if a leader does not answer.
    pub(super) fn of(topic: &Topic) -> Self {
        let topic = topic.with_retry(RetryPolicy::ONCE);
        let Ok(ends) = topic.offsets(OffsetSpec::End).wait() else { return Self::default() };
        Self::between(&topic.offsets(OffsetSpec::LastStable).wait().unwrap_or_default(), &ends)
    }

    /// Says on standard error how many records wait, and for which transaction.
    pub(super) fn tell(&self, topic: &str, client: &Client) {
        let Some(first) = self.0.keys().next() else { return };
        let records: i64 = self.0.values().map(|(_, records)| records).sum();
        let place = match self.0.len() {
            1 => format!("partition {first}"),
            partitions => count(partitions, "partition"),
        };
        let which = self.oldest_transaction(topic, client).map_or(
            "See `flotilla transaction list --open`".to_owned(),
            |it| {
                let seconds = now_ms().saturating_sub(it.transaction_start_time_ms).max(0) / 1000;
                format!("The oldest is '{}', open for {seconds} s", printable(&it.transactional_id))
            },
        );
        let verb = if records == 1 { "waits" } else { "wait" };
        note!("Note: {} in {place} {verb} behind an open transaction. {which}.", count(records, "record"));
    }

    /// Among those that the user may see.
    fn oldest_transaction(&self, topic: &str, client: &Client) -> Option<TransactionState> {
        let holds = |transaction: &TransactionState| {
            let mut topics = transaction.topics.iter().filter(|it| it.topic.as_str() == topic);
            topics.any(|it| it.partitions.iter().any(|number| self.0.contains_key(number)))
        };
        let client = client.with_timeout(TIMEOUT);
        let open = client
            .brokers()
            .into_iter()
            .flat_map(|broker| client.open_transactions(broker, usize::MAX).wait());
        open.flat_map(|(transactions, _)| transactions)
            .filter(holds)
            .min_by_key(|it| it.transaction_start_time_ms)
    }
}

/// Tells a consumer that follows a topic once of each transaction that stays open.
pub(super) struct StallWatch {
    looked_at: Instant,
    /// The last stable offsets at the last look, and whether the consumer was told of each.
    seen: BTreeMap<i32, (i64, bool)>,
}

impl StallWatch {
    pub(super) fn new() -> Self {
        Self { looked_at: Instant::now(), seen: BTreeMap::new() }
    }

    /// Asks the leaders only every few seconds.
    pub(super) fn look(&mut self, topic: &Topic) {
        if self.looked_at.elapsed() >= INTERVAL {
            self.new_stalls(HeldBack::of(topic)).tell(topic.name(), topic.client());
            self.looked_at = Instant::now();
        }
    }

    /// The partitions that are found at the same offset for the second time.
    fn new_stalls(&mut self, HeldBack(mut held): HeldBack) -> HeldBack {
        let before = std::mem::take(&mut self.seen);
        held.retain(|number, (offset, _)| {
            let was_told =
                before.get(number).filter(|(seen, _)| seen == offset).map(|(_, was_told)| *was_told);
            self.seen.insert(*number, (*offset, was_told.is_some()));
            was_told == Some(false)
        });
        HeldBack(held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_is_told_once_of_a_stall_and_never_of_transactions_that_end() {
        let mut watch = StallWatch::new();
        let told = [0, 3, 3, 3, 9, 5, 5].map(|last_stable| {
            let held = HeldBack::between(&[(0, last_stable)].into(), &[(0, 9)].into());
            watch.new_stalls(held).0.get(&0).map(|(_, records)| *records)
        });
        assert_eq!(told, [None, None, Some(6), None, None, None, Some(4)]);
    }
}
