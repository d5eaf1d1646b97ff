//! The members of a group of the consumer protocol, and the topics that they read.
//!
//! A member uses a partition from the moment that it is told of it, and takes its time to give one up. Classic members
//! give up all their partitions before they join.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::group::{FixedView, KnownTopic, Reply, subscription};
use broker_core::service::group::*;
use bytes::Bytes;
use manager_metadata::{PartitionId, TopicId, TopicName};
use uuid::Uuid;

use super::Cluster;
use super::subscriber_requests::{Answer, Question};
use super::tasks::Place;
use crate::full::app::groups;
use crate::full::marks::Mark;
use crate::full::plan::{Micros, OFFSETS};
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream};

const MS: Micros = 1_000;
/// How long a classic member waits until the others have joined, too.
const JOIN_TIMEOUT: Micros = 4_000 * MS;
/// The first topic is never deleted. Classic members read only that one.
const TOPICS: [&str; 3] = ["lines", "log-1", "log-2"];
/// Names and a pattern, with the places in [`TOPICS`] that they stand for.
const INTERESTS: [(&[&str], &str, &[usize]); 5] = [
    (&["lines"], "", &[0]),
    (&["lines", "log-1"], "", &[0, 1]),
    (&[], "l.*", &[0, 1, 2]),
    (&["lines"], "log-[2-9]", &[0, 2]),
    (&[], "", &[]),
];

pub(super) struct Subscribers {
    pub(super) rng: Rng,
    /// All versions of the metadata, and the one that each host has.
    pub(super) views: Vec<Arc<FixedView>>,
    pub(super) seen: BTreeMap<usize, usize>,
    members: Vec<Subscriber>,
    /// In how many of a thousand steps something goes wrong, and how many of a thousand processes are classic.
    mishaps: u64,
    classic: u64,
    /// The mean time between two steps of a member.
    pace: Micros,
    /// Whether a topic has changed after they came to rest.
    has_settled: bool,
    /// The members have shown that they work, and end.
    rests: bool,
}

/// One process.
#[derive(Clone, Debug, Default)]
struct Subscriber {
    /// `None` until a classic member has got one.
    id: Option<MemberId>,
    instance: Option<InstanceId>,
    is_classic: bool,
    /// A place in [`INTERESTS`].
    interest: usize,
    assignor: Option<Assignor>,
    /// `None` until it has joined.
    epoch: Option<Generation>,
    /// What a classic member has got from JoinGroup, until it has its assignment.
    joined: Option<Joined>,
    /// The last assignment, and what it uses.
    told: PartitionSet,
    using: PartitionSet,
    /// Whether the next heartbeat has all fields, and whether it has the partitions once they are as it was told.
    sends_all: bool,
    reports: bool,
    /// It gives up nothing until then.
    busy_until: Micros,
    coordinator: Option<usize>,
}

impl Subscribers {
    pub(super) fn new(seed: u64, has_parts: bool) -> Self {
        let mut rng = Rng::new(seed, Stream::Consumers);
        let mut view = FixedView { topics: vec![known(0, 0, 4), known(1, 1, 2)], ..FixedView::default() };
        view.configs.consumer_session_timeout = Duration::from_micros(rng.between(500, 2_500) * MS);
        view.part_bytes = has_parts.then_some(100);
        let (mishaps, pace) = (rng.between(10, 80), rng.between(20, 80) * MS);
        let classic = if rng.chance(500) { 600 } else { 0 };
        let (seen, members) = Default::default();
        Self {
            rng,
            views: vec![Arc::new(view)],
            seen,
            members,
            mishaps,
            classic,
            pace,
            has_settled: false,
            rests: false,
        }
    }

    fn current(&self) -> &FixedView {
        self.views.last().expect("there is a first version")
    }

