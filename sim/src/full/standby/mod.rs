//! A standby that is promoted by force, while two links still store cuts in it (X83 and X84).
//!
//! The partitions of both clusters are real, each on a log that commits at once. The links and the promotion follow the
//! steps of `broker-link`, with one command in each step. They die between any two steps, and their last commands may
//! arrive much later.
//!
//! | module | what it does |
//! |---|---|
//! | `log` | one real partition |
//! | `source` | writes overlapping transactions and plain records, and takes cuts |
//! | `link` | copies batches, and stores the cuts that all copies have reached |
//! | `promotion` | freezes the copies, and ends them at a cut |

mod link;
mod log;
mod promotion;
mod source;

use std::collections::BTreeSet;

use broker_core::link::{CutCommand, CutStatus};
use broker_core::partition::Command;
use broker_core::record::{Isolation, Offset};

use self::link::Link;
use self::log::Log;
use self::promotion::{Promoted, Promotion};
use self::source::Source;
use crate::full::marks::{FullMarks, Mark};
use crate::full::mutant::Mutant;
use crate::full::trace::Trace;
use crate::full::{Verdict, demand};
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream, hash_bytes};

const PARTITIONS: usize = 3;
/// A history is short, so each seed has several.
const HISTORIES: usize = 12;
/// A promotion takes about a hundred steps.
const PROMOTION_STEPS_MAX: u64 = 20_000;

/// A command for the copy with this number.
type Order = (usize, CutCommand);

/// Runs the histories of a seed.
pub(super) fn check(seed: u64, mutant: Option<Mutant>, trace: &mut Trace, marks: &mut FullMarks) -> Checked {
    let mut rng = Rng::new(seed, Stream::Cuts);

    for history in 0..HISTORIES {
        let mut standby = Standby::new(&mut rng, mutant, trace, marks);
        standby.note(format!("history {history} begins"));
        standby.run()?;
    }
    Ok(())
}

struct Standby<'a> {
    rng: &'a mut Rng,
    mutant: Option<Mutant>,
    trace: &'a mut Trace,
    marks: &'a mut FullMarks,
    source: Source,
    copies: [Log; PARTITIONS],
    /// The chance in a thousand that a link or the promotion dies before a step.
    deaths: u64,
    /// No link knows this copy before the promotion begins, as if its partition had just been added.
    unnoticed: Option<usize>,
    /// This copy accepts no command for now, as if its disk were full.
    failing: Option<usize>,
    /// The commands whose senders have died.
    late: Vec<Order>,
    /// The partition and offset of each batch that a consumer with `read_committed` has seen.
    seen: BTreeSet<(usize, Offset)>,
    /// The most commits in a cut that a link has stored completely.
    stored_commits: u64,
}

impl<'a> Standby<'a> {
    fn new(rng: &'a mut Rng, mutant: Option<Mutant>, trace: &'a mut Trace, marks: &'a mut FullMarks) -> Self {
        Self {
            deaths: rng.below(80),
            unnoticed: rng.chance(100).then_some(PARTITIONS - 1),
            rng,
            mutant,
            trace,
            marks,
            source: Source::new(),
            copies: Default::default(),
            failing: None,
            late: Vec::new(),
            seen: BTreeSet::new(),
            stored_commits: 0,
        }
    }

    fn run(&mut self) -> Checked {
        let mut links = [Link::default(), Link::default()];
        let mut steps = self.rng.between(50, 500);
        // A promotion treats copies without any cut like those of an earlier release.
        while steps > 0 || self.statuses().iter().all(|status| status.cuts.is_none()) {
            self.step(&mut links);
            steps = steps.saturating_sub(1);
        }
        if self.rng.chance(100) {
            self.fail_for_long(&mut links);
        }

        self.unnoticed = None;
        let promoted = self.promote(&mut links)?;
        // The topics stay linked for a moment.
        (0..self.rng.below(100)).for_each(|_| self.step(&mut links));
        self.check(&promoted)?;

        for at in 0..PARTITIONS {
            self.copies[at].write_plain();
            self.restart(at);
        }
        self.check(&promoted)
    }

    fn step(&mut self, links: &mut [Link; 2]) {
        let at = self.rng.below(PARTITIONS as u64) as usize;

        match self.rng.below(100) {
            0..25 => self.source.step(self.rng, self.unnoticed),
            25..90 => links[usize::from(self.rng.chance(300))].step(self),
            90..96 => self.consume(at),
            96..98 => self.restart(at),
            _ => {
                if let Some(order) = take_any(&mut self.late, self.rng) {
                    self.send(order);
                }
            }
        }
    }

    /// A link dies between the confirmations of a cut. Then a copy fails, so that many further cuts are only prepared.
    fn fail_for_long(&mut self, links: &mut [Link; 2]) {
        let unconfirmed = (0..500).find_map(|_| {
            self.step(links);
            links[0].unconfirmed_copy()
        });
        let Some(unconfirmed) = unconfirmed else { return };

        *links = Default::default();
        self.failing = Some((unconfirmed + 1) % PARTITIONS);
        (0..1_500).for_each(|_| self.step(links));
        self.failing = None;
    }

