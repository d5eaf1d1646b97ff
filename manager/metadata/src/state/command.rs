//! The commands that change the metadata, and the responses to them.
//!
//! The log has the feature level that a command needs, and then the command in postcard.
//! `docs/internals/formats/metadata.md` says how to add one.

use bytes::Bytes;
use raft_core::{DiskId, GroupId, NodeId, ReplicaId, Term};
use raft_net::HostPort;
use serde::{Deserialize, Serialize};

use super::access::{AccessChange, Resource};
use super::assignments::AssignmentChange;
use super::configs::cluster::came_with_level_13;
use super::configs::level_14::needs_held_jobs;
use super::configs::{
    Author, ConfigChange, ConfigEdit, ConfigResource, ConfigValues, came_with_timelines, needs_wider_configs,
};
use super::demotion::Demotion;
use super::groups::{GroupChange, GroupRefused};
use super::level::FeatureLevel;
use super::listeners::ListenerAddresses;
use super::model::{BrokerState, ProducerIdBlock, TopicKind};
use super::names::{BrokerId, PartitionId, Rack, TopicId, TopicName, TopicRef};
use super::refused::{
    AccessRefused, AddPartitionsRefused, AllocateProducerIdsRefused, AlterSettingsRefused, BrokerRefused,
    CreateTopicRefused, DeleteTopicRefused, RaiseLevelRefused, RegisterBrokerRefused, ReplaceDiskRefused,
    SetReplicasRefused, TooOld,
};
use super::replicas::Replicas;
use super::settings::{SettingChange, SettingKey};

/// A change of the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Says which levels a manager knows. A manager sends this at every start.
    RegisterManager {
        /// Its node.
        manager: NodeId,
        /// The highest level that its program knows.
        knows: FeatureLevel,
    },
    /// Registers a broker. A broker sends this at every start.
    RegisterBroker(BrokerRegistration),
    /// Gives a broker an empty disk in place of the one that it is registered with. The old disk can never return.
    ReplaceDisk {
        /// The broker.
        broker: BrokerId,
        /// The disk that it is registered with.
        old: DiskId,
        /// The new disk.
        new: DiskId,
    },
    /// Says whether a broker takes new partitions.
    SetBrokerState {
        /// The broker.
        broker: BrokerId,
        /// Its new state.
        state: BrokerState,
    },
    /// Removes a broker that should hold no partition. Its disk can never return, so first wait until each group that
    /// it held has removed it.
    DecommissionBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// Gives a broker the next block of producer ids.
    AllocateProducerIds {
        /// The broker that gets the block.
        broker: BrokerId,
    },
    /// Creates a topic.
    CreateTopic {
        /// Its name.
        name: TopicName,
        /// Its id, which the proposer draws.
        id: TopicId,
        /// What it holds, and its settings.
        kind: TopicKind,
        /// The replicas of each partition. The proposer places them.
        partitions: Vec<Replicas>,
    },
    /// Deletes a topic and, permanently, the groups of its partitions.
    DeleteTopic {
        /// The topic to delete.
        topic: TopicRef,
    },
    /// Adds partitions to a topic.
    AddPartitions {
        /// The topic.
        topic: TopicId,
        /// The number of the first new partition: how many the topic has. So a repeated command adds nothing.
        first: PartitionId,
        /// The replicas of each new partition. The proposer places them.
        partitions: Vec<Replicas>,
    },
    /// Changes settings of a topic: all of them or, if one is refused, none.
    AlterSettings {
        /// The topic.
        topic: TopicId,
        /// The changes, in their order.
        changes: Vec<SettingChange>,
    },
    /// Says which brokers should hold a partition from now on. Its leader then changes the members of the group.
    SetReplicas {
        /// The group of the partition.
        group: GroupId,
        /// The epoch of the replicas that the proposer knows.
        epoch: u64,
        /// The brokers.
        replicas: Replicas,
    },
    /// Raises the feature level of the cluster. It never falls again.
    RaiseLevel {
        /// The new level.
        to: FeatureLevel,
        /// All voters of the managers' group. Other managers are forgotten.
        managers: Vec<NodeId>,
    },
    /// Changes users or their rights.
    ChangeAccess(AccessChange),
    /// Says that a broker follows the managers after a recovery, so it had no newer metadata: see [`super::LastRecovery`].
    ConfirmRecovery {
        /// The broker and its disk.
        broker: ReplicaId,
        /// The term of the recovery that it has applied.
        term: Term,
    },
    /// Changes configs of a topic or a broker: all of them or, if one is refused, none.
    AlterConfigs {
        /// Whose configs.
        resource: ConfigResource,
        /// The changes, in their order.
        changes: Vec<ConfigChange>,
    },
    /// Puts partitions on the brokers that a user has chosen.
    Assign(AssignmentChange),
    /// Changes a share group, or the configs of a group of any kind.
    ChangeGroup {
        /// The name of the group.
        name: String,
        /// What happens to it.
        change: GroupChange,
    },
    /// Says which cluster configs a broker has in its config file and its variables.
    ReportConfigFile {
        /// The broker.
        broker: BrokerId,
        /// All of them. They replace its last report.
        values: ConfigValues,
    },
    /// Begins a new timeline in the bucket, unless another command has already ended `parent`.
    BeginTimeline {
        /// The id of the current timeline.
        parent: u64,
        /// The id of the new timeline, which the proposer draws.
        id: u64,
    },
    /// Changes configs, and tells every node who asked for it. The state does not store the author.
    Authored {
        /// Who asked for the change.
        author: Author,
        /// The change, with the effect and the response of its own command.
        edit: ConfigEdit,
    },
    /// Begins, changes or ends the demotion of a broker. The response is a [`Response::SetBrokerState`].
    Demote {
        /// The broker.
        broker: BrokerId,
        /// The demotion that the proposer knows.
        before: Option<Demotion>,
        /// The new demotion.
        after: Option<Demotion>,
    },
    /// Replaces the advertised addresses of a broker's named listeners. The response is a [`Response::SetBrokerState`].
    AdvertiseListeners {
        /// The broker.
        broker: BrokerId,
        /// Its addresses.
        listeners: ListenerAddresses,
    },
    /// Sets or removes the mark of a broker whose syncs are slow. The response is a [`Response::SetBrokerState`].
    MarkSlowDisk {
        /// The broker.
        broker: BrokerId,
        /// Whether its disk is slow.
        is_slow: bool,
    },
}

