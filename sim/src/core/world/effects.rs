//! Handles the effects of a core, one at a time. Each one is checked before it goes to the disk or the network.
//!
//! A process may die between any two effects. After each input all effects are drained, and a leader is asked for the
//! appends of every peer that has room.

use super::disk::{Change, Write};
use super::ensure;
use super::invariants::{Commit, EntryNo, ROOT, check_hard_state};
use super::log::Log;
use super::network::{Body, Later};
use super::node::{has_held, number_of};
use super::raft_core::{
    AppendOutcome, Content, Effect, LogChange, LogIndex, Membership, Message, NodeId, Persist, ReadFailure,
    RoleKind, Snapshot, SoftState,
};
use super::{World, describe};
use crate::core::dice::{Dice, Purpose};
use crate::core::marks::Mark;
use crate::core::record::Record;
use crate::invariant::Checked;

impl World {
    /// Takes everything that the core of a node has decided. `woken` is the mark for the input before, in case it wakes a
    /// follower.
    pub(crate) fn drain(&mut self, at: usize, woken: Option<Mark>) -> Checked {
        loop {
            loop {
                let node = &mut self.nodes[at];
                let Some(raft) = &mut node.raft else { return Ok(()) };
                let Some(effect) = raft.poll_effect() else { break };
                if let Some(doom) = &mut node.doom {
                    if doom.after == 0 {
                        self.marks.hit(Mark::CrashMidEffects);
                        return self.die(at);
                    }
                    doom.after -= 1;
                }
                self.take(at, effect)?;
            }
            if self.feed(at)? {
                continue;
            }
            if !self.nodes[at].wants_compaction {
                break;
            }
            self.compact(at)?;
        }
        self.settle(at, woken)?;
        self.set_timer(at);
        Ok(())
    }

    /// Sends the appends that a leader has for its peers. Returns whether the leader has decided more meanwhile.
    fn feed(&mut self, at: usize) -> Checked<bool> {
        if self.nodes[at].state.role != RoleKind::Leader {
            return Ok(false);
        }
        for peer in 0..self.nodes.len() {
            if peer == at {
                continue;
            }
            let to = NodeId::new(peer as u64 + 1);
            loop {
                let node = &mut self.nodes[at];
                let Some(raft) = &mut node.raft else { return Ok(false) };
                let entry_bytes = self.knobs.entry_bytes;
                let append = raft.poll_append(to, |range, bytes| {
                    let count = (bytes / entry_bytes).clamp(1, range.len());
                    Some((range.before().index.plus(count), count * entry_bytes))
                });
                let Some(append) = append else { break };
                let last = append.entries.last_index().as_u64() as u32;
                let tip = node.log.at(last, &self.entries).unwrap_or(ROOT);
                let message = Message::Append(append);
                if self.checks {
                    self.check_range(at, tip, &message)?;
                    let speaker = self.nodes[at].speaker(&self.entries);
                    self.checker.check_claims(&speaker, to, &message, &self.entries)?;
                }
                self.send(at, to, Body::Raft { message, tip });
            }
        }
        // The leader may have found that a peer needs a snapshot, which is an effect.
        let node = &mut self.nodes[at];
        let Some(raft) = &mut node.raft else { return Ok(false) };
        match raft.poll_effect() {
            Some(effect) => {
                self.take(at, effect)?;
                Ok(true)
            }
            None => Ok(false),
        }
    }

