//! Long histories that consist of episodes: steps that find a bug only together, such as a backup and its restore.

use std::fmt::Debug;

use proptest::prelude::*;

use super::shrinking::Flattened;
use super::step::{Step, changes, faults, operations};

/// The number of episodes in a story.
const EPISODES: std::ops::Range<usize> = 20..60;

/// Draws about 150 steps for a cluster of `nodes`, with about 55 commands. Most commands get time to commit, and most
/// faults are repaired, so the state gets far. A story can contain the steps of [`faults`], [`changes`] and
/// [`operations`], except [`Step::NewGroup`].
///
/// Two episodes find mistakes that only your own rules can tell from correct behaviour:
///
/// - **A client repeats a command at another node**, often after its first node has failed. If your commands have
///   request ids, draw a new id for each command, and state with [`Cluster::invariant`](super::Cluster::invariant)
///   that no request takes effect twice.
/// - **A restore loses the commands since its backup**, although their clients have received answers. If your answers
///   contain numbers that must be unique, check the numbers in [`Cluster::history`](super::Cluster::history), and raise
///   their counter with [`Cluster::before_adoption`](super::Cluster::before_adoption).
///
/// A failure shrinks until no single step can be removed. Give proptest enough attempts for that, and keep the seed
/// fixed:
///
/// ```
/// use proptest::prelude::*;
/// use raft_net::testing::{Cluster, stories};
/// # #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
/// # struct Last(u8);
/// # impl raft_net::StateMachine for Last {
/// #     type Command = u8;
/// #     type Answer = ();
/// #     fn apply(&mut self, _: raft_core::LogId, number: u8) { self.0 = number }
/// # }
///
/// let config = ProptestConfig { max_shrink_iters: 1_000, ..ProptestConfig::with_cases(3) };
/// proptest!(config, |(seed in any::<u64>().no_shrink(), steps in stories(3, any::<u8>()))| {
///     let mut cluster = Cluster::new(seed, 3, Last::default);
///     cluster.run(steps);
///     cluster.check()?;
/// });
/// ```
pub fn stories<C: Clone + Debug + 'static>(
    nodes: u64,
    commands: impl Strategy<Value = C> + 'static,
) -> impl Strategy<Value = Vec<Step<C>>> {
    let node = || 1..=nodes;
    let commands = commands.boxed();

    let submit = || (node(), commands.clone()).prop_map(|(node, command)| Step::Submit(node, command));
    let requests =
        (submit(), submit(), 0..30_u64).prop_map(|(one, other, millis)| vec![one, other, Step::Run(millis)]);
    let outage = (faults(nodes), submit(), 0..1_500_u64)
        .prop_map(|(fault, submit, millis)| vec![submit, fault, Step::Run(millis), Step::Heal]);

    let retry = (node(), 1..nodes.max(2), commands.clone(), 0..3_u8, 0..600_u64).prop_map(
        move |(first, distance, command, fault, millis)| {
            let second = (first - 1 + distance) % nodes + 1;
            repeat(command, [first, second], fault, millis)
        },
    );
    let restore = (node(), node(), [submit(), submit(), submit()])
        .prop_map(move |(source, founder, submits)| restore(nodes, source, founder, submits));

    // A new group would begin with the first state again.
    let operation =
        operations(nodes).prop_filter("a story keeps its state", |step| !matches!(step, Step::NewGroup));

    let episode = prop_oneof![
        28 => requests,
        2 => node().prop_map(|node| vec![Step::Read(node)]),
        6 => (50..1_500_u64).prop_map(|millis| vec![Step::Run(millis)]),
        5 => outage,
        3 => retry,
        2 => faults(nodes).prop_map(|fault| vec![fault]),
        2 => node().prop_map(restart_from_snapshot),
        1 => node().prop_map(replace_disk),
        1 => restore,
        1 => prop_oneof![changes(nodes), operation].prop_map(|step| vec![step]),
    ];
    Flattened::new(episode.boxed(), EPISODES)
}

/// A client submits a command at two nodes. The first node keeps running, or fails while the command is on its way.
fn repeat<C: Clone>(command: C, [first, second]: [u64; 2], fault: u8, millis: u64) -> Vec<Step<C>> {
    let attempt = Step::Submit(first, command.clone());
    let retry = Step::Submit(second, command);

    let fault = match fault {
        0 => return vec![attempt, Step::Run(millis), retry],
        1 => Step::Crash(first),
        _ => Step::Isolate(first),
    };
    vec![attempt, Step::Run(millis % 10), fault, Step::Run(millis), Step::Heal, retry]
}

fn restart_from_snapshot<C>(node: u64) -> Vec<Step<C>> {
    vec![Step::Snapshot(node), Step::Run(50), Step::PowerCut(node), Step::Restart(node)]
}

fn replace_disk<C>(node: u64) -> Vec<Step<C>> {
    vec![Step::LoseDisk(node), Step::Heal, Step::Run(800), Step::AddVoter(node), Step::Run(300)]
}

/// Two commands are answered after the backup and then lost, and the restored group applies a third.
fn restore<C>(nodes: u64, source: u64, founder: u64, submits: [Step<C>; 3]) -> Vec<Step<C>> {
    let [lost, also_lost, later] = submits;
    let losing = [Step::Backup(source), Step::Heal, lost, also_lost, Step::Run(300)];
    let joining =
        (1..=nodes).filter(|node| *node != founder).flat_map(|node| [Step::AddVoter(node), Step::Run(300)]);

    losing.into_iter().chain([Step::Restore(founder), Step::Run(300)]).chain(joining).chain([later]).collect()
}
