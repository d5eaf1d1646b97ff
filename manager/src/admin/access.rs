//! `flotilla cluster access` and `flotilla cluster superuser`: who must log in, and who may do everything then.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use flotilla_ops::input;
use manager_metadata::ManagerClient;
use manager_metadata::access::{Access, AccessChange, UserName, is_subject};
use manager_metadata::client::RequestError;

pub(super) async fn require(State(client): State<ManagerClient>) -> Response {
    let text = "clients must authenticate from now on, and may do only what ACLs allow: see `flotilla acl`\n";
    change(&client, AccessChange::Required(true), text.to_owned()).await
}

pub(super) async fn open(State(client): State<ManagerClient>) -> Response {
    let text = "clients no longer need to authenticate, and may do whatever no ACL denies\n";
    change(&client, AccessChange::Required(false), text.to_owned()).await
}

pub(super) async fn promote(
    State(client): State<ManagerClient>,
    Path(typed): Path<String>,
    uri: Uri,
) -> Response {
    let access = match current(&client).await {
        Ok(access) => access,
        Err(why) => return unavailable(&why),
    };
    match user_to_promote(&access, &typed, is_literal(&uri)) {
        Ok(name) => superuser(&client, name, true, promoted(&access, name)).await,
        Err(why) => (StatusCode::BAD_REQUEST, format!("{why}\n")).into_response(),
    }
}

fn is_literal(uri: &Uri) -> bool {
    uri.query() == Some("literal")
}

/// The users and ACLs, with all changes that were committed before this call.
pub(super) async fn current(client: &ManagerClient) -> Result<Arc<Access>, String> {
    Ok(client.read_current().await.map_err(|why| why.to_string())?.access().clone())
}

pub(super) fn unavailable(why: &str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response()
}

fn has_password(access: &Access, name: &str) -> bool {
    access.credentials().any(|(user, ..)| user.as_str() == name)
}

/// The user that the operator means. One that has exactly the typed name comes first.
fn user_to_promote<'a>(access: &Access, typed: &'a str, is_literal: bool) -> Result<&'a str, String> {
    if is_literal || has_password(access, typed) {
        return Ok(typed);
    }
    let name = input::user_of(typed);
    if has_password(access, name) {
        return Ok(name);
    }

    match access.principal_rules().mismatch(name) {
        Some(why) => Err(format!("no certificate has the user {name:?}: {why}")),
        None if is_subject(name) => Ok(name),
        None => input::check_user(name).map(|()| name).map_err(|why| why.to_string()),
    }
}

/// A user with a certificate or a token needs no password, so an unknown name is no error.
fn promoted(access: &Access, name: &str) -> String {
    let hint = match has_password(access, name) {
        true => "",
        false => {
            ", but has no password. To set a password, run `flotilla user create`. If the name is wrong, run \
             this command with --undo"
        }
    };

    // Another client may have created a key for the user. Unlike a changed password, the user would not notice that.
    let keys = match access.keys().iter().any(|key| key.user.as_str() == name) {
        true => ". That includes the user's access keys: check them with `flotilla user key list`",
        false => "",
    };
    format!("user {name} is now a superuser{hint}{keys}\n")
}

pub(super) async fn demote(
    State(client): State<ManagerClient>,
    Path(typed): Path<String>,
    uri: Uri,
) -> Response {
    let access = match current(&client).await {
        Ok(access) => access,
        Err(why) => return unavailable(&why),
    };
    let name = if is_literal(&uri) || access.is_superuser(&typed) { &typed } else { input::user_of(&typed) };
    if !access.is_superuser(name) {
        let all: Vec<String> = access.superusers().map(|user| format!("'{user}'")).collect();
        let all = if all.is_empty() { "none".to_owned() } else { all.join(", ") };
        let why = format!("{name:?} is not a superuser, so nothing was changed. Superusers: {all}\n");
        return (StatusCode::NOT_FOUND, why).into_response();
    }
    superuser(
        &client,
        name,
        false,
        format!("user {name} is no longer a superuser, and may do only what ACLs allow\n"),
    )
    .await
}

async fn superuser(client: &ManagerClient, name: &str, is_superuser: bool, text: String) -> Response {
    match UserName::new(name) {
        Ok(user) => change(client, AccessChange::Superuser { user, is_superuser }, text).await,
        Err(why) => (StatusCode::BAD_REQUEST, format!("{why}\n")).into_response(),
    }
}

pub(super) async fn change(client: &ManagerClient, change: AccessChange, text: String) -> Response {
    match client.change_access(change).await {
        Ok(()) => {
            tracing::warn!(target: "audit", "{}", text.trim_end());
            text.into_response()
        }
        Err(why @ (RequestError::Refused(_) | RequestError::TooNew { .. })) => {
            (StatusCode::CONFLICT, format!("{why}\n")).into_response()
        }
        Err(why) => unavailable(&why.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An operator typed `rot` for `root`, and nothing showed that this superuser could not log in.
    #[test]
    fn a_superuser_without_a_password_gets_a_hint() {
        assert!(promoted(&Access::default(), "rot").contains("has no password"));
    }

    #[test]
    fn a_superuser_is_one_user_however_it_is_typed() {
        let user = |typed, is_literal| user_to_promote(&Access::default(), typed, is_literal).ok();
        assert_eq!(["User:root", "root "].map(|typed| user(typed, false)), [Some("root"); 2]);
        assert_eq!([user("ann,bob", false), user("Doe, Jo", true)], [None, Some("Doe, Jo")]);
    }
}
