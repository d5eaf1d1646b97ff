//! The plan of a seed: sizes, times, and each fault with its time. Everything is drawn before the run begins.
//!
//! Swarm testing (Groce et al. 2012): half of the seeds lack each class of faults, because one class can hide the effects of
//! another. Rates and sizes differ from seed to seed. Each seed has two crashes and a partition at least.

mod broker_events;
mod copies;
mod membership_requests;
mod slow_links;
mod subscribers;
mod transactions;

use std::time::Duration;

use raft_core::{GroupId, MAX_VOTERS};
use raft_net::simulation::network::NetworkPlan;

use crate::full::app::App;
use crate::full::disk::Survival;
use crate::rng::{Rng, Stream};

pub(crate) use broker_events::{BrokerEvent, MANAGERS};
pub(crate) use copies::CopiesPlan;
pub(crate) use membership_requests::MembershipRequest;
pub(crate) use slow_links::SlowLinksPlan;
pub(crate) use transactions::{COORDINATOR, OFFSETS, PARTITIONS};

/// Simulated microseconds.
pub(crate) type Micros = u64;

const MS: Micros = 1_000;
const SECOND: Micros = 1_000_000;

/// A node takes no records when fewer bytes are free: see [`raft_wal::Space::reserve`].
const RESERVE: u64 = 8 << 20;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Death {
    /// SIGKILL: the page cache survives, and the kernel closes the connections.
    Kill,
    /// The power fails: peers get no notice, and unsynced writes may be lost.
    PowerCut(Survival),
    /// A sync fails, so the process ends itself. The page cache keeps the bytes, and calls them written.
    FailedSync,
}

/// How a replica comes to lack its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The disk has lost the files.
    Files,
    /// The group was removed from this node, and returns. The removal may end after so many disk requests.
    Removal { done: usize },
}

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    /// The host with this number, from 0, modulo the number of hosts.
    Host(u64),
    /// The leader of the group with this number, from 0; another host if the group has no leader.
    Leader(u64),
}

/// Which links a partition cuts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// One host is cut from all others.
    Isolate,
    /// The hosts whose bit is set are cut from the others.
    Split(u64),
    /// All hosts but one are cut from each other.
    Bridge,
    /// The victim receives nothing, and can still send.
    Deaf,
    /// The victim sends nothing, and can still receive.
    Mute,
    /// One pair of hosts, chosen by this number.
    Pair(u64),
    /// One direction of one pair, chosen by this number.
    OneWay(u64),
}

/// How a cut affects connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Manner {
    /// Frames vanish. After a second of silence, the connection is given up.
    Silent,
    /// Connections are reset at once, and new ones are refused.
    Reset,
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A process dies and restarts. With `dies_again`, the first restart dies after so many disk requests.
    Crash { victim: Victim, death: Death, down: Micros, dies_again: Option<u64> },
    /// A process begins the snapshots of a clean stop. A crash follows, during that work or after it.
    PrepareStop { victim: Victim },
    /// A process dies. When it restarts, the log of one of its groups is gone, chosen by this number. With `again`, the
    /// new process dies after so long, perhaps before the log is repaired.
    Lose { victim: Victim, group: u64, loss: Loss, down: Micros, again: Option<Micros> },
    /// An operator copies the disk of a running host, and restores the copy after `age`. The process is down for that.
    Copy { victim: Victim, age: Micros, down: Micros },
    /// The copy of this host is restored.
    Restore { host: usize, down: Micros },
    /// A process dies. When it restarts, a byte in the middle of a log has changed. The numbers choose the group and the byte.
    Rot { victim: Victim, group: u64, byte: u64, down: Micros },
    /// All hosts lose their power at the same time.
    Blackout { survival: Survival, down: Micros },
    /// A partition, which heals after a while.
    Partition { victim: Victim, shape: Shape, manner: Manner, lasts: Micros },
    /// One connection is reset, chosen by this number.
    Break(u64),
    /// A disk stalls for a while.
    Stall { victim: Victim, lasts: Micros },
    /// A process is paused for a while (SIGSTOP).
    Pause { victim: Victim, lasts: Micros },
    /// A disk has only so many bytes left for a while.
    Fill { victim: Victim, free: u64, lasts: Micros },
    /// The disk of this host has room again.
    Clean { host: usize },
    /// No client asks for anything for a while. So the groups fall asleep.
    Quiet { lasts: Micros },
}

