//! The durable replica in the cases that the conformance suite does not reach: bad storage, timeouts and limits.

use std::convert::Infallible;
use std::time::Duration;

use raft_core::conformance::History;
use raft_core::durable::{
    DurableReplica, OpenError, Outcome, Output, Packet, Receipt, Record, Refusal, RestoreError, Settings,
    StateMachine, Write,
};
use raft_core::{Configuration, Fault, LogId, LogIndex, NodeId, ProposeError, ReadError, Time};

use crate::hosts::journal::{self, Journal};

/// A history whose `restore` can be made to fail for every state but the first.
#[derive(Default)]
struct Machine {
    history: History,
    is_broken: bool,
}

impl StateMachine for Machine {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, _: LogId, command: &u64) -> u64 {
        self.history.push(*command)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.history.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        if self.is_broken && !snapshot.is_empty() {
            Err("unknown version".into())
        } else {
            self.history.restore(snapshot)
        }
    }

    fn command_bytes(_: &u64) -> usize {
        8
    }
}

#[derive(Debug, PartialEq)]
enum Answer {
    Proposal(u64, Outcome<u64>),
    Read(u64, Result<usize, Refusal>),
    Fenced(Fault, Option<String>),
}

/// Replicas with instant disks that keep all records. Positions count from 0, and the replica at position 0 leads.
struct Group {
    now: Time,
    settings: Settings,
    founders: Configuration,
    replicas: Vec<DurableReplica<Machine>>,
    disks: Vec<Vec<Record<u64>>>,
    answers: Vec<Answer>,
    network: Network,
}

/// Decides which packets arrive.
type Network = Box<dyn FnMut(&Packet<u64>) -> bool>;

fn store(write: Write<u64>, disk: &mut Vec<Record<u64>>) -> Receipt {
    let Ok(receipt) = write.store(|record| {
        disk.push(record);
        Ok::<(), Infallible>(())
    });
    receipt
}

fn without(node: u64) -> Network {
    Box::new(move |packet| ![packet.to(), packet.sender().node].contains(&NodeId::new(node)))
}

fn small_limits() -> Settings {
    let mut settings = Settings::default();
    settings.options.max_append_bytes = 64;
    settings.snapshot_interval = 10;
    settings.max_retained_entries = 5;
    settings
}

impl Group {
    fn new(size: u64, settings: Settings) -> Self {
        let disks: Vec<_> =
            (1..=size).map(|node| vec![Record::format(NodeId::new(node), node.into())]).collect();
        let founders = Configuration::new(disks.iter().map(|disk| disk[0].replica())).unwrap();
        let mut group = Self {
            now: Time::ZERO,
            settings,
            founders,
            replicas: Vec::new(),
            disks,
            answers: Vec::new(),
            network: Box::new(|_| true),
        };

        group.replicas =
            group.disks.iter().map(|disk| group.open(disk.clone(), Machine::default()).unwrap()).collect();
        group.run(50);
        assert!(group.replicas[0].raft().is_serving());
        group
    }

    fn open(
        &self,
        records: Vec<Record<u64>>,
        machine: Machine,
    ) -> Result<DurableReplica<Machine>, OpenError> {
        let seed = records.last().map_or(0, |last| last.sequence() * 10 + last.replica().node.as_u64());
        DurableReplica::open(records, machine, &self.founders, self.settings.clone(), seed, self.now)
    }

    fn propose(&mut self, commands: std::ops::Range<u64>) {
        for command in commands {
            self.replicas[0].propose(self.now, command, command);
            self.settle();
        }
    }

    /// Ticks a replica only when its deadline has come.
    fn run(&mut self, millis: u64) {
        self.settle();
        for _ in 0..millis / 10 {
            self.now = self.now.after(Duration::from_millis(10));
            for replica in &mut self.replicas {
                if replica.next_deadline().is_some_and(|deadline| deadline <= self.now) {
                    replica.tick(self.now);
                }
            }
            self.settle();
        }
    }

