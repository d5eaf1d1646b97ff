//! The number that tells a replacement from a finished job with the same deduplication id.
//!
//! A worker that ignores repeats would otherwise ignore the correction. The leader adds the number to the record, so
//! that every reader computes the same identity.

use super::{encode_replacement, number_in, unwrap};
use crate::record::builder::NewRecord;
use crate::record::{BatchError, Batches, CheckedBatch, Content, MAX_BATCH_BYTES, contents};

/// The header that contains the revision, as a decimal number.
pub const HEADER: &str = "__job.revision";

/// The revision of a job.
pub fn of(record: &Content) -> Option<i64> {
    number_in(record, HEADER)
}

/// The encoded headers without the revision that [`set`] has added, so that a repeated request is recognised.
pub(super) fn headers_as_sent(record: &Content) -> &[u8] {
    let added = match record.headers().last() {
        // Each length takes one byte.
        Some((name, Some(value))) if name == HEADER.as_bytes() => 2 + name.len() + value.len(),
        _ => 0,
    };
    &record.headers[..record.headers.len().saturating_sub(added)]
}

/// The same replacement with a revision for each record, in place of any that its sender has set.
///
/// # Errors
/// [`BatchError::TooLarge`] if no partition could store the result.
pub fn set(replacement: &CheckedBatch, revisions: &[Option<i64>]) -> Result<CheckedBatch, BatchError> {
    let batch = Batches::new(replacement.bytes().clone()).next().ok_or(BatchError::Missing)??;
    let records = contents(&batch, 0)?.collect::<Result<Vec<_>, _>>()?;
    if revisions.iter().all(Option::is_none) && records.iter().all(|record| of(record).is_none()) {
        return Ok(replacement.clone());
    }

    let revised = |(record, revision): (&Content, &Option<i64>)| {
        let mut job = NewRecord::copy_of(record, MAX_BATCH_BYTES)?;
        job.timestamp_ms = Some(record.timestamp_ms);
        job.headers.retain(|(name, _)| name != HEADER);
        job.headers.extend(revision.map(|number| (HEADER.to_owned(), Some(number.to_string().into_bytes()))));
        Some(job)
    };
    let jobs: Option<Vec<_>> = records.iter().zip(revisions).map(revised).collect();
    let jobs =
        jobs.ok_or(BatchError::TooLarge { size: replacement.bytes().len(), limit: MAX_BATCH_BYTES })?;

    let header = replacement.header();
    let batch = CheckedBatch::parse(unwrap(&encode_replacement(&jobs)).unwrap_or_default(), MAX_BATCH_BYTES)?;
    Ok(if header.is_log_append_time() { batch.stamped(header.max_timestamp) } else { batch })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::named::{BatchIds, identity, set_identity};

    #[test]
    fn a_revision_changes_the_identity_and_nothing_else() {
        let mut job = NewRecord { timestamp_ms: Some(5), ..NewRecord::of("25 EUR") };
        set_identity(&mut job, "invoice-17".to_owned());
        let sent =
            CheckedBatch::parse(unwrap(&encode_replacement(&[job])).unwrap(), MAX_BATCH_BYTES).unwrap();

        let revised = set(&sent, &[Some(1_000)]).unwrap();
        assert_eq!(identity("mail", 0, &revised.only_record().unwrap()), "invoice-17#1000");
        let hashed = |batch: &CheckedBatch| *BatchIds::of(batch.bytes()).unwrap().iter().next().unwrap();
        assert_eq!(hashed(&revised), hashed(&sent));
        assert_eq!(set(&revised, &[None]).unwrap(), sent);
    }
}
