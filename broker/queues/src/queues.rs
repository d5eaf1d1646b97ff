//! The entry point of the crate.

use std::sync::Arc;
use std::time::Duration;

use broker_client::groups::GroupList;
use broker_client::{Client, Error};
use broker_core::service::Backend;
use manager_metadata::configs::Author;
use tokio::time::Instant;

use crate::redrive::shared::Shared;

/// How long the coordinators may take to list their groups.
pub(crate) const LIST_WITHIN: Duration = Duration::from_secs(10);

/// The queues of one cluster. Its clones take turns at a redrive.
#[derive(Clone)]
pub struct Queues {
    pub(crate) client: Client,
    pub(crate) redrives: Arc<Shared>,
    /// See [`Queues::on_behalf_of`].
    pub(crate) within: Option<(Arc<dyn Backend>, Author)>,
}

impl Queues {
    /// The queues that the user of `client` may see.
    pub fn new(client: Client) -> Self {
        Self { client, redrives: Arc::default(), within: None }
    }

    /// A clone that uses a client with other timeouts. The cluster and the user must be the same.
    #[must_use]
    pub fn with_client(&self, client: &Client) -> Self {
        Self { client: client.clone(), ..self.clone() }
    }

    /// The client that sends all requests.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The groups that may read these topics, or send dead letters there.
    pub(crate) async fn users_of(&self, topics: &[&str]) -> Result<GroupList, Error> {
        self.client.list_users_of(topics, Instant::now() + LIST_WITHIN).await
    }
}
