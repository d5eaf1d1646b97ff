//! Sequences of faults that random seeds rarely reach. After its script, each run continues with random faults.

use super::history::{History, Sign};
use super::marks::Mark;
use super::plan::{Plan, STEP_MS};
use super::process::BrokerId;
use super::world::World;

/// Runs a cluster for a while, and rolls it back to a cold copy, which becomes history 1. Also returns that copy.
fn rolled_back(seed: u64, sign: Sign) -> (World, History) {
    let mut world = World::new(seed, None, None);
    {
        let plan = &mut world.shared.lock().plan;
        *plan = Plan {
            has_rollbacks: true,
            has_clones: true,
            has_swaps: false,
            has_partial_lists: false,
            ..*plan
        };
    }

    let mut image = None;
    for second in 0..80 {
        world.step(|world| {
            if second == 60 {
                image = Some(world.shared.lock().take_image(0));
            }
        });
    }

    let image = image.expect("the loop has passed that second");
    replace(&mut world, 0, image.copy(), sign);
    (world, image)
}

fn replace(world: &mut World, history: usize, image: History, sign: Sign) {
    world.step(|world| {
        world.end_history(history);
        world.shared.lock().start_copy_with(image, sign);
    });
}

fn run_for_a_minute(world: &mut World) {
    for _ in 0..60 {
        world.step(|_| {});
    }
}

/// No run may violate an invariant, and two runs must reach the mark.
fn assert_survives(mark: Mark, script: impl Fn(u64) -> World) {
    let reaches_mark = |seed: &u64| {
        let summary = script(*seed).run();
        assert_eq!(summary.violation, None, "seed {seed}");
        summary.marks.count(mark) > 0
    };

    assert_eq!((0..12).filter(reaches_mark).take(2).count(), 2, "{}", mark.name());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_copy_without_a_sign_does_not_continue_a_pruned_timeline() {
    assert_survives(Mark::StartedInPrunedTimeline, |seed| {
        let (mut world, image) = rolled_back(seed, Sign::Copied);
        run_for_a_minute(&mut world);

        world.step(|world| world.shared.lock().prune());
        replace(&mut world, 1, image, Sign::None);
        world
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_copy_does_not_join_the_timeline_that_its_original_has_asked_for() {
    let clone_while_branching = |world: &mut World| {
        let state = &mut *world.shared.lock();
        let [first, branch] = &state.histories[..] else { return };

        if branch.cluster.timeline != first.cluster.timeline {
            let image = state.take_image(1);
            state.start_copy_with(image, Sign::Copied);
        }
    };

    assert_survives(Mark::CopiedWhileBranching, |seed| {
        let (mut world, _) = rolled_back(seed, Sign::Copied);
        for _ in 0..60 {
            world.step(clone_while_branching);
        }
        world
    });
}

/// Two seeds whose clusters can begin a timeline while one broker is down.
fn seeds_with_several_brokers() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| World::new(*seed, None, None).shared.lock().plan.brokers > 1).take(2)
}

/// Recovers a cluster as history 1, which begins a timeline within a minute. Broker 0 is down for `down_seconds`.
fn branched_without_broker_0(seed: u64, down_seconds: i64) -> World {
    let (mut world, image) = rolled_back(seed, Sign::Recovered);
    let latecomer = BrokerId { history: 1, broker: 0 };

    world.kill(latecomer);
    {
        let state = &mut *world.shared.lock();
        state.machine(latecomer).checkpoint = image.machines[0].checkpoint;
        state.machine(latecomer).starts_ms = state.now_ms + down_seconds * STEP_MS;
    }
    run_for_a_minute(&mut world);

    assert_ne!(world.shared.lock().histories[1].cluster.timeline, image.cluster.timeline, "seed {seed}");
    world
}

/// Starts a cold copy of history 1 as history 2. The copy's broker 0 runs alone for a minute, and then all brokers run.
fn clone_with_broker_0_first(world: &mut World) {
    world.step(|world| {
        let state = &mut *world.shared.lock();
        let image = state.take_image(1);
        state.start_copy_with(image, Sign::Copied);

        for machine in &mut state.histories[2].machines[1..] {
            machine.starts_ms += 60 * STEP_MS;
        }
    });

    run_for_a_minute(world);
    run_for_a_minute(world);
}

/// X30 excuses this case, which "Timelines" in docs/reference/backups.md describes.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_broker_copied_before_it_rejoins_shares_one_timeline_until_its_clone_branches() {
    for seed in seeds_with_several_brokers() {
        let mut world = branched_without_broker_0(seed, 180);
        let original = world.shared.lock().histories[1].cluster.timeline;

        clone_with_broker_0_first(&mut world);

        {
            let state = world.shared.lock();
            let clone = &state.histories[2];
            assert_eq!(state.marks.count(Mark::CopiedBeforeJoining), 1, "seed {seed}");
            assert_eq!(state.blurred, [original].into(), "seed {seed}: only this timeline is excused");
            assert!(clone.timelines.contains(&original), "seed {seed}: the excuse was not needed");
            assert!(clone.begun.contains(&clone.cluster.timeline), "seed {seed}: the clone never branched");
        }
        assert_eq!(world.run().violation, None, "seed {seed}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_broker_copied_after_it_has_rejoined_is_not_excused() {
    for seed in seeds_with_several_brokers() {
        let mut world = branched_without_broker_0(seed, 61);
        let original = world.shared.lock().histories[1].cluster.timeline;
        run_for_a_minute(&mut world);

        clone_with_broker_0_first(&mut world);

        let state = world.shared.lock();
        assert!(state.blurred.is_empty(), "seed {seed}");
        assert!(!state.histories[2].timelines.contains(&original), "seed {seed}");
        assert_eq!(state.violation, None, "seed {seed}");
    }
}
