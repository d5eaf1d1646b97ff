//! A leader and its ledger over a log in memory, in virtual time.

mod chosen_limits;
mod confirming;
mod delays;
mod due;
mod ending_locks;
mod followers;
mod handover;
mod jobs;
mod letters;
mod lock_limit;
mod locks;
mod many_delays;
mod model;
mod order;
mod own_locks;
mod portable;
mod reading;
mod replacing;
mod rotation;
mod runtime;
mod stored_locks;
mod turns;

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{LogIndex, Time};

use super::*;
use crate::record::{Isolation, LeaderEpoch, Offset};
use crate::service::share::AcknowledgeType::{self, *};
use crate::service::share::{
    Acknowledgements, AcquireLimit, Acquired, JobQuery, LockOwner, Purge, Remarks, SessionEnd, ShareError,
};
use crate::service::{CommittedRead, Leadership, PartitionView};
use crate::testing::sample::{self, Sample};

const ANN: LockOwner = LockOwner(1);
const BOB: LockOwner = LockOwner(2);
const LOCK: Duration = Duration::from_secs(30);
const POLICY: SharePolicy = SharePolicy {
    lock_duration: LOCK,
    delivery_count_limit: 5,
    max_record_locks: 2_000,
    max_delayed_records: 10_000,
    retry_backoff: Duration::ZERO,
    retry_backoff_max: Duration::from_secs(900),
    is_renew_enabled: true,
    isolation: Isolation::ReadUncommitted,
    has_dead_letters: false,
    as_of: LogIndex::ZERO,
    local: LocalPolicy {
        jitter_percent: 0,
        copies_endings: false,
        max_backoff_records: None,
        takes_turns_after: None,
        holds_failed: false,
        is_ordered: false,
        max_blocked_ranges: 100_000,
        is_paused: false,
        awaits_promotion: false,
        limits: PartitionLimits { interval: None, max_running: None },
        version: 0,
    },
};

fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset::new(range.start)..Offset::new(range.end)
}

fn epoch(number: i32) -> LeaderEpoch {
    LeaderEpoch::from_wire(number).expect("not negative")
}

fn batch(range: Range<i64>) -> Bytes {
    sample::batch(&Sample { base_offset: range.start, timestamps: range.collect(), ..Sample::default() })
}

fn strictly(records: u64) -> AcquireLimit {
    AcquireLimit {
        records,
        is_strict: true,
        bytes: 1 << 20,
        is_first: true,
        lock: None,
        with_followers: false,
    }
}

/// The first offset, the last one and the delivery count of each range.
fn listed(acquired: &Acquired) -> Vec<(i64, i64, u16)> {
    let records = acquired.records.iter();
    records
        .map(|range| (range.offsets.start.as_i64(), range.offsets.end.as_i64() - 1, range.delivery_count))
        .collect()
}

fn lost(offset: i64) -> Result<u64, ShareError> {
    Err(ShareError::LockLost(Offset::new(offset)))
}

struct Bench {
    log: CommittedRead,
    view: PartitionView,
    ledger: Ledger,
    leader: ShareLeader,
    epoch: i32,
    policy: SharePolicy,
    /// What the managers answer, if they do.
    confirmed: Option<SharePolicy>,
    of: Subscription,
    now: Time,
    wall_ms: i64,
    /// The topic's `share.delivery.delay.ms`.
    topic_delay: Option<Duration>,
    /// Goes with each acknowledgement.
    remarks: Remarks,
}

impl Bench {
    /// A group that starts at 0, in batches that end at these offsets.
    fn new(ends: &[i64], policy: SharePolicy) -> Self {
        let starts = [0].into_iter().chain(ends.iter().copied());
        let batches = starts.zip(ends).map(|(start, end)| batch(start..*end)).collect();
        Self::with_log(CommittedRead { batches, aborted: Vec::new() }, ends[ends.len() - 1], policy)
    }

    fn with_log(log: CommittedRead, end: i64, policy: SharePolicy) -> Self {
        let (end, of) = (Offset::new(end), Subscription { group: 7, reset: 1 });
        let empty = PartitionView::empty(Leadership::Serving(epoch(1)));
        let view = PartitionView { high_watermark: end, last_stable: end, ..empty };
        let leader = ShareLeader::load(epoch(1), &Ledger::default(), Moment::ZERO, |_| policy);
        let (ledger, confirmed) = (Ledger::default(), Some(policy));
        let mut bench = Self {
            log,
            view,
            ledger,
            leader,
            epoch: 1,
            policy,
            confirmed,
            of,
            now: Time::ZERO,
            wall_ms: 0,
            topic_delay: None,
            remarks: Remarks::default(),
        };
        bench.leader.begin(of, Offset::ZERO, policy);
        bench.commit();
        bench
    }

