//! An ordered group. Each character of a text is the key of one record, and `-` is a record without a key.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::record::builder::{NewRecord, Sequence, encode};
use crate::record::{Batches, contents, patch};
use crate::service::share::{JobState, KeyBacklog, ShareProgress};
use crate::share::scan::{Purpose, Scan};

const SECOND: Duration = Duration::from_secs(1);
pub(super) const ORDERED: SharePolicy =
    SharePolicy { local: LocalPolicy { is_ordered: true, ..POLICY.local }, ..POLICY };

/// A batch whose records have these keys and timestamps.
pub(super) fn keyed(base: i64, keys: &str, timestamps: &[i64]) -> Bytes {
    let record = |(position, key): (usize, char)| NewRecord {
        key: (key != '-').then(|| key.to_string().replace('_', "").into()),
        timestamp_ms: Some(timestamps.get(position).copied().unwrap_or(0)),
        ..NewRecord::of(format!("job {}", base + position as i64))
    };
    let records: Vec<_> = keys.chars().enumerate().map(record).collect();
    let batch = encode(Sequence { producer: -1, epoch: -1, first: -1 }, &records);
    patch(batch, Offset::new(base), epoch(1)).expect("a whole batch")
}

fn with_limit(max_blocked_ranges: u32) -> SharePolicy {
    SharePolicy { local: LocalPolicy { max_blocked_ranges, ..ORDERED.local }, ..ORDERED }
}

impl Bench {
    /// One batch for each record, so that a test can remove records.
    pub(super) fn keyed(keys: &str, policy: SharePolicy) -> Self {
        let batches =
            (0..).zip(keys.chars()).map(|(offset, key)| keyed(offset, &key.to_string(), &[])).collect();
        Self::with_log(CommittedRead { batches, aborted: Vec::new() }, keys.len() as i64, policy)
    }

    /// Reads as the runtime does. Returns whether there was something to read.
    pub(super) fn scan(&mut self, purpose: Purpose) -> bool {
        self.leader.start_at(7, self.view.log_start);
        let Some((wanted, most)) = self.leader.next_scan(7, &self.view, purpose) else { return false };

        let mut read = self.log.clone();
        read.batches.retain(|batch| {
            Batches::new(batch.clone()).flatten().any(|part| part.end_offset() > wanted.start)
        });
        let schedule = self.topic_delay.map(|delay| Schedule { delay, wall_ms: self.wall_ms });
        let offer = Offer::new(wanted, read, None).expect("whole batches").of_compacted(true);

        self.leader.change(7, |queue| queue.absorb(Scan::new(offer, most, schedule, purpose)));
        self.leader.check_invariants();
        true
    }

    /// Locks records, without committing their locks.
    fn lock_next(&mut self, owner: LockOwner, records: u64) -> Option<(Acquired, u64)> {
        while self.scan(Purpose::ReadAhead) || self.scan(Purpose::Deliver) {}
        self.leader.acquire_ready(self.moment(), (7, owner), &self.view, strictly(records), None)
    }

    /// Delivers up to so many records, and returns their offsets.
    pub(super) fn take(&mut self, owner: LockOwner, records: u64) -> Vec<i64> {
        let locked = self.lock_next(owner, records);
        self.deliver(locked)
    }

    /// Commits the locks of these records, and returns their offsets.
    pub(super) fn deliver(&mut self, locked: Option<(Acquired, u64)>) -> Vec<i64> {
        self.commit();
        let Some((mut acquired, ticket)) = locked else { return Vec::new() };
        self.leader.change(7, |queue| queue.deliver(self.now, (ticket, None), &mut acquired.records));

        let offsets: Vec<_> = listed(&acquired).into_iter().map(|(offset, ..)| offset).collect();
        let batches =
            acquired.batches.into_iter().flat_map(Batches::new).map(|batch| batch.expect("a batch"));
        let sent = batches
            .flat_map(|batch| contents(&batch, 1 << 20).expect("records").flatten().collect::<Vec<_>>());
        let expected = offsets.iter().map(|offset| (*offset, Some(Bytes::from(format!("job {offset}")))));
        assert!(sent.map(|record| (record.offset.as_i64(), record.value)).eq(expected));
        offsets
    }

    pub(super) fn end(&mut self, owner: LockOwner, offset: i64, kind: AcknowledgeType) {
        self.settle(owner, offset..offset + 1, kind);
    }

