//! Restores the cluster configs, ACLs and quotas. Each function returns what has failed.

use broker_bucket::state::{Catalog, Configs, Quota};
use broker_client::{Client, Error};
use broker_core::protocol::ConfigResource;
use manager_metadata::access::{ByteRate, QuotaKind};
use manager_metadata::configs::cluster::bucket::RESTORED_FROM;
use manager_metadata::configs::cluster::switches::DELETE_TOPIC_ENABLE;

use super::target::{RETRY, Target};
use crate::acls;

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

pub(super) async fn set(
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
    let stored = QuotaKind::named(key).zip(ByteRate::new(*value));
    let number = stored.map_or(*value as f64, |(kind, stored)| kind.number(stored));

    client.alter_client_quotas(entity, &[(key, Some(number))], false).await
}
