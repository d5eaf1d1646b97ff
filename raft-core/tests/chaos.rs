//! Groups under random faults: messages get lost and reordered, disks are slow or damaged, nodes crash. Then all faults
//! end, and the group must go on. The harness checks the properties of Raft at every step.
//!
//! `SEEDS=1000..2000 cargo test -p raft-core --test it chaos::` runs other seeds than the usual ones, `STEPS=5000` makes
//! each longer, and `SEED=17 TRACE=1` prints one.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    BootId, Configuration, Learner, Liveness, LogIndex, MembershipChange, Options, ReadId, ReplicaId,
    RoleKind, StorageHealth,
};

use crate::cluster::{Cluster, ms, node};

/// SplitMix64: the same seed gives the same faults.
struct Chance(u64);

impl Chance {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound.max(1)
    }

    fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    fn pick<T: Copy>(&mut self, list: &[T]) -> Option<T> {
        (!list.is_empty()).then(|| list[self.below(list.len() as u64) as usize])
    }
}

struct World {
    c: Cluster,
    chance: Chance,
    /// The node of each read, and the highest committed index when it began.
    reads: BTreeMap<ReadId, (u64, LogIndex)>,
    next_read: u64,
    /// The node that lost its disk, or part of it. In most runs there is only one, so that the group can go on.
    damaged: Option<u64>,
    /// Any number of disks may be lost. The group may then never go on, but must not forget a committed entry.
    is_ruthless: bool,
    /// The rare states that were reached.
    marks: BTreeSet<&'static str>,
    /// Time passes without faults between the steps, so that groups fall asleep.
    is_calm: bool,
    /// Logs are short, so that snapshots are needed.
    is_short_of_space: bool,
    trace: bool,
}

const NODES: u64 = 6;

impl World {
    fn new(seed: u64) -> Self {
        let mut chance = Chance(seed);
        let options = Options {
            max_inflight_appends: 1 + chance.below(4) as usize,
            max_append_bytes: 1 + chance.below(20),
            promotion_lag: chance.below(5),
            ..Options::default()
        };
        let size = [1, 2, 3, 3, 3, 4, 5][chance.below(7) as usize];
        let mut c = Cluster::with_options(size, seed, options);
        for node in size + 1..=NODES {
            c.add_blank(node);
        }
        c.hosts_watch_nodes = chance.one_in(2);
        c.installation_takes_no_time = chance.one_in(2);
        c.tell_liveness();
        let trace = std::env::var("TRACE").is_ok();
        let is_ruthless = chance.one_in(4);
        let (is_calm, is_short_of_space) = (chance.one_in(3), chance.one_in(3));
        let (reads, damaged, marks) = (BTreeMap::new(), None, BTreeSet::new());
        Self {
            c,
            chance,
            reads,
            next_read: 1,
            damaged,
            is_ruthless,
            marks,
            is_calm,
            is_short_of_space,
            trace,
        }
    }

    fn step(&mut self) {
        let up = self.c.nodes();
        let Some(one) = self.chance.pick(&up) else { return self.restart() };
        if self.is_calm && self.chance.one_in(2) {
            let time = self.chance.below(30);
            self.say(|| format!("{time}0 ms pass"));
            self.c.run(ms(10 * time));
            return self.check();
        }
        if self.is_short_of_space && self.chance.one_in(8) {
            self.compact(one);
            self.snapshots(one);
            return self.check();
        }
        let what = self.chance.below(100);
        match what {
            0..30 => self.deliver(),
            30..36 => {
                for _ in 0..self.chance.below(30) {
                    self.deliver_first();
                }
            }
            36..48 => self.pass(10 + self.chance.0 % 90),
            48..60 => self.propose(),
            60..66 => self.disk(one),
            66..69 => drop(self.take_message()),
            69..71 => self.double(),
            71..74 => self.links(one),
            74..77 => self.crash(one),
            77..81 => self.restart(),
            81..86 => self.change(),
            86..88 => self.transfer(one),
            88..91 => self.compact(one),
            91..94 => self.snapshots(one),
            94..96 => self.health(one),
            96..98 => self.read(one),
            98 => self.c.run(ms(10 * self.chance.below(60))),
            _ => self.rumour(one),
        }
        self.check();
    }

