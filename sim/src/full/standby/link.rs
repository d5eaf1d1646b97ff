//! One process of `flotilla link run`. Its workers copy batches, while it takes cuts and stores them.

use broker_core::link::{CatchUp, CopyCut, CopyCuts, CutCommand, CutStatus, LinkState};

use super::{Order, PARTITIONS, Standby, take_any};
use crate::full::mutant::Mutant;

#[derive(Default)]
pub(super) struct Link {
    /// What it knows of each copy.
    states: [Option<LinkState>; PARTITIONS],
    /// The cuts that are not stored yet, the oldest first.
    pending: Vec<[CopyCut; PARTITIONS]>,
    storing: Option<Storing>,
}

/// The commands that store one cut.
struct Storing {
    /// How many commits a promotion must keep once the cut is stored.
    commits: u64,
    /// The confirmations of an earlier cut that some copies have missed.
    missed: Vec<Order>,
    prepares: Vec<Order>,
    confirms: Vec<Order>,
    has_confirmed: bool,
}

impl Storing {
    /// The commands that are sent together.
    fn due(&mut self) -> &mut Vec<Order> {
        match (self.missed.is_empty(), self.prepares.is_empty()) {
            (false, _) => &mut self.missed,
            (true, false) => &mut self.prepares,
            (true, true) => &mut self.confirms,
        }
    }
}

impl Link {
    pub(super) fn step(&mut self, standby: &mut Standby<'_>) {
        if standby.rng.chance(standby.deaths / 4) {
            if let Some(mut storing) = std::mem::take(self).storing {
                standby.abandon(std::mem::take(storing.due()));
            }
            return;
        }

        match standby.rng.below(100) {
            0..40 => self.copy(standby),
            40..50 => self.pending.push(standby.source.take_cut()),
            _ if self.storing.is_some() => self.store(standby),
            _ => self.storing = self.take_reached(standby),
        }
    }

    /// A copy that lacks the confirmation of a cut which another copy has.
    pub(super) fn unconfirmed_copy(&self) -> Option<usize> {
        let storing = self.storing.as_ref().filter(|storing| storing.has_confirmed)?;
        storing.confirms.first().map(|(at, _)| *at)
    }

    fn copy(&mut self, standby: &mut Standby<'_>) {
        let at = standby.rng.below(PARTITIONS as u64) as usize;
        if standby.unnoticed == Some(at) {
            return;
        }

        let Some(state) = self.states[at] else {
            let stored = standby.copies[at].state().link();
            self.states[at] =
                stored.or_else(|| standby.send((at, CutCommand::Begin)).then(LinkState::default));
            return;
        };

        let fetched = standby.source.fetch(at, state.end, standby.rng.below(800) as usize);
        let (step, chunk) = state.copying(fetched, None, &mut CatchUp::default());
        if step.to > step.from {
            let is_appended = standby.copies[at].propose(step.encode(&chunk));
            standby.note(format!("copy {at} gets {}..{}, appended: {is_appended}", step.from, step.to));
            self.states[at] = is_appended.then(|| state.after(&step));
        }
    }

    /// Chooses the newest cut that all copies have reached.
    fn take_reached(&mut self, standby: &Standby<'_>) -> Option<Storing> {
        let statuses = standby.statuses();
        let is_reached = |cut: &[CopyCut; PARTITIONS]| {
            standby.mutant == Some(Mutant::CutStoredBeforeReached)
                || cut.iter().zip(&statuses).all(|(part, status)| status.end >= part.records.end)
        };
        let newest = self.pending.iter().rposition(is_reached)?;
        let cut = self.pending.drain(..=newest).next_back()?;

        let id = cut[0].id;
        let changed = cut
            .into_iter()
            .enumerate()
            .filter(|(at, part)| standby.unnoticed != Some(*at) && !is_current(&statuses[*at], part));
        let prepares: Vec<Order> = changed.map(|(at, part)| (at, CutCommand::Prepare(part))).collect();
        let confirms = prepares.iter().map(|(at, _)| (*at, CutCommand::Confirm(id))).collect();

        let missed = match standby.mutant {
            Some(Mutant::MissedConfirmationNotRepeated) => Vec::new(),
            _ => missed_confirmations(&statuses),
        };

        // A copy that has ended at a cut looks current, so a link sends it nothing.
        let is_following = statuses.iter().all(|status| status.stable_end().is_some());
        let commits = if is_following { id.commits } else { 0 };
        Some(Storing { commits, missed, prepares, confirms, has_confirmed: false })
    }

    /// Sends one command. A refusal ends the attempt, but the other commands of its request still arrive.
    fn store(&mut self, standby: &mut Standby<'_>) {
        let Some(mut storing) = self.storing.take() else { return };
        let is_confirming = storing.missed.is_empty() && storing.prepares.is_empty();
        let due = storing.due();
        let Some((at, command)) = take_any(due, standby.rng) else {
            standby.stored_commits = standby.stored_commits.max(storing.commits);
            return;
        };

        let is_prepare = matches!(command, CutCommand::Prepare(_));
        if !standby.send((at, command)) {
            for order in due.drain(..) {
                standby.send(order);
            }
            return;
        }

        if is_prepare && standby.mutant == Some(Mutant::ConfirmedBeforeAllPrepared) {
            for order in storing.confirms.extract_if(.., |(copy, _)| *copy == at) {
                standby.send(order);
            }
        }
        storing.has_confirmed |= is_confirming;
        self.storing = Some(storing);
    }
}

fn missed_confirmations(statuses: &[CutStatus]) -> Vec<Order> {
    let all = statuses.iter().filter_map(|status| status.cuts.as_ref());
    let missed = statuses.iter().enumerate().filter_map(|(at, status)| {
        let cut = status.cuts.as_ref()?.confirmed_elsewhere(all.clone())?;
        Some((at, CutCommand::Confirm(cut.id)))
    });
    missed.collect()
}

/// Whether a copy that has reached a cut already stores the same transactions and offsets.
fn is_current(status: &CutStatus, part: &CopyCut) -> bool {
    status.cuts.as_ref().and_then(CopyCuts::current).is_some_and(|current| current.offsets == part.offsets)
}
