//! What retention does to a partition, and asks of it.

use raft_core::LogIndex;

use super::expiry::Expired;
use super::policy::{AgeRule, Block, Retention};
use super::seals::Seals;
use crate::partition::state::{Inner, PartitionState};
use crate::record::Offset;

impl Inner {
    /// What retention can delete, oldest first.
    fn blocks(&self) -> impl Iterator<Item = Block> {
        self.remote_blocks().chain(self.local_blocks())
    }

    /// The chunks and the blocks of the log. One without timestamps has the time of its seal or its pass instead.
    pub(crate) fn local_blocks(&self) -> impl Iterator<Item = Block> {
        let mut left = self.local_bytes_from(Offset::ZERO);
        let chunks = self.rows_from(Offset::ZERO).map(move |row| {
            left = left.saturating_sub(row.bytes);
            Block { end: row.to, bytes_after: left, max_timestamp: row.latest.timestamp }
        });
        chunks.chain(self.index.blocks(self.end)).map(|block| {
            if block.max_timestamp >= 0 {
                return block;
            }
            let sealed = self.sections.seals.as_ref().and_then(|seals| seals.arrival(block.end));
            let arrival = sealed.or_else(|| self.sections.base.as_ref()?.arrival(block.end));
            Block { max_timestamp: arrival.unwrap_or(block.max_timestamp), ..block }
        })
    }

    fn has_undated(&self, from: Offset) -> bool {
        from < self.end && self.index.has_undated(from)
    }
}

impl PartitionState {
    /// Applies a [`Seal`](crate::partition::Seal).
    pub(crate) fn seal(&self, time_ms: i64) {
        let mut inner = self.lock();
        let end = inner.end;
        let has_undated =
            inner.has_undated(inner.sections.seals.as_ref().map_or(Offset::ZERO, |seals| seals.last));
        let seals = inner.sections.seals.get_or_insert_with(|| Seals::new(end));
        seals.last = end;
        if has_undated {
            seals.note_arrival(end, time_ms);
        }
    }

    /// The high watermark at the last [`Seal`](crate::partition::Seal); `None` if there was none.
    pub fn last_seal(&self) -> Option<Offset> {
        self.lock().sections.seals.as_ref().map(|seals| seals.last)
    }

    /// Whether a block with a record at `from` or later has no timestamp.
    pub(crate) fn has_undated(&self, from: Offset) -> bool {
        self.lock().has_undated(from)
    }

    /// Forgets the batches before the one that contains `offset`. Returns the oldest log entry that readers need
    /// now.
    pub(crate) fn start_at(&self, offset: Offset) -> Option<LogIndex> {
        let mut inner = self.lock();
        inner.start = offset;
        inner.forget_local(offset);
        if let Some(remote) = &mut inner.sections.remote {
            remote.start_at(offset);
        }
        inner.first_needed()
    }

    /// Where the partition should start at the time `now`, in milliseconds since 1970: see `Retention::start`.
    pub fn start_for(&self, retention: Retention, now: i64) -> Option<Offset> {
        retention.start(now, self.lock().blocks())
    }

    /// The end and the largest timestamp of the block at which a rule waits, if that timestamp is after `horizon_ms`.
    pub fn future_block(&self, rule: AgeRule, horizon_ms: i64) -> Option<(Offset, i64)> {
        let inner = self.lock();
        let from = match rule {
            AgeRule::Retention => inner.start,
            AgeRule::LocalRetention => inner.local_start(),
            AgeRule::CompactionLag => inner.dirty_from(),
        };

        let first = inner.blocks().find(|block| block.end > from && block.max_timestamp >= 0)?;
        (first.max_timestamp > horizon_ms).then_some((first.end, first.max_timestamp))
    }

    /// Like [`start_for`](Self::start_for), for a partition that starts at `start`. By time, only records before `settled`
    /// go.
    pub(crate) fn expired(&self, start: Offset, retention: Retention, settled: Offset, now: i64) -> Expired {
        let inner = self.lock();
        let spare = |block: Block| match block.end > settled {
            true => Block { max_timestamp: i64::MAX, ..block },
            false => block,
        };
        let start_for = |it: Retention| it.start(now, inner.blocks().map(spare)).unwrap_or(start).max(start);
        let until = start_for(retention);
        Expired {
            // Retention must go on while the bucket is away, so it believes the headers there.
            certain: start_for(Retention { ms: None, ..retention }).max(until.min(inner.local_start())),
            until,
            unchecked_until: inner.sections.seals.as_ref().map_or(inner.end, |seals| seals.checked_from),
            oldest_ms: now.saturating_sub_unsigned(retention.ms.unwrap_or(u64::MAX)),
        }
    }
}
