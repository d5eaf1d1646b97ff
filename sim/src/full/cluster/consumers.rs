//! The consumers of a group. They join, read, commit what they have read, and sometimes freeze, leave or start again.
//!
//! After an error, a consumer does what a real client does. The requests of one connection arrive in order. If the
//! consumer gives the connection up, they may still arrive after newer ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_coordinators::group::Settings;
use broker_core::service::group::{
    ClientInfo, CommitOffsets, Generation, GroupError, Heartbeat, InstanceId, JoinGroup, JoinLevel, Joined,
    Leaving, MemberId, Protocol, ProtocolName, ProtocolType, SyncGroup,
};
use bytes::Bytes;
use raft_core::GroupId;
use raft_net::sans_io::Ticket;
use uuid::Uuid;

use super::coordinators::{Asked, Groups};
use super::{Cluster, Event, What};
use crate::full::app::groups::{self, Commit, PARTITIONS};
use crate::full::app::{Verdict, demand};
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::Rng;

const MS: Micros = 1_000;
/// How long a consumer waits at most until the others have joined, too.
const JOIN_TIMEOUT: Micros = 8_000 * MS;

/// The most consumers of a group, with those that were replaced.
const CONSUMERS_MAX: usize = 8;

/// What a group's consumers have in common.
#[derive(Debug)]
pub(super) struct Habits {
    pub(super) settings: Settings,
    session_timeout: Duration,
    /// The mean time between two steps of a consumer.
    pace: Micros,
    /// How long a request may take.
    pub(super) timeout: Micros,
    /// How many in a thousand steps go wrong.
    mishaps: u64,
}

impl Habits {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let settings = Settings {
            initial_rebalance_delay: Duration::from_micros(rng.between(0, 300) * MS),
            session_timeout_min: Duration::ZERO,
            ..Settings::default()
        };
        Self {
            settings,
            session_timeout: Duration::from_micros(rng.between(300, 2_500) * MS),
            pace: rng.between(20, 80) * MS,
            timeout: rng.between(200, 2_000) * MS,
            mishaps: if rng.chance(750) { rng.between(5, 60) } else { 0 },
        }
    }
}

/// A request on its way to a broker.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) host: usize,
    pub(super) life: u64,
    pub(super) group: GroupId,
    pub(super) consumer: usize,
    pub(super) connection: u64,
    pub(super) request: Request,
}

#[derive(Debug)]
pub(super) enum Request {
    Join(JoinGroup),
    Sync(SyncGroup),
    Heartbeat(Heartbeat),
    Leave(Leaving),
    /// The commit with this number.
    Commit(usize, CommitOffsets),
}

/// An answer on its way to a consumer.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Joined(Box<Joined>),
    Synced(Bytes),
    Positions(Result<BTreeMap<u8, i64>, GroupError>),
    Refused(GroupError),
}

/// How far a consumer has come.
#[derive(Clone, Debug)]
enum Place {
    Outside,
    Joined(Box<Joined>),
    /// It has its part of the work, and does not know yet where to continue.
    Assigned(Generation, Vec<u8>),
    Reading(Reading),
}

#[derive(Clone, Debug)]
struct Reading {
    generation: Generation,
    /// The next record of each partition.
    positions: BTreeMap<u8, i64>,
    /// Whether the consumer has gone back on purpose.
    may_go_back: bool,
    /// How many commits were in the log when it asked for the positions.
    since: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Consumer {
    instance: Option<InstanceId>,
    level: JoinLevel,
    member: Option<MemberId>,
    place: Place,
    /// The host that it takes for the coordinator, and the life of its process.
    broker: Option<(usize, u64)>,
    pub(super) connection: u64,
    /// When its last request on this connection arrives.
    arrives: Micros,
    /// It waits for an answer until then.
    waits_until: Option<Micros>,
    pub(super) answers: Vec<(u64, Answer)>,
    /// How many commits were in the log when it last asked where to continue.
    asked_at: usize,
    frozen_until: Micros,
    /// Another process has its name, and it does not know yet.
    is_replaced: bool,
}

impl Consumer {
    pub(super) fn new(rng: &mut Rng) -> Self {
        let instance = rng.chance(400).then(|| InstanceId::new(format!("s{}", rng.any())));
        let levels = [JoinLevel::Basic, JoinLevel::MemberIdRequired, JoinLevel::SkipAssignment];
        Self {
            instance,
            level: rng.pick(&levels).copied().unwrap_or(JoinLevel::Basic),
            member: None,
            place: Place::Outside,
            broker: None,
            connection: 0,
            arrives: 0,
            waits_until: None,
            answers: Vec::new(),
            asked_at: 0,
            frozen_until: 0,
            is_replaced: false,
        }
    }

