//! The world of the core tier: a few replicas of the real core over simulated disks, network and clocks.
//!
//! One queue of events drives everything. This tree is built once for each build of the core.

mod admin;
mod clients;
mod describe;
mod disk;
mod effects;
mod heal;
mod log;
mod network;
mod node;
mod process;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use super::{invariants, raft_core};
use raft_core::{Configuration, Membership, NodeId, Options, RoleKind, Term};

use self::invariants::{Checker, Entries};
use self::network::{Later, Network};
use self::node::{Node, replica};
use crate::core::action::Action;
use crate::core::dice::{Dice, Purpose};
use crate::core::knobs::{Knobs, Micros};
use crate::core::marks::Marks;
use crate::core::plan;
use crate::core::queue::Due;
use crate::core::record::{Record, Recorder};
use crate::core::report::{Counts, Outcome, Setup};
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::fold;

/// As [`crate::invariant::ensure`], for a node that is counted from 0.
macro_rules! ensure {
    ($holds:expr, $invariant:ident, $at:expr, $($text:tt)*) => {
        crate::invariant::ensure!($holds, $invariant, $at as u64 + 1, $($text)*)
    };
}
use ensure;

// Kinds of events.
const DELIVER: u8 = 1;
const DISK: u8 = 2;
const TIMER: u8 = 3;
const PING: u8 = 4;
const LATER: u8 = 5;

/// The maximum number of chapters. A group that is mostly asleep takes very few steps in each.
const MAX_CHAPTERS: u64 = 20_000;

pub(crate) struct World {
    seed: u64,
    knobs: Knobs,
    options: Arc<Options>,
    genesis: Membership,
    now: Micros,
    nodes: Vec<Node>,
    entries: Entries,
    checker: Checker,
    network: Network,
    /// The number of reads so far.
    reads: u32,
    counts: Counts,
    marks: Marks,
    recorder: Recorder,
    hash: u64,
    /// Whether the invariants are checked. Only `sim bench` switches this off.
    checks: bool,
    /// Whether all faults have ended.
    is_healed: bool,
    /// The node that a leader told to campaign, and the term of that election.
    successor: Option<(NodeId, Term)>,
}

/// Runs one world to its end.
pub(crate) fn run(setup: &Setup, recorder: Recorder) -> Outcome {
    let mut world = World::new(setup, recorder);
    let mut actions = Vec::new();
    let mut healed_at = None;
    let ran = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        world.boot_all().and_then(|()| world.live(setup, &mut actions, &mut healed_at))
    }));
    let violation = match ran {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(*violation),
        Err(panic) => Some(*Violation::new(Invariant::S1, crate::invariant::panic_text(&*panic))),
    };
    world.end(actions, healed_at, violation)
}

impl World {
    fn new(setup: &Setup, recorder: Recorder) -> Self {
        let (knobs, seed) = (setup.knobs.clone(), setup.seed);
        let voters = (0..knobs.voters as usize).map(|number| replica(number, 0));
        // A script that asks for more voters than the core allows gets a group without voters.
        let genesis: Membership = Configuration::new(voters).unwrap_or_default().into();
        let options = Options {
            election_timeout: Duration::from_micros(knobs.election_timeout),
            heartbeat_interval: Duration::from_micros(knobs.heartbeat_interval),
            suspicion_spread: Duration::from_micros(knobs.suspicion_spread),
            max_inflight_appends: knobs.max_inflight_appends as usize,
            max_inflight_bytes: knobs.max_inflight_bytes,
            max_append_bytes: knobs.max_append_bytes,
            max_uncommitted_entries: knobs.max_uncommitted_entries,
            max_pending_reads: knobs.max_pending_reads as usize,
            promotion_lag: knobs.promotion_lag,
            prompt_commits: knobs.late_commits == 0,
        };
        let nodes = (0..knobs.nodes as usize)
            .map(|number| {
                let mut dice = Dice::new(seed, Purpose::Clock, number as u64, 0);
                let drift = dice.below(2 * knobs.drift + 1);
                let rate = 1_000_000 + drift * 1_000 - knobs.drift * 1_000;
                Node::new(number, dice.between(1_000_000, 100_000_000), rate)
            })
            .collect();
        Self {
            seed,
            options: Arc::new(options),
            now: 0,
            nodes,
            entries: Entries::new(genesis.clone()),
            genesis,
            checker: Checker::default(),
            network: Network::new(seed, &knobs),
            reads: 0,
            counts: Counts::default(),
            marks: Marks::default(),
            recorder,
            hash: 0,
            checks: setup.checks,
            is_healed: false,
            successor: None,
            knobs,
        }
    }

