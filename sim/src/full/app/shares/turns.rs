//! How long the ready keys of an ordered group wait for their turn at one leader (X48).

use std::collections::{BTreeMap, BTreeSet};

use broker_core::record::Offset;
use broker_core::share::RecordState;
use bytes::Bytes;

use super::order::Keys;

/// How often one key may be delivered while a record of another key is ready. Keys take turns, but the log may show a
/// record as ready before its leader has heard of that commit.
const PASSES_MAX: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The highest offset that the leader has delivered. The leader knows the keys of all earlier records.
    read_until: Offset,
    /// For each ready record, how often each other key has been delivered since the record became ready.
    passes: BTreeMap<Offset, BTreeMap<Bytes, u8>>,
}

impl Turns {
    /// The leader delivers these records. A record with `first_limit` failures may wait for the managers instead.
    pub(super) fn delivered(
        &mut self,
        offsets: &[Offset],
        keys: &Keys<'_>,
        wall_ms: i64,
        first_limit: u16,
    ) -> Result<(), String> {
        let is_ready = |offset: &Offset| match keys.tally.state(*offset) {
            _ if keys.is_gone(*offset) => false,
            RecordState::Available(failures) => failures < first_limit,
            RecordState::Delayed(delay) => delay.failures < first_limit && delay.due_ms <= wall_ms,
            RecordState::Deferred(delay) => delay.due_ms <= wall_ms,
            _ => false,
        };
        // The followers of a record share its turn.
        let delivered: BTreeSet<_> = offsets.iter().filter_map(|offset| keys.of(*offset)).collect();
        let mut earlier = std::mem::take(&mut self.passes);

        for ready in keys.first_idle(self.read_until).filter(is_ready) {
            let mut passes = earlier.remove(&ready).unwrap_or_default();
            for &key in &delivered {
                let count = passes.entry(key.clone()).or_default();
                *count += 1;
                if *count > PASSES_MAX {
                    return Err(format!(
                        "delivers the key {key:?} {count} times while offset {ready} is ready"
                    ));
                }
            }
            self.passes.insert(ready, passes);
        }

        self.read_until = offsets.iter().copied().fold(self.read_until, Offset::max);
        Ok(())
    }

    /// A record has had its turn, even if no worker gets the record.
    pub(super) fn locked(&mut self, offset: Offset) {
        self.passes.remove(&offset);
    }
}
