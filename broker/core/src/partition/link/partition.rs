//! What a link does to a partition, and asks of it.

use std::ops::Range;

use crate::link::{CopyStep, LinkState};
use crate::partition::section::Section;
use crate::partition::state::PartitionState;
use crate::record::Offset;

/// How often a step without records enters the log, only to say that the copy is still complete.
const IDLE_STEP_MS: u64 = 3_600_000;

impl Section for LinkState {
    const TAG: u8 = 6;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        (Offset::ZERO..=offsets.end).contains(&self.end)
    }
}

impl PartitionState {
    /// How far a link has come. `None` if none has written here. A leader adds what it has heard since the last committed step.
    pub fn link(&self) -> Option<LinkState> {
        let inner = self.lock();
        inner.link_heard.or(inner.sections.link)
    }

    /// On the leader, takes a step that only reports the time and the end of the source. Those of thousands of idle partitions
    /// must not fill their logs. Returns `false` if the step must be proposed.
    pub fn hear(&self, step: &CopyStep) -> bool {
        let mut inner = self.lock();
        let Some(stored) =
            inner.sections.link.filter(|stored| [step.from, step.to, inner.end] == [stored.end; 3])
        else {
            return false;
        };
        let heard = stored.after(step);
        let is_recent = step.caught_up_ms == stored.caught_up_ms
            || step.caught_up_ms.and_then(|now| stored.lag_ms(now)).is_some_and(|ms| ms < IDLE_STEP_MS);
        let is_same = (heard.start, heard.source_epoch, heard.source_crc, step.stop)
            == (stored.start, stored.source_epoch, stored.source_crc, stored.stop);
        if is_recent && is_same {
            inner.link_heard = Some(heard);
        }
        is_recent && is_same
    }

    /// Whether all committed records came from a link, and that may go on.
    pub(crate) fn takes_copies(&self) -> bool {
        let inner = self.lock();
        let link = inner.sections.link.unwrap_or_default();
        link.end == inner.end && !link.is_final()
    }

    /// Applies a step, apart from its records.
    pub(crate) fn note_copy(&self, step: &CopyStep) {
        let mut inner = self.lock();
        (inner.sections.link, inner.link_heard) =
            (Some(inner.sections.link.unwrap_or_default().after(step)), None);
        inner.end = step.to;
    }
}
