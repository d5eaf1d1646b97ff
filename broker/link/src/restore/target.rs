//! What the cluster that a restore fills already contains.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::admin::Detail;
use broker_client::retry::RetryPolicy;
use broker_client::{Client, Error};
use broker_core::protocol::ConfigResource;
use kafka_protocol::ResponseError;
use manager_metadata::configs::cluster::bucket::RESTORED_FROM;

use super::origin::Origin;
use crate::filter::Filter;
use crate::inventory::{Inventory, Topic};

/// How long a change may wait for the managers, and the brokers may take to learn of it.
pub(super) const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));

/// The target cluster before a restore.
pub struct Target {
    /// Its id.
    pub cluster: String,
    pub(super) topics: BTreeMap<String, Topic>,
    /// The clusters whose ACLs, quotas and configs a restore has applied.
    pub(super) restored_from: BTreeSet<String>,
}

impl Target {
    /// Asks the cluster.
    ///
    /// # Errors
    /// If the cluster does not answer, or does not describe one of its topics.
    pub async fn read(client: &Client) -> Result<Self, Error> {
        let Inventory { cluster, topics, .. } = inventory(client, |_| true).await?;
        let restored_from = RETRY.run_idempotent(|| restored_from(client)).await?;

        Ok(Self { cluster, topics, restored_from })
    }

    /// The clusters from which the topics were restored. `None` stands for topics that no restore has created.
    pub(super) fn origins(&self) -> BTreeSet<Option<String>> {
        let cluster = |topic: &Topic| match Origin::of(topic) {
            Some(origin) => origin.cluster().map(str::to_owned),
            None => topic.source().map(|(cluster, _)| cluster.to_owned()),
        };
        self.topics.values().map(cluster).collect()
    }
}

/// Reads all topics, again and again until the answer is complete and `is_current`. A broker learns of a change with a delay.
pub(super) async fn inventory(
    client: &Client,
    is_current: impl Fn(&Inventory) -> bool,
) -> Result<Inventory, Error> {
    let all = Filter::default();
    let read = async || {
        let mut inventory = Inventory::read(client, &all).await?;
        match inventory.unknown.pop_first() {
            Some((_, error)) => Err(error),
            None if is_current(&inventory) => Ok(inventory),
            None => Err(ResponseError::LeaderNotAvailable.into()),
        }
    };
    RETRY.run_idempotent(read).await
}

async fn restored_from(client: &Client) -> Result<BTreeSet<String>, Error> {
    let configs = client.configs(ConfigResource::Broker, "", Detail::Values).await?;
    let lists = configs.iter().filter(|it| it.name.as_str() == RESTORED_FROM.name).flat_map(|it| &it.value);
    Ok(lists.flat_map(|list| list.split(',')).filter(|id| !id.is_empty()).map(str::to_owned).collect())
}
