//! A directory as a store. Each object is a file, which only its owner can read.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use flotilla_ops::private;
use flotilla_ops::transfer::Deadline;
use tokio::sync::Semaphore;

use super::{Listed, Store, StoreError};

/// The folder of the files that are being written, and the age at which one was left by a crash.
const UNFINISHED: &str = ".unfinished";
const ABANDONED: Duration = Duration::from_secs(24 * 3600);
/// The most requests at a time. A mount that hangs must not occupy all the threads that consumers need for their reads.
const MAX_REQUESTS: usize = 16;
/// How long a read may make no progress, and the steps in which it shows progress.
const READ_RESERVE: Duration = Duration::from_secs(60);
const READ_BYTES: u64 = 128 << 10;

#[derive(Debug)]
pub(super) struct Directory {
    root: PathBuf,
    requests: Arc<Semaphore>,
}

impl Directory {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, requests: Arc::new(Semaphore::new(MAX_REQUESTS)) }
    }

    /// Works on the path of a key, on a thread that may block.
    async fn at<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let path = self.root.join(key);
        let permit = self.requests.clone().acquire_owned().await;
        let working = tokio::task::spawn_blocking(move || {
            // The work continues after its caller has timed out, so the thread holds the permit.
            let _permit = permit;
            work(&path)
        });

        let done = working.await.unwrap_or_else(|why| Err(why.into()));
        done.map_err(|why| match why.kind() {
            io::ErrorKind::NotFound => StoreError::Absent,
            _ => StoreError::Refused(format!("cannot use {}: {why}", self.root.display())),
        })
    }
}

#[async_trait]
impl Store for Directory {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let folder = self.root.join(UNFINISHED);
        let cluster =
            key.split_once('/').filter(|(_, rest)| rest.contains('/')).map(|(top, _)| self.root.join(top));
        self.at(key, move |path| {
            let cluster = cluster.as_deref();
            if let Some(cluster) = cluster {
                if !cluster.is_dir() {
                    return Err(not_mounted(cluster));
                }
                // The folder may be a copy, or from an earlier version.
                private::close(cluster);
            }

            create_folder(&folder, cluster)?;
            remove_abandoned(&folder);
            let unfinished = folder.join(uuid::Uuid::new_v4().to_string());
            write(&unfinished, &parts, path, cluster).inspect_err(|_| drop(fs::remove_file(&unfinished)))
        })
        .await
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let deadline = Deadline::after(READ_RESERVE, READ_RESERVE);
        let progress = deadline.clone();
        let reading = self.at(key, move |path| read(path, range, &progress));

        deadline.watch(reading).await.unwrap_or_else(|| {
            let root = self.root.display();
            let bytes = deadline.moved_bytes();
            Err(StoreError::Unavailable(format!(
                "a read from {root} stalled after {bytes} bytes: check the mount"
            )))
        })
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let listing = self.at(folder, |path| {
            let mut listed = Vec::new();
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let found = match fs::metadata(entry.path()) {
                    Err(why) if why.kind() == io::ErrorKind::NotFound => continue,
                    found => found?,
                };
                let name =
                    entry.file_name().to_string_lossy().into_owned() + if found.is_dir() { "/" } else { "" };
                listed.push(Listed { name, bytes: found.len(), is_archived: false });
            }
            Ok(listed)
        });
        or_nothing(listing.await)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let deleting = self.at(key, |path| {
            fs::remove_file(path)?;
            // As in S3, a folder ends with its last object.
            let _ = path.parent().map(fs::remove_dir);
            Ok(())
        });
        or_nothing(deleting.await)
    }
}

fn or_nothing<T: Default>(done: Result<T, StoreError>) -> Result<T, StoreError> {
    done.or_else(|error| if error == StoreError::Absent { Ok(T::default()) } else { Err(error) })
}

fn read(path: &Path, range: Range<u64>, deadline: &Deadline) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let length = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
    file.seek(SeekFrom::Start(range.start))?;

    let mut rest = file.take(length);
    let mut bytes = Vec::with_capacity(length as usize);
    while let read @ 1.. = rest.by_ref().take(READ_BYTES).read_to_end(&mut bytes)? {
        deadline.advance(read);
    }
    Ok(bytes.into())
}

/// The disks may drop the records after this, so the file and its name must survive a power cut.
fn write(unfinished: &Path, parts: &[Bytes], path: &Path, cluster: Option<&Path>) -> io::Result<()> {
    let mut file = BufWriter::new(File::options().write(true).create_new(true).mode(0o600).open(unfinished)?);
    parts.iter().try_for_each(|part| file.write_all(part))?;
    file.into_inner()?.sync_all()?;
    let folder = path.parent().unwrap_or(path);
    create_folder(folder, cluster)?;
    fs::rename(unfinished, path)?;
    File::open(folder)?.sync_all()
}

/// Creates a folder and its parents, but never `cluster` or a parent of `cluster`.
///
/// Only the marker creates the folder of a cluster. Without that folder, the directory may be an empty mount point. The
/// mount can vanish at any step, so each step creates a single level.
fn create_folder(folder: &Path, cluster: Option<&Path>) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    if let Some(cluster) = cluster.filter(|cluster| cluster.starts_with(folder)) {
        return Err(not_mounted(cluster));
    }

    create_folder(parent, cluster)?;
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(why) if why.kind() != io::ErrorKind::AlreadyExists => Err(why),
        _ => File::open(parent)?.sync_all(),
    }
}

fn not_mounted(cluster: &Path) -> io::Error {
    io::Error::other(format!("{} is missing. Is the directory mounted?", cluster.display()))
}

fn remove_abandoned(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let age = entry.metadata().and_then(|it| it.modified()).ok().and_then(|at| at.elapsed().ok());
        if age > Some(ABANDONED) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn a_write_that_began_before_an_unmount_leaves_the_mount_point_empty() {
        let unmounted = tempfile::tempdir().unwrap();
        let mount_point = tempfile::tempdir().unwrap();
        let cluster = mount_point.path().join("cluster");
        let object = cluster.join("partitions/7.1/object");

        let written = write(&unmounted.path().join("unfinished"), &["1".into()], &object, Some(&cluster));

        assert!(written.unwrap_err().to_string().ends_with("Is the directory mounted?"));
        assert_eq!(fs::read_dir(mount_point.path()).unwrap().count(), 0);
    }

    #[test]
    fn abandoned_requests_to_a_hanging_mount_occupy_few_threads() {
        static MOUNT: Mutex<()> = Mutex::new(());
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let _context = runtime.enter();
        let directory = Directory::new(PathBuf::new());

        let hanging = MOUNT.lock().unwrap();
        for _ in 0..3 * MAX_REQUESTS {
            let request = directory.at("key", |_| {
                STARTED.fetch_add(1, Ordering::SeqCst);
                drop(MOUNT.lock());
                Ok(())
            });
            assert!(pin!(request).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        drop(hanging);

        let _all_ended = runtime.block_on(directory.requests.acquire_many(MAX_REQUESTS as u32));
        assert_eq!(STARTED.load(Ordering::SeqCst), MAX_REQUESTS);
    }
}
