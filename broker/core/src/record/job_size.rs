//! The headers that Flotilla adds to a job do not count against `max.message.bytes`. So a job of the largest size can
//! become a dead letter, and can be redriven.

use bytes::Bytes;

use super::builder::{self, NewRecord, Sequence};
use super::{BatchError, CheckedBatch, MAX_BATCH_BYTES};

/// The most by which those headers enlarge a job.
pub const OWN_HEADER_BYTES: usize = 4 << 10;

const OWN_PREFIXES: [&str; 2] = ["__dlq.", "__job."];

impl CheckedBatch {
    /// Like [`parse`](Self::parse), but also accepts a single record that exceeds `max_bytes` only by Flotilla's own
    /// headers.
    ///
    /// # Errors
    /// See [`BatchError`].
    pub fn parse_job(bytes: Bytes, max_bytes: usize) -> Result<Self, BatchError> {
        let size = bytes.len();
        if size <= max_bytes || size > MAX_BATCH_BYTES.min(max_bytes.saturating_add(OWN_HEADER_BYTES)) {
            return Self::parse(bytes, max_bytes);
        }

        let batch = Self::parse(bytes.clone(), size).ok();
        let fits = |batch: &Self| size_as_sent(batch).is_some_and(|size| size <= max_bytes);
        batch.filter(fits).map_or_else(|| Self::parse(bytes, max_bytes), Ok)
    }
}

/// The size of a batch with one record, without Flotilla's own headers. `None` if it has none.
fn size_as_sent(batch: &CheckedBatch) -> Option<usize> {
    let mut job = NewRecord::copy_of(&batch.only_record()?, MAX_BATCH_BYTES)?;
    let all = job.headers.len();
    job.headers.retain(|(name, _)| !OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix)));

    let sequence = Sequence { producer: -1, epoch: -1, first: -1 };
    (job.headers.len() < all).then(|| builder::encode(sequence, &[job]).len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(value_bytes: usize, header: Option<(&str, usize)>) -> Bytes {
        let headers = header.map(|(name, bytes)| (name.to_owned(), Some(vec![1; bytes])));
        let job = NewRecord { headers: headers.into_iter().collect(), ..NewRecord::of(vec![0; value_bytes]) };
        builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[job])
    }

    #[test]
    fn only_a_few_kilobytes_of_own_headers_are_exempt() {
        // The header also makes the record's length field longer.
        let limit = batch(8_180, None).len();
        let fits = |value_bytes, header| CheckedBatch::parse_job(batch(value_bytes, header), limit).is_ok();

        assert!(fits(8_180, None) && fits(8_180, Some(("__job.id", 500))));
        assert!(!fits(8_181, None) && !fits(8_181, Some(("__job.id", 5))));
        assert!(!fits(8_180, Some(("trace", 5))) && !fits(8_180, Some(("__dlq.x", OWN_HEADER_BYTES))));
    }
}
