//! The way of frames to one peer, from the driver to the socket.
//!
//! While the connection's writer is idle, a turn collects its small frames and writes them itself, without waiting. All else
//! goes through a queue to the writer. A writer on an I/O thread also gets the small frames of a busy turn.
//!
//! A [`SendQueue`] decides in which order the queued frames leave.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;

use tokio::io::AsyncWrite;
use tokio::sync::Notify;

use crate::codec::{EncodeError, encode, encode_into};
use crate::frame::Frame;
use crate::metrics::counters::{Counters, count};
use crate::send_queue::{SMALL_BYTES, SendQueue};

/// The writer takes frames until it has this many frames or bytes.
const WRITE_FRAMES: usize = 256;
const WRITE_BYTES: usize = 256 << 10;
/// A turn writes its frames as soon as they have this many bytes.
const COLLECTED_BYTES: usize = 64 << 10;
/// A turn is busy if it has more frames or bytes than this for one peer.
const IDLE_FRAMES: usize = 2;
const IDLE_BYTES: usize = 4 << 10;

/// The write half of a connection.
pub(crate) type Socket = Pin<Box<dyn AsyncWrite + Send>>;

/// Who may write to a socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writers {
    /// A turn writes its small frames itself.
    TurnsAndTask,
    /// The writer has a thread of its own. A turn writes a single record itself, since waking that thread would delay the record.
    TaskIfBusy,
    /// A turn leaves its collected frames to the writer. This is for streams of the application: a turn runs on any thread, maybe
    /// outside the runtime, holds the driver's lock, and has no waker.
    TaskOnly,
}

#[derive(Default)]
struct State {
    /// `None` while the writer has it, and once the writer has ended.
    socket: Option<Socket>,
    /// What the socket did not take from a turn. It goes first, and counts as one frame.
    rest: Option<Bytes>,
    frames: SendQueue,
    /// Whether to wake the node's task once at least half of the queue is free.
    is_watched: bool,
    /// Whether the driver has dropped its end.
    is_closed: bool,
}

struct Channel {
    state: Mutex<State>,
    /// Wakes the writer.
    work: Notify,
    counters: Arc<Counters>,
}

/// The driver's end.
pub(crate) struct Outbox {
    channel: Arc<Channel>,
    /// The encoded frames of this turn. Only while the queue is empty.
    collected: Vec<u8>,
    collected_frames: usize,
    /// Whether this turn has queued something that the writer does not know of yet.
    has_work: bool,
    writers: Writers,
}

/// The writer's end.
pub(crate) struct Queue {
    channel: Arc<Channel>,
    wake: Arc<Notify>,
}

/// Frames that the writer has taken, with the socket for them.
pub(crate) struct Taken {
    pub(crate) socket: Socket,
    pub(crate) pieces: Vec<Bytes>,
    frames: usize,
    bytes: usize,
}

/// A new queue. `wake` wakes the node's task: see [`Outbox::room`].
pub(crate) fn outbox(
    socket: Socket,
    writers: Writers,
    wake: Arc<Notify>,
    counters: Arc<Counters>,
) -> (Outbox, Queue) {
    let state = Mutex::new(State { socket: Some(socket), ..State::default() });
    let channel = Arc::new(Channel { state, work: Notify::new(), counters });
    let queue = Queue { channel: channel.clone(), wake };

    (Outbox { channel, collected: Vec::new(), collected_frames: 0, has_work: false, writers }, queue)
}

impl Channel {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cannot_encode(&self, frame: &Frame, error: &EncodeError) {
        count(&self.counters.dropped_frames);
        tracing::error!(group = %frame.group, to = %frame.to, %error, "cannot encode a frame");
    }
}

impl Outbox {
    /// Takes a frame. Returns false if there is no room and the frame is dropped. Call [`Outbox::flush`] after the last one.
    pub(crate) fn offer(&mut self, frame: Frame) -> bool {
        let cost = frame.cost();
        if self.may_collect(cost) {
            if let Err(error) = encode_into(&frame, &mut self.collected) {
                self.channel.cannot_encode(&frame, &error);
            }
            self.collected_frames += 1;
            if self.collected.len() >= COLLECTED_BYTES {
                self.flush();
            }
            return true;
        }

        self.hand_over_collected(self.writers == Writers::TurnsAndTask);
        let is_queued = self.channel.state().frames.offer(frame);
        self.has_work |= is_queued;
        is_queued
    }

    fn may_collect(&self, cost: usize) -> bool {
        let fits = match self.writers {
            Writers::TaskIfBusy => {
                self.collected_frames < IDLE_FRAMES && self.collected.len() + cost <= IDLE_BYTES
            }
            Writers::TurnsAndTask | Writers::TaskOnly => cost <= SMALL_BYTES,
        };

        fits && (!self.collected.is_empty() || self.queued().0 == 0)
    }

