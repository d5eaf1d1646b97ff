//! Produce: appends record batches to partitions, in two steps.
//!
//! [`start`] gives every batch its place in the log of its partition. [`finish`] waits until all of them are committed.
//! Between the two, the connection starts the client's next Produce requests, so that many batches can be in flight. A
//! batch is acknowledged only after its [`Pending`] has ended with `Ok`.

mod copy;
mod keys;
mod named;
pub(crate) mod request;
mod response;
mod transaction;

use std::time::Duration;

use broker_core::link::{CheckedCopy, CutCommand};
use broker_core::record::named::{Repeats, is_wrapped};
use broker_core::record::{BatchError, CheckedBatch, Compression, Validated, now_ms};
use broker_core::service::{Backend, PartitionError, Pending, TopicKey};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use manager_metadata::access::{Operation, QuotaKind};
use manager_metadata::{TimestampType, TopicId};
use tokio::time::Instant;

use self::request::{Acks, ProduceRequest, ProduceTopic};
use self::response::{Acknowledged, ProduceResponse, Refused};
use super::call::{Call, CallError, client_timeout};
use super::leader_hint::LeaderHint;
use crate::authorizer::Authorizer;
use crate::context::ServerContext;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::{Reserved, Response};
use crate::session::Session;
use crate::traffic::{Direction, Traffic, Volume};
use crate::wire::{Api, Request, Skipped};

/// Versions 0 to 2 are listed like the others, but answered with UNSUPPORTED_VERSION, as in Kafka 4. If the lowest
/// listed version were above 0, librdkafka before 2.11 would not compress its batches (KAFKA-18659).
pub(super) const API: Api = Api {
    key: ApiKey::Produce,
    versions: 0..=13,
    needs: &[
        Need::topic(Operation::Write),
        Need::topic(Operation::Delete),
        // For a replacement, which cancels a job.
        Need::topic(Operation::Read),
        Need::group(Operation::Read),
        Need::transactional_id(Operation::Write),
    ],
    fields: &[],
};

/// The lowest version that this broker really serves.
const SERVED_FROM: i16 = 3;

/// The first version whose clients know zstd (KIP-110).
const ZSTD_FROM: i16 = 7;

/// The first version with hints for clients that ask the wrong broker (KIP-951).
const HINTS_FROM: i16 = 10;

/// A compressed batch is checked at once if it has at most this many bytes and decompresses to at most 32 times as
/// many. Any other batch is checked on a thread of its own, so that it does not delay other clients.
const CHECKED_AT_ONCE: usize = 16 * 1024;

/// Kafka ignores the timeout of a request that does not wait for the replication. Here every batch waits for it, so such a
/// request gets at least this long.
const UNREPLICATED_TIMEOUT: Duration = Duration::from_secs(5);

/// A Produce request whose batches have their places in the log.
pub(crate) struct Started {
    acks: Acks,
    topics: Vec<ProduceTopic<Result<Appending, Refused>>>,
    throttled: Duration,
    elements: Reserved,
}

/// A batch that has its place in the log.
struct Appending {
    pending: Pending,
    /// The time that this broker gave its records, in milliseconds since 1970.
    append_time: Option<i64>,
    volume: Volume,
    /// The jobs that the batch has replaced.
    replaced: Option<Repeats>,
}

/// A Produce request whose batches are committed or refused.
#[derive(Debug)]
pub(crate) struct Finished {
    acks: Acks,
    response: ProduceResponse,
    throttled: Duration,
    elements: Reserved,
}

impl Finished {
    /// Whether the client waits for a response (acks is not 0).
    pub(crate) fn is_response_wanted(&self) -> bool {
        self.acks != Acks::NONE
    }

    /// The first failure. If the client wants no response, a closed connection tells it, as in Kafka.
    pub(crate) fn failure(&self) -> Option<&Refused> {
        let partitions = self.response.iter().flat_map(|topic| &topic.partitions);
        partitions.filter_map(|(_, outcome)| outcome.as_ref().err()).next()
    }

