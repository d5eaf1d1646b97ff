//! Random members, commits and changes of the coordinator.
//!
//! Each client does what real clients do: it joins, asks for its assignment, sends heartbeats, commits what it has read,
//! and joins again when it is told to. It may also crash, freeze or leave, and answers may get lost. The laws:
//!
//! 1. No partition has two owners in one generation.
//! 2. A committed offset is never lost, and goes back only by a newer commit.
//! 3. Each request is answered in bounded time.
//! 4. If the clients do their part, the group becomes stable, and all partitions have an owner.

use std::collections::BTreeMap;

use broker_core::record::Offset;
use manager_metadata::{PartitionId, TopicId, TopicName};
use proptest::prelude::*;

use super::*;

const PARTITIONS: u32 = 5;
const CLIENTS: usize = 4;

/// No request waits longer: a new member, or one whose group waits for all others.
const LONGEST_WAIT: Duration = Duration::from_secs(5 * 60);

#[derive(Clone, Debug)]
enum Step {
    /// The client does its next thing.
    Act(usize),
    /// All clients do their next thing.
    ActAll,
    /// The client is gone, and a new one takes its place. A static member keeps its name.
    Restart(usize),
    /// The client does nothing until it wakes up.
    Freeze(usize),
    Wake(usize),
    Leave(usize),
    /// The client commits a random offset of a partition that it owns.
    Commit(usize, i64),
    /// An answer gets lost, so that the client sends its request again.
    LoseAnswer(usize),
    Pass(u64),
    /// Commands wait until they are released.
    Hold,
    Release,
    Fail(Fate),
    FullDisk,
    TakeOver(Fate),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let who = 0..CLIENTS;
    let step = prop_oneof![
        10 => who.clone().prop_map(Step::Act),
        20 => Just(Step::ActAll),
        2 => who.clone().prop_map(Step::Restart),
        2 => who.clone().prop_map(Step::Freeze),
        2 => who.clone().prop_map(Step::Wake),
        1 => who.clone().prop_map(Step::Leave),
        8 => (who.clone(), 0..100_i64).prop_map(|(who, offset)| Step::Commit(who, offset)),
        2 => who.prop_map(Step::LoseAnswer),
        8 => (1..8000_u64).prop_map(Step::Pass),
        2 => Just(Step::Hold),
        4 => Just(Step::Release),
        1 => fate(&[Fate::Lost, Fate::Committed]).prop_map(Step::Fail),
        1 => Just(Step::FullDisk),
        2 => fate(&[Fate::Lost, Fate::Committed, Fate::Late]).prop_map(Step::TakeOver),
    ];
    proptest::collection::vec(step, 1..150)
}

fn fate(fates: &'static [Fate]) -> impl Strategy<Value = Fate> {
    proptest::sample::select(fates)
}

/// What a client believes, and the request that it waits for.
#[derive(Default)]
struct Client {
    instance: Option<InstanceId>,
    id: Option<MemberId>,
    joined: Option<Joined>,
    owned: Option<Vec<u32>>,
    waiting: Option<(Ticket, Time)>,
    is_frozen: bool,
}

struct World {
    broker: Broker,
    clients: Vec<Client>,
    /// The owner of each partition in each generation, as the members were told.
    owners: BTreeMap<(Generation, u32), String>,
    /// The commits to each partition, in the order of the log. The first one is the last that was acknowledged, if any
    /// was. The others are in flight, or their outcome is unknown.
    commits: BTreeMap<u32, Vec<Commit>>,
}

#[derive(Clone, Copy)]
struct Commit {
    ticket: Option<Ticket>,
    offset: i64,
    is_acknowledged: bool,
}

fn topic() -> GroupTopic {
    GroupTopic { id: TopicId::new(Uuid::from_u128(1)), name: TopicName::new("lines").unwrap() }
}