    fn say(&self, what: impl FnOnce() -> String) {
        if self.trace {
            eprintln!("{} {}", self.c.now, what());
        }
    }

    fn take_message(&mut self) -> Option<(u64, u64, raft_core::Message)> {
        let at = self.chance.below(self.c.wire.len() as u64) as usize;
        self.c.wire.remove(at)
    }

    fn deliver(&mut self) {
        if let Some((from, to, message)) = self.take_message() {
            self.say(|| format!("{from} -> {to} {message:?}"));
            self.c.deliver(from, to, message);
        }
    }

    fn deliver_first(&mut self) {
        if let Some((from, to, message)) = self.c.wire.pop_front() {
            self.say(|| format!("{from} -> {to} {message:?}"));
            self.c.deliver(from, to, message);
        }
    }

    fn double(&mut self) {
        let at = self.chance.below(self.c.wire.len() as u64) as usize;
        if let Some(message) = self.c.wire.get(at).cloned() {
            self.c.wire.push_back(message);
        }
    }

    fn pass(&mut self, millis: u64) {
        self.c.now = self.c.now.after(ms(millis));
        let now = self.c.now;
        for node in self.c.nodes() {
            self.c.raft(node).tick(now);
            self.c.drain(node);
        }
    }

    fn propose(&mut self) {
        let leaders: Vec<u64> =
            self.c.nodes().into_iter().filter(|n| self.c.role(*n) == RoleKind::Leader).collect();
        if let Some(leader) = self.chance.pick(&leaders) {
            let count = 1 + self.chance.below(5);
            let _ = self.c.raft(leader).propose(count);
            self.c.drain(leader);
            self.say(|| format!("{leader} propose {count}"));
        }
    }

    fn disk(&mut self, one: u64) {
        if !self.c.slow_disks.contains(&one) {
            self.c.slow_disks.push(one);
        } else if self.chance.one_in(2) {
            self.say(|| format!("{one} write one"));
            self.c.finish_write(one);
        } else {
            self.say(|| format!("{one} write all"));
            self.c.slow_disks.retain(|n| *n != one);
            self.c.finish_writes(one);
        }
    }

    fn links(&mut self, one: u64) {
        match self.chance.below(4) {
            0 => self.c.isolate(one),
            1 => self.c.cut.push((one, 1 + self.chance.below(NODES))),
            _ => self.c.heal(),
        }
    }

    fn crash(&mut self, one: u64) {
        self.say(|| format!("{one} crash"));
        self.check();
        self.reads.retain(|_, (at, _)| *at != one);
        let writes = self.chance.below(self.c.at(one).writes.len() as u64 + 1);
        self.c.write_unseen(one, writes);
        if self.chance.one_in(3) {
            self.c.at(one).is_up = false; // Its last messages are still in flight, and no node notices the crash.
        } else {
            self.c.crash(one);
        }
        self.c.slow_disks.retain(|n| *n != one);
        let is_first = self.is_ruthless || self.damaged.is_none_or(|n| n == one);
        let holds = !self.c.at(one).disk.log.is_empty();
        if is_first && holds && self.chance.one_in(4) {
            self.damaged = Some(one);
            let log = &self.c.at(one).disk.log;
            let (before, len) = (log.before().index.as_u64(), log.len());
            let keep = before + self.chance.below(len);
            self.say(|| format!("{one} keeps {keep}"));
            self.c.damage(one, keep);
        } else if is_first && self.chance.one_in(12) {
            self.damaged = Some(one);
            self.say(|| format!("{one} wiped"));
            self.c.restart_with_empty_disk(one);
        }
    }

    fn restart(&mut self) {
        let down: Vec<u64> =
            self.c.replicas.iter().filter(|(_, r)| !r.is_up).map(|(node, _)| *node).collect();
        if let Some(one) = self.chance.pick(&down) {
            self.say(|| format!("{one} restart"));
            self.c.restart(one);
        }
    }