/// A fault and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Action {
    pub(crate) at: Micros,
    pub(crate) fault: Fault,
}

/// A group, and the numbers of the hosts that should be its voters, from 0. At the start, the first one campaigns first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupPlan {
    pub(crate) group: GroupId,
    pub(crate) app: App,
    pub(crate) members: Vec<usize>,
}

/// How disks behave without faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DiskPlan {
    pub(crate) latency: Micros,
    pub(crate) spread: Micros,
    pub(crate) has_tail: bool,
}

/// What clients do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LoadPlan {
    /// The mean time between two requests.
    pub(crate) interval: Micros,
    /// How many in a thousand operations are larger than a segment.
    pub(crate) large: u64,
    /// The longest timeout of a request.
    pub(crate) timeout: Micros,
}

/// Everything that a seed decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) groups: Vec<GroupPlan>,
    pub(crate) raft: raft_core::Options,
    pub(crate) wal: raft_wal::Options,
    pub(crate) network: NetworkPlan,
    pub(crate) disk: DiskPlan,
    pub(crate) load: LoadPlan,
    /// The bytes of log between two snapshots; `u64::MAX` for groups that keep their whole log.
    pub(crate) snapshot_interval: u64,
    /// When faults end, if enough has happened by then.
    pub(crate) faults_until: Micros,
    /// In the order of time.
    pub(crate) actions: Vec<Action>,
    /// What operators want of the members, in this order.
    pub(crate) membership_requests: Vec<MembershipRequest>,
    /// What happens to brokers, in this order. Empty unless managers move partitions.
    pub(crate) broker_events: Vec<BrokerEvent>,
    /// If the links are slow, the times of the faults count from the end of the checks on those links.
    pub(crate) slow_links: Option<SlowLinksPlan>,
    /// The same for the checks on copies.
    pub(crate) copies: Option<CopiesPlan>,
}

impl Plan {
    /// The same faults, for one group of this application.
    pub(crate) fn with_only(mut self, app: App) -> Self {
        self.groups.truncate(1);
        self.groups[0].app = app;
        self
    }

    /// A slow disk and large writes, so that one flush often begins segments of several groups.
    pub(crate) fn with_lanes(mut self) -> Self {
        self.wal.journaled_bytes = 0;
        self.wal.segment_bytes = 4096;
        self.disk.latency = 15 * MS;
        self.load.interval = 4 * MS;
        self.load.large = 300;
        self
    }

