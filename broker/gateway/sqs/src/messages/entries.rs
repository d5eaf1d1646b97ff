//! What the three batch actions share: the rules for their entries' ids, and the form of their results.

use serde::Serialize;

use crate::error::{Code, SqsError};

/// The most entries of a batch, and the most messages of a receive.
pub(super) const ENTRIES_MAX: usize = 10;
const ID_BYTES_MAX: usize = 80;

/// Checks the ids of the entries of `action`.
pub(super) fn checked_ids(action: &str, ids: Vec<Option<String>>) -> Result<Vec<String>, SqsError> {
    if ids.is_empty() {
        let why = format!("There should be at least one {action}RequestEntry in the request.");
        return Err(SqsError::new(Code::EmptyBatchRequest, why));
    }
    if ids.len() > ENTRIES_MAX {
        let why =
            format!("Maximum number of entries per request are {ENTRIES_MAX}. You have sent {}.", ids.len());
        return Err(SqsError::new(Code::TooManyEntriesInBatchRequest, why));
    }

    let is_valid = |id: &String| {
        let has_valid_bytes = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        has_valid_bytes && (1..=ID_BYTES_MAX).contains(&id.len())
    };
    let mut checked = Vec::new();
    for id in ids {
        let id = id.filter(is_valid).ok_or_else(|| {
            SqsError::new(
                Code::InvalidBatchEntryId,
                "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at \
                 most 80 letters long.",
            )
        })?;
        if checked.contains(&id) {
            return Err(SqsError::new(Code::BatchEntryIdsNotDistinct, format!("Id {id} repeated.")));
        }
        checked.push(id);
    }
    Ok(checked)
}

/// The result of a batch. Its status is 200, also if entries have failed.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct BatchResult<T> {
    successful: Vec<T>,
    failed: Vec<FailedEntry>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct FailedEntry {
    id: String,
    sender_fault: bool,
    code: &'static str,
    message: String,
}

impl<T> BatchResult<T> {
    /// Sorts the results of the entries with these ids. `entry` puts an id and a success together.
    ///
    /// # Errors
    /// If no entry has succeeded, and the cluster is at fault for one. SDKs repeat a request, but never an entry.
    pub(super) fn of<R>(
        ids: Vec<String>,
        results: Vec<Result<R, SqsError>>,
        entry: impl Fn(String, R) -> T,
    ) -> Result<Self, SqsError> {
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        if results.iter().all(Result::is_err)
            && let Some(error) = errors.find(|error| !error.code.is_sender_fault())
        {
            return Err(error.clone());
        }

        let mut batch = Self { successful: Vec::new(), failed: Vec::new() };
        for (id, result) in ids.into_iter().zip(results) {
            match result {
                Ok(success) => batch.successful.push(entry(id, success)),
                Err(SqsError { code, message }) => {
                    let sender_fault = code.is_sender_fault();
                    batch.failed.push(FailedEntry { id, sender_fault, code: code.query_code(), message });
                }
            }
        }
        Ok(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_has_one_to_ten_distinct_ids() {
        let code = |ids: &[&str]| {
            let ids = ids.iter().map(|id| Some((*id).to_owned())).collect();
            checked_ids("SendMessageBatch", ids).err().map(|error| error.code)
        };

        assert_eq!(code(&["a-1", "B_2", &"x".repeat(80)]), None);
        assert_eq!(code(&[]), Some(Code::EmptyBatchRequest));
        assert_eq!(code(&["a"; 11]), Some(Code::TooManyEntriesInBatchRequest));
        assert_eq!(code(&["a", "b", "a"]), Some(Code::BatchEntryIdsNotDistinct));
        for id in ["", "a.b", "ö", &"x".repeat(81)] {
            assert_eq!(code(&[id]), Some(Code::InvalidBatchEntryId), "{id}");
        }
    }

    #[test]
    fn a_batch_fails_as_a_whole_only_if_repeating_it_can_help_and_repeats_no_success() {
        let outcome = |codes: [Option<Code>; 2]| {
            let results = codes.map(|code| code.map_or(Ok(()), |code| Err(SqsError::new(code, "why"))));
            let batch = BatchResult::of(vec!["a".to_owned(), "b".to_owned()], results.into(), |id, ()| id);
            batch
                .map(|batch| batch.failed.iter().map(|it| it.sender_fault).collect())
                .map_err(|error| error.code)
        };
        let invalid = Some(Code::InvalidParameterValue);
        let unavailable = Some(Code::ServiceUnavailable);

        assert_eq!(outcome([invalid, invalid]), Ok(vec![true, true]));
        assert_eq!(outcome([None, unavailable]), Ok(vec![false]));
        assert_eq!(outcome([invalid, unavailable]), Err(Code::ServiceUnavailable));
    }
}
