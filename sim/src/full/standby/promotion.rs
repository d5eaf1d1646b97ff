//! `flotilla link promote --force`, and the operator who repeats it.

use broker_core::cut::CutOffset;
use broker_core::link::CutCommand;

use super::{Order, PARTITIONS, Standby, take_any};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;

/// What a promotion has chosen.
#[derive(Default)]
pub(super) struct Promoted {
    /// The most commits in any of the chosen parts.
    pub(super) commits: u64,
    /// The offsets to which the groups move in each partition.
    pub(super) offsets: [Vec<CutOffset>; PARTITIONS],
}

pub(super) struct Promotion {
    unsent: Vec<Order>,
    /// `None` while it freezes the copies.
    chosen: Option<Promoted>,
}

impl Promotion {
    pub(super) fn new(standby: &mut Standby<'_>) -> Self {
        standby.note("a promotion begins".to_owned());

        let frozen = if standby.mutant == Some(Mutant::PromotedWithoutFreeze) { 0 } else { PARTITIONS };
        Self { unsent: (0..frozen).map(|at| (at, CutCommand::Freeze)).collect(), chosen: None }
    }

    /// Sends one command, or chooses the cut. Returns the choice once all copies have accepted it.
    pub(super) fn step(&mut self, standby: &mut Standby<'_>) -> Option<Promoted> {
        if standby.rng.chance(standby.deaths) {
            self.begin_again(standby);
            return None;
        }

        let Some((at, command)) = take_any(&mut self.unsent, standby.rng) else {
            return self.chosen.take().or_else(|| {
                self.choose(standby);
                None
            });
        };

        // A copy ends only once it is frozen, so the mutant freezes each copy after the choice.
        if standby.mutant == Some(Mutant::PromotedWithoutFreeze) {
            standby.send((at, CutCommand::Freeze));
        }
        if !standby.send((at, command)) {
            self.begin_again(standby);
        }
        None
    }

    fn begin_again(&mut self, standby: &mut Standby<'_>) {
        let has_ended_some = self.chosen.is_some() && self.unsent.len() < PARTITIONS;
        standby.marks.hit_if(has_ended_some, Mark::PromotionRepeated);

        standby.abandon(std::mem::take(&mut self.unsent));
        *self = Self::new(standby);
    }

    fn choose(&mut self, standby: &mut Standby<'_>) {
        let statuses = standby.statuses();
        let all: Vec<_> = statuses.iter().filter_map(|status| status.cuts.as_ref()).collect();
        let mut chosen = Promoted::default();

        for (at, status) in statuses.iter().enumerate() {
            let own = status.cuts.as_ref().and_then(|cuts| cuts.choose([cuts].into_iter()));
            let common = status.cuts.as_ref().and_then(|cuts| cuts.choose(all.iter().copied()));
            standby.marks.hit_if(own != common, Mark::PromotedAtPreparedCut);

            let cut = if standby.mutant == Some(Mutant::EachCopyEndsAtItsOwnCut) { own } else { common };
            self.unsent.push((at, cut.map_or(CutCommand::KeepAll, |cut| CutCommand::EndAt(cut.id))));
            if let Some(cut) = cut {
                chosen.commits = chosen.commits.max(cut.id.commits);
                chosen.offsets[at].clone_from(&cut.offsets);
            }
        }
        self.chosen = Some(chosen);
    }
}
