//! Sequences of faults that random seeds rarely reach. After its script, each run continues with random faults.

use super::history::{History, Sign};
use super::marks::Mark;
use super::plan::Plan;
use super::world::World;

/// Runs a cluster for a while, and rolls it back to a cold copy, which becomes history 1. Also returns that copy.
fn rolled_back(seed: u64) -> (World, History) {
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
    replace(&mut world, 0, image.copy(), Sign::Copied);
    (world, image)
}

fn replace(world: &mut World, history: usize, image: History, sign: Sign) {
    world.step(|world| {
        world.end_history(history);
        world.shared.lock().start_copy_with(image, sign);
    });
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
        let (mut world, image) = rolled_back(seed);
        for _ in 0..60 {
            world.step(|_| {});
        }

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
        let (mut world, _) = rolled_back(seed);
        for _ in 0..60 {
            world.step(clone_while_branching);
        }
        world
    });
}
