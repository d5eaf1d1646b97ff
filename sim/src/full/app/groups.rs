//! A group of consumers as the log of its coordinator has it, and what its members may rely on.
//!
//! The consumers themselves are in `cluster/consumers.rs`, because they talk to a coordinator and not to the log.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinators::coordinator::LogTime;
use broker_coordinators::group::store::{Applied, CLOCK_SKEW_MAX, Command, Entry, StoredGeneration};
use broker_coordinators::group::{GroupMachine, GroupStore};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::group::{
    CommittedOffset, Generation, GroupName, GroupTopic, InstanceId, Joined, MemberId, TopicOffsets,
};
use bytes::Bytes;
use manager_metadata::{PartitionId, TopicId, TopicName};
use uuid::Uuid;

use super::{Effect, Hosted, Model, Readers, Verdict, decode, demand, encode, faulty, layouts};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;

/// The partitions of the topic that the group reads.
pub(crate) const PARTITIONS: u8 = 5;

/// The real store of a coordinator. Clients see the last generation, all committed offsets and the store's time.
pub(super) fn host(mutant: Option<Mutant>) -> Hosted {
    let (machine, reader) = GroupMachine::new();
    let store = reader.clone();
    let hosted = match mutant.and_then(faulty::groups::mistake) {
        Some(mistake) => Hosted::new(faulty::groups::Misreads(machine, mistake), move |_| store.read(view)),
        None => Hosted::new(machine, move |_| store.read(view)),
    };
    Hosted { readers: Readers { groups: Some(reader), ..Readers::default() }, ..hosted }
}

fn view(store: &GroupStore) -> Bytes {
    let generation =
        store.generations().find(|(group, _)| **group == name()).map(|(_, generation)| generation);
    encode(&(generation, store.offsets(&name()), store.time(), layouts::view(store)))
}

/// The name of the group.
pub(crate) fn name() -> GroupName {
    GroupName::new("readers")
}

pub(super) fn topic() -> GroupTopic {
    GroupTopic {
        id: TopicId::new(Uuid::from_u128(1)),
        name: TopicName::new("lines").expect("the name is valid"),
    }
}

/// A request to commit an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub(crate) generation: Generation,
    pub(crate) partition: u8,
    pub(crate) offset: i64,
    /// How many commits were in the log when the consumer asked where to continue.
    pub(crate) since: usize,
    /// Whether the consumer has gone back on purpose since it got the partition.
    pub(crate) may_go_back: bool,
}

/// What became of a request to commit an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CommitState {
    Open,
    Refused,
    /// It is in the log, as the commit with this number.
    Logged(usize),
}

/// What the log says about the group, and what its members were told.
#[derive(Debug, Default)]
pub(crate) struct Book {
    generation: Option<StoredGeneration>,
    /// The epoch of the last coordinator that has changed anything.
    epoch: LeaderEpoch,
    /// Whether the store was told to follow the clocks of the leaders.
    follows_clock: bool,
    offsets: BTreeMap<PartitionId, CommittedOffset>,
    commits: Vec<(Commit, CommitState)>,
    logged: usize,
    /// Each part of the work that the log has given to a member in some generation.
    assigned: BTreeMap<(Generation, MemberId), Bytes>,
    /// The owner of each partition in each generation, as the members were told.
    owners: BTreeMap<(Generation, u8), String>,
    /// The commits that were acknowledged, in the order of the answers.
    acknowledged: Vec<usize>,
    auditors: layouts::Expected,
    /// Whether the offsets of the auditors are wrong.
    breaks_layout: bool,
}

/// The offsets in what clients see of a group, each with the number of its commit.
fn committed(view: &[u8]) -> Result<Vec<(u8, i64, usize)>, String> {
    let (_, topics): (Option<StoredGeneration>, Vec<TopicOffsets>) = decode(view)?;
    let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    let read = partitions.map(|(partition, committed)| {
        let number = committed.metadata.parse().map_err(|_| "has an offset that no consumer has sent")?;
        Ok((partition.as_u32() as u8, committed.offset.as_i64(), number))
    });
    read.collect()
}

