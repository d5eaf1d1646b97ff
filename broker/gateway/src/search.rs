//! Reads and filters the records of a topic, without a consumer group.
//!
//! A search takes many short requests, and the broker keeps nothing between them. Each response has the ranges that are left,
//! and the next request repeats them. So the client can show its progress, and cancels a search by not asking again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use broker_client::consumer::visibility;
use broker_client::offsets::by_number;
use broker_core::record::{Batches, Content, Isolation, contents};
use broker_core::service::TopicInfo;
use broker_schemas::Decoder;
use kafka_protocol::messages::fetch_response::PartitionData;
use manager_metadata::access::{Operation, Resource};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::auth::Principal;
use crate::consuming::{PLAIN_BYTES, Reading};
use crate::error::HttpError;
use crate::failed::{Failed, unavailable};
use crate::filter::{ExactKey, Filter};
use crate::gateway::{DISPLAY_TIMEOUT, Gateway};
use crate::message::Message;
use crate::offsets::{Positions, target};
use crate::query::Query;
use crate::response;
use crate::shown::Shown;

/// After this time a request begins no further fetch.
const STEP: Duration = Duration::from_millis(300);
const PARTITIONS_AT_ONCE: usize = 128;
/// Bytes that each leader is asked for in one fetch.
const FETCH_BYTES: usize = 2 << 20;
/// A response takes no further message once it has this many bytes of them.
const RESPONSE_BYTES: usize = 1 << 20;
const MAX_MESSAGES: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SearchBody {
    from: Option<String>,
    partition: Option<i32>,
    /// `next` of the previous response.
    next: Option<Ranges>,
    #[serde(default)]
    follow: bool,
    #[serde(default)]
    filter: String,
    /// The whole key of the wanted records.
    key: Option<String>,
    /// Whether the filter may be conditions on the fields of JSON.
    #[serde(default)]
    fields: bool,
    max: Option<usize>,
}

/// For each partition, the next offset to read and the one at which to stop.
type Ranges = BTreeMap<i32, (i64, i64)>;

#[derive(Default, Serialize)]
struct Found {
    messages: Vec<Shown>,
    next: Ranges,
    /// How many offsets this request has passed, and how many are left in `next`.
    scanned: i64,
    remaining: i64,
    /// Batches that were passed without reading all their records, because they are too large.
    skipped: usize,
    /// The values that name a schema and were not decoded, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    undecoded: Option<Undecoded>,
    /// The partitions that are left out, or wait in `next`, because no leader answers for them.
    unavailable: Vec<i32>,
    /// The offsets of the topic, or of the wanted partition, that wait behind open transactions. Only a first request counts them.
    held_back: Option<i64>,
    /// How the filter was read, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    understood: Option<String>,
    #[serde(skip)]
    bytes: usize,
}

#[derive(Serialize)]
struct Undecoded {
    count: usize,
    /// That of the first.
    reason: String,
}

/// What a search looks for, and how it reads records.
struct Scanner {
    filter: Filter,
    key: Option<ExactKey>,
    decoder: Option<Decoder>,
    most: usize,
}

pub(crate) async fn search(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let wanted: SearchBody =
        gateway.receive_json(&principal, request, r#"{"from": "1h", "filter": "ann"}"#).await?;
    let most = wanted.max.unwrap_or(100);
    if !(1..=MAX_MESSAGES).contains(&most) {
        return Err(HttpError::invalid(format!("invalid max {most}: use 1 to {MAX_MESSAGES}")));
    }
    gateway.check(&principal, Operation::Read, Resource::Topic(&name))?;
    let filter = Filter::new(&wanted.filter, wanted.fields)?;
    let (topic, client) = (gateway.topic(&name).await?, principal.client());
    let mut turn = gateway.reading.acquire(&client, 1).await;
    let mut found = gateway.begin(&topic, &wanted).await?;
    let reading = Reading { client: &client, topic: &topic, isolation: Isolation::ReadCommitted, most };
    found.understood = (!wanted.filter.is_empty()).then(|| filter.to_string());
    let deadline = Instant::now() + STEP;
    let key = wanted.key.as_deref().map(ExactKey::new);
    let mut scanner = Scanner { filter, key, decoder: gateway.schemas.clone().map(Decoder::new), most };
    loop {
        let unread = found
            .next
            .iter()
            .filter(|(number, (from, end))| from < end && !found.unavailable.contains(number));
        let positions: Positions =
            unread.take(PARTITIONS_AT_ONCE).map(|(number, (from, _))| (*number, *from)).collect();
        if positions.is_empty() {
            break;
        }
        let fetched =
            match timeout(2 * DISPLAY_TIMEOUT, gateway.fetch(reading, &positions, FETCH_BYTES)).await {
                Ok(Ok(fetched)) => fetched,
                _ if found.scanned > 0 => break,
                Ok(Err(Failed::Refused(error))) => return Err(error),
                Ok(Err(Failed::Again(why) | Failed::Unknown(why))) => return Err(unavailable(&why)),
                Err(_) => return Err(unavailable("a partition leader is not responding")),
            };
        // The scan goes on if the client disconnects, so the thread itself must hold the turn.
        let scan = tokio::task::spawn_blocking(move || {
            found.scan(fetched, &mut scanner);
            (found, scanner, turn)
        });
        (found, scanner, turn) = scan.await.map_err(|why| unavailable(&why.to_string()))?;
        if found.is_full(most) || Instant::now() >= deadline {
            break;
        }
    }
    gateway.check_same(&topic)?;
    if wanted.next.is_none() {
        found.held_back = Some(gateway.held_back_in(&topic, wanted.partition).await);
    }
    found.messages.sort_by_key(|shown| shown.message.content.timestamp_ms);
    found.next.retain(|_, (from, end)| wanted.follow || from < end);
    found.remaining = found.next.values().map(|(from, end)| (*end - *from).max(0)).sum();
    let json =
        serde_json::to_vec(&found).map_err(|why| HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, why))?;
    let permit = gateway.unsent.try_acquire(&client, json.len());
    let permit = permit.ok_or_else(|| unavailable("too many responses to this client are unread"))?;
    Ok(([(CONTENT_TYPE, "application/json")], response::holding(json, Some(permit))).into_response())
}

