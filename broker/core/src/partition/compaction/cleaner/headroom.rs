//! The free disk space that producers must leave between passes. They could fill it before the next one begins, and a table
//! whose copy does not fit is never compacted again. Followers keep it too, because they can become leaders at any time.

use super::schedule::PRESSED_PARTS;
use crate::service::CompactionStatus;

/// For how many rounds producers wait for a pass that is due. That outlasts the pause after an interrupted one.
const ROUNDS_IF_DUE: u32 = 10;
/// For how many they wait otherwise. The log may still be dropping what the last pass has replaced.
const ROUNDS_IF_CLEAN: u32 = 1;

/// The space for the copy of a table, which may grow meanwhile.
pub(super) fn space_to_copy(table_bytes: u64) -> u64 {
    table_bytes + table_bytes / PRESSED_PARTS
}

/// Keeps space for the largest table on a broker, unless that would stop producers for good.
#[derive(Debug, Default)]
pub struct Headroom {
    /// What the passes of that table had written at the last round.
    written_bytes: u64,
    /// The rounds since then in which producers had no space.
    crowded_rounds: u32,
}

impl Headroom {
    /// The bytes to set aside until the next round, about a second later. `is_crowded` says whether so many leave no room for
    /// records.
    pub fn round(&mut self, table: &CompactionStatus, is_crowded: impl FnOnce(u64) -> bool) -> u64 {
        let bytes = space_to_copy(table.clean_bytes);
        let has_moved =
            std::mem::replace(&mut self.written_bytes, table.written_bytes) != table.written_bytes;
        self.crowded_rounds =
            if !has_moved && is_crowded(bytes) { self.crowded_rounds.saturating_add(1) } else { 0 };
        let is_due = table.is_running || table.dirty_bytes >= table.clean_bytes / PRESSED_PARTS;
        if self.crowded_rounds <= if is_due { ROUNDS_IF_DUE } else { ROUNDS_IF_CLEAN } { bytes } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_get_the_space_of_a_pass_that_does_not_come() {
        let rounds_kept = |dirty_bytes| {
            let table = CompactionStatus { clean_bytes: 800, dirty_bytes, ..CompactionStatus::default() };
            let mut headroom = Headroom::default();
            let kept = (0..100).take_while(|_| headroom.round(&table, |_| true) == 900).count();
            assert_eq!(headroom.round(&table, |_| true), 0);
            assert_eq!(headroom.round(&CompactionStatus { written_bytes: 1, ..table }, |_| true), 900);
            kept
        };
        assert_eq!([99, 100].map(rounds_kept), [1, 10]);
    }
}
