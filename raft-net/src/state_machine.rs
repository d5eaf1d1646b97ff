//! State machines with types: what most programs replicate.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, TryLockError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{LogId, LogIndex, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::machine::checkpoint::Checkpoint;
use crate::machine::feed::{Event, Feed, Publisher};
use crate::machine::worker::{NoAnswer, Run, Worker};
use crate::machine::{Body, CannotApply, LogMachine, WriteState};
use crate::opening::{Inspect, StoredTypes, Unopened};
use crate::schema::{FirstState, Schema, Type, Types};
use crate::versions::{Codec, Downgraded, Stored, UNREADABLE, encode_answer};

/// After a reader has waited this long for a gap between two commands, the machine leaves it one of [`READER_GAP`].
const READER_PATIENCE: Duration = Duration::from_millis(10);
const READER_GAP: Duration = Duration::from_millis(1);

/// A state that all members of a group share. Each of them applies the same commands in the same order.
///
/// ```
/// # use std::collections::BTreeMap;
/// # use raft_core::LogId;
/// # use raft_net::StateMachine;
/// # use serde::{Deserialize, Serialize};
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Stock(BTreeMap<String, i64>);
///
/// #[derive(Serialize, Deserialize)]
/// struct Change {
///     item: String,
///     pieces: i64,
/// }
///
/// impl StateMachine for Stock {
///     type Command = Change;
///     /// The pieces that are left, or `None` if there were too few.
///     type Answer = Option<i64>;
///
///     fn apply(&mut self, _: LogId, Change { item, pieces }: Change) -> Option<i64> {
///         let left = self.0.get(&item).unwrap_or(&0).checked_add(pieces).filter(|left| *left >= 0)?;
///         self.0.insert(item, left);
///         Some(left)
///     }
/// }
/// ```
///
/// The state lives in memory. For one that does not fit there, write a [`DiskMachine`](crate::DiskMachine). To test either
/// under faults, use the module `testing`.
///
/// # Snapshots
///
/// After 16 MiB of log ([`NodeBuilder::snapshot_interval`](crate::NodeBuilder::snapshot_interval)), or as much as the state has
/// if that is more, the node clones the state, and writes the clone to a file while it applies further commands. It keeps two
/// such files, and drops the log before the older one. A member that was away for long gets a file.
///
/// **A clone must not change when its original does.** So never put a lock, a cell or an atomic behind an [`Arc`]: the snapshot
/// would include later commands, and a restart would apply them again. The group waits for the clone. To make that cheap, use
/// [`Arc::make_mut`] or a persistent collection.
///
/// The node reads each snapshot back before it writes it, which takes memory for its bytes and for another state. If that
/// fails, it logs an error and keeps the whole log. Postcard cannot read `serde_json::Value`, nor types with serde's `tag`,
/// `untagged`, `flatten` or `skip_serializing_if`.
///
/// # Versions
///
/// Commands and states are stored in [postcard](https://docs.rs/postcard), which has positions in place of names. So a new
/// field changes the meaning of old bytes, even with `#[serde(default)]`. The node records the shape of both types in its data
/// directory, and refuses to start with types that would misread it ([`SchemaError`](crate::SchemaError)). A replica that
/// begins with an empty log compares them with those of its leader, and is fenced if it would misread them.
///
/// You may rename anything, widen an integer of at least 16 bits, change a state that has no snapshot yet, and add variants at
/// the end of an enum. Submit a new variant only after all members are upgraded. A leader that does not know it refuses it
/// ([`Refusal::UnknownCommand`](crate::Refusal::UnknownCommand)), but any other such member is fenced until it is upgraded.
///
/// For any other change, raise [`VERSION`](Self::VERSION), keep the old types, and convert them:
///
/// ```
/// # use raft_core::LogId;
/// # use raft_net::{Downgraded, StateMachine, Stored};
/// # use serde::{Deserialize, Serialize};
/// #[derive(Serialize, Deserialize)]
/// struct PayV0 { cents: u32 }
///
/// #[derive(Serialize, Deserialize)]
/// struct Pay { cents: i64 }
///
/// #[derive(Clone, Serialize, Deserialize)]
/// struct Till(i64); // Version 0 had a u64.
///
/// impl StateMachine for Till {
///     type Command = Pay;
///     type Answer = ();
///     const VERSION: u32 = 1;
///
///     fn apply(&mut self, _: LogId, Pay { cents }: Pay) {
///         self.0 = self.0.saturating_add(cents);
///     }
///
///     fn upgrade_command(old: Stored<'_>) -> Option<Pay> {
///         Some(Pay { cents: old.decode::<PayV0>()?.cents.into() })
///     }
///
///     fn upgrade_state(old: Stored<'_>) -> Option<Self> {
///         Some(Self(old.decode::<u64>()?.try_into().ok()?))
///     }
///
///     fn downgrade_command(Pay { cents }: Pay) -> Option<Downgraded> {
///         Downgraded::new(0, &PayV0 { cents: cents.try_into().ok()? })
///     }
/// }
/// ```
///
/// Then restart one node after the other. The leader takes commands of the new version once a majority, and every member that
/// is up, can read them. Until then, upgraded nodes submit what [`downgrade_command`](Self::downgrade_command) returns. Snapshots
/// wait for the same consent: they hold what [`downgrade_state`](Self::downgrade_state) returns, or the log grows meanwhile. So
/// until then every node can go back. To decide that moment yourself, use
/// [`NodeBuilder::write_version`](crate::NodeBuilder::write_version). An old node that gets a new command or snapshot is fenced
/// until it is upgraded.
///
/// The replicas take their snapshots at different entries. [`upgrade_state`](Self::upgrade_state) must therefore return the state
/// that the new program reaches by applying the old commands. If `apply` counts payments in a new field and `upgrade_state` sets that
/// field to 0, the replicas end with different counts. Let such a field count only from a new command on.
///
/// A [remote](crate::NodeHandle::remote) caller reads the answer of the leader, which may run the other version. That works as long
/// as the answer type changes only in the ways that need no new version. Otherwise the command is refused before it is sent.
pub trait StateMachine: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send;
    /// The result of a change. It may say that nothing was done, and why. If postcard cannot write or read it, the command still
    /// counts, and its caller gets [`UnknownReason::AnswerType`](crate::UnknownReason::AnswerType).
    type Answer: Serialize + DeserializeOwned + Send;

    /// The [version](#versions) of the command and state types. Each command and snapshot is stored with it.
    const VERSION: u32 = 0;

    /// Applies a committed command. `at` is its place in the log: unique and rising within this group. A group that
    /// adopts a backup or half of a shard has a new log, which begins with entry 1 again. Take ids and fencing tokens
    /// from a counter in the state instead. A restore rolls that counter back too, so
    /// [raise it](crate::read_backup#numbers-that-clients-have-seen) before the adoption.
    ///
    /// It runs on another thread than the node, so a slow command delays only this group. Tasks that it spawns run on a
    /// further thread, which they share with those of the node's other machines.
    ///
    /// The result must depend on the state and the command only: no clock, no random numbers, no I/O, no order of a hash
    /// map. A panic stops this member. The command is committed, so the others meet it, too, also after a restart: the
    /// group stands still until you fix the program.
    fn apply(&mut self, at: LogId, command: Self::Command) -> Self::Answer;

    /// Answers a command that only reads, for [`Remote::query`](crate::Remote::query). Returns `None` for a command
    /// that needs the log. The default returns `None` for all commands.
    ///
    /// Only the leader calls it, between two commands and on their thread. Keep it short, because the group's next
    /// command waits for it. Waiting queries and commands alternate, and the leader drops a query whose caller has
    /// timed out. A panic refuses the query, and the member goes on.
    fn query(&self, command: Self::Command) -> Option<Self::Answer> {
        let _ = command;
        None
    }

    /// Converts a command of an older version, also if only the state's type has changed since. The result must have the
    /// effect that the command has on a member of that version. `None`, the default, if this program cannot read it.
    fn upgrade_command(old: Stored<'_>) -> Option<Self::Command> {
        let _ = old;
        None
    }

    /// Converts a snapshot of an older version. `None`, the default, if this program cannot read it.
    fn upgrade_state(old: Stored<'_>) -> Option<Self> {
        let _ = old;
        None
    }

    /// Converts a command to the previous version, for a rolling upgrade. With `None`, the default, the command is refused
    /// ([`Refusal::UnknownCommand`](crate::Refusal::UnknownCommand)) until the other members are upgraded.
    fn downgrade_command(command: Self::Command) -> Option<Downgraded> {
        let _ = command;
        None
    }

    /// Converts the state to the previous version, for the snapshots that are due during a rolling upgrade. With `None`, the
    /// default, this member takes none until the others are upgraded, and lets one of those lead if a follower needs one.
    fn downgrade_state(&self) -> Option<Downgraded> {
        None
    }
}

