//! What the commands say when a request about a group fails.

use broker_client::Error;
use kafka_protocol::ResponseError;

use crate::cli::connect::{at_coordinator, reason};
use crate::cli::failure::Failure;

pub(super) fn absent(group: &str) -> Failure {
    Failure::new(format!("group '{group}' does not exist")).hint("`flotilla group list` shows all groups")
}

/// The error of a request about a group.
pub(in crate::cli) fn refusal(group: &str, error: Error) -> Failure {
    let Some(error) = error.code() else { return at_coordinator(error) };
    match error {
        ResponseError::GroupIdNotFound => absent(group),
        ResponseError::InvalidRequest => Failure::new(format!("group '{group}': the coordinator refuses the request"))
            .hint("a share group cannot be reset or deleted while records wait for its dead-letter topic: see `flotilla group describe NAME`"),
        ResponseError::GroupSubscribedToTopic => {
            Failure::new(format!("members of group '{group}' read this topic")).hint("stop them first")
        }
        ResponseError::RequestTimedOut => Failure::new(format!("group '{group}': the request has timed out"))
            .hint("if this was a change, it may have been made: check with `flotilla group describe NAME`"),
        ResponseError::NonEmptyGroup | ResponseError::UnknownMemberId => {
            Failure::new(format!("group '{group}' has members")).hint("stop its consumers first")
        }
        ResponseError::CoordinatorNotAvailable => Failure::new(format!("group '{group}' has no coordinator"))
            .hint("its partition of __consumer_offsets needs a majority of its brokers, and the first group needs the managers: see `flotilla cluster status`"),
        ResponseError::InconsistentGroupProtocol => {
            Failure::new(format!("the members of group '{group}' share partitions in another way")).hint(
                "set partition.assignment.strategy=range for its other consumers. If it is a share group, choose another one",
            )
        }
        ResponseError::GroupAuthorizationFailed => {
            Failure::new(format!("this user has no right to group '{group}'"))
                .hint(format!("an admin can give it: flotilla acl allow USER read --group '{group}'"))
        }
        _ => Failure::new(format!("group '{group}': {}", reason(error, None))),
    }
}
