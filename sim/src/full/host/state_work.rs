//! Work on a state, in one go or one disk request at a time.
//!
//! The work blocks on its disk, so work that stops before each request has a thread of its own. Only one thread runs at any
//! time, so a seed still decides everything.

use std::cell::RefCell;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use raft_net::sans_io::{StateWork, StateWorkDone};

thread_local! {
    /// The other ends of the channels in [`Stepped`].
    static STOPS: RefCell<Option<(Receiver<()>, Sender<Stop>)>> = const { RefCell::new(None) };
}

/// Where the thread of a work has stopped: before a disk request, or at the end.
type Stop = Option<io::Result<StateWorkDone>>;

/// Work that stops before each disk request.
#[derive(Debug)]
pub(super) struct Stepped {
    /// `None` once the process has died.
    go: Option<Sender<()>>,
    stops: Receiver<Stop>,
    thread: Option<JoinHandle<()>>,
}

impl Stepped {
    pub(super) fn begin(work: StateWork) -> Self {
        let ((go, wait), (stop, stops)) = (channel(), channel());
        let thread = std::thread::spawn(move || {
            let end = stop.clone();
            STOPS.set(Some((wait, stop)));
            if before_request().is_ok() {
                // After the process has died, this reaches no one.
                let _ = end.send(Some(work.run()));
            }
        });
        // It stops at once.
        let _ = stops.recv();
        Self { go: Some(go), stops, thread: Some(thread) }
    }

    /// Continues up to the next disk request, or to the end. Returns the result at the end.
    pub(super) fn step(&self) -> Stop {
        self.go.as_ref().and_then(|go| go.send(()).ok()).expect("work has steps until it ends");
        self.stops.recv().expect("work does not panic")
    }
}

impl Drop for Stepped {
    /// The process dies. The disk gets no further request.
    fn drop(&mut self) {
        self.go = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Called before each disk request of a process. Waits if this thread does work in steps.
///
/// # Errors
/// If the process has died.
pub(super) fn before_request() -> io::Result<()> {
    STOPS.with_borrow(|stops| {
        let Some((wait, stop)) = stops else { return Ok(()) };
        let died = || io::Error::other("the process died here");
        stop.send(None).map_err(|_| died())?;
        wait.recv().map_err(|_| died())
    })
}