    pub(super) fn counts(&mut self) -> ShareProgress {
        while self.scan(Purpose::Count) {}
        self.commit();

        let queue = self.leader.queue(self.of).expect("the group has begun");
        let mut progress =
            ShareProgress { locked: queue.locked(), delayed: queue.delayed_count(), ..self.progress() };
        queue.count_blocked(&mut progress, self.view.high_watermark);
        progress
    }
}

#[test]
fn a_fetch_gets_the_first_record_of_each_key_and_all_records_without_a_key() {
    let log =
        CommittedRead { batches: vec![keyed(0, "aab--", &[]), keyed(5, "__ba", &[])], aborted: Vec::new() };
    let mut bench = Bench::with_log(log, 9, ORDERED);
    assert_eq!(bench.take(ANN, 100), [0, 2, 3, 4, 5], "an empty key is a key");
    assert!(bench.leader.wanted(7, &bench.view).is_none());

    bench.end(ANN, 2, Accept);
    bench.end(ANN, 0, Accept);
    assert_eq!(bench.take(BOB, 100), [1, 7]);
}

#[test]
fn the_next_lock_of_a_key_follows_the_acceptance_in_the_log_and_cannot_be_used_before_its_commit() {
    let mut bench = Bench::keyed("aa", ORDERED);
    bench.take(ANN, 1);
    bench.acknowledge(ANN, 0..1, Accept).expect("Ann has the lock");
    assert!(bench.lock_next(BOB, 1).is_some());
    assert_eq!(bench.acknowledge(BOB, 1..2, Accept), lost(1));

    let changes = bench.leader.next_settle().expect("changes").changes;
    let transitions: Vec<_> = changes.into_iter().map(|change| change.transition).collect();
    assert!(matches!(transitions[..], [Transition::Records(_, Outcome::Settled), Transition::Lock(_)]));

    bench.elect();
    assert_eq!(bench.take(BOB, 9), [0; 0], "the first job is still running");
}

#[test]
fn a_lock_that_was_never_delivered_expires_early_and_does_not_count() {
    let mut bench = Bench::keyed("a", ORDERED);
    let (mut late, ticket) = bench.lock_next(ANN, 1).expect("a record");
    bench.pass(5 * SECOND);
    bench.commit();

    assert_eq!(bench.lock_next(ANN, 1).map(|(acquired, _)| listed(&acquired)), Some(vec![(0, 0, 1)]));
    bench.leader.change(7, |queue| queue.deliver(bench.now, (ticket, None), &mut late.records));
    assert_eq!(late.records, []);
}

#[test]
fn a_record_in_backoff_or_postponed_holds_its_key_also_for_a_new_leader() {
    for kind in [Release, Postpone] {
        let mut bench = Bench::keyed("aab", ORDERED);
        bench.remarks.delay = Some(10 * SECOND);
        bench.take(ANN, 1);
        bench.end(ANN, 0, kind);

        bench.elect();
        assert_eq!(bench.take(BOB, 9), [2]);
        bench.pass(11 * SECOND);
        assert_eq!(bench.take(BOB, 9), [0]);
    }
}

#[test]
fn a_key_continues_after_a_rejection_but_not_before_the_managers_confirm_the_last_delivery() {
    let mut bench =
        Bench::keyed("aaa", SharePolicy { delivery_count_limit: 1, has_dead_letters: true, ..ORDERED });
    bench.take(ANN, 1);
    bench.end(ANN, 0, Reject);
    assert_eq!(bench.take(ANN, 9), [1]);

    bench.confirmed = None;
    bench.end(ANN, 1, Release);
    assert_eq!(bench.take(ANN, 9), [0; 0]);

    bench.confirmed = Some(bench.policy);
    bench.commit();
    assert_eq!(bench.take(ANN, 9), [2]);
}

#[test]
fn a_blocked_record_is_scheduled_when_it_is_first_read_and_holds_its_key_until_it_has_run() {
    let log = CommittedRead { batches: vec![keyed(0, "aaab", &[0, 60_000])], aborted: Vec::new() };
    let mut bench = Bench::with_log(log, 4, ORDERED);
    bench.topic_delay = Some(Duration::ZERO);
    assert_eq!(bench.take(ANN, 9), [0, 3]);
    bench.end(ANN, 3, Accept);
    let counts = bench.counts();
    assert_eq!((counts.waiting(), counts.delayed, counts.blocked), (0, 1, 1));

    bench.elect();
    bench.end(ANN, 0, Accept);
    assert_eq!(bench.take(ANN, 9), [0; 0]);
    bench.pass(60 * SECOND);
    assert_eq!(bench.take(ANN, 9), [1]);
}