    /// Notes what has changed once a core has nothing left to decide, and checks what must hold then.
    fn settle(&mut self, at: usize, woken: Option<Mark>) -> Checked {
        let node = &mut self.nodes[at];
        let Some(raft) = &node.raft else { return Ok(()) };
        let is_asleep = raft.is_asleep();
        if is_asleep != node.was_asleep {
            node.was_asleep = is_asleep;
            node.leads_since = self.now;
            node.has_woken = !is_asleep;
            node.sleeps_by = node.state.leader.map_or(0, |leader| node.views[number_of(leader) & 7].boot);
            let is_leader = node.state.role == RoleKind::Leader;
            self.marks.hit_if(is_leader && is_asleep, Mark::GroupSlept);
            if let Some(mark) = woken.filter(|_| !is_asleep && !is_leader) {
                self.marks.hit(mark);
            }
            let now = self.now;
            self.recorder.note(now, at, || Record::Sleep { is_asleep });
        }
        if node.was_in_doubt && !raft.is_in_doubt() {
            node.was_in_doubt = false;
            let image = &mut node.disk.image;
            let lost = image.lost.take();
            let is_rewritten =
                lost.is_some_and(|lost| self.entries.id(image.log.last) >= self.entries.id(lost));
            self.marks.hit(if is_rewritten { Mark::DoubtRewritten } else { Mark::DoubtNacked });
        }
        if self.checks { self.check_settled(at) } else { Ok(()) }
    }

    fn check_settled(&self, at: usize) -> Checked {
        let node = &self.nodes[at];
        let Some(raft) = &node.raft else { return Ok(()) };
        if let Err(broken) = raft.check_invariants() {
            ensure!(false, S1, at, "{broken}");
        }
        let last = node.log.last;
        ensure!(
            raft.log().last_id() == self.entries.id(last),
            R3,
            at,
            "has a core whose log ends at {}, and a host whose log ends at {}",
            raft.log().last_id(),
            self.entries.id(last)
        );
        let in_force = self.entries.membership_index(last).max(self.entries.index(node.log.base));
        ensure!(
            raft.membership_index().as_u64() == u64::from(in_force),
            R9,
            at,
            "has a core in the membership at {}, and a log whose last membership is at {in_force}",
            raft.membership_index()
        );
        // A replica that does not vote may sleep without a leader: nothing depends on it.
        let is_voter = self.entries.membership(last).is_voter(node.me);
        if raft.is_asleep() && node.state.role == RoleKind::Follower && is_voter {
            let leader = node.state.leader.map(number_of);
            let view = leader.map(|leader| node.views[leader & 7]).unwrap_or_default();
            ensure!(
                view.told == Some(true) && view.boot == node.sleeps_by,
                V4,
                at,
                "fell asleep under {leader:?} in its life {}, and knows of it: {view:?}",
                node.sleeps_by
            );
        }
        if node.state.role == RoleKind::Leader {
            let leaders_log = self.checker.leaders_log(node.term());
            ensure!(
                leaders_log == last,
                R2,
                at,
                "leads term {} with a log that ends at {}, and has made {}",
                node.term(),
                self.entries.id(last),
                self.entries.id(leaders_log)
            );
        }
        Ok(())
    }

    fn take(&mut self, at: usize, effect: Effect) -> Checked {
        match effect {
            Effect::Persist(persist) => self.take_persist(at, persist),
            Effect::Send { to, message } => self.take_send(at, to, message),
            Effect::Commit { index } => self.take_commit(at, index.as_u64() as u32),
            Effect::ReadReady { read, index } => self.read_ready(at, read.0 as u32, index.as_u64() as u32),
            Effect::ReadFailed { read, reason } => {
                self.marks.hit_if(reason == ReadFailure::NotConfirmed, Mark::ReadFailed);
                self.read_failed(at, read.0 as u32)
            }
            Effect::RoleChanged(state) => self.take_role(at, state),
            Effect::Truncated { after } => self.take_truncated(at, after.as_u64() as u32),
            Effect::MembershipActive { .. } => {
                self.tell_all_liveness(at);
                Ok(())
            }
            Effect::MembershipCommitted { index } => {
                self.note_membership(at, index.as_u64() as u32);
                Ok(())
            }
            Effect::NeedSnapshot { peer, at_least } => {
                let boot = self.nodes[at].boot;
                let due = self.now + self.knobs.snapshot_latency / 4;
                let at_least = at_least.as_u64() as u32;
                self.later_at(due, Later::Offer { node: at, boot, peer, at_least });
                Ok(())
            }
            Effect::InstallSnapshot { snapshot, .. } => self.take_install(at, &snapshot),
            Effect::TransferAborted { .. } => {
                self.marks.hit(Mark::TransferAborted);
                Ok(())
            }
            Effect::Withdraw { term } => {
                self.marks.hit(Mark::WithdrawalSent);
                let term = term.as_u64() as u32;
                for open in &mut self.nodes[at].withdrawals {
                    *open = (*open).max(term);
                }
                Ok(())
            }
            Effect::Fenced { fault } => {
                ensure!(false, S1, at, "is fenced: {fault}");
                Ok(())
            }
        }
    }

