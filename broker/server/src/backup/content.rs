//! Makes the content of state files from the metadata and the replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::state::{
    Acl, BrokerState, Catalog, CatalogTopic, Committed, Configs, CoordinatorEntry, PartitionEntry, Quota,
};
use broker_coordinators::group::GroupStore;
use broker_core::record::Offset;
use broker_kafka::{acl, client_quota};
use manager_metadata::configs::table::{CLEANUP_POLICY, TOPIC_CONFIGS};
use manager_metadata::configs::{Origin, cluster};
use manager_metadata::groups::StartAt;
use manager_metadata::{InternalTopic, Metadata, Topic};

use super::backups::{Led, lock, policy_of};
use crate::replicas::registry::Registry;

pub(super) fn state(metadata: &Metadata, registry: &Registry, led: &[Arc<Led>]) -> BrokerState {
    let backed_up = led.iter().filter(|led| policy_of(metadata, led.group).is_some_and(|it| it.is_backed_up));
    let partitions = backed_up.map(|led| {
        let (share_starts, progress) = (share_starts(metadata, led), lock(&led.progress));
        let (start, end) = led.reader.state().tiers(|tiers| (tiers.start(), tiers.uploaded_end()));
        let (epoch, complete_ms) = (progress.schedule.epoch(), progress.schedule.complete_ms());
        (led.group, PartitionEntry { epoch, start, end, complete_ms, share_starts })
    });
    let coordinators = coordinators(metadata).into_iter().filter_map(|group| {
        let partition = registry.group_partition(group).filter(|it| it.runtime().is_ok())?;
        Some((group, partition.read_local(offsets)))
    });
    BrokerState { partitions: partitions.collect(), coordinators: coordinators.collect() }
}

fn coordinators(metadata: &Metadata) -> Vec<raft_core::GroupId> {
    let topic = metadata.internal_topic(InternalTopic::ConsumerOffsets);
    topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.group).collect()
}

fn offsets(store: &GroupStore) -> CoordinatorEntry {
    let mut groups = CoordinatorEntry::new();
    for group in store.group_names() {
        for topic in store.offsets(group) {
            let id = topic.topic.id.as_uuid();
            groups.entry(group.as_str().to_owned()).or_default().extend(topic.partitions.into_iter().map(
                |(number, it)| Committed {
                    topic: id,
                    partition: number.as_u32(),
                    offset: it.offset,
                    metadata: it.metadata,
                },
            ));
        }
    }
    groups
}

/// A group that has not begun to read, and was not reset, has none.
fn share_starts(metadata: &Metadata, led: &Led) -> BTreeMap<String, Offset> {
    let Some((topic, number)) = metadata.partition_of(led.group) else { return BTreeMap::new() };
    let starts = metadata.share_groups_of(topic.id).filter_map(|group| {
        let chosen = group.start(topic.id, number)?;
        let reached = led
            .reader
            .state()
            .ledger(|it| Some(it.group(group.number).filter(|it| it.reset() == chosen.reset)?.start()));
        let start = reached.or(match chosen.at {
            StartAt::Configured => None,
            StartAt::Earliest => Some(Offset::ZERO),
            StartAt::Offset(offset) => Some(Offset::new(offset)),
        });
        Some((group.name.clone(), start?))
    });
    starts.collect()
}

pub(super) fn catalog(metadata: &Metadata) -> Catalog {
    let is_backed_up =
        |topic: &&Arc<Topic>| !topic.kind.is_internal() && metadata.topic_configs(topic).is_backed_up();
    let at_run_time =
        cluster::all().filter(|config| **config != cluster::bucket::BUCKET_ID).filter_map(|config| {
            let set = *metadata
                .cluster_configs()
                .assigned(config)
                .first()
                .filter(|set| set.origin != Origin::File)?;
            Some((set.name, set.value))
        });
    let of_group = |name: &str| Some((name.to_owned(), owned(metadata.group_settings(name)?.values())));
    let acls = metadata.access().rules().map(|rule| {
        let acl::Acl {
            resource_type,
            resource_name,
            pattern_type,
            principal,
            host,
            operation,
            permission_type,
        } = rule.into();
        Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission_type }
    });
    let quotas = metadata.access().quotas().map(|(entity, kind, rate)| Quota {
        entity: client_quota::parts(entity)
            .into_iter()
            .map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)))
            .collect(),
        key: kind.name().to_owned(),
        value: rate.as_u64(),
    });
    Catalog {
        topics: metadata.topics().filter(is_backed_up).map(|topic| described(metadata, topic)).collect(),
        coordinators: coordinators(metadata),
        cluster_configs: owned(at_run_time),
        group_configs: metadata.configured_groups().filter_map(of_group).collect(),
        acls: acls.collect(),
        quotas: quotas.collect(),
    }
}

fn described(metadata: &Metadata, topic: &Topic) -> CatalogTopic {
    let settings = metadata.topic_configs(topic);
    let mut configs =
        owned(TOPIC_CONFIGS.iter().filter_map(|config| Some((config.name, settings.get(config)?))));
    // Its policy says `compact`, and yet it keeps every record.
    if metadata.is_held(topic.id) {
        configs.insert(
            CLEANUP_POLICY.name.to_owned(),
            if settings.deletes() { "delete" } else { "" }.to_owned(),
        );
    }
    CatalogTopic {
        name: topic.name.to_string(),
        id: topic.id.as_uuid(),
        replicas: topic.partitions.first().map_or(1, |first| first.replicas.as_slice().len() as u16),
        configs,
        partitions: topic.partitions.iter().map(|partition| partition.group).collect(),
    }
}

fn owned<'a>(values: impl Iterator<Item = (&'static str, &'a str)>) -> Configs {
    values.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
