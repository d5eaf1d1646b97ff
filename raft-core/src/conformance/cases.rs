//! The scripted cases. Each case leads a host to the one moment at which a known mistake shows.
//!
//! Simple cases come first, so that a mistake is reported under its own rule and not by a later consequence.

use super::step::Step::{self, *};

#[rustfmt::skip]
pub(super) const ALL: &[(&str, &[Step])] = &[
    ("restart after a vote", &[
        Campaign(1),
        Restart(2),
    ]),
    ("restart after commands", &[
        Campaign(1), Propose(1, 3), Run(0),
        Restart(1), Restart(2), Restart(3),
    ]),
    ("crash before entries are synced", &[
        Campaign(1),
        Stall(2), Propose(1, 1), Run(0),
        Restart(2),
    ]),
    ("crash before a vote is synced", &[
        Campaign(1),
        Stall(3), Isolate(1), Campaign(2),
        Restart(3),
    ]),
    ("restart after a vote that no entry follows", &[
        Campaign(1),
        Stall(3), Isolate(1), Campaign(2),
        // Node 3 finishes its writes, but node 2 does not learn of the vote.
        Isolate(3), Sync(3), Sync(3), Sync(3),
        Restart(3),
    ]),
    ("restart after a cut", &[
        Campaign(1),
        // The new log of node 1 is shorter than its old log.
        Isolate(1), Propose(1, 3), Run(0),
        Campaign(2),
        Heal, Run(300),
        Restart(1),
    ]),
    ("proposals of a deposed leader", &[
        Campaign(1),
        // Node 1 appends entries 2 to 4, and node 2 commits other entries at these indexes.
        Isolate(1), Propose(1, 3), Run(0),
        Campaign(2), Propose(2, 3), Run(0),
        Heal, Run(300),
    ]),
    ("a proposal that times out and is committed", &[
        Campaign(1),
        // Node 1 receives nothing, while the next leader commits the entry.
        Hold(1), Propose(1, 1), Run(11_000),
    ]),
    ("an append that overlaps the log", &[
        Campaign(1),
        // A heartbeat overtakes entry 2, so node 3 refuses the heartbeat.
        Hold(3), Propose(1, 1), Run(0), Overtake(3),
        // Entry 3 is lost. The leader sends entries 2 and 3 again, and they arrive after the first copy of entry 2.
        Propose(1, 1), Lose(3), Run(0),
        Heal, Run(300),
    ]),
    ("a read on a follower that lags", &[
        Campaign(1),
        Hold(3), Propose(1, 1), Run(0),
        // The confirmation of the read overtakes the entry.
        Read(3), Run(0), Overtake(3),
        Heal, Run(0),
    ]),
    ("a read on a deposed leader", &[
        Campaign(1),
        Isolate(1), Campaign(2), Propose(2, 1), Run(0),
        Read(1), Run(0),
    ]),
    ("a snapshot that is older than the leader's state", &[
        Campaign(1),
        // After five seconds, the leader no longer keeps entries for node 3.
        Crash(3), Propose(1, 40), Run(6000), Snapshot(1), Run(0),
        Propose(1, 2), Run(0),
        Restart(3), Run(1000),
        Restart(3),
    ]),
    ("a newer snapshot and a repeated packet during a transfer", &[
        Campaign(1),
        Crash(3), Propose(1, 40), Run(6000), Snapshot(1), Run(0),
        // Node 3 receives a heartbeat, the offer of the snapshot, and then the next packet twice.
        Restart(3), Hold(3), Run(100), Deliver(3), Run(0), Deliver(3), Run(0), Repeat(3), Run(0),
        Propose(1, 2), Run(0), Snapshot(1), Run(0),
        Heal, Run(1000),
    ]),
    ("restart after a change of the membership", &[
        Campaign(1), Remove(3), Run(500),
        Restart(2), Run(500),
        Snapshot(2), Run(0), Restart(2),
    ]),
    ("a wiped disk", &[
        Campaign(1), Propose(1, 3), Run(0), Snapshot(1), Run(0),
        Wipe(3), Add(3), Run(1000),
        Restart(3),
    ]),
    ("crashes within an append", &[
        Campaign(1),
        Stall(2), Propose(1, 2), Run(0), Tear(2, 1), Restart(2), Heal, Run(300),
        Stall(2), Propose(1, 2), Run(0), Tear(2, 2), Restart(2), Heal, Run(300),
        Stall(2), Propose(1, 2), Run(0), Tear(2, 3), Restart(2), Heal, Run(300),
        Stall(2), Propose(1, 2), Run(0), Tear(2, 4), Restart(2), Heal, Run(300),
    ]),
    ("crashes within the write of a snapshot", &[
        Campaign(1),
        Propose(1, 2), Run(300), Snapshot(2), Tear(2, 1), Restart(2),
        Propose(1, 2), Run(300), Snapshot(2), Tear(2, 2), Restart(2),
        Propose(1, 2), Run(300), Snapshot(2), Tear(2, 3), Restart(2),
        Propose(1, 2), Run(300), Snapshot(2), Tear(2, 4), Restart(2),
    ]),
    ("commands while a snapshot is read", &[
        Campaign(1),
        Crash(3), Propose(1, 40), Run(6000), Snapshot(1), Run(0),
        // The leader offers the snapshot, and applies more commands before node 3 requests the first chunk.
        Restart(3), Hold(3), Run(100), Deliver(3), Run(0), Propose(1, 2), Run(0),
        Heal, Run(1000),
    ]),
    ("a crash at each step of an installation", &INSTALLATIONS),
    ("a node that joins later", &[
        Campaign(1), Propose(1, 3), Run(0), Snapshot(1), Run(0),
        Join, Run(1000),
        // With node 1 down, a majority needs node 4.
        Restart(4), Crash(1), Campaign(4), Propose(4, 1), Run(0),
    ]),
    ("a large snapshot", &[
        Campaign(1),
        Crash(3), Inflate(1), Propose(1, 2), Run(6000), Snapshot(1), Run(0),
        Restart(3), Run(1000),
        Restart(1), Restart(3),
    ]),
    ("a long log", &LONG_LOG),
];

