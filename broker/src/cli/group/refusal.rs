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
        ResponseError::InvalidRequest => Failure::new(format!("group '{group}': the coordinator rejected the request"))
            .hint("a share group cannot be reset or deleted while records are waiting to be written to its dead-letter \
                topic: see `flotilla group describe NAME`"),
        ResponseError::GroupSubscribedToTopic => {
            Failure::new(format!("members of group '{group}' are subscribed to this topic")).hint("stop these consumers first")
        }
        ResponseError::RequestTimedOut => Failure::new(format!("group '{group}': the request timed out"))
            .hint("if the command requested a change, the change may have been applied: check with \
                `flotilla group describe NAME`"),
        ResponseError::NonEmptyGroup | ResponseError::UnknownMemberId => {
            Failure::new(format!("group '{group}' has members")).hint("stop its consumers first")
        }
        ResponseError::CoordinatorNotAvailable => Failure::new(format!("group '{group}' has no coordinator"))
            .hint("the group's partition of __consumer_offsets needs a majority of its replicas, and creating the first \
                group also needs the managers: see `flotilla cluster status`"),
        ResponseError::InconsistentGroupProtocol => {
            Failure::new(format!("the members of group '{group}' use an incompatible protocol or assignment strategy")).hint(
                "set partition.assignment.strategy=range for the group's other consumers. If the group is a share group, \
                 choose another group",
            )
        }
        ResponseError::GroupAuthorizationFailed => {
            Failure::new(format!("this user is not authorized for group '{group}'"))
                .hint(format!("an admin can grant access: flotilla acl allow USER read --group '{group}'"))
        }
        _ => Failure::new(format!("group '{group}': {}", reason(error, None))),
    }
}
