//! The managers that move partitions, and the brokers that die, return and drain meanwhile.
//!
//! Each manager runs the real reconciler on what its own node sees and hears. The one that leads changes the real metadata.
//! The leaders of the partitions then change the members, as `members` says.
//!
//! The metadata is in no simulated log. A command takes effect at once if its manager leads the latest term of the root group,
//! and is refused otherwise. So all see the newest metadata, and no command has an unknown end.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use manager_metadata::reassign::plan::Move;
use manager_metadata::reassign::tracker::{Answers, Leader, MoveTracker, replicas_of};
use manager_metadata::{
    Broker, BrokerId, BrokerRegistration, BrokerState, Command, FeatureLevel, Metadata, Replicas, Response,
    TopicId, TopicKind, TopicName, TopicSettings,
};
use raft_core::{Configuration, GroupId, ReplicaId};
use raft_net::HostPort;
use raft_net::sans_io::Question;
use uuid::Uuid;

use super::{Cluster, Event, Mark};
use crate::full::host::Host;
use crate::full::mutant::Mutant;
use crate::full::plan::{BrokerEvent, Death, GroupPlan, MANAGERS, Micros};
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream};

/// The clocks of the managers run this much faster, because they wait for minutes where the simulation has seconds.
const SPEED: u64 = 20;
/// The mean time between two rounds of a manager: a second on its clock.
const ROUND: Micros = 1_000_000 / SPEED;
/// A broker is lost once it is away for this long, on the clock of the managers.
const RESTORE_AFTER: Duration = Duration::from_secs(40);
/// No manager may miss a broker that a leading manager saw within this time: 28 seconds on their clock.
const MISSED_AFTER: Micros = 28 * ROUND;
/// In a healed cluster, this long after all groups have leaders, no partition should be on a broker that is away.
pub(super) const MOVED_AFTER: Micros = 400 * ROUND;

/// What one manager remembers.
#[derive(Debug)]
struct Seat {
    life: u64,
    leads: bool,
    tracker: MoveTracker,
    looked_at: Micros,
    /// The moves that begin when their replicas have answered.
    next: Vec<Move>,
    /// What it has asked the replicas in the last round.
    question: Option<Question>,
}

#[derive(Debug)]
pub(super) struct Managers {
    metadata: Metadata,
    /// By host.
    seats: BTreeMap<usize, Seat>,
    /// When a leading manager saw each broker last.
    seen: BTreeMap<BrokerId, Micros>,
    broker_events: VecDeque<BrokerEvent>,
    /// The hosts that never return.
    gone: BTreeSet<usize>,
    rng: Rng,
}

impl Managers {
    /// Registers the brokers, and creates a topic with all partitions of the plan.
    pub(super) fn new(
        seed: u64,
        groups: &[GroupPlan],
        hosts: &[Host],
        broker_events: &[BrokerEvent],
    ) -> Self {
        let mut managers = Self {
            metadata: Metadata::default(),
            seats: BTreeMap::new(),
            seen: BTreeMap::new(),
            broker_events: broker_events.iter().copied().collect(),
            gone: BTreeSet::new(),
            rng: Rng::new(seed, Stream::Moves),
        };
        for host in &hosts[MANAGERS..] {
            let address = HostPort::new("broker", 9092).expect("a valid address");
            managers.apply(Command::RegisterBroker(BrokerRegistration {
                replica: host.replica,
                kafka: address.clone(),
                peer: address,
                rack: None,
                knows: FeatureLevel::NEWEST,
            }));
        }
        let replicas = |plan: &GroupPlan| {
            Replicas::new(plan.members.iter().map(|at| hosts[*at].id()).collect()).expect("different brokers")
        };
        managers.apply(Command::CreateTopic {
            name: TopicName::new("moved").expect("a valid name"),
            id: TopicId::new(Uuid::from_u128(1)),
            kind: TopicKind::Records(TopicSettings::default()),
            partitions: groups.iter().filter(|plan| plan.group != GroupId::ROOT).map(replicas).collect(),
        });
        managers
    }

    fn apply(&mut self, command: Command) -> Response {
        let at = self.metadata.changed_at().next();
        self.metadata.apply(at, command)
    }

    fn replicas(&self, group: GroupId) -> Option<&Replicas> {
        let (topic, id) = self.metadata.partition_of(group)?;
        Some(&topic.partition(id)?.replicas)
    }

