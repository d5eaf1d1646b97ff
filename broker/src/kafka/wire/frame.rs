//! Cuts the bytes of a connection into frames. A frame is a 32-bit length and as many bytes.
//!
//! The length is checked before memory is allocated. The memory then grows with the bytes that arrive, not with the
//! declared length, and counts against a budget that all connections share. Each frame has its own memory, so that a
//! record batch in it can be patched in place.
//!
//! One client can fill that budget. So each connection has a small reserve, with which an operator can still log in and delete
//! that client's user.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::kafka::limits::time_earned;

/// Small requests arrive in one read of this many bytes. Larger ones bypass this buffer.
const READ_AHEAD_BYTES: usize = 8 * 1024;
/// The memory of a frame starts with at most this many bytes, and doubles as bytes arrive.
const FIRST_BYTES: usize = 64 * 1024;
/// What the frames of one connection can take while the shared budget is full.
const RESERVE_BYTES: usize = 16 * 1024;
/// The smallest request: API key, version and correlation id.
const LEAST_BYTES: usize = 8;

/// Why there is no further frame.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The client closed the connection between two frames, which is normal.
    #[error("closed by the client")]
    Closed,
    /// The client closed the connection inside a frame.
    #[error("closed by the client inside a request")]
    ClosedInside,
    /// The declared length is invalid.
    #[error("a request declares {declared} bytes, but the limits are 8 and {limit}")]
    Length {
        /// The declared length.
        declared: i32,
        /// The largest length allowed.
        limit: usize,
    },
    /// The frame was not complete in time.
    #[error("a request was not complete within {after:?}, or arrived at less than 64 KiB a second")]
    Unfinished {
        /// The time that it had.
        after: Duration,
    },
    /// There was no memory for the frame in time.
    #[error("the requests of all clients together have filled their memory, so this one found no room")]
    NoMemory,
    /// The client connected, but sent no request.
    #[error("the client sent no request within {after:?}")]
    Silent {
        /// The time that it had.
        after: Duration,
    },
    /// The network failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Reads frames from a client.
#[derive(Debug)]
pub(crate) struct FrameReader<R> {
    from: BufReader<R>,
    /// One permit for each byte that requests in flight may still take, over all connections.
    budget: Arc<Semaphore>,
    /// One permit for each byte of [`RESERVE_BYTES`] that is free.
    reserve: Arc<Semaphore>,
    max_bytes: usize,
    unfinished: Duration,
    /// When the first frame must be complete. `None` after it.
    first_by: Option<Instant>,
    /// When the current frame must be complete.
    deadline: Instant,
    /// The first field of the current frame, if it was read before the rest.
    api_key: Option<i16>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Reads frames of at most `max_bytes`. Each must be complete within `unfinished` after its first byte, and the
    /// first one within `unfinished` from now. Large frames get more time as they arrive. `budget` has one permit for
    /// each byte of memory.
    pub(crate) fn new(from: R, budget: Arc<Semaphore>, max_bytes: usize, unfinished: Duration) -> Self {
        let deadline = Instant::now() + unfinished;
        let from = BufReader::with_capacity(READ_AHEAD_BYTES, from);
        let reserve = Arc::new(Semaphore::new(RESERVE_BYTES));
        Self {
            from,
            budget,
            reserve,
            max_bytes,
            unfinished,
            first_by: Some(deadline),
            deadline,
            api_key: None,
        }
    }

    /// Waits for the first byte of the next frame. Can be cancelled and called again.
    ///
    /// # Errors
    /// [`FrameError::Closed`], [`FrameError::Silent`], [`FrameError::Io`].
    pub(crate) async fn begin(&mut self) -> Result<(), FrameError> {
        let after = self.unfinished;
        let filled = match self.first_by {
            Some(by) => {
                timeout_at(by, self.from.fill_buf()).await.map_err(|_| FrameError::Silent { after })?
            }
            None => self.from.fill_buf().await,
        };
        if filled?.is_empty() {
            return Err(FrameError::Closed);
        }
        self.deadline = self.first_by.unwrap_or_else(|| Instant::now() + after);
        Ok(())
    }

    /// Reads and checks the length of the current frame, in bytes. It may be at most `limit`, if that is less than the limit
    /// for all frames.
    ///
    /// # Errors
    /// All except [`FrameError::Closed`] and [`FrameError::Silent`].
    pub(crate) async fn length_within(&mut self, limit: usize) -> Result<usize, FrameError> {
        let limit = limit.min(self.max_bytes);
        let declared = timeout_at(self.deadline, self.from.read_i32()).await;
        let declared = declared.map_err(|_| self.late())?.map_err(inside)?;
        let legal = usize::try_from(declared).ok();
        legal
            .filter(|length| (LEAST_BYTES..=limit).contains(length))
            .ok_or(FrameError::Length { declared, limit })
    }

