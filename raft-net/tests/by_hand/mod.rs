//! A few nodes, driven by the test: each has a real log in a temporary directory, the test delivers the frames, and
//! time moves only when the test says so.

use std::collections::{BTreeMap, VecDeque};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Configuration, GroupId, LogId, LogIndex, MembershipChange, NodeId, ReplicaId, RoleKind, Time,
};
use raft_net::log_machine::{Body, CannotApply, Consistency, GroupSpec, Outcome, Prepared};
use raft_net::sans_io::{Frame, FrameBody, Limits, LogRead, Node, NodeOptions, Output, StateWork, Ticket};
use raft_net::{LogMachine, WriteState};
use raft_wal::{DiskRequest, Fs, Round, Wal};

use crate::disk::TestDisk;

/// A command that a [`Tape`] cannot apply, as if a newer version of the program had written it.
pub(crate) const FROM_THE_FUTURE: &str = "from the future";

/// A command that makes a [`Tape`] panic.
pub(crate) const POISON: &str = "poison";

/// A command that a [`Tape`] does not know, so that the leader refuses it.
pub(crate) const UNHEARD_OF: &str = "unheard of";

/// A batch that a [`Tape`] refuses, because one before it is missing.
pub(crate) const GAP: &str = "gap";

/// A batch that begins with this makes room on the disk, as far as a [`Tape`] says.
pub(crate) const COPY: &str = "copy";

/// Appends all commands and batches. Answers with its length.
#[derive(Default)]
pub(crate) struct Tape {
    bytes: Vec<u8>,
    /// The number in the last `[needs 7]` on the tape. Without one, the readers need no entry.
    needs: Option<LogIndex>,
}

impl Tape {
    fn append(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);

        if let Some((_, needs)) = std::str::from_utf8(bytes).unwrap_or_default().rsplit_once("[needs ") {
            self.needs = needs.split(']').next().and_then(|number| number.parse().ok()).map(LogIndex::new);
        }
    }
}

impl LogMachine for Tape {
    fn prepare(&mut self, _at: LogId, batch: Bytes) -> Prepared {
        if batch.is_empty() {
            Prepared::Answer(Bytes::from_static(b"empty"))
        } else if batch == GAP {
            Prepared::Refuse(Bytes::from_static(b"a batch is missing"))
        } else {
            Prepared::Append(batch)
        }
    }

    fn makes_room(&self, batch: &[u8]) -> bool {
        batch.starts_with(COPY.as_bytes())
    }

    fn survives_holes(&self) -> bool {
        self.bytes.starts_with(b"[survives holes]")
    }

    fn keeps_log_after_recovery(&self) -> bool {
        true
    }

    fn knows(&self, command: &[u8]) -> bool {
        command != UNHEARD_OF.as_bytes()
    }

    fn apply(&mut self, _id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        match body {
            Body::Noop => {}
            Body::Command(bytes) | Body::Batch(bytes) if bytes == FROM_THE_FUTURE => {
                return Err(CannotApply("written by a newer version; upgrade this node".into()));
            }
            Body::Command(bytes) | Body::Batch(bytes) if bytes == POISON => panic!("this is poison"),
            Body::Command(bytes) | Body::Batch(bytes) => self.append(bytes),
        }
        Ok(Bytes::from(self.bytes.len().to_string()))
    }

    fn query(&self, _query: &[u8]) -> Bytes {
        Bytes::from(self.bytes.clone())
    }

    fn needs_from(&self) -> Option<LogIndex> {
        self.needs
    }

    fn snapshot(&self) -> Option<WriteState> {
        let tape = self.bytes.clone();
        Some(Box::new(move |out| out.write_all(&tape)))
    }

    fn restore(&mut self, state: &mut dyn Read) -> Result<(), CannotApply> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes).map_err(|error| CannotApply(error.to_string()))?;

        *self = Self::default();
        self.append(&bytes);
        Ok(())
    }
}

