//! Access keys, with which SQS clients sign their requests.

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use broker_core::service::SecurityError;
use broker_gateway::REQUEST_TIMEOUT;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::query::Query;
use broker_kafka::access_keys::{self, CreateError, KeyEditor};
use broker_kafka::session::Session;
use flotilla_ops::input::user_of;
use manager_metadata::AccessRefused;
use manager_metadata::access::{Operation, Resource, UserName};
use serde::Deserialize;
use serde_json::json;

use crate::admin::Admin;

impl Admin {
    fn key_editor<'a>(&'a self, session: &'a Session) -> KeyEditor<'a> {
        KeyEditor { backend: &*self.backend, session, audit: self.audit(), timeout: REQUEST_TIMEOUT }
    }
}

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Cluster)?;

    Ok(json(StatusCode::OK, &json!({"access_keys": access_keys::list(&gateway.backend.access())})))
}

pub(crate) async fn create(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct CreateKeyBody {
        user: UserName,
    }
    Query::parse(&uri, &[])?;
    let CreateKeyBody { user: typed } =
        gateway.receive_json(&principal, request, r#"{"user": "ann"}"#).await?;
    gateway.check_admin(&principal).await?;

    // `User:ann` stands for `ann`, unless a user has exactly that name.
    let user = match gateway.backend.access().has_password(&typed) {
        true => typed,
        false => UserName::new(user_of(typed.as_str())).map_err(HttpError::invalid)?,
    };

    let session = gateway.session_of(&principal);
    let created = gateway.key_editor(&session).create(user).await.map_err(|error| match error {
        CreateError::NoRandomness => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
        CreateError::Security(error) => refusal(error),
    })?;
    Ok(([(CACHE_CONTROL, "no-store")], json(StatusCode::CREATED, &created)).into_response())
}

pub(crate) async fn delete(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check_admin(&principal).await?;
    let id = id.parse().map_err(HttpError::invalid)?;

    let session = gateway.session_of(&principal);
    let deleted = gateway.key_editor(&session).delete(id).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &deleted))
}

fn refusal(error: SecurityError) -> HttpError {
    match error {
        SecurityError::Refused(AccessRefused::SuperuserKey) => HttpError::new(StatusCode::FORBIDDEN, error),
        SecurityError::Refused(AccessRefused::NoUser { .. } | AccessRefused::NoKey { .. }) => {
            HttpError::new(StatusCode::NOT_FOUND, error)
        }
        other => other.into(),
    }
}
