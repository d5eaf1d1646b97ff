//! Spaces the deliveries of a group with a rate.

use std::time::Duration;

use raft_core::Time;

/// How far the deliveries may fall behind their schedule and still catch up. That covers a late timer and the way to
/// a worker, and adds at most 2 % to any ten seconds.
pub const RATE_SLACK: Duration = Duration::from_millis(200);
const SLACK: Nanos = RATE_SLACK.as_nanos() as Nanos;

/// A time or a duration. The schedule can lie before [`Time::ZERO`], and its steps are finer than those of a `Time`.
type Nanos = i128;

/// The methods take the current interval between two deliveries, so a new rate applies at once.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::share) struct Pace {
    /// The time for which the last delivery was scheduled.
    last: Option<Nanos>,
    /// Whether requests must wait for a [tick](Self::tick).
    is_spent: bool,
}

impl Pace {
    /// The pace of a new leader, whose predecessor may just have delivered a record.
    pub(super) fn inherited(now: Time) -> Self {
        Self { last: Some(nanos(now)), is_spent: true }
    }

    /// How many records may be delivered now.
    pub(super) fn permits(&self, now: Time, interval: Duration) -> u64 {
        let behind = nanos(now) - self.next(now, interval);
        u64::try_from(behind.div_euclid(step(interval)) + 1).unwrap_or(0)
    }

    pub(super) fn spend(&mut self, now: Time, interval: Duration, records: u64) {
        if records > 0 {
            self.last = Some(self.next(now, interval) + Nanos::from(records - 1) * step(interval));
        }

        // Only a tick ends the wait, because only a tick wakes the requests.
        self.is_spent |= self.permits(now, interval) == 0;
    }

    /// When the next record may be delivered, if requests must wait for that.
    pub(super) fn resumes_at(&self, interval: Duration) -> Option<Time> {
        let next = self.last.filter(|_| self.is_spent)? + step(interval);
        Some(Time::from_micros(u64::try_from((next + 999) / 1_000).unwrap_or(0)))
    }

    /// Returns whether the wait of the requests has ended.
    pub(super) fn tick(&mut self, now: Time, interval: Duration) -> bool {
        let has_ended = self.resumes_at(interval).is_some_and(|time| time <= now);
        self.is_spent &= !has_ended;
        has_ended
    }

    /// Whether the workers keep up with the rate.
    pub(super) fn is_on_schedule(&self, now: Time, interval: Duration) -> bool {
        self.last.is_some_and(|last| nanos(now) < last + step(interval) + SLACK / 2)
    }

    /// The time for which the next delivery is scheduled. After a pause, the schedule begins anew, with only the whole
    /// intervals that fit into the slack. So at 1/s, the second record follows a full second after the first.
    fn next(&self, now: Time, interval: Duration) -> Nanos {
        let next = self.last.map(|last| last + step(interval)).filter(|next| nanos(now) - next <= SLACK);
        next.unwrap_or(nanos(now) - SLACK + SLACK % step(interval))
    }
}

fn nanos(time: Time) -> Nanos {
    Nanos::from(time.as_micros()) * 1_000
}

fn step(interval: Duration) -> Nanos {
    (interval.as_nanos() as Nanos).max(1)
}
