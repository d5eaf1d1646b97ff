//! What the heads tell a broker about the other live brokers: whether they use the same bucket, and what their clocks say.

use std::collections::BTreeMap;

use crate::moment::Moment;
use crate::state::Head;

/// A peer is missing if its head has not advanced for so many periods, and this time more.
const MISSED_PERIODS: u64 = 3;
const MISSED_MS: u64 = 15_000;
/// A smaller difference between two clocks may only be the duration of a PUT.
const SKEW_MS_MIN: u64 = 2_000;

#[derive(Debug)]
pub(super) struct Peers {
    /// The period that is assumed for a peer until its head is listed.
    period_ms: u64,
    live: BTreeMap<u64, Peer>,
    /// The greatest tick of each broker in any list. A list may omit a head, and the head is not new when it returns.
    ticks: BTreeMap<u64, u64>,
}

/// One peer, since it last connected. It may have restarted with another bucket, so nothing older counts.
#[derive(Debug)]
struct Peer {
    connected: Moment,
    /// When the last list began.
    listed: Option<Moment>,
    /// The last list in which the head of the peer had advanced.
    advanced: Option<Moment>,
    /// The peer's wall clock is at most this far ahead of our steady clock.
    offset_ms: Option<i64>,
    period_ms: u64,
}

impl Peer {
    fn is_missing(&self, now: Moment) -> bool {
        let allowed_ms = self.period_ms.saturating_mul(MISSED_PERIODS).saturating_add(MISSED_MS);
        self.listed.is_some() && now.since(self.advanced.unwrap_or(self.connected)) > allowed_ms
    }
}

impl Peers {
    pub(super) fn new(period_ms: u64) -> Self {
        Self { period_ms, live: BTreeMap::new(), ticks: BTreeMap::new() }
    }

    pub(super) fn note_live(&mut self, live: &[u64], now: Moment) {
        let period_ms = self.period_ms;
        self.live.retain(|broker, _| live.contains(broker));
        for broker in live {
            let new = Peer { connected: now, listed: None, advanced: None, offset_ms: None, period_ms };
            self.live.entry(*broker).or_insert(new);
        }
    }

    /// Takes a list that began at `begun`.
    pub(super) fn note_heads(&mut self, heads: &[Head], begun: Moment) {
        for (broker, peer) in &mut self.live {
            let head = heads.iter().filter(|head| head.broker == *broker).max_by_key(|head| head.tick);
            let before = peer.listed.replace(begun);
            let Some(head) = head else { continue };

            peer.period_ms = head.period_ms;
            if let Some(listed_at) = before
                && self.ticks.get(broker).is_none_or(|tick| head.tick > *tick)
            {
                peer.advanced = Some(begun);
                peer.offset_ms = Some(head.time_ms.saturating_sub(listed_at.steady_ms));
            }
        }

        for head in heads {
            let tick = self.ticks.entry(head.broker).or_default();
            *tick = head.tick.max(*tick);
        }
    }

    /// Whether the heads of all peers advance in this bucket.
    pub(super) fn are_sharing(&self, now: Moment) -> bool {
        self.live.values().all(|peer| peer.advanced.is_some() && !peer.is_missing(now))
    }

    /// The last moment at which all peers were seen to write. `None` without peers.
    pub(super) fn last_shared(&self) -> Option<Moment> {
        self.live.values().filter_map(|peer| peer.advanced).min_by_key(|moment| moment.steady_ms)
    }

    /// Whether a peer has connected lately, and has not yet been seen to write.
    pub(super) fn awaits_any(&self, now: Moment) -> bool {
        self.live.values().any(|peer| peer.advanced.is_none() && !peer.is_missing(now))
    }

    pub(super) fn first_missing(&self, now: Moment) -> Option<u64> {
        self.live.iter().find(|(_, peer)| peer.is_missing(now)).map(|(broker, _)| *broker)
    }

    /// The peer with the slowest clock, and how far our wall clock is ahead of that clock at least.
    pub(super) fn skew(&self, now: Moment) -> Option<(u64, u64)> {
        let skews = self.live.iter().filter_map(|(broker, peer)| {
            let peer_ms = now.steady_ms.saturating_add(peer.offset_ms?);
            Some((*broker, u64::try_from(now.wall_ms.saturating_sub(peer_ms)).ok()?))
        });
        skews.max_by_key(|(_, skew_ms)| *skew_ms).filter(|(_, skew_ms)| *skew_ms >= SKEW_MS_MIN)
    }

    pub(super) fn skew_ms(&self, now: Moment) -> u64 {
        self.skew(now).map_or(0, |(_, skew_ms)| skew_ms)
    }
}