    /// Reads the API key, which follows the length. It remains a part of the frame. Call it at most once for each frame.
    ///
    /// # Errors
    /// As in [`FrameReader::body`].
    pub(crate) async fn api_key(&mut self) -> Result<i16, FrameError> {
        let key = timeout_at(self.deadline, self.from.read_i16()).await;
        let key = key.map_err(|_| self.late())?.map_err(inside)?;
        Ok(*self.api_key.insert(key))
    }

    /// Gives the current frame more time, because this broker did not read from the connection for `waited`.
    pub(crate) fn excuse(&mut self, waited: Duration) {
        self.deadline += waited;
    }

    /// Reads the rest of the current frame, which has `length` bytes. Also returns the permits for its memory.
    ///
    /// # Errors
    /// [`FrameError::ClosedInside`], [`FrameError::Unfinished`], [`FrameError::NoMemory`], [`FrameError::Io`].
    pub(crate) async fn body(&mut self, length: usize) -> Result<(Bytes, OwnedSemaphorePermit), FrameError> {
        let mut room = length.min(FIRST_BYTES);
        let mut taken = self.take(room, length).await?;
        let mut frame = BytesMut::with_capacity(room);
        if let Some(key) = self.api_key.take() {
            frame.extend_from_slice(&key.to_be_bytes());
        }
        while frame.len() < length {
            if frame.len() == room {
                let more = room.min(length - room);
                taken.merge(self.take(more, length).await?);
                frame.reserve(more);
                room += more;
            }
            let mut rest = (&mut self.from).take((room - frame.len()) as u64);
            let read = timeout_at(self.deadline, rest.read_buf(&mut frame)).await;
            let read = read.map_err(|_| self.late())??;
            if read == 0 {
                return Err(FrameError::ClosedInside);
            }
            self.deadline += time_earned(read);
        }
        self.first_by = None;
        Ok((frame.freeze(), taken))
    }

    /// Waits for memory for a frame of `length` bytes, but at most for `unfinished`. Large frames hold the memory of their first
    /// part while they wait for more. If several of them waited for each other, no memory would ever be released.
    async fn take(&self, bytes: usize, length: usize) -> Result<OwnedSemaphorePermit, FrameError> {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let latest = self.deadline.min(Instant::now() + self.unfinished);
        let taking = async {
            tokio::select! {
                biased;
                taken = self.budget.clone().acquire_many_owned(permits) => taken,
                taken = self.reserve.clone().acquire_many_owned(permits), if length <= RESERVE_BYTES => taken,
            }
        };
        let taken = timeout_at(latest, taking).await;
        // No one closes these semaphores.
        taken.map_err(|_| FrameError::NoMemory)?.map_err(|_| FrameError::Closed)
    }

    fn late(&self) -> FrameError {
        FrameError::Unfinished { after: self.unfinished }
    }
}

