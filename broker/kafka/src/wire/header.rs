//! The header of a request: which API it is for, in which version.

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use tokio::sync::OwnedSemaphorePermit;

use super::FrameMemory;
use super::api::Api;
use super::cursor::{Cursor, Layout, Malformed};

/// A request whose header has been read.
#[derive(Debug)]
pub(crate) struct Request {
    /// The API that the client calls.
    pub(crate) api: &'static Api,
    /// The version of the request and of its response. One that [`Api::versions`] contains, except for ApiVersions.
    pub(crate) version: i16,
    /// A number that the client chose. The response repeats it.
    pub(crate) correlation_id: i32,
    /// The whole frame without its length.
    pub(crate) frame: Bytes,
    /// Where the body begins in the frame. For an ApiVersions request of an unknown version the end of the frame, since
    /// nothing is known about its body.
    pub(crate) body_at: usize,
    /// What the frame takes of the memory for requests.
    pub(crate) memory: Option<RequestMemory>,
}

/// What a request takes of its connection's bytes in flight, and of its client's memory.
pub(crate) type RequestMemory = (OwnedSemaphorePermit, FrameMemory);

/// Where the client's name begins in a frame: after API, version and correlation id.
const CLIENT_ID_AT: usize = 8;

/// Why this broker cannot answer a request. It closes the connection, as Kafka does.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeaderError {
    /// This broker does not serve the API.
    #[error("unsupported API {key} (version {version}){client}")]
    UnknownApi {
        /// The API's number.
        key: i16,
        /// The version of the request.
        version: i16,
        /// The client's name.
        client: ClientId,
    },
    /// This broker serves the API, but not in this version.
    #[error("unsupported version {version} of {api:?}: use {min} to {max}{client}")]
    UnknownVersion {
        /// The API.
        api: ApiKey,
        /// The version of the request.
        version: i16,
        /// Lowest version served.
        min: i16,
        /// Highest version served.
        max: i16,
        /// The client's name.
        client: ClientId,
    },
    /// The bytes are not a request header.
    #[error("not a Kafka request: {0}")]
    Malformed(#[from] Malformed),
}

/// The name that a client gives itself in each request, for a log line. Shortened to [`ClientId::MAX`] characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientId(Option<String>);

impl ClientId {
    const MAX: usize = 64;

    fn read(cursor: &mut Cursor<'_>) -> Self {
        let name = cursor.text(Layout::Classic, "client id").ok().flatten();
        Self(name.map(|name| name.chars().take(Self::MAX).collect()))
    }
}

impl std::fmt::Display for ClientId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.as_ref().map_or(Ok(()), |name| write!(f, "; client {name:?}"))
    }
}

impl Request {
    /// Reads the header of a frame. `served` are the APIs that the client may call.
    ///
    /// # Errors
    /// See [`HeaderError`].
    pub(crate) fn parse(frame: Bytes, served: &[&'static Api]) -> Result<Self, HeaderError> {
        let mut cursor = Cursor::new(&frame, 0);
        let key = cursor.i16("api key")?;
        let version = cursor.i16("api version")?;
        let correlation_id = cursor.i32("correlation id")?;
        let Some(api) = Api::find(served, key) else {
            return Err(HeaderError::UnknownApi { key, version, client: ClientId::read(&mut cursor) });
        };
        let mut body_at = frame.len();
        if api.versions.contains(&version) {
            cursor.skip_text(Layout::Classic, "client id")?;
            cursor.skip_tags(api.layout(version))?;
            body_at = cursor.position();
        } else if api.key != ApiKey::ApiVersions {
            let (min, max) = (*api.versions.start(), *api.versions.end());
            let client = ClientId::read(&mut cursor);
            return Err(HeaderError::UnknownVersion { api: api.key, version, min, max, client });
        }
        Ok(Self { api, version, correlation_id, frame, body_at, memory: None })
    }

    /// The name that the client gives itself. Empty if it has none.
    pub(crate) fn client_id(&self) -> &str {
        let mut cursor = Cursor::new(&self.frame, CLIENT_ID_AT);
        cursor.text(Layout::Classic, "client id").ok().flatten().unwrap_or_default()
    }

    /// Gives back the frame and its memory. The header stays, but for the client's name.
    pub(crate) fn release(&mut self) {
        (self.frame, self.memory) = (Bytes::new(), None);
    }

    /// The layout of the request and of its response.
    pub(crate) fn layout(&self) -> Layout {
        self.api.layout(self.version)
    }

    /// A cursor at the beginning of the body.
    pub(crate) fn body(&self) -> Cursor<'_> {
        Cursor::new(&self.frame, self.body_at)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::apis::SERVED;

    fn parse(key: i16, version: i16, rest: &[u8]) -> Result<Request, HeaderError> {
        let mut bytes = Vec::new();
        bytes.extend(key.to_be_bytes());
        bytes.extend(version.to_be_bytes());
        bytes.extend(7i32.to_be_bytes());
        bytes.extend(rest);
        Request::parse(bytes.into(), SERVED)
    }

    #[test]
    fn the_body_begins_after_client_id_and_tags() {
        let classic = parse(3, 8, b"\x00\x02meBODY").expect("a request");
        assert_eq!((classic.body_at, classic.client_id()), (12, "me"));
        assert_eq!(classic.correlation_id, 7);
        let flexible = parse(3, 9, b"\xff\xff\x01\x05\x01xBODY").expect("a request");
        assert_eq!((flexible.body_at, flexible.client_id()), (14, ""));
    }

    #[test]
    fn the_error_for_an_unknown_api_or_version_names_it_and_the_client() {
        let refused = parse(52, 1, b"\x00\x02me").expect_err("Vote is not served");
        assert_eq!(refused.to_string(), "unsupported API 52 (version 1); client \"me\"");
        let refused = parse(1, 19, b"\xff\xff").expect_err("Fetch 19 is not served");
        assert_eq!(refused.to_string(), "unsupported version 19 of Fetch: use 4 to 18");
    }

    #[test]
    fn api_versions_is_accepted_in_any_version() {
        for version in [-1, 5, 99, i16::MAX] {
            assert!(parse(18, version, b"").is_ok());
        }
    }

    proptest! {
        #[test]
        fn no_bytes_cause_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = Request::parse(bytes.into(), SERVED);
        }

        #[test]
        fn no_bytes_after_a_known_key_cause_a_panic(
            row in 0..SERVED.len(),
            version in 0..13i16,
            rest in proptest::collection::vec(any::<u8>(), 0..64),
        ) {
            let _ = parse(SERVED[row].key as i16, version, &rest);
        }
    }
}
