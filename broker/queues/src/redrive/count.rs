//! Counts the dead letters that await a redrive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::offsets::{Bounds, partitions};
use broker_client::topic::Topic;
use broker_client::{Error, ErrorKind};
use broker_core::record::Isolation;
use broker_core::share::WantedLetters;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use tokio::time::{Instant, timeout_at};

use super::cursor::Cursor;
use super::index::LetterSearch;
use super::mailbox::{bounds_of, committed_in};
use super::position_group;
use super::queued::Unfinished;
use crate::queues::Queues;

/// How many owners are counted at the same time.
const OWNERS_AT_ONCE: usize = 16;
/// How long a command waits for the leaders to index a queue's dead letters.
pub(crate) const READ_WITHIN: Duration = Duration::from_secs(10);

/// A share group and one of its topics.
#[derive(Clone, Copy, Debug)]
pub struct LetterOwner<'a> {
    /// The share group.
    pub group: &'a str,
    /// The topic of the jobs.
    pub topic: &'a str,
    /// The group's dead-letter topic.
    pub dead_letter_topic: &'a str,
}

/// How many dead letters await a redrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Awaiting {
    /// Those that were found.
    pub letters: u64,
    /// If this is false, there may be more: a broker has not answered, or has not read all letters in time.
    pub is_complete: bool,
}

impl Awaiting {
    /// No letter awaits a redrive.
    pub const NONE: Self = Self { letters: 0, is_complete: true };
    /// Nothing is known.
    pub const UNKNOWN: Self = Self { letters: 0, is_complete: false };

    /// The number to show. An incomplete count is a minimum, and says nothing if it is 0.
    pub fn known(self) -> Option<u64> {
        (self.is_complete || self.letters > 0).then_some(self.letters)
    }

    /// The number to show where nothing can mark it as a minimum.
    pub fn exact(self) -> Option<u64> {
        self.is_complete.then_some(self.letters)
    }

    /// The same, or else why it is unknown.
    pub(crate) fn checked(self) -> Result<u64, Error> {
        self.exact().ok_or_else(|| incomplete(self))
    }
}

impl std::iter::Sum for Awaiting {
    fn sum<I: Iterator<Item = Self>>(counts: I) -> Self {
        counts.fold(Self::NONE, |sum, it| Self {
            letters: sum.letters + it.letters,
            is_complete: sum.is_complete && it.is_complete,
        })
    }
}

/// A dead-letter topic, with the bounds of its partitions.
type Stored = (Topic, BTreeMap<i32, Bounds>);

