//! A runtime on which the panic of a task ends the process.
//!
//! A panic hook does this, so it holds for every task, however it was spawned and whether or not it is joined. The hook
//! acts only on the runtime's worker threads. The Raft node handles the panics of its own threads, and a panic in
//! `spawn_blocking` is an error for the task that awaits it.

use std::io;
use std::panic::{self, PanicHookInfo};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

use crate::{log_queue, note};

/// The exit code after a task has panicked: `EX_SOFTWARE` of `sysexits.h`.
pub const PANIC_EXIT_CODE: i32 = 70;

const WORKER_THREAD: &str = "server-worker";
const BLOCKING_THREAD: &str = "server-blocking";
/// How long a thread for blocking work stays idle before it ends and gives back its share of the heap.
const KEEP_ALIVE: Duration = Duration::from_millis(500);
/// The threads for work that waits for a disk. Work that computes, such as decompression, adds two threads for each core.
///
/// Limiting the running tasks is not enough. On a busy machine, a thread is often preempted between the end of its task and
/// becoming idle, so tokio starts another thread, up to 512 by default. Each thread keeps about 1 MB of heap.
const WAITING_THREADS: usize = 48;
/// Unoptimised, the Avro decoder needs 3 MB for a record at its limit of depth.
const UNOPTIMISED_STACK_BYTES: usize = 8 << 20;

#[derive(Clone, Copy)]
enum Kind {
    Named(&'static str),
    Isolated,
}

tokio::task_local! {
    static KIND: Kind;
}

/// Gives a task the name under which its panic is reported. Tasks that it spawns do not inherit the name.
pub fn named<T>(
    name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = T> + Send {
    // tokio's code for a task is compiled once for each type of future.
    let task: Task<T> = Box::pin(task);
    KIND.scope(Kind::Named(name), task)
}

pub(super) type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Marks a task that serves one client: its panic ends only this task. Tasks that it spawns do not inherit the mark.
pub fn isolated<F: Future>(task: F) -> impl Future<Output = F::Output> {
    KIND.scope(Kind::Isolated, task)
}

/// The runtime of a server process. Its tasks must not use `block_in_place`, which moves a worker to another thread.
#[derive(Debug)]
pub struct ServerRuntime(Runtime);

impl ServerRuntime {
    /// Starts a worker thread for each core.
    ///
    /// # Errors
    /// If the system refuses a resource.
    pub fn new() -> io::Result<Self> {
        // tokio starts all workers while it builds the runtime, and the threads for blocking work on demand.
        let is_built = Arc::new(AtomicBool::new(false));
        let name = {
            let is_built = is_built.clone();
            move || if is_built.load(Ordering::SeqCst) { BLOCKING_THREAD } else { WORKER_THREAD }.to_owned()
        };
        let mut builder = Builder::new_multi_thread();
        if cfg!(debug_assertions) {
            builder.thread_stack_size(UNOPTIMISED_STACK_BYTES);
        }
        builder.max_blocking_threads(max_blocking_threads());
        let runtime = builder.enable_all().thread_name_fn(name).thread_keep_alive(KEEP_ALIVE).build()?;
        // Both kinds of thread take their work from one queue. So blocking work must not begin before each worker has its thread.
        let metrics = runtime.metrics();
        while (0..metrics.num_workers()).any(|worker| metrics.worker_park_count(worker) == 0) {
            std::thread::yield_now();
        }
        is_built.store(true, Ordering::SeqCst);
        Ok(Self(runtime))
    }

    /// Runs `server` on this thread. If a task that is not [`isolated`] panics, the process exits at once with
    /// [`PANIC_EXIT_CODE`]. That is as safe as a crash, whereas an orderly stop could wait for the task that is gone.
    pub fn run<T>(self, server: impl Future<Output = T>) -> T {
        let has_ended = Arc::new(AtomicBool::new(false));
        let print = panic::take_hook();
        panic::set_hook(Box::new({
            let has_ended = has_ended.clone();
            move |panic| {
                // The default hook would block if the reader of standard error has stalled.
                if crate::output::are_notes_logged() || !log_queue::flush() {
                    note!("error: {panic}");
                } else {
                    print(panic);
                }
                if std::thread::current().name() == Some(WORKER_THREAD) && !has_ended.load(Ordering::SeqCst) {
                    exit_unless_isolated(panic);
                }
            }
        }));
        let result = self.0.block_on(server);
        // A task may panic because the runtime cancels another one that it joins.
        has_ended.store(true, Ordering::SeqCst);
        // Unfinished reads from the disk need not delay the exit.
        self.0.shutdown_background();
        log_queue::flush();
        result
    }
}

fn max_blocking_threads() -> usize {
    WAITING_THREADS + 2 * std::thread::available_parallelism().map_or(1, usize::from)
}

fn exit_unless_isolated(panic: &PanicHookInfo<'_>) {
    let task = match KIND.try_with(|kind| *kind) {
        Ok(Kind::Isolated) => return,
        Ok(Kind::Named(name)) => format!("the background task '{name}'"),
        Err(_) => "a background task".to_owned(),
    };
    let location = panic.location().map_or(String::new(), |location| format!(" at {location}"));
    // `flotilla dev` quotes the last line.
    let _stderr = log_queue::reserve();
    note!("error: {task} panicked{location}, so the process exits. Start it again, and report this as a bug");
    std::process::exit(PANIC_EXIT_CODE);
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn a_burst_of_blocking_work_shares_a_limited_number_of_threads() {
        let ServerRuntime(runtime) = ServerRuntime::new().unwrap();
        let gate = Arc::new(Mutex::new(()));

        let closed = gate.lock().unwrap();
        let start = |_| {
            let gate = gate.clone();
            runtime.spawn_blocking(move || gate.lock().map(|_| std::thread::current().id()).unwrap())
        };
        let tasks: Vec<_> = (0..4 * max_blocking_threads()).map(start).collect();
        drop(closed);

        let threads: HashSet<_> = tasks.into_iter().map(|task| runtime.block_on(task).unwrap()).collect();
        assert!(threads.len() <= max_blocking_threads(), "{} threads", threads.len());
    }
}
