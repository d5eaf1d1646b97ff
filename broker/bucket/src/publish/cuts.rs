//! Finds the newest cut that the uploads of all partitions have reached. A restore contains no later transaction, so
//! that cut limits the recovery point.

use std::collections::VecDeque;

use broker_core::cut::CutId;
use broker_core::record::Offset;
use raft_core::GroupId;

use crate::moment::Moment;
use crate::state::{CatalogCut, StoredCut};

/// Uploads reach a cut within about seven rounds, unless a partition is stuck.
const PENDING_MAX: usize = 16;

/// The cuts that this broker has stored since it began to write the catalog.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    pending: VecDeque<Pending>,
    /// A restore contains every transaction that was committed before this moment. The id is `None` without
    /// transactions.
    reached: Option<(Moment, Option<CutId>)>,
    /// When the first catalog was read.
    begun: Option<Moment>,
    /// Why the last cut has failed.
    pub(super) failure: Option<String>,
}

#[derive(Debug)]
struct Pending {
    read: Moment,
    id: CutId,
    ends: Vec<(GroupId, Offset)>,
}

impl Cuts {
    /// Takes the cut of a catalog that is in the bucket. The cut began after `read`.
    pub(super) fn note(&mut self, read: Moment, cut: Option<CatalogCut>) {
        self.begun.get_or_insert(read);
        self.failure = None;

        match cut {
            None | Some(CatalogCut::NoTransactions) => self.reached = Some((read, None)),
            Some(CatalogCut::Failed(why)) => self.failure = Some(why),
            Some(CatalogCut::Taken(cut)) => self.note_taken(read, &cut),
        }
    }

    fn note_taken(&mut self, read: Moment, cut: &StoredCut) {
        if cut.unknown.is_empty() {
            self.pending.truncate(PENDING_MAX - 1);
            let ends = cut.partitions.iter().map(|(group, part)| (*group, part.end)).collect();
            self.pending.push_back(Pending { read, id: cut.id, ends });
        }

        // A partition that the newest cut does not list at all is deleted.
        let has_reached = |(group, end): &(GroupId, Offset)| match cut.backed_up_ends.get(group) {
            Some(backed_up) => backed_up >= end,
            None => !cut.unknown.contains(group),
        };
        if let Some(newest) = self.pending.iter().rposition(|it| it.ends.iter().all(has_reached)) {
            self.reached = self.pending.drain(..=newest).next_back().map(|it| (it.read, Some(it.id)));
        }

        if let Some((moment, _)) = self.reached.as_mut().filter(|(_, id)| *id == Some(cut.id)) {
            *moment = read;
        }
    }

    /// The moment before which a restore contains every committed transaction.
    pub(super) fn reached(&self) -> Option<Moment> {
        self.reached.map(|(moment, _)| moment)
    }

    /// The same, or else since when this broker waits for its first cut.
    pub(super) fn reached_or_begun(&self) -> Option<Moment> {
        self.reached().or(self.begun)
    }
}
