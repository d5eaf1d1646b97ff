//! Restores from the bucket as the command does, again and again while the run goes on. `checker` judges each result.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::ClusterFolder;
use broker_bucket::restore::{Backup, Choice, Gap, Replay, ReplayError};
use broker_bucket::state::Timeline;
use broker_bucket::testing::at_once;
use broker_core::partition::TimelineId;
use parking_lot::Mutex;
use raft_core::GroupId;

use super::marks::Mark;
use super::mutant::Mutant;
use super::plan::START_MS;
use super::state::{MAIN, State};
use super::store::ReadOnly;
use crate::invariant::Invariant;
use crate::restored::Restored;
use crate::rng::{Rng, Stream};

/// The arguments of a restore.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) bucket: usize,
    /// `None` lets the restore choose.
    pub(super) timeline: Option<TimelineId>,
    pub(super) choice: Choice,
    pub(super) allows_gaps: bool,
}

/// What a restore has done.
pub(super) struct Outcome {
    pub(super) backup: Backup,
    pub(super) partitions: BTreeMap<GroupId, Copied>,
    /// What the restore has reported. Without any problem, the command exits with 0.
    pub(super) problems: Vec<String>,
}

/// A partition that has become writable.
pub(super) struct Copied {
    pub(super) restored: Restored,
    /// The recovery point that the restore claims for it.
    pub(super) point_ms: Option<i64>,
    pub(super) gaps: Vec<Gap>,
}

#[derive(Default)]
pub(super) struct Restores {
    /// The partitions of interrupted restores of the latest state, each with the timeline that it comes from.
    unfinished: BTreeMap<GroupId, (TimelineId, Restored)>,
}

impl Restores {
    pub(super) fn sometimes_restore(&mut self, state: &mut State) {
        if !state.rng.chance(if state.has_faults() { 80 } else { 5 }) {
            return;
        }

        let rng = &mut state.rng;
        let undo_ms = state.plan.keep.undo_ms;
        let past_ms = (state.now_ms - rng.tailed(0, undo_ms) as i64).max(START_MS);
        let mut choice = Choice { now_ms: Some(state.now_ms), ..Choice::default() };
        match rng.below(4) {
            0 => choice.at_ms = Some(past_ms),
            1 => choice.until_ms = Some(past_ms),
            _ => {}
        }
        if rng.chance(300) {
            choice.topic = Some(GroupId::new(10 + rng.below(4) as u32, 1).to_string());
        }

        let timelines: Vec<TimelineId> = state.histories.iter().flat_map(|it| it.timelines.clone()).collect();
        let request = Request {
            bucket: if rng.chance(100) { state.buckets.len() - 1 } else { MAIN },
            timeline: rng.pick(&timelines).copied().filter(|_| rng.chance(500)),
            choice,
            allows_gaps: rng.chance(300),
        };
        let _ = self.restore(state, &request, true);
    }

    /// Restores, and has the result checked. Fails with the reason why nothing could be restored.
    pub(super) fn restore(
        &mut self,
        state: &mut State,
        request: &Request,
        may_interrupt: bool,
    ) -> Result<Outcome, String> {
        let bucket = state.buckets[request.bucket].store.clone();
        let rng = Rng::new(state.rng.any(), Stream::Uploaders);
        let store =
            ReadOnly { store: bucket.clone(), omission: state.omission.map(|it| (it, Mutex::new(rng))) };
        let folder = ClusterFolder { store: Arc::new(store), ..bucket.folder() };

        let timelines = at_once(folder.read_timelines()).map_err(|why| why.to_string())?;
        let timeline = choose(state, &timelines, request)?;
        let backup = at_once(Backup::open(timeline, &request.choice)).map_err(|why| why.to_string())?;
        let backup = backup.ok_or("no catalog fits the choice")?;

        let mut outcome = Outcome { problems: backup.gaps.clone(), backup, partitions: BTreeMap::new() };
        if outcome.problems.is_empty() || request.allows_gaps {
            for topic in 0..outcome.backup.catalog.topics.len() {
                self.restore_topic(state, request, &mut outcome, topic, may_interrupt);
            }
        }

        let point_ms = outcome.backup.point_ms;
        state.events.push(format!(
            "{request:?} restores {} up to {point_ms}: {:?}",
            timeline.id(),
            outcome.problems
        ));
        if let Err(seen) = state.check_restore(request, &outcome) {
            state.violate(Invariant::X31, format!("{request:?} from the timeline {}: {seen}", timeline.id()));
        }
        Ok(outcome)
    }

