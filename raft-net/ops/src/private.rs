//! Keeps other accounts out of the directories that contain records and secrets.
//!
//! An existing directory may be open: an earlier version created it, or someone restored it from a copy. It may also be
//! the root of a volume that belongs to another account, as with Kubernetes's `fsGroup`. Such a root stays as it is,
//! and the directories in it are closed instead.

use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

/// The permissions of the group and of everyone else.
const OTHERS: u32 = 0o077;
/// The mark of a directory that all accounts share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Whether other accounts have any access to this directory.
pub fn is_open(dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|it| it.is_dir() && it.mode() & OTHERS != 0)
}

/// Closes a directory if it is open and belongs to this process. Returns whether it has changed.
pub fn close(dir: &Path) -> bool {
    let may_close = |it: &Metadata| it.uid() == geteuid().as_raw() && it.mode() & STICKY == 0;
    let Some(before) =
        fs::metadata(dir).ok().filter(|it| it.is_dir() && it.mode() & OTHERS != 0 && may_close(it))
    else {
        return false;
    };

    // Some file systems accept a new mode and ignore it.
    fs::set_permissions(dir, Permissions::from_mode(before.mode() & !OTHERS)).is_ok() && !is_open(dir)
}

/// The directories through which other accounts can read the data of the node in `dir`.
pub fn exposing_data(dir: &Path) -> Vec<PathBuf> {
    if !is_open(dir) {
        return Vec::new();
    }

    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let of_node = entries.filter(|it| DATA.iter().any(|name| it.file_name() == *name));
    of_node.map(|it| it.path()).filter(|path| is_open(path)).collect()
}

/// Closes the data directory of a node. A failure is only logged, because the node works all the same.
pub fn close_data(dir: &Path) {
    let mut has_changed = close(dir);
    for inner in exposing_data(dir) {
        has_changed |= close(&inner);
    }

    if !exposing_data(dir).is_empty() {
        tracing::warn!(dir = %dir.display(), "other accounts can read the data directory");
    } else if has_changed {
        tracing::info!(dir = %dir.display(), "closed the data directory to other accounts");
    }
}

/// The directories in which a node keeps records and metadata.
const DATA: [&str; 3] = ["groups", "journal", "damaged"];

#[cfg(test)]
mod tests {
    use super::*;

    fn create(dir: &Path, mode: u32) {
        fs::create_dir_all(dir).unwrap();
        fs::set_permissions(dir, Permissions::from_mode(mode)).unwrap();
    }

    fn mode(dir: &Path) -> u32 {
        fs::metadata(dir).unwrap().mode() & 0o7777
    }

    #[test]
    fn an_open_data_directory_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let journal = dir.path().join("journal");
        create(&journal, 0o755);
        create(dir.path(), 0o775);
        assert_eq!(exposing_data(dir.path()), [journal]);

        close_data(dir.path());
        assert_eq!(mode(dir.path()), 0o700);
        assert!(exposing_data(dir.path()).is_empty());
    }

    #[test]
    fn in_a_shared_directory_only_the_directories_of_the_node_are_closed() {
        let dir = tempfile::tempdir().unwrap();
        let [journal, foreign] = ["journal", "foreign"].map(|name| dir.path().join(name));
        create(&journal, 0o755);
        create(&foreign, 0o755);
        create(dir.path(), 0o1777);

        close_data(dir.path());
        assert_eq!([dir.path(), &journal, &foreign].map(mode), [0o1777, 0o700, 0o755]);
    }
}
