//! How long peers take to respond, and how far that stretches the timeouts of the groups.
//!
//! When CPU is scarce, messages wait in queues for longer than an election timeout. With fixed timeouts, healthy leaders
//! are then replaced, and each election makes the queues longer. So while two nodes exchange many Raft messages, each sends a
//! probe with every ping. Probes wait in the same queues, and their round trip time stretches the timeouts
//! ([`Raft::stretch_timeouts`](raft_core::Raft::stretch_timeouts)) and narrows the window of campaigns.
//!
//! A slow peer is told from a dead one by its Raft messages: an unanswered probe counts as a delay only up to the last
//! of them. So a node that dies, freezes or is cut off stretches nothing, and failover takes no longer.
//!
//! A probe is a withdrawal in term zero, in which no one has led. Nodes of every version echo it without any effect.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::{GroupId, Message, NodeId, Term, Time};

use crate::frame::FrameBody;
use crate::node::limits::{MAX_SILENCE, PING_INTERVAL, SILENCE};

/// Timeouts stay as configured while this many round trips fit into an election timeout.
const TRIPS_UNSTRETCHED: u32 = 8;
/// A stretched election timeout lasts this many round trips. An election also waits for two flushes.
const TRIPS_STRETCHED: u32 = 16;
const MAX_STRETCH: u8 = 32;
/// With each ping, the peak delay loses this fraction of itself. It halves in about a second.
const PEAK_DECAY: u32 = 16;
/// With each ping, the sustained delay moves by this fraction towards the present one.
const SUSTAINED_WEIGHT: u32 = 16;
/// A peer is silent after this many sustained round trips without a ping.
const TRIPS_UNTIL_SILENT: u32 = 8;
/// A peer gets probes if it sends this many Raft messages between two pings. Fewer do not fill a queue.
const BUSY_MESSAGES: u32 = 4;
/// A node with fewer groups keeps its timeouts as configured. Their elections add no load that would prolong a delay, and a
/// stretch would only slow the recovery from a pause.
pub(super) const MANY_GROUPS: usize = 8;
/// The most unanswered probes to one peer.
const MAX_PROBES: usize = 128;
/// The stretch of a candidate that no voter has refused. Its votes are late rather than split, so a new term would not help.
pub(super) const UNOPPOSED_STRETCH: u8 = 3;

/// The delays of all peers. They outlive a connection, which may have been closed for being slow.
#[derive(Debug)]
pub(crate) struct Delays {
    election_timeout: Duration,
    peers: BTreeMap<NodeId, Delay>,
    /// The highest peak among the peers.
    peak: Duration,
    /// Whether the node had [`MANY_GROUPS`] at the last ping.
    pub(super) is_enabled: bool,
}

#[derive(Debug, Default)]
struct Delay {
    /// The Raft messages that have arrived since the last ping.
    messages: u32,
    /// When the unanswered probes were sent, oldest first.
    probes: VecDeque<Time>,
    /// The highest delay since the last ping.
    latest: Duration,
    /// The highest recent delay. It rises at once, so that a burst of work is noticed before a timeout ends.
    peak: Duration,
    /// A moving average, on which a single pause has little effect.
    sustained: Duration,
}

impl Delays {
    pub(crate) fn new(election_timeout: Duration) -> Self {
        Self { election_timeout, peers: BTreeMap::new(), peak: Duration::ZERO, is_enabled: false }
    }

    /// Records the arrival of a Raft message. The echoes of all unanswered probes are queued behind that message.
    pub(in crate::node) fn heard(&mut self, now: Time, from: NodeId, message: &Message) {
        if !self.is_enabled {
            return;
        }

        let delay = self.peers.entry(from).or_default();
        delay.messages = delay.messages.saturating_add(1);

        let Some(age) = delay.probes.front().map(|sent| now.since(*sent)) else { return };
        // A peer that only sends requests may not be slow, but unable to hear this node.
        let is_response = matches!(
            message,
            Message::PreVoteReply(_)
                | Message::VoteReply(_)
                | Message::AppendReply(_)
                | Message::SleepReply(_)
        );
        if is_response || age <= SILENCE {
            self.peak = self.peak.max(delay.observe(age));
        }
    }

    /// Measures the round trip if a withdrawal reply echoes a probe. Earlier probes then count as lost.
    pub(in crate::node) fn echoed(&mut self, now: Time, from: NodeId, terms: &[(GroupId, Term)]) {
        let ([(token, Term::ZERO)], Some(delay)) = (terms, self.peers.get_mut(&from)) else { return };
        let sent = Time::from_micros(token.as_u64());

        if let Ok(position) = delay.probes.binary_search(&sent) {
            delay.probes.drain(..=position);
            self.peak = self.peak.max(delay.observe(now.since(sent)));
        }
    }

    /// The connection is lost, and the open probes with it.
    pub(in crate::node) fn disconnected(&mut self, node: NodeId) {
        if let Some(delay) = self.peers.get_mut(&node) {
            delay.probes.clear();
            delay.messages = 0;
        }
    }

