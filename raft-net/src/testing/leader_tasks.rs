//! Runs the user's task on each node that takes itself for the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{GroupId, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::world::World;
use crate::node::Route;
use crate::simulation::Micros;
use crate::versions::Codec;

/// The time between two calls of a task.
const INTERVAL: Micros = 100_000;

type Task<C, V> = Box<dyn FnMut(Duration, &V) -> Vec<C>>;
type Start<C, V> = Box<dyn Fn() -> Task<C, V>>;

pub(super) struct LeaderTasks<C, V> {
    start: Option<Start<C, V>>,
    /// By host.
    running: BTreeMap<usize, Running<C, V>>,
}

struct Running<C, V> {
    leadership: (GroupId, Term),
    began: Micros,
    task: Task<C, V>,
}

impl<C, V> Default for LeaderTasks<C, V> {
    fn default() -> Self {
        Self { start: None, running: BTreeMap::new() }
    }
}

impl<C: Serialize + DeserializeOwned, V> LeaderTasks<C, V> {
    pub(super) fn new(start: Start<C, V>) -> Self {
        Self { start: Some(start), running: BTreeMap::new() }
    }

    /// Lets time pass, and calls the tasks meanwhile.
    pub(super) fn run(&mut self, world: &mut World<V>, commands: Codec<C>, time: Micros) {
        let end = world.now.saturating_add(time);
        let until_call = |now: Micros| INTERVAL - now % INTERVAL;

        while self.start.is_some() && until_call(world.now) <= end - world.now {
            world.run(until_call(world.now));
            (0..world.hosts.len()).for_each(|host| self.call(world, commands, host));
        }
        world.run(end - world.now);
    }

    fn call(&mut self, world: &mut World<V>, commands: Codec<C>, host: usize) {
        let leadership = world.serving_term(host).map(|term| (world.group(), term));
        self.running.retain(|at, running| *at != host || Some(running.leadership) == leadership);

        let Some((start, leadership)) = self.start.as_ref().zip(leadership) else { return };
        let Some(state) = world.hosts[host].replica.view() else { return };
        let running = self.running.entry(host).or_insert_with(|| Running {
            leadership,
            began: world.now,
            task: start(),
        });

        for command in (running.task)(Duration::from_micros(world.now - running.began), &state) {
            world.submit(host, commands.encode_checked(&command), Route::Leader(leadership.1));
        }
    }
}