/// What a broker says about itself at each start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    /// Its node and its disk.
    pub replica: ReplicaId,
    /// The address for Kafka clients.
    pub kafka: HostPort,
    /// The address for other nodes.
    pub peer: HostPort,
    /// Where it runs.
    pub rack: Option<Rack>,
    /// The highest level that its program knows.
    pub knows: FeatureLevel,
}

/// The result of a command. A refused command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The command needs a higher level than the cluster has.
    TooNew {
        /// The level that it needs.
        needs: FeatureLevel,
        /// The level of the cluster.
        level: FeatureLevel,
    },
    /// The response to [`Command::RegisterManager`].
    RegisterManager(Result<(), TooOld>),
    /// The response to [`Command::RegisterBroker`].
    RegisterBroker(Result<Registration, RegisterBrokerRefused>),
    /// The response to [`Command::ReplaceDisk`].
    ReplaceDisk(Result<(), ReplaceDiskRefused>),
    /// The response to [`Command::SetBrokerState`].
    SetBrokerState(Result<(), BrokerRefused>),
    /// The response to [`Command::DecommissionBroker`].
    DecommissionBroker(Result<(), BrokerRefused>),
    /// The response to [`Command::AllocateProducerIds`].
    AllocateProducerIds(Result<ProducerIdBlock, AllocateProducerIdsRefused>),
    /// The response to [`Command::CreateTopic`].
    CreateTopic(Result<TopicCreated, CreateTopicRefused>),
    /// The response to [`Command::DeleteTopic`].
    DeleteTopic(Result<TopicDeleted, DeleteTopicRefused>),
    /// The response to [`Command::AddPartitions`].
    AddPartitions(Result<NewGroups, AddPartitionsRefused>),
    /// The response to [`Command::AlterSettings`], [`Command::AlterConfigs`] and [`Command::ReportConfigFile`].
    AlterSettings(Result<(), AlterSettingsRefused>),
    /// The response to [`Command::SetReplicas`]: the new epoch.
    SetReplicas(Result<u64, SetReplicasRefused>),
    /// The response to [`Command::RaiseLevel`].
    RaiseLevel(Result<(), RaiseLevelRefused>),
    /// The response to [`Command::ChangeAccess`].
    ChangeAccess(Result<(), AccessRefused>),
    /// The response to [`Command::ConfirmRecovery`]. A confirmation that does not count is ignored.
    ConfirmRecovery,
    /// The response to [`Command::ChangeGroup`].
    ChangeGroup(Result<(), GroupRefused>),
    /// The response to [`Command::BeginTimeline`]. The metadata shows which timeline is current.
    BeginTimeline,
}

