//! The test kit draws backups, new groups, remote commands, priorities, observers and held versions together with all faults.
//! It finds the library's faults in these when they are put back, and wrong conversions between versions.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_net::testing::{self, Mutant, Program, Step, Violation, all_steps};
use raft_net::{Downgraded, Stored};

use super::deployments::{Deployment, in_memory, on_disk};
use super::*;

/// A client whose numbers are signed, so that postcard doubles them.
#[derive(Clone, Serialize, Deserialize)]
struct Foreign;

impl StateMachine for Foreign {
    type Command = i64;
    type Answer = u64;

    fn apply(&mut self, _: LogId, _: i64) -> u64 {
        0
    }
}

fn upgraded_on_disk(seed: u64, nodes: u64) -> Deployment {
    let mut cluster = on_disk(seed, nodes);
    let open = |left: Option<Wrapped<1>>| left.unwrap_or_else(|| Wrapped(Db::with_sum(1_000)));

    cluster.upgrades_run(Program::on_disk(open, |db| db.0.sum()).converting(Wrapped::<1>, |db| db.0));
    cluster
}

fn run(
    new: fn(u64, u64) -> Deployment,
    seed: u64,
    nodes: u64,
    steps: &[Step<u64>],
    mutant: Option<Mutant>,
) -> Result<u64, Violation> {
    let mut cluster = new(seed, nodes);
    mutant.into_iter().for_each(|mutant| cluster.put_back(mutant));
    cluster.foreign_clients_run::<Foreign>(|number| number as i64);
    cluster.invariant(|sum| *sum >= 1_000);

    cluster.run(steps.to_vec());
    cluster.check()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(std::env::var("OPERATIONS").map_or(40, |cases| cases.parse().unwrap())))]

    #[test]
    #[ignore = "slow: .ci/run runs it"]
    fn sound_programs_pass_all_steps(seed: u64, kind in 0..4_usize, (nodes, steps) in (1..=5_u64).prop_flat_map(|n| (Just(n), all_steps(n, 0..9_u64, 0..120)))) {
        run([in_memory::<false>, in_memory::<true>, on_disk, upgraded_on_disk][kind], seed, nodes, &steps, None)?;
    }
}

