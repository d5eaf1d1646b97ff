//! A turn of the node: timers fire, the ready groups are served, and their work becomes outputs.

use std::time::Duration;

use raft_core::{Fault, GroupId, NodeId, Term, Time};
use raft_wal::{DiskRoom, Flush};

use crate::frame::FrameBody;
use crate::node::group::Group;
use crate::node::storage::disk::Owed;
use crate::node::{GROUPS_AT_ONCE, GroupStatus, Node, NodeStatus, Output, limits};
use crate::outcome::{Outcome, UnknownReason};

/// How long the node rests after it has read all logs again.
const SCRUB_REST: Duration = Duration::from_secs(24 * 60 * 60);

impl Node {
    /// Fires the timers that are due. Call it at the time that [`Node::next_deadline`] returned.
    pub fn tick(&mut self, now: Time) {
        self.host.update_congestion(now);

        for _ in 0..GROUPS_AT_ONCE {
            let Some((at, id)) = self.timers.first().copied().filter(|(at, _)| *at <= now) else { break };
            self.timers.remove(&(at, id));
            let group = self.groups.get_mut(&id).expect("a group that is removed takes its timer along");
            group.timer = None;
            self.tick_group(now, id);
        }

        if now >= self.ping_at {
            self.ping_at = now.after(limits::PING_INTERVAL);
            self.disk.watch(now);
            self.count_missing_pings(now);
            self.ping(now);
            self.compare_members(now);
            self.host.throttles.refill(now, &mut self.ready);
            self.host.copies.on_ping(now, |(group, learner)| {
                let core = self.groups.get(&group).map(|group| &group.core);
                core.is_some_and(|core| core.matched(learner).is_some() && !core.is_probing(learner))
            });
        }

        self.end_overdue(now);
        if self.host.requests.is_retry_due(now) {
            self.forward_unheld(now);
        }

        if self.mark_at.take_if(|at| *at <= now).is_some() {
            self.wal.mark();
        }

        if now >= self.scrub_at {
            let is_unfinished = self.wal.scrub();
            let pause = if is_unfinished { limits::SCRUB_INTERVAL } else { SCRUB_REST };
            self.scrub_at = now.after(pause);
        }
    }

    /// When to call [`Node::tick`] next. There is always a next ping.
    pub fn next_deadline(&self) -> Option<Time> {
        if !self.ready.is_empty() || !self.reports.is_empty() {
            return Some(Time::ZERO);
        }

        let timer = self.timers.first().map(|(at, _)| *at);
        let others =
            [timer, self.mark_at, self.host.requests.next_deadline(), self.host.copies.next_deadline()];
        others.into_iter().flatten().chain([self.ping_at, self.scrub_at]).min()
    }

    /// Turns all inputs since the last call into outputs.
    pub fn pump(&mut self, now: Time) {
        self.send_reports(now);

        // Submit the decisions of all cores as one round. While the disk writes it, new writes collect for the next
        // round.
        self.write_batch(now);

        self.ready.extend(self.wal.take_damage_reports());
        for (id, last) in self.wal.take_deleted_states() {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            group.replace_deleted_state(&mut self.host, now, last);
            self.ready.insert(id);
        }

        self.host.copies.grant(now, &mut self.ready);
        self.serve_groups(now);
        self.begin_campaigns(now);
        if self.host.requests.is_retry_due(now) {
            self.forward_unheld(now);
        }

        self.send_announcements_and_questions();
        self.host.send_barriers(now);

        self.begin_reads();
        self.continue_closing();
        self.continue_last_states(now);
        while let Some(work) = self.host.states.next(now) {
            self.host.outputs.push_back(Output::State(work));
        }

        self.write_batch(now);
        if self.mark_at.is_none() && self.wal.needs_mark() {
            self.mark_at = Some(now.after(limits::MARK_INTERVAL));
        }

        if let Some(Flush { round, requests }) = self.wal.flush() {
            self.disk.flush_began = Some(now);
            self.host.outputs.push_back(Output::Disk { round, requests });
        }
        if !self.wal.is_idle() {
            self.disk.note_busy(now);
        }

        self.host.outputs.extend(self.wal.maintenance().map(Output::Maintenance));
    }

