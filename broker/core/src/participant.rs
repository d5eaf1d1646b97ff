//! The rules by which a partition or a group store takes part in transactions. Deterministic.
//!
//! A participant opens a transaction only after the coordinator has said that it is on the transaction's list, because only
//! then will a marker come. That marker can overtake the coordinator's answer. So the participant records every marker, even
//! where nothing is open, and does not open a transaction that has ended.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::service::ProducerIdentity;
use crate::service::transaction::Txn;

/// How many transactions may be open in one participant.
pub const OPEN_MAX: usize = 10_000;

/// Of how many producers a participant remembers the last marker.
pub const CLOSED_MAX: usize = 1_000;

/// The number of markers that a participant has applied. Read it *before* asking the coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MarkerCount(pub u64);

/// Opens a transaction in a participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begin {
    /// The transaction, as its coordinator has named it.
    pub txn: Txn,
    /// No marker of it can be among this many.
    pub asked_at: MarkerCount,
}

/// The transactions of one participant. `T` is what it keeps of an open one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant<T> {
    /// By producer id.
    open: BTreeMap<i64, (Txn, T)>,
    /// The latest transaction with a marker by producer id, and the count at the producer's last marker.
    closed: BTreeMap<i64, (Txn, MarkerCount)>,
    closed_by_age: BTreeMap<MarkerCount, i64>,
    closed_max: usize,
    markers: MarkerCount,
    /// The count at the newest marker that was dropped from `closed`.
    forgotten: MarkerCount,
}

impl<T> Participant<T> {
    /// Remembers the last marker of `closed_max` producers.
    pub fn new(closed_max: usize) -> Self {
        let (open, closed, closed_by_age, markers, forgotten) = Default::default();
        Self { open, closed, closed_by_age, closed_max, markers, forgotten }
    }

    /// How many markers it has taken.
    pub fn markers(&self) -> MarkerCount {
        self.markers
    }

    /// The open transaction of a producer id.
    pub fn get(&self, producer: i64) -> Option<&(Txn, T)> {
        self.open.get(&producer)
    }

    /// What the open transaction of a producer has here.
    pub fn get_mut(&mut self, producer: i64) -> Option<&mut T> {
        self.open.get_mut(&producer).map(|(_, kept)| kept)
    }

    /// Whether a transaction of this producer id and epoch is open.
    pub fn is_open(&self, producer: ProducerIdentity) -> bool {
        self.get(producer.id).is_some_and(|(txn, _)| txn.producer == producer)
    }

    /// The open transactions, sorted by producer id.
    pub fn open(&self) -> impl ExactSizeIterator<Item = &(Txn, T)> {
        self.open.values()
    }

    /// Whether the transaction is open, or may be opened.
    pub fn admits(&self, Begin { txn, asked_at }: Begin) -> bool {
        if let Some((open, _)) = self.get(txn.producer.id) {
            return *open == txn;
        }
        let has_ended = self.closed.get(&txn.producer.id).is_some_and(|(closed, _)| *closed >= txn);
        !has_ended && self.forgotten <= asked_at && self.open.len() < OPEN_MAX
    }

    /// Opens a transaction, unless its producer has an open one. Ask [`admits`](Self::admits) first.
    pub fn begin(&mut self, txn: Txn, empty: T) -> &mut T {
        &mut self.open.entry(txn.producer.id).or_insert((txn, empty)).1
    }

    /// Records a marker. Returns what was kept of the transaction, if exactly this one was open.
    pub fn end(&mut self, txn: Txn) -> Option<T> {
        let producer = txn.producer.id;
        self.markers.0 = self.markers.0.saturating_add(1);
        let (latest, at) = self.closed.entry(producer).or_insert((txn, self.markers));
        self.closed_by_age.remove(at);
        (*latest, *at) = (txn.max(*latest), self.markers);
        self.closed_by_age.insert(self.markers, producer);
        if self.closed.len() > self.closed_max
            && let Some((at, oldest)) = self.closed_by_age.pop_first()
        {
            self.closed.remove(&oldest);
            self.forgotten = self.forgotten.max(at);
        }
        self.get(producer).filter(|(open, _)| *open == txn)?;
        self.open.remove(&producer).map(|(_, kept)| kept)
    }

