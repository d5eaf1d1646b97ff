//! The two protocols of SQS. Both decode into the same types of requests, and encode the same types of results.
//!
//! - `json`: today's protocol.
//! - `form`, `xml`: the requests and the responses of the older protocol, which AWS calls the query protocol.
//! - `model`: what both need to know of SQS's service model.
//! - `reply`: the status and the headers of a response, and the bodies of errors.

pub(crate) mod form;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod json;
mod model;
mod reply;
mod xml;

use axum::http::Uri;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::reply::{Protocol, Reply};
use crate::error::{Code, SqsError};

/// The longest body of a request. A message of 1 MiB is up to six times as long in JSON, and three times in a form.
pub(crate) const MAX_BODY_BYTES: usize = 7 << 20;
/// The most values in a request, which limits the memory of its decoded form. A full batch has fewer than 1,000.
const MAX_VALUES: usize = 4096;
/// The most levels of nesting in a request. An attribute's list of values in a batch has seven in a form.
const MAX_DEPTH: usize = 8;

/// The action and the parameters of a request, and the format of its response.
pub(crate) struct Exchange {
    reply: Reply,
    action: String,
    /// In the older protocol, its query can have parameters too.
    uri: Uri,
    body: Bytes,
}

impl Exchange {
    pub(crate) fn new(reply: Reply, action: String, uri: Uri, body: Bytes) -> Self {
        Self { reply, action, uri, body }
    }

    pub(crate) fn action(&self) -> &str {
        &self.action
    }

    /// Decodes the parameters, and frees the body.
    pub(crate) fn decode<T: DeserializeOwned>(&mut self) -> Result<T, SqsError> {
        let body = std::mem::take(&mut self.body);
        match self.reply.protocol {
            Protocol::Json => json::decode(&body),
            Protocol::Query => {
                let parameters = form::decode(&self.action, form::pairs(&self.uri, &body))?;
                serde_json::from_value(parameters).map_err(json::mismatch)
            }
        }
    }

    /// The body of a successful response. `()` stands for an action without a result.
    pub(crate) fn encode(&self, outcome: &impl Serialize) -> Result<Vec<u8>, SqsError> {
        let encoded = match self.reply.protocol {
            Protocol::Json => json::encode(outcome),
            Protocol::Query => {
                serde_json::to_value(outcome).map(|result| xml::result(&self.action, &result, self.reply.id))
            }
        };
        encoded
            .map_err(|why| SqsError::new(Code::InternalFailure, format!("cannot encode the result: {why}")))
    }
}

fn too_many_values() -> SqsError {
    SqsError::invalid(format!(
        "the request has more than {MAX_VALUES} values: send at most 10 entries in a batch"
    ))
}

fn too_deep() -> SqsError {
    SqsError::invalid(format!(
        "the request has more than {MAX_DEPTH} levels of nesting, which no action needs"
    ))
}
