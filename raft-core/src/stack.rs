//! The memberships in a log.
//!
//! The latest one is in force as soon as it is appended (thesis §4.1). If its entry is cut, the one before it is in
//! force again. So a replica keeps all of them that its log holds.

use alloc::vec::Vec;

use crate::id::LogIndex;
use crate::membership::Membership;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MembershipStack {
    /// In force from `base_index`, the start of the log, until the first of `entries`.
    base: Membership,
    base_index: LogIndex,
    entries: Vec<(LogIndex, Membership)>,
}

impl MembershipStack {
    /// For a log that starts after `before`, where `base` is in force, and that holds no other membership.
    pub(crate) fn new(base: Membership, before: LogIndex) -> Self {
        Self { base, base_index: before, entries: Vec::new() }
    }

    /// The membership in force at the start of the log.
    pub(crate) fn base(&self) -> &Membership {
        &self.base
    }

    pub(crate) fn latest(&self) -> &Membership {
        self.entries.last().map_or(&self.base, |(_, membership)| membership)
    }

    /// The index of the latest membership, or the start of the log.
    pub(crate) fn latest_index(&self) -> LogIndex {
        self.entries.last().map_or(self.base_index, |(index, _)| *index)
    }

    /// The membership in force at `index`. `None` before the start of the log.
    pub(crate) fn at(&self, index: LogIndex) -> Option<&Membership> {
        if index < self.base_index {
            return None;
        }
        let after = self.entries.partition_point(|(at, _)| *at <= index);
        Some(after.checked_sub(1).map_or(&self.base, |at| &self.entries[at].1))
    }

    /// The memberships in the entries `(after, last]`.
    pub(crate) fn between(&self, after: LogIndex, last: LogIndex) -> &[(LogIndex, Membership)] {
        if self.entries.is_empty() {
            return &[];
        }
        let from = self.entries.partition_point(|(at, _)| *at <= after);
        let to = self.entries.partition_point(|(at, _)| *at <= last);
        &self.entries[from..to.max(from)]
    }

    /// Adds a membership. Returns `false`, and changes nothing, if its index is not greater than the latest one.
    pub(crate) fn push(&mut self, index: LogIndex, membership: Membership) -> bool {
        let is_next = index > self.latest_index();
        if is_next {
            self.entries.push((index, membership));
        }
        is_next
    }

    /// Drops the memberships after `index`. Returns whether there were any.
    pub(crate) fn truncate(&mut self, index: LogIndex) -> bool {
        let keep = self.entries.partition_point(|(at, _)| *at <= index);
        let is_cut = keep < self.entries.len();
        self.entries.truncate(keep);
        is_cut
    }

    /// Notes that the log now starts after `index`.
    pub(crate) fn compact(&mut self, index: LogIndex) {
        if index <= self.base_index {
            return;
        }
        let gone = self.entries.partition_point(|(at, _)| *at <= index);
        if let Some((_, membership)) = self.entries.drain(..gone).next_back() {
            self.base = membership;
        }
        self.base_index = index;
    }
}
