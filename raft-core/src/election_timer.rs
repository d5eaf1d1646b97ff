//! When to campaign: random times, so that two replicas rarely campaign at once (Raft §5.2).

use core::time::Duration;

use crate::id::Time;
use crate::options::Options;
use crate::rng::Rng;

/// The unit in which the timer stores its extension. Two bytes then hold about 11 minutes.
const EXTENSION_UNIT: Duration = Duration::from_millis(10);

/// Draws the next deadline for each role that may campaign.
#[derive(Clone, Debug)]
pub(crate) struct ElectionTimer {
    rng: Rng,
    /// Elections in a row that ended without a leader.
    lost_elections: u8,
    /// See [`crate::Raft::stretch_timeouts`]. At least 1.
    stretch: u8,
    /// See [`crate::Raft::extend_timeouts`].
    extension_units: u16,
    /// The wait that ends at the latest deadline, in microseconds. Zero if that deadline is not to be stretched.
    wait_micros: u32,
}

impl ElectionTimer {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, lost_elections: 0, stretch: 1, extension_units: 0, wait_micros: 0 }
    }

    /// How long a follower waits for its leader: a time in `[election_timeout, 2 * election_timeout)`.
    pub(crate) fn follower_deadline(&mut self, now: Time, options: &Options) -> Time {
        self.draw(now, options.election_timeout, options.election_timeout)
    }

    /// How long a follower waits once the host has reported that its leader is gone.
    pub(crate) fn suspicion_deadline(&mut self, now: Time, options: &Options) -> Time {
        self.wait_micros = 0;
        now.after(self.jitter(options.suspicion_spread))
    }

    /// How long a candidate waits for votes.
    ///
    /// A vote is on disk before it is sent. If the disks take longer than the timeout, each candidate gives up just
    /// before the votes arrive. So the timeout doubles after a lost election, up to four times its first length.
    pub(crate) fn candidate_deadline(&mut self, now: Time, options: &Options) -> Time {
        let half =
            (options.election_timeout / 2).saturating_mul(1 << self.lost_elections.saturating_sub(1).min(2));
        self.draw(now, half, half)
    }

    /// How long a pre-candidate waits for answers, after so many `retries`.
    ///
    /// The first wait is short: voters often refuse only because they have not missed the leader yet, and do so a
    /// moment later. Answers count for the latest attempt only, so on a slow network a short wait would never see one.
    /// Each wait is therefore twice as long as the one before, up to half an election timeout.
    pub(crate) fn pre_candidate_deadline(&mut self, now: Time, options: &Options, retries: u32) -> Time {
        let longest = (options.election_timeout / 2).max(options.heartbeat_interval);
        let wait = options.heartbeat_interval.saturating_mul(1 << retries.min(16)).min(longest);
        self.draw(now, wait, wait.saturating_mul(2))
    }

    pub(crate) fn stretch(&self) -> u32 {
        self.stretch.into()
    }

    pub(crate) fn set_stretch(&mut self, stretch: u8) {
        self.stretch = stretch.max(1);
    }

    /// The latest deadline with the present stretch, which may have changed since the deadline was drawn.
    pub(crate) fn stretched(&self, deadline: Time) -> Time {
        deadline.after(Duration::from_micros(u64::from(self.wait_micros) * u64::from(self.stretch - 1)))
    }

    pub(crate) fn extension(&self) -> Duration {
        EXTENSION_UNIT * u32::from(self.extension_units)
    }

    pub(crate) fn set_extension(&mut self, extension: Duration) {
        let units = extension.as_millis().div_ceil(EXTENSION_UNIT.as_millis());
        self.extension_units = units.try_into().unwrap_or(u16::MAX);
    }

    pub(crate) fn election_began(&mut self) {
        self.lost_elections = self.lost_elections.saturating_add(1);
    }

    pub(crate) fn leader_found(&mut self) {
        self.lost_elections = 0;
    }

    /// A deadline after `least` and a random part of `spread`.
    fn draw(&mut self, now: Time, least: Duration, spread: Duration) -> Time {
        let wait = least.saturating_add(self.jitter(spread));
        self.wait_micros = wait.as_micros().try_into().unwrap_or(u32::MAX);
        now.after(wait)
    }

    /// A duration in `[0, bound)`.
    fn jitter(&mut self, bound: Duration) -> Duration {
        Duration::from_micros(self.rng.below(bound.as_micros() as u64))
    }
}
