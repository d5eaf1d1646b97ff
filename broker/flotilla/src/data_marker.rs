//! Tells a volume that is not mounted from a first start. Both look like an empty data directory, so a file on another
//! volume records that the node has data.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf, absolute};

use broker::cli::Failure;
use flotilla_ops::flags::data_dir;

pub(crate) struct DataMarker {
    file: PathBuf,
    data: PathBuf,
}

impl DataMarker {
    /// # Errors
    /// If the file would vanish together with the data.
    pub(crate) fn new(file: &Path, data: &Path) -> Result<Self, String> {
        let resolve = |path| absolute(path).map_err(|why| format!("invalid data or data-marker: {why}"));
        let marker = Self { file: resolve(file)?, data: resolve(data)? };

        if marker.file.starts_with(&marker.data) {
            return Err(format!(
                "data-marker is inside the data directory {}: choose a file on another volume",
                data.display()
            ));
        }
        Ok(marker)
    }

    /// Refuses a data directory without any node, if the marker says that there was one. A process may gain or lose
    /// one of its two nodes.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let folders = [data_dir::BROKER, data_dir::MANAGER].map(|role| self.data.join(role));
        if folders.iter().chain([&self.data]).any(|dir| data_dir::holds_node(dir)) {
            return Ok(());
        }

        if !self.file.try_exists().map_err(|why| self.unusable(&why))? {
            return Ok(());
        }
        Err(Failure::new(format!(
            "found no data in {}, although this node has run with data before",
            self.data.display()
        ))
        .hint(format!(
            "mount the volume, and check the setting data. If the data is lost for good, or you want to start \
             afresh, delete the file {}",
            self.file.display()
        )))
    }

    /// Call it once the nodes have created their data, so that a failed first start can be repeated.
    pub(crate) fn set(&self) -> Result<(), Failure> {
        let create = || {
            File::create(&self.file)?.sync_all()?;
            self.file.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
        };

        if self.file.is_file() { Ok(()) } else { create().map_err(|why| self.unusable(&why)) }
    }

    fn unusable(&self, why: &io::Error) -> Failure {
        Failure::new(format!("cannot use the file {}: {why}", self.file.display()))
            .hint("set data-marker to a file in a directory that this user can write to")
    }
}
