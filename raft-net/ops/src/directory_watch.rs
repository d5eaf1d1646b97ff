//! Ends the process when its data directory is deleted or replaced.
//!
//! Writes to an open file still succeed after the file is deleted, so the node would acknowledge records that no
//! restart finds.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::note;

/// `EX_IOERR` of sysexits.h, as after a failed write.
const EXIT_CODE: i32 = 74;
const INTERVAL: Duration = Duration::from_secs(1);
/// A running node never replaces these entries of its directory.
const PERMANENT: [&str; 3] = ["LOCK", "groups", "journal"];
/// A node cannot start again without these files.
const REQUIRED: [&str; 3] = ["identity", "journal/0", "journal/1"];

/// Checks a data directory once a second, until this value is dropped.
#[derive(Debug)]
#[must_use = "the checks end when this value is dropped"]
pub struct DirectoryWatch {
    _stop: mpsc::Sender<()>,
}

/// The checks of a data directory could not begin.
#[derive(Debug, thiserror::Error)]
#[error("cannot monitor the data directory {}: {why}", .dir.display())]
pub struct WatchError {
    dir: PathBuf,
    why: io::Error,
}

impl DirectoryWatch {
    /// Watches the directory of a node that has started. The checks have their own thread, because a disk can block
    /// them.
    ///
    /// # Errors
    /// If the node's files cannot be opened, or the thread does not start.
    pub fn start(dir: &Path) -> Result<Self, WatchError> {
        let failed = |why| WatchError { dir: dir.to_owned(), why };
        let directory = Directory::open(dir).map_err(failed)?;
        let (stop, stopped) = mpsc::channel();

        let watch = move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if let Some(name) = directory.lost_entry() {
                    exit(&directory.path, name);
                }
            }
        };
        std::thread::Builder::new().name("directory watch".to_owned()).spawn(watch).map_err(failed)?;

        Ok(Self { _stop: stop })
    }
}

fn exit(dir: &Path, name: &str) -> ! {
    note!(
        "error: the data directory was deleted or replaced: {} is missing, or is not the file that this node opened. \
         New records would be lost, so the process exits. If the directory was moved or unmounted, put it back before \
         you start the node. Otherwise see docs/operate/recover.md",
        dir.join(name).display()
    );
    std::process::exit(EXIT_CODE)
}

struct Directory {
    path: PathBuf,
    /// While a file is open, no new file can get its inode number.
    opened: Vec<(&'static str, File)>,
}

impl Directory {
    fn open(path: &Path) -> io::Result<Self> {
        let opened = PERMANENT.into_iter().map(|name| Ok((name, File::open(path.join(name))?)));

        Ok(Self { path: path.to_owned(), opened: opened.collect::<io::Result<_>>()? })
    }

    /// The first entry that is missing or was replaced. Other errors, such as a denied access, prove no loss.
    fn lost_entry(&self) -> Option<&'static str> {
        let missing = PERMANENT.into_iter().chain(REQUIRED).find(|name| self.is_missing(name));
        let replaced = self.opened.iter().find(|(name, file)| self.is_replaced(name, file).unwrap_or(false));

        missing.or(replaced.map(|(name, _)| *name))
    }

    fn is_missing(&self, name: &str) -> bool {
        fs::metadata(self.path.join(name))
            .is_err_and(|why| matches!(why.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory))
    }

    fn is_replaced(&self, name: &str, file: &File) -> io::Result<bool> {
        let opened = file.metadata()?;
        let present = fs::metadata(self.path.join(name))?;

        Ok(opened.dev() != present.dev() || opened.ino() != present.ino())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(dir: &Path) {
        for name in ["groups", "journal"] {
            fs::create_dir_all(dir.join(name)).unwrap();
        }
        for name in REQUIRED.into_iter().chain(["LOCK"]) {
            fs::write(dir.join(name), "").unwrap();
        }
    }

    fn lost_after(change: impl Fn(&Path) -> io::Result<()>) -> Option<&'static str> {
        let top = tempfile::tempdir().unwrap();
        let dir = top.path().join("data");
        create(&dir);
        let directory = Directory::open(&dir).unwrap();

        change(&dir).unwrap();
        directory.lost_entry()
    }

    #[test]
    fn a_deleted_or_replaced_entry_is_found() {
        assert_eq!(lost_after(|dir| fs::create_dir(dir.join("groups/new"))), None);
        assert_eq!(lost_after(|dir| fs::remove_dir_all(dir)), Some("LOCK"));
        assert_eq!(lost_after(|dir| fs::remove_dir_all(dir).map(|()| create(dir))), Some("LOCK"));
        assert_eq!(
            lost_after(|dir| fs::remove_dir(dir.join("groups")).map(|()| create(dir))),
            Some("groups")
        );
        assert_eq!(lost_after(|dir| fs::remove_file(dir.join("journal/1"))), Some("journal/1"));
    }
}
