//! The replicated delivery state of share groups. [`crate::share`] has its command, and the leader that proposes it.

pub(super) mod deliveries;
mod partition;