    fn take_persist(&mut self, at: usize, persist: Persist) -> Checked {
        let Persist { token, hard_state, log } = persist;
        if let Some(next) = hard_state {
            let node = &mut self.nodes[at];
            let before = std::mem::replace(&mut node.asked, next);
            if self.checks {
                check_hard_state(node.me, &before, &next)?;
            }
        }
        let change = match log {
            LogChange::Unchanged => Change::None,
            LogChange::Append { cut, entries: range, content } => {
                let cut = cut.map(|cut| cut.as_u64() as u32);
                if let Some(cut) = cut {
                    self.cut_log(at, cut)?;
                }
                let to = range.last_index().as_u64() as u32;
                let before = self.nodes[at].log.last;
                // A client's entries are in the log already.
                if self.entries.index(before) < to {
                    ensure!(
                        self.entries.id(before) == range.before(),
                        R3,
                        at,
                        "appends {range:?} to a log that ends at {}",
                        self.entries.id(before)
                    );
                    self.append_content(at, content, range.last_id().term.as_u64() as u32)?;
                }
                let log = self.nodes[at].log;
                let id_at = |index: LogIndex| {
                    log.at(index.as_u64() as u32, &self.entries).map(|no| self.entries.id(no))
                };
                let is_whole = !range.is_empty()
                    && id_at(range.last_index()) == Some(range.last_id())
                    && (!self.checks
                        || range
                            .runs()
                            .iter()
                            .all(|run| id_at(run.first).map(|id| id.term) == Some(run.term)));
                ensure!(
                    is_whole,
                    R3,
                    at,
                    "appends {range:?}, and the bytes are those of {:?}",
                    id_at(range.last_index())
                );
                Change::Append { cut, last: log.at(to, &self.entries).unwrap_or(ROOT) }
            }
            LogChange::Restart { after } => {
                let node = &mut self.nodes[at];
                let Some((_, base)) = node.installing.filter(|(last, _)| *last == after) else {
                    ensure!(false, L8, at, "starts its log anew after {after}, without a snapshot of it");
                    return Ok(());
                };
                self.checker.history.check_cut(node.me, node.log.last, base, &self.entries)?;
                self.marks.hit_if(node.log.last != node.log.base, Mark::SnapshotOverLog);
                node.log = Log::after(base);
                Change::Restart { base }
            }
        };
        let latency = self.disk_latency(at);
        let node = &mut self.nodes[at];
        let done_at = node.disk.writes.back().map_or(0, |write| write.done_at).max(self.now + latency);
        node.disk.writes.push_back(Write { token, hard_state, change, done_at });
        let now = self.now;
        self.recorder.note(now, at, || Record::Asked(format!("{hard_state:?} {change:?}")));
        self.schedule_disk(at);
        Ok(())
    }

    /// Appends what the core has made a range for: entries of its own, or those of the message that it takes.
    fn append_content(&mut self, at: usize, content: Content, term: u32) -> Checked {
        match content {
            Content::Noop => {
                self.append_own(at, term, None)?;
            }
            Content::Membership(next) => {
                self.note_change(at, self.nodes[at].log.last, &next);
                self.append_own(at, term, Some(next))?;
            }
            Content::Payloads => {
                let node = &mut self.nodes[at];
                let end = node.raft.as_ref().map_or(LogIndex::ZERO, |raft| raft.log().last_index());
                let last = self.entries.ancestor(node.incoming, end.as_u64() as u32);
                ensure!(
                    last != node.log.last && self.entries.holds(last, node.log.last),
                    R3,
                    at,
                    "appends the entries up to {} after {}, and they follow another one",
                    self.entries.id(last),
                    self.entries.id(node.log.last)
                );
                node.log.last = last;
            }
        }
        Ok(())
    }

