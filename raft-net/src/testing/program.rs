//! The user's state machine on one simulated node, in memory or on disk, behind one trait.

use std::any::{Any, type_name};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::disk_machine::{self, DiskMachine, OnDisk, Turns};
use crate::machine::LogMachine;
use crate::outcome::UnknownReason;
use crate::schema::Types;
use crate::state_machine::{self, Local, StateMachine, Typed};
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
    pub(super) is_on_disk: bool,
    pub(super) translate: fn(&[u8]) -> Option<Translated>,
    pub(super) check_answer: fn(u32, &[u8]) -> Result<(), UnknownReason>,
    /// From the machine of the first program to that of this one, and back.
    pub(super) conversions: Option<(Convert, Convert)>,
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
                Box::new(InMemory { first: first.clone(), view: view.clone(), local: None })
            }),
            name: type_name::<M>(),
            version: M::VERSION,
            types: state_machine::types::<M>(),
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
    fn boot(&mut self) -> Box<dyn LogMachine>;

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
    local: Option<Local<M>>,
}

impl<M: StateMachine, V> Replica<V> for InMemory<M, V> {
    fn boot(&mut self) -> Box<dyn LogMachine> {
        let (machine, local) = Typed::new((self.first)());
        self.local = Some(local);
        Box::new(machine)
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
    fn boot(&mut self) -> Box<dyn LogMachine> {
        let left = self.leave().map(take);
        let (machine, reader) = OnDisk::new((self.open)(left), false);
        self.machine = reader.machine.upgrade();
        Box::new(machine)
    }

    fn view(&self) -> Option<V> {
        Some((self.view)(self.machine.as_ref()?.try_lock().ok()?.as_ref()?))
    }

    fn leave(&mut self) -> Option<Left> {
        let machine = Arc::into_inner(self.machine.take()?).expect("the last process is gone");
        Some(Box::new(machine.into_inner()?))
    }
}
