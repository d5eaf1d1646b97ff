//! The applications of simulated groups: their real state machines, and a [`Model`] of each.
//!
//! A model plays the clients of an application. It also follows the log, and knows from a few obvious rules what the
//! application must answer, and what clients must see of it.

mod access;
mod bank;
mod cluster_configs;
pub(crate) mod compaction;
mod faulty;
pub(crate) mod groups;
pub(crate) mod layouts;
mod link;
mod metadata;
mod named_jobs;
pub(crate) mod partition;
mod producer_ages;
mod reassignments;
mod share_starts;
pub(crate) mod shares;
pub(crate) mod subscribers;
pub(crate) mod transactions;
pub(crate) mod txn_offsets;
pub(crate) mod txn_partition;
pub(crate) mod txn_store;

use std::fmt::Debug;

use broker_coordinators::group::GroupReader;
use broker_coordinators::transaction::TransactionReader;
use broker_core::partition::cleaner::Policy;
use bytes::Bytes;
use raft_core::Term;
use raft_net::LogMachine;

use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::Rng;

/// What a group replicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum App {
    /// The accounts of `atm-cli`.
    Bank,
    /// The metadata of `manager`.
    Metadata,
    /// A partition of `broker`.
    Partition,
    /// A group of consumers that `broker` coordinates.
    Groups,
    /// A group of `broker` that uses the consumer protocol, or is converted to it.
    Subscribers,
    /// The store of a transaction coordinator of `broker`.
    TxnStore,
    /// A partition that takes part in its transactions.
    TxnPartition,
    /// The offsets that they commit.
    TxnOffsets,
    /// A partition of `broker` that copies one of another cluster.
    Linked,
    /// A partition of `broker` whose jobs have ids.
    NamedJobs,
}

/// What clients see of an application: bytes that are equal for equal states.
type View = Box<dyn Fn(&dyn LogMachine) -> Bytes + Send>;

/// The state machine of an application.
pub(crate) struct Hosted {
    pub(crate) machine: Box<dyn LogMachine>,
    view: View,
    pub(crate) readers: Readers,
}

/// What a state machine shares with the tasks of its host.
#[derive(Clone, Default)]
pub(crate) struct Readers {
    /// The store for a group coordinator.
    pub(crate) groups: Option<GroupReader>,
    /// The store for a transaction coordinator.
    pub(crate) transactions: Option<TransactionReader>,
    /// What a partition shares with its readers and its cleaner.
    pub(crate) partition: Option<partition::Shared>,
}

impl Hosted {
    fn new(machine: impl LogMachine, view: impl Fn(&dyn LogMachine) -> Bytes + Send + 'static) -> Self {
        Self { machine: Box::new(machine), view: Box::new(view), readers: Readers::default() }
    }

    /// What clients see of the state now.
    pub(crate) fn view(&self) -> Bytes {
        (self.view)(&*self.machine)
    }
}

/// An operation that was applied.
#[derive(Debug)]
pub(crate) struct Effect {
    /// The number of the operation.
    pub(crate) number: u64,
    /// The term of its entry.
    pub(crate) term: Term,
    /// The command or batch, as the application has it.
    pub(crate) change: Bytes,
    pub(crate) answer: Bytes,
    /// What clients see of the application afterwards.
    pub(crate) view: Bytes,
}

/// What is wrong with an application, as a sentence about the node that showed it.
pub(crate) type Verdict = Result<(), String>;

/// The clients of one group, and what they may rely on.
pub(crate) trait Model: Debug {
    /// The invariant that a wrong application breaks.
    fn invariant(&self) -> Invariant;