    /// A new process. The first member is never classic, so that the group is converted in the end.
    fn start(&mut self, at: usize) -> Subscriber {
        let rng = &mut self.rng;
        if at > 0 && rng.chance(self.classic) {
            return Subscriber { is_classic: true, ..Subscriber::default() };
        }
        Subscriber {
            id: Some(MemberId::new(format!("m{at}-{}", rng.any()))),
            instance: at.is_multiple_of(2).then(|| InstanceId::new(format!("s{at}"))),
            interest: rng.below(INTERESTS.len() as u64 - 1) as usize,
            assignor: rng.chance(200).then_some(Assignor::Range),
            ..Subscriber::default()
        }
    }

    /// A topic grows, is deleted or is created.
    fn change_topic(&mut self) {
        let which = self.rng.below(TOPICS.len() as u64) as usize;
        let mut view = FixedView { version: self.views.len() as u64, ..self.current().clone() };
        match view.topics.iter().position(|known| known.topic.name.as_str() == TOPICS[which]) {
            Some(at) if which > 0 && self.rng.chance(500) => drop(view.topics.remove(at)),
            Some(at) => view.topics[at].partitions += 1,
            None => view.topics.push(known(which, 1 + view.version, 2)),
        }
        self.views.push(Arc::new(view));
    }

    /// The partitions that a member may have.
    fn subscribed(&self, member: &Subscriber) -> PartitionSet {
        let (.., places) = INTERESTS[member.interest];
        let topics = self.current().topics.iter();
        let topics = topics.filter(|known| places.iter().any(|at| TOPICS[*at] == known.topic.name.as_str()));
        topics
            .flat_map(|it| (0..it.partitions).map(|number| (it.topic.id, PartitionId::new(number))))
            .collect()
    }

    /// The next request of a member.
    fn question(&mut self, at: usize) -> Question {
        let (session_timeout, lines) =
            (self.current().configs.consumer_session_timeout, self.current().topics[0].partitions);
        let (group, me) = (groups::name(), &mut self.members[at]);
        let member = me.id.clone().unwrap_or_else(|| MemberId::new(""));
        match (me.is_classic, &me.joined, me.epoch) {
            (false, ..) => Question::Beat(me.heartbeat()),
            (true, Some(joined), _) => {
                let count = joined.members.len() as u32;
                let share = |at| (0..lines).filter(move |number| number % count == at);
                let assignments =
                    joined.members.iter().zip(0..).map(|(it, at)| (it.member.clone(), encoded(share(at))));
                Question::Sync(SyncGroup {
                    group,
                    generation: Some(joined.generation),
                    member,
                    instance: None,
                    protocol_type: None,
                    protocol: None,
                    assignments: assignments.collect(),
                })
            }
            (true, None, generation @ Some(_)) => {
                Question::ClassicBeat(Heartbeat { group, generation, member, instance: None })
            }
            (true, None, None) => {
                let metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x05lines\xff\xff\xff\xff");
                Question::Join(JoinGroup {
                    group,
                    member: me.id.clone(),
                    instance: None,
                    client: ClientInfo::default(),
                    session_timeout,
                    rebalance_timeout: Duration::ZERO,
                    protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
                    protocols: vec![Protocol { name: ProtocolName::new("range"), metadata }],
                    level: JoinLevel::MemberIdRequired,
                    reason: None,
                    random: Uuid::from_u128(self.rng.any().into()),
                })
            }
        }
    }
}

impl Subscriber {
    fn heartbeat(&mut self) -> ConsumerHeartbeat {
        let (names, pattern, _) = INTERESTS[self.interest];
        let is_full = std::mem::take(&mut self.sends_all) || self.epoch.is_none();
        let reports = self.using == self.told && std::mem::take(&mut self.reports);
        ConsumerHeartbeat {
            group: groups::name(),
            member: self.id.clone().expect("it has chosen one"),
            instance: self.instance.clone(),
            presence: self.epoch.map_or(Presence::Joins, Presence::Stays),
            client: ClientInfo::default(),
            viewer: None,
            rack: None,
            rebalance_timeout: is_full.then_some(Duration::ZERO),
            topics: is_full.then(|| names.iter().map(|name| (*name).to_owned()).collect()),
            pattern: is_full.then(|| pattern.to_owned()),
            assignor: self.assignor.filter(|_| is_full),
            owned: (is_full || reports).then(|| self.using.clone()),
        }
    }