/// Where to continue in each partition, for a consumer that sees this of a group.
pub(crate) fn positions(view: &[u8]) -> BTreeMap<u8, i64> {
    let committed = committed(view).unwrap_or_default();
    committed.into_iter().map(|(partition, offset, _)| (partition, offset)).collect()
}

impl Book {
    /// A consumer commits an offset. Returns the number of the commit, and what the request contains.
    pub(crate) fn commits(&mut self, commit: Commit) -> (usize, Vec<TopicOffsets>) {
        let number = self.commits.len();
        self.commits.push((commit, CommitState::Open));
        let offset = CommittedOffset {
            offset: Offset::new(commit.offset),
            leader_epoch: None,
            metadata: number.to_string(),
        };
        let partitions = vec![(PartitionId::new(commit.partition.into()), offset)];
        (number, vec![TopicOffsets { topic: topic(), partitions }])
    }

    /// How many commits are in the log.
    pub(crate) fn logged(&self) -> usize {
        self.logged
    }

    /// A coordinator says that a commit is done.
    pub(crate) fn acknowledged(&mut self, number: usize) -> Verdict {
        let (commit, state) = self.commits[number];
        demand!(matches!(state, CommitState::Logged(_)), "acknowledges {commit:?}, which is not in the log");
        self.acknowledged.push(number);
        Ok(())
    }

    /// A coordinator says that a commit was not done, and never will be.
    pub(crate) fn refused(&mut self, number: usize) -> Verdict {
        let (commit, state) = &mut self.commits[number];
        demand!(*state == CommitState::Open, "refuses {commit:?}, which is in the log");
        *state = CommitState::Refused;
        Ok(())
    }

    /// The coordinator of `epoch` says that a member has a place in a generation.
    ///
    /// One that was replaced may not know that the generation has begun. It does no harm: the member gets its part of the work
    /// only from the log.
    pub(crate) fn joined(&self, epoch: LeaderEpoch, joined: &Joined) -> Verdict {
        if epoch < self.epoch {
            return Ok(());
        }
        let Joined { generation, member, .. } = joined;
        let is_assigned = self.assigned.keys().any(|(of, _)| of == generation);
        demand!(
            !is_assigned || self.assigned.contains_key(&(*generation, member.clone())),
            "lets {member} join generation {generation}, which has begun without it"
        );
        Ok(())
    }

    /// A coordinator tells a member its part of the work.
    pub(crate) fn synced(
        &mut self,
        generation: Generation,
        member: &MemberId,
        instance: Option<&InstanceId>,
        assignment: &Bytes,
    ) -> Verdict {
        let logged = self.assigned.get(&(generation, member.clone()));
        demand!(
            logged == Some(assignment),
            "gives {assignment:?} to {member} in generation {generation}, where the log has {logged:?}"
        );
        // A static member that starts again is the same owner.
        let owner = instance.map_or(member.as_str(), InstanceId::as_str);
        for partition in assignment {
            let known = self.owners.entry((generation, *partition)).or_insert_with(|| owner.to_string());
            demand!(
                known == owner,
                "gives partition {partition} to {owner} in generation {generation}, and to {known}"
            );
        }
        Ok(())
    }

    fn store(&mut self, new: StoredGeneration) -> Verdict {
        let number = new.generation;
        let members = new.membership.iter().flat_map(|membership| &membership.members);
        let owners = |generation: &StoredGeneration| -> BTreeSet<(String, Bytes)> {
            let members = generation.membership.iter().flat_map(|membership| &membership.members);
            let owner = |instance: &Option<InstanceId>, id: &MemberId| match instance {
                Some(instance) => instance.to_string(),
                None => id.to_string(),
            };
            members.map(|member| (owner(&member.instance, &member.id), member.assignment.clone())).collect()
        };
        if let Some(old) = &self.generation {
            let is_same = number == old.generation && owners(&new) == owners(old);
            demand!(number > old.generation || is_same, "has {new:?} after {old:?}");
        }
        for member in members {
            self.assigned.insert((number, member.id.clone()), member.assignment.clone());
        }
        self.generation = Some(new);
        Ok(())
    }

