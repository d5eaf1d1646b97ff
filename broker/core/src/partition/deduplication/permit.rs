//! The leader's permission to append a replacement.
//!
//! Only the leader's soft state knows whether a worker runs the earlier job. So the state machine appends a replacement
//! only while [the share group's leader](crate::share::ShareRuntime::begin_replacement) keeps that job from the
//! workers, and a [`ReplacementPermit`] connects the two. No permit is replicated: once a replacement is in the log,
//! every replica applies it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::record::named::{BatchIds, HashedId, IdHash};
use crate::record::{LeaderEpoch, Offset};

/// Allows the leader of one epoch to append one replacement, while the permit is open.
#[derive(Debug)]
pub struct ReplacementPermit {
    epoch: LeaderEpoch,
    new: BatchIds,
    /// For each record, the job that had its id when the permit was issued.
    earlier: Vec<Option<Offset>>,
    is_open: AtomicBool,
    is_used: AtomicBool,
}

impl ReplacementPermit {
    /// The offsets of the jobs that have the ids now.
    pub fn earlier(&self) -> impl Iterator<Item = Offset> {
        self.earlier.iter().flatten().copied()
    }

    /// Allows the replacement. Call it once the earlier jobs are reserved, because an earlier attempt of the same
    /// request may still be on its way to the log.
    pub fn open(&self) {
        self.is_open.store(true, Ordering::SeqCst);
    }

    /// Refuses the replacement from now on. The node may be appending it at this moment, so
    /// [`is_used`](Self::is_used) is final only once a later proposal is applied.
    pub fn revoke(&self) {
        self.is_open.store(false, Ordering::SeqCst);
    }

    /// Whether the replacement is in the log. It is then committed before any later entry of this leader.
    pub fn is_used(&self) -> bool {
        self.is_used.load(Ordering::SeqCst)
    }
}

/// The permits of a partition.
#[derive(Debug, Default)]
pub(in crate::partition) struct Permits(Mutex<HashMap<IdHash, Weak<ReplacementPermit>>>);

impl Permits {
    /// `None` if this leader has another permit for one of the ids.
    pub(super) fn issue(
        &self,
        epoch: LeaderEpoch,
        new: &BatchIds,
        earlier: Vec<Option<Offset>>,
    ) -> Option<Arc<ReplacementPermit>> {
        let mut permits = self.0.lock();
        permits.retain(|_, permit| permit.upgrade().is_some_and(|permit| permit.epoch >= epoch));
        if new.iter().any(|record| permits.contains_key(&record.id)) {
            return None;
        }

        let permit = Arc::new(ReplacementPermit {
            epoch,
            new: new.clone(),
            earlier,
            is_open: AtomicBool::new(false),
            is_used: AtomicBool::new(false),
        });
        permits.extend(new.iter().map(|record| (record.id, Arc::downgrade(&permit))));
        Some(permit)
    }

    /// Whether the leader of `epoch` may append a replacement for the jobs that have the ids now.
    pub(super) fn allow(&self, epoch: LeaderEpoch, new: &BatchIds, earlier: &[Option<Offset>]) -> bool {
        self.find(epoch, new).is_some_and(|permit| {
            let is_open = permit.is_open.load(Ordering::SeqCst) && !permit.is_used();
            is_open && earlier.iter().zip(&permit.earlier).all(|(now, before)| now.is_none() || now == before)
        })
    }

    pub(super) fn note_appended(&self, epoch: LeaderEpoch, new: &BatchIds) {
        if let Some(permit) = self.find(epoch, new) {
            permit.is_used.store(true, Ordering::SeqCst);
        }
    }

    fn find(&self, epoch: LeaderEpoch, new: &BatchIds) -> Option<Arc<ReplacementPermit>> {
        let permit = self.0.lock().get(&new.iter().next()?.id)?.upgrade()?;

        // The offsets are assigned only after the permit was issued.
        let without_offset = |record: &HashedId| HashedId { offset: Offset::ZERO, ..*record };
        let is_same = permit.new.iter().map(without_offset).eq(new.iter().map(without_offset));
        (permit.epoch == epoch && is_same).then_some(permit)
    }
}
