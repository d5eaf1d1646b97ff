//! The commands that change a transaction store, and their answers.

use core::time::Duration;

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Marker, TransactionError, TransactionalId, Txn, TxnProducer};
use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use crate::coordinator;

/// An entry in the log of the transaction topic.
pub type Entry = coordinator::Entry<Command>;

/// Changes the replicated state. A `spare` is an unused producer id: see [`Refusal::NeedsProducerId`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Kafka's InitProducerId: aborts what is open, and bumps the epoch. A new transactional id gets epoch 0.
    Init {
        /// The transactional id.
        id: TransactionalId,
        /// How long its transactions may stay open.
        timeout: Duration,
        /// The identity that the producer has now, if it is not new (KIP-360).
        expected: Option<ProducerIdentity>,
        /// An unused producer id.
        spare: Option<i64>,
        /// To make room, a full store may forget ids that have been idle for this long.
        evict_after: Duration,
    },
    /// Adds participants to the producer's transaction, and opens that if necessary.
    Add {
        /// The producer.
        producer: TxnProducer,
        /// Their Raft groups.
        participants: Vec<GroupId>,
    },
    /// Kafka's EndTxn: decides the producer's transaction.
    End {
        /// The producer.
        producer: TxnProducer,
        /// Whether to commit. Otherwise it aborts.
        commit: bool,
        /// An unused producer id.
        spare: Option<i64>,
    },
    /// Aborts this transaction if it is still open, and bumps the epoch.
    TimeOut(TransactionalId, Txn),
    /// Forgets these transactions, whose markers all participants have committed.
    Completed(Vec<(TransactionalId, Txn)>),
    /// Changes nothing, and reports the [`Progress`] of these ids.
    Inspect(Vec<TransactionalId>),
    /// Forgets some of the ids that have been idle for this long, the oldest first.
    Expire(Duration),
    /// Sets the size at which the store refuses to grow, in bytes.
    Resize(u64),
}

impl Command {
    /// The transactional ids that it is about, in the order of [`Applied::Done::progress`].
    pub fn ids(&self) -> Vec<TransactionalId> {
        match self {
            Self::Init { id, .. } | Self::TimeOut(id, _) => vec![id.clone()],
            Self::Add { producer, .. } | Self::End { producer, .. } => vec![producer.id.clone()],
            Self::Completed(txns) => txns.iter().map(|(id, _)| id.clone()).collect(),
            Self::Inspect(ids) => ids.clone(),
            Self::Expire(_) | Self::Resize(_) => Vec::new(),
        }
    }
}

/// The answer to a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// The store has judged the command.
    Done {
        /// Its verdict.
        result: Result<Granted, Refusal>,
        /// The state of each of its [ids](Command::ids) afterwards.
        progress: Vec<Progress>,
    },
    /// A new leader has appended a command of an old one. Nothing has changed.
    Stale,
}

/// What a command yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Granted {
    /// Of [`Command::Init`] and [`Command::End`]: the identity for the next transaction.
    Producer(ProducerIdentity),
    /// Of [`Command::Add`]: the open transaction.
    Member(Txn),
    /// Of any other.
    Nothing,
}

/// Why a command has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The client gets this error.
    Error(TransactionError),
    /// The id is new, or its epochs are used up. Repeat the command with a spare producer id. Most commands carry none, so that
    /// transactions go on while the managers are away.
    NeedsProducerId,
}

impl From<TransactionError> for Refusal {
    fn from(error: TransactionError) -> Self {
        Self::Error(error)
    }
}

/// What the coordinator owes a transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// Nothing.
    Idle,
    /// An abort, unless this transaction ends within the time that it has left.
    Open(Txn, Duration),
    /// This marker for each of these participants.
    Decided(Marker, Vec<GroupId>),
}
