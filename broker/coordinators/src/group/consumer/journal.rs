//! Replicates the members that have changed. A response waits until the state that it reports is committed.
//!
//! A group has at most one command in flight, and the next command contains all changes made since. The log therefore
//! always stores a state that the group really had, in which no partition has two holders. A command contains whole
//! members and is idempotent. If it fails or its outcome is unknown, the next command simply repeats its changes.

use core::mem::take;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use broker_core::service::group::{GroupError, MemberId};
use raft_core::Time;

use super::group::{Group, Turn};
use crate::coordinator::Ticket;
use crate::group::output::{Outbox, Purpose, Reply};
use crate::group::store::Command;

/// The pause after the first failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The size of the ids that wait for the next command, above which no member is admitted. Members that come and go must
/// not make the command too large for the log.
const CHANGED_BYTES_MAX: usize = 512 << 10;

/// The changes that are not committed yet, and the responses that wait for them.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The members for the next command.
    changed: BTreeSet<MemberId>,
    changed_bytes: usize,
    /// The members in the command that is in flight.
    in_flight: BTreeSet<MemberId>,
    waiting: BTreeMap<MemberId, (Ticket, Reply)>,
    /// The last pause; zero unless the last command has failed.
    pause: Duration,
    retry_at: Option<Time>,
}

impl Journal {
    /// Notes that a member has changed. An answer that still waits would be out of date, so its request gets `error`.
    pub(super) fn change(&mut self, id: &MemberId, error: GroupError, out: &mut Outbox) {
        self.refuse(id, error, out);
        self.note(id.clone());
    }

    /// Answers a member as soon as its current state is committed.
    pub(super) fn answer(&mut self, id: &MemberId, ticket: Ticket, reply: Reply, out: &mut Outbox) {
        self.refuse(id, GroupError::Unavailable, out);
        if self.changed.contains(id) || self.in_flight.contains(id) {
            self.waiting.insert(id.clone(), (ticket, reply));
        } else {
            out.answer(ticket, reply);
        }
    }

    pub(super) fn has_answer_for(&self, id: &MemberId) -> bool {
        self.waiting.contains_key(id)
    }

    /// Whether the current state of every member is committed.
    pub(super) fn is_stored(&self) -> bool {
        self.changed.is_empty() && self.in_flight.is_empty()
    }

    /// Whether the log keeps up, so that the group can take a new member.
    pub(super) fn has_room(&self) -> bool {
        self.pause.is_zero() && self.changed_bytes < CHANGED_BYTES_MAX
    }

    pub(super) fn retry_at(&self) -> Option<Time> {
        self.retry_at
    }

    fn note(&mut self, id: MemberId) {
        let bytes = id.as_str().len();
        if self.changed.insert(id) {
            self.changed_bytes += bytes;
        }
    }

    fn refuse(&mut self, id: &MemberId, error: GroupError, out: &mut Outbox) {
        if let Some((ticket, reply)) = self.waiting.remove(id) {
            out.answer(ticket, reply.refused(error));
        }
    }
}

impl Group {
    /// Sends the next command if it is due. Call this after each input.
    pub(super) fn replicate(&mut self, turn: &mut Turn<'_>) {
        let journal = &mut self.journal;
        journal.retry_at.take_if(|at| *at <= turn.now);
        if journal.changed.is_empty() || !journal.in_flight.is_empty() || journal.retry_at.is_some() {
            return;
        }

        journal.in_flight = take(&mut journal.changed);
        journal.changed_bytes = 0;

        let stored = |id| self.members.get(id).map(|member| (*member.stored).clone());
        let members = journal.in_flight.iter().map(|id| (id.clone(), stored(id))).collect();
        let command = Command::ChangeMembers { group: self.name.clone(), epoch: self.epoch, members };
        turn.out.replicate(command, Purpose::Members { group: self.name.clone() });
    }

    /// Handles the outcome of the command in flight.
    pub(super) fn stored(&mut self, turn: &mut Turn<'_>, outcome: Result<(), GroupError>) {
        let journal = &mut self.journal;
        let sent = take(&mut journal.in_flight);
        let Err(error) = outcome else {
            journal.pause = Duration::ZERO;
            for id in sent.difference(&journal.changed) {
                if let Some((ticket, reply)) = journal.waiting.remove(id) {
                    turn.out.answer(ticket, reply);
                }
            }
            return;
        };

        journal.pause = (journal.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        let retry_at = *journal.retry_at.insert(turn.now.after(journal.pause));
        for id in sent {
            // The member could not be told which partitions to revoke, so its rebalance timeout restarts.
            let rebalance_deadline =
                self.members.get(&id).map(|member| retry_at.after(member.stored.rebalance_timeout));
            if let Some(clocks) = self.members.clocks(&id) {
                clocks.rebalance_deadline = clocks.rebalance_deadline.and(rebalance_deadline);
            }
            journal.note(id);
        }
        self.wake_by(retry_at);

        let error = if error == GroupError::NotCoordinator { error } else { GroupError::Unavailable };
        self.refuse_waiting(&error, turn.out);
    }

    pub(super) fn refuse_waiting(&mut self, error: &GroupError, out: &mut Outbox) {
        for (id, (ticket, reply)) in take(&mut self.journal.waiting) {
            out.answer(ticket, reply.refused(error.clone()));
            if let Some(clocks) = self.members.clocks(&id) {
                clocks.is_told = false;
            }
        }
    }
}
