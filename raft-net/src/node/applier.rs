//! The state machine of a group, fed with the entries of the log.

use std::cell::OnceCell;

use bytes::Bytes;
use raft_core::{LogId, LogIndex, SoftState};
use raft_wal::Entry;

use crate::machine::checkpoint::Owner;
use crate::machine::dedup::{Applied, Dedup, body_of};
use crate::machine::worker::Runner;
use crate::machine::{CannotApply, LogMachine, Prepared, WriteState, catch_panic};
use crate::node::request::unapplied::Unapplied;
use crate::node::storage::load::Loadable;
use crate::request::{Origin, RequestId};
use crate::schema::Types;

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

/// Where entries are applied.
enum Mode {
    /// Within the node's turn.
    Inline {
        dedup: Dedup,
        /// The last entry of which the state machine knows that it was appended. Normally it hears of an entry when that
        /// is appended. After a restart older entries come first, and it hears of each just before it applies it.
        shown: LogIndex,
    },
    /// On other threads. `runner` is `None` while one of them has it.
    Worker { runner: Option<Box<Runner>>, is_on_disk: bool, version: u32, types: Option<Types> },
}

/// Feeds a state machine with the entries of a log: in order, each once.
pub(crate) struct Applier {
    machine: Machine,
    mode: Mode,
    unapplied: Unapplied,
    applied: LogIndex,
    /// The first panic of the machine outside `apply`. It gets no further calls, and the group is about to be fenced.
    panic: OnceCell<CannotApply>,
}

/// Calls a machine, unless it has panicked. `None` if it has, now or before.
fn guard<T>(panic: &OnceCell<CannotApply>, call: impl FnOnce() -> T) -> Option<T> {
    panic.get().is_none().then(|| catch_panic(|| Ok(call())).map_err(|why| panic.set(why)).ok())?
}

impl Applier {
    /// `has_state` says whether the log has a state, with which the machine begins.
    pub(crate) fn new(mut machine: Box<dyn LogMachine>, owner: Owner, has_state: bool) -> Self {
        let mode = match machine.worker() {
            None => Mode::Inline { dedup: Dedup::default(), shown: LogIndex::ZERO },
            Some(worker) => Mode::Worker {
                is_on_disk: worker.is_on_disk(),
                version: worker.version(),
                types: worker.types(),
                runner: Some(Box::new(Runner::new(worker, owner))),
            },
        };

        let must_load = has_state || matches!(mode, Mode::Worker { is_on_disk: true, .. });
        let machine = if must_load { Machine::Behind(machine) } else { Machine::Ready(machine) };

        Self {
            machine,
            mode,
            unapplied: Unapplied::default(),
            applied: LogIndex::ZERO,
            panic: OnceCell::new(),
        }
    }

