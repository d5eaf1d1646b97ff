//! Creates the topics of a restore, or finds those of an earlier run.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_bucket::restore::Backup;
use broker_bucket::state::CatalogTopic;
use broker_client::retry::RetryPolicy;
use broker_client::{Client, Error, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use manager_metadata::configs::table::REMOTE_STORAGE_ENABLE;
use uuid::Uuid;

use crate::configs::LOCAL;
use crate::filter::Filter;
use crate::survey::Inventory;
use crate::topics::{TIMEOUT_MS, linked};

/// How long a change may wait for the managers, and the brokers may take to learn of it.
pub(super) const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));

/// The topics of the backup, by the names that they get here.
pub(super) type Wanted<'a> = BTreeMap<String, &'a CatalogTopic>;
pub(super) type Copies<'a> = BTreeMap<String, Copy<'a>>;

/// A linked topic here.
pub(super) struct Copy<'a> {
    pub(super) topic: &'a CatalogTopic,
    pub(super) id: Uuid,
}

pub(super) fn named<'a>(backup: &'a Backup, new_name: Option<&str>) -> Wanted<'a> {
    backup.catalog.topics.iter().map(|topic| (new_name.unwrap_or(&topic.name).to_owned(), topic)).collect()
}

async fn inventory(here: &Client) -> Result<Inventory, Error> {
    let all = Filter::default();
    RETRY.run_idempotent(|| Inventory::read(here, &all)).await
}

/// Takes out the topics that were restored and promoted, whose partitions remember that. Returns their names, and why other
/// topics here are in the way.
pub(super) async fn sort_out(
    here: &Client,
    backup: &Backup,
    wanted: &mut Wanted<'_>,
) -> Result<(Vec<String>, Vec<String>), Error> {
    let mut present = inventory(here).await?.topics;
    present.retain(|name, _| wanted.contains_key(name));
    let unlinked: Vec<_> =
        present.iter().filter(|(_, it)| it.source().is_none()).map(|(name, _)| (name.clone(), 0)).collect();
    let states = here.link_states(&unlinked).await.complete()?.into_iter();
    let restored: Vec<_> = states.filter(|(_, state)| state.is_some()).map(|((name, _), _)| name).collect();
    wanted.retain(|name, _| !restored.contains(name));
    let conflicts = wanted.iter().filter_map(|(name, topic)| {
        let copy = present.get(name)?;
        let is_ours = copy.source() == Some((&backup.folder.cluster, &topic.id.to_string()))
            && copy.partitions as usize == topic.partitions.len();
        (!is_ours)
            .then(|| format!("topic '{name}' exists here: delete it, or restore it with --topic and --as"))
    });
    Ok((restored, conflicts.collect()))
}

/// Creates those of the topics that are not there. Returns those that are there now.
pub(super) async fn create<'a>(
    here: &Client,
    backup: &Backup,
    wanted: &Wanted<'a>,
    warnings: &mut Vec<String>,
    failures: &mut Vec<String>,
) -> Result<Copies<'a>, Error> {
    let (present, mut copies) = (inventory(here).await?.topics, Copies::new());
    for (name, topic) in wanted {
        let created = match present.get(name) {
            Some(copy) => Ok(copy.id),
            None => create_one(here, name, topic, &backup.folder.cluster, warnings).await,
        };
        match created {
            Ok(id) => drop(copies.insert(name.clone(), Copy { topic, id })),
            Err(why) => failures.push(format!("cannot create topic '{name}': {why}")),
        }
    }
    Ok(copies)
}

async fn create_one(
    here: &Client,
    name: &str,
    topic: &CatalogTopic,
    cluster: &str,
    warnings: &mut Vec<String>,
) -> Result<Uuid, Error> {
    let mut configs = topic.configs.clone();
    configs.retain(|name, _| !LOCAL.contains(&name.as_str()));
    let replicas = topic.replicas.min(here.brokers().len() as u16);
    if replicas < topic.replicas {
        warnings.push(format!(
            "topic '{name}' had {} replicas, but this cluster has too few brokers",
            topic.replicas
        ));
    }
    loop {
        let wanted = linked(name, topic.partitions.len() as i32, configs.clone(), (cluster, topic.id));
        let wanted = wanted.with_replication_factor(replicas as i16);
        let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);
        let create = async || {
            let result = here.call_any(&request).await?.topics.pop().unwrap_or_default();
            Error::check(result.error_code, result.error_message.as_deref()).map(|()| result.topic_id)
        };
        match RETRY.run(create).await {
            Err(error)
                if error.code() == Some(ResponseError::InvalidConfig)
                    && configs.remove(REMOTE_STORAGE_ENABLE.name).is_some_and(|value| value == "true") =>
            {
                warnings.push(format!(
                    "topic '{name}' keeps all records on the disks, because this cluster has no bucket"
                ));
            }
            created => return created,
        }
    }
}

/// Deletes a copy, and waits until the brokers know that.
pub(super) async fn delete(here: &Client, name: &str) -> Result<(), Error> {
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![text(name).into()]).with_timeout_ms(TIMEOUT_MS);
    for result in here.call_any(&request).await?.responses {
        Error::check(result.error_code, result.error_message.as_deref())?;
    }
    let is_gone = async || {
        let is_there = here
            .metadata(None)
            .await?
            .topics
            .iter()
            .any(|it| it.name.as_ref().is_some_and(|it| it.as_str() == name));
        if is_there { Err(Error::from(ResponseError::LeaderNotAvailable)) } else { Ok(()) }
    };
    RETRY.run_idempotent(is_gone).await
}
