//! The stores of each release still open: a node's directory, a database's checkpoint, and both kinds of backup.
//!
//! `tests/fixtures/stores` has a file for each release. Never change such a file. For a new release, add one with
//! `WRITE_FIXTURE=0.2.0 cargo test -p raft-net --test it embedding::released`.

use std::fs;
use std::path::{Path, PathBuf};

use raft_net::{read_backup, restore_backup};

use super::*;

/// Each group has added the numbers from 1 to this one. The log of the last numbers follows a snapshot.
const LAST: u64 = 100;
const TOTAL: u64 = LAST * (LAST + 1) / 2;

#[derive(Serialize, Deserialize)]
struct Stores {
    /// The node has the group `ROOT` in memory, and `SHARD` on disk.
    files: Vec<StoredFile>,
    /// The database of `SHARD`.
    sum: u64,
    checkpoint: Vec<u8>,
    backup_of_memory: Vec<u8>,
    backup_of_disk: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct StoredFile {
    path: PathBuf,
    length: usize,
    /// Zeros follow up to the length.
    start: Vec<u8>,
}

async fn start(cluster: &Cluster, db: &Db) -> (Group<Sum>, DiskGroup<Db>) {
    let mut config = cluster.config(1);
    config.wal.journal_bytes = 32 << 10;
    config.wal.moved = true;

    let (node, root) = NodeBuilder::new(config).snapshot_interval(1024).start(Sum(0)).await.unwrap();
    let shard = node.host_group_on_disk(SHARD, &voters(&[&node]), db.clone()).await.unwrap();
    (root.with_timeout(DEADLINE), shard.with_timeout(DEADLINE))
}

fn files_in(top: &Path, folder: &Path) -> Vec<StoredFile> {
    let mut files = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(top, &path));
        } else if !path.ends_with("ballast") {
            let mut start = fs::read(&path).unwrap();
            let length = start.len();
            start.truncate(start.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
            files.push(StoredFile { path: path.strip_prefix(top).unwrap().to_owned(), length, start });
        }
    }
    files
}

async fn written() -> Stores {
    let cluster = Cluster::new(1);
    let db = Db::default();
    let (root, shard) = start(&cluster, &db).await;
    for number in 1..=LAST {
        root.submit(number).await.unwrap();
        shard.submit(number).await.unwrap();
    }

    let [of_memory, of_disk] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
    root.export(of_memory.reopen().unwrap()).await.unwrap();
    shard.export(of_disk.reopen().unwrap()).await.unwrap();
    root.node().stop().await;

    Stores {
        files: files_in(&cluster.dir(1), &cluster.dir(1)),
        sum: db.sum(),
        checkpoint: db.with(|storage| storage.checkpoint.as_ref().unwrap().as_bytes().to_vec()),
        backup_of_memory: fs::read(of_memory).unwrap(),
        backup_of_disk: fs::read(of_disk).unwrap(),
    }
}

async fn check(stores: Stores) {
    assert!(stores.files.iter().any(|file| file.path.extension().is_some_and(|it| it == "state")));
    let cluster = Cluster::new(1);
    for StoredFile { path, length, mut start } in stores.files {
        let path = cluster.dir(1).join(path);
        start.resize(length, 0);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, start).unwrap();
    }

    let db = Db::with_sum(stores.sum);
    db.with(|storage| storage.checkpoint = Some(Checkpoint::from_bytes(stores.checkpoint)));
    let (root, shard) = start(&cluster, &db).await;
    assert_eq!(root.submit(1).await, Ok(TOTAL + 1));
    assert_eq!(shard.submit(1).await, Ok(TOTAL + 1));
    root.node().stop().await;

    assert_eq!(read_backup::<Sum>(&stores.backup_of_memory[..]).unwrap(), Sum(TOTAL));
    let mut restored = Db::default();
    restore_backup(&mut restored, &stores.backup_of_disk[..]).unwrap();
    assert_eq!(restored.sum(), TOTAL);
}

#[tokio::test]
async fn the_stores_of_each_release_open() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/stores");
    if let Ok(release) = std::env::var("WRITE_FIXTURE") {
        let bytes = postcard::to_stdvec(&written().await).unwrap();
        fs::write(folder.join(format!("{release}.postcard")), bytes).unwrap();
    }

    let fixtures: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!fixtures.is_empty());
    for fixture in fixtures {
        check(postcard::from_bytes(&fs::read(fixture).unwrap()).unwrap()).await;
    }
}