    /// Does what Kafka's clients do with an answer.
    fn take(&mut self, answer: Answer) {
        let joined = self.joined.take();
        match answer {
            Ok(Some(Reply::Heartbeat(Ok(Some(place))))) => {
                self.epoch = Some(place.epoch);
                if let Some(assignment) = place.assignment {
                    self.using.extend(&assignment);
                    (self.told, self.reports) = (assignment, true);
                }
            }
            Ok(Some(Reply::Joined(Ok(joined)))) => self.joined = Some(joined),
            Ok(Some(Reply::Synced(Ok(synced)))) => {
                let numbers =
                    subscription::assigned(&synced.assignment).into_iter().flatten().flat_map(|it| it.1);
                self.told = numbers
                    .filter_map(PartitionId::from_kafka)
                    .map(|it| (known(0, 0, 0).topic.id, it))
                    .collect();
                (self.using, self.epoch) = (self.told.clone(), joined.map(|joined| joined.generation));
            }
            Ok(_) => {}
            Err(GroupError::MemberIdRequired { id }) => self.id = Some(id),
            Err(GroupError::NotCoordinator | GroupError::Loading | GroupError::Unavailable) => {
                (self.coordinator, self.sends_all) = (None, true);
            }
            Err(error) => {
                self.id.take_if(|_| self.is_classic && error == GroupError::UnknownMember);
                (self.epoch, self.told, self.using) = Default::default();
            }
        }
    }
}

impl Cluster {
    pub(super) fn start_subscribers(&mut self) {
        for at in 0..self.subscribers.rng.between(3, 5) as usize {
            let all = &mut self.subscribers;
            let member = all.start(at);
            all.members.push(member);
            // Classic members need time to form a group of their own.
            let latest = if all.members[at].is_classic || all.classic == 0 { 500 } else { 4_000 };
            let delay = all.rng.between(100, latest) * MS;
            self.after(Place::Client, delay, move |it| it.subscribe(at));
        }
    }

    /// A member does its next thing. It has one request in flight.
    fn subscribe(&mut self, at: usize) -> Checked {
        let (now, is_calm) = (self.now, self.healing.is_some());
        let all = &mut self.subscribers;
        if all.rests {
            return Ok(());
        }
        let me = &mut all.members[at];
        if me.using != me.told && me.busy_until <= now && all.rng.chance(150) {
            me.busy_until = now + all.rng.below(900) * MS;
        }
        if (is_calm || me.busy_until <= now) && all.rng.chance(400) {
            self.summary.marks.hit_if(me.using != me.told, Mark::PartitionHandedOver);
            me.using = me.told.clone();
        }
        let mut question = None;
        if !is_calm && all.rng.chance(all.mishaps) {
            let pause = all.rng.between(100, 2_500) * MS;
            match all.rng.below(7) {
                0 => {
                    self.after(Place::Client, pause, move |it| it.subscribe(at));
                    return Ok(());
                }
                1 => me.busy_until = now + pause,
                2 if !me.is_classic => {
                    (me.interest, me.sends_all) = (all.rng.below(INTERESTS.len() as u64) as usize, true);
                }
                // The process ends, and says so or not. Then it starts again.
                way @ 3..=5 => {
                    if way > 3 && !me.is_classic {
                        let is_away = way == 5 && me.instance.is_some();
                        let presence = if is_away { Presence::StepsAway } else { Presence::Leaves };
                        question = Some(Question::Beat(ConsumerHeartbeat { presence, ..me.heartbeat() }));
                    }
                    all.members[at] = Subscriber { coordinator: me.coordinator, ..all.start(at) };
                }
                _ => all.change_topic(),
            }
        }
        let is_last = question.is_some();
        let question = question.unwrap_or_else(|| all.question(at));
        let is_patient = matches!(question, Question::Join(_) | Question::Sync(_));
        let timeout = match (is_patient, is_calm) {
            (true, _) => JOIN_TIMEOUT,
            (false, true) => 400 * MS,
            (false, false) => all.rng.between(20, 400) * MS,
        };
        let (known, sent_all) =
            (all.members[at].epoch, matches!(&question, Question::Beat(it) if it.topics.is_some()));
        let host = all.members[at].coordinator.unwrap_or_else(|| self.route(OFFSETS));
        self.subscribers.members[at].coordinator = Some(host);
        self.ask_group(host, question, timeout, move |it, answer| {
            let all = &mut it.subscribers;
            if !is_last {
                all.members[at].take(answer);
                let has_skipped = known.zip(all.members[at].epoch).is_some_and(|(then, now)| then < now);
                it.summary.marks.hit_if(sent_all && has_skipped, Mark::EpochMissed);
            }
            let delay = all.rng.below(2 * all.pace);
            it.after(Place::Client, delay, move |it| it.subscribe(at));
            it.owners().map(drop)
        });
        Ok(())
    }

