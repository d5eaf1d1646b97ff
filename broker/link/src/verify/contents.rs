//! Reads partitions in both clusters, and lets [`Comparison`] compare their records.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use broker_client::{Error, TopicPartition};
use broker_core::link::{Comparison, LinkState, LinkStop, MismatchKind, Mismatches, Side};
use broker_core::record::Offset;
use flotilla_ops::table::count;
use futures_util::future::{OptionFuture, join};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, interval_at};
use uuid::Uuid;

use super::Depth;
use super::offsets::{Copies, located};
use crate::diff::{Pair, TopicDiff};
use crate::link::Link;
use crate::pacer::Pacer;
use crate::reader::{LEADER_RETRY, Reader};
use crate::report::{Difference, Kind, Report};
use crate::requests::{Partition, is_out_of_range};

/// How many partitions are compared at a time. Each holds a megabyte of each side, and up to 13 MB of keys.
const PARTITIONS_AT_ONCE: usize = 8;
/// How often a comparison shows its progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// How many offsets before the end of a copy decide whether the source has replaced records.
const LAST_OFFSETS: i64 = 1_000;

/// The two logs of one partition.
pub(crate) struct Logs([Reader; 2]);

impl Logs {
    /// Compares these offsets. `advance` gets the number of offsets that are done since its last call.
    async fn compare(
        &self,
        range: Range<i64>,
        is_compacted: bool,
        advance: impl Fn(u64),
    ) -> Result<(u64, Mismatches), Error> {
        let mut done = Offset::new(range.start);
        let mut comparison = Comparison::new(done..Offset::new(range.end), is_compacted);
        let mut attempts = LEADER_RETRY.begin();

        loop {
            let wanted = [Side::Source, Side::Destination].map(|side| comparison.wanted(side));
            let Some(position) = wanted.into_iter().flatten().min() else { return Ok(comparison.finish()) };
            let fetch = |side: usize| OptionFuture::from(wanted[side].map(|from| self.0[side].fetch(from)));
            let (source, copy) = join(fetch(0), fetch(1)).await;

            let has_advanced = match (source.transpose(), copy.transpose()) {
                (Ok(source), Ok(copy)) => {
                    comparison.take([source, copy]).map_err(|why| self.0[0].damaged(position, why))?
                }
                (Err(error), _) | (_, Err(error)) if is_out_of_range(&error) => {
                    let start = self.0[0].start().await?.max(self.0[1].start().await?);
                    if start <= position {
                        return Err(error);
                    }
                    comparison.skip_to(start);
                    true
                }
                (Err(error), _) | (_, Err(error)) => return Err(error),
            };

            if has_advanced {
                attempts = LEADER_RETRY.begin();
            } else if !attempts.again_after(None).await {
                return Err(self.0[0].stalled(position));
            }
            advance(comparison.position().since(done));
            done = done.max(comparison.position());
        }
    }

    /// The first of the last offsets before `end` at which the logs differ.
    pub(crate) async fn last_mismatch(&self, end: i64, is_compacted: bool) -> Result<Option<Offset>, Error> {
        let (_, found) = self.compare((end - LAST_OFFSETS).max(0)..end, is_compacted, |_| ()).await?;
        Ok(found.ranges.first().map(|(_, range)| Offset::new(*range.start())))
    }
}

impl Link {
    /// `ids` are those of the topic at the source and in the destination.
    pub(crate) fn logs(&self, partition: &TopicPartition, ids: [Uuid; 2], is_linked: bool) -> Logs {
        let source = Reader::new(&self.source, &self.pacer, partition, ids[0]);
        let copy = Reader::new(&self.destination, &Pacer::default(), partition, ids[1]);
        Logs([source, if is_linked { copy.including_unstable() } else { copy }])
    }

    /// Decides whether a source that no longer shows the last copied batch has replaced records.
    pub(crate) async fn compare_last_records(
        &self,
        partition: &Partition,
        state: &LinkState,
    ) -> Result<Option<LinkStop>, Error> {
        let logs = self.logs(&partition.key(), [partition.topic.source_id, partition.topic.id], true);
        let mismatch = logs.last_mismatch(state.end.as_i64(), false).await?;
        Ok(mismatch.map(|from| LinkStop::Diverged { from }))
    }

