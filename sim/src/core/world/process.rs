//! Processes: how they start from their disk, die and pause, and the tasks of their hosts.
//!
//! A process starts as on a real host: it reads the log and the snapshot, notes what is missing, and opens the core with that.

use super::ensure;
use super::invariants::{EntryNo, ROOT};
use super::log::Log;
use super::network::Later;
use super::node::{Doom, Node, View, number_of, replica};
use super::raft_core::{
    Liveness, LogIndex, Membership, NodeId, Raft, ReadId, Restored, RoleKind, Snapshot, SoftState,
    StorageHealth,
};
use super::{PING, World};
use crate::core::action::Survival;
use crate::core::dice::{Dice, Purpose};
use crate::core::knobs::Micros;
use crate::core::marks::Mark;
use crate::core::record::Record;
use crate::invariant::Checked;

impl World {
    pub(crate) fn boot_all(&mut self) -> Checked {
        (0..self.nodes.len()).try_for_each(|at| self.boot(at))
    }

    /// Starts the process of a node from its disk.
    pub(crate) fn boot(&mut self, at: usize) -> Checked {
        let now = self.now;
        let (entries, node) = (&self.entries, &mut self.nodes[at]);
        // The core needs another seed for each process.
        let name = at as u64 | u64::from(node.boot) << 3;
        let seed = Dice::new(self.seed, Purpose::Process, name, now).any();
        let image = &mut node.disk.image;
        // If the log does not contain the snapshot, it is replaced by an empty log after the snapshot.
        if !entries.holds(image.log.last, image.snapshot) {
            self.marks.hit(Mark::RestartLost);
            image.log = Log::after(image.snapshot);
        }
        let base = image.log.base;
        let is_known = base != ROOT || node.former_disks.is_empty() && (at as u64) < self.knobs.voters;
        let membership = if base != ROOT {
            entries.membership(base).clone()
        } else if is_known {
            self.genesis.clone()
        } else {
            Membership::none()
        };
        // Some hosts do not know any committed index, even with a snapshot.
        let is_silent = Dice::new(self.seed, Purpose::Note, at as u64 | 16, now).chance(250);
        let committed = if is_silent { 0 } else { image.committed.max(entries.index(image.snapshot)) };
        let doubt = image.lost.filter(|lost| !entries.holds(image.log.last, *lost));
        let log = entries.runs(base, image.log.last);
        let restored = Restored {
            hard_state: image.hard_state,
            memberships: entries.memberships(base, image.log.last),
            log: log.clone(),
            committed: LogIndex::new(committed.into()),
            doubt: doubt.map(|lost| entries.id(lost)),
        };
        let raft = Raft::new(node.me, membership, self.options.clone(), restored, seed, node.local(now));
        let opened = raft.commit().as_u64() as u32;
        // The snapshot may be durable before its term is. No node was told of that term then.
        let (opened_in, kept) = (raft.hard_state(), node.disk.image.hard_state);
        let is_raised = opened_in.term == log.last_id().term && opened_in.term > kept.term;
        ensure!(
            *raft.log() == log && (opened_in == kept || is_raised && opened_in.vote.is_none()),
            L8,
            at,
            "opens with {:?} and has {log:?} on its disk",
            raft.log()
        );
        ensure!(
            opened >= committed.min(self.entries.index(node.disk.image.log.last)),
            L1,
            at,
            "opens with {opened} committed, and noted {committed}"
        );
        let state = raft.soft_state();
        node.asked = raft.hard_state();
        node.was_in_doubt = raft.is_in_doubt();
        self.marks.hit_if(node.was_in_doubt, Mark::DoubtOpened);
        if !node.was_in_doubt {
            node.disk.image.lost = None;
        }
        node.raft = Some(raft);
        node.boot += 1;
        node.log = node.disk.image.log;
        node.state = SoftState { role: RoleKind::Follower, ..state };
        node.committed = opened;
        node.compacted_at = self.entries.index(base);
        node.installing = None;
        node.doom = None;
        node.is_paused = false;
        node.timer_at = Micros::MAX;
        node.views = [View { heard_at: now, ..View::default() }; 8];
        node.withdrawals = [0; 8];
        node.offered = [0; 8];
        node.was_asleep = false;
        node.is_health_bad = false;
        let boot = node.boot;
        self.recorder.note(now, at, || Record::Boot { boot });
        if self.knobs.standing > 0 {
            // Running nodes learn of the new disk of a permanent learner.
            let is_learner = at as u64 + 1 == self.knobs.nodes;
            let hosts = if is_learner { 0..at } else { at..at + 1 };
            hosts.for_each(|host| self.admit_standing(host));
        }
        if self.knobs.ping_interval > 0 {
            self.network.queue.push(now, Self::node_due(PING, at, boot));
        }
        self.drain(at, None)
    }

