//! Restores the cluster configs, ACLs and quotas. Each function returns what has failed.

use std::collections::BTreeSet;

use broker_bucket::state::{Catalog, Configs, Quota};
use broker_client::{Client, Error};
use broker_core::protocol::ConfigResource;
use broker_core::protocol::acl::Acl;
use kafka_protocol::ResponseError;
use manager_metadata::access::{AclBinding, ByteRate, Effect, Operation, QuotaKind, Resource};
use manager_metadata::configs::cluster::bucket::RESTORED_FROM;
use manager_metadata::configs::cluster::switches::DELETE_TOPIC_ENABLE;

use super::target::{RETRY, Target};
use crate::acls;

/// They come before the topics, because they have the limits of the cluster.
pub(super) async fn restore_configs(client: &Client, catalog: &Catalog) -> Result<(), Error> {
    // The restore may have to delete an incomplete copy, so `restore_access` sets this config later.
    let mut configs = catalog.cluster_configs.clone();
    configs.remove(DELETE_TOPIC_ENABLE.name);

    set(client, (ConfigResource::Broker, ""), &configs).await
}

/// Whether the user may alter the cluster's configs, and so was refused a config that only a superuser may change.
pub(super) async fn needs_superuser(client: &Client, refusal: &Error) -> bool {
    refusal.code() == Some(ResponseError::ClusterAuthorizationFailed)
        && client.validate_configs(ConfigResource::Broker, "", &[]).await.is_ok()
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
    if !may_lock_out(catalog) {
        failures.extend(add_acls(client, catalog.acls.iter().cloned().collect()).await);
    }
    failures
}

/// Whether an ACL may deny a request with which the restore ends. All ACLs must then wait for the promotion, because
/// the allow ACLs alone would open too much.
pub(super) fn may_lock_out(catalog: &Catalog) -> bool {
    let mut acls = catalog.acls.iter().filter_map(|acl| AclBinding::try_from(acl).ok());
    acls.any(|acl| {
        acl.effect == Effect::Deny
            && matches!(acl.resource, Resource::Topic(_) | Resource::Cluster)
            && matches!(
                acl.operation,
                Operation::All | Operation::Describe | Operation::DescribeConfigs | Operation::AlterConfigs
            )
    })
}

/// The last step of a restore that [`may_lock_out`] itself. Until the source is recorded, a repeated command adds the
/// ACLs that are missing. Only the ACLs on the cluster follow that record, because they could deny it.
pub(super) async fn finish_with_acls(
    client: &Client,
    target: &Target,
    source: &str,
    catalog: &Catalog,
) -> Result<Vec<String>, Error> {
    let is_on_cluster =
        |acl: &Acl| AclBinding::try_from(acl).is_ok_and(|it| it.resource == Resource::Cluster);
    let (on_cluster, others): (BTreeSet<Acl>, BTreeSet<Acl>) =
        catalog.acls.iter().cloned().partition(is_on_cluster);

    let mut failures = add_acls(client, others).await;
    if failures.is_empty() {
        note_source(client, target, source).await?;
        failures = add_acls(client, on_cluster).await;
    }
    if !failures.is_empty() {
        failures.push(format!(
            "the topics are writable, but ACLs are missing: repeat the command with --cluster {source} --with-settings"
        ));
    }
    Ok(failures)
}

async fn add_acls(client: &Client, wanted: BTreeSet<Acl>) -> Vec<String> {
    if wanted.is_empty() {
        return Vec::new();
    }

    match acls::add(client, &wanted).await {
        Ok(failed) => failed.into_iter().map(|failure| failure.text).collect(),
        Err(error) => vec![format!("cannot add the ACLs: {error}")],
    }
}

async fn set_quota(client: &Client, Quota { entity, key, value }: &Quota) -> Result<(), Error> {
    let stored = QuotaKind::named(key).zip(ByteRate::new(*value));
    let number = stored.map_or(*value as f64, |(kind, stored)| kind.number(stored));

    client.alter_client_quotas(entity, &[(key, Some(number))], false).await
}
