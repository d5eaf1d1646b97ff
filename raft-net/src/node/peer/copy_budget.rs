//! One budget for all entries that a node sends to learners.
//!
//! One copy after the other gets the whole budget, repairs first. A copy gets its *grant* before it reads the log, so
//! that no read is wasted. What the served group appends meanwhile is added to the budget, because a copy that is
//! slower than the group's clients would never end. Serving all copies at once would need that addition for every
//! group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{GroupId, LogIndex, NodeId, Time};

use crate::node::peer::yielding::Yielding;

/// A grant has the bytes of this time. A client's entry waits behind about one grant.
const SLICE: Duration = Duration::from_millis(10);
const MAX_GRANT_BYTES: u64 = 1 << 20;
/// A grant that is still unused after this time belongs to a copy that has ended.
const GRANT_LIFE: Duration = Duration::from_secs(30);
const MILLION: i128 = 1_000_000;

/// How fast a leader sends entries to learners. The rate applies to all groups of a node together, except the root
/// group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyRate {
    /// As fast as the learners accept the entries.
    #[default]
    Unlimited,
    /// As fast as possible without delaying commits. The rate is at least 32 KiB/s, or 128 KiB/s while a voter is
    /// missing.
    Yielding,
    /// So many bytes per second, in addition to what the copied groups append meanwhile. Zero pauses the copies.
    Fixed(u64),
}

/// A group, and the node of one of its learners.
pub(crate) type CopyId = (GroupId, NodeId);

#[derive(Default)]
pub(crate) struct CopyBudget {
    setting: CopyRate,
    /// In millionths of a byte, so that no rate is rounded away. Negative after a grant.
    credit: i128,
    filled_at: Time,
    waiting: BTreeSet<CopyId>,
    /// Those of the waiting copies whose groups lack a voter.
    waiting_repairs: BTreeSet<CopyId>,
    /// The group that got the last grant.
    served: Option<GroupId>,
    /// The bytes that each copy may send, and since when.
    grants: BTreeMap<CopyId, (u64, Time)>,
    yielding: Yielding,
}

impl CopyBudget {
    /// Changes the rate. The waiting copies ask again.
    pub(crate) fn set(&mut self, now: Time, setting: CopyRate, ready: &mut BTreeSet<GroupId>) {
        if setting != self.setting {
            ready.extend(self.waiting());
            *self = Self { setting, filled_at: now, ..Self::default() };
        }
    }

    /// The groups whose copies wait for a grant.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = GroupId> {
        self.waiting.iter().map(|(group, _)| *group)
    }

    /// How many bytes a copy may send now. If none, its group is woken with a grant.
    pub(crate) fn allowance(&mut self, now: Time, copy: CopyId, is_repair: bool) -> u64 {
        if self.setting == CopyRate::Unlimited || copy.0 == GroupId::ROOT {
            return u64::MAX;
        }

        if let Some((bytes, _)) = self.grants.get(&copy) {
            return *bytes;
        }
        self.waiting.insert(copy);
        self.waiting_repairs.extend(is_repair.then_some(copy));
        self.yielding.waits(now, is_repair);
        0
    }

    /// A copy has sent entries up to `last`, which is `None` if the learner may refuse them. Returns whether the copy
    /// has used a grant.
    pub(crate) fn sent(&mut self, now: Time, copy: CopyId, bytes: u64, last: Option<LogIndex>) -> bool {
        let Some((granted, _)) = self.grants.remove(&copy) else { return false };
        self.credit += (i128::from(granted) - i128::from(bytes)) * MILLION;

        if let Some((yielding, last)) = self.yielding().zip(last) {
            yielding.sent(now, copy, last);
        }
        true
    }

    /// A group has appended an entry, which its copy must send too.
    pub(crate) fn appended(&mut self, group: GroupId, bytes: usize) {
        if self.served == Some(group) && !self.waiting.is_empty() {
            self.credit += bytes as i128 * MILLION;
        }
    }

    /// The part that measures delays, if the rate depends on them.
    pub(crate) fn yielding(&mut self) -> Option<&mut Yielding> {
        (self.setting == CopyRate::Yielding).then_some(&mut self.yielding)
    }

    /// Adds the credit for the time that has passed, and gives that credit to the next copies.
    pub(crate) fn grant(&mut self, now: Time, ready: &mut BTreeSet<GroupId>) {
        if self.waiting.is_empty() || self.rate() == 0 {
            return;
        }

        let rate = i128::from(self.rate());
        let earned = |time: Duration| rate.saturating_mul(time.as_micros() as i128);
        let filled = self.credit.saturating_add(earned(now.since(self.filled_at)));
        self.credit = self.credit.max(filled.min(earned(SLICE)));
        self.filled_at = now;

        while self.credit >= 0
            && let Some(copy) = self.serve_next()
        {
            let bytes = ((self.credit + earned(SLICE)) / MILLION).clamp(1, MAX_GRANT_BYTES.into());
            self.credit -= bytes * MILLION;
            self.grants.insert(copy, (bytes as u64, now));
            ready.insert(copy.0);
        }
    }

    /// When the next grant is due.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        if self.waiting.is_empty() || self.rate() == 0 {
            return None;
        }

        let micros = self.credit.min(0).unsigned_abs().div_ceil(self.rate().into());
        Some(self.filled_at.after(Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))))
    }

    /// Adapts the rate, and forgets the copies that have ended.
    pub(crate) fn on_ping(&mut self, now: Time) {
        self.grants.retain(|_, (_, granted_at)| now.since(*granted_at) < GRANT_LIFE);

        let is_limiting = !self.waiting.is_empty();
        if let Some(yielding) = self.yielding() {
            yielding.adapt(now, is_limiting);
        }
    }

    fn serve_next(&mut self) -> Option<CopyId> {
        let copy = self.waiting_repairs.pop_first().or(self.waiting.first().copied())?;

        self.waiting.remove(&copy);
        self.served = Some(copy.0);
        Some(copy)
    }

    /// In bytes per second.
    fn rate(&self) -> u64 {
        match self.setting {
            CopyRate::Unlimited => u64::MAX,
            CopyRate::Yielding => self.yielding.rate(),
            CopyRate::Fixed(rate) => rate,
        }
    }
}
