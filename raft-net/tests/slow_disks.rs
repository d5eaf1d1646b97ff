//! Slow disks only slow a cluster down, and the others still take over quickly from a single sick disk.
//!
//! Time is simulated. The journal and the records have a sixteenth of the sizes of a broker under a load of 3.3 MB/s.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, NodeId, Raft, Time};
use raft_net::log_machine::{GroupSpec, Outcome};
use raft_net::sans_io::{Frame, Limits, Node, NodeOptions, Output, Ticket};
use raft_net::simulation::Mutant;
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Fs, Lanes, Maintenance, Round, Wal};

use crate::by_hand::Tape;

const GROUPS: u32 = 12;
const RECORD: Bytes = Bytes::from_static(&[7; 4096]);
/// All times are in milliseconds.
const STEP: u64 = 5;
const RECORD_INTERVAL: u64 = 20;
const SECOND: u64 = 1_000;
/// The most syncs in series that a write may wait for.
const MOST_SYNCS: u64 = 10;
/// The syncs in series on a node with many new logs. A maintenance syncs their segments and then their directories. The
/// last step of a fold does so for all remaining logs, and then syncs the checkpoint and its directory.
const SYNCS_OF_STEP: u64 = 2;
const SYNCS_OF_LAST_STEP: u64 = 8;

struct Process {
    node: Node,
    disk: Arc<MemoryDisk>,
    sync_time: u64,
    /// The flush in flight, and when each of its syncs ends.
    flush: Option<(Round, VecDeque<u64>)>,
    maintenance: Option<(Maintenance, u64)>,
}

struct Cluster {
    now: u64,
    processes: Vec<Process>,
    tickets: u64,
    /// When each unanswered record was submitted.
    open: BTreeMap<Ticket, u64>,
    slowest_write: u64,
    failed_writes: u64,
}

fn time(millis: u64) -> Time {
    Time::from_micros(millis * 1_000)
}

fn groups() -> impl Iterator<Item = GroupId> {
    (1..=GROUPS).map(|number| GroupId::new(number, 1))
}

impl Cluster {
    /// Three nodes with fast disks, each of which leads a third of the groups in term 1.
    fn new(mutant: Option<Mutant>) -> Self {
        let mut processes: Vec<_> = (0..3).map(|id| Process::new(id, mutant)).collect();
        let mut replicas: Vec<_> = processes.iter().map(|process| process.node.replica()).collect();
        for process in &mut processes {
            replicas.iter().for_each(|peer| process.node.connected(Time::ZERO, *peer));
        }

        for group in groups() {
            replicas.rotate_left(1);
            for process in &mut processes {
                let genesis = Some(Configuration::new(replicas.clone()).unwrap());
                let spec =
                    GroupSpec { group, genesis, note: Bytes::new(), machine: Box::new(Tape::default()) };
                process.node.open_group(Time::ZERO, spec).unwrap();
            }
        }

        let mut cluster =
            Self { now: 0, processes, tickets: 0, open: BTreeMap::new(), slowest_write: 0, failed_writes: 0 };
        cluster.produce(SECOND);
        assert_eq!(cluster.max_term(), 1);
        cluster
    }

    /// Makes the disks slow, one after the other.
    fn slow_down(&mut self, sync_time: u64) {
        for at in 0..self.processes.len() {
            self.processes[at].sync_time = sync_time;
            self.produce(2 * SECOND);
        }
    }

