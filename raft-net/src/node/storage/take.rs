//! Taking the states of a group.
//!
//! For a machine on disk, the states that are due by the length of the log are markers. One with content is taken only on
//! request. A marker ends one entry before the machine's checkpoint. So a state with content can always be taken at the
//! checkpoint, also by a leader that commits nothing until a follower has that state.

use std::time::Duration;

use raft_core::{GroupId, LogId, LogIndex, Time};
use raft_wal::{StateFile, StateId, Wal};

use crate::machine::worker::Runner;
use crate::metrics::counters::count;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::mutant::Mutant;
use crate::node::peer::versions::Consent;
use crate::node::storage::snapshot_state::{Captured, Snapshots};
use crate::node::storage::state_work::{Capture, Form, Kind, NewState, Task};

/// With so many states in the log, the next ones are taken half as often, with twice as many a third as often, and so on.
/// So a long log has few states, and they are small beside it.
const STATES_PER_INTERVAL: u64 = 8;
/// The most states of a group that wait in memory for their files. Beyond that, a segment ends without one.
const CAPTURED_MAX: usize = 8;
/// How long followers wait for the next attempt after the machine has failed to write a state. It doubles with each failure.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_DOUBLINGS: u32 = 6;
/// The replicas of a group write states of at least this size in turns.
const LARGE_STATE_BYTES: u64 = 4 << 20;
/// A turn lasts as long as the state takes at 40 MB/s, but at most [`LONGEST_TURN`].
const TURN_NANOS_PER_BYTE: u64 = 25;
const LONGEST_TURN: Duration = Duration::from_millis(500);
/// With three turns, a majority of three or more voters is never writing.
const TURNS: usize = 3;

/// How many states a log of so many snapshot intervals gets by itself. The first 8 take 8 intervals, the next 8 take 16, and so on.
fn states_within(intervals: u64) -> u64 {
    let half = STATES_PER_INTERVAL / 2;
    intervals.saturating_mul(2 * STATES_PER_INTERVAL).saturating_add(half * half).isqrt() - half
}

impl Group {
    /// Whether a state taken now would list the voters. A new member learns the voters from the log, and a replica that
    /// started from an earlier state would not know whom to elect. The root group is exempt: nodes that only follow it
    /// may never learn the voters, but still need states.
    fn knows_members(&self) -> bool {
        let membership = self.core.membership_at(self.applier.applied());
        self.id == GroupId::ROOT || membership.is_some_and(|at| !at.voters().voters().is_empty())
    }

    /// Starts taking a state of at most `most` bytes, if one was requested or the log has grown enough since the last
    /// state.
    pub(super) fn take_state(&mut self, host: &mut Host, now: Time, wal: &Wal, interval: u64, most: u64) {
        let Snapshots { applied_bytes, state_bytes, is_requested, .. } = self.snapshots;
        let interval = interval.max(state_bytes);
        let is_due = is_requested || applied_bytes >= interval;
        if !is_due || !self.may_take_state(host) {
            return;
        }

        if is_requested
            || applied_bytes
                >= interval.saturating_mul(1 + self.counted_states(wal, interval) / STATES_PER_INTERVAL)
        {
            self.begin_state(host, now, wal, most, false);
        }
    }

    /// Begins one of the [last states](super::last_states), if that is possible now. Returns whether it has.
    pub(super) fn take_last_state(&mut self, host: &mut Host, now: Time, wal: &Wal) -> bool {
        if self.core.fault().is_some() || !self.may_take_state(host) {
            return false;
        }

        self.begin_state(host, now, wal, u64::MAX, true);
        self.snapshots.before_stop = self.snapshots.taking;
        self.snapshots.taking.is_some()
    }

    fn may_take_state(&self, host: &Host) -> bool {
        let is_busy = self.snapshots.taking.is_some() || !self.snapshots.captured.is_empty();
        !is_busy && !host.states.contains(self.state_purpose(Kind::Take)) && self.may_capture(host)
    }

