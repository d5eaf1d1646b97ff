//! How long frames wait behind other bytes on the connection to one peer, so that timers do not count that time as silence.
//!
//! On a link of 10 Mbit/s, a record of 8 MB delays every heartbeat and reply by 6.4 s. An empty outbox proves nothing, because the
//! bytes may wait in the kernel or in a tunnel. So while payloads flow in either direction, a node keeps one *barrier* in flight.
//! The barrier and its echo never overtake an earlier frame. Therefore:
//!
//! - **While the echo is missing, any message may be queued before it.** That time extends the timers which wait for the peer. The
//!   time counts only up to the last byte that has arrived, and only as far as the transferred bytes explain it. So a peer that
//!   is dead, frozen or trickling extends nothing.
//! - **Once the echo is back, an earlier reply that is still missing is lost.** Only then does a node repeat a large request.

use std::time::Duration;

use raft_core::Time;

use crate::frame::FrameBody;
use crate::transfer::longest_time;

/// The part of a frame's cost that is no payload. Heartbeats and barriers cost no more, so they cause no barrier.
const OVERHEAD_BYTES: usize = 96;
/// A barrier is due after so many bytes of payload, which take 33 ms at 1 Mbit/s.
const BARRIER_BYTES: usize = 4 << 10;
/// The shortest time between two barriers.
const BARRIER_INTERVAL: Duration = Duration::from_millis(50);
/// How often a barrier is repeated. A full queue may have dropped the barrier or its echo.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A barrier that takes less than this fraction of an election timeout extends no timer.
const NEGLIGIBLE_FRACTION: u32 = 5;

#[derive(Debug)]
pub(crate) struct Congestion {
    election_timeout: Duration,
    /// When bytes of the peer last arrived.
    arrived_at: Time,
    /// The payload that was sent and received since the last barrier.
    bytes: usize,
    /// Since when the next barrier is due.
    due_since: Option<Time>,
    in_flight: Option<Barrier>,
    /// When the last echoed barrier was sent.
    confirmed: Time,
    /// The delay of a recently echoed barrier, and until when it counts. The replies right behind the echo have waited as long.
    recent: (Duration, Time),
    /// The extension at the last [`Congestion::update`].
    extension: Duration,
}

#[derive(Debug)]
struct Barrier {
    due_since: Time,
    /// Also the token.
    sent_at: Time,
    repeat_at: Time,
    /// The payload between the previous barrier and this one.
    bytes: usize,
}

