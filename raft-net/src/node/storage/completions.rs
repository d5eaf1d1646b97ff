//! What the driver reports of the disk: finished writes, reads and other work, and the room that is left.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, Time};
use raft_wal::{DiskRoom, Maintenance, ReadError, Round, Space};

use crate::frame::{FrameBody, StatePiece};
use crate::node::mutant::Mutant;
use crate::node::storage::disk::Owed;
use crate::node::storage::state_work::Finished;
use crate::node::{LogReadDone, Node, StateWorkDone};
use crate::outcome::Outcome;

/// How often leaders on a nearly full disk try to transfer leadership to any replica.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(60);
/// How often they try to transfer leadership to a replica with free space.
const TO_ROOM_INTERVAL: Duration = Duration::from_secs(2);

impl Node {
    /// All requests of this round and of all earlier rounds have succeeded.
    pub fn disk_done(&mut self, now: Time, round: Round) {
        if let Some(began) = self.disk.flush_began.take()
            && !self.host.has(Mutant::IgnoresSlowDisks)
        {
            self.measure_flush(now.since(began));
        }
        self.wal.completed(round);

        // A token stands for all earlier ones of its group, so the last one is enough.
        let mut due = self.disk.done(round);
        for owed in due.extract_if(.., |owed| matches!(owed, Owed::Removal(..))) {
            if let Owed::Removal(_, ticket) = owed {
                self.host.answer(ticket, Outcome::Done(Bytes::new()));
            }
        }

        due.sort_by_key(Owed::group);
        for of_group in due.chunk_by(|one, next| one.group() == next.group()) {
            let Some(&Owed::Token(id, instance, token)) = of_group.last() else { continue };
            if let Some(group) = self.groups.get_mut(&id).filter(|group| group.instance == instance) {
                group.core.persisted(now, token);
                group.drain(&mut self.host, now, Vec::new());
                self.ready.insert(id);
            }
        }
    }

    /// A request of the round in flight has succeeded. Reporting this is optional: it keeps the node from taking
    /// its disk for stalled when a round is slow only because the process gets little CPU.
    pub fn disk_progress(&mut self, now: Time) {
        self.disk.progressed(now);
    }

    /// The room on the disk. Report it at least once a second, after a maintenance, and before each
    /// [`disk_done`](Self::disk_done) that completes another MiB. Without a report, the node takes everything.
    ///
    /// A leader without free space tries to transfer leadership every two seconds to a replica with free space, and
    /// once a minute to any replica. It leads until a transfer succeeds, so deletions can commit even if all disks are
    /// full. The root group keeps its leader while the disks of all its members are full.
    pub fn disk_space(&mut self, now: Time, space: Space) {
        let was_enough = self.disk_room() == DiskRoom::Enough;
        self.space = Some(space);
        let is_enough = self.disk_room() == DiskRoom::Enough;

        let free = space.free.saturating_sub(self.needed_room()) >> 20;
        let reserve = space.reserve() >> 20;
        self.adapt_trimming(now, space.free, is_enough != was_enough);

        if is_enough && !was_enough {
            self.host.rooms.has_declined_state = false;
            tracing::info!("the disk has enough space for records again: {free} MiB are free");
        } else if !is_enough && was_enough {
            tracing::error!(
                "the disk is nearly full: {free} MiB are free. This node rejects records until {reserve} MiB are free"
            );
        }

        if is_enough {
            return;
        }

        if now >= self.transfer_to_free_space_at {
            self.transfer_to_free_space_at = now.after(TO_ROOM_INTERVAL);
            self.hand_over_to_room(now);
        }

        if now < self.full_disk_transfer_at {
            return;
        }
        self.full_disk_transfer_at = now.after(HAND_OVER_INTERVAL);
        for (id, group) in &mut self.groups {
            let has_space_elsewhere = group
                .others()
                .any(|node| self.host.peers.contains_key(&node) && !self.host.full.contains(&node));
            let may_help = *id != GroupId::ROOT || has_space_elsewhere;
            if may_help && group.core.transfer_leadership(now, None).is_ok() {
                group.drain(&mut self.host, now, Vec::new());
            }

            // The group may be able to free space by dropping its log.
            self.ready.insert(*id);
        }
    }

    /// Transfers leadership to replicas with free space. This must be repeated, because a node with a full disk can
    /// still win elections and lead new groups.
    fn hand_over_to_room(&mut self, now: Time) {
        for id in self.host.led.clone() {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            if group.hand_over_to_complete(&mut self.host, now).is_some() {
                self.ready.insert(id);
            }
        }
    }