    /// A client sends a command, as the operation with this number. It may be one that was sent before. No client does so
    /// in the log of a coordinator.
    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let _ = (number, rng);
        Bytes::new()
    }

    /// A client sends a record batch, as the operation with this number. Only partitions take batches.
    fn batch(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let _ = (number, rng);
        Bytes::new()
    }

    /// An operation is applied, for the first time on any replica. The order is that of the log.
    fn applied(&mut self, effect: &Effect) -> Verdict;

    /// A client gets the application's answer to an operation.
    fn answered(&mut self, number: u64, answer: &[u8]) -> Verdict {
        let _ = (number, answer);
        Ok(())
    }

    /// How many answers clients have that a broker must know when it acts on the metadata.
    fn answers(&self) -> usize {
        0
    }

    /// A broker acts on this metadata. It has asked for it when there were so many answers.
    fn reconciles(&self, answers: usize, view: &[u8]) -> Verdict {
        let _ = (answers, view);
        Ok(())
    }

    /// What the members of a group may rely on. `None` if the application has no groups.
    fn book(&mut self) -> Option<&mut groups::Book> {
        None
    }

    /// The members of a group of the consumer protocol. `None` for any other application.
    fn roster(&self) -> Option<&subscribers::Roster> {
        None
    }

    /// What the consumers of a compacted partition may rely on. `None` for any other application.
    fn ledger(&mut self) -> Option<&mut compaction::Ledger> {
        None
    }

    /// The records of a partition that is compacted, takes part in transactions or has share groups. `None` otherwise.
    fn records(&self) -> Option<&compaction::Ledger> {
        None
    }
}

impl App {
    /// Those that need no other group.
    pub(crate) const ALL: [Self; 4] = [Self::Bank, Self::Metadata, Self::Partition, Self::Groups];

    /// Whether only a coordinator writes to its log.
    pub(crate) fn is_coordinated(self) -> bool {
        matches!(self, Self::Groups | Self::Subscribers | Self::TxnStore | Self::TxnOffsets)
    }

    /// The state machine of a new group, with a known bug if that is one of the application.
    pub(crate) fn host(self, mutant: Option<Mutant>) -> Hosted {
        match self {
            Self::Bank => bank::host(),
            Self::Metadata => metadata::host(),
            Self::Partition => partition::host(mutant),
            Self::NamedJobs => named_jobs::host(mutant),
            Self::Groups => groups::host(mutant),
            Self::Subscribers => subscribers::host(),
            Self::TxnStore => txn_store::host(),
            Self::TxnPartition => txn_partition::host(mutant),
            Self::TxnOffsets => txn_offsets::host(mutant),
            Self::Linked => link::host(mutant),
        }
    }

    /// The clients of a new group. With a policy, partitions are compacted.
    pub(crate) fn model(
        self,
        mutant: Option<Mutant>,
        compaction: Option<Policy>,
        register: &transactions::SharedRegister,
    ) -> Box<dyn Model> {
        match self {
            Self::Bank => Box::new(bank::Customers::new(mutant)),
            Self::Metadata => Box::new(metadata::Admins::new(mutant)),
            Self::Partition => Box::new(partition::Producers::new(compaction)),
            Self::Groups => Box::new(groups::Book::default()),
            Self::Subscribers => Box::new(subscribers::Roster::default()),
            Self::TxnStore => Box::new(txn_store::Decisions),
            Self::TxnPartition => Box::new(txn_partition::Consumers::new(register.clone(), compaction)),
            Self::TxnOffsets => Box::new(txn_offsets::Offsets::new(register.clone())),
            Self::NamedJobs => Box::<named_jobs::Senders>::default(),
            Self::Linked => Box::new(link::Links::new(mutant)),
        }
    }
}

/// Returns a sentence from a function unless a condition holds.
macro_rules! demand {
    ($holds:expr, $($text:tt)*) => {
        if !$holds {
            return Err(format!($($text)*));
        }
    };
}
pub(crate) use demand;

/// Decodes a value of an application.
fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    postcard::from_bytes(bytes)
        .map_err(|error| format!("answers with {bytes:?}, which is no answer: {error}"))
}

/// Encodes a value for an application.
fn encode<T: serde::Serialize>(value: &T) -> Bytes {
    postcard::to_allocvec(value).expect("memory takes all bytes").into()
}
