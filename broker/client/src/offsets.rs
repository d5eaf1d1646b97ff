//! Looks up offsets at the leaders of partitions.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::link::{CutStatus, LinkState, SourceCut};
use broker_core::protocol::extensions::{CUT_STATUS, FIND_ID, KEEP_BYTES, LINK_STATE, TAKE_CUT};
use broker_core::record::Isolation;
use broker_core::record::named::IdHash;
use futures_util::future::{join, join_all};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse as Answer;
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, ListTransactionsRequest};

use crate::api::{TopicPartition, text};
use crate::client::Client;
use crate::error::{Error, ErrorKind};
use crate::retry::{Attempts, Retriable, Retry};

/// The replica ids of ListOffsets. For the second, a leader answers without asking its followers.
const CONSUMER: BrokerId = BrokerId(-1);
pub(crate) const DEBUGGING: BrokerId = BrokerId(-2);

/// An offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// That of the first record.
    Start,
    /// That of the first record on the leader's disk. Only the bucket stores earlier records.
    LocalStart,
    /// The one after the last record.
    End,
    /// That of the first record of the oldest open transaction, or else the end.
    LastStable,
    /// That of the first record with this timestamp or a later one. It is -1 if there is none.
    Time(i64),
    /// The last one from which on the partition has this many bytes. Only Flotilla knows it.
    KeepingBytes(u64),
    /// The end, with the state of the partition's link: see [`Client::link_states`].
    Link,
    /// The end, with the cuts of the partition: see [`Client::cut_statuses`].
    Cuts,
    /// The end, with the job that has a deduplication id.
    Id(IdHash),
}

impl OffsetSpec {
    /// Where a partition ends for a consumer.
    pub fn end(isolation: Isolation) -> Self {
        if isolation == Isolation::ReadCommitted { Self::LastStable } else { Self::End }
    }

    fn of(self, partition: i32) -> ListOffsetsPartition {
        let (timestamp, tag) = match self {
            Self::Start => (-2, None),
            Self::LocalStart => (-4, None),
            Self::End | Self::LastStable => (-1, None),
            Self::Link => (-1, Some(LINK_STATE.flag())),
            Self::Cuts => (-1, Some(CUT_STATUS.flag())),
            Self::Id(id) => (-1, Some(FIND_ID.request(&id))),
            Self::Time(time) => (time, None),
            // A broker that does not know the tag refuses this timestamp.
            Self::KeepingBytes(bytes) => (i64::MIN, Some(KEEP_BYTES.request(&bytes))),
        };
        ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(timestamp)
            .with_unknown_tagged_fields(tag.into_iter().collect())
    }
}

/// Where a reader continues in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// At its first record.
    Earliest,
    /// After its last record.
    Latest,
    /// At this offset.
    Offset(i64),
    /// This many offsets before its end.
    BeforeEnd(i64),
    /// At the first record with this timestamp or a later one.
    Time(i64),
}

/// The log start and the end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The offset of its first record.
    pub start: i64,
    /// The offset after its last record.
    pub end: i64,
}

impl Bounds {
    /// The records from an offset on. Retention may have deleted some that a group has not read.
    pub fn lag(&self, offset: i64) -> i64 {
        (self.end - offset.max(self.start)).max(0)
    }

    /// All its records.
    pub fn records(&self) -> i64 {
        self.lag(self.start)
    }

    /// The nearest offset at which a reader can be.
    pub fn nearest(&self, offset: i64) -> i64 {
        offset.min(self.end).max(self.start)
    }
}

/// What the leaders have said about some partitions.
#[derive(Debug)]
pub struct Found<T> {
    /// For each partition whose leader has answered.
    pub known: BTreeMap<TopicPartition, T>,
    /// Why one of the others is missing.
    pub failure: Option<Error>,
}

impl<T> Found<T> {
    /// # Errors
    /// If a partition is missing.
    pub fn complete(self) -> Result<BTreeMap<TopicPartition, T>, Error> {
        self.failure.map_or(Ok(self.known), Err)
    }

    /// What is known, for the partitions of a single topic.
    pub fn by_number(self) -> BTreeMap<i32, T> {
        by_number(self.known)
    }

    fn map<U>(self, convert: impl Fn(&T) -> U) -> Found<U> {
        let mut known = BTreeMap::new();
        known.extend(self.known.into_iter().map(|(partition, value)| (partition, convert(&value))));
        Found { known, failure: self.failure }
    }

