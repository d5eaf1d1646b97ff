//! The thread that writes to the disk: executes the flushes of the log one after another, and reports the rounds that are
//! durable.
//!
//! After the first error it writes and reports nothing more. It never repeats a failed fsync, because the next one may
//! succeed although the kernel has dropped the data.

mod pool;

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as std_mpsc;
use std::task::{Context, Poll};
use std::thread::JoinHandle;

use raft_core::NodeId;
use raft_wal::{DiskRequest, Fs, OpenError, RealFs, Round};
use tokio::sync::mpsc;

use self::pool::{DiskPool, Executor};
use crate::metrics::counters::Counters;
use crate::older_copy::OlderCopy;

/// The exit code of a process whose disk has failed: `EX_IOERR` of sysexits.h.
const EXIT_IO_ERROR: i32 = 74;
/// The node has one batch in flight. The second place is for the mark that closes the log.
const BATCHES: usize = 2;
/// The system also reports "No space left on device" when bytes are free but inodes are not.
const REMEDY: &str = "start it again. If that fails too, check that the disk has free space and free inodes (df -i). \
                      If the disk is faulty and other nodes have the data, replace the disk and let the node rejoin";

/// Why a node cannot use its disk any more.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiskFailure {
    /// A request has failed.
    #[error(
        "could not {request} {}: {why}. The content of the disk is unknown now, so the process exits: {REMEDY}",
        .path.display()
    )]
    Request {
        /// What was to be done, for example "write".
        request: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
    /// A snapshot could not be written.
    #[error("could not write a snapshot: {0}. The process exits: {REMEDY}")]
    Snapshot(io::Error),
    /// The maintenance of the log has failed.
    #[error("{0}. The process exits: {REMEDY}")]
    Maintenance(OpenError),
    /// The data directory is an older copy of itself.
    #[error(transparent)]
    OlderCopy(#[from] OlderCopy),
}

/// The disk of a node, and the reaction to its failure. Tests replace them.
#[derive(Clone)]
pub struct DiskHooks {
    /// The file system that holds the log.
    pub fs: Arc<dyn Fs>,
    /// Called on the first [`DiskFailure`], on any thread. Normally it ends the process. If it returns, the node stops,
    /// and its pending requests end as unknown. Work that other threads have begun may still write until it has ended.
    pub on_error: Arc<dyn Fn(&DiskFailure) + Send + Sync>,
}

impl Default for DiskHooks {
    /// The disk of this machine. A failure is logged, or printed to stderr if nothing takes the log, and ends the process with exit code 74.
    fn default() -> Self {
        let end = |failure: &DiskFailure| {
            tracing::error!("{failure}");
            if !tracing::event_enabled!(tracing::Level::ERROR) {
                // Not `eprintln`, whose output a test harness keeps until a test has ended.
                let _ = writeln!(io::stderr(), "raft-net: {failure}");
            }
            std::process::exit(EXIT_IO_ERROR);
        };
        Self { fs: Arc::new(RealFs::new()), on_error: Arc::new(end) }
    }
}

/// Requests, and the last round that is durable with them.
pub(crate) struct Batch {
    pub(crate) round: Round,
    pub(crate) requests: Vec<DiskRequest>,
}

/// The disk has failed, and [`DiskHooks::on_error`] was called.
#[derive(Debug)]
pub(crate) struct Failed;

/// The node's end of the thread.
pub(crate) struct DiskThread {
    batches: std_mpsc::SyncSender<Batch>,
    done: mpsc::Receiver<Result<Round, Failed>>,
    /// Whether a request has ended since [`DiskThread::take_progress`].
    progress: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl DiskThread {
    /// The thread offers each durable round to `take_round`, with the caller's runtime and span. It reports those that are not
    /// taken.
    pub(crate) fn start(
        node: NodeId,
        hooks: DiskHooks,
        counters: Arc<Counters>,
        take_round: impl Fn(Round) -> bool + Send + 'static,
    ) -> io::Result<Self> {
        let (batches, queue) = std_mpsc::sync_channel(BATCHES);
        let (report, done) = mpsc::channel(BATCHES);
        let progress = Arc::new(AtomicBool::new(false));
        let pool = DiskPool::new(Executor { fs: hooks.fs.clone(), counters, progress: progress.clone() });
        let (runtime, span) = (tokio::runtime::Handle::current(), tracing::Span::current());
        let thread = std::thread::Builder::new().name(format!("disk-{node}")).spawn(move || {
            let _context = (runtime.enter(), span.enter());
            write_batches(&hooks, pool, &queue, &report, take_round);
        })?;
        Ok(Self { batches, done, progress, thread })
    }

    /// Queues a batch. Does nothing once the disk has failed.
    pub(crate) fn write(&self, batch: Batch) {
        let _ = self.batches.send(batch);
    }

    /// Whether a request has ended since the last call.
    pub(crate) fn take_progress(&self) -> bool {
        self.progress.swap(false, Ordering::Relaxed)
    }

    /// The next round that is reported as durable, or the failure.
    pub(crate) fn poll_done(&mut self, context: &mut Context<'_>) -> Poll<Result<Round, Failed>> {
        self.done.poll_recv(context).map(|done| done.unwrap_or(Err(Failed)))
    }

    /// Waits for the queued batches and ends the thread.
    pub(crate) async fn stop(self) {
        drop(self.batches);
        drop(self.done);
        if let Ok(Err(_)) = tokio::task::spawn_blocking(move || self.thread.join()).await {
            tracing::error!("the node stops, because its disk thread panicked");
        }
    }
}

fn write_batches(
    hooks: &DiskHooks,
    mut pool: DiskPool,
    queue: &std_mpsc::Receiver<Batch>,
    report: &mpsc::Sender<Result<Round, Failed>>,
    take_round: impl Fn(Round) -> bool,
) {
    for Batch { round, requests } in queue {
        let result = pool.flush(requests);
        match &result {
            Ok(()) if take_round(round) => continue,
            Ok(()) => {}
            Err(failure) => (hooks.on_error)(failure),
        }
        let is_failed = result.is_err();
        let reported = report.try_send(result.map(|()| round).map_err(|_| Failed));
        if is_failed || reported.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::path::Path;
    use std::sync::{Barrier, Mutex};

    use super::*;

    /// Records its requests. Fails to sync the files in `bad`. With a barrier, each write to a segment and each sync of
    /// a directory waits there.
    #[derive(Default)]
    struct Recorder(Mutex<Vec<String>>, Option<Barrier>);

    impl Fs for Recorder {
        fn execute(&self, request: &DiskRequest) -> io::Result<()> {
            let line = format!("{} {}", request.name(), request.path().display());
            self.0.lock().unwrap().push(line.clone());
            let is_for_dir = matches!(request, DiskRequest::SyncDir { .. });
            let waits = is_for_dir || line.starts_with("write") && line.ends_with(".seg");
            if let Some(barrier) = self.1.as_ref().filter(|_| waits) {
                barrier.wait();
            }
            if line.starts_with("sync-data bad") { Err(io::Error::other("gone")) } else { Ok(()) }
        }

        fn read_at(&self, _: &Path, _: u64, _: usize) -> io::Result<Vec<u8>> {
            Ok(Vec::new())
        }

        fn list(&self, _: &Path) -> io::Result<Vec<String>> {
            Ok(Vec::new())
        }

        fn len(&self, _: &Path) -> io::Result<u64> {
            Ok(0)
        }

        fn lock(&self, _: &Path) -> io::Result<Box<dyn Send + Sync>> {
            Ok(Box::new(()))
        }
    }

    fn sync(name: &str) -> DiskRequest {
        DiskRequest::SyncData { path: Path::new(name).into() }
    }

    /// Flushes a new segment of each of these groups, and then the journal. No write ends before all have begun, and no
    /// sync of a directory does.
    fn flush_side_by_side(groups: [&str; 3]) -> (Result<(), DiskFailure>, Vec<String>) {
        let write =
            |name: &str| DiskRequest::Write { path: Path::new(name).into(), offset: 0, data: Vec::new() };
        let segments = groups.map(|group| format!("{group}/1.seg"));
        let (writes, syncs) = (segments.iter().map(|it| write(it)), segments.iter().map(|it| sync(it)));
        let dirs = groups.map(|group| DiskRequest::SyncDir { path: Path::new(group).into() });
        let requests = writes.chain(syncs).chain(dirs).chain([write("journal"), sync("journal")]).collect();
        let fs = Arc::new(Recorder(Mutex::default(), Some(Barrier::new(groups.len()))));
        let executor = Executor { fs: fs.clone(), counters: Arc::default(), progress: Arc::default() };
        let result = DiskPool::new(executor).flush(requests);
        (result, fs.0.lock().unwrap().clone())
    }

    #[test]
    fn segments_and_directories_are_synced_side_by_side_and_the_journal_after_all_their_syncs() {
        let (result, mut executed) = flush_side_by_side(["a", "b", "c"]);
        result.unwrap();
        assert_eq!(executed.split_off(9), ["write journal", "sync-data journal"]);
        assert!(executed.split_off(6).iter().all(|line| line.starts_with("sync-dir")));
        assert!(executed[3..].iter().all(|line| line.starts_with("sync-data")), "{executed:?}");
    }

    #[test]
    fn the_failure_of_one_lane_fails_the_flush_before_the_journal_is_written() {
        let (result, executed) = flush_side_by_side(["a", "bad", "c"]);
        assert!(result.unwrap_err().to_string().starts_with("could not sync-data bad/1.seg"));
        assert!(executed.iter().all(|line| !line.contains("journal")), "{executed:?}");
    }

    #[tokio::test]
    async fn after_a_failed_sync_nothing_is_written_or_reported() {
        let fs = Arc::new(Recorder::default());
        let failures = Arc::new(Mutex::new(Vec::new()));
        let noted = failures.clone();
        let on_error = move |failure: &DiskFailure| noted.lock().unwrap().push(failure.to_string());
        let hooks = DiskHooks { fs: fs.clone(), on_error: Arc::new(on_error) };
        let counters = Arc::new(Counters::default());
        let mut disk = DiskThread::start(NodeId::new(1), hooks, counters.clone(), |_| false).unwrap();

        disk.write(Batch { round: Round::ZERO, requests: vec![sync("a"), sync("b")] });
        assert_eq!(poll_fn(|context| disk.poll_done(context)).await.unwrap(), Round::ZERO);
        disk.write(Batch { round: Round::ZERO, requests: vec![sync("c"), sync("bad"), sync("d")] });
        assert!(poll_fn(|context| disk.poll_done(context)).await.is_err());
        disk.write(Batch { round: Round::ZERO, requests: vec![sync("e")] });
        assert!(poll_fn(|context| disk.poll_done(context)).await.is_err());
        disk.stop().await;

        let executed = ["sync-data a", "sync-data b", "sync-data c", "sync-data bad"];
        assert_eq!(*fs.0.lock().unwrap(), executed);
        assert_eq!(counters.read().sync_times.count(), 3, "a failed sync has no time");
        let failures = failures.lock().unwrap();
        assert!(failures.len() == 1 && failures[0].starts_with("could not sync-data bad"), "{failures:?}");
    }
}
