//! Shrinks a long list of episodes step by step.
//!
//! Proptest's own lists try to remove each element once, from the front. That takes an attempt for each of many
//! elements, and keeps an element that a later removal makes unnecessary. This strategy first removes large runs of
//! steps, then smaller ones, and then single steps until none can be removed (Zeller's delta debugging). Finally it
//! simplifies the values, and removes the single steps that the simpler values have made unnecessary.

use std::fmt::Debug;
use std::ops::Range;

use proptest::prelude::*;
use proptest::strategy::{NewTree, ValueTree};
use proptest::test_runner::TestRunner;

/// Draws several episodes, and joins their steps.
#[derive(Debug)]
pub(super) struct Flattened<T> {
    episode: BoxedStrategy<Vec<T>>,
    count: Range<usize>,
}

impl<T> Flattened<T> {
    pub(super) fn new(episode: BoxedStrategy<Vec<T>>, count: Range<usize>) -> Self {
        Self { episode, count }
    }
}

impl<T: Clone + Debug> Strategy for Flattened<T> {
    type Tree = Tree<T>;
    type Value = Vec<T>;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        let count = self.count.clone().new_tree(runner)?.current();
        let episodes = (0..count).map(|_| self.episode.new_tree(runner)).collect::<Result<Vec<_>, _>>()?;

        let lengths = episodes.iter().map(|episode| episode.current().len());
        let kept: Vec<Place> = lengths
            .enumerate()
            .flat_map(|(episode, steps)| (0..steps).map(move |step| (episode, step)))
            .collect();
        let phase = Phase::Removing { width: kept.len().div_ceil(2), at: 0, has_removed: false };
        Ok(Tree { episodes, kept, phase, is_simplified: false, before_removal: None })
    }
}

/// The number of an episode, and of a step in that episode.
type Place = (usize, usize);

pub(super) struct Tree<T> {
    episodes: Vec<Box<dyn ValueTree<Value = Vec<T>>>>,
    kept: Vec<Place>,
    phase: Phase,
    is_simplified: bool,
    /// The steps before the removal that the test is trying.
    before_removal: Option<Vec<Place>>,
}

#[derive(Clone, Copy)]
enum Phase {
    /// The next attempt removes `width` steps from position `at` on. `has_removed` applies to this pass over the list.
    Removing { width: usize, at: usize, has_removed: bool },
    /// Simplifies the values of this episode.
    Simplifying(usize),
}

impl<T: Clone + Debug> ValueTree for Tree<T> {
    type Value = Vec<T>;

    fn current(&self) -> Vec<T> {
        // Each episode is evaluated once. A strategy may number its commands with a counter, and a repeated command
        // must keep its number.
        let episodes: Vec<Vec<T>> = self.episodes.iter().map(|episode| episode.current()).collect();

        // A simpler episode may have fewer steps.
        let step = |(episode, step): &Place| episodes[*episode].get(*step).cloned();
        self.kept.iter().filter_map(step).collect()
    }

    fn simplify(&mut self) -> bool {
        // The test has still failed after the last removal.
        if let (Some(_), Phase::Removing { has_removed, .. }) = (self.before_removal.take(), &mut self.phase)
        {
            *has_removed = true;
        }

        loop {
            self.phase = match self.phase {
                Phase::Removing { width, at, .. } if at < self.kept.len() => {
                    self.before_removal = Some(self.kept.clone());
                    self.kept.drain(at..self.kept.len().min(at + width));
                    return true;
                }
                Phase::Removing { width: ..=1, has_removed: false, .. } if self.is_simplified => {
                    return false;
                }
                Phase::Removing { width: ..=1, has_removed: false, .. } => Phase::Simplifying(0),
                Phase::Removing { width, .. } => {
                    Phase::Removing { width: width.div_ceil(2), at: 0, has_removed: false }
                }
                Phase::Simplifying(episode) if episode == self.episodes.len() => {
                    self.is_simplified = true;
                    Phase::Removing { width: 2, at: 0, has_removed: false }
                }
                Phase::Simplifying(episode) => {
                    if self.kept.iter().any(|(kept, _)| *kept == episode) && self.episodes[episode].simplify()
                    {
                        return true;
                    }
                    Phase::Simplifying(episode + 1)
                }
            };
        }
    }

    fn complicate(&mut self) -> bool {
        match &mut self.phase {
            Phase::Removing { width, at, .. } => {
                let Some(kept) = self.before_removal.take() else { return false };
                self.kept = kept;
                *at += *width;

                // Proptest would otherwise run the restored list, which is known to fail.
                self.simplify()
            }
            Phase::Simplifying(episode) => {
                self.episodes.get_mut(*episode).is_some_and(|tree| tree.complicate())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::test_runner::TestError;

    use super::*;

    #[test]
    fn a_long_list_shrinks_to_the_values_that_fail_together() {
        let lists =
            Flattened::new((0..100_u8, 0..100_u8).prop_map(|(one, other)| vec![one, other]).boxed(), 80..90);
        let config =
            ProptestConfig { failure_persistence: None, max_shrink_iters: 150, ..ProptestConfig::default() };

        let result = TestRunner::new(config).run(&lists, |list| {
            prop_assert!(list.iter().filter(|value| **value >= 90).count() < 3);
            Ok(())
        });
        assert!(matches!(&result, Err(TestError::Fail(_, list)) if list == &[90, 90, 90]), "{result:?}");
    }
}
