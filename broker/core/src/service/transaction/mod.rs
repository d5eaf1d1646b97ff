//! Transactions: what producers, consumers and operators ask of a broker. `docs/internals/transactions.md` explains the design.

mod error;
mod names;
mod overview;
mod transactions;

pub use error::TransactionError;
pub use names::{AbortedTxn, Marker, Protocol, TransactionalId, Txn, TxnProducer};
pub use overview::{ListedTransaction, TransactionDescription, TransactionFilter, TransactionState};
pub use transactions::Transactions;
