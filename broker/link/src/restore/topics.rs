//! Creates the topics of a restore, or finds those of an earlier run.

use std::collections::BTreeMap;

use broker_bucket::restore::{Backup, Replay, ReplayError};
use broker_bucket::state::{CatalogTopic, Configs};
use broker_client::admin::NewTopic;
use broker_client::offsets::OffsetSpec;
use broker_client::{Client, Error};
use broker_core::partition::TimelineId;
use broker_core::protocol::ConfigResource;
use kafka_protocol::ResponseError;
use manager_metadata::configs::table::{ORIGIN, REMOTE_STORAGE_ENABLE};
use uuid::Uuid;

use super::origin::Origin;
use super::target::{RETRY, inventory};
use crate::configs::LOCAL;
use crate::inventory::{Inventory, Topic};
use crate::topics::linked;

/// The topics of the backup, by the names that they get in the target cluster.
pub(super) type Wanted<'a> = BTreeMap<String, &'a CatalogTopic>;
pub(super) type Copies<'a> = BTreeMap<String, Copy<'a>>;

/// A linked topic in the target cluster.
pub(super) struct Copy<'a> {
    pub(super) topic: &'a CatalogTopic,
    pub(super) id: Uuid,
}

/// What a topic in the target cluster is to a restore that wants its name.
pub(super) enum Existing {
    /// A copy of the same records, which the restore continues.
    Unfinished,
    /// A read-only copy that an earlier restore has left. It may have other records, or gaps that no run would name again.
    Unusable,
    /// A writable topic with everything that the backup contains.
    Restored { has_gaps: bool },
    /// Anything else. The text continues "topic 'T' ".
    Conflict(String),
}

impl Existing {
    pub(super) async fn of(
        client: &Client,
        backup: &Backup,
        (name, wanted): (&str, &CatalogTopic),
        present: &Topic,
        overrides: &Configs,
    ) -> Result<Self, Error> {
        let conflict = |why: &str| Ok(Self::Conflict(why.to_owned()));
        let has_partitions = present.partitions as usize == wanted.partitions.len();
        let cut = backup.cut_of(wanted).map(|id| id.to_string());
        let is_same = |origin: &Origin| {
            origin.has_source_of(&Origin::new(backup, wanted)) && has_partitions && origin.cut == cut
        };
        let is_linked_to_it = present.source() == Some((&backup.folder.cluster, &wanted.id.to_string()));
        // Without an origin, only the latest state of the first timeline can have been copied.
        let is_plain =
            backup.folder.timeline == TimelineId::FIRST && backup.past_ms.or(backup.until_ms).is_none();

        match Origin::of(present) {
            None if is_linked_to_it && is_plain && has_partitions => Ok(Self::Unfinished),
            None => conflict("already exists"),
            Some(origin) if is_linked_to_it && is_same(&origin) && !origin.has_gaps => Ok(Self::Unfinished),
            Some(_) if is_linked_to_it => Ok(Self::Unusable),
            Some(origin) if !origin.has_source_of(&Origin::new(backup, wanted)) => {
                conflict("already exists, and was restored from another topic, timeline or time")
            }
            Some(origin) if !origin.is_complete => {
                conflict("already exists, and was promoted before its restore was complete")
            }
            Some(_) if !has_configs(present, overrides) => {
                conflict("was restored with configs that differ from --config")
            }
            Some(origin) => match staleness(client, backup, name, wanted).await? {
                Some(why) => Ok(Self::Conflict(why)),
                None => Ok(Self::Restored { has_gaps: origin.has_gaps }),
            },
        }
    }
}

pub(super) fn has_configs(topic: &Topic, configs: &Configs) -> bool {
    configs.iter().all(|(name, value)| topic.configs.get(name).is_some_and(|config| config.value == *value))
}

/// Why a restored topic lacks records of the backup. Its partitions remember where their copy began and ended.
async fn staleness(
    client: &Client,
    backup: &Backup,
    name: &str,
    wanted: &CatalogTopic,
) -> Result<Option<String>, Error> {
    let partitions: Vec<_> =
        (0..wanted.partitions.len() as i32).map(|number| (name.to_owned(), number)).collect();
    let states = client.link_states(&partitions).await;
    let starts = client.offsets(&partitions, OffsetSpec::Start).await;
    let grown = || Some("was restored earlier, and the backup has received more records since".to_owned());
    if states
        .failure
        .as_ref()
        .is_some_and(|error| error.code() == Some(ResponseError::UnknownTopicOrPartition))
    {
        return Ok(grown());
    }
    let (states, starts) = (states.complete()?, starts.complete()?);

    for (partition, group) in partitions.iter().zip(&wanted.partitions) {
        let Some(copy) = states.get(partition).copied().flatten() else { return Ok(grown()) };
        let mut replay = Replay::new(backup.folder.clone(), *group, backup.extent(wanted, *group), copy)
            .allowing_gaps(true);
        loop {
            match replay.next().await {
                Ok(None) => break,
                Ok(Some((step, _))) if step.to > copy.end => return Ok(grown()),
                Ok(Some((step, _))) if starts.get(partition) > Some(&step.start.max(copy.start).as_i64()) => {
                    return Ok(Some(
                        "was restored earlier, and some of the restored records have since been deleted"
                            .to_owned(),
                    ));
                }
                Ok(Some(_)) => {}
                Err(ReplayError::Overtaken) => return Ok(grown()),
                Err(why) => {
                    return Ok(Some(format!(
                        "was restored earlier, and cannot be compared with the backup: {why}"
                    )));
                }
            }
        }
    }
    Ok(None)
}

