//! What the cuts of a history contain, judged by the writes in the logs of the participants (X80 to X82).

use broker_coordinators::transaction::cut::Cut;
use broker_core::cut::{CutId, CutOffset};
use manager_metadata::PartitionId;
use raft_core::GroupId;

use super::{Register, Stored};
use crate::full::plan::OFFSETS;
use crate::invariant::{Checked, Invariant, Violation};

/// Where one transaction lies among the cuts so far.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    newest_without: Option<CutId>,
    oldest_with: Option<CutId>,
}

/// The cuts so far.
#[derive(Debug, Default)]
pub(crate) struct CutChecker {
    /// By the number of the transaction.
    bounds: Vec<Bounds>,
    newest: Option<CutId>,
}

impl CutChecker {
    /// Judges a cut that `take` has just returned. `acknowledged` are the commits from before the attempt began.
    pub(crate) fn check(&mut self, register: &Register, cut: &Cut, acknowledged: &[usize]) -> Checked {
        // The earlier cuts cannot contain a transaction that began after them.
        let unseen = Bounds { newest_without: self.newest, oldest_with: None };
        self.bounds.resize(register.transactions.len(), unseen);
        self.newest = self.newest.max(Some(cut.id));

        for (number, bounds) in self.bounds.iter_mut().enumerate() {
            let violation = |invariant, seen: String| {
                Err(Violation::new(invariant, format!("cut {} {seen} transaction {number}", cut.id)))
            };

            let mut inside = None;
            let mut outside = None;
            for write in &register.transactions[number].writes {
                let participant = register.writes[*write].participant;
                match register.place_of(*write, cut) {
                    Place::Inside => inside = Some(participant),
                    Place::Outside => outside = Some(participant),
                    Place::Unknown => {}
                    Place::Uncommitted => {
                        return violation(
                            Invariant::X80,
                            format!("has, in {participant}, an uncommitted write of"),
                        );
                    }
                }
            }

            match (inside, outside) {
                (Some(inside), Some(outside)) => {
                    return violation(
                        Invariant::X80,
                        format!("has in {inside}, and lacks in {outside}, a write of"),
                    );
                }
                (None, Some(_)) if acknowledged.binary_search(&number).is_ok() => {
                    return violation(Invariant::X81, "began after the commit of, and lacks,".to_owned());
                }
                (None, Some(_)) => bounds.newest_without = bounds.newest_without.max(Some(cut.id)),
                (Some(_), None) => {
                    bounds.oldest_with = Some(bounds.oldest_with.unwrap_or(cut.id).min(cut.id))
                }
                (None, None) => {}
            }

            if let Some((with, without)) = bounds.oldest_with.zip(bounds.newest_without)
                && with <= without
            {
                let seen =
                    format!("transaction {number} is in a cut with the id {with}, and not in {without}");
                return Err(Violation::new(Invariant::X82, seen));
            }
        }
        Ok(())
    }
}

/// What a copy that ends at a cut makes of one write.
enum Place {
    Inside,
    Outside,
    /// The cut does not list the partition, or a later offset may have replaced the write.
    Unknown,
    /// The cut has the write, although no marker had committed the write.
    Uncommitted,
}

impl Register {
    /// The transactions whose producers know of their commits, sorted.
    pub(crate) fn acknowledged(&self) -> Vec<usize> {
        (0..self.transactions.len()).filter(|number| self.transactions[*number].told == Some(true)).collect()
    }

    fn place_of(&self, write: usize, cut: &Cut) -> Place {
        match self.writes[write].participant {
            OFFSETS => self.place_of_offsets(write, cut),
            partition => self.place_of_batch(write, partition, cut),
        }
    }

    fn place_of_batch(&self, write: usize, partition: GroupId, cut: &Cut) -> Place {
        let Some(reading) = cut.partitions.get(&partition) else { return Place::Unknown };
        let write = &self.writes[write];
        let is_kept = matches!(&write.stored, Some(Stored::Batch(batch)) if !reading.cut.excludes(batch));

        match write.is_committed {
            Some(true) if is_kept => Place::Inside,
            // A copy would get the batch as soon as its transaction commits.
            None if is_kept => Place::Uncommitted,
            _ => Place::Outside,
        }
    }

    fn place_of_offsets(&self, number: usize, cut: &Cut) -> Place {
        let write = &self.writes[number];
        let is_shown = cut.offsets.iter().any(|(.., offset)| offset.metadata.parse() == Ok(number));

        match (write.is_committed == Some(true), is_shown, &write.stored) {
            (true, true, _) => Place::Inside,
            (false, true, _) => Place::Uncommitted,
            (false, false, _) => Place::Outside,
            (true, false, Some(Stored::Position(input, position))) => match position_in(cut, *input) {
                Some(later) if later.offset.as_i64() > *position => Place::Inside,
                _ => Place::Outside,
            },
            (true, false, _) => Place::Unknown,
        }
    }
}

fn position_in(cut: &Cut, input: PartitionId) -> Option<&CutOffset> {
    cut.offsets.iter().find(|(_, partition, _)| *partition == input).map(|(.., offset)| offset)
}
