//! The state machine of a group, fed with the entries of the log.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use raft_core::{LogId, LogIndex, SoftState};
use raft_wal::{Entry, EntryKind};

use crate::machine::{Body, CannotApply, LogMachine, Prepared, WriteState};
use crate::node::request::dedup::Dedup;
use crate::node::request::unapplied::Unapplied;
use crate::request::{self, RequestId};

/// Why the machine must be there.
const READY: &str = "entries wait until the machine has its state";

/// The machine, as far as this node has it.
enum Machine {
    Ready(Box<dyn LogMachine>),
    /// The log starts after entries that the machine has not applied, so it needs a state first.
    Behind(Box<dyn LogMachine>),
    /// Another thread gives it a state.
    Loading,
}

/// Feeds a state machine with the entries of a log: in order, each once.
pub(crate) struct Applier {
    machine: Machine,
    dedup: Dedup,
    unapplied: Unapplied,
    applied: LogIndex,
    /// The last entry of which the state machine knows that it was appended. Normally it hears of an entry when that is
    /// appended. After a restart older entries come first, and it hears of each just before it applies it.
    shown: LogIndex,
}

impl Applier {
    /// `has_state` says whether the log has a state, with which the machine begins.
    pub(crate) fn new(machine: Box<dyn LogMachine>, has_state: bool) -> Self {
        let (applied, shown) = (LogIndex::ZERO, LogIndex::ZERO);
        let machine = if has_state { Machine::Behind(machine) } else { Machine::Ready(machine) };
        Self { machine, dedup: Dedup::default(), unapplied: Unapplied::default(), applied, shown }
    }