    /// Submits records on node 0, which forwards them to the leaders.
    fn produce(&mut self, lasts: u64) {
        for group in groups().collect::<Vec<_>>().into_iter().cycle().take((lasts / RECORD_INTERVAL) as usize)
        {
            self.tickets += 1;
            let ticket = Ticket(self.tickets);
            self.open.insert(ticket, self.now);
            self.processes[0].node.submit(time(self.now), ticket, group, RECORD, Duration::from_secs(60));

            (0..RECORD_INTERVAL / STEP).for_each(|_| self.step());
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        let mut frames = Vec::new();
        let mut answers = Vec::new();
        self.processes.iter_mut().for_each(|process| process.turn(self.now, &mut frames, &mut answers));

        for frame in frames {
            if let Some(to) = self.processes.get_mut(frame.to.as_u64() as usize) {
                to.node.receive(time(self.now), frame);
            }
        }
        for (ticket, outcome) in answers {
            self.open.remove(&ticket);
            self.failed_writes += u64::from(!matches!(outcome, Outcome::Done(_)));
        }

        let longest_wait = self.open.first_key_value().map_or(0, |(_, since)| self.now - since);
        self.slowest_write = self.slowest_write.max(longest_wait);
    }

    /// Produces until the first two nodes serve all groups, but for at most a minute. Returns how long that took.
    fn await_failover(&mut self) -> u64 {
        let began = self.now;
        while self.now - began < 60 * SECOND
            && !groups().all(|group| self.cores(group).take(2).any(Raft::is_serving))
        {
            self.produce(u64::from(GROUPS) * RECORD_INTERVAL);
        }
        self.now - began
    }

    fn cores(&self, group: GroupId) -> impl Iterator<Item = &Raft> {
        self.processes.iter().map(move |process| process.node.core(group).unwrap())
    }

    fn max_term(&self) -> u64 {
        groups()
            .flat_map(|group| self.cores(group))
            .map(|core| core.hard_state().term.as_u64())
            .max()
            .unwrap()
    }
}

impl Process {
    fn new(id: u64, mutant: Option<Mutant>) -> Self {
        let disk = Arc::new(MemoryDisk::new());
        let sizes = raft_wal::Options {
            journal_bytes: 1 << 20,
            journaled_bytes: 2 << 10,
            format_as: Some(DiskId::new(u128::from(id) + 1)),
            ..raft_wal::Options::default()
        };
        let (wal, recovered) = Wal::open(disk.clone(), Path::new("/data"), sizes).unwrap();

        let raft = raft_core::Options::default();
        let options =
            NodeOptions { id: NodeId::new(id), boot: id, seed: id, raft, limits: Limits::default() };
        let mut node = Node::new(options, wal, recovered);
        node.put_back(mutant);
        Self { node, disk, sync_time: STEP, flush: None, maintenance: None }
    }

    fn turn(&mut self, millis: u64, frames: &mut Vec<Frame>, answers: &mut Vec<(Ticket, Outcome)>) {
        let now = time(millis);
        self.end_disk_work(millis);
        if self.node.next_deadline().is_some_and(|at| at <= now) {
            self.node.tick(now);
        }
        self.node.pump(now);

        while let Some(output) = self.node.poll_output() {
            match output {
                Output::Send(frame) => frames.push(frame),
                Output::Disk { round, requests } => {
                    requests.iter().for_each(|request| self.disk.execute(request).unwrap());
                    let ends = (1..=syncs_in_series(requests)).map(|nth| millis + nth * self.sync_time);
                    self.flush = Some((round, ends.collect()));
                }
                Output::Read(read) => self.node.read_done(now, read.run()),
                Output::State(work) => self.node.state_done(now, work.run().unwrap()),
                Output::Maintenance(work) => {
                    let before = self.checkpoint();
                    work.run(&*self.disk).unwrap();
                    let syncs = if self.checkpoint() == before { SYNCS_OF_STEP } else { SYNCS_OF_LAST_STEP };
                    self.maintenance = Some((work, millis + syncs * self.sync_time));
                }
                Output::Answer { ticket, outcome } => answers.push((ticket, outcome)),
            }
        }
    }

    fn end_disk_work(&mut self, millis: u64) {
        if let Some((_, ends)) = &mut self.flush
            && ends.front().is_some_and(|end| *end <= millis)
        {
            ends.pop_front();
            self.node.disk_progress(time(millis));
        }
        if let Some((round, _)) = self.flush.take_if(|(_, ends)| ends.is_empty()) {
            self.node.disk_done(time(millis), round);
        }

        if let Some((work, _)) = self.maintenance.take_if(|(_, end)| *end <= millis) {
            self.node.maintained(work);
        }
    }