/// Looks for random steps after which the kit reports a violation that contains `expected`. With a mutant, the same steps must pass
/// without it.
fn find(new: fn(u64, u64) -> Deployment, mutant: Option<Mutant>, expected: &str) {
    let mut runner = TestRunner::default();
    let cases = (any::<u64>(), all_steps(3, 1..9_u64, 60..120));

    for _ in 0..1_000 {
        let (seed, steps) = cases.new_tree(&mut runner).unwrap().current();
        let Err(violation) = run(new, seed, 3, &steps, mutant) else { continue };

        if mutant.is_some() {
            assert_eq!(run(new, seed, 3, &steps, None).err(), None, "seed {seed}, {steps:?}");
        }
        if violation.to_string().contains(expected) {
            return;
        }
    }
    panic!("nothing was found that says `{expected}`");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_backup_that_is_adopted_on_top_of_a_log_is_found() {
    find(on_disk, Some(Mutant::AdoptsIntoAnyLog), "has diverged");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_second_group_under_a_live_id_is_found() {
    find(in_memory::<true>, Some(Mutant::FoundsWithoutSurvey), "founds a second group");
}

#[test]
fn a_remote_command_that_is_misread_is_found() {
    find(on_disk, Some(Mutant::RemoteWithoutTypes), "not the command that its client has meant");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_preferred_replica_that_cannot_serve_is_found() {
    find(on_disk, Some(Mutant::PrefersLagging), "but has applied only");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_preferred_node_that_leads_again_after_handing_over_is_found() {
    find(on_disk, Some(Mutant::KeepsPriorities), "although it has handed over");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_snapshot_of_a_clean_stop_that_is_kept_before_its_sync_is_found() {
    find(in_memory::<true>, Some(Mutant::KeepsUnsyncedStates), "has lost its snapshot");
}

/// [`Sum`] in version 1, with one of two mistakes.
#[derive(Clone, Serialize, Deserialize)]
struct Till<const COUNTS: bool> {
    sum: u64,
    payments: u64,
}

impl<const COUNTS: bool> StateMachine for Till<COUNTS> {
    type Command = u64;
    type Answer = u64;
    const VERSION: u32 = 1;

    fn apply(&mut self, _: LogId, cents: u64) -> u64 {
        self.payments += u64::from(COUNTS);
        self.sum += cents;
        self.sum
    }

    fn upgrade_command(old: Stored<'_>) -> Option<u64> {
        old.decode()
    }

    fn upgrade_state(old: Stored<'_>) -> Option<Self> {
        Some(Self { sum: old.decode()?, payments: 0 })
    }

    fn downgrade_command(cents: u64) -> Option<Downgraded> {
        Downgraded::new(0, &if COUNTS { cents } else { 100 * cents })
    }
}

fn till<const COUNTS: bool>(seed: u64, nodes: u64) -> Deployment {
    let mut cluster = Deployment::with_view(seed, nodes, || Sum(1_000), |sum| sum.0);
    cluster.upgrades_run(Program::in_memory(|| Till::<COUNTS> { sum: 1_000, payments: 0 }, |till| till.sum));
    cluster
}

#[test]
fn a_downgrade_that_changes_a_command_is_found() {
    find(till::<false>, None, "downgrade_command changes the effect");
}

#[test]
fn a_new_field_that_depends_on_the_time_of_the_upgrade_is_found() {
    find(till::<true>, None, r#""payments":0} in place of"#);
}

#[test]
fn a_cluster_goes_on_from_a_backup() {
    use Step::*;
    let steps =
        [Submit(1, 1), Run(500), Backup(2), Submit(1, 2), Run(500), Restore(3), Run(500), SubmitRemote(1, 4)];

    for new in [in_memory::<true>, on_disk] {
        assert_eq!(run(new, 1, 3, &steps, None), Ok(1_005));
    }
}

#[test]
fn a_voter_that_removes_its_replica_in_an_idle_group_gets_the_state_again() {
    let mut cluster = in_memory::<true>(1, 3);
    cluster.run([Step::NewGroup, Step::Run(500), Step::Submit(1, 1), Step::Run(5_000)]);
    let follower = cluster.leader().unwrap() % 3 + 1;

    cluster.step(Step::RemoveReplica(follower));
    assert_eq!(cluster.state(follower), Some(0));
    cluster.step(Step::Run(1_000));

    assert_eq!(cluster.state(follower), Some(1_001));
}

/// The ping has more marks than the new disk, which would then take itself for an older copy.
#[test]
fn a_late_ping_of_a_lost_disk_does_not_count_for_its_replacement() {
    use Step::*;
    let steps = [SlowLoad(1, 0), NewGroup, Run(1_266), Isolate(1), Run(10), Run(316), Run(10), FoundAgain(1)];

    assert_eq!(run(in_memory::<false>, 1_358_878_983_915_931_550, 3, &steps, None), Ok(1_000));
}

#[test]
fn a_voter_that_has_missed_its_removal_can_observe() {
    use Step::*;
    let steps = [
        &[Priority(2, 0), SlowApply(2, 2_250), PowerCut(5), SubmitRemote(3, 0), LoseDisk(3), Read(2)][..],
        &[Upgrade(3), Run(1), LoseDisk(1), NewGroup, Run(0), Run(2_082), Submit(5, 0), Run(2_389)],
        &[Read(1), RemoveVoter(1), Submit(3, 0)],
    ];

    assert_eq!(run(upgraded_on_disk, 3_997_530_180_275_425_326, 5, &steps.concat(), None), Ok(1_000));
}

/// Node 2 cannot hear the new leader and never campaigns, so it keeps sending its read to node 1.
#[test]
fn a_read_that_a_deposed_leader_refuses_does_not_make_a_state_fresh() {
    use Step::*;
    let steps = [
        &[Read(1), Read(1), Priority(3, 2), Priority(2, 0), Submit(1, 0), NewGroup, Cut(3, 2)][..],
        &[Run(3_904), Read(2), Run(1_402), Read(2)],
    ];

    assert_eq!(run(in_memory::<true>, 1_988_968_913_332_573_007, 4, &steps.concat(), None), Ok(1_000));
}

#[test]
fn a_former_observer_of_a_sleeping_group_does_not_call_its_state_fresh() {
    use Step::*;
    let steps =
        [Backup(1), Restore(3), Run(500), RemoveObserver(2), Run(100), Submit(3, 1), Run(6_000), Read(2)];

    assert_eq!(run(in_memory::<false>, 0, 5, &steps, None), Ok(1_001));
}

#[test]
fn the_kit_accepts_a_replica_that_is_hosted_again_after_an_upgrade_or_a_handover() {
    use Step::*;
    let upgrade = [Upgrade(3), NewGroup, Upgrade(2), Run(262), RemoveReplica(1)];
    let handover = [NewGroup, Priority(2, 2), Run(0), HandOver(2), Run(500), RemoveReplica(2), Run(500)];

    for steps in [&upgrade[..], &handover] {
        assert_eq!(run(in_memory::<false>, 0, 3, steps, None), Ok(1_000));
    }
}

#[test]
fn the_low_commit_index_of_a_restarted_leader_does_not_make_a_state_fresh() {
    use Step::*;
    let steps = [
        &[LoseState(4), Read(4), Submit(1, 0), Submit(1, 0), SlowApply(4, 1_214), Submit(1, 0)][..],
        &[SubmitRemote(3, 0), Submit(4, 0), Submit(2, 0), Submit(2, 0), Cut(4, 1), Submit(2, 0), Read(1)],
        &[Run(2_623), PowerCut(1), Backup(2), Submit(2, 0), Run(2_799), Priority(1, 1), Heal],
        &[RestoreInPlace(2), Run(643), RemoveVoter(4), Run(500), Read(4)],
    ];

    assert_eq!(run(in_memory::<false>, 9_499_119_553_938_412_951, 4, &steps.concat(), None), Ok(1_000));
}

#[test]
fn the_kit_loses_no_disk_while_a_removal_waits_for_a_transfer() {
    use Step::*;
    let steps = [
        &[Submit(2, 2), Submit(3, 2), PowerCut(3), Run(773), TransferLeadership(3), Heal][..],
        &[RemoveVoter(3), Run(58), PowerCut(2), LoseDisk(2), Run(691)],
    ];

    assert_eq!(run(on_disk, 1, 3, &steps.concat(), None).err(), None);
}

#[test]
fn health_shows_the_age_of_a_state() {
    let mut cluster = testing::Cluster::new(1, 3, Sum::default);
    let follower = cluster.leader().unwrap() % 3 + 1;
    let age = |cluster: &testing::Cluster<u64, u64, Sum>| {
        cluster.health(follower).unwrap().staleness.unwrap().as_secs()
    };

    cluster.step(Step::Run(10_000));
    assert_eq!(age(&cluster), 0, "the group sleeps");

    cluster.run([Step::SlowApply(follower, 4_000), Step::Submit(1, 1), Step::Run(3_500)]);
    assert_eq!(age(&cluster), 3);
    assert!(cluster.health(follower).unwrap().last_contact.unwrap() < Duration::from_secs(1));

    cluster.step(Step::Run(1_000));
    assert_eq!(age(&cluster), 0);
}