pub(crate) struct Station {
    pub(crate) node: Node,
    pub(crate) fs: Arc<TestDisk>,
    pub(crate) disk: VecDeque<(Round, Vec<DiskRequest>)>,
    pub(crate) answers: BTreeMap<Ticket, Outcome>,
    pub(crate) holds_disk: bool,
    pub(crate) reads: VecDeque<LogRead>,
    pub(crate) holds_reads: bool,
    pub(crate) states: VecDeque<StateWork>,
    pub(crate) holds_states: bool,
    /// How often a file was read for the outputs of the node that may block.
    pub(crate) requested_reads: u64,
}

impl Station {
    /// How often a method of the node read a file itself.
    pub(crate) fn blocking_reads(&self) -> u64 {
        self.fs.reads.load(Ordering::Relaxed) - self.requested_reads
    }

    pub(crate) fn run_read(&mut self, now: Time, read: LogRead) {
        let before = self.fs.reads.load(Ordering::Relaxed);
        let done = read.run();
        self.requested_reads += self.fs.reads.load(Ordering::Relaxed) - before;
        self.node.read_done(now, done);
    }
}

pub(crate) struct Net {
    pub(crate) now: Time,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) stations: BTreeMap<u64, Station>,
    pub(crate) wire: VecDeque<Frame>,
    pub(crate) genesis: Configuration,
    pub(crate) next_ticket: u64,
    /// Selects the frames that are lost.
    pub(crate) loses: fn(&Frame) -> bool,
    pub(crate) delivered: Vec<(u64, GroupId, bool)>,
    /// The limits of nodes that boot from now on.
    pub(crate) limits: Limits,
    pub(crate) wal: raft_wal::Options,
}

pub(crate) const GROUP: GroupId = GroupId::new(7, 1);
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

impl Net {
    pub(crate) fn new() -> Self {
        Self::of(3)
    }

    /// This many nodes, all voters of one group.
    pub(crate) fn of(nodes: u64) -> Self {
        Self::with(nodes, Limits::default(), raft_wal::Options::default())
    }

    pub(crate) fn with(nodes: u64, limits: Limits, wal: raft_wal::Options) -> Self {
        // Each new node fills its journal with zeros and syncs it. At the default size, that is most of a test's time.
        let wal = raft_wal::Options { journal_bytes: wal.journal_bytes.min(1 << 20), ..wal };
        let dir = tempfile::tempdir().unwrap();
        let mut net = Self {
            now: Time::ZERO,
            dir,
            stations: BTreeMap::new(),
            wire: VecDeque::new(),
            genesis: Configuration::none(),
            next_ticket: 0,
            loses: |_| false,
            delivered: Vec::new(),
            limits,
            wal,
        };
        for id in 1..=nodes {
            net.boot(id);
        }
        let replicas: Vec<ReplicaId> = net.stations.values().map(|s| s.node.replica()).collect();
        net.genesis = Configuration::new(replicas).unwrap();
        for id in 1..=nodes {
            net.open(id);
        }
        net.connect_all();
        net.run(Duration::from_millis(500));
        net
    }

    pub(crate) fn boot(&mut self, id: u64) {
        let fs = Arc::new(TestDisk::default());
        let path = self.dir.path().join(id.to_string());
        let (wal, recovered) = Wal::open(fs.clone(), &path, self.wal.clone()).unwrap();
        let options = NodeOptions {
            id: NodeId::new(id),
            boot: self.now.as_micros(),
            seed: id,
            raft: raft_core::Options::default(),
            limits: self.limits.clone(),
        };
        fs.reads.store(0, Ordering::Relaxed);
        let node = Node::new(options, wal, recovered);
        let station = Station {
            node,
            fs,
            disk: VecDeque::new(),
            answers: BTreeMap::new(),
            holds_disk: false,
            reads: VecDeque::new(),
            holds_reads: false,
            states: VecDeque::new(),
            holds_states: false,
            requested_reads: 0,
        };
        self.stations.insert(id, station);
    }

