//! Converts the names and numbers that all requests of groups have in common.

use core::time::Duration;

use broker_core::service::group::{ClientInfo, GroupError, GroupName, InstanceId, MemberId};
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::Operation;

use super::call::Call;
use crate::authorizer::Authorizer;

/// How many groups of one request are handled at the same time.
pub(super) const GROUPS_AT_ONCE: usize = 32;

/// The name of a group.
pub(super) fn group(name: &GroupId) -> GroupName {
    GroupName::new(name.as_str())
}

/// Checks that the client may perform `operation` on a group, and that the group has a name.
///
/// # Errors
/// [`GroupError::Denied`], [`GroupError::InvalidName`].
pub(super) fn check_named(
    authorizer: &Authorizer<'_>,
    operation: Operation,
    name: &GroupId,
) -> Result<(), GroupError> {
    authorizer.group(operation, name)?;
    if name.is_empty() { Err(GroupError::InvalidName) } else { Ok(()) }
}

/// The client behind a request.
pub(super) fn client(call: &Call<'_>) -> ClientInfo {
    // Kafka's tools expect the slash.
    let host = format!("/{}", call.session.peer.ip().to_canonical());
    ClientInfo { id: call.request.client_id().to_owned(), host }
}

/// The id of a member; `None` if it is empty, which means that the client has none.
pub(super) fn member(id: &StrBytes) -> Option<MemberId> {
    (!id.is_empty()).then(|| MemberId::new(id.as_str()))
}

/// The name of a static member.
pub(super) fn instance(name: Option<&StrBytes>) -> Option<InstanceId> {
    name.map(|name| InstanceId::new(name.as_str()))
}

/// Why a member joins or leaves, for the log. Shortened to 255 characters, like Kafka's clients do it (KIP-800).
pub(super) fn reason(text: Option<&StrBytes>) -> Option<String> {
    text.map(|text| text.chars().take(255).collect())
}

/// A time in milliseconds. Negative numbers become zero.
pub(super) fn duration(millis: impl Into<i64>) -> Duration {
    Duration::from_millis(millis.into().max(0).unsigned_abs())
}
