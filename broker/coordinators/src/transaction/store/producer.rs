//! The state of one transactional id, and the rules for its requests.

use core::time::Duration;

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{
    Marker, Protocol, TransactionDescription, TransactionError, TransactionState, Txn,
};
use raft_core::GroupId;
use rpds::RedBlackTreeSetSync;
use serde::{Deserialize, Serialize};

use super::command::{Progress, Refusal};
use crate::coordinator::LogTime;

/// No client gets this epoch. It only fences the one before it, and then the transactional id takes a new producer id.
const EXHAUSTED: i16 = i16::MAX;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Producer {
    pub(super) identity: ProducerIdentity,
    /// The identity before the last bump, as long as its owner may not have heard of the bump. `None` if that has fenced it.
    previous: Option<ProducerIdentity>,
    /// How the last transaction has ended, until the next one begins or another instance starts.
    ending: Option<Ending>,
    timeout_ms: u32,
    /// How many transactions this epoch has had.
    begun: u64,
    pub(super) begun_at: Option<LogTime>,
    /// When it was last used.
    pub(super) used_at: LogTime,
    /// The transaction, until all participants have its marker.
    pub(super) current: Option<Box<Transaction>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Ending {
    Committed,
    Aborted,
    TimedOut,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transaction {
    pub(super) txn: Txn,
    pub(super) participants: RedBlackTreeSetSync<GroupId>,
    /// `None` while it is open.
    pub(super) decision: Option<Marker>,
}

impl Producer {
    pub(super) fn new(id: i64, timeout: Duration, at: LogTime) -> Self {
        let identity = ProducerIdentity { id, epoch: 0 };
        let (previous, ending, begun_at, current) = (None, None, None, None);
        Self {
            identity,
            previous,
            ending,
            timeout_ms: millis(timeout),
            begun: 0,
            begun_at,
            used_at: at,
            current,
        }
    }

    /// Whether the next bump needs a new producer id.
    pub(super) fn is_exhausted(&self) -> bool {
        self.identity.epoch >= EXHAUSTED - 1
    }

    pub(super) fn open(&self) -> Option<&Transaction> {
        self.current.as_deref().filter(|current| current.decision.is_none())
    }

    /// Checks that a request comes from the current instance.
    pub(super) fn check(&self, sender: ProducerIdentity) -> Result<(), TransactionError> {
        if sender == self.identity && sender.epoch != EXHAUSTED {
            Ok(())
        } else if sender.id == self.identity.id || self.previous.is_some_and(|it| it.id == sender.id) {
            Err(TransactionError::Fenced)
        } else {
            Err(TransactionError::UnknownProducer)
        }
    }

    pub(super) fn init(
        &mut self,
        timeout: Duration,
        expected: Option<ProducerIdentity>,
        spare: Option<i64>,
    ) -> Result<ProducerIdentity, Refusal> {
        let is_repeated = expected.is_some() && expected == self.previous;
        if !is_repeated {
            expected.map_or(Ok(()), |sender| self.check(sender)).map_err(|_| TransactionError::Fenced)?;
            self.bump();
            self.decide(false);
        }
        // A fenced instance that repeats its EndTxn must not learn the new epoch.
        self.previous = expected;
        self.ending = None;
        self.begun_at = None;
        self.timeout_ms = millis(timeout);
        self.hand_out(spare)
    }

    pub(super) fn add(
        &mut self,
        sender: ProducerIdentity,
        participants: &[GroupId],
        at: LogTime,
    ) -> Result<Txn, Refusal> {
        self.check(sender)?;
        if self.current.is_none() {
            let txn = Txn { producer: sender, number: self.begun };
            self.current = Some(Box::new(Transaction {
                txn,
                participants: RedBlackTreeSetSync::new_sync(),
                decision: None,
            }));
            self.begun = self.begun.saturating_add(1);
            self.begun_at = Some(at);
            self.previous = None;
            self.ending = None;
        }
        let open =
            self.current.as_mut().filter(|it| it.decision.is_none()).ok_or(TransactionError::Concurrent)?;
        participants.iter().for_each(|participant| open.participants.insert_mut(*participant));
        Ok(open.txn)
    }

    pub(super) fn end(
        &mut self,
        sender: ProducerIdentity,
        protocol: Protocol,
        commit: bool,
        spare: Option<i64>,
    ) -> Result<ProducerIdentity, Refusal> {
        // Flink repeats a commit after a restore, in V1 and with the old identity, whichever protocol it first used.
        if self.previous != Some(sender) || self.ending.is_none() {
            self.check(sender)?;
            if self.open().is_some() || protocol == Protocol::V2 {
                // In V2 an abort bumps the epoch even if nothing is open, because a `Join` may be on its way.
                if commit && self.open().is_none() {
                    return Err(TransactionError::InvalidState.into());
                }
                self.previous = None;
                if protocol == Protocol::V2 {
                    self.previous = Some(sender);
                    self.bump();
                }
                self.decide(commit);
                self.ending = Some(if commit { Ending::Committed } else { Ending::Aborted });
            }
        }
        match (self.ending, commit) {
            (Some(Ending::TimedOut), _) if protocol == Protocol::V1 => Err(TransactionError::Fenced.into()),
            (Some(Ending::Committed), true) | (Some(Ending::Aborted | Ending::TimedOut), false) => {
                self.hand_out(spare)
            }
            _ => Err(TransactionError::InvalidState.into()),
        }
    }

    /// The producer can recover from this by InitProducerId or, in V2, by aborting, unless another instance starts first.
    pub(super) fn time_out(&mut self, txn: Txn) {
        if self.open().is_some_and(|open| open.txn == txn) {
            (self.previous, self.ending) = (Some(self.identity), Some(Ending::TimedOut));
            self.bump();
            self.decide(false);
        }
    }

    pub(super) fn complete(&mut self, txn: Txn) {
        self.current.take_if(|current| current.txn == txn && current.decision.is_some());
    }

    fn bump(&mut self) {
        (self.identity.epoch, self.begun) = (self.identity.epoch.saturating_add(1), 0);
    }

    fn decide(&mut self, commit: bool) {
        if let Some(current) = &mut self.current {
            current.decision.get_or_insert(Marker { txn: current.txn, commit, epoch: self.identity.epoch });
        }
    }

    /// The identity for a client.
    fn hand_out(&mut self, spare: Option<i64>) -> Result<ProducerIdentity, Refusal> {
        if self.identity.epoch == EXHAUSTED {
            self.identity = ProducerIdentity { id: spare.ok_or(Refusal::NeedsProducerId)?, epoch: 0 };
        }
        Ok(self.identity)
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.into())
    }

    /// By the clock `now`, which may be behind the one that the transaction began by. Then it has its whole timeout left.
    pub(super) fn progress(&self, now: LogTime) -> Progress {
        let Some(current) = &self.current else { return Progress::Idle };
        let age = self.begun_at.map_or(0, |at| now.as_millis().saturating_sub(at.as_millis()));
        match current.decision {
            Some(marker) => Progress::Decided(marker, current.participants.iter().copied().collect()),
            None => Progress::Open(current.txn, self.timeout().saturating_sub(Duration::from_millis(age))),
        }
    }

    pub(super) fn state(&self) -> TransactionState {
        match (self.current.as_ref().map(|current| current.decision), self.ending) {
            (Some(None), _) => TransactionState::Ongoing,
            (Some(Some(Marker { commit: true, .. })), _) => TransactionState::PrepareCommit,
            (Some(Some(_)), _) => TransactionState::PrepareAbort,
            (None, Some(Ending::Committed)) => TransactionState::CompleteCommit,
            (None, Some(_)) => TransactionState::CompleteAbort,
            (None, None) => TransactionState::Empty,
        }
    }

    pub(super) fn begun_ms(&self) -> Option<i64> {
        self.begun_at.and_then(|at| at.as_millis().try_into().ok())
    }

    pub(super) fn describe(&self) -> TransactionDescription {
        let participants =
            self.current.iter().flat_map(|current| current.participants.iter().copied()).collect();
        TransactionDescription {
            producer: self.identity,
            state: self.state(),
            timeout: self.timeout(),
            begun_ms: self.begun_ms(),
            participants,
        }
    }
}

fn millis(timeout: Duration) -> u32 {
    timeout.as_millis().try_into().unwrap_or(u32::MAX)
}
