//! Data directories on the command line.
//!
//! `flotilla serve` keeps its broker in `DATA/broker` and its manager in `DATA/manager`. The directory of `broker serve` or
//! `manager serve` holds its node directly.

use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};

/// The folder of a broker.
pub const BROKER: &str = "broker";
/// The folder of a manager.
pub const MANAGER: &str = "manager";

/// Parses the data directory of a server.
///
/// # Errors
/// If it looks like a list, as in Kafka's `log.dirs`, and does not exist.
pub fn parse(text: &str) -> Result<PathBuf, &'static str> {
    match Path::new(text) {
        _ if text.is_empty() => Err("specify a directory"),
        dir if text.contains(',') && !dir.exists() => Err(
            "a node has one data directory: for several disks, use RAID or one broker per disk. If the comma is part of the \
             name, create the directory first",
        ),
        dir => Ok(dir.to_owned()),
    }
}

/// Whether `dir` directly holds the data of a node.
pub fn holds_node(dir: &Path) -> bool {
    dir.join("identity").exists()
}

/// Whether `dir` contains nothing but the folders of nodes, so that no other program needs it.
pub fn has_only_nodes(dir: &Path) -> bool {
    let is_own =
        |entry: DirEntry| [BROKER, MANAGER, "lost+found"].iter().any(|name| entry.file_name() == *name);

    fs::read_dir(dir).is_ok_and(|entries| entries.flatten().all(is_own))
}

/// The directory of the [`BROKER`] or the [`MANAGER`] that a user means by `dir`.
pub fn of(dir: &Path, role: &str) -> PathBuf {
    let inner = dir.join(role);
    if !holds_node(dir) && holds_node(&inner) { inner } else { dir.to_owned() }
}
