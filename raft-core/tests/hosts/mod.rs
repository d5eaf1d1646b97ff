//! The hosts on which the conformance suite is tested.

pub(crate) mod bare;
pub(crate) mod database;
pub(crate) mod file;
#[path = "../../examples/udp_list/journal.rs"]
pub(crate) mod journal;
pub(crate) mod keyed;
#[path = "../../examples/checked_host/host.rs"]
pub(crate) mod memory;
