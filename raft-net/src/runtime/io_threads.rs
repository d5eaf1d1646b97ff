//! Threads that read and write the connections to peers, so that the node's thread is left to run Raft.
//!
//! Each thread has a runtime of its own, and a connection stays on one thread. Its two directions share one TLS session, so a second
//! thread would mostly wait for the first. Handshakes stay on the node's thread, and so do the application's own streams.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Owns the threads. Dropping it ends their tasks, and waits until their sockets are closed.
#[derive(Default)]
pub(super) struct IoThreads {
    stop: CancellationToken,
    threads: Vec<JoinHandle<()>>,
    pub(super) runtimes: IoRuntimes,
}

/// The runtimes of the threads. A connection holds a reference to its runtime, so the references count the connections.
#[derive(Clone, Default)]
pub(crate) struct IoRuntimes(Vec<Arc<Handle>>);

impl IoThreads {
    /// Starts `count` threads, which log within the caller's span.
    pub(super) fn start(count: usize) -> io::Result<Self> {
        let mut started = Self::default();

        for _ in 0..count {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            started.runtimes.0.push(Arc::new(runtime.handle().clone()));

            let stop = started.stop.clone();
            let span = tracing::Span::current();
            let run = move || span.in_scope(|| runtime.block_on(stop.cancelled()));
            started.threads.push(std::thread::Builder::new().name("node-io".to_owned()).spawn(run)?);
        }

        Ok(started)
    }
}

impl Drop for IoThreads {
    fn drop(&mut self) {
        self.stop.cancel();

        for thread in self.threads.drain(..) {
            // A runtime catches the panics of its tasks, and the connection reports them.
            let _ = thread.join();
        }
    }
}

impl IoRuntimes {
    /// The runtime with the fewest connections. Keep it for as long as the connection lasts. `None` without I/O threads.
    pub(super) fn least_used(&self) -> Option<Arc<Handle>> {
        self.0.iter().min_by_key(|runtime| Arc::strong_count(runtime)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_connection_takes_the_thread_that_a_closed_one_has_left() {
        let threads = IoThreads::start(2).unwrap();
        let first = threads.runtimes.least_used().unwrap();
        let second = threads.runtimes.least_used().unwrap();
        assert!(!Arc::ptr_eq(&first, &second));

        drop(second);
        assert!(!Arc::ptr_eq(&first, &threads.runtimes.least_used().unwrap()));
    }

    #[test]
    fn tasks_end_with_their_threads() {
        let threads = IoThreads::start(1).unwrap();
        let socket = Arc::new(());
        let held = socket.clone();
        threads.runtimes.least_used().unwrap().spawn(async move {
            std::future::pending::<()>().await;
            drop(held);
        });

        drop(threads);
        assert_eq!(Arc::strong_count(&socket), 1);
    }
}