    /// Writes the collected frames, as far as the socket takes them at once. Wakes the writer for all else, and that finds any error.
    pub(crate) fn flush(&mut self) {
        self.hand_over_collected(self.writers != Writers::TaskOnly);

        if std::mem::take(&mut self.has_work) {
            self.channel.work.notify_one();
        }
    }

    /// Gives the collected frames to the socket if `may_write`, and what remains of them to the queue.
    fn hand_over_collected(&mut self, may_write: bool) {
        self.collected_frames = 0;
        if self.collected.is_empty() {
            return;
        }

        let mut state = self.channel.state();
        if let Some(socket) = &mut state.socket {
            let context = &mut Context::from_waker(Waker::noop());
            let polled =
                if may_write { socket.as_mut().poll_write(context, &self.collected) } else { Poll::Pending };
            let written = if let Poll::Ready(Ok(written)) = polled { written } else { 0 };
            let rest = &self.collected[written..];

            // An encrypted connection may still hold the last bytes.
            if !rest.is_empty() || !matches!(socket.as_mut().poll_flush(context), Poll::Ready(Ok(()))) {
                state.rest = Some(Bytes::copy_from_slice(rest));
                state.frames.reserve(rest.len());
                self.has_work = true;
            }
        }
        self.collected.clear();
    }

    /// The room for frames and bytes. If less than half of the queue is free, the node's task is woken as soon as half
    /// of it is.
    pub(crate) fn room(&self) -> (usize, usize) {
        let mut state = self.channel.state();
        state.is_watched |= state.frames.is_half_full();
        state.frames.room()
    }

    /// The frames and the bytes in the queue.
    pub(crate) fn queued(&self) -> (usize, usize) {
        self.channel.state().frames.queued()
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.channel.state().is_closed = true;
        self.channel.work.notify_one();
    }
}

impl Queue {
    /// Waits for frames, and encodes some. Return them with [`Queue::written`]. `None` if the driver has dropped the connection.
    pub(crate) async fn take(&mut self) -> Option<Taken> {
        let (socket, rest) = loop {
            {
                let mut state = self.channel.state();
                if state.frames.queued().0 > 0 {
                    break (state.socket.take()?, state.rest.take());
                } else if state.is_closed {
                    return None;
                }
            }
            self.channel.work.notified().await;
        };
        let (mut frames, mut bytes) = rest.as_ref().map_or((0, 0), |rest| (1, rest.len()));
        let mut pieces = Vec::from_iter(rest.filter(|rest| !rest.is_empty()));
        while frames < WRITE_FRAMES && bytes < WRITE_BYTES {
            let Some(frame) = self.channel.state().frames.next_frame() else { break };
            frames += 1;
            bytes += frame.cost();
            match encode(&frame) {
                Ok(encoded) => pieces.extend(encoded),
                Err(error) => self.channel.cannot_encode(&frame, &error),
            }
        }
        Some(Taken { socket, pieces, frames, bytes })
    }

    /// These frames are written.
    pub(crate) fn written(&self, Taken { socket, frames, bytes, .. }: Taken) {
        let mut state = self.channel.state();
        state.socket = Some(socket);
        state.frames.written(frames, bytes);

        if !state.frames.is_half_full() && std::mem::take(&mut state.is_watched) {
            self.wake.notify_one();
        }
    }
}

