//! Errors as JSON: a status, and a sentence that says what to do.

use axum::body::Bytes;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use broker_core::service::{SecurityError, TopicError};
use manager_metadata::placement::PlacementError;
use serde::Serialize;

/// Why a request failed. Nothing has changed, except perhaps after status 504.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpError {
    /// The status of the response.
    pub status: StatusCode,
    /// The cause, and what to do.
    pub message: String,
}

impl HttpError {
    /// An error with this status.
    pub fn new(status: StatusCode, message: impl ToString) -> Self {
        Self { status, message: message.to_string() }
    }

    /// The request is invalid.
    pub fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        #[derive(Serialize)]
        struct Body {
            error: String,
        }
        json(self.status, &Body { error: self.message })
    }
}

impl From<TopicError> for HttpError {
    fn from(error: TopicError) -> Self {
        let status = match error {
            TopicError::Denied(_) | TopicError::NotSuperuser => StatusCode::FORBIDDEN,
            TopicError::Exists { .. }
            | TopicError::DeletionDisabled
            | TopicError::NotBackedUp { .. }
            | TopicError::OfQueue { .. }
            | TopicError::UnfinishedJobs { .. } => StatusCode::CONFLICT,
            TopicError::Absent { .. } | TopicError::AbsentId { .. } => StatusCode::NOT_FOUND,
            TopicError::BeingCreated { .. }
            | TopicError::TooFewBrokers { .. }
            | TopicError::TooFewLive { .. }
            | TopicError::Unplaced(PlacementError::DeletionUnconfirmed { .. })
            | TopicError::NoManagers
            | TopicError::OutdatedBroker
            | TopicError::OutdatedNodes
            | TopicError::Stopping => StatusCode::SERVICE_UNAVAILABLE,
            TopicError::Unknown { .. } => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error)
    }
}

impl From<SecurityError> for HttpError {
    fn from(error: SecurityError) -> Self {
        let status = match error {
            SecurityError::Denied(_) | SecurityError::NoLogin => StatusCode::FORBIDDEN,
            SecurityError::Refused(_) | SecurityError::TooNew(_) => StatusCode::CONFLICT,
            SecurityError::NoManagers => StatusCode::SERVICE_UNAVAILABLE,
            SecurityError::Unknown { .. } => StatusCode::GATEWAY_TIMEOUT,
        };
        Self::new(status, error)
    }
}

/// A JSON response that ends with a line feed, so that the next prompt of a terminal begins a new line.
pub fn json(status: StatusCode, body: &impl Serialize) -> Response {
    match serde_json::to_string(body) {
        Ok(text) => with_json(status, (text + "\n").into()),
        Err(why) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{why}\n")).into_response(),
    }
}

/// A response whose body is JSON already.
pub(crate) fn with_json(status: StatusCode, body: Bytes) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