/// The effect of a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Registration {
    /// The broker was not registered before.
    New,
    /// The broker was registered, with other addresses, another rack or another version.
    Changed,
    /// The broker was registered, and nothing has changed.
    Unchanged,
}

/// The groups of new partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGroups {
    /// The group of the first new partition. The others have the same incarnation and the numbers after that one.
    pub first: GroupId,
    /// How many there are.
    pub count: u32,
}

impl NewGroups {
    /// The groups, in the order of the partitions.
    pub fn iter(self) -> impl Iterator<Item = GroupId> {
        let first = self.first;
        (0..self.count).map(move |n| GroupId::new(first.number().saturating_add(n), first.incarnation()))
    }
}

/// A topic that was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCreated {
    /// Its id.
    pub id: TopicId,
    /// The groups of its partitions.
    pub groups: NewGroups,
}

/// A topic that was deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDeleted {
    /// Its name.
    pub name: TopicName,
    /// Its id.
    pub id: TopicId,
    /// The number of its partitions.
    pub partitions: u32,
}

/// Why bytes from the log are no command for this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The command needs a higher level than the cluster has. All nodes refuse it, whether they know it or not.
    #[error("the command needs feature level {needs}, which the cluster does not have yet")]
    TooNew {
        /// The level that it needs.
        needs: FeatureLevel,
    },
    /// The bytes are not exactly one command that this program knows.
    #[error("this version does not support the command")]
    Unknown,
}

