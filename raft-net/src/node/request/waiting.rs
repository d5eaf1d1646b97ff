//! The requests that wait for something to happen in the log of one group.
//!
//! Deadlines are in [`Requests`](crate::node::request::requests::Requests), so a ticket that is taken out here may have
//! been answered already.

use std::collections::BTreeMap;

use raft_core::{LogId, LogIndex};

use crate::node::output::Ticket;
use crate::node::request::requests::Kind;

#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// Record batches, by the entry whose response they wait for.
    proposals: BTreeMap<LogIndex, Vec<Ticket>>,
    /// Confirmed reads, each with the entry that must be applied first.
    reads: BTreeMap<Ticket, LogIndex>,
    /// Membership changes, each with its first entry. That may not be in this log yet, and may never be.
    changes: Vec<(LogId, Ticket)>,
    /// The transfer of leadership that this node began.
    transfer: Option<Ticket>,
}

impl Waiting {
    pub(crate) fn add_proposal(&mut self, index: LogIndex, ticket: Ticket) {
        self.proposals.entry(index).or_default().push(ticket);
    }

    pub(crate) fn add_read(&mut self, index: LogIndex, ticket: Ticket) {
        self.reads.insert(ticket, index);
    }

    pub(crate) fn add_change(&mut self, first: LogId, ticket: Ticket) {
        self.changes.push((first, ticket));
    }

    pub(crate) fn set_transfer(&mut self, ticket: Ticket) {
        self.transfer = Some(ticket);
    }

    /// The record batches that wait for this entry, which was applied.
    pub(crate) fn applied(&mut self, index: LogIndex) -> Vec<Ticket> {
        self.proposals.remove(&index).unwrap_or_default()
    }

    /// The reads that may be answered once all entries up to `applied` are applied.
    pub(crate) fn ready_reads(&mut self, applied: LogIndex) -> Vec<Ticket> {
        let mut ready = Vec::new();
        self.reads.retain(|ticket, index| {
            let is_ready = *index <= applied;
            if is_ready {
                ready.push(*ticket);
            }
            !is_ready
        });
        ready
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The changes whose first entries satisfy `has_ended`.
    pub(crate) fn ended_changes(&mut self, has_ended: impl Fn(LogId) -> bool) -> Vec<Ticket> {
        self.changes.extract_if(.., |(first, _)| has_ended(*first)).map(|(_, ticket)| ticket).collect()
    }

    pub(crate) fn take_transfer(&mut self) -> Option<Ticket> {
        self.transfer.take()
    }

    /// The record batches and changes whose entries lie after `after`, where the log was cut.
    pub(crate) fn truncated(&mut self, after: LogIndex) -> Vec<Ticket> {
        let proposals = self.proposals.split_off(&after.next()).into_values().flatten();
        let changes = self.changes.extract_if(.., |(first, _)| first.index > after).map(|(_, ticket)| ticket);
        proposals.chain(changes).collect()
    }

    pub(crate) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    pub(crate) fn take_proposals(&mut self) -> Vec<Ticket> {
        std::mem::take(&mut self.proposals).into_values().flatten().collect()
    }

    /// The time of the request has run out.
    pub(crate) fn forget(&mut self, ticket: Ticket, kind: &Kind) {
        match kind {
            Kind::Command(_) | Kind::Refused { .. } => {}
            Kind::Proposal(index) => self.forget_proposal(*index, ticket),
            Kind::Query(_) => {
                self.reads.remove(&ticket);
            }
            Kind::Change(_) | Kind::Transfer => {
                self.changes.retain(|(_, other)| *other != ticket);
                self.transfer.take_if(|other| *other == ticket);
            }
        }
    }

    fn forget_proposal(&mut self, index: LogIndex, ticket: Ticket) {
        if let Some(waiting) = self.proposals.get_mut(&index) {
            waiting.retain(|other| *other != ticket);
            if waiting.is_empty() {
                self.proposals.remove(&index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::ReadId;

    use super::*;
    use crate::node::request::requests::Query;

    /// While a replica could not apply its log, clients went on trying to read, and each attempt kept some memory.
    #[test]
    fn a_read_whose_time_has_run_out_waits_no_longer() {
        let mut waiting = Waiting::default();
        let read = Kind::Query(Query {
            read: ReadId(1),
            query: Bytes::new(),
            is_confirming: false,
            is_confirmed: false,
        });
        waiting.add_read(LogIndex::new(9), Ticket(1));
        waiting.add_read(LogIndex::new(9), Ticket(2));
        waiting.forget(Ticket(1), &read);
        assert_eq!(waiting.ready_reads(LogIndex::new(9)), [Ticket(2)]);
    }
}