    fn admit_standing(&mut self, at: usize) {
        let last = self.nodes.len() - 1;
        let learner = self.nodes[last].me;
        let local = self.nodes[at].local(self.now);
        if let Some(raft) = &mut self.nodes[at].raft {
            raft.admit_learner(local, learner);
        }
    }

    /// Lets a process die, at once or after some more effects.
    pub(crate) fn doom(&mut self, at: usize, doom: Doom) -> Checked {
        if self.nodes[at].raft.is_none() {
            return Ok(());
        }
        self.nodes[at].doom = Some(doom);
        if doom.after == 0 { self.die(at) } else { Ok(()) }
    }

    /// A process dies.
    pub(crate) fn die(&mut self, at: usize) -> Checked {
        let node = &mut self.nodes[at];
        let Some(doom) = node.doom.take() else { return Ok(()) };
        self.counts.crashes += 1;
        let waiting = node.disk.writes.len();
        let (kept, records) = match doom.survival {
            Survival::None => (0, 0),
            Survival::All => (waiting, 0),
            Survival::Prefix => {
                let mut dice = Dice::new(self.seed, Purpose::Crash, at as u64, self.now);
                (dice.below(waiting as u64 + 1) as usize, dice.below(5) as u32)
            }
        };
        self.marks.hit_if(kept > 0, Mark::WriteSurvived);
        self.marks.hit_if(kept < waiting && records > 0, Mark::WriteTorn);
        node.disk.crash(kept, records, &self.entries);
        self.stop(at);
        let (now, boot) = (self.now, self.nodes[at].boot);
        self.later_at(now + Micros::from(doom.down), Later::Restart { node: at, boot });
        if self.knobs.reports_loss > 0 {
            for node in 0..self.nodes.len() {
                let boot = self.nodes[node].boot;
                let name = (node * 8 + at) as u64;
                let after = Dice::new(self.seed, Purpose::Loss, name, now).below(20_000);
                if node != at {
                    self.later_at(now + after, Later::Lost { node, boot, of: at });
                }
            }
        }
        Ok(())
    }

    /// Forgets everything that was in the memory of a process.
    fn stop(&mut self, at: usize) {
        let now = self.now;
        self.recorder.note(now, at, || Record::Died);
        let node = &mut self.nodes[at];
        node.reads.clear();
        node.raft = None;
        for due in node.held.drain(..) {
            self.network.packets.take(due.number());
        }
    }

    /// A process dies, and its node gets an empty disk.
    pub(crate) fn wipe(&mut self, at: usize, down: u32) -> Checked {
        if self.nodes[at].raft.is_none() || !self.may_lose(at) {
            return Ok(());
        }
        self.doom(at, Doom { after: 0, survival: Survival::None, down })?;
        let (now, entries, node) = (self.now, &self.entries, &mut self.nodes[at]);
        let image = std::mem::take(&mut node.disk.image);
        let last = image.log.last;
        let ghost = if entries.holds(last, image.snapshot) { last } else { image.snapshot };
        node.former_disks.push(image.lost.unwrap_or(ghost));
        node.me = replica(at, node.former_disks.len());
        self.recorder.note(now, at, || Record::Note("its disk is replaced by an empty one".into()));
        Ok(())
    }

    /// A process dies, and its disk loses the end of the log. The disk still knows how long the log was.
    pub(crate) fn damage(&mut self, at: usize, lose: u8, down: u32) -> Checked {
        // Any number of logs can be in doubt without danger, but then perhaps no replica can lead.
        let is_whole = self.nodes[at].disk.image.lost.is_none();
        let may = self.may_lose(at) || self.knobs.reckless > 0 && is_whole && !self.is_healed;
        if self.nodes[at].raft.is_none() || !may {
            return Ok(());
        }
        self.doom(at, Doom { after: 0, survival: Survival::None, down })?;
        let (now, node) = (self.now, &mut self.nodes[at]);
        let image = &mut node.disk.image;
        let last = image.log.last;
        // The note of a commit is younger than the entries before it, so they survive.
        let floor = image.committed.max(self.entries.index(image.log.base));
        let keep = self.entries.index(last).saturating_sub(lose.into()).max(floor);
        if keep < self.entries.index(last) {
            image.lost = Some(
                image.lost.filter(|lost| self.entries.id(*lost) > self.entries.id(last)).unwrap_or(last),
            );
            image.log.truncate(keep, &self.entries);
            self.recorder.note(now, at, || Record::Note(format!("its log can be read only up to {keep}")));
        }
        Ok(())
    }

