//! What the endpoints of this crate share with each other, and with the SQS endpoint.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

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

    /// The queues for a list of jobs, which reports a missing leader before a manager stops waiting for the response.
    pub(crate) fn for_lists(&self) -> Queues {
        self.queues.with_client(&self.client.with_retry(RetryPolicy::within(Duration::from_secs(2))))
    }
}

impl Deref for Admin {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.0
    }
}
