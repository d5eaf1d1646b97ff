//! Changes of the configs of topics, brokers and the cluster.

use std::sync::{Arc, LazyLock};

use raft_core::LogIndex;

use crate::state::access::{Policy, PrincipalRules};
use crate::state::configs::cluster::access::PRINCIPAL_MAPPING_RULES;
use crate::state::configs::cluster::bucket::BUCKET_ID;
use crate::state::configs::cluster::came_with_level_13;
use crate::state::configs::group_table::{GROUP_CONFIGS, OF_LEVEL_15};
use crate::state::configs::level_14::{check_below_level_14, needs_held_jobs};
use crate::state::configs::table::{self, REMOTE_STORAGE_ENABLE};
use crate::state::configs::{
    ClusterConfigs, ConfigChange, ConfigDef, ConfigOperation, ConfigResource, ConfigValues, DynamicConfigs,
    needs_wider_configs,
};
use crate::state::internal::InternalTopic;
use crate::state::{
    AlterSettingsRefused, BrokerId, FeatureLevel, Metadata, SettingError, Topic, TopicKind, TopicSettings,
};

impl Metadata {
    /// The configs that were set for brokers and for `__consumer_offsets`.
    pub fn dynamic_configs(&self) -> &Arc<DynamicConfigs> {
        &self.dynamic_configs
    }

    /// The cluster configs that were set.
    pub fn cluster_configs(&self) -> &Arc<ClusterConfigs> {
        &self.cluster_configs
    }

    /// The value of a cluster config, unless it has its default.
    pub fn cluster_config(&self, config: &ConfigDef) -> Option<&str> {
        self.cluster_configs.get(config.name)
    }

    /// The value of a numeric cluster config, or its default.
    pub fn cluster_number(&self, config: &ConfigDef) -> i64 {
        config.number(self.cluster_config(config))
    }

    /// The changes among these that have an effect on the configs of a broker or, with `None`, of all. So a request that
    /// deletes cluster configs which were never set needs no higher feature level.
    ///
    /// # Errors
    /// If the changes would be refused.
    pub fn broker_changes(
        &self,
        broker: Option<BrokerId>,
        mut changes: Vec<ConfigChange>,
    ) -> Result<Vec<ConfigChange>, SettingError> {
        let (of_cluster, of_broker) = split(&changes);
        let (before, cluster) = (self.dynamic_configs.of_broker(broker), &*self.cluster_configs);
        let (keeps_cluster, keeps_broker) =
            (cluster.altered(broker, &of_cluster)? == *cluster, before.altered(&of_broker)? == before);
        changes.retain(|change| if change.is_of_cluster() { !keeps_cluster } else { !keeps_broker });
        if self.level < FeatureLevel::TIMELINES {
            changes
                .retain(|change| !(change.needs_timelines() && change.operation == ConfigOperation::Delete));
        }
        Ok(changes)
    }

    /// The part of a broker's config file that the cluster's feature level can store. A config whose value has to wait
    /// for a higher level keeps the value that the broker has reported before.
    pub fn storable_file(&self, broker: BrokerId, values: &ConfigValues) -> ConfigValues {
        if self.level >= FeatureLevel::HELD_JOBS {
            return values.clone();
        }

        let reported = self.cluster_configs.file_of(broker);
        let storable = values.iter().filter_map(|(name, value)| {
            let must_wait = needs_held_jobs(name, value)
                || self.level < FeatureLevel::MOVES && came_with_level_13(name)
                || self.level < FeatureLevel::WIDER_CONFIGS && needs_wider_configs(name, value);
            let value = if must_wait { reported.get(name)? } else { value };
            Some((name.clone(), value.clone()))
        });
        // An earlier bound can contradict a new one. The whole file then waits.
        ClusterConfigs::check_file(&storable.collect()).unwrap_or(reported)
    }

    /// Refuses the attempts, the locks and the `sqs.*` configs that need a higher feature level. The managers would
    /// refuse them too, but neither in a validation nor with the name of the config.
    ///
    /// # Errors
    /// [`SettingError::InvalidValue`], which names the level.
    pub fn check_config_level(&self, name: &str, value: &str) -> Result<(), SettingError> {
        if self.level < FeatureLevel::SAFE_QUEUES
            && OF_LEVEL_15.contains(&name)
            && let Some(config) = table::find(GROUP_CONFIGS, name)
        {
            let expected = "this config only from feature level 15: upgrade all managers and brokers";
            return Err(config.invalid(value, expected.to_owned()));
        }
        if self.level >= FeatureLevel::HELD_JOBS { Ok(()) } else { check_below_level_14(name, value) }
    }

    /// The number of the marker in the cluster's bucket. `None` if no broker has used one.
    pub fn bucket_id(&self) -> Option<i64> {
        Some(self.cluster_number(&BUCKET_ID)).filter(|id| *id > 0)
    }

    /// Whether the brokers back up this topic, provided that they have a bucket.
    pub fn is_backed_up(&self, topic: &Topic) -> bool {
        !topic.kind.is_internal() && self.topic_configs(topic).is_backed_up()
    }

    /// Checks that the cluster has a bucket if these configs need one.
    ///
    /// # Errors
    /// [`SettingError::BadValue`]
    pub fn check_bucket(&self, configs: &TopicSettings) -> Result<(), SettingError> {
        if configs.is_tiered() && self.bucket_id().is_none() {
            let expected = "false, because the cluster has no bucket".to_owned();
            return Err(REMOTE_STORAGE_ENABLE.invalid("true", expected));
        }
        Ok(())
    }

