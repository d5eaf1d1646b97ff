//! The description of one API of Kafka's protocol, such as Fetch or Metadata.

use std::ops::RangeInclusive;

use kafka_protocol::messages::ApiKey;

use super::cursor::Layout;
use super::shape::Field;
use crate::need::Need;

/// An API that this broker serves.
#[derive(Debug)]
pub(crate) struct Api {
    /// Its name and number in Kafka's protocol.
    pub(crate) key: ApiKey,
    /// The versions that this broker advertises and answers.
    pub(crate) versions: RangeInclusive<i16>,
    /// The rights that it asks for. It gets no others. Empty if clients may call it without any.
    pub(crate) needs: &'static [Need],
    /// The fields of a request, for the guard. Empty for Produce, which has a decoder of its own.
    pub(crate) fields: &'static [Field],
}

impl Api {
    /// Finds the API with this number on the wire.
    pub(crate) fn find(served: &[&'static Api], key: i16) -> Option<&'static Api> {
        served.iter().copied().find(|api| api.key as i16 == key)
    }

    /// The layout of requests and responses of `version`.
    pub(crate) fn layout(&self, version: i16) -> Layout {
        if self.key.request_header_version(version) >= 2 { Layout::Flexible } else { Layout::Classic }
    }

    /// The layout of the response's header. For ApiVersions it is classic in every version, because a client reads this
    /// response before it knows the broker's versions (KIP-511).
    pub(crate) fn response_header_layout(&self, version: i16) -> Layout {
        if self.key.response_header_version(version) >= 1 { Layout::Flexible } else { Layout::Classic }
    }
}
