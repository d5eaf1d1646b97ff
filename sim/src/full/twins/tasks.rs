//! Polls futures in an order that only the seed decides.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use parking_lot::Mutex;

type Task = Pin<Box<dyn Future<Output = ()>>>;

#[derive(Clone, Default)]
pub(super) struct Tasks {
    waiting: Rc<RefCell<BTreeMap<u64, (Task, Waker)>>>,
    woken: Arc<Mutex<Woken>>,
}

#[derive(Default)]
struct Woken {
    last_id: u64,
    /// Sorted, because Tokio's channels wake in a random order.
    ids: BTreeSet<u64>,
}

struct Wakes(Arc<Mutex<Woken>>, u64);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.lock().ids.insert(self.1);
    }
}

impl Tasks {
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let mut woken = self.woken.lock();
        woken.last_id += 1;
        let id = woken.last_id;
        woken.ids.insert(id);

        let waker = Waker::from(Arc::new(Wakes(self.woken.clone(), id)));
        self.waiting.borrow_mut().insert(id, (Box::pin(task), waker));
    }

    /// Polls until no task can continue.
    pub(super) fn run(&self) {
        while let Some(id) = self.next_woken() {
            let Some((mut task, waker)) = self.waiting.borrow_mut().remove(&id) else { continue };

            if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.waiting.borrow_mut().insert(id, (task, waker));
            }
        }
    }

    /// Drops all tasks. They hold clones of this value, so nothing else would free them.
    pub(super) fn end(&self) {
        drop(self.waiting.take());
    }

    fn next_woken(&self) -> Option<u64> {
        self.woken.lock().ids.pop_first()
    }
}