    /// Takes note of a leader's answers, each with its error code.
    pub(crate) fn take<'a>(&mut self, mut answers: BTreeMap<(&'a str, i32), (i16, T)>, led: &Led<'a>) {
        for (topic, partition) in
            led.iter().flat_map(|(topic, numbers)| numbers.iter().map(|it| (*topic, *it)))
        {
            let answer = answers.remove(&(topic, partition));
            let topic = topic.to_owned();
            match answer.map(|(code, answer)| (ResponseError::try_from_code(code), answer)) {
                Some((None, answer)) => drop(self.known.insert((topic, partition), answer)),
                Some((Some(error), _)) if !error.is_retriable() => {
                    self.fail(ErrorKind::TopicRefused { topic, error })
                }
                _ => self.fail(ErrorKind::NoLeader { topic, partition }),
            }
        }
    }

    /// Takes note that a leader has not answered.
    pub(crate) fn miss(&mut self, error: Error, led: &Led<'_>) {
        match led.first_key_value() {
            Some((topic, numbers)) if error.retry() != Retry::Useless => {
                let (topic, why) = ((*topic).to_owned(), error.at_advertised_address());
                self.fail(ErrorKind::LeaderUnreachable { topic, partition: numbers[0], why });
            }
            _ => self.fail(error),
        }
    }

    /// Keeps the first failure that may pass, or else the first one.
    fn fail(&mut self, error: impl Into<Error>) {
        let error = error.into();
        if self
            .failure
            .as_ref()
            .is_none_or(|first| first.retry() != Retry::Safe && error.retry() == Retry::Safe)
        {
            self.failure = Some(error);
        }
    }
}

/// Names some partitions of a topic.
pub fn partitions(topic: &str, numbers: impl IntoIterator<Item = i32>) -> Vec<TopicPartition> {
    numbers.into_iter().map(|number| (topic.to_owned(), number)).collect()
}

/// The same values, for the partitions of a single topic.
pub fn by_number<T>(values: BTreeMap<TopicPartition, T>) -> BTreeMap<i32, T> {
    values.into_iter().map(|((_, number), value)| (number, value)).collect()
}

/// The partitions that one broker leads, by topic.
pub(crate) type Led<'a> = BTreeMap<&'a str, Vec<i32>>;

impl Client {
    /// Finds an offset in each of these partitions. It follows leaders that change, until it is time to give up.
    pub async fn offsets(&self, partitions: &[TopicPartition], spec: OffsetSpec) -> Found<i64> {
        self.answers(partitions, spec).await.map(|answer| answer.offset)
    }

    /// How far a link has come in each of these partitions. `None` for one to which no link has written.
    pub async fn link_states(&self, partitions: &[TopicPartition]) -> Found<Option<LinkState>> {
        let answers = self.answers(partitions, OffsetSpec::Link).await;
        answers.map(|answer| LINK_STATE.response_in(&answer.unknown_tagged_fields))
    }

    /// The cuts of each of these partitions. A broker that knows no cuts reports the default.
    pub async fn cut_statuses(&self, partitions: &[TopicPartition]) -> Found<CutStatus> {
        let status = |answer: &Answer| CUT_STATUS.response_in(&answer.unknown_tagged_fields);
        self.answers(partitions, OffsetSpec::Cuts).await.map(|answer| status(answer).unwrap_or_default())
    }

    /// Takes a [cut](broker_core::cut) of a Flotilla cluster. `readable` is any topic that the client may read.
    ///
    /// # Errors
    /// Also if a broker or a coordinator is unavailable.
    pub async fn take_cut(&self, readable: &str) -> Result<SourceCut, Error> {
        let tag = TAKE_CUT.request(&readable.to_owned());
        let response = self
            .call_any(&ListTransactionsRequest::default().with_unknown_tagged_fields([tag].into()))
            .await?;
        Error::check(response.error_code, None)?;

        let outcome = TAKE_CUT.response_in(&response.unknown_tagged_fields);
        let outcome = outcome.ok_or_else(|| ErrorKind::Omitted { name: "a cut".to_owned() })?;
        let error = ResponseError::CoordinatorNotAvailable;
        outcome.map_err(|why| ErrorKind::Response { error, message: Some(why) }.into())
    }

    /// Like [`Client::offsets`], with the whole answers.
    pub async fn answers(&self, partitions: &[TopicPartition], spec: OffsetSpec) -> Found<Answer> {
        let (mut found, mut attempts) = (Found { known: BTreeMap::new(), failure: None }, self.retry.begin());
        let mut missing: Vec<&TopicPartition> = partitions.iter().collect();
        let topics = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        found.failure = self.find_topics(topics).await.err();

        loop {
            self.ask_leaders(&missing, spec, &mut found).await;
            if !self.tries_again(&mut missing, &mut found, &mut attempts).await {
                return found;
            }
        }
    }