    fn settle(&mut self) {
        loop {
            let mut packets = Vec::new();
            for (replica, disk) in self.replicas.iter_mut().zip(&mut self.disks) {
                while let Some(output) = replica.poll() {
                    match output {
                        Output::Write(write) => replica.stored(self.now, store(write, disk)),
                        Output::Send(packet) => packets.push(packet),
                        Output::Proposal { request, outcome } => {
                            self.answers.push(Answer::Proposal(request, outcome));
                        }
                        Output::Read { request, state } => {
                            let seen = state.map(|machine| machine.history.commands().len());
                            self.answers.push(Answer::Read(request, seen));
                        }
                        Output::Fenced { fault, cause } => {
                            self.answers.push(Answer::Fenced(fault, cause.map(|cause| cause.to_string())));
                        }
                        _ => {}
                    }
                }
            }

            if packets.is_empty() {
                return;
            }
            for packet in packets.into_iter().filter(&mut self.network) {
                self.replicas[packet.to().as_u64() as usize - 1].receive(self.now, packet);
            }
        }
    }

    fn commands(&self, at: usize) -> &[u64] {
        self.replicas[at].stale_state().history.commands()
    }
}

fn next_write(replica: &mut DurableReplica<Machine>) -> Option<Write<u64>> {
    loop {
        if let Output::Write(write) = replica.poll()? {
            return Some(write);
        }
    }
}

#[test]
fn a_storage_with_missing_misplaced_or_foreign_records_does_not_open() {
    let mut group = Group::new(3, Settings::default());
    group.propose(0..3);
    let error = |records: &[&Record<u64>]| {
        group.open(records.iter().copied().cloned().collect(), Machine::default()).unwrap_err()
    };
    let [_, checkpoint, second, third, fourth, ..] = &group.disks[0][..] else { panic!("too few records") };

    assert!(matches!(error(&[]), OpenError::Unformatted));
    assert!(matches!(error(&[second, third]), OpenError::Gap { sequence: 2 }));
    assert!(matches!(error(&[checkpoint, third, fourth]), OpenError::Gap { sequence: 3 }));
    assert!(matches!(error(&[checkpoint, second, second]), OpenError::Disorder { sequence: 2 }));
    assert!(matches!(error(&[checkpoint, &group.disks[1][2]]), OpenError::Mixed { .. }));
}

#[test]
fn no_changed_byte_of_a_record_causes_a_panic() {
    let mut group = Group::new(1, Settings::default());
    group.propose(0..2);
    let bytes = postcard::to_stdvec(&group.disks[0]).unwrap();

    let mut damaged = 0;
    for (at, value) in (0..bytes.len()).flat_map(|at| [0, 1, 5, 0x7f].map(|value| (at, value))) {
        let mut changed = bytes.clone();
        changed[at] = value;
        let Ok(records) = postcard::from_bytes(&changed) else { continue };
        match group.open(records, Machine::default()) {
            Ok(mut replica) => while replica.poll().is_some() {},
            Err(error) => damaged += usize::from(matches!(error, OpenError::Damaged { .. })),
        }
    }
    assert!(damaged > 0);
}

#[test]
fn any_records_before_a_checkpoint_may_be_deleted() {
    let mut group = Group::new(1, small_limits());
    group.propose(0..25);
    let checkpoint = group.disks[0].iter().rposition(Record::is_checkpoint).unwrap() as u64;
    assert!(checkpoint > 10);

    group.disks[0].retain(|record| record.sequence() >= checkpoint || record.sequence() % 3 == 2);
    group.replicas[0] = group.open(group.disks[0].clone(), Machine::default()).unwrap();
    group.run(50);
    assert_eq!(group.commands(0), (0..25).collect::<Vec<_>>());
}

#[test]
fn invalid_settings_and_an_unreadable_snapshot_are_errors() {
    let mut group = Group::new(1, small_limits());
    group.propose(0..10);
    let error =
        group.open(group.disks[0].clone(), Machine { is_broken: true, ..Machine::default() }).unwrap_err();
    assert_eq!(error.to_string(), "the state machine cannot read the stored snapshot: unknown version");

    group.settings.snapshot_interval = 0;
    assert!(matches!(group.open(group.disks[0].clone(), Machine::default()), Err(OpenError::Settings(_))));
}

#[test]
fn a_wiped_node_is_no_voter_although_it_gets_the_founders_and_its_old_id() {
    let group = Group::new(3, Settings::default());
    let old = group.replicas[2].raft().me();
    let replica = group.open(vec![Record::format(old.node, old.disk.as_u128())], Machine::default()).unwrap();

    assert_ne!(replica.raft().me(), old);
    assert_eq!(replica.raft().membership().voters(), &Configuration::none());
}

