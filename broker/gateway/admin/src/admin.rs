//! What the endpoints of this crate share with each other, and with the SQS endpoint.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use broker_client::Client;
use broker_client::retry::RetryPolicy;
use broker_gateway::Gateway;
use broker_queues::Queues;

/// The gateway, with the lookups that only operators need.
#[derive(Clone)]
pub struct Admin(pub Arc<Gateway>);

impl Admin {
    /// The queues for a description, which leaves out what it does not get at once.
    pub(crate) fn displayed(&self) -> Queues {
        self.queues.with_client(&self.display)
    }

    /// The client for a request that only reads. It reports a missing leader before a manager stops waiting for the
    /// response.
    pub(crate) fn reader(&self) -> Client {
        self.client.with_retry(RetryPolicy::within(Duration::from_secs(2)))
    }

    /// The queues with the client of [`Admin::reader`].
    pub(crate) fn for_lists(&self) -> Queues {
        self.queues.with_client(&self.reader())
    }
}

impl Deref for Admin {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.0
    }
}
