//! Ends the faults, and then demands progress.
//!
//! In half of the worlds, all faults but one cut end first. A leader must be elected and stay in spite of the cut. If too many logs
//! are in doubt for any progress, the disks can read them again after a while.
//!
//! The demands, in order: within twelve election timeouts, and the time to send missing entries, there is a leader and a new
//! commit. With the help of the administrator, all members come to agree. Then there are no more requests: every read has ended,
//! no term rises, and the group falls asleep if its nodes send pings.

use super::World;
use super::log::Log;
use super::node::{Doom, Node, number_of};
use super::raft_core::{NodeId, RoleKind};
use crate::core::action::{Shape, Survival};
use crate::core::dice::{Dice, Purpose};
use crate::core::knobs::{MS, Micros};
use crate::core::marks::Mark;
use crate::core::record::Record;
use crate::invariant::{Checked, Invariant, Violation};

fn missed(invariant: Invariant, seen: String) -> Checked {
    Err(Violation::new(invariant, seen))
}

impl World {
    /// Ends all faults for good, and demands everything.
    pub(crate) fn heal(&mut self) -> Checked {
        if self.knobs.lasting > 0 {
            self.live_with_a_cut()?;
        }
        match self.make_peace()? {
            Some(timeout) => self.expect_rest(5 * timeout),
            None => Ok(()),
        }
    }

    /// Ends all faults for a while, and then lets them begin again.
    pub(crate) fn rest_a_while(&mut self) -> Checked {
        let (knobs, seed) = (self.knobs.clone(), self.seed);
        self.make_peace()?;
        self.is_healed = false;
        self.network.stir(&knobs, seed);
        self.knobs = knobs;
        let now = self.now;
        self.recorder.note(now, usize::MAX, || Record::Note("faults begin again".into()));
        Ok(())
    }

    /// Ends all faults, and demands progress. Returns the length of an election timeout, or `None` if too few disks work for any
    /// progress.
    fn make_peace(&mut self) -> Checked<Option<Micros>> {
        self.end_faults()?;
        let timeout = self.slowest_timeout();
        if !self.is_hopeful() {
            // The group can only wait, but it must break no invariant meanwhile.
            self.run_until(self.now + 20 * timeout)?;
            self.marks.hit(Mark::LogsMended);
            self.mend_logs()?;
        }
        if !self.is_hopeful() {
            self.marks.hit(Mark::NothingDemanded);
            return Ok(None);
        }
        self.marks.hit(Mark::ProgressDemanded);
        match self.expect_progress(60 * timeout + self.backlog(|_| true)) {
            // An append that was still on its way has brought a membership for which too few disks work.
            Err(violation)
                if matches!(violation.invariant, Invariant::V1 | Invariant::V5) && !self.is_hopeful() =>
            {
                self.marks.hit(Mark::DemandWithdrawn);
                self.make_peace()
            }
            checked => checked.map(|()| Some(timeout)),
        }
    }

    /// Demands a new commit, and that all members agree.
    fn expect_progress(&mut self, to_agree: Micros) -> Checked {
        if self.knobs.quiet > 0 {
            self.expect_agreement(to_agree)?;
        }
        self.expect_commit()?;
        self.expect_agreement(to_agree)
    }

    /// The longest election timeout on the slowest clock.
    fn slowest_timeout(&self) -> Micros {
        self.knobs.election_timeout * (1_000 + self.knobs.drift * 2) / 1_000
    }

