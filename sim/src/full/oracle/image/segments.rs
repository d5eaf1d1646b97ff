//! Decodes the durable frames of the segments that the metadata names, from their files and from the journal.

use raft_core::LogId;
use raft_wal::frame::{FRAME_HEADER_LEN, FrameHeader, SEGMENT_HEADER_LEN, Seed, SegmentHeader};

use super::{Held, Image, News, name};
use crate::full::disk::SimDisk;
use crate::full::journal::Journaled;

/// Where decoding continues.
#[derive(Clone, Debug)]
pub(super) struct Place {
    segment: u64,
    seed: Seed,
    offset: usize,
}

impl Image {
    /// Reads the entries that have become durable.
    pub(super) fn read_log(&mut self, disk: &SimDisk, news: &mut Vec<News>) {
        if !self.is_created {
            return; // Files without metadata are left from a creation that was cut short.
        }
        loop {
            if let Some(Place { segment, .. }) = self.place {
                let dir = std::mem::take(&mut self.dir);
                disk.durable(&dir, &name(segment), |bytes| self.decode(0, bytes, news));
                self.dir = dir;
                let journaled = std::mem::take(&mut self.journaled);
                for part in journaled.iter().filter(|part| part.segment == segment) {
                    self.decode(part.offset as usize, &part.bytes, news);
                }
                self.journaled = journaled;
            }
            if !self.go_on(disk, news) {
                return;
            }
        }
    }

    /// Continues with the next segment that the metadata names. This skips what the log has dropped or what was torn before it.
    fn go_on(&mut self, disk: &SimDisk, news: &mut Vec<News>) -> bool {
        if self.ahead.is_empty() {
            return false;
        }
        let dir = self.dir.clone();
        while let Some(segment) = self.ahead.pop_front() {
            if !self.segments.contains(&segment) {
                continue; // It was dropped before it was read.
            }
            // An opening writes the journal's bytes over those in the file. After a power cut, a deleted file can be back there
            // under the same name.
            let begins = |part: &&Journaled| (part.segment, part.offset) == (segment.number, 0);
            let in_journal =
                self.journaled.iter().rfind(begins).map(|part| SegmentHeader::decode(&part.bytes));
            let in_file = || disk.durable(&dir, &name(segment.number), SegmentHeader::decode);
            let Some(Ok(header)) = in_journal.or_else(in_file) else { continue };
            let is_named = (header.disk, header.group, header.life) == (self.disk, self.group, self.life)
                && (header.next_index, header.sequence) == (segment.first, segment.sequence);
            if !is_named || header.next_index > self.last.next() {
                news.push(News::Nonsense("a segment that does not continue its log"));
                return false;
            }
            self.read = header.next_index.prev();
            let left = self.read.max(self.start);
            if left < self.last {
                self.last = left;
                news.push(News::Cut(self.last));
            }
            (self.sequence, self.crc) = (header.sequence, header.crc);
            let (segment, seed) = (segment.number, header.seed());
            self.place = Some(Place { segment, seed, offset: SEGMENT_HEADER_LEN });
            return true;
        }
        false
    }

    /// Decodes frames up to the first incomplete one. `bytes` begin at `start` of the segment.
    fn decode(&mut self, start: usize, bytes: &[u8], news: &mut Vec<News>) {
        while let Some(place) = &mut self.place {
            let offset = place.offset;
            let Some(rest) = offset.checked_sub(start).and_then(|at| bytes.get(at..)) else { return };
            let Ok(header) = FrameHeader::decode(rest, place.seed, offset as u64) else { return };
            let end = FRAME_HEADER_LEN + header.payload_len as usize;
            let Some(payload) = rest.get(FRAME_HEADER_LEN..end) else { return };
            let follows = (header.sequence, header.chain) == (self.sequence + 1, self.crc);
            if !follows || crc32fast::hash(payload) != header.payload_crc {
                return;
            }
            place.offset += end;
            (self.sequence, self.crc) = (header.sequence, header.crc);
            self.take(&header, payload, news);
        }
    }

    fn take(&mut self, header: &FrameHeader, payload: &[u8], news: &mut Vec<News>) {
        if header.index != self.read.next() {
            news.push(News::Nonsense("an entry that leaves a gap in its log"));
        }
        self.read = header.index;
        if self.read <= self.start {
            return; // The state includes it.
        }
        self.last = self.read;
        news.push(News::Entry(LogId::new(header.term, header.index), Held::of(header.kind, payload)));
    }
}
