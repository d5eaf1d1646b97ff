//! Compares a compacted partition by key, and deletes the keys whose tombstones have expired in the destination.
//!
//! A key is deleted only if the destination has had its last record, and nothing but compaction can have removed that
//! record. Every other difference is reported.

use std::collections::BTreeSet;

use broker_client::IfAbsent;
use broker_client::offsets::OffsetSpec;
use broker_client::producer::{Outcome, Producer};
use broker_core::link::RecordDigest;
use broker_core::record::builder::NewRecord;
use broker_core::record::{DecodedBatch, Offset, now_ms};
use bytes::Bytes;
use flotilla_ops::table::count;
use manager_metadata::configs::table::{CLEANUP_POLICY, RETENTION_MS};

use super::CopiedBack;
use super::append::batch_bytes;
use super::producers::Role;
use super::records::{Failure, Matched, Records, Written};
use super::table::{Last, Table};
use super::topics::Returning;
use crate::inventory::Topic;
use crate::link::Link;
use crate::reader::{LEADER_RETRY, Reader};
use crate::report::Kind;

/// How many keys one pass over a partition compares. Each takes about 100 bytes.
const KEYS_AT_ONCE: usize = 1_000_000;

/// The keys that differ.
#[derive(Default)]
struct Compared {
    /// How many the destination has deleted.
    deleted: u64,
    /// How many differ for another or an unknown reason.
    others: u64,
    /// The cluster and the offset of a record with one of the other keys.
    example: Option<(&'static str, i64)>,
}

impl Link {
    /// Call this after the records have gone back, or in a dry run.
    pub(super) async fn return_keys(
        &self,
        it: &Returning,
        matched: &Matched,
        is_dry_run: bool,
        result: &mut CopiedBack,
    ) {
        let (name, number) = &it.partition;
        let outcome = async {
            let compared = self.compare_keys(it, matched, !is_dry_run).await?;
            if compared.deleted > 0 {
                *result.deleted_keys.entry(name.clone()).or_default() += compared.deleted;
                if !is_dry_run && self.compare_keys(it, matched, false).await?.deleted > 0 {
                    return Err(Failure::NotDeleted("the source still returns their values".to_owned()));
                }
            }
            Ok(compared)
        };

        let text = match outcome.await {
            Ok(Compared { example: None, .. }) => return,
            Ok(Compared { others, example: Some((cluster, offset)), .. }) => format!(
                "{name}/{number} differs in the last value of {}, such as the key at offset {offset} of the {cluster} \
                 cluster. If you accept this difference, deleted keys or old values may come back",
                count(others, "key")
            ),
            Err(why) => format!("{name}/{number} may still contain deleted keys at the source: {why}"),
        };
        result.report.add(Kind::Contents, name, text);
    }

    async fn compare_keys(
        &self,
        it: &Returning,
        matched: &Matched,
        may_delete: bool,
    ) -> Result<Compared, Failure> {
        let mut compared = Compared::default();
        let Some(topic) = it.at_source.as_ref().filter(|_| it.exists) else { return Ok(compared) };
        let mut has_same_history = None;

        let mut next = Some(Table::new(KEYS_AT_ONCE));
        while let Some(mut table) = next {
            self.fill(&mut table, it, topic, matched).await?;
            next = table.rest();

            let mut deleted = BTreeSet::new();
            for row in table.into_differences() {
                let example = match (row.source, row.destination) {
                    // The record has yet to go back.
                    (_, Some(last)) if last.offset >= matched.next.as_i64() => continue,
                    (_, Some(last)) => ("destination", last.offset),
                    (Some(last), None) => ("source", last.offset),
                    (None, None) => continue,
                };

                // A record's offset in the destination is not lower than its offset at the source, unless foreign
                // records precede it there.
                let (_, offset) = example;
                let earliest = if matched.foreign.is_some() { offset.min(it.cutover) } else { offset };
                let was_compacted = row.destination.is_none() && !it.has_gaps && earliest >= it.start;
                if was_compacted && has_same_history.is_none() {
                    has_same_history = Some(!self.shared_history(it, topic).await?.has_conflict);
                }

                if was_compacted && has_same_history == Some(true) {
                    deleted.insert(offset);
                } else {
                    compared.others += 1;
                    compared.example.get_or_insert(example);
                }
            }

            compared.deleted += deleted.len() as u64;
            if may_delete && !deleted.is_empty() {
                self.delete_keys(it, &self.source_reader(it, topic), deleted).await?;
            }
        }
        Ok(compared)
    }

