//! What compaction does to a partition, and asks of it.

use raft_core::LogIndex;

use super::entries::{BeginPass, Keep};
use crate::partition::state::PartitionState;
use crate::record::Offset;
use crate::service::CompactionStatus;

impl PartitionState {
    /// Applies a [`BeginPass`].
    pub(crate) fn begin_pass(&self, pass: BeginPass) {
        let inner = &mut *self.lock();
        let stable = inner.stable();
        if !inner.is_tiered() {
            inner.sections.base.get_or_insert_default().begin(pass, inner.start, stable);
        }
    }

    /// Applies the step at `index`. Returns the oldest log entry that readers need now.
    pub(crate) fn keep(&self, keep: Keep, chunk: &[u8], index: LogIndex) -> Option<LogIndex> {
        let inner = &mut *self.lock();
        let is_tiered = inner.is_tiered();
        if let Some(base) = &mut inner.sections.base {
            base.stepped_at = inner.end;
            if !is_tiered {
                base.keep(keep, chunk, index);
            }
            inner.forget_dirty(inner.base_end());
        }
        inner.first_needed()
    }

    /// How far compaction has come.
    pub fn compaction(&self) -> CompactionStatus {
        let inner = self.lock();
        let base = inner.sections.base.as_ref();
        let totals = base.map(|base| base.totals).unwrap_or_default();
        CompactionStatus {
            dirty_bytes: inner.bytes_from(inner.dirty_from()),
            clean_bytes: base.map_or(0, |base| base.bytes_from(Offset::ZERO)),
            passes: totals.passes,
            last_pass_ms: totals.last_pass_ms,
            saved_bytes: totals.saved_bytes,
            written_bytes: totals.written_bytes,
            is_running: base.is_some_and(|base| base.running.is_some()),
        }
    }
}
