//! The tasks of a server: their names, how they stop, and what follows a panic.
//!
//! tokio catches the panic of a task and runs the others. A broker without its reconciler would still answer health
//! checks. So on a [`ServerRuntime`], the panic of any task ends the process, unless the task is [`isolated`].

mod runtime;
#[cfg(test)]
mod tests;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use runtime::{PANIC_EXIT_CODE, ServerRuntime, isolated, named};

/// Spawns a task that is [`named`].
pub fn spawn<T: Send + 'static>(
    name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(named(name, task))
}

/// Tasks that stop together. If this is dropped, they keep running.
#[derive(Debug, Default)]
pub struct BackgroundTasks {
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl BackgroundTasks {
    /// Spawns a task that is [`named`].
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let task: runtime::Task<()> = Box::pin(task);
        self.tracker.spawn(named(name, self.stop.clone().run_until_cancelled_owned(task)));
    }

    /// Cancels each task where it waits. Returns when all of them are dropped.
    pub async fn stop(self) {
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}