    /// Reads the whole partition in both clusters.
    async fn fill(
        &self,
        table: &mut Table,
        it: &Returning,
        topic: &Topic,
        matched: &Matched,
    ) -> Result<(), Failure> {
        let last = |record: RecordDigest, is_excused| Last {
            offset: record.offset.as_i64(),
            content: record.content,
            is_tombstone: record.is_tombstone,
            is_excused,
        };
        let at_source = self.source_offsets(it).await?;
        let expired_before = expired_before(topic);

        let mut records = Records::new(self.source_reader(it, topic), at_source.clone());
        while let Some(Written { record, sequence, .. }) = records.take().await? {
            let Some(key) = record.key else { continue };
            let offset = record.offset.as_i64();
            let is_foreign = offset >= it.cutover && !matched.is_own(it, sequence.producer);
            let is_expired = offset < it.start && record.timestamp_ms < expired_before;
            table.update(key, |row| row.source = Some(last(record, is_foreign || is_expired)));
        }

        let mut records = Records::new(self.destination_reader(it), it.start..it.offsets.end);
        while let Some(Written { record, .. }) = records.take().await? {
            let Some(key) = record.key else { continue };
            let is_expired = record.offset.as_i64().min(it.cutover) < at_source.start;
            table.update(key, |row| row.destination = Some(last(record, is_expired)));
        }
        Ok(())
    }

    /// Appends a tombstone for the key of each of these records of the source.
    async fn delete_keys(
        &self,
        it: &Returning,
        reader: &Reader,
        mut offsets: BTreeSet<i64>,
    ) -> Result<(), Failure> {
        // A key also seems absent if a newer record has replaced it during the comparison.
        let ends = self
            .destination
            .offsets(std::slice::from_ref(&it.partition), OffsetSpec::End)
            .await
            .complete()?;
        if ends[&it.partition] > it.offsets.end {
            return Err(Failure::NotDeleted("the destination cluster is still receiving records".to_owned()));
        }

        let (name, number) = &it.partition;
        let topic = self.source.with_retry(LEADER_RETRY).topic(name, IfAbsent::Fail).await?;
        let sequence = Role::Deletes.first_sequence(it, (&offsets, now_ms()));
        let mut producer = Producer::new(topic).continuing(*number, sequence);

        while let Some(from) = offsets.first().copied().map(Offset::new) {
            let (batches, end) = reader.batches(from).await?;
            let mut tombstones = Vec::new();
            let read = batches.iter().try_for_each(|batch| {
                DecodedBatch::new(batch)?.for_each(|record| {
                    if offsets.contains(&record.offset.as_i64()) {
                        let key = record.key.map(Bytes::copy_from_slice);
                        tombstones.push(NewRecord { key, ..NewRecord::default() });
                    }
                })
            });
            read.map_err(|why| reader.damaged(from, why))?;
            offsets = offsets.split_off(&end.as_i64());

            let largest = tombstones.iter().map(NewRecord::size).max().unwrap_or(1);
            for batch in tombstones.chunks((batch_bytes(it) / largest).max(1)) {
                let why = match producer
                    .send([(*number, batch.to_vec())].into())
                    .await
                    .pop()
                    .map(|it| it.outcome)
                {
                    Some(Outcome::Acknowledged { .. }) => continue,
                    Some(Outcome::Refused(error)) => format!("the source rejected the tombstones: {error}"),
                    _ => "the source did not acknowledge the tombstones".to_owned(),
                };
                return Err(Failure::NotDeleted(why));
            }
        }
        Ok(())
    }
}

/// The time before which records await their deletion by retention.
fn expired_before(topic: &Topic) -> i64 {
    let deletes = topic.config(&CLEANUP_POLICY).is_some_and(|policy| policy.contains("delete"));
    let retention_ms = topic.config(&RETENTION_MS).and_then(|ms| ms.parse::<i64>().ok());
    retention_ms.filter(|ms| deletes && *ms >= 0).map_or(i64::MIN, |ms| now_ms().saturating_sub(ms))
}
