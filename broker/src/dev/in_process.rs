//! A whole cluster in one process, for tests.
//!
//! The nodes share only the process, and therefore cannot crash one by one. [`DevCluster::stop_broker`] comes closest to
//! it.

use broker_server::Broker;
use manager::serve::Manager;
use raft_core::NodeId;
use tokio::time::timeout;

use super::node::{NodeOptions, connected_to, start_broker};
use super::{DevConfig, DevError, MANAGERS, READY_WITHIN};

/// A cluster in this process.
pub struct DevCluster {
    config: DevConfig,
    managers: Vec<Manager>,
    /// `None` for a stopped broker.
    brokers: Vec<Option<Broker>>,
}

impl DevCluster {
    /// Starts a cluster and waits until all its brokers serve Kafka clients.
    ///
    /// # Errors
    /// See [`DevError`]. Nodes that had started are stopped again.
    pub async fn start(config: DevConfig) -> Result<Self, DevError> {
        let mut cluster = Self::start_managers(config).await?;
        match cluster.start_brokers().await {
            Ok(()) => Ok(cluster),
            Err(error) => {
                cluster.stop().await;
                Err(error)
            }
        }
    }

    /// Starts the managers only. [`DevCluster::start_broker`] starts a broker.
    ///
    /// # Errors
    /// See [`DevError`]. Nodes that had started are stopped again.
    pub async fn start_managers(config: DevConfig) -> Result<Self, DevError> {
        config.check().await?;
        let brokers = config.ports.brokers.iter().map(|_| None).collect();
        let mut cluster = Self { config, managers: Vec::new(), brokers };
        for position in 0..MANAGERS {
            if let Err(error) = cluster.start_manager(position).await {
                cluster.stop().await;
                return Err(error);
            }
        }
        Ok(cluster)
    }

    async fn start_manager(&mut self, position: usize) -> Result<(), DevError> {
        let config = self.config.manager(position)?;
        let id = config.id.as_u64();
        let manager = manager::serve::run(config).await.map_err(|why| DevError::Manager { id, why })?;
        self.managers.push(manager);
        Ok(())
    }

    async fn start_brokers(&mut self) -> Result<(), DevError> {
        for position in 0..self.brokers.len() {
            let broker = start_broker(&self.config, position, NodeOptions::default()).await?;
            self.brokers[position] = Some(broker);
        }
        self.wait_ready().await
    }

    async fn wait_ready(&self) -> Result<(), DevError> {
        timeout(READY_WITHIN, self.ready()).await.unwrap_or(Err(DevError::NotReady(READY_WITHIN)))
    }

    /// Waits until each running broker serves clients and is connected to the other running ones.
    async fn ready(&self) -> Result<(), DevError> {
        let running: Vec<&Broker> = self.brokers.iter().flatten().collect();
        let all: Vec<NodeId> = running.iter().map(|broker| broker.handle().id()).collect();
        for broker in running {
            broker.serving().await?;
            connected_to(broker.handle(), &all).await;
        }
        Ok(())
    }

    /// The broker at this position, from 0. `None` if it is stopped.
    pub fn broker(&self, position: usize) -> Option<&Broker> {
        self.brokers.get(position)?.as_ref()
    }

    /// The manager at this position, 0 to 2.
    pub fn manager(&self, position: usize) -> Option<&Manager> {
        self.managers.get(position)
    }

    /// Stops one broker; the others continue. Does nothing if it is already stopped.
    pub async fn stop_broker(&mut self, position: usize) {
        if let Some(broker) = self.brokers.get_mut(position).and_then(Option::take) {
            broker.stop().await;
        }
    }

    /// Starts a stopped broker with the data it has, and waits until it serves clients. Does nothing if it is running.
    ///
    /// # Errors
    /// See [`DevError`].
    pub async fn start_broker(&mut self, position: usize) -> Result<(), DevError> {
        if position < self.brokers.len() && self.brokers[position].is_none() {
            let broker = start_broker(&self.config, position, NodeOptions::default()).await?;
            self.brokers[position] = Some(broker);
            return self.wait_ready().await;
        }
        Ok(())
    }

    /// Stops all nodes. Brokers first, so that they still reach the managers while they answer their last requests.
    pub async fn stop(self) {
        for broker in self.brokers.into_iter().flatten() {
            broker.stop().await;
        }
        for manager in self.managers {
            manager.stop().await;
        }
    }
}
