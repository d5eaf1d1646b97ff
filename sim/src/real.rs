//! The invariants, the core tier and the model checker over the core that ships.

pub(crate) use ::raft_core;

#[path = "invariants/mod.rs"]
pub(crate) mod invariants;
#[path = "check/model/mod.rs"]
pub(crate) mod model;
#[path = "core/world/mod.rs"]
pub(crate) mod world;
