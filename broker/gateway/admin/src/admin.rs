//! What the endpoints of this crate share.

use std::ops::Deref;
use std::sync::Arc;

use broker_gateway::Gateway;

/// The gateway, with the lookups that only operators need.
#[derive(Clone)]
pub(crate) struct Admin(pub(crate) Arc<Gateway>);

impl Deref for Admin {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.0
    }
}
