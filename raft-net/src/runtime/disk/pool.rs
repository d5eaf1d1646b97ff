//! Executes the requests of a flush. Large writes of different groups run side by side, on threads that start when they are needed.

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use raft_wal::{DiskRequest, Fs, Lanes};

use super::DiskFailure;
use crate::metrics::counters::Counters;

/// The most requests in flight.
const THREADS: usize = 32;

/// The requests of a lane, and where their outcome goes.
type Job = (Vec<DiskRequest>, mpsc::Sender<thread::Result<Result<(), DiskFailure>>>);

/// What all threads share.
pub(super) struct Executor {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) counters: Arc<Counters>,
    /// Set when a request has ended.
    pub(super) progress: Arc<AtomicBool>,
}

/// Dropping it waits for its threads.
pub(super) struct DiskPool {
    executor: Arc<Executor>,
    has_failed: Arc<AtomicBool>,
    jobs: Option<mpsc::Sender<Job>>,
    queue: Arc<Mutex<mpsc::Receiver<Job>>>,
    threads: Vec<JoinHandle<()>>,
}

impl DiskPool {
    pub(super) fn new(executor: Executor) -> Self {
        let (jobs, queue) = mpsc::channel();
        Self {
            executor: Arc::new(executor),
            has_failed: Arc::default(),
            jobs: Some(jobs),
            queue: Arc::new(Mutex::new(queue)),
            threads: Vec::new(),
        }
    }

    /// Returns at the first failure. Other threads then end the requests that they have begun, and begin no more.
    pub(super) fn flush(&mut self, requests: Vec<DiskRequest>) -> Result<(), DiskFailure> {
        let Lanes { before, lanes, mut after, .. } = Lanes::of(requests);
        self.executor.in_order(&before, &self.has_failed)?;
        if !lanes.is_empty() {
            self.side_by_side(lanes)?;
        }

        // Groups with equal traffic begin their next segments in the same flush, and each has a directory to sync.
        let dirs = after.iter().take_while(|request| matches!(request, DiskRequest::SyncDir { .. })).count();
        if dirs > 1 {
            self.side_by_side(after.drain(..dirs).map(|sync| vec![sync]).collect())?;
        }
        self.executor.in_order(&after, &self.has_failed)
    }

    fn side_by_side(&mut self, lanes: Vec<Vec<DiskRequest>>) -> Result<(), DiskFailure> {
        self.grow(lanes.len().min(THREADS));
        let Some(jobs) = self.jobs.as_ref().filter(|_| !self.threads.is_empty()) else {
            return lanes.iter().try_for_each(|lane| self.executor.in_order(lane, &self.has_failed));
        };
        let (report, outcomes) = mpsc::channel();
        for lane in lanes {
            jobs.send((lane, report.clone())).expect("the pool holds the queue");
        }
        drop(report);
        outcomes
            .into_iter()
            .try_for_each(|outcome| outcome.unwrap_or_else(|panic| panic::resume_unwind(panic)))
    }

    /// If the system refuses a thread, the others do its work.
    fn grow(&mut self, wanted: usize) {
        while self.threads.len() < wanted {
            let (executor, has_failed, queue) =
                (self.executor.clone(), self.has_failed.clone(), self.queue.clone());
            let next_job = move || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
            let started = thread::Builder::new().name("disk-lane".to_owned()).spawn(move || {
                while let Some((lane, report)) = next_job() {
                    let _ = report.send(panic::catch_unwind(AssertUnwindSafe(|| {
                        executor.in_order(&lane, &has_failed)
                    })));
                }
            });
            let Ok(thread) = started else { return };
            self.threads.push(thread);
        }
    }
}

impl Drop for DiskPool {
    fn drop(&mut self) {
        self.has_failed.store(true, Ordering::SeqCst);
        self.jobs = None;
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Executor {
    /// Ends early, without an error of its own, if a request of another lane has failed.
    fn in_order(&self, requests: &[DiskRequest], has_failed: &AtomicBool) -> Result<(), DiskFailure> {
        for request in requests.iter().take_while(|_| !has_failed.load(Ordering::SeqCst)) {
            let began = matches!(request, DiskRequest::SyncData { .. }).then(Instant::now);
            if let Err(why) = self.fs.execute(request) {
                has_failed.store(true, Ordering::SeqCst);
                return Err(DiskFailure::Request {
                    request: request.name(),
                    path: request.path().to_path_buf(),
                    why,
                });
            }
            self.progress.store(true, Ordering::Relaxed);
            if let Some(began) = began {
                self.counters.sync_times.record(began.elapsed());
            }
        }
        Ok(())
    }
}
