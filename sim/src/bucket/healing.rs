//! The end of a run. After the faults, clients go on for a while, and then fall silent.
//!
//! An operator does what the status says. Each living history must then have a complete backup in a timeline of its own (X31),
//! from which its deleted records have gone (X33).

use broker_bucket::restore::Choice;

use super::files::Key;
use super::history::Sign;
use super::ledger::place;
use super::marks::Mark;
use super::plan::{HEALING_MS, STEP_MS};
use super::restores::Request;
use super::state::{MAIN, State};
use super::world::World;
use crate::full::{Verdict, demand};
use crate::invariant::Invariant;

/// By this time, every broker has started again, and every backup has caught up.
const SETTLED_MS: i64 = HEALING_MS + 150_000;
/// When the clients fall silent.
pub(super) const QUIET_MS: i64 = SETTLED_MS + 80_000;
const CHECK_MS: i64 = 20_000;

impl World {
    /// Returns whether everything is as it should be in the end.
    pub(super) fn heal(&mut self) -> bool {
        let now_ms = self.shared.lock().now_ms;
        if now_ms < HEALING_MS {
            return false;
        }

        self.follow_status();
        self.adopt_main_bucket();
        if now_ms == QUIET_MS - STEP_MS {
            self.undo_mistakes();
        }
        if now_ms <= QUIET_MS || (now_ms - QUIET_MS) % CHECK_MS != 0 {
            return false;
        }

        let erased = self.check_erased().map_err(|seen| (Invariant::X33, seen));
        let checked = erased.and_then(|()| self.check_backups().map_err(|seen| (Invariant::X31, seen)));
        let Err((invariant, seen)) = checked else { return true };

        // A parent deletes its garbage, which makes its child upload records again and delete garbage of its own.
        let state = &mut *self.shared.lock();
        let cycle_ms = state.plan.keep.undo_ms + state.plan.keep.erasure_ms + 4 * state.plan.tuning.sweep_ms;
        if now_ms > QUIET_MS + (state.living().len() as u64 * cycle_ms) as i64 + 2 * CHECK_MS {
            state.violate(invariant, seen);
        }
        false
    }

    /// Includes every topic in the backup, restarts a broker that asks for it, and deletes the records that are reported as lost.
    fn follow_status(&mut self) {
        let asks_for_restart = |failure: &String| failure.contains("restart this broker");
        let stuck = self
            .processes
            .iter()
            .find(|(_, it)| it.report.lock().failure.as_ref().is_some_and(asks_for_restart));
        if let Some(id) = stuck.map(|(id, _)| *id) {
            self.kill(id);
        }

        let state = &mut *self.shared.lock();
        let now_ms = state.now_ms;
        for history in state.histories.iter_mut().filter(|history| history.is_alive) {
            for partition in history.partitions.values_mut().filter(|it| it.backed_up_ms.is_none()) {
                partition.backed_up_ms = Some(now_ms);
                history.index += 1;
            }
        }

        for (id, process) in &self.processes {
            for (group, uploader) in process.host.uploaders.lock().iter() {
                let Some((lost, partition)) = uploader.status().lost.zip(state.led_by(*id, *group)) else {
                    continue;
                };
                partition.trim(lost.to, now_ms);
                state.marks.hit(Mark::LossReported);
                state.events.push(format!("{id} reports the loss of {lost} in {group}"));
            }
        }
    }

    /// A new cluster writes its marker wherever its URL leads, and later refuses every other bucket. If the first URL was wrong,
    /// the operator resets `bucket.id`, as the status advises.
    fn adopt_main_bucket(&mut self) {
        let asks_for_reset = |failure: &String| failure.contains("config reset bucket.id");
        let state = &mut *self.shared.lock();

        for (id, process) in &self.processes {
            let history = &mut state.histories[id.history];
            let marker = history.cluster.marker.map(|marker| process.host.folder.marker(marker));
            let is_elsewhere = marker.is_some_and(|key| !state.buckets[MAIN].writers.contains_key(&key));

            if is_elsewhere && process.report.lock().failure.as_ref().is_some_and(asks_for_reset) {
                history.cluster.marker = None;
                history.index += 1;
                state.marks.hit(Mark::BucketIdReset);
                state.events.push(format!("history {} resets bucket.id", id.history));
            }
        }
    }

