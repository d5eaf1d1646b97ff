//! Compares the cleaner with a plain map, while records arrive, leaders change and retention deletes.

use proptest::prelude::*;

use super::*;
use crate::record::{Located, first_from};

#[derive(Clone, Debug)]
enum Event {
    /// Keys, whether each record is a tombstone, and their timestamps; and the codec.
    Write(Vec<(u8, bool, i64)>, i16),
    /// The pass goes on for so many steps.
    Clean(usize),
    FailOver,
    Delete(u32),
    Wait,
}

fn event() -> impl Strategy<Value = Event> {
    let records = proptest::collection::vec((0u8..30, prop::bool::weighted(0.2), 0i64..50), 1..6);
    prop_oneof![
        10 => (records, prop_oneof![9 => Just(0), 1 => 0i16..5]).prop_map(|(records, codec)| Event::Write(records, codec)),
        6 => (0usize..8).prop_map(Event::Clean),
        1 => Just(Event::FailOver),
        1 => (0u32..8).prop_map(Event::Delete),
        1 => Just(Event::Wait),
    ]
}

/// The last record of each key, with its offset.
fn table(records: &[Content]) -> BTreeMap<&Option<Bytes>, &Content> {
    let mut table: BTreeMap<_, _> = records.iter().map(|record| (&record.key, record)).collect();
    table.retain(|_, record| record.value.is_some());
    table
}

/// Searches by time as ListOffsets does.
fn search(replica: &Replica, timestamp: i64) -> Option<Located> {
    let (start, mut from) = (replica.view().log_start, replica.view().log_start);
    loop {
        let range = replica.state.block_from(from, timestamp)?;
        let batch = Batches::new(replica.read(range.start.max(from), 1)?.remove(0)).next()?.ok()?;
        match first_from(&batch, start, timestamp) {
            Some(found) => return Some(found),
            None => from = batch.end_offset(),
        }
    }
}

proptest! {
    #[test]
    fn a_consumer_always_builds_the_table_that_the_producers_have_written(
        events in proptest::collection::vec(event(), 1..60),
        (map_keys, chunk_bytes, merge_bytes) in (1usize..12, 1usize..300, 0usize..100),
        (read_bytes, timestamp) in (1usize..500, 0i64..52),
    ) {
        let mut replica = Replica::new();
        replica.tuning = Tuning { map_keys, chunk_bytes, merge_bytes, ..replica.tuning };
        let (mut written, mut running): (Vec<Content>, Option<(Job, Pass)>) = (Vec::new(), None);
        for event in events {
            match event {
                Event::Write(records, attributes) => {
                    let end = replica.view().high_watermark;
                    let record = |(key, is_tombstone, timestamp): (u8, bool, i64)| {
                        let value = (!is_tombstone).then(|| end.to_string().into());
                        Keyed { key: Some(vec![key]), value, timestamp, header: Some(vec![key]) }
                    };
                    let records: Vec<Keyed> = records.into_iter().map(record).collect();
                    replica.propose(sample::keyed(&Sample { attributes, ..Sample::default() }, &records));
                    written.extend(replica.records_from(end, 1));
                }
                Event::Clean(steps) => {
                    running = running.or_else(|| replica.begin());
                    for _ in 0..steps {
                        let Some((_, pass)) = &mut running else { break };
                        match replica.next_step(pass) {
                            Ok(step) => drop(replica.propose(step)),
                            Err(result) => running = result.map(|_| None).unwrap(),
                        }
                    }
                }
                Event::FailOver => {
                    replica.fail_over();
                    running = None;
                }
                Event::Delete(count) => replica.start_at(replica.view().log_start.plus(count).as_i64()),
                Event::Wait => replica.now += 2 * DAY_MS,
            }
            let start = replica.view().log_start;
            written.retain(|record| record.offset >= start);
            let read = replica.records_from(start, read_bytes);
            prop_assert_eq!(table(&read), table(&written));
            prop_assert_eq!(read.last(), written.last());
            let first = read.iter().find(|record| record.timestamp_ms >= timestamp);
            prop_assert_eq!(search(&replica, timestamp).map(|it| it.offset), first.map(|it| it.offset));
            if let Some(latest) = replica.state.latest().filter(|it| Some(*it) == replica.state.latest_from(start)) {
                let batch = Batches::new(replica.read(latest, 1).unwrap().remove(0)).next().unwrap().unwrap();
                prop_assert_eq!(Some(batch.header().max_timestamp), read.iter().map(|it| it.timestamp_ms).max());
            }
        }
        for _ in 0..4 {
            replica.try_clean().transpose().unwrap();
            replica.now += 2 * DAY_MS;
        }
        let mut expected: Vec<&Content> = table(&written).into_values().collect();
        expected.extend(written.last().filter(|last| last.value.is_none()));
        expected.sort_by_key(|record| record.offset);
        let read = replica.records_from(replica.view().log_start, read_bytes);
        prop_assert_eq!(read.iter().collect::<Vec<_>>(), expected);
        prop_assert!(replica.due().is_none());
    }
}
