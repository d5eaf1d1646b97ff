//! Tests the upgrade on real nodes and under faults, and checks that the test kit finds two wrong upgrades.

use proptest::prelude::*;
use raft_core::LogId;
use raft_net::testing::{Cluster, Program, Step, Violation, stories};
use raft_net::{ClientRequest, SessionId, Sessions, StateMachine, Stored};
use serde::{Deserialize, Serialize};

use crate::{new, old};

#[test]
fn the_program_runs() {
    crate::main().unwrap();
}

/// The session that the first command opens.
fn session() -> SessionId {
    Sessions::<u64>::default().open(0)
}

fn pay(sequence: u64) -> old::Command {
    old::Command::Pay { request: ClientRequest { session: session(), sequence }, cents: 10 }
}

fn cluster(seed: u64, upgraded: Program<old::Account>) -> Cluster<old::Command, old::Answer, old::Account> {
    let mut cluster = Cluster::new(seed, 3, old::Account::default);
    cluster.upgrades_run(upgraded);
    cluster.run([Step::Submit(1, old::Command::Open { random: 0 }), Step::Run(1_000)]);
    cluster
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 1_000, ..ProptestConfig::with_cases(20) })]

    #[test]
    fn the_upgrade_survives_any_story(
        seed in any::<u64>().no_shrink(),
        steps in stories(3, (0..100_u64).prop_map(pay)),
    ) {
        let mut cluster = cluster(seed, Program::in_memory(new::Account::default, new::Account::without_fees));

        for (node, part) in (1..).zip(steps.chunks(steps.len() / 3 + 1)) {
            cluster.run(part.to_vec());
            cluster.step(Step::Upgrade(node));
        }
        cluster.check()?;
    }
}

const CLEARS_THE_TABLE: u8 = 0;
const RAISES_THE_LIMITS: u8 = 1;

/// The new account, with a mistake in `upgrade_state`.
#[derive(Clone, Serialize, Deserialize)]
struct Planted<const BUG: u8>(new::Account);

impl<const BUG: u8> Planted<BUG> {
    fn of(mut account: new::Account) -> Self {
        match BUG {
            CLEARS_THE_TABLE => account.sessions = Sessions::default(),
            _ => account.sessions.set_limits(4_096, 100),
        }
        Self(account)
    }
}

impl<const BUG: u8> StateMachine for Planted<BUG> {
    type Command = new::Command;
    type Answer = new::Answer;
    const VERSION: u32 = 1;

    fn apply(&mut self, at: LogId, command: new::Command) -> new::Answer {
        self.0.apply(at, command)
    }

    fn upgrade_command(stored: Stored<'_>) -> Option<new::Command> {
        new::Account::upgrade_command(stored)
    }

    fn upgrade_state(stored: Stored<'_>) -> Option<Self> {
        new::Account::upgrade_state(stored).map(Self::of)
    }
}

/// Pays with these sequences, lets each node take its snapshot after a different payment, and upgrades all nodes.
/// Returns the balance on each node.
fn balances_after_upgrade<const BUG: u8>(sequences: &[u64]) -> Vec<u64> {
    // Only the balances are compared, because the limits of the two programs may differ.
    let mut cluster = Cluster::with_view(1, 3, old::Account::default, |account| account.balance);
    let first = || Planted::<BUG>::of(new::Account::default());
    cluster.upgrades_run(Program::in_memory(first, |planted| planted.0.balance));
    cluster.run([Step::Submit(1, old::Command::Open { random: 0 }), Step::Run(1_000)]);

    for (left, sequence) in (1..=sequences.len() as u64).rev().zip(sequences) {
        cluster.run([Step::Submit(1, pay(*sequence)), Step::Run(500)]);
        if left <= 3 {
            cluster.run([Step::Snapshot(4 - left), Step::Run(500)]);
        }
    }
    cluster.run([Step::Upgrade(1), Step::Upgrade(2), Step::Upgrade(3), Step::Run(3_000)]);

    let violation = cluster.check().unwrap_err();
    assert!(matches!(violation, Violation::Diverged { .. } | Violation::WrongUpgrade { .. }), "{violation}");
    (1..=3).filter_map(|node| cluster.state(node)).collect()
}

#[test]
fn an_upgrade_that_clears_the_table_loses_payments_and_is_found() {
    assert_eq!(balances_after_upgrade::<CLEARS_THE_TABLE>(&[1, 2, 3]), [10, 20, 30]);
}

/// With 8 answers, payment 10 evicts payment 2, so the old program refuses the late payment 1.
#[test]
fn an_upgrade_that_raises_the_limits_applies_a_refused_payment_and_is_found() {
    assert_eq!(balances_after_upgrade::<RAISES_THE_LIMITS>(&[2, 3, 4, 5, 6, 7, 8, 9, 10, 1]), [100, 90, 90]);
}