    fn commit(&mut self, topics: Vec<TopicOffsets>) -> Verdict {
        for (partition, committed) in topics.into_iter().flat_map(|topic| topic.partitions) {
            let number: usize =
                committed.metadata.parse().map_err(|_| "commits what no consumer has sent")?;
            let before = self.offsets.get(&partition).and_then(|before| before.metadata.parse().ok());
            let before = before.and_then(|before: usize| self.commits.get(before).copied());
            let (commit, state) = self.commits.get_mut(number).ok_or("commits what no consumer has sent")?;
            demand!(*state == CommitState::Open, "commits {commit:?}, which was {state:?}");
            let generation = self.generation.as_ref().map(|stored| stored.generation);
            demand!(
                generation == Some(commit.generation),
                "commits {commit:?} in generation {generation:?} of the log"
            );
            if let Some((before, CommitState::Logged(place))) = before {
                // The consumer need not know of a commit that was in flight when it asked.
                let is_known = place < commit.since
                    || (before.generation, before.since) == (commit.generation, commit.since);
                demand!(
                    commit.may_go_back || !is_known || commit.offset >= before.offset,
                    "goes back from {before:?} to {commit:?}"
                );
            }
            *state = CommitState::Logged(self.logged);
            self.logged += 1;
            self.offsets.insert(partition, committed);
        }
        Ok(())
    }
}

impl Model for Book {
    fn invariant(&self) -> Invariant {
        if self.breaks_layout { Invariant::X74 } else { Invariant::X8 }
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        let entry = Entry::from_bytes(&effect.change).ok_or("applies what no coordinator has sent")?;
        let (.., time, audited): (Option<StoredGeneration>, Vec<TopicOffsets>, LogTime, layouts::Offsets) =
            decode(&effect.view)?;
        match Applied::from_bytes(&effect.answer) {
            Some(Applied::Stale) => {}
            Some(Applied::Done) => {
                demand!(entry.epoch >= self.epoch, "obeys a coordinator that was replaced: {entry:?}");
                self.epoch = entry.epoch;
                match entry.command {
                    command if self.auditors.follow(&command) => {}
                    Command::StoreGeneration { generation, .. } => self.store(generation)?,
                    Command::CommitOffsets { topics, .. } => self.commit(topics)?,
                    Command::FollowClock => self.follows_clock = true,
                    other => return Err(format!("applies {other:?}, which no consumer has caused")),
                }
                demand!(
                    time >= entry.at && (!self.follows_clock || time <= entry.at.after(CLOCK_SKEW_MAX)),
                    "stamps offsets with {time:?} while the clock of the leader shows {:?}",
                    entry.at
                );
            }
            other => return Err(format!("answers {entry:?} with {other:?}")),
        }

        let expected = &self.auditors.offsets;
        self.breaks_layout = audited != *expected;
        demand!(!self.breaks_layout, "lets a group continue at {audited:?} instead of {expected:?}");

        let partitions: Vec<_> = self.offsets.clone().into_iter().collect();
        let topics =
            if partitions.is_empty() { vec![] } else { vec![TopicOffsets { topic: topic(), partitions }] };
        let expected = encode(&(&self.generation, topics, time, audited));
        demand!(effect.view == expected, "has another state than the log says after {:?}", effect.change);
        Ok(())
    }

    fn answered(&mut self, _number: u64, answer: &[u8]) -> Verdict {
        demand!(Applied::from_bytes(answer).is_some(), "answers a coordinator with {answer:?}");
        Ok(())
    }

    fn answers(&self) -> usize {
        self.acknowledged.len()
    }

    /// A consumer asks where to continue.
    fn reconciles(&self, answers: usize, view: &[u8]) -> Verdict {
        let committed = committed(view)?;
        let place = |number: usize| match self.commits.get(number) {
            Some((_, CommitState::Logged(place))) => Some(*place),
            _ => None,
        };
        for number in &self.acknowledged[..answers] {
            let (commit, _) = &self.commits[*number];
            let found = committed.iter().find(|(partition, ..)| *partition == commit.partition);
            demand!(
                found.is_some_and(|(_, _, found)| place(*found) >= place(*number)),
                "continues at {found:?} after {commit:?} was acknowledged"
            );
        }
        Ok(())
    }