    /// The states in the log, but at most as many as its length explains. Each clean stop adds a state, which must not make the
    /// others rarer. The length is estimated from the entries since the newest state.
    fn counted_states(&self, wal: &Wal, interval: u64) -> u64 {
        let states = wal.states(self.id).map_or(0, |states| states.len() as u64);
        let applied = self.applier.applied();
        let entry_bytes = self.snapshots.applied_bytes / applied.since(self.snapshots.newest).max(1);
        let intervals =
            entry_bytes.saturating_mul(applied.since(self.core.log().before().index)) / interval.max(1);

        states.min(states_within(intervals))
    }

    fn begin_state(&mut self, host: &mut Host, now: Time, wal: &Wal, most: u64, is_last: bool) {
        let Some(form) = self.form_of_state(host, now) else { return };

        let is_awaited = std::mem::take(&mut self.snapshots.is_requested) || is_last;
        self.snapshots.applied_bytes = 0;
        let index = if form == Form::Marker { self.applier.applied().prev() } else { self.applier.applied() };
        let Some(file) = self.new_state(wal, index, most) else { return };

        let write_at = if is_awaited { now } else { self.own_turn(host, now) };
        let file = NewState { is_last, write_at, ..file };
        let last = file.last;
        if let Some(runner) = self.applier.lend() {
            self.snapshots.taking = Some(last);
            host.states.request(self.state_purpose(Kind::Work), Task::Capture { runner, file, form });
        } else if let content @ Some(_) = self.applier.snapshot() {
            self.snapshots.taking = Some(last);
            host.states.request(self.state_purpose(Kind::Take), Task::Take { file, content });
        }
    }

    /// When this replica writes a state that is due now. All replicas reach the same entry at the same moment. If they
    /// all wrote a large state then, the other groups on their nodes would have no fast majority.
    fn own_turn(&self, host: &Host, now: Time) -> Time {
        let bytes = self.snapshots.state_bytes;
        if bytes < LARGE_STATE_BYTES {
            return now;
        }

        let turn = Duration::from_nanos(bytes.saturating_mul(TURN_NANOS_PER_BYTE)).min(LONGEST_TURN);
        let earlier_turns = self.rank(host.id).unwrap_or(0) % TURNS;
        now.after(turn * earlier_turns as u32)
    }

    /// What the next state holds. `None` until the others have said which version they read.
    fn form_of_state(&mut self, host: &mut Host, now: Time) -> Option<Form> {
        if self.applier.is_on_disk() {
            return Some(if self.snapshots.is_requested { Form::Content } else { Form::Marker });
        }
        if host.has(Mutant::SnapshotsWithoutConsent) {
            return Some(Form::Content);
        }

        match self.consent(host, now, self.applier.version()) {
            Consent::Given => Some(Form::Content),
            Consent::Withheld => Some(Form::Downgraded),
            Consent::Pending => None,
        }
    }

    /// Takes a state for another replica, unless one is being written or the last attempt has just failed.
    pub(super) fn request_state(&mut self, now: Time) {
        self.snapshots.is_requested |= self.snapshots.taking.is_none() && now >= self.snapshots.retry_at;
    }

    fn may_capture(&self, host: &Host) -> bool {
        // An incoming state could have the same file name.
        let is_receiving =
            self.snapshots.incoming.is_some() || host.states.contains(self.state_purpose(Kind::Receive));
        let is_ready = self.applier.is_idle() && self.snapshots.unconfirmed.is_none();
        !is_receiving && is_ready && self.knows_members()
    }

    /// The file for a state that ends with the entry at `index`.
    fn new_state(&self, wal: &Wal, index: LogIndex, most: u64) -> Option<NewState> {
        let last = LogId::new(self.core.log().term_at(index)?, index);
        let membership = self.core.membership_at(index)?.clone();
        // The machine is behind the newest state if that is damaged.
        let writer = wal.state_writer(self.id, StateId { last, membership });

        Some(NewState {
            writer: writer.filter(|_| index > self.snapshots.newest)?,
            last,
            most,
            is_last: false,
            write_at: Time::ZERO,
        })
    }

