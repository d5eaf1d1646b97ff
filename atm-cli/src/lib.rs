//! A network of ATMs. The bank is one Raft group, and each ATM is a process in its terminal and a member of that group.
//!
//! This crate is a complete small application of [`raft_net`]. Raft sees only the bank, which is a plain value:
//!
//! ```
//! use atm_cli::amount::Cents;
//! use atm_cli::bank::Bank;
//! use atm_cli::operation::{Operation, OperationId};
//!
//! let mut bank = Bank::default();
//! let deposit = Operation::Deposit { account: "alice".parse()?, amount: "50.00".parse()? };
//! let id = OperationId::draw();
//! bank.operate(id, deposit.clone());
//! // The answer was lost, so the ATM sends the deposit again, with the same id.
//! bank.operate(id, deposit);
//! assert_eq!(bank.balance(&"alice".parse()?)?, Cents::new(5000));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Read the modules in this order:
//!
//! - [`bank`]: accounts and their history, deterministic and without I/O.
//! - [`command`]: the commands that a person types.
//! - [`session`]: executes a command and returns its [`reply`].
//! - [`console`], [`prompt`], [`control`]: commands from a pipe, from a terminal, and from `atm ... exec`.
//! - [`news`], [`log_sync`]: what happens in the network, and how a returning ATM catches up, in sentences.
//! - [`atm`]: one ATM from start to stop.
//!
//! Every reply says *done*, *refused* (nothing happened) or *unknown* (it may have happened). An ATM shows a balance
//! only after a majority has confirmed that it is the newest.
//!
//! On a network, ATMs need certificates. The bank never shortens its history.
#![forbid(unsafe_code)]

pub mod account;
pub mod amount;
pub mod atm;
pub mod bank;
pub mod command;
pub mod console;
pub mod control;
mod faults;
pub mod log_sync;
pub mod members;
pub mod news;
pub mod operation;
pub mod prompt;
pub mod reply;
pub mod session;
pub mod timeout;
pub mod unsettled;
pub mod view;
pub mod warnings;