    /// Forgets the last markers of all producer ids but these. That is always safe: it only refuses beginnings that are as old.
    pub fn retain_markers(&mut self, is_kept: impl Fn(i64) -> bool) {
        for (at, producer) in std::mem::take(&mut self.closed_by_age) {
            if is_kept(producer) {
                self.closed_by_age.insert(at, producer);
            } else {
                self.closed.remove(&producer);
                self.forgotten = self.forgotten.max(at);
            }
        }
    }

    /// Whether it remembers one of the first `count` markers.
    pub fn remembers_any_of(&self, count: MarkerCount) -> bool {
        self.closed_by_age.first_key_value().is_some_and(|(oldest, _)| *oldest <= count)
    }

    /// Forgets the first `count` markers. That is as safe as [`retain_markers`](Self::retain_markers).
    pub fn forget_markers(&mut self, count: MarkerCount) {
        while let Some(oldest) = self.closed_by_age.first_entry().filter(|oldest| *oldest.key() <= count) {
            let (at, producer) = oldest.remove_entry();
            self.closed.remove(&producer);
            self.forgotten = self.forgotten.max(at);
        }
    }

    /// Whether markers and beginnings can lead to this state.
    pub fn is_sound(&self) -> bool {
        self.open.iter().all(|(producer, (txn, _))| *producer == txn.producer.id)
            && self.closed.len() == self.closed_by_age.len()
            && self.closed.iter().all(|(producer, (_, at))| {
                self.closed_by_age.get(at) == Some(producer) && *at <= self.markers
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(id: i64, number: u64) -> Txn {
        Txn { producer: ProducerIdentity { id, epoch: 0 }, number }
    }

    #[test]
    fn a_marker_that_overtakes_its_beginning_keeps_the_transaction_closed() {
        let mut participant = Participant::<()>::new(2);
        let late = Begin { txn: txn(1, 5), asked_at: participant.markers() };
        assert!(participant.admits(late));
        assert_eq!(participant.end(txn(1, 5)), None);
        participant.end(txn(1, 4));
        assert!(!participant.admits(late));
        assert!(participant.admits(Begin { txn: txn(1, 6), ..late }));

        participant.end(txn(2, 0));
        participant.end(txn(3, 0));
        assert!(!participant.admits(late), "its marker is forgotten");
        assert!(participant.admits(Begin { txn: txn(1, 6), asked_at: participant.markers() }));
        assert!(participant.is_sound());
    }

    #[test]
    fn old_markers_go_and_still_keep_their_transactions_closed() {
        let mut participant = Participant::<()>::new(10);
        let late = Begin { txn: txn(1, 0), asked_at: participant.markers() };
        participant.end(txn(1, 0));
        let old = participant.markers();
        participant.end(txn(2, 0));
        assert!(participant.remembers_any_of(old));
        participant.forget_markers(old);
        assert!(!participant.remembers_any_of(old) && participant.remembers_any_of(participant.markers()));
        assert!(!participant.admits(late) && participant.admits(Begin { txn: txn(1, 1), asked_at: old }));
        assert!(participant.is_sound());
    }

    #[test]
    fn a_late_marker_does_not_end_the_next_transaction() {
        let mut participant = Participant::new(2);
        participant.begin(txn(1, 1), "second");
        assert_eq!(participant.end(txn(1, 0)), None);
        assert!(!participant.admits(Begin { txn: txn(1, 2), asked_at: participant.markers() }));
        assert_eq!(participant.end(txn(1, 1)), Some("second"));
    }

    #[test]
    fn open_transactions_have_a_bound() {
        let mut participant = Participant::new(2);
        let begin = |id| Begin { txn: txn(id, 0), asked_at: MarkerCount(0) };
        for id in 0..OPEN_MAX as i64 {
            participant.begin(txn(id, 0), ());
        }
        assert!(participant.admits(begin(0)) && !participant.admits(begin(OPEN_MAX as i64)));
    }
}