    /// Copies the state of a machine without a worker now, even if an earlier one is still being written. Entries must have been
    /// applied since that one.
    pub(super) fn capture_state(&mut self, host: &Host, now: Time, wal: &Wal) {
        if self.snapshots.captured.len() < CAPTURED_MAX
            && self.may_capture(host)
            && let Some(file) = self.new_state(wal, self.applier.applied(), u64::MAX)
            && let Some(content) = self.applier.snapshot()
        {
            self.snapshots.applied_bytes = 0;
            let file = NewState { write_at: self.own_turn(host, now), ..file };
            self.snapshots.captured.push_back(Captured { file, content });
        }
    }

    /// Begins to write the oldest captured state, unless another one is being written.
    pub(super) fn write_captured(&mut self, host: &mut Host) {
        let purpose = self.state_purpose(Kind::Take);
        if !self.snapshots.captured.is_empty()
            && self.snapshots.taking.is_none()
            && !host.states.contains(purpose)
            && let Some(Captured { file, content }) = self.snapshots.captured.pop_front()
        {
            self.snapshots.taking = Some(file.last);
            host.states.request(purpose, Task::Take { file, content: Some(content) });
        }
    }

    /// The worker is back from capturing its state. It goes on applying entries while the file is written.
    pub(super) fn state_captured(
        &mut self,
        host: &mut Host,
        now: Time,
        runner: Box<Runner>,
        file: NewState,
        capture: Capture,
    ) {
        self.applier.take_back(runner);

        match capture {
            // Another state has replaced the log meanwhile.
            Capture::Content(_) if self.snapshots.taking != Some(file.last) => {}
            Capture::Content(content) => {
                host.states.request(self.state_purpose(Kind::Take), Task::Take { file, content });
            }
            Capture::NotTaken(why) => self.state_not_taken(now, why.0),
            Capture::NotSynced(why) => {
                self.machine_failed(host, now, format!("the state on disk has failed: {why}"));
            }
        }
    }

    pub(super) fn state_not_taken(&mut self, now: Time, why: String) {
        tracing::error!(group = %self.id, %why, "cannot take a snapshot, so the log grows");

        let snapshots = &mut self.snapshots;
        snapshots.retry_at = now.after(RETRY_PAUSE * (1 << snapshots.failures.min(RETRY_DOUBLINGS)));
        snapshots.failures = snapshots.failures.saturating_add(1);
        snapshots.taking = None;
        snapshots.failure = Some(why);

        // A leader hands over once for each failure. So if all machines fail, the pause limits how often leadership moves.
        snapshots.passed_on.clear();
    }

    /// Keeps a state that has been written. `bytes` is the length of its content.
    pub(super) fn state_taken(&mut self, host: &mut Host, state: StateFile, bytes: u64) {
        let last = state.id().last;

        // If `taking` does not match, another state has replaced the log meanwhile.
        if self.snapshots.taking.take_if(|taking| *taking == last).is_some() {
            tracing::debug!(group = %self.id, %last, bytes, "took a snapshot");
            if bytes > 0 {
                count(&host.counters.snapshots_taken);
                self.snapshots.with_content = Some(last);
                self.snapshots.failure = None;
                self.snapshots.failures = 0;
            }

            host.batch.keep_state(self.id, state);
            host.unpublished.insert(self.id);
            self.snapshots.newest = last.index;
            self.note_state_bytes(bytes);
            self.snapshots.is_log_too_long = true;
        }
    }

    /// Records the size of a state. The next state waits for at least as many bytes of log, unless it is only a marker.
    pub(super) fn note_state_bytes(&mut self, bytes: u64) {
        self.snapshots.state_bytes = if self.applier.is_on_disk() { 0 } else { bytes };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_log_explains_the_states_that_it_takes_by_itself() {
        assert_eq!([0, 8, 8 + 16, 8 + 16 + 24].map(states_within), [0, 8, 16, 24]);
    }
}