    fn change(&mut self) {
        let Some(leader) = self.c.leader() else { return };
        let ids: Vec<ReplicaId> = (1..=NODES).map(|n| self.c.id_of(n)).collect();
        let membership = self.c.raft(leader).membership().clone();
        let mut those = membership.voters().voters().to_vec();
        let change = match self.chance.below(5) {
            0 | 1 => {
                let replaces = self.chance.pick(&those).filter(|_| self.chance.one_in(2));
                let replica = self.chance.pick(&ids).unwrap();
                let same = those.iter().copied().find(|v| v.node == replica.node);
                MembershipChange::AddLearner(Learner { replica, replaces: same.or(replaces) })
            }
            2 => match self.chance.pick(membership.learners()) {
                Some(learner) => MembershipChange::RemoveLearner(learner.replica),
                None => return,
            },
            3 if those.len() > 2 => {
                those.remove(self.chance.below(those.len() as u64) as usize);
                MembershipChange::Voters(Configuration::new(those).unwrap())
            }
            _ => {
                let learner = membership.learners().iter().map(|l| l.replica);
                let all: Vec<ReplicaId> = learner.chain(those).filter(|_| !self.chance.one_in(4)).collect();
                match Configuration::new(all) {
                    Ok(all) => MembershipChange::Voters(all),
                    Err(_) => return,
                }
            }
        };
        let answer = self.c.change(leader, change.clone());
        self.say(|| format!("{leader} {change:?}: {answer:?}"));
    }

    fn transfer(&mut self, one: u64) {
        let Some(leader) = self.c.leader() else { return };
        let to = self.chance.one_in(2).then(|| node(one));
        let now = self.c.now;
        let answer = self.c.raft(leader).transfer_leadership(now, to);
        self.say(|| format!("{leader} transfer {to:?}: {answer:?}"));
        self.c.drain(leader);
    }

    fn compact(&mut self, one: u64) {
        let now = self.c.now;
        let raft = self.c.raft(one);
        let limit = match self.chance.one_in(2) {
            true => raft.compaction_limit(now),
            false => raft.commit(),
        };
        // Compacted entries must be in a durable snapshot, so they must be durable here.
        let limit = limit.min(self.c.raft(one).durable());
        let before = self.c.raft(one).log().before().index;
        if limit > before && self.c.at(one).writes.is_empty() {
            let to = before.as_u64() + 1 + self.chance.below(limit.since(before));
            self.say(|| format!("{one} compact {to}"));
            self.c.compact(one, to);
        }
    }

    fn snapshots(&mut self, one: u64) {
        match self.chance.below(12) {
            0 => self.c.hosts_serve_snapshots = !self.c.hosts_serve_snapshots,
            1 => self.c.installation_takes_no_time = !self.c.installation_takes_no_time,
            2 => {
                if let Some(snapshot) = self.c.at(one).installing.take() {
                    self.c.raft(one).snapshot_failed(snapshot.last);
                }
            }
            _ => {
                if self.c.install(one) {
                    self.marks.insert("installed a snapshot late");
                }
                self.c.drain(one);
            }
        }
    }

    fn health(&mut self, one: u64) {
        let health = match self.chance.below(3) {
            0 => StorageHealth::Stalled,
            _ => StorageHealth::Good,
        };
        self.say(|| format!("{one} {health:?}"));
        let now = self.c.now;
        self.c.raft(one).storage_health(now, health);
        self.c.drain(one);
    }

    /// Reports something about another node, true or not. A false report may cost time, but do no harm.
    fn rumour(&mut self, one: u64) {
        let (of, now) = (node(1 + self.chance.below(NODES)), self.c.now);
        let learner = self.c.id_of(1 + self.chance.below(NODES));
        self.say(|| format!("{one} hears a rumour of {of}"));
        let what = self.chance.below(6);
        let boot = BootId::new(self.chance.below(4));
        let raft = self.c.raft(one);
        match what {
            0 => raft.peer_unreachable(now, of),
            1 => raft.node_liveness(now, of, Liveness::Silent),
            2 => raft.node_liveness(now, of, Liveness::Live(boot)),
            3 => raft.admit_learner(now, learner),
            4 => raft.dismiss_learner(of),
            _ => self.c.tell_liveness(),
        }
        self.c.drain(one);
    }

