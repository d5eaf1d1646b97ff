//! Hosts with a limited sending rate.
//!
//! A frame waits in the runtime's real [`SendQueue`], and then in a buffer that keeps the order, like a socket or a tunnel. The
//! connections of a host share its rate equally. The receiver hears of a frame that is still arriving, as from the runtime's reader.

use std::collections::VecDeque;

use super::{Event, Network, Room};
use crate::frame::Frame;
use crate::send_queue::{QUEUE_BYTES, SendQueue};
use crate::simulation::Micros;
use crate::transfer::REPORT_INTERVAL;

/// The longest time for which a host sends in one step.
const SLICE: Micros = 10_000;

/// How a host sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Uplink {
    /// Bytes per second, for all connections together.
    pub rate: u64,
    /// The size of the send queue of each connection.
    pub queue_bytes: usize,
    /// The size of the buffer after that queue.
    pub buffer_bytes: usize,
}

impl Uplink {
    /// With the sizes that the runtime has.
    pub fn with_rate(rate: u64) -> Self {
        Self { rate, queue_bytes: QUEUE_BYTES, buffer_bytes: 256 << 10 }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Sender {
    pub(super) uplink: Option<Uplink>,
    /// When the present step began. `None` while the host has nothing to send.
    step_began: Option<Micros>,
}

/// What one connection has not sent yet.
#[derive(Debug)]
pub(super) struct Unsent {
    queue: SendQueue,
    buffer: VecDeque<Frame>,
    /// The unsent bytes of the frames in the buffer.
    buffered: usize,
    /// The sent bytes of the first frame in the buffer.
    sent: usize,
    /// How many of those the receiver has heard of, and when.
    reported: (usize, Micros),
}

impl Unsent {
    fn new(uplink: Uplink) -> Self {
        Self {
            queue: SendQueue::new(uplink.queue_bytes),
            buffer: VecDeque::new(),
            buffered: 0,
            sent: 0,
            reported: (0, 0),
        }
    }

    fn fill_buffer(&mut self, uplink: Uplink) {
        while self.buffered <= uplink.buffer_bytes
            && let Some(frame) = self.queue.next_frame()
        {
            self.queue.written(1, frame.cost());
            self.buffered += frame.cost();
            self.buffer.push_back(frame);
        }
    }

    /// Sends up to so many bytes. Returns the frames that are complete now.
    fn send(&mut self, now: Micros, mut bytes: usize, uplink: Uplink) -> Vec<Frame> {
        let mut complete = Vec::new();

        while let Some(cost) = self.buffer.front().map(Frame::cost).filter(|_| bytes > 0) {
            if self.sent == 0 {
                self.reported = (0, now);
            }

            let part = bytes.min(cost - self.sent);
            bytes -= part;
            self.buffered -= part;
            self.sent += part;

            if self.sent == cost {
                self.sent = 0;
                complete.extend(self.buffer.pop_front());
            }
            self.fill_buffer(uplink);
        }
        complete
    }

    /// The bytes of an incomplete frame to report to the receiver, if a report is due.
    fn take_report(&mut self, now: Micros) -> Option<usize> {
        let (bytes, at) = self.reported;
        if self.sent <= bytes || now - at < REPORT_INTERVAL.as_micros() as Micros {
            return None;
        }

        self.reported = (self.sent, now);
        Some(self.sent - bytes)
    }
}

impl Network {
    /// Limits how fast a host sends. From now on, report [`Network::rooms`] to its node before each pump.
    pub fn limit(&mut self, host: usize, uplink: Uplink) {
        self.senders[host].uplink = Some(Uplink { rate: uplink.rate.max(1), ..uplink });
    }

    /// Adds so much time to each round trip.
    pub fn set_round_trip(&mut self, time: Micros) {
        self.distance = time / 2;
    }

    /// Makes all links fast and short again.
    pub(super) fn lift_limits(&mut self) {
        self.distance = 0;
        for uplink in self.senders.iter_mut().filter_map(|sender| sender.uplink.as_mut()) {
            uplink.rate = u64::MAX;
        }
    }

    /// The free space in the send queues of a host. Empty unless the host has a limit.
    pub fn rooms(&self, host: usize) -> Vec<Room> {
        let Some(uplink) = self.senders[host].uplink else { return Vec::new() };
        let empty = SendQueue::new(uplink.queue_bytes);

        let room = |(at, direction): (usize, usize)| {
            let pair = &self.pairs[at];
            let (frames, bytes) =
                pair.lanes[direction].unsent.as_ref().map_or(&empty, |unsent| &unsent.queue).room();
            Room { at: host, to: pair.hosts[1 - direction], frames, bytes, is_news: false }
        };
        self.lanes_from(host).map(room).collect()
    }

    /// The pair and the direction of each open connection of a host.
    fn lanes_from(&self, host: usize) -> impl Iterator<Item = (usize, usize)> {
        let open = self.pairs.iter().enumerate().filter(|(_, pair)| pair.is_up);
        open.filter_map(move |(at, pair)| Some((at, pair.hosts.iter().position(|end| *end == host)?)))
    }

    /// The connections of a host that have something to send, with their buffered bytes first. The shortest comes first.
    fn busy_lanes(&self, host: usize) -> Vec<(usize, usize, usize)> {
        let with_bytes = |(at, direction): (usize, usize)| {
            let unsent = self.pairs[at].lanes[direction].unsent.as_ref()?;
            (unsent.buffered > 0).then_some((unsent.buffered + unsent.queue.queued().1, at, direction))
        };

        let mut lanes: Vec<_> = self.lanes_from(host).filter_map(with_bytes).collect();
        lanes.sort_unstable();
        lanes
    }

    pub(super) fn enqueue(&mut self, now: Micros, at: usize, direction: usize, uplink: Uplink, frame: Frame) {
        let unsent = self.pairs[at].lanes[direction].unsent.get_or_insert_with(|| Unsent::new(uplink));
        unsent.queue.offer(frame);
        unsent.fill_buffer(uplink);

        self.begin_step(now, self.pairs[at].hosts[direction], uplink);
    }

    fn begin_step(&mut self, now: Micros, host: usize, uplink: Uplink) {
        if self.senders[host].step_began.is_some() {
            return;
        }

        let bytes: usize = self.busy_lanes(host).iter().map(|(bytes, ..)| bytes).sum();
        if bytes > 0 {
            let time = (bytes as u64 * 1_000_000).div_ceil(uplink.rate).min(SLICE);
            self.senders[host].step_began = Some(now);
            self.upcoming.push((now + time, Event::Transmit { host }));
        }
    }

    /// A step of a host has ended. Pump its node afterwards, because its queues may have room again.
    pub fn on_transmit(&mut self, now: Micros, host: usize) {
        let sender = &mut self.senders[host];
        let Some((uplink, began)) = sender.uplink.zip(sender.step_began.take()) else { return };
        let mut budget = ((now - began).saturating_mul(uplink.rate) / 1_000_000) as usize;

        let lanes = self.busy_lanes(host);
        for (served, (bytes, at, direction)) in lanes.iter().copied().enumerate() {
            let share = bytes.min(budget / (lanes.len() - served));
            budget -= share;

            let lane = &mut self.pairs[at].lanes[direction];
            let Some(unsent) = &mut lane.unsent else { continue };
            let complete = unsent.send(now, share, uplink);
            let report = unsent.take_report(now).filter(|_| lane.cuts == 0);

            for frame in complete {
                self.depart(now, at, direction, frame);
            }
            if let Some(bytes) = report {
                let epoch = self.pairs[at].epoch;
                let arrives = self.arrival(now, at, direction);
                self.upcoming.push((arrives, Event::Receiving { pair: at, epoch, direction, bytes }));
            }
        }

        self.begin_step(now, host, uplink);
    }

    /// A part of a frame arrives. Returns the receiver and the sender, if the receiver still has that connection.
    pub fn on_receiving(&self, at: usize, epoch: u64, direction: usize) -> Option<(usize, usize)> {
        let pair = &self.pairs[at];
        (pair.is_up && pair.told[1 - direction] == epoch)
            .then(|| (pair.hosts[1 - direction], pair.hosts[direction]))
    }
}
