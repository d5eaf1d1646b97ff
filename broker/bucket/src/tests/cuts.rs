//! Which cut a restore chooses.

use broker_core::cut::{CutId, PartitionCut};

use super::*;
use crate::state::{BrokerState, Catalog, CatalogCut, CatalogTopic, Committed, Stamp, StoredCut, Writer};

fn offsets(offset: i64) -> Vec<Committed> {
    let offset = Offset::new(offset);
    vec![Committed { topic: uuid::Uuid::nil(), partition: 0, offset, metadata: String::new() }]
}

/// The partition ends at `end`, and the transactional group has the same offset.
fn taken(end: i64) -> Option<CatalogCut> {
    Some(CatalogCut::Taken(StoredCut {
        id: CutId { epochs: 1, commits: end.unsigned_abs() },
        partitions: [(GROUP, PartitionCut { end: Offset::new(end), ..PartitionCut::default() })].into(),
        offsets: [("transactional".to_owned(), offsets(end))].into(),
        ..StoredCut::default()
    }))
}

/// A bucket with one round for each cut, at the times 10, 20 and so on. Both groups have read up to the time of a
/// round, and the objects end at offset 25.
fn bucket(cuts: Vec<Option<CatalogCut>>) -> ClusterFolder {
    let folder = Arc::new(MemoryStore::default()).folder();
    for (tick, cut) in (1..).zip(cuts) {
        let time_ms = 10 * tick as i64;
        let stamp = Stamp { tick: Some(tick), time_ms };

        let entry = PartitionEntry {
            end: Offset::new(25),
            copied_end: Some(Offset::new(3)),
            complete_ms: Some(time_ms),
            complete_tick: Some(tick - 1),
            ..PartitionEntry::default()
        };
        let groups = ["plain", "transactional"].map(|name| (name.to_owned(), offsets(time_ms)));
        let coordinators = [(COORDINATOR, groups.into())].into();
        let state =
            BrokerState { partitions: [(GROUP, entry)].into(), coordinators, ..BrokerState::default() };
        at_once(folder.write_state(Writer::Broker(1), stamp, 0, &state)).unwrap();

        let topic =
            CatalogTopic { name: "orders".into(), partitions: vec![GROUP], ..CatalogTopic::default() };
        let catalog = Catalog {
            topics: vec![topic],
            coordinators: vec![COORDINATOR],
            complete_tick: Some(tick - 1),
            cut,
            ..Catalog::default()
        };
        at_once(folder.write_state(Writer::Catalog, stamp, 1, &catalog)).unwrap();
    }
    folder
}

/// The end of the cut, the offsets of the transactional and the plain group, and the recovery point.
fn restored(folder: &ClusterFolder, choice: Choice) -> (Option<i64>, [i64; 2], i64) {
    let timeline = at_once(Timeline::read(folder.clone())).unwrap();
    let backup = at_once(Backup::open(&timeline, &choice)).unwrap().unwrap();

    let cut = backup.extent(&backup.catalog.topics[0], GROUP).cut;
    let offsets =
        ["transactional", "plain"].map(|group| backup.positions.committed[group][0].offset.as_i64());
    (cut.map(|cut| cut.end.as_i64()), offsets, backup.point_ms)
}

#[test]
fn a_restore_takes_the_newest_cut_that_the_objects_reach_and_other_positions_from_before_it() {
    let failed = Some(CatalogCut::Failed("no leader".to_owned()));
    let folder = bucket(vec![taken(5), taken(12), taken(24), failed, taken(26)]);

    assert_eq!(restored(&folder, Choice::default()), (Some(24), [24, 20], 30));
    assert_eq!(
        restored(&folder, Choice { until_ms: Some(29), ..Choice::default() }),
        (Some(12), [12, 10], 20)
    );
    assert_eq!(restored(&folder, Choice { at_ms: Some(20), ..Choice::default() }), (Some(24), [24, 10], 20));

    let partial = Choice { allows_partial_transactions: true, ..Choice::default() };
    assert_eq!(restored(&folder, partial), (None, [40, 40], 50));
}

#[test]
fn before_the_first_cut_only_copied_transactions_are_restored() {
    let none = Some(CatalogCut::NoTransactions);
    let folder = bucket(vec![none.clone(), none, taken(26)]);

    assert_eq!(restored(&folder, Choice::default()), (Some(3), [10, 10], 20));
}

#[test]
fn a_backup_of_an_earlier_release_has_no_cut() {
    let folder = bucket(vec![None, None, taken(26)]);

    assert_eq!(restored(&folder, Choice::default()), (None, [20, 20], 30));
}
