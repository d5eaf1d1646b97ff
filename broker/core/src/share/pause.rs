//! Decides when a share-partition can change its leader without interrupting a job. It does no I/O.
//!
//! A Kafka client acknowledges a job only at the leader that has delivered it. A busy worker sends that acknowledgement
//! with its next fetch, so a queue may never be without running jobs unless its deliveries pause.

use std::time::Duration;

use raft_core::Time;

/// A pause ends if the host has not asked about the handover for this long, for example because a drain was undone.
const LAPSES_AFTER: Duration = Duration::from_secs(6);
/// The longest pause for an optional handover.
const OPTIONAL_PAUSE: Duration = Duration::from_secs(10);
/// The time between the first two pauses for an optional handover. It quadruples with each further pause.
const FIRST_BACKOFF: Duration = Duration::from_secs(120);
const LONGEST_BACKOFF: Duration = Duration::from_secs(3_600);

/// Whether a partition may keep its leader for the sake of its jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Necessity {
    /// The handover never interrupts a job, and pauses the deliveries only briefly and rarely.
    Optional,
    /// The handover waits for each group's jobs for at most that group's lock duration.
    Required,
}

/// Whether a planned handover can begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Begin the handover now. The deliveries are paused.
    Ready,
    /// The deliveries are paused, and jobs are still running. Ask again.
    Waiting,
    /// The deliveries continue. Ask again, because a moment without running jobs may come.
    Staying,
}

/// The running jobs of the Kafka clients of one group.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunningJobs {
    pub(super) lock_duration: Duration,
    /// The longest time since one of the jobs was delivered or renewed.
    pub(super) oldest: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    since: Time,
    necessity: Necessity,
    lapses_at: Time,
}

/// The pauses of one leader's deliveries for handovers.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    current: Option<Pause>,
    /// No optional handover waits for jobs before this time.
    next_optional: Option<Time>,
    backoff: Duration,
    /// Until then, the partition is reported as staying.
    stays_until: Option<Time>,
}

impl Pauses {
    pub(super) fn is_paused(&self) -> bool {
        self.current.is_some()
    }

    pub(super) fn lapses_at(&self) -> Option<Time> {
        self.current.map(|pause| pause.lapses_at)
    }

    /// Ends a pause that the host has stopped asking about. Returns whether the deliveries resume.
    pub(super) fn lapse(&mut self, now: Time) -> bool {
        self.current.take_if(|pause| pause.lapses_at <= now).is_some()
    }

    pub(super) fn end(&mut self) {
        self.current = None;
    }

    /// Begins, continues or ends the pause. `running` lists the groups that have running jobs.
    pub(super) fn ask(&mut self, now: Time, necessity: Necessity, running: &[RunningJobs]) -> Readiness {
        let since = self.current.map_or(now, |pause| pause.since);
        let waited = now.since(since);

        let readiness = match necessity {
            _ if running.is_empty() => Readiness::Ready,
            Necessity::Required if running.iter().all(|jobs| waited >= jobs.lock_duration) => {
                Readiness::Ready
            }
            Necessity::Required => Readiness::Waiting,
            // The pause belongs to the required handover, and ends with it.
            Necessity::Optional if self.is_required() => return Readiness::Waiting,
            Necessity::Optional => self.ask_optional(now, waited, running),
        };

        let lapses_at = now.after(LAPSES_AFTER);
        let stays = readiness == Readiness::Staying;
        self.current = (!stays).then_some(Pause { since, necessity, lapses_at });
        self.stays_until = stays.then_some(lapses_at);
        readiness
    }

    /// Whether running jobs hold up a required handover, or keep the partition from an optional one.
    pub(super) fn held_up(&self, now: Time) -> Option<Necessity> {
        if self.is_required() {
            return Some(Necessity::Required);
        }

        self.stays_until.is_some_and(|time| now < time).then_some(Necessity::Optional)
    }

    fn is_required(&self) -> bool {
        self.current.is_some_and(|pause| pause.necessity == Necessity::Required)
    }

    fn ask_optional(&mut self, now: Time, waited: Duration, running: &[RunningJobs]) -> Readiness {
        if self.is_paused() {
            let is_over = running.iter().any(|jobs| waited >= jobs.lock_duration.min(OPTIONAL_PAUSE));
            return if is_over { Readiness::Staying } else { Readiness::Waiting };
        }

        // Where one job takes longer than the pause, the pause would probably be in vain.
        let has_long_job = running.iter().any(|jobs| jobs.oldest > OPTIONAL_PAUSE);
        if has_long_job || self.next_optional.is_some_and(|time| now < time) {
            return Readiness::Staying;
        }

        self.backoff = (4 * self.backoff).clamp(FIRST_BACKOFF, LONGEST_BACKOFF);
        self.next_optional = Some(now.after(self.backoff));
        Readiness::Waiting
    }
}