    /// Ages the measurements by one ping. Returns the probes to send.
    pub(super) fn on_ping(&mut self, now: Time) -> Vec<(NodeId, FrameBody)> {
        let mut probes = Vec::new();
        let enough = if self.max_stretch() > 1 { 1 } else { BUSY_MESSAGES };

        self.peers.retain(|node, delay| {
            delay.age();
            if std::mem::take(&mut delay.messages) >= enough || !delay.probes.is_empty() {
                if delay.probes.len() == MAX_PROBES {
                    delay.probes.pop_front();
                }
                delay.probes.push_back(now);
                let terms = vec![(GroupId::from_u64(now.as_micros()), Term::ZERO)];
                probes.push((*node, FrameBody::Withdraw { terms }));
            }

            !delay.probes.is_empty() || delay.peak.max(delay.sustained) >= Duration::from_millis(1)
        });

        self.peak = self.peers.values().map(|delay| delay.peak).max().unwrap_or_default();
        probes
    }

    /// How long an election may take in a group with this stretch, if no one opposes the candidate.
    pub(in crate::node) fn election_time(&self, stretch: u8) -> Duration {
        self.election_timeout.saturating_mul(stretch.max(UNOPPOSED_STRETCH).into()) / 2
    }

    /// The stretch for the slowest peer.
    pub(in crate::node) fn max_stretch(&self) -> u8 {
        self.stretch_for(self.peak)
    }

    pub(super) fn stretch(&self, node: NodeId) -> u8 {
        self.peers.get(&node).map_or(1, |delay| self.stretch_for(delay.peak))
    }

    fn stretch_for(&self, delay: Duration) -> u8 {
        if delay * TRIPS_UNSTRETCHED <= self.election_timeout {
            return 1;
        }

        let stretch =
            (delay * TRIPS_STRETCHED).as_micros().div_ceil(self.election_timeout.as_micros().max(1));
        stretch.min(MAX_STRETCH.into()) as u8
    }

    /// The longest silence that any peer is allowed.
    pub(super) fn tolerated_silence(&self) -> Duration {
        self.peers.values().map(Delay::tolerated_silence).max().unwrap_or(SILENCE)
    }

    /// How many pings a peer may miss before it counts as silent.
    pub(in crate::node) fn tolerated_pings(&self, node: NodeId) -> u32 {
        let silence = self.peers.get(&node).map_or(SILENCE, Delay::tolerated_silence);
        (silence.as_millis() / PING_INTERVAL.as_millis()) as u32
    }
}

impl Delay {
    /// Returns the new peak.
    fn observe(&mut self, delay: Duration) -> Duration {
        // A peer that was frozen for a minute is no slower afterwards than one that was frozen for a second.
        let delay = delay.min(SILENCE);
        self.latest = self.latest.max(delay);
        self.peak = self.peak.max(delay);
        self.peak
    }

    fn age(&mut self) {
        self.peak -= self.peak / PEAK_DECAY;
        let latest = std::mem::take(&mut self.latest);
        self.sustained = (self.sustained * (SUSTAINED_WEIGHT - 1) + latest) / SUSTAINED_WEIGHT;
    }

    fn tolerated_silence(&self) -> Duration {
        (self.sustained * TRIPS_UNTIL_SILENT).clamp(SILENCE, MAX_SILENCE)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{VoteReply, Wake};

    use super::*;

    const PEER: NodeId = NodeId::new(2);
    const REQUEST: Message = Message::Wake(Wake { term: Term::ZERO });
    const RESPONSE: Message = Message::VoteReply(VoteReply { term: Term::ZERO, granted: true });

    fn at(millis: u64) -> Time {
        Time::from_micros(millis * 1_000)
    }

    /// Delays with one open probe, sent at time zero.
    fn probing() -> (Delays, Vec<(GroupId, Term)>) {
        let mut delays = Delays { is_enabled: true, ..Delays::new(Duration::from_millis(500)) };
        (0..BUSY_MESSAGES).for_each(|_| delays.heard(at(0), PEER, &REQUEST));
        let Some((PEER, FrameBody::Withdraw { terms })) = delays.on_ping(at(0)).pop() else {
            panic!("no probe")
        };
        (delays, terms)
    }

    #[test]
    fn only_a_slow_response_stretches_timeouts() {
        for (millis, stretch) in [(1, 1), (60, 1), (125, 4), (60_000, MAX_STRETCH)] {
            let (mut delays, probe) = probing();
            delays.echoed(at(millis), PEER, &probe);
            assert_eq!(delays.stretch(PEER), stretch, "{millis} ms");
        }
    }

    #[test]
    fn an_open_probe_counts_only_while_the_peer_sends_raft_messages() {
        let (mut delays, _) = probing();
        (1..5).for_each(|ping| drop(delays.on_ping(at(ping * 100))));
        assert_eq!(delays.max_stretch(), 1);
        delays.heard(at(500), PEER, &REQUEST);
        assert_eq!(delays.max_stretch(), 16);
    }

    #[test]
    fn a_peer_that_does_not_hear_this_node_is_not_slow() {
        let (mut delays, _) = probing();
        delays.heard(at(2_000), PEER, &REQUEST);
        assert_eq!(delays.max_stretch(), 1);
        delays.heard(at(2_000), PEER, &RESPONSE);
        assert_eq!(delays.max_stretch(), MAX_STRETCH);
    }

    #[test]
    fn a_single_pause_is_forgotten_and_never_delays_the_verdict_of_silence() {
        let (mut delays, probe) = probing();
        delays.echoed(at(900), PEER, &probe);
        for ping in 10..200 {
            assert!(delays.on_ping(at(ping * 100)).is_empty(), "an idle peer gets no probes");
            assert_eq!(delays.tolerated_pings(PEER), 10);
        }
        assert!(delays.peers.is_empty());
    }
}
