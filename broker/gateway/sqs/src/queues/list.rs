//! GetQueueUrl, ListQueues and ListDeadLetterSourceQueues. They read the metadata, and ask no leader or coordinator.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};
use serde::{Deserialize, Serialize};

use super::queue::Queue;
use crate::call::Call;
use crate::error::SqsError;

const MAX_RESULTS: usize = 1000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct GetQueueUrlRequest {
    queue_name: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct QueueUrlResult {
    queue_url: String,
}

impl QueueUrlResult {
    pub(super) fn of(call: &Call, queue: &Queue) -> Self {
        Self { queue_url: call.queue_url(&queue.topic.name) }
    }
}

pub(crate) async fn get_queue_url(
    call: &Call,
    request: GetQueueUrlRequest,
) -> Result<QueueUrlResult, SqsError> {
    let name = request.queue_name.ok_or_else(|| SqsError::missing("QueueName"))?;
    call.check(Operation::Describe, Resource::Topic(&name))?;
    Ok(QueueUrlResult::of(call, &call.queue(&name).await?))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListQueuesRequest {
    queue_name_prefix: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListQueuesResult {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    queue_urls: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

pub(crate) async fn list_queues(
    call: &Call,
    request: ListQueuesRequest,
) -> Result<ListQueuesResult, SqsError> {
    let page = Page::parse(request.max_results, request.next_token.as_deref())?;
    let prefix = request.queue_name_prefix.unwrap_or_default();
    call.catch_up().await?;

    let names = call.gateway.backend.share_group_names(&prefix);
    let (queue_urls, next_token) = urls(call, &page, names.iter().map(String::as_str));
    Ok(ListQueuesResult { queue_urls, next_token })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListSourcesRequest {
    queue_url: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListSourcesResult {
    #[serde(rename = "queueUrls")]
    queue_urls: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

pub(crate) async fn list_dead_letter_source_queues(
    call: &Call,
    request: ListSourcesRequest,
) -> Result<ListSourcesResult, SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::Describe, Resource::Topic(name))?;
    let page = Page::parse(request.max_results, request.next_token.as_deref())?;
    call.current_queue(name).await?;

    let mut sources = call.gateway.backend.dead_letter_sources(name);
    sources.retain(|source| source != name);
    let (queue_urls, next_token) = urls(call, &page, sources.iter().map(String::as_str));
    Ok(ListSourcesResult { queue_urls, next_token })
}

/// One page of those sorted `names` that are queues and that the client may see, and the token for the next page.
fn urls<'a>(call: &Call, page: &Page, names: impl Iterator<Item = &'a str>) -> (Vec<String>, Option<String>) {
    let (names, next_token) = page.of(names, |name| {
        call.gateway.may(&call.principal, Operation::Describe, &Resource::Topic(name))
            && call.known_queue(name).is_some()
    });
    (names.into_iter().map(|name| call.queue_url(name)).collect(), next_token)
}

/// A part of a sorted list. A token contains the last name of its page, so every broker can continue the list, and
/// queues that are created or deleted meanwhile shift nothing.
#[derive(Debug)]
pub(super) struct Page {
    /// Without it, a list ends after [`MAX_RESULTS`] names, and has no token.
    size: Option<usize>,
    after: String,
}

impl Page {
    pub(super) fn parse(max_results: Option<i64>, token: Option<&str>) -> Result<Self, SqsError> {
        let size = max_results.map(|size| {
            usize::try_from(size).ok().filter(|size| (1..=MAX_RESULTS).contains(size)).ok_or_else(|| {
                SqsError::invalid(format!(
                    "Value {size} for parameter MaxResults is invalid. Reason: MaxResults must be an integer between \
                     1 and {MAX_RESULTS}."
                ))
            })
        });
        let after = token.filter(|token| !token.is_empty()).map(|token| {
            let name = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let name = name.filter(|name| TopicName::new(name.as_str()).is_ok());
            name.ok_or_else(|| SqsError::invalid("Invalid NextToken value."))
        });
        Ok(Self { size: size.transpose()?, after: after.transpose()?.unwrap_or_default() })
    }

    pub(super) fn of<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
        is_listed: impl Fn(&str) -> bool,
    ) -> (Vec<&'a str>, Option<String>) {
        let mut rest = names.filter(|name| *name > self.after.as_str() && is_listed(name));
        let page: Vec<_> = rest.by_ref().take(self.size.unwrap_or(MAX_RESULTS)).collect();

        let has_more = self.size.is_some() && rest.next().is_some();
        let token = page.last().filter(|_| has_more).map(|last| URL_SAFE_NO_PAD.encode(last));
        (page, token)
    }
}
