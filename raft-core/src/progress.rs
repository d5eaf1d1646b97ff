//! A follower or learner as its leader sees it: how much of the log it holds, and what to send next.
//!
//! The leader does not know at first where a follower's log ends or where it differs. So it *probes*: it sends one
//! append and waits for the answer. If the follower refuses, the leader tries an earlier entry. Once the follower
//! accepts, the leader *replicates*: it sends further appends without waiting, up to a limit. A refusal or a lost
//! connection leads back to probing. If the leader's log no longer holds what the follower needs, the follower must
//! install a *snapshot* first.
//!
//! ```text
//!            accepted                 entries were compacted
//!   Probe ------------> Replicate   any -------------------> Snapshot
//!     ^                     |                                    |
//!     +---------------------+             Replicate <------------+
//!        refused, or lost                            caught up
//! ```
//!
//! Always `matched < next`. `matched` falls only if a follower refuses an entry that it had acknowledged.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use crate::id::{LogId, LogIndex, ReplicaId, Time};
use crate::message::Snapshot;
use crate::options::Options;

#[derive(Clone, Debug)]
pub(crate) struct Progress {
    pub(crate) replica: ReplicaId,
    /// The follower holds our log up to here, inclusive, on its disk.
    pub(crate) matched: LogIndex,
    pub(crate) state: ProgressState,
    /// When the follower last answered in this term, or when it became a peer.
    pub(crate) heard: Time,
    /// The follower has answered in this term, and its connection was not lost since then.
    pub(crate) is_answering: bool,
    /// The highest round that the follower has repeated.
    pub(crate) confirmed_round: u64,
    /// The next append goes out even if it brings nothing new.
    pub(crate) heartbeat_due: bool,
    /// The commit index in the last append to this follower.
    pub(crate) commit_told: LogIndex,
    /// Commits up to this entry are told at once, whatever [`Options::prompt_commits`] says.
    pub(crate) prompt_until: LogIndex,
    pub(crate) standing: Standing,
    /// See [`Raft::set_peer_priority`](crate::Raft::set_peer_priority).
    pub(crate) priority: u8,
    /// See [`Raft::defer_promotion`](crate::Raft::defer_promotion).
    pub(crate) is_deferred: bool,
}

/// What a peer is in the latest membership.
///
/// Only voters receive uncommitted entries. Otherwise a learner could hold an entry that only the lost leader had, and
/// refuse its vote to a candidate that still counts it as a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Standing {
    Voter,
    Learner,
    /// The peer was removed, and still receives entries until it knows that.
    Departing,
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum ProgressState {
    /// One append at a time, to find where the logs agree.
    Probe {
        /// The next entry to send.
        next: LogIndex,
        /// The entry before those of the append that is in flight.
        outstanding: Option<LogId>,
    },
    /// Appends go out without waiting for answers. All entries before `next` were sent.
    Replicate { next: LogIndex, inflight: Inflight },
    /// The follower needs entries from before the start of our log. Any answer by which it holds that start ends this
    /// state.
    Snapshot {
        /// `None` until the host has provided a snapshot.
        offered: Option<Box<Snapshot>>,
    },
}

impl Progress {
    pub(crate) fn new(replica: ReplicaId, standing: Standing, next: LogIndex, now: Time) -> Self {
        Self {
            replica,
            matched: LogIndex::ZERO,
            state: ProgressState::Probe { next, outstanding: None },
            heard: now,
            is_answering: false,
            confirmed_round: 0,
            heartbeat_due: true,
            commit_told: LogIndex::ZERO,
            prompt_until: LogIndex::ZERO,
            is_deferred: false,
            standing,
            priority: 1,
        }
    }

    /// Notes an answer. It proves that the follower still followed us when `round` began.
    pub(crate) fn answered(&mut self, now: Time, round: u64) {
        self.heard = now;
        self.is_answering = true;
        self.confirmed_round = self.confirmed_round.max(round);
    }

    pub(crate) fn is_departing(&self) -> bool {
        self.standing == Standing::Departing
    }

    pub(crate) fn next(&self) -> LogIndex {
        match &self.state {
            ProgressState::Probe { next, .. } | ProgressState::Replicate { next, .. } => *next,
            ProgressState::Snapshot { .. } => self.matched.next(),
        }
    }

    /// Whether entries may be sent now.
    pub(crate) fn has_room(&self, options: &Options) -> bool {
        match &self.state {
            ProgressState::Probe { outstanding, .. } => outstanding.is_none(),
            ProgressState::Replicate { inflight, .. } => inflight.has_room(options),
            ProgressState::Snapshot { .. } => false,
        }
    }

