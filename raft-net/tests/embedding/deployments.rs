//! The test kit passes sound programs through changes of members, lost disks, slow loads and upgrades. It finds the faults of the
//! library when they are put back, and further mistakes of machines.

use std::time::SystemTime;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_net::testing::{self, Called, Mutant, Program, Step, Violation, deployment_steps};

use super::isolation::{Answering, Flattened};
use super::upgrades::Signed;
use super::*;

pub(super) type Deployment = testing::Cluster<u64, u64, u64>;

/// The founders begin with data that newcomers lack.
pub(super) fn in_memory<const DOWNGRADES: bool>(seed: u64, nodes: u64) -> Deployment {
    let mut cluster = Deployment::with_view(seed, nodes, || Sum(1_000), |sum| sum.0);
    cluster.newcomers_run(Program::in_memory(Sum::default, |sum| sum.0));
    cluster.upgrades_run(Program::in_memory(|| Signed::<DOWNGRADES>(1_000), |sum| sum.0 as u64));
    cluster
}

pub(super) fn on_disk(seed: u64, nodes: u64) -> Deployment {
    let mut cluster =
        Deployment::on_disk(seed, nodes, |left| left.unwrap_or_else(|| Db::with_sum(1_000)), Db::sum);
    cluster.newcomers_run(Program::on_disk(Option::unwrap_or_default, Db::sum));
    cluster
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(std::env::var("DEPLOYMENTS").map_or(40, |cases| cases.parse().unwrap())))]

    #[test]
    fn sound_programs_pass(seed: u64, kind in 0..3, (nodes, steps) in (1..=5_u64).prop_flat_map(|n| (Just(n), deployment_steps(n, 0..9_u64, 0..120)))) {
        let mut cluster = [in_memory::<false>, in_memory::<true>, on_disk][kind as usize](seed, nodes);
        cluster.invariant(|sum| *sum >= 1_000);
        cluster.run(steps);
        cluster.check()?;
    }
}

