//! A limit on bytes refuses a request before the last byte is in use. The status must show it as reached all the same.

use core::time::Duration;

use manager_metadata::usage::Usage;
use raft_core::Time;

/// How long a limit counts as reached after it has refused something.
const SHOWN_FOR: Duration = Duration::from_secs(30);

/// When a limit has last refused a request.
#[derive(Debug, Default)]
pub(crate) struct LastRefusal(Option<Time>);

impl LastRefusal {
    pub(crate) fn note(&mut self, now: Time) {
        self.0 = Some(now);
    }

    /// The usage of the limit, which is all of it after a recent refusal.
    pub(crate) fn shown(&self, now: Time, usage: Usage) -> Usage {
        let is_recent = self.0.is_some_and(|at| now < at.after(SHOWN_FOR));
        Usage { used: if is_recent { usage.used.max(usage.max) } else { usage.used }, ..usage }
    }
}