pub(crate) fn commands<M: StateMachine>() -> Codec<M::Command> {
    Codec { version: M::VERSION, upgrade: M::upgrade_command }
}

pub(crate) fn states<M: StateMachine>() -> Codec<M> {
    Codec { version: M::VERSION, upgrade: M::upgrade_state }
}

pub(crate) fn types<M: StateMachine>() -> Types {
    let reads = |command: &[u8]| commands::<M>().decode(command).is_ok();
    Types::new::<M::Command>(M::VERSION, reads).with_state::<M>().with_answer::<M::Answer>()
}

/// What a node needs to open a group with this state, and the readers of the state.
pub(crate) fn prepare<M: StateMachine>(state: M) -> (Unopened, Local<M>) {
    let (machine, local) = Typed::new(state);
    let schema = Schema { command: Type::of(commands::<M>()), state: Some(Type::of(states::<M>())) };
    let stored = StoredTypes { schema, state: Box::new(local.clone()) };

    (Unopened { machine: Box::new(machine), stored, feed: local.feed().clone() }, local)
}

impl<M: StateMachine> Inspect for Local<M> {
    fn first_state(&self) -> Option<FirstState> {
        FirstState::in_memory(M::VERSION, &*self.read()?)
    }
}

/// Encodes a state, and makes sure that it can be read. The node drops the log before a snapshot, so the next start would be too
/// late to find out.
pub(crate) fn encode_state<M: StateMachine>(state: M, is_downgraded: bool) -> io::Result<Bytes> {
    let bytes = if is_downgraded {
        let waits = || {
            format!("not all members support version {} yet, and downgrade_state returns None", M::VERSION)
        };
        state.downgrade_state().ok_or_else(|| io::Error::other(waits()))?.0
    } else {
        states::<M>().encode(&state).map_err(io::Error::other)?
    };
    drop(state);
    match states::<M>().decode(&bytes) {
        Ok(_) => Ok(bytes),
        Err(why) if is_downgraded => Err(io::Error::other(why.to_string())),
        Err(_) => Err(io::Error::other(UNREADABLE)),
    }
}

