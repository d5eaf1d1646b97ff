//! Delays the EndTxn requests of one coordinator while a [cut](super::cut) is taken.
//!
//! The pause only lets a cut succeed. Whether the cut is valid follows from the number of commits, so a pause that ends
//! early is safe.

use core::time::Duration;

use broker_core::service::transaction::TransactionalId;
use raft_core::Time;

use super::coordinator::Request;
use crate::coordinator::Ticket;

/// The longest delay of a request, however many cuts overlap.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Pause {
    pub(super) until: Time,
    /// How many cuts are under way.
    pub(super) cuts: usize,
    /// The cuts that wait for the markers of earlier commits.
    pub(super) waiting: Vec<Ticket>,
    pub(super) delayed: Vec<(Ticket, Request)>,
}

impl Pause {
    pub(super) fn new(now: Time) -> Self {
        Self { until: now.after(PAUSE_MAX), cuts: 0, waiting: Vec::new(), delayed: Vec::new() }
    }

    /// Whether a request must wait. The requests of one id keep their order. Otherwise a delayed EndTxn of protocol V1
    /// could end the producer's next transaction.
    pub(super) fn delays(&self, request: &Request) -> bool {
        let has_ended = |id: &TransactionalId| {
            self.delayed
                .iter()
                .any(|(_, it)| matches!(it, Request::End { producer, .. } if producer.id == *id))
        };
        match request {
            Request::End { .. } => true,
            Request::Add(join) => has_ended(&join.producer.id),
            Request::Init { id, .. } => has_ended(id),
            Request::Markers | Request::Pause => false,
        }
    }

    /// The requests that have no answer yet.
    pub(super) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.waiting.iter().copied().chain(self.delayed.iter().map(|(ticket, _)| *ticket))
    }
}
