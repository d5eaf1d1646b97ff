//! The JSON protocol.

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Code, SqsError};

pub(crate) const JSON: &str = "application/x-amz-json-1.0";

/// The action and the parameters of a request.
pub(crate) struct Exchange {
    pub(crate) action: String,
    pub(crate) body: Bytes,
}

impl Exchange {
    pub(crate) fn action(&self) -> &str {
        &self.action
    }

    pub(crate) fn decode<T: DeserializeOwned>(&mut self) -> Result<T, SqsError> {
        serde_json::from_slice(&std::mem::take(&mut self.body)).map_err(SqsError::invalid)
    }

    pub(crate) fn encode(&self, outcome: &impl Serialize) -> Result<Vec<u8>, SqsError> {
        let json = serde_json::to_vec(outcome).map_err(|why| SqsError::new(Code::InternalFailure, why))?;
        Ok(if json == b"null" { b"{}".to_vec() } else { json })
    }
}

pub(crate) fn refusal(SqsError { code, message }: SqsError) -> Response {
    let fault = if code.is_sender_fault() { "Sender" } else { "Receiver" };
    let body =
        serde_json::json!({"__type": format!("com.amazonaws.sqs#{}", code.name()), "message": message});
    let old_code = [("x-amzn-query-error", format!("{};{fault}", code.query_code()))];
    (code.status(), [(CONTENT_TYPE, JSON)], old_code, body.to_string()).into_response()
}
