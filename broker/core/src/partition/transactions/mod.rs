//! A partition as a participant of transactions.
//!
//! `validator` judges entries before they are appended. `open` and `aborted` hold the committed state.

pub(super) mod aborted;
pub(super) mod open;
mod partition;
pub(super) mod validator;
