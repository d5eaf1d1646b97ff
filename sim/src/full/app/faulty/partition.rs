//! A partition that tells its clients wrong offsets, or mistakes the steps of its cleaner or the commands of share groups.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use broker_core::partition::{AgeProducers, Answer, BatchRead, BeginPass, Keep, PartitionMachine};
use broker_core::record::named::{BatchIds, original_offset};
use broker_core::record::{HEADER_BYTES, LeaderEpoch, patch};
use broker_core::service::ReadLimit;
use broker_core::share::{GroupLedger, RecordState, Settle, Transition};
use bytes::Bytes;
use raft_core::{LogId, LogIndex, SoftState};
use raft_net::log_machine::{Body, CannotApply, Prepared};
use raft_net::{LogMachine, WriteState};

use crate::full::app::compaction::records_of;
use crate::full::mutant::Mutant;

/// The offset after the last record in the log, committed or not.
pub(crate) type End = Arc<AtomicI64>;

/// The real partition, and the end of its log.
pub(crate) struct FaultyPartition {
    pub(crate) real: PartitionMachine,
    pub(crate) end: End,
    pub(crate) mutant: Mutant,
    /// The number of the last pass that a cleaner wanted to begin.
    pub(crate) pass: u64,
}

impl FaultyPartition {
    fn note_end(&self) {
        self.end.store(self.real.appended_end().as_i64(), Ordering::Relaxed);
    }

    /// The same command, as if it were of the present term or the present resets, or without its changes of delayed records.
    fn renewed(&self, id: LogId, mut settle: Settle) -> Body {
        if self.mutant == Mutant::CommandOfOldTermApplied {
            settle.epoch = LeaderEpoch::from_term(id.term);
        } else if self.mutant == Mutant::DelayAboveSettled {
            self.real.state().ledger(|ledger| {
                settle.changes.retain(|change| match (&change.transition, ledger.group(change.of.group)) {
                    (Transition::Records(offsets, _), Some(group)) => {
                        !matches!(group.state(offsets.start), RecordState::Delayed(_))
                    }
                    _ => true,
                });
            });
        } else if self.mutant == Mutant::CommandOfOldResetApplied {
            for change in
                settle.changes.iter_mut().filter(|it| matches!(it.transition, Transition::Records(..)))
            {
                let reset = self.real.state().ledger(|it| it.group(change.of.group).map(GroupLedger::reset));
                change.of.reset = change.of.reset.max(reset.unwrap_or(0));
            }
        }
        Body::Command(settle.to_bytes())
    }
}

impl LogMachine for FaultyPartition {
    fn prepare(&mut self, at: LogId, batch: Bytes) -> Prepared {
        let is_uncommitted = |ids| self.real.state().repeats(&ids, None).is_none();
        let is_unchecked = match self.mutant {
            Mutant::UncommittedJobIdsIgnored => BatchIds::of(&batch).is_some_and(is_uncommitted),
            Mutant::ReplacedJobRedriven => {
                records_of(&batch).is_ok_and(|records| records.first().and_then(original_offset).is_some())
            }
            _ => false,
        };
        if is_unchecked {
            let patched = patch(batch, self.real.appended_end(), LeaderEpoch::from_term(at.term));
            return Prepared::Append(patched.expect("a whole batch"));
        }

        match self.real.prepare(at, batch) {
            Prepared::Answer(answer) if self.mutant == Mutant::RepeatedBatchAtAnotherOffset => {
                let end = self.real.appended_end().as_i64();
                let is_repeated = matches!(Answer::from_bytes(&answer), Some(Answer::Appended { .. }));
                let newest = Answer::Appended { base_offset: end }.to_bytes();
                Prepared::Answer(if is_repeated { newest } else { answer })
            }
            prepared => prepared,
        }
    }

    fn knows(&self, command: &[u8]) -> bool {
        self.real.knows(command)
    }

    fn appended(&mut self, id: LogId, body: &Body) {
        match body {
            Body::Batch(batch)
                if self.mutant == Mutant::SeveralReplacementsCancelNothing
                    && BatchIds::of(batch).is_some_and(|ids| ids.is_replacement())
                    && records_of(batch).is_ok_and(|records| records.len() > 1) =>
            {
                // The base sequence becomes that of an ordinary named batch.
                let mut named = batch.to_vec();
                named[HEADER_BYTES - 5] += 1;
                self.real.appended(id, &Body::Batch(named.into()));
            }
            _ => self.real.appended(id, body),
        }
        self.note_end();
    }

    fn truncated(&mut self, after: LogIndex) {
        self.real.truncated(after);
        self.note_end();
    }

    fn apply(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        match body {
            Body::Command(command) => {
                if let Some(aging) = AgeProducers::from_bytes(command)
                    .filter(|_| self.mutant == Mutant::ProducerAgedByTimestamps)
                {
                    return self
                        .real
                        .apply(id, &Body::Command(AgeProducers { slack_ms: 0, ..aging }.to_bytes()));
                }
                if let Some(settle) = Settle::from_bytes(command) {
                    return self.real.apply(id, &self.renewed(id, settle));
                }
                self.pass = BeginPass::from_bytes(command).map_or(self.pass, |it| it.number)
            }
            Body::Batch(step) if self.mutant == Mutant::StepOfEarlierPassApplied => {
                if let Some((keep, chunk)) = Keep::decode(step) {
                    let pass = keep.pass.max(self.pass);
                    return self.real.apply(id, &Body::Batch(Keep { pass, ..keep }.encode(chunk)));
                }
            }
            _ => {}
        }
        self.real.apply(id, body)
    }

    fn query(&self, query: &[u8]) -> Bytes {
        self.real.query(query)
    }

    fn snapshot(&self) -> Option<WriteState> {
        self.real.snapshot()
    }

    fn needs_from(&self) -> Option<LogIndex> {
        let (state, view) = (self.real.state(), *self.real.watch().borrow());
        let lowest =
            BatchRead::new(&state, view.log_start, view.high_watermark, ReadLimit::AtMost(0)).wanted();
        let is_wrong = self.mutant == Mutant::LogDroppedUnderPass && state.compaction().is_running;
        lowest.filter(|_| is_wrong).map(|entries| entries.first).or(self.real.needs_from())
    }

    fn restore(&mut self, state: &mut dyn Read) -> Result<(), CannotApply> {
        self.real.restore(state)?;
        self.note_end();
        Ok(())
    }

    fn needs_prompt_commits(&self) -> bool {
        self.real.needs_prompt_commits()
    }

    fn role_changed(&mut self, state: SoftState) {
        self.real.role_changed(state);
    }
}
