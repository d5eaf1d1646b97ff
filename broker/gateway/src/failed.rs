//! Why an attempt failed, and what that means for the status of a response.

use std::time::Duration;

use axum::http::StatusCode;
use broker_client::retry::{Retriable, Retry, RetryPolicy};
use broker_client::{Error, ErrorKind};
use kafka_protocol::ResponseError;

use crate::error::HttpError;

/// How long a request is repeated while its partition has no leader. An election takes less than a second.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two attempts.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(50);
pub(crate) const RETRY: RetryPolicy = RetryPolicy::within(RETRY_TIMEOUT).with_max_backoff(RETRY_BACKOFF);

/// Why an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failed {
    /// Nothing has changed, and another attempt may succeed.
    Again(String),
    /// The change may have been made.
    Unknown(String),
    /// Another attempt would fail too.
    Refused(HttpError),
}

impl Failed {
    /// Translates an error number of a partition or a coordinator. `None` if there is no error.
    pub(crate) fn from_code(code: i16, message: Option<&str>) -> Option<Self> {
        let error = ResponseError::try_from_code(code)?;
        let text = message.map_or_else(|| error.to_string(), str::to_owned);
        let refused = |status| Self::Refused(HttpError::new(status, &text));
        Some(match error {
            ResponseError::RequestTimedOut => Self::Unknown(text),
            ResponseError::MessageTooLarge => refused(StatusCode::PAYLOAD_TOO_LARGE),
            ResponseError::OutOfOrderSequenceNumber | ResponseError::InvalidProducerEpoch => {
                refused(StatusCode::CONFLICT)
            }
            ResponseError::UnknownMemberId
            | ResponseError::IllegalGeneration
            | ResponseError::StaleMemberEpoch
            | ResponseError::RebalanceInProgress => Self::Refused(HttpError::new(
                StatusCode::CONFLICT,
                "Kafka clients are currently using this consumer group: stop them, or choose another consumer name",
            )),
            ResponseError::GroupIdNotFound => Self::Refused(HttpError::new(
                StatusCode::CONFLICT,
                "a group of another type already uses this name: choose another consumer name",
            )),
            ResponseError::GroupMaxSizeReached | ResponseError::DuplicateResource => {
                refused(StatusCode::CONFLICT)
            }
            // A partition that was just created, and offsets that were just deleted.
            ResponseError::UnknownTopicOrPartition | ResponseError::OffsetOutOfRange => Self::Again(text),
            // A fetch response has no message.
            ResponseError::CorruptMessage if message.is_none() => Self::Again(
                "the next records are damaged on the broker's disk: see flotilla cluster status".to_owned(),
            ),
            error if error.is_retriable() => Self::Again(text),
            _ => refused(StatusCode::BAD_REQUEST),
        })
    }
}

impl Retriable for Failed {
    fn retry(&self) -> Retry {
        match self {
            Self::Again(_) => Retry::Safe,
            Self::Unknown(_) => Retry::OutcomeUnknown,
            Self::Refused(_) => Retry::Useless,
        }
    }
}

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        let by_code = error.code().and_then(|code| Self::from_code(code.code(), Some(&text)));
        match (by_code, error.retry()) {
            (Some(failed @ Self::Refused(_)), _) => failed,
            (_, Retry::OutcomeUnknown) => Self::Unknown(text),
            _ if matches!(error.kind, ErrorKind::InvalidRequest(_)) => {
                Self::Refused(HttpError::invalid(text))
            }
            _ => Self::Again(text),
        }
    }
}

impl From<Failed> for HttpError {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Again(why) => unavailable(&why),
            Failed::Unknown(why) => Self::new(StatusCode::GATEWAY_TIMEOUT, why),
            Failed::Refused(error) => error,
        }
    }
}

impl From<Error> for HttpError {
    fn from(error: Error) -> Self {
        Failed::from(error).into()
    }
}

/// Repeats an attempt as long as nothing has changed.
pub async fn retry<T, F: Future<Output = Result<T, Failed>>>(
    attempt: impl Fn() -> F,
) -> Result<T, HttpError> {
    Ok(RETRY.run(attempt).await?)
}

/// Repeats a change that has the same effect when made twice, also after an unknown outcome.
pub async fn retry_idempotent<T, F: Future<Output = Result<T, Failed>>>(
    attempt: impl Fn() -> F,
) -> Result<T, HttpError> {
    Ok(RETRY.run_idempotent(attempt).await?)
}

/// Nothing has changed, and another attempt may succeed later.
pub(crate) fn unavailable(why: &str) -> HttpError {
    let why = why.trim_end_matches("; try again");
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, format!("{why}; try again later"))
}

/// Makes an unknown outcome one that may be repeated, for attempts that have the same effect when made twice.
pub(crate) fn repeatable<T>(outcome: Result<T, Failed>) -> Result<T, Failed> {
    outcome.map_err(|failed| match failed {
        Failed::Unknown(why) => Failed::Again(why),
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// A leader took a numbered message and then lost its majority. The answer was 503, which says that nothing has changed, and
    /// the message was committed later.
    #[tokio::test(start_paused = true)]
    async fn an_unknown_outcome_stays_unknown_if_later_attempts_find_no_leader() {
        for (is_taken, status) in [(true, 504), (false, 503)] {
            let is_taken = AtomicBool::new(is_taken);
            let attempt = || async {
                Err::<(), _>(match is_taken.swap(false, Ordering::Relaxed) {
                    true => Failed::Unknown("timed out".to_owned()),
                    false => Failed::Again("no leader".to_owned()),
                })
            };
            assert_eq!(retry_idempotent(attempt).await.expect_err("it fails").status, status);
        }
    }
}
