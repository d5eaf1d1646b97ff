//! A sorted list in shared chunks. A clone costs a pointer for each chunk, and a later change copies one chunk.

use std::fmt::Debug;
use std::sync::Arc;

/// The most items in a chunk.
const CHUNK_MAX: usize = 256;

/// An item that is sorted by a unique key.
pub(super) trait Keyed: Copy {
    type Key: Copy + Debug + Ord;

    fn key(&self) -> Self::Key;
}

/// No chunk is empty, and two neighbours have more than half of [`CHUNK_MAX`] items together.
#[derive(Clone, Debug)]
pub(super) struct Sorted<T: Keyed> {
    chunks: Vec<Chunk<T>>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Chunk<T: Keyed> {
    /// The key of the last item, so that a search reads only one chunk.
    last: T::Key,
    items: Arc<Vec<T>>,
}

impl<T: Keyed> Default for Sorted<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<T: Keyed> Sorted<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn first(&self) -> Option<&T> {
        self.chunks.first()?.items.first()
    }

    pub(super) fn last_key(&self) -> Option<T::Key> {
        self.chunks.last().map(|chunk| chunk.last)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.items.iter())
    }

    /// The items with this key or a higher one.
    pub(super) fn iter_from(&self, key: T::Key) -> impl Iterator<Item = &T> {
        let (chunk, position) = self.locate(key);
        self.chunks[chunk..].iter().flat_map(|chunk| chunk.items.iter()).skip(position)
    }

    pub(super) fn get(&self, key: T::Key) -> Option<&T> {
        let (chunk, position) = self.locate(key);
        self.chunks.get(chunk)?.items.get(position).filter(|item| item.key() == key)
    }

    /// Adds an item whose key is higher than all others. Unlike an insertion in the middle, this leaves full chunks.
    pub(super) fn push(&mut self, item: T) {
        match self.chunks.last_mut().filter(|chunk| chunk.items.len() < CHUNK_MAX) {
            Some(chunk) => {
                Arc::make_mut(&mut chunk.items).push(item);
                chunk.last = item.key();
            }
            None => self.chunks.push(Chunk { last: item.key(), items: Arc::new(vec![item]) }),
        }
        self.len += 1;
    }

    /// Adds an item, in place of any other with its key.
    pub(super) fn insert(&mut self, item: T) {
        let (index, position) = self.locate(item.key());
        let Some(chunk) = self.chunks.get_mut(index) else { return self.push(item) };
        let items = Arc::make_mut(&mut chunk.items);
        if items[position].key() == item.key() {
            items[position] = item;
            return;
        }

        // Doubling would leave a quarter of the memory unused.
        if items.len() == items.capacity() {
            items.reserve_exact(CHUNK_MAX / 8);
        }
        items.insert(position, item);
        self.len += 1;

        if items.len() > CHUNK_MAX {
            let upper = Chunk { last: chunk.last, items: Arc::new(items.split_off(CHUNK_MAX / 2)) };
            items.shrink_to_fit();
            chunk.last = items[CHUNK_MAX / 2 - 1].key();
            self.chunks.insert(index + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, key: T::Key) {
        if self.get(key).is_none() {
            return;
        }

        let (index, position) = self.locate(key);
        let chunk = &mut self.chunks[index];
        let items = Arc::make_mut(&mut chunk.items);
        items.remove(position);
        self.len -= 1;

        if items.len() < items.capacity() / 2 {
            items.shrink_to_fit();
        }
        match items.last() {
            Some(last) => chunk.last = last.key(),
            None => drop(self.chunks.remove(index)),
        }

        self.merge_with_previous(index + 1);
        self.merge_with_previous(index);
    }

    fn merge_with_previous(&mut self, index: usize) {
        let Some([previous, next]) = self.chunks.get_mut(index.saturating_sub(1)..=index) else { return };
        if previous.items.len() + next.items.len() <= CHUNK_MAX / 2 {
            previous.items = Arc::new([&previous.items[..], &next.items[..]].concat());
            previous.last = next.last;
            self.chunks.remove(index);
        }
    }

    /// The chunk and the position of the first item with this key or a higher one.
    fn locate(&self, key: T::Key) -> (usize, usize) {
        let index = self.chunks.partition_point(|chunk| chunk.last < key);
        let position = |chunk: &Chunk<T>| chunk.items.partition_point(|item| item.key() < key);
        (index, self.chunks.get(index).map_or(0, position))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    impl Keyed for u16 {
        type Key = Self;

        fn key(&self) -> Self {
            *self
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn it_equals_a_set_and_no_change_reaches_a_clone(
            steps in prop::collection::vec((any::<bool>(), 0..2_000u16, 1..600u16, 1..4usize), 1..20),
        ) {
            let mut sorted = Sorted::default();
            let mut model = BTreeSet::new();

            for (is_insert, first, count, step) in steps {
                let clone = sorted.clone();
                let before = model.clone();
                for key in (first..first + count).step_by(step) {
                    if is_insert {
                        sorted.insert(key);
                        model.insert(key);
                    } else {
                        sorted.remove(key);
                        model.remove(&key);
                    }
                }

                prop_assert!(clone.iter().eq(&before));
                prop_assert!(sorted.iter_from(first).eq(model.range(first..)));
                prop_assert_eq!((sorted.len(), sorted.get(first)), (model.len(), model.get(&first)));
                prop_assert!(sorted.chunks.len() <= 1 + 4 * model.len() / CHUNK_MAX);
            }
        }
    }
}