#[test]
fn a_founder_keeps_the_founders_of_its_first_start() {
    let mut group = Group::new(3, Settings::default());
    let alone = Configuration::new([group.replicas[0].raft().me()]).unwrap();
    let first = std::mem::replace(&mut group.founders, alone);

    let replica = group.open(group.disks[0].clone(), Machine::default()).unwrap();
    assert_eq!(replica.raft().membership().voters(), &first);
}

#[test]
fn a_reopened_replica_waits_for_its_own_first_write() {
    let mut group = Group::new(1, Settings::default());
    let mut earlier_run = group.open(group.disks[0].clone(), Machine::default()).unwrap();
    let stale = store(next_write(&mut earlier_run).unwrap(), &mut Vec::new());

    let records = group.disks[0].clone();
    let mut replica =
        DurableReplica::open(records, Machine::default(), &group.founders, Settings::default(), 7, group.now)
            .unwrap();
    let write = next_write(&mut replica).unwrap();
    let term = replica.raft().hard_state().term;
    replica.stored(group.now, stale);
    replica.tick(group.now);
    assert_eq!(replica.next_deadline(), None);
    assert_eq!(replica.raft().hard_state().term, term);

    replica.stored(group.now, store(write, &mut group.disks[0]));
    replica.tick(group.now);
    assert_eq!(replica.raft().hard_state().term, term.next());
}

#[test]
fn commands_that_arrive_during_a_write_share_the_next_write() {
    let mut group = Group::new(1, Settings::default());
    let replica = &mut group.replicas[0];
    replica.propose(group.now, 1, 1);
    let first = next_write(replica).unwrap();
    replica.propose(group.now, 2, 2);
    replica.propose(group.now, 3, 3);
    assert!(next_write(replica).is_none());
    assert_eq!(replica.stale_state().history.commands(), [0; 0]);

    replica.stored(group.now, store(first, &mut group.disks[0]));
    assert_eq!(next_write(replica).unwrap().record().entries().len(), 2);
}

#[test]
fn an_asynchronous_write_gives_no_receipt_before_it_ends_or_if_it_fails() {
    use std::future::{pending, ready};
    use std::task::{Context, Poll, Waker};

    let group = Group::new(1, Settings::default());
    let write = || next_write(&mut group.open(group.disks[0].clone(), Machine::default()).unwrap()).unwrap();
    let context = &mut Context::from_waker(Waker::noop());

    assert!(
        Box::pin(write().store_async(|_| pending::<Result<(), ()>>())).as_mut().poll(context).is_pending()
    );
    assert_eq!(Box::pin(write().store_async(|_| ready(Err(5)))).as_mut().poll(context), Poll::Ready(Err(5)));
    let stored = Box::pin(write().store_async(|_| ready(Ok::<(), ()>(())))).as_mut().poll(context);
    assert!(matches!(stored, Poll::Ready(Ok(_))));
}

#[test]
fn a_follower_refuses_a_proposal_and_reports_the_leader() {
    let mut group = Group::new(3, Settings::default());
    group.replicas[1].propose(group.now, 7, 7);
    group.settle();

    let leader = Some(NodeId::new(1));
    let refusal = Refusal::Propose(ProposeError::NotLeader { leader });
    assert_eq!(group.answers, [Answer::Proposal(7, Outcome::Refused(refusal))]);
    assert_eq!(refusal.leader(), leader);
}

#[test]
fn the_proposal_of_a_leader_that_stays_cut_off_ends_as_unknown() {
    let mut group = Group::new(3, Settings::default());
    group.network = without(1);
    group.propose(7..8);
    group.run(9_900);
    assert_eq!(group.answers, []);

    group.run(200);
    assert_eq!(group.answers, [Answer::Proposal(7, Outcome::Unknown)]);
}

#[test]
fn proposals_beyond_the_end_of_a_new_leaders_log_are_refused() {
    let mut group = Group::new(3, Settings::default());
    group.network = without(1);
    group.propose(0..3);
    group.run(3_000);
    group.network = Box::new(|_| true);
    group.run(500);

    let refused = [0, 1, 2].map(|command| Answer::Proposal(command, Outcome::Refused(Refusal::Superseded)));
    assert_eq!(group.answers, refused);
}