    pub(in crate::node) fn disk_room(&self) -> DiskRoom {
        self.space.map_or(DiskRoom::Enough, |space| space.room_after(self.needed_room()))
    }

    /// Like [`Node::disk_room`], but the disk counts as low rather than full down to a quarter of the reserve. A
    /// follower accepts records until half of the reserve is left, and then needs space for a snapshot to delete them.
    pub(in crate::node) fn room_for_states(&self) -> DiskRoom {
        let is_low = |space: Space| space.free.saturating_sub(self.needed_room()) >= space.reserve() / 4;
        match self.disk_room() {
            DiskRoom::Full if self.space.is_some_and(is_low) => DiskRoom::Low,
            room => room,
        }
    }

    /// Counts a part of a state against the free space, until that is measured again. `false` if there is no room for it.
    pub(in crate::node) fn take_room_for(&mut self, piece: &StatePiece) -> bool {
        let (StatePiece::Next(content) | StatePiece::Last(content)) = piece else { return true };
        let has_room = self.room_for_states() != DiskRoom::Full;
        if let Some(space) = self.space.as_mut().filter(|_| has_room) {
            space.free = space.free.saturating_sub(content.len() as u64);
        }
        has_room
    }

    /// The bytes that this node has accepted but not yet written to its files, including those of the current turn.
    pub(super) fn needed_room(&self) -> u64 {
        (self.wal.needed_room() + self.host.batch_bytes) as u64
    }

    /// A maintenance of the log has succeeded.
    pub fn maintained(&mut self, done: Maintenance) {
        self.host.has_news |= self.wal.is_emptying_journal();
        self.wal.maintained(done);
    }

    /// A read has ended. Its entries are applied or sent at once.
    pub fn read_done(&mut self, now: Time, done: LogReadDone) {
        let LogReadDone { purpose, range, result } = done;
        self.host.reads.end(purpose);

        let is_silenced = self.is_silenced_by_disk(now);
        let Some(group) = self.groups.get_mut(&purpose.group) else { return };
        if group.instance != purpose.instance {
            return;
        }
        self.ready.insert(purpose.group);

        let is_for_machine = purpose.follower.is_none() && !purpose.is_repair;
        if is_for_machine && !group.applies_after(range.before().index) {
            return; // A snapshot has replaced these entries, or the worker is taking one.
        }

        match (result, purpose.follower) {
            (read, None) if purpose.is_repair => group.take_own(&mut self.host, read),
            (Ok(entries), Some(to)) if purpose.is_repair => {
                let last = entries.last().map_or(range.before().index, |entry| entry.id.index);
                let terms = range.slice(range.before().index, last).unwrap_or_default();
                self.host.send(purpose.group, to, FrameBody::EntriesReply { terms, entries });
            }
            (Err(_), Some(_)) if purpose.is_repair => {} // Another member may have them.
            (Ok(entries), None) => drop(group.apply_entries(&mut self.host, now, entries)),
            (Ok(entries), Some(to)) if !is_silenced => group.feed(&mut self.host, to, entries),
            (Ok(_), Some(_)) => {}
            // Uncommitted entries were replaced meanwhile. The group requests the new ones.
            (Err(ReadError::TermMismatch { .. } | ReadError::OutOfRange { .. }), Some(_)) => {}
            // The log knows of the damage now, and the next pump begins to mend it.
            (Err(error @ (ReadError::Damaged { .. } | ReadError::Io { .. })), _) => {
                tracing::warn!(group = %purpose.group, %error, "cannot read the log");
                group.is_replay_blocked |= is_for_machine;
            }
            (Err(error), _) => group.unreadable(&mut self.host, now, &error),
        }
    }

    /// Work on a state has ended.
    pub fn state_done(&mut self, now: Time, done: StateWorkDone) {
        let StateWorkDone { purpose, result } = done;
        self.host.states.end(purpose);
        let result = match result {
            Finished::Unsynced(state, bytes) => return self.last_state_written(purpose, state, bytes),
            Finished::Synced(states) => return self.last_states_synced(states),
            result => result,
        };

        let Some(group) = self.groups.get_mut(&purpose.group).filter(|g| g.instance == purpose.instance)
        else {
            return self.take_remains(purpose, result);
        };

        self.ready.insert(purpose.group);
        match result {
            Finished::Checked(commands) => self.on_checked(now, purpose.group, commands),
            result => group.state_done(&mut self.host, now, purpose.kind, result),
        }
    }
}