    /// Returns how many records are equal.
    pub(super) async fn check_contents(
        &self,
        diff: &TopicDiff,
        copies: &Copies,
        depth: Depth,
        report: &mut Report,
    ) -> u64 {
        let jobs: Vec<_> = copies
            .iter()
            .filter_map(|(at, copy)| Some((at, copy.shared, pair_to_read(diff, &at.0, depth)?)))
            .collect();
        let total: u64 =
            jobs.iter().map(|(_, shared, _)| shared.records().unsigned_abs()).fold(0, u64::saturating_add);
        let done = Cell::new(0_u64);

        let comparisons = stream::iter(jobs).map(async |(partition, shared, Pair { source, copy })| {
            let logs = self.logs(partition, [source.id, copy.id], copy.source().is_some());
            let is_compacted = source.is_compacted() || copy.is_compacted();
            let advance = |offsets| done.set(done.get().saturating_add(offsets));
            (partition, is_compacted, logs.compare(shared.start..shared.end, is_compacted, advance).await)
        });
        let mut comparisons = comparisons.buffer_unordered(PARTITIONS_AT_ONCE);
        let mut ticks = interval_at(Instant::now() + PROGRESS_EVERY, PROGRESS_EVERY);

        let mut records = 0;
        let mut found = Vec::new();
        loop {
            tokio::select! {
                next = comparisons.next() => match next {
                    Some((partition, is_compacted, Ok((equal, mismatches)))) => {
                        records += equal;
                        found.extend(difference(partition, &mismatches, is_compacted).map(|it| (partition, it)));
                    }
                    Some((partition, _, Err(error))) => {
                        found.push((partition, located(Kind::Contents, partition, &format!("its records cannot be compared: {error}"))));
                    }
                    None => break,
                },
                _ = ticks.tick() => {
                    let percent = u128::from(done.get()) * 100 / u128::from(total.max(1));
                    self.notes.say(&format!("Compared {} of {total} offsets ({percent} %).", done.get()));
                }
            }
        }

        found.sort_by_key(|(partition, _)| *partition);
        report.extend(found.into_iter().map(|(_, difference)| difference));
        records
    }
}

/// The topic, if a comparison of this depth reads it. A promoted topic without a verified origin is always read.
fn pair_to_read<'a>(diff: &'a TopicDiff, name: &str, depth: Depth) -> Option<&'a Pair> {
    if let Some(promoted) = diff.promoted.get(name) {
        return (depth == Depth::Full || !promoted.is_verified).then_some(&promoted.pair);
    }
    let pair = diff.linked.get(name)?;
    (depth == Depth::Full || (depth == Depth::Compacted && pair.source.is_compacted())).then_some(pair)
}

fn difference(partition: &TopicPartition, found: &Mismatches, is_compacted: bool) -> Option<Difference> {
    let named = found.ranges.iter().map(|(kind, range)| {
        let offsets = match range.clone().into_inner() {
            (first, last) if first == last => format!("offset {first}"),
            (first, last) => format!("offsets {first} to {last}"),
        };
        match kind {
            MismatchKind::Only(Side::Source) => format!("{offsets} only at the source"),
            MismatchKind::Only(Side::Destination) => format!("{offsets} only in the copy"),
            MismatchKind::Altered => format!("{offsets} with different contents"),
        }
    });
    let mut named: Vec<String> = named.collect();
    if found.ranges.iter().map(|(_, range)| range.clone().count() as u64).sum::<u64>() < found.count {
        named.push("and more".to_owned());
    }

    let subject = if is_compacted {
        format!("the last value of {}", count(found.count, "key"))
    } else {
        count(found.count, "record")
    };
    let why = format!(
        "the clusters differ in {subject}: {}. Delete the copy of the topic to copy it again",
        named.join(", ")
    );
    (found.count > 0).then(|| located(Kind::Contents, partition, &why))
}
