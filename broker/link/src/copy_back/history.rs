//! Finds how far both clusters have the same records at the same offsets.

use std::cmp::Ordering;

use super::records::{Failure, Records};
use super::topics::Returning;
use crate::inventory::Topic;
use crate::link::Link;

/// What both clusters have in common before the cutover.
pub(super) struct Shared {
    /// The first offset that was compared.
    start: i64,
    /// The offset after the last equal record.
    end: i64,
    /// Whether the comparison ended at a difference that compaction does not explain.
    pub(super) has_conflict: bool,
}

impl Link {
    /// The cutover of a restored partition, in which the restore's end has replaced the link's end.
    pub(super) async fn find_cutover(&self, it: &Returning) -> Result<i64, Failure> {
        let Some(topic) = it.at_source.as_ref().filter(|_| it.exists) else { return Ok(0) };
        let shared = self.shared_history(it, topic).await?;

        if shared.end == shared.start && shared.start > it.start {
            return Err(Failure::UnknownCutover);
        }
        Ok(shared.end)
    }

    /// `topic` is the topic at the source.
    pub(super) async fn shared_history(&self, it: &Returning, topic: &Topic) -> Result<Shared, Failure> {
        let at_source = self.source_offsets(it).await?;
        let end = at_source.end.min(it.cutover);
        let start = at_source.start.max(it.start).min(end);
        let mut theirs = Records::new(self.source_reader(it, topic), start..end);
        let mut ours = Records::new(self.destination_reader(it), start..end);

        let mut shared = Shared { start, end: start, has_conflict: false };
        while let (Some(their), Some(our)) = (theirs.peek(0).await?, ours.peek(0).await?) {
            match their.record.offset.cmp(&our.record.offset) {
                Ordering::Equal if their.record == our.record => {
                    shared.end = our.record.offset.as_i64() + 1;
                    theirs.take().await?;
                    ours.take().await?
                }
                Ordering::Less if it.is_compacted() => theirs.take().await?,
                Ordering::Greater if it.is_compacted() => ours.take().await?,
                _ => return Ok(Shared { has_conflict: true, ..shared }),
            };
        }
        Ok(shared)
    }
}