    /// Encodes the response. If another broker leads a partition, the response names it.
    pub(crate) fn answer(
        mut self,
        request: &mut Request,
        backend: &dyn Backend,
        session: &Session,
    ) -> Response {
        let mut has_hints = false;
        for ProduceTopic { name, partitions, .. } in &mut self.response {
            for (partition, outcome) in partitions {
                if let (Err(refused), HINTS_FROM..) = (outcome, request.version) {
                    refused.leader = LeaderHint::find(backend, (&**name).into(), *partition, refused.code);
                    has_hints |= refused.leader.is_some();
                }
            }
        }
        let brokers = if has_hints { session.reachable(backend.cluster().brokers) } else { Vec::new() };
        let reply = response::write(request, &self.response, &brokers, self.throttled);
        let reply = reply.with_error(self.failure().is_some());
        let memory = Reserved::default();
        Response { reply, memory, _elements: self.elements, _request: request.memory.take() }
    }
}

/// Checks the batches and appends them in the order of the request. The client's timeout covers all of them together.
/// The `skipped` batches are refused.
///
/// # Errors
/// [`CallError::Malformed`]. An error of a single batch becomes a part of the response.
pub(crate) async fn start(call: Call<'_>, skipped: Vec<Skipped>) -> Result<Started, CallError> {
    let context = call.context;
    let request = &*call.request;
    let ProduceRequest { transactional_id, acks, timeout_ms, mut topics, refuses_late_jobs } =
        ProduceRequest::parse(request).map_err(|why| CallError::malformed(request, why))?;
    for topic in &mut topics {
        if let Some(name) = topic.id.and_then(|id| context.backend.topic_name(id)) {
            topic.name = name;
        }
    }

    let sent_bytes = request.frame.len() + skipped.iter().map(|batch| batch.bytes).sum::<usize>();
    let throttled =
        call.quota(QuotaKind::Produce).map_or(Duration::ZERO, |quota| quota.take(sent_bytes as u64));
    let elements =
        context.responses.elements(topics.iter().map(|topic| 1 + topic.partitions.len()).sum()).await;

    let least = if acks == Acks::ALL { Duration::ZERO } else { UNREPLICATED_TIMEOUT };
    let deadline = Instant::now() + client_timeout(timeout_ms).max(least);
    let timeout = deadline.saturating_duration_since(Instant::now());
    let begun = match refusal(request.version, acks) {
        Some(refused) => Err(refused),
        None => transaction::begin(&call, transactional_id.as_deref(), &topics, timeout).await,
    };

    let refused = begun.as_ref().err().cloned();
    let mut refused_batches = begun.unwrap_or_default();
    refused_batches.extend(
        skipped.iter().map(|batch| (batch.position, not_read(batch, context.limits.max_request_bytes))),
    );

    // Only the batches hold the frame from now on, so a partition can patch its batch in place instead of copying it.
    let frame_bytes = std::mem::take(&mut call.request.frame).len();
    let producing = Producing {
        context,
        authorizer: call.authorizer(),
        version: call.request.version,
        deadline,
        is_alone: matches!(&topics[..], [topic] if topic.partitions.len() == 1),
        refuses_late_jobs,
    };

    let mut positions = 0..;
    let mut started = Vec::with_capacity(topics.len());
    for ProduceTopic { name, id, partitions } in topics {
        let refused = refused.clone().or_else(|| producing.check_topic(&name, id).err());
        let mut outcomes = Vec::with_capacity(partitions.len());
        for ((index, records), position) in partitions.into_iter().zip(&mut positions) {
            let outcome = match refused.clone().or_else(|| refused_batches.remove(&position)) {
                Some(refused) => Err(refused),
                None => producing.start_partition(&name, id, index, detached(records, frame_bytes)).await,
            };
            outcomes.push((index, outcome));
        }
        started.push(ProduceTopic { name, id, partitions: outcomes });
    }

    Ok(Started { acks, topics: started, throttled, elements })
}

/// What all batches of one request have in common.
struct Producing<'a> {
    context: &'a ServerContext,
    authorizer: &'a Authorizer<'a>,
    version: i16,
    deadline: Instant,
    /// Whether the request contains only one batch.
    is_alone: bool,
    refuses_late_jobs: bool,
}