impl Command {
    /// What it does, in words, and the feature level that it needs. If a field got a value that level 1 does not have,
    /// such as a new setting, the command needs the level of that value.
    fn describe(&self) -> (&'static str, FeatureLevel) {
        const FIRST: FeatureLevel = FeatureLevel::FIRST;
        match self {
            Self::RegisterManager { .. } => ("register a manager", FIRST),
            Self::RegisterBroker(_) => ("register a broker", FIRST),
            Self::ReplaceDisk { .. } => ("replace a disk", FIRST),
            Self::SetBrokerState { .. } => ("change the state of a broker", FIRST),
            Self::DecommissionBroker { .. } => ("decommission a broker", FIRST),
            Self::AllocateProducerIds { .. } => ("allocate producer ids", FIRST),
            Self::CreateTopic { kind: TopicKind::Records(settings), .. } => {
                ("create a topic", settings.level())
            }
            Self::CreateTopic { kind: TopicKind::TransactionState, .. } => {
                ("use transactions", FeatureLevel::TRANSACTIONS)
            }
            Self::CreateTopic { .. } => ("create a topic", FIRST),
            Self::DeleteTopic { .. } => ("delete a topic", FIRST),
            Self::AddPartitions { .. } => ("add partitions", FIRST),
            Self::AlterSettings { .. } => ("change topic configs", FIRST),
            Self::Authored { author, edit } => {
                let (name, level) = Self::from(edit.clone()).describe();
                (name, level.max(author.level()))
            }
            Self::ChangeAccess(AccessChange::AddKey { .. } | AccessChange::RemoveKey { .. }) => {
                ("use access keys", FeatureLevel::ACCESS_KEYS)
            }
            Self::ChangeAccess(AccessChange::CopyRules { .. }) => {
                ("record copied ACLs", FeatureLevel::COPIED_ACLS)
            }
            Self::ChangeAccess(AccessChange::CloseNewCluster) => {
                ("close a new cluster", FeatureLevel::CLOSED_START)
            }
            Self::ChangeAccess(change) if change.has_long_name() => {
                ("use a user name above 255 bytes", FeatureLevel::LONG_NAMES)
            }
            Self::AlterConfigs { changes, .. }
            | Self::ChangeGroup { change: GroupChange::Configs(changes), .. }
                if changes.iter().any(ConfigChange::needs_safe_queues) =>
            {
                ("use these configs of queues", FeatureLevel::SAFE_QUEUES)
            }
            Self::AlterConfigs { changes, .. }
            | Self::ChangeGroup { change: GroupChange::Configs(changes), .. }
                if changes.iter().any(ConfigChange::needs_held_jobs) =>
            {
                ("hold failed jobs or use these configs of queues", FeatureLevel::HELD_JOBS)
            }
            Self::ReportConfigFile { values, .. }
                if values.iter().any(|(name, value)| needs_held_jobs(name, value)) =>
            {
                ("use these defaults of queues", FeatureLevel::HELD_JOBS)
            }
            Self::BeginTimeline { .. } => ("begin a timeline", FeatureLevel::TIMELINES),
            Self::MarkSlowDisk { .. } => ("mark a slow disk", FeatureLevel::SLOW_DISKS),
            Self::Demote { before, after, .. } if [before, after].contains(&&Some(Demotion::HangingDisk)) => {
                ("demote a broker whose disk hangs", FeatureLevel::SLOW_DISKS)
            }
            Self::Demote { .. } => ("demote a broker", FeatureLevel::MOVES),
            Self::AdvertiseListeners { .. } => ("advertise named listeners", FeatureLevel::LISTENERS),
            Self::ChangeAccess(AccessChange::Quotas(changes))
                if changes.iter().any(|change| !change.kind.has_effect()) =>
            {
                ("store quotas other than byte rates", FeatureLevel::LISTENERS)
            }
            Self::Assign(AssignmentChange::Unpin { .. }) => ("unpin a topic", FeatureLevel::MOVES),
            Self::AlterConfigs { resource: ConfigResource::Broker(_), changes }
                if changes.iter().any(|change| came_with_level_13(&change.name)) =>
            {
                ("use this cluster config", FeatureLevel::MOVES)
            }
            Self::ReportConfigFile { values, .. } if values.keys().any(|name| came_with_level_13(name)) => {
                ("use this cluster config", FeatureLevel::MOVES)
            }
            Self::AlterConfigs { changes, .. }
            | Self::ChangeGroup { change: GroupChange::Configs(changes), .. }
                if changes.iter().any(ConfigChange::needs_ordered_jobs) =>
            {
                ("order jobs by key or configure job ids", FeatureLevel::ORDERED_JOBS)
            }
            Self::AlterConfigs { changes, .. }
            | Self::ChangeGroup { change: GroupChange::Configs(changes), .. }
                if changes.iter().any(ConfigChange::needs_wider_configs) =>
            {
                ("use this config value", FeatureLevel::WIDER_CONFIGS)
            }
            Self::ReportConfigFile { values, .. }
                if values.iter().any(|(name, value)| needs_wider_configs(name, value)) =>
            {
                ("use this config value", FeatureLevel::WIDER_CONFIGS)
            }
            Self::AlterConfigs { changes, .. } if changes.iter().any(ConfigChange::needs_timelines) => {
                ("use this backup config", FeatureLevel::TIMELINES)
            }
            Self::ReportConfigFile { values, .. } if values.keys().any(|name| came_with_timelines(name)) => {
                ("use this backup config", FeatureLevel::TIMELINES)
            }
            Self::AlterConfigs { resource: ConfigResource::Broker(_), changes }
                if changes.iter().any(ConfigChange::is_of_cluster) =>
            {
                ("change cluster configs", FeatureLevel::CLUSTER_CONFIGS)
            }
            Self::ReportConfigFile { .. } => ("change cluster configs", FeatureLevel::CLUSTER_CONFIGS),
            Self::ChangeGroup { change: GroupChange::Configs(changes), .. }
                if changes.iter().any(ConfigChange::needs_queues) =>
            {
                ("limit fetches or use jitter", FeatureLevel::QUEUES)
            }
            Self::AlterConfigs { changes, .. }
            | Self::ChangeGroup { change: GroupChange::Configs(changes), .. }
                if changes.iter().any(ConfigChange::sets_delay) =>
            {
                ("delay the records of share groups", FeatureLevel::DELAYS)
            }
            Self::AlterConfigs { .. } => ("change configs", FeatureLevel::KAFKA_PARITY),
            Self::SetReplicas { .. } => ("move a partition", FIRST),
            Self::RaiseLevel { .. } => ("raise the feature level", FIRST),
            Self::ChangeAccess(
                AccessChange::Password { credential: Some(credential), .. }
                | AccessChange::OrdinaryPassword { credential: Some(credential), .. },
            ) if credential.level() > FeatureLevel::ACCESS => {
                ("use a salt of this length", credential.level())
            }
            Self::ChangeAccess(AccessChange::OrdinaryPassword { .. }) => {
                ("change a password", FeatureLevel::ORDINARY_PASSWORD)
            }
            Self::Assign(_) => ("assign replicas", FeatureLevel::KAFKA_PARITY),
            Self::ChangeAccess(AccessChange::Rules { add, remove })
                if add
                    .iter()
                    .chain(remove)
                    .any(|acl| matches!(acl.resource, Resource::TransactionalId(_))) =>
            {
                ("change ACLs for transactional ids", FeatureLevel::TRANSACTIONS)
            }
            Self::ChangeAccess(_) => ("change users, ACLs or quotas", FeatureLevel::ACCESS),
            Self::ConfirmRecovery { .. } => ("confirm a recovery", FeatureLevel::RECOVERY),
            Self::ChangeGroup { change: GroupChange::Configs(_), .. } => {
                ("change the configs of a group", FeatureLevel::SHARE_GROUPS)
            }
            Self::ChangeGroup { change: GroupChange::Expire(_), .. } => {
                ("expire a share group", FeatureLevel::CLUSTER_CONFIGS)
            }
            Self::ChangeGroup { .. } => ("use share groups", FeatureLevel::SHARE_GROUPS),
        }
    }