    /// Draws the plan of a seed, for one node at least.
    pub(crate) fn draw(seed: u64, nodes: usize) -> Self {
        let rng = &mut Rng::new(seed, Stream::Plan);
        let election_timeout = rng.between(100, 400) * MS;
        let raft = raft_core::Options {
            election_timeout: Duration::from_micros(election_timeout),
            heartbeat_interval: Duration::from_micros(election_timeout / rng.between(4, 8)),
            suspicion_spread: Duration::from_micros(rng.between(1, 100) * MS),
            max_inflight_appends: if rng.chance(500) { rng.between(1, 4) as usize } else { 64 },
            max_append_bytes: if rng.chance(500) { rng.between(1, 2_000) } else { 1 << 20 },
            ..raft_core::Options::default()
        };
        let wal = raft_wal::Options {
            segment_bytes: 4096 << rng.between(0, 3),
            tail_cache_bytes: if rng.chance(500) { 0 } else { 1 << 20 },
            journal_bytes: 32 * 1024, // Small, so that its files are often full.
            // A larger write is synced by itself.
            journaled_bytes: if rng.chance(500) { rng.between(0, 500) } else { 2048 },
            ..raft_wal::Options::default()
        };
        let mut network = NetworkPlan {
            latency: rng.between(50, 2_000),
            spread: rng.between(50, 3_000),
            has_tail: rng.chance(500),
            window: rng.chance(500).then(|| (rng.between(1, 8) as usize, rng.between(1, 20_000) as usize)),
            stragglers: if rng.chance(500) { rng.between(50, 1_000) } else { 0 },
        };
        let disk = DiskPlan {
            latency: if rng.chance(500) { rng.between(50, 500) } else { rng.between(1_000, 15_000) },
            spread: rng.between(50, 5_000),
            has_tail: rng.chance(500),
        };
        let load = LoadPlan {
            interval: rng.between(4, 20) * MS,
            large: if rng.chance(500) { rng.between(1, 50) } else { 0 },
            timeout: rng.between(200, 2_000) * MS,
        };
        let faults_until = rng.between(4_000, 7_000) * MS;
        let groups = draw_groups(rng, nodes);
        let mut actions = draw_actions(rng, &mut Rng::new(seed, Stream::Nemesis), faults_until);
        let membership_requests = if nodes >= 3 {
            membership_requests::draw(&mut Rng::new(seed, Stream::Members))
        } else {
            Vec::new()
        };
        if !membership_requests.is_empty() {
            // A replica without its log and one whose disk is replaced are two of three.
            actions.retain(|action| !matches!(action.fault, Fault::Lose { .. } | Fault::Rot { .. }));
        }
        if membership_requests.iter().any(|request| matches!(request, MembershipRequest::NewDisk { .. })) {
            // The runtime takes no frame of an earlier connection, and that of an earlier disk says too much of the new one.
            network.stragglers = 0;
        }
        // One host more, which has only the root group at first.
        let nodes = nodes + usize::from(!membership_requests.is_empty() && nodes < MAX_VOTERS);
        // Small, so that logs move on while a replica is away.
        let snapshot_interval = if rng.chance(750) { rng.tailed(200, 500) } else { u64::MAX };
        if rng.chance(300) {
            prepare_stops(rng, &mut actions);
        }

        Self {
            nodes,
            groups,
            raft,
            wal,
            network,
            disk,
            load,
            snapshot_interval,
            faults_until,
            actions,
            membership_requests,
            broker_events: Vec::new(),
            slow_links: None,
            copies: None,
        }
    }
}

/// The root group on all hosts, and up to two more groups on up to three hosts.
fn draw_groups(rng: &mut Rng, nodes: usize) -> Vec<GroupPlan> {
    let others = rng.between(0, 2) as u32;
    let mut draw = |group, members| {
        let first = rng.below(nodes as u64) as usize;
        let app = App::ALL[rng.below(App::ALL.len() as u64) as usize];
        GroupPlan { group, app, members: (first..first + members).map(|at| at % nodes).collect() }
    };
    let root = draw(GroupId::ROOT, nodes);
    let others = (1..=others).map(|number| draw(GroupId::new(number, 1), nodes.min(3)));
    std::iter::once(root).chain(others).collect()
}

fn draw_actions(rng: &mut Rng, nemesis: &mut Rng, until: Micros) -> Vec<Action> {
    let mut faults = draw_crashes(rng, nemesis);
    faults.extend(draw_network_faults(rng, nemesis));
    faults.extend(draw_delays(rng, nemesis));
    // In some seeds the group first settles down, in others it never does.
    let from = if rng.chance(500) { 0 } else { SECOND };
    let mut actions: Vec<Action> =
        faults.into_iter().map(|fault| Action { at: nemesis.between(from, until), fault }).collect();
    // One at most: if two of three replicas have lost their logs, no replica knows which entries were acknowledged.
    if rng.chance(500) {
        let (victim, group, down) = (victim(nemesis), nemesis.any(), nemesis.tailed(MS, 300 * MS));
        let loss =
            if nemesis.chance(500) { Loss::Files } else { Loss::Removal { done: nemesis.below(4) as usize } };
        let again = nemesis.chance(500).then(|| nemesis.between(0, 20 * MS));
        let fault = Fault::Lose { victim, group, loss, down, again };
        actions.push(Action { at: nemesis.between(from, until), fault });
    }
    // If another replica had lost its log, an entry could be gone everywhere.
    if rng.chance(700) && !actions.iter().any(|action| matches!(action.fault, Fault::Lose { .. })) {
        let (victim, group, byte) = (victim(nemesis), nemesis.any(), nemesis.any());
        let fault = Fault::Rot { victim, group, byte, down: nemesis.tailed(MS, 300 * MS) };
        actions.push(Action { at: nemesis.between(until / 2, until), fault });
    }
    if rng.chance(500) {
        for _ in 0..nemesis.between(1, 4) {
            let (death, down) = (Death::FailedSync, nemesis.tailed(MS, 300 * MS));
            let fault = Fault::Crash { victim: victim(nemesis), death, down, dies_again: None };
            actions.push(Action { at: nemesis.between(from, until), fault });
        }
    }
    if rng.chance(500) {
        let (age, down) = (nemesis.between(100, 2_000) * MS, nemesis.tailed(MS, 300 * MS));
        let fault = Fault::Copy { victim: victim(nemesis), age, down };
        actions.push(Action { at: nemesis.between(from, until), fault });
    }
    actions.sort_by_key(|action| action.at);
    actions
}

