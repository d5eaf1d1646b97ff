//! State machines with known bugs: each wraps the real one of an application.

pub(super) mod groups;
pub(super) mod link;
pub(super) mod partition;
pub(super) mod transactions;
