//! Tools that read, verify or migrate a data directory without starting a node.

pub(crate) mod migrate_log;
pub(crate) mod stored;
pub(crate) mod verify_log;
