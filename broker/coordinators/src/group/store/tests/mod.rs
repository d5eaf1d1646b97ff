//! Committed offsets, their size and their end.

mod layouts;
mod transactions;

use broker_core::record::Offset;
use broker_core::service::group::{GroupTopic, MemberId, ProtocolName, ProtocolType, TopicPartitions};
use manager_metadata::{PartitionId, TopicName};
use uuid::Uuid;

use super::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn epoch() -> LeaderEpoch {
    LeaderEpoch::from_wire(1).expect("not negative")
}

fn group(name: &str) -> GroupName {
    GroupName::new(name)
}

fn topic(name: &str) -> GroupTopic {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    GroupTopic { id: TopicId::new(Uuid::from_bytes(id)), name: TopicName::new(name).unwrap() }
}

fn offsets(name: &str, offset: i64, text: &str) -> Vec<TopicOffsets> {
    let committed =
        CommittedOffset { offset: Offset::new(offset), leader_epoch: None, metadata: text.to_owned() };
    vec![TopicOffsets { topic: topic(name), partitions: vec![(PartitionId::new(0), committed)] }]
}

fn commit(name: &str, topics: Vec<TopicOffsets>) -> Command {
    Command::CommitOffsets { group: group(name), retention: None, topics }
}

/// A generation of one consumer that reads the topic `a`.
fn generation(protocol_type: &str) -> StoredGeneration {
    let member = StoredMember {
        id: MemberId::new("m"),
        instance: None,
        client_id: "client".to_owned(),
        client_host: "host".to_owned(),
        session_timeout: DAY,
        rebalance_timeout: DAY,
        metadata: b"\0\0\0\0\0\x01\0\x01a"[..].into(),
        assignment: b"part"[..].into(),
    };
    let leader = member.id.clone();
    let membership = Membership { protocol: ProtocolName::new("range"), leader, members: vec![member] };
    let protocol_type = Some(ProtocolType::new(protocol_type));
    StoredGeneration { protocol_type, membership: Some(membership), ..StoredGeneration::default() }
}

struct Log {
    store: GroupStore,
    now: LogTime,
}

impl Log {
    fn new() -> Self {
        Self { store: GroupStore::default(), now: LogTime::from_millis(1_000_000) }
    }

    fn apply(&mut self, command: Command) -> Applied {
        let applied = self.store.apply(epoch(), Entry { epoch: epoch(), at: self.now, command });
        self.store.check_invariants();
        let mut bytes = Vec::new();
        self.store.write(&mut bytes).unwrap();
        assert_eq!(GroupStore::read(&bytes).unwrap(), self.store, "a snapshot is complete");
        applied
    }

    /// Expires what is due, as a leader does it. Returns the topics that are left.
    fn expire(&mut self, name: &str) -> Vec<String> {
        let groups = self.store.expirable(self.now, DAY, 10);
        self.apply(Command::Expire { groups, retention: DAY });
        assert_eq!(self.store.expirable(self.now, DAY, 10), []);
        let left = self.store.offsets(&group(name));
        left.iter().map(|offsets| offsets.topic.name.to_string()).collect()
    }
}

#[test]
fn offsets_are_kept_by_topic_id() {
    let mut log = Log::new();
    log.apply(commit("g", offsets("a", 5, "note")));
    log.apply(commit("g", offsets("a", 3, "")));
    let reborn = TopicId::new(Uuid::from_u128(9));
    let partition = PartitionId::new(0);
    let found = log.store.offset(&group("g"), topic("a").id, partition).unwrap();
    assert_eq!((found.offset.as_i64(), found.metadata.as_str()), (3, ""));
    assert_eq!(log.store.offset(&group("g"), reborn, partition), None, "a new topic of the same name");
    log.apply(Command::ForgetTopics { topics: vec![topic("a").id, reborn] });
    assert_eq!(log.store.offsets(&group("g")), []);
}

