//! The order in which frames leave for one peer. The runtime's outbox and the simulator both use this queue.
//!
//! Small frames leave first, so that votes, heartbeats and replies do not wait behind megabytes of entries. The groups share the
//! rest of the link by fair queueing: a record of 30 kB passes the backlog of groups that are catching up. All frames of a group
//! stay in order, because a heartbeat that overtakes its group's entries would look like a gap in the log.
//!
//! The queue is limited in frames and in bytes. If the queue is full, further frames are dropped, and Raft sends them again.

use std::collections::{BTreeMap, VecDeque};

use raft_core::GroupId;

use crate::frame::{Frame, FrameBody};

/// The most frames in the queue.
pub(crate) const QUEUE_FRAMES: usize = 4096;
/// The most frames including pings. Other nodes take a node for dead whose pings are dropped.
const QUEUE_FRAMES_AND_PINGS: usize = QUEUE_FRAMES + 64;
/// The most bytes in the queue, as [`Frame::cost`] counts them. An empty queue takes a frame of any size.
pub(crate) const QUEUE_BYTES: usize = 32 << 20;
/// A frame that costs more waits with the large ones.
pub(crate) const SMALL_BYTES: usize = 16 << 10;
/// The same for a frame with entries. Producers could fill the link with appends of [`SMALL_BYTES`].
const SMALL_APPEND_BYTES: usize = 1 << 10;
/// A larger frame counts as so many bytes of its group's share, so that it waits for only one full append of each other group.
const MAX_CHARGE: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct SendQueue {
    small: VecDeque<Frame>,
    /// By virtual finish time, and then in the order of arrival.
    large: BTreeMap<(u64, u64), Frame>,
    /// The key of each group's last frame in `large`.
    groups: BTreeMap<GroupId, (u64, u64)>,
    /// The bytes that a group would have sent so far if it had always used its share.
    virtual_time: u64,
    arrivals: u64,
    /// The frames that are not written yet, including those that the writer has taken.
    frames: usize,
    /// The cost of those frames.
    bytes: usize,
    max_bytes: usize,
}

impl Default for SendQueue {
    fn default() -> Self {
        Self::new(QUEUE_BYTES)
    }
}

