//! The transactions of all producers, as they know them, and what the participants have made of their writes (X12 to
//! X14).
//!
//! Nothing here trusts the coordinator or its names for transactions. Each write carries its own number into the log.

mod cuts;

use std::cell::RefCell;
use std::rc::Rc;

use broker_core::record::Batch;
use manager_metadata::PartitionId;
use raft_core::GroupId;

pub(crate) use self::cuts::CutChecker;
use crate::full::plan::OFFSETS;
use crate::invariant::{Checked, Invariant, Violation};

/// The producers and the models of all participants share one register.
pub(crate) type SharedRegister = Rc<RefCell<Register>>;

#[derive(Debug, Default)]
struct Transaction {
    writes: Vec<usize>,
    /// Whether its producer has asked to commit it. All its writes were acknowledged then.
    is_complete: bool,
    /// Whether its producer was told that it is committed, or that it never will be.
    told: Option<bool>,
}

/// A batch, or the offsets of one request.
#[derive(Debug)]
struct Write {
    transaction: usize,
    participant: GroupId,
    /// Whether the marker that has ended it commits.
    is_committed: Option<bool>,
    stored: Option<Stored>,
}

/// A write in the log of its participant.
#[derive(Debug)]
pub(super) enum Stored {
    Batch(Batch),
    /// A committed offset in an input to which each commit adds 1.
    Position(PartitionId, i64),
}

#[derive(Debug, Default)]
pub(crate) struct Register {
    transactions: Vec<Transaction>,
    writes: Vec<Write>,
}

impl Register {
    /// A producer begins a transaction. Returns its number.
    pub(crate) fn begin(&mut self) -> usize {
        self.transactions.push(Transaction::default());
        self.transactions.len() - 1
    }

    /// A producer will write to a participant. Returns the number of the write.
    pub(crate) fn write(&mut self, transaction: usize, participant: GroupId) -> usize {
        self.transactions[transaction].writes.push(self.writes.len());
        self.writes.push(Write { transaction, participant, is_committed: None, stored: None });
        self.writes.len() - 1
    }

    /// A producer asks to commit.
    pub(crate) fn completed(&mut self, transaction: usize) {
        self.transactions[transaction].is_complete = true;
    }

    /// A producer learns how its transaction has ended.
    pub(crate) fn told(&mut self, transaction: usize, is_committed: bool) -> Checked {
        self.transactions[transaction].told = Some(is_committed);
        self.check(transaction, false)
    }

    pub(super) fn stored(&mut self, write: usize, stored: Stored) {
        self.writes[write].stored = Some(stored);
    }

    /// A marker in the log of a participant ends a write.
    pub(super) fn ended(&mut self, write: usize, is_committed: bool) -> Checked {
        self.writes[write].is_committed = Some(is_committed);
        self.check(self.writes[write].transaction, false)
    }

    /// All transactions have ended. So a write without a marker is lost.
    pub(crate) fn audit(&self) -> Checked {
        (0..self.transactions.len()).try_for_each(|transaction| self.check(transaction, true))
    }

    fn check(&self, number: usize, is_over: bool) -> Checked {
        let Transaction { writes, is_complete, told } = &self.transactions[number];
        let writes = || writes.iter().map(|write| &self.writes[*write]);
        let shown = writes().find(|write| write.is_committed == Some(true)).map(|write| write.participant);
        let lacking = writes().find(|write| write.is_committed.map_or(is_over, |it| !it));
        let (invariant, seen) = match (told, shown, lacking.map(|write| write.participant)) {
            (_, Some(shown), Some(lacking)) => (
                if shown != lacking && [shown, lacking].contains(&OFFSETS) {
                    Invariant::X14
                } else {
                    Invariant::X12
                },
                format!("has a write that is committed in {shown}, and one that is not in {lacking}"),
            ),
            (Some(true), _, Some(lacking)) => {
                (Invariant::X13, format!("was acknowledged as committed, and is not in {lacking}"))
            }
            (Some(false), Some(shown), _) => {
                (Invariant::X13, format!("was reported as aborted, and is committed in {shown}"))
            }
            (_, Some(shown), _) if !is_complete => {
                (Invariant::X12, format!("is committed in {shown} before its producer has asked for that"))
            }
            _ => return Ok(()),
        };
        Err(Violation::new(invariant, format!("transaction {number} {seen}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::full::plan::PARTITIONS;

    /// A complete transaction with the writes 0 and 1 to partitions, and 2 to the offsets.
    fn register() -> Register {
        let mut register = Register::default();
        let transaction = register.begin();
        for participant in [PARTITIONS[0], PARTITIONS[1], OFFSETS] {
            register.write(transaction, participant);
        }
        register.completed(transaction);
        register
    }

    fn broken(history: impl FnOnce(&mut Register) -> Checked) -> Option<Invariant> {
        history(&mut register()).err().map(|violation| violation.invariant)
    }

    #[test]
    fn writes_share_their_fate() {
        assert_eq!(broken(|it| (0..3).try_for_each(|write| it.ended(write, true)).and(it.audit())), None);
        assert_eq!(broken(|it| it.ended(0, false).and(it.audit())), None);
        assert_eq!(broken(|it| it.ended(0, true).and(it.ended(1, false))), Some(Invariant::X12));
        assert_eq!(broken(|it| it.ended(0, true).and(it.audit())), Some(Invariant::X12));
        assert_eq!(broken(|it| it.ended(0, true).and(it.ended(2, false))), Some(Invariant::X14));
    }

    #[test]
    fn an_answer_is_true_whether_it_comes_before_the_marker_or_after_it() {
        for commit in [false, true] {
            assert_eq!(broken(|it| it.told(0, commit).and(it.ended(0, !commit))), Some(Invariant::X13));
            assert_eq!(broken(|it| it.ended(0, !commit).and(it.told(0, commit))), Some(Invariant::X13));
        }
        assert_eq!(broken(|it| it.told(0, true).and(it.audit())), Some(Invariant::X13));
    }
}
