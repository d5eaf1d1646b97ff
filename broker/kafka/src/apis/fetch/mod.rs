//! Fetch: returns committed batches, at once or as soon as there are enough.
//!
//! A request is answered at once if enough bytes are available, a partition has an error, or the client does not want
//! to wait. Otherwise it waits until a high watermark or a leadership changes, or its time is over. Meanwhile the
//! partitions' indexes tell how many bytes there are. The log is read once, after the wait, when memory for the
//! response is reserved.
//!
//! A response has only whole batches below the high watermark, or with `read_committed` below the last stable offset. The first partition that has records returns at least
//! one batch, whatever the limits say; otherwise a consumer could not get past a large batch.
//!
//! With a fetch [`session`], a request and its response name only the partitions that have changed. The leader serves, unless
//! the client names a rack with a follower: see [`routes`].

mod fetching;
mod response;
mod routes;
mod session;
mod slot;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_core::record::Isolation;
use broker_core::service::{Backend, BrokerAddress};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::fetch_request::{FetchRequest, FetchTopic};
use manager_metadata::access::{Operation, QuotaKind};
use tokio::time::Instant;

use self::fetching::Fetching;
use self::response::{FetchedTopic, RequestedTopic};
use self::routes::Router;
pub(crate) use self::routes::Routes;
pub(crate) use self::session::FetchSession;
use self::session::{FINAL_EPOCH, INITIAL_EPOCH};
use self::slot::Slot;
use super::call::{Call, CallError};
use super::leader_hint::LeaderHint;
use crate::context::ServerContext;
use crate::need::Need;
use crate::response_budget::{Reserved, Response};
use crate::throttle::ClientQuota;
use crate::traffic::{Direction, Volume};
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::Fetch,
    versions: 4..=18,
    needs: &[Need::topic(Operation::Read)],
    fields: &[
        Field::new("replica id", Shape::Fixed(4)).until(14),
        Field::new("max wait", Shape::Fixed(4)),
        Field::new("min bytes", Shape::Fixed(4)),
        Field::new("max bytes", Shape::Fixed(4)),
        Field::new("isolation level", Shape::Fixed(1)),
        Field::new("session id", Shape::Fixed(4)).since(7),
        Field::new("session epoch", Shape::Fixed(4)).since(7),
        Field::new("topics", Shape::Structs(TOPIC)),
        Field::new("forgotten topics", Shape::Structs(FORGOTTEN_TOPIC)).since(7),
        Field::new("rack id", Shape::Text).since(11),
    ],
};
const TOPIC: &[Field] = &[
    Field::new("topic", Shape::Text).until(12),
    Field::new("topic id", Shape::Fixed(16)).since(13),
    Field::new("partitions", Shape::Structs(PARTITION)),
];
const PARTITION: &[Field] = &[
    Field::new("partition", Shape::Fixed(4)),
    Field::new("current leader epoch", Shape::Fixed(4)).since(9),
    Field::new("fetch offset", Shape::Fixed(8)),
    Field::new("last fetched epoch", Shape::Fixed(4)).since(12),
    Field::new("log start offset", Shape::Fixed(8)).since(5),
    Field::new("partition max bytes", Shape::Fixed(4)),
];
const FORGOTTEN_TOPIC: &[Field] = &[
    Field::new("topic", Shape::Text).until(12),
    Field::new("topic id", Shape::Fixed(16)).since(13),
    Field::new("partitions", Shape::Numbers(4)),
];

