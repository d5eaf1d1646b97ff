//! Where `consume` begins and ends in each partition.

use std::collections::{BTreeMap, VecDeque};

use broker_client::consumer::{Consumer, Fetched};
use broker_client::offsets::{Bounds, OffsetSpec, Target, by_number};
use broker_client::topic::Topic;
use broker_core::record::Isolation;
use flotilla_ops::note;

use super::args::ConsumeArgs;
use super::connect::{Wait, check_partition};
use super::failure::Failure;

/// An offset for each partition.
type Offsets = BTreeMap<i32, i64>;

/// The records that the flags ask for.
pub(super) struct Range {
    pub(super) positions: Offsets,
    /// Empty if the consumer waits for new records.
    pub(super) ends: Offsets,
}

impl Range {
    pub(super) fn of(args: &ConsumeArgs, topic: &mut Topic) -> Result<Self, Failure> {
        args.partition.iter().try_for_each(|partition| check_partition(topic, *partition))?;
        if !args.partition.is_empty() {
            topic.select(&args.partition);
        }
        let firsts = topic.offsets(OffsetSpec::Start).wait()?;
        let ends = topic.offsets(OffsetSpec::end(args.isolation)).wait()?;
        let usual =
            if args.from_beginning || args.group.is_some() { Target::Earliest } else { Target::Latest };
        let start = args.offset.unwrap_or(args.since.map_or(usual, Target::Time));
        if let (None, Target::Offset(offset)) = (args.last, start)
            && let Some(end) = ends.values().max().filter(|end| **end < offset)
        {
            note!(
                "No partition has reached offset {offset} yet, so reading starts at the end. The highest end offset is {end}."
            );
        }
        let bounds = ends.iter().map(|(&number, &end)| {
            (
                (topic.name().to_owned(), number),
                Bounds { start: firsts.get(&number).copied().unwrap_or(0), end },
            )
        });
        let positions = match args.last {
            Some(count) => newest(topic, args.isolation, count as usize, &firsts, &ends)?,
            None => by_number(topic.client().seek(&bounds.collect(), start).wait()?),
        };
        let follows = args.follow || args.last.is_none() && start == Target::Latest;
        Ok(Self { positions, ends: if follows { Offsets::new() } else { ends } })
    }
}

/// The positions from which the partitions together have `count` records.
///
/// Offsets do not count records, because of markers, aborted transactions and compaction. So this reads a window before each
/// end, and doubles it while a partition may have more to add.
fn newest(
    topic: &Topic,
    isolation: Isolation,
    count: usize,
    firsts: &Offsets,
    ends: &Offsets,
) -> Result<Offsets, Failure> {
    // The timestamps and offsets of each partition's last records, and where they were read from.
    let mut tails: BTreeMap<i32, VecDeque<(i64, i64)>> = BTreeMap::new();
    let (mut read_from, mut window) = (ends.clone(), count.div_ceil(ends.len().max(1)) as i64);
    let mut wanted: Vec<i32> = ends.keys().copied().collect();
    let first = |partition: &i32| firsts.get(partition).copied().unwrap_or(0);
    loop {
        let until: Offsets = wanted.iter().map(|at| (*at, read_from[at])).collect();
        let from: Offsets =
            until.iter().map(|(at, until)| (*at, until.saturating_sub(window).max(first(at)))).collect();
        read_from.extend(&from);
        let consumer = Consumer::new(topic.clone(), from).with_isolation(isolation);
        for (partition, mut earlier) in scan(consumer, &until, count)? {
            earlier.extend(tails.remove(&partition).unwrap_or_default());
            tails.insert(partition, earlier);
        }
        let (taken, total) = take_newest(&tails, count);
        let is_used_up =
            |at: &i32| taken.get(at).copied().unwrap_or(0) == tails.get(at).map_or(0, VecDeque::len);
        let has_all = |at: &i32| total == count && taken.get(at) == Some(&count);
        wanted = ends
            .keys()
            .copied()
            .filter(|at| read_from[at] > first(at) && is_used_up(at) && !has_all(at))
            .collect();
        if wanted.is_empty() {
            let start =
                |at| taken.get(at).and_then(|taken| tails[at].get(tails[at].len() - taken)).map(|it| it.1);
            return Ok(ends.iter().map(|(at, end)| (*at, start(at).unwrap_or(*end))).collect());
        }
        window = window.saturating_mul(2);
    }
}

/// The timestamps and offsets of the last `count` records before `until`, in each partition of the consumer.
fn scan(
    mut consumer: Consumer,
    until: &Offsets,
    count: usize,
) -> Result<BTreeMap<i32, VecDeque<(i64, i64)>>, Failure> {
    let mut tails: BTreeMap<i32, VecDeque<_>> = BTreeMap::new();
    loop {
        let mut positions = consumer.positions().clone();
        positions.retain(|partition, position| *position < until[partition]);
        if positions.is_empty() {
            return Ok(tails);
        }
        consumer.assign(positions);
        for fetched in consumer.poll().wait()? {
            let Fetched::Batch(batch) = fetched else { continue };
            let tail = tails.entry(batch.partition).or_default();
            for record in batch.records()? {
                let record = record?;
                if record.offset.as_i64() < until[&batch.partition] {
                    tail.push_back((record.timestamp_ms, record.offset.as_i64()));
                    tail.drain(..tail.len().saturating_sub(count));
                }
            }
        }
    }
}

/// How many records to take from the end of each tail, the newest first, and how many that are in all.
fn take_newest(tails: &BTreeMap<i32, VecDeque<(i64, i64)>>, count: usize) -> (BTreeMap<i32, usize>, usize) {
    let next = |partition: i32, taken: usize| Some((tails[&partition].iter().nth_back(taken)?.0, partition));
    let mut candidates: std::collections::BinaryHeap<_> =
        tails.keys().filter_map(|at| next(*at, 0)).collect();
    let (mut taken, mut total) = (BTreeMap::new(), 0);
    while total < count
        && let Some((_, partition)) = candidates.pop()
    {
        let of_partition = taken.entry(partition).or_default();
        (*of_partition, total) = (*of_partition + 1, total + 1);
        candidates.extend(next(partition, *of_partition));
    }
    (taken, total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_records_are_a_suffix_of_each_partition() {
        let tails = BTreeMap::from([
            (0, [(1, 0), (9, 1), (5, 2)].into()),
            (1, [(4, 0), (6, 1)].into()),
            (2, [].into()),
        ]);
        assert_eq!(take_newest(&tails, 3), (BTreeMap::from([(0, 2), (1, 1)]), 3));
        assert_eq!(take_newest(&tails, 9), (BTreeMap::from([(0, 3), (1, 2)]), 5));
    }
}
