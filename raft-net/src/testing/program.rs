//! The user's state machine on one simulated node, in memory or on disk, behind one trait.

use std::any::{Any, type_name};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::backup::{BackupError, read_backup, restore_backup, write_backup, write_disk_backup};
use crate::disk_machine::{self, DiskMachine, Turns};
use crate::node::Caller;
use crate::opening::Unopened;
use crate::outcome::UnknownReason;
use crate::schema::{Types, digest};
use crate::state_machine::{self, Local, StateMachine};
use crate::versions::{Codec, Downgraded, decode_answer};

/// A machine on disk that a dead process has left.
pub(super) type Left = Box<dyn Any>;
pub(super) type Convert = Rc<dyn Fn(Left) -> Left>;

/// What some nodes of a [`Cluster`](super::Cluster) run in place of the program that it began with. `V` is what the test sees of
/// a state.
pub struct Program<V> {
    /// Makes a replica that has applied nothing, or goes on with the machine that another program has left.
    pub(super) new_replica: Rc<dyn Fn(Option<Left>) -> Box<dyn Replica<V>>>,
    pub(super) name: &'static str,
    pub(super) version: u32,
    pub(super) types: Types,
    pub(super) caller: Caller,
    pub(super) is_on_disk: bool,
    pub(super) translate: fn(&[u8]) -> Option<Translated>,
    pub(super) check_answer: fn(u32, &[u8]) -> Result<(), UnknownReason>,
    /// From the machine of the first program to that of this one, and back.
    pub(super) conversions: Option<(Convert, Convert)>,
}

/// A backup, with the version of the program that wrote it.
#[derive(Clone)]
pub(super) struct Backup {
    pub(super) bytes: Bytes,
    pub(super) version: u32,
}

/// Changes a backup before the restore with the given number. `None` if it cannot read or write the state.
pub(super) type Prepare = Box<dyn Fn(&Backup, u64) -> Option<Backup>>;

/// Reads a backup as `M`, lets `prepare` change the state, and writes the state back.
pub(super) fn preparing<M: StateMachine>(prepare: impl Fn(&mut M, u64) + 'static) -> Prepare {
    Box::new(move |backup, restore| {
        let mut state = read_backup::<M>(&backup.bytes[..]).ok()?;
        prepare(&mut state, restore);

        let mut bytes = Vec::new();
        write_backup(state, false, &mut bytes).ok()?;
        Some(Backup { bytes: bytes.into(), version: M::VERSION })
    })
}

/// A command of the test, as a program submits it.
pub(super) struct Translated {
    pub(super) command: Bytes,
    /// What it submits if that is refused.
    pub(super) downgraded: Option<Bytes>,
}

impl<V> Clone for Program<V> {
    fn clone(&self) -> Self {
        Self { new_replica: self.new_replica.clone(), conversions: self.conversions.clone(), ..*self }
    }
}

impl<V> std::fmt::Debug for Program<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Program")
            .field("name", &self.name)
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

impl<V: 'static> Program<V> {
    /// With the arguments of [`Cluster::with_view`](super::Cluster::with_view).
    pub fn in_memory<M: StateMachine>(
        first: impl Fn() -> M + 'static,
        view: impl Fn(&M) -> V + 'static,
    ) -> Self {
        let (first, view): (Rc<dyn Fn() -> M>, View<M, V>) = (Rc::new(first), Rc::new(view));
        Self {
            new_replica: Rc::new(move |_| {
                Box::new(InMemory { first: first.clone(), view: view.clone(), restored: None, local: None })
            }),
            name: type_name::<M>(),
            version: M::VERSION,
            types: state_machine::types::<M>(),
            caller: Caller::of::<M>(state_machine::types::<M>),
            is_on_disk: false,
            translate: |command| translate(state_machine::commands::<M>(), M::downgrade_command, command),
            check_answer: |version, answer| decode_answer::<M::Answer>(version, answer).map(drop),
            conversions: None,
        }
    }

    /// With the arguments of [`Cluster::on_disk`](super::Cluster::on_disk).
    pub fn on_disk<M: DiskMachine>(
        open: impl Fn(Option<M>) -> M + 'static,
        view: impl Fn(&M) -> V + 'static,
    ) -> Self {
        let (open, view): (Open<M>, View<M, V>) = (Rc::new(open), Rc::new(view));
        let new_replica = move |left: Option<Left>| -> Box<dyn Replica<V>> {
            let machine = left.map(|left| Arc::new(Turns::new(Some(take(left)))));
            Box::new(Durable { open: open.clone(), view: view.clone(), machine })
        };
        Self {
            new_replica: Rc::new(new_replica),
            name: type_name::<M>(),
            version: M::VERSION,
            types: disk_machine::types::<M>(),
            caller: Caller::of::<M>(disk_machine::types::<M>),
            is_on_disk: true,
            translate: |command| translate(disk_machine::commands::<M>(), M::downgrade_command, command),
            check_answer: |version, answer| decode_answer::<M::Answer>(version, answer).map(drop),
            conversions: None,
        }
    }

    /// For the upgrade of a state on disk: how the new machine takes over the storage of the old one, and the other way round.
    #[must_use]
    pub fn converting<Old: DiskMachine, New: DiskMachine>(
        self,
        up: impl Fn(Old) -> New + 'static,
        down: impl Fn(New) -> Old + 'static,
    ) -> Self {
        let up: Convert = Rc::new(move |left| Box::new(up(take(left))));
        let down: Convert = Rc::new(move |left| Box::new(down(take(left))));
        Self { conversions: Some((up, down)), ..self }
    }
}

