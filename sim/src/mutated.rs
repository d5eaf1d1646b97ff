//! The same over a copy of the core that has known bugs in it, one of which can be switched on.

pub(crate) use ::raft_core_mutated as raft_core;

#[path = "invariants/mod.rs"]
#[allow(dead_code, reason = "the full tier uses all of it, and runs over the core that ships")]
mod invariants;
#[path = "check/model/mod.rs"]
pub(crate) mod model;
#[path = "core/world/mod.rs"]
pub(crate) mod world;
