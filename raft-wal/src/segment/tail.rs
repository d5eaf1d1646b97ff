//! Limits the memory that the newest entries of all groups take.
//!
//! The entries are in the index of each group. This module keeps the order in which they leave it. An entry leaves
//! memory only when its segment file has it, so it can always be read from memory or from a file.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::round::Round;
use crate::segment::index::Shared;

/// The approximate size of an item in the eviction order. It counts, so that an item also leaves when all its entries
/// were truncated.
const ORDER_OVERHEAD: u64 = 32;

/// The entries that one round appended to one group.
#[derive(Debug)]
struct Appended {
    shared: Arc<Shared>,
    round: Round,
    through_sequence: u64,
}

/// The budget, and the order in which entries leave.
#[derive(Debug)]
pub(crate) struct TailCache {
    budget: u64,
    held: u64,
    order: VecDeque<Appended>,
    /// Older entries that could not leave yet, because their files lack them.
    delayed: VecDeque<Appended>,
}

impl TailCache {
    pub(crate) fn new(budget: u64) -> Self {
        Self { budget, held: 0, order: VecDeque::new(), delayed: VecDeque::new() }
    }

    /// Counts the entries, `cost` bytes in all, that a round added to the index of a group.
    pub(crate) fn added(&mut self, shared: &Arc<Shared>, round: Round, through_sequence: u64, cost: u64) {
        self.held += cost + ORDER_OVERHEAD;
        self.order.push_back(Appended { shared: shared.clone(), round, through_sequence });
    }

    /// Counts the entries, `cost` bytes in all, that were taken out of the index of a group.
    pub(crate) fn dropped(&mut self, cost: u64) {
        debug_assert!(cost <= self.held, "dropped {cost} bytes of {}", self.held);
        self.held = self.held.saturating_sub(cost);
    }

    /// More files have their entries.
    pub(crate) fn retry(&mut self) {
        self.delayed.drain(..).rev().for_each(|appended| self.order.push_front(appended));
    }

    /// Evicts the oldest entries of completed rounds until the rest fits the budget. Those stay that are not in their
    /// files yet.
    pub(crate) fn evict(&mut self, durable: Round) {
        while self.held > self.budget
            && self.order.front().is_some_and(|oldest| oldest.round <= durable)
            && let Some(oldest) = self.order.pop_front()
        {
            let mut index = oldest.shared.write();
            if index.can_evict(oldest.through_sequence) {
                let freed = index.evict(oldest.through_sequence);
                drop(index);
                self.dropped(freed + ORDER_OVERHEAD);
            } else {
                drop(index);
                self.delayed.push_back(oldest);
            }
        }
    }
}
