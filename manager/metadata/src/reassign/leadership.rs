//! Decides which partitions a broker hands over, to which brokers, and why. Each broker runs this once a second.
//!
//! The first replica of a partition is its preferred leader, and placement spreads those evenly. After a broker was
//! down, others lead its partitions, and each leader checks whether the preferred broker is back. A broker that is
//! unfit to lead hands over all partitions. So does a broker whose copy of the metadata has stopped, because it may
//! serve no client.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft_core::GroupId;
use raft_net::monitoring::NodeStatus;

use crate::{BrokerId, Demotion, Metadata};

/// In how many rounds in a row the preferred leader must be ready. A broker that comes and goes does not get its
/// partitions each time.
const ROUNDS_BEFORE_RETURN: u32 = 10;
/// The most handovers that begin in one round.
pub const AT_ONCE: usize = 256;

/// Why a broker hands a partition over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The managers have chosen another preferred leader, or that broker is back after a restart or a demotion.
    Balance,
    /// A client has sent ElectLeaders.
    Election,
    /// The broker is draining, or has left the cluster.
    Drain,
    /// The partition's replica moves away from the broker.
    Move,
    /// The broker is demoted.
    Demotion(Demotion),
    /// The broker's copy of the metadata has stopped.
    StoppedMetadata,
    /// The broker is stopping.
    Shutdown,
}

impl Cause {
    /// Whether the broker cannot serve its clients, so that the handover waits for no running job.
    pub fn is_urgent(self) -> bool {
        match self {
            Self::Balance | Self::Election | Self::Drain | Self::Move | Self::Shutdown => false,
            Self::Demotion(Demotion::Maintenance { .. } | Demotion::SlowDisk) => false,
            Self::Demotion(_) | Self::StoppedMetadata => true,
        }
    }

    /// Whether the handover is only an improvement that no operator has asked for. The partition then keeps its leader
    /// rather than interrupt a job or keep its workers idle for long.
    pub fn is_optional(self) -> bool {
        matches!(self, Self::Balance | Self::Demotion(Demotion::SlowDisk))
    }

    /// Why a broker should lead nothing, if that is so.
    fn to_leave(metadata: &Metadata, broker: BrokerId, status: &NodeStatus) -> Option<Self> {
        if status.is_behind(GroupId::ROOT, broker) {
            return Some(Self::StoppedMetadata);
        }
        if !metadata.fitness(broker).hands_over() {
            return None;
        }

        Some(metadata.demotion(broker).map_or(Self::Drain, Self::Demotion))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Balance => f.write_str("the other broker is the preferred leader"),
            Self::Election => f.write_str("a client has asked for the preferred leader"),
            Self::Drain => f.write_str("this broker is draining"),
            Self::Move => f.write_str("this broker's replica moves to another broker"),
            Self::Demotion(demotion) => write!(f, "this broker is demoted {demotion}"),
            Self::StoppedMetadata => f.write_str("this broker's copy of the metadata has stopped"),
            Self::Shutdown => f.write_str("this broker is stopping"),
        }
    }
}

/// A partition that another broker should lead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// The partition.
    pub group: GroupId,
    /// Why its leader should change.
    pub cause: Cause,
    /// The brokers that may lead it next, at least one. Ask their replicas whether they can, and then [`choose`].
    pub successors: Vec<BrokerId>,
}

/// A handover to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The partition.
    pub group: GroupId,
    /// Its next leader.
    pub to: BrokerId,
    /// Why its leader changes.
    pub cause: Cause,
}

/// What one broker remembers between its rounds.
#[derive(Debug, Default)]
pub struct Handovers {
    /// In how many rounds in a row each handover was planned since it was last due.
    found: BTreeMap<GroupId, (Planned, u32)>,
    postponed: BTreeSet<GroupId>,
}