    /// The voters that a partition should have. `None` for the root group.
    pub(super) fn voters(&self, group: GroupId) -> Option<Configuration> {
        self.replicas(group).map(|replicas| self.metadata.voters(replicas))
    }

    /// Whether a host never returns.
    pub(super) fn is_gone(&self, host: usize) -> bool {
        self.gone.contains(&host)
    }

    /// Whether partitions may be on this disk.
    pub(super) fn is_registered(&self, replica: ReplicaId) -> bool {
        self.metadata.broker(replica.node).is_some_and(|broker| broker.replica == replica)
    }
}

fn host_of(broker: BrokerId) -> usize {
    broker.as_u64() as usize - 1
}

impl Cluster {
    /// Lets the managers plan moves, and the leaders change their members.
    pub(super) fn start_managers(&mut self) {
        self.schedule(self.now, Event::Operate);
        self.schedule(self.now, Event::Manage);
    }

    /// The last broker is lost for good, or else begins to drain.
    pub(super) fn remove_last_broker(&mut self, is_lost: bool) -> Checked {
        let host = self.hosts.len() - 1;
        if is_lost {
            return self.lose_host(host);
        }

        let drain = Command::SetBrokerState { broker: self.hosts[host].id(), state: BrokerState::Draining };
        if let Some(managers) = &mut self.managers {
            managers.apply(drain);
        }
        Ok(())
    }

    /// Each manager looks once.
    pub(super) fn manage(&mut self) -> Checked {
        let Some(managers) = &mut self.managers else { return Ok(()) };
        let next = self.now + managers.rng.between(ROUND / 2, ROUND * 3 / 2);
        self.schedule(next, Event::Manage);
        for host in 0..MANAGERS {
            if self.is_there(host) {
                self.round(host)?;
            }
        }
        Ok(())
    }

    /// One round of the reconciler, as in `manager::controller::reassign`: first what was planned in the last one, then the next plan.
    fn round(&mut self, host: usize) -> Checked {
        let (now, replica, life) = (self.now, self.hosts[host].replica, self.hosts[host].life);
        let Some(core) = self.core(host, GroupId::ROOT) else { return Ok(()) };
        let leader = match core.soft_state().leader {
            Some(_) if core.is_serving() => Leader::Me,
            Some(_) => Leader::Other,
            None => Leader::Unknown,
        };
        let leads = leader == Leader::Me;
        let can_commit = leads && self.oracle.leads(replica, GroupId::ROOT);
        let leaders: BTreeMap<GroupId, BrokerId> = if leads { self.leaders() } else { BTreeMap::new() };
        let (Some(process), Some(managers)) = (&mut self.hosts[host].process, &mut self.managers) else {
            return Ok(());
        };
        let seat = managers.seats.remove(&host).filter(|seat| seat.life == life);
        let mut seat = seat.unwrap_or_else(|| Seat {
            life,
            leads: false,
            tracker: MoveTracker::new(RESTORE_AFTER),
            looked_at: now,
            next: Vec::new(),
            question: None,
        });
        let said: Answers =
            seat.question.take().map_or_else(Answers::new, |question| process.node.take_answers(question));
        for next in std::mem::take(&mut seat.next) {
            if leads && seat.tracker.may_begin(&next, &said) {
                let is_taken = can_commit && self.set_replicas(host, &next);
                seat.tracker.ended(&next, is_taken);
            }
        }
        let (Some(process), Some(managers)) = (&self.hosts[host].process, &mut self.managers) else {
            return Ok(());
        };
        let peers = managers.metadata.brokers().filter_map(|broker| process.node.peer(broker.id()));
        let is_live = |peer: &ReplicaId| {
            managers.is_registered(*peer) || self.mutant == Some(Mutant::EmptyDiskCountedAsCopy)
        };
        let mut live: BTreeSet<BrokerId> = peers.filter(is_live).map(|peer| peer.node).collect();
        if can_commit {
            managers.seen.extend(live.iter().map(|broker| (*broker, now)));
        }
        if self.mutant == Some(Mutant::ReturnNotNoticed) {
            live.retain(|broker| !seat.tracker.away().contains_key(broker));
        }
        let elapsed = Duration::from_micros((now - seat.looked_at) * SPEED);
        seat.looked_at = now;
        seat.tracker.look(leader, &managers.metadata, &live, elapsed);
        if self.mutant == Some(Mutant::AllLostAtOnce) && leads && !seat.leads {
            let ages = RESTORE_AFTER.as_secs();
            (0..ages).for_each(|_| {
                seat.tracker.look(leader, &managers.metadata, &live, Duration::from_secs(1));
            });
        }
        seat.leads = leads;
        let is_led = |group| leaders.get(&group).is_some_and(|leader| live.contains(leader));
        seat.tracker.hear(&said, elapsed, is_led);
        seat.tracker.has_leaders(&managers.metadata, is_led);
        let plan = seat.tracker.plan(&managers.metadata);
        let is_missed = |next: &&Move| {
            let seen = managers.seen.get(&next.from).copied().unwrap_or(0);
            seat.tracker.away().contains_key(&next.from) && now - seen < MISSED_AFTER
        };
        let is_draining = |next: &&Move| {
            managers.metadata.broker(next.from).is_some_and(|broker| broker.state == BrokerState::Draining)
        };
        let hasty = plan.moves.iter().find(|next| can_commit && is_missed(next) && !is_draining(next));
        if let Some(next) = hasty {
            let seen = format!("takes a partition from n{}, which was there a moment ago", next.from);
            return Err(Violation::by(replica.node, Invariant::V11, seen).within(next.group));
        }
        let mut asked: Vec<(GroupId, BrokerId)> = seat.tracker.moving().into_iter().collect();
        if leads && !plan.moves.is_empty() {
            let node = replica.node.as_u64();
            self.trace
                .event(now, node, "plan", None, plan.moves.len() as u64, || format!("{:?}", plan.moves));
        }
        if leads {
            asked.extend(replicas_of(&managers.metadata, &plan.moves));
            seat.next = plan.moves;
        }
        if !asked.is_empty()
            && let Some(process) = &mut self.hosts[host].process
        {
            seat.question = Some(process.node.ask_replicas(&asked));
        }
        managers.seats.insert(host, seat);
        self.settle(host)
    }