fn inside(error: io::Error) -> FrameError {
    if error.kind() == io::ErrorKind::UnexpectedEof { FrameError::ClosedInside } else { error.into() }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    const LATE: Duration = Duration::from_secs(3600);

    fn reader<R: AsyncRead + Unpin>(from: R, max_bytes: usize, unfinished: Duration) -> FrameReader<R> {
        FrameReader::new(from, Arc::new(Semaphore::new(1 << 20)), max_bytes, unfinished)
    }

    async fn read_all(bytes: &[u8], max_bytes: usize) -> (Vec<Bytes>, FrameError) {
        let mut reader = reader(bytes, max_bytes, LATE);
        let mut frames = Vec::new();
        loop {
            match next(&mut reader).await {
                Ok(frame) => frames.push(frame),
                Err(error) => return (frames, error),
            }
        }
    }

    async fn next<R: AsyncRead + Unpin>(reader: &mut FrameReader<R>) -> Result<Bytes, FrameError> {
        reader.begin().await?;
        let length = reader.length_within(usize::MAX).await?;
        Ok(reader.body(length).await?.0)
    }

    fn framed(body: &[u8]) -> Vec<u8> {
        [&(body.len() as i32).to_be_bytes()[..], body].concat()
    }

    #[tokio::test]
    async fn frames_are_cut_at_their_lengths() {
        let (small, large) = (vec![1u8; 8], vec![2u8; 300_000]);
        let stream = [framed(&small), framed(&large), framed(&small)].concat();
        let (frames, end) = read_all(&stream, 300_000).await;
        assert_eq!(frames, [small.clone(), large, small]);
        assert!(matches!(end, FrameError::Closed));
    }

    #[tokio::test]
    async fn an_invalid_length_is_refused_before_any_more_bytes_arrive() {
        for declared in [i32::MIN, -1, 0, 7, 101, i32::MAX] {
            let (frames, end) = read_all(&declared.to_be_bytes(), 100).await;
            assert!(frames.is_empty());
            assert!(matches!(end, FrameError::Length { declared: d, limit: 100 } if d == declared));
        }
    }

    #[tokio::test]
    async fn a_connection_closed_inside_a_frame_differs_from_one_closed_between_frames() {
        let whole = framed(&[0; 20]);
        for cut in 1..whole.len() {
            let (_, end) = read_all(&whole[..cut], 100).await;
            assert!(matches!(end, FrameError::ClosedInside), "cut at {cut}: {end:?}");
        }
    }

    #[tokio::test]
    async fn memory_grows_with_the_bytes_that_arrive_and_not_with_the_declared_length() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = reader(server, 1 << 30, LATE);
        let budget = reader.budget.clone();
        client.write_all(&(1i32 << 30).to_be_bytes()).await.expect("written");
        reader.begin().await.expect("a byte");
        let length = reader.length_within(usize::MAX).await.expect("a valid length");
        let mut body = Box::pin(reader.body(length));
        for arrived in [0, 100, 70_000, 300_000] {
            client.write_all(&vec![0; arrived]).await.expect("written");
            tokio::select! {
                biased;
                _ = &mut body => panic!("the body is not complete"),
                () = tokio::task::yield_now() => {}
            }
            let taken = (1 << 20) - budget.available_permits();
            assert!(taken <= FIRST_BYTES.max(4 * arrived), "{taken} bytes for {arrived}");
        }
        drop(client);
        assert!(matches!(body.await, Err(FrameError::ClosedInside)));
        assert_eq!(budget.available_permits(), 1 << 20, "all memory is released");
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_frame_has_time_as_long_as_its_bytes_arrive() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = reader(server, 1 << 20, Duration::from_secs(10));
        let sent = tokio::spawn(async move {
            client.write_all(&(1i32 << 20).to_be_bytes()).await.expect("written");
            for _ in 0..8 {
                tokio::time::sleep(Duration::from_millis(1900)).await;
                client.write_all(&[0; 1 << 17]).await.expect("written");
            }
        });
        let begun = Instant::now();
        assert_eq!(next(&mut reader).await.expect("a whole frame").len(), 1 << 20);
        assert!(begun.elapsed() > Duration::from_secs(15), "it took longer than a small one may");
        sent.await.expect("all is sent");
    }

    /// A user without rights filled the memory to the last byte. The operator could not log in to delete that user.
    #[tokio::test(start_paused = true)]
    async fn small_frames_pass_while_the_shared_memory_is_full() {
        let half = framed(&[0; RESERVE_BYTES / 2]);
        let stream = half.repeat(4);
        let mut reader = FrameReader::new(&stream[..], Arc::new(Semaphore::new(0)), 1 << 20, LATE);
        let mut read = async || {
            reader.begin().await?;
            let length = reader.length_within(usize::MAX).await?;
            reader.body(length).await
        };
        drop(read().await.expect("room for a request"));
        let _in_flight = [read().await.expect("room again"), read().await.expect("and for a second one")];
        assert!(matches!(read().await, Err(FrameError::NoMemory)), "the reserve has a bound, too");
    }

    /// A few clients each sent a request of 100 MiB. Each request held a part of the memory and waited for more, for up
    /// to 25 minutes, the time that 100 MiB may take to arrive. No client was served meanwhile.
    #[tokio::test(start_paused = true)]
    async fn large_frames_do_not_wait_long_for_each_others_memory() {
        let (size, limit) = (12 << 20, Duration::from_secs(10));
        let budget = Arc::new(Semaphore::new(16 << 20));
        let frame = framed(&vec![0; size]);
        let receive = async || {
            let (mut client, server) = tokio::io::duplex(size + 4);
            let mut reader = FrameReader::new(server, budget.clone(), size, limit);
            let send = async {
                let (first, rest) = frame.split_at(5 << 20);
                client.write_all(first).await.expect("written");
                tokio::time::sleep(Duration::from_secs(1)).await;
                client.write_all(rest).await.expect("written");
            };
            tokio::join!(next(&mut reader), send).0
        };
        let begun = Instant::now();
        let (one, other) = tokio::join!(receive(), receive());
        assert!(matches!(one, Err(FrameError::NoMemory)), "it releases its memory");
        assert_eq!(other.expect("room for the other").len(), size);
        assert_eq!(begun.elapsed(), limit + Duration::from_secs(1));
    }

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_frame_and_a_silent_connection_fail_after_their_time() {
        let limit = Duration::from_secs(10);
        let (_client, server) = tokio::io::duplex(1024);
        let mut silent = reader(server, 100, limit);
        assert!(matches!(silent.begin().await, Err(FrameError::Silent { .. })));

        let (mut late, server) = tokio::io::duplex(1024);
        let mut half = reader(server, 100, limit);
        late.write_all(&framed(&[0; 8])).await.expect("written");
        next(&mut half).await.expect("a first request");
        late.write_all(&[0, 0, 0]).await.expect("written");
        let begun = Instant::now();
        assert!(matches!(next(&mut half).await, Err(FrameError::Unfinished { .. })));
        assert_eq!(begun.elapsed(), limit);
    }
}
