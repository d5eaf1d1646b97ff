//! A leader sends a snapshot to one peer, with several chunks in flight.
//!
//! The peer requests the offset of the next byte that it lacks, which acknowledges all earlier bytes. A repeated
//! request means that a chunk was lost. The number of chunks in flight grows while the chunks do not wait in a queue,
//! so that a transfer fills its link without delaying the heartbeats.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use super::disk::Export;
use super::record::Image;
use crate::id::{LogId, Time};
use crate::options::Options;

/// A peer has lost its bytes if it makes so many requests in a row that do not fit. Fewer may be late copies.
const MAX_MISSES: u8 = 3;

pub(super) struct Upload {
    /// The last entry of the snapshot.
    pub(super) last: LogId,
    source: Source,
    /// The offset of the first byte.
    start: u64,
    /// The chunks that the peer has not acknowledged. The first `sent` of them are in flight.
    queue: VecDeque<Queued>,
    sent: usize,
    /// The offset after the queue.
    end: u64,
    /// The most chunks in flight. Zero until the first request.
    window: usize,
    /// The shortest and the latest time from sending a chunk to its acknowledgement.
    fastest: Duration,
    latest: Duration,
    misses: u8,
}

enum Source {
    Image(Arc<Image>),
    /// `None` while a task reads from the export, and after its last chunk.
    Export(Option<Export>),
}

struct Queued {
    offset: u64,
    bytes: Vec<u8>,
    is_last: bool,
    sent_at: Option<Time>,
}

/// What a request has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Ordinary,
    /// Whatever is in flight to the peer is lost.
    Repeated,
    /// The peer needs bytes that an export no longer has.
    Unservable,
}

impl Upload {
    pub(super) fn of_image(image: Arc<Image>) -> Self {
        Self::new(image.snapshot.last, Source::Image(image), 0)
    }

    pub(super) fn of_export(last: LogId, export: Export, start: u64) -> Self {
        Self::new(last, Source::Export(Some(export)), start)
    }

    fn new(last: LogId, source: Source, start: u64) -> Self {
        Self {
            last,
            source,
            start,
            queue: VecDeque::new(),
            sent: 0,
            end: start,
            window: 0,
            fastest: Duration::MAX,
            latest: Duration::ZERO,
            misses: 0,
        }
    }

    /// The bytes that have been read from the source.
    pub(super) fn bytes_read(&self) -> u64 {
        self.end - self.start
    }

    pub(super) fn on_request(&mut self, now: Time, offset: u64, options: &Options) -> Request {
        let acknowledged = self.queue.front().map_or(self.end, |chunk| chunk.offset);
        let is_export = matches!(self.source, Source::Export(_));
        // Only the first chunk tells the peer where an export starts.
        let offset = if is_export && acknowledged == self.start { offset.max(self.start) } else { offset };

        let is_first = self.window == 0;
        self.window = self.window.max(1);
        if !(acknowledged..=self.end).contains(&offset) {
            self.misses = self.misses.saturating_add(1);
            return match (is_first || self.misses >= MAX_MISSES, is_export) {
                (false, _) => Request::Ordinary,
                (true, true) => Request::Unservable,
                (true, false) => self.seek(offset),
            };
        }

        self.misses = 0;
        if offset == acknowledged {
            return if is_first { self.rewind() } else { self.on_repeat(now) };
        }

        while self.queue.front().is_some_and(|chunk| chunk.offset < offset && !chunk.is_last) {
            self.sent = self.sent.saturating_sub(1);
            if let Some(sent_at) = self.queue.pop_front().and_then(|chunk| chunk.sent_at) {
                self.adapt_window(now.since(sent_at), options);
            }
        }
        Request::Ordinary
    }

    fn seek(&mut self, offset: u64) -> Request {
        self.queue.clear();
        self.end = offset;
        self.rewind()
    }

    /// The peer may have repeated its request while the chunk was still on its way.
    fn on_repeat(&mut self, now: Time) -> Request {
        let sent_at = self.queue.front().and_then(|chunk| chunk.sent_at);
        let is_overdue = sent_at.is_some_and(|at| now.since(at) >= self.latest);
        if is_overdue { self.rewind() } else { Request::Ordinary }
    }

    fn rewind(&mut self) -> Request {
        self.queue.iter_mut().for_each(|chunk| chunk.sent_at = None);
        self.sent = 0;
        self.window = 1;
        self.misses = 0;
        Request::Repeated
    }

    fn adapt_window(&mut self, took: Duration, options: &Options) {
        self.latest = took;
        self.fastest = self.fastest.min(took);

        let by_bytes = usize::try_from(options.max_inflight_bytes / options.max_append_bytes);
        let max_window = options.max_inflight_appends.min(by_bytes.unwrap_or(usize::MAX));
        let has_waited = took - self.fastest >= options.heartbeat_interval;
        let window = if has_waited { self.window - 1 } else { self.window + 1 };
        self.window = window.min(max_window).max(1);
    }

    /// The next chunk to send: its offset, its bytes, and whether it is the last chunk.
    pub(super) fn poll_chunk(&mut self, now: Time, options: &Options) -> Option<(u64, Vec<u8>, bool)> {
        if self.sent >= self.window {
            return None;
        }
        if self.sent == self.queue.len() {
            self.read_image(options.max_append_bytes);
        }

        let chunk = self.queue.get_mut(self.sent)?;
        chunk.sent_at = Some(now);
        self.sent += 1;
        Some((chunk.offset, chunk.bytes.clone(), chunk.is_last))
    }

    fn read_image(&mut self, max_bytes: u64) {
        let Source::Image(image) = &self.source else { return };
        let has_ended = self.queue.back().is_some_and(|chunk| chunk.is_last);
        let rest = usize::try_from(self.end).ok().and_then(|offset| image.state.get(offset..));

        if let Some(rest) = rest.filter(|_| !has_ended) {
            let length = max_bytes.min(rest.len() as u64) as usize;
            self.push(rest[..length].to_vec(), length == rest.len());
        }
    }

    /// Lends the export to a task, if the queue is running low. Also returns the offset and the number of chunks to
    /// read.
    pub(super) fn take_export(&mut self) -> Option<(Export, u64, usize)> {
        let Source::Export(export) = &mut self.source else { return None };
        let count = (2 * self.window).checked_sub(self.queue.len()).filter(|count| *count > 0)?;
        Some((export.take()?, self.end, count))
    }

    /// Takes what a task has read, unless the task belongs to an earlier upload.
    pub(super) fn on_exported(&mut self, offset: u64, chunks: Vec<Vec<u8>>, rest: Option<Export>) {
        if offset != self.end {
            return;
        }

        for bytes in chunks {
            self.push(bytes, false);
        }
        if rest.is_none() {
            self.push(Vec::new(), true);
        }
        self.source = Source::Export(rest);
    }

    fn push(&mut self, bytes: Vec<u8>, is_last: bool) {
        let offset = self.end;
        self.end += bytes.len() as u64;
        self.queue.push_back(Queued { offset, bytes, is_last, sent_at: None });
    }
}