    fn book(&mut self) -> Option<&mut Book> {
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use broker_coordinators::coordinator::Store;
    use broker_coordinators::group::store::{Membership, StoredMember};
    use broker_core::service::group::{ProtocolName, ProtocolType};
    use raft_core::Term;

    use super::*;

    const FIRST: Generation = Generation::ZERO.next();

    /// The log of a real store, as a book follows it.
    struct Log {
        book: Book,
        store: GroupStore,
    }

    impl Log {
        fn new() -> Self {
            Self { book: Book::default(), store: GroupStore::default() }
        }

        fn apply(&mut self, epoch: u64, command: Command) -> Verdict {
            let epoch = LeaderEpoch::from_term(Term::new(epoch));
            let entry = Entry { epoch, at: LogTime::default(), command };
            let (change, answer) = (entry.to_bytes(), self.store.apply(epoch, entry).to_bytes());
            self.book.applied(&Effect {
                number: 1,
                term: raft_core::Term::new(1),
                change,
                answer,
                view: view(&self.store),
            })
        }

        /// A member gets all partitions.
        fn assign(&mut self, epoch: u64, generation: Generation, member: &str) -> Verdict {
            let member = StoredMember {
                id: MemberId::new(member),
                instance: None,
                client_id: String::new(),
                client_host: String::new(),
                session_timeout: core::time::Duration::ZERO,
                rebalance_timeout: core::time::Duration::ZERO,
                metadata: Bytes::new(),
                assignment: all(),
            };
            let (protocol, leader) = (ProtocolName::new("range"), member.id.clone());
            let membership = Some(Membership { protocol, leader, members: vec![member] });
            let protocol_type = Some(ProtocolType::new(ProtocolType::CONSUMER));
            let generation = StoredGeneration { generation, protocol_type, membership };
            self.apply(epoch, Command::StoreGeneration { group: name(), generation })
        }

        fn commit(&mut self, generation: Generation, offset: i64) -> (usize, Verdict) {
            let commit = Commit { generation, partition: 0, offset, since: 0, may_go_back: false };
            let (number, topics) = self.book.commits(commit);
            (number, self.apply(2, Command::CommitOffsets { group: name(), retention: None, topics }))
        }
    }

    fn all() -> Bytes {
        (0..PARTITIONS).collect()
    }

    #[test]
    fn an_acknowledged_offset_must_be_in_the_log_and_stay_there() {
        let mut log = Log::new();
        log.assign(2, FIRST, "a").unwrap();
        let before = view(&log.store);
        let (number, _) = log.book.commits(Commit {
            generation: FIRST,
            partition: 0,
            offset: 5,
            since: 0,
            may_go_back: false,
        });
        assert!(log.book.acknowledged(number).is_err(), "it is only in memory");
        let (number, committed) = log.commit(FIRST, 5);
        committed.and_then(|()| log.book.acknowledged(number)).unwrap();
        assert!(log.book.reconciles(1, &before).is_err(), "the consumer would start anew");
        log.book.reconciles(1, &view(&log.store)).unwrap();
    }

    #[test]
    fn an_offset_goes_back_only_on_purpose() {
        let mut log = Log::new();
        log.assign(2, FIRST, "a").unwrap();
        log.commit(FIRST, 5).1.unwrap();
        assert!(log.commit(FIRST, 4).1.is_err());
    }

    #[test]
    fn a_member_of_an_old_generation_cannot_commit() {
        let mut log = Log::new();
        log.assign(2, FIRST, "a").unwrap();
        log.assign(2, FIRST.next(), "b").unwrap();
        assert!(log.commit(FIRST, 5).1.is_err());
    }

    #[test]
    fn a_generation_never_comes_again() {
        let mut log = Log::new();
        log.assign(2, FIRST, "a").unwrap();
        assert!(log.assign(3, FIRST, "b").is_err());
    }

    #[test]
    fn a_member_gets_the_assignment_that_is_in_the_log() {
        let mut log = Log::new();
        log.assign(2, FIRST, "a").unwrap();
        let (a, b) = (MemberId::new("a"), MemberId::new("b"));
        log.book.synced(FIRST, &a, None, &all()).unwrap();
        assert!(log.book.synced(FIRST, &a, None, &Bytes::new()).is_err());
        assert!(log.book.synced(FIRST, &b, None, &all()).is_err(), "two owners");
    }
}
