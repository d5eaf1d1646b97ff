//! The configs and the managers of the broker in memory. All its topics share one set of configs.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::service::*;
use manager_metadata::configs::{BrokerConfigs, ClusterConfigs, ConfigChange, ConfigResource};
use manager_metadata::groups::{GroupChange, GroupSettings};
use manager_metadata::{Command, FeatureLevel};
use raft_core::{DiskId, LogIndex, NodeId, ReplicaId, Term};

use super::broker::{FakeBroker, broker};

pub(super) fn broker_settings(create_on_first_use: bool) -> BrokerSettings {
    BrokerSettings {
        id: broker(1),
        data: "/data".to_owned(),
        rack: None,
        listeners: vec![Listener {
            name: "kafka".to_owned(),
            is_encrypted: false,
            needs_sasl: None,
            bound: ([0, 0, 0, 0], 9092).into(),
            advertised: "b1:9092".to_owned(),
        }],
        partitions: 6,
        replicas: 3,
        create_on_first_use,
    }
}

#[async_trait]
impl Configs for FakeBroker {
    fn topic_configs(&self, topic: &str) -> Option<TopicConfigs> {
        let is_internal = self.topic(topic)?.is_internal;
        Some(TopicConfigs { set: self.settings.lock().clone(), replicas: 2, is_internal })
    }

    fn broker_configs(&self, broker: Option<NodeId>) -> BrokerConfigs {
        self.metadata.lock().dynamic_configs().of_broker(broker)
    }

    fn cluster_configs(&self) -> Arc<ClusterConfigs> {
        self.metadata.lock().cluster_configs().clone()
    }

    fn group_settings(&self, group: &str) -> GroupSettings {
        self.metadata.lock().group_settings(group).cloned().unwrap_or_default()
    }

    fn configured_groups(&self) -> Vec<String> {
        self.metadata.lock().configured_groups().map(str::to_owned).collect()
    }

    async fn alter_configs(
        &self,
        target: ConfigTarget,
        changes: Vec<ConfigChange>,
        _author: manager_metadata::configs::Author,
        intent: Intent,
        _timeout: Duration,
    ) -> Result<(), TopicError> {
        match target {
            ConfigTarget::Topic(name) | ConfigTarget::WholeTopic(name) => {
                let configs =
                    self.topic_configs(name.as_str()).ok_or(TopicError::Absent { name: name.to_string() })?;
                let altered = configs.set.altered(&changes)?;
                if intent == Intent::Do {
                    *self.settings.lock() = altered;
                }
            }
            ConfigTarget::Group(name) => {
                self.group_settings(&name).altered(&changes)?;
                if intent == Intent::Do {
                    self.change_group(&name, GroupChange::Configs(changes))?;
                }
            }
            ConfigTarget::Broker(id) => {
                let changes = self.metadata.lock().broker_changes(id, changes)?;
                if intent == Intent::Do {
                    let mut metadata = self.metadata.lock();
                    let at = metadata.changed_at().next();
                    metadata
                        .apply(at, Command::AlterConfigs { resource: ConfigResource::Broker(id), changes });
                }
            }
        }
        Ok(())
    }
}

/// Manager 101 leads, manager 102 is down, and broker 1 lacks an entry.
#[async_trait]
impl Quorum for FakeBroker {
    async fn quorum(&self) -> Option<QuorumState> {
        let replica = |id: u64, last: Option<u64>| QuorumReplica {
            replica: ReplicaId::new(broker(id), DiskId::new(id.into())),
            last: last.map(LogIndex::new),
        };
        (!self.is_cut_off).then(|| QuorumState {
            time_ms: 1_000,
            leader: broker(101),
            term: Term::new(4),
            commit: LogIndex::new(8),
            voters: vec![replica(101, Some(9)), replica(102, None)],
            observers: vec![replica(1, Some(8))],
            addresses: vec![(broker(101), "m1:7101".parse().expect("an address"))],
        })
    }

    fn feature_level(&self) -> FeatureLevel {
        self.metadata.lock().level()
    }
}