    /// The configs that were set for a topic of any kind.
    pub fn topic_configs<'a>(&'a self, topic: &'a Topic) -> &'a TopicSettings {
        static NONE: LazyLock<TopicSettings> = LazyLock::new(TopicSettings::default);
        match &topic.kind {
            TopicKind::Records(settings) => settings,
            TopicKind::ConsumerOffsets => &self.dynamic_configs.consumer_offsets,
            TopicKind::TransactionState => &NONE,
        }
    }

    /// Whether a share group delivers no record of a topic until the topic is promoted. The topic's jobs may be
    /// finished in the backup or at the source of the link, which this cluster does not know yet.
    pub fn awaits_promotion(&self, group: &str, topic: &Topic) -> bool {
        let configs = self.topic_configs(topic);
        if configs.link_source().is_none() {
            return false;
        }

        let is_queue = group == topic.name.as_str() && configs.delivery_delay().is_some();
        configs.is_of_restore() || !self.group_configs(group).delivers_before_promotion.unwrap_or(!is_queue)
    }

    pub(super) fn alter_configs(
        &mut self,
        at: LogIndex,
        resource: ConfigResource,
        changes: &[ConfigChange],
    ) -> Result<(), AlterSettingsRefused> {
        let mut dynamic = DynamicConfigs::clone(&self.dynamic_configs);
        match resource {
            ConfigResource::Topic(topic) => {
                let found =
                    self.topic_by_id(topic).cloned().ok_or(AlterSettingsRefused::Unknown { topic })?;
                let altered = self
                    .topic_configs(&found)
                    .altered_later(changes)
                    .map_err(AlterSettingsRefused::Setting)?;
                let Some(internal) = found.kind.internal() else {
                    return self.put_settings(
                        at,
                        &found,
                        altered,
                        changes.iter().any(ConfigChange::is_of_policy),
                    );
                };
                self.check_settings(&found, &altered)?;
                match internal {
                    InternalTopic::ConsumerOffsets => dynamic.consumer_offsets = altered,
                    InternalTopic::TransactionState => return Err(AlterSettingsRefused::NoSettings),
                }
            }
            ConfigResource::Broker(broker) => {
                let knows_cluster = self.level >= FeatureLevel::CLUSTER_CONFIGS;
                let (of_cluster, of_broker) =
                    if knows_cluster { split(changes) } else { (Vec::new(), changes.to_vec()) };
                let cluster = self
                    .cluster_configs
                    .altered(broker, &of_cluster)
                    .map_err(AlterSettingsRefused::Setting)?;
                self.check_mapping_rules(&of_cluster)?;
                let altered =
                    dynamic.of_broker(broker).altered(&of_broker).map_err(AlterSettingsRefused::Setting)?;
                dynamic.put_broker(broker, altered);
                self.put_cluster_configs(at, cluster);
            }
        }
        if dynamic != *self.dynamic_configs {
            (self.dynamic_configs, self.changed_at) = (Arc::new(dynamic), at);
        }
        Ok(())
    }

    /// Refuses new mapping rules that may match other subjects than in Kafka. The rules in use can be set again,
    /// because some tools send all configs with each change.
    fn check_mapping_rules(&self, changes: &[ConfigChange]) -> Result<(), AlterSettingsRefused> {
        if self.level < FeatureLevel::EXACT_RULES {
            return Ok(());
        }

        for change in changes.iter().filter(|change| change.name == PRINCIPAL_MAPPING_RULES.name) {
            let ConfigOperation::Set(text) = &change.operation else { continue };
            let new =
                text.parse::<PrincipalRules>().ok().filter(|rules| rules != self.access.principal_rules());

            if let Some(why) = new.and_then(|rules| rules.difference()) {
                let error = PRINCIPAL_MAPPING_RULES.invalid(text, format!("other rules ({why})"));
                return Err(AlterSettingsRefused::Setting(error));
            }
        }
        Ok(())
    }

    /// A broker that was decommissioned meanwhile is ignored.
    pub(super) fn report_config_file(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
        values: &ConfigValues,
    ) -> Result<(), AlterSettingsRefused> {
        let values = ClusterConfigs::check_file(values).map_err(AlterSettingsRefused::Setting)?;
        if self.broker(broker).is_some() {
            self.put_cluster_configs(at, self.cluster_configs.with_file(broker, values));
        }
        Ok(())
    }

    /// Stores the cluster configs, and passes their defaults on to the topics.
    pub(super) fn put_cluster_configs(&mut self, at: LogIndex, configs: ClusterConfigs) {
        if configs == *self.cluster_configs {
            return;
        }
        if configs.topic_defaults() != self.cluster_configs.topic_defaults() {
            for topic in self.topics.clone().values() {
                self.put_topic(
                    at,
                    Topic { kind: topic.kind.clone().inheriting(&configs), ..Topic::clone(topic) },
                );
            }
        }

        let policy = Policy::of(&configs);
        if policy != self.access.policy {
            Arc::make_mut(&mut self.access).policy = policy;
        }
        (self.cluster_configs, self.changed_at) = (Arc::new(configs), at);
    }
}

/// The changes of cluster configs, and the others.
fn split(changes: &[ConfigChange]) -> (Vec<ConfigChange>, Vec<ConfigChange>) {
    changes.iter().cloned().partition(ConfigChange::is_of_cluster)
}
