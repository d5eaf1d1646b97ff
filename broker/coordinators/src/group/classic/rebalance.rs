//! How a group moves from one generation to the next.

use core::time::Duration;

use broker_core::service::group::{GroupError, Joined, MemberId};
use bytes::Bytes;
use raft_core::Time;

use super::group::{Group, Phase, Storing, Turn};
use crate::group::output::Purpose;
use crate::group::store::Command;

/// A group waits for its members to join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gathering {
    /// The time at which the group continues without the missing members.
    until: Time,
    /// Set if the group had no members before, so that it does not know how many will come.
    first: Option<FirstGathering>,
}

/// The first members of a group often start at the same time. Waiting a little saves a rebalance for each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FirstGathering {
    /// How much longer the group may wait for even more members.
    left: Duration,
    /// Whether a member has joined since the group last decided how long to wait.
    has_grown: bool,
}

impl Group {
    /// Asks all members to join again, and waits for them.
    pub(super) fn prepare_rebalance(&mut self, turn: &mut Turn<'_>, reason: &str) {
        let group = &self.name;
        let generation = self.generation.as_i32();
        tracing::info!(?group, generation, members = self.members.len(), reason, "rebalance");

        // Members keep a committed assignment until the next generation, so that tools still show who reads what.
        let was_stable = matches!(self.phase, Phase::Stable { .. });
        for (_, member) in self.members.iter_mut() {
            if !was_stable {
                member.assignment = Bytes::new();
            }
            member.refuse_sync(turn.now, &GroupError::RebalanceInProgress, turn.out);
        }

        let timeout = self.members.rebalance_timeout();
        let (wait, first) = if self.phase == Phase::Empty {
            let wait = turn.settings.initial_rebalance_delay.min(timeout);
            (wait, Some(FirstGathering { left: timeout - wait, has_grown: false }))
        } else {
            (timeout, None)
        };
        self.phase = Phase::Preparing(Gathering { until: turn.now.after(wait), first });
    }

    /// A new member has come. If the group gathers its first members, it may wait for more.
    pub(super) fn note_new_member(&mut self) {
        if let Phase::Preparing(Gathering { first: Some(first), .. }) = &mut self.phase {
            first.has_grown = true;
        }
    }

    /// Runs the transitions that are due. Call this after each input.
    pub(super) fn settle(&mut self, turn: &mut Turn<'_>) {
        loop {
            match self.phase {
                Phase::Preparing(gathering) if self.is_gathered(gathering, turn.now) => {
                    self.complete_join(turn, gathering);
                }
                Phase::Completing { sync_by: Some(sync_by), .. }
                | Phase::Stable { sync_by: Some(sync_by) }
                    if sync_by <= turn.now =>
                {
                    self.remove_unsynced(turn);
                }
                Phase::Completing { storing: Some(Storing::RetryAt(at)), .. } if at <= turn.now => {
                    self.propose_assignment(turn);
                }
                _ => return,
            }
        }
    }

    /// Removes the members that the coordinator has not heard from.
    pub(super) fn remove_silent(&mut self, turn: &mut Turn<'_>) {
        self.invited.retain(|_, end| *end > turn.now);

        let is_silent = |end: Option<Time>| end.is_some_and(|end| end <= turn.now);
        let silent = self.members.iter().filter(|(_, member)| is_silent(member.expires_at()));
        let silent: Vec<MemberId> = silent.map(|(id, _)| id.clone()).collect();
        self.remove_members(turn, &silent, "the session of one or more members timed out");
    }

    /// Removes members, and starts a rebalance if there were any.
    pub(super) fn remove_members(&mut self, turn: &mut Turn<'_>, gone: &[MemberId], reason: &str) {
        let before = self.members.len();
        for id in gone {
            if let Some(mut member) = self.members.remove(id) {
                tracing::info!(group = ?self.name, member = ?id, reason, "remove a member");
                member.refuse(&GroupError::UnknownMember, turn.out);
            }
        }

        if self.members.len() < before
            && matches!(self.phase, Phase::Completing { .. } | Phase::Stable { .. })
        {
            self.prepare_rebalance(turn, reason);
        }
    }

