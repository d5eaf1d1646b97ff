//! Finds the clients that have joined the target cluster too early. They would process the restored records before
//! their groups have offsets.

use std::collections::BTreeSet;

use broker_client::Error;
use broker_core::service::group::GroupType;
use flotilla_ops::table::count;
use manager_metadata::configs::group_table::SHARE_BEFORE_PROMOTION;

use super::command::Restore;
use super::target::RETRY;
use super::topics::Wanted;

/// A failure for each group that reads a wanted topic, and whose members would get records during the restore.
pub(super) async fn refusals(restore: &Restore, wanted: &Wanted<'_>) -> Result<Vec<String>, Error> {
    let client = &restore.client;
    let mut refusals = Vec::new();

    for name in readers(restore, wanted) {
        let group = RETRY.run_idempotent(|| client.describe_group(name)).await?;
        let Some(group) = group.filter(|group| !group.members.is_empty()) else { continue };

        // A broker that knows this config delivers no job of a topic that is being restored.
        if group.group_type == GroupType::Share {
            let configs = RETRY.run_idempotent(|| client.group_configs(name)).await?;
            if configs.iter().any(|config| config.name.as_str() == SHARE_BEFORE_PROMOTION.name) {
                continue;
            }
        }

        refusals.push(format!(
            "group '{name}' has {} in this cluster, which would process finished records again. Stop the group's \
             clients until the restore has ended",
            count(group.members.len(), "active member")
        ));
    }
    Ok(refusals)
}

/// The groups that get offsets in the wanted topics.
fn readers<'a>(restore: &'a Restore, wanted: &Wanted<'_>) -> BTreeSet<&'a str> {
    if let Some(name) = &restore.new_name {
        return wanted.contains_key(name).then_some(name.as_str()).into_iter().collect();
    }

    let positions = &restore.backup.positions;
    let ids: BTreeSet<_> = wanted.values().map(|topic| topic.id).collect();
    let consumers =
        positions.committed.iter().filter(|(_, all)| all.iter().any(|it| ids.contains(&it.topic)));

    let partitions = wanted.values().flat_map(|topic| &topic.partitions);
    let shares =
        partitions.filter_map(|group| positions.partitions.get(group)).flat_map(|it| it.share_starts.keys());
    consumers.map(|(name, _)| name).chain(shares).map(String::as_str).collect()
}