/// Looks for random steps after which the kit reports a mutant in the expected way. Whatever steps it reports must pass without it.
fn find(new: fn(u64, u64) -> Deployment, mutant: Mutant, is_expected: fn(&Violation) -> bool) {
    let (mut runner, cases) = (TestRunner::default(), (any::<u64>(), deployment_steps(3, 1..9_u64, 60..120)));
    for _ in 0..2_000 {
        let (seed, steps) = cases.new_tree(&mut runner).unwrap().current();
        let run = |mutant: Option<Mutant>| {
            let mut cluster = new(seed, 3);
            mutant.into_iter().for_each(|mutant| cluster.put_back(mutant));
            cluster.run(steps.clone());
            cluster.check().err()
        };
        if let Some(violation) = run(Some(mutant)) {
            assert_eq!(run(None), None, "seed {seed}, {steps:?}");
            if is_expected(&violation) {
                return;
            }
        }
    }
    panic!("{mutant:?} was not found");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_newcomer_without_the_first_state_is_found() {
    for new in [in_memory::<true>, on_disk] {
        find(new, Mutant::JoinsWithoutState, |it| matches!(it, Violation::Diverged { .. }));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_replica_that_leads_while_it_loads_is_found() {
    find(on_disk, Mutant::LeadsWhileLoading, |it| {
        matches!(it, Violation::NotLoaded { role: "goes on leading", .. })
    });
}

#[test]
fn a_learner_that_is_promoted_while_it_loads_is_found() {
    find(on_disk, Mutant::PromotedWhileLoading, |it| {
        matches!(it, Violation::NotLoaded { role: "has got a vote", .. })
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_that_panics_after_the_loss_of_its_database_is_found() {
    find(
        on_disk,
        Mutant::DropsUnappliedEntries,
        |it| matches!(it, Violation::NodeEnded { why, .. } if why.contains("in the log")),
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_snapshot_of_a_canary_that_fences_an_old_node_is_found() {
    find(in_memory::<true>, Mutant::SnapshotsWithoutConsent, |it| matches!(it, Violation::Fenced { .. }));
}

#[test]
fn the_steps_change_the_deployment() {
    let mut cluster = in_memory::<true>(1, 3);
    cluster.run([
        Step::LoseDisk(3),
        Step::SlowLoad(3, 5_000),
        Step::Restart(3),
        Step::AddVoter(3),
        Step::Run(4_000),
    ]);
    assert_eq!((cluster.voters(), cluster.health(3).unwrap().is_loaded), (vec![1, 2], false));
    cluster.run([Step::Run(2_000), Step::RemoveVoter(1), Step::Run(2_000)]);
    assert_eq!(cluster.voters(), [2, 3]);
    cluster.run([Step::Upgrade(1), Step::Upgrade(2), Step::Upgrade(3), Step::Run(2_000), Step::Submit(2, 1)]);
    assert_eq!(cluster.check(), Ok(1_001));
}

#[test]
fn an_invariant_is_checked_after_each_entry_and_the_history_has_each_call() {
    let mut cluster = in_memory::<true>(1, 3);
    cluster.invariant(|_| true);
    cluster.invariant(|sum| *sum != 1_001);
    cluster.run([Step::Submit(1, 1), Step::Run(500), Step::Submit(2, 2), Step::Run(500), Step::Read(3)]);
    assert_eq!(cluster.history()[2].called, Called::Read(None));
    assert_eq!(cluster.check(), Err(Violation::Invariant { number: 2, index: 2, state: "1001".to_owned() }));
    let history = cluster.history();
    let calls: Vec<_> = history.iter().map(|it| (it.node, it.called.clone())).collect();
    let submitted = |node, number, sum| (node, Called::Submit(number, Some(Ok(sum))));
    assert_eq!(calls, [submitted(1, 1, 1_001), submitted(2, 2, 1_003), (3, Called::Read(Some(Ok(1_003))))]);
    assert!(history[0].began < history[0].ended.unwrap() && history[0].ended.unwrap() < history[1].began);
}

#[test]
fn a_clock_that_counts_seconds_is_found() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Stamped(u64);
    impl StateMachine for Stamped {
        type Command = ();
        type Answer = ();

        fn apply(&mut self, _: LogId, (): ()) {
            self.0 = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        }
    }

    let mut cluster = testing::Cluster::new(1, 3, Stamped::default);
    cluster.submit(1, ());
    assert!(matches!(cluster.check(), Err(Violation::NotDeterministic { .. })));
}

#[test]
fn an_answer_that_postcard_cannot_write_or_read_is_found() {
    fn check<A: Default + Serialize + serde::de::DeserializeOwned + Send + 'static>() {
        let mut cluster =
            testing::Cluster::with_view(1, 1, || Answering::<A>(0, Default::default()), |it| it.0);
        cluster.submit(1, 0);
        assert!(matches!(cluster.check(), Err(Violation::AnswerLost { index: 2, .. })));
    }
    check::<serde_json::Value>();
    check::<Flattened>();
}

#[test]
fn a_restore_that_stores_another_checkpoint_is_found() {
    /// Keeps the checkpoint that it has.
    struct Careless(Db);
    impl DiskMachine for Careless {
        type Command = ();
        type Answer = ();

        fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
            self.0.checkpoint()
        }

        fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
            let checkpoint = batch.apply(|_, ()| Ok(()))?;
            self.0.with(|storage| storage.checkpoint = Some(checkpoint));
            Ok(())
        }

        fn snapshot(&self) -> io::Result<WriteState> {
            self.0.snapshot()
        }

        fn restore(&mut self, _: Checkpoint, _: &mut dyn Read) -> io::Result<()> {
            Ok(())
        }
    }

    let mut cluster = testing::Cluster::on_disk(1, 1, |left| left.unwrap_or(Careless(Db::default())), |_| ());
    assert!(matches!(cluster.check(), Err(Violation::WrongCheckpoint { .. })));
}

/// The new leader's probe ends before the entry that made the node a learner, so the node cannot apply that yet.
#[test]
fn a_learner_acknowledges_the_entries_before_its_own_membership() {
    let mut cluster = in_memory::<false>(0, 2);
    cluster.run([
        Step::RemoveVoter(1),
        Step::Snapshot(1),
        Step::Run(194),
        Step::AddVoter(1),
        Step::Upgrade(2),
    ]);
    cluster.run([Step::Submit(1, 0), Step::Submit(2, 0), Step::Run(4)]);
    assert_eq!(cluster.check(), Ok(1_000));
}

/// The canary cannot write a snapshot for the newcomers, and at first no other voter can lead.
#[test]
fn a_leader_without_a_snapshot_hands_over_when_the_others_have_loaded() {
    use Step::*;
    let mut cluster = in_memory::<false>(2_245_397_897_534_844_148, 5);
    cluster.run([
        Submit(2, 7),
        Submit(5, 8),
        Submit(5, 1),
        Upgrade(3),
        LoseDisk(1),
        Submit(5, 4),
        SlowLoad(5, 6_058),
    ]);
    cluster.run([SlowLoad(2, 10_719), Submit(4, 5), Run(272), LoseDisk(4), Crash(5), PowerCut(2)]);
    assert_eq!(cluster.check().err(), None);
}

#[test]
fn several_canaries_without_a_snapshot_do_not_keep_leadership_among_themselves() {
    use Step::*;
    let mut cluster = in_memory::<false>(2_245_397_897_534_844_148, 5);
    cluster.run([
        Upgrade(5),
        Submit(2, 7),
        Submit(5, 8),
        Submit(5, 1),
        Upgrade(3),
        LoseDisk(4),
        PowerCut(2),
        Upgrade(1),
    ]);
    assert_eq!(cluster.check().err(), None);
}