#[test]
fn a_proposal_whose_entry_a_snapshot_replaces_ends_as_unknown() {
    let mut group = Group::new(3, small_limits());
    // The entry reaches the followers, and their answers are lost.
    group.network = Box::new(|packet| packet.to() != NodeId::new(1));
    group.propose(100..101);
    group.network = without(1);
    group.run(3_000);

    let leader = (1..3).find(|at| group.replicas[*at].raft().is_serving()).unwrap();
    (0..20).for_each(|command| group.replicas[leader].propose(group.now, command, command));
    group.settle();
    group.answers.clear();
    group.network = Box::new(|_| true);
    group.run(500);

    assert_eq!(group.commands(0)[0], 100);
    assert_eq!(group.answers, [Answer::Proposal(100, Outcome::Unknown)]);
}

#[test]
fn confirmed_reads_of_a_follower_that_gets_no_entries_are_limited_and_time_out() {
    let mut settings = Settings::default();
    settings.options.max_pending_reads = 1;
    settings.request_timeout = Duration::from_millis(200);
    let mut group = Group::new(3, settings);
    group.network = Box::new(|packet| {
        packet.to() != NodeId::new(3) || !matches!(packet.message(), Some(raft_core::Message::Append(_)))
    });
    group.propose(0..1);
    group.answers.clear();

    for read in [1, 2] {
        group.replicas[2].read(group.now, read);
        group.settle();
    }
    group.run(200);
    let full = Answer::Read(2, Err(Refusal::Read(ReadError::Full)));
    assert_eq!(group.answers, [full, Answer::Read(1, Err(Refusal::NotConfirmed))]);
}

#[test]
fn a_snapshot_arrives_in_small_packets_over_a_lossy_network() {
    let mut group = Group::new(3, small_limits());
    group.network = without(3);
    group.propose(0..100);
    // The snapshot of 89 commands is as large as 22 entries, and 11 entries follow it.
    assert_eq!(group.replicas[0].raft().log().len(), 22 + 11);

    let mut count = 0;
    group.network = Box::new(move |packet| {
        assert!(postcard::to_stdvec(packet).unwrap().len() < 128);
        count += usize::from(packet.message().is_none());
        packet.message().is_some() || count % 5 != 0
    });
    group.run(2_000);
    assert_eq!(group.commands(2), (0..100).collect::<Vec<_>>());
}

#[test]
fn a_node_that_has_missed_only_retained_entries_needs_no_snapshot() {
    for (retained, needs_snapshot) in [(0, true), (100, false)] {
        let mut settings = Settings::default();
        settings.snapshot_interval = 10;
        settings.min_retained_entries = retained;
        let mut group = Group::new(3, settings);

        group.network = without(3);
        group.run(60_000);
        group.propose(0..50);
        group.network = Box::new(|_| true);
        group.replicas[2] = group.open(group.disks[2].clone(), Machine::default()).unwrap();
        group.run(5_000);

        let commands = group.disks[2].iter().flat_map(Record::entries).count();
        assert_eq!(group.commands(2), Vec::from_iter(0..50));
        assert_eq!(commands < 50, needs_snapshot, "{commands} entries were stored");
    }
}

#[test]
fn retained_entries_stay_within_the_upper_limit() {
    let mut settings = small_limits();
    settings.min_retained_entries = u64::MAX;
    let mut group = Group::new(3, settings);
    group.propose(0..50);

    for replica in &mut group.replicas {
        replica.take_snapshot();
        assert!(replica.raft().log().before().index > LogIndex::ZERO);
    }
}

#[test]
fn a_count_of_entries_does_not_shorten_the_log_during_a_download() {
    let mut group = Group::new(3, small_limits());
    group.network = without(3);
    group.propose(0..100);

    // The peer learns of the snapshot at index 90, but gets no chunk.
    group.network = Box::new(|packet| packet.message().is_some());
    group.run(200);
    group.propose(100..400);
    assert_eq!(group.replicas[0].raft().log().before().index.as_u64(), 90);

    group.network = Box::new(|_| true);
    group.run(5_000);
    assert_eq!(group.commands(2), (0..400).collect::<Vec<_>>());
}

#[test]
fn the_log_in_memory_stays_within_its_limits_in_bytes() {
    // Each entry counts as 32 bytes.
    let mut settings = Settings::default();
    settings.snapshot_bytes = 50 * 32;
    settings.max_retained_bytes = 60 * 32;
    let mut group = Group::new(3, settings);
    group.network = without(3);

    let mut longest = [0; 2];
    for command in 0..200 {
        group.propose(command..command + 1);
        longest = [0, 1].map(|at| longest[at].max(group.replicas[at].raft().log().len()));
    }
    assert_eq!(longest, [60 + 49, 50]);

    group.network = Box::new(|_| true);
    group.run(500);
    assert_eq!(group.commands(2).len(), 200);
}