    /// Whether a probe is due.
    pub(crate) fn wants_probe(&self) -> bool {
        matches!(self.state, ProgressState::Probe { outstanding: None, .. })
    }

    pub(crate) fn is_probing(&self) -> bool {
        matches!(self.state, ProgressState::Probe { .. })
    }

    pub(crate) fn is_replicating(&self) -> bool {
        matches!(self.state, ProgressState::Replicate { .. })
    }

    pub(crate) fn wants_snapshot(&self) -> bool {
        matches!(self.state, ProgressState::Snapshot { .. })
    }

    /// Notes that the entries `(prev.index, last]` were sent.
    pub(crate) fn sent(&mut self, prev: LogId, last: LogIndex, bytes: u64) {
        match &mut self.state {
            ProgressState::Probe { outstanding, .. } => *outstanding = Some(prev),
            ProgressState::Replicate { next, inflight } => {
                if last > prev.index {
                    *next = last.next();
                    inflight.add(last, bytes);
                }
            }
            ProgressState::Snapshot { .. } => {}
        }
    }

    /// Notes that the follower holds our log up to `matched` on its disk. Our log starts after `before`.
    pub(crate) fn on_matched(&mut self, matched: LogIndex, before: LogIndex) {
        self.matched = self.matched.max(matched);
        let after = self.matched.next();
        match &mut self.state {
            ProgressState::Probe { outstanding, .. } => {
                // The follower accepted the probe, so it holds the entry before it, though perhaps not on its disk yet.
                let verified = outstanding.map_or(after, |prev| prev.index.next());
                let next = after.max(verified);
                self.state = ProgressState::Replicate { next, inflight: Inflight::default() };
            }
            ProgressState::Replicate { next, inflight } => {
                inflight.free(self.matched);
                *next = after.max(*next);
            }
            ProgressState::Snapshot { .. } => {
                // A log that starts at zero does not end this state for a follower that has nothing.
                if self.matched >= before && self.matched > LogIndex::ZERO {
                    self.state = ProgressState::Replicate { next: after, inflight: Inflight::default() };
                }
            }
        }
    }

    /// Whether a refusal of `prev` tells anything new.
    ///
    /// Example: the follower refused entry 9, then accepted entry 5, and has acknowledged entries up to 12 by now. If a
    /// second copy of the refusal arrives, it must not make the leader send everything again.
    pub(crate) fn refusal_is_current(&self, prev: LogId) -> bool {
        match &self.state {
            ProgressState::Probe { outstanding, .. } => *outstanding == Some(prev),
            ProgressState::Replicate { next, .. } => prev.index >= self.matched && prev.index < *next,
            ProgressState::Snapshot { .. } => false,
        }
    }

    /// Notes that the follower has lost the entries after `index`, even if it had acknowledged them.
    pub(crate) fn lost_after(&mut self, index: LogIndex) {
        self.matched = self.matched.min(index);
    }

    /// Probes from `next` on, or from the first entry that is not known to match, if that is later.
    pub(crate) fn probe_from(&mut self, next: LogIndex) {
        self.state = ProgressState::Probe { next: next.max(self.matched.next()), outstanding: None };
    }

    /// The connection was lost, and perhaps the appends in flight with it: probe again.
    pub(crate) fn probe_again(&mut self) {
        self.is_answering = false;
        self.commit_told = LogIndex::ZERO;
        if !self.wants_snapshot() {
            let next = if self.matched == LogIndex::ZERO { self.next() } else { self.matched.next() };
            self.probe_from(next);
        }
    }
}

/// The appends that were sent and not acknowledged, oldest first: the last index and the number of bytes of each.
///
/// When a follower acknowledges an index, that counts for all appends up to there.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Inflight {
    appends: VecDeque<(LogIndex, u64)>,
    bytes: u64,
}

impl Inflight {
    fn has_room(&self, options: &Options) -> bool {
        self.appends.is_empty()
            || (self.appends.len() < options.max_inflight_appends && self.bytes < options.max_inflight_bytes)
    }

    fn add(&mut self, last: LogIndex, bytes: u64) {
        self.appends.push_back((last, bytes));
        self.bytes += bytes;
    }

    fn free(&mut self, matched: LogIndex) {
        while let Some(&(last, bytes)) = self.appends.front() {
            if last > matched {
                break;
            }
            self.bytes -= bytes;
            self.appends.pop_front();
        }
    }
}
