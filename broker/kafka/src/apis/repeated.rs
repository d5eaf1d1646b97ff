//! Finds what a request names more than once.

use std::collections::HashSet;
use std::hash::Hash;

/// The names that occur more than once.
pub(super) fn repeated<T: Copy + Eq + Hash>(names: impl Iterator<Item = T>) -> HashSet<T> {
    let mut seen = HashSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

/// The first item of each name, and whether the name occurs again. Kafka refuses such an item with a single result.
pub(super) fn distinct<'a, T, K: Copy + Eq + Hash>(
    items: &'a [T],
    name: impl Fn(&'a T) -> K,
) -> Vec<(&'a T, bool)> {
    let (repeated, mut seen) = (repeated(items.iter().map(&name)), HashSet::new());
    items
        .iter()
        .filter(|item| seen.insert(name(item)))
        .map(|item| (item, repeated.contains(&name(item))))
        .collect()
}
