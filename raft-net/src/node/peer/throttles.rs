//! Rate limits for the transfer of logs to learners.
//!
//! A learner counts in no majority, so a throttle never delays a commit. Snapshots and heartbeats are not throttled.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use raft_core::{GroupId, NodeId, Time};

/// How much unused time a throttle saves up.
const BURST: Duration = Duration::from_millis(250);
/// How many waiting groups a throttle wakes at a time. Each may read from the log, so waking all would waste reads.
const WOKEN_AT_ONCE: usize = 4;

/// A limit on the entries that a node sends to the learners of some groups, all together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Throttle {
    bytes_per_second: u64,
    groups: BTreeSet<GroupId>,
    to: Option<NodeId>,
}

impl Throttle {
    /// Limits the payloads for all learners of these groups. The rate holds on average, because entries are never split.
    pub fn new(bytes_per_second: u64, groups: BTreeSet<GroupId>) -> Self {
        Self { bytes_per_second, groups, to: None }
    }

    /// The same limit, but only for the learners on one node.
    #[must_use]
    pub fn only_to(self, node: NodeId) -> Self {
        Self { to: Some(node), ..self }
    }

    fn covers(&self, group: GroupId, to: NodeId) -> bool {
        self.to.is_none_or(|node| node == to) && self.groups.contains(&group)
    }
}

/// A token bucket for each throttle.
#[derive(Default)]
pub(crate) struct Throttles(Vec<Bucket>);

struct Bucket {
    throttle: Throttle,
    /// In millionths of a byte, so that no rate is rounded away. Negative after an entry that was larger than the credit.
    credit: i128,
    filled_at: Time,
    /// The groups that have entries to send, and the one that was woken last.
    waiting: BTreeSet<GroupId>,
    woken: GroupId,
}

const MILLION: i128 = 1_000_000;

impl Throttles {
    /// Starts over with these throttles. Returns the groups that waited for the former ones.
    pub(crate) fn replace(&mut self, now: Time, throttles: Vec<Throttle>) -> Vec<GroupId> {
        let bucket = |throttle| Bucket {
            throttle,
            credit: 0,
            filled_at: now,
            waiting: BTreeSet::new(),
            woken: GroupId::ROOT,
        };

        let old = std::mem::replace(&mut self.0, throttles.into_iter().map(bucket).collect());
        old.into_iter().flat_map(|bucket| bucket.waiting).collect()
    }

    /// The groups that wait for credit.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = GroupId> {
        self.0.iter().flat_map(|bucket| bucket.waiting.iter().copied())
    }

    /// How many bytes a group may send to a learner now. If none, the group is woken once there is credit.
    pub(crate) fn allowance(&mut self, group: GroupId, to: NodeId) -> u64 {
        let mut allowance = u64::MAX;
        for bucket in self.0.iter_mut().filter(|bucket| bucket.throttle.covers(group, to)) {
            let bytes = u64::try_from(bucket.credit / MILLION).unwrap_or(0);
            if bytes == 0 {
                bucket.waiting.insert(group);
            }
            allowance = allowance.min(bytes);
        }

        allowance
    }

    /// Counts bytes that a group has sent to a learner.
    pub(crate) fn charge(&mut self, group: GroupId, to: NodeId, bytes: u64) {
        for bucket in self.0.iter_mut().filter(|bucket| bucket.throttle.covers(group, to)) {
            bucket.credit -= i128::from(bytes) * MILLION;
        }
    }

    /// Adds the credit for the time that has passed, and lets the waiting groups take turns.
    pub(crate) fn refill(&mut self, now: Time, ready: &mut BTreeSet<GroupId>) {
        for bucket in &mut self.0 {
            let earned = |time: Duration| {
                i128::from(bucket.throttle.bytes_per_second) * time.min(BURST).as_micros() as i128
            };
            bucket.credit =
                (bucket.credit + earned(now.since(bucket.filled_at))).min(earned(BURST).max(MILLION));
            bucket.filled_at = now;

            for _ in (0..WOKEN_AT_ONCE).take_while(|_| bucket.credit >= MILLION) {
                let later = bucket.waiting.range((Excluded(bucket.woken), Unbounded)).next();
                let Some(&group) = later.or(bucket.waiting.first()) else { break };

                bucket.waiting.remove(&group);
                bucket.woken = group;
                ready.insert(group);
            }
        }
    }
}
