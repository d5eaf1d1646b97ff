//! What happens to a simulated cluster, as plain data.

use std::fmt::Debug;

use proptest::collection::{SizeRange, vec};
use proptest::prelude::*;

/// One thing that happens to a [`Cluster`](super::Cluster). Nodes count from 1. Only [`Step::Run`] takes time, and the steps
/// in which a node founds or removes a group.
///
/// A step that makes no sense, such as the restart of a node that runs, does nothing. So every list of steps is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step<C> {
    /// So many milliseconds pass.
    Run(u64),
    /// A client of this node submits a command.
    Submit(u64, C),
    /// A client of this node reads the state, as with [`Group::read`](crate::Group::read).
    Read(u64),
    /// The same with [`Group::read_local`](crate::Group::read_local). The check takes it for a linearizable read, and so shows
    /// what a service would get wrong that does. [`steps`] never draws it.
    ReadLocal(u64),
    /// The node takes a snapshot.
    Snapshot(u64),
    /// The leader hands over to this node.
    TransferLeadership(u64),
    /// The process of this node dies. Its disk keeps what was written.
    Crash(u64),
    /// The process dies, and its disk loses any part of what was not synced.
    PowerCut(u64),
    /// A node that is down starts again.
    Restart(u64),
    /// Frames from the first node to the second are lost from now on.
    Cut(u64, u64),
    /// All frames to and from this node are lost from now on.
    Isolate(u64),
    /// The network works again, and all nodes that are down restart.
    Heal,
    /// The leader is asked to give this node a vote, in place of its lost disk if it had one.
    AddVoter(u64),
    /// The leader is asked to take this node's vote. The node goes on following.
    RemoveVoter(u64),
    /// The node dies and loses its data directory and its state. It restarts as a [newcomer](super::Cluster::newcomers_run) without a
    /// vote. Does nothing unless the other voters can replace it.
    LoseDisk(u64),
    /// The same, but a node whose state is on disk loses only that. If it is fenced for it, [`check`](super::Cluster::check) lets
    /// it join anew.
    LoseState(u64),
    /// The next time that this node loads a state, that takes so many milliseconds.
    SlowLoad(u64, u64),
    /// The node restarts with the [upgraded program](super::Cluster::upgrades_run).
    Upgrade(u64),
    /// The node restarts with the first program. Does nothing once the group has begun to write the new version.
    Downgrade(u64),
    /// From its next start on, the node keeps the group at the first program's version, as with
    /// [`write_version`](crate::NodeBuilder::write_version).
    HoldVersion(u64),
    /// The node ends that, as with [`finish_upgrade`](crate::NodeHandle::finish_upgrade).
    FinishUpgrade(u64),
    /// The next time that this node applies entries, that takes so many milliseconds.
    SlowApply(u64, u64),
    /// A client of this node submits a command with [`remote`](crate::NodeHandle::remote).
    SubmitRemote(u64, C),
    /// The same, but the client has [other types](super::Cluster::foreign_clients_run). Does nothing while a node is upgraded.
    SubmitForeign(u64, C),
    /// The node sets this [priority](crate::NodeHandle::set_priority), now and at each start.
    Priority(u64, u8),
    /// The node calls [`hand_over`](crate::NodeHandle::hand_over), and keeps running.
    HandOver(u64),
    /// The leader asks this node to [observe](crate::NodeHandle::add_observer) the group, if it is no member.
    AddObserver(u64),
    /// The leader asks this node to [stop](crate::NodeHandle::remove_observer) observing.
    RemoveObserver(u64),
    /// The node removes its replica, and hosts the group again. Does nothing in the root group, and unless the other voters can
    /// replace the replica.
    RemoveReplica(u64),
    /// The node takes the snapshots of a clean stop, as with [`prepare_restart`](crate::NodeHandle::prepare_restart). It keeps
    /// running until a later step kills it.
    PrepareRestart(u64),
    /// All nodes restart with a new group, which is not the root group. They found it together, with their first states.
    NewGroup,
    /// The node writes a backup, if it has loaded its state.
    Backup(u64),
    /// All nodes restart with a new group, in which this node adopts the last backup. The others join it without a vote.
    Restore(u64),
    /// A mistake: the node restarts, and tries to adopt the last backup although it has a log of the group.
    RestoreInPlace(u64),
    /// A mistake: the network heals, the node loses its disk, and then it tries to found the group again. Does nothing in the root
    /// group, and unless the other voters can replace the node.
    FoundAgain(u64),
    /// Until [`Step::Heal`], the node sends at most so many bytes per second, to all peers together. The library needs 125,000 for
    /// each peer.
    LimitRate(u64, u64),
    /// Until [`Step::Heal`], each round trip takes so many milliseconds longer.
    RoundTrip(u64),
}

/// Draws `len` steps for a cluster of `nodes`: commands, reads, the passing of time, and [`faults`].
pub fn steps<C: Clone + Debug + 'static>(
    nodes: u64,
    commands: impl Strategy<Value = C> + 'static,
    len: impl Into<SizeRange>,
) -> impl Strategy<Value = Vec<Step<C>>> {
    vec(step(nodes, commands), len)
}