    fn end_faults(&mut self) -> Checked {
        self.is_healed = true;
        let now = self.now;
        self.recorder.note(now, usize::MAX, || Record::Healed);
        self.network.calm(now, &self.knobs);
        self.knobs.disk_tail = 0;
        self.knobs.disk_silence = 0;
        self.knobs.snapshot_failure = 0;
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            node.doom = None;
            node.disk.stalled_until = 0;
            node.disk.full_until = 0;
            node.disk.due = None;
            // A slow write finishes soon.
            let soon = now + self.knobs.disk_latency + self.knobs.disk_spread;
            for write in &mut node.disk.writes {
                write.done_at = write.done_at.min(soon);
            }
            self.schedule_disk(at);
            if self.nodes[at].raft.is_none() {
                self.boot(at)?;
            }
            self.resume(at)?;
            if self.nodes[at].is_health_bad {
                self.notice_health(at, false)?;
            }
        }
        Ok(())
    }

    /// Disks can read the lost ends of their logs again, unless there are other entries by now.
    fn mend_logs(&mut self) -> Checked {
        for at in 0..self.nodes.len() {
            let image = &self.nodes[at].disk.image;
            let Some(lost) = image.lost.filter(|lost| self.entries.holds(*lost, image.log.last)) else {
                continue;
            };
            self.doom(at, Doom { after: 0, survival: Survival::None, down: 0 })?;
            let image = &mut self.nodes[at].disk.image;
            image.log.last = lost;
            image.lost = None;
            let now = self.now;
            self.recorder.note(now, at, || Record::Note("all of its log can be read again".into()));
        }
        self.run_until(self.now + MS)
    }

    /// Ends all faults but one cut that leaves a quorum. A leader must be elected, commit, and stay. Then a cut between this leader
    /// and another voter must not lead to a new leader.
    fn live_with_a_cut(&mut self) -> Checked {
        self.end_faults()?;
        let Some(links) = self.bearable_cut() else { return Ok(()) };
        let timeout = self.slowest_timeout();
        self.cut(links, u32::MAX)?;
        self.expect_commit()?;
        self.run_until(self.now + 5 * timeout)?;
        self.expect_leaders(1)?;
        self.expect_commit()?;
        self.marks.hit(Mark::LivedWithCut);
        self.mend(links);
        self.expect_commit()?;
        // All members catch up, so that no voter refuses its vote because of a log.
        self.run_until(self.now + 5 * timeout)?;
        let Some(links) = self.cut_beside_leader() else { return Ok(()) };
        self.cut(links, u32::MAX)?;
        self.expect_leaders(0)?;
        self.marks.hit(Mark::LedWithCut);
        Ok(())
    }

    /// Demands that at most `at_most` new leaders are elected. A change of voters in flight may need more.
    fn expect_leaders(&mut self, at_most: usize) -> Checked {
        let (before, end) = (self.checker.history.last_term(), self.now + 20 * self.slowest_timeout());
        let voters =
            |world: &Self| world.entries.membership(world.checker.history.last_committed()).voters().clone();
        let voted = voters(self);
        while self.now < end {
            self.run_until(self.now + self.knobs.heartbeat_interval)?;
            // In quiet worlds there are no requests, and the group may try to sleep.
            if let Some(leader) = self.leader().filter(|_| self.knobs.quiet == 0) {
                self.write(leader, 1)?;
            }
        }
        let led = (before + 1..=self.checker.history.last_term())
            .filter(|term| self.checker.history.leader(*term).is_some());
        if led.count() <= at_most || voters(self) != voted {
            return Ok(());
        }
        missed(
            Invariant::V9,
            format!("term {before} was led, now {}: {}", self.checker.history.last_term(), self.describe()),
        )
    }

    /// A cut between the leader and another voter that leaves a quorum.
    fn cut_beside_leader(&self) -> Option<u64> {
        let mut dice = Dice::new(self.seed, Purpose::LastCut, 1, 0);
        let leader = &self.nodes[self.leader()?];
        let membership = self.entries.membership(leader.log.last);
        let others: Vec<_> =
            membership.voters().voters().iter().filter(|voter| **voter != leader.me).collect();
        if membership.is_joint() || !membership.is_voter(leader.me) || others.is_empty() {
            return None;
        }
        let other = number_of(others[dice.below(others.len() as u64) as usize].node);
        let shape = if dice.chance(500) { Shape::Pair(other as u8) } else { Shape::OneWay(other as u8) };
        self.tolerates(membership, Some(other)).then(|| self.links(leader.number, shape))
    }

    /// A cut that separates one voter at most, whichever node leads.
    fn bearable_cut(&self) -> Option<u64> {
        let mut dice = Dice::new(self.seed, Purpose::LastCut, 0, 0);
        let voters = self.entries.membership(self.checker.history.last_committed()).voters().voters();
        if voters.len() < 2 {
            return None;
        }
        let first = dice.below(voters.len() as u64) as usize;
        let second = first + dice.between(1, voters.len() as u64 - 1) as usize;
        let number = |place: usize| number_of(voters[place % voters.len()].node);
        let (victim, other) = (number(first), number(second));
        let shapes = [Shape::Deaf, Shape::Pair(other as u8), Shape::OneWay(other as u8)];
        let shape = shapes[dice.below(3) as usize];
        // The next leader may use any of these memberships, and the administrator repairs none during the cut.
        let memberships = self.memberships_in_play();
        let spares = |number| memberships.iter().all(|membership| self.tolerates(membership, Some(number)));
        let is_bearable = spares(victim) && (shape == Shape::Deaf || spares(other));
        Some(self.links(victim, shape)).filter(|links| is_bearable && *links != 0)
    }

    /// Whether enough disks work for progress. This depends on the committed membership, and on the memberships of its voters and of
    /// the leader. Logs of other nodes may end with old memberships.
    fn is_hopeful(&self) -> bool {
        let committed = self.checker.history.last_committed();
        let membership = self.entries.membership(committed);
        let may_lead = |node: &&Node| membership.is_voter(node.me) || node.is_leader();
        let ends = self.nodes.iter().filter(may_lead).map(|node| node.log.last).chain([committed]);
        ends.into_iter().all(|end| self.tolerates(self.entries.membership(end), None))
    }

    /// The longest time to send some replicas all entries that they lack, one message after the other.
    fn backlog(&self, is_meant: impl Fn(&Node) -> bool) -> Micros {
        let nodes = || self.nodes.iter().filter(|node| is_meant(node));
        let length = |log: &Log| self.entries.index(log.last);
        let longest = nodes().map(|node| length(&node.log)).max().unwrap_or(0);
        let shortest = nodes().map(|node| length(&node.disk.image.log).min(node.committed)).min();
        let knobs = &self.knobs;
        let per_message = (knobs.max_append_bytes.min(knobs.max_inflight_bytes) / knobs.entry_bytes).max(1);
        let trip = 2 * (knobs.latency + knobs.spread) + knobs.disk_latency + knobs.disk_spread;
        u64::from(longest - shortest.unwrap_or(0).min(longest)) * trip / per_message
    }

    /// Sends writes until one is committed that was requested after the call.
    fn expect_commit(&mut self) -> Checked {
        let membership = self.entries.membership(self.checker.history.last_committed());
        let within = 12 * self.slowest_timeout() + self.backlog(|node| membership.is_voter(node.me));
        let (begin, before) = (self.now, self.checker.history.committed());
        let last_term = self.checker.history.last_term();
        while self.now < begin + within {
            self.run_until(self.now + 10 * MS)?;
            if let Some(leader) = self.leader() {
                self.write(leader, 1)?;
            }
            if self.checker.history.committed() > before + 1 {
                return Ok(());
            }
        }
        missed(
            Invariant::V1,
            format!(
                "{} was committed, now {}; term {last_term} was led, now {}; {}",
                before,
                self.checker.history.committed(),
                self.checker.history.last_term(),
                self.describe()
            ),
        )
    }

    /// Waits until all members have the same log and commit index, and a disk.
    fn expect_agreement(&mut self, within: Micros) -> Checked {
        let begin = self.now;
        let mut next_repair = begin;
        while self.now < begin + within {
            if self.now >= next_repair {
                self.repair()?;
                next_repair = self.now + self.knobs.election_timeout;
            }
            self.run_until(self.now + self.knobs.heartbeat_interval)?;
            if self.is_agreed() {
                return Ok(());
            }
        }
        missed(Invariant::V5, format!("the members do not agree: {}", self.describe()))
    }

    fn is_agreed(&self) -> bool {
        let last = self.checker.history.last_committed();
        let membership = self.entries.membership(last);
        let is_done = membership.replicas().all(|member| {
            let node = &self.nodes[number_of(member.node)];
            node.me == member
                && node.committed == self.checker.history.committed()
                && node.log.last == last
                && node.disk.image.log.last == last
        });
        let standing = self.nodes.len() - 1;
        let is_fed =
            self.knobs.standing == 0 || self.nodes[standing].committed == self.checker.history.committed();
        is_done && is_fed && !membership.is_joint() && membership.learners().is_empty()
    }

    /// Demands that the group stays quiet without requests.
    fn expect_rest(&mut self, within: Micros) -> Checked {
        let terms = |world: &Self| world.nodes.iter().map(|node| node.state.term).max();
        self.run_until(self.now + within / 2)?;
        self.expect_answers()?;
        let before = terms(self);
        self.run_until(self.now + within)?;
        if terms(self) != before {
            return missed(
                Invariant::V5,
                format!("terms rise in peace, from {before:?}: {}", self.describe()),
            );
        }
        let Some(leader) = self.leader() else {
            return missed(Invariant::V5, format!("the leader is gone in peace: {}", self.describe()));
        };
        let is_asleep = self.nodes[leader].raft.as_ref().is_some_and(|raft| raft.is_asleep());
        if self.knobs.ping_interval > 0 && !is_asleep && self.may_sleep() {
            return missed(Invariant::V6, format!("the group does not fall asleep: {}", self.describe()));
        }
        Ok(())
    }

    /// Demands that every read has ended.
    fn expect_answers(&self) -> Checked {
        let mut up = self.nodes.iter().filter(|node| node.raft.is_some());
        let waits = up.find_map(|node| Some((node, node.reads.iter().find(|read| read.ready.is_none())?)));
        let Some((node, read)) = waits else { return Ok(()) };
        missed(
            Invariant::V2,
            format!("node {} never answers read #{}: {}", node.number + 1, read.request, self.describe()),
        )
    }

    /// Whether the group may fall asleep: the leader sends entries only to members that work.
    fn may_sleep(&self) -> bool {
        let membership = self.entries.membership(self.checker.history.last_committed());
        let is_sound = membership.replicas().all(|member| {
            let number = number_of(member.node);
            member == self.nodes[number].me
        });
        // The leader still sends entries to a removed node until the node knows of its removal.
        let leader = self.leader().and_then(|leader| self.nodes[leader].raft.as_ref());
        let is_member = |peer: NodeId| {
            let is_standing = self.knobs.standing > 0 && number_of(peer) + 1 == self.nodes.len();
            is_standing || membership.replicas().any(|member| member.node == peer)
        };
        let has_let_go = leader.is_some_and(|leader| leader.peers().all(is_member));
        is_sound && has_let_go && self.is_agreed()
    }

    fn describe(&self) -> String {
        let mut out = String::new();
        for node in &self.nodes {
            let doubt = if node.disk.image.lost.is_some() { " in doubt" } else { "" };
            let role = if node.raft.is_none() { "down".into() } else { node.state.role.to_string() };
            out += &format!(
                "n{} {role} t{} log {} committed {}{doubt}; ",
                node.number + 1,
                node.state.term,
                self.entries.id(node.log.last),
                node.committed
            );
        }
        let leads = (0..self.nodes.len()).filter(|node| self.is_role(*node, RoleKind::Leader)).count();
        let membership = self.entries.membership(self.checker.history.last_committed());
        out + &format!("{leads} lead; {membership:?}")
    }
}
