//! Reads the records at some offsets of a partition, with limits on memory.

use std::time::Duration;

use broker_client::Error;
use broker_client::consumer::{Consumer, Fetched};
use broker_client::topic::Topic;
use broker_core::record::{Content, Isolation};
use tokio::time::Instant;

/// The bytes of one read, as they are stored. It keeps records until they have `KEPT_BYTES`.
const READ_BYTES: usize = 128 << 10;
pub(super) const KEPT_BYTES: usize = 4 << 20;
/// How much of a batch is decompressed.
const PLAIN_BYTES: u64 = 64 << 20;
const READ_WITHIN: Duration = Duration::from_secs(60);

/// Reads the records at the first of these offsets, which are sorted and not beyond the partition's end. Also returns the offset
/// before which it has found all that exist.
pub(crate) async fn read(
    topic: &Topic,
    partition: i32,
    isolation: Isolation,
    wanted: Vec<i64>,
) -> Result<(Vec<Content>, i64), Error> {
    let mut consumer =
        Consumer::new(topic.clone(), [(partition, wanted[0])].into()).with_isolation(isolation);
    consumer.partition_bytes = READ_BYTES;
    let deadline = Instant::now() + READ_WITHIN;
    while Instant::now() < deadline {
        let fetched = consumer.poll().await?;
        if !fetched.is_empty() {
            let picking = tokio::task::spawn_blocking(move || pick(fetched, &wanted));
            return picking.await.unwrap_or_else(|_| Err(topic.leaderless(partition)));
        }
    }
    Err(topic.leaderless(partition))
}

/// The part of [`read`] that decompresses.
fn pick(fetched: Vec<Fetched>, wanted: &[i64]) -> Result<(Vec<Content>, i64), Error> {
    let (mut records, mut bytes, mut end, last) = (Vec::new(), 0, wanted[0], wanted[wanted.len() - 1]);
    for fetched in fetched {
        let batch = match fetched {
            Fetched::Batch(batch) => batch,
            Fetched::Deleted { offsets, .. } => return Ok((records, offsets.end.min(last + 1))),
        };
        for record in batch.records_within(PLAIN_BYTES)? {
            let record = record?;
            let offset = record.offset.as_i64();
            if wanted.binary_search(&offset).is_ok() {
                bytes += record.size();
                records.push(record);
            }
            if offset >= last || bytes >= KEPT_BYTES {
                return Ok((records, offset.min(last) + 1));
            }
        }
        end = batch.end().min(last + 1);
    }
    Ok((records, end))
}