    /// It closes its connection, and looks for the coordinator again. It keeps its part of the work.
    fn disconnect(&mut self) {
        (self.broker, self.waits_until) = (None, None);
        (self.connection, self.arrives) = (self.connection + 1, 0);
        self.answers.clear();
        if let Place::Joined(_) = self.place {
            self.place = Place::Outside;
        }
    }

    fn take(&mut self, answer: Answer) {
        match answer {
            Answer::Joined(joined) => {
                self.member = Some(joined.member.clone());
                (self.place, self.waits_until) = (Place::Joined(joined), None);
            }
            Answer::Synced(assignment) => {
                if let Place::Joined(joined) = &self.place {
                    self.place = Place::Assigned(joined.generation, assignment.to_vec());
                }
                self.waits_until = None;
            }
            Answer::Positions(Ok(committed)) => {
                if let Place::Assigned(generation, partitions) = &self.place {
                    let position = |partition: &u8| committed.get(partition).copied().unwrap_or(0);
                    let positions = partitions.iter().map(|part| (*part, position(part))).collect();
                    let (generation, since) = (*generation, self.asked_at);
                    self.place = Place::Reading(Reading { generation, positions, since, may_go_back: false });
                }
                self.waits_until = None;
            }
            Answer::Positions(Err(error)) | Answer::Refused(error) => self.recover(error),
        }
    }

    /// Does what Kafka's clients do after an error.
    fn recover(&mut self, error: GroupError) {
        self.waits_until = None;
        match error {
            GroupError::NotCoordinator | GroupError::Loading => self.disconnect(),
            GroupError::Unavailable if !matches!(self.place, Place::Joined(_)) => {}
            GroupError::MemberIdRequired { id } => self.member = Some(id),
            // Another client has its name. It ends, and its process starts again.
            GroupError::UnknownMember | GroupError::FencedInstance => {
                (self.member, self.place) = (None, Place::Outside);
            }
            _ => self.place = Place::Outside,
        }
    }
}

impl Cluster {
    /// All consumers begin.
    pub(super) fn start_consumers(&mut self) {
        let all = self.groups.all.iter();
        let all = all.flat_map(|(group, of)| (0..of.consumers.len()).map(|consumer| (*group, consumer)));
        for (group, consumer) in all.collect::<Vec<_>>() {
            let at = self.groups.rng.between(100, 1_000) * MS;
            self.schedule(at, Event::Consume { group, consumer });
        }
    }

    /// A consumer does its next thing.
    pub(super) fn consume(&mut self, group: GroupId, consumer: usize) -> Checked {
        let (now, is_calm) = (self.now, self.healing.is_some());
        if self.groups.rests {
            return Ok(());
        }
        let Groups { all, rng, .. } = &mut self.groups;
        let Some(coordinated) = all.get_mut(&group) else { return Ok(()) };
        let next = now + rng.between(0, 2 * coordinated.habits.pace);
        let is_mishap = !is_calm && rng.chance(coordinated.habits.mishaps);
        let me = &coordinated.consumers[consumer];
        if me.is_replaced && (is_calm || me.member.is_none()) {
            return Ok(());
        }
        self.schedule(next, Event::Consume { group, consumer });
        let Some(me) = self.groups.consumer(group, consumer) else { return Ok(()) };
        if me.frozen_until > now && !is_calm {
            return Ok(());
        }
        for (connection, answer) in std::mem::take(&mut me.answers) {
            if connection == me.connection {
                me.take(answer);
            }
        }
        let is_alive = |(host, life): (usize, u64)| {
            let host = &self.hosts[host];
            host.life == life && host.process.is_some()
        };
        if me.waits_until.is_some_and(|until| until <= now) || me.broker.is_some_and(|at| !is_alive(at)) {
            me.disconnect();
        }
        if is_mishap {
            return self.fail(group, consumer);
        }
        if me.waits_until.is_some() {
            return Ok(());
        }
        let Some((host, _)) = me.broker else {
            self.find_coordinator(group, consumer);
            return Ok(());
        };
        match &me.place {
            Place::Outside if me.is_replaced => Ok(()),
            Place::Outside => self.join(group, consumer),
            Place::Joined(_) => self.sync(group, consumer),
            Place::Assigned(..) => self.ask_positions(group, consumer, host),
            Place::Reading(_) => self.read_on(group, consumer),
        }
    }