impl Producing<'_> {
    /// Checks a batch, and appends it to its partition.
    async fn start_partition(
        &self,
        topic: &str,
        id: Option<TopicId>,
        partition: i32,
        records: Bytes,
    ) -> Result<Appending, Refused> {
        let Self { context, deadline, .. } = *self;

        // The two rare paths are boxed, so that they do not enlarge the future of every batch.
        if CheckedCopy::is_step(&records) {
            // A step of a link also moves the log start.
            self.authorize(Operation::Delete, topic)?;
            let topic = id.map_or(TopicKey::Name(topic), TopicKey::Id);
            let (pending, volume) =
                Box::pin(copy::start(context, topic, partition, records, deadline)).await?;
            return Ok(Appending { pending, append_time: None, volume, replaced: None });
        }
        if let Some(command) = CutCommand::decode(&records) {
            // A promotion hides records.
            self.authorize(Operation::Delete, topic)?;
            let topic = id.map_or(TopicKey::Name(topic), TopicKey::Id);
            let pending = copy::start_cut_command(context, topic, partition, command, deadline)?;
            let volume = Volume { bytes: 0, records: 0 };
            return Ok(Appending { pending, append_time: None, volume, replaced: None });
        }
        if is_wrapped(&records) {
            return Box::pin(named::start(self, topic, partition, records)).await;
        }

        let checked = check(context, self.version, topic, records).await;
        let batch = checked.map_err(|error| invalid(&*context.backend, topic, partition, error))?;
        if let Some(rule) = context.backend.key_rule(topic) {
            Box::pin(keys::check(context, rule, topic, partition, &batch)).await?;
        }

        if self.refuses_late_jobs {
            let timeout = deadline.saturating_duration_since(Instant::now());
            let admitted = context.backend.admit_jobs(topic, partition, &batch, timeout).await;
            admitted.map_err(|error| Refused::new(error_code::of_partition(&error), &error))?;
        }

        // While earlier batches waited, the topic may have been replaced by another with the same name.
        self.check_id(topic, id)?;
        append(context, topic, partition, batch, deadline, self.is_alone).await
    }

    fn check_topic(&self, topic: &str, id: Option<TopicId>) -> Result<(), Refused> {
        self.check_id(topic, id)?;
        self.authorize(Operation::Write, topic)
    }

    /// Refuses a request that gave an id which `topic` does not have.
    fn check_id(&self, topic: &str, id: Option<TopicId>) -> Result<(), Refused> {
        let is_current = |id| self.context.backend.topic_id(topic).is_some_and(|(current, _)| current == id);
        if id.is_none_or(is_current) {
            Ok(())
        } else {
            Err(Refused::new(ResponseError::UnknownTopicId, &PartitionError::AbsentId))
        }
    }

    fn authorize(&self, operation: Operation, topic: &str) -> Result<(), Refused> {
        let allowed = self.authorizer.topic(operation, topic);
        allowed.map_err(|denied| Refused::new(error_code::of_denied(denied), &denied))
    }
}

/// Waits until every batch is committed or refused.
pub(crate) async fn finish(started: Started, traffic: &Traffic) -> Finished {
    let mut response = Vec::with_capacity(started.topics.len());
    for ProduceTopic { name, id, partitions } in started.topics {
        let mut committed = Volume::default();
        let mut outcomes = Vec::with_capacity(partitions.len());
        for (index, started) in partitions {
            let outcome = match started {
                Ok(Appending { pending, append_time, volume, replaced }) => match pending.await {
                    Ok(produced) => {
                        committed += volume;
                        Ok(Acknowledged { produced, append_time, replaced })
                    }
                    Err(error) => Err(Refused::new(error_code::of_partition(&error), &error)),
                },
                Err(refused) => Err(refused),
            };
            outcomes.push((index, outcome));
        }
        traffic.add(&name, Direction::Produced, committed);
        response.push(ProduceTopic { name, id, partitions: outcomes });
    }
    let Started { acks, throttled, elements, .. } = started;
    Finished { acks, response, throttled, elements }
}

/// Why all batches of a request are refused, if they are.
fn refusal(version: i16, acks: Acks) -> Option<Refused> {
    if version < SERVED_FROM {
        let message = format!("unsupported version {version} of Produce: use {SERVED_FROM} or later");
        Some(Refused::new(ResponseError::UnsupportedVersion, &message))
    } else if !acks.is_known() {
        let message = format!("invalid acks {}: use -1 (all), 1 or 0", acks.0);
        Some(Refused::new(ResponseError::InvalidRequiredAcks, &message))
    } else {
        None
    }
}

/// The error for a batch that did not fit into a request of `limit` bytes. A small batch fits when it is sent again.
fn not_read(batch: &Skipped, limit: usize) -> Refused {
    let code =
        if batch.bytes > limit / 2 { ResponseError::MessageTooLarge } else { ResponseError::RequestTimedOut };
    let message = format!(
        "the batch of {} bytes was not stored, because the broker's `memory` setting limits requests to {limit} bytes",
        batch.bytes
    );
    Refused::new(code, &message)
}