    /// Whether the invariants still hold if one more disk fails: the failed disks must be a minority of the voters in
    /// every log.
    fn may_lose(&self, at: usize) -> bool {
        if self.nodes[at].disk.image.lost.is_some() || self.is_healed {
            return false;
        }
        let memberships = self.memberships_in_play();
        memberships.iter().all(|membership| self.tolerates(membership, Some(at)))
    }

    /// The memberships at the end of each log, and the committed one.
    pub(crate) fn memberships_in_play(&self) -> Vec<Membership> {
        let ends = self.nodes.iter().map(|node| node.log.last);
        let images = self.nodes.iter().map(|node| node.disk.image.log.last);
        let mut all: Vec<Membership> = Vec::new();
        for end in ends.chain(images).chain([self.checker.history.last_committed()]) {
            let membership = self.entries.membership(end);
            if !all.contains(membership) {
                all.push(membership.clone());
            }
        }
        all
    }

    /// Whether failed disks are a minority in both halves of a membership, together with the disk of `more`. Learners count as failed
    /// voters, because they may become voters soon.
    pub(crate) fn tolerates(&self, membership: &Membership, more: Option<usize>) -> bool {
        let is_failed = |voter: super::raft_core::ReplicaId| {
            let number = number_of(voter.node);
            let Some(node) = self.nodes.get(number) else { return true };
            node.me != voter || node.disk.image.lost.is_some() || more == Some(number)
        };
        let learners = membership.learners().iter().filter(|learner| is_failed(learner.replica)).count();
        [Some(membership.voters()), membership.outgoing()].into_iter().flatten().all(|half| {
            let voters = half.voters();
            let failed = voters.iter().filter(|voter| is_failed(**voter)).count() + learners;
            voters.is_empty() || failed <= (voters.len() - 1) / 2
        })
    }

    pub(crate) fn pause(&mut self, at: usize, lasts: u32) -> Checked {
        let (now, node) = (self.now, &mut self.nodes[at]);
        if node.raft.is_some() && !node.is_paused {
            node.is_paused = true;
            let boot = node.boot;
            self.recorder.note(now, at, || Record::Paused);
            self.later_at(now + Micros::from(lasts), Later::Resume { node: at, boot });
        }
        Ok(())
    }

    pub(crate) fn resume(&mut self, at: usize) -> Checked {
        let (now, node) = (self.now, &mut self.nodes[at]);
        if !node.is_paused || node.raft.is_none() {
            return Ok(());
        }
        node.is_paused = false;
        // It could not step down during the pause.
        node.bad_since = now;
        self.recorder.note(now, at, || Record::Resumed);
        for due in std::mem::take(&mut self.nodes[at].held) {
            self.network.queue.push(now, due);
        }
        // After a pause, a node must not take others for silent.
        for view in &mut self.nodes[at].views {
            view.heard_at = view.heard_at.max(now);
        }
        self.nodes[at].timer_at = Micros::MAX;
        self.report_durable(at)?;
        self.set_timer(at);
        Ok(())
    }

    pub(crate) fn stall(&mut self, at: usize, lasts: u32, is_full: bool) -> Checked {
        let (now, node) = (self.now, &mut self.nodes[at]);
        if node.raft.is_none() {
            return Ok(());
        }
        let until = now + Micros::from(lasts);
        let slot = if is_full { &mut node.disk.full_until } else { &mut node.disk.stalled_until };
        *slot = (*slot).max(until);
        node.disk.due = None;
        let boot = node.boot;
        self.recorder.note(now, at, || {
            Record::Note(if is_full { "its disk is full" } else { "its disk stalls" }.into())
        });
        self.schedule_disk(at);
        // The host notices a stall after a while, a full disk at once, and the end of both soon.
        let notice = if is_full { 0 } else { self.knobs.election_timeout / 2 };
        if notice < Micros::from(lasts) {
            self.later_at(now + notice, Later::Health { node: at, boot, is_full });
        }
        self.later_at(until + 1, Later::Health { node: at, boot, is_full });
        Ok(())
    }

