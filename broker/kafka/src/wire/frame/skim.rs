//! Reads a Produce request that is too large for this broker's memory, and leaves out the batches that do not fit.
//!
//! If the broker closed the connection instead, the producer would send the same request until its timeout, and all
//! later records would wait.

use bytes::{BufMut, Bytes, BytesMut};
use flotilla_ops::transfer;
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncBufReadExt, AsyncRead};
use tokio::time::{Instant, timeout_at};

use super::{FrameError, FrameMemory, FrameReader};
use crate::limits::time_earned;
use crate::pace::Pace;
use crate::wire::ELEMENTS_MAX;

/// The versions of Produce that have a transactional id, the flexible layout, and topic ids.
const TRANSACTIONS_FROM: i16 = 3;
const FLEXIBLE_FROM: i16 = 9;
const IDS_FROM: i16 = 13;

/// A batch that was left out. The frame has no records in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Skipped {
    /// Its position among all batches of the request.
    pub(crate) position: usize,
    /// Its size.
    pub(crate) bytes: usize,
}

struct Skimmer<'a, R> {
    reader: &'a mut FrameReader<R>,
    pace: Pace,
    declared: usize,
    /// How many bytes of the frame are still to come.
    left: usize,
    kept: BytesMut,
    is_flexible: bool,
    batches: usize,
    skipped: Vec<Skipped>,
}

/// Reads the rest of a frame of `length` bytes.
pub(super) async fn read<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    length: usize,
) -> Result<(Bytes, FrameMemory, Vec<Skipped>), FrameError> {
    let limit = reader.max_bytes;
    let key = match reader.api_key {
        Some(key) => key,
        None => reader.api_key().await?,
    };
    reader.api_key = None;
    if key != ApiKey::Produce as i16 {
        return Err(FrameError::ExceedsMemory { declared: length, limit });
    }

    let memory = reader.take(limit, length).await?;
    let mut kept = BytesMut::with_capacity(limit);
    kept.put_i16(key);

    let mut skimmer = Skimmer {
        reader,
        pace: Pace::new(Instant::now()),
        declared: length,
        left: length - kept.len(),
        kept,
        is_flexible: false,
        batches: 0,
        skipped: Vec::new(),
    };
    skimmer.request().await?;

    Ok((skimmer.kept.freeze(), memory, skimmer.skipped))
}

impl<R: AsyncRead + Unpin> Skimmer<'_, R> {
    async fn request(&mut self) -> Result<(), FrameError> {
        let version = i16::from_be_bytes(self.fixed().await?);
        self.fixed::<4>().await?; // The correlation id.
        self.text().await?; // The client id, which is never flexible.
        self.is_flexible = version >= FLEXIBLE_FROM;
        self.tags().await?;

        if version >= TRANSACTIONS_FROM {
            self.text().await?;
        }
        self.fixed::<6>().await?; // The acks and the timeout.

        for _ in 0..self.count().await? {
            if version >= IDS_FROM {
                self.fixed::<16>().await?;
            } else {
                self.text().await?;
            }
            for _ in 0..self.count().await? {
                self.partition().await?;
            }
            self.tags().await?;
        }

        self.tags().await?;
        self.pass(self.left, false).await
    }

    async fn partition(&mut self) -> Result<(), FrameError> {
        self.fixed::<4>().await?;
        let length_at = self.kept.len();
        let bytes = self.count().await?;

        // The last sixteenth is for the names and numbers that may follow.
        let fits = self.kept.len().saturating_add(bytes) <= self.reader.max_bytes / 16 * 15;
        if !fits {
            self.kept.truncate(length_at);
            self.kept.put_slice(if self.is_flexible { &[0] } else { &[0xff; 4] });
            self.skipped.push(Skipped { position: self.batches, bytes });
        }
        self.pass(bytes, fits).await?;

        self.batches += 1;
        if self.batches > ELEMENTS_MAX {
            return Err(self.too_large());
        }
        self.tags().await
    }

    /// The length of an array or of records. Null counts as 0.
    async fn count(&mut self) -> Result<usize, FrameError> {
        match self.is_flexible {
            true => Ok(self.varint().await?.saturating_sub(1)),
            false => Ok(i32::from_be_bytes(self.fixed().await?).try_into().unwrap_or(0)),
        }
    }

    async fn text(&mut self) -> Result<(), FrameError> {
        let bytes = match self.is_flexible {
            true => self.count().await?,
            false => i16::from_be_bytes(self.fixed().await?).try_into().unwrap_or(0),
        };
        self.pass(bytes, true).await
    }

    async fn tags(&mut self) -> Result<(), FrameError> {
        let count = if self.is_flexible { self.varint().await? } else { 0 };
        for _ in 0..count {
            self.varint().await?;
            let bytes = self.varint().await?;
            self.pass(bytes, true).await?;
        }
        Ok(())
    }

    async fn varint(&mut self) -> Result<usize, FrameError> {
        let mut value = 0;
        for shift in (0..32).step_by(7) {
            let [byte] = self.fixed().await?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(self.too_large())
    }

    async fn fixed<const BYTES: usize>(&mut self) -> Result<[u8; BYTES], FrameError> {
        self.pass(BYTES, true).await?;
        Ok(*self.kept.last_chunk().expect("the bytes were just kept"))
    }

    /// Reads the next bytes of the frame.
    async fn pass(&mut self, mut bytes: usize, keeps: bool) -> Result<(), FrameError> {
        if bytes > self.left || keeps && self.kept.len() + bytes > self.reader.max_bytes {
            return Err(self.too_large());
        }
        self.left -= bytes;

        let FrameReader { from, share, deadline, unfinished, .. } = &mut *self.reader;
        while bytes > 0 {
            let arrived = tokio::select! {
                biased;
                arrived = timeout_at(*deadline, from.fill_buf()) => arrived,
                () = self.pace.stalled(|| share.on_stall()) => return Err(FrameError::Stalled),
            };
            let arrived = arrived.map_err(|_| FrameError::Unfinished { after: *unfinished })??;
            let read = arrived.len().min(bytes);
            if read == 0 {
                return Err(FrameError::ClosedInside);
            }

            if keeps {
                self.kept.put_slice(&arrived[..read]);
            }
            from.consume(read);
            bytes -= read;

            *deadline = transfer::postponed(*deadline + time_earned(read), read, *unfinished);
            self.pace.advance(read);
        }
        Ok(())
    }

    fn too_large(&self) -> FrameError {
        FrameError::ExceedsMemory { declared: self.declared, limit: self.reader.max_bytes }
    }
}