    /// The brokers that lead a group now.
    fn leaders(&self) -> BTreeMap<GroupId, BrokerId> {
        let groups = self.plan.groups.iter().enumerate();
        groups.filter_map(|(at, plan)| Some((plan.group, self.hosts[self.leading(at)?.0].id()))).collect()
    }

    /// A manager writes a move into the metadata. Returns whether the metadata has taken it.
    fn set_replicas(&mut self, host: usize, next: &Move) -> bool {
        let Some(managers) = &mut self.managers else { return false };
        let Move { group, epoch, from, to, ref replicas } = *next;
        let response = managers.apply(Command::SetReplicas { group, epoch, replicas: replicas.clone() });
        let is_taken = matches!(response, Response::SetReplicas(Ok(_)));
        if is_taken {
            self.note(host, "move", Some(group), to.as_u64(), || format!("from n{from} to n{to}"));
            self.summary.marks.hit(Mark::PartitionMoved);
            self.follow_metadata();
        }
        is_taken
    }

    /// The brokers that should hold a partition open its log when they see that.
    fn follow_metadata(&mut self) {
        let Some(managers) = &self.managers else { return };
        for (at, plan) in self.plan.groups.iter_mut().enumerate() {
            let Some(replicas) = managers.replicas(plan.group) else { continue };
            plan.members = replicas.as_slice().iter().map(|broker| host_of(*broker)).collect();
            for host in plan.members.iter().filter(|host| managers.is_registered(self.hosts[**host].replica))
            {
                self.operators.hold(at, *host);
            }
        }
    }

    /// Whether a host has the disk with which it is registered, and its process runs.
    fn has_copies(&self, host: usize) -> bool {
        let is_registered =
            self.managers.as_ref().is_some_and(|managers| managers.is_registered(self.hosts[host].replica));
        is_registered && self.hosts[host].process.is_some()
    }

    /// All partitions are on brokers that are there. Otherwise, one that is not.
    pub(super) fn check_copies(&self) -> Checked {
        let partitions = self.plan.groups.iter().filter(|plan| plan.group != GroupId::ROOT);
        for GroupPlan { group, members, .. } in partitions.filter(|_| self.managers.is_some()) {
            if let Some(host) = members.iter().find(|host| !self.has_copies(**host)) {
                let seen = "should have a copy, and is lost or has an empty disk";
                return Err(Violation::by(self.hosts[*host].id(), Invariant::V11, seen).within(*group));
            }
        }
        Ok(())
    }

