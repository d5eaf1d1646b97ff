//! The actions on queues.
//!
//! - `queue`: finds a queue and its settings in the local metadata. The actions on messages use it too.
//! - `create`, `delete`, `list`, `describe`, `alter`, `tags`, `permissions`, `move_tasks`: the actions.
//! - `declared`, `initial`: the queues that a node creates at its start.
//! - `attributes`, `redrive_policy`: check what a client has written. `configs` turns that into configs.
//!
//! Each action checks the client's rights before it looks for the queue, so a refusal does not reveal what exists.

pub(crate) mod alter;
mod attributes;
mod configs;
pub(crate) mod create;
pub(crate) mod declared;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod initial;
pub(crate) mod list;
pub(crate) mod move_tasks;
pub(crate) mod permissions;
mod queue;
mod redrive_policy;
pub(crate) mod tags;
#[cfg(test)]
mod tests;

use serde::Deserialize;

pub(crate) use self::queue::Queue;

/// A request that only names a queue.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct QueueRequest {
    queue_url: Option<String>,
}
