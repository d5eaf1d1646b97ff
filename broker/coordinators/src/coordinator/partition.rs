//! Runs the coordinator of one partition of an internal topic, whenever this broker leads that partition.

use core::convert::Infallible;
use parking_lot::Mutex;
use std::sync::Arc;

use broker_core::partition::PartitionReader;
use broker_core::service::Leadership;
use raft_core::GroupId;
use raft_net::NodeHandle;

use super::contract::Coordinator;
use super::error::CoordinatorError;
use super::log::RaftLog;
use super::machine::StoreReader;
use super::runtime::Runtime;

/// This broker's replica of a partition of an internal topic.
pub struct CoordinatorPartition<C: Coordinator> {
    log: RaftLog,
    reader: StoreReader<C::Store>,
    records: PartitionReader,
    running: Mutex<Option<Runtime<C>>>,
}

impl<C: Coordinator> CoordinatorPartition<C> {
    /// Starts a coordinator whenever this replica becomes the leader, until the Raft group is closed.
    ///
    /// `background` makes the work that needs I/O, such as reading the metadata. It runs beside each coordinator, and is
    /// dropped when the leadership ends.
    pub fn start<F: Future<Output = Infallible> + Send + 'static>(
        handle: NodeHandle,
        group: GroupId,
        reader: StoreReader<C::Store>,
        settings: C::Settings,
        background: impl FnMut(Runtime<C>, StoreReader<C::Store>) -> F + Send + 'static,
    ) -> Arc<Self> {
        let records = PartitionReader::without_records(reader.leadership());
        let partition =
            Arc::new(Self { log: RaftLog { handle, group }, reader, records, running: Mutex::new(None) });
        tokio::spawn(partition.clone().run(settings, background));
        partition
    }

    /// The coordinator, if this broker leads the partition.
    ///
    /// # Errors
    /// [`CoordinatorError::NotCoordinator`], and [`CoordinatorError::Loading`] for a moment after an election.
    pub fn runtime(&self) -> Result<Runtime<C>, CoordinatorError> {
        if !self.log.is_active() {
            return Err(CoordinatorError::NotCoordinator);
        }
        let leadership = *self.reader.leadership().borrow();
        match &*self.running.lock() {
            Some(runtime) if leadership == Leadership::Serving(runtime.epoch()) => Ok(runtime.clone()),
            _ => Err(CoordinatorError::not_running(leadership)),
        }
    }

    /// Reads the store, with every change that was answered before this call.
    ///
    /// # Errors
    /// Those of [`runtime`](Self::runtime), and [`CoordinatorError::NotCoordinator`] if no majority confirms in time that
    /// this broker still leads. The client then looks for the coordinator again. Java's gives up after other errors.
    pub async fn read<T>(&self, read: impl FnOnce(&C::Store) -> T) -> Result<T, CoordinatorError> {
        self.runtime()?;
        if !self.log.read_barrier().await {
            return Err(CoordinatorError::NotCoordinator);
        }
        Ok(self.reader.read(read))
    }

    /// Reads what this replica has applied, which may be out of date.
    pub fn read_local<T>(&self, read: impl FnOnce(&C::Store) -> T) -> T {
        self.reader.read(read)
    }

    /// What consumers see of it: a partition without records.
    pub fn records(&self) -> PartitionReader {
        self.records.clone()
    }

    /// Answers all requests that wait, so that their clients look for another broker.
    pub fn resign(&self) {
        if let Some(runtime) = &*self.running.lock() {
            runtime.resign();
        }
    }

    async fn run<F: Future<Output = Infallible>>(
        self: Arc<Self>,
        settings: C::Settings,
        mut background: impl FnMut(Runtime<C>, StoreReader<C::Store>) -> F,
    ) {
        let mut leadership = self.reader.leadership();
        loop {
            let now = *leadership.borrow_and_update();
            if let Leadership::Serving(epoch) = now {
                let runtime = self
                    .reader
                    .read(|store| Runtime::<C>::start(settings.clone(), epoch, store, self.log.clone()));
                *self.running.lock() = Some(runtime.clone());
                let is_closed = tokio::select! {
                    later = leadership.wait_for(|later| *later != now) => later.is_err(),
                    never = background(runtime.clone(), self.reader.clone()) => match never {},
                };
                *self.running.lock() = None;
                runtime.resign();
                if is_closed {
                    return;
                }
            } else if leadership.changed().await.is_err() {
                return;
            }
        }
    }
}