impl Drop for Queue {
    /// Closes the write half, even if the driver keeps its end for a while.
    fn drop(&mut self) {
        self.channel.state().socket = None;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use raft_core::{GroupId, NodeId};
    use tokio::io::{AsyncReadExt, DuplexStream};

    use super::*;
    use crate::frame::FrameBody;
    use crate::request::{Origin, RequestId};
    use crate::send_queue::{QUEUE_BYTES, QUEUE_FRAMES};

    fn submit(bytes: usize) -> Frame {
        let origin = Origin { node: NodeId::new(1), boot: 1 };
        let request = RequestId { origin, sequence: 1, answered_below: 0 };
        let content = FrameBody::Submit { request, command: Bytes::from(vec![0; bytes]) };
        Frame { group: GroupId::ROOT, from: NodeId::new(1), to: NodeId::new(2), content }
    }

    fn ping() -> Frame {
        Frame { content: FrameBody::Ping { marks: 0, remembered: 0, has_room: true }, ..submit(0) }
    }

    fn of(group: u32, frame: Frame) -> Frame {
        Frame { group: GroupId::new(group, 1), ..frame }
    }

    fn encoded(frames: &[Frame]) -> Vec<u8> {
        frames.iter().flat_map(|frame| encode(frame).unwrap()).flatten().collect()
    }

    /// A connection whose socket takes `room` bytes.
    fn connection(room: usize) -> (Outbox, Queue, DuplexStream) {
        let (ours, theirs) = tokio::io::duplex(room);
        let (outbox, queue) = outbox(Box::pin(ours), Writers::TurnsAndTask, Arc::default(), Arc::default());
        (outbox, queue, theirs)
    }

    /// A connection whose socket is full, with one frame in its queue.
    fn congested() -> (Outbox, Queue, DuplexStream) {
        let (mut outbox, queue, theirs) = connection(1);
        outbox.offer(ping());
        outbox.flush();
        (outbox, queue, theirs)
    }

    /// The bytes of the writer's next write.
    fn write(queue: &mut Queue) -> Vec<u8> {
        let taken = queue.take().now_or_never().flatten().unwrap();
        let bytes = taken.pieces.concat();
        queue.written(taken);
        bytes
    }

    fn received(socket: &mut DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(1 << 20);
        socket.read_buf(&mut bytes).now_or_never();
        bytes
    }

    #[test]
    fn a_turn_writes_its_small_frames_without_the_writer() {
        let (mut outbox, mut queue, mut theirs) = connection(1 << 20);
        let frames = [submit(1000), ping()];
        assert!(frames.iter().all(|frame| outbox.offer(frame.clone())));
        assert_eq!(received(&mut theirs), [0; 0]);
        outbox.flush();
        assert_eq!(received(&mut theirs), encoded(&frames));
        assert!(queue.take().now_or_never().is_none());
    }

    #[test]
    fn with_an_io_thread_a_turn_writes_one_record_itself_and_leaves_more_to_the_writer() {
        let (ours, mut theirs) = tokio::io::duplex(1 << 20);
        let (mut outbox, mut queue) =
            outbox(Box::pin(ours), Writers::TaskIfBusy, Arc::default(), Arc::default());

        outbox.offer(submit(1000));
        outbox.flush();
        assert_eq!(received(&mut theirs), encoded(&[submit(1000)]));

        for frames in [vec![submit(1), submit(2), submit(3), submit(4)], vec![ping(), submit(5000)]] {
            assert!(frames.iter().all(|frame| outbox.offer(frame.clone())));
            assert!(queue.channel.work.notified().now_or_never().is_none(), "one wake-up for each turn");

            outbox.flush();
            assert!(queue.channel.work.notified().now_or_never().is_some());
            assert_eq!((received(&mut theirs), write(&mut queue)), (Vec::new(), encoded(&frames)));
        }
    }

    #[test]
    fn frames_stay_whole_and_in_order_wherever_the_socket_stops_taking_bytes() {
        let frames = [submit(30), ping(), submit(20_000), submit(0)];
        for room in 1..200 {
            let (mut outbox, mut queue, mut theirs) = connection(room);
            assert!(frames.iter().all(|frame| outbox.offer(frame.clone())));
            outbox.flush();
            assert_eq!([received(&mut theirs), write(&mut queue)].concat(), encoded(&frames), "{room}");
            assert_eq!(outbox.queued(), (0, 0));
        }
    }

    #[test]
    fn a_turn_does_not_write_into_the_middle_of_the_writers_frames() {
        let (mut outbox, mut queue, mut theirs) = connection(1 << 20);
        outbox.offer(submit(20_000));
        let taken = queue.take().now_or_never().flatten().unwrap();
        outbox.offer(of(1, ping()));
        outbox.flush();
        queue.written(taken);
        assert_eq!((received(&mut theirs), write(&mut queue)), (Vec::new(), encoded(&[of(1, ping())])));
    }

    #[test]
    fn a_queue_takes_no_more_frames_than_its_bound() {
        let (mut outbox, _queue, _theirs) = congested();
        let taken = (0..QUEUE_FRAMES + 10).filter(|_| outbox.offer(submit(0))).count();
        assert_eq!((1 + taken, outbox.room().0), (QUEUE_FRAMES, 0));
        assert!(outbox.offer(ping()), "a busy node must not look dead");
    }

    #[test]
    fn a_queue_takes_no_more_bytes_than_its_bound() {
        let (mut outbox, _queue, _theirs) = connection(1);
        let taken = (0..100).filter(|_| outbox.offer(submit(1 << 20))).count();
        assert_eq!(taken, QUEUE_BYTES / submit(1 << 20).cost());
        assert!(outbox.room().1 < 1 << 20);
    }

    #[test]
    fn the_node_is_woken_once_when_half_of_a_full_queue_is_free_again() {
        let (mut outbox, mut queue, _theirs) = congested();
        while outbox.offer(submit(0)) {}
        outbox.room();
        let mut woken_at = Vec::new();
        while outbox.queued().0 > 0 {
            write(&mut queue);
            woken_at.extend(queue.wake.notified().now_or_never().map(|()| outbox.queued().0));
        }
        assert_eq!(woken_at, [QUEUE_FRAMES / 2]);
    }

    #[test]
    fn a_group_is_small_again_once_its_large_frames_are_on_their_way() {
        let (mut outbox, mut queue, _theirs) = connection(1);
        outbox.offer(submit(300_000));
        write(&mut queue);
        outbox.offer(of(1, submit(20_000)));
        outbox.offer(submit(0));
        assert!(write(&mut queue) == encoded(&[submit(0), of(1, submit(20_000))]));
    }
}
