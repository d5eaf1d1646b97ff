//! What an action knows about its request besides the parameters, and the URLs and ARNs of queues.

use std::sync::Arc;

use axum::http::header::HOST;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Uri};
use broker_gateway::auth::Principal;
use broker_gateway::{Gateway, Leases, Permit};
use flotilla_ops::http::Peer;
use manager_metadata::access::{Operation, Resource};
use parking_lot::Mutex;

use crate::error::{Code, SqsError};

/// The account in URLs and ARNs. Requests may name any account.
pub(crate) const ACCOUNT: &str = "000000000000";
/// The region in ARNs. Requests may name any region.
const REGION: &str = "us-east-1";

/// One request of an authenticated client.
pub(crate) struct Call {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) principal: Principal,
    /// The header `X-Amzn-Trace-Id`.
    pub(crate) trace: Option<HeaderValue>,
    is_https: bool,
    host: Option<HeaderValue>,
    uri: Uri,
    body: Mutex<Option<Permit>>,
    permits: Mutex<Vec<Arc<Permit>>>,
}

impl Call {
    pub(crate) fn new(
        leases: Arc<Leases>,
        principal: Principal,
        parts: &Parts,
        body: Option<Permit>,
    ) -> Self {
        // A load balancer that ends TLS reports the scheme that the client has used.
        let is_https = parts.extensions.get::<Peer>().is_some_and(|peer| peer.is_encrypted)
            || parts.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");

        Self {
            gateway: Arc::<Gateway>::clone(&leases),
            leases,
            principal,
            trace: parts.headers.get("x-amzn-trace-id").cloned(),
            is_https,
            host: parts.headers.get(HOST).cloned(),
            uri: parts.uri.clone(),
            body: Mutex::new(body),
            permits: Mutex::default(),
        }
    }

    /// The queue that a request is about: the one in its parameter `QueueUrl`, or else the one in its path.
    pub(crate) fn queue_name<'a>(&'a self, queue_url: Option<&'a str>) -> Result<&'a str, SqsError> {
        match queue_url {
            Some(url) => name_in(url).ok_or_else(|| {
                SqsError::new(Code::InvalidAddress, "QueueUrl names no queue: use the URL from GetQueueUrl")
            }),
            None => name_in(self.uri.path()).ok_or_else(|| SqsError::missing("QueueUrl")),
        }
    }

    /// Checks a right of the client. A refusal names the resource, so the name must come from the request.
    pub(crate) fn check(&self, operation: Operation, resource: Resource<&str>) -> Result<(), SqsError> {
        let name = match resource {
            Resource::Topic(name) | Resource::Group(name) | Resource::TransactionalId(name) => Some(name),
            Resource::Cluster => None,
        };
        self.gateway.check(&self.principal, operation, resource).map_err(|error| {
            SqsError::from(error).followed_by(&name.map(|name| format!(" '{name:.300}'")).unwrap_or_default())
        })
    }

    /// Checks the rights of a queue's worker.
    pub(crate) fn check_worker(&self, queue: &str) -> Result<(), SqsError> {
        self.check(Operation::Read, Resource::Topic(queue))?;
        self.check(Operation::Read, Resource::Group(queue))
    }

    /// The URL of a queue, with the scheme and the host that the client has used.
    pub(crate) fn queue_url(&self, name: &str) -> String {
        let scheme = if self.is_https { "https" } else { "http" };
        let host = self.host.as_ref().and_then(|host| host.to_str().ok()).unwrap_or("localhost");
        format!("{scheme}://{host}/{ACCOUNT}/{name}")
    }

    /// Returns the memory of the request's body. The action must have dropped all large parameters.
    pub(crate) fn release_body(&self) {
        self.body.lock().take();
    }

    /// Keeps a permit until the response counts against the limit on unsent responses.
    pub(crate) fn keep_until_answered(&self, permit: Arc<Permit>) {
        self.permits.lock().push(permit);
    }
}

pub(crate) fn queue_arn(name: &str) -> String {
    format!("arn:aws:sqs:{REGION}:{ACCOUNT}:{name}")
}

/// The last part of a URL, a path or an ARN, which is the name of a queue. A bare name is its own last part.
pub(crate) fn name_in(address: &str) -> Option<&str> {
    address.trim_end_matches('/').rsplit(['/', ':']).next().filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_part_of_an_address_names_the_queue() {
        for address in [
            "https://sqs.eu-west-1.amazonaws.com/123456789012/jobs.fifo",
            "http://localhost:8080/queue/jobs.fifo/",
            "/000000000000/jobs.fifo",
            "arn:aws:sqs:eu-west-1:123456789012:jobs.fifo",
            "jobs.fifo",
        ] {
            assert_eq!(name_in(address), Some("jobs.fifo"), "{address}");
        }
        assert_eq!(["", "/", "arn:aws:sqs:eu-west-1:123456789012:"].map(name_in), [None; 3]);
    }
}