    /// A leader makes an entry.
    pub(crate) fn append_own(
        &mut self,
        at: usize,
        term: u32,
        membership: Option<Membership>,
    ) -> Checked<EntryNo> {
        let node = &mut self.nodes[at];
        node.log.last = self.checker.append(node.me, term, node.log.last, membership, &mut self.entries)?;
        Ok(node.log.last)
    }

    fn take_truncated(&mut self, at: usize, after: u32) -> Checked {
        let node = &self.nodes[at];
        ensure!(node.state.role != RoleKind::Leader, R2, at, "leads and cuts its log after {after}");
        ensure!(
            after >= node.committed,
            L2,
            at,
            "cuts its log after {after}, with {} committed",
            node.committed
        );
        Ok(())
    }

    fn cut_log(&mut self, at: usize, after: u32) -> Checked {
        let (entries, node) = (&self.entries, &mut self.nodes[at]);
        let committed = node.committed.max(node.disk.image.committed);
        ensure!(after >= committed, L2, at, "cuts its log after {after}, with {committed} committed");
        let before = node.log.last;
        node.log.truncate(after, entries);
        self.checker.history.check_cut(node.me, before, node.log.last, entries)?;
        if before != node.log.last {
            let first = entries.ancestor(before, after + 1);
            self.marks.hit_if(entries.membership_index(before) > after, Mark::TruncatedMembership);
            self.marks.hit_if(entries.holds(node.disk.image.log.last, first), Mark::TruncatedDurable);
        }
        Ok(())
    }

    fn take_send(&mut self, at: usize, to: NodeId, message: Message) -> Checked {
        let speaker = self.nodes[at].speaker(&self.entries);
        if self.checks {
            self.checker.check_claims(&speaker, to, &message, &self.entries)?;
        }
        self.checker.note_vote(&speaker, &message)?;
        let node = &mut self.nodes[at];
        match &message {
            Message::Vote(m) => {
                // A candidate that follows another one by now still sends its request, in vain.
                let log_has = |id| self.entries.id(self.entries.ancestor(node.log.last, id)) == m.last;
                ensure!(
                    node.state.role != RoleKind::Candidate || log_has(m.last.index.as_u64() as u32),
                    R3,
                    at,
                    "asks for votes with {}, which is not in its log",
                    m.last
                );
            }
            Message::VoteReply(m) if !m.granted => {
                let is_free = node.disk.image.hard_state.vote.is_none() && m.term == node.state.term;
                self.marks.hit_if(is_free, Mark::VoteRefusedFree);
            }
            Message::TimeoutNow(m) => {
                node.has_handed_over = true;
                let goes = !self.entries.membership(node.log.last).voters().is_voter(node.me);
                self.marks.hit_if(goes, Mark::LeaderRemoved);
                self.successor = Some((to, m.term.next()));
            }
            Message::PreVoteReply(m) if !m.granted => {
                self.marks.hit_if(node.state.leader.is_some(), Mark::PreVoteRefusedLeader);
            }
            Message::AppendReply(m) => {
                if let AppendOutcome::Conflict { prev, hint } = m.outcome {
                    let is_far = hint.index > LogIndex::ZERO && prev.index.since(hint.index) > 1;
                    self.marks.hit_if(is_far && hint.term < prev.term, Mark::ConflictSkipped);
                }
            }
            _ => {}
        }
        self.send(at, to, Body::Raft { message, tip: ROOT });
        Ok(())
    }

