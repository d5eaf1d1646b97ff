//! What happens to the clusters and to their bucket: crashes, copies of the disks, wrong clocks, other buckets and prunes.

use broker_bucket::inventory::Prune;
use broker_bucket::testing::at_once;

use super::files::{Bucket, Key};
use super::history::{History, Sign};
use super::marks::Mark;
use super::plan::STEP_MS;
use super::process::BrokerId;
use super::state::{MAIN, State, widened};
use super::store::Omission;
use super::world::World;
use crate::invariant::Invariant;

const HISTORIES_MAX: usize = 5;
const LIVING_MAX: usize = 2;
const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

#[derive(Default)]
pub(super) struct Faults {
    /// Copies of all disks, which can be started later.
    images: Vec<History>,
    /// A copy of the bucket, which can replace the bucket later.
    old_bucket: Option<Bucket>,
    swap: Option<Swap>,
}

/// A time in which URLs lead to another bucket.
struct Swap {
    ends_ms: i64,
    /// The broker that was restarted with a copy of the bucket. `None` if the bucket has changed under running brokers.
    stray: Option<BrokerId>,
}

impl World {
    pub(super) fn strike(&mut self) {
        self.end_swap();
        let mut state = self.shared.lock();
        if !state.has_faults() {
            state.omission = None;
            state.histories.iter_mut().flat_map(|it| &mut it.machines).for_each(|it| it.ahead_ms = 0);
            return;
        }

        let plan = state.plan;
        let history = state.living();
        let history = history[state.rng.below(history.len() as u64) as usize];
        let id = BrokerId { history, broker: state.rng.below(plan.brokers as u64) as usize };
        match state.rng.below(1_000) {
            0..12 if plan.has_copies() => self.faults.images.push(state.take_image(history)),
            12..32 if plan.has_wrong_clocks => state.set_clock(id),
            32..62 if plan.has_partial_lists => state.change_lists(),
            62..74 if plan.has_lost_objects => state.lose_object(),
            74..82 if plan.has_copies() && self.faults.swap.is_none() => state.prune(),
            82..92 if plan.has_swaps => self.faults.old_bucket = Some(state.buckets[MAIN].copy()),
            draw => {
                drop(state);
                match draw {
                    100..110 if self.processes.contains_key(&id) => self.kill(id),
                    110..117 if plan.has_rollbacks => self.start_image(Some(history)),
                    117..123 if plan.has_clones => self.start_image(None),
                    123..135 if plan.has_swaps && self.faults.swap.is_none() => self.swap(id),
                    _ => {}
                }
            }
        }
    }

    /// Starts a copy of the disks in the place of a history, or beside all others.
    fn start_image(&mut self, replaced: Option<usize>) {
        let state = self.shared.lock();
        let is_crowded = state.histories.len() >= HISTORIES_MAX
            || replaced.is_none() && state.living().len() >= LIVING_MAX;
        drop(state);
        if is_crowded || self.faults.images.is_empty() {
            return;
        }

        if let Some(replaced) = replaced {
            self.end_history(replaced);
        }
        let state = &mut *self.shared.lock();

        // The newest image can be less than a round old.
        let images = &self.faults.images;
        let image = if state.rng.chance(500) { images.last() } else { state.rng.pick(images) };
        if let Some(image) = image {
            state.start_copy(image.copy());
        }
    }

    pub(super) fn end_history(&mut self, history: usize) {
        let doomed: Vec<BrokerId> =
            self.processes.keys().copied().filter(|id| id.history == history).collect();
        doomed.into_iter().for_each(|id| self.kill(id));
        self.shared.lock().histories[history].is_alive = false;
    }