/// The longest wait for records. The client then gets an empty response and asks again. A request in flight holds
/// memory.
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// The first version with hints for clients that ask the wrong broker (KIP-951).
const HINTS_FROM: i16 = 16;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: FetchRequest = call.decode().await?;
    let isolation = Isolation::from_wire(request.isolation_level);
    let mut fetching = match begin(&call, &mut request, isolation) {
        Ok(fetching) => fetching,
        Err(error) => {
            let reply = response::write(call.request, Err(error), isolation, Vec::new(), &[], Duration::ZERO);
            return Ok(call.answer_encoded(reply.with_error(true), Reserved::default()));
        }
    };

    let context = call.context;
    let backend = call.backend();
    let quota = call.quota(QuotaKind::Fetch);
    let limits = FetchLimits::new(&request, context, quota.as_ref());

    let kept = || call.session.fetch_routes().take();
    fetching.router = Router::new(backend, &context.responses, &request.rack_id, kept);
    fetching.open(backend, call.authorizer());
    if call.request.client_id() == broker_core::link::CLIENT_ID {
        fetching.slots.iter().for_each(Slot::note_link);
    }
    if fetching.reads_offsets_topic {
        context.offsets_readers.add(call.request.client_id());
    }

    fetching.wait_for(limits.min_bytes, limits.deadline).await;
    if fetching.slots.iter().any(Slot::is_beyond_end) {
        Box::pin(fetching.confirm_ends(backend)).await;
    }

    let mut memory = Reserved::default();
    if let Some(least) = fetching.least_bytes(backend) {
        memory = context.responses.batches(least, fetching.bytes().min(limits.max_bytes).max(least)).await;
        let read = fetching.read(memory.bytes().min(limits.max_bytes), call.session.sending).await;
        memory.shrink_to(read);
    }

    // The connection keeps the routes and the fetch session for the client's next request.
    let (mut topics, session, routes) = fetching.finish();
    if routes.is_some() {
        *call.session.fetch_routes() = routes;
    }
    let session_id = session.as_ref().map_or(0, |session| session.id);
    if session.is_some() {
        *call.session.fetch_session() = session;
    }

    let fetched = record_traffic(context, &topics);
    let throttled = quota.map_or(Duration::ZERO, |quota| quota.take(fetched.bytes));

    let has_error =
        topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error.is_some());
    let brokers =
        if call.request.version >= HINTS_FROM { add_hints(backend, &mut topics) } else { Vec::new() };
    let brokers = call.session.reachable(brokers);
    let reply = response::write(call.request, Ok(session_id), isolation, topics, &brokers, throttled);
    Ok(call.answer_encoded(reply.with_error(has_error), memory))
}

/// The limits of a request, reduced to what the broker and the client's quota allow.
struct FetchLimits {
    min_bytes: usize,
    max_bytes: usize,
    /// When the response is due, even with fewer than `min_bytes`.
    deadline: Instant,
}

impl FetchLimits {
    fn new(request: &FetchRequest, context: &ServerContext, quota: Option<&ClientQuota<'_>>) -> Self {
        let allowed =
            context.configs.max_fetch_bytes().min(quota.map_or(usize::MAX, ClientQuota::fetch_limit));
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0).min(allowed);
        let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes.max(1));
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));

        Self { min_bytes, max_bytes, deadline: Instant::now() + wait.min(LONGEST_WAIT) }
    }
}

/// Adds the records of a response to the broker's metrics, and returns their total.
fn record_traffic(context: &ServerContext, topics: &[FetchedTopic]) -> Volume {
    let traffic = &context.request_metrics.traffic;
    let mut fetched = Volume::default();

    for FetchedTopic { topic, partitions } in topics {
        let mut volume = Volume::default();
        for partition in partitions {
            let own = partition.volume();
            volume += own;
            if partition.is_from_follower {
                traffic.add_from_follower(own.bytes);
            } else if partition.preferred.is_some() && partition.error.is_none() {
                traffic.add_redirect();
            }
        }

        fetched += volume;
        let name = match topic {
            _ if volume.bytes == 0 => None,
            RequestedTopic::Name(name) => Some(name.clone()),
            RequestedTopic::Id(id) => context.backend.topic_name(*id),
        };
        name.inspect(|name| traffic.add(name, Direction::Fetched, volume));
    }

    fetched
}

