//! The names of files and directories within a log directory.
//!
//! ```text
//! DIR/LOCK                                held by the owner
//! DIR/identity                            disk and cluster
//! DIR/checkpoint                          term, vote and more of every group
//! DIR/journal/0, DIR/journal/1            changes since the checkpoint
//! DIR/journal/first-length                the length of both files before they grew
//! DIR/last-round                          how far the journal was durable
//! DIR/ballast                             to be removed when the disk is full
//! DIR/groups/<group, 16 hex>.<life>/<segment number, 20 digits>.seg
//! DIR/groups/<group, 16 hex>.<life>/<last entry, 20 digits>.state
//! ```
//!
//! The life of a group counts how often it was created on this disk. A name is parsed only if it is exactly the one
//! that this module would write.

use std::path::Path;
use std::sync::Arc;

use raft_core::{GroupId, LogIndex};

pub(crate) const LOCK: &str = "LOCK";
pub(crate) const IDENTITY: &str = "identity";
pub(crate) const IDENTITY_NEW: &str = "identity.new";
pub(crate) const CHECKPOINT: &str = "checkpoint";
pub(crate) const CHECKPOINT_NEW: &str = "checkpoint.new";
pub(crate) const JOURNAL: &str = "journal";
pub(crate) const LAST_ROUND: &str = "last-round";
pub(crate) const BALLAST: &str = "ballast";
pub(crate) const GROUPS: &str = "groups";

pub(crate) fn path(dir: &Path, name: &str) -> Arc<Path> {
    dir.join(name).into()
}

pub(crate) fn journal_path(dir: &Path, file: usize) -> Arc<Path> {
    path(&dir.join(JOURNAL), &file.to_string())
}

pub(crate) fn first_len_path(dir: &Path) -> Arc<Path> {
    path(&dir.join(JOURNAL), "first-length")
}

/// Whether the log writes to the same bytes of this file again and again, and counts on that to need no free space.
pub(crate) fn is_overwritten(file: &Path) -> bool {
    file.ends_with(LAST_ROUND) || file.parent().is_some_and(|dir| dir.ends_with(JOURNAL))
}

pub(crate) fn group_dir(groups: &Path, group: GroupId, life: u32) -> Arc<Path> {
    path(groups, &format!("{:016x}.{life}", group.as_u64()))
}

pub(crate) fn is_segment(file: &Path) -> bool {
    file.as_os_str().as_encoded_bytes().ends_with(b".seg")
}

pub(crate) fn segment_path(group_dir: &Path, number: u64) -> Arc<Path> {
    path(group_dir, &format!("{number:020}.seg"))
}

pub(crate) fn state_path(group_dir: &Path, last: LogIndex) -> Arc<Path> {
    path(group_dir, &format!("{:020}.state", last.as_u64()))
}

pub(crate) fn parse_group(name: &str) -> Option<(GroupId, u32)> {
    let (id, life) = name.split_once('.')?;
    let group = GroupId::from_u64(u64::from_str_radix(id, 16).ok()?);
    let life = life.parse().ok()?;
    (name == format!("{:016x}.{life}", group.as_u64())).then_some((group, life))
}

pub(crate) fn parse_segment(name: &str) -> Option<u64> {
    parse_number(name.strip_suffix(".seg")?)
}

pub(crate) fn parse_state(name: &str) -> Option<LogIndex> {
    parse_number(name.strip_suffix(".state")?).map(LogIndex::new)
}

fn parse_number(digits: &str) -> Option<u64> {
    (digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok())?
}
