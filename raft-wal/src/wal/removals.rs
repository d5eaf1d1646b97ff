//! Removes the files that nothing needs any more, in steps.
//!
//! Freeing blocks keeps a disk busy, above all if the file system discards them. And only one maintenance runs at a
//! time, so a long removal would delay the fold until the journal is full and all writes wait. So a maintenance removes
//! about one full segment, and the next step waits for the flush that this step has delayed. A step frees more than a
//! flush writes, and without flushes the steps follow each other at once.
//!
//! A removal is queued only when the durable metadata does not name its files. So a crash between two steps leaves no
//! shorter log, but only files that the next opening queues again.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::{execute, layout};
use crate::error::OpenError;

/// A step ends with the file that reaches this many bytes.
const STEP_BYTES: u64 = 32 << 20;
/// The most files in a step. A small file counts as this fraction of [`STEP_BYTES`].
const STEP_FILES: usize = 256;

/// The queue of removals.
#[derive(Debug, Default)]
pub(super) struct Removals {
    queue: VecDeque<DiskRequest>,
    /// Whether the next step waits for the flush in flight.
    is_paused: bool,
}

/// The removals of one maintenance.
#[derive(Debug, Default)]
pub(super) struct RemovalStep {
    requests: Vec<DiskRequest>,
    /// The number of requests that are finished. Only the thread that runs the step can learn the sizes of the files.
    finished: AtomicUsize,
}

impl Removals {
    pub(super) fn extend(&mut self, removals: impl IntoIterator<Item = DiskRequest>) {
        self.queue.extend(removals);
    }

    /// Empty if nothing is queued, or while the steps are paused.
    pub(super) fn take_step(&mut self) -> RemovalStep {
        let count = if self.is_paused { 0 } else { self.queue.len().min(STEP_FILES) };
        RemovalStep { requests: self.queue.drain(..count).collect(), finished: AtomicUsize::new(0) }
    }

    /// Queues again what the step has left.
    pub(super) fn step_done(&mut self, step: RemovalStep, is_flushing: bool) {
        if step.is_empty() {
            return;
        }

        let left = step.requests.into_iter().skip(step.finished.into_inner());
        left.rev().for_each(|removal| self.queue.push_front(removal));
        self.is_paused = is_flushing && !self.queue.is_empty();
    }

    pub(super) fn flush_completed(&mut self) {
        self.is_paused = false;
    }
}

impl FromIterator<DiskRequest> for Removals {
    fn from_iter<I: IntoIterator<Item = DiskRequest>>(removals: I) -> Self {
        Self { queue: removals.into_iter().collect(), is_paused: false }
    }
}

impl RemovalStep {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Executes the requests in order, until they have freed [`STEP_BYTES`].
    pub(super) fn run(&self, fs: &dyn Fs) -> Result<(), OpenError> {
        let mut freed = 0;
        for (nth, request) in self.requests.iter().enumerate() {
            if freed >= STEP_BYTES {
                break;
            }

            match request {
                DiskRequest::RemoveDir { path } => {
                    if !remove_dir(fs, path, &mut freed)? {
                        break;
                    }
                }
                _ => {
                    freed += counted_bytes(fs, request.path());
                    execute(fs, request.clone())?;
                }
            }
            self.finished.store(nth + 1, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Removes a directory if its segments fit into the step, and otherwise as many segments as fit. Returns whether the
/// directory is gone.
fn remove_dir(fs: &dyn Fs, dir: &Path, freed: &mut u64) -> Result<bool, OpenError> {
    // If the directory cannot be listed, its removal reports the reason.
    let names = fs.list(dir).unwrap_or_default();
    let segments = names.iter().map(|name| dir.join(name)).filter(|path| layout::is_segment(path));

    let mut fitting = Vec::new();
    for segment in segments {
        if *freed >= STEP_BYTES {
            fitting.into_iter().try_for_each(|removal| execute(fs, removal))?;
            return Ok(false);
        }
        *freed += counted_bytes(fs, &segment);
        fitting.push(DiskRequest::RemoveFile { path: segment.into() });
    }

    execute(fs, DiskRequest::RemoveDir { path: dir.into() })?;
    Ok(true)
}

fn counted_bytes(fs: &dyn Fs, file: &Path) -> u64 {
    fs.len(file).unwrap_or(0).max(STEP_BYTES / STEP_FILES as u64)
}
