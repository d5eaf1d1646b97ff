//! Durable replicas on links with a limited rate and a delay.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::durable::{
    DiskMachine, DurableReplica, Export, Flush, Import, Output, Packet, Record, RestoreError, Settings,
    StateMachine, Task,
};
use raft_core::{Configuration, LogId, NodeId, ReplicaId, Term, Time};

const MB: u64 = 1_000_000;

/// A command is a number of bytes, by which the state grows.
#[derive(Default)]
struct Heap(u64, Imported, Option<ReplicaId>);

/// The bytes of an import.
#[derive(Clone, Default)]
struct Imported(Arc<AtomicU64>);

thread_local! {
    /// The number of calls to `Heap::snapshot`.
    static SNAPSHOTS: Cell<u64> = const { Cell::new(0) };
}

impl StateMachine for Heap {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: LogId, bytes: &u64) {
        self.0 += bytes;
    }

    fn snapshot(&self) -> Vec<u8> {
        SNAPSHOTS.set(SNAPSHOTS.get() + 1);
        vec![0; self.0 as usize]
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.0 = snapshot.len() as u64;
        Ok(())
    }

    fn command_bytes(bytes: &u64) -> usize {
        *bytes as usize
    }
}

impl DiskMachine for Heap {
    fn applied(&self) -> LogId {
        LogId::ZERO
    }

    fn owner(&self) -> Option<ReplicaId> {
        self.2
    }

    fn claim(&mut self, owner: ReplicaId) -> Result<(), RestoreError> {
        self.2 = Some(owner);
        Ok(())
    }

    fn flush(&mut self) -> Flush {
        Box::new(|| Ok(()))
    }

    fn export(&self, chunk_bytes: usize) -> Export {
        let bytes = self.0 as usize;
        Box::new((0..bytes).step_by(chunk_bytes).map(move |at| Ok(vec![0; chunk_bytes.min(bytes - at)])))
    }

    fn import(&mut self) -> Box<dyn Import> {
        self.1 = Imported::default();
        Box::new(self.1.clone())
    }

    fn imported(&mut self) {
        self.0 = self.1.0.load(Ordering::Relaxed);
    }
}

