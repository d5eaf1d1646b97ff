//! Which replicas may lead, and what else a leader cannot see in their logs.
//!
//! A replica that loads its state, or has priority 0, does not campaign. It tells its leader, which then chooses another
//! successor. It still votes, so its log could keep all others from winning. Then it campaigns after all, and hands over.
//!
//! A leader also hands over to a replica with a higher priority, and sends its entries to observers. None of this is in the log.
//! A replica whose [`Standing`] is unusual tells each leader, and repeats that every second, so the word of one that is gone expires.

use std::time::Duration;

use raft_core::{AppendOutcome, GroupId, Liveness, LogIndex, Message, NodeId, ReplicaId, Time};

use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::mutant::Mutant;
use crate::node::peer::freshness::Freshness;
use crate::node::peer::note::Note;
use crate::node::peer::standing_state::{DEFAULT_PRIORITY, Observing, Standing};
use crate::node::{Node, limits};

/// How long a reported standing remains valid.
const SAID_FOR: Duration = Duration::from_millis(3_500);
/// After so many pre-votes of shorter logs, a replica campaigns although it should not lead.
const OUTVOTED_MAX: u8 = 2;
/// How long a leader waits after an attempt to hand over. It takes no commands during one.
const YIELD_INTERVAL: Duration = Duration::from_secs(3);

impl Group {
    /// Whether the machine still lacks its state, or entries that were committed before this replica returned.
    pub(in crate::node) fn is_loading(&self) -> bool {
        !self.applier.is_ready() || self.applier.applied() < self.standings.recovered.min(self.core.commit())
    }

    /// The priority that this replica tells its leader. A leader hands over at once for a higher one, so the replica claims that
    /// only while it could serve.
    fn claimed_priority(&self, host: &Host, now: Time) -> u8 {
        let priority = self.standings.priority;
        let is_lagging =
            || !self.standings.freshness.is_nearly_current(now) && !host.has(Mutant::PrefersLagging);

        if priority > DEFAULT_PRIORITY && is_lagging() { DEFAULT_PRIORITY } else { priority }
    }

    /// Whether one of these voters is willing to lead.
    pub(in crate::node) fn has_possible_leader(&self, voters: &[ReplicaId]) -> bool {
        let priority = |voter: &ReplicaId| match *voter == self.core.me() {
            true => self.standings.priority,
            false => self.standings.of(voter.node).priority,
        };
        voters == [self.core.me()] || voters.iter().any(|voter| priority(voter) > 0)
    }

    /// Allows or forbids campaigns, and sends this replica's standing to the leader if it has changed. With `repeats`,
    /// an unusual standing is sent even if it is unchanged.
    pub(in crate::node) fn update_standing(&mut self, host: &mut Host, now: Time, repeats: bool) {
        self.standings.freshness = self.freshness(host, now);
        self.update_observing();

        let hides_backlog = host.has(Mutant::PrefersLagging) && self.applier.is_ready();
        let is_loading = self.is_loading() && !host.has(Mutant::LeadsWhileLoading) && !hides_backlog;
        let own =
            Standing { priority: self.claimed_priority(host, now), is_loading, observes: self.observes() };
        let is_alone = || !is_loading && self.core.membership().voters().voters() == [self.core.me()];
        let may_lead = own.rank() > 0 || self.standings.outvoted >= OUTVOTED_MAX || is_alone();
        self.core.allow_campaigns(now, may_lead);

        if own == Standing::USUAL && self.standings.told.is_none() || self.core.fault().is_some() {
            return;
        }

        let state = self.core.soft_state();
        let followed = state.leader.map(|leader| (state.term, leader));
        let Some((term, leader)) = followed.max(host.leaders.get(&self.id).copied()) else { return };
        let Some(life) = host.peers.get(&leader).map(|peer| peer.life) else { return };

        let telling = Some((leader, term, life, own));
        if repeats || telling != self.standings.told {
            host.send_note(self.id, leader, &Note::Standing(own));
            self.standings.told = telling.filter(|_| own != Standing::USUAL);
        }
    }

    /// Records the standing that another replica has reported. An expired report is replaced by [`Standing::USUAL`].
    pub(in crate::node) fn take_standing(
        &mut self,
        host: &mut Host,
        now: Time,
        from: NodeId,
        said: Standing,
    ) {
        let Some(standing) = Some(said).filter(|said| self.is_leader() || *said == Standing::USUAL) else {
            return;
        };

        let before = self.standings.of(from);
        self.standings.others.remove(&from);
        self.standings.others.extend((standing != Standing::USUAL).then_some((from, (now, standing))));

        if self.id != GroupId::ROOT && (standing.observes || before.observes) {
            match host.peers.get(&from).filter(|_| standing.observes) {
                Some(peer) => self.core.admit_learner(now, peer.replica),
                None => self.core.dismiss_learner(from),
            }
            self.watch_members(host, now);
        }

        // A member that asks for entries has lost its log. In an idle group, nothing else would show that.
        if standing.observes
            && (!before.observes || self.core.is_asleep())
            && self.others().any(|node| node == from)
        {
            self.core.peer_unreachable(now, from);
        }

        self.core.set_peer_priority(now, from, standing.rank());
        if standing.is_loading && self.others().any(|node| node == from) && !self.behind.contains(&from) {
            self.behind.push(from);
            self.announce_behind(host);
        }
    }

