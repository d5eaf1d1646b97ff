//! The order of simulated events: by time, then by chance, then by age.

use std::collections::BinaryHeap;

use super::{Micros, Rng};

/// The events that are still to come.
pub struct Agenda<E> {
    queue: BinaryHeap<Scheduled<E>>,
    ties: Rng,
    age: u64,
}

impl<E> Agenda<E> {
    /// `ties` orders events with the same time.
    pub fn new(ties: Rng) -> Self {
        Self { queue: BinaryHeap::new(), ties, age: 0 }
    }

    pub fn schedule(&mut self, at: Micros, event: E) {
        self.age += 1;
        self.queue.push(Scheduled { at, tie: self.ties.any(), age: self.age, event });
    }

    /// Takes the next event with its time, unless that is after `end`.
    pub fn pop_until(&mut self, end: Micros) -> Option<(Micros, E)> {
        self.queue.peek().filter(|next| next.at <= end)?;
        self.queue.pop().map(|next| (next.at, next.event))
    }
}

struct Scheduled<E> {
    at: Micros,
    tie: u64,
    age: u64,
    event: E,
}

impl<E> Scheduled<E> {
    fn key(&self) -> (Micros, u64, u64) {
        (self.at, self.tie, self.age)
    }
}

impl<E> PartialEq for Scheduled<E> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<E> Eq for Scheduled<E> {}

impl<E> PartialOrd for Scheduled<E> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Scheduled<E> {
    /// The earliest event is the greatest, because the heap returns the greatest first.
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        other.key().cmp(&self.key())
    }
}
