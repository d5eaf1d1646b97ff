//! The queue of frames to one peer, from the node's task to the writer of the connection.
//!
//! It has two lanes, so that votes, heartbeats and answers don't wait behind megabytes of entries. All frames of a group
//! stay in order: a heartbeat that overtakes its group's entries would look like a gap in the log.
//!
//! It is bounded in frames and in bytes. If it is full, further frames are dropped, and Raft sends them again.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use raft_core::GroupId;
use tokio::sync::{Notify, mpsc};

use crate::codec::encode;
use crate::frame::{Frame, FrameBody};
use crate::metrics::counters::{Counters, count};

/// The most frames in the queue.
pub(crate) const QUEUE_FRAMES: usize = 4096;
/// The most frames including pings. Other nodes take a node for dead whose pings are dropped.
const QUEUE_FRAMES_AND_PINGS: usize = QUEUE_FRAMES + 64;
/// The most bytes in the queue, as [`Frame::cost`] counts them. An empty queue takes a frame of any size.
pub(crate) const QUEUE_BYTES: usize = 32 << 20;
/// A frame that costs more waits with the large ones.
const SMALL_BYTES: usize = 16 << 10;
/// The writer takes frames until it has this many frames or bytes.
const WRITE_FRAMES: usize = 256;
const WRITE_BYTES: usize = 256 << 10;

/// How full the queue is. Both ends count.
#[derive(Debug, Default)]
struct Gauge {
    frames: AtomicUsize,
    bytes: AtomicUsize,
    /// How many large frames the writer has taken.
    taken: AtomicU64,
    /// Whether to wake the node's task once at least half of the queue is free.
    is_watched: AtomicBool,
}

impl Gauge {
    fn is_half_full(&self) -> bool {
        self.frames.load(Ordering::SeqCst) > QUEUE_FRAMES / 2
            || self.bytes.load(Ordering::SeqCst) > QUEUE_BYTES / 2
    }
}

/// The end of the node's task.
#[derive(Debug)]
pub(crate) struct Outbox {
    small: mpsc::Sender<Frame>,
    large: mpsc::Sender<Frame>,
    gauge: Arc<Gauge>,
    /// How many large frames were queued.
    queued: Cell<u64>,
    /// Groups with large frames that may still wait, each with the number of the last one.
    groups: RefCell<HashMap<GroupId, u64>>,
}

/// The end of the writer.
pub(crate) struct Queue {
    small: mpsc::Receiver<Frame>,
    large: mpsc::Receiver<Frame>,
    gauge: Arc<Gauge>,
    room: Arc<Notify>,
}

/// A new queue. `room` wakes the node's task: see [`Outbox::room`].
pub(crate) fn outbox(room: Arc<Notify>) -> (Outbox, Queue) {
    let (small, small_frames) = mpsc::channel(QUEUE_FRAMES_AND_PINGS);
    let (large, large_frames) = mpsc::channel(QUEUE_FRAMES_AND_PINGS);
    let gauge = Arc::new(Gauge::default());
    let outbox =
        Outbox { small, large, gauge: gauge.clone(), queued: Cell::new(0), groups: RefCell::default() };
    (outbox, Queue { small: small_frames, large: large_frames, gauge, room })
}

impl Outbox {
    /// Queues a frame. Returns false if there is no room and the frame is dropped.
    pub(crate) fn offer(&self, frame: Frame) -> bool {
        let cost = frame.cost();
        let is_ping = matches!(frame.content, FrameBody::Ping { .. });
        let bytes = self.gauge.bytes.load(Ordering::SeqCst);
        let has_room = bytes == 0 || bytes + cost <= QUEUE_BYTES;
        let is_full = !has_room || self.gauge.frames.load(Ordering::SeqCst) >= QUEUE_FRAMES;
        if is_full && !is_ping {
            return false;
        }
        let lane = if self.is_large(&frame, cost) { &self.large } else { &self.small };
        // Count first. The writer may take the frame at once, and must not subtract what was not added.
        self.gauge.frames.fetch_add(1, Ordering::SeqCst);
        self.gauge.bytes.fetch_add(cost, Ordering::SeqCst);
        let is_queued = lane.try_send(frame).is_ok();
        if !is_queued {
            self.gauge.frames.fetch_sub(1, Ordering::SeqCst);
            self.gauge.bytes.fetch_sub(cost, Ordering::SeqCst);
        }
        is_queued
    }

