//! What cuts do to a copy, and ask of any partition.

use std::ops::Range;

use bytes::Bytes;

use crate::cut::PartitionCut;
use crate::link::{CopyCuts, CopyStep, CutCommand, CutStatus, Span};
use crate::partition::section::Section;
use crate::partition::state::PartitionState;
use crate::record::{Batches, Offset};

impl Section for CopyCuts {
    const TAG: u8 = 14;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        self.is_sound(offsets.end)
    }
}

impl PartitionState {
    /// The partition's part of a cut. It is valid only if no transaction is committing meanwhile.
    pub fn cut(&self) -> PartitionCut {
        let inner = self.lock();
        let copied_stable = inner.sections.cuts.as_ref().and_then(CopyCuts::first_unstable);
        let end = copied_stable.unwrap_or(inner.open_tail.unwrap_or(inner.end));

        let open = inner.sections.transactions.iter().flat_map(|transactions| transactions.open.open());
        let first_offsets =
            open.filter_map(|(txn, written)| Some((txn.producer.id, (*written)?.first_offset)));
        PartitionCut { end, open: first_offsets.filter(|(_, first)| *first < end).collect() }
    }

    /// What a link needs to know to store a cut.
    pub fn cut_status(&self) -> CutStatus {
        let (end, cuts) = self.with(|inner| (inner.end, inner.sections.cuts.clone()));
        let cleaned_end = self.tiers(|tiers| tiers.has_transactions().then(|| tiers.cleaned_end()));
        CutStatus { end, cleaned_end: cleaned_end.unwrap_or_default(), cuts }
    }

    /// Applies a command. Returns whether the copy has accepted it.
    pub(crate) fn change_cuts(&self, command: CutCommand) -> bool {
        let inner = &mut *self.lock();
        let is_copy = inner.sections.link.unwrap_or_default().end == inner.end;
        is_copy && CopyCuts::apply(&mut inner.sections.cuts, command, inner.end)
    }

    /// Makes the transactional batches of a step unstable. Call it before the step is applied.
    pub(crate) fn note_copied_transactions(&self, step: &CopyStep, chunk: Bytes) {
        let sections = &mut self.lock().sections;
        let Some(cuts) = &mut sections.cuts else { return };

        let batches = Batches::new(chunk).flatten();
        let last = batches.filter(|it| it.header().is_transactional() && !it.header().is_control()).last();
        let since_ms =
            sections.link.and_then(|link| link.caught_up_ms).or(step.caught_up_ms).unwrap_or_default();
        if let Some(last) = last {
            cuts.note_span(Span { from: step.from, transactions_end: last.end_offset(), since_ms });
        }
    }

    /// The cut beyond which a forced promotion has hidden the copied transactions.
    pub(crate) fn promoted_cut(&self) -> Option<PartitionCut> {
        self.lock().sections.cuts.as_ref()?.ended_at().cloned()
    }
}
