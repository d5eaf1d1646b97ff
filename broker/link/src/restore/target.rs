//! What the cluster that a restore fills already contains.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::retry::RetryPolicy;
use broker_client::{Client, Error, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{ApiVersionsRequest, DescribeConfigsRequest};
use manager_metadata::FeatureLevel;
use manager_metadata::configs::cluster::bucket::RESTORED_FROM;

use super::origin::Origin;
use crate::filter::Filter;
use crate::survey::{Inventory, Topic};

/// How long a change may wait for the managers, and the brokers may take to learn of it.
pub(super) const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));
/// Kafka's resource type of a broker.
pub(super) const BROKER: i8 = 4;

/// The name of the feature level in ApiVersions.
const FEATURE: &str = "flotilla.metadata.version";

/// The target cluster before a restore.
pub struct Target {
    pub(super) cluster: String,
    pub(super) topics: BTreeMap<String, Topic>,
    /// The clusters whose ACLs, quotas and configs a restore has applied.
    pub(super) restored_from: BTreeSet<String>,
    /// Whether the cluster can store origins. A cluster in the middle of an upgrade cannot.
    pub(super) has_origins: bool,
}

impl Target {
    /// Asks the cluster.
    ///
    /// # Errors
    /// If the cluster does not answer, or does not describe one of its topics.
    pub async fn read(client: &Client) -> Result<Self, Error> {
        let Inventory { cluster, topics, .. } = inventory(client, |_| true).await?;
        let restored_from = RETRY.run_idempotent(|| restored_from(client)).await?;

        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("flotilla"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));

        // A new cluster begins at level 1, and the creation of a topic waits until the level has risen.
        let versions = client.call_any(&request).await?;
        let needed = FeatureLevel::TIMELINES.as_u16() as i16;
        let is_known = versions
            .supported_features
            .iter()
            .any(|it| it.name.as_str() == FEATURE && it.max_version >= needed);
        let is_held_back = versions
            .finalized_features
            .iter()
            .any(|it| it.name.as_str() == FEATURE && it.max_version_level == needed - 1);

        Ok(Self { cluster, topics, restored_from, has_origins: is_known && !is_held_back })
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
    let defaults = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(text(""))
        .with_configuration_keys(None);
    let mut clusters = BTreeSet::new();

    for result in
        client.call_any(&DescribeConfigsRequest::default().with_resources(vec![defaults])).await?.results
    {
        Error::check(result.error_code, result.error_message.as_deref())?;
        let values = result
            .configs
            .iter()
            .filter(|it| it.name.as_str() == RESTORED_FROM.name)
            .flat_map(|it| &it.value);
        clusters
            .extend(values.flat_map(|list| list.split(',')).filter(|id| !id.is_empty()).map(str::to_owned));
    }
    Ok(clusters)
}