    /// Whether a frame waits with the large ones: it is large itself, or one of the same group does. Frames of a group
    /// must not overtake each other.
    fn is_large(&self, frame: &Frame, cost: usize) -> bool {
        let taken = self.gauge.taken.load(Ordering::SeqCst);
        let mut groups = self.groups.borrow_mut();
        if taken == self.queued.get() {
            groups.clear();
        }
        let is_large = cost > SMALL_BYTES || groups.get(&frame.group).is_some_and(|last| *last > taken);
        if is_large {
            self.queued.set(self.queued.get() + 1);
            groups.insert(frame.group, self.queued.get());
        }
        is_large
    }

    /// The room for frames and bytes. If less than half of the queue is free, the node's task is woken as soon as half
    /// of it is.
    pub(crate) fn room(&self) -> (usize, usize) {
        if self.gauge.is_half_full() {
            self.gauge.is_watched.store(true, Ordering::SeqCst);
        }
        let frames = QUEUE_FRAMES.saturating_sub(self.gauge.frames.load(Ordering::SeqCst));
        let bytes = QUEUE_BYTES.saturating_sub(self.gauge.bytes.load(Ordering::SeqCst));
        (frames, bytes)
    }

    /// The frames and the bytes in the queue.
    pub(crate) fn queued(&self) -> (usize, usize) {
        (self.gauge.frames.load(Ordering::SeqCst), self.gauge.bytes.load(Ordering::SeqCst))
    }

    /// Whether all frames are written.
    pub(crate) fn is_empty(&self) -> bool {
        self.gauge.frames.load(Ordering::SeqCst) == 0
    }
}

impl Queue {
    /// Waits for frames, encodes some of them and appends them to `pieces`: first all small ones, then large ones. Returns
    /// their number and their cost, for [`Queue::written`]. `None` if the node's task has dropped the connection.
    pub(crate) async fn take(
        &mut self,
        pieces: &mut VecDeque<Bytes>,
        counters: &Counters,
    ) -> Option<(usize, usize)> {
        let mut next = tokio::select! {
            biased;
            Some(frame) = self.small.recv() => Some((frame, false)),
            Some(frame) = self.large.recv() => Some((frame, true)),
            else => return None,
        };
        let (mut frames, mut bytes) = (0, 0);
        while let Some((frame, is_large)) = next {
            frames += 1;
            bytes += frame.cost();
            match encode(&frame) {
                Ok(encoded) => pieces.extend(encoded),
                Err(error) => {
                    count(&counters.dropped_frames);
                    tracing::error!(group = %frame.group, to = %frame.to, %error, "cannot encode a frame");
                }
            }
            if is_large {
                // From now on, small frames of the group come after it.
                self.gauge.taken.fetch_add(1, Ordering::SeqCst);
            }
            let is_enough = frames >= WRITE_FRAMES || bytes >= WRITE_BYTES;
            next = if is_enough { None } else { self.try_next() };
        }
        Some((frames, bytes))
    }

    fn try_next(&mut self) -> Option<(Frame, bool)> {
        let small = self.small.try_recv().map(|frame| (frame, false));
        small.or_else(|_| self.large.try_recv().map(|frame| (frame, true))).ok()
    }