fn step<C: Clone + Debug + 'static>(
    nodes: u64,
    commands: impl Strategy<Value = C> + 'static,
) -> impl Strategy<Value = Step<C>> {
    prop_oneof![
        // Short pauses let faults strike while a command is on its way. Long ones let elections end.
        3 => (0..10_u64).prop_map(Step::Run),
        2 => (10..800_u64).prop_map(Step::Run),
        8 => (1..=nodes, commands).prop_map(|(node, command)| Step::Submit(node, command)),
        2 => (1..=nodes).prop_map(Step::Read),
        6 => faults(nodes),
    ]
}

/// Draws a fault, a repair, a snapshot or a transfer of leadership.
pub fn faults<C: Clone + Debug + 'static>(nodes: u64) -> impl Strategy<Value = Step<C>> {
    let node = || 1..=nodes;
    prop_oneof![
        2 => Just(Step::Heal),
        3 => node().prop_map(Step::Restart),
        3 => node().prop_map(Step::Snapshot),
        1 => node().prop_map(Step::TransferLeadership),
        1 => node().prop_map(Step::Crash),
        2 => node().prop_map(Step::PowerCut),
        1 => (node(), node()).prop_map(|(from, to)| Step::Cut(from, to)),
        1 => node().prop_map(Step::Isolate),
    ]
}

/// Draws a sending rate of 1 to 20 Mbit/s for each peer of a node, or a round trip of up to 200 ms.
pub fn slow_links<C: Clone + Debug + 'static>(nodes: u64) -> impl Strategy<Value = Step<C>> {
    let peers = nodes.saturating_sub(1).max(1);
    prop_oneof![
    3 => (1..=nodes, 125_000..2_500_000_u64).prop_map(move |(node, rate)| Step::LimitRate(node, rate * peers)),
    1 => (0..=200_u64).prop_map(Step::RoundTrip),
    ]
}

/// Like [`steps`], and also with [`changes`].
pub fn deployment_steps<C: Clone + Debug + 'static>(
    nodes: u64,
    commands: impl Strategy<Value = C> + 'static,
    len: impl Into<SizeRange>,
) -> impl Strategy<Value = Vec<Step<C>>> {
    vec(prop_oneof![4 => step(nodes, commands), 1 => changes(nodes)], len)
}

/// Draws a change of the members or of a node's program, the loss of a disk or a state, or a slow load.
pub fn changes<C: Clone + Debug + 'static>(nodes: u64) -> impl Strategy<Value = Step<C>> {
    let node = || 1..=nodes;
    prop_oneof![
        4 => node().prop_map(Step::AddVoter),
        1 => node().prop_map(Step::RemoveVoter),
        2 => node().prop_map(Step::LoseDisk),
        1 => node().prop_map(Step::LoseState),
        3 => (node(), 0..20_000_u64).prop_map(|(node, millis)| Step::SlowLoad(node, millis)),
        2 => node().prop_map(Step::Upgrade),
        1 => node().prop_map(Step::Downgrade),
    ]
}

/// Like [`deployment_steps`], and also with [`operations`] and remote commands: everything but [`slow_links`].
pub fn all_steps<C: Clone + Debug + 'static>(
    nodes: u64,
    commands: impl Strategy<Value = C> + 'static,
    len: impl Into<SizeRange>,
) -> impl Strategy<Value = Vec<Step<C>>> {
    let commands = commands.boxed();
    let remote = (1..=nodes, commands.clone(), any::<bool>()).prop_map(|(node, command, is_foreign)| {
        if is_foreign { Step::SubmitForeign(node, command) } else { Step::SubmitRemote(node, command) }
    });
    // Most changes need a group that has had time to settle.
    let pause = (500..3_000_u64).prop_map(Step::Run);

    vec(
        prop_oneof![12 => step(nodes, commands), 3 => changes(nodes), 5 => operations(nodes), 2 => remote, 2 => pause],
        len,
    )
}

/// Draws a backup, a restore, a new group, a change of priorities or observers, a held version, or an operator's mistake.
pub fn operations<C: Clone + Debug + 'static>(nodes: u64) -> impl Strategy<Value = Step<C>> {
    let node = || 1..=nodes;
    let groups = prop_oneof![
        1 => Just(Step::NewGroup),
        3 => node().prop_map(Step::Backup),
        3 => node().prop_map(Step::PrepareRestart),
        1 => node().prop_map(Step::Restore),
        2 => node().prop_map(Step::RestoreInPlace),
        1 => node().prop_map(Step::FoundAgain),
        2 => node().prop_map(Step::RemoveReplica),
    ];
    let roles = prop_oneof![
        4 => (node(), 0..4_u8).prop_map(|(node, priority)| Step::Priority(node, priority)),
        2 => node().prop_map(Step::HandOver),
        2 => (node(), 0..10_000_u64).prop_map(|(node, millis)| Step::SlowApply(node, millis)),
        1 => node().prop_map(Step::AddObserver),
        1 => node().prop_map(Step::RemoveObserver),
        1 => node().prop_map(Step::HoldVersion),
        1 => node().prop_map(Step::FinishUpgrade),
    ];

    prop_oneof![groups, roles]
}
