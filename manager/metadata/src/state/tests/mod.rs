//! Every command and every refusal, and the invariants after any sequence of commands.

mod access;
mod access_keys;
mod assignments;
mod cluster_configs;
mod configs;
mod copied_acls;
mod deletions;
mod encoding;
mod groups;
mod levels;
mod listeners;
mod moves;
mod nodes;
mod properties;
mod recovery;
mod timelines;
mod topics;

use raft_core::{DiskId, LogIndex, NodeId, ReplicaId};
use raft_net::HostPort;

use super::*;
use crate::testing::*;

/// Applies a command that must change nothing.
fn refuse(metadata: &Metadata, command: Command) -> Response {
    let mut after = metadata.clone();
    let response = apply(&mut after, command);
    assert_eq!(after, *metadata, "a refused command changed something");
    response
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
