//! The steps of a history, and how random histories are drawn.

use alloc::vec::Vec;

use crate::rng::Rng;

/// In a [`Step`], stands for the node that leads in the latest term, or for node 1 if no node leads.
pub const LEADER: u8 = 0;

/// The number of steps in a random history, not counting [`Step::Tear`].
const RANDOM_STEPS: usize = 150;

/// One event of a history, as plain data.
///
/// The first field of most steps is a node: 1, 2, 3 or [`LEADER`]. Greater numbers count as `LEADER`, except for 4
/// once that node has [joined](Step::Join). A step that is not possible does nothing, for example a proposal to a node
/// that is down. Packets move and writes finish only in steps that say so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Lets this many milliseconds pass, while packets are delivered and writes finish. `Run(0)` lets no time pass.
    Run(u16),
    /// Like `Run`, but only this node notices the time. Ends when the node leads, or after three seconds.
    Campaign(u8),
    /// Lets 300 ms pass, and tells only this node.
    Tick(u8),
    /// Proposes a number of commands, the second field, to the node.
    Propose(u8, u8),
    /// Begins a read on the node.
    Read(u8),
    /// Lets the node take a snapshot.
    Snapshot(u8),
    /// Finishes the node's oldest write.
    Sync(u8),
    /// Delivers the oldest packet that is on its way to the node.
    Deliver(u8),
    /// Delivers the newest packet that is on its way to the node.
    Overtake(u8),
    /// Delivers the oldest packet that is on its way to the node, and keeps a copy for later.
    Repeat(u8),
    /// Loses the newest packet that is on its way to the node.
    Lose(u8),
    /// Until `Heal`, `Run` delivers no packet to the node. The packets wait.
    Hold(u8),
    /// Until `Heal`, `Run` delivers the newest packet to the node first.
    Reverse(u8),
    /// Until `Heal`, all packets from and to the node are lost.
    Isolate(u8),
    /// Until `Heal`, `Run` finishes no write of the node.
    Stall(u8),
    /// Ends every `Hold`, `Reverse`, `Isolate` and `Stall`.
    Heal,
    /// Cuts the node's power. The node stays down until `Restart`.
    Crash(u8),
    /// Cuts the node's power if the node is running, and starts the node again.
    Restart(u8),
    /// Gives the node an empty disk, if all nodes are voters.
    Wipe(u8),
    /// Asks the leader to remove the node, if all nodes are voters.
    Remove(u8),
    /// Asks the leader to make the node a voter again, after `Wipe` or `Remove`.
    Add(u8),
    /// Proposes one command to the node that makes each later snapshot of the [`History`](super::History) 64 KiB larger.
    Inflate(u8),
    /// Like `Crash`, but a number of operations of the node's oldest write, the second field, reach the disk. See
    /// [`Host::crash_within_write`](super::Host::crash_within_write).
    Tear(u8, u8),
    /// Starts node 4 with an empty disk, and asks the leader to make that node a voter. Possible once, if all nodes are
    /// voters and the host sets [`Host::ACCEPTS_NEW_NODES`](super::Host::ACCEPTS_NEW_NODES).
    Join,
}

impl Step {
    /// Maps any number to a step, with the frequencies of the random histories. Use it with the generator of a property
    /// test or with a fuzzer. The result is never `Inflate`, `Tear` or `Join`.
    pub fn from_number(number: u32) -> Self {
        let [kind, node, amount, _] = number.to_le_bytes();
        let node = node % 4;
        match kind % 64 {
            0..=6 => Self::Run(0),
            7..=8 => Self::Reverse(node),
            9..=14 => Self::Run(2 * u16::from(amount)),
            15 => Self::Run(24 * u16::from(amount)),
            16..=18 => Self::Campaign(node),
            19..=20 => Self::Tick(node),
            21..=27 => Self::Propose(LEADER, 1 + amount % 4),
            28..=29 => Self::Propose(node, 1),
            30..=33 => Self::Read(node),
            34..=36 => Self::Snapshot(node),
            37..=39 => Self::Sync(node),
            40..=42 => Self::Deliver(node),
            43..=44 => Self::Overtake(node),
            45 => Self::Repeat(node),
            46 => Self::Lose(node),
            47 => Self::Hold(node),
            48..=49 => Self::Isolate(node),
            50 => Self::Stall(node),
            51..=54 => Self::Heal,
            55 => Self::Crash(node),
            56..=60 => Self::Restart(node),
            61 if amount % 2 == 0 => Self::Wipe(node),
            61 => Self::Remove(node),
            _ => Self::Add(node),
        }
    }
}

pub(super) fn draw(seed: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    let mut steps = Vec::new();

    for _ in 0..RANDOM_STEPS {
        let number = rng.next();
        let step = Step::from_number(number as u32);

        // Some power cuts interrupt a write. `LEADER` is left out, as it stands for another node after the cut.
        let operations = (number >> 32) as u8 % 8;
        if let Step::Crash(node @ 1..) | Step::Restart(node @ 1..) = step
            && (1..=4).contains(&operations)
        {
            steps.push(Step::Tear(node, operations));
        }
        steps.push(step);
    }
    steps
}
