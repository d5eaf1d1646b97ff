//! The part of hosting a coordinator that needs no I/O, shared by the broker and the simulator.

use core::task::{Poll, ready};
use std::collections::{BTreeMap, VecDeque};

use broker_core::record::LeaderEpoch;
use raft_core::Time;

use super::contract::{AppliedOf, CommandOf, Coordinator, Output, ProposalId, Ticket};
use super::error::NotReplicated;

/// A coordinator with its open requests and its commands in flight.
///
/// The host chooses what stands for them: a `Waiter` says where a reply goes, and a `Receipt` yields the outcome of an
/// entry. Outcomes reach the coordinator in the order of the log, in whatever order they arrive.
pub struct Driver<C, Waiter, Receipt> {
    coordinator: C,
    epoch: LeaderEpoch,
    waiting: BTreeMap<Ticket, Waiter>,
    in_flight: VecDeque<(ProposalId, Receipt)>,
    last_ticket: u64,
}

/// An [`Output`] whose ticket has been looked up.
pub enum Action<C: Coordinator, Waiter> {
    /// Deliver a reply. The waiter is `None` if the coordinator breaks its contract and answers twice.
    Answer(Option<Waiter>, C::Reply),
    /// Append a command to the log, then call [`Driver::proposed`].
    Replicate(ProposalId, CommandOf<C>),
}

impl<C: Coordinator, Waiter, Receipt> Driver<C, Waiter, Receipt> {
    /// Starts the coordinator of `epoch`; see [`Coordinator::load`].
    pub fn load(settings: C::Settings, epoch: LeaderEpoch, now: Time, store: &C::Store) -> Self {
        let coordinator = C::load(settings, epoch, now, store);
        Self { coordinator, epoch, waiting: BTreeMap::new(), in_flight: VecDeque::new(), last_ticket: 0 }
    }

    /// The epoch that its entries carry.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// For timers, and for calls that return at once.
    pub fn coordinator(&mut self) -> &mut C {
        &mut self.coordinator
    }

    /// Passes a request on. `waiter` comes back with the reply.
    pub fn handle(&mut self, now: Time, request: C::Request, waiter: Waiter) {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.waiting.insert(ticket, waiter);
        self.coordinator.handle(now, ticket, request);
    }

    /// The next thing for the host to do.
    pub fn next_action(&mut self) -> Option<Action<C, Waiter>> {
        Some(match self.coordinator.next_output()? {
            Output::Answer { ticket, reply } => Action::Answer(self.waiting.remove(&ticket), reply),
            Output::Replicate { proposal, command } => Action::Replicate(proposal, command),
        })
    }

    /// Notes that a command has taken the next place in the log.
    pub fn proposed(&mut self, proposal: ProposalId, receipt: Receipt) {
        self.in_flight.push_back((proposal, receipt));
    }

    /// The receipts whose outcomes the coordinator still waits for, oldest first.
    pub fn in_flight(&self) -> impl Iterator<Item = &Receipt> {
        self.in_flight.iter().map(|(_, receipt)| receipt)
    }

    /// Reports the outcome of the oldest command in flight. Pending if there is no such command, or if `outcome` is.
    pub fn poll_oldest(
        &mut self,
        now: Time,
        outcome: impl FnOnce(&mut Receipt) -> Poll<Result<AppliedOf<C>, NotReplicated>>,
    ) -> Poll<()> {
        let Some((proposal, receipt)) = self.in_flight.front_mut() else { return Poll::Pending };
        self.coordinator.replicated(now, *proposal, ready!(outcome(receipt)));
        self.in_flight.pop_front();
        Poll::Ready(())
    }

    /// Ends the coordinator, and returns its last replies, as in [`Action::Answer`].
    pub fn resign(self) -> impl Iterator<Item = (Option<Waiter>, C::Reply)> {
        let Self { coordinator, mut waiting, .. } = self;
        coordinator.resign().filter_map(move |output| match output {
            Output::Answer { ticket, reply } => Some((waiting.remove(&ticket), reply)),
            Output::Replicate { .. } => None,
        })
    }
}
