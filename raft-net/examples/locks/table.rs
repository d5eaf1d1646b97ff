//! The replicated state: leases, the locks that they hold or wait for, and the latest events. It contains no point in
//! time.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

/// How many events a watcher can be behind.
const KEPT_EVENTS: usize = 1_000;

/// The limit on a lease's time to live. A restore waits this long for the leases that its backup lacks.
pub(crate) const MAX_TTL_MILLIS: u64 = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) leases: BTreeMap<String, Lease>,
    pub(crate) locks: BTreeMap<String, Lock>,
    pub(crate) events: VecDeque<Event>,
    /// Tokens come from a counter, because the indexes of the log begin again after a backup is restored.
    pub(crate) last_token: u64,
    pub(crate) last_event: u64,
    last_renewal: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) ttl_millis: u64,
    /// Identifies the grant or the last renewal.
    pub(crate) renewal: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Lock {
    pub(crate) holder: Hold,
    /// The leases that get the lock next, in order.
    pub(crate) waiting: VecDeque<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Hold {
    pub(crate) lease: String,
    /// Higher than the tokens of all earlier holds. A storage that refuses lower tokens is safe from a holder that was
    /// paused.
    pub(crate) token: u64,
}

/// A lock has got another holder, or is free.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    /// One higher than the number of the previous event, except after a restore.
    pub(crate) number: u64,
    pub(crate) lock: String,
    pub(crate) holder: Option<Hold>,
}

/// Why a watch cannot resume. The client must read the holders again, and watch from there.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) enum PositionLost {
    /// Later events or a restore have deleted the next event.
    Deleted,
    /// The client has seen an event that this state never had.
    Ahead,
}

/// What a client can ask for. The client chooses the name of its lease.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// The client may rely on the lease until `ttl_millis` after it has *sent* this operation, or a successful renewal.
    Grant {
        lease: String,
        ttl_millis: u64,
    },
    Renew {
        lease: String,
    },
    Acquire {
        lease: String,
        lock: String,
    },
    /// Frees the lock, or stops waiting for the lock.
    Release {
        lease: String,
        lock: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    Held {
        token: u64,
    },
    /// An event will report the hold.
    Waiting,
    NoSuchLease,
    LeaseExists,
    TtlTooLong {
        max_millis: u64,
    },
}

impl Table {
    pub(crate) fn operate(&mut self, operation: Operation) -> Reply {
        match operation {
            Operation::Grant { lease, .. } if self.leases.contains_key(&lease) => Reply::LeaseExists,
            Operation::Grant { ttl_millis, .. } if ttl_millis > MAX_TTL_MILLIS => {
                Reply::TtlTooLong { max_millis: MAX_TTL_MILLIS }
            }
            Operation::Grant { lease, ttl_millis } => self.renew(lease, ttl_millis),
            Operation::Renew { lease } => match self.leases.get(&lease) {
                Some(&Lease { ttl_millis, .. }) => self.renew(lease, ttl_millis),
                None => Reply::NoSuchLease,
            },
            Operation::Acquire { lease, .. } if !self.leases.contains_key(&lease) => Reply::NoSuchLease,
            Operation::Acquire { lease, lock } => self.acquire(lease, lock),
            Operation::Release { lease, lock } => {
                self.release(&lease, &lock);
                Reply::Done
            }
        }
    }

    /// Ends a lease, unless the client has renewed the lease while this command was on its way.
    pub(crate) fn expire(&mut self, lease: &str, renewal: u64) {
        if self.leases.get(lease).is_none_or(|lease| lease.renewal != renewal) {
            return;
        }

        self.leases.remove(lease);
        for lock in Vec::from_iter(self.locks.keys().cloned()) {
            self.release(lease, &lock);
        }
    }

    /// The events after the one with this number, without a gap.
    pub(crate) fn events_after(&self, number: u64) -> Result<Vec<Event>, PositionLost> {
        let missed = self.last_event.checked_sub(number).ok_or(PositionLost::Ahead)?;
        if missed > self.events.len() as u64 {
            return Err(PositionLost::Deleted);
        }

        Ok(self.events.iter().filter(|event| event.number > number).cloned().collect())
    }

    /// Lets the tokens and the events of a restored table continue above `floor`.
    pub(crate) fn raise_counters(&mut self, floor: u64) {
        self.last_token = floor;
        self.last_event = floor;

        // Every watcher may have missed events, or have seen events that the backup lacks.
        self.events.clear();

        // A storage may have seen the token of a later holder, and would refuse the holder's old token.
        for (name, lock) in std::mem::take(&mut self.locks) {
            self.give(name, lock.holder.lease, lock.waiting);
        }
    }

    fn renew(&mut self, lease: String, ttl_millis: u64) -> Reply {
        self.last_renewal += 1;
        self.leases.insert(lease, Lease { ttl_millis, renewal: self.last_renewal });
        Reply::Done
    }

    fn acquire(&mut self, lease: String, name: String) -> Reply {
        let Some(lock) = self.locks.get_mut(&name) else {
            return Reply::Held { token: self.give(name, lease, VecDeque::new()) };
        };

        if lock.holder.lease == lease {
            return Reply::Held { token: lock.holder.token };
        }
        if !lock.waiting.contains(&lease) {
            lock.waiting.push_back(lease);
        }
        Reply::Waiting
    }

    fn release(&mut self, lease: &str, name: &str) {
        let Some(lock) = self.locks.get_mut(name) else { return };
        lock.waiting.retain(|waiter| waiter != lease);
        if lock.holder.lease != lease {
            return;
        }

        let mut waiting = std::mem::take(&mut lock.waiting);
        self.locks.remove(name);
        match waiting.pop_front() {
            Some(next) => _ = self.give(name.to_owned(), next, waiting),
            None => self.report(name.to_owned(), None),
        }
    }

    /// Gives a free lock to a lease, and returns the token.
    fn give(&mut self, name: String, lease: String, waiting: VecDeque<String>) -> u64 {
        self.last_token += 1;
        let holder = Hold { lease, token: self.last_token };

        self.report(name.clone(), Some(holder.clone()));
        self.locks.insert(name, Lock { holder, waiting });
        self.last_token
    }

    fn report(&mut self, lock: String, holder: Option<Hold>) {
        self.last_event += 1;
        self.events.push_back(Event { number: self.last_event, lock, holder });

        if self.events.len() > KEPT_EVENTS {
            self.events.pop_front();
        }
    }
}
