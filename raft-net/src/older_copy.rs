//! Detects a data directory that was replaced by an older copy of itself. Such a disk has forgotten votes and entries
//! that it had acknowledged.
//!
//! Each disk counts its starts and its rounds of marks ([`raft_wal::Wal::marks`]). A node sends its durable count in
//! the handshake and with each ping. The other nodes remember the highest count, durably, and send it back. A node that
//! hears of a higher count than its own was restored from an older copy.
//!
//! Lost, late or repeated messages cannot cause a false alarm, because a node sends only counts that are durable and
//! compares what it hears with its count at that moment.
//!
//! An operator can also say that a disk is lost for good: see [`crate::recover_log`]. The node that went on without it
//! then remembers a count that no disk reaches, [`LOST`].
//!
//! Each start raises the count, so after enough starts a copy would pass the check. To prevent that, the node marks the
//! directory before it ends.

use std::io;
use std::path::Path;

use raft_core::NodeId;
use raft_wal::{DiskRequest, Fs};

/// The name of the empty file that marks a data directory as an older copy.
const MARK: &str = "older-copy";

/// The count of a disk that an operator has given up.
pub(crate) const LOST: u64 = u64::MAX;

/// The proof that the data directory of this node is an older copy of itself, or that the cluster has gone on without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", explain(self))]
pub struct OlderCopy {
    /// The node that remembers a higher count.
    pub by: NodeId,
    /// The count that it remembers.
    pub remembered: u64,
    /// The count of this disk.
    pub marks: u64,
}

fn explain(copy: &OlderCopy) -> String {
    let OlderCopy { by, remembered, marks } = copy;
    match *remembered {
        LOST => format!(
            "an operator declared this disk lost, and node {by} has continued without it. Move the directory aside, and let \
             the node rejoin"
        ),
        _ => format!(
            "the data directory is an older copy and lacks votes and acknowledged records: node {by} last saw this disk at \
             mark {remembered}, but the disk is now at mark {marks}. Restore the newest copy, or move the directory aside and let \
             the node rejoin"
        ),
    }
}

/// Whether a data directory is marked as an older copy. Blocks on the disk.
pub(crate) fn is_marked(fs: &dyn Fs, dir: &Path) -> bool {
    fs.list(dir).is_ok_and(|names| names.iter().any(|name| name == MARK))
}

/// Marks a data directory as an older copy, durably. Blocks on the disk.
pub(crate) fn mark(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    fs.execute(&DiskRequest::Create { path: dir.join(MARK).into() })?;
    fs.execute(&DiskRequest::SyncDir { path: dir.into() })
}