impl SendQueue {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            small: VecDeque::new(),
            large: BTreeMap::new(),
            groups: BTreeMap::new(),
            virtual_time: 0,
            arrivals: 0,
            frames: 0,
            bytes: 0,
            max_bytes,
        }
    }

    /// Queues a frame. Returns false if there is no room and the frame is dropped.
    pub(crate) fn offer(&mut self, frame: Frame) -> bool {
        let cost = frame.cost();
        let has_room = match frame.content {
            FrameBody::Ping { .. } => self.frames < QUEUE_FRAMES_AND_PINGS,
            _ => self.frames < QUEUE_FRAMES && (self.bytes == 0 || self.bytes + cost <= self.max_bytes),
        };
        if !has_room {
            return false;
        }

        self.reserve(cost);
        match self.place_among_large(&frame, cost) {
            Some(key) => drop(self.large.insert(key, frame)),
            None => self.small.push_back(frame),
        }
        true
    }

    /// The key of a frame that must wait with the large ones.
    fn place_among_large(&mut self, frame: &Frame, cost: usize) -> Option<(u64, u64)> {
        self.arrivals += 1;
        if frame.content.barrier_token().is_some() {
            return self.large.last_key_value().map(|((finish, _), _)| (*finish, self.arrivals));
        }

        let small_bytes = match frame.content {
            FrameBody::Ping { .. } => return None,
            FrameBody::Raft { .. } => SMALL_APPEND_BYTES,
            _ => SMALL_BYTES,
        };
        let start = match self.groups.get(&frame.group) {
            Some((finish, _)) => *finish,
            None if cost <= small_bytes => return None,
            None => self.virtual_time,
        };

        let key = (start + cost.min(MAX_CHARGE) as u64, self.arrivals);
        self.groups.insert(frame.group, key);
        Some(key)
    }

    /// Takes the next frame. The frame occupies the queue until [`SendQueue::written`].
    pub(crate) fn next_frame(&mut self) -> Option<Frame> {
        self.small.pop_front().or_else(|| {
            let (key, frame) = self.large.pop_first()?;
            self.virtual_time += (frame.cost().min(MAX_CHARGE) / self.groups.len().max(1)) as u64;

            if self.groups.get(&frame.group) == Some(&key) {
                self.groups.remove(&frame.group);
            }
            Some(frame)
        })
    }

    /// Counts one frame of so many bytes, which the caller keeps until [`SendQueue::written`].
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.frames += 1;
        self.bytes += bytes;
    }

    pub(crate) fn written(&mut self, frames: usize, bytes: usize) {
        self.frames -= frames;
        self.bytes -= bytes;
    }

    /// The frames and the bytes in the queue.
    pub(crate) fn queued(&self) -> (usize, usize) {
        (self.frames, self.bytes)
    }

    /// The room for frames and bytes.
    pub(crate) fn room(&self) -> (usize, usize) {
        (QUEUE_FRAMES.saturating_sub(self.frames), self.max_bytes.saturating_sub(self.bytes))
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.frames > QUEUE_FRAMES / 2 || self.bytes > self.max_bytes / 2
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogId, NodeId};

    use super::*;
    use crate::frame::StatePiece;

    fn frame(group: u32, content: FrameBody) -> Frame {
        Frame { group: GroupId::new(group, 1), from: NodeId::new(1), to: NodeId::new(2), content }
    }

    fn sized(group: u32, bytes: usize) -> Frame {
        let piece = StatePiece::Next(vec![0; bytes].into());
        frame(group, FrameBody::StateReply { last: LogId::ZERO, offset: 0, piece })
    }

    /// The positions of the frames, in the order in which they leave.
    fn order(frames: &[Frame]) -> Vec<usize> {
        let mut queue = SendQueue::default();
        assert!(frames.iter().all(|frame| queue.offer(frame.clone())));

        let leaving = std::iter::from_fn(|| queue.next_frame());
        leaving.map(|left| frames.iter().position(|frame| *frame == left).unwrap()).collect()
    }

    #[test]
    fn small_frames_overtake_large_ones_of_other_groups_only_and_pings_overtake_all() {
        let ping = frame(1, FrameBody::Ping { marks: 0, remembered: 0, has_room: true });
        let frames = [sized(1, 20_000), sized(2, 30_000), sized(2, 1), sized(3, 1), ping];
        assert_eq!(order(&frames), [3, 4, 0, 1, 2]);
    }

    #[test]
    fn a_barrier_follows_all_earlier_frames_and_delays_no_later_one() {
        let frames = [sized(1, 90_000), sized(2, 30_000), frame(3, FrameBody::barrier(7)), sized(3, 1)];
        assert_eq!(order(&frames), [3, 1, 0, 2]);
    }

    #[test]
    fn a_huge_frame_waits_for_one_append_of_each_other_group() {
        let frames = [sized(1, 1 << 20), sized(1, 1_000_000), sized(2, 8 << 20)];
        assert_eq!(order(&frames), [0, 2, 1]);
    }

    #[test]
    fn a_record_passes_the_backlog_of_other_groups_at_any_moment() {
        let mut queue = SendQueue::default();
        assert!((0..24).all(|number| queue.offer(sized(number % 12, 1 << 20))));

        for _ in 0..12 {
            queue.offer(sized(99, 30_000));
            assert_eq!(queue.next_frame().unwrap().group, GroupId::new(99, 1));
            queue.next_frame();
        }
    }

    #[test]
    fn a_stream_of_records_does_not_starve_a_backlog() {
        let mut queue = SendQueue::default();
        queue.offer(sized(1, 300_000));

        let passed = (0..100).take_while(|_| {
            queue.offer(sized(2, 30_000));
            queue.next_frame().unwrap().group == GroupId::new(2, 1)
        });
        assert!(passed.count() <= 20);
    }
}
