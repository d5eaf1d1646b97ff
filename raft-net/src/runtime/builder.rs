//! Starting a node with options that [`NodeConfig`] does not have.

use raft_core::GroupId;

use crate::address::HostPort;
use crate::disk_machine::DiskMachine;
use crate::machine::LogMachine;
use crate::node::Limits;
use crate::runtime::config::{NodeConfig, StartError};
use crate::runtime::disk::DiskHooks;
use crate::runtime::disk_group::DiskGroup;
use crate::runtime::group::Group;
use crate::runtime::handle::NodeHandle;
use crate::runtime::member::Member;
use crate::state_machine::StateMachine;

/// Starts a node with further options.
///
/// ```
/// # #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// # struct Stock;
/// # impl raft_net::StateMachine for Stock {
/// #     type Command = ();
/// #     type Answer = ();
/// #     fn apply(&mut self, _: raft_core::LogId, (): ()) {}
/// # }
/// # async fn run(config: raft_net::NodeConfig) -> Result<(), raft_net::StartError> {
/// let (node, stock) = raft_net::NodeBuilder::new(config).snapshot_interval(1 << 20).start(Stock).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use = "a builder does nothing until it starts the node"]
pub struct NodeBuilder {
    pub(super) config: NodeConfig,
    pub(super) disk: DiskHooks,
    pub(super) limits: Limits,
    pub(super) advertised: Option<HostPort>,
    pub(super) has_address_book: bool,
    pub(super) may_join_late: bool,
}

impl std::fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeBuilder").field("config", &self.config).finish_non_exhaustive()
    }
}

impl NodeBuilder {
    /// With the options of [`start`](crate::start).
    pub fn new(config: NodeConfig) -> Self {
        Self {
            config,
            disk: DiskHooks::default(),
            limits: Limits::default(),
            advertised: None,
            has_address_book: true,
            may_join_late: false,
        }
    }

    /// The bytes of log between two snapshots of a group, which keeps up to twice as much log. An entry counts 64 bytes beside
    /// its content. A state in memory that is larger waits for as much log as it has bytes. Default 16 MiB.
    pub fn snapshot_interval(mut self, bytes: u64) -> Self {
        self.limits.snapshot_interval = bytes.max(1);
        self
    }

    /// The size of the largest command or record batch. Default 15 MiB. It is lowered to what an entry of the log holds
    /// ([`raft_wal::Options::max_entry_bytes`]), and to just below 16 MiB.
    pub fn max_command_bytes(mut self, bytes: usize) -> Self {
        self.limits.command_bytes = bytes;
        self
    }

    /// The size of each of three queues: commands and batches that wait for the node, frames from other nodes that do so, and
    /// entries that wait for the disk. Default 64 MiB, at least 1 MiB, at most 1 GiB. Each queue also takes one larger item.
    /// Nodes may differ in this. [`raft_wal::Options::tail_cache_bytes`] sizes the cache of the log.
    pub fn queue_bytes(mut self, bytes: usize) -> Self {
        self.limits.unwritten_bytes = bytes.clamp(1 << 20, 1 << 30);
        self
    }

    /// Another disk, or another reaction to its failure than to end the process.
    pub fn disk(mut self, disk: DiskHooks) -> Self {
        self.disk = disk;
        self
    }

    /// The address at which other nodes reach this one, for example through a NAT.
    ///
    /// By default a founder advertises its address in [`NodeConfig::founders`], and any other node the one that it listens on.
    /// If it listens on all interfaces, that is the IP address of its first connection.
    pub fn advertised_address(mut self, address: HostPort) -> Self {
        self.advertised = Some(address);
        self
    }

    /// Whether the node stores the addresses of all nodes, shares them, and connects to each of them. Default `true`.
    ///
    /// Turn it off in a program that has a registry of its own, or more than about a hundred nodes. The node then connects only
    /// to the founders, and to those that you name with [`NodeHandle::add_peer`].
    pub fn address_book(mut self, is_on: bool) -> Self {
        self.has_address_book = is_on;
        self
    }

    /// Whether a founder with an empty disk joins a cluster that was formed without it. Default `false`: it waits, and logs why.
    ///
    /// With this, the list of founders may grow. The new founder has no vote until [`NodeHandle::add_voter`].
    pub fn join_late(mut self, is_on: bool) -> Self {
        self.may_join_late = is_on;
        self
    }

    /// See [`start`](crate::start).
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start<M: StateMachine>(self, state: M) -> Result<(NodeHandle, Group<M>), StartError> {
        let (machine, schema, finish) = Group::prepare(state);
        let (node, recovered) = super::spawn(self, machine, Some(schema)).await?;
        Ok((node.clone(), finish(Member::new(node, GroupId::ROOT, None, recovered))))
    }

    /// See [`start_on_disk`](crate::start_on_disk).
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_on_disk<M: DiskMachine>(
        self,
        machine: M,
    ) -> Result<(NodeHandle, DiskGroup<M>), StartError> {
        let (machine, schema, finish) = DiskGroup::prepare(machine);
        let (node, recovered) = super::spawn(self, machine, Some(schema)).await?;
        Ok((node.clone(), finish(Member::new(node, GroupId::ROOT, None, recovered))))
    }

    /// See [`start_log_machine`](crate::start_log_machine).
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_log_machine(self, root: Box<dyn LogMachine>) -> Result<NodeHandle, StartError> {
        Ok(super::spawn(self, root, None).await?.0)
    }
}
