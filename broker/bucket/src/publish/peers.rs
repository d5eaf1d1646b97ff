//! What the heads tell a broker about the other live brokers: whether they use the same bucket, and what their clocks say.
//!
//! A head that is new in a list proves nothing by itself. An earlier list may have omitted the head, the PUT of a process that has
//! ended may land late, or the peer's URL may have led here for a single request. So a process of a peer counts only once it has
//! *answered*: its head repeats a head that this broker has written since the peer connected.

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
}

/// One peer, since it last connected. It may have restarted with another bucket, so nothing older counts.
#[derive(Debug)]
struct Peer {
    connected: Moment,
    /// When the last list began.
    listed: Option<Moment>,
    /// Our tick at the first list. Only a process that was running after the connection can have seen a later head of ours.
    asked_after: Option<u64>,
    /// The newest head of the process that has answered.
    answered: Option<Head>,
    /// The last list in which the head of the peer had advanced.
    advanced: Option<Moment>,
    /// The peer's wall clock is at most this far ahead of our steady clock.
    offset_ms: Option<i64>,
    period_ms: u64,
}

impl Peer {
    fn has_answered(&self, head: &Head) -> bool {
        self.answered.is_some_and(|answered| answered.run == head.run)
    }

    fn is_missing(&self, now: Moment) -> bool {
        let allowed_ms = self.period_ms.saturating_mul(MISSED_PERIODS).saturating_add(MISSED_MS);
        self.listed.is_some() && now.since(self.advanced.unwrap_or(self.connected)) > allowed_ms
    }
}

impl Peers {
    pub(super) fn new(period_ms: u64) -> Self {
        Self { period_ms, live: BTreeMap::new() }
    }

    pub(super) fn note_live(&mut self, live: &[u64], now: Moment) {
        let period_ms = self.period_ms;
        self.live.retain(|broker, _| live.contains(broker));
        for broker in live {
            let new = Peer {
                connected: now,
                listed: None,
                asked_after: None,
                answered: None,
                advanced: None,
                offset_ms: None,
                period_ms,
            };
            self.live.entry(*broker).or_insert(new);
        }
    }

    /// The heads whose content may be the first answer of a process.
    pub(super) fn possible_answers(&self, heads: &[Head]) -> Vec<Head> {
        let possible = self.live.iter().filter_map(|(broker, peer)| {
            let head = newest(heads, *broker)?;
            (head.tick > peer.asked_after? && !peer.has_answered(&head)).then_some(head)
        });
        possible.collect()
    }

    /// Takes a list that began at `begun`, when this broker had used the ticks up to `own_tick`. For the possible answers,
    /// `repeated` contains the greatest tick of this process that the peer has repeated.
    pub(super) fn note_heads(
        &mut self,
        heads: &[Head],
        repeated: &BTreeMap<u64, u64>,
        own_tick: u64,
        begun: Moment,
    ) {
        for (broker, peer) in &mut self.live {
            let before = peer.listed.replace(begun);
            let asked_after = *peer.asked_after.get_or_insert(own_tick);
            let Some(head) = newest(heads, *broker) else { continue };
            peer.period_ms = head.period_ms;

            let is_answer = repeated.get(broker).is_some_and(|tick| *tick > asked_after);
            let is_newer = peer.answered.is_none_or(|answered| head.tick > answered.tick);
            if let Some(listed_at) = before
                && is_newer
                && (is_answer || peer.has_answered(&head))
            {
                peer.answered = Some(head);
                peer.advanced = Some(begun);
                peer.offset_ms = Some(head.time_ms.saturating_sub(listed_at.steady_ms));
            }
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

    /// How far our wall clock is ahead of the slowest clock of a peer at least. A small difference counts as 0.
    pub(super) fn skew_ms(&self, now: Moment) -> u64 {
        let skews = self.live.values().filter_map(|peer| {
            let peer_ms = now.steady_ms.saturating_add(peer.offset_ms?);
            u64::try_from(now.wall_ms.saturating_sub(peer_ms)).ok()
        });
        skews.max().filter(|skew_ms| *skew_ms >= SKEW_MS_MIN).unwrap_or(0)
    }
}

fn newest(heads: &[Head], broker: u64) -> Option<Head> {
    heads.iter().filter(|head| head.broker == broker).max_by_key(|head| head.tick).copied()
}