    pub(crate) fn open(&mut self, id: u64) {
        self.open_with(id, Some(self.genesis.clone()));
    }

    pub(crate) fn open_with(&mut self, id: u64, genesis: Option<Configuration>) {
        let now = self.now;
        let spec =
            GroupSpec { group: GROUP, genesis, note: Bytes::new(), machine: Box::new(Tape::default()) };
        self.node(id).open_group(now, spec).unwrap();
    }

    pub(crate) fn connect_all(&mut self) {
        let replicas: Vec<ReplicaId> = self.stations.values().map(|s| s.node.replica()).collect();
        let now = self.now;
        for (id, station) in &mut self.stations {
            for peer in replicas.iter().filter(|r| r.node.as_u64() != *id) {
                station.node.connected(now, *peer);
            }
        }
        self.settle();
    }

    pub(crate) fn kill(&mut self, id: u64) {
        self.stations.remove(&id);
        let now = self.now;
        for station in self.stations.values_mut() {
            station.node.disconnected(now, NodeId::new(id));
        }
        self.settle();
    }

    /// Kills a node, which then starts once and dies again. So its journal has no part of any log, and what is deleted now
    /// is lost.
    pub(crate) fn kill_twice(&mut self, id: u64) {
        self.kill(id);
        self.boot(id);
        self.kill(id);
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Node {
        &mut self.stations.get_mut(&id).unwrap().node
    }

    pub(crate) fn settle(&mut self) {
        loop {
            let mut is_quiet = true;
            for station in self.stations.values_mut() {
                station.node.pump(self.now);
                station.node.check_invariants().unwrap();
                while let Some(output) = station.node.poll_output() {
                    is_quiet = false;
                    match output {
                        Output::Send(frame) => self.wire.push_back(frame),
                        Output::Disk { round, requests } => station.disk.push_back((round, requests)),
                        Output::Read(read) => station.reads.push_back(read),
                        Output::State(work) => station.states.push_back(work),
                        Output::Maintenance(work) => {
                            let before = station.fs.reads.load(Ordering::Relaxed);
                            work.run(&*station.fs).unwrap();
                            station.requested_reads += station.fs.reads.load(Ordering::Relaxed) - before;
                            station.node.maintained(work);
                        }
                        Output::Answer { ticket, outcome } => {
                            assert_eq!(station.answers.insert(ticket, outcome), None, "answered twice");
                        }
                    }
                }
                while !station.holds_disk {
                    let Some((round, requests)) = station.disk.pop_front() else { break };
                    for request in &requests {
                        station.fs.execute(request).unwrap();
                    }
                    station.node.disk_done(self.now, round);
                    is_quiet = false;
                }
                while !station.holds_states {
                    let Some(work) = station.states.pop_front() else { break };
                    let before = station.fs.reads.load(Ordering::Relaxed);
                    let done = work.run().unwrap();
                    station.requested_reads += station.fs.reads.load(Ordering::Relaxed) - before;
                    station.node.state_done(self.now, done);
                    is_quiet = false;
                }
                while !station.holds_reads {
                    let Some(read) = station.reads.pop_front() else { break };
                    station.run_read(self.now, read);
                    is_quiet = false;
                }
            }
            while let Some(frame) = self.wire.pop_front() {
                is_quiet = false;
                if (self.loses)(&frame) {
                    continue;
                }
                self.delivered.push((
                    frame.to.as_u64(),
                    frame.group,
                    matches!(frame.content, FrameBody::Raft { .. }),
                ));
                if let Some(station) = self.stations.get_mut(&frame.to.as_u64()) {
                    station.node.receive(self.now, frame);
                }
            }
            if is_quiet {
                return;
            }
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now.after(time);
        while self.now < end {
            self.now = self.now.after(Duration::from_millis(5));
            let now = self.now;
            for station in self.stations.values_mut() {
                if station.node.next_deadline().is_some_and(|at| at <= now) {
                    station.node.tick(now);
                }
            }
            self.settle();
        }
    }

    pub(crate) fn leader(&mut self) -> u64 {
        for _ in 0..100 {
            let leads = |s: &Station| {
                s.node.core(GROUP).is_some_and(|c| c.soft_state().role == RoleKind::Leader && c.is_serving())
            };
            if let Some(id) = self.stations.iter().find(|(_, s)| leads(s)).map(|(id, _)| *id) {
                return id;
            }
            self.run(Duration::from_millis(50));
        }
        panic!("no leader");
    }

    pub(crate) fn follower(&mut self) -> u64 {
        let leader = self.leader();
        *self.stations.keys().find(|id| **id != leader).unwrap()
    }

    pub(crate) fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket)
    }