    /// Within the undo window, a restore of a past time must succeed, unless the bucket has lost objects.
    fn undo_mistakes(&mut self) {
        let state = &mut *self.shared.lock();
        let plan = state.plan;
        let has_one_writer = state.living().len() == 1 && !plan.has_copies();
        if plan.has_lost_objects || plan.has_swaps || !has_one_writer || !state.were_clocks_right() {
            return;
        }

        // The chosen catalog, and the state files before that catalog, can be a few periods older.
        let reach_ms = plan.keep.undo_ms.saturating_sub(3 * plan.tuning.period_ms) as i64;
        let past_ms = Some(SETTLED_MS.max(state.now_ms - reach_ms));
        for choice in [
            Choice { at_ms: past_ms, ..Choice::default() },
            Choice { until_ms: past_ms, ..Choice::default() },
        ] {
            let request = Request { choice, ..Request::default() };
            let problems =
                self.restores.restore(state, &request, false).map_or_else(|why| vec![why], |it| it.problems);
            if !problems.is_empty() {
                state.violate(
                    Invariant::X31,
                    format!("{request:?} fails within the undo window: {problems:?}"),
                );
            }
        }
    }

    fn check_backups(&mut self) -> Verdict {
        let state = &mut *self.shared.lock();
        for number in state.living() {
            let timeline = state.histories[number].cluster.timeline;
            let sharing = state.histories.iter().filter(|it| it.is_alive && it.cluster.timeline == timeline);
            demand!(sharing.count() == 1, "two histories still write the timeline {timeline}");

            let choice = Choice { now_ms: Some(state.now_ms), ..Choice::default() };
            let request = Request {
                timeline: (!state.has_one_candidate()).then_some(timeline),
                choice,
                ..Request::default()
            };
            let outcome = self
                .restores
                .restore(state, &request, false)
                .map_err(|why| format!("{request:?} fails: {why}"))?;
            demand!(
                outcome.problems.is_empty(),
                "{request:?} fails in a healthy bucket: {:?}",
                outcome.problems
            );
            demand!(
                outcome.backup.folder.timeline == timeline,
                "{request:?} chooses a history that has ended"
            );

            for (group, partition) in state.histories[number].existing() {
                let end = outcome.partitions.get(&group).map(|copied| copied.restored.state.end);
                demand!(
                    end == Some(partition.ledger.end()),
                    "the backup of {group} in history {number} ends at {end:?}"
                );
            }
        }
        Ok(())
    }

    /// The timeline of each living history has no deleted record, unless a broker reports that it cannot delete.
    fn check_erased(&self) -> Verdict {
        let state = self.shared.lock();
        for (key, content) in state.buckets[MAIN].store.objects().iter() {
            let Some((group, name)) = Key::parse(key).and_then(Key::object) else { continue };
            let Some(number) =
                state.living().into_iter().find(|it| state.histories[*it].cluster.timeline == name.timeline)
            else {
                continue;
            };
            let history = &state.histories[number];
            let Some(partition) = history.partitions.get(&group) else { continue };

            let is_reported =
                self.processes.iter().filter(|(id, _)| id.history == number).any(|(_, process)| {
                    let uploader = process.host.uploaders.lock().get(&group).cloned();
                    match partition.deleted_ms {
                        Some(_) => process.expiry_failure.lock().is_some(),
                        None => uploader.is_some_and(|it| it.status().delete_failure.is_some()),
                    }
                });
            if is_reported {
                continue;
            }
            demand!(partition.deleted_ms.is_none(), "{key} of a deleted topic stays in the bucket");

            let start = partition.ledger.start_at(state.now_ms);
            let end = name.to.min(partition.ledger.end());
            for record in &partition.ledger.records[place(name.from.min(end))..place(end)] {
                let is_deleted = record.content.offset < start || record.cleaned_ms.is_some();
                let value = record.content.value.as_ref().filter(|_| is_deleted);
                let stays =
                    value.is_some_and(|value| content.windows(value.len()).any(|window| window == value));
                demand!(!stays, "the deleted {record:?} stays in {key}");
            }
        }
        Ok(())
    }
}

impl State {
    /// Whether each history has ended before the next one began, and the bucket has shown that to the next one.
    fn has_one_candidate(&self) -> bool {
        let has_signs = self.histories.iter().all(|it| it.origin.is_none_or(|(sign, _)| sign != Sign::None));
        let is_calm = !self.plan.has_clones && self.plan.shows_heads() && self.plan.failures == 0;
        self.histories.len() == 1 && self.histories[0].begun.is_empty() || has_signs && is_calm
    }
}