    fn take_commit(&mut self, at: usize, index: u32) -> Checked {
        let (entries, node) = (&self.entries, &self.nodes[at]);
        let log = node.log.last;
        ensure!(index > node.committed, L1, at, "commits {index} after {}", node.committed);
        if node.state.role == RoleKind::Leader {
            let membership = entries.membership(log);
            let is_ahead = !entries.holds(node.disk.image.log.last, entries.ancestor(log, index));
            self.marks.hit_if(is_ahead, Mark::CommitAhead);
            self.marks.hit_if(membership.voters().voters().len() == 1, Mark::LoneVoter);
            let commit = Commit { leader: node.me, term: node.term(), log, index, membership };
            self.checker.commit(&commit, entries, |voter, no| has_held(&self.nodes, voter, no, entries))?;
        } else {
            self.checker.history.check_committed(node.me, log, index, entries)?;
        }
        self.commit_to(at, index)
    }

    fn take_role(&mut self, at: usize, state: SoftState) -> Checked {
        let now = self.now;
        let node = &mut self.nodes[at];
        let before = std::mem::replace(&mut node.state, state);
        node.leads_since = now;
        self.recorder.note(now, at, || describe::role(state));
        ensure!(state.term >= before.term, R7, at, "goes from term {} to {}", before.term, state.term);
        let node = &self.nodes[at];
        let (term, log) = (node.term(), node.log.last);
        match state.role {
            RoleKind::PreCandidate | RoleKind::Candidate => {
                ensure!(!node.is_health_bad, V8, at, "campaigns in term {term} with a failing disk");
                if state.role == RoleKind::Candidate {
                    let is_voter = self.entries.membership(log).is_voter(node.me);
                    ensure!(is_voter, R10, at, "stands for election in term {term}, and is not a voter");
                    let is_whole = node.disk.image.lost.is_none();
                    ensure!(is_whole, L10, at, "stands for election in term {term} with a log in doubt");
                }
            }
            RoleKind::Leader => {
                self.checker.elected(node.me, term, log, &node.disk.image.hard_state, &self.entries)?;
                self.marks.hit_if(self.successor == Some((node.me.node, state.term)), Mark::TransferDone);
            }
            RoleKind::Follower => {
                if let Some(leader) = state.leader {
                    self.checker.history.check_leader(node.me.node.as_u64(), term, leader.as_u64())?;
                }
            }
        }
        if before.role == RoleKind::Leader && state.role == RoleKind::Follower && before.term == state.term {
            self.marks.hit_if(node.is_health_bad, Mark::StalledLeaderLeft);
            self.marks.hit_if(!node.has_handed_over && !node.is_health_bad, Mark::CheckQuorum);
        }
        self.nodes[at].has_handed_over = false;
        Ok(())
    }

    fn take_install(&mut self, at: usize, snapshot: &Snapshot) -> Checked {
        let index = snapshot.last.index.as_u64() as u32;
        let committed = self.checker.history.committed_at(index);
        let Some(no) = committed.filter(|no| self.entries.id(*no) == snapshot.last) else {
            ensure!(false, R5, at, "is to install a snapshot of {}, which is not committed", snapshot.last);
            return Ok(());
        };
        ensure!(
            *self.entries.membership(no) == snapshot.membership,
            R9,
            at,
            "is to install a snapshot of {} with {:?}, where {:?} is in force",
            snapshot.last,
            snapshot.membership,
            self.entries.membership(no)
        );
        let node = &mut self.nodes[at];
        node.installing = Some((snapshot.last, no));
        let boot = node.boot;
        let mut dice = Dice::new(self.seed, Purpose::Snapshot, at as u64, self.now);
        let is_there = self.is_healed || !dice.chance(self.knobs.snapshot_failure);
        let due = self.now + dice.between(self.knobs.snapshot_latency / 4, self.knobs.snapshot_latency);
        self.later_at(due, Later::Installed { node: at, boot, last: snapshot.last, no, is_there });
        Ok(())
    }
}