impl Import for Imported {
    fn write(&mut self, chunk: &[u8]) -> Result<(), RestoreError> {
        self.0.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn commit(&mut self, _: LogId) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum Place {
    Memory,
    Disk,
}

#[derive(Clone, Copy, Debug)]
struct Links {
    /// The rate for each peer.
    megabits: u64,
    round_trip_ms: u64,
    /// Whether a host has one send queue for both peers.
    is_shared: bool,
}

const FAST: Links = Links { megabits: 10_000, round_trip_ms: 1, is_shared: false };

fn slow_links() -> impl Iterator<Item = Links> {
    [(1, 200), (10, 1), (50, 200)].into_iter().flat_map(|(megabits, round_trip_ms)| {
        [false, true].map(|is_shared| Links { megabits, round_trip_ms, is_shared })
    })
}

/// Three replicas with instant disks. The replica at position 0 leads at first.
struct Group {
    now: Time,
    replicas: Vec<DurableReplica<Heap>>,
    links: Links,
    /// The size of every command.
    command_bytes: u64,
    /// The position of a replica that sends and receives nothing.
    isolated: Option<usize>,
    /// When each send queue is empty again.
    free_at: BTreeMap<(usize, Option<NodeId>), Time>,
    /// By the time of arrival, and then in the order of sending.
    in_flight: BTreeMap<(Time, u64), Packet<u64>>,
    sent_bytes: u64,
    /// How long `Heap::snapshot` takes, and until when each replica is busy with it.
    pause: Duration,
    busy_until: [Time; 3],
    /// The tasks of the third replica, while its disk is stalled.
    stalled: Option<Vec<Task>>,
    refusals: u64,
}

impl Group {
    fn new(command_bytes: u64) -> Self {
        Self::with_settings(command_bytes, &Settings::default(), Place::Memory)
    }

    fn with_settings(command_bytes: u64, settings: &Settings, place: Place) -> Self {
        let records = [1, 2, 3].map(|node| Record::format(NodeId::new(node), node.into()));
        let founders = Configuration::new(records.iter().map(Record::replica)).unwrap();
        let open = |record: Record<u64>| {
            let seed = record.replica().node.as_u64();
            let open = match place {
                Place::Memory => DurableReplica::open,
                Place::Disk => DurableReplica::open_on_disk,
            };
            open([record], Heap::default(), &founders, settings.clone(), seed, Time::ZERO).unwrap()
        };

        let mut group = Self {
            now: Time::ZERO,
            replicas: records.map(open).into(),
            links: FAST,
            command_bytes,
            isolated: None,
            free_at: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            sent_bytes: 0,
            pause: Duration::ZERO,
            busy_until: [Time::ZERO; 3],
            stalled: None,
            refusals: 0,
        };
        group.run_for(200);
        group
    }

    /// A group whose third replica has missed these commands, and is about to return over `links`.
    fn with_laggard(commands: u64, command_bytes: u64, links: Links) -> Self {
        let mut group = Self::new(command_bytes);
        group.isolated = Some(2);
        (0..commands).for_each(|_| group.propose());
        group.run_for(120_000);

        group.isolated = None;
        group.links = links;
        group
    }

    /// A group whose third replica needs a snapshot of `state_bytes`, and is about to return over `links`.
    fn needing_snapshot(state_bytes: u64, settings: &Settings, place: Place, links: Links) -> Self {
        let mut group = Self::with_settings(state_bytes, settings, place);
        group.isolated = Some(2);
        group.propose();
        group.run_for(120_000);
        group.replicas[0].take_snapshot();
        group.run_for(100);

        group.isolated = None;
        group.links = links;
        group.command_bytes = 8;
        group
    }

    /// The time at which a replica can handle an input.
    fn clock(&self, at: usize) -> Time {
        self.now.max(self.busy_until[at])
    }

    fn propose(&mut self) {
        let now = self.clock(0);
        self.replicas[0].propose(now, self.command_bytes, 0);
    }

    fn send(&mut self, from: usize, packet: Packet<u64>) {
        let entries = match packet.message() {
            // The first entry has no command.
            Some(raft_core::Message::Append(append)) if append.entries.last_index().as_u64() > 1 => {
                append.entries.len()
            }
            _ => 0,
        };
        let bytes =
            entries * self.command_bytes + postcard::experimental::serialized_size(&packet).unwrap() as u64;
        self.sent_bytes += bytes;

        let Links { megabits, round_trip_ms, is_shared } = self.links;
        let megabits = if is_shared { 2 * megabits } else { megabits };
        let now = self.clock(from);
        let free_at = self.free_at.entry((from, (!is_shared).then_some(packet.to()))).or_default();
        *free_at = now.max(*free_at).after(Duration::from_micros(8 * bytes / megabits));

        let arrives_at = free_at.after(Duration::from_millis(round_trip_ms) / 2);
        self.in_flight.insert((arrives_at, self.sent_bytes), packet);
    }

    /// Returns whether the replica had an output.
    fn carry_out_next(&mut self, at: usize) -> bool {
        let began = self.clock(at);
        SNAPSHOTS.set(0);
        let output = self.replicas[at].poll();
        let now = began.after(self.pause * SNAPSHOTS.get() as u32);
        self.busy_until[at] = now;

        match output {
            Some(Output::Write(write)) => {
                let Ok(receipt) = write.store(|_| Ok::<(), Infallible>(()));
                self.replicas[at].stored(now, receipt);
            }
            Some(Output::Task(task)) => match self.stalled.as_mut().filter(|_| at == 2) {
                Some(stalled) => stalled.push(task),
                None => self.replicas[at].finished(now, task.run()),
            },
            Some(Output::Send(packet)) => self.send(at, packet),
            Some(Output::Proposal { outcome, .. }) => self.refusals += u64::from(outcome.done().is_none()),
            Some(_) => {}
            None => return false,
        }
        true
    }

    /// Handles the outputs of all replicas, and then the next packet or deadline.
    fn step(&mut self) {
        for at in 0..self.replicas.len() {
            while self.carry_out_next(at) {}
        }

        let deadline_of = |at: usize| Some((self.replicas[at].next_deadline()?.max(self.busy_until[at]), at));
        let (deadline, at) = (0..3).filter_map(deadline_of).min().unwrap();
        let Some(next) = self.in_flight.first_entry().filter(|next| next.key().0 <= deadline) else {
            self.now = self.now.max(deadline);
            return self.replicas[at].tick(self.now);
        };

        let ((arrives_at, _), packet) = next.remove_entry();
        let ends = [packet.sender().node, packet.to()].map(|node| node.as_u64() as usize - 1);
        self.now = arrives_at;
        if self.isolated.is_none_or(|at| !ends.contains(&at)) {
            let now = self.clock(ends[1]);
            self.replicas[ends[1]].receive(now, packet);
            self.replicas[ends[1]].tick(now);
        }
    }

    fn run_for(&mut self, millis: u64) {
        let end = self.now.after(Duration::from_millis(millis));
        self.run_until(|group| group.now >= end);
    }

    /// Returns the simulated time that has passed.
    fn run_until(&mut self, holds: impl Fn(&Self) -> bool) -> Duration {
        let began = self.now;
        while !holds(self) {
            assert!(self.now.since(began) < Duration::from_secs(600), "no progress on {:?}", self.links);
            self.step();
        }
        self.now.since(began)
    }

    /// Runs until each replica has `state_bytes`, and checks that this takes no election and little more than `useful_bytes`.
    fn assert_completes(&mut self, state_bytes: u64, useful_bytes: u64) {
        let before = self.sent_bytes;
        self.run_until(|group| {
            assert!(group.replicas[0].raft().is_serving(), "the leader stepped down on {:?}", group.links);
            group.replicas.iter().all(|replica| replica.stale_state().0 == state_bytes)
        });

        let sent = self.sent_bytes - before;
        assert!(sent < useful_bytes * 12 / 10, "{sent} bytes on {:?}", self.links);
        assert!(self.replicas.iter().all(|replica| replica.raft().hard_state().term == Term::new(1)));
    }

    fn has_new_leader(&self) -> bool {
        self.replicas[1..].iter().any(|replica| replica.raft().is_serving())
    }
}

#[test]
fn commands_of_any_size_cross_each_link_once_without_an_election() {
    for links in slow_links() {
        for (commands, bytes) in [(3, 8 * MB), (20, 300_000), (200, 10_000)] {
            let mut group = Group::new(bytes);
            group.links = links;
            (0..commands).for_each(|_| group.propose());
            group.assert_completes(commands * bytes, 2 * commands * bytes);
        }
    }
}

#[test]
fn a_follower_catches_up_on_the_log_without_waste() {
    for links in slow_links() {
        Group::with_laggard(2, 4 * MB, links).assert_completes(8 * MB, 8 * MB);
    }
}

#[test]
fn a_snapshot_arrives_without_waste() {
    for links in slow_links() {
        let mut group = Group::with_laggard(3, MB, links);
        group.replicas[0].take_snapshot();
        assert!(group.replicas[0].raft().log().is_empty());

        group.assert_completes(3 * MB, 3 * MB);
    }
}

#[test]
fn a_snapshot_arrives_while_many_small_commands_are_applied() {
    let mut settings = Settings::default();
    settings.snapshot_interval = 100;
    settings.max_retained_entries = 1_000;
    settings.max_retained_bytes = 10_000;

    for place in [Place::Memory, Place::Disk] {
        // The snapshot takes over 3 s, during which the group applies over 3,000 commands.
        let mut group = Group::needing_snapshot(4 * MB, &settings, place, Links { megabits: 10, ..FAST });
        let before = group.sent_bytes;
        let end = group.now.after(Duration::from_secs(6));
        while group.now < end {
            (0..100).for_each(|_| group.propose());
            group.run_for(50);
        }

        let [leader, _, laggard] = [0, 1, 2].map(|at| group.replicas[at].applied());
        assert!(
            leader.as_u64() > 6_000 && leader.since(laggard) <= 200,
            "{place:?}: {laggard:?} of {leader:?}"
        );
        assert!(group.sent_bytes - before < 5 * MB, "{place:?}: {} bytes", group.sent_bytes - before);
    }
}

#[test]
fn a_state_on_disk_arrives_without_waste() {
    for links in slow_links() {
        Group::needing_snapshot(3 * MB, &Settings::default(), Place::Disk, links)
            .assert_completes(3 * MB, 3 * MB);
    }
}

#[test]
fn a_snapshot_fills_a_link_with_a_delay() {
    // With one chunk for each round trip, these would take 49 s and 7.5 s.
    for (chunk_bytes, state_bytes, megabits, round_trip_ms, millis) in
        [(1 << 10, 5 * MB, 1_000, 10, 1_200), (1 << 20, 40 * MB, 100, 100, 4_200)]
    {
        for place in [Place::Memory, Place::Disk] {
            let mut settings = Settings::default();
            settings.options.max_append_bytes = chunk_bytes;
            let links = Links { megabits, round_trip_ms, is_shared: false };

            let mut group = Group::needing_snapshot(state_bytes, &settings, place, links);
            let took = group.run_until(|group| group.replicas[2].stale_state().0 == state_bytes);
            assert!(took < Duration::from_millis(millis), "{took:?} on {links:?} for {place:?}");
        }
    }
}

#[test]
fn a_download_waits_for_a_stalled_disk_with_few_bytes_in_memory() {
    let mut group = Group::needing_snapshot(60 * MB, &Settings::default(), Place::Disk, FAST);
    let before = group.sent_bytes;
    group.stalled = Some(Vec::new());
    group.run_for(60_000);
    assert!(group.sent_bytes - before < 20 * MB, "{} bytes", group.sent_bytes - before);

    for task in group.stalled.take().unwrap() {
        group.replicas[2].finished(group.now, task.run());
    }
    group.assert_completes(60 * MB, 50 * MB);
}

#[test]
fn a_quick_snapshot_does_not_delay_the_failover() {
    let mut settings = Settings::default();
    settings.snapshot_interval = 10;

    for steps in 0..60 {
        let mut group = Group::with_settings(0, &settings, Place::Memory);
        for _ in 0..15 {
            group.propose();
            group.run_for(1);
        }

        (0..10).for_each(|_| group.propose());
        (0..steps).for_each(|_| group.step());
        group.isolated = Some(0);
        let took = group.run_until(Group::has_new_leader);
        assert!(took < Duration::from_millis(2_000), "{took:?} after {steps} steps");
    }
}

#[test]
fn a_slow_snapshot_causes_no_election() {
    for millis in [600, 1_200, 2_000] {
        let mut settings = Settings::default();
        settings.snapshot_interval = 1_000;
        let mut group = Group::with_settings(0, &settings, Place::Memory);
        group.pause = Duration::from_millis(millis);

        for _ in 0..10 {
            (0..1_000).for_each(|_| group.propose());
            group.run_for(2 * millis + 500);
        }
        assert!(group.replicas.iter().all(|replica| replica.raft().log().before().index.as_u64() > 8_000));
        assert!(group.replicas.iter().all(|replica| replica.raft().hard_state().term == Term::new(1)));
        assert_eq!(group.refusals, 0);
    }
}

#[test]
fn snapshots_are_taken_in_proportion_to_the_commands() {
    let mut group = Group::new(4 * MB);
    group.propose();
    group.run_for(1_000);
    group.replicas[1].take_snapshot();
    let first = group.replicas[1].raft().log().before().index;

    // Each entry counts as 32 bytes, so 62,500 entries are half as large as the snapshot.
    group.command_bytes = 8;
    let mut snapshots = vec![first];
    for _ in 0..70 {
        (0..1_000).for_each(|_| group.propose());
        group.run_for(50);
        snapshots.push(group.replicas[1].raft().log().before().index);
    }

    snapshots.dedup();
    assert_eq!(Vec::from_iter(snapshots.iter().map(|last| last.since(first))), [0, 63_000]);
}

#[test]
fn an_interrupted_download_keeps_its_bytes() {
    let mut group = Group::with_laggard(4, 1 << 20, Links { megabits: 10, ..FAST });
    group.replicas[0].take_snapshot();
    let before = group.sent_bytes;
    group.run_until(|group| group.sent_bytes - before > 3 << 20);

    // The third of four chunks is lost.
    group.isolated = Some(2);
    group.run_for(20_000);
    group.isolated = None;
    group.assert_completes(4 << 20, 2 << 20);
}

#[test]
fn a_follower_that_catches_up_delays_the_commands_in_a_shared_queue_by_less_than_a_second() {
    let mut group =
        Group::with_laggard(2_000, 30_000, Links { megabits: 25, round_trip_ms: 1, is_shared: true });
    group.run_for(3_000);

    group.propose();
    let took = group.run_until(|group| group.replicas[0].stale_state().0 == 2_001 * 30_000);
    assert!(took < Duration::from_secs(1), "{took:?}");
    assert!(group.replicas[2].stale_state().0 < 50 * MB);
}

#[test]
fn large_packets_do_not_delay_the_failover_on_a_fast_network() {
    for steps in 0..12 {
        let mut group = Group::new(MB);
        group.propose();
        group.run_for(100);

        group.propose();
        (0..steps).for_each(|_| group.step());
        group.isolated = Some(0);
        let took = group.run_until(|group| group.has_new_leader() && !group.replicas[0].raft().is_serving());
        assert!(took < Duration::from_millis(1_300), "{took:?} after {steps} steps");
    }
}

#[test]
fn a_leader_that_dies_during_an_announced_packet_is_replaced() {
    for (is_reported, limit) in [(true, 1), (false, 22)] {
        let mut group = Group::new(MB);
        group.links = Links { megabits: 1, ..FAST };
        group.propose();
        group.run_for(500);

        group.isolated = Some(0);
        group.command_bytes = 0;
        if is_reported {
            group.replicas[1..]
                .iter_mut()
                .for_each(|replica| replica.peer_unreachable(group.now, NodeId::new(1)));
        }
        assert!(group.run_until(Group::has_new_leader) < Duration::from_secs(limit));
    }
}

#[test]
fn a_leader_that_is_cut_off_steps_down_although_it_sends_large_commands() {
    for (bytes, earlier_commands) in [(100_000, 0), (100_000, 10), (MB, 0), (MB, 10), (8 * MB, 0)] {
        let mut group = Group::new(bytes);
        for _ in 0..earlier_commands {
            group.propose();
            group.run_for(200);
        }

        // Otherwise the reply to a heartbeat may be under way.
        group.run_until(|group| group.in_flight.is_empty());
        group.isolated = Some(0);
        for _ in 0..10 {
            group.propose();
            group.run_for(200);
        }
        assert!(!group.replicas[0].raft().is_serving(), "{bytes} bytes after {earlier_commands} commands");
    }
}
