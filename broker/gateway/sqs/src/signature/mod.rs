//! Finds out who sends a request, by verifying AWS's Signature Version 4.
//!
//! While a login is optional, a request needs no signature. Otherwise, only a signature identifies a
//! client, so the certificate of a load balancer gives its clients no rights.
//!
//! - `header`: what the request claims. It refuses a signature that leaves the action or the body uncovered.
//! - `canonical`: the text that is signed, and its signature.
//! - `refusal`: why a request is refused.

mod canonical;
mod header;
mod refusal;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::http::request::Parts;
use broker_gateway::Gateway;
use broker_gateway::auth::Principal;
use broker_kafka::session::Session;
use manager_metadata::access::{AccessKeys, UserName};
use manager_metadata::auth::LoginError;
use tokio::time::Instant;

use self::header::Claim;
use self::refusal::Refusal;
use crate::error::{Code, SqsError};

/// How far the time of a signature may differ from this broker's clock, as at AWS.
const MAX_CLOCK_ERROR: Duration = Duration::from_secs(15 * 60);

/// The principal whose ACLs and quotas apply to a request. The broker must be ready.
pub(crate) async fn authenticate(
    gateway: &Gateway,
    parts: &Parts,
    body: &[u8],
) -> Result<Principal, SqsError> {
    let from = parts.extensions.get::<SocketAddr>().copied();
    let from =
        from.ok_or_else(|| SqsError::new(Code::InternalFailure, "the sender of this request is unknown"))?;
    let session = Session::of_http(from);

    let access = gateway.backend.access();
    let requires_login = gateway.requires_login();
    if requires_login {
        gateway.check_encrypted()?;
    }

    // A deny ACL for the key's user applies even while a login is optional.
    let names_key = || claimed_sender(gateway, parts).is_some_and(|sender| sender.user().is_some());
    if requires_login || access.restricts() && names_key() {
        let begun = Instant::now();
        match verify(access.keys(), parts, body, SystemTime::now()) {
            Ok(user) => session.log_in(user.clone()),
            Err(refusal) => {
                gateway.refuse_login(from, LoginError::Invalid(refusal.message), begun).await;
                return Err(SqsError::new(refusal.code, refusal.message));
            }
        }
    }
    Ok(Principal::Client(Arc::new(session)))
}

/// The sender according to the head of a request, with a user if the head names an access key that exists. That proves
/// nothing, but a stranger knows no key.
pub(crate) fn claimed_sender(gateway: &Gateway, parts: &Parts) -> Option<Session> {
    let from = *parts.extensions.get::<SocketAddr>()?;
    let session = Session::of_http(from);

    let access = gateway.backend.access();
    let id = Claim::of(parts).ok().and_then(|claim| claim.key_id.parse().ok());
    if let Some(key) = id.and_then(|id| access.keys().get(id)) {
        session.log_in(key.user.clone());
    }
    Some(session)
}

/// The user whose key has signed this request.
fn verify<'a>(
    keys: &'a AccessKeys,
    parts: &Parts,
    body: &[u8],
    now: SystemTime,
) -> Result<&'a UserName, Refusal> {
    let claim = Claim::of(parts)?;
    let key = claim.key_id.parse().ok().and_then(|id| keys.get(id)).ok_or(Refusal::UNKNOWN_KEY)?;

    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    if now.abs_diff(claim.signed_at) > MAX_CLOCK_ERROR {
        return Err(Refusal::EXPIRED);
    }

    canonical::check(&claim, &key.secret.reveal(), parts, body)?;
    Ok(&key.user)
}
