//! What idempotent producers do to a partition, and ask of it.

use super::ages::AgeProducers;
use super::table::{NO_EPOCH, ProducerId, is_after};
use crate::partition::state::PartitionState;
use crate::record::BatchHeader;

impl PartitionState {
    /// Notes a batch that is about to be proposed. Returns whether it is the first that this replica sees of its
    /// producer, although its sequence is above 0. The state machine then calls it early, unless it is
    /// [admitted](Self::admit).
    pub fn lacks_predecessor(&self, batch: &BatchHeader) -> bool {
        let Some(producer) = ProducerId::new(batch.producer_id) else { return false };
        let mut producers = self.producers.lock();
        if producers.table.window(producer).is_some()
            || producers.expected.contains_key(&producer)
            || batch.producer_epoch == NO_EPOCH
        {
            return false;
        }
        if batch.base_sequence == 0 {
            producers.expect(producer, batch.producer_epoch, 0);
        }
        batch.base_sequence != 0
    }

    /// Whether the producer of a batch has already committed the batch's first sequence.
    pub fn has_sequence(&self, batch: &BatchHeader) -> bool {
        let known = ProducerId::new(batch.producer_id).and_then(|id| self.producers.lock().table.active(id));
        known.is_some_and(|it| {
            it.epoch == batch.producer_epoch && !is_after(batch.base_sequence, it.last_sequence)
        })
    }

    /// Lets an unknown producer begin with this batch, on this replica. The caller knows that no earlier batch will come.
    pub fn admit(&self, batch: &BatchHeader) {
        if let Some(producer) = ProducerId::new(batch.producer_id) {
            self.producers.lock().expect(producer, batch.producer_epoch, batch.base_sequence);
        }
    }

    /// Applies the command. Returns whether it has forgotten a producer.
    pub(crate) fn age_producers(&self, command: AgeProducers) -> bool {
        let command = AgeProducers { end: command.end.min(self.lock().end), ..command };
        let mut producers = self.producers.lock();
        let has_forgotten = producers.age(command, |producer| self.is_pinned(producer));
        if has_forgotten {
            self.retain_markers(|id| {
                ProducerId::new(id).is_some_and(|id| producers.table.window(id).is_some())
            });
        }
        self.forget_empty_epochs();
        has_forgotten
    }
}