    /// Whether to ask for the partitions that are still `missing`. If so, it has waited and looked for their leaders.
    pub(crate) async fn tries_again<T>(
        &self,
        missing: &mut Vec<&TopicPartition>,
        found: &mut Found<T>,
        attempts: &mut Attempts,
    ) -> bool {
        let Some(failure) = found.failure.as_ref().filter(|it| it.retry() == Retry::Safe) else {
            return false;
        };
        if !attempts.again_after(failure.cause().as_deref()).await {
            return false;
        }
        missing.retain(|partition| !found.known.contains_key(partition));
        found.failure = None;
        let topics: BTreeSet<&str> = missing.iter().map(|(topic, _)| topic.as_str()).collect();
        self.refresh(&Vec::from_iter(topics)).await;
        true
    }

    /// Where these partitions begin and end.
    pub async fn bounds(&self, partitions: &[TopicPartition], isolation: Isolation) -> Found<Bounds> {
        let (starts, ends) = join(
            self.offsets(partitions, OffsetSpec::Start),
            self.offsets(partitions, OffsetSpec::end(isolation)),
        )
        .await;
        let bounds = |(partition, end): (TopicPartition, i64)| {
            let start = end.min(*starts.known.get(&partition)?);
            Some((partition, Bounds { start, end }))
        };
        Found {
            known: ends.known.into_iter().filter_map(bounds).collect(),
            failure: ends.failure.or(starts.failure),
        }
    }

    /// The offset of `target` in each of these partitions, or its nearest one.
    ///
    /// # Errors
    /// If a leader does not look up a time.
    pub async fn seek(
        &self,
        bounds: &BTreeMap<TopicPartition, Bounds>,
        target: Target,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let times = match target {
            Target::Time(time) => self
                .offsets(&Vec::from_iter(bounds.keys().cloned()), OffsetSpec::Time(time))
                .await
                .complete()?,
            _ => BTreeMap::new(),
        };
        let position = |(partition, bounds): (&TopicPartition, &Bounds)| {
            let offset = match target {
                Target::Earliest => bounds.start,
                Target::Latest => bounds.end,
                Target::Offset(offset) => offset,
                Target::BeforeEnd(count) => bounds.end.saturating_sub(count),
                Target::Time(_) => {
                    times.get(partition).copied().filter(|offset| *offset >= 0).unwrap_or(bounds.end)
                }
            };
            (partition.clone(), bounds.nearest(offset))
        };
        Ok(bounds.iter().map(position).collect())
    }

    /// Sends each leader one request.
    async fn ask_leaders(&self, partitions: &[&TopicPartition], spec: OffsetSpec, found: &mut Found<Answer>) {
        let by_leader = self.by_leader(partitions, found);
        let requests: Vec<_> =
            by_leader.iter().map(|(leader, led)| (*leader, self.list_offsets(led, spec))).collect();
        let responses = join_all(requests.iter().map(|(leader, request)| self.call(*leader, request))).await;
        for (led, response) in by_leader.values().zip(responses) {
            match response {
                Ok(response) => {
                    let answers = response.topics.iter().flat_map(|topic| {
                        let name = topic.name.as_str();
                        topic
                            .partitions
                            .iter()
                            .map(move |it| ((name, it.partition_index), (it.error_code, it.clone())))
                    });
                    found.take(answers.collect(), led);
                }
                Err(error) => found.miss(error, led),
            }
        }
    }

    pub(crate) fn by_leader<'a, T>(
        &self,
        partitions: &[&'a TopicPartition],
        found: &mut Found<T>,
    ) -> BTreeMap<BrokerId, Led<'a>> {
        let mut by_leader = BTreeMap::<_, Led<'_>>::new();
        for of_topic in partitions.chunk_by(|one, next| one.0 == next.0) {
            let topic = &of_topic[0].0;
            let Some(leaders) = self.leaders(topic) else {
                found.fail(ErrorKind::UnknownTopic { topic: topic.clone() });
                continue;
            };
            for &&(_, partition) in of_topic {
                match usize::try_from(partition).ok().and_then(|at| leaders.get(at)) {
                    Some(Some(leader)) => {
                        by_leader.entry(*leader).or_default().entry(topic).or_default().push(partition)
                    }
                    Some(None) => found.fail(ErrorKind::NoLeader { topic: topic.clone(), partition }),
                    None => found.fail(ErrorKind::InvalidRequest(format!(
                        "topic '{topic}' has no partition {partition}"
                    ))),
                }
            }
        }
        by_leader
    }

    fn list_offsets(&self, led: &Led<'_>, spec: OffsetSpec) -> ListOffsetsRequest {
        let topics = led.iter().map(|(name, numbers)| {
            let partitions = numbers.iter().map(|number| spec.of(*number));
            ListOffsetsTopic::default().with_name(text(name).into()).with_partitions(partitions.collect())
        });
        ListOffsetsRequest::default()
            .with_replica_id(if self.allows_stale_offsets { DEBUGGING } else { CONSUMER })
            .with_isolation_level((spec == OffsetSpec::LastStable).into())
            .with_topics(topics.collect())
    }
}
