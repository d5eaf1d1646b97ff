//! The user's state machine on one simulated node, in memory or on disk, behind one trait.

use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::Mutex;

use crate::disk_machine::{DiskMachine, OnDisk};
use crate::machine::LogMachine;
use crate::state_machine::{Local, StateMachine, Typed};

/// Makes a replica that has applied nothing.
pub(super) type NewReplica<V> = Box<dyn Fn() -> Box<dyn Replica<V>>>;

pub(super) trait Replica<V> {
    /// The machine for the next process. The last process must be gone.
    fn boot(&mut self) -> Box<dyn LogMachine>;

    /// What the test compares of the state. `None` before the first boot, and after a panic.
    fn view(&self) -> Option<V>;
}

struct InMemory<M, V> {
    first: Rc<dyn Fn() -> M>,
    view: Rc<dyn Fn(&M) -> V>,
    local: Option<Local<M>>,
}

pub(super) fn in_memory<M: StateMachine, V: 'static>(
    first: Rc<dyn Fn() -> M>,
    view: Rc<dyn Fn(&M) -> V>,
) -> NewReplica<V> {
    Box::new(move || Box::new(InMemory { first: first.clone(), view: view.clone(), local: None }))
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
pub(super) type Open<M> = Rc<dyn Fn(Option<M>) -> M>;

struct Durable<M, V> {
    open: Open<M>,
    view: Rc<dyn Fn(&M) -> V>,
    machine: Option<Arc<Mutex<M>>>,
}

pub(super) fn on_disk<M: DiskMachine, V: 'static>(open: Open<M>, view: Rc<dyn Fn(&M) -> V>) -> NewReplica<V> {
    Box::new(move || Box::new(Durable { open: open.clone(), view: view.clone(), machine: None }))
}

impl<M: DiskMachine, V> Replica<V> for Durable<M, V> {
    fn boot(&mut self) -> Box<dyn LogMachine> {
        let left = self.machine.take().map(|left| Arc::into_inner(left).expect("the last process is gone"));
        let (machine, reader) = OnDisk::new((self.open)(left.map(Mutex::into_inner)));
        self.machine = reader.machine.upgrade();
        Box::new(machine)
    }

    fn view(&self) -> Option<V> {
        Some((self.view)(&*self.machine.as_ref()?.try_lock().ok()?))
    }
}