#[test]
fn a_leader_refuses_proposals_while_too_many_bytes_are_pending() {
    let mut settings = Settings::default();
    settings.max_pending_bytes = 16;
    let mut group = Group::new(3, settings);
    group.network = without(1);
    group.propose(0..3);
    assert_eq!(group.answers, [Answer::Proposal(2, Outcome::Refused(Refusal::Propose(ProposeError::Full)))]);

    group.network = Box::new(|_| true);
    group.run(300);
    group.propose(3..6);
    assert_eq!(group.commands(0), [0, 1, 3, 4, 5]);
}

#[test]
fn a_follower_gives_up_a_download_when_its_leader_is_gone() {
    let mut group = Group::new(3, small_limits());
    group.network = without(3);
    group.propose(0..100);
    group.network = Box::new(|packet| packet.message().is_some());
    group.run(300);
    assert_eq!(group.commands(2), [0; 0]);

    group.network = without(1);
    group.run(4_000);
    assert_eq!(group.commands(2), (0..100).collect::<Vec<_>>());
}

#[test]
fn a_replica_that_cannot_restore_its_leaders_snapshot_is_fenced_and_stores_no_checkpoint() {
    let mut group = Group::new(3, small_limits());
    let broken = Machine { is_broken: true, ..Machine::default() };
    group.replicas[2] = group.open(group.disks[2].clone(), broken).unwrap();
    group.network = without(3);
    group.propose(0..30);
    group.answers.clear();
    let records = group.disks[2].len();

    group.network = Box::new(|_| true);
    group.run(300);
    group.replicas[2].take_snapshot();
    group.replicas[2].read(group.now, 1);
    group.settle();

    let fenced = Answer::Fenced(Fault::ApplyFailed, Some("unknown version".into()));
    assert_eq!(group.answers, [fenced, Answer::Read(1, Err(Refusal::Read(ReadError::Fenced)))]);
    assert_eq!(group.disks[2].len(), records);
}

/// If this test fails, stored records have become unreadable. Add a version to the record instead.
#[test]
fn records_of_the_first_version_stay_readable() {
    // A checkpoint with command 7, and the records of commands 8 and 9, encoded with postcard.
    let hex = "020001c1b989c8c8bd8b8591ddc5fca1bef5c2aae60105010101c1b989c8c8bd8b8591ddc5fca1bef5c2aae601020101\
        020101c1b989c8c8bd8b8591ddc5fca1bef5c2aae6010101000008070000000000000001010301080001c1b989c8c8bd\
        8b8591ddc5fca1bef5c2aae60106010101c1b989c8c8bd8b8591ddc5fca1bef5c2aae6010300030101040109";
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();

    let mut group = Group::new(1, Settings::default());
    group.replicas[0] = group.open(postcard::from_bytes(&bytes).unwrap(), Machine::default()).unwrap();
    group.run(50);
    assert_eq!(group.commands(0), [7, 8, 9]);
}

#[test]
fn the_journal_of_the_example_drops_a_torn_tail_and_refuses_other_damage() {
    let records = Group::new(1, Settings::default()).disks.remove(0).split_off(1);
    let frames: Vec<Vec<u8>> = records.iter().map(|record| journal::encode(record).unwrap()).collect();
    let whole = frames.concat();
    let last = whole.len() - frames.last().unwrap().len();

    let directory = tempfile::tempdir().unwrap();
    let open = |bytes: &[u8]| {
        std::fs::write(Journal::path(directory.path()), bytes).unwrap();
        Journal::open(directory.path())
    };
    for torn in [&whole[..last + 3], &whole[..whole.len() - 1], &[&whole[..last], &[0; 40]].concat()] {
        let (mut journal, read) = open(torn).unwrap();
        assert_eq!(read, records[..records.len() - 1]);
        journal.store(records.last().unwrap()).unwrap();
        assert_eq!(Journal::open(directory.path()).unwrap().1, records);
    }

    for at in 0..last {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        assert!(open(&damaged).is_err_and(|error| error.to_string().contains("is damaged")), "byte {at}");
    }
    assert!(Journal::create(directory.path(), &records[0]).is_err());
}