impl World {
    fn new(statics: usize) -> Self {
        let client = |at: usize| Client {
            instance: (at < statics).then(|| InstanceId::new(format!("s{at}"))),
            ..Client::default()
        };
        Self {
            broker: Broker::with(Settings { initial_rebalance_delay: secs(1), ..Settings::default() }),
            clients: (0..CLIENTS).map(client).collect(),
            owners: BTreeMap::new(),
            commits: BTreeMap::new(),
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Act(who) if !self.clients[who].is_frozen => self.act(who),
            Step::Act(_) => {}
            Step::ActAll => (0..CLIENTS).for_each(|who| self.step(Step::Act(who))),
            Step::Restart(who) => {
                let instance = self.clients[who].instance.clone();
                self.clients[who] = Client { instance, ..Client::default() };
            }
            Step::Freeze(who) => self.clients[who].is_frozen = true,
            Step::Wake(who) => self.clients[who].is_frozen = false,
            Step::Leave(who) => {
                let client = core::mem::take(&mut self.clients[who]);
                self.clients[who].instance.clone_from(&client.instance);
                let leaving = Leaving { member: client.id, instance: client.instance, reason: None };
                self.broker.coordinator.leave(self.broker.now, &group(), &[leaving]);
            }
            Step::Commit(who, offset) => self.commit(who, offset),
            Step::LoseAnswer(who) => self.clients[who].waiting = None,
            Step::Pass(millis) => self.broker.pass(Duration::from_millis(millis)),
            Step::Hold => self.broker.is_held = true,
            Step::Release => self.broker.release(),
            Step::FullDisk => self.broker.fail(NotReplicated::DiskFull, Fate::Lost),
            Step::Fail(fate) => self.broker.fail(NotReplicated::TimedOut, fate),
            Step::TakeOver(fate) => self.broker.take_over(fate),
        }
        self.broker.run();
        self.check();
    }

    fn act(&mut self, who: usize) {
        if let Some((ticket, _)) = self.clients[who].waiting {
            match self.broker.replies.remove(&ticket) {
                Some(reply) => self.take_answer(who, reply),
                None => return,
            }
        }
        let client = &self.clients[who];
        match &client.joined {
            None => self.join(who),
            Some(joined) if client.owned.is_none() => {
                // A leader that asks again may well decide otherwise.
                let turn = self.broker.last as usize;
                let assignments = joined.members.iter().enumerate().map(|(at, member)| {
                    let count = joined.members.len();
                    let share =
                        (0..PARTITIONS).filter(|partition| (*partition as usize + turn) % count == at);
                    (member.member.clone(), share.map(|partition| partition as u8).collect())
                });
                let assignments = if joined.skip_assignment { vec![] } else { assignments.collect() };
                let request = SyncGroup { assignments, instance: client.instance.clone(), ..sync(joined) };
                let ticket = self.broker.start_sync(request);
                self.clients[who].waiting = Some((ticket, self.broker.now));
            }
            Some(joined) => {
                let beat = Heartbeat {
                    group: group(),
                    generation: Some(joined.generation),
                    member: joined.member.clone(),
                    instance: client.instance.clone(),
                };
                match self.broker.coordinator.heartbeat(self.broker.now, &beat) {
                    Ok(()) => {}
                    Err(error) => self.start_again(who, &error),
                }
            }
        }
    }

    fn join(&mut self, who: usize) {
        let client = &self.clients[who];
        let request = JoinGroup {
            member: client.id.clone(),
            instance: client.instance.clone(),
            level: if who < 2 { JoinLevel::SkipAssignment } else { JoinLevel::Basic },
            ..super::client(&format!("c{who}"))
        };
        let ticket = self.broker.start_join(request);
        self.clients[who].waiting = Some((ticket, self.broker.now));
    }

    fn take_answer(&mut self, who: usize, reply: Reply) {
        let client = &mut self.clients[who];
        client.waiting = None;
        match reply {
            Reply::Joined(Ok(joined)) => {
                client.id = Some(joined.member.clone());
                client.joined = Some(joined);
            }
            Reply::Synced(Ok(synced)) => {
                let joined = client.joined.as_ref().expect("it has joined");
                let owned: Vec<u32> =
                    synced.assignment.iter().map(|partition| u32::from(*partition)).collect();
                // A static member that starts again is the same owner.
                let owner = client.instance.as_ref().map_or(joined.member.as_str(), InstanceId::as_str);
                for partition in &owned {
                    let key = (joined.generation, *partition);
                    let known = self.owners.entry(key).or_insert_with(|| owner.to_owned());
                    assert_eq!(known, owner, "two owners of partition {partition} in one generation");
                }
                client.owned = Some(owned);
            }
            Reply::Joined(Err(error)) | Reply::Synced(Err(error)) => self.start_again(who, &error),
            other => panic!("{other:?}"),
        }
    }

    fn start_again(&mut self, who: usize, error: &GroupError) {
        let client = &mut self.clients[who];
        if matches!(error, GroupError::NotCoordinator | GroupError::Unavailable) && client.owned.is_some() {
            return; // It finds the coordinator again, and goes on.
        }
        (client.joined, client.owned) = (None, None);
        match error {
            GroupError::MemberIdRequired { id } => client.id = Some(id.clone()),
            GroupError::UnknownMember => client.id = None,
            GroupError::RebalanceInProgress
            | GroupError::IllegalGeneration
            | GroupError::NotCoordinator
            | GroupError::Unavailable => {}
            // A client that hears FencedInstance ends for good, and here each one is the newest of its name.
            other => panic!("unexpected: {other:?}"),
        }
    }