/// Decodes the command in an entry, applies it, and encodes the answer. Returns that, and what subscribers learn of it. Does
/// nothing for a no-op.
pub(crate) fn apply_command<C: Serialize + DeserializeOwned, A: Serialize, E>(
    commands: Codec<C>,
    (at, body): (LogId, &Body),
    error: impl Fn(CannotApply) -> E,
    apply: impl FnOnce(C) -> Result<A, E>,
) -> Result<(Bytes, Option<Event>), E> {
    let fail = |why: String| error(CannotApply(why));
    let command = match body {
        Body::Noop => return Ok((Bytes::new(), None)),
        Body::Command(command) => command.clone(),
        Body::Batch(_) => return Err(fail("it is a record batch, which only a LogMachine accepts".into())),
    };
    let decoded = commands.decode(&command).map_err(|why| fail(why.to_string()))?;
    let answer = encode_answer(commands.version, &apply(decoded)?);
    Ok((answer.clone(), Some(Event::Command { at, command, answer })))
}

/// Decodes a query, runs it, and encodes the answer.
pub(crate) fn answer_query<C: Serialize + DeserializeOwned, A: Serialize>(
    commands: Codec<C>,
    command: &[u8],
    query: impl FnOnce(C) -> io::Result<Option<A>>,
) -> Result<Bytes, NoAnswer> {
    let command = commands.decode(command).map_err(|_| NoAnswer::UnknownCommand)?;
    let answer = query(command).map_err(|error| NoAnswer::Failed(error.to_string()))?;

    Ok(encode_answer(commands.version, &answer.ok_or(NoAnswer::NotAQuery)?))
}

