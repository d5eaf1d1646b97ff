//! `link promote`: makes linked topics ordinary ones.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use broker_client::offsets::{OffsetSpec, partitions};
use broker_client::retry::RetryPolicy;
use broker_client::{Client, TopicPartition};
use broker_core::link::{LinkState, LinkStop};
use broker_core::record::{Offset, now_ms};
use broker_core::service::group::GroupType;
use kafka_protocol::messages::BrokerId;
use manager_metadata::configs::table::LINK_SOURCE;
use tokio::time::{Instant, sleep};

use crate::dispatch::{Plan, by_leader};
use crate::filter::Filter;
use crate::groups::{Ends, Groups, Seen};
use crate::link::{Error, Link};
use crate::requests::{self, Partition};
use crate::status::status;
use crate::survey::{TOPIC, TOPICS_AT_ONCE, describe_request};
use crate::topics::alter_configs;
use crate::worker::is_out_of_range;

/// How long a running link may take for the last records, and the brokers here to learn of the promotion.
const WAIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);
/// How long the source must get no record.
const STANDSTILL: Duration = Duration::from_secs(2);
/// The size of a Fetch that asks for the last batch of each partition.
const LAST_BATCHES_BYTES: usize = 16 << 20;
/// How long a change may wait for the managers.
const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));

/// What a promotion has done.
#[derive(Debug, Default)]
pub struct Promotion {
    /// The topics that can be written now.
    pub topics: Vec<String>,
    /// What may be lost or repeated.
    pub warnings: Vec<String>,
}

impl Link {
    /// Promotes the chosen topics if they have everything of the source. It can be repeated after an interruption.
    ///
    /// # Errors
    /// [`Error::Incomplete`] if anything is missing. No topic is promoted then.
    pub async fn promote(&self) -> Result<Promotion, Error> {
        let survey = self.survey().await?;
        let (plan, mut missing) = (survey.plan(), survey.problems.clone());
        missing.extend(
            survey.absent.keys().map(|name| format!("topic '{name}' has no copy: start `flotilla link run`")),
        );
        missing.extend(survey.orphaned.keys().map(|name| format!("{name}: {}", LinkStop::TopicGone)));
        let too_few = survey.linked.iter().filter(|(_, pair)| pair.source.partitions > pair.here.partitions);
        missing.extend(too_few.map(|(name, _)| format!("topic '{name}' has more partitions at the source")));
        complete(missing)?;

        let all: Vec<_> =
            plan.values().flat_map(|topic| partitions(&topic.name, 0..topic.partitions)).collect();
        let (ends, states) = self.await_records(&all).await?;
        sleep(STANDSTILL).await;
        let later = self.source_offsets(&all, OffsetSpec::End).await?;
        let growing = all.iter().filter(|partition| later.get(partition) != ends.get(partition));
        complete(
            growing
                .map(|(name, number)| {
                    format!("{name}/{number} still grows at the source: stop its producers")
                })
                .collect(),
        )?;
        complete(self.check_history(&plan, &states).await?)?;

        let groups = Groups::read(&self.source, &self.groups, true).await;
        let mut missing: Vec<_> = groups.gaps.iter().map(|gap| format!("at the source, {gap}")).collect();
        missing.extend(self.copy_offsets(&groups, &ends, &mut Seen::new()).await);
        for group in groups.listed.iter().filter(|group| group.group_type == GroupType::Share) {
            let failure = self.copy_share_group(&group.name, &ends).await.err();
            missing.extend(failure.map(|error| format!("cannot copy share group '{}': {error}", group.name)));
        }
        missing.extend(self.copy_acls().await);
        missing.extend(self.align_topics(&survey).await.1);
        complete(missing)?;

        let active = groups.listed.iter().filter(|group| group.members != Some(0));
        let warnings = active.map(|group| {
            format!(
                "group '{}' still has members at the source: what they commit from now on is not copied",
                group.name
            )
        });
        let promotion = Promotion { topics: plan.into_keys().collect(), warnings: warnings.collect() };
        unlink(&self.here, &promotion.topics).await.map_err(Error::Here)?;
        Ok(promotion)
    }

    async fn source_offsets(&self, all: &[TopicPartition], spec: OffsetSpec) -> Result<Ends, Error> {
        self.source.offsets(all, spec).await.complete().map_err(Error::Source)
    }

    /// Waits until each partition has come to the high watermark of the source. Returns those, and the states.
    async fn await_records(
        &self,
        all: &[TopicPartition],
    ) -> Result<(Ends, BTreeMap<TopicPartition, Option<LinkState>>), Error> {
        let deadline = Instant::now() + WAIT;
        loop {
            let stable = self.source_offsets(all, OffsetSpec::LastStable).await?;
            let ends = self.source_offsets(all, OffsetSpec::End).await?;
            let states = self.here.link_states(all).await.complete().map_err(Error::Here)?;
            let lacking = |partition @ (name, number): &TopicPartition| {
                let why =
                    lack(states.get(partition)?.as_ref(), *stable.get(partition)?, *ends.get(partition)?)?;
                Some(format!("{name}/{number}: {why}"))
            };
            let missing: Vec<_> = all.iter().filter_map(lacking).collect();
            if missing.is_empty() || Instant::now() >= deadline {
                return complete(missing).map(|()| (ends, states));
            }
            sleep(POLL).await;
        }
    }

