//! Backs up all shards into a directory, and restores them into a new cluster.
//!
//! A backup contains each key once, with every addition that was answered before the backup began. It is not a picture
//! of one moment: the shards are exported one after the other, so it can contain a later addition to one shard and lack
//! an earlier addition to another.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::Result;
use crate::host::Host;
use crate::map::{Change, Placement, Stage};
use crate::shard::Shard;

/// The file with the backup's id. It is written last, so an interrupted backup cannot be restored.
const ID_FILE: &str = "id";

impl Host {
    /// Returns the number of shards in the backup.
    pub(crate) async fn back_up(&mut self, directory: &Path) -> Result<usize> {
        if read_id(directory).is_ok() {
            return Err(format!("{} already contains a complete backup", directory.display()).into());
        }
        fs::create_dir_all(directory)?;

        // Each exported shard says where the next one begins. A list from the map would miss the keys of a later split.
        let mut next = Some(0);
        let mut count = 0;
        while let Some(start) = next {
            self.export(start, directory).await?;
            next = read_shard(directory, start).await?.end;
            count += 1;
        }
        File::open(directory)?.sync_all()?;

        let mut file = File::create(directory.join(ID_FILE))?;
        file.write_all(&RandomState::new().hash_one(()).to_le_bytes())?;
        file.sync_all()?;
        for ancestor in directory.canonicalize()?.ancestors().take(2) {
            File::open(ancestor)?.sync_all()?;
        }
        Ok(count)
    }

    async fn export(&mut self, start: u32, directory: &Path) -> Result<()> {
        if !self.map.read(|map| map.shards.get(&start).is_some_and(Placement::is_founded)).await? {
            return Err(format!("shard {start} is not founded yet: try again").into());
        }

        let was_open = self.replicas.contains_key(&start);
        let file = File::create(path_of(directory, start))?;
        self.copy(start).await?.export(file.try_clone()?).await?;
        file.sync_all()?;

        if !was_open {
            self.drop_replica(start).await;
        }
        Ok(())
    }

    /// Founds every shard of a backup with this node as its only voter. Returns the number of shards.
    pub(crate) async fn restore(&mut self, directory: &Path) -> Result<usize> {
        let backup = read_id(directory)?;

        // Check all files before the cluster commits itself to this backup.
        let mut starts = vec![0];
        let mut start = 0;
        while let Some(end) = read_shard(directory, start).await?.end {
            if end <= start {
                return Err(format!("the file of shard {start} contains another shard").into());
            }
            starts.push(end);
            start = end;
        }
        self.change(Change::BeginRestore { backup, starts: starts.clone(), founder: self.node.id() }).await?;

        for start in &starts {
            if self.map.read(|map| map.shards[start].stage == Stage::Restoring).await? {
                let mut shard = read_shard(directory, *start).await?;
                // The backup contains each half as a shard of its own.
                shard.halves.clear();
                self.found(*start, shard).await?;
            }
        }
        Ok(starts.len())
    }
}

fn path_of(directory: &Path, start: u32) -> PathBuf {
    directory.join(format!("{start}.shard"))
}

fn read_id(directory: &Path) -> Result<u64> {
    let bytes = fs::read(directory.join(ID_FILE)).ok().and_then(|bytes| bytes.try_into().ok());
    let bytes = bytes.ok_or_else(|| format!("{} contains no complete backup", directory.display()))?;
    Ok(u64::from_le_bytes(bytes))
}

async fn read_shard(directory: &Path, start: u32) -> Result<Shard> {
    let path = path_of(directory, start);
    let read = move || -> Result<Shard> { Ok(raft_net::read_backup(File::open(path)?)?) };
    let shard = tokio::task::spawn_blocking(read).await?;
    shard.map_err(|why| format!("cannot read the backup of shard {start}: {why}").into())
}