    fn read(&mut self, one: u64) {
        let read = ReadId(self.next_read);
        let now = self.c.now;
        if self.c.raft(one).read(now, read).is_ok() {
            self.say(|| format!("{one} read {read:?}"));
            self.next_read += 1;
            self.reads.insert(read, (one, self.c.last_committed()));
        }
        self.c.drain(one);
    }

    fn check(&mut self) {
        self.look();
        for (node, replica) in &mut self.c.replicas {
            assert_eq!(replica.faults, [], "node {node}");
            for (read, at) in std::mem::take(&mut replica.ready) {
                let (_, asked) = self.reads.remove(&read).expect("a read ends once");
                assert!(at >= asked, "{read:?} on {node} may see {at} only, {asked} was committed before");
            }
            for read in std::mem::take(&mut replica.failed) {
                self.reads.remove(&read).expect("a read ends once");
            }
        }
    }

    fn dump(&self) {
        for (node, r) in &self.c.replicas {
            let (raft, state) = (&r.raft, r.raft.soft_state());
            self.say(|| {
                format!(
                    "{node} {:?} {} {:?} leader {:?} last {} commit {} up {} doubt {} asleep {} deadline {:?} {:?}",
                    raft.me(),
                    state.role,
                    state.term,
                    state.leader,
                    raft.log().last_id(),
                    raft.commit(),
                    r.is_up,
                    raft.is_in_doubt(),
                    raft.is_asleep(),
                    raft.next_deadline(),
                    raft.membership(),
                )
            });
        }
    }

    /// Whether the replicas with undamaged disks are a quorum of every membership that any replica has in force.
    fn can_go_on(&self) -> bool {
        let is_whole = |id: ReplicaId| {
            let replica = &self.c.replicas[&id.node.as_u64()];
            replica.raft.me() == id && !replica.raft.is_in_doubt()
        };
        let memberships = self.c.replicas.values().map(|replica| replica.raft.membership());
        let mut known = memberships.filter(|membership| !membership.voters().voters().is_empty()).peekable();
        known.peek().is_some() && known.all(|membership| membership.is_quorum(is_whole))
    }

    /// Notes the rare states that are reached, so that the test can check that none was left out.
    fn look(&mut self) {
        let marks = &mut self.marks;
        for replica in self.c.replicas.values().filter(|replica| replica.is_up) {
            let (raft, state) = (&replica.raft, replica.raft.soft_state());
            let is_leader = state.role == RoleKind::Leader;
            for (is_so, mark) in [
                (is_leader, "led"),
                (is_leader && raft.membership().is_joint(), "led a joint group"),
                (is_leader && raft.is_asleep(), "slept as a leader"),
                (!is_leader && raft.is_asleep(), "slept as a follower"),
                (raft.is_in_doubt(), "in doubt"),
                (replica.disk.doubt.is_some() && !raft.is_in_doubt(), "doubt ended"),
                (replica.installing.is_some(), "installing a snapshot"),
                (raft.log().before().index > LogIndex::ZERO, "compacted"),
                (raft.transferring_to().is_some(), "handing over"),
                (!replica.aborted.is_empty(), "gave up handing over"),
                (!replica.withdrawn.is_empty(), "withdrew"),
                (!raft.membership().learners().is_empty(), "has promotable learners"),
                (raft.membership().voters().voters().len() > 4, "five voters or more"),
                (!replica.failed.is_empty(), "failed a read"),
                (!replica.ready.is_empty(), "served a read"),
            ] {
                if is_so {
                    marks.insert(mark);
                }
            }
        }
    }

