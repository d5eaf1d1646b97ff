//! What consumers of a compacted partition may rely on (X10).
//!
//! A read returns original records at their offsets. It lacks one only if that is below the log start, has a committed
//! successor, has no key, is an expired tombstone, is aborted or is a marker. A record that is gone never returns.

use std::collections::BTreeMap;
use std::ops::Range;

use broker_core::partition::{BeginPass, Keep};
use broker_core::record::{Batch, BatchHeader, Batches, Content, Offset, contents};
use bytes::Bytes;

use super::{Verdict, demand};
use crate::invariant::Invariant;

/// What a record is to a consumer with `read_committed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Visible,
    /// Its transaction has not ended.
    Open,
    /// By the marker at this offset.
    Aborted(usize),
    Marker,
}

/// A record in the committed log.
#[derive(Debug)]
struct Record {
    original: Content,
    fate: Fate,
    /// When the first pass that covered it ended, in milliseconds.
    covered_at: Option<i64>,
    /// The version of the partition from which on it is gone.
    removed_in: Option<u64>,
}

/// Every record that a partition ever had, and what the passes of its cleaners have done to them.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    delete_retention_ms: i64,
    /// By offset.
    records: Vec<Record>,
    /// The last visible offset of each key.
    newest: BTreeMap<Bytes, usize>,
    start: usize,
    /// The last pass that has begun, and its next offset while it runs.
    pass: Option<(BeginPass, Option<usize>)>,
    /// The size of all chunks that took effect. It names a version of the partition, because no chunk is empty.
    version: u64,
    /// The true time at which each step was made, by its operation.
    made_at: BTreeMap<u64, i64>,
    pub(crate) expired_tombstones: u64,
    /// How many passes have ended with an aborted record.
    pub(crate) aborted_at_limit: u64,
}

pub(crate) fn records_of(batches: &Bytes) -> Result<Vec<Content>, String> {
    let mut all = Vec::new();
    for batch in Batches::new(batches.clone()) {
        let batch =
            batch.and_then(|batch| batch.check_crc().map(|()| batch)).map_err(|why| why.to_string())?;
        let records: Result<Vec<_>, _> = contents(&batch, u64::MAX).and_then(Iterator::collect);
        all.extend(records.map_err(|why| why.to_string())?);
    }
    Ok(all)
}

fn at(offset: Offset) -> usize {
    offset.as_i64() as usize
}

impl Ledger {
    pub(super) fn new(delete_retention_ms: u64) -> Self {
        Self { delete_retention_ms: delete_retention_ms as i64, ..Self::default() }
    }

