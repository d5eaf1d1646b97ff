//! The configs of topics, brokers and groups, as a service.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::service::{ConfigTarget, Configs, Intent, TopicConfigs, TopicError};
use manager_metadata::client::RequestError;
use manager_metadata::configs::cluster::defaults::batch_limit_warning;
use manager_metadata::configs::{
    Author, BrokerConfigs, ClusterConfigs, ConfigChange, ConfigOperation, ConfigResource,
};
use manager_metadata::groups::{GroupChange, GroupSettings};
use manager_metadata::{ManagerClient, Metadata};
use raft_core::NodeId;
use tokio::time::Instant;

use super::topic_errors::{read_error, request_error, settings_error};
use super::{ClusterBackend, topic_rules};

#[async_trait]
impl Configs for ClusterBackend {
    fn topic_configs(&self, topic: &str) -> Option<TopicConfigs> {
        let metadata = self.metadata();
        let topic = metadata.topic(topic)?;
        Some(TopicConfigs {
            set: metadata.topic_configs(topic).clone(),
            replicas: topic.partitions.first().map_or(1, |partition| partition.replicas.as_slice().len()),
            is_internal: topic.kind.is_internal(),
        })
    }

    fn broker_configs(&self, broker: Option<NodeId>) -> BrokerConfigs {
        self.metadata().dynamic_configs().of_broker(broker)
    }

    fn cluster_configs(&self) -> Arc<ClusterConfigs> {
        self.metadata().cluster_configs().clone()
    }

    fn group_settings(&self, group: &str) -> GroupSettings {
        self.metadata().group_settings(group).cloned().unwrap_or_default()
    }

    fn configured_groups(&self) -> Vec<String> {
        self.metadata().configured_groups().map(str::to_owned).collect()
    }

    async fn alter_configs(
        &self,
        target: ConfigTarget,
        mut changes: Vec<ConfigChange>,
        author: Author,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        let deadline = Instant::now() + timeout;
        let _turn = self.topic_changes.turn().await;
        let authored = self.client.on_behalf_of(author.clone());
        let client = || authored.with_timeout(deadline.saturating_duration_since(Instant::now()));
        let metadata = client().read_current().await.map_err(|error| read_error(&error))?;
        for change in &changes {
            change.value().map_or(Ok(()), |value| metadata.check_config_level(&change.name, value))?;
        }

        let is_replacement = matches!(target, ConfigTarget::WholeTopic(_));
        let (resource, name, is_same) = match target {
            ConfigTarget::Topic(name) | ConfigTarget::WholeTopic(name) => {
                let name = name.to_string();
                let topic = metadata.topic(&name).ok_or_else(|| TopicError::Absent { name: name.clone() })?;
                let before = metadata.topic_configs(topic);
                let after = before.altered_later(&changes)?;
                topic_rules::check_move_tasks(before, &after, &author)?;
                if !before.is_tiered() {
                    metadata.check_bucket(&after)?;
                }
                topic
                    .partitions
                    .iter()
                    .try_for_each(|partition| after.check_majority(&partition.replicas))?;
                // A replacement names every config, so a policy that it repeats must not end a hold.
                if is_replacement
                    && (before.compacts(), before.deletes()) == (after.compacts(), after.deletes())
                    && metadata.is_held(topic.id)
                {
                    changes.retain(|change| !change.is_of_policy());
                }
                let ends_hold = metadata.is_held(topic.id) && changes.iter().any(ConfigChange::is_of_policy);
                (ConfigResource::Topic(topic.id), name, after == *before && !ends_hold)
            }
            ConfigTarget::Broker(broker) => {
                changes = metadata.broker_changes(broker, changes)?;
                let of_cluster: Vec<_> =
                    changes.iter().filter(|change| change.is_of_cluster()).cloned().collect();
                let present = metadata.cluster_configs();
                if !metadata.access().may_configure(&author, present, &present.altered(broker, &of_cluster)?)
                {
                    return Err(TopicError::NotSuperuser);
                }

                let name = broker.map_or_else(|| "all brokers".to_owned(), |id| format!("broker {id}"));
                (ConfigResource::Broker(broker), name, changes.is_empty())
            }
            ConfigTarget::Group(name) => {
                alter_group(&client(), &metadata, &name, changes, &author, intent).await?;
                if intent == Intent::Do {
                    self.note_share_use(&name);
                }
                return Ok(());
            }
        };
        // MirrorMaker 2 repeats the configs of all topics every ten minutes, which need not enter the log.
        if intent == Intent::Validate || is_same {
            return Ok(());
        }
        let listed = changes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let warning = changes.iter().find_map(|change| match &change.operation {
            ConfigOperation::Set(value) => batch_limit_warning(&change.name, value),
            _ => None,
        });
        let altered = client().alter_configs(resource, changes).await;
        altered.map_err(|error| settings_error(&name, timeout, error))?;
        tracing::info!(of = %name, changes = %listed, by = %author, "change configs");
        if let Some(warning) = warning {
            tracing::warn!(of = %name, "change configs: {warning}");
        }
        Ok(())
    }
}

/// Changes the configs of a group. `metadata` is current.
async fn alter_group(
    client: &ManagerClient,
    metadata: &Metadata,
    name: &str,
    changes: Vec<ConfigChange>,
    author: &Author,
    intent: Intent,
) -> Result<(), TopicError> {
    let failed = |error| match error {
        RequestError::Refused(refused) => TopicError::from(refused),
        other => request_error(other, client.timeout()),
    };
    let before = metadata.group_settings(name).cloned().unwrap_or_default();
    let is_same = before.altered(&changes)? == before;
    let listed = changes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let change = GroupChange::Configs(changes);
    metadata.check_group_change(name, &change)?;
    if intent == Intent::Do && !is_same {
        client.change_group(name, change).await.map_err(failed)?;
        tracing::info!(group = ?name, changes = %listed, by = %author, "change configs");
    }
    Ok(())
}
