//! Users, ACLs and access keys for `flotilla user` and `flotilla acl`, when the operator has only the admin token.
//!
//! The managers store them, so these requests work whatever the brokers' listeners require.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use manager_metadata::ManagerClient;
use manager_metadata::access::{
    Access, AccessChange, AclBinding, EntityName, KeyId, Mechanism, QuotaEntity, UserName,
};
use serde::{Deserialize, Serialize};

use super::access;
use super::auth::Principal;

/// The largest change: some thousand ACLs.
pub(super) const MAX_CHANGE_BYTES: usize = 1 << 20;

/// The users and their rights, without any secret.
#[derive(Debug, Serialize, Deserialize)]
pub struct Listing {
    /// The users that have a password, with its mechanisms.
    pub users: BTreeMap<UserName, Vec<Mechanism>>,
    /// The users that may do everything.
    pub superusers: BTreeSet<UserName>,
    /// All ACLs, sorted.
    pub acls: Vec<AclBinding>,
    /// The id, the owner and the creation time of each access key, sorted by owner.
    pub keys: Vec<(KeyId, UserName, i64)>,
    /// The users that have a quota of their own.
    pub users_with_quota: BTreeSet<UserName>,
    /// The value of `ssl.principal.mapping.rules`.
    pub principal_rules: String,
}

impl Listing {
    fn of(access: &Access) -> Self {
        let mut users: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (user, mechanism, _) in access.credentials() {
            users.entry(user.clone()).or_default().push(mechanism);
        }

        let users_with_quota = access.quotas().filter_map(|(entity, ..)| match entity {
            QuotaEntity::User(EntityName::Exactly(user)) => Some(user.clone()),
            _ => None,
        });
        Self {
            users,
            superusers: access.superusers().cloned().collect(),
            acls: access.rules().cloned().collect(),
            keys: access.keys().iter().map(|key| (key.id, key.user.clone(), key.created_ms)).collect(),
            users_with_quota: users_with_quota.collect(),
            principal_rules: access.principal_rules().as_str().to_owned(),
        }
    }
}

pub(super) async fn list(State(client): State<ManagerClient>) -> Response {
    match access::current(&client).await {
        Ok(access) => super::json(&Listing::of(&access)),
        Err(why) => access::unavailable(&why),
    }
}

/// The body is an [`AccessChange`] in JSON.
pub(super) async fn change(
    State(client): State<ManagerClient>,
    Extension(principal): Extension<Principal>,
    Extension(from): Extension<SocketAddr>,
    body: Bytes,
) -> Response {
    let change = serde_json::from_slice(&body).ok();
    let Some((what, change)) = change.and_then(|change| Some((describe(&change)?, change))) else {
        let why = "the body is no change of a user or of ACLs: use `flotilla user` or `flotilla acl` of this version\n";
        return (StatusCode::BAD_REQUEST, why).into_response();
    };

    access::change(&client, change, format!("{} {what}\n", principal.author(from))).await
}

/// The change for the audit log. `None` if it belongs to another endpoint.
fn describe(change: &AccessChange) -> Option<String> {
    Some(match change {
        AccessChange::Password { user, mechanism, credential: Some(_) } => {
            format!("set the {} password of user {user}", mechanism.name())
        }
        AccessChange::OrdinaryPassword { user, mechanism, credential: None } => {
            format!("deleted the {} password of user {user}", mechanism.name())
        }
        AccessChange::Rules { add, remove } => {
            format!("added the ACLs {add:?} and removed the ACLs {remove:?}")
        }
        AccessChange::AddKey { key, .. } => format!("created the access key {} of user {}", key.id, key.user),
        AccessChange::RemoveKey { id, .. } => format!("deleted the access key {id}"),
        _ => return None,
    })
}
