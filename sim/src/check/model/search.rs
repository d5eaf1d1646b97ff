//! The search: it visits all states of a scope, breadth first.
//!
//! States of the same depth are visited in the order in which they were found, so each search is the same. The first
//! violation has the least possible depth. For each state the search keeps a hash, its parent, and the event that led
//! to it.

use std::time::Instant;

use super::found::{Counterexample, End, Found};
use super::hash::SeenSet;
use super::scope::Scope;
use super::state::{Action, State};
use super::steps::Model;
use super::trace::{Told, tell};

/// Searches a scope until the end, the limit, or the first violation. `has_twins` compares replicas with the same
/// fingerprint.
pub(crate) fn run(scope: &Scope, has_twins: bool) -> Found {
    let began = Instant::now();
    let mut model = Model::new(scope.clone());
    model.has_twins = has_twins;
    let mut search = Search::default();
    let end = search.run(&mut model);
    Found {
        scope: scope.clone(),
        end,
        states: search.origins.len() as u64,
        steps: search.steps,
        depth: search.depth,
        parts: model.parts(),
        twins: model.twins,
        time: began.elapsed(),
        bytes: search.most_bytes,
    }
}

/// How the search reached a state: from its parent, by the event with this position in the list of the parent.
#[derive(Clone, Copy, Default)]
struct Origin {
    parent: u32,
    ordinal: u16,
}

#[derive(Default)]
struct Search {
    /// The origin of each state, in the order in which they were found.
    origins: Vec<Origin>,
    steps: u64,
    depth: u32,
    most_bytes: usize,
}

impl Search {
    fn run(&mut self, model: &mut Model) -> End {
        let limit = model.setting.scope.max_states;
        let start = match model.start() {
            Ok(start) => start,
            Err(violation) => {
                return End::Broke(Box::new(Counterexample { violation: *violation, steps: Vec::new() }));
            }
        };
        let mut seen = SeenSet::new();
        seen.insert(start.hash());
        self.origins.push(Origin::default());
        let (mut level, mut next) = (Vec::new(), Vec::new());
        start.store(&mut level);
        let (mut state, mut after) = (State::default(), State::default());
        let mut actions: Vec<Action> = Vec::new();
        let mut index = 0u32;
        loop {
            let mut at = 0;
            while at < level.len() {
                at = state.load(&level, at);
                actions.clear();
                model.each_action(&state, |action| actions.push(action));
                for (ordinal, action) in actions.iter().enumerate() {
                    after.clone_from(&state);
                    let has_changed = match model.take(&mut after, *action, false) {
                        Ok(has_changed) => has_changed,
                        Err(violation) => {
                            let steps = self.way_to(model, &start, index, Told::Breaks(*action));
                            return End::Broke(Box::new(Counterexample { violation: *violation, steps }));
                        }
                    };
                    self.steps += u64::from(has_changed);
                    if has_changed && seen.insert(after.hash()) {
                        self.origins.push(Origin { parent: index, ordinal: ordinal as u16 });
                        after.store(&mut next);
                    }
                }
                index += 1;
                if self.origins.len() as u64 >= limit {
                    self.depth += u32::from(!next.is_empty());
                    self.measure(&seen, &level, &next);
                    return End::Stopped;
                }
            }
            self.measure(&seen, &level, &next);
            if next.is_empty() {
                return End::Complete;
            }
            self.depth += 1;
            std::mem::swap(&mut level, &mut next);
            next.clear();
        }
    }

    fn measure(&mut self, seen: &SeenSet, level: &Vec<u32>, next: &Vec<u32>) {
        let arenas = (level.capacity() + next.capacity()) * size_of::<u32>();
        let origins = self.origins.capacity() * size_of::<Origin>();
        self.most_bytes = self.most_bytes.max(seen.bytes() + arenas + origins);
    }

    /// Repeats the steps to a state, and describes each of them.
    fn way_to(&self, model: &mut Model, start: &State, index: u32, last: Told<'_>) -> Vec<String> {
        let mut ordinals = Vec::new();
        let mut at = index;
        while at > 0 {
            let origin = self.origins[at as usize];
            ordinals.push(origin.ordinal);
            at = origin.parent;
        }
        let mut state = start.clone();
        let mut told = Vec::new();
        for ordinal in ordinals.into_iter().rev() {
            let Some(action) = model.actions(&state).get(usize::from(ordinal)).copied() else { break };
            let before = state.clone();
            if model.take(&mut state, action, false).is_err() {
                break;
            }
            told.push(tell(model, &before, Told::Leads(action, &state)));
        }
        told.push(tell(model, &state, last));
        told
    }
}
