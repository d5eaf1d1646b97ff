//! GetQueueAttributes.

use broker_core::service::share::ShareProgress;
use broker_gateway::failed::{Failed, retry};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::sqs;
use serde::{Deserialize, Serialize};

use super::attributes::{self, Values};
use crate::call::{Call, queue_arn};
use crate::error::SqsError;

const ALL: &str = "All";
/// The numbers of available, hidden and delayed messages, which only the partitions' leaders know.
const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];
const FACTS: [&str; 3] = ["QueueArn", "CreatedTimestamp", "LastModifiedTimestamp"];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct GetQueueAttributesRequest {
    queue_url: Option<String>,
    attribute_names: Option<Vec<String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct GetQueueAttributesResult {
    #[serde(skip_serializing_if = "Values::is_empty")]
    attributes: Values,
}

pub(crate) async fn get_queue_attributes(
    call: &Call,
    request: GetQueueAttributesRequest,
) -> Result<GetQueueAttributesResult, SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::Describe, Resource::Topic(name))?;
    let settings = call.current_queue(name).await?.settings;

    let names = request.attribute_names.unwrap_or_default();
    let is_known =
        |name: &str| attributes::writable().chain(COUNTS).chain(FACTS).chain([ALL]).any(|it| it == name);
    if let Some(unknown) = names.iter().find(|name| !is_known(name)) {
        return Err(attributes::unknown(unknown));
    }
    let is_wanted = |attribute: &str| names.iter().any(|name| name == attribute || name == ALL);

    let mut attributes = attributes::read(&settings, call.gateway.is_emulator);
    let created = settings.topic.number(&sqs::CREATED);
    let modified = settings.topic.number(&sqs::MODIFIED).max(created);
    attributes.extend(FACTS.into_iter().zip([queue_arn(name), created.to_string(), modified.to_string()]));

    if COUNTS.into_iter().any(is_wanted) {
        let progress = progress(call, name).await?;
        let counts = [progress.waiting().saturating_add(progress.blocked), progress.locked, progress.delayed];
        attributes.extend(COUNTS.into_iter().zip(counts.map(|count| count.to_string())));
    }

    attributes.retain(|attribute, _| is_wanted(attribute));
    Ok(GetQueueAttributesResult { attributes })
}

/// An autoscaler would take a missing count for 0, so the request fails instead.
async fn progress(call: &Call, name: &str) -> Result<ShareProgress, SqsError> {
    let counted = retry(|| async {
        let progress = call.gateway.queues.with_client(&call.gateway.once).counts(name).await?;
        progress.ok_or_else(|| Failed::Again(format!("a partition of queue '{name}' has no leader")))
    });
    Ok(counted.await?)
}