    fn restore_topic(
        &mut self,
        state: &mut State,
        request: &Request,
        outcome: &mut Outcome,
        number: usize,
        may_interrupt: bool,
    ) {
        let backup = &outcome.backup;
        let topic = &backup.catalog.topics[number];
        let group = topic.partitions[0];
        let timeline = backup.folder.timeline;

        let assumed_ms = state.has(Mutant::IncompleteNotReported).then_some(backup.point_ms);
        let point_ms = backup.point_of(topic).or(assumed_ms);
        if point_ms.is_none() {
            state.marks.hit(Mark::IncompleteReported);
            outcome.problems.push(format!("the first backup of {group} is not complete"));
            if !request.allows_gaps {
                return;
            }
        }

        let is_resumable = may_interrupt
            && request.bucket == MAIN
            && request.choice.past_ms().is_none()
            && !request.allows_gaps;
        let unfinished = is_resumable.then(|| self.unfinished.remove(&group)).flatten();
        let unfinished =
            unfinished.filter(|(origin, _)| *origin == timeline || state.has(Mutant::OriginIgnored));
        state.marks.hit_if(unfinished.is_some(), Mark::RestoreResumed);
        let mut restored = unfinished.map(|(_, restored)| restored).unwrap_or_default();

        let hides_gaps = state.has(Mutant::GapNotReported);
        let replay = Replay::new(backup.folder.clone(), group, backup.extent(topic, group), restored.state);
        let mut replay = replay.allowing_gaps(request.allows_gaps || hides_gaps);

        // Most interruptions come after the last step, where the copy has the most records that another history lacks.
        let interruption = (is_resumable && state.rng.chance(300)).then(|| state.rng.between(2, 30));
        let steps = interruption.filter(|steps| *steps < 10).unwrap_or(u64::MAX);

        for _ in 0..steps {
            match at_once(replay.next()) {
                Ok(Some((step, bytes))) => {
                    if let Err(seen) = restored.take(&step, bytes) {
                        return state.violate(Invariant::X31, format!("{group} {seen}"));
                    }
                }
                Ok(None) if interruption.is_some() => break,
                Ok(None) => {
                    let gaps: Vec<Gap> = replay.gaps().filter(|_| !hides_gaps).cloned().collect();
                    state.marks.hit_if(!gaps.is_empty(), Mark::GapPassed);
                    outcome.problems.extend(gaps.iter().map(|gap| format!("{group}: {gap}")));
                    outcome.partitions.insert(group, Copied { restored, point_ms, gaps });
                    return;
                }
                Err(why) => {
                    state.marks.hit_if(matches!(why, ReplayError::Gap(_)), Mark::GapReported);
                    return outcome.problems.push(format!("{group}: {why}"));
                }
            }
        }

        outcome.problems.push(format!("the restore of {group} was interrupted"));
        self.unfinished.insert(group, (timeline, restored));
    }
}

fn choose<'a>(
    state: &mut State,
    timelines: &'a [Timeline],
    request: &Request,
) -> Result<&'a Timeline, String> {
    if let Some(id) = request.timeline {
        return timelines
            .iter()
            .find(|it| it.id() == id)
            .ok_or(format!("the bucket lacks the timeline {id}"));
    }

    let mut candidates = Timeline::candidates(timelines, request.choice.past_ms());
    if candidates.is_empty() {
        candidates = Timeline::candidates(timelines, None);
    }
    state.marks.hit_if(candidates.len() > 1, Mark::ChoiceAmbiguous);
    match candidates[..] {
        [only] => Ok(only),
        _ => Err(format!("{} timelines could be meant", candidates.len())),
    }
}