impl Gateway {
    /// The ranges to read, within what the partitions have now.
    async fn begin(&self, topic: &TopicInfo, wanted: &SearchBody) -> Result<Found, HttpError> {
        let all = 0..topic.partitions.len() as i32;
        let numbers: Vec<i32> = match (&wanted.next, wanted.partition) {
            (Some(next), _) => next.keys().copied().collect(),
            (None, Some(partition)) => vec![partition],
            (None, None) => all.clone().collect(),
        };
        if let Some(number) = numbers.iter().find(|number| !all.contains(number)) {
            return Err(HttpError::invalid(format!("topic '{}' has no partition {number}", topic.name)));
        }
        let bounds = self.known_bounds(&topic.name, &numbers, Isolation::ReadCommitted).await;
        let mut next = match &wanted.next {
            Some(next) => {
                next.iter().map(|(number, (from, end))| (*number, (*from.max(&0), *end.max(&0)))).collect()
            }
            None => {
                let from = target(wanted.from.as_deref().unwrap_or("earliest"))?;
                let known =
                    bounds.iter().map(|(number, bounds)| ((topic.name.to_string(), *number), *bounds));
                let starts = by_number(self.display.seek(&known.collect(), from).await?);
                starts.into_iter().map(|(number, from)| (number, (from, i64::MAX))).collect::<Ranges>()
            }
        };
        for (number, (from, end)) in &mut next {
            if let Some(bounds) = bounds.get(number) {
                (*from, *end) =
                    (bounds.start.max(*from), if wanted.follow { bounds.end } else { bounds.end.min(*end) });
            } else {
                // Keeps the sum of what remains from overflowing.
                *end = (*end).min(from.saturating_add(u32::MAX.into()));
            }
        }
        let unavailable = numbers.into_iter().filter(|number| !bounds.contains_key(number)).collect();
        Ok(Found { next, unavailable, ..Found::default() })
    }
}

impl Found {
    fn is_full(&self, most: usize) -> bool {
        self.messages.len() >= most || self.bytes >= RESPONSE_BYTES
    }

    /// Takes the matching records, from each partition an equal share, and moves the ranges past all that it has looked at.
    fn scan(&mut self, fetched: Vec<PartitionData>, scanner: &mut Scanner) {
        let most = scanner.most;
        let (share, deadline) =
            ((most - self.messages.len()).div_ceil(fetched.len().max(1)), Instant::now() + STEP);
        for partition in fetched {
            let (number, most) = (partition.partition_index, most.min(self.messages.len() + share));
            let Some((from, end)) = self.next.get(&number).copied() else { continue };
            let next = self.scan_partition(partition, from..end, scanner, most, deadline).min(end);
            self.next.insert(number, (next, end));
            self.scanned += next - from;
        }
    }

    /// Returns the first offset that it has not looked at.
    fn scan_partition(
        &mut self,
        fetched: PartitionData,
        range: std::ops::Range<i64>,
        scanner: &mut Scanner,
        most: usize,
        deadline: Instant,
    ) -> i64 {
        let mut visibility = visibility(&fetched);
        let mut next = range.start;
        for batch in Batches::new(fetched.records.unwrap_or_default()).map_while(Result::ok) {
            // Small batches can decompress to much.
            if self.is_full(most) || Instant::now() >= deadline {
                break;
            }
            if visibility.shows(&batch) {
                let records = contents(&batch, PLAIN_BYTES).inspect_err(|_| self.skipped += 1);
                for record in records.into_iter().flatten() {
                    let Ok(record) = record else {
                        self.skipped += 1;
                        break;
                    };
                    let offset = record.offset.as_i64();
                    if offset >= range.end || offset >= next && self.is_full(most) {
                        return offset;
                    }
                    if offset < next {
                        continue;
                    }
                    self.look_at(fetched.partition_index, record, scanner);
                    // One record can take long: it may wait for the registry, or meet many conditions with a long list.
                    if Instant::now() >= deadline {
                        return offset + 1;
                    }
                }
            }
            next = next.max(batch.end_offset().as_i64());
        }
        next
    }

    /// Takes a record if it matches.
    fn look_at(&mut self, partition: i32, content: Content, scanner: &mut Scanner) {
        let decode = |decoder: &mut Decoder| {
            decoder.decode(content.key.as_deref(), content.value.as_deref(), content.headers())
        };
        let decoded = scanner.decoder.as_mut().map(decode).unwrap_or_default();
        if let Some(Err(why)) = decoded.value.as_ref().map(|value| &value.json) {
            self.undecoded.get_or_insert_with(|| Undecoded { count: 0, reason: why.to_string() }).count += 1;
        }
        let has_key =
            scanner.key.as_ref().is_none_or(|key| key.matches(content.key.as_deref(), decoded.key_json()));
        if has_key && scanner.filter.matches(&content, &decoded) {
            let shown = Shown::of(Message { partition, content }, &decoded);
            self.bytes += shown.size();
            self.messages.push(shown);
        }
    }
}