    /// The operator repeats the promotion until it succeeds.
    fn promote(&mut self, links: &mut [Link; 2]) -> Checked<Promoted> {
        let mut promotion = Promotion::new(self);

        for _ in 0..PROMOTION_STEPS_MAX {
            (0..self.rng.tailed(0, 10)).for_each(|_| self.step(links));
            if let Some(promoted) = promotion.step(self) {
                return Ok(promoted);
            }
        }
        Err(Violation::new(Invariant::X83, "no promotion succeeds"))
    }

    /// Returns whether the copy has accepted the command.
    fn send(&mut self, (at, command): Order) -> bool {
        if self.failing == Some(at) {
            return false;
        }

        let is_accepted = self.copies[at].submit(&Command::Cut(command.clone()))[..] == [1];
        self.note(format!("copy {at} {} {command:?}", if is_accepted { "accepts" } else { "refuses" }));
        is_accepted
    }

    /// The sender of these commands dies. Some of them are on their way.
    fn abandon(&mut self, mut orders: Vec<Order>) {
        orders.retain(|_| self.rng.chance(300));
        self.late.append(&mut orders);
    }

    fn statuses(&self) -> [CutStatus; PARTITIONS] {
        self.copies.each_ref().map(|copy| copy.state().cut_status())
    }

    fn restart(&mut self, at: usize) {
        self.note(format!("copy {at} restarts from a snapshot"));
        if self.mutant == Some(Mutant::SnapshotWithoutCuts) {
            self.copies[at] = self.copies[at].without_commands();
        }
        self.copies[at].restart();
    }

    fn consume(&mut self, at: usize) {
        let isolation = match self.mutant {
            Some(Mutant::UnstableCopiesServed) => Isolation::ReadUncommitted,
            _ => Isolation::ReadCommitted,
        };
        self.seen.extend(self.copies[at].visible(isolation).into_iter().map(|offset| (at, offset)));
    }

    fn check(&mut self, promoted: &Promoted) -> Checked {
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            let mut visible = BTreeSet::new();
            for (at, copy) in self.copies.iter().enumerate() {
                let copied = copy.visible(isolation).into_iter().filter(|offset| *offset < copy.copied_end());
                visible.extend(copied.map(|offset| (at, offset)));
            }

            let whole = self.check_whole(promoted, &visible);
            whole.map_err(|seen| Violation::new(Invariant::X83, format!("with {isolation:?}, {seen}")))?;

            if let Some((at, offset)) = self.seen.difference(&visible).next() {
                let seen = format!("copy {at} hides offset {offset}, which a consumer has read");
                return Err(Violation::new(Invariant::X84, seen));
            }
        }
        Ok(())
    }

    /// A cut of the source is a number of its first commits.
    fn check_whole(&mut self, promoted: &Promoted, visible: &BTreeSet<(usize, Offset)>) -> Verdict {
        let shown =
            self.source.writes.iter().filter(|write| visible.contains(&(write.partition, write.offset)));
        let shown_commits = shown.filter_map(|write| self.source.commit_of(write)).max().unwrap_or(0);
        let commits = shown_commits.max(self.stored_commits).max(promoted.commits);

        for write in &self.source.writes {
            let is_copied = write.offset < self.copies[write.partition].copied_end();
            let commit = self.source.commit_of(write);
            let is_due =
                if write.transaction.is_some() { commit.is_some_and(|it| it <= commits) } else { is_copied };
            let is_visible = visible.contains(&(write.partition, write.offset));

            demand!(
                is_visible == is_due,
                "the standby ends after commit {commits}, and {} {write:?} of commit {commit:?}",
                if is_visible { "shows" } else { "lacks" }
            );
            self.marks.hit_if(is_copied && commit.is_some() && !is_visible, Mark::CopiedTransactionHidden);
        }

        demand!(
            self.source.has_cut(commits),
            "the standby ends after commit {commits}, where no cut was taken"
        );
        for (at, offsets) in promoted.offsets.iter().enumerate() {
            let due = self.source.offsets(at, commits);
            demand!(
                *offsets == due,
                "copy {at} ends after commit {commits} with {offsets:?}, and not {due:?}"
            );
        }
        Ok(())
    }

    fn note(&mut self, detail: String) {
        self.trace.event(0, 0, "standby", None, hash_bytes(0, detail.as_bytes()), || detail);
    }
}

/// The commands of one request reach their partitions in any order.
fn take_any(orders: &mut Vec<Order>, rng: &mut Rng) -> Option<Order> {
    (!orders.is_empty()).then(|| orders.swap_remove(rng.below(orders.len() as u64) as usize))
}
