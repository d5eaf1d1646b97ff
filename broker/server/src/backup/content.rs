//! Makes the content of state files from the metadata and the replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_bucket::publish::LedPartitions;
use broker_bucket::state::{
    Catalog, CatalogCut, CatalogTopic, Committed, Configs, CoordinatorEntry, Quota, StoredCut,
};
use broker_coordinators::group::GroupStore;
use broker_coordinators::transaction::cut::Cut;
use broker_core::cut::CutOffset;
use broker_core::protocol::acl::Acl;
use broker_core::share::CapturedQueue;
use broker_kafka::client_quota;
use manager_metadata::configs::table::{CLEANUP_POLICY, TOPIC_CONFIGS};
use manager_metadata::configs::{Origin, cluster};
use manager_metadata::{FeatureLevel, InternalTopic, Metadata, Topic};

use super::backups::PartitionBackup;
use crate::config::Exposure;
use crate::replicas::registry::Registry;

pub(super) fn led(metadata: &Metadata, registry: &Registry) -> LedPartitions {
    let all = registry.backups.all_led();
    let is_backed_up = |led: &&Arc<PartitionBackup>| {
        metadata.partition_of(led.group).is_some_and(|(topic, _)| metadata.is_backed_up(topic))
    };
    let coordinators = coordinators(metadata).into_iter().filter_map(|group| {
        let partition = registry.group_partition(group).filter(|it| it.runtime().is_ok())?;
        Some((group, partition.read_local(offsets)))
    });

    LedPartitions {
        uploaders: all.iter().filter_map(|led| led.uploader.clone()).collect(),
        share_states: all
            .iter()
            .filter(is_backed_up)
            .map(|led| (led.group, share_states(metadata, led)))
            .collect(),
        coordinators: coordinators.collect(),
    }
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
fn share_states(metadata: &Metadata, led: &PartitionBackup) -> BTreeMap<String, CapturedQueue> {
    let Some((topic, number)) = metadata.partition_of(led.group) else { return BTreeMap::new() };
    let states = metadata.share_groups_of(topic.id).filter_map(|group| {
        let chosen = group.start(topic.id, number)?;
        let state = led.reader.state().capture_queue(group.number, chosen)?;
        Some((group.name.clone(), state))
    });
    states.collect()
}

pub(super) fn catalog(metadata: &Metadata, exposure: Exposure) -> Catalog {
    let of_records = metadata.topics().filter(|topic| !topic.kind.is_internal());
    let (backed_up, excluded): (Vec<_>, Vec<_>) = of_records.partition(|topic| metadata.is_backed_up(topic));
    let groups = metadata.topics().flat_map(|topic| &topic.partitions).map(|partition| partition.group);
    let users: BTreeSet<&str> = metadata.access().credentials().map(|(user, ..)| user.as_str()).collect();

    let at_run_time =
        cluster::all().filter(|config| !cluster::bucket::BOOKKEEPING.contains(config)).filter_map(|config| {
            let set = *metadata
                .cluster_configs()
                .assigned(config)
                .first()
                .filter(|set| set.origin != Origin::File)?;
            Some((set.name, set.value))
        });
    let of_group = |name: &str| Some((name.to_owned(), owned(metadata.group_settings(name)?.values())));
    let acls = metadata.access().rules().map(Acl::from);
    let quotas = metadata.access().quotas().map(|(entity, kind, rate)| Quota {
        entity: client_quota::parts(entity)
            .into_iter()
            .map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)))
            .collect(),
        key: kind.name().to_owned(),
        value: rate.as_u64(),
    });

    Catalog {
        topics: backed_up.into_iter().map(|topic| described(metadata, topic)).collect(),
        coordinators: coordinators(metadata),
        cluster_configs: owned(at_run_time),
        group_configs: metadata.configured_groups().filter_map(of_group).collect(),
        acls: acls.collect(),
        quotas: quotas.collect(),
        last_group: Some(groups.map(|group| group.number()).max().unwrap_or(0)),
        excluded_topics: excluded.iter().map(|topic| topic.name.to_string()).collect(),
        excluded_partitions: excluded.iter().flat_map(|topic| &topic.partitions).map(|it| it.group).collect(),
        users: users.into_iter().map(str::to_owned).collect(),
        requires_login: metadata.access().is_on() || exposure.requires_login,
        ..Catalog::default()
    }
}

/// The cut for the catalog of this metadata, which was read after the attempt. `None` below feature level 15.
pub(super) fn cut(metadata: &Metadata, attempt: Option<Result<Cut, String>>) -> Option<CatalogCut> {
    if metadata.level() < FeatureLevel::CUTS {
        return None;
    }
    let mut cut = match attempt {
        Some(Ok(cut)) => cut,
        Some(Err(why)) => return Some(CatalogCut::Failed(why)),
        None if has_transactions(metadata) => {
            return Some(CatalogCut::Failed("the first transaction has just begun".to_owned()));
        }
        None => return Some(CatalogCut::NoTransactions),
    };

    let mut stored = StoredCut { id: cut.id, ..StoredCut::default() };
    let topics = metadata.topics().filter(|topic| !topic.kind.is_internal() && metadata.is_backed_up(topic));
    for group in topics.flat_map(|topic| &topic.partitions).map(|partition| partition.group) {
        match cut.partitions.remove(&group) {
            Some(reading) => {
                stored.partitions.insert(group, reading.cut);
                stored.backed_up_ends.insert(group, reading.backed_up_end);
            }
            None => stored.unknown.push(group),
        }
    }
    for (topic, partition, CutOffset { group, offset, metadata }) in cut.offsets {
        let committed = Committed { topic: topic.as_uuid(), partition: partition.as_u32(), offset, metadata };
        stored.offsets.entry(group).or_default().push(committed);
    }
    Some(CatalogCut::Taken(stored))
}

/// Whether any client has used transactions.
pub(super) fn has_transactions(metadata: &Metadata) -> bool {
    metadata.internal_topic(InternalTopic::TransactionState).is_some()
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

    let inherited =
        configs.keys().filter(|name| !settings.values().any(|(own, _)| own == *name)).cloned().collect();
    CatalogTopic {
        inherited_configs: inherited,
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
