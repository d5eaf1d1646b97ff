//! Checks that the source still has the last copied records. A source that has lost records and has grown again can end at the
//! same offset as the copy.

use std::mem::take;
use std::time::Duration;

use broker_client::Error;
use broker_core::link::{LinkState, LinkStop};
use broker_core::record::Offset;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;

use super::offsets::{Copies, located, unknown};
use crate::diff::TopicDiff;
use crate::dispatch::by_leader;
use crate::link::Link;
use crate::reader::MAX_THROTTLED;
use crate::report::{Kind, Report};
use crate::requests::{self, FetchLimits, Partition, each, is_omitted, is_out_of_range};
use broker_core::record::Isolation;

/// A Fetch that asks for the last batch of each partition.
const LAST_BATCHES: FetchLimits =
    FetchLimits { max_bytes: 16 << 20, wait: Duration::ZERO, isolation: Isolation::ReadCommitted };

/// Why a partition cannot go on, if it cannot.
type Outcome<'a> = (&'a Partition, Result<Option<LinkStop>, Error>);

impl Link {
    pub(super) async fn check_history(&self, diff: &TopicDiff, copies: &Copies, report: &mut Report) {
        let is_due = |state: &LinkState| state.stop.is_none() && state.source_epoch.is_some();
        let mut unchecked: Copies = copies.clone();
        unchecked.retain(|_, copy| !copy.is_promoted && is_due(&copy.state));

        let (led, failure) = match self.source.metadata(None).await {
            Ok(metadata) => (by_leader(&diff.plan(), &metadata), ResponseError::LeaderNotAvailable.into()),
            Err(error) => (Default::default(), error),
        };
        for (leader, partitions) in &led {
            let states = partitions.iter().filter_map(|it| Some((it, unchecked.remove(&it.key())?.state)));
            for (partition, outcome) in self.check_leader(*leader, states.collect()).await {
                match outcome {
                    Ok(stop) => report.extend(
                        stop.map(|stop| located(Kind::Contents, &partition.key(), &stop.to_string())),
                    ),
                    Err(error) => report.extend([unknown(&partition.key(), "source", &error)]),
                }
            }
        }
        report.extend(unchecked.keys().map(|partition| unknown(partition, "source", &failure)));
    }

    /// Compares the leader epochs of the partitions that one broker of the source leads, and then their last batches.
    async fn check_leader<'a>(
        &self,
        leader: BrokerId,
        states: Vec<(&'a Partition, LinkState)>,
    ) -> Vec<Outcome<'a>> {
        let wanted: Vec<_> =
            states.iter().filter_map(|(partition, state)| Some((*partition, state.source_epoch?))).collect();
        if wanted.is_empty() {
            return Vec::new();
        }
        let answers = each(requests::epoch_ends(&self.source, leader, &wanted).await, wanted.len());

        let mut outcomes = Vec::new();
        let mut unchecked = Vec::new();
        for ((partition, state), answer) in states.into_iter().zip(answers) {
            match answer.map(|end| state.check_epoch(end).err()) {
                Ok(None) if state.can_check_last_batch(partition.topic.delete_retention_ms) => {
                    unchecked.push((partition, state))
                }
                outcome => outcomes.push((partition, outcome)),
            }
        }
        self.check_last_batches(leader, unchecked, &mut outcomes).await;
        outcomes
    }

    async fn check_last_batches<'a>(
        &self,
        leader: BrokerId,
        mut unchecked: Vec<(&'a Partition, LinkState)>,
        outcomes: &mut Vec<Outcome<'a>>,
    ) {
        let mut throttled = 0;
        while !unchecked.is_empty() {
            let wanted: Vec<_> =
                unchecked.iter().map(|(it, state)| (*it, Offset::new(state.end.as_i64() - 1))).collect();
            let answers = requests::fetch(&self.source, &self.pacer, leader, &wanted, LAST_BATCHES).await;
            let before = unchecked.len();

            // A response has room for only some batches, and always for the first.
            for (place, ((partition, state), answer)) in
                take(&mut unchecked).into_iter().zip(each(answers, before)).enumerate()
            {
                match answer.map(|fetched| state.has_last_batch(fetched.batches)) {
                    Ok(Some(true)) => {}
                    Ok(None) if place > 0 => unchecked.push((partition, state)),
                    Ok(_) => outcomes.push((partition, self.compare_last_records(partition, &state).await)),
                    Err(error) if is_omitted(&error) && throttled < MAX_THROTTLED => {
                        unchecked.push((partition, state))
                    }
                    // Retention has deleted the batch.
                    Err(error) if is_out_of_range(&error) => {}
                    Err(error) => outcomes.push((partition, Err(error))),
                }
            }
            throttled = if unchecked.len() < before { 0 } else { throttled + 1 };
        }
    }
}