/// The error for an invalid batch. As in Kafka, a partition that cannot take any batch says so first.
fn invalid(backend: &dyn Backend, topic: &str, partition: i32, error: BatchError) -> Refused {
    let of_partition = match backend.partition(topic.into(), partition) {
        Err(PartitionError::Absent) => Some(PartitionError::Absent),
        _ => backend.is_internal(topic).then_some(PartitionError::Internal),
    };
    if let Some(error) = of_partition {
        return Refused::new(error_code::of_partition(&error), &error);
    }
    let refused = Refused::new(error_code::of_batch(&error), &error);
    match error {
        BatchError::Rejected { records, .. } => Refused { records, ..refused },
        _ => refused,
    }
}

/// The log keeps the newest batches in memory. A small batch that is a slice of a large request would keep the whole request
/// there, so it is copied.
fn detached(records: Option<Bytes>, frame_bytes: usize) -> Bytes {
    let records = records.unwrap_or_default();
    if records.len() < frame_bytes / 2 { Bytes::copy_from_slice(&records) } else { records }
}

async fn check(
    context: &ServerContext,
    version: i16,
    topic: &str,
    records: Bytes,
) -> Result<CheckedBatch, BatchError> {
    let rules = context.backend.batch_rules(topic.into());
    let batch = CheckedBatch::parse_job(records, rules.max_bytes)?;
    let exempt_bytes = batch.bytes().len().saturating_sub(rules.max_bytes);
    if version < ZSTD_FROM && batch.header().compression() == Ok(Compression::Zstd) {
        return Err(BatchError::ZstdTooEarly);
    }
    let stamps = rules.timestamps == TimestampType::LogAppendTime;
    let batch = validate(context, topic, batch, stamps).await?;
    // Another codec, or corrected offset deltas, can enlarge a batch.
    match batch.bytes().len() {
        size if size > rules.max_bytes + exempt_bytes => {
            Err(BatchError::TooLarge { size, limit: rules.max_bytes })
        }
        _ => Ok(batch),
    }
}

/// Checks the records of a batch. If that takes milliseconds, another thread does it.
async fn validate(
    context: &ServerContext,
    topic: &str,
    mut batch: CheckedBatch,
    stamps: bool,
) -> Result<CheckedBatch, BatchError> {
    let (rules, compression) = (context.backend.record_rules(topic.into()), batch.header().compression()?);
    let turn = match (compression, rules.compression) {
        (Compression::None, None | Some((Compression::None, _))) => None,
        // No one closes this semaphore.
        _ => context.decompressing.clone().acquire_owned().await.ok(),
    };
    if compression == Compression::None || batch.bytes().len() <= CHECKED_AT_ONCE {
        batch = match batch.validate(rules, stamps, now_ms(), 32 * CHECKED_AT_ONCE as u64)? {
            Validated::Ready(batch) => return Ok(batch),
            Validated::TooLong(batch) => batch,
        };
    }
    let working = tokio::task::spawn_blocking(move || {
        // The work goes on if the client disconnects, so the thread itself must hold the permit.
        let _turn = turn;
        batch.validate(rules, stamps, now_ms(), u64::MAX)
    });
    let failed = |why: String| BatchError::Decompress { compression, why };
    match working.await.map_err(|why| failed(why.to_string()))?? {
        Validated::Ready(batch) => Ok(batch),
        Validated::TooLong(_) => Err(failed("they are too large".to_owned())),
    }
}

async fn append(
    context: &ServerContext,
    topic: &str,
    partition: i32,
    batch: CheckedBatch,
    deadline: Instant,
    is_alone: bool,
) -> Result<Appending, Refused> {
    let append_time = batch.header().is_log_append_time().then_some(batch.header().max_timestamp);
    let records = u64::try_from(batch.header().record_count).unwrap_or(0);
    let volume = Volume { bytes: batch.bytes().len() as u64, records };
    let timeout = deadline.saturating_duration_since(Instant::now());
    let started = match timeout {
        // The client may already have sent the batch again.
        Duration::ZERO => Err(PartitionError::Overloaded),
        _ if is_alone => context.backend.start_produce_alone(topic, partition, batch, timeout).await,
        _ => context.backend.start_produce(topic, partition, batch, timeout).await,
    };
    let appending = started.map(|pending| Appending { pending, append_time, volume, replaced: None });
    appending.map_err(|error| Refused::new(error_code::of_partition(&error), &error))
}