/// What the machine shares with its readers.
struct Shared<M> {
    state: RwLock<M>,
    /// The term and the index of the last command or snapshot in `state`. They change under its lock.
    last: [AtomicU64; 2],
    /// Whether an async reader has waited for [`READER_PATIENCE`].
    has_starving_reader: AtomicBool,
}

/// The state on this node, for its readers.
pub struct Local<M> {
    shared: Arc<Shared<M>>,
    feed: Feed,
}

// Promised to embedders, so it must not depend on the channels inside.
impl<M> std::panic::UnwindSafe for Local<M> {}
impl<M> std::panic::RefUnwindSafe for Local<M> {}

impl<M> Clone for Local<M> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), feed: self.feed.clone() }
    }
}

impl<M> Local<M> {
    /// The state. `None` if a command has panicked halfway. Blocks while a command is applied.
    pub fn read(&self) -> Option<RwLockReadGuard<'_, M>> {
        self.shared.state.read().ok()
    }

    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, M>> {
        self.shared.state.try_read().ok()
    }

    /// Like [`Local::read`], but waits for a command without blocking the thread.
    ///
    /// It holds no place in any queue, because the caller may keep the future and not poll it. It tries again after each change.
    pub(crate) async fn read_async<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        let mut waiting = None;
        loop {
            match self.shared.state.try_read() {
                Ok(state) => return Some(read(&state)),
                Err(TryLockError::Poisoned(_)) => return None,
                Err(TryLockError::WouldBlock) => {}
            }
            let Some((since, changes)) = &mut waiting else {
                // The command may have ended before this, so try once more.
                waiting = Some((Instant::now(), self.feed.changes()));
                continue;
            };
            if since.elapsed() >= READER_PATIENCE {
                self.shared.has_starving_reader.store(true, Ordering::Relaxed);
            }
            if changes.changed().await.is_err() {
                return self.read().map(|state| read(&state));
            }
        }
    }

    /// The last command or snapshot in the state. Zero while that is the one that the machine began with.
    pub(crate) fn last(&self) -> LogId {
        let [term, index] = self.shared.last.each_ref().map(|part| part.load(Ordering::Relaxed));
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    pub(crate) fn feed(&self) -> &Feed {
        &self.feed
    }
}

/// Applies the entries of a log to a typed state.
pub struct Typed<M> {
    shared: Arc<Shared<M>>,
    publisher: Arc<Publisher>,
}

// Promised to embedders, so it must not depend on the channels inside.
impl<M> std::panic::UnwindSafe for Typed<M> {}
impl<M> std::panic::RefUnwindSafe for Typed<M> {}

impl<M: StateMachine> Typed<M> {
    /// A machine that begins with this state, and its readers.
    pub fn new(state: M) -> (Self, Local<M>) {
        let shared =
            Shared { state: RwLock::new(state), last: Default::default(), has_starving_reader: false.into() };
        let (shared, (publisher, feed)) = (Arc::new(shared), Publisher::new());
        (Self { shared: shared.clone(), publisher }, Local { shared, feed })
    }