    /// The members that are not fenced, if no two of them use one partition (X16).
    fn owners(&mut self) -> Checked<Vec<&Subscriber>> {
        let Some(roster) = self.oracle.model(OFFSETS).roster() else { return Ok(Vec::new()) };
        self.summary.marks.hit_if(roster.has_converted, Mark::GroupConverted);
        let counts = |member: &&Subscriber| match (&member.id, member.epoch) {
            (Some(id), Some(generation)) if member.is_classic => roster.has(id, generation),
            (Some(id), Some(_)) => !roster.has_removed(id),
            _ => false,
        };
        let members: Vec<_> = self.subscribers.members.iter().filter(counts).collect();
        let mut owners = BTreeMap::new();
        for (member, partition) in members.iter().flat_map(|it| it.using.iter().map(move |used| (it, used))) {
            if let Some(other) = owners.insert(partition, member) {
                let seen = format!("gives {partition:?} to {member:?} and to {other:?}");
                return Err(Violation::new(Invariant::X16, seen).within(OFFSETS));
            }
        }
        Ok(members)
    }

    /// Nothing fails any more, so each partition that a member subscribes to gets an owner (X9). Then the members end.
    pub(super) fn check_subscribers(&mut self) -> Checked {
        if !self.plan.has_subscribers() || self.subscribers.rests {
            return Ok(());
        }
        let (count, all) = (self.owners()?.len(), &self.subscribers);
        let is_settled = |it: &Subscriber| it.using == it.told && it.using.is_subset(&all.subscribed(it));
        let used: BTreeSet<_> = all.members.iter().flat_map(|it| it.using.iter().copied()).collect();
        let wanted: BTreeSet<_> = all.members.iter().flat_map(|it| all.subscribed(it)).collect();
        if count < all.members.len() || !all.members.iter().all(is_settled) || used != wanted {
            let seen = format!("does not share {wanted:?} among {:?}", all.members);
            return Err(Violation::new(Invariant::X9, seen).within(OFFSETS));
        }
        // Any change of a member starts the assignor. This shows that a change of the topics does so alone.
        if !std::mem::replace(&mut self.subscribers.has_settled, true) {
            self.subscribers.change_topic();
            return self.check_subscribers();
        }
        self.subscribers.rests = true;
        Ok(())
    }
}

/// The topic with this place in [`TOPICS`], and an id from this number.
fn known(which: usize, number: u64, partitions: u32) -> KnownTopic {
    let id = TopicId::new(Uuid::from_u128(u128::from(number) + 1));
    KnownTopic { topic: GroupTopic { id, name: TopicName::new(TOPICS[which]).expect("valid") }, partitions }
}

/// A classic assignment of these partitions of the first topic.
fn encoded(numbers: impl Iterator<Item = u32>) -> Bytes {
    let numbers: Vec<_> = numbers.map(u32::to_be_bytes).collect();
    let count = (numbers.len() as u32).to_be_bytes();
    [&b"\0\0\0\0\0\x01\0\x05lines"[..], &count, numbers.as_flattened(), b"\xff\xff\xff\xff"].concat().into()
}