#[test]
fn groups_and_offsets_are_deleted() {
    let mut log = Log::new();
    assert_eq!(log.apply(Command::DeleteGroup { group: group("g") }), Applied::NotFound);
    log.apply(commit("g", offsets("a", 5, "")));
    log.apply(commit("g", offsets("b", 5, "")));
    let topics = ["a", "c"].map(|name| TopicPartitions {
        topic: topic(name),
        partitions: vec![PartitionId::new(0), PartitionId::new(1)],
    });
    let deletion = |name| Command::DeleteOffsets { group: group(name), topics: topics.to_vec() };
    assert_eq!((log.apply(deletion("g")), log.apply(deletion("x"))), (Applied::Done, Applied::NotFound));
    assert_eq!(log.store.offsets(&group("g")), offsets("b", 5, ""));
    assert_eq!(log.apply(Command::DeleteGroup { group: group("g") }), Applied::Done);
    assert_eq!(log.store, GroupStore { now: log.now, ..GroupStore::default() });
}

/// KIP-211
#[test]
fn offsets_expire_after_their_last_use() {
    let mut log = Log::new();
    log.apply(commit("g", offsets("a", 1, "")));
    log.apply(commit("g", offsets("b", 1, "")));
    log.now = log.now.after(DAY / 2);
    log.apply(commit("g", offsets("b", 2, "")));
    assert_eq!(log.expire("g"), ["a", "b"]);
    log.now = log.now.after(DAY / 2);
    assert_eq!(log.expire("g"), ["b"], "a group that only stores offsets");

    // Consumers keep the offsets of the topics that they read, however old.
    log.apply(commit("g", offsets("a", 1, "")));
    log.apply(Command::StoreGeneration { group: group("g"), generation: generation("consumer") });
    log.now = log.now.after(DAY * 9);
    assert_eq!(log.expire("g"), ["a"]);

    // The time begins again when the last member leaves.
    log.apply(Command::StoreGeneration {
        group: group("g"),
        generation: StoredGeneration { membership: None, ..generation("consumer") },
    });
    log.now = log.now.after(DAY / 2);
    assert_eq!(log.expire("g"), ["a"]);
    log.now = log.now.after(DAY / 2);
    assert_eq!((log.expire("g"), log.store.generations().count()), (vec![], 0));

    // It is unknown what other members need.
    log.apply(commit("g", offsets("a", 1, "")));
    log.apply(Command::StoreGeneration { group: group("g"), generation: generation("connect") });
    log.now = log.now.after(DAY * 9);
    assert_eq!(log.expire("g"), ["a"]);
}

#[test]
fn an_old_client_chooses_how_long_its_offsets_are_kept() {
    let mut log = Log::new();
    let retention = Some(DAY * 3);
    log.apply(Command::CommitOffsets { group: group("g"), retention, topics: offsets("a", 1, "") });
    log.now = log.now.after(DAY * 2);
    assert_eq!(log.expire("g"), ["a"]);
    log.now = log.now.after(DAY);
    assert_eq!(log.expire("g"), Vec::<String>::new());
}

#[test]
fn the_time_in_the_log_does_not_go_back_with_the_clock_of_a_new_leader() {
    let mut log = Log::new();
    log.apply(commit("g", offsets("a", 1, "")));
    let start = core::mem::take(&mut log.now);
    log.apply(commit("g", offsets("b", 1, "")));
    log.now = start.after(DAY / 2);
    assert_eq!(log.expire("g"), ["a", "b"]);
}

/// The clock of one leader was a year ahead for a moment. Then the next one deleted fresh offsets, because the time in
/// the log said that they were old.
#[test]
fn a_leader_whose_clock_was_ahead_makes_offsets_last_longer_and_not_shorter() {
    let mut log = Log::new();
    log.apply(commit("g", offsets("old", 1, "")));
    let start = log.now.after(DAY);
    log.now = start;
    log.apply(commit("g", offsets("new", 1, "")));
    log.now = start.after(DAY * 365);
    log.apply(commit("x", offsets("other", 1, "")));
    log.now = start;
    assert_eq!(log.expire("g"), ["new"]);
}

/// A log that follows the clock, and the time at which it starts.
fn following() -> (Log, LogTime) {
    let mut log = Log::new();
    log.now = log.now.after(DAY * 1000);
    log.apply(Command::FollowClock);
    let start = log.now;
    (log, start)
}