    /// Whether the machine has the state after the last applied entry. If not, nothing is applied or read.
    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.machine, Machine::Ready(_))
    }

    /// Whether the machine is ready, and no other thread works with it.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_ready() && !matches!(self.mode, Mode::Worker { runner: None, .. })
    }

    /// Whether the machine stores its state itself.
    pub(crate) fn is_on_disk(&self) -> bool {
        matches!(self.mode, Mode::Worker { is_on_disk: true, .. })
    }

    /// The newest version of commands that the machine reads.
    pub(crate) fn version(&self) -> u32 {
        if let Mode::Worker { version, .. } = self.mode { version } else { 0 }
    }

    /// The types of a typed machine.
    pub(crate) fn types(&self) -> Option<Types> {
        if let Mode::Worker { types, .. } = self.mode { types } else { None }
    }

    pub(crate) fn has_worker(&self) -> bool {
        matches!(self.mode, Mode::Worker { .. })
    }

    pub(crate) fn panic(&self) -> Option<&CannotApply> {
        self.panic.get()
    }

    /// Returns the machine and its worker. Each is `None` while another thread is using it.
    pub(crate) fn into_parts(mut self) -> (Option<Box<dyn LogMachine>>, Option<Box<Runner>>) {
        let runner = self.lend();
        match self.machine {
            Machine::Ready(machine) | Machine::Behind(machine) => (Some(machine), runner),
            Machine::Loading => (None, runner),
        }
    }

    /// Whether the worker is idle and has entries left over from its last run.
    pub(crate) fn has_entries(&self) -> bool {
        matches!(&self.mode, Mode::Worker { runner: Some(runner), .. } if runner.has_entries())
    }

    /// Takes the worker, unless there is none or it is already lent. [`Applier::take_back`] returns it.
    pub(crate) fn lend(&mut self) -> Option<Box<Runner>> {
        if let Mode::Worker { runner, .. } = &mut self.mode { runner.take() } else { None }
    }

    pub(crate) fn take_back(&mut self, lent: Box<Runner>) {
        if let Mode::Worker { runner, .. } = &mut self.mode {
            *runner = Some(lent);
        }
    }

    /// Marks the machine as behind, because a snapshot has replaced the log and must be loaded.
    pub(crate) fn restart(&mut self) {
        self.machine = match std::mem::replace(&mut self.machine, Machine::Loading) {
            Machine::Ready(machine) | Machine::Behind(machine) => Machine::Behind(machine),
            Machine::Loading => Machine::Loading,
        };
        self.unapplied = Unapplied::default();
    }

    /// Takes the machine, if it needs a state and its worker is here. [`Applier::loaded`] gives it back.
    pub(crate) fn take_to_load(&mut self) -> Option<Loadable> {
        let is_lent = matches!(self.mode, Mode::Worker { runner: None, .. });
        match std::mem::replace(&mut self.machine, Machine::Loading) {
            Machine::Behind(machine) if !is_lent => {
                Some(Loadable { machine, runner: self.lend(), dedup: Dedup::default() })
            }
            other => {
                self.machine = other;
                None
            }
        }
    }

    /// Takes the machine back, because it needs a later state than the one that it has now.
    pub(crate) fn give_back(&mut self, Loadable { machine, runner, .. }: Loadable) {
        self.machine = Machine::Behind(machine);
        runner.into_iter().for_each(|runner| self.take_back(runner));
    }

    /// Takes the machine back after it has loaded the state that ends with the entry `last`.
    pub(crate) fn loaded(&mut self, loaded: Loadable, last: LogIndex, role: SoftState) {
        let Loadable { mut machine, runner, dedup } = loaded;
        guard(&self.panic, || machine.role_changed(role));
        self.machine = Machine::Ready(machine);
        self.applied = last;

        match runner {
            Some(runner) => self.take_back(runner),
            None => self.mode = Mode::Inline { dedup, shown: last },
        }
    }

    /// The state after the last applied entry. `None` if the machine keeps its log instead, or has a worker.
    pub(crate) fn snapshot(&self) -> Option<(Dedup, WriteState)> {
        let Mode::Inline { dedup, .. } = &self.mode else { return None };
        Some((dedup.clone(), self.ask(LogMachine::snapshot)??))
    }

    /// The last entry, inclusive, that the readers of the log no longer need. Until the machine has its state, they may
    /// need all.
    pub(crate) fn unneeded(&self) -> LogIndex {
        match self.ask(LogMachine::needs_from) {
            None => LogIndex::ZERO,
            Some(None) => LogIndex::new(u64::MAX),
            Some(Some(first)) => LogIndex::new(first.as_u64().saturating_sub(1)),
        }
    }

    /// Calls the machine. `None` unless it is ready and returns.
    fn ask<'a, T>(&'a self, call: impl FnOnce(&'a dyn LogMachine) -> T) -> Option<T> {
        let Machine::Ready(machine) = &self.machine else { return None };
        guard(&self.panic, || call(&**machine))
    }

    fn tell<T>(&mut self, call: impl FnOnce(&mut dyn LogMachine) -> T) -> Option<T> {
        let Machine::Ready(machine) = &mut self.machine else { return None };
        guard(&self.panic, || call(&mut **machine))
    }

    /// The last applied entry, inclusive.
    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The last entry that the state machine was shown, inclusive. `None` with a worker, which sees only committed entries.
    pub(crate) fn shown(&self) -> Option<LogIndex> {
        if let Mode::Inline { shown, .. } = self.mode { Some(shown) } else { None }
    }

    /// Whether the log holds this command already, applied or not. While the worker is lent, this misses the applied ones.
    /// A second copy is then appended, but not applied.
    pub(crate) fn has_command(&self, request: RequestId) -> bool {
        self.unapplied.contains(request) || self.answer(request).is_some()
    }

    /// See [`Unapplied::is_last_boot`].
    pub(crate) fn is_last_boot(&self, origin: Origin) -> bool {
        self.unapplied.is_last_boot(origin)
    }

    /// The response to a command that was applied: see [`Dedup::answer`].
    pub(crate) fn answer(&self, request: RequestId) -> Option<Bytes> {
        self.dedup()?.answer(request)
    }

    /// The responses to the applied commands. `None` while the worker is lent.
    pub(crate) fn dedup(&self) -> Option<&Dedup> {
        match &self.mode {
            Mode::Inline { dedup, .. } => Some(dedup),
            Mode::Worker { runner, .. } => runner.as_deref().map(Runner::dedup),
        }
    }

    /// Whether the machine is ready and recognises a command. A panic counts against the command instead of the
    /// replica, because the next leader would panic too.
    pub(crate) fn knows(&self, command: &[u8]) -> bool {
        let knows = |machine: &dyn LogMachine| catch_panic(|| Ok(machine.knows(command)));
        self.ask(knows) == Some(Ok(true))
    }

    /// Whether the machine is ready and takes record batches.
    pub(crate) fn takes_batches(&self) -> bool {
        matches!(self.mode, Mode::Inline { .. }) && self.ask(LogMachine::takes_batches) == Some(true)
    }

    /// See [`LogMachine::makes_room`].
    pub(crate) fn makes_room(&self, batch: &[u8]) -> bool {
        matches!(self.mode, Mode::Inline { .. }) && self.ask(|it| it.makes_room(batch)) == Some(true)
    }

    /// Prepares a record batch. `None` unless the machine is ready and works.
    pub(crate) fn prepare(&mut self, at: LogId, batch: Bytes) -> Option<Prepared> {
        self.tell(|machine| machine.prepare(at, batch))
    }

    /// Answers a query; `None` while the machine is not ready.
    pub(crate) fn query(&self, query: &[u8]) -> Option<Bytes> {
        self.ask(|machine| machine.query(query))
    }

    pub(crate) fn needs_prompt_commits(&self) -> bool {
        self.ask(LogMachine::needs_prompt_commits) == Some(true)
    }

    pub(crate) fn survives_holes(&self) -> bool {
        self.ask(LogMachine::survives_holes) == Some(true)
    }

    pub(crate) fn role_changed(&mut self, state: SoftState) {
        // Also after a panic, because readers of the machine must learn that it leads no more.
        if let Machine::Ready(machine) = &mut self.machine
            && let Err(why) = catch_panic(|| {
                machine.role_changed(state);
                Ok(())
            })
        {
            let _ = self.panic.set(why);
        }
    }

    pub(crate) fn fenced(&mut self) {
        if let Machine::Ready(machine) | Machine::Behind(machine) = &mut self.machine {
            guard(&OnceCell::new(), || machine.fenced());
        }
    }

    /// An entry was appended to the log.
    pub(crate) fn appended(&mut self, entry: &Entry) {
        if let Some((_, Some(request))) = body_of(entry) {
            self.unapplied.appended(entry.id.index, request);
        }

        if self.is_ready() && self.shown().is_some_and(|shown| entry.id.index == shown.next()) {
            self.show(entry);
        }
    }

    /// The log was cut after `after`.
    pub(crate) fn truncated(&mut self, after: LogIndex) {
        if let (Mode::Inline { shown, .. }, Machine::Ready(machine)) = (&mut self.mode, &mut self.machine)
            && after < *shown
        {
            guard(&self.panic, || machine.truncated(after));
            *shown = after;
        }

        self.unapplied.truncated(after);
    }

    /// Tells the state machine that the next entry is in the log.
    pub(crate) fn show(&mut self, entry: &Entry) {
        let Mode::Inline { shown, .. } = &mut self.mode else { return };
        assert_eq!(entry.id.index, shown.next(), "entries are shown in log order, each once");
        *shown = entry.id.index;

        if let Some((body, _)) = body_of(entry) {
            self.tell(|machine| machine.appended(entry.id, &body));
        }
    }

    /// Applies the next entry on this thread. [`Applier::advance`] must follow.
    ///
    /// # Errors
    /// The state machine cannot apply the entry, or it panicked.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<Applied, CannotApply> {
        assert_eq!(entry.id.index, self.applied.next(), "entries are applied in log order, each once");

        if self.shown().is_some_and(|shown| shown < entry.id.index) {
            self.show(entry);
        }
        if let Some(why) = self.panic.get() {
            return Err(why.clone());
        }

        let (Mode::Inline { dedup, .. }, Machine::Ready(machine)) = (&mut self.mode, &mut self.machine)
        else {
            unreachable!("{READY}, and a worker applies its own");
        };
        dedup.apply(entry, |id, body| catch_panic(|| machine.apply(id, body)))
    }

    /// The next entry was applied, on any thread.
    pub(crate) fn advance(&mut self, applied: &Applied) {
        assert_eq!(applied.index, self.applied.next(), "entries are applied in log order, each once");
        self.applied = applied.index;
        applied.request.into_iter().for_each(|request| self.unapplied.applied(request));
    }
}
