//! Finds a short run that breaks the same invariant as a long one: delta debugging (Zeller and Hildebrandt 2002).
//!
//! The shrinker removes actions in smaller and smaller pieces, removes nodes and small faults, and makes actions earlier and
//! shorter. It keeps a change if the same invariant still breaks.

use super::action::{Action, What};
use super::record::Recorder;
use super::report::{Outcome, Script, Setup};
use super::script::ScriptFile;
use crate::invariant::Invariant;

/// The shortest run so far, and its outcome.
pub struct Shrinker {
    file: ScriptFile,
    invariant: Invariant,
    runs_left: u64,
    outcome: Outcome,
}

impl Shrinker {
    /// Starts with a run of this setup. Returns `None` if it breaks no invariant.
    pub fn new(setup: &Setup, mutant: Option<u16>, max_runs: u64) -> Option<Self> {
        let first = ScriptFile { setup: setup.clone(), mutant };
        let outcome = first.run(Recorder::off());
        let invariant = outcome.violation.as_ref()?.invariant;
        let script = Script { actions: outcome.actions.clone(), heal_at: outcome.healed_at };
        let file = ScriptFile { setup: Setup { script: Some(script), ..setup.clone() }, mutant };
        let mut shrinker = Self { file: file.clone(), invariant, runs_left: max_runs.max(1), outcome };
        // The script has the same actions, so it breaks the same invariant.
        shrinker.tries(file);
        Some(shrinker)
    }

    /// The invariant that breaks.
    pub fn invariant(&self) -> Invariant {
        self.invariant
    }

    /// Shrinks until nothing more can go, or the maximum number of runs is reached.
    pub fn shrink(mut self) -> (ScriptFile, Outcome) {
        self.cut_tail();
        loop {
            let before = self.actions().len();
            self.drop_actions();
            self.drop_nodes();
            self.calm_knobs();
            self.move_up();
            self.shorten();
            if self.actions().len() == before || self.runs_left == 0 {
                return (self.file, self.outcome);
            }
        }
    }

    fn actions(&self) -> &[Action] {
        self.file.setup.script.as_ref().map_or(&[], |script| &script.actions)
    }

    /// Runs a candidate, and keeps it if the same invariant breaks.
    fn tries(&mut self, candidate: ScriptFile) -> bool {
        if self.runs_left == 0 || candidate.setup.knobs.refuse().is_some() {
            return false;
        }
        self.runs_left -= 1;
        let outcome = candidate.run(Recorder::off());
        let is_same =
            outcome.violation.as_ref().is_some_and(|violation| violation.invariant == self.invariant);
        if is_same {
            self.file = candidate;
            self.outcome = outcome;
        }
        is_same
    }

    fn tries_actions(&mut self, actions: Vec<Action>) -> bool {
        let mut candidate = self.file.clone();
        if let Some(script) = &mut candidate.setup.script {
            script.actions = actions;
        }
        self.tries(candidate)
    }

    /// Removes everything after the violation, and lets the faults end earlier.
    fn cut_tail(&mut self) {
        let end = self.outcome.ended_at;
        let actions = self.actions().iter().copied().filter(|action| action.at <= end).collect();
        self.tries_actions(actions);
        let last = self.actions().last().map_or(0, |action| action.at);
        for heal_at in [last + 1, last + (end - last.min(end)) / 2] {
            let mut candidate = self.file.clone();
            if let Some(script) = &mut candidate.setup.script {
                script.heal_at = script.heal_at.min(heal_at);
            }
            if self.tries(candidate) {
                return;
            }
        }
    }

    /// Moves all actions to an earlier time.
    fn move_up(&mut self) {
        for share in [1, 2, 4] {
            let Some(first) = self.actions().first().map(|action| action.at) else { return };
            let mut candidate = self.file.clone();
            let Some(script) = &mut candidate.setup.script else { return };
            let by = (first / share).saturating_sub(super::knobs::MS);
            script.actions.iter_mut().for_each(|action| action.at -= by);
            script.heal_at -= by;
            if by == 0 || self.tries(candidate) {
                return;
            }
        }
    }