    /// Forgets the standings that were not renewed in time. A replica that does not lead forgets all of them.
    pub(in crate::node) fn expire_standings(&mut self, host: &mut Host, now: Time) {
        let is_leader = self.is_leader();
        let old = self
            .standings
            .others
            .iter()
            .filter(|(node, (at, _))| !is_leader || now.since(*at) >= SAID_FOR + host.extension(**node));

        for node in old.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.take_standing(host, now, node, Standing::USUAL);
        }
    }

    /// Begins to hand over, if a voter that is not behind should lead rather than this one. Returns whether it does.
    pub(in crate::node) fn yield_to_preferred(&mut self, host: &mut Host, now: Time) -> bool {
        let is_ready = self.applier.is_ready() || host.has(Mutant::LeadsWhileLoading);
        let own = if is_ready { self.standings.priority } else { 0 };
        if own > 0 && self.standings.others.is_empty() || now < self.standings.yield_at {
            return false;
        }

        let fit = self.others().filter(|node| self.is_fit_to_lead(host, *node));
        let best = fit.map(|node| (self.standings.of(node).rank(), node)).max();
        let Some((_, successor)) = best.filter(|(rank, _)| *rank > own) else { return false };

        self.standings.yield_at = now.after(YIELD_INTERVAL);
        let has_begun = self.core.transfer_leadership(now, Some(successor)).is_ok();
        self.standings.preferred = Some(successor).filter(|_| has_begun && own > 0);
        self.drain(host, now, Vec::new());
        has_begun
    }

    /// Withholds a learner's acknowledgements until its machine has applied the entry that added the learner. The
    /// leader promotes a learner based on its acknowledgements, and may remove a working voter in exchange.
    pub(in crate::node) fn withhold_acknowledgement(&self, host: &Host, message: &mut Message) {
        let Message::AppendReply(reply) = message else { return };
        let AppendOutcome::Matched { matched } = reply.outcome else { return };

        let is_learner = self.core.membership().learners().iter().any(|it| it.replica == self.core.me());
        // Acknowledgements of earlier entries cannot cause a promotion, and the leader may need them to send or commit
        // the membership entry.
        let is_unproven = || {
            let applied = self.applier.applied();
            let index = self.core.membership_index();
            // A new leader may have the promotion already, and need this replica to commit anything. It sends its entries only
            // after an acknowledgement.
            let awaits_leader = self.core.commit() < index && self.core.log().last_id().term < reply.term;
            !self.applier.is_ready() || applied < index && index <= matched && !awaits_leader
        };

        if is_learner && is_unproven() && !host.has(Mutant::PromotedWhileLoading) {
            reply.outcome = AppendOutcome::Installing;
        }
    }

    /// When this replica last had contact with its leader or, if it leads, with a follower. Pings count as contact for
    /// a sleeping replica.
    pub(in crate::node) fn contact(&self, host: &Host, now: Time) -> Option<Time> {
        if self.is_leader() && self.core.membership().voters().voters().len() == 1 {
            return Some(now);
        }

        // No leader wakes a former observer, so pings prove nothing about its state.
        if !self.core.is_asleep() || self.standings.observing == Observing::Stopped {
            return self.standings.contact;
        }

        let pinged = |node: NodeId| {
            let missing = host.peers.get(&node).map_or(0, |peer| peer.missing_pings.saturating_sub(1));
            Time::from_micros(
                now.as_micros().saturating_sub((limits::PING_INTERVAL * missing).as_micros() as u64),
            )
        };

        match self.core.soft_state().leader {
            Some(leader) if leader != host.id => Some(pinged(leader)),
            _ => self.others().filter(|node| host.liveness(*node) != Liveness::Silent).map(pinged).max(),
        }
    }

    /// See [`Health::is_loaded`](crate::Health::is_loaded).
    pub(in crate::node) fn is_loaded(&self, freshness: &Freshness) -> bool {
        let may_lack_entries =
            self.applier.applied() < self.standings.recovered && self.standings.contact.is_none();
        self.applier.applied() > LogIndex::ZERO
            && !self.is_loading()
            && !may_lack_entries
            && !freshness.is_catching_up()
    }
}

impl Node {
    /// See [`NodeHandle::set_priority`](crate::NodeHandle::set_priority).
    pub fn set_priority(&mut self, group: GroupId, priority: u8) {
        self.host.priorities.remove(&group);
        self.host.priorities.extend((priority != DEFAULT_PRIORITY).then_some((group, priority)));

        if let Some(open) = self.groups.get_mut(&group) {
            open.standings.priority = priority;
            self.ready.insert(group);
        }
    }

    /// Lowers all priorities of this node to the default, so that no leader hands over to it again.
    pub fn suspend_priorities(&mut self) {
        if self.host.has(Mutant::KeepsPriorities) {
            return;
        }

        let raised = self.host.priorities.iter().filter(|(_, priority)| **priority > DEFAULT_PRIORITY);
        for group in raised.map(|(group, _)| *group).collect::<Vec<_>>() {
            self.set_priority(group, DEFAULT_PRIORITY);
        }
    }

    /// Resends the unusual standings of this node's replicas, and expires the standings that peers have not renewed.
    pub(in crate::node) fn renew_standings(&mut self, now: Time) {
        for (id, group) in &mut self.groups {
            group.update_standing(&mut self.host, now, true);
            if !group.standings.others.is_empty() {
                group.expire_standings(&mut self.host, now);
                group.drain(&mut self.host, now, Vec::new());
                self.ready.insert(*id);
            }
        }
    }
}