    /// The next output, in order. `None` once all were taken.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.older_copy.is_some() {
            return None;
        }
        self.host.outputs.pop_front()
    }

    /// Copies the state of the groups that have changed since the last call. Returns whether `status` or
    /// [`Node::progress`] has changed.
    pub fn publish(&mut self, status: &mut NodeStatus) -> bool {
        let mut is_changed = std::mem::take(&mut self.host.has_news);
        let mut full = self.host.full.clone();
        full.extend((self.disk_room() != DiskRoom::Enough).then_some(self.me.node));
        is_changed |= std::mem::replace(&mut status.full, full) != status.full;
        is_changed |= std::mem::replace(&mut status.disk_hangs, self.disk.hangs) != self.disk.hangs;

        while let Some(id) = self.host.unpublished.pop_first() {
            let group = self.groups.get(&id);
            let state = group.map(Group::status);
            let membership = group.map(|group| group.core.membership());

            let leadership = |state: &GroupStatus| (state.serving.then_some(state.term), state.fenced);
            self.host.has_leadership_changed |=
                state.as_ref().map(leadership) != status.groups.get(&id).map(leadership);

            let leader = self.host.leaders.get(&id);
            let behind = self.host.behind.get(&id);
            is_changed |= status.set_group(id, state.as_ref(), membership, leader, behind);
        }

        is_changed
    }

    /// Lets the ready groups apply entries and send appends, until [`limits::PUMP_BYTES`] are moved. The next pump follows
    /// at once and begins after the last group. A leader sends entries before its own disk has them.
    fn serve_groups(&mut self, now: Time) {
        let limits = &self.options.limits;
        let is_silenced = self.is_silenced_by_disk(now);
        let room = self.room_for_states();
        let can_repair = self.disk_room() != DiskRoom::Full;
        let mut budget = limits::PUMP_BYTES;

        for _ in 0..self.ready.len().min(GROUPS_AT_ONCE) {
            let next = self.ready.range(self.next_served..).next().or(self.ready.first()).copied();
            let Some(id) = next.filter(|_| budget > 0) else { break };
            self.ready.remove(&id);
            self.next_served = GroupId::from_u64(id.as_u64().wrapping_add(1));
            let Some(group) = self.groups.get_mut(&id) else { continue }; // It was removed.

            group.check_machine(&mut self.host, now);
            group.check_damage(&mut self.host, now, &self.wal);
            group.ask_for_entries(&mut self.host, now, &self.wal, can_repair);
            group.ask_for_receipts(&mut self.host, now);
            group.care_for_states(&mut self.host, now, &self.wal, limits.snapshot_interval, room);
            group.begin_queries(&mut self.host, now);

            let mut moved = group.apply(&mut self.host, now, &self.wal, limits::APPLY_BYTES);
            group.roll_early(&self.host, &mut self.wal, room);
            group.ask_for_commits(&mut self.host, now);
            group.begin_check(&mut self.host);
            group.update_standing(&mut self.host, now, false);

            if !is_silenced {
                moved += group.replicate(&mut self.host, now, &self.wal);
            }
            budget = budget.saturating_sub(moved);

            let has_panicked = group.applier.panic().is_some() && group.core.fault().is_none();
            if group.has_work(&self.host) || group.can_trim() || has_panicked {
                self.ready.insert(id);
            }

            group.give_up_without_leader(&mut self.host, now, limits::LEADERLESS_WAIT);
            if !group.is_electing() {
                self.campaigns.ended(id);
            }

            group.stretch_timeouts(&self.host);
            let timer = group.next_deadline(now.after(self.options.raft.election_timeout));
            if timer != group.timer {
                if let Some(at) = group.timer {
                    self.timers.remove(&(at, id));
                }
                if let Some(at) = timer {
                    self.timers.insert((at, id));
                }
                group.timer = timer;
            }
        }
    }

    /// Begins reads of the log, as many as may be in flight.
    fn begin_reads(&mut self) {
        while let Some(read) = self.host.reads.next(&self.options.limits) {
            let purpose = read.purpose();
            let Some(to) = purpose.follower else {
                self.host.outputs.push_back(Output::Read(read));
                continue;
            };

            match self.host.peers.get_mut(&to) {
                Some(peer) if peer.has_much_room() => self.host.outputs.push_back(Output::Read(read)),
                // The node does not buffer these entries, so it postpones the read until the queue has space for them.
                Some(peer) => {
                    peer.blocked.insert(purpose.group);
                    self.host.reads.end(purpose);
                }
                None => self.host.reads.end(purpose),
            }
        }
    }

    /// Tells peers which groups this node leads or no longer leads, and asks them how far their replicas are, as far as
    /// their queues have room.
    fn send_announcements_and_questions(&mut self) {
        let due =
            self.host.peers.iter().filter(|(_, it)| !it.announcements.is_empty() || !it.questions.is_empty());
        for to in due.map(|(to, _)| *to).collect::<Vec<NodeId>>() {
            while let Some(group) = self.host.next_announcement(to) {
                let content = match self.groups.get(&group).map(|open| (open, open.core.hard_state().term)) {
                    Some((open, term)) if open.is_leader() => {
                        FrameBody::Leads { term, behind: open.behind.clone() }
                    }
                    Some((_, term)) => FrameBody::LeadsNoMore { term },
                    None => FrameBody::LeadsNoMore { term: Term::new(u64::MAX) },
                };
                self.host.send(group, to, content);
            }

            while let Some(group) = self.host.next_question(to) {
                self.host.send(group, to, FrameBody::ProgressRequest);
            }
        }
    }

    /// Gives the log what the groups want to write, as one round.
    pub(super) fn write_batch(&mut self, now: Time) {
        if self.host.batch.is_empty() {
            return;
        }

        let mut batch = std::mem::replace(&mut self.host.batch, self.wal.batch());
        self.host.pace.written += std::mem::take(&mut self.host.batch_bytes) as u64;
        let mut owed = std::mem::take(&mut self.host.owed);

        while !batch.is_empty() {
            match self.wal.submit_from(&mut batch) {
                Ok(round) => return self.disk.owe(round, owed),
                Err(error) => {
                    // Nothing was written. Remove the group that caused the error, and retry with the others.
                    let group = error.group();
                    tracing::error!(%error, %group, "the log refuses a write, so this replica stops");
                    batch.forget(group);

                    for refused in owed.extract_if(.., |owed| owed.group() == group) {
                        if let Owed::Removal(_, ticket) = refused {
                            self.host.answer(ticket, Outcome::Unknown(UnknownReason::Stopped));
                        }
                    }
                    self.fence(now, group);
                }
            }
        }

        self.host.owed.append(&mut owed);
    }

    /// Stops a group whose write was refused: nothing that depends on the write may ever be sent.
    fn fence(&mut self, now: Time, id: GroupId) {
        if let Some(group) = self.groups.get_mut(&id) {
            group.core.fence(Fault::HostContract);
            group.drain(&mut self.host, now, Vec::new());
            self.ready.insert(id);
        }
    }
}