#[test]
fn a_key_continues_when_its_records_are_cancelled_deleted_or_purged() {
    let mut bench = Bench::keyed("aaaaaaa", ORDERED);
    bench.counts();
    for offset in [0, 2] {
        bench.leader.cancel(bench.of, Offset::new(offset)).expect("a waiting job");
    }
    assert_eq!(bench.take(ANN, 9), [1]);

    bench.view.log_start = Offset::new(4);
    assert_eq!(bench.take(BOB, 9), [0; 0], "the deleted job is still running");
    bench.end(ANN, 1, Accept);
    assert_eq!(bench.take(BOB, 9), [4]);

    assert_eq!(bench.leader.purge(7, Offset::new(6), Purge::Waiting), 1);
    bench.end(BOB, 4, Accept);
    assert_eq!(bench.take(BOB, 9), [6]);
}

#[test]
fn a_running_job_holds_its_key_for_a_new_leader_that_cannot_read_the_record_any_more() {
    for is_compacted in [false, true] {
        let mut bench = Bench::keyed("aab", ORDERED);
        bench.take(ANN, 1);
        bench.log.batches.remove(0);
        bench.view.log_start = Offset::new(i64::from(!is_compacted));

        bench.elect();
        assert_eq!(bench.take(BOB, 9), [2]);
        bench.end(ANN, 0, Accept);
        assert_eq!(bench.take(BOB, 9), [1]);
    }
}

#[test]
fn a_blocked_record_that_compaction_removes_is_dropped_and_its_key_continues() {
    let mut bench = Bench::keyed("aaa", ORDERED);
    assert_eq!(bench.counts().blocked, 2);
    bench.log.batches.drain(..2);

    assert_eq!(bench.take(ANN, 9), [2]);
    assert_eq!(bench.start(), 2);
}

#[test]
fn a_lost_session_keeps_its_key_until_the_lock_expires() {
    for (end, expected) in [(SessionEnd::Closed, vec![0]), (SessionEnd::Lost, vec![])] {
        let mut bench = Bench::keyed("aa", ORDERED);
        bench.take(ANN, 1);
        bench.leader.release(bench.moment(), ANN, end);
        bench.commit();
        assert_eq!(bench.take(BOB, 9), expected);
    }
}

#[test]
fn a_burst_of_one_key_is_one_range_and_delays_no_other_key() {
    let burst = "a".repeat(1_000);
    let batches = (0..50).map(|number| keyed(number * 1_000, &burst, &[])).chain([keyed(50_000, "b", &[])]);
    let log = CommittedRead { batches: batches.collect(), aborted: Vec::new() };
    let mut bench = Bench::with_log(log, 50_001, with_limit(5_000));
    assert_eq!([bench.take(ANN, 1), bench.take(BOB, 1)], [[0], [50_000]]);

    let counts = bench.counts();
    assert_eq!((counts.blocked, counts.blocked_ranges, counts.waiting()), (49_999, 1, 0));
    for offset in 0..10 {
        bench.end(ANN, offset, Accept);
        assert_eq!(bench.take(ANN, 9), [offset + 1]);
    }
}

#[test]
fn at_the_limit_the_group_is_stalled_names_its_backlogs_and_continues_when_a_range_is_free() {
    let mut bench = Bench::keyed("ababaacd", with_limit(3));
    let counts = bench.counts();
    assert_eq!((counts.held_back, counts.is_stalled, counts.waiting()), (3, false, 5));

    assert_eq!(bench.take(ANN, 9), [0, 1]);
    let counts = bench.counts();
    assert_eq!((counts.held_back, counts.is_stalled, counts.blocked, counts.waiting()), (3, true, 6, 0));

    let queue = bench.leader.queue(bench.of).expect("the group has begun");
    let listed = |KeyBacklog { key, blocked, first }| (key, blocked, first.map(|first| first.offsets.start));
    let backlogs: Vec<_> = queue.largest_backlogs(bench.moment()).into_iter().map(listed).collect();
    assert_eq!(backlogs, [("a".to_owned(), 2, Some(0)), ("b".to_owned(), 1, Some(1))]);

    let states: Vec<_> = queue
        .unfinished(bench.moment(), &offsets(1..8), 9, &JobQuery::default())
        .into_iter()
        .map(|range| range.state)
        .collect();
    assert_eq!(
        states,
        [
            Some(JobState::Running),
            Some(JobState::Blocked),
            Some(JobState::Blocked),
            Some(JobState::Blocked),
            None
        ]
    );

    bench.end(ANN, 1, Accept);
    assert_eq!(bench.take(ANN, 9), [3, 6, 7]);
}

