//! The view through which a migration writes a new log beside the old one.
//!
//! A [`Wal`](crate::Wal) on this view sees an empty directory. Its files at the top level get the suffix [`SUFFIX`], so no
//! program takes them for a log yet. Its groups need no suffix, because their names differ from those of version 1.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::disk::fs::{Birth, DiskRequest, Fs};
use crate::disk::layout;
use crate::disk::space::Space;
use crate::version::{self, SUFFIX};

/// The view. Its creator must hold the lock of `dir`.
pub(super) struct Staging {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) dir: Arc<Path>,
}

impl Staging {
    fn map(&self, path: &Path) -> Arc<Path> {
        let mut parts = path.strip_prefix(&self.dir).into_iter().flatten();
        match parts.next().and_then(|name| name.to_str()) {
            None | Some(layout::GROUPS | layout::LOCK) => path.into(),
            Some(name) => {
                let mut staged = self.dir.join(format!("{name}{SUFFIX}"));
                staged.extend(parts);
                staged.into()
            }
        }
    }
}

impl Fs for Staging {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        let mut request = request.clone();
        let map = |path: &mut Arc<Path>| *path = self.map(path);
        match &mut request {
            DiskRequest::CreateDir { path }
            | DiskRequest::Create { path }
            | DiskRequest::Write { path, .. }
            | DiskRequest::Allocate { path, .. }
            | DiskRequest::Uncache { path }
            | DiskRequest::SyncData { path }
            | DiskRequest::SyncDir { path }
            | DiskRequest::RemoveFile { path }
            | DiskRequest::RemoveDir { path } => map(path),
            DiskRequest::SyncAll { files, dirs, .. } => files.iter_mut().chain(dirs).for_each(map),
            DiskRequest::Rename { from, to } => [from, to].into_iter().for_each(map),
        }
        self.fs.execute(&request)
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.fs.read_at(&self.map(path), offset, len)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = self.fs.list(&self.map(dir))?;
        if *dir == *self.dir {
            names = names.iter().filter_map(|name| name.strip_suffix(SUFFIX)).map(str::to_owned).collect();
        } else if dir == self.dir.join(layout::GROUPS) {
            names.retain(|name| !version::is_v1_group_dir(name));
        }
        Ok(names)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.fs.len(&self.map(path))
    }

    fn lock(&self, _dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        Ok(Box::new(()))
    }

    /// Reports no free space, so that the log reserves no ballast while both copies are on the disk.
    fn space(&self, dir: &Path) -> io::Result<Option<Space>> {
        Ok(self.fs.space(dir)?.map(|space| Space { free: 0, ..space }))
    }

    fn boot(&self) -> io::Result<Option<u128>> {
        self.fs.boot()
    }

    fn birth(&self, path: &Path) -> io::Result<Option<Birth>> {
        self.fs.birth(&self.map(path))
    }
}