    /// Something happens to a consumer.
    fn fail(&mut self, group: GroupId, consumer: usize) -> Checked {
        let now = self.now;
        let Groups { all, rng, .. } = &mut self.groups;
        let Some(coordinated) = all.get_mut(&group) else { return Ok(()) };
        let me = &mut coordinated.consumers[consumer];
        match rng.below(4) {
            0 | 1 => me.frozen_until = now + rng.tailed(100, 1_000) * MS,
            2 => {
                // The process starts again. The old one may only have frozen.
                let new = Consumer {
                    instance: me.instance.clone(),
                    level: me.level,
                    connection: me.connection + 1,
                    is_replaced: me.is_replaced,
                    ..Consumer::new(rng)
                };
                let old = std::mem::replace(me, new);
                let is_there = matches!(old.place, Place::Reading(_)) && rng.chance(500);
                if is_there && !old.is_replaced && coordinated.consumers.len() < CONSUMERS_MAX {
                    let frozen_until = now + rng.tailed(100, 1_000) * MS;
                    let consumer = coordinated.consumers.len();
                    coordinated.consumers.push(Consumer { is_replaced: true, frozen_until, ..old });
                    self.schedule(frozen_until, Event::Consume { group, consumer });
                }
            }
            _ => {
                let leaving =
                    Leaving { member: me.member.take(), instance: me.instance.clone(), reason: None };
                me.place = Place::Outside;
                if leaving.member.is_some() {
                    self.call(group, consumer, Request::Leave(leaving), None);
                }
            }
        }
        Ok(())
    }

    /// Any broker tells a client which one it takes for the coordinator.
    fn find_coordinator(&mut self, group: GroupId, consumer: usize) {
        let asked = self.groups.rng.below(self.hosts.len() as u64) as usize;
        let Some(process) = &self.hosts[asked].process else { return };
        let Some((_, leader)) = process.node_status.leaders.get(&group) else { return };
        let found = self.hosts.iter().position(|host| host.id() == *leader);
        let found = found.map(|host| (host, self.hosts[host].life));
        if let Some(me) = self.groups.consumer(group, consumer) {
            me.broker = found;
        }
    }

    /// Sends a request to the coordinator. The consumer waits for its answer for so long, or not at all.
    fn call(&mut self, group: GroupId, consumer: usize, request: Request, waits: Option<Micros>) {
        let now = self.now;
        let latency = self.groups.rng.tailed(100, 2_000);
        let Some(me) = self.groups.consumer(group, consumer) else { return };
        let Some((host, life)) = me.broker else { return };
        me.arrives = (me.arrives + 1).max(now + latency);
        me.waits_until = waits.map(|waits| now + waits);
        let (connection, arrives) = (me.connection, me.arrives);
        let call = Call { host, life, group, consumer, connection, request };
        self.schedule(arrives, Event::Call(Box::new(call)));
    }

    fn join(&mut self, group: GroupId, consumer: usize) -> Checked {
        let random = Uuid::from_u128(self.groups.rng.any().into());
        let Some(coordinated) = self.groups.all.get(&group) else { return Ok(()) };
        let me = &coordinated.consumers[consumer];
        let request = JoinGroup {
            group: groups::name(),
            member: me.member.clone(),
            instance: me.instance.clone(),
            client: ClientInfo { id: format!("c{consumer}"), host: String::new() },
            session_timeout: coordinated.habits.session_timeout,
            rebalance_timeout: Duration::ZERO,
            protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
            protocols: vec![Protocol { name: ProtocolName::new("range"), metadata: Bytes::new() }],
            level: me.level,
            reason: None,
            random,
        };
        let timeout = self.join_timeout();
        self.call(group, consumer, Request::Join(request), Some(timeout));
        Ok(())
    }

    /// A consumer that gives up too early leaves a member behind. The group must get rid of it.
    fn join_timeout(&mut self) -> Micros {
        let is_patient = self.healing.is_some() || self.groups.rng.chance(500);
        if is_patient { JOIN_TIMEOUT } else { self.groups.rng.between(100 * MS, JOIN_TIMEOUT) }
    }

