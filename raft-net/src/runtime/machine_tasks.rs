//! The runtime for the tasks that typed machines spawn. On the node's own one, a task that blocks would stop all groups.

use tokio::runtime::{Builder, Handle, Runtime};

/// It begins with the first typed machine, and its tasks end with the node.
#[derive(Default)]
pub(super) struct MachineTasks(Option<Runtime>);

impl MachineTasks {
    /// `None` if the system starts no thread.
    pub(super) fn handle(&mut self) -> Option<Handle> {
        if self.0.is_none() {
            let runtime = Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("machine-tasks")
                .enable_all()
                .build();
            self.0 = runtime
                .inspect_err(|error| tracing::warn!(%error, "cannot start a thread for state machine tasks"))
                .ok();
        }
        self.0.as_ref().map(|runtime| runtime.handle().clone())
    }
}

impl Drop for MachineTasks {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