    /// A source that has lost records and has grown again can end at the same offset.
    async fn check_history(
        &self,
        plan: &Plan,
        states: &BTreeMap<TopicPartition, Option<LinkState>>,
    ) -> Result<Vec<String>, Error> {
        let led = by_leader(plan, &self.source.metadata(None).await.map_err(Error::Source)?);
        if led.values().map(Vec::len).sum::<usize>() < states.len() {
            return Ok(vec!["a partition has no leader at the source".to_owned()]);
        }
        let mut missing = Vec::new();
        for (leader, partitions) in &led {
            let known = partitions
                .iter()
                .filter_map(|partition| Some((partition, (*states.get(&partition.key())?)?)));
            let stops = self.stops_at(*leader, known).await.map_err(Error::Source)?;
            missing.extend(stops.iter().map(|(it, stop)| format!("{}/{}: {stop}", it.topic.name, it.number)));
        }
        Ok(missing)
    }

    /// Compares the leader epochs of the partitions that one broker of the source leads, and then their last batches.
    async fn stops_at<'a>(
        &self,
        leader: BrokerId,
        known: impl Iterator<Item = (&'a Partition, LinkState)>,
    ) -> Result<Vec<(&'a Partition, LinkStop)>, broker_client::Error> {
        let (states, wanted): (Vec<_>, Vec<_>) =
            known.filter_map(|(partition, state)| Some((state, (partition, state.source_epoch?)))).unzip();
        let ends = requests::epoch_ends(&self.source, leader, &wanted).await?;
        let (mut stops, mut unchecked) = (Vec::new(), Vec::new());
        for ((state, (partition, _)), end) in states.into_iter().zip(wanted).zip(ends) {
            match state.check_epoch(end?) {
                Err(stop) => stops.push((partition, stop)),
                Ok(()) if state.can_check_last_batch(partition.topic.delete_retention_ms) => {
                    unchecked.push((partition, state));
                }
                Ok(()) => {}
            }
        }
        // A response has room for only some, and always for the first.
        while !unchecked.is_empty() {
            let last =
                |(partition, state): &(_, LinkState)| (*partition, Offset::new(state.end.as_i64() - 1));
            let wanted: Vec<_> = unchecked.iter().map(last).collect();
            let answers = requests::fetch(&self.source, leader, &wanted, LAST_BATCHES_BYTES).await?;
            for (at, ((partition, state), answer)) in
                take(&mut unchecked).into_iter().zip(answers).enumerate()
            {
                match answer.map(|fetched| state.check_last_batch(fetched.batches)) {
                    Ok(Some(checked)) => stops.extend(checked.err().map(|stop| (partition, stop))),
                    Ok(None) if at == 0 => stops.push((partition, LinkStop::SourceBehind)),
                    Ok(None) => unchecked.push((partition, state)),
                    // Retention has deleted it.
                    Err(error) if is_out_of_range(&error) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(stops)
    }
}

/// What a partition lacks of a source with this last stable offset and this high watermark.
fn lack(state: Option<&LinkState>, stable: i64, end: i64) -> Option<String> {
    let Some(state) = state else { return Some("no link has reached it yet".to_owned()) };
    let copied = state.end.as_i64();
    match state.stop {
        Some(stop) => Some(stop.to_string()),
        None if copied == end => None,
        None if copied > end => Some(LinkStop::SourceBehind.to_string()),
        None if copied >= stable => {
            Some(format!("a transaction is open at the source, from offset {stable} on"))
        }
        None => Some(format!("the offsets {copied} to {} are not copied yet", end - 1)),
    }
}

fn complete(missing: Vec<String>) -> Result<(), Error> {
    if missing.is_empty() { Ok(()) } else { Err(Error::Incomplete(missing)) }
}

/// Promotes the chosen linked topics as they are.
///
/// # Errors
/// If this cluster refuses. Some topics may be promoted then.
pub async fn force_promote(here: &Client, topics: &Filter) -> Result<Promotion, Error> {
    let mut promotion = Promotion::default();
    for topic in status(here, topics).await? {
        let name = &topic.name;
        let states = || topic.partitions.iter().flatten();
        let lag_ms = states()
            .map(|state| state.lag_ms(now_ms()))
            .reduce(|one, other| one.zip(other).map(|(a, b)| a.max(b)));
        let known: u64 = states().map(LinkState::lag_records).fold(0, u64::saturating_add);
        promotion.warnings.push(match lag_ms.flatten() {
            Some(lag_ms) => format!(
                "topic '{name}' may lack the records of the last {} s. When the link last asked, it lacked {known}",
                lag_ms.div_ceil(1_000)
            ),
            None => format!("topic '{name}' has partitions of which nothing was copied"),
        });
        promotion
            .warnings
            .extend(topic.stops().map(|(number, why)| format!("{name}/{number} had stopped: {why}")));
        promotion.topics.push(topic.name);
    }
    if !promotion.topics.is_empty() {
        let others = "a transaction may be cut between partitions, consumer groups may read records again, and share groups \
                      start where their configs say";
        promotion.warnings.push(others.to_owned());
    }
    unlink(here, &promotion.topics).await.map(|()| promotion).map_err(Error::Here)
}

/// Deletes the config, and waits until the brokers know that.
async fn unlink(here: &Client, topics: &[String]) -> Result<(), broker_client::Error> {
    for topic in topics {
        RETRY.run_idempotent(|| alter_configs(here, (TOPIC, topic), &[(LINK_SOURCE.name, None)])).await?;
    }
    await_unlinked(here, topics).await;
    Ok(())
}

/// Waits until every broker knows that these topics are writable. Producers give up at the first refusal.
pub(crate) async fn await_unlinked(here: &Client, topics: &[String]) {
    // A broker applies the changes in their order.
    let last = describe_request(topics.iter().rev().take(TOPICS_AT_ONCE).map(String::as_str));
    let deadline = Instant::now() + WAIT;
    for broker in here.brokers() {
        while let Ok(described) = here.call(broker, &last).await
            && described
                .results
                .iter()
                .flat_map(|it| &it.configs)
                .any(|config| config.name.as_str() == LINK_SOURCE.name)
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
    }
}