    fn acquire_with(&mut self, owner: LockOwner, limit: AcquireLimit) -> Acquired {
        self.leader.start_at(self.of.group, self.view.log_start);
        let Some((wanted, _)) = self.leader.wanted(self.of.group, &self.view) else {
            return Acquired::default();
        };
        let schedule = self.topic_delay.map(|delay| Schedule { delay, wall_ms: self.wall_ms });
        let offer = Offer::new(wanted, self.log.clone(), schedule).expect("whole batches");
        let acquired = self.leader.acquire(self.moment(), self.of.group, owner, &offer, limit);
        self.leader.check_invariants();
        Acquired { batches: offer.cut(&acquired.records), ..acquired }
    }

    fn acquire(&mut self, owner: LockOwner, records: u64) -> Vec<(i64, i64, u16)> {
        listed(&self.acquire_with(owner, strictly(records)))
    }

    fn acknowledge_all(
        &mut self,
        owner: LockOwner,
        ranges: &[(Range<i64>, AcknowledgeType)],
    ) -> Result<u64, ShareError> {
        let ranges = ranges.iter().map(|(range, kind)| (offsets(range.clone()), *kind)).collect();
        let acks = Acknowledgements { owner, leased_in: None, ranges, remarks: self.remarks.clone() };
        self.leader.acknowledge(self.moment(), self.of, &acks)
    }

    fn acknowledge(
        &mut self,
        owner: LockOwner,
        range: Range<i64>,
        kind: AcknowledgeType,
    ) -> Result<u64, ShareError> {
        self.acknowledge_all(owner, &[(range, kind)])
    }

    /// Acknowledges and commits.
    fn settle(&mut self, owner: LockOwner, range: Range<i64>, kind: AcknowledgeType) {
        let number = self.acknowledge(owner, range, kind).expect("the owner has the locks");
        self.commit();
        assert!(self.leader.committed() >= number);
    }

    fn apply(&mut self, settle: &Settle) {
        settle.changes.iter().for_each(|change| self.ledger.apply(change));
        assert!(self.ledger.is_sound());
        self.leader.check_invariants();
    }

    fn commit(&mut self) {
        loop {
            if let Some(check) = self.leader.next_config_check() {
                self.leader
                    .end_config_check(check, self.confirmed.map(|policy| vec![(self.of.group, policy)]));
            }
            while let Some(settle) = self.leader.next_settle() {
                self.apply(&settle);
                self.leader.settled(&settle);
            }
            self.leader.check_invariants();
            if !self.leader.needs_config_check() || self.leader.is_unconfirmed() {
                return;
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now.after(time);
        self.wall_ms += time.as_millis() as i64;
        self.leader.tick(self.moment(), self.view.log_start);
        self.leader.check_invariants();
    }

    fn moment(&self) -> Moment {
        Moment { time: self.now, wall_ms: self.wall_ms }
    }

    /// Another replica takes over, from a snapshot.
    fn elect(&mut self) {
        let snapshot = postcard::to_allocvec(&(&self.ledger, self.ledger.locks(), self.ledger.deadlines()));
        let snapshot = snapshot.expect("bytes");
        let (ledger, locks, deadlines) = postcard::from_bytes(&snapshot).expect("a ledger");
        self.ledger = ledger;
        self.ledger.restore_locks(locks).expect("known groups");
        self.ledger.restore_deadlines(deadlines).expect("known groups");
        self.fail_over();
    }

    /// Elects a follower that has applied each entry, instead of loading a snapshot.
    fn fail_over(&mut self) {
        self.epoch += 1;
        self.leader = ShareLeader::load(epoch(self.epoch), &self.ledger, self.moment(), |_| self.policy);
    }

    fn group(&self) -> &GroupLedger {
        self.ledger.group(self.of.group).expect("the group has begun")
    }

    fn start(&self) -> i64 {
        self.group().start().as_i64()
    }

    fn progress(&self) -> crate::service::share::ShareProgress {
        self.group().progress(self.view.log_start..self.view.high_watermark)
    }
}
