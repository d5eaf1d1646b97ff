//! The file in which a broker remembers how far it has written the bucket. See `docs/internals/formats/bucket.md`.
//!
//! The file is overwritten in place, so that it keeps its inode and its time of creation. It also contains both, which reveals a
//! copy of the data directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use broker_bucket::publish::Checkpoint;
use raft_wal::{Birth, Fs, RealFs};

const NAME: &str = "bucket-checkpoint";
const FORMAT: u8 = 1;
/// The size of the file. It is less than a sector, so a write is atomic.
const BYTES: usize = 128;

/// The checkpoint file of one data directory. All methods block.
#[derive(Clone, Debug)]
pub(crate) struct CheckpointFile {
    path: PathBuf,
    /// Whether the directory was in use, and is opened with `--moved`.
    is_moved: bool,
}

impl CheckpointFile {
    /// Call it before the node formats the directory.
    pub(crate) fn new(data: &Path, moved: bool) -> Self {
        let is_used = || fs::read_dir(data).is_ok_and(|mut entries| entries.next().is_some());
        Self { path: data.join(NAME), is_moved: moved && is_used() }
    }

    /// Without a sound file, the tick is 0. The broker then takes its own heads for those of another history, which is safe.
    pub(super) fn load(&self) -> Checkpoint {
        let Some((stored, mut checkpoint)) = fs::read(&self.path).ok().and_then(|bytes| decode(&bytes))
        else {
            return Checkpoint { is_copy: self.is_moved, ..Checkpoint::default() };
        };

        // Not every file system reports the time of creation.
        let is_same = |(stored, found): (Birth, Birth)| {
            stored.inode == found.inode && (stored.nanos == found.nanos || stored.nanos.min(found.nanos) == 0)
        };
        if !stored.zip(self.birth()).is_none_or(is_same) {
            checkpoint.mark_copied();
        }
        checkpoint
    }

    pub(super) fn exists(&self) -> bool {
        self.path.exists()
    }

    pub(super) fn save(&self, checkpoint: Checkpoint) -> Result<(), String> {
        self.write(checkpoint).map_err(|why| format!("cannot write {}: {why}", self.path.display()))
    }

    fn write(&self, checkpoint: Checkpoint) -> io::Result<()> {
        let is_new = !self.exists();
        let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(&self.path)?;

        let mut bytes =
            postcard::to_allocvec(&(FORMAT, self.birth(), checkpoint)).map_err(io::Error::other)?;
        bytes.resize(BYTES - 4, 0);
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        file.write_all(&bytes)?;
        file.sync_data()?;

        match self.path.parent().filter(|_| is_new) {
            Some(folder) => File::open(folder)?.sync_all(),
            None => Ok(()),
        }
    }

    fn birth(&self) -> Option<Birth> {
        RealFs::new().birth(&self.path).ok().flatten()
    }
}

fn decode(bytes: &[u8]) -> Option<(Option<Birth>, Checkpoint)> {
    let (content, crc) = bytes.split_last_chunk()?;
    let (format, birth, checkpoint): (u8, _, _) = postcard::from_bytes(content).ok()?;
    (format == FORMAT && crc32c::crc32c(content) == u32::from_be_bytes(*crc)).then_some((birth, checkpoint))
}

#[cfg(test)]
mod tests {
    use broker_core::partition::TimelineId;

    use super::*;

    #[test]
    fn a_checkpoint_survives_a_restart_and_reveals_a_copy() {
        let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let file = CheckpointFile::new(original.path(), true);
        assert_eq!(file.load(), Checkpoint::default(), "an empty directory is no copy");

        let largest = Checkpoint {
            tick: u64::MAX,
            timeline: Some(TimelineId(u64::MAX)),
            is_copy: false,
            written_ms: Some(i64::MIN),
        };
        file.save(Checkpoint::default()).unwrap();
        file.save(largest).unwrap();
        assert_eq!(CheckpointFile::new(original.path(), true).load(), largest);

        fs::copy(&file.path, copy.path().join(NAME)).unwrap();
        assert_eq!(CheckpointFile::new(copy.path(), false).load(), Checkpoint { is_copy: true, ..largest });

        fs::write(&file.path, [1; BYTES]).unwrap();
        assert_eq!(file.load(), Checkpoint::default());
        assert!(CheckpointFile::new(original.path(), true).load().is_copy);
    }
}