    fn swap(&mut self, id: BrokerId) {
        let mut state = self.shared.lock();
        let ends_ms = state.now_ms + state.rng.between(5, 80) as i64 * STEP_MS;
        let number = state.buckets.len();

        // No broker can tell a bucket from a copy that has its latest head.
        let lacks_heads = |old: &mut Bucket| {
            self.processes.iter().all(|(id, process)| {
                let timeline = process.host.session().map(|session| session.folder().timeline);
                timeline.is_some_and(|it| {
                    old.tick_of(it, id.broker) + 3 < state.buckets[MAIN].tick_of(it, id.broker)
                })
            })
        };
        let old = self.faults.old_bucket.take_if(lacks_heads);

        if old.is_none() && state.rng.chance(500) {
            let copy = state.buckets[MAIN].copy();
            state.buckets.push(copy);
            state.machine(id).bucket = number;
            state.events.push(format!("{id} restarts with bucket {number}, a fresh copy"));
            drop(state);

            self.kill(id);
            self.faults.swap = Some(Swap { ends_ms, stray: Some(id) });
            return;
        }

        state.events.push(format!("all URLs lead to bucket {number}, which is empty: {}", old.is_none()));
        state.buckets.push(old.unwrap_or_default());
        state.histories.iter_mut().flat_map(|it| &mut it.machines).for_each(|it| it.bucket = number);
        self.faults.swap = Some(Swap { ends_ms, stray: None });
    }

    fn end_swap(&mut self) {
        let mut state = self.shared.lock();
        let Some(swap) = self.faults.swap.take_if(|swap| swap.ends_ms <= state.now_ms || !state.has_faults())
        else {
            return;
        };
        state.histories.iter_mut().flat_map(|it| &mut it.machines).for_each(|it| it.bucket = MAIN);
        state.events.push("all URLs lead to the main bucket".to_owned());
        drop(state);

        if let Some(id) = swap.stray {
            self.kill(id);
        }
    }
}

impl State {
    pub(super) fn take_image(&mut self, history: usize) -> History {
        self.events.push(format!("the disks of history {history} are copied"));
        let mut image = self.histories[history].copy();
        // The copy precedes all writes of this step.
        image.ancestors.insert(history, self.now_ms - STEP_MS);
        image
    }

    fn start_copy(&mut self, copy: History) {
        let signs = [Sign::Copied, Sign::Recovered, Sign::None, Sign::None];
        let sign = signs[self.rng.below(if self.plan.shows_heads() { 4 } else { 2 }) as usize];
        self.start_copy_with(copy, sign);
    }

    pub(super) fn start_copy_with(&mut self, mut copy: History, sign: Sign) {
        let timeline = copy.cluster.timeline;

        copy.is_alive = true;
        copy.cluster.is_recovered |= sign == Sign::Recovered;

        // A broker that was copied before it joined the current timeline takes that timeline for the copy's own, so
        // its sign has no effect. See "Timelines" in docs/reference/backups.md.
        let has_latecomer = copy.machines.iter().any(|it| {
            !it.checkpoint.is_copy && it.checkpoint.timeline.is_some_and(|joined| joined != timeline)
        });
        let effective_sign = if has_latecomer && !copy.cluster.is_recovered { Sign::None } else { sign };
        copy.origin = Some((effective_sign, timeline));
        self.marks.hit_if(effective_sign != sign, Mark::CopiedBeforeJoining);

        for machine in &mut copy.machines {
            if sign == Sign::Copied {
                let checkpoint = &mut machine.checkpoint;
                let is_branching =
                    checkpoint.is_copy && checkpoint.timeline.is_some_and(|left| left != timeline);
                self.marks.hit_if(is_branching, Mark::CopiedWhileBranching);
                checkpoint.mark_copied();
            }
            machine.starts_ms = self.now_ms + self.rng.below(6) as i64 * STEP_MS;
        }

        let mut machines = copy.machines.iter().enumerate();
        let is_revealed =
            machines.all(|(broker, it)| self.buckets[MAIN].tick_of(timeline, broker) > it.checkpoint.tick);
        let has_rival = self.histories.iter().any(|it| it.is_alive && it.cluster.timeline == timeline);
        if effective_sign == Sign::None && has_rival && !(is_revealed && self.plan.shows_heads()) {
            self.blurred.insert(timeline);
            self.marks.hit(Mark::CloneStartedFirst);
        }

        self.marks
            .hit_if(sign == Sign::None && self.pruned.contains(&timeline), Mark::StartedInPrunedTimeline);

        let number = self.histories.len();
        self.events
            .push(format!("history {number} begins in {timeline} from {:?}, sign: {sign:?}", copy.ancestors));
        self.histories.push(copy);
    }