    /// Whether the machine has the state after the last applied entry. If not, nothing is applied or read.
    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.machine, Machine::Ready(_))
    }

    /// The log was replaced by a state, so the machine needs that.
    pub(crate) fn restart(&mut self) {
        self.machine = match std::mem::replace(&mut self.machine, Machine::Loading) {
            Machine::Ready(machine) | Machine::Behind(machine) => Machine::Behind(machine),
            Machine::Loading => Machine::Loading,
        };
        self.unapplied = Unapplied::default();
    }

    /// Takes the machine, if it needs a state. [`Applier::loaded`] gives it back.
    pub(crate) fn take_to_load(&mut self) -> Option<Box<dyn LogMachine>> {
        match std::mem::replace(&mut self.machine, Machine::Loading) {
            Machine::Behind(machine) => Some(machine),
            other => {
                self.machine = other;
                None
            }
        }
    }

    /// Takes the machine back, because it needs a later state than the one that it has now.
    pub(crate) fn give_back(&mut self, machine: Box<dyn LogMachine>) {
        self.machine = Machine::Behind(machine);
    }

    /// The machine has the state after `last`.
    pub(crate) fn loaded(
        &mut self,
        mut machine: Box<dyn LogMachine>,
        last: LogIndex,
        dedup: Dedup,
        role: SoftState,
    ) {
        machine.role_changed(role);
        self.machine = Machine::Ready(machine);
        (self.dedup, self.applied, self.shown) = (dedup, last, last);
    }

    /// The state after the last applied entry. `None` if the machine keeps its log instead.
    pub(crate) fn snapshot(&self) -> Option<(Dedup, WriteState)> {
        Some((self.dedup.clone(), self.machine()?.snapshot()?))
    }

    /// The last entry, inclusive, that the readers of the log no longer need. Until the machine has its state, they may
    /// need all.
    pub(crate) fn unneeded(&self) -> LogIndex {
        match self.machine().map(LogMachine::needs_from) {
            None => LogIndex::ZERO,
            Some(None) => LogIndex::new(u64::MAX),
            Some(Some(first)) => LogIndex::new(first.as_u64().saturating_sub(1)),
        }
    }

    fn machine(&self) -> Option<&dyn LogMachine> {
        if let Machine::Ready(machine) = &self.machine { Some(&**machine) } else { None }
    }

    fn machine_mut(&mut self) -> Option<&mut Box<dyn LogMachine>> {
        if let Machine::Ready(machine) = &mut self.machine { Some(machine) } else { None }
    }

    /// The last applied entry, inclusive.
    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The last entry that the state machine was shown, inclusive.
    pub(crate) fn shown(&self) -> LogIndex {
        self.shown
    }

    /// Whether the log holds this command already, applied or not.
    pub(crate) fn has_command(&self, request: RequestId) -> bool {
        self.unapplied.contains(request) || self.dedup.answer(request).is_some()
    }

    /// The response to a command that was applied: see [`Dedup::answer`].
    pub(crate) fn answer(&self, request: RequestId) -> Option<Bytes> {
        self.dedup.answer(request)
    }

    /// Whether the machine knows a command. The machine must be ready.
    pub(crate) fn knows(&self, command: &[u8]) -> bool {
        self.machine().expect(READY).knows(command)
    }

    /// Whether the machine takes record batches. The machine must be ready.
    pub(crate) fn takes_batches(&self) -> bool {
        self.machine().expect(READY).takes_batches()
    }

    /// Prepares a record batch. The machine must be ready.
    pub(crate) fn prepare(&mut self, at: LogId, batch: Bytes) -> Prepared {
        self.machine_mut().expect(READY).prepare(at, batch)
    }

    /// Answers a query; `None` while the machine is not ready.
    pub(crate) fn query(&self, query: &[u8]) -> Option<Bytes> {
        self.machine().map(|machine| machine.query(query))
    }

    pub(crate) fn role_changed(&mut self, state: SoftState) {
        if let Some(machine) = self.machine_mut() {
            machine.role_changed(state);
        }
    }

    /// An entry was appended to the log.
    pub(crate) fn appended(&mut self, entry: &Entry) {
        if let Some((_, Some(request))) = body_of(entry) {
            self.unapplied.appended(entry.id.index, request);
        }
        if self.is_ready() && entry.id.index == self.shown.next() {
            self.show(entry);
        }
    }

    /// The log was cut after `after`.
    pub(crate) fn truncated(&mut self, after: LogIndex) {
        if after < self.shown
            && let Some(machine) = self.machine_mut()
        {
            machine.truncated(after);
            self.shown = after;
        }
        self.unapplied.truncated(after);
    }

    /// Tells the state machine that the next entry is in the log.
    pub(crate) fn show(&mut self, entry: &Entry) {
        assert_eq!(entry.id.index, self.shown.next(), "entries are shown in log order, each once");
        if let Some((body, _)) = body_of(entry) {
            self.machine_mut().expect(READY).appended(entry.id, &body);
        }
        self.shown = entry.id.index;
    }

    /// Applies the next entry. Returns the response, and the request if the entry is a command. A command that was
    /// applied before is not applied again, but gets the same response.
    ///
    /// # Errors
    /// The state machine cannot apply the entry, or it panicked.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(Bytes, Option<RequestId>), CannotApply> {
        let LogId { index, .. } = entry.id;
        assert_eq!(index, self.applied.next(), "entries are applied in log order, each once");
        if self.shown < index {
            self.show(entry);
        }
        let (response, request) = match body_of(entry) {
            None => (Bytes::new(), None),
            Some((body, None)) => (self.apply_body(entry.id, &body)?, None),
            Some((body, Some(request))) => {
                self.unapplied.applied(request);
                let response = match self.dedup.answer(request) {
                    Some(response) => response,
                    None => {
                        let response = self.apply_body(entry.id, &body)?;
                        self.dedup.remember(index, request, response.clone());
                        response
                    }
                };
                (response, Some(request))
            }
        };
        self.applied = index;
        Ok((response, request))
    }

    /// A panic counts as an entry that cannot be applied. Otherwise one bad command would end the process with all its
    /// groups, again after each restart.
    fn apply_body(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        let machine = self.machine_mut().expect(READY);
        let applied = catch_unwind(AssertUnwindSafe(|| machine.apply(id, body)));
        applied.unwrap_or_else(|panic| {
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message = message.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            Err(CannotApply(format!("the state machine panicked: {message}; report this as a bug")))
        })
    }
}

/// The content of an entry, and the request if it is a command. `None` for a command that is too short
/// to hold its request id. No version of this program writes one, and every replica ignores it.
fn body_of(entry: &Entry) -> Option<(Body, Option<RequestId>)> {
    match entry.kind {
        EntryKind::Noop | EntryKind::Membership => Some((Body::Noop, None)),
        EntryKind::Batch => Some((Body::Batch(entry.payload.clone().into_bytes()), None)),
        EntryKind::Command => {
            let (request, command) = request::open_command(&entry.payload)?;
            Some((Body::Command(command), Some(request)))
        }
    }
}
