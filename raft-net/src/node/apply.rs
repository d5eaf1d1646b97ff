//! Applying the committed entries of a group, and answering the requests that wait for them.
//!
//! A machine with a [worker](crate::LogMachine::worker) applies on other threads, one run at a time. While it is busy, the
//! group goes on replicating, and the next run takes all that was committed meanwhile.

use std::time::Duration;

use raft_core::{Fault, LogId, LogIndex, Time};
use raft_wal::{Entry, Wal};

use crate::machine::CannotApply;
use crate::machine::dedup::Applied;
use crate::machine::worker::{Ran, Runner};
use crate::node::group::{Group, payload_bytes};
use crate::node::host::Host;
use crate::node::storage::state_work::{Kind, Task};

/// The most bytes of entries that one read returns for the state machine. One entry is always read, whatever its size.
const APPLY_READ_BYTES: u64 = 1 << 20;
/// How long a group applies entries within a turn before the node serves its timers and connections again.
const INLINE_SLICE: Duration = Duration::from_millis(10);

impl Group {
    /// Whether the state machine has caught up enough for a leader to serve. A machine that accepts record batches must
    /// have seen the whole log to validate the next batch. A worker must have applied the entries of all earlier
    /// leaders.
    pub(crate) fn is_current(&self) -> bool {
        let log = self.core.log();
        match self.applier.shown() {
            Some(shown) => shown == log.last_index(),
            None => {
                self.applier.is_ready()
                    && log.term_at(self.applier.applied()) == Some(self.core.hard_state().term)
            }
        }
    }

    /// Whether there are entries to apply that no other thread is fetching or applying.
    pub(crate) fn has_work(&self, host: &Host) -> bool {
        self.applier.is_idle()
            && self.applier.applied() < self.core.commit()
            && self.core.fault().is_none()
            && !self.is_stalled_by_hole
            && !host.reads.contains(self.purpose(None))
    }

    /// Applies committed entries that are in memory, about `max_bytes` of them, and returns their bytes. If the next
    /// entry is not in memory, requests a read of the log. A log that cannot be read fences the group.
    pub(crate) fn apply(&mut self, host: &mut Host, now: Time, wal: &Wal, max_bytes: u64) -> u64 {
        let mut bytes = 0;
        if self.has_work(host) && self.applier.has_entries() {
            self.apply_entries(host, now, Vec::new());
        } else if self.has_work(host) {
            let range = self.core.log().slice(self.applier.applied(), self.apply_limit(wal));
            let range = range.expect("committed entries are in the log");
            match wal.read_cached(self.id, &range, max_bytes) {
                Ok(Some(entries)) => bytes = self.apply_entries(host, now, entries),
                Ok(None) => self.request_read(host, wal, None, range, APPLY_READ_BYTES),
                Err(error) => self.unreadable(host, now, &error),
            }
        }

        if let Some(shown) = self.applier.shown()
            && !self.is_current()
            && self.applier.is_ready()
            && self.applier.applied() == self.core.commit()
            && self.core.is_serving()
        {
            self.show_uncommitted(host, wal, shown);
        }

        bytes
    }

    /// Whether the machine takes the entries after `before` now.
    pub(crate) fn applies_after(&self, before: LogIndex) -> bool {
        self.applier.is_idle() && !self.applier.has_entries() && self.applier.applied() == before
    }

    /// Applies the next entries, or gives them to the worker. Returns their bytes.
    pub(crate) fn apply_entries(&mut self, host: &mut Host, now: Time, entries: Vec<Entry>) -> u64 {
        if self.core.fault().is_some() {
            return 0;
        }

        let bytes = payload_bytes(&entries);
        if let Some(mut runner) = self.applier.lend() {
            self.note_versions(&entries);
            runner.push(entries);
            host.states.request(self.state_purpose(Kind::Work), Task::Apply(runner));
            return bytes;
        }

        let is_over = host.clock.filter(|_| entries.len() > 1).map(|clock| {
            let end = clock() + INLINE_SLICE;
            move || clock() >= end
        });

        let mut failure = None;
        for entry in &entries {
            match self.applier.apply(entry) {
                Ok(applied) => self.entry_applied(host, now, applied),
                Err(why) => failure = Some((entry.id, why)),
            }
            if failure.is_some() || is_over.is_some_and(|is_over| is_over()) {
                break;
            }
        }

        self.run_ended(host, now, failure);
        bytes
    }

    /// Takes the worker back after it has applied entries, and answers the requests that waited for them.
    pub(crate) fn worker_ran(&mut self, host: &mut Host, now: Time, runner: Box<Runner>, ran: Ran) {
        self.applier.take_back(runner);
        // If the machine is not ready, a snapshot has replaced the log meanwhile. That snapshot contains the responses.
        if self.applier.is_ready() {
            ran.applied.into_iter().for_each(|applied| self.entry_applied(host, now, applied));
        }
        self.run_ended(host, now, ran.failure);
    }

    fn entry_applied(&mut self, host: &mut Host, now: Time, applied: Applied) {
        self.applier.advance(&applied);
        let Applied { index, bytes, response, request } = applied;
        self.snapshots.applied(bytes);

        let own = request.and_then(|request| host.requests.ticket_of_command(self.id, request));
        for ticket in own.into_iter().chain(self.waiting.applied(index)) {
            host.applied(now, ticket, response.clone(), self.is_leader());
        }

        if let Some(request) = request {
            self.respond(host, request, &response);
        }
    }

    fn run_ended(&mut self, host: &mut Host, now: Time, failure: Option<(LogId, CannotApply)>) {
        host.unpublished.insert(self.id);
        for ticket in self.waiting.ready_reads(self.applier.applied()) {
            self.answer_query(host, ticket);
        }

        if let Some((entry, why)) = failure {
            tracing::error!(group = %self.id, %entry, %why, "cannot apply a committed entry");
            self.fence_machine(host, now, format!("cannot apply entry {}: {why}", entry.index));
        }
    }

    /// Fences the group if its machine has panicked.
    pub(crate) fn check_machine(&mut self, host: &mut Host, now: Time) {
        if let Some(why) = self.applier.panic().filter(|_| self.core.fault().is_none()) {
            self.machine_failed(host, now, why.to_string());
        }
    }

    /// Logs why the state machine cannot go on, and fences the group.
    pub(crate) fn machine_failed(&mut self, host: &mut Host, now: Time, why: String) {
        tracing::error!(group = %self.id, "{why}");
        self.fence_machine(host, now, why);
    }

    fn fence_machine(&mut self, host: &mut Host, now: Time, why: String) {
        self.failure.get_or_insert(why);
        self.core.fence(Fault::ApplyFailed);
        self.drain(host, now, Vec::new());
    }

    /// Shows the state machine of a new leader the entries that are not committed yet, if they are in memory. Otherwise
    /// it sees each of them when it is applied.
    fn show_uncommitted(&mut self, host: &mut Host, wal: &Wal, shown: LogIndex) {
        let log = self.core.log();
        let Some(range) = log.slice(shown, log.last_index()) else { return };
        if let Ok(Some(entries)) = wal.read_cached(self.id, &range, u64::MAX) {
            entries.iter().for_each(|entry| self.applier.show(entry));
            host.unpublished.insert(self.id);
        }
    }
}
