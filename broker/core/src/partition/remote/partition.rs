//! What the bucket does to a partition, and asks of it.

use std::ops::Range;

use raft_core::LogIndex;

use super::chunk::RemoteRead;
use super::entries::{ForgetUploads, Uploaded};
use super::table::Remote;
use super::tiers::Tiers;
use crate::partition::index::Latest;
use crate::partition::retention::policy::Block;
use crate::partition::state::{Inner, PartitionState};
use crate::record::{LeaderEpoch, Offset};

impl Inner {
    /// The first offset that the log has.
    pub(crate) fn local_start(&self) -> Offset {
        self.sections.remote.as_ref().map_or(self.start, |remote| remote.local_start.max(self.start))
    }

    /// Whether some records are only in the bucket. The cleaner cannot reach those, so it must remove no tombstone.
    pub(crate) fn is_tiered(&self) -> bool {
        self.local_start() > self.start
    }

    fn only_remote(&self, from: Offset) -> impl Iterator<Item = (&Remote, &Uploaded)> {
        self.sections
            .remote
            .iter()
            .flat_map(move |remote| remote.only_here(from).map(move |row| (remote, row)))
    }

    /// The size of the batches from the object with `offset` to the local start.
    pub(crate) fn remote_bytes_from(&self, offset: Offset) -> u64 {
        self.only_remote(offset).fold(0, |sum, (remote, row)| sum.saturating_add(remote.bytes_of(row)))
    }

    /// The objects before the local start. One without timestamps has the time of its upload.
    pub(crate) fn remote_blocks(&self) -> impl Iterator<Item = Block> {
        let mut left = self.bytes_from(Offset::ZERO);
        self.only_remote(Offset::ZERO).map(move |(remote, row)| {
            left = left.saturating_sub(remote.bytes_of(row));
            let max_timestamp = if row.max_timestamp < 0 { row.time_ms } else { row.max_timestamp };
            Block { end: row.name.to.min(remote.local_start), bytes_after: left, max_timestamp }
        })
    }

    /// The offsets before the local start of each object from `from` on, with its largest timestamp.
    pub(crate) fn remote_ranges(&self, from: Offset) -> impl Iterator<Item = (Range<Offset>, Latest)> {
        self.only_remote(from)
            .map(|(remote, row)| (row.from..row.name.to.min(remote.local_start), row.latest()))
    }
}

impl PartitionState {
    /// Looks at the log and the objects, under the lock of the state.
    pub fn tiers<T>(&self, look: impl FnOnce(Tiers<'_>) -> T) -> T {
        look(Tiers(&self.lock()))
    }

    /// The first offset that the log has.
    pub fn local_start(&self) -> Offset {
        self.lock().local_start()
    }

    /// Where the bucket has the record at `from`. `None` if the log has it, or it is deleted.
    pub fn locate_remote(&self, from: Offset) -> Option<RemoteRead> {
        let inner = self.lock();
        let mut rows = inner.only_remote(from).map(|(_, row)| row);
        let object = rows.next().filter(|row| row.from <= from)?.name;
        Some(RemoteRead { from, object, next: rows.next().map(|row| row.name) })
    }

    /// Applies an [`Uploaded`] that the leader of `epoch` has appended.
    pub(crate) fn note_upload(&self, object: Uploaded, epoch: LeaderEpoch) {
        let (inner, id) = (&mut *self.lock(), object.name.id);
        if id.epoch == epoch && inner.sections.remote.as_ref().is_none_or(|remote| remote.last < id) {
            inner.sections.remote.get_or_insert(Remote::new(id)).add(object, inner.start..inner.end);
        }
    }

    /// Applies a [`ForgetUploads`] that the leader of `epoch` has appended.
    pub(crate) fn forget_uploads(&self, command: ForgetUploads, epoch: LeaderEpoch) {
        if let Some(remote) = self.lock().sections.remote.as_mut().filter(|_| command.epoch == epoch) {
            let from = command.from.max(remote.local_start);
            remote.objects.retain(|row| row.from < from);
        }
    }

    /// Applies a [`LocalStartAt`](crate::partition::Command::LocalStartAt). Returns the oldest log entry that readers need now.
    pub(crate) fn local_start_at(&self, offset: Offset) -> Option<LogIndex> {
        let inner = &mut *self.lock();
        let offset = offset.min(Tiers(inner).replaceable_end());
        if offset > inner.local_start()
            && let Some(remote) = &mut inner.sections.remote
        {
            remote.local_start = offset;
            inner.forget_local(offset);
        }
        inner.first_needed()
    }
}
