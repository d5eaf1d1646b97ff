//! Appends the records of a partition that the source lacks, each exactly once.
//!
//! A batch of an interrupted run can be invisible when the next run begins: the source may still be replicating the batch, or a
//! quota may delay it. So all runs send a given record with the same producer id and sequence, and the source stores only the
//! batch that arrives first.

use std::collections::BTreeSet;

use broker_client::IfAbsent;
use broker_client::producer::{Outcome, Producer};
use broker_core::record::builder::Sequence;
use broker_core::record::{DEFAULT_MAX_BATCH_BYTES, DecodedBatch, HEADER_BYTES, Offset, Repacker};
use kafka_protocol::ResponseError;
use manager_metadata::configs::table::MAX_MESSAGE_BYTES;

use super::producers::{FIRST_DERIVED_ID, Role};
use super::records::{Failure, Matched};
use super::topics::Returning;
use crate::link::Link;
use crate::reader::LEADER_RETRY;

impl Link {
    /// Appends the committed records that the source lacks. Returns their number.
    pub(super) async fn append(
        &self,
        it: &Returning,
        matched: &Matched,
        is_dry_run: bool,
    ) -> Result<u64, Failure> {
        let mut from = matched.next;
        let first = Role::Copies.first_sequence(it, (from.as_i64(), matched.source_end));
        let mut sequence = Some(matched.sequence.unwrap_or(first));

        loop {
            let outcome = self.append_from(it, from, sequence, is_dry_run).await;
            let (&Err(Failure::Refused { error, .. }), Some(refused)) = (&outcome, sequence) else {
                return outcome;
            };

            let matched = self.match_after_refusal(it, from, error).await?;
            if matched.next <= from && is_used_by_other_run(refused, error) {
                return Err(Failure::Uncommitted { at: from });
            }

            // If no other batch has arrived, the source does not accept this producer, and must assign a new id.
            sequence = matched.sequence.filter(|_| matched.next > from);
            from = matched.next;
        }
    }

    /// Matches the records again. If another run's batch has used the sequence, waits until the source has committed that batch.
    async fn match_after_refusal(
        &self,
        it: &Returning,
        from: Offset,
        error: ResponseError,
    ) -> Result<Matched, Failure> {
        let mut attempts = LEADER_RETRY.begin();
        loop {
            let matched = self.match_records(it, BTreeSet::new()).await?;
            let is_pending = error == ResponseError::OutOfOrderSequenceNumber && matched.next <= from;
            if !is_pending || !attempts.again_after(None).await {
                return Ok(matched);
            }
        }
    }

    async fn append_from(
        &self,
        it: &Returning,
        mut from: Offset,
        sequence: Option<Sequence>,
        is_dry_run: bool,
    ) -> Result<u64, Failure> {
        let (name, number) = &it.partition;
        let reader = self.destination_reader(it);
        let mut repacker = Repacker::new(batch_bytes(it));
        let mut producer = None;
        let mut records = 0;

        while from.as_i64() < it.offsets.end {
            let (batches, end) = reader.batches(from).await?;
            let repacked = batches
                .iter()
                .filter(|batch| batch.base_offset().as_i64() < it.offsets.end)
                .try_for_each(|batch| repacker.add(&DecodedBatch::new(batch)?))
                .and_then(|()| repacker.take());

            for batch in repacked.map_err(|why| reader.damaged(from, why))? {
                records += batch.records() as u64;
                if is_dry_run {
                    continue;
                }
                let producer = match &mut producer {
                    Some(producer) => producer,
                    None => {
                        let new = Producer::new(
                            self.source.with_retry(LEADER_RETRY).topic(name, IfAbsent::Fail).await?,
                        );
                        producer.insert(match sequence {
                            Some(sequence) => new.continuing(*number, sequence),
                            None => new,
                        })
                    }
                };

                let error = match producer
                    .send_repacked([(*number, batch)].into())
                    .await
                    .pop()
                    .map(|it| it.outcome)
                {
                    Some(Outcome::Acknowledged { .. }) => continue,
                    Some(Outcome::Refused(error)) => error,
                    _ => return Err(Failure::Unanswered { at: from }),
                };
                let why = producer.refusal().map_or_else(|| error.to_string(), str::to_owned);
                return Err(Failure::Refused { at: from, error, why });
            }
            from = end;
        }
        Ok(records)
    }
}

/// Whether the refusal shows that the source has another run's batch with this sequence. A new id would duplicate that batch.
fn is_used_by_other_run(refused: Sequence, error: ResponseError) -> bool {
    error == ResponseError::OutOfOrderSequenceNumber && refused.producer >= FIRST_DERIVED_ID
}

/// The size of a batch before compression. A codec can add a little to records that do not compress.
pub(super) fn batch_bytes(it: &Returning) -> usize {
    let limit = it.at_source.as_ref().and_then(|topic| topic.config(&MAX_MESSAGE_BYTES)?.parse().ok());
    limit.unwrap_or(DEFAULT_MAX_BATCH_BYTES).min(DEFAULT_MAX_BATCH_BYTES).saturating_sub(HEADER_BYTES) / 4 * 3
}
