//! Restores what is not a record: configs, ACLs, quotas and the positions of groups. Each function returns what has failed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use broker_bucket::restore::Backup;
use broker_bucket::state::{Catalog, Configs, Quota};
use broker_client::groups::Position;
use broker_client::{Client, Error, TopicPartition};
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use manager_metadata::configs::cluster::bucket::RESTORED_FROM;
use manager_metadata::configs::cluster::switches::DELETE_TOPIC_ENABLE;
use tokio::time::{Instant, sleep};

use super::target::{RETRY, Target};
use super::topics::Copies;
use crate::acls;
use crate::groups::{Ends, has_moved};

/// How long new positions may take to show, and how often they are read.
const READ_BACK: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// They come before the topics, because they have the limits of the cluster.
pub(super) async fn restore_configs(client: &Client, catalog: &Catalog) -> Vec<String> {
    // The restore may have to delete an incomplete copy, so `restore_access` sets this config later.
    let mut configs = catalog.cluster_configs.clone();
    configs.remove(DELETE_TOPIC_ENABLE.name);

    let failure = set(client, (ConfigResource::Broker, ""), &configs).await.err();
    failure.map(|error| format!("cannot set the cluster configs: {error}")).into_iter().collect()
}

/// Records that the cluster has received the settings of `source`.
pub(super) async fn note_source(client: &Client, target: &Target, source: &str) -> Result<(), Error> {
    let others = target.restored_from.iter().map(String::as_str).filter(|other| *other != source);
    let sources: Vec<&str> = others.chain([source]).collect();
    set(client, (ConfigResource::Broker, ""), &[(RESTORED_FROM.name.to_owned(), sources.join(","))].into())
        .await
}

async fn set(
    client: &Client,
    (resource, name): (ConfigResource, &str),
    configs: &Configs,
) -> Result<(), Error> {
    let changes: Vec<_> = configs.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
    RETRY.run_idempotent(|| client.alter_configs(resource, name, &changes)).await
}

/// They come after the records, which they could slow down or deny.
pub(super) async fn restore_access(client: &Client, catalog: &Catalog) -> Vec<String> {
    let mut failures = Vec::new();
    if let Some((name, value)) = catalog.cluster_configs.get_key_value(DELETE_TOPIC_ENABLE.name) {
        let configs = [(name.clone(), value.clone())].into();
        let failure = set(client, (ConfigResource::Broker, ""), &configs).await.err();
        failures.extend(failure.map(|error| format!("cannot set {name}: {error}")));
    }
    for (group, configs) in &catalog.group_configs {
        let failure = set(client, (ConfigResource::Group, group), configs).await.err();
        failures.extend(failure.map(|error| format!("cannot set the configs of group '{group}': {error}")));
    }
    for quota in &catalog.quotas {
        let failure = RETRY.run_idempotent(|| set_quota(client, quota)).await.err();
        failures.extend(failure.map(|error| format!("cannot set a quota: {error}")));
    }
    if !catalog.acls.is_empty() {
        let added = acls::add(client, &catalog.acls.iter().cloned().collect()).await;
        let added = added.map(|failed| failed.into_iter().map(|failure| failure.text).collect());
        failures.extend(added.unwrap_or_else(|error| vec![format!("cannot add the ACLs: {error}")]));
    }
    failures
}

async fn set_quota(client: &Client, Quota { entity, key, value }: &Quota) -> Result<(), Error> {
    client.alter_client_quotas(entity, &[(key, Some(*value as f64))], false).await
}

/// Sets the positions in these topics, within the offsets that their partitions have. Also returns the number of groups.
pub(super) async fn restore_positions(
    client: &Client,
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
            Some((partition, Position { metadata: it.metadata.clone(), ..Position::at(offset) }))
        });
        let offsets: BTreeMap<_, _> = offsets.collect();
        if !offsets.is_empty() {
            let positions =
                offsets.iter().map(|(partition, position)| (partition.clone(), position.offset)).collect();
            let commit = async || {
                client.alter_consumer_group_offsets(group, &offsets).await?;
                has_positions(client, group, GroupType::Consumer, &positions).await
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
            client.set_offsets(group, GroupType::Share, &starts).await?;
            has_positions(client, group, GroupType::Share, &starts).await
        };
        outcomes.push((group, RETRY.run_idempotent(set).await));
    }
    let failures = outcomes.iter().filter_map(|(group, outcome)| {
        let why = match outcome {
            Ok(true) => return None,
            Ok(false) => {
                "the offsets differ when they are read back. Stop the clients that commit offsets for the \
                group"
                    .to_owned()
            }
            Err(error) if has_moved(error) => {
                "the group has active members in this cluster. Stop them".to_owned()
            }
            Err(error) => error.to_string(),
        };
        Some(format!("cannot set the offsets of group '{group}': {why}"))
    });
    (outcomes.len(), failures.collect())
}

/// Reads the positions of a group back. The leader of a partition learns of a share group's new start offset with a delay.
async fn has_positions(
    client: &Client,
    group: &str,
    group_type: GroupType,
    wanted: &Ends,
) -> Result<bool, Error> {
    let deadline = Instant::now() + READ_BACK;
    loop {
        let found = client.group_offsets(group, group_type).await?.positions();
        let is_equal = wanted
            .iter()
            .all(|(partition, offset)| *offset < 0 || found.get(partition) == Some(&Some(*offset)));
        if is_equal || Instant::now() >= deadline {
            return Ok(is_equal);
        }
        sleep(POLL).await;
    }
}
