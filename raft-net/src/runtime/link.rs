//! One connection after its handshake: reads frames for the node's task, and writes those that it queues.
//!
//! The reader checks who sent each frame and waits while the node's task is behind. The writer takes many frames at
//! once. Whatever a peer sends or fails to send, only its own connection closes.

use std::io::{self, IoSlice};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{NodeId, ReplicaId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::codec::{DecodeError, Decoder};
use crate::frame::Frame;
use crate::metrics::counters::count;
use crate::runtime::event::Event;
use crate::runtime::outbox::{Queue, Socket, Writers, outbox};
use crate::runtime::shared::Shared;
use crate::runtime::stream::Stream;
use crate::transfer::{REPORT_INTERVAL, SLOWEST_RATE, longest_time};

/// How far a read or a write may fall behind [`SLOWEST_RATE`], and the longest time between two writes that make progress.
const GRACE: Duration = Duration::from_secs(10);

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("the peer closed it")]
    Closed,
    #[error("the peer closed it in the middle of a frame")]
    ClosedWithinFrame,
    #[error("a newer connection replaced it, or this node is stopping")]
    Replaced,
    #[error("nothing arrived for {0:?}")]
    Silent(Duration),
    #[error("a frame moved at less than {SLOWEST_RATE} bytes per second")]
    TooSlow,
    #[error("the peer read nothing for {GRACE:?}")]
    Stuck,
    #[error("invalid frame: {0}")]
    Frame(#[from] DecodeError),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Tells the node's task that a connection has ended, also if its own task is aborted because the peer has a new address.
struct DownOnDrop {
    serial: u64,
    node: NodeId,
    events: mpsc::Sender<Event>,
}

impl Drop for DownOnDrop {
    fn drop(&mut self) {
        let down = Event::Down { serial: self.serial, node: self.node };
        if let (Err(TrySendError::Full(down)), Ok(runtime)) =
            (self.events.try_send(down), Handle::try_current())
        {
            let events = self.events.clone();
            runtime.spawn(async move { drop(events.send(down).await) });
        }
    }
}

/// Runs a connection after its handshake, until it closes. `address` describes the other end in the log.
pub(crate) async fn run(mut stream: Stream, peer: ReplicaId, address: &str, shared: &Arc<Shared>) {
    let io_runtime = shared.io_runtimes.least_used().filter(|runtime| stream.move_to(runtime));
    let writers = if io_runtime.is_some() { Writers::TaskIfBusy } else { Writers::TurnsAndTask };
    let runtime = io_runtime.unwrap_or_else(|| Arc::new(Handle::current()));

    match stream {
        Stream::Plain(tcp) => {
            let (read, write) = tcp.into_split();
            exchange(read, Box::pin(write), writers, &runtime, peer, address, shared).await;
        }
        Stream::Encrypted(stream) => {
            let (read, write) = tokio::io::split(stream);
            exchange(read, Box::pin(write), writers, &runtime, peer, address, shared).await;
        }
        Stream::Custom(stream) => {
            let (read, write) = stream.split();
            exchange(read, write, Writers::TaskOnly, &runtime, peer, address, shared).await;
        }
    }
}

/// Reads and writes on `runtime`. The node hears of the connection from its own thread, in the order of the handshakes.
async fn exchange(
    read: impl AsyncRead + Unpin + Send + 'static,
    write: Socket,
    writers: Writers,
    runtime: &Handle,
    peer: ReplicaId,
    address: &str,
    shared: &Arc<Shared>,
) {
    let serial = shared.next_serial();
    let node = peer.node;
    let (outbox, queue) = outbox(write, writers, shared.wake.clone(), shared.counters.clone());
    if shared.events.send(Event::Up { serial, peer, outbox }).await.is_err() {
        return;
    }

    let _down = DownOnDrop { serial, node, events: shared.events.clone() };
    count(&shared.counters.connections);
    tracing::info!(%peer, %address, "connected");

    let reader = AbortOnDropHandle::new(runtime.spawn(read_frames(read, serial, node, shared.clone())));
    let writer = AbortOnDropHandle::new(runtime.spawn(write_frames(queue)));
    let end = tokio::select! {
        end = reader => match end {
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            end => end.unwrap_or(End::Replaced),
        },
        end = writer => end.unwrap_or(End::Replaced),
    };

    match &end {
        End::Frame(_) => {
            count(&shared.counters.bad_bytes);
            tracing::warn!(%peer, %address, reason = %end, "close");
        }
        End::TooSlow | End::Silent(_) | End::Stuck => {
            count(&shared.counters.timeouts);
            tracing::warn!(%peer, %address, reason = %end, "close");
        }
        _ => tracing::info!(%peer, %address, reason = %end, "disconnected"),
    }
}

/// The frame of which the decoder holds a part.
struct IncompleteFrame {
    deadline: Instant,
    report_at: Instant,
    unreported_bytes: usize,
}

impl IncompleteFrame {
    fn new(now: Instant) -> Self {
        Self { deadline: now + GRACE, report_at: now + REPORT_INTERVAL, unreported_bytes: 0 }
    }

    /// More bytes have arrived. Returns how many to report to the node, if a report is due.
    fn grow(&mut self, now: Instant, bytes: usize) -> Option<usize> {
        self.deadline = (self.deadline + longest_time(bytes)).min(now + GRACE);
        self.unreported_bytes += bytes;
        if now < self.report_at {
            return None;
        }

        self.report_at = now + REPORT_INTERVAL;
        Some(std::mem::take(&mut self.unreported_bytes))
    }
}

async fn read_frames(
    mut read: impl AsyncRead + Unpin,
    serial: u64,
    peer: NodeId,
    shared: Arc<Shared>,
) -> End {
    let me = shared.id();
    let mut decoder = Decoder::new();
    let mut frames = Vec::new();
    let mut heard = Instant::now();
    let mut incomplete: Option<IncompleteFrame> = None;
    // Fires at or before the deadline. Each read moves the deadline, and the timer follows only when it fires.
    let mut timer = pin!(sleep_until(heard));

    loop {
        let late = incomplete.as_ref().map(|frame| frame.deadline);
        let silence = shared.tolerated_silence();
        let deadline = late.map_or(heard + silence, |late| late.min(heard + silence));
        if deadline < timer.deadline() {
            timer.as_mut().reset(deadline);
        }

        let received = tokio::select! {
            biased;
            received = read.read_buf(decoder.buffer_for_peer()) => received,
            () = &mut timer => {
                if timer.deadline() < deadline {
                    timer.as_mut().reset(deadline);
                    continue;
                }
                return if deadline < heard + silence { End::TooSlow } else { End::Silent(silence) };
            }
        };
        let bytes = match received {
            Ok(0) if decoder.is_between_frames() => return End::Closed,
            Ok(0) => return End::ClosedWithinFrame,
            Ok(bytes) => bytes,
            Err(error) => return error.into(),
        };

        let mut has_whole = false;
        let error = loop {
            match decoder.next_frame() {
                Ok(Some(frame)) if frame.from == peer && frame.to == me => frames.push(frame),
                Ok(Some(frame)) => {
                    count(&shared.counters.misaddressed_frames);
                    tracing::debug!(%peer, from = %frame.from, to = %frame.to, "drop a misaddressed frame");
                }
                ended => break ended.err(),
            }
            has_whole = true;
        };

        if !frames.is_empty() {
            shared.inline.receive(serial, &mut frames);
        }
        if !frames.is_empty()
            && let Err(end) = deliver(std::mem::take(&mut frames), serial, &shared).await
        {
            return end;
        }
        if let Some(error) = error {
            return error.into();
        }

        // After the delivery, because the peer is not silent while this node is behind.
        heard = Instant::now();
        if decoder.is_between_frames() {
            incomplete = None;
        } else if let Some(frame) = incomplete.as_mut().filter(|_| !has_whole) {
            if let Some(bytes) = frame.grow(heard, bytes) {
                // If the node is behind, the next report follows in a moment.
                let _ = shared.events.try_send(Event::Receiving { serial, node: peer, bytes });
            }
        } else {
            incomplete = Some(IncompleteFrame::new(heard));
        }
    }
}

/// Gives the frames of one read to the node's task, as soon as there is room.
///
/// It awaits nothing while there is room. Each await counts against the task's budget in tokio, which would let a reader
/// deliver fewer frames between two turns of the node than a turn of its peer sends.
async fn deliver(frames: Vec<Frame>, serial: u64, shared: &Shared) -> Result<(), End> {
    // Frames that are larger than the room for frames take all of it.
    let cost = frames.iter().map(Frame::cost).sum::<usize>().min(shared.frame_bytes_max);
    let cost = u32::try_from(cost).expect("the room for frames is at most 1 GiB");
    let share = match shared.frame_bytes.clone().try_acquire_many_owned(cost) {
        Ok(share) => share,
        Err(_) => shared.frame_bytes.clone().acquire_many_owned(cost).await.map_err(|_| End::Replaced)?,
    };
    match shared.events.try_send(Event::Frames { serial, frames, share }) {
        Ok(()) => Ok(()),
        Err(full) => shared.events.send(full.into_inner()).await.map_err(|_| End::Replaced),
    }
}

async fn write_frames(mut queue: Queue) -> End {
    while let Some(mut taken) = queue.take().await {
        if let Err(end) = write_pieces(&mut taken.socket, &taken.pieces).await {
            return end;
        }
        queue.written(taken);
    }
    End::Replaced
}

async fn write_pieces(socket: &mut Socket, pieces: &[Bytes]) -> Result<(), End> {
    let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
    let mut rest = &mut slices[..];
    let deadline = Instant::now() + GRACE + longest_time(pieces.iter().map(Bytes::len).sum());

    while !rest.is_empty() {
        if Instant::now() > deadline {
            return Err(End::TooSlow);
        }

        match timeout(GRACE, socket.write_vectored(rest)).await.map_err(|_| End::Stuck)?? {
            0 => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }

    // An encrypted connection may still hold the last bytes, and a stream of the application may hold all of them.
    Ok(timeout_at(deadline, socket.flush()).await.map_err(|_| End::TooSlow)??)
}
