//! The error of all stores.

use std::error::Error;

use object_store::client::{HttpError, HttpErrorKind};

/// Why an operation has failed. No text contains a secret or a signed URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// There is no such object.
    #[error("the object does not exist")]
    Absent,
    /// An operator must change something.
    #[error("{0}")]
    Refused(String),
    /// The store is unreachable, slow or busy.
    #[error("{0}")]
    Unavailable(String),
}

impl StoreError {
    /// Wraps the error for its way through `object_store`, which repeats the request only if `is_retryable`.
    pub(super) fn wrap(self, is_retryable: bool) -> HttpError {
        let kind = if is_retryable { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
        HttpError::new(kind, self)
    }

    /// Finds the error that [`Self::wrap`] has wrapped. The crate's own texts are never shown, because they can contain URLs
    /// and the bodies of responses.
    pub(super) fn within(error: &object_store::Error) -> Option<Self> {
        causes(error).find_map(|cause| cause.downcast_ref::<Self>()).cloned()
    }
}

/// An error and all its sources, outermost first.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |cause| (*cause).source())
}
