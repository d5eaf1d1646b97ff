//! The errors of SQS. Clients decide by the code, and people read the message.

use axum::http::StatusCode;
use broker_core::service::TopicError;
use broker_gateway::error::HttpError;

/// Defines [`Code`] from lines of the form `name in JSON = status, code in the older protocol if it differs`.
macro_rules! codes {
    ($($name:ident = $status:ident $(, $old:literal)?;)*) => {
        /// The kind of an error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Code {
            $($name,)*
        }

        impl Code {
            /// The name in the JSON protocol.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// The code in the older protocol. The JSON protocol repeats it in a header.
            pub(crate) fn query_code(self) -> &'static str {
                match self {
                    $(Self::$name => [$($old,)? stringify!($name)][0],)*
                }
            }

            pub(crate) fn status(self) -> StatusCode {
                match self {
                    $(Self::$name => StatusCode::$status,)*
                }
            }
        }
    };
}

codes! {
    // The errors of SQS's service model that can occur here.
    BatchEntryIdsNotDistinct = BAD_REQUEST, "AWS.SimpleQueueService.BatchEntryIdsNotDistinct";
    BatchRequestTooLong = BAD_REQUEST, "AWS.SimpleQueueService.BatchRequestTooLong";
    EmptyBatchRequest = BAD_REQUEST, "AWS.SimpleQueueService.EmptyBatchRequest";
    InvalidAddress = NOT_FOUND;
    InvalidAttributeName = BAD_REQUEST;
    InvalidAttributeValue = BAD_REQUEST;
    InvalidBatchEntryId = BAD_REQUEST, "AWS.SimpleQueueService.InvalidBatchEntryId";
    InvalidMessageContents = BAD_REQUEST;
    QueueDeletedRecently = BAD_REQUEST, "AWS.SimpleQueueService.QueueDeletedRecently";
    QueueDoesNotExist = BAD_REQUEST, "AWS.SimpleQueueService.NonExistentQueue";
    QueueNameExists = BAD_REQUEST, "QueueAlreadyExists";
    ReceiptHandleIsInvalid = BAD_REQUEST;
    RequestThrottled = FORBIDDEN;
    ResourceNotFoundException = NOT_FOUND;
    TooManyEntriesInBatchRequest = BAD_REQUEST, "AWS.SimpleQueueService.TooManyEntriesInBatchRequest";
    UnsupportedOperation = BAD_REQUEST, "AWS.SimpleQueueService.UnsupportedOperation";

    // The errors that all of AWS's services have in common.
    AccessDenied = FORBIDDEN;
    IncompleteSignature = BAD_REQUEST;
    InternalFailure = INTERNAL_SERVER_ERROR;
    InvalidAction = BAD_REQUEST;
    InvalidClientTokenId = FORBIDDEN;
    InvalidParameterValue = BAD_REQUEST;
    MalformedQueryString = BAD_REQUEST;
    MissingAction = BAD_REQUEST;
    MissingAuthenticationToken = FORBIDDEN;
    MissingParameter = BAD_REQUEST;
    RequestExpired = FORBIDDEN;
    SerializationException = BAD_REQUEST;
    ServiceUnavailable = SERVICE_UNAVAILABLE;
    SignatureDoesNotMatch = FORBIDDEN;
}

impl Code {
    /// Whether the same request would fail again.
    pub(crate) fn is_sender_fault(self) -> bool {
        !self.status().is_server_error()
    }

    /// The same as a word of both protocols.
    pub(crate) fn fault(self) -> &'static str {
        if self.is_sender_fault() { "Sender" } else { "Receiver" }
    }
}

/// Why an action, or an entry of a batch, failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SqsError {
    pub(crate) code: Code,
    /// The cause, and what to do.
    pub(crate) message: String,
}

impl SqsError {
    /// Shortens a long message, which may quote megabytes of the request.
    pub(crate) fn new(code: Code, message: impl ToString) -> Self {
        Self { code, message: format!("{:.2000}", message.to_string()) }
    }

    /// A parameter has an invalid value.
    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(Code::InvalidParameterValue, message)
    }

    /// The request lacks the parameter with this name.
    pub(crate) fn missing(parameter: &str) -> Self {
        Self::new(Code::MissingParameter, format!("The request must contain the parameter {parameter}."))
    }

    /// Appends `more` to the message.
    pub(crate) fn followed_by(mut self, more: &str) -> Self {
        self.message.push_str(more);
        self
    }

    /// Some clients compare the message with AWS's.
    pub(crate) fn no_queue() -> Self {
        Self::new(Code::QueueDoesNotExist, "The specified queue does not exist.")
    }
}

impl From<HttpError> for SqsError {
    fn from(HttpError { status, message }: HttpError) -> Self {
        let code = match status {
            StatusCode::UNAUTHORIZED => Code::InvalidClientTokenId,
            StatusCode::FORBIDDEN => Code::AccessDenied,
            StatusCode::NOT_FOUND => Code::QueueDoesNotExist,
            StatusCode::TOO_MANY_REQUESTS => Code::RequestThrottled,
            StatusCode::INTERNAL_SERVER_ERROR => Code::InternalFailure,
            _ if status.is_server_error() => Code::ServiceUnavailable,
            _ => Code::InvalidParameterValue,
        };
        Self::new(code, message)
    }
}

impl From<TopicError> for SqsError {
    fn from(error: TopicError) -> Self {
        HttpError::from(error).into()
    }
}