    /// The earliest deadline of the current phase, the sessions and the unused member ids.
    pub(super) fn next_deadline(&self) -> Option<Time> {
        let phase = match self.phase {
            Phase::Preparing(gathering) => Some(gathering.until),
            Phase::Completing { sync_by, storing: Some(Storing::RetryAt(at)) } => {
                Some(sync_by.map_or(at, |by| by.min(at)))
            }
            Phase::Completing { sync_by, .. } | Phase::Stable { sync_by } => sync_by,
            Phase::Empty | Phase::Deleting => None,
        };

        let sessions = self.members.iter().filter_map(|(_, member)| member.expires_at());
        phase.into_iter().chain(sessions).chain(self.invited.values().copied()).min()
    }

    fn is_gathered(&self, gathering: Gathering, now: Time) -> bool {
        let all_joined = self.members.joining() == self.members.len() && self.invited.is_empty();
        gathering.until <= now || self.members.is_empty() || gathering.first.is_none() && all_joined
    }

    fn complete_join(&mut self, turn: &mut Turn<'_>, gathering: Gathering) {
        let may_grow = |first: &FirstGathering| first.has_grown && !first.left.is_zero();
        if let Some(first) = gathering.first.filter(may_grow).filter(|_| !self.members.is_empty()) {
            let wait = turn.settings.initial_rebalance_delay.min(first.left);
            let first = Some(FirstGathering { left: first.left - wait, has_grown: false });
            self.phase = Phase::Preparing(Gathering { until: turn.now.after(wait), first });
            return;
        }

        // A static member stays in the group until its session expires.
        let missing = self.members.iter().filter(|(_, m)| !m.is_joining() && m.instance.is_none());
        let missing: Vec<MemberId> = missing.map(|(id, _)| id.clone()).collect();
        self.remove_members(turn, &missing, "members did not rejoin in time");

        if self.members.is_empty() {
            self.become_empty(turn);
        } else if self.members.elect_joined_leader() {
            self.begin_generation(turn);
        } else {
            let until = turn.now.after(self.members.rebalance_timeout());
            self.phase = Phase::Preparing(Gathering { until, first: None });
        }
    }

    fn become_empty(&mut self, turn: &mut Turn<'_>) {
        self.generation = self.generation.next();
        self.protocol = None;
        self.phase = Phase::Empty;
        self.is_stored = true;

        let command = Command::StoreGeneration { group: self.name.clone(), generation: self.stored() };
        turn.out.replicate(command, Purpose::Record);
    }

    fn begin_generation(&mut self, turn: &mut Turn<'_>) {
        self.generation = self.generation.next();
        self.protocol = self.members.choose_protocol();
        let sync_by = Some(turn.now.after(self.members.rebalance_timeout()));
        self.phase = Phase::Completing { sync_by, storing: None };

        let group = &self.name;
        let generation = self.generation.as_i32();
        tracing::info!(?group, generation, members = self.members.len(), "new generation");

        let subscriptions = self.subscriptions();
        let leader = self.members.leader().cloned();
        let place = self.place_of(MemberId::new(""));
        for (id, member) in self.members.iter_mut() {
            member.assignment = Bytes::new();
            // An absent static member stays in the group until its session expires, but cannot send SyncGroup.
            member.has_synced = !member.is_joining();
            let is_leader = leader.as_ref() == Some(id);
            let members = if is_leader { subscriptions.clone() } else { Vec::new() };
            member.answer_join(
                turn.now,
                || Joined { member: id.clone(), members, ..place.clone() },
                turn.out,
            );
        }
    }

    fn remove_unsynced(&mut self, turn: &mut Turn<'_>) {
        let missing = self.members.iter().filter(|(_, member)| !member.has_synced);
        let missing: Vec<MemberId> = missing.map(|(id, _)| id.clone()).collect();

        if let Phase::Completing { sync_by, .. } | Phase::Stable { sync_by } = &mut self.phase {
            *sync_by = None;
        }
        self.remove_members(turn, &missing, "members did not request their assignment in time");
    }
}