/// The most writes from a node's start until it has installed a snapshot of a few chunks.
const INSTALLATION_WRITES: usize = 7;

/// The steps for one crash in [`INSTALLATIONS`].
const INSTALLATION_STEPS: usize = 16 + 2 * INSTALLATION_WRITES;

/// Node 3 needs a snapshot again and again. Each time, its disk gets one write or one operation further before a crash.
const INSTALLATIONS: [Step; 2 + 3 * INSTALLATION_WRITES * INSTALLATION_STEPS] = {
    let mut steps = [Run(0); 2 + 3 * INSTALLATION_WRITES * INSTALLATION_STEPS];
    steps[0] = Campaign(1);
    steps[1] = Propose(1, 17);

    let mut crash = 0;
    while crash < 3 * INSTALLATION_WRITES {
        let (_, rest) = steps.split_at_mut(2 + crash * INSTALLATION_STEPS);
        // After its restart, node 3 applies the first of these commands again, so a damaged state shows.
        let (applying, rest) = rest.split_at_mut(4);
        applying.copy_from_slice(&[Propose(1, 1), Run(200), Propose(1, 1), Run(200)]);

        let (lagging, rest) = rest.split_at_mut(8);
        lagging.copy_from_slice(&[
            Crash(3),
            Propose(1, 1),
            Run(6000),
            Snapshot(1),
            Run(0),
            Restart(3),
            Stall(3),
            Run(0),
        ]);

        let mut write = 0;
        while write < crash / 3 {
            rest[2 * write] = Sync(3);
            rest[2 * write + 1] = Run(100);
            write += 1;
        }

        let ending = rest.split_at_mut(2 * INSTALLATION_WRITES).1.split_at_mut(4).0;
        let power_cut = if crash % 3 == 0 { Crash(3) } else { Tear(3, (crash % 3) as u8) };
        ending.copy_from_slice(&[power_cut, Heal, Restart(3), Run(2000)]);
        crash += 1;
    }
    steps
};

/// Commits 300 commands one by one, so that neither the log indexes nor the numbers of the writes fit into a byte.
/// Node 3 is down, and catches up before the restart that ends every history.
const LONG_LOG: [Step; 602] = {
    let mut steps = [Run(0); 602];
    steps[0] = Campaign(1);
    steps[1] = Crash(3);

    let mut at = 2;
    while at < steps.len() {
        steps[at] = Propose(1, 1);
        at += 2;
    }
    steps
};