#[test]
fn offsets_expire_on_time_after_the_clock_was_ahead() {
    let (mut log, start) = following();
    log.apply(commit("g", offsets("before", 1, "")));
    log.now = start.after(DAY * 365);
    log.apply(commit("g", offsets("during", 1, "")));
    let retention = Some(DAY * 2);
    log.apply(Command::CommitOffsets { group: group("g"), retention, topics: offsets("chosen", 1, "") });
    log.apply(Command::StoreGeneration { group: group("left"), generation: StoredGeneration::default() });
    log.apply(commit("left", offsets("a", 1, "")));
    log.now = start.after(DAY / 2);
    log.apply(commit("g", offsets("after", 1, "")));
    log.now = start.after(DAY);
    assert_eq!(log.expire("g"), ["after", "chosen", "during"]);
    log.now = start.after(DAY * 3 / 2);
    assert_eq!(log.expire("g"), ["chosen"]);
    log.now = start.after(DAY * 5 / 2);
    assert_eq!((log.expire("g"), log.store.generations().count()), (vec![], 0));
}

#[test]
fn no_offset_expires_early_after_the_clock_was_behind() {
    let (mut log, start) = following();
    log.apply(commit("g", offsets("before", 1, "")));
    for (days, topic) in [(900, "first"), (0, "second")] {
        log.now = LogTime::default().after(DAY * days);
        log.apply(commit("g", offsets(topic, 1, "")));
    }
    log.now = start.after(DAY / 2);
    assert_eq!(log.expire("g"), ["before", "first", "second"]);
    log.now = start.after(DAY);
    assert_eq!(log.expire("g"), Vec::<String>::new());
}

/// Replicas of an older version share the log until the command comes, and read these snapshots.
#[test]
fn a_store_follows_the_clock_back_only_after_the_command() {
    let mut log = Log::new();
    let start = log.now;
    log.now = start.after(DAY * 365);
    log.apply(commit("g", offsets("a", 1, "")));
    log.now = start;
    log.apply(commit("g", offsets("b", 1, "")));
    assert_eq!(log.store.time(), start.after(DAY * 365));
    let mut snapshot = Vec::new();
    log.store.write(&mut snapshot).unwrap();
    assert_eq!(snapshot, postcard::to_allocvec(&log.store).unwrap());

    assert!(log.store.needs_clock(start));
    log.apply(Command::FollowClock);
    assert!(!log.store.needs_clock(start));
    log.now = start.after(DAY);
    assert_eq!(log.expire("g"), Vec::<String>::new());
}

#[test]
fn a_full_store_takes_only_what_needs_no_more_room() {
    let mut log = Log::new();
    log.apply(commit("g", offsets("a", 1, "some text")));
    log.store.bytes_max = log.store.bytes;
    assert_eq!(log.apply(commit("g", offsets("a", 2, "more text"))), Applied::Done);
    assert_eq!(log.apply(commit("g", offsets("a", 3, "even more text"))), Applied::Full);
    assert_eq!(log.apply(commit("g", offsets("b", 3, ""))), Applied::Full);
    assert_eq!(log.apply(commit("x", offsets("a", 3, ""))), Applied::Full);
    let store = |generation| Command::StoreGeneration { group: group("g"), generation };
    assert_eq!(log.apply(store(generation("consumer"))), Applied::Full);
    assert_eq!(log.apply(store(StoredGeneration::default())), Applied::Done);
    assert_eq!(log.store.offsets(&group("g")), offsets("a", 2, "more text"));
}

/// One client filled the store with offsets. Then no group of that coordinator could rebalance any more.
#[test]
fn offsets_leave_room_for_generations() {
    let mut log = Log::new();
    log.store = GroupStore::new(10_000);
    let mut names = (0..).map(|number| format!("x{number}"));
    while log.apply(commit(&names.next().unwrap(), offsets("a", 1, &"text".repeat(10)))) != Applied::Full {}
    let command = Command::StoreGeneration { group: group("g"), generation: generation("consumer") };
    assert_eq!(log.apply(command), Applied::Done);
}