    pub(crate) fn notice_health(&mut self, at: usize, is_full: bool) -> Checked {
        let (now, node) = (self.now, &mut self.nodes[at]);
        let is_bad = node.disk.stalled_until > now || node.disk.full_until > now;
        if is_bad && !node.is_health_bad {
            node.bad_since = now;
        }
        node.is_health_bad = is_bad;
        let health = match (is_bad, is_full) {
            (false, _) => StorageHealth::Good,
            (true, false) => StorageHealth::Stalled,
            (true, true) => StorageHealth::Full,
        };
        let local = node.local(now);
        if let Some(raft) = &mut node.raft {
            raft.storage_health(local, health);
        }
        self.drain(at, None)
    }

    /// Handles an event that is due now.
    pub(crate) fn later(&mut self, later: Later) -> Checked {
        let (at, boot) = match &later {
            Later::Mend { links, age } => {
                if *age == self.network.age {
                    self.mend(*links);
                }
                return Ok(());
            }
            Later::Restart { node, boot }
            | Later::Resume { node, boot }
            | Later::Health { node, boot, .. }
            | Later::Installed { node, boot, .. }
            | Later::Offer { node, boot, .. }
            | Later::Lost { node, boot, .. } => (*node, *boot),
        };
        if self.nodes[at].boot != boot {
            return Ok(());
        }
        if let Later::Restart { .. } = later {
            return if self.nodes[at].raft.is_none() { self.boot(at) } else { Ok(()) };
        }
        if let Later::Resume { .. } = later {
            return self.resume(at);
        }
        let Node { raft: Some(_), is_paused, .. } = self.nodes[at] else { return Ok(()) };
        if is_paused {
            // A paused process handles it after the pause.
            let due = self.now + 5_000;
            self.later_at(due, later);
            return Ok(());
        }
        match later {
            Later::Health { is_full, .. } => self.notice_health(at, is_full),
            Later::Installed { last, no, is_there, .. } => self.installed(at, last, no, is_there),
            Later::Offer { peer, at_least, .. } => self.offer(at, peer, at_least),
            Later::Lost { of, .. } => self.lose_connection(at, of),
            _ => Ok(()),
        }
    }

    pub(crate) fn lose_connection(&mut self, at: usize, of: usize) -> Checked {
        let local = self.nodes[at].local(self.now);
        if let Some(raft) = &mut self.nodes[at].raft {
            raft.peer_unreachable(local, NodeId::new(of as u64 + 1));
        }
        self.drain(at, Some(Mark::WokenBySilence))
    }

    // Snapshots.

    fn installed(
        &mut self,
        at: usize,
        last: super::raft_core::LogId,
        no: EntryNo,
        is_there: bool,
    ) -> Checked {
        let node = &mut self.nodes[at];
        if !is_there {
            self.marks.hit(Mark::SnapshotFailed);
            node.installing.take_if(|(installed, _)| *installed == last);
            if let Some(raft) = &mut node.raft {
                raft.snapshot_failed(last);
            }
            return self.drain(at, None);
        }
        self.marks.hit(Mark::SnapshotInstalled);
        self.marks.hit_if(self.entries.membership(no).is_joint(), Mark::SnapshotDuringChange);
        if self.entries.index(no) > self.entries.index(node.disk.image.snapshot) {
            node.disk.image.snapshot = no;
        }
        let Some(raft) = &mut node.raft else { return Ok(()) };
        raft.snapshot_installed(last);
        let commit = raft.commit().as_u64() as u32;
        // The core reports no commit for the entries in a snapshot.
        self.drain(at, None)?;
        self.nodes[at].installing.take_if(|(installed, _)| *installed == last);
        if self.nodes[at].raft.is_some() && commit > self.nodes[at].committed {
            let node = &self.nodes[at];
            self.checker.history.check_committed(node.me, node.log.last, commit, &self.entries)?;
            self.commit_to(at, commit)?;
        }
        Ok(())
    }

