//! Why a signature is refused. The messages are constant, so that no part of a request reaches the audit log.

use crate::error::Code;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) code: Code,
    /// The cause, and what to do.
    pub(super) message: &'static str,
}

impl Refusal {
    pub(super) const UNSIGNED: Self = Self {
        code: Code::MissingAuthenticationToken,
        message: "the request is not signed: give the client an access key from `flotilla user key create`",
    };
    pub(super) const PRESIGNED: Self = Self {
        code: Code::AccessDenied,
        message: "signatures in a URL are not supported: sign the request in the header Authorization",
    };
    pub(super) const OTHER_SCHEME: Self = Self {
        code: Code::MissingAuthenticationToken,
        message: "SQS requests must be signed with AWS4-HMAC-SHA256: give the client an access key from \
                  `flotilla user key create`",
    };
    pub(super) const MALFORMED: Self = Self {
        code: Code::IncompleteSignature,
        message: "the header Authorization must have the form AWS4-HMAC-SHA256 \
                  Credential=KEY/DATE/REGION/sqs/aws4_request, SignedHeaders=SORTED;NAMES, Signature=HEX",
    };
    pub(super) const NO_TIME: Self = Self {
        code: Code::IncompleteSignature,
        message: "the request needs one header X-Amz-Date or Date, with a time such as 20260301T120000Z",
    };
    pub(super) const OTHER_SCOPE: Self = Self {
        code: Code::SignatureDoesNotMatch,
        message: "the credential must be scoped to the service sqs, and to the day of the signature",
    };
    pub(super) const UNSIGNED_HEADER: Self = Self {
        code: Code::SignatureDoesNotMatch,
        message: "the signature must cover the headers Host, X-Amz-Date or Date, and X-Amz-Target if it is present",
    };
    pub(super) const ABSENT_HEADER: Self = Self {
        code: Code::SignatureDoesNotMatch,
        message: "a signed header is missing from the request: check that no proxy removes headers",
    };
    pub(super) const UNSIGNED_BODY: Self = Self {
        code: Code::SignatureDoesNotMatch,
        message: "the signature must cover the body: omit the header X-Amz-Content-Sha256, or set it to the body's \
                  hash",
    };
    pub(super) const UNKNOWN_KEY: Self = Self {
        code: Code::InvalidClientTokenId,
        message: "the access key does not exist: `flotilla user key list` shows all keys",
    };
    pub(super) const EXPIRED: Self = Self {
        code: Code::RequestExpired,
        message: "the time of the signature differs from the broker's clock by more than 15 minutes: check both clocks",
    };
    pub(super) const MISMATCH: Self = Self {
        code: Code::SignatureDoesNotMatch,
        message: "the signature does not match: check the secret, and that no proxy changes the header Host, the path \
                  or the body",
    };
}
