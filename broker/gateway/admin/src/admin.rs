//! What the endpoints of this crate share with each other, and with the SQS endpoint.

use std::ops::Deref;
use std::sync::Arc;

use broker_gateway::Gateway;

/// The gateway, with the lookups that only operators need.
#[derive(Clone)]
pub struct Admin(pub Arc<Gateway>);

impl Deref for Admin {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.0
    }
}