/// Lets the victim of each crash begin a clean stop shortly before.
fn prepare_stops(rng: &mut Rng, actions: &mut Vec<Action>) {
    for Action { at, fault } in actions.clone() {
        if let Fault::Crash { victim, .. } = fault {
            let at = at.saturating_sub(rng.between(0, 150 * MS));
            actions.push(Action { at, fault: Fault::PrepareStop { victim } });
        }
    }

    actions.sort_by_key(|action| action.at);
}

fn draw_crashes(rng: &mut Rng, nemesis: &mut Rng) -> Vec<Fault> {
    let mut faults = Vec::new();
    let (kills, cuts) = (rng.chance(500), rng.chance(500));
    let deaths: &[bool] = match (kills, cuts) {
        (true, true) => &[false, true],
        (true, false) => &[false],
        (false, true) => &[true],
        (false, false) => [&[false][..], &[true]][rng.below(2) as usize],
    };
    let dies_again = rng.chance(500);
    for _ in 0..rng.between(2, 6) {
        let death = match nemesis.pick(deaths) {
            Some(true) => Death::PowerCut(survival(nemesis)),
            _ => Death::Kill,
        };
        let again = (dies_again && nemesis.chance(300)).then(|| nemesis.between(0, 12));
        let down = nemesis.tailed(MS, 300 * MS);
        faults.push(Fault::Crash { victim: victim(nemesis), death, down, dies_again: again });
    }
    if cuts && rng.chance(500) {
        faults.push(Fault::Blackout { survival: survival(nemesis), down: nemesis.tailed(MS, 300 * MS) });
    }
    faults
}

fn draw_network_faults(rng: &mut Rng, nemesis: &mut Rng) -> Vec<Fault> {
    let mut faults = Vec::new();
    let shapes = draw_shapes(rng);
    let manners: &[Manner] =
        [&[Manner::Silent][..], &[Manner::Reset], &[Manner::Silent, Manner::Reset]][rng.below(3) as usize];
    for _ in 0..rng.between(1, 5) {
        let shape = match nemesis.pick(&shapes) {
            Some(Shape::Split(_)) => Shape::Split(nemesis.any()),
            Some(Shape::Pair(_)) => Shape::Pair(nemesis.any()),
            Some(Shape::OneWay(_)) => Shape::OneWay(nemesis.any()),
            Some(shape) => *shape,
            None => Shape::Isolate,
        };
        let manner = nemesis.pick(manners).copied().unwrap_or(Manner::Silent);
        let lasts = nemesis.between(100, 2_500) * MS;
        faults.push(Fault::Partition { victim: victim(nemesis), shape, manner, lasts });
    }
    if rng.chance(500) {
        for _ in 0..rng.between(1, 12) {
            faults.push(Fault::Break(nemesis.any()));
        }
    }
    faults
}

/// Stalled and full disks, paused processes, and silent clients.
fn draw_delays(rng: &mut Rng, nemesis: &mut Rng) -> Vec<Fault> {
    let mut faults = Vec::new();
    if rng.chance(500) {
        for _ in 0..rng.between(1, 4) {
            let lasts = nemesis.between(50, 2_000) * MS;
            faults.push(Fault::Stall { victim: victim(nemesis), lasts });
        }
    }
    if rng.chance(500) {
        for _ in 0..rng.between(1, 4) {
            let lasts = nemesis.between(50, 1_500) * MS;
            faults.push(Fault::Pause { victim: victim(nemesis), lasts });
        }
    }
    if rng.chance(500) {
        for _ in 0..rng.between(1, 3) {
            let (free, lasts) = (nemesis.below(RESERVE), nemesis.between(50, 2_000) * MS);
            faults.push(Fault::Fill { victim: victim(nemesis), free, lasts });
        }
    }
    if rng.chance(500) {
        for _ in 0..rng.between(1, 2) {
            faults.push(Fault::Quiet { lasts: nemesis.between(200, 1_500) * MS });
        }
    }
    faults
}

