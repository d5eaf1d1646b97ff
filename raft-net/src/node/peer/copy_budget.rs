//! One budget for all entries that a node sends to learners.
//!
//! One copy after the other gets the whole budget, repairs first. A copy gets its *grant* before it reads the log, so
//! that no read is wasted. What the served group appends meanwhile is added to the budget, because a copy that is
//! slower than the group's clients would never end. Serving all copies at once would need that addition for every
//! group.
//!
//! With [`CopyRate::Yielding`], that rate is only the minimum. Further grants come from the [windows](Yielding).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{GroupId, LogIndex, NodeId, Time};

use crate::node::peer::yielding::{Sent, Yielding};

/// A grant has the bytes of this time. A client's entry waits behind about one grant.
const SLICE: Duration = Duration::from_millis(10);
const MAX_GRANT_BYTES: u64 = 1 << 20;
/// A grant that is still unused after this time belongs to a copy that has ended.
const GRANT_LIFE: Duration = Duration::from_secs(30);
/// The windows give no second grant for a learner while a grant is unused, for at most this time. So a window is not
/// promised twice, and a copy that cannot use its grant does not stop the others.
const READ_TIME: Duration = Duration::from_millis(200);
/// The lowest rate of yielding copies, in bytes per second.
const MIN_RATE: u64 = 32 << 10;
/// The same while a copy replaces a missing voter.
const MIN_REPAIR_RATE: u64 = 128 << 10;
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

/// The bytes that a copy may send.
#[derive(Clone, Copy)]
struct Grant {
    bytes: u64,
    given_at: Time,
    /// Whether the bytes come from the credit, or else from a window.
    is_charged: bool,
}

#[derive(Default)]
pub(crate) struct CopyBudget {
    setting: CopyRate,
    /// In millionths of a byte, so that no rate is rounded away. Negative after a grant.
    credit: i128,
    filled_at: Time,
    waiting: BTreeSet<CopyId>,
    /// Those of the waiting copies whose groups lack a voter.
    waiting_repairs: BTreeSet<CopyId>,
    /// The group that got the last grant from the credit.
    served: Option<GroupId>,
    grants: BTreeMap<CopyId, Grant>,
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
    pub(crate) fn allowance(&mut self, copy: CopyId, is_repair: bool) -> u64 {
        if self.setting == CopyRate::Unlimited || copy.0 == GroupId::ROOT {
            return u64::MAX;
        }

        if let Some(grant) = self.grants.get(&copy) {
            return grant.bytes;
        }
        self.waiting.insert(copy);
        self.waiting_repairs.extend(is_repair.then_some(copy));
        0
    }

    /// A copy has sent entries up to `last`, which is `None` if the learner may refuse them. Returns whether the copy
    /// has used a grant.
    pub(crate) fn sent(&mut self, copy: CopyId, bytes: u64, last: Option<LogIndex>) -> bool {
        let Some(grant) = self.grants.remove(&copy) else { return false };
        if grant.is_charged {
            self.credit += (i128::from(grant.bytes) - i128::from(bytes)) * MILLION;
        } else {
            // What a window allows also counts towards the minimum rate, but for at most a second in advance.
            let lowest = self.credit.min(-i128::from(self.rate()) * MILLION);
            self.credit = lowest.max(self.credit - i128::from(bytes) * MILLION);
        }

        if let Some((yielding, last)) = self.yielding().zip(last) {
            yielding.sent(copy, Sent { last, bytes, began: grant.given_at });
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

    /// Gives grants to the next copies, and wakes their groups.
    pub(crate) fn grant(&mut self, now: Time, ready: &mut BTreeSet<GroupId>) {
        if self.waiting.is_empty() || self.rate() == 0 {
            return;
        }

        self.grant_credit(now, ready);
        if self.setting == CopyRate::Yielding {
            self.grant_windows(now, ready);
        }
    }

    /// Adds the credit for the time that has passed, and gives that credit to the next copies.
    fn grant_credit(&mut self, now: Time, ready: &mut BTreeSet<GroupId>) {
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
            self.grants.insert(copy, Grant { bytes: bytes as u64, given_at: now, is_charged: true });
            ready.insert(copy.0);
        }
    }

    /// Gives the room in each learner's window to the first copy that waits for it.
    fn grant_windows(&mut self, now: Time, ready: &mut BTreeSet<GroupId>) {
        for learner in self.waiting_learners() {
            let Some(room) = self.yielding.room(now, learner) else { continue };
            if self.read_ends_at(learner) > now {
                continue;
            }

            let mut in_order = self.waiting_repairs.iter().chain(&self.waiting);
            let Some(&copy) = in_order.find(|(_, to)| *to == learner) else { continue };
            self.waiting.remove(&copy);
            self.waiting_repairs.remove(&copy);

            let bytes = room.min(MAX_GRANT_BYTES);
            self.grants.insert(copy, Grant { bytes, given_at: now, is_charged: false });
            ready.insert(copy.0);
        }
    }

    fn waiting_learners(&self) -> BTreeSet<NodeId> {
        self.waiting.iter().map(|(_, learner)| *learner).collect()
    }

    /// Until when an unused grant holds back the other copies to this learner.
    fn read_ends_at(&self, learner: NodeId) -> Time {
        let grants = self.grants.iter().filter(|((_, to), _)| *to == learner);
        grants.map(|(_, grant)| grant.given_at.after(READ_TIME)).max().unwrap_or(Time::ZERO)
    }

    /// When the next grant is due.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        if self.waiting.is_empty() || self.rate() == 0 {
            return None;
        }