    /// What it does, in words: "create a topic".
    pub fn name(&self) -> &'static str {
        self.describe().0
    }

    /// The feature level that it needs.
    pub fn level(&self) -> FeatureLevel {
        self.describe().1
    }

    /// The feature level at which it has its whole effect. A topic that becomes `compact` before level 6 is held.
    pub(crate) fn preferred_level(&self) -> FeatureLevel {
        let may_compact = match self {
            Self::CreateTopic { kind: TopicKind::Records(configs), .. } => configs.compacts(),
            Self::AlterSettings { changes, .. } => {
                changes.iter().any(|it| it.key() == SettingKey::CleanupPolicy)
            }
            Self::AlterConfigs { changes, .. } => changes.iter().any(ConfigChange::is_of_policy),
            _ => false,
        };
        if may_compact { self.level().max(FeatureLevel::COMPACTION) } else { self.level() }
    }

    /// The bytes for the log.
    pub fn encode(&self) -> Bytes {
        to_bytes(&(self.level(), self))
    }

    /// Decodes a command from the log of a cluster with this feature level.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub fn decode(bytes: &[u8], level: FeatureLevel) -> Result<Self, CommandError> {
        let (needs, command): (FeatureLevel, _) =
            postcard::take_from_bytes(bytes).map_err(|_| CommandError::Unknown)?;
        if needs > level {
            return Err(CommandError::TooNew { needs });
        }
        from_bytes(command).ok_or(CommandError::Unknown)
    }
}

impl Response {
    /// The bytes to send.
    pub fn encode(&self) -> Bytes {
        to_bytes(self)
    }

    /// Decodes a response. `None` if the bytes are not exactly one response that this version knows.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        from_bytes(bytes)
    }
}

/// Encodes a value with postcard. That fails only for sequences of unknown length, which no type here has, or when the
/// output is full, and this output grows.
pub(crate) fn to_bytes<T: Serialize>(value: &T) -> Bytes {
    Bytes::from(postcard::to_allocvec(value).expect("values of known length always encode into memory"))
}

/// Decodes exactly one value; bytes left over are an error. Postcard does not trust a declared length, so it allocates
/// little before it has read the elements.
pub(crate) fn from_bytes<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Some(value),
        _ => None,
    }
}

impl From<ConfigEdit> for Command {
    fn from(edit: ConfigEdit) -> Self {
        match edit {
            ConfigEdit::Resource(resource, changes) => Self::AlterConfigs { resource, changes },
            ConfigEdit::Group(name, changes) => {
                Self::ChangeGroup { name, change: GroupChange::Configs(changes) }
            }
            ConfigEdit::File(broker, values) => Self::ReportConfigFile { broker, values },
        }
    }
}

impl Command {
    /// The change of configs that this command makes, if it is such a command.
    pub fn config_edit(&self) -> Option<ConfigEdit> {
        match self {
            Self::AlterConfigs { resource, changes } => {
                Some(ConfigEdit::Resource(*resource, changes.clone()))
            }
            Self::ChangeGroup { name, change: GroupChange::Configs(changes) } => {
                Some(ConfigEdit::Group(name.clone(), changes.clone()))
            }
            Self::ReportConfigFile { broker, values } => Some(ConfigEdit::File(*broker, values.clone())),
            Self::Authored { edit, .. } => Some(edit.clone()),
            _ => None,
        }
    }
}