    /// The frames of the last [`Queue::take`] are written.
    pub(crate) fn written(&self, frames: usize, bytes: usize) {
        self.gauge.frames.fetch_sub(frames, Ordering::SeqCst);
        self.gauge.bytes.fetch_sub(bytes, Ordering::SeqCst);
        if !self.gauge.is_half_full() && self.gauge.is_watched.swap(false, Ordering::SeqCst) {
            self.room.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;
    use crate::request::{Origin, RequestId};

    fn submit(bytes: usize) -> Frame {
        let origin = Origin { node: NodeId::new(1), boot: 1 };
        let request = RequestId { origin, sequence: 1, answered_below: 0 };
        let content = FrameBody::Submit { request, command: Bytes::from(vec![0; bytes]) };
        Frame { group: GroupId::ROOT, from: NodeId::new(1), to: NodeId::new(2), content }
    }

    fn ping() -> Frame {
        Frame { content: FrameBody::Ping { marks: 0, remembered: 0, has_room: true }, ..submit(0) }
    }

    #[test]
    fn a_queue_takes_no_more_frames_than_its_bound() {
        let (outbox, _queue) = outbox(Arc::new(Notify::new()));
        let taken = (0..QUEUE_FRAMES + 10).filter(|_| outbox.offer(submit(0))).count();
        assert_eq!(taken, QUEUE_FRAMES);
        assert_eq!(outbox.room().0, 0);
        assert!(outbox.offer(ping()), "a busy node must not look dead");
    }

    #[test]
    fn a_queue_takes_no_more_bytes_than_its_bound() {
        let (outbox, _queue) = outbox(Arc::new(Notify::new()));
        let taken = (0..100).filter(|_| outbox.offer(submit(1 << 20))).count();
        assert_eq!(taken, QUEUE_BYTES / submit(1 << 20).cost());
        assert!(outbox.room().1 < 1 << 20);
    }

    #[test]
    fn the_node_is_woken_once_when_half_of_a_full_queue_is_free_again() {
        let room = Arc::new(Notify::new());
        let (outbox, mut queue) = outbox(room.clone());
        let is_woken = || poll_once(room.notified()).is_some();
        for _ in 0..QUEUE_FRAMES {
            assert!(outbox.offer(ping()));
        }
        outbox.room();
        let take = |queue: &mut Queue, count: usize| {
            for _ in 0..count {
                queue.try_next().unwrap();
            }
            queue.written(count, count * ping().cost());
        };
        take(&mut queue, QUEUE_FRAMES / 4);
        assert!(!is_woken());
        take(&mut queue, QUEUE_FRAMES / 4);
        assert!(is_woken());
        take(&mut queue, QUEUE_FRAMES / 2);
        assert!(!is_woken());
        assert!(outbox.is_empty());
    }

    #[tokio::test]
    async fn small_frames_overtake_large_ones_of_other_groups_only() {
        let (outbox, mut queue) = outbox(Arc::new(Notify::new()));
        let of = |group: u32, frame: Frame| Frame { group: GroupId::new(group, 1), ..frame };
        let frames =
            [of(1, submit(100_000)), of(2, submit(300_000)), of(2, ping()), of(3, ping()), of(1, ping())];
        assert!(frames.into_iter().all(|frame| outbox.offer(frame)));
        let mut order = Vec::new();
        while let Some((frame, _)) = queue.try_next() {
            order.push((frame.group.number(), frame.cost() > SMALL_BYTES));
        }
        assert_eq!(order, [(3, false), (1, true), (2, true), (2, false), (1, false)]);
    }

    #[tokio::test]
    async fn a_group_is_small_again_once_its_large_frames_are_on_their_way() {
        let (outbox, mut queue) = outbox(Arc::new(Notify::new()));
        outbox.offer(submit(100_000));
        outbox.offer(Frame { group: GroupId::new(1, 1), ..submit(300_000) });
        queue.take(&mut VecDeque::new(), &Counters::default()).await;
        outbox.offer(ping());
        assert!(queue.small.try_recv().is_ok());
    }

    fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
        let mut future = std::pin::pin!(future);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        match future.as_mut().poll(&mut context) {
            std::task::Poll::Ready(value) => Some(value),
            std::task::Poll::Pending => None,
        }
    }
}
