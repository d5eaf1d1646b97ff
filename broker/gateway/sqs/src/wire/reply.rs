//! The status and the headers of a response, and the bodies of errors.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use serde_json::{Map, json};
use uuid::Uuid;

use super::xml;
use crate::error::{Code, SqsError};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
/// SDKs take an error's code from this header, so that programs see the same code in both protocols.
const QUERY_ERROR: HeaderName = HeaderName::from_static("x-amzn-query-error");
/// The most characters of an error's message, which may quote a long parameter.
const MAX_MESSAGE_CHARS: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Json,
    /// Forms and XML.
    Query,
}

/// How one request is answered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) protocol: Protocol,
    pub(crate) id: Uuid,
}

impl Reply {
    pub(crate) fn success(self, body: impl Into<Body>) -> Response {
        let content_type = match self.protocol {
            Protocol::Json => "application/x-amz-json-1.0",
            Protocol::Query => "text/xml",
        };

        let mut response = Response::new(body.into());
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if let Ok(id) = HeaderValue::from_str(self.id.hyphenated().encode_lower(&mut Uuid::encode_buffer())) {
            response.headers_mut().insert(REQUEST_ID, id);
        }
        response
    }

    /// The response to a receive that has found no message.
    pub(crate) fn no_messages(self) -> Response {
        match self.protocol {
            Protocol::Json => self.success("{}"),
            Protocol::Query => self.success(xml::result("ReceiveMessage", &Map::new().into(), self.id)),
        }
    }

    pub(crate) fn refusal(self, mut error: SqsError) -> Response {
        if let Some((end, _)) = error.message.char_indices().nth(MAX_MESSAGE_CHARS) {
            error.message.replace_range(end.., "...");
        }

        let code = error.code;
        if code == Code::QueueDoesNotExist && self.protocol == Protocol::Query {
            // Programs for the older protocol compare the message with this one of AWS.
            error.message = "The specified queue does not exist for this wsdl version.".to_owned();
        }

        let mut response = match self.protocol {
            Protocol::Json => {
                let kind = format!("com.amazonaws.sqs#{}", type_in_json(code));
                self.success(json!({"__type": kind, "message": error.message}).to_string())
            }
            Protocol::Query => self.success(xml::error(&error, self.id)),
        };

        *response.status_mut() = code.status();
        if let Ok(old_code) = HeaderValue::try_from(format!("{};{}", code.query_code(), code.fault())) {
            response.headers_mut().insert(QUERY_ERROR, old_code);
        }
        response
    }
}

/// AWS has its own names for two of the common errors, which the service model does not list.
fn type_in_json(code: Code) -> &'static str {
    match code {
        Code::InvalidParameterValue => "InvalidParameterValueException",
        Code::MissingParameter => "MissingRequiredParameterException",
        _ => code.name(),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    /// The status, the header with the old code, and the body.
    async fn refusal(protocol: Protocol, code: Code, message: &str) -> (u16, String, String) {
        let (head, body) =
            Reply { protocol, id: Uuid::nil() }.refusal(SqsError::new(code, message)).into_parts();
        let old_code = head.headers[QUERY_ERROR].to_str().unwrap().to_owned();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), old_code, String::from_utf8(body.into()).unwrap())
    }

    #[tokio::test]
    async fn an_error_in_json_has_its_type_and_its_old_code() {
        let (status, old_code, body) = refusal(Protocol::Json, Code::QueueNameExists, "why").await;
        assert_eq!((status, old_code.as_str()), (400, "QueueAlreadyExists;Sender"));
        assert_eq!(body, r#"{"__type":"com.amazonaws.sqs#QueueNameExists","message":"why"}"#);

        let (status, old_code, _) = refusal(Protocol::Json, Code::ServiceUnavailable, "why").await;
        assert_eq!((status, old_code.as_str()), (503, "ServiceUnavailable;Receiver"));

        let (_, old_code, body) = refusal(Protocol::Json, Code::MissingParameter, "why").await;
        assert_eq!(old_code, "MissingParameter;Sender");
        assert!(body.contains("#MissingRequiredParameterException"), "{body}");
    }

    #[tokio::test]
    async fn an_error_in_xml_has_its_old_code() {
        let (status, _, body) = refusal(Protocol::Query, Code::QueueDoesNotExist, "why").await;
        let error = "<Error><Type>Sender</Type><Code>AWS.SimpleQueueService.NonExistentQueue</Code>\
            <Message>The specified queue does not exist for this wsdl version.</Message><Detail/></Error>";
        assert!(status == 400 && body.contains(error), "{body}");
    }

    #[tokio::test]
    async fn a_long_message_is_cut() {
        let (_, _, body) = refusal(Protocol::Json, Code::InvalidParameterValue, &"é".repeat(1 << 20)).await;
        assert!(body.ends_with(&format!(":\"{}...\"}}", "é".repeat(MAX_MESSAGE_CHARS))));
    }
}
