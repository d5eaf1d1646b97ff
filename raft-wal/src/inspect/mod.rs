//! Reads a log directory without opening it, also while its owner runs. Nothing here writes.

pub(crate) mod dump;
pub(crate) mod verify;
