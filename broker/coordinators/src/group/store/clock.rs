//! Lets the time of a store follow a clock that is set back, without letting any offset expire early.
//!
//! When a leader's clock is far behind the store's time, one of the two is wrong, and the store cannot know which. It
//! believes the leader, and moves all later timestamps back, so that offsets still expire if an earlier clock was ahead.
//! It also remembers the step. If a clock returns to where the step began, the step was the error, and the timestamps
//! since then move forward again.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::GroupStore;
use crate::coordinator::LogTime;

/// How far a leader's clock may be behind the time of the store before the store follows it.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);

/// A step back of the store's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rewind {
    from: LogTime,
    to: LogTime,
}

impl GroupStore {
    /// The time with which the store stamps commits.
    pub fn time(&self) -> LogTime {
        self.now
    }

    /// Whether [`Command::FollowClock`](super::Command::FollowClock) would change the store, if a leader sent it at `now`.
    pub fn needs_clock(&self, now: LogTime) -> bool {
        self.rewinds.is_none() || self.now > now.after(CLOCK_SKEW_MAX)
    }

    /// Updates the store's time from the timestamp of an entry.
    pub(super) fn set_time(&mut self, at: LogTime) {
        let latest = at.after(CLOCK_SKEW_MAX);
        while let Some(Rewind { from, to }) =
            self.rewinds.as_mut().and_then(|rewinds| rewinds.pop_if(|rewind| rewind.from <= latest))
        {
            self.restamp(|stamp| if stamp >= to { stamp.max(from) } else { stamp });
        }

        if let Some(rewinds) = self.rewinds.as_mut().filter(|_| self.now > latest) {
            rewinds.push(Rewind { from: self.now, to: at });
            self.restamp(|stamp| stamp.min(at));
        }

        self.now = self.now.max(at);
    }

    fn restamp(&mut self, moved: impl Fn(LogTime) -> LogTime) {
        self.now = moved(self.now);
        self.share_uses.values_mut().for_each(|used_at| *used_at = moved(*used_at));
        for group in self.groups.values_mut() {
            group.since = moved(group.since);
            group.offsets.restamp(&moved);
        }
    }
}
