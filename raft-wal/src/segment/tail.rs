//! Limits the memory that the newest entries of all groups take.
//!
//! The entries are in the index of each group. This module keeps the order in which they leave it. An entry leaves
//! memory only when its segment file has it, so it can always be read from memory or from a file.
//!
//! All logs keep their most recent entries, which the state machine and the followers are about to read. Of the older
//! entries, those of logs without a reader leave first.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::round::Round;
use crate::segment::index::Shared;

/// The approximate size of an item in the eviction order. It counts, so that an item also leaves when all its entries
/// were truncated.
const ORDER_OVERHEAD: u64 = 32;
/// The most bytes that count as recent. In a smaller cache, half of the budget does.
const RECENT_BYTES_MAX: u64 = 256 << 20;
/// The most items that one call passes over. A cache of gigabytes has millions, and the owner of the log must not pause.
const KEPT_AT_ONCE: usize = 4096;

/// The entries that one round appended to one group.
#[derive(Debug)]
struct Appended {
    shared: Arc<Shared>,
    round: Round,
    through_sequence: u64,
    cost: u64,
}

/// The budget, and the order in which entries leave.
#[derive(Debug)]
pub(crate) struct TailCache {
    budget: u64,
    held: u64,
    /// The bytes that were ever added. They are the clock by which a log's reader is forgotten.
    clock: u64,
    order: VecDeque<Appended>,
    order_bytes: u64,
    /// Older items, which were passed over because their logs have readers.
    kept: VecDeque<Appended>,
}

impl TailCache {
    pub(crate) fn new(budget: u64) -> Self {
        Self { budget, held: 0, clock: 0, order: VecDeque::new(), order_bytes: 0, kept: VecDeque::new() }
    }

    /// Counts the entries, `cost` bytes in all, that a round added to the index of a group.
    pub(crate) fn added(&mut self, shared: &Arc<Shared>, round: Round, through_sequence: u64, cost: u64) {
        let cost = cost + ORDER_OVERHEAD;
        self.held += cost;
        self.clock += cost;
        self.order_bytes += cost;
        self.order.push_back(Appended { shared: shared.clone(), round, through_sequence, cost });
    }

    /// Counts the entries, `cost` bytes in all, that were taken out of the index of a group.
    pub(crate) fn dropped(&mut self, cost: u64) {
        debug_assert!(cost <= self.held, "dropped {cost} bytes of {}", self.held);
        self.held = self.held.saturating_sub(cost);
    }

    /// Evicts entries of completed rounds until the rest fits the budget. Those that are not in their files yet leave as soon
    /// as they are.
    pub(crate) fn evict(&mut self, durable: Round) {
        let mut passes = KEPT_AT_ONCE;
        while self.held > self.budget
            && let Some(next) = self.next_to_leave(durable, &mut passes)
        {
            let freed = next.shared.write().release(next.through_sequence);
            self.dropped(freed + ORDER_OVERHEAD);
        }
    }

    fn next_to_leave(&mut self, durable: Round, passes: &mut usize) -> Option<Appended> {
        let recent_bytes = RECENT_BYTES_MAX.min(self.budget / 2);
        let remembered_until = self.clock.saturating_add(self.budget.saturating_mul(2));
        while *passes > 0
            && self.order_bytes > recent_bytes
            && let Some(oldest) = self.pop_oldest(durable)
        {
            if !oldest.shared.has_reader(self.clock, remembered_until) {
                return Some(oldest);
            }
            *passes -= 1;
            self.kept.push_back(oldest);
        }

        self.kept.pop_front().or_else(|| self.pop_oldest(durable))
    }

    fn pop_oldest(&mut self, durable: Round) -> Option<Appended> {
        self.order.front().filter(|oldest| oldest.round <= durable)?;
        let oldest = self.order.pop_front()?;
        self.order_bytes -= oldest.cost;
        Some(oldest)
    }
}
