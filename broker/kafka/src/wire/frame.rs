//! Cuts the bytes of a connection into frames. A frame is a 32-bit length and as many bytes.
//!
//! The length is checked before memory is allocated, and the memory counts against the client's share of a pool. While that has
//! plenty of room, a frame of ordinary size gets all its memory at once, and that of a larger one grows with the bytes that arrive.
//! Otherwise a frame waits for all its memory once its first bytes have arrived: if each took a part, they would wait for each other.
//! Each frame has its own memory, so that a record batch in it can be patched in place.
//!
//! Each connection also has a small reserve, so that logins and other small requests go on while its share is used up.

mod skim;

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use flotilla_ops::transfer;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

pub(crate) use self::skim::Skipped;
use crate::limits::time_earned;
use crate::pace::Pace;
use crate::pool::{Reserved, Share, Shortage};

/// Small requests arrive in one read of this many bytes. Larger ones bypass this buffer.
const READ_AHEAD_BYTES: usize = 8 * 1024;
/// A frame up to this size always asks for all its memory at once.
const SMALL_BYTES: usize = 64 * 1024;
/// A frame that does not get its memory at once begins with this many bytes, which the pool does not count yet.
const FIRST_BYTES: usize = 16 * 1024;
/// The largest frame that may get all its memory at once.
const WHOLE_BYTES: usize = 8 << 20;
/// What the frames of one connection can take while its client's share is used up.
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
    #[error("closed by the client in the middle of a request")]
    ClosedInside,
    /// The declared length is invalid.
    #[error("a request declares {declared} bytes, but the size must be 8 to {limit} bytes")]
    Length {
        /// The declared length.
        declared: i32,
        /// The largest length allowed.
        limit: usize,
    },
    /// The request is legal, but too large for this broker.
    #[error(
        "a request has {declared} bytes, but the broker's `memory` setting limits requests to {limit} bytes"
    )]
    ExceedsMemory {
        /// The declared length.
        declared: usize,
        /// The largest request that the broker keeps.
        limit: usize,
    },
    /// The frame was not complete in time.
    #[error("a request was not complete within {after:?}, or arrived at less than 4 KiB per second")]
    Unfinished {
        /// The time that it had.
        after: Duration,
    },
    /// There was no memory for the frame in time.
    #[error("no memory for a request: {0}")]
    NoMemory(Shortage),
    /// The frame stalled, and other clients need its memory.
    #[error("a request arrives at less than 64 KiB per second, while other clients wait for memory")]
    Stalled,
    /// The network failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The memory of one frame. Released when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct FrameMemory {
    shared: Reserved,
    _reserve: Option<OwnedSemaphorePermit>,
}

impl From<Reserved> for FrameMemory {
    fn from(shared: Reserved) -> Self {
        Self { shared, _reserve: None }
    }
}

/// Reads frames from a client.
#[derive(Debug)]
pub(crate) struct FrameReader<R> {
    from: BufReader<R>,
    /// The client's memory for requests in flight.
    share: Arc<Share>,
    /// One permit for each byte of [`RESERVE_BYTES`] that is free.
    reserve: Arc<Semaphore>,
    max_bytes: usize,
    unfinished: Duration,
    /// When the current frame must be complete.
    deadline: Instant,
    /// The first field of the current frame, if it was read before the rest.
    api_key: Option<i16>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Reads frames of at most `max_bytes`. Each must be complete within `unfinished` after its first byte. Large frames get
    /// more time as they arrive.
    pub(crate) fn new(from: R, share: Arc<Share>, max_bytes: usize, unfinished: Duration) -> Self {
        let from = BufReader::with_capacity(READ_AHEAD_BYTES, from);
        let reserve = Arc::new(Semaphore::new(RESERVE_BYTES));
        Self { from, share, reserve, max_bytes, unfinished, deadline: Instant::now(), api_key: None }
    }

    /// Counts the next frames against another share.
    pub(crate) fn set_share(&mut self, share: Arc<Share>) {
        self.share = share;
    }

    /// Waits for the first byte of the next frame. Can be cancelled and called again.
    ///
    /// # Errors
    /// [`FrameError::Closed`], [`FrameError::Io`].
    pub(crate) async fn begin(&mut self) -> Result<(), FrameError> {
        if self.from.fill_buf().await?.is_empty() {
            return Err(FrameError::Closed);
        }
        self.deadline = Instant::now() + self.unfinished;
        Ok(())
    }

    /// Reads and checks the length of the current frame, in bytes. It may be at most `limit`, if that is less than the limit
    /// for all frames.
    ///
    /// # Errors
    /// All except [`FrameError::Closed`].
    pub(crate) async fn length_within(&mut self, limit: usize) -> Result<usize, FrameError> {
        self.length(LEAST_BYTES..=limit.min(self.max_bytes)).await
    }

