//! Creates, lists and deletes access keys, for the Kafka port and the HTTP API alike.
//!
//! A key logs in as its user, so keys follow the rules for passwords. The caller checks Alter or Describe on the
//! cluster, and the managers check that only a superuser changes the keys of a superuser.

use std::time::Duration;

use broker_core::protocol::access_keys::{CreatedKey, ListedKey};
use broker_core::service::{Backend, SecurityError};
use manager_metadata::AccessRefused;
use manager_metadata::access::{Access, AccessChange, AccessKey, KeyId, UserName};
use manager_metadata::auth::Audit;
use manager_metadata::clock::now_ms;

use crate::session::Session;

/// Why no key was created.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateError {
    /// This machine does not work.
    #[error("the operating system cannot provide random numbers")]
    NoRandomness,
    /// The managers have refused, or have not answered.
    #[error(transparent)]
    Security(#[from] SecurityError),
}

/// A random key with the present time. `None` if the operating system provides no random numbers.
pub fn generate(user: UserName) -> Option<AccessKey> {
    AccessKey::generate(user, now_ms())
}

/// All keys, sorted by user.
pub fn list(access: &Access) -> Vec<ListedKey> {
    access.keys().iter().map(ListedKey::from).collect()
}

/// Changes keys for a client that may alter the cluster.
pub struct KeyEditor<'a> {
    /// Reaches the managers.
    pub backend: &'a dyn Backend,
    /// The client.
    pub session: &'a Session,
    /// Logs denials.
    pub audit: &'a Audit,
    /// How long the managers may take.
    pub timeout: Duration,
}

impl KeyEditor<'_> {
    /// Generates a key for a user.
    ///
    /// # Errors
    /// See [`CreateError`].
    pub async fn create(&self, user: UserName) -> Result<CreatedKey, CreateError> {
        let key = generate(user).ok_or(CreateError::NoRandomness)?;

        let change = AccessChange::AddKey { key: key.clone(), is_by_superuser: self.is_superuser() };
        self.change(change, &key, "created an access key").await?;
        Ok(CreatedKey::from(&key))
    }

    /// Deletes a key, and returns it.
    ///
    /// # Errors
    /// See [`SecurityError`].
    pub async fn delete(&self, id: KeyId) -> Result<ListedKey, SecurityError> {
        let access = self.backend.access();
        let key = access.keys().get(id).ok_or(AccessRefused::NoKey { id })?;

        let change = AccessChange::RemoveKey { id, is_by_superuser: self.is_superuser() };
        self.change(change, key, "deleted an access key").await?;
        Ok(ListedKey::from(key))
    }

    fn is_superuser(&self) -> bool {
        let access = self.backend.access();
        self.session.is_node() || self.session.user().is_some_and(|user| access.is_superuser(user.as_str()))
    }

    async fn change(&self, change: AccessChange, key: &AccessKey, what: &str) -> Result<(), SecurityError> {
        let user = self.session.user();
        let peer = self.session.peer;

        let outcome = self.backend.change_access(change, self.timeout).await;
        match &outcome {
            Ok(()) => {
                let user = user.map(tracing::field::display);
                tracing::warn!(target: "audit", user, %peer, key = %key.id, key_of = %key.user, "{what}");
            }
            Err(SecurityError::Refused(AccessRefused::SuperuserKey)) => {
                self.audit.denied_change(
                    user,
                    peer,
                    "only a superuser may change the access keys of a superuser",
                );
            }
            Err(_) => {}
        }
        outcome
    }
}