    fn commit(&mut self, who: usize, offset: i64) {
        let client = &self.clients[who];
        let (Some(joined), Some(owned)) = (&client.joined, &client.owned) else { return };
        let Some(partition) = owned.first().copied() else { return };
        let committed =
            CommittedOffset { offset: Offset::new(offset), leader_epoch: None, metadata: String::new() };
        let partitions = vec![(PartitionId::new(partition), committed)];
        let request = CommitOffsets {
            group: group(),
            generation: Some(joined.generation),
            member: Some(joined.member.clone()),
            instance: client.instance.clone(),
            retention: None,
            topics: vec![TopicOffsets { topic: topic(), partitions }],
        };
        let ticket = self.broker.start_commit(request);
        let commit = Commit { ticket: Some(ticket), offset, is_acknowledged: false };
        self.commits.entry(partition).or_default().push(commit);
    }

    fn check(&mut self) {
        for (partition, commits) in &mut self.commits {
            take_replies(&mut self.broker, commits);
            let stored = self.broker.store.offset(&group(), topic().id, PartitionId::new(*partition));
            let stored = stored.map(|committed| committed.offset.as_i64());
            let is_possible = match stored {
                Some(stored) => commits.iter().any(|commit| commit.offset == stored),
                None => commits.iter().all(|commit| !commit.is_acknowledged),
            };
            assert!(is_possible, "partition {partition} has {stored:?}");
        }
        self.check_assignment();
        for client in &self.clients {
            if let Some((ticket, since)) = client.waiting {
                let waited = self.broker.now.since(since);
                let is_late = waited > LONGEST_WAIT && !self.broker.is_held;
                assert!(!(is_late && self.broker.is_waiting(ticket)), "waits for {waited:?}");
            }
        }
    }

    /// The next coordinator believes the log. So the log must not give a partition to another member than the one that
    /// was told that it owns it.
    fn check_assignment(&self) {
        for (_, stored) in self.broker.store.generations() {
            for member in stored.membership.iter().flat_map(|membership| &membership.members) {
                let owner = member.instance.as_ref().map_or(member.id.as_str(), InstanceId::as_str);
                for partition in &member.assignment {
                    let told = self.owners.get(&(stored.generation, u32::from(*partition)));
                    assert!(told.is_none_or(|told| told == owner), "partition {partition} has two owners");
                }
            }
        }
    }

    /// All clients work, nothing fails, and the group must become stable.
    fn recover(&mut self) {
        self.step(Step::Release);
        (0..CLIENTS).for_each(|who| self.step(Step::Wake(who)));
        for _ in 0..200 {
            self.step(Step::ActAll);
            self.step(Step::Pass(1000));
        }
        assert_eq!(self.broker.state(), GroupState::Stable);
        let generations: Vec<_> =
            self.clients.iter().map(|c| c.joined.as_ref().map(|j| j.generation)).collect();
        assert!(generations.iter().all(|generation| *generation == generations[0]), "{generations:?}");
        let mut owned: Vec<u32> =
            self.clients.iter().flat_map(|c| c.owned.clone().expect("synced")).collect();
        owned.sort_unstable();
        assert_eq!(owned, (0..PARTITIONS).collect::<Vec<_>>(), "each partition has one owner");
        let mut commits = self.commits.values().flatten();
        assert!(commits.all(|commit| commit.ticket.is_none()), "each commit is answered");
    }
}

/// Takes the answers to commits, and forgets those that were refused or replaced.
fn take_replies(broker: &mut Broker, commits: &mut Vec<Commit>) {
    for at in (0..commits.len()).rev() {
        let Some(reply) = commits[at].ticket.and_then(|ticket| broker.replies.remove(&ticket)) else {
            continue;
        };
        commits[at].ticket = None;
        match reply {
            Reply::Committed(Ok(())) => {
                commits[at].is_acknowledged = true;
                commits.drain(..at);
                return;
            }
            Reply::Committed(Err(GroupError::NotCoordinator | GroupError::Unavailable)) => {}
            Reply::Committed(Err(_)) => drop(commits.remove(at)),
            other => panic!("{other:?}"),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_laws_hold_whatever_happens(statics in 0..=CLIENTS, steps in steps()) {
        let mut world = World::new(statics);
        for step in steps {
            world.step(step);
        }
        world.recover();
    }
}