    /// The leader of the group shares out the work, each time in another way.
    fn sync(&mut self, group: GroupId, consumer: usize) -> Checked {
        let turn = self.groups.rng.below(PARTITIONS.into()) as usize;
        let Some(me) = self.groups.consumer(group, consumer) else { return Ok(()) };
        let Place::Joined(joined) = &me.place else { return Ok(()) };
        let count = joined.members.len();
        let assignments = joined.members.iter().enumerate().map(|(at, member)| {
            let share = (0..PARTITIONS).filter(|partition| (usize::from(*partition) + turn) % count == at);
            (member.member.clone(), share.collect())
        });
        let request = SyncGroup {
            group: groups::name(),
            generation: Some(joined.generation),
            member: joined.member.clone(),
            instance: me.instance.clone(),
            protocol_type: None,
            protocol: None,
            assignments: if joined.skip_assignment { Vec::new() } else { assignments.collect() },
        };
        let timeout = self.join_timeout();
        self.call(group, consumer, Request::Sync(request), Some(timeout));
        Ok(())
    }

    fn ask_positions(&mut self, group: GroupId, consumer: usize, host: usize) -> Checked {
        let (now, asked_at) = (self.now, self.oracle.model(group).book().map_or(0, |book| book.logged()));
        let Some(coordinated) = self.groups.all.get_mut(&group) else { return Ok(()) };
        let (timeout, me) = (coordinated.habits.timeout, &mut coordinated.consumers[consumer]);
        (me.waits_until, me.asked_at) = (Some(now + timeout + MS), asked_at);
        let connection = me.connection;
        if self.hosts[host].paused_until > now {
            return Ok(());
        }
        self.expect_outcome(Ticket(self.next_ticket + 1), Asked::Offsets { group, consumer, connection });
        self.ask(host, group, What::Reconcile, 0, timeout).map(|_| ())
    }

    /// The consumer reads some records, and commits how far it has come, or says that it is alive.
    fn read_on(&mut self, group: GroupId, consumer: usize) -> Checked {
        // With a small window, a new member could never catch up with the commits.
        let commits = if self.healing.is_some() && self.is_window_small() { 70 } else { 700 };
        let Groups { all, rng, .. } = &mut self.groups;
        let Some(coordinated) = all.get_mut(&group) else { return Ok(()) };
        let me = &mut coordinated.consumers[consumer];
        let (member, instance) = (me.member.clone(), me.instance.clone());
        let Place::Reading(reading) = &mut me.place else { return Ok(()) };
        let generation = reading.generation;
        let partitions: Vec<u8> = reading.positions.keys().copied().collect();
        let Some(partition) = rng.pick(&partitions).copied().filter(|_| rng.chance(commits)) else {
            let member = member.unwrap_or_else(|| MemberId::new(""));
            let beat = Heartbeat { group: groups::name(), generation: Some(generation), member, instance };
            self.call(group, consumer, Request::Heartbeat(beat), None);
            return Ok(());
        };
        // Sometimes it commits again before it has the answer.
        let mut requests = Vec::new();
        for _ in 0..rng.between(1, 2) {
            let position = reading.positions.entry(partition).or_default();
            if rng.chance(30) {
                *position = rng.below(*position as u64 + 1) as i64;
                reading.may_go_back = true;
            } else {
                *position += rng.between(0, 20) as i64;
            }
            let (offset, since, may_go_back) = (*position, reading.since, reading.may_go_back);
            let commit = Commit { generation, partition, offset, since, may_go_back };
            let Some(book) = self.oracle.model(group).book() else { return Ok(()) };
            let (number, topics) = book.commits(commit);
            let request = CommitOffsets {
                group: groups::name(),
                generation: Some(generation),
                member: member.clone(),
                instance: instance.clone(),
                retention: None,
                topics,
            };
            requests.push(Request::Commit(number, request));
        }
        requests.into_iter().for_each(|request| self.call(group, consumer, request, None));
        Ok(())
    }

    /// Nothing fails any more, so all consumers come to work (X9). Then they end, and the logs come to rest.
    pub(super) fn check_consumers(&mut self) -> Checked {
        if !self.groups.rests {
            self.groups.all.iter().try_for_each(|(group, of)| {
                check_shares(&of.consumers).map_err(|seen| Violation::new(Invariant::X9, seen).within(*group))
            })?;
            self.groups.rests = true;
        }
        Ok(())
    }
}

/// Checks that consumers share all partitions.
fn check_shares(consumers: &[Consumer]) -> Verdict {
    let mut generations = BTreeSet::new();
    let mut shared = Vec::new();
    for me in consumers.iter().filter(|me| !me.is_replaced) {
        let Place::Reading(reading) = &me.place else { return Err(format!("has no work for {me:?}")) };
        generations.insert(reading.generation);
        shared.extend(reading.positions.keys().copied());
    }
    shared.sort_unstable();
    demand!(
        generations.len() == 1 && shared.iter().copied().eq(0..PARTITIONS),
        "shares {shared:?} in the generations {generations:?}"
    );
    Ok(())
}