    /// Like [`FrameReader::length_within`], but `limit` may exceed the limit for all frames. Continue with
    /// [`FrameReader::request`].
    pub(crate) async fn length_to_skim(&mut self, limit: usize) -> Result<usize, FrameError> {
        self.length(LEAST_BYTES..=limit).await
    }

    /// Like [`FrameReader::body`]. A Produce request above the limit for all frames loses the batches that do not fit.
    ///
    /// # Errors
    /// All except [`FrameError::Closed`] and [`FrameError::Length`].
    pub(crate) async fn request(
        &mut self,
        length: usize,
    ) -> Result<(Bytes, FrameMemory, Vec<Skipped>), FrameError> {
        if length > self.max_bytes {
            // Boxed, so that it does not enlarge the future of every connection.
            return Box::pin(skim::read(self, length)).await;
        }

        let (frame, memory) = self.body(length).await?;
        Ok((frame, memory, Vec::new()))
    }

    /// Like [`FrameReader::length_within`] for a raw SASL token, which can be shorter than any request.
    pub(crate) async fn token_length(&mut self, limit: usize) -> Result<usize, FrameError> {
        self.length(0..=limit.min(self.max_bytes)).await
    }

    async fn length(&mut self, legal: RangeInclusive<usize>) -> Result<usize, FrameError> {
        let declared = timeout_at(self.deadline, self.from.read_i32()).await;
        let declared = declared.map_err(|_| self.late())?.map_err(inside)?;
        let length = usize::try_from(declared).ok().filter(|length| legal.contains(length));
        length.ok_or(FrameError::Length { declared, limit: *legal.end() })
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

    /// Reads the rest of the current frame, which has `length` bytes. Also returns its memory.
    ///
    /// # Errors
    /// All except [`FrameError::Closed`] and [`FrameError::Length`].
    pub(crate) async fn body(&mut self, length: usize) -> Result<(Bytes, FrameMemory), FrameError> {
        let is_whole = length <= SMALL_BYTES || length <= WHOLE_BYTES && self.share.is_plenty(length);
        let mut room = if is_whole { length } else { FIRST_BYTES };
        let mut taken = if is_whole { self.take(length, length).await? } else { FrameMemory::default() };
        let mut frame = BytesMut::with_capacity(room);
        if let Some(key) = self.api_key.take() {
            frame.extend_from_slice(&key.to_be_bytes());
        }

        // Most frames have arrived with their length, and need no timer.
        let buffered = self.from.buffer().len().min(room - frame.len());
        frame.extend_from_slice(&self.from.buffer()[..buffered]);
        self.from.consume(buffered);
        self.deadline += time_earned(buffered);

        let mut pace: Option<Pace> = None;
        while frame.len() < length {
            if frame.len() == room {
                let rest = length - room;
                let more = if self.share.is_plenty(rest) { room.min(rest) } else { rest };
                let waiting = Instant::now();
                let missing = room + more - taken.shared.bytes();
                taken.shared.merge(self.take(missing, length).await?.shared);
                pace = pace.map(|pace| pace.excused(waiting.elapsed()));
                frame.reserve(more);
                room += more;
            }

            let mut rest = (&mut self.from).take((room - frame.len()) as u64);
            let stalled = async {
                let pace = *pace.get_or_insert_with(|| Pace::new(Instant::now()));
                pace.stalled(|| self.share.on_stall()).await;
            };
            let read = tokio::select! {
                biased;
                read = timeout_at(self.deadline, rest.read_buf(&mut frame)) => read,
                () = stalled => return Err(FrameError::Stalled),
            };
            let read = read.map_err(|_| self.late())??;
            if read == 0 {
                return Err(FrameError::ClosedInside);
            }

            self.deadline += time_earned(read);
            // A client that has not logged in may send only small frames.
            if length > SMALL_BYTES {
                self.deadline = transfer::postponed(self.deadline, read, self.unfinished);
            }
            pace.iter_mut().for_each(|pace| pace.advance(read));
        }

        Ok((frame.freeze(), taken))
    }

    /// Waits for memory for a frame of `length` bytes, until none of its client's frames has got any for `unfinished`. Large
    /// frames may hold the memory of their first part meanwhile. If they waited for each other, none would ever be released.
    async fn take(&mut self, bytes: usize, length: usize) -> Result<FrameMemory, FrameError> {
        if let Some(shared) = self.share.try_reserve(bytes) {
            return Ok(shared.into());
        }
        let (share, begun) = (&self.share, Instant::now());
        let reserve = self.reserve.clone().acquire_many_owned(bytes.min(RESERVE_BYTES) as u32);
        let mut taking = Box::pin(async {
            tokio::select! {
                biased;
                Ok(permit) = reserve, if length <= RESERVE_BYTES => {
                    FrameMemory { shared: Reserved::default(), _reserve: Some(permit) }
                }
                shared = share.reserve(bytes) => shared.into(),
            }
        });
        loop {
            let progress = share.progress();
            if let Ok(taken) = timeout(self.unfinished, &mut taking).await {
                self.deadline += begun.elapsed();
                return Ok(taken);
            }
            if share.progress() == progress {
                share.pool().refusals.add();
                return Err(FrameError::NoMemory(share.shortage(bytes)));
            }
        }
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
    use crate::pace::GRACE;
    use crate::pool::Pool;
    use crate::principal::Principal;

    const LATE: Duration = Duration::from_secs(3600);

    /// A share that is the whole of its pool.
    fn share(bytes: usize) -> Arc<Share> {
        Pool::new("requests", bytes, bytes).share(&Principal::Node)
    }

    fn reader<R: AsyncRead + Unpin>(from: R, max_bytes: usize, unfinished: Duration) -> FrameReader<R> {
        FrameReader::new(from, share(1 << 20), max_bytes, unfinished)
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
        let mut reader = FrameReader::new(server, share(3 << 30), 1 << 30, LATE);
        let budget = reader.share.clone();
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
            let taken = (3 << 30) - budget.available();
            assert!(taken <= FIRST_BYTES.max(4 * arrived), "{taken} bytes for {arrived}");
        }
        drop(client);
        assert!(matches!(body.await, Err(FrameError::ClosedInside)));
        assert_eq!(budget.available(), 3 << 30, "all memory is released");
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

    #[tokio::test(start_paused = true)]
    async fn only_a_large_frame_may_arrive_slowly_and_none_may_trickle() {
        for (length, rate, arrives) in
            [(1 << 20, 4096, true), (1 << 20, 1024, false), (SMALL_BYTES, 4096, false)]
        {
            let (mut client, server) = tokio::io::duplex(2 << 20);
            let mut reader = reader(server, 1 << 20, Duration::from_secs(10));
            let sending = tokio::spawn(async move {
                for piece in framed(&vec![0; length]).chunks(rate) {
                    client.write_all(piece).await.expect("written");
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });

            assert_eq!(next(&mut reader).await.is_ok(), arrives, "{length} bytes at {rate} per second");
            sending.abort();
        }
    }

    /// A user without rights filled the memory to the last byte. The operator could not log in to delete that user.
    #[tokio::test(start_paused = true)]
    async fn small_frames_pass_while_the_shared_memory_is_full() {
        let half = framed(&[0; RESERVE_BYTES / 2]);
        let stream = half.repeat(4);
        let mut reader = FrameReader::new(&stream[..], share(1), 1 << 20, LATE);
        let _full = reader.share.try_reserve(1).expect("it is free");
        let mut read = async || {
            reader.begin().await?;
            let length = reader.length_within(usize::MAX).await?;
            reader.body(length).await
        };
        drop(read().await.expect("room for a request"));
        let _in_flight = [read().await.expect("room again"), read().await.expect("and for a second one")];
        assert!(matches!(read().await, Err(FrameError::NoMemory(_))), "the reserve has a bound, too");
    }

    /// Each request held a part of the memory and waited for more, until their connections were closed.
    #[tokio::test(start_paused = true)]
    async fn frames_that_exceed_the_memory_together_take_turns_however_long_that_takes() {
        for (size, count) in [(12 << 20, 3), (1 << 20, 100)] {
            let (budget, frame, limit) = (share(16 << 20), framed(&vec![0; size]), Duration::from_secs(10));
            let receive = async |_| {
                let (mut client, server) = tokio::io::duplex(1 << 16);
                let mut reader = FrameReader::new(server, budget.clone(), size, limit);
                let read = async {
                    reader.begin().await?;
                    let length = reader.length_within(usize::MAX).await?;
                    let (frame, _memory) = reader.body(length).await?;
                    tokio::time::sleep(limit * 2 / 3).await;
                    Ok::<_, FrameError>(frame.len())
                };
                tokio::try_join!(read, async { Ok(client.write_all(&frame).await?) })
                    .expect("a whole frame")
                    .0
            };
            assert_eq!(futures_util::future::join_all((0..count).map(receive)).await, vec![size; count]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_trickles_in_loses_its_memory_only_when_another_client_needs_it() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = reader(server, 1 << 20, LATE);
        let other = reader.share.pool().share(&Principal::of_address([10, 0, 0, 1].into()));
        client.write_all(&framed(&vec![0; 1 << 20])[..900_000]).await.expect("written");
        tokio::spawn(async move {
            while client.write_u8(0).await.is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        let mut reading = Box::pin(next(&mut reader));
        assert!(tokio::time::timeout(4 * GRACE, &mut reading).await.is_err(), "no one needs it");
        let (read, reserved) = tokio::join!(reading, other.reserve(1 << 19));
        assert!(matches!(read, Err(FrameError::Stalled)), "{read:?}");
        assert_eq!(reserved.bytes(), 1 << 19);
    }

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_frame_fails_after_its_time() {
        let limit = Duration::from_secs(10);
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