impl Handovers {
    /// Begins a round on the broker `me`, and returns the handovers whose time has come.
    pub fn due(&mut self, metadata: &Metadata, me: BrokerId, status: &NodeStatus) -> Vec<Planned> {
        let before = std::mem::take(&mut self.found);
        let postponed = std::mem::take(&mut self.postponed);
        let mut due = Vec::new();

        for planned in plan(metadata, me, status) {
            let earlier = before.get(&planned.group).filter(|(earlier, _)| *earlier == planned);
            let rounds = earlier.map_or(1, |(_, rounds)| rounds + 1);
            if postponed.contains(&planned.group) {
                due.push(planned);
            } else {
                self.found.insert(planned.group, (planned, rounds));
            }
        }

        // A partition that was tried begins again from zero, so the partitions take turns.
        let is_ripe = |(planned, rounds): &&(Planned, u32)| {
            planned.cause != Cause::Balance || *rounds >= ROUNDS_BEFORE_RETURN
        };
        let ripe = self.found.values().filter(is_ripe);
        let mut ripe: Vec<_> = ripe.map(|(planned, rounds)| (Reverse(*rounds), planned.group)).collect();
        ripe.sort_unstable();

        let begun = ripe.iter().take(AT_ONCE).filter_map(|(_, group)| self.found.remove(group));
        due.extend(begun.map(|(planned, _)| planned));
        due
    }

    /// Keeps a handover due that waits for running jobs. It takes no other partition's turn.
    pub fn postpone(&mut self, group: GroupId) {
        self.postponed.insert(group);
    }

    /// Whether a later round may have a handover, even if neither the metadata nor the status changes.
    pub fn has_work(&self) -> bool {
        !self.found.is_empty() || !self.postponed.is_empty()
    }
}

/// The partitions that the broker `me` leads although another broker should, sorted.
pub fn plan(metadata: &Metadata, me: BrokerId, status: &NodeStatus) -> Vec<Planned> {
    plan_for(Cause::to_leave(metadata, me, status).unwrap_or(Cause::Balance), metadata, me, status)
}

/// The partitions that the broker `me` leads and could hand over for this cause, sorted.
pub fn plan_for(cause: Cause, metadata: &Metadata, me: BrokerId, status: &NodeStatus) -> Vec<Planned> {
    let planned = |group: GroupId| {
        let mut successors = candidates(cause, metadata, me, status, group)?;
        successors.retain(|it| !status.is_behind(group, *it) && !status.is_behind(GroupId::ROOT, *it));
        (!successors.is_empty()).then_some(Planned { group, cause, successors })
    };

    let led = status.groups.iter().filter(|(group, state)| **group != GroupId::ROOT && state.serving);
    led.filter_map(|(group, _)| planned(*group)).collect()
}

/// The live brokers that may lead a partition next, once their replicas are in sync.
fn candidates(
    cause: Cause,
    metadata: &Metadata,
    me: BrokerId,
    status: &NodeStatus,
    group: GroupId,
) -> Option<Vec<BrokerId>> {
    let is_live_peer = |broker: &BrokerId| *broker != me && status.live.contains(broker);
    if cause == Cause::StoppedMetadata {
        // The metadata may know neither the partition nor the other brokers.
        let members = status.memberships.get(&group)?.replicas().map(|replica| replica.node);
        return Some(members.filter(is_live_peer).collect());
    }

    let replicas = metadata.partition(group)?.replicas.as_slice();
    let is_return = matches!(cause, Cause::Balance | Cause::Election);
    let wanted = if is_return { &replicas[..1] } else { replicas };
    let live = wanted.iter().copied().filter(is_live_peer);

    let fit: Vec<_> = live.clone().filter(|broker| metadata.fitness(*broker).is_fit()).collect();
    if !fit.is_empty() || is_return || cause.is_optional() {
        return Some(fit);
    }

    // All disks may be slow at once. A broker that must leave then takes any broker that may lead.
    Some(live.filter(|broker| !metadata.fitness(*broker).hands_over()).collect())
}

/// Chooses each partition's next leader among the successors that `can_lead` it: the preferred leader, or else the
/// broker that leads the fewest partitions. Omits a partition that has no such successor.
pub fn choose(
    due: &[Planned],
    metadata: &Metadata,
    status: &NodeStatus,
    can_lead: impl Fn(GroupId, BrokerId) -> bool,
) -> Vec<Transfer> {
    let mut leads: BTreeMap<BrokerId, u64> = BTreeMap::new();
    for (_, leader) in status.leaders.values() {
        *leads.entry(*leader).or_default() += 1;
    }

    let transfer = |Planned { group, cause, successors }: &Planned| {
        let preferred = metadata.partition(*group).map(|partition| partition.replicas.preferred_leader());
        let able = successors.iter().copied().filter(|broker| can_lead(*group, *broker));
        let to = able.min_by_key(|broker| (Some(*broker) != preferred, leads.get(broker).copied()))?;

        *leads.entry(to).or_default() += 1;
        Some(Transfer { group: *group, to, cause: *cause })
    };
    due.iter().filter_map(transfer).collect()
}

#[cfg(test)]
mod tests;
