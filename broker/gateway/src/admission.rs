//! The limits on open requests and on unread responses, which apply in every protocol of the HTTP port.

use axum::body::Bytes;
use axum::http::StatusCode;

use crate::auth::Principal;
use crate::error::HttpError;
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::permits::{ClientKey, Permit};
use crate::response;

impl Gateway {
    /// Counts a request against its principal's share. Keep the permit until the request ends.
    ///
    /// # Errors
    /// With status 503, if the user has too many open requests.
    pub fn admit(&self, principal: &Principal) -> Result<Option<Permit>, HttpError> {
        self.admit_client(&principal.client())
    }

    pub(crate) fn admit_client(&self, client: &ClientKey) -> Result<Option<Permit>, HttpError> {
        // The server limits the connections of each address, but users can share an address, or use many addresses.
        let permit = self.requests.try_acquire(client, 1);
        if permit.is_none() && matches!(client, ClientKey::User(_) | ClientKey::Claimed(..)) {
            let why =
                "this user has too many open requests on this broker: use another broker, or try again later";
            return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        Ok(permit)
    }

    /// Waits until a response fits into the principal's share of memory. It counts until the client has read it.
    pub async fn unsent_body(&self, principal: &Principal, body: Vec<u8>) -> Bytes {
        if body.len() <= SMALL_BYTES {
            return body.into();
        }

        let permit = self.unsent.acquire(&principal.client(), body.len()).await;
        response::holding(body, Some(permit))
    }
}
