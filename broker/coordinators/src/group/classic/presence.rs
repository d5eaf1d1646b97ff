//! The rules for Heartbeat and LeaveGroup.

use broker_core::service::group::{GroupError, Heartbeat, Leaving};

use super::group::{Group, Phase, Turn};

impl Group {
    /// Handles a heartbeat.
    ///
    /// # Errors
    /// [`GroupError::RebalanceInProgress`] is how a member learns that it should join again.
    pub(super) fn heartbeat(&mut self, turn: &Turn<'_>, request: &Heartbeat) -> Result<(), GroupError> {
        if self.phase == Phase::Deleting {
            return Err(GroupError::Unavailable);
        }

        let member = self.members.check(&request.member, request.instance.as_ref())?;
        if request.generation != Some(self.generation) {
            return Err(GroupError::IllegalGeneration);
        }

        member.renew_session(turn.now);
        match self.phase {
            Phase::Preparing(_) => Err(GroupError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Removes a member that leaves, or that an operator removes.
    ///
    /// # Errors
    /// If there is no such member, or another client has taken its place.
    pub(super) fn leave(&mut self, turn: &mut Turn<'_>, leaving: &Leaving) -> Result<(), GroupError> {
        let id = match (&leaving.member, &leaving.instance) {
            (Some(id), _) if self.invited.remove(id).is_some() => return Ok(()),
            (Some(id), instance) => {
                self.members.check(id, instance.as_ref())?;
                id.clone()
            }
            (None, Some(instance)) => {
                self.members.instance(instance).cloned().ok_or(GroupError::UnknownMember)?
            }
            (None, None) => return Err(GroupError::UnknownMember),
        };

        let reason = leaving.reason.as_deref().unwrap_or("a member leaves");
        self.remove_members(turn, &[id], reason);
        Ok(())
    }
}
