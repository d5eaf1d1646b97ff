//! One shard: the counters of a range of keys.

use std::collections::BTreeMap;

use raft_core::LogId;
use raft_net::StateMachine;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Shard {
    /// The first key of the next shard. `None` in the last shard.
    pub(crate) end: Option<u32>,
    pub(crate) counters: BTreeMap<u32, u64>,
    /// The halves that are split off, by their first keys. Each is kept until it is a group of its own.
    pub(crate) halves: BTreeMap<u32, Shard>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Add(u32, u64),
    /// A query, which needs no entry in the log.
    Get(u32),
    /// Stops serving the keys from this one on, and returns them. A repeated command returns the same half.
    Split(u32),
    Forget(u32),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    /// `None` if the key belongs to another shard. Nothing has changed then.
    Count(Option<u64>),
    Half(Option<Shard>),
    Forgotten,
}

impl Shard {
    /// The first key of a shard never changes, so even an old map sends no key that is too low.
    fn serves(&self, key: u32) -> bool {
        self.end.is_none_or(|end| key < end)
    }

    /// `None` if the key belongs to another shard.
    fn count(&self, key: u32) -> Option<u64> {
        self.serves(key).then(|| self.counters.get(&key).copied().unwrap_or_default())
    }
}

impl StateMachine for Shard {
    type Command = Command;
    type Answer = Answer;

    fn apply(&mut self, _: LogId, command: Command) -> Answer {
        match command {
            Command::Add(key, amount) => {
                let count = self.count(key).map(|count| count.saturating_add(amount));
                if let Some(count) = count {
                    self.counters.insert(key, count);
                }
                Answer::Count(count)
            }
            Command::Get(key) => Answer::Count(self.count(key)),
            Command::Split(start) => {
                if self.serves(start) {
                    let end = self.end.replace(start);
                    let counters = self.counters.split_off(&start);
                    self.halves.insert(start, Shard { end, counters, halves: BTreeMap::new() });
                }
                Answer::Half(self.halves.get(&start).cloned())
            }
            Command::Forget(start) => {
                self.halves.remove(&start);
                Answer::Forgotten
            }
        }
    }

    fn query(&self, command: Command) -> Option<Answer> {
        match command {
            Command::Get(key) => Some(Answer::Count(self.count(key))),
            _ => None,
        }
    }
}
