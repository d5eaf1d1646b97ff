//! How far the linked topics of a cluster have come. It needs neither the source nor a running link.

use std::time::Duration;

use broker_client::offsets::partitions;
use broker_client::{Client, TopicPartition};
use broker_core::link::{LinkState, LinkTotals, problems};
use broker_core::record::now_ms;
use flotilla_ops::input::units::show_estimate;
use manager_metadata::configs::table::LINK_PROBLEMS;
use uuid::Uuid;

use crate::filter::Filter;
use crate::inventory::Inventory;
use crate::link::Error;
use crate::origin::Origin;

/// What a cluster knows of its links.
#[derive(Clone, Debug)]
pub struct Status {
    /// The linked topics, sorted by name.
    pub topics: Vec<TopicStatus>,
    /// What links have reported that they cannot copy, each with the topic that stores the report.
    pub problems: Vec<(String, String)>,
    /// The origins of the promoted topics.
    pub(crate) promoted: Vec<Origin>,
}

/// A linked topic.
#[derive(Clone, Debug)]
pub struct TopicStatus {
    /// Its name.
    pub name: String,
    /// The id of the cluster that it copies.
    pub source: String,
    /// The state of each partition. `None` if its leader has not answered.
    pub partitions: Vec<Option<LinkState>>,
    /// The age of the newest cut in milliseconds. 0 if no copied transaction waits for a cut.
    pub cut_age_ms: u64,
    pub(crate) id: Uuid,
    /// `None` for the topic of an unfinished restore.
    pub(crate) origin: Option<Origin>,
}

impl TopicStatus {
    /// Its partitions, each with the id of the topic.
    pub(crate) fn copies(&self) -> Vec<(TopicPartition, Uuid)> {
        let all = partitions(&self.name, (0..).take(self.partitions.len()));
        all.into_iter().map(|at| (at, self.id)).collect()
    }

    /// Why some partitions do not go on, by their numbers.
    pub fn stops(&self) -> impl Iterator<Item = (usize, String)> {
        self.partitions.iter().enumerate().filter_map(|(number, state)| match state {
            None => Some((number, "it has no leader in the destination cluster".to_owned())),
            Some(state) => Some((number, state.stop?.to_string())),
        })
    }
}

/// The sum of their partitions now.
pub fn totals(topics: &[TopicStatus]) -> LinkTotals {
    LinkTotals::of(topics.iter().flat_map(|topic| topic.partitions.iter().flatten()), now_ms())
}

/// The status of the chosen topics.
///
/// # Errors
/// If the cluster does not describe one of the chosen topics, which may then be linked.
pub async fn status(destination: &Client, topics: &Filter) -> Result<Status, Error> {
    let mut inventory = Inventory::read(destination, topics).await.map_err(Error::Destination)?;
    if let Some((_, error)) = inventory.unknown.pop_first() {
        return Err(Error::Destination(error));
    }

    let mut problems = Vec::new();
    for (name, topic) in &inventory.topics {
        let reported = topic.config(&LINK_PROBLEMS).into_iter().flat_map(problems::decode);
        problems.extend(reported.map(|problem| (name.clone(), problem)));
    }
    let promoted =
        inventory.topics.values().filter(|topic| topic.source().is_none()).filter_map(Origin::of).collect();

    inventory.topics.retain(|_, topic| topic.source().is_some());
    let partitions: Vec<_> =
        inventory.topics.iter().flat_map(|(name, topic)| topic.partitions(name)).collect();
    let client = destination.with_stale_offsets();
    let (states, cuts) = tokio::join!(client.link_states(&partitions), client.cut_statuses(&partitions));
    let cut_age_ms = |at: &TopicPartition| Some(cuts.known.get(at)?.age_ms(now_ms()));
    let status = inventory.topics.iter().map(|(name, topic)| TopicStatus {
        name: name.clone(),
        source: topic.source().unwrap_or_default().0.to_owned(),
        partitions: topic
            .partitions(name)
            .iter()
            .map(|at| Some(states.known.get(at)?.unwrap_or_default()))
            .collect(),
        cut_age_ms: topic.partitions(name).iter().filter_map(cut_age_ms).max().unwrap_or(0),
        id: topic.id,
        origin: Origin::of(topic).filter(|_| !Origin::is_of_restore(topic)),
    });
    Ok(Status { topics: status.collect(), problems, promoted })
}

/// When the lag will be gone, if it goes on falling as it has within `elapsed`. `None` if it has not fallen.
pub fn time_left(before: &LinkTotals, now: &LinkTotals, elapsed: Duration) -> Option<Duration> {
    let fallen = before.lag_records.checked_sub(now.lag_records).filter(|fallen| *fallen > 0)?;
    Duration::try_from_secs_f64(elapsed.as_secs_f64() * now.lag_records as f64 / fallen as f64).ok()
}

/// The progress of a copy that is behind, as a sentence.
pub fn in_words(totals: &LinkTotals, time_left: Option<Duration>) -> String {
    let LinkTotals { records, lag_records, .. } = *totals;
    let all = records.saturating_add(lag_records);
    let left = time_left
        .map(|left| format!(", about {} left", show_estimate(left.as_secs() + 1)))
        .unwrap_or_default();
    format!(
        "Copied {records} of {all} records ({} %){left}.",
        u128::from(records) * 100 / u128::from(all.max(1))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_how_fast_the_lag_falls() {
        let at = |records, lag_records| LinkTotals { records, lag_records, ..LinkTotals::default() };
        let left = time_left(&at(0, 1_000), &at(300, 900), Duration::from_secs(20));
        assert_eq!(in_words(&at(300, 900), left), "Copied 300 of 1200 records (25 %), about 3 min left.");
        assert_eq!(time_left(&at(0, 1_000), &at(300, 1_000), Duration::from_secs(20)), None);
    }
}