/// Finds the partitions to look at, and takes the session out of the connection. An error is that of the whole request, and makes
/// the client name all its partitions again.
fn begin<'a>(
    call: &Call<'_>,
    request: &mut FetchRequest,
    isolation: Isolation,
) -> Result<Fetching<'a>, ResponseError> {
    let version = call.request.version;
    let budget = &call.context.responses;
    let mut kept = call.session.fetch_session();
    let mut session = match request.session_epoch {
        FINAL_EPOCH => {
            kept.take_if(|session| session.id == request.session_id);
            None
        }
        INITIAL_EPOCH => {
            *kept = None;
            let mut session = FetchSession::new(version, isolation, call.access().clone());
            session.update(request, version, budget).then_some(session)
        }
        _ => {
            kept.as_ref().ok_or(ResponseError::FetchSessionIdNotFound)?.check(request, version)?;
            let session = kept.take().and_then(|mut it| it.update(request, version, budget).then_some(it));
            Some(session.ok_or(ResponseError::FetchSessionIdNotFound)?)
        }
    };

    let mut slots = Vec::new();
    if let Some(session) = &mut session {
        session.recheck(isolation, call.access());
        session.take_due(&mut slots);
    } else {
        ask_once(&mut request.topics);
        for topic in &request.topics {
            let name = RequestedTopic::new(&topic.topic, topic.topic_id, version);
            slots.extend(topic.partitions.iter().map(|partition| Slot::new(name.clone(), partition, 0)));
        }
    }

    // A request that forgets the last partition ends its session.
    session.take_if(|session| session.is_empty() && request.session_epoch != INITIAL_EPOCH);
    Ok(Fetching { slots, session, isolation, router: None, reads_offsets_topic: false })
}

/// Removes partitions that a client names again. Each would cost a read of the log, and keep its buffer.
fn ask_once(topics: &mut [FetchTopic]) {
    let mut seen: BTreeMap<_, BTreeSet<i32>> = BTreeMap::new();
    for FetchTopic { topic, topic_id, partitions, .. } in topics {
        let seen = seen.entry((topic.as_str(), *topic_id)).or_default();
        partitions.retain(|wanted| seen.insert(wanted.partition));
    }
}

/// Names the leaders of the partitions that other brokers lead. Returns the brokers, if there is such a partition.
fn add_hints(backend: &dyn Backend, topics: &mut [FetchedTopic]) -> Vec<BrokerAddress> {
    let mut has_hints = false;
    for FetchedTopic { topic, partitions } in topics {
        for partition in partitions {
            let Some(error) = partition.error else { continue };
            partition.leader = LeaderHint::find(backend, topic.key(), partition.index, error);
            has_hints |= partition.leader.is_some();
        }
    }
    if has_hints { backend.cluster().brokers } else { Vec::new() }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> FetchRequest {
    use kafka_protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};

    use self::response::TOPIC_IDS_FROM;
    use crate::wire::text;
    let partitions = vec![FetchPartition::default(), FetchPartition::default().with_partition(3)];
    let named = |name| match version {
        ..TOPIC_IDS_FROM => FetchTopic::default().with_topic(text(name).into()),
        _ => FetchTopic::default().with_topic_id(uuid::Uuid::from_u128(7)),
    };
    let (topic, empty) = (named("lines").with_partitions(partitions), named(""));
    let mut request = FetchRequest::default();
    if version < 15 {
        request.replica_id = (-1).into();
    }
    request.topics = vec![topic.clone(), empty, topic];
    if version >= 7 {
        let forgotten = match version {
            ..TOPIC_IDS_FROM => ForgottenTopic::default().with_topic(text("old").into()),
            _ => ForgottenTopic::default().with_topic_id(uuid::Uuid::from_u128(8)),
        };
        request.forgotten_topics_data = vec![forgotten.with_partitions(vec![1, 2, 3])];
    }
    if version >= 11 {
        request.rack_id = text("rack");
    }
    if version >= 12 {
        request.cluster_id = Some(text("cluster"));
    }
    request
}