fn draw_shapes(rng: &mut Rng) -> Vec<Shape> {
    let all = [
        Shape::Isolate,
        Shape::Split(0),
        Shape::Bridge,
        Shape::Deaf,
        Shape::Mute,
        Shape::Pair(0),
        Shape::OneWay(0),
    ];
    let mut shapes: Vec<Shape> = all.into_iter().filter(|_| rng.chance(500)).collect();
    if shapes.is_empty() {
        shapes.extend(rng.pick(&all));
    }
    shapes
}

fn victim(rng: &mut Rng) -> Victim {
    if rng.chance(500) { Victim::Leader(rng.below(3)) } else { Victim::Host(rng.any()) }
}

fn survival(rng: &mut Rng) -> Survival {
    [Survival::None, Survival::Prefix, Survival::Subset][rng.below(3) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_plan_has_two_crashes_and_a_partition() {
        for seed in 0..500 {
            let plan = Plan::draw(seed, 3);
            let count = |is: fn(&Fault) -> bool| plan.actions.iter().filter(|a| is(&a.fault)).count();
            assert!(count(|fault| matches!(fault, Fault::Crash { .. })) >= 2);
            assert!(count(|fault| matches!(fault, Fault::Partition { .. })) >= 1);
            assert!(plan.raft.validate().is_ok() && plan.wal.validate().is_ok(), "seed {seed}");
        }
    }

    #[test]
    fn each_class_of_faults_is_absent_from_many_plans_and_present_in_many() {
        let has: [fn(&Fault) -> bool; 13] = [
            |fault| matches!(fault, Fault::PrepareStop { .. }),
            |fault| matches!(fault, Fault::Fill { .. }),
            |fault| matches!(fault, Fault::Quiet { .. }),
            |fault| matches!(fault, Fault::Crash { death: Death::FailedSync, .. }),
            |fault| matches!(fault, Fault::Copy { .. }),
            |fault| matches!(fault, Fault::Rot { .. }),
            |fault| matches!(fault, Fault::Lose { .. }),
            |fault| matches!(fault, Fault::Crash { death: Death::Kill, .. }),
            |fault| matches!(fault, Fault::Crash { death: Death::PowerCut(_), .. }),
            |fault| matches!(fault, Fault::Break(_)),
            |fault| matches!(fault, Fault::Stall { .. }),
            |fault| matches!(fault, Fault::Pause { .. }),
            |fault| matches!(fault, Fault::Partition { manner: Manner::Reset, .. }),
        ];
        for (class, has) in has.iter().enumerate() {
            let with = |seed: &u64| Plan::draw(*seed, 3).actions.iter().any(|action| has(&action.fault));
            let seeds = (0..300).filter(with).count();
            assert!((60..=250).contains(&seeds), "class {class}: {seeds} of 300");
        }
    }

    #[test]
    fn each_membership_request_is_in_many_plans_and_many_have_none() {
        let count = |is: fn(&MembershipRequest) -> bool| {
            (0..300).filter(|seed| Plan::draw(*seed, 3).membership_requests.iter().any(is)).count()
        };
        assert!(count(|_| true) < 150);
        assert!(count(|request| matches!(request, MembershipRequest::NewDisk { .. })) > 20);
        assert!(count(|request| matches!(request, MembershipRequest::Leave { .. })) > 20);
        assert!(count(|request| matches!(request, MembershipRequest::Join { .. })) > 20);
    }

    #[test]
    fn each_application_runs_in_many_plans() {
        for app in App::ALL {
            let runs = |seed: &u64| Plan::draw(*seed, 3).groups.iter().any(|group| group.app == app);
            assert!((0..100).filter(runs).count() >= 30, "{app:?}");
        }
    }

    #[test]
    fn a_plan_depends_on_the_seed_alone() {
        assert_eq!(Plan::draw(7, 5), Plan::draw(7, 5));
        assert_ne!(Plan::draw(7, 5).actions, Plan::draw(8, 5).actions);
    }
}
