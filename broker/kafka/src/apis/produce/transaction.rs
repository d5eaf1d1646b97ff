//! Opens the transaction of a Produce request in its partitions, before any batch is appended.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::record::BatchHeader;
use broker_core::service::Denied;
use broker_core::service::transaction::TransactionError;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use manager_metadata::access::{Operation, Resource};

use super::request::ProduceTopic;
use super::response::Refused;
use crate::apis::call::Call;
use crate::apis::transaction_names::producer;
use crate::error_code;

/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;
/// The first version that adds its partitions to the transaction itself (KIP-890).
const V2_FROM: i16 = 12;

/// Returns the batches that are refused, by their position in the request. One call to the coordinator covers all partitions.
///
/// # Errors
/// If the whole request is refused.
pub(super) async fn begin(
    call: &Call<'_>,
    id: Option<&str>,
    topics: &[ProduceTopic<Option<Bytes>>],
    timeout: Duration,
) -> Result<BTreeMap<usize, Refused>, Refused> {
    let refused = |error| refusal(error, call.request.version);
    let batches = transactional(topics);
    let Some(&(.., identity)) = batches.first() else { return Ok(BTreeMap::new()) };
    let id = id.ok_or_else(|| refused(Denied::TransactionalId.into()))?;
    let sender =
        producer(call.authorizer(), id, identity, call.request.version >= V2_FROM).map_err(refused)?;
    let (mut positions, mut partitions) = (Vec::new(), Vec::new());
    for (position, partition, of) in batches {
        if of != identity {
            return Err(refused(TransactionError::UnknownProducer));
        }
        // An unknown topic id has no name.
        if !partition.0.is_empty() && call.authorizer().may(Operation::Write, Resource::Topic(partition.0)) {
            positions.push(position);
            partitions.push(partition);
        }
    }
    let results = call.backend().begin_in_partitions(sender, &partitions, timeout).await;
    Ok(positions
        .into_iter()
        .zip(results)
        .filter_map(|(position, result)| Some((position, refused(result.err()?))))
        .collect())
}

/// The position of a batch in its request, its partition, and its producer id and epoch.
type Batch<'a> = (usize, (&'a str, i32), (i64, i16));

/// As in Kafka, only the flag in a batch makes it transactional.
fn transactional(topics: &[ProduceTopic<Option<Bytes>>]) -> Vec<Batch<'_>> {
    let all = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|(number, records)| (&*topic.name, *number, records)));
    let batches = all.enumerate().filter_map(|(position, (topic, number, records))| {
        let header = BatchHeader::parse(records.as_ref()?)
            .ok()
            .filter(|it| it.is_transactional() && !it.is_control())?;
        Some((position, (topic, number), (header.producer_id, header.producer_epoch)))
    });
    batches.collect()
}

fn refusal(error: TransactionError, version: i16) -> Refused {
    match error {
        TransactionError::InvalidState if version >= ABORTABLE_FROM => {
            Refused::new(ResponseError::TransactionAbortable, &error)
        }
        _ => Refused::new(error_code::of_joining(error, true), &error),
    }
}