        let micros = self.credit.min(0).unsigned_abs().div_ceil(self.rate().into());
        let credit_at =
            self.filled_at.after(Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX)));
        if self.setting != CopyRate::Yielding {
            return Some(credit_at);
        }

        let room_at = |learner| Some(self.yielding.room_at(learner)?.max(self.read_ends_at(learner)));
        self.waiting_learners().into_iter().filter_map(room_at).chain([credit_at]).min()
    }

    /// Forgets the copies that have ended. A copy `expects_answer` if this node leads the group, and knows where the
    /// learner's log ends.
    pub(crate) fn on_ping(&mut self, now: Time, expects_answer: impl Fn(CopyId) -> bool) {
        self.grants.retain(|_, grant| now.since(grant.given_at) < GRANT_LIFE);
        self.yielding.forget(now, expects_answer);
    }

    /// Returns the first rule that the waiting copies and the grants break. It takes linear time.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn check_invariants(&self) -> Result<(), &'static str> {
        let ensure = |holds: bool, rule| if holds { Ok(()) } else { Err(rule) };
        ensure(self.waiting_repairs.is_subset(&self.waiting), "a waiting repair is a waiting copy")?;

        for (group, _) in self.waiting.iter().chain(self.grants.keys()) {
            let is_limited = self.setting != CopyRate::Unlimited && *group != GroupId::ROOT;
            ensure(is_limited, "an unlimited copy neither waits nor has a grant")?;
        }

        for (copy, grant) in &self.grants {
            ensure(!self.waiting.contains(copy), "a copy with a grant does not wait")?;
            ensure((1..=MAX_GRANT_BYTES).contains(&grant.bytes), "a grant is neither empty nor too large")?;
            ensure(
                grant.is_charged || self.setting == CopyRate::Yielding,
                "only yielding copies have windows",
            )?;
            ensure(self.rate() > 0, "a paused copy has no grant")?;
        }
        Ok(())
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
            CopyRate::Yielding if self.waiting_repairs.is_empty() => MIN_RATE,
            CopyRate::Yielding => MIN_REPAIR_RATE,
            CopyRate::Fixed(rate) => rate,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOVE: CopyId = (GroupId::new(1, 1), NodeId::new(2));
    const REPAIR: CopyId = (GroupId::new(2, 1), NodeId::new(2));

    #[test]
    fn a_repair_gets_the_first_grant_and_the_checks_find_a_copy_that_still_waits() {
        let mut budget = CopyBudget::default();
        let mut ready = BTreeSet::new();
        budget.set(Time::ZERO, CopyRate::Fixed(100_000), &mut ready);
        assert_eq!(budget.allowance(MOVE, false), 0);
        assert_eq!(budget.allowance(REPAIR, true), 0);
        assert_eq!(budget.check_invariants(), Ok(()));

        budget.grant(Time::ZERO, &mut ready);
        assert_eq!(ready, BTreeSet::from([REPAIR.0]));
        assert_eq!(budget.allowance(REPAIR, true), 1_000);
        assert_eq!(budget.check_invariants(), Ok(()));

        budget.waiting.insert(REPAIR);
        assert_eq!(budget.check_invariants(), Err("a copy with a grant does not wait"));
    }
}