#[test]
fn the_order_can_be_turned_on_and_off_while_jobs_are_running() {
    let mut bench = Bench::keyed(
        "aaba",
        SharePolicy { local: LocalPolicy { is_ordered: false, ..ORDERED.local }, ..ORDERED },
    );
    let unordered = bench.policy;
    let session = LockOwner::session(1);
    assert_eq!(bench.acquire(session, 1), [(0, 0, 1)]);

    bench.policy = ORDERED;
    bench.leader.configure(7, ORDERED);
    assert_eq!(bench.take(BOB, 9), [2]);
    bench.elect();
    assert_eq!(bench.take(BOB, 9), [0; 0]);

    bench.leader.configure(7, unordered);
    assert_eq!(bench.acquire(BOB, 9), [(1, 1, 1), (3, 3, 1)]);
}

#[test]
fn a_restored_group_drops_the_locks_and_keeps_the_order() {
    let mut original = Bench::keyed("aababb", ORDERED);
    original.take(ANN, 9);
    original.end(ANN, 2, Accept);
    let start =
        manager_metadata::groups::ShareStart { reset: 1, at: manager_metadata::groups::StartAt::Earliest };
    let state = original.ledger.queue_state(7, start).expect("the group has begun");

    let mut copy = Bench::keyed("aababb", ORDERED);
    copy.counts();
    copy.leader.change(7, |queue| queue.install(&state, offsets(0..6)));
    assert_eq!(copy.take(BOB, 9), [0, 4]);
}

proptest! {
    #[test]
    fn the_records_of_a_key_run_one_after_the_other_and_all_are_finally_settled(
        keys in "[aabbcd-]{1,40}",
        steps in proptest::collection::vec((0..11u8, any::<u8>()), 0..120),
        limit in 1..12u32,
    ) {
        let policy = SharePolicy { delivery_count_limit: 3, retry_backoff: 5 * SECOND, ..with_limit(limit) };
        let mut bench = Bench::keyed(&keys, policy);
        let key = |offset: i64| keys.as_bytes()[offset as usize];
        let mut running = BTreeMap::<i64, Time>::new();

        for (step, choice) in steps {
            let chosen = running.keys().nth(usize::from(choice) % running.len().max(1)).copied();
            match (step, chosen) {
                (0..=2, _) => for offset in bench.take(ANN, 1 + u64::from(choice % 4)) {
                    let is_finished = |at| bench.group().state(Offset::new(at)).rank() == u32::MAX;
                    let mut earlier = (0..offset).filter(|at| key(*at) == key(offset));
                    prop_assert!(key(offset) == b'-' || earlier.all(is_finished));
                    prop_assert_eq!(running.insert(offset, bench.now.after(LOCK)), None);
                },
                (3..=6, Some(offset)) => {
                    let kind = [Accept, Release, Reject, Postpone][usize::from(step - 3)];
                    prop_assert!(bench.acknowledge(ANN, offset..offset + 1, kind).is_ok());
                    running.remove(&offset);
                }
                (7, _) => drop(bench.leader.cancel(bench.of, Offset::new(i64::from(choice) % keys.len() as i64))),
                (8, _) => {
                    bench.pass(LOCK / 3);
                    running.retain(|_, deadline| *deadline > bench.now);
                }
                (9, _) => bench.elect(),
                _ => drop(bench.counts()),
            }
        }

        for _ in 0..=keys.len() + 2 {
            bench.pass(LOCK);
            bench.commit();
            for offset in bench.take(BOB, 50) {
                bench.end(BOB, offset, Accept);
            }
        }
        prop_assert_eq!((bench.start(), bench.group().locks().iter().count()), (keys.len() as i64, 0));
        prop_assert_eq!(bench.counts().blocked_ranges, 0);
    }
}