impl<V> Program<V> {
    /// Converts the machine that the first program has left to one of this program.
    pub(super) fn upgrade(&self, left: Option<Left>) -> Option<Left> {
        match &self.conversions {
            Some((up, _)) => left.map(&**up),
            None => left,
        }
    }

    /// The other way round.
    pub(super) fn downgrade(&self, left: Option<Left>) -> Option<Left> {
        match &self.conversions {
            Some((_, down)) => left.map(&**down),
            None => left,
        }
    }
}

fn take<M: 'static>(left: Left) -> M {
    *left
        .downcast()
        .unwrap_or_else(|_| panic!("the upgrade needs Program::converting to and from {}", type_name::<M>()))
}

fn translate<C: Serialize + DeserializeOwned>(
    commands: Codec<C>,
    downgrade: fn(C) -> Option<Downgraded>,
    command: &[u8],
) -> Option<Translated> {
    let own = commands.decode(command).ok()?;
    Some(Translated { command: commands.encode(&own).ok()?, downgraded: downgrade(own).map(|older| older.0) })
}

pub(super) trait Replica<V> {
    /// The machine for the next process. The last process must be gone.
    fn boot(&mut self, adopts: bool) -> Unopened;

    /// Writes a backup of the present state. `None` if the machine fails.
    fn export(&self, is_held_back: bool) -> Option<Vec<u8>>;

    /// Lets a replica that was never booted begin with a backup.
    fn restore(&mut self, backup: &[u8]) -> Result<(), BackupError>;

    /// A digest of the whole state, if that is in memory.
    fn digest(&self) -> Option<u64> {
        None
    }

    /// That state, for a message.
    fn show(&self) -> String {
        String::new()
    }

    /// What the test compares of the state. `None` before the first boot, and after a panic.
    fn view(&self) -> Option<V>;

    /// Takes out a machine on disk. The last process must be gone.
    fn leave(&mut self) -> Option<Left> {
        None
    }
}

type View<M, V> = Rc<dyn Fn(&M) -> V>;

struct InMemory<M, V> {
    first: Rc<dyn Fn() -> M>,
    view: View<M, V>,
    /// The backup that takes the place of the first state.
    restored: Option<Vec<u8>>,
    local: Option<Local<M>>,
}

impl<M: StateMachine, V> Replica<V> for InMemory<M, V> {
    fn boot(&mut self, _: bool) -> Unopened {
        let restored = self.restored.as_deref().and_then(|backup| read_backup(backup).ok());
        let (unopened, local) = state_machine::prepare(restored.unwrap_or_else(&*self.first));
        self.local = Some(local);
        unopened
    }

    fn export(&self, is_held_back: bool) -> Option<Vec<u8>> {
        let state = self.local.as_ref()?.read()?.clone();
        let mut backup = Vec::new();
        write_backup(state, is_held_back, &mut backup).ok().map(|()| backup)
    }

    fn restore(&mut self, backup: &[u8]) -> Result<(), BackupError> {
        read_backup::<M>(backup)?;
        self.restored = Some(backup.to_vec());
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        digest(&*self.local.as_ref()?.read()?)
    }

    fn show(&self) -> String {
        let json = self.local.as_ref().and_then(|local| serde_json::to_string(&*local.read()?).ok());
        json.unwrap_or_else(|| "a state that differs outside the view".to_owned())
    }

    fn view(&self) -> Option<V> {
        Some((self.view)(&*self.local.as_ref()?.read()?))
    }
}

/// Opens a new machine, or the one that a dead process has left.
type Open<M> = Rc<dyn Fn(Option<M>) -> M>;

struct Durable<M, V> {
    open: Open<M>,
    view: View<M, V>,
    machine: Option<Arc<Turns<M>>>,
}

impl<M: DiskMachine, V> Replica<V> for Durable<M, V> {
    fn boot(&mut self, adopts: bool) -> Unopened {
        let left = self.leave().map(take);
        let (unopened, reader) = disk_machine::prepare((self.open)(left), adopts);
        self.machine = reader.machine.upgrade();
        unopened
    }

    fn export(&self, _: bool) -> Option<Vec<u8>> {
        let write = self.machine.as_ref()?.try_lock().ok()?.as_ref()?.snapshot().ok()?;
        let mut backup = Vec::new();
        write_disk_backup(write, &mut backup).ok().map(|()| backup)
    }

    fn restore(&mut self, backup: &[u8]) -> Result<(), BackupError> {
        let mut machine = (self.open)(None);
        restore_backup(&mut machine, backup)?;
        self.machine = Some(Arc::new(Turns::new(Some(machine))));
        Ok(())
    }

    fn view(&self) -> Option<V> {
        Some((self.view)(self.machine.as_ref()?.try_lock().ok()?.as_ref()?))
    }

    fn leave(&mut self) -> Option<Left> {
        let machine = Arc::into_inner(self.machine.take()?).expect("the last process is gone");
        Some(Box::new(machine.into_inner()?))
    }
}