impl Queues {
    /// The counts of these owners, in their order. The leaders remember which letters they have read, so a later call
    /// completes a count for which the time has not sufficed.
    pub async fn count_awaiting(
        &self,
        owners: &[LetterOwner<'_>],
        deadline: Instant,
    ) -> Vec<Result<Awaiting, Error>> {
        if owners.is_empty() {
            return Vec::new();
        }

        let names: BTreeSet<_> = owners.iter().map(|owner| owner.dead_letter_topic).collect();
        let topics = match until(deadline, self.find_stored(&Vec::from_iter(names))).await {
            Ok(topics) => topics,
            Err(error) => return vec![Err(error); owners.len()],
        };

        let mut counts = Vec::new();
        for (place, owner) in owners.iter().enumerate() {
            let stored = topics.get(owner.dead_letter_topic);
            counts.push(async move {
                let count = match stored {
                    None => Ok(Awaiting::NONE),
                    Some(Ok(stored)) => count(self, *owner, stored, deadline).await,
                    Some(Err(error)) => Err(error.clone()),
                };
                (place, count)
            });
        }
        let counts: BTreeMap<_, _> = stream::iter(counts).buffer_unordered(OWNERS_AT_ONCE).collect().await;
        counts.into_values().collect()
    }

    /// Those of these topics that exist. Each leader is asked once for all of them.
    async fn find_stored(&self, names: &[&str]) -> Result<BTreeMap<String, Result<Stored, Error>>, Error> {
        let mut topics = BTreeMap::new();
        for found in self.client.metadata(Some(names)).await?.topics {
            let name = found.name.map(|name| name.to_string()).unwrap_or_default();
            let topic = match ResponseError::try_from_code(found.error_code) {
                None => Ok(Topic::found(&self.client, &name, found.topic_id)),
                Some(ResponseError::UnknownTopicOrPartition) => continue,
                Some(error) => Err(Error::from(ErrorKind::TopicRefused { topic: name.clone(), error })),
            };
            topics.insert(name, topic);
        }

        let all: Vec<_> =
            topics.values().flatten().flat_map(|it| partitions(it.name(), it.partitions())).collect();
        let bounds = self.client.bounds(&all, Isolation::ReadCommitted).await;

        let stored = |topic: Topic| {
            let of_partition = |number| {
                let known = bounds.known.get(&(topic.name().to_owned(), number));
                let failure = || bounds.failure.clone().unwrap_or_else(|| topic.leaderless(number));
                Ok((number, *known.ok_or_else(failure)?))
            };
            let bounds = topic.partitions().map(of_partition).collect::<Result<_, Error>>()?;
            Ok((topic, bounds))
        };
        Ok(topics.into_iter().map(|(name, topic)| (name, topic.and_then(stored))).collect())
    }
}

pub(super) fn timed_out() -> Error {
    let message = Some("the dead letters could not be read in time".to_owned());
    ErrorKind::Response { error: ResponseError::RequestTimedOut, message }.into()
}

fn incomplete(count: Awaiting) -> Error {
    let Some(found) = count.known() else { return timed_out() };
    let message = Some(format!("not all dead letters could be read, but at least {found} await a redrive"));
    ErrorKind::Response { error: ResponseError::RequestTimedOut, message }.into()
}

async fn until<T>(deadline: Instant, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout_at(deadline, work).await.unwrap_or_else(|_| Err(timed_out()))
}

pub(super) async fn count(
    queues: &Queues,
    owner: LetterOwner<'_>,
    (letters, bounds): &Stored,
    deadline: Instant,
) -> Result<Awaiting, Error> {
    if bounds.values().all(|bounds| bounds.records() == 0) {
        return Ok(Awaiting::NONE);
    }

    let committed = until(deadline, committed_in(letters, &position_group(owner.group, owner.topic))).await?;
    let mut bounds = bounds.clone();
    // A redrive may have passed new letters since the bounds were looked up.
    if committed.iter().any(|(number, it)| bounds.get(number).is_some_and(|bounds| it.offset > bounds.end)) {
        bounds = until(deadline, bounds_of(letters)).await?;
    }

    let is_queue = until(deadline, queues.is_dead_letter_queue(owner.group, letters.name())).await?;
    let mut total = Awaiting::NONE;
    let mut failure = None;
    for (partition, bounds) in bounds.into_iter().filter(|(_, bounds)| bounds.end > 0) {
        let mut cursor = Cursor::within(bounds, committed.get(&partition));
        if is_queue {
            let queue = queues.jobs_in(letters.name(), letters.clone());
            let unfinished =
                until(deadline, Unfinished::of(&queue, partition, bounds.start..bounds.end)).await?;
            unfinished.apply_to(&mut cursor, bounds.end);
        }

        let pending = cursor.pending(&(0..bounds.end));
        let mut search =
            LetterSearch::new(queues, owner, (letters, partition), pending, WantedLetters::Count);
        while let Some(found) = until(deadline, search.next()).await.transpose() {
            match found {
                Ok(found) => total.letters += found.count,
                Err(error) => {
                    total.is_complete = false;
                    failure = Some(error);
                    break;
                }
            }
        }
    }

    failure.filter(|_| total.known().is_none()).map_or(Ok(total), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_with_an_unread_part_is_only_a_minimum() {
        let read = Awaiting { letters: 7, is_complete: true };
        assert_eq!(read.exact(), Some(7));

        let sum: Awaiting = [read, Awaiting::UNKNOWN].into_iter().sum();
        assert_eq!((sum.exact(), sum.known()), (None, Some(7)));
        assert!(incomplete(sum).to_string().contains("at least 7 await"));
    }
}
