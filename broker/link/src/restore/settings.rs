//! Restores what is not a record: configs, ACLs, quotas and the positions of groups. Each function returns what has failed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use broker_bucket::restore::Backup;
use broker_bucket::state::{Catalog, Configs, Quota};
use broker_client::{Client, Error, TopicPartition, text};
use broker_core::service::group::GroupType;
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use manager_metadata::configs::cluster::bucket::RESTORED_FROM;
use tokio::time::{Instant, sleep};

use super::target::{BROKER, RETRY, Target};
use super::topics::Copies;
use crate::acls;
use crate::groups::{Ends, Offsets, commit, has_moved};
use crate::topics::alter_configs;

/// Kafka's resource type of a group.
const GROUP: i8 = 32;
/// How long new positions may take to show, and how often they are read.
const READ_BACK: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// They come before the topics, because they have the limits of the cluster.
pub(super) async fn restore_configs(here: &Client, catalog: &Catalog) -> Vec<String> {
    let failure = set(here, (BROKER, ""), &catalog.cluster_configs).await.err();
    failure.map(|error| format!("cannot set the cluster configs: {error}")).into_iter().collect()
}

/// Records that the cluster has received the settings of `source`.
pub(super) async fn note_source(here: &Client, target: &Target, source: &str) -> Result<(), Error> {
    let others = target.restored_from.iter().map(String::as_str).filter(|other| *other != source);
    let sources: Vec<&str> = others.chain([source]).collect();
    set(here, (BROKER, ""), &[(RESTORED_FROM.name.to_owned(), sources.join(","))].into()).await
}

async fn set(here: &Client, resource: (i8, &str), configs: &Configs) -> Result<(), Error> {
    let changes: Vec<_> = configs.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
    RETRY.run_idempotent(|| alter_configs(here, resource, &changes)).await
}

/// They come after the records, which they could slow down or deny.
pub(super) async fn restore_access(here: &Client, catalog: &Catalog) -> Vec<String> {
    let mut failures = Vec::new();
    for (group, configs) in &catalog.group_configs {
        let failure = set(here, (GROUP, group), configs).await.err();
        failures.extend(failure.map(|error| format!("cannot set the configs of group '{group}': {error}")));
    }
    for quota in &catalog.quotas {
        let failure = RETRY.run_idempotent(|| set_quota(here, quota)).await.err();
        failures.extend(failure.map(|error| format!("cannot set a quota: {error}")));
    }
    if !catalog.acls.is_empty() {
        let added = acls::add(here, &catalog.acls.iter().cloned().collect()).await;
        failures.extend(added.unwrap_or_else(|error| vec![format!("cannot add the ACLs: {error}")]));
    }
    failures
}

async fn set_quota(here: &Client, Quota { entity, key, value }: &Quota) -> Result<(), Error> {
    let parts = entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    });
    let change = OpData::default().with_key(text(key)).with_value(*value as f64);
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(vec![change]);
    let results =
        here.call_any(&AlterClientQuotasRequest::default().with_entries(vec![entry])).await?.entries;
    results.iter().try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
}

/// Sets the positions in these topics, within the offsets that their partitions have. Also returns the number of groups.
pub(super) async fn restore_positions(
    here: &Client,
    backup: &Backup,
    copies: &Copies<'_>,
    bounds: &BTreeMap<TopicPartition, Range<i64>>,
) -> (usize, Vec<String>) {
    let names: BTreeMap<_, _> = copies.iter().map(|(name, copy)| (copy.topic.id, name)).collect();
    let mut outcomes = Vec::new();
    for (group, committed) in &backup.positions.committed {
        let offsets = committed.iter().filter_map(|it| {
            let partition = ((*names.get(&it.topic)?).clone(), i32::try_from(it.partition).ok()?);
            let offset = it.offset.as_i64().min(bounds.get(&partition)?.end);
            Some((partition, (offset, Some(text(&it.metadata)))))
        });
        let offsets: Offsets = offsets.collect();
        if !offsets.is_empty() {
            let positions =
                offsets.iter().map(|(partition, (offset, _))| (partition.clone(), *offset)).collect();
            let commit = async || {
                commit(here, group, &offsets).await?;
                has_positions(here, group, GroupType::Consumer, &positions).await
            };
            outcomes.push((group, RETRY.run_idempotent(commit).await));
        }
    }
    let mut shares: BTreeMap<&String, Ends> = BTreeMap::new();
    for (name, copy) in copies {
        for (partition, group) in (0..).map(|number| (name.clone(), number)).zip(&copy.topic.partitions) {
            let Some((starts, bounds)) = backup.positions.share_starts.get(group).zip(bounds.get(&partition))
            else {
                continue;
            };
            for (group, start) in starts {
                shares
                    .entry(group)
                    .or_default()
                    .insert(partition.clone(), start.as_i64().clamp(bounds.start, bounds.end));
            }
        }
    }
    for (group, starts) in shares {
        let set = async || {
            here.set_offsets(group, GroupType::Share, &starts).await?;
            has_positions(here, group, GroupType::Share, &starts).await
        };
        outcomes.push((group, RETRY.run_idempotent(set).await));
    }
    let failures = outcomes.iter().filter_map(|(group, outcome)| {
        let why = match outcome {
            Ok(true) => return None,
            Ok(false) => "the group has other offsets afterwards. Stop whatever commits them".to_owned(),
            Err(error) if has_moved(error) => "it has members here. Stop them".to_owned(),
            Err(error) => error.to_string(),
        };
        Some(format!("cannot set the offsets of group '{group}': {why}"))
    });
    (outcomes.len(), failures.collect())
}

/// Reads the positions of a group back. The leader of a partition learns of a share group's new start offset with a delay.
async fn has_positions(
    here: &Client,
    group: &str,
    group_type: GroupType,
    wanted: &Ends,
) -> Result<bool, Error> {
    let deadline = Instant::now() + READ_BACK;
    loop {
        let found = here.group_offsets(group, group_type).await?.positions();
        let is_equal = wanted
            .iter()
            .all(|(partition, offset)| *offset < 0 || found.get(partition) == Some(&Some(*offset)));
        if is_equal || Instant::now() >= deadline {
            return Ok(is_equal);
        }
        sleep(POLL).await;
    }
}