    /// Runs the faults and requests, and then heals the world.
    fn live(&mut self, setup: &Setup, done: &mut Vec<Action>, healed_at: &mut Option<Micros>) -> Checked {
        match &setup.script {
            Some(script) => {
                done.clone_from(&script.actions);
                for action in &script.actions {
                    self.run_until(action.at)?;
                    self.act(action.what)?;
                }
                self.run_until(script.heal_at)?;
            }
            None => {
                'book: for number in 0..MAX_CHAPTERS {
                    for action in plan::chapter(setup.seed, number, &self.knobs) {
                        self.run_until(action.at)?;
                        if self.counts.steps() >= setup.min_steps
                            && self.counts.are_eventful(self.nodes.len())
                        {
                            break 'book;
                        }
                        done.push(action);
                        self.act(action.what)?;
                    }
                }
            }
        }
        *healed_at = Some(self.now);
        self.heal()
    }

    /// Handles all events up to a time.
    fn run_until(&mut self, end: Micros) -> Checked {
        while let Some(at) = self.network.queue.next_at().filter(|at| *at <= end) {
            let Some((_, due)) = self.network.queue.pop() else { break };
            self.now = at;
            self.hash = fold(self.hash, at ^ u64::from(due.kind()) << 56 ^ u64::from(due.number()) << 32);
            self.happen(due)?;
        }
        self.now = self.now.max(end);
        Ok(())
    }

    fn happen(&mut self, due: Due) -> Checked {
        let number = due.number();
        let (node, rest) = ((number & 7) as usize, number >> 3);
        match due.kind() {
            DELIVER => self.deliver(due),
            DISK => self.disk_done(node),
            TIMER => self.timer(node, rest),
            PING => self.ping(node, rest),
            _ => match self.network.later.take(number) {
                Some(later) => self.later(later),
                None => Ok(()),
            },
        }
    }

    fn end(
        mut self,
        actions: Vec<Action>,
        healed_at: Option<Micros>,
        violation: Option<Violation>,
    ) -> Outcome {
        if let Some(violation) = &violation {
            let node = violation.node.map_or(usize::MAX, |node| node.as_u64() as usize - 1);
            self.recorder.note(self.now, node, || Record::Violation(violation.to_string()));
        }
        self.counts.committed = self.checker.history.committed().into();
        self.counts.terms = self.checker.history.last_term().into();
        Outcome {
            counts: self.counts,
            marks: self.marks,
            hash: fold(self.hash, self.checker.history.committed().into()),
            actions,
            healed_at: healed_at.unwrap_or(self.now),
            ended_at: self.now,
            violation,
            records: self.recorder.take(),
        }
    }

    /// The leader of the latest term.
    fn leader(&self) -> Option<usize> {
        let leads = self.nodes.iter().filter(|node| node.is_leader());
        leads.max_by_key(|node| node.state.term).map(|node| node.number)
    }

    fn later_at(&mut self, at: Micros, later: Later) {
        let number = self.network.later.put(later);
        self.network.queue.push(at, Due::new(LATER, number));
    }

    fn node_due(kind: u8, node: usize, rest: u32) -> Due {
        Due::new(kind, node as u32 | (rest & 0x1f_ffff) << 3)
    }

    fn is_role(&self, node: usize, role: RoleKind) -> bool {
        self.nodes[node].raft.is_some() && self.nodes[node].state.role == role
    }
}
