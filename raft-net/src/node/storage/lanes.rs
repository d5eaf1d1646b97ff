//! Which [works](StateWork) run at the same time.
//!
//! Three lanes have their own limits, so that none waits for another. A work that runs a machine's code may take any time. So once
//! it is slow, it leaves its place to the next one, and delays only its own group.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raft_core::{GroupId, Time};

use crate::node::storage::state_work::{Kind, Purpose, StateWork, Task};

/// After this time, a machine's work no longer counts against the limit of its lane.
const SLOW_AFTER: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
struct Limit {
    /// The most works that are in flight and not slow.
    quick: usize,
    /// The most in all. Each takes a thread.
    all: usize,
}

/// The lanes of files that come and go, of states that machines write or read, and of workers.
const LIMITS: [Limit; 3] =
    [Limit { quick: 4, all: 4 }, Limit { quick: 4, all: 64 }, Limit { quick: 64, all: 384 }];

/// The works that are queued or in flight.
#[derive(Debug, Default)]
pub(crate) struct StateWorks {
    lanes: [Lane; 3],
    known: BTreeSet<Purpose>,
}

#[derive(Debug, Default)]
struct Lane {
    queue: VecDeque<StateWork>,
    /// The works in flight, and when they began. Oldest first.
    running: Vec<(Purpose, Time)>,
}

impl Lane {
    fn next(&mut self, now: Time, limit: Limit) -> Option<StateWork> {
        let quick = self.running.iter().rev().take_while(|(_, began)| now.since(*began) < SLOW_AFTER);
        if self.queue.is_empty() || self.running.len() >= limit.all || quick.count() >= limit.quick {
            return None;
        }

        // A work that is not due needs no timer, because the node has a turn with each ping.
        let first_due = self.queue.iter().position(|work| work.is_due(now))?;
        self.queue.remove(first_due).inspect(|work| self.running.push((work.purpose, now)))
    }
}

impl StateWorks {
    /// Whether there is work for this purpose, queued or in flight.
    pub(crate) fn contains(&self, purpose: Purpose) -> bool {
        self.known.contains(&purpose)
    }

    /// Whether there is any for this instance of a group.
    pub(crate) fn has_any(&self, group: GroupId, instance: u64) -> bool {
        let first = self.known.range(Purpose { group, instance, kind: Kind::Take }..).next();
        first.is_some_and(|purpose| (purpose.group, purpose.instance) == (group, instance))
    }

    /// Queues work, unless there is some for the same purpose.
    pub(crate) fn request(&mut self, purpose: Purpose, task: Task) {
        if self.known.insert(purpose) {
            self.lane(purpose).queue.push_back(StateWork { purpose, task });
        }
    }

    /// The next work to begin. `None` if none is queued or enough are in flight.
    pub(crate) fn next(&mut self, now: Time) -> Option<StateWork> {
        self.lanes.iter_mut().zip(LIMITS).rev().find_map(|(lane, limit)| lane.next(now, limit))
    }

    pub(crate) fn end(&mut self, purpose: Purpose) {
        self.known.remove(&purpose);
        self.lane(purpose).running.retain(|(running, _)| *running != purpose);
    }

    fn lane(&mut self, purpose: Purpose) -> &mut Lane {
        let [files, states, workers] = &mut self.lanes;
        match purpose.kind {
            Kind::Receive | Kind::Send(_) => files,
            Kind::Take | Kind::Load => states,
            Kind::Work | Kind::Check => workers,
        }
    }
}