    /// What all replicas must say of themselves: their version, and whether a pass is running.
    pub(super) fn view(&self) -> (u64, bool) {
        (self.version, self.is_running())
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.pass, Some((_, Some(_))))
    }

    /// A step that a cleaner has made at this time is proposed as this operation.
    pub(crate) fn proposed(&mut self, operation: u64, made_ms: i64) {
        self.made_at.insert(operation, made_ms);
    }

    /// When the step of this operation was made. The tombstones of a pass count from its last step.
    pub(crate) fn made_ms(&self, operation: u64) -> i64 {
        self.made_at.get(&operation).copied().unwrap_or(0)
    }

    pub(super) fn appended(&mut self, batch: &Bytes) -> Verdict {
        let (header, first) = (BatchHeader::parse(batch).map_err(|why| why.to_string())?, self.records.len());
        let fate = if header.is_control() { Fate::Marker } else { Fate::Open };
        let record = |original| Record { original, fate, covered_at: None, removed_in: None };
        self.records.extend(records_of(batch)?.into_iter().map(record));
        if !header.is_transactional() {
            self.decided(first..self.records.len(), true, first);
        }
        Ok(())
    }

    /// The marker at an offset ends the transaction of these records.
    pub(super) fn decided(&mut self, offsets: Range<usize>, commit: bool, marker: usize) {
        for offset in offsets {
            let record = &mut self.records[offset];
            record.fate = if commit { Fate::Visible } else { Fate::Aborted(marker) };
            if let Some(key) = record.original.key.clone().filter(|_| commit) {
                let newest = self.newest.entry(key).or_default();
                *newest = offset.max(*newest);
            }
        }
    }

    /// From the log start to the high watermark.
    pub(crate) fn offsets(&self) -> Range<Offset> {
        Offset::new(self.start as i64)..Offset::new(self.records.len() as i64)
    }

    /// The record at an offset, if a consumer with this isolation may ever have seen it.
    pub(crate) fn original(&self, offset: Offset, reads_committed: bool) -> Option<&Content> {
        let Record { original, fate, .. } = self.records.get(at(offset))?;
        (*fate == Fate::Visible || !reads_committed && *fate != Fate::Marker).then_some(original)
    }

    /// Whether such a consumer will never get a record at this offset from a current replica.
    pub(super) fn is_gone(&self, offset: Offset, reads_committed: bool) -> bool {
        let is_hidden = |record: &Record| match record.fate {
            Fate::Marker => true,
            Fate::Aborted(_) if reads_committed || record.covered_at.is_some() => true,
            _ => record.removed_in.is_some(),
        };
        at(offset) < self.start || self.records.get(at(offset)).is_some_and(is_hidden)
    }

    /// Whether a pass that has ended has covered this offset. For a mutant.
    pub(crate) fn is_cleaned(&self, offset: Offset) -> bool {
        self.records[at(offset)].covered_at.is_some()
    }

    /// Whether the record is aborted by a marker above the limit of the last pass. For a mutant.
    pub(crate) fn is_aborted_above_limit(&self, offset: Offset) -> bool {
        let limit = self.pass.map_or(0, |(pass, _)| at(pass.limit));
        matches!(self.records[at(offset)].fate, Fate::Aborted(marker) if marker >= limit)
    }

    pub(super) fn started_at(&mut self, start: usize) {
        self.start = start;
        if let Some((pass, next)) = &mut self.pass {
            *next = next.map(|next| next.max(start)).filter(|next| *next < at(pass.limit));
        }
    }

    pub(super) fn begun(&mut self, pass: BeginPass) {
        let (number, limit) = self.pass.map_or((0, 0), |(last, _)| (last.number, at(last.limit)));
        if !self.is_running() && pass.number == number + 1 && at(pass.limit) >= limit.max(self.start + 1) {
            self.pass = Some((pass, Some(self.start)));
        }
    }

    pub(super) fn kept(&mut self, operation: u64, keep: Keep, chunk: &Bytes) -> Verdict {
        let (from, to) = (at(keep.from), at(keep.to));
        let Some((pass, _)) =
            self.pass.filter(|(pass, next)| pass.number == keep.pass && *next == Some(from))
        else {
            return Ok(());
        };
        let now = self.made_ms(operation);
        let limit = at(pass.limit);
        self.version += chunk.len() as u64;
        self.pass = Some((pass, (to < limit).then_some(to)));
        let mut kept = records_of(chunk)?.into_iter().peekable();
        for offset in from..to {
            let Record { original, fate, covered_at, removed_in } = &self.records[offset];
            demand!(*fate != Fate::Open, "cleans {original:?}, whose transaction is open");
            if let Some(found) = kept.next_if(|found| at(found.offset) == offset) {
                // A marker takes the place of an aborted record at the end of a pass.
                let is_aborted = matches!(fate, Fate::Aborted(_));
                demand!(
                    (found == *original) != is_aborted,
                    "keeps {original:?}, which is {fate:?}, as {found:?}"
                );
                demand!(
                    *fate == Fate::Visible || offset + 1 == limit,
                    "keeps {original:?}, which is {fate:?}"
                );
                self.aborted_at_limit += u64::from(is_aborted);
                demand!(removed_in.is_none(), "has brought back {original:?}");
            } else if removed_in.is_none() {
                demand!(offset + 1 < limit, "has removed the last record of a pass: {original:?}");
                let newest = original.key.as_ref().and_then(|key| self.newest.get(key));
                if *fate == Fate::Visible && newest == Some(&offset) {
                    demand!(original.value.is_none(), "has removed the last value of its key: {original:?}");
                    let is_expired = covered_at.is_some_and(|at| now - at > self.delete_retention_ms);
                    demand!(
                        is_expired,
                        "removes {original:?} at {now} ms; its first pass ended at {covered_at:?}"
                    );
                    self.expired_tombstones += 1;
                }
                self.records[offset].removed_in = Some(self.version);
            }
        }
        demand!(kept.peek().is_none(), "keeps {:?} among the offsets {from}..{to}", kept.peek());
        if to == limit { self.finished(limit, now) } else { Ok(()) }
    }

    /// A finished pass leaves one record of each key, and only its last one may have none. Otherwise an old value would outlive its tombstone.
    fn finished(&mut self, limit: usize, now: i64) -> Verdict {
        let mut later = BTreeMap::new();
        for Record { original, fate, covered_at, removed_in } in
            self.records[self.start..limit].iter_mut().rev()
        {
            covered_at.get_or_insert(now);
            let key = original.key.clone().filter(|_| *fate == Fate::Visible);
            let successor = key.and_then(|key| later.insert(key, original.offset));
            demand!(successor.is_none() || removed_in.is_some(), "keeps {original:?} beside {successor:?}");
            let may_stay = original.key.is_some() || at(original.offset) + 1 == limit;
            demand!(may_stay || removed_in.is_some(), "keeps {original:?}, which has no key");
        }
        Ok(())
    }

    /// A replica with this version has read these batches, from an offset below its high watermark.
    pub(crate) fn read(&self, version: u64, from: usize, batches: &[Bytes]) -> Verdict {
        let mut found = records_of(&batches.concat().into())?;
        found.retain(|record| at(record.offset) >= from);
        let is_there = |record: &&Record| record.removed_in.is_none_or(|removed| removed > version);
        let expected = self.records[from..].iter().filter(is_there).map(|record| &record.original);
        let expected: Vec<&Content> = expected.take(found.len().max(1)).collect();
        let offsets = |records: &[&Content]| records.iter().map(|it| it.offset).collect::<Vec<_>>();
        let found: Vec<&Content> = found.iter().collect();
        let is_same = |(found, expected): (&&Content, &&Content)| {
            found == expected || matches!(self.records[at(expected.offset)].fate, Fate::Aborted(_))
        };
        demand!(
            offsets(&found) == offsets(&expected) && found.iter().zip(&expected).all(is_same),
            "reads {:?} from {from} on, and has {:?}",
            offsets(&found),
            offsets(&expected)
        );
        Ok(())
    }

    /// A restore has made a partition with these offsets and records (X29).
    pub(crate) fn restored(&self, offsets: Range<Offset>, restored: &BTreeMap<Offset, Content>) -> Verdict {
        demand!(
            at(offsets.start) <= self.start,
            "is restored from offset {} on, but starts at {}",
            offsets.start,
            self.start
        );
        // The last record of each key, and the last restored one.
        let mut keys: BTreeMap<&Bytes, (&Content, Option<&Content>)> = BTreeMap::new();
        for Record { original, fate, removed_in, .. } in &self.records[at(offsets.start)..at(offsets.end)] {
            let found = restored.get(&original.offset);
            let is_visible = *fate == Fate::Visible;
            demand!(
                found.is_none_or(|it| it == original && is_visible),
                "restores {found:?} for {original:?}, which is {fate:?}"
            );
            let is_gone = removed_in.is_some() || at(original.offset) < self.start;
            demand!(found.is_some() || !is_visible || is_gone, "is restored without {original:?}");
            if let Some(key) = original.key.as_ref().filter(|_| is_visible) {
                keys.insert(key, (original, found.or(keys.get(key).and_then(|(_, before)| *before))));
            }
        }
        for (last, found) in keys.into_values().filter(|(last, found)| Some(*last) != *found) {
            demand!(
                found.is_none_or(|it| it.value.is_none()),
                "revives {found:?}, which {last:?} has replaced"
            );
            demand!(
                last.value.is_none() || at(last.offset) < self.start,
                "is restored without {last:?} and its successor"
            );
        }
        Ok(())
    }

    /// A consumer with `read_committed` has fetched from a replica with this version, below its last stable offset. The
    /// batches ended at `end`, and it has passed these to its application.
    pub(crate) fn read_committed(
        &self,
        version: u64,
        from: Offset,
        end: Option<Offset>,
        shown: &[Batch],
    ) -> Result<(), (Invariant, String)> {
        let end =
            end.ok_or((Invariant::X13, format!("reads nothing at {from}, below its last stable offset")))?;
        let bytes: Vec<u8> = shown.iter().flat_map(|batch| batch.bytes().iter().copied()).collect();
        let found = records_of(&bytes.into()).map_err(|seen| (Invariant::X10, seen))?;
        let mut found = found.iter().filter(|record| record.offset >= from).peekable();
        for Record { original, fate, removed_in, .. } in &self.records[at(from)..at(end)] {
            let is_there = removed_in.is_none_or(|removed| removed > version);
            let found = found.next_if(|found| found.offset == original.offset);
            if *fate == Fate::Open || found != (is_there && *fate == Fate::Visible).then_some(original) {
                let invariant = if *fate == Fate::Open { Invariant::X12 } else { Invariant::X13 };
                return Err((invariant, format!("shows {found:?} for {original:?}, which is {fate:?}")));
            }
        }
        Ok(())
    }
}