    fn set_clock(&mut self, id: BrokerId) {
        let size_ms = [0, 0, 1_000, 7_000, 40_000, 600_000, DAY_MS][self.rng.below(7) as usize];
        let ahead_ms = if self.rng.chance(500) { size_ms } else { -size_ms };
        self.machine(id).ahead_ms = ahead_ms;
        self.clock_errors_ms = widened(&self.clock_errors_ms, ahead_ms);
        self.events.push(format!("the clock of {id} is {ahead_ms} ms ahead"));
    }

    fn change_lists(&mut self) {
        self.omission = [None, None, Some(Omission::Cut), Some(Omission::Random)][self.rng.below(4) as usize];
        self.events.push(format!("lists omit names: {:?}", self.omission));
    }

    fn lose_object(&mut self) {
        let keys = self.buckets[MAIN].writers.keys();
        let objects: Vec<String> =
            keys.filter(|key| Key::parse(key).and_then(Key::object).is_some()).cloned().collect();
        if let Some(key) = self.rng.pick(&objects) {
            self.buckets[MAIN].remove(key, self.now_ms);
            self.events.push(format!("the bucket loses {key}"));
        }
    }

    /// Prunes a timeline that no history writes. The prune must spare every object of a living table.
    pub(super) fn prune(&mut self) {
        let bucket = &self.buckets[MAIN];
        let folder = bucket.store.folder();
        let Ok(timelines) = at_once(folder.read_timelines()) else { return };
        let living = || self.histories.iter().filter(|history| history.is_alive);

        // The bucket knows nothing of a copy that has not written its own timeline yet.
        let is_known = |history: &History| {
            let own = timelines.iter().find(|it| it.id() == history.cluster.timeline && it.has_catalog(None));
            own.is_some() && (history.origin.is_none() || !history.begun.is_empty())
        };
        let ended: Vec<_> = timelines
            .iter()
            .map(|it| it.id())
            .filter(|id| living().all(|it| it.cluster.timeline != *id))
            .collect();
        let Some(id) = self.rng.pick(&ended).copied().filter(|_| living().all(is_known)) else { return };
        let Ok(prune) = at_once(Prune::plan(&folder, Some(id))) else { return };
        if let Err(why) = at_once(prune.check_unused()).and_then(|()| at_once(prune.run())) {
            return self.violate(Invariant::X30, format!("the timeline {id} cannot be pruned: {why}"));
        }

        let objects = bucket.store.objects();
        let deleted: Vec<String> =
            bucket.writers.keys().filter(|key| !objects.contains_key(*key)).cloned().collect();
        drop(objects);
        let is_needed = |key: &&String| {
            let object = Key::parse(key).and_then(Key::object);
            let named_ms = |history: &History| history.named_ms.get(&object?).copied();
            let is_named = living().any(|it| named_ms(it) == Some(self.now_ms - STEP_MS));
            is_named
                || Key::parse(key).is_some_and(|it| it.timeline != id && !self.pruned.contains(&it.timeline))
        };
        if let Some(key) = deleted.iter().find(is_needed) {
            self.violate(
                Invariant::X30,
                format!("a prune of the timeline {id} deletes {key}, which is in use"),
            );
        }

        deleted.iter().for_each(|key| self.buckets[MAIN].remove(key, self.now_ms));
        self.pruned.insert(id);
        self.marks.hit_if(prune.spared_bytes > 0, Mark::Pruned);
        self.events.push(format!("the timeline {id} is pruned"));
    }
}