    fn change<T>(&self, at: LogId, change: impl FnOnce(&mut M) -> T) -> T {
        let mut state = self.shared.state.write().unwrap_or_else(PoisonError::into_inner);
        let [term, index] = &self.shared.last;
        term.store(at.term.as_u64(), Ordering::Relaxed);
        index.store(at.index.as_u64(), Ordering::Relaxed);
        change(&mut state)
    }

    fn apply_entry(&self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        let apply = |command| Ok(self.change(id, |state| state.apply(id, command)));
        let (answer, event) = apply_command(commands::<M>(), (id, body), |why| why, apply)?;
        if event.is_some() {
            self.publisher.publish(event);
        }
        Ok(answer)
    }

    fn capture(&self, is_downgraded: bool) -> io::Result<WriteState> {
        let state = self.shared.state.read().map_err(|_| io::Error::other("a command has panicked"))?.clone();
        Ok(Box::new(move |out| out.write_all(&encode_state(state, is_downgraded)?)))
    }

    fn replace(&self, at: LogId, state: &mut dyn io::Read) -> Result<(), CannotApply> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes).map_err(|error| CannotApply(error.to_string()))?;
        let restored = states::<M>().decode(&bytes).map_err(|why| CannotApply(why.to_string()))?;
        // The old state is dropped after the lock is released.
        let _old = self.change(at, |state| std::mem::replace(state, restored));
        self.publisher.publish([Event::Restored { at }]);
        Ok(())
    }
}

impl<M: StateMachine> LogMachine for Typed<M> {
    fn worker(&mut self) -> Option<Box<dyn Worker>> {
        Some(Box::new(TypedWorker(Self { shared: self.shared.clone(), publisher: self.publisher.clone() })))
    }

    fn takes_batches(&self) -> bool {
        false
    }

    fn knows(&self, command: &[u8]) -> bool {
        commands::<M>().decode(command).is_ok()
    }

    fn apply(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        self.apply_entry(id, body)
    }

    fn snapshot(&self) -> Option<WriteState> {
        self.capture(false).ok()
    }

    fn restore(&mut self, state: &mut dyn io::Read) -> Result<(), CannotApply> {
        self.replace(LogId::ZERO, state)
    }

    fn fenced(&mut self) {
        self.publisher.end();
    }
}

struct TypedWorker<M>(Typed<M>);

impl<M: StateMachine> Worker for TypedWorker<M> {
    fn apply(&mut self, run: &mut Run<'_>) -> Result<(), CannotApply> {
        let is_starving = &self.0.shared.has_starving_reader;
        run.apply(|id, body| {
            // Only async readers set this, and a simulator has none.
            if is_starving.load(Ordering::Relaxed) {
                std::thread::sleep(READER_GAP);
                is_starving.store(false, Ordering::Relaxed);
            }
            self.0.apply_entry(id, body)
        })
    }

    fn query(&mut self, command: &[u8]) -> Result<Bytes, NoAnswer> {
        answer_query(commands::<M>(), command, |command| {
            let state = self.0.shared.state.read().map_err(|_| io::Error::other("a command has panicked"))?;
            Ok(M::query(&state, command))
        })
    }

    fn snapshot(&mut self) -> io::Result<WriteState> {
        self.0.capture(false)
    }

    fn downgraded_snapshot(&mut self) -> io::Result<WriteState> {
        self.0.capture(true)
    }

    fn restore(&mut self, at: Checkpoint, state: &mut dyn io::Read) -> Result<(), CannotApply> {
        self.0.replace(at.last().unwrap_or_default(), state)
    }

    fn version(&self) -> u32 {
        M::VERSION
    }

    fn types(&self) -> Option<Types> {
        Some(types::<M>())
    }

    fn close(&mut self) {
        self.0.publisher.close();
    }
}