    fn drop_actions(&mut self) {
        let mut piece = self.actions().len().div_ceil(2);
        while piece > 0 && self.runs_left > 0 {
            let mut from = 0;
            while from < self.actions().len() {
                let to = (from + piece).min(self.actions().len());
                let mut rest = self.actions()[..from].to_vec();
                rest.extend_from_slice(&self.actions()[to..]);
                if !self.tries_actions(rest) {
                    from = to;
                }
            }
            piece /= 2;
        }
    }

    /// Removes nodes, and then voters.
    fn drop_nodes(&mut self) {
        for name in ["standing", "nodes", "voters"] {
            loop {
                let mut candidate = self.file.clone();
                let knobs = &mut candidate.setup.knobs;
                match name {
                    "standing" if knobs.standing > 0 => knobs.standing = 0,
                    "nodes" if knobs.nodes > 1 => knobs.nodes -= 1,
                    "voters" if knobs.voters > 1 => knobs.voters -= 1,
                    _ => break,
                }
                if !self.tries(candidate) {
                    break;
                }
            }
        }
    }

    /// Removes one kind of small faults after the other.
    fn calm_knobs(&mut self) {
        let calm = [
            "drop",
            "duplicate",
            "replay",
            "tail",
            "disk_tail",
            "disk_silence",
            "snapshot_failure",
            "commit_note",
            "compact_every",
            "drift",
            "ping_interval",
            "reports_loss",
            "spread",
            "disk_spread",
        ];
        for name in calm {
            let mut candidate = self.file.clone();
            let is_other = candidate.setup.knobs.list().contains(&(name, 0));
            candidate.setup.knobs.set(name, 0);
            if !is_other {
                self.tries(candidate);
            }
        }
    }

    /// Halves durations as often as possible.
    fn shorten(&mut self) {
        for at in 0..self.actions().len() {
            while self.runs_left > 0 {
                let mut actions = self.actions().to_vec();
                let Some(action) = actions.get_mut(at) else { break };
                let is_shorter = match &mut action.what {
                    What::Crash { down: span, .. }
                    | What::Wipe { down: span, .. }
                    | What::Damage { down: span, .. }
                    | What::Pause { lasts: span, .. }
                    | What::Cut { lasts: span, .. }
                    | What::Stall { lasts: span, .. }
                    | What::Full { lasts: span, .. }
                        if *span > 2_000 =>
                    {
                        *span /= 2;
                        true
                    }
                    What::Write { count, .. } if *count > 1 => {
                        *count = 1;
                        true
                    }
                    _ => false,
                };
                if !is_shorter || !self.tries_actions(actions) {
                    break;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_violation_shrinks_to_few_actions_and_its_script_still_breaks_the_same_invariant() {
        let setup = (0..50).map(Setup::draw).find(|setup| {
            let outcome = crate::core::run_mutant(Some(1), setup, Recorder::off());
            outcome.violation.is_some() && outcome.actions.len() > 50
        });
        let shrinker = Shrinker::new(&setup.expect("mutant m01 is found soon"), Some(1), 400).unwrap();
        let (invariant, before) = (shrinker.invariant(), shrinker.actions().len());
        let (file, outcome) = shrinker.shrink();
        assert_eq!(outcome.violation.as_ref().map(|violation| violation.invariant), Some(invariant));
        let after = file.setup.script.as_ref().unwrap().actions.len();
        assert!(after * 2 < before, "{before} actions became {after}");
        let again = ScriptFile::read(&file.write(Some(&outcome))).unwrap().run(Recorder::off());
        assert_eq!(again.violation, outcome.violation);
    }

    #[test]
    fn a_run_that_breaks_no_invariant_cannot_be_shrunk() {
        assert!(Shrinker::new(&Setup { min_steps: 500, ..Setup::draw(2) }, None, 10).is_none());
    }
}