/// Creates the linked topics of a restore.
pub(super) struct Creator<'a> {
    pub(super) client: &'a Client,
    pub(super) backup: &'a Backup,
    /// The configs that the user has chosen.
    pub(super) overrides: &'a Configs,
    pub(super) allows_gaps: bool,
}

impl<'a> Creator<'a> {
    /// Creates the topics that do not exist, and gives all of them their configs. Returns those that are ready for records.
    pub(super) async fn create(
        &self,
        wanted: &Wanted<'a>,
        warnings: &mut Vec<String>,
        failures: &mut Vec<String>,
    ) -> Result<Copies<'a>, Error> {
        let present = inventory(self.client, |_| true).await?.topics;
        let mut copies = Copies::new();
        for (name, topic) in wanted {
            let created = match present.get(name) {
                Some(copy) => Ok(copy.id),
                None => self.create_one(name, topic, warnings).await,
            };
            match created {
                Ok(id) => drop(copies.insert(name.clone(), Copy { topic, id })),
                Err(why) => failures.push(format!("cannot create topic '{name}': {why}")),
            }
        }

        let is_known = |found: &Inventory| {
            copies.iter().all(|(name, copy)| found.topics.get(name).is_some_and(|topic| topic.id == copy.id))
        };
        for (name, present) in inventory(self.client, is_known).await?.topics {
            if let Some(copy) = copies.get(&name)
                && let Err(why) = self.align(&name, copy.topic, &present).await
            {
                failures.push(format!("cannot set the configs of topic '{name}': {why}"));
                copies.remove(&name);
            }
        }
        Ok(copies)
    }

    /// The configs that the copy must have, whether it sets or inherits them.
    fn configs(&self, name: &str, topic: &CatalogTopic) -> Configs {
        let mut configs = topic.configs.clone();
        configs.retain(|name, _| !LOCAL.contains(&name.as_str()));
        configs.extend(self.overrides.clone());

        let mut origin = Origin::new(self.backup, topic);
        origin.has_gaps = self.allows_gaps;
        origin.cut = self.backup.cut_of(topic).map(|id| id.to_string());
        origin.renamed_to = (name != topic.name).then(|| name.to_owned());
        configs.insert(ORIGIN.name.to_owned(), origin.to_string());
        configs
    }

    async fn create_one(
        &self,
        name: &str,
        topic: &CatalogTopic,
        warnings: &mut Vec<String>,
    ) -> Result<Uuid, Error> {
        let mut configs = self.configs(name, topic);
        configs
            .retain(|name, _| !topic.inherited_configs.contains(name) || self.overrides.contains_key(name));
        let replicas = topic.replicas.min(self.client.brokers().len() as u16);
        if replicas < topic.replicas {
            warnings.push(format!(
                "topic '{name}' had {} replicas, but this cluster has too few brokers",
                topic.replicas
            ));
        }

        let is_tiered =
            |configs: &Configs| configs.get(REMOTE_STORAGE_ENABLE.name).is_some_and(|value| value == "true");
        let created = self.send(name, topic, replicas, configs.clone()).await;
        if !(is_tiered(&configs)
            && created.as_ref().is_err_and(|why| why.code() == Some(ResponseError::InvalidConfig)))
        {
            return created;
        }

        configs.remove(REMOTE_STORAGE_ENABLE.name);
        let id = self.send(name, topic, replicas, configs).await?;
        warnings.push(format!(
            "topic '{name}' keeps all records on the brokers' disks, because this cluster has no bucket"
        ));
        Ok(id)
    }

    async fn send(
        &self,
        name: &str,
        topic: &CatalogTopic,
        replicas: u16,
        configs: Configs,
    ) -> Result<Uuid, Error> {
        let wanted =
            linked(name, topic.partitions.len() as i32, configs, (&self.backup.folder.cluster, topic.id));
        let wanted = NewTopic { replicas: Some(replicas as i16), ..wanted };
        Ok(RETRY.run(|| self.client.create_topic(wanted.clone())).await?.topic_id)
    }

    /// An inherited config becomes the topic's own only where the target cluster has another default.
    async fn align(&self, name: &str, topic: &CatalogTopic, present: &Topic) -> Result<(), Error> {
        let configs = self.configs(name, topic);
        let differs = |(name, value): &(&String, &String)| {
            *name != REMOTE_STORAGE_ENABLE.name
                && present.configs.get(*name).is_none_or(|config| config.value != **value)
        };
        let changes: Vec<_> = configs
            .iter()
            .filter(differs)
            .map(|(name, value)| (name.as_str(), Some(value.as_str())))
            .collect();
        RETRY.run_idempotent(|| self.client.alter_configs(ConfigResource::Topic, name, &changes)).await
    }
}

/// Deletes a copy, and waits until the brokers know that.
pub(super) async fn delete(client: &Client, name: &str) -> Result<(), Error> {
    client.delete_topic(name).await?;
    inventory(client, |found| !found.topics.contains_key(name)).await.map(drop)
}
