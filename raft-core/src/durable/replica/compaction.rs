//! When a replica takes a snapshot, and how much of the log it keeps afterwards.

use core::time::Duration;

use super::{Backing, DurableReplica, has_voters};
use crate::durable::machine::{Machine, entry_bytes};
use crate::durable::record::Image;
use crate::durable::transfers::Congestion;
use crate::id::{LogId, LogIndex, Time};
use crate::message::Snapshot;

/// A large checkpoint must be so many times smaller than the records that it replaces.
const MIN_SHRINKAGE: u64 = 8;
/// A snapshot may take so many times as long as the last one.
const MARGIN: u32 = 4;
/// A state machine encodes at least 10 MB a second.
const SLOWEST_BYTE_NANOS: u64 = 100;

/// A state in memory is encoded and decoded on the replica's thread. The peers must not take that pause for a failure
/// of the leader, and the replica must not take it for the silence of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    None,
    /// The leader has asked its peers to wait. It takes the snapshot after the next input, so that the host can send
    /// those packets first.
    Announced,
    Due,
    /// The replica has paused after this time, and does not know yet for how long.
    Since(Time),
}

impl<M: Machine, R> DurableReplica<M, R> {
    /// Takes a snapshot without waiting for [`Settings::snapshot_interval`](crate::durable::Settings), and shortens the
    /// log. The next write is then a checkpoint. For a state on disk, both follow when the task that flushes the state
    /// has finished, or after a later flush if more than `snapshot_bytes` of entries have arrived meanwhile.
    ///
    /// Does nothing if no entry was applied since the last snapshot, if the replica does not know the voters yet, or if
    /// a task is writing to the state.
    pub fn take_snapshot(&mut self) {
        let Some(snapshot) = self.next_snapshot() else { return };

        match self.backing {
            Backing::Disk(_) => self.flush(snapshot),
            Backing::Memory { snapshot: encode, .. } => {
                let state = encode(&self.machine);
                self.pause = Pause::Since(self.now);
                self.applied_bytes = 0;
                self.compact(Image { snapshot, state });
            }
        }
    }

    /// After a restart, a state on disk can be ahead of the commit index, and even of the log.
    fn next_snapshot(&self) -> Option<Snapshot> {
        let is_newer = self.applied > self.snapshots.latest().snapshot.last.index;
        self.describe_state().filter(|_| is_newer && self.applied <= self.raft.commit())
    }

    pub(super) fn take_snapshot_if_due(&mut self) {
        if self.pause == Pause::Announced || !self.is_snapshot_due() || self.next_snapshot().is_none() {
            return;
        }

        let pause = self.longest_pause();
        let is_noticed = pause > self.settings.options.election_timeout / 2;
        if is_noticed && self.backing.disk().is_none() && self.raft.peers().next().is_some() {
            self.pause = Pause::Announced;
            self.announce(pause);
        } else {
            self.take_snapshot();
        }
    }

    /// How long the next snapshot may take. If the leader dies meanwhile, the failover takes that much longer.
    fn longest_pause(&self) -> Duration {
        let bytes = self.applied_bytes.saturating_add(self.snapshots.latest().state.len() as u64);
        let by_size = Duration::from_nanos(bytes.saturating_mul(SLOWEST_BYTE_NANOS));

        let last = self.last_pause.unwrap_or(self.settings.options.election_timeout);
        by_size.max(last.saturating_mul(MARGIN))
    }

    pub(super) fn take_announced_snapshot(&mut self) {
        if self.pause == Pause::Due {
            self.pause = Pause::None;
            self.take_snapshot();
            self.announce(Duration::ZERO);
        }
    }

    /// Called for each input, once the time is known.
    pub(super) fn follow_pause(&mut self) {
        match self.pause {
            Pause::Announced => self.pause = Pause::Due,
            Pause::Since(began) if self.now > began => {
                self.pause = Pause::None;
                self.last_pause = Some(self.now.since(began));
                if self.now.since(began) > self.settings.options.heartbeat_interval {
                    self.congestion.get_or_insert(Congestion::new(began)).prolong(self.now, Duration::ZERO);
                }
            }
            Pause::None | Pause::Due | Pause::Since(_) => {}
        }
    }

    fn is_snapshot_due(&self) -> bool {
        let latest = self.snapshots.latest();
        let state_bytes = latest.state.len() as u64;
        let has_many_entries =
            self.applied.since(latest.snapshot.last.index) >= self.settings.snapshot_interval;

        has_many_entries && self.applied_bytes >= state_bytes / 2
            || self.applied_bytes >= self.settings.snapshot_bytes.max(state_bytes)
    }

    /// A checkpoint repeats the entries after its snapshot. If many have arrived during a flush, the next flush is due
    /// already, and the checkpoint can wait for it.
    pub(super) fn compact_if_worthwhile(&mut self, image: Image) {
        let bytes_after = |index| {
            let sizes = self.entries.after(index).map(|entry| entry_bytes::<M>(&entry.payload));
            sizes.fold(0, u64::saturating_add)
        };
        let repeated = bytes_after(image.snapshot.last.index);
        let stored = bytes_after(self.snapshots.latest().snapshot.last.index);

        if repeated <= self.settings.snapshot_bytes.max(stored / MIN_SHRINKAGE) {
            self.compact(image);
        }
    }

    /// Makes `image` the latest snapshot, and drops the entries that no peer needs.
    pub(super) fn compact(&mut self, image: Image) {
        let last = image.snapshot.last.index;
        self.snapshots.replace(image);
        self.writer.request_checkpoint();

        // The storage keeps the old entries until the checkpoint is durable, so memory can drop them now.
        let needed_after = self.raft.compaction_limit(self.now);
        let wanted_after = LogIndex::new(last.as_u64().saturating_sub(self.settings.min_retained_entries));
        self.raft.compacted(needed_after.min(wanted_after).max(self.retention_limit(last)));
        self.entries.compact(self.raft.log().before().index);

        if let Backing::Disk(disk) = &mut self.backing
            && needed_after >= last
        {
            disk.exported_bytes = 0;
        }
    }

    /// The last entry up to `last` that the log must drop, even if a slow peer still needs that entry.
    fn retention_limit(&self, last: LogIndex) -> LogIndex {
        let image_bytes = self.snapshots.latest().state.len() as u64;
        let state_bytes = self.backing.disk().map_or(image_bytes, |disk| disk.exported_bytes);
        // A peer that is fetching a snapshot would have to start again.
        let max_entries =
            if self.snapshots.uploads.is_empty() { self.settings.max_retained_entries } else { u64::MAX };

        let mut included = self.entries.after(LogIndex::ZERO).rev().skip_while(|entry| entry.id.index > last);
        let mut bytes: u64 = 0;

        let too_old = included.find(|entry| {
            bytes = bytes.saturating_add(entry_bytes::<M>(&entry.payload));
            let exceeds_limit =
                bytes > self.settings.max_retained_bytes || last.since(entry.id.index) >= max_entries;

            // A log that is smaller than the snapshot reaches a peer sooner than the snapshot.
            exceeds_limit && bytes > state_bytes
        });
        too_old.map_or(LogIndex::ZERO, |entry| entry.id.index)
    }

    /// Describes a snapshot of the present state. `None` if the replica does not know the voters yet, or if the state
    /// may be half restored.
    pub(super) fn describe_state(&self) -> Option<Snapshot> {
        let last = LogId::new(self.raft.log().term_at(self.applied)?, self.applied);
        let membership = self.raft.membership_at(self.applied)?.clone();
        Some(Snapshot { last, membership }).filter(|snapshot| has_voters(snapshot) && self.is_state_usable())
    }
}
