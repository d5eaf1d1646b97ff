//! How commands change the metadata.
//!
//! Each function checks everything before it changes anything, so a refused command has no effect.

mod access;
mod assignments;
mod configs;
mod groups;
mod nodes;
mod topics;

use raft_core::LogIndex;

use super::PRODUCER_IDS_PER_BLOCK;
use super::command::{Command, CommandError, Response};
use super::level::FeatureLevel;
use super::metadata::Metadata;
use super::model::ProducerIdBlock;
use super::names::BrokerId;
use super::refused::AllocateProducerIdsRefused;

/// A newer version wrote this entry of the log, and this program cannot read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a newer version wrote this change of the cluster's metadata")]
pub struct Unreadable;

impl Metadata {
    /// Applies a command as the log holds it. See [`Metadata::apply`].
    ///
    /// # Errors
    /// If this program does not know the command, or the feature level that it leads to. Nothing has changed then.
    pub fn apply_encoded(&mut self, at: LogIndex, command: &[u8]) -> Result<Response, Unreadable> {
        let level = self.level;
        let command = match Command::decode(command, level) {
            Ok(command) => command,
            Err(CommandError::TooNew { needs }) => return Ok(Response::TooNew { needs, level }),
            Err(CommandError::Unknown) => return Err(Unreadable),
        };
        let mut next = self.clone();
        let response = next.apply(at, command);
        if next.level > FeatureLevel::NEWEST {
            return Err(Unreadable);
        }
        *self = next;
        Ok(response)
    }

    /// Applies a committed command, which is the entry at index `at`. If it changes anything, [`Metadata::changed_at`]
    /// becomes `at`.
    pub fn apply(&mut self, at: LogIndex, command: Command) -> Response {
        match command {
            Command::RegisterManager { manager, knows } => {
                Response::RegisterManager(self.register_manager(at, manager, knows))
            }
            Command::RegisterBroker(registration) => {
                Response::RegisterBroker(self.register_broker(at, registration))
            }
            Command::ReplaceDisk { broker, old, new } => {
                Response::ReplaceDisk(self.replace_disk(at, broker, old, new))
            }
            Command::SetBrokerState { broker, state } => {
                Response::SetBrokerState(self.set_broker_state(at, broker, state))
            }
            Command::DecommissionBroker { broker } => {
                Response::DecommissionBroker(self.decommission_broker(at, broker))
            }
            Command::AllocateProducerIds { broker } => {
                Response::AllocateProducerIds(self.allocate_producer_ids(at, broker))
            }
            Command::CreateTopic { name, id, kind, partitions } => {
                Response::CreateTopic(self.create_topic(at, name, id, kind, partitions))
            }
            Command::DeleteTopic { topic } => Response::DeleteTopic(self.delete_topic(at, topic)),
            Command::AddPartitions { topic, first, partitions } => {
                Response::AddPartitions(self.add_partitions(at, topic, first, partitions))
            }
            Command::AlterSettings { topic, changes } => {
                Response::AlterSettings(self.alter_settings(at, topic, changes))
            }
            Command::AlterConfigs { resource, changes } => {
                Response::AlterSettings(self.alter_configs(at, resource, &changes))
            }
            Command::ReportConfigFile { broker, values } => {
                Response::AlterSettings(self.report_config_file(at, broker, &values))
            }
            Command::SetReplicas { group, epoch, replicas } => {
                Response::SetReplicas(self.begin_move(at, group, epoch, replicas))
            }
            Command::RaiseLevel { to, managers } => Response::RaiseLevel(self.raise_level(at, to, &managers)),
            Command::Assign(change) => self.assign(at, change),
            Command::ChangeAccess(change) => Response::ChangeAccess(self.change_access(at, change)),
            Command::ChangeGroup { name, change } => {
                Response::ChangeGroup(self.change_group(at, &name, change))
            }
            Command::ConfirmRecovery { broker, term } => {
                self.confirm_recovery(at, broker, term);
                Response::ConfirmRecovery
            }
            Command::Authored { edit, .. } => self.apply(at, edit.into()),
            Command::BeginTimeline { parent, id } => {
                self.begin_timeline(at, parent, id);
                Response::BeginTimeline
            }
            Command::Demote { broker, before, after } => {
                Response::SetBrokerState(self.demote(at, broker, before, after))
            }
            Command::MarkSlowDisk { broker, is_slow } => {
                Response::SetBrokerState(self.mark_slow_disk(at, broker, is_slow))
            }
            Command::AdvertiseListeners { broker, listeners } => {
                Response::SetBrokerState(self.advertise_listeners(at, broker, listeners))
            }
        }
    }

    fn allocate_producer_ids(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
    ) -> Result<ProducerIdBlock, AllocateProducerIdsRefused> {
        if self.broker(broker).is_none() {
            return Err(AllocateProducerIdsRefused::UnknownBroker { broker });
        }
        let first = self.next_producer_id;
        let Some(next) = first.checked_add(PRODUCER_IDS_PER_BLOCK as i64) else {
            return Err(AllocateProducerIdsRefused::Exhausted);
        };
        self.next_producer_id = next;
        self.changed_at = at;
        Ok(ProducerIdBlock { first })
    }
}