    /// While a partition moves, it never has fewer voters than before.
    pub(super) fn check_moving(&self, at: usize) -> Checked {
        let group = self.plan.groups[at].group;
        let wanted = self.managers.as_ref().and_then(|managers| managers.voters(group));
        let (Some(wanted), Some((host, core))) = (wanted, self.leading(at)) else { return Ok(()) };
        let (has, needs) = (core.membership().voters().voters().len(), wanted.voters().len());
        if has >= needs {
            return Ok(());
        }
        let seen = format!("leads {has} voters while its partition moves, and needs {needs}");
        Err(Violation::by(self.hosts[host].id(), Invariant::V11, seen).within(group))
    }

    /// Decommissions brokers that are not needed. If the members of all groups are as wanted, and none is missing, the next
    /// thing happens to a broker.
    pub(super) fn go_on(&mut self, is_settled: bool) -> Checked {
        if is_settled || self.mutant == Some(Mutant::DecommissionedBeforeCopyIsMade) {
            self.decommission()?;
        }
        if !is_settled || self.check_copies().is_err() {
            return Ok(());
        }
        let Some(managers) = &mut self.managers else { return Ok(()) };
        if managers.metadata.brokers().any(|broker| broker.state == BrokerState::Draining) {
            return Ok(());
        }
        managers.broker_events.pop_front().map_or(Ok(()), |event| self.begin_broker_event(event))
    }

    fn decommission(&mut self) -> Checked {
        let Some(managers) = &mut self.managers else { return Ok(()) };
        let is_over = |broker: &&Arc<Broker>| {
            broker.state == BrokerState::Draining || managers.gone.contains(&host_of(broker.id()))
        };
        let leaving: Vec<BrokerId> =
            managers.metadata.brokers().filter(is_over).map(|broker| broker.id()).collect();
        for broker in leaving {
            let response = self.managers.as_mut().map(|it| it.apply(Command::DecommissionBroker { broker }));
            let host = host_of(broker);
            let is_done = matches!(response, Some(Response::DecommissionBroker(Ok(()))));
            if !is_done || self.managers.as_ref().is_some_and(|managers| managers.is_gone(host)) {
                continue;
            }
            self.summary.marks.hit(Mark::BrokerDrained);
            let replica = self.hosts[host].replica;
            let needs =
                |at: &usize| self.leading(*at).is_some_and(|(_, core)| core.membership().is_voter(replica));
            if let Some(at) = (0..self.plan.groups.len()).find(needs) {
                let seen = "is decommissioned, and still has one of the good copies";
                return Err(Violation::by(broker, Invariant::V11, seen).within(self.plan.groups[at].group));
            }
            self.lose_host(host)?;
        }
        Ok(())
    }

    /// A host never returns.
    fn lose_host(&mut self, host: usize) -> Checked {
        if self.hosts[host].process.is_some() {
            self.kill(host, Death::Kill)?;
        }
        self.replace_disk(host);
        if let Some(managers) = &mut self.managers {
            managers.gone.insert(host);
        }
        Ok(())
    }

    fn begin_broker_event(&mut self, event: BrokerEvent) -> Checked {
        let Some(managers) = &mut self.managers else { return Ok(()) };
        let is_useful = |broker: &&Arc<Broker>| self.hosts[host_of(broker.id())].replica == broker.replica;
        let brokers: Vec<BrokerId> =
            managers.metadata.brokers().filter(is_useful).map(|broker| broker.id()).collect();
        let can_spare = brokers.len() > 3;
        let (BrokerEvent::Away { broker, .. }
        | BrokerEvent::Lost { broker }
        | BrokerEvent::Wiped { broker, .. }
        | BrokerEvent::Drained { broker }) = event;
        let broker = brokers[(broker % brokers.len() as u64) as usize];
        let host = host_of(broker);
        self.trace.event(self.now, broker.as_u64(), "fate", None, 0, || format!("{event:?}"));
        match event {
            BrokerEvent::Away { down, .. } => self.take_down(host, down)?,
            BrokerEvent::Lost { .. } if can_spare => self.lose_host(host)?,
            BrokerEvent::Wiped { down, is_registered, .. } if can_spare || is_registered => {
                let old = self.hosts[host].replica.disk;
                self.take_down(host, down)?;
                self.replace_disk(host);
                let new = self.hosts[host].replica.disk;
                if let Some(managers) = self.managers.as_mut().filter(|_| is_registered) {
                    managers.apply(Command::ReplaceDisk { broker, old, new });
                    self.follow_metadata();
                }
            }
            BrokerEvent::Drained { .. } if can_spare => {
                managers.apply(Command::SetBrokerState { broker, state: BrokerState::Draining });
            }
            _ => {}
        }
        Ok(())
    }
}
