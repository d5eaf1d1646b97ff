//! Makes linked topics writable.

use std::time::Duration;

use broker_client::admin::Detail;
use broker_client::retry::RetryPolicy;
use broker_client::{Client, Error};
use broker_core::protocol::ConfigResource;
use manager_metadata::configs::table::{LINK_PROBLEMS, LINK_SOURCE, ORIGIN};
use tokio::time::{Instant, sleep};

use crate::inventory::TOPICS_AT_ONCE;
use crate::origin::Origin;

/// How long a change may wait for the managers.
const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));
/// How long the brokers may take to learn of it, and how often they are asked.
const LEARN_WITHIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// Deletes the config that makes each topic read-only, and records its origin in the same change. Then waits until the brokers
/// know that.
pub(crate) async fn unlink(client: &Client, topics: &[(String, Option<Origin>)]) -> Result<(), Error> {
    for part in topics.chunks(TOPICS_AT_ONCE) {
        let origins: Vec<Option<String>> =
            part.iter().map(|(_, origin)| origin.as_ref().map(Origin::to_string)).collect();
        let changes: Vec<Vec<_>> = origins
            .iter()
            .map(|origin| {
                // An unfinished restore has no new origin, and its own origin says that it is incomplete.
                let origin = origin.as_deref().map(|origin| (ORIGIN.name, Some(origin)));
                [(LINK_SOURCE.name, None), (LINK_PROBLEMS.name, None)].into_iter().chain(origin).collect()
            })
            .collect();
        let resources: Vec<_> =
            part.iter().zip(&changes).map(|((name, _), changes)| (name.as_str(), &changes[..])).collect();

        let alter = async || {
            let outcomes = client.incremental_alter_configs(ConfigResource::Topic, &resources, false).await?;
            outcomes.into_iter().collect::<Result<(), Error>>()
        };
        RETRY.run_idempotent(alter).await?;
    }

    await_unlinked(client, &topics.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>()).await;
    Ok(())
}

/// Waits until every broker knows that these topics are writable. Producers give up at the first refusal.
pub(crate) async fn await_unlinked(client: &Client, topics: &[String]) {
    // A broker applies the changes in their order.
    let last: Vec<&str> = topics.iter().rev().take(TOPICS_AT_ONCE).map(String::as_str).collect();
    let request = Client::describe_configs_request(ConfigResource::Topic, &last, Detail::Values);
    let deadline = Instant::now() + LEARN_WITHIN;

    for broker in client.brokers() {
        while let Ok(described) = client.call(broker, &request).await
            && described
                .results
                .iter()
                .flat_map(|it| &it.configs)
                .any(|config| config.name.as_str() == LINK_SOURCE.name)
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
    }
}
