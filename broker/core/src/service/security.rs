//! Users of the queue, and their rights.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use manager_metadata::AccessRefused;
use manager_metadata::access::{Access, AccessChange};

/// Why users or their rights were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    /// The user lacks the right. Nothing has changed.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The client is a stranger, although access control is off. Nothing has changed.
    #[error("{ACCOUNTS_NEED_LOGIN}")]
    NoLogin,
    /// The managers refuse it. Nothing has changed.
    #[error(transparent)]
    Refused(#[from] AccessRefused),
    /// Some nodes run an older version. Nothing has changed.
    #[error("{0}")]
    TooNew(String),
    /// The managers did not decide. Nothing has changed.
    #[error("the managers cannot be reached: try again")]
    NoManagers,
    /// It may have changed, or may still change.
    #[error(
        "no response within {waited:?}, so the change may or may not have been applied. It is safe to repeat the request"
    )]
    Unknown {
        /// How long the broker waited.
        waited: Duration,
    },
}

/// The user lacks a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub enum Denied {
    /// A right for a topic, which may not even exist.
    #[error("not authorized to perform this operation on the topic")]
    Topic,
    /// A right for a group, which may not even exist.
    #[error("not authorized to perform this operation on the group")]
    Group,
    /// A right for the cluster.
    #[error("not authorized to perform this operation on the cluster")]
    Cluster,
    /// A right for a transactional id.
    #[error("not authorized to perform this operation on the transactional id")]
    TransactionalId,
}

/// Knows the users and their rights. Each broker forwards changes to the managers.
#[async_trait]
pub trait Security: Send + Sync + 'static {
    /// Users and rules, as this broker knows them. A broker that is cut off may lack the last changes.
    fn access(&self) -> Arc<Access>;

    /// Returns once [`access`](Self::access) has all changes that were committed before this call.
    ///
    /// # Errors
    /// [`SecurityError::NoManagers`]
    async fn catch_up(&self, timeout: Duration) -> Result<(), SecurityError>;

    /// Changes users or their rights. Returns once that is committed, and this broker knows it.
    ///
    /// # Errors
    /// See [`SecurityError`].
    async fn change_access(&self, change: AccessChange, timeout: Duration) -> Result<(), SecurityError>;
}

/// The text of [`SecurityError::NoLogin`], for the audit log.
pub const ACCOUNTS_NEED_LOGIN: &str =
    "a client on another machine needs a login or the admin token to change users, access keys or ACLs";