    fn offer(&mut self, at: usize, peer: NodeId, at_least: u32) -> Checked {
        let (entries, node) = (&self.entries, &mut self.nodes[at]);
        let kept = node.disk.image.snapshot;
        let mut dice = Dice::new(self.seed, Purpose::Snapshot, at as u64 | 8, self.now);
        if (entries.index(kept) < at_least || dice.chance(300))
            && let Some(no) = self.checker.history.committed_at(node.committed)
            && entries.index(no) > entries.index(kept)
        {
            node.disk.image.snapshot = no;
        }
        let mut no = node.disk.image.snapshot;
        // The offer stays the same until the follower needs more.
        let before = node.offered[number_of(peer) & 7];
        if before != 0 && entries.index(before) >= at_least && entries.holds(no, before) {
            no = before;
        }
        let snapshot = Snapshot { last: entries.id(no), membership: entries.membership(no).clone() };
        if let Some(raft) = &mut node.raft {
            // The core refuses if the peer does not need a snapshot any more.
            let is_taken = raft.offer_snapshot(peer, snapshot).is_ok();
            node.offered[number_of(peer) & 7] = if is_taken { no } else { 0 };
        }
        self.drain(at, None)
    }

    /// Takes a snapshot of the applied state, and drops the log before it as far as the core allows.
    pub(crate) fn compact(&mut self, at: usize) -> Checked {
        let node = &mut self.nodes[at];
        node.wants_compaction = false;
        node.compacted_at = node.committed;
        let local = node.local(self.now);
        let Some(raft) = &mut node.raft else { return Ok(()) };
        let limit = raft.compaction_limit(local).as_u64() as u32;
        self.check_compaction(at, limit)?;
        let node = &mut self.nodes[at];
        let Some(raft) = &mut node.raft else { return Ok(()) };
        let image = &mut node.disk.image;
        let is_greedy =
            Dice::new(self.seed, Purpose::Snapshot, at as u64 | 16, self.now).chance(self.knobs.greedy);
        let limit = if is_greedy { u32::MAX } else { limit };
        let to = limit.min(node.committed).min(self.entries.index(image.log.last));
        let Some(no) = self.checker.history.committed_at(node.committed) else { return Ok(()) };
        if self.entries.index(image.snapshot) < self.entries.index(no) {
            image.snapshot = no;
        }
        // The log on the disk may still differ from the log in memory. It is not compacted then.
        let entries = &self.entries;
        if to <= entries.index(node.log.base) || image.log.at(to, entries) != node.log.at(to, entries) {
            return Ok(());
        }
        self.marks.hit_if(node.state.role == RoleKind::Follower, Mark::FollowerCompacted);
        image.log.compact(to, entries);
        node.log.compact(to, entries);
        raft.compacted(LogIndex::new(to.into()));
        Ok(())
    }

    /// A leader keeps the entries after a snapshot that a follower installs (V7).
    fn check_compaction(&self, at: usize, limit: u32) -> Checked {
        let leader = &self.nodes[at];
        let membership = self.entries.membership(leader.log.last);
        for node in &self.nodes {
            let is_fed = leader.is_leader()
                && membership.is_member(node.me)
                && node.state.leader == Some(leader.me.node)
                && node.state.term == leader.state.term
                && leader.answered[node.number] + self.knobs.election_timeout > self.now;
            let Some((_, no)) = node.installing.filter(|_| node.raft.is_some() && is_fed) else { continue };
            let index = self.entries.index(no);
            ensure!(
                limit <= index
                    || index < self.entries.index(leader.log.base)
                    || leader.offered[node.number] != no,
                V7,
                at,
                "may compact up to {limit}, and node {} installs its snapshot of {index}",
                node.number + 1
            );
        }
        Ok(())
    }

    // Reports about other nodes to the core.

    pub(crate) fn tell_liveness(&mut self, at: usize, of: usize) {
        let local = self.nodes[at].local(self.now);
        let view = self.nodes[at].views[of];
        let liveness = match view.told {
            None => return,
            Some(true) => Liveness::Live(super::raft_core::BootId::new(view.boot.into())),
            Some(false) => Liveness::Silent,
        };
        if let Some(raft) = &mut self.nodes[at].raft {
            raft.node_liveness(local, NodeId::new(of as u64 + 1), liveness);
        }
    }

    /// Reports everything that is known about other nodes, because there may be new members.
    pub(crate) fn tell_all_liveness(&mut self, at: usize) {
        if self.knobs.ping_interval == 0 {
            return;
        }
        for of in 0..self.nodes.len() {
            if of != at {
                self.tell_liveness(at, of);
            }
        }
    }

    pub(crate) fn ask_read(&mut self, at: usize, request: u32) -> bool {
        let local = self.nodes[at].local(self.now);
        let Some(raft) = &mut self.nodes[at].raft else { return false };
        raft.read(local, ReadId(request.into())).is_ok()
    }
}