    fn checkpoint(&self) -> Vec<u8> {
        self.disk.durable(Path::new("/data"), "checkpoint", <[u8]>::to_vec).unwrap()
    }
}

/// The lanes of a flush run side by side, and so do its syncs of directories.
fn syncs_in_series(requests: Vec<DiskRequest>) -> u64 {
    let count = |requests: &Vec<DiskRequest>| {
        let of_files = requests.iter().filter(|it| matches!(it, DiskRequest::SyncData { .. })).count();
        of_files as u64 + u64::from(requests.iter().any(|it| matches!(it, DiskRequest::SyncDir { .. })))
    };

    let Lanes { before, lanes, after, .. } = Lanes::of(requests);
    count(&before) + lanes.iter().map(count).max().unwrap_or(0) + count(&after)
}

fn under_load(sync_time: u64, mutant: Option<Mutant>) -> Cluster {
    let mut cluster = Cluster::new(mutant);
    cluster.slow_down(sync_time);
    cluster.produce(15 * SECOND);
    cluster
}

/// Kills a node of a slow cluster. Returns the time until all groups are served again.
fn failover(sync_time: u64, mutant: Option<Mutant>) -> u64 {
    let mut cluster = Cluster::new(mutant);
    cluster.slow_down(sync_time);
    cluster.produce(4 * sync_time);

    let dead = cluster.processes.pop().unwrap().node.replica().node;
    let now = time(cluster.now);
    cluster.processes.iter_mut().for_each(|process| process.node.disconnected(now, dead));
    cluster.await_failover()
}

#[test]
fn if_all_disks_are_slow_the_leaders_stay_and_no_write_takes_more_than_ten_syncs() {
    for sync_time in [100, 400, 800] {
        let cluster = under_load(sync_time, None);

        assert_eq!((cluster.max_term(), cluster.failed_writes), (1, 0), "syncs of {sync_time} ms");
        assert!(
            cluster.slowest_write <= MOST_SYNCS * sync_time,
            "{} ms at {sync_time}",
            cluster.slowest_write
        );
    }
}

#[test]
fn without_measuring_its_disk_a_node_stalls_under_that_load() {
    let cluster = under_load(400, Some(Mutant::IgnoresSlowDisks));

    assert!(
        cluster.max_term() > 1 && cluster.slowest_write > MOST_SYNCS * 400,
        "{} ms",
        cluster.slowest_write
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_keeps_its_leaders_once_it_knows_that_all_syncs_take_seconds() {
    let mut cluster = under_load(2 * SECOND, None);
    cluster.produce(25 * SECOND);
    let before = (cluster.max_term(), cluster.failed_writes);

    cluster.slowest_write = 0;
    cluster.produce(30 * SECOND);

    assert_eq!((cluster.max_term(), cluster.failed_writes), before);
    assert!(cluster.slowest_write <= MOST_SYNCS * 2 * SECOND, "{} ms", cluster.slowest_write);
}

/// The candidate's vote, the voter's vote and the first entry each wait for up to two flushes of two syncs.
#[test]
fn an_election_on_slow_disks_is_not_repeated() {
    for sync_time in [400, 800] {
        let took = failover(sync_time, None);
        assert!(took <= 12 * sync_time + SECOND, "{took} ms at {sync_time}");
    }

    let took = failover(800, Some(Mutant::IgnoresSlowDisks));
    assert!(took > 12 * 800 + SECOND, "the mutant has taken only {took} ms");
}

#[test]
fn the_other_nodes_take_over_at_once_from_a_single_sick_disk() {
    for earlier_sync_time in [STEP, 400] {
        let mut cluster = Cluster::new(None);
        cluster.processes[2].sync_time = earlier_sync_time;
        cluster.produce(3 * SECOND);

        cluster.processes[2].sync_time = 600 * SECOND;
        let took = cluster.await_failover();

        assert!(took <= 2 * SECOND + earlier_sync_time, "{took} ms after syncs of {earlier_sync_time} ms");
    }
}