    /// Ends all faults. The group must go on, and all replicas must agree.
    fn heal(&mut self) {
        self.say(|| "heal".into());
        self.c.heal();
        self.c.slow_disks.clear();
        self.c.hosts_serve_snapshots = true;
        self.c.installation_takes_no_time = true;
        let nodes: Vec<u64> = self.c.replicas.keys().copied().collect();
        for node in nodes {
            if !self.c.replicas[&node].is_up {
                self.c.restart(node);
            }
            let now = self.c.now;
            self.c.raft(node).storage_health(now, StorageHealth::Good);
            self.c.finish_writes(node);
        }
        self.c.tell_liveness();
        self.c.run(ms(5_000));
        self.check();
        self.dump();
        if !self.can_go_on() {
            return;
        }
        let leader = self.c.elect();
        let proposed = self.c.raft(leader).propose(1);
        self.c.settle();
        self.c.run(ms(1_000));
        if let Ok(proposed) = proposed {
            assert!(self.c.last_committed() >= proposed.last);
        }
        self.check();
        self.dump();
        self.c.assert_converged();
        self.check();
        assert_eq!(self.reads.len(), 0, "reads that never end: {:?}", self.reads);
        let leader = self.c.elect();
        let raft = self.c.raft(leader);
        assert!(!raft.membership().is_joint(), "a joint membership is left");
        let commit = raft.commit();
        assert!(raft.membership_index() <= commit);
        self.sleep();
    }

    /// The nodes of all members.
    fn members(&mut self) -> Vec<u64> {
        let leader = self.c.elect();
        let membership = self.c.raft(leader).membership().clone();
        membership.replicas().map(|replica| replica.node.as_u64()).collect()
    }

    /// An idle group sleeps, if its hosts report the liveness of nodes. A read, a restart and a proposal wake it, and
    /// it sleeps again.
    fn sleep(&mut self) {
        if !self.c.hosts_watch_nodes || self.damaged.is_some() {
            return;
        }
        for round in 0..4 {
            let members = self.members();
            self.c.run(ms(2_000));
            self.dump();
            let voters = self.c.raft(members[0]).membership().clone();
            for node in &members {
                let raft = &self.c.replicas[node].raft;
                assert!(
                    raft.is_asleep() || !voters.is_voter(raft.me()),
                    "node {node} is awake in round {round}"
                );
            }
            let one = self.chance.pick(&members).unwrap();
            match round {
                0 => self.read(one),
                1 => {
                    self.c.at(one).is_up = false;
                    self.c.restart(one);
                }
                2 => self.propose(),
                _ => {}
            }
            self.c.run(ms(2_000));
            self.check();
            assert_eq!(self.reads.len(), 0, "a read never ends");
            let last = self.c.last_committed();
            for node in &members {
                assert_eq!(self.c.committed(*node), last, "node {node} was left behind in round {round}");
            }
        }
    }
}

/// Runs one seed. Returns the rare states that were reached.
fn run(seed: u64, steps: u64) -> BTreeSet<&'static str> {
    let mut world = World::new(seed);
    for _ in 0..steps {
        world.step();
    }
    world.heal();
    world.marks
}

/// The number of steps before all faults end.
fn steps() -> u64 {
    std::env::var("STEPS").ok().and_then(|steps| steps.parse().ok()).unwrap_or(600)
}

#[test]
fn random_groups_stay_correct_and_go_on_once_they_are_healed() {
    if let Some(seed) = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        return drop(run(seed, steps()));
    }
    let seeds = std::env::var("SEEDS").unwrap_or("0..300".into());
    let (first, end) = seeds.split_once("..").expect("SEEDS is like 10..20");
    let (first, end): (u64, u64) = (first.parse().unwrap(), end.parse().unwrap());
    let mut failed = vec![];
    let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in first..end {
        match std::panic::catch_unwind(|| run(seed, steps())) {
            Ok(marks) => marks.into_iter().for_each(|mark| *seen.entry(mark).or_default() += 1),
            Err(_) => {
                eprintln!("SEED={seed} failed");
                failed.push(seed);
            }
        }
        if failed.len() == 5 {
            break;
        }
    }
    assert_eq!(failed, [0; 0], "these seeds failed");
    eprintln!("number of seeds that reached each state: {seen:#?}");
    assert!(seen.len() == 16 || end - first < 100, "a rare state was never reached: {seen:#?}");
}