    pub(crate) fn submit(&mut self, id: u64, command: &'static str) -> Ticket {
        let (now, ticket) = (self.now, self.ticket());
        self.node(id).submit(now, ticket, GROUP, Bytes::from_static(command.as_bytes()), TIMEOUT);
        ticket
    }

    pub(crate) fn query(&mut self, id: u64, consistency: Consistency) -> Ticket {
        let (now, ticket) = (self.now, self.ticket());
        self.node(id).query(now, ticket, GROUP, Bytes::new(), consistency, TIMEOUT);
        ticket
    }

    /// Lets a node take a snapshot. Returns where its log starts now.
    pub(crate) fn snapshot(&mut self, id: u64) -> u64 {
        self.node(id).take_snapshot(GROUP);
        self.settle();
        self.log_start(id)
    }

    /// The last entry before the log of a node.
    pub(crate) fn log_start(&mut self, id: u64) -> u64 {
        self.node(id).core(GROUP).unwrap().log().before().index.as_u64()
    }

    /// The last applied entry of a node.
    pub(crate) fn applied(&mut self, id: u64) -> u64 {
        let mut status = raft_net::monitoring::NodeStatus::default();
        self.node(id).publish(&mut status);
        status.groups[&GROUP].applied.as_u64()
    }

    /// The content of the tape, by a linearizable read on this node.
    pub(crate) fn read(&mut self, id: u64) -> String {
        let ticket = self.query(id, Consistency::Linearizable);
        self.run(Duration::from_millis(200));
        self.done(id, ticket)
    }

    pub(crate) fn replica(&self, id: u64) -> ReplicaId {
        self.stations[&id].node.replica()
    }

    pub(crate) fn change(&mut self, id: u64, change: MembershipChange) -> Ticket {
        let (now, ticket) = (self.now, self.ticket());
        self.node(id).change_membership(now, ticket, GROUP, change, TIMEOUT);
        ticket
    }

    pub(crate) fn transfer(&mut self, id: u64, to: Option<u64>) -> Ticket {
        let (now, ticket) = (self.now, self.ticket());
        self.node(id).transfer_leadership(now, ticket, GROUP, to.map(NodeId::new), TIMEOUT);
        ticket
    }

    /// The voters that this node knows. `None` while they are changing.
    pub(crate) fn voters(&mut self, id: u64) -> Option<Vec<u64>> {
        let membership = self.node(id).core(GROUP)?.membership();
        let is_settled = !membership.is_joint() && membership.learners().is_empty();
        is_settled.then(|| membership.voters().voters().iter().map(|v| v.node.as_u64()).collect())
    }

    pub(crate) fn answer(&self, id: u64, ticket: Ticket) -> Option<&Outcome> {
        self.stations[&id].answers.get(&ticket)
    }

    pub(crate) fn done(&self, id: u64, ticket: Ticket) -> String {
        match self.answer(id, ticket) {
            Some(Outcome::Done(bytes)) => String::from_utf8(bytes.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        }
    }
}
