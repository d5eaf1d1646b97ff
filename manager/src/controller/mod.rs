//! The background loops of a manager. All managers run them, and only the leader changes the metadata.

pub(crate) mod isolation;
pub mod reassign;
pub mod upgrade;