impl Congestion {
    /// For a new connection. Whatever was under way before `now` is lost.
    pub(crate) fn new(now: Time, election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            arrived_at: now,
            bytes: 0,
            due_since: None,
            in_flight: None,
            confirmed: now,
            recent: (Duration::ZERO, now),
            extension: Duration::ZERO,
        }
    }

    /// Counts a frame to the peer.
    pub(crate) fn sent(&mut self, cost: usize) {
        self.bytes = self.bytes.saturating_add(cost.saturating_sub(OVERHEAD_BYTES));
    }

    /// Counts a frame from the peer, or a part of a frame.
    pub(crate) fn arrived(&mut self, now: Time, cost: usize) {
        self.arrived_at = now;
        self.sent(cost);
    }

    pub(crate) fn echoed(&mut self, now: Time, token: u64) {
        let delay = self.delay();
        let Some(barrier) = self.in_flight.take_if(|it| it.sent_at.as_micros() == token) else { return };
        self.confirmed = barrier.sent_at;

        // A shorter delay replaces a longer one only after the replies that had the longer delay have arrived.
        let (recent, until) = self.recent;
        let is_replaceable = delay >= recent || until.since(now) <= self.election_timeout;
        if is_replaceable && !delay.is_zero() || now >= until {
            self.recent = (delay, now.after(self.election_timeout.saturating_mul(2)));
        }
    }

    /// The barrier to send now.
    pub(crate) fn poll_barrier(&mut self, now: Time) -> Option<FrameBody> {
        if self.bytes >= BARRIER_BYTES {
            self.due_since.get_or_insert(now);
        }

        if self.in_flight.is_none() {
            let due_since = self.due_since.take_if(|_| now.since(self.confirmed) >= BARRIER_INTERVAL)?;
            let bytes = std::mem::take(&mut self.bytes);
            self.in_flight = Some(Barrier { due_since, sent_at: now, repeat_at: now, bytes });
        }

        let barrier = self.in_flight.as_mut().filter(|barrier| now >= barrier.repeat_at)?;
        barrier.repeat_at = now.after(REPEAT_INTERVAL);
        Some(FrameBody::barrier(barrier.sent_at.as_micros()))
    }

    /// Computes and returns the [extension](Congestion::extension).
    pub(crate) fn update(&mut self, now: Time) -> Duration {
        let (recent, until) = self.recent;
        let delay = if now < until { self.delay().max(recent) } else { self.delay() };

        // The silence began a little before the barrier was due, and TCP pauses after a lost packet.
        self.extension = delay + delay.min(self.election_timeout);
        self.extension
    }

    /// How much longer than usual a timer waits for this peer.
    pub(crate) fn extension(&self) -> Duration {
        self.extension
    }

    /// Whether a reply is lost that the peer would have sent by `due`. If that is not known yet, a barrier finds out.
    pub(crate) fn is_lost(&mut self, now: Time, due: Time) -> bool {
        if now < due {
            return false;
        }

        let is_overdue = |barrier: &Barrier| now.since(barrier.sent_at) > REPEAT_INTERVAL + self.explained();
        if self.confirmed >= due || self.in_flight.as_ref().is_some_and(is_overdue) {
            return true;
        }

        self.due_since.get_or_insert(now);
        false
    }

    /// How long the frames before the barrier in flight may have waited.
    fn delay(&self) -> Duration {
        match &self.in_flight {
            Some(barrier)
                if self.arrived_at.since(barrier.sent_at) >= self.election_timeout / NEGLIGIBLE_FRACTION =>
            {
                self.arrived_at.since(barrier.due_since).min(self.explained())
            }
            _ => Duration::ZERO,
        }
    }

    /// The longest delay that the unconfirmed bytes explain.
    fn explained(&self) -> Duration {
        longest_time(self.bytes.saturating_add(self.in_flight.as_ref().map_or(0, |barrier| barrier.bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::from_micros(millis * 1_000)
    }

    /// A connection on which so many bytes and a barrier were sent after one second.
    fn after_sending(bytes: usize) -> Congestion {
        let mut congestion = Congestion::new(at(0), Duration::from_millis(500));
        congestion.sent(bytes + OVERHEAD_BYTES);
        assert_eq!(congestion.poll_barrier(at(1_000)), Some(FrameBody::barrier(1_000_000)));
        congestion
    }

    fn echo(congestion: &mut Congestion, sent_at: u64, now: u64) {
        congestion.arrived(at(now), OVERHEAD_BYTES);
        congestion.echoed(at(now), at(sent_at).as_micros());
    }

    #[test]
    fn timers_wait_as_long_as_the_barrier_and_a_moment_after_its_echo() {
        let mut congestion = after_sending(8 << 20);
        congestion.arrived(at(4_000), 64);
        assert_eq!(congestion.update(at(4_000)), Duration::from_millis(3_500));

        echo(&mut congestion, 1_000, 7_000);
        assert_eq!(congestion.update(at(7_900)), Duration::from_millis(6_500));
        assert_eq!(congestion.update(at(8_000)), Duration::ZERO);
        assert_eq!(congestion.poll_barrier(at(8_000)), None);
    }

    #[test]
    fn a_frozen_peer_extends_nothing() {
        let mut congestion = after_sending(8 << 20);
        congestion.arrived(at(1_050), 64);
        assert_eq!(congestion.update(at(1_500)), Duration::ZERO);
    }

    #[test]
    fn a_peer_that_pings_and_never_echoes_gets_only_the_time_for_the_bytes() {
        let mut congestion = after_sending(64 << 10);
        congestion.arrived(at(60_000), 64);
        assert_eq!(congestion.update(at(60_000)), Duration::from_millis(2_500));
        assert!(congestion.is_lost(at(60_000), at(2_000)));
    }

    #[test]
    fn a_reply_is_lost_only_once_a_later_barrier_is_back() {
        let mut congestion = after_sending(8 << 20);
        assert!(!congestion.is_lost(at(5_000), at(1_300)));

        echo(&mut congestion, 1_000, 7_000);
        assert!(!congestion.is_lost(at(7_000), at(1_300)));
        assert!(congestion.poll_barrier(at(7_000)).is_some());

        echo(&mut congestion, 7_000, 7_200);
        assert!(congestion.is_lost(at(7_200), at(1_300)));
    }
}
