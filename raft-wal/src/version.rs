//! Tells from the names in a directory whether it has format version 1, the current one, or an interrupted migration.

use std::path::Path;

use raft_core::GroupId;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::OpenError;
use crate::identity::Identity;

/// An empty file in `groups`, which stays. Version 1 takes it for the directory of a removed group, fails to delete it, and
/// does not start. Otherwise it would see no groups, and vote again as a disk that has forgotten its log.
pub(crate) const GUARD: &str = "needs-a-newer-version.removed";
/// The suffix of a new file until the migration commits.
pub(crate) const SUFFIX: &str = ".migrating";
/// The suffix of a group directory that version 1 removes when it starts.
const REMOVED: &str = ".removed";

/// How far the migration of a directory is.
pub(crate) enum Phase {
    /// The log of version 1 counts. There may be staged files.
    Old(Identity),
    /// The new log counts, but its files do not all have their names yet.
    Committed,
    /// There is nothing to migrate. The directory may be damaged.
    Current,
}

impl Phase {
    pub(crate) fn of(fs: &dyn Fs, dir: &Path) -> Result<Self, OpenError> {
        let list = |dir: &Path| fs.list(dir).map_err(OpenError::io("list", dir));
        let files = list(dir)?;
        let has = |name: &str| files.iter().any(|file| file == name);
        if has(layout::CHECKPOINT) || !has(layout::GROUPS) {
            return Ok(Self::Current);
        }
        let groups = list(&dir.join(layout::GROUPS))?;
        let is_staged = has(&format!("{}{SUFFIX}", layout::CHECKPOINT));
        if groups.iter().any(|name| name == GUARD) {
            return Ok(if is_staged { Self::Committed } else { Self::Current });
        }
        let has_new_groups = groups.iter().any(|name| layout::parse_group(name).is_some());
        if has(layout::JOURNAL) || has(layout::LAST_ROUND) || (has_new_groups && !is_staged) {
            return Ok(Self::Current);
        }
        // A member of a cluster that has no groups has lost them, whatever its version.
        let has_old_groups = groups.iter().any(|name| is_v1_group_dir(name));
        Ok(match Identity::load(fs, dir) {
            Ok(Some(identity)) if has_old_groups || identity.cluster.is_none() => Self::Old(identity),
            _ => Self::Current,
        })
    }
}

/// Whether the directory has version 1, or a migration of it was interrupted.
pub(crate) fn needs_migration(fs: &dyn Fs, dir: &Path) -> bool {
    matches!(Phase::of(fs, dir), Ok(Phase::Old(_) | Phase::Committed))
}

/// The group whose directory has this name in version 1.
pub(crate) fn parse_v1_group(name: &str) -> Option<GroupId> {
    let id = u64::from_str_radix(name, 16).ok()?;
    (name == format!("{id:016x}")).then(|| GroupId::from_u64(id))
}

/// Whether this name in `groups` is a directory of version 1.
pub(crate) fn is_v1_group_dir(name: &str) -> bool {
    parse_v1_group(name.strip_suffix(REMOVED).unwrap_or(name)).is_some()
}
