//! Reads entries from any thread, while the log grows and is truncated.
//!
//! The newest entries come from memory, without a copy. Older ones come from the files, and each CRC is checked. The
//! bytes of a log are never overwritten. If entries are truncated during a read, it returns those before them.
//!
//! A read returns consecutive entries that the log held at one moment during the call.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use raft_core::{GroupId, LogId, LogIndex, Term, TermRuns};

use crate::entry::{Entry, EntryKind};
use crate::error::{Damage, ReadError};
use crate::segment::collected::{Collected, Sink};
use crate::segment::frame::{FRAME_HEADER_LEN, FrameHeader, SEGMENT_HEADER_LEN, SegmentHasher};
use crate::segment::index::{Index, SegmentFile, Shared};
use crate::segment::locate;
use crate::segment::membership;
use crate::segment::packed::{PackedEntries, Packer, SHARED_BYTES};
use crate::segment::part::Segment;
use crate::segment::places::{Place, ReadEnd};
use crate::segment::salvage::{Salvage, Salvaged};
use crate::segment::scan;
use crate::segment::small_frames::{Run, Wanted};
use crate::segment::span::SpanMaker;
use crate::segment::window::Window;

/// A reader of files that is at most this many bytes behind the end of its log will soon want what is being written.
const NEAR_END: u64 = 128 << 20;
/// The largest payload that [`crate::Options::max_entry_bytes`] allows, in bytes.
const PAYLOAD_MAX: u64 = 1024 * 1024 * 1024;

/// Reads the log of one group. Cheap to clone. Once the group is removed, every call returns
/// [`ReadError::UnknownGroup`], even if a group with the same id was created since.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<Shared>,
}

impl LogReader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// The group it reads.
    pub fn group(&self) -> GroupId {
        self.shared.group
    }

    /// The last entry, durable or not; [`LogId::ZERO`] if the log is empty. `None` once the group is removed.
    pub fn last(&self) -> Option<LogId> {
        let index = self.shared.read();
        (!index.is_removed()).then(|| index.runs().last_id())
    }

    /// Returns the entries after `expected.before()` up to `expected.last_index()`, inclusive. The result ends early
    /// when the payloads would exceed `max_bytes`, but has at least one entry. It is empty only if `expected` is.
    ///
    /// The entries may not be durable yet. Do not act on them before they are durable or committed.
    ///
    /// # Errors
    /// [`ReadError::TermMismatch`] if the log holds other entries than `expected`. See [`ReadError`] for the others.
    pub fn read(&self, expected: &TermRuns, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
        read(&self.shared, expected, max_bytes)
    }

    /// Like [`LogReader::read`], but only from memory, so it never waits for a file. `None` if the first entry is not
    /// in memory.
    ///
    /// # Errors
    /// Like [`LogReader::read`], but never damage.
    pub fn read_cached(&self, expected: &TermRuns, max_bytes: u64) -> Result<Option<Vec<Entry>>, ReadError> {
        read_cached(&self.shared, expected, max_bytes)
    }

    /// Returns the entries from `first` to `last`, both inclusive. The result ends early when the payloads would exceed
    /// `max_bytes`, but has at least one entry. It is empty only if `last` is before `first`.
    ///
    /// A new leader may overwrite entries that are not committed. So pass only committed indexes.
    ///
    /// # Errors
    /// See [`ReadError`]; never [`ReadError::TermMismatch`].
    pub fn read_from(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: u64,
    ) -> Result<Vec<Entry>, ReadError> {
        read_from(&self.shared, first..=last, Collected::new(Vec::new(), max_bytes), Window::default())
    }

    /// Like [`LogReader::read_from`], but it never waits for the disk, so an async task may call it. It takes entries from
    /// the log's memory. If it continues an earlier read, it also takes them from the system's page cache
    /// ([`Fs::try_read_at`](crate::Fs::try_read_at)).
    ///
    /// `None` if that fails for any reason. Then call `read_from` on a thread that may block.
    pub fn try_read_from(&self, first: LogIndex, last: LogIndex, max_bytes: u64) -> Option<Vec<Entry>> {
        read_from(&self.shared, first..=last, Collected::new(Vec::new(), max_bytes), self.quick_window()).ok()
    }

    /// Like [`LogReader::read_from`], but copies small payloads side by side into one buffer. That is
    /// cheaper for a caller that passes many of them on. It checks all that it returns, but not each unused field of a
    /// header.
    ///
    /// # Errors
    /// Like [`LogReader::read_from`].
    pub fn read_packed(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: u64,
    ) -> Result<PackedEntries, ReadError> {
        self.pack(first..=last, max_bytes, None, Window::default())
    }

    /// Like [`LogReader::read_packed`], but it never waits for the disk: see [`LogReader::try_read_from`].
    pub fn try_read_packed(&self, first: LogIndex, last: LogIndex, max_bytes: u64) -> Option<PackedEntries> {
        self.pack(first..=last, max_bytes, None, self.quick_window()).ok()
    }

    /// Like [`LogReader::read_packed`], but a checked record batch of 16 KiB or more may stay in its file, as a
    /// [`FileSpan`](crate::FileSpan). `accepts` gets such a payload, and says whether its first 64 bytes are enough for
    /// the caller.
    ///
    /// # Errors
    /// Like [`LogReader::read_from`].
    pub fn read_spans(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: u64,
        accepts: fn(&[u8]) -> bool,
    ) -> Result<PackedEntries, ReadError> {
        self.pack(first..=last, max_bytes, Some(accepts), Window::default())
    }

    /// Like [`LogReader::read_spans`], but it never waits for the disk: see [`LogReader::try_read_from`].
    pub fn try_read_spans(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: u64,
        accepts: fn(&[u8]) -> bool,
    ) -> Option<PackedEntries> {
        self.pack(first..=last, max_bytes, Some(accepts), self.quick_window()).ok()
    }

    /// Returns each entry from `first` to the end of the log, or the fact that the entry is lost. Blocks on the disk, and is much
    /// slower than the other reads. An item is an error only if the error says nothing about the bytes on the disk.
    pub fn salvage(&self, first: LogIndex) -> impl Iterator<Item = io::Result<Salvaged>> + use<> {
        let mut salvage = Salvage::new(self.shared.clone(), first);
        std::iter::from_fn(move || salvage.step().transpose())
    }

    fn pack(
        &self,
        wanted: RangeInclusive<LogIndex>,
        max_bytes: u64,
        accepts_span: Option<fn(&[u8]) -> bool>,
        window: Window,
    ) -> Result<PackedEntries, ReadError> {
        let spans = accepts_span.map(|accepts| SpanMaker::new(self.shared.clone(), accepts));
        let packer = Packer::new(*wanted.start(), *wanted.end(), max_bytes, spans);

        read_from(&self.shared, wanted, Collected::new(packer, max_bytes), window).map(Packer::finish)
    }

    fn quick_window(&self) -> Window {
        Window::without_waiting(self.shared.common.buffers.clone())
    }
}

pub(crate) fn read(shared: &Shared, expected: &TermRuns, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
    let index = shared.read();
    check(shared.group, &index, expected)?;
    let wanted = expected.before().index.next()..=expected.last_index();
    collect(shared, index, wanted, Collected::new(Vec::new(), max_bytes), Window::default())
}

pub(crate) fn read_cached(
    shared: &Shared,
    expected: &TermRuns,
    max_bytes: u64,
) -> Result<Option<Vec<Entry>>, ReadError> {
    let index = shared.read();
    check(shared.group, &index, expected)?;
    let mut collected = Collected::new(Vec::new(), max_bytes);
    collected.take_cached(&index, expected.before().index.next(), expected.last_index());
    let is_found = !collected.entries.is_empty() || expected.last_index() == expected.before().index;
    Ok(is_found.then_some(collected.entries))
}

/// Checks that the log holds the entries that the caller expects.
fn check(group: GroupId, index: &Index, expected: &TermRuns) -> Result<(), ReadError> {
    let (before, last) = (expected.before(), expected.last_index());
    let runs = index.runs();
    let (start, end) = (runs.before().index, runs.last_index());
    if index.is_removed() {
        return Err(ReadError::UnknownGroup { group });
    }
    if last > end || before.index < start {
        let first = before.index.next();
        return Err(ReadError::OutOfRange { group, first, last, start, end });
    }
    let differs = match runs.term_at(before.index) {
        Some(term) if term == before.term => runs.first_conflict(expected),
        _ => Some(before.index),
    };
    if let Some(at) = differs {
        return Err(ReadError::TermMismatch {
            group,
            index: at,
            expected: expected.term_at(at).unwrap_or_default(),
            found: runs.term_at(at).unwrap_or_default(),
        });
    }
    Ok(())
}

fn read_from<S: Sink>(
    shared: &Shared,
    wanted: RangeInclusive<LogIndex>,
    collected: Collected<S>,
    window: Window,
) -> Result<S, ReadError> {
    let (first, last) = wanted.clone().into_inner();
    let index = shared.read();
    let group = shared.group;
    if index.is_removed() {
        return Err(ReadError::UnknownGroup { group });
    }
    let (start, end) = (index.runs().before().index, index.runs().last_index());
    if first <= start || last > end {
        return Err(ReadError::OutOfRange { group, first, last, start, end });
    }
    collect(shared, index, wanted, collected, window)
}

/// Collects the entries from `first` to `last`, one segment at a time. It holds the lock only to look up a segment. So
/// the writer never waits for a file, and the cost of a read does not depend on the length of the log.
fn collect<S: Sink>(
    shared: &Shared,
    index: std::sync::RwLockReadGuard<'_, Index>,
    wanted: RangeInclusive<LogIndex>,
    mut collected: Collected<S>,
    mut window: Window,
) -> Result<S, ReadError> {
    // The owner's reads of recent entries go through `read_cached`, and do not count.
    shared.note_reader();

    let (first, last) = wanted.into_inner();
    if first > last {
        return Ok(collected.entries);
    }
    let terms = index.runs().slice(first.prev(), last).unwrap_or_default();
    let mut index = index;
    let mut next = first;
    while next <= last {
        let on_disk = match index.tail_first() {
            Some(oldest) if oldest <= next => {
                collected.take_cached(&index, next, last);
                break;
            }
            oldest => oldest.map_or(last, |oldest| oldest.prev().min(last)),
        };
        let Some((segment, end)) = index.segment_of(next) else { break };
        let (life, file) = (index.life(), shared.segment_file(index.life(), segment.number));
        drop(index);
        let part = Part { life, segment, file, end, first: next, last: end.min(on_disk) };
        let read = part.read(shared, &terms, &mut window, &mut collected);
        index = shared.read();
        if read.as_ref().is_ok_and(|reached| is_near_end(&index, *reached, &collected)) {
            shared.common.fs.note_reader(&part.file.path);
        }

        // If the log has dropped some of these entries in the meantime, return only those that were read before.
        let is_unchanged = index.runs().before().index < next
            && index.runs().last_index() >= last
            && index.runs().first_conflict(&terms).is_none();
        match read {
            Ok(reached) if is_unchanged && reached == part.last => next = reached.next(),
            Ok(_) => break,
            Err(_) if index.is_removed() => return Err(ReadError::UnknownGroup { group: shared.group }),
            Err(_) if !is_unchanged && collected.count > 0 => break,
            Err(_) if !is_unchanged => {
                let (start, end) = (index.runs().before().index, index.runs().last_index());
                return Err(ReadError::OutOfRange { group: shared.group, first, last, start, end });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(collected.entries)
}

/// Whether a reader that has reached this entry follows the writer closely. The replay after a start does not.
fn is_near_end<S>(index: &Index, reached: LogIndex, collected: &Collected<S>) -> bool {
    let behind = index.runs().last_index().as_u64().saturating_sub(reached.as_u64());
    let entry_bytes = FRAME_HEADER_LEN as u64 + collected.bytes / collected.count.max(1);
    index.is_new(reached) && behind.saturating_mul(entry_bytes) <= NEAR_END
}

/// The entries from `first` to `last`, which are in one segment.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) life: u32,
    pub(crate) segment: Segment,
    pub(crate) file: SegmentFile,
    /// The last entry of the segment.
    pub(crate) end: LogIndex,
    pub(crate) first: LogIndex,
    pub(crate) last: LogIndex,
}

impl Part {
    /// The place of the first entry in the segment.
    pub(crate) fn start(&self) -> Place {
        let offset = SEGMENT_HEADER_LEN as u64;
        Place { life: self.life, segment: self.segment.number, index: self.segment.first, offset }
    }

    /// Reads the entries, with the terms in `terms`. Returns the index of the last one.
    fn read(
        &self,
        shared: &Shared,
        terms: &TermRuns,
        window: &mut Window,
        collected: &mut Collected<impl Sink>,
    ) -> Result<LogIndex, ReadError> {
        let known = shared.places().before((self.life, self.segment.number), self.first);
        if let Some(known) = known {
            collected.payload_len = known.payload_len;
        }

        let from = known.map(|known| known.place);
        let reached = self.read_after(shared, from.unwrap_or(self.start()), terms, window, collected)?;
        shared.places().remember(from, ReadEnd { place: reached, payload_len: collected.payload_len });
        Ok(reached.index.prev())
    }

    /// Reads entries from the disk, with at most `max_bytes` of payload or a single larger one, and drops them. `from`
    /// is a place before the first one, or its own. Returns the place after the last one.
    pub(crate) fn check(
        &self,
        shared: &Shared,
        from: Place,
        terms: &TermRuns,
        max_bytes: u64,
    ) -> Result<Place, ReadError> {
        let mut collected = Collected::new(Vec::new(), max_bytes);
        self.read_after(shared, from, terms, &mut Window::from_disk(), &mut collected)
    }

    /// Like [`Part::read`], but returns the place after the last entry.
    fn read_after(
        &self,
        shared: &Shared,
        from: Place,
        terms: &TermRuns,
        window: &mut Window,
        collected: &mut Collected<impl Sink>,
    ) -> Result<Place, ReadError> {
        let (fs, file) = (&*shared.common.fs, &self.file);
        let unreadable = |error| io_failure(shared, file, error);
        let found = locate::find(fs, file, window, from, self.first, self.end);
        let mut at = found
            .map_err(unreadable)?
            .map_err(|(offset, damage)| failure(shared, file, self.first, offset, damage))?;

        let hasher = file.seed.hasher();
        let mut index = self.first;
        while index <= self.last {
            let header =
                match read_entry(shared, file, &hasher, window, (index, at), terms.term_at(index), collected)
                {
                    Ok(Some(header)) => header,
                    Ok(None) => break,
                    // The next read finds the damage again.
                    Err(_) if collected.count > 0 => break,
                    Err(error) => return Err(error),
                };
            at += header.frame_len();

            let (frames, bytes) =
                self.take_small_frames((&header, at), &hasher, terms, window, collected).unwrap_or_default();
            index = index.plus(1 + frames);
            at += bytes;
        }
        Ok(Place { index, offset: at, ..from })
    }

    /// Packs the small frames in the window that follow a checked header, from the offset `at` on. Returns their number
    /// and their length.
    fn take_small_frames(
        &self,
        (previous, at): (&FrameHeader, u64),
        hasher: &SegmentHasher,
        terms: &TermRuns,
        window: &Window,
        collected: &mut Collected<impl Sink>,
    ) -> Option<(u64, u64)> {
        let wanted = Wanted {
            frames: self.last.since(previous.index),
            bytes: collected.room(),
            payload_len: SHARED_BYTES,
        };
        let has_plain_payload = matches!(previous.kind, EntryKind::Batch | EntryKind::Command);
        let has_room = collected.fits(0);
        let packer = collected.entries.as_packer().filter(|_| has_plain_payload && has_room)?;

        let mut run = Run::after(previous, window.bytes(), (window.position(at), at), hasher, wanted)
            .filter(|run| terms.term_at(run.last.index) == Some(previous.term))?;
        let mut frames = 0;
        let mut payload_bytes = 0;
        while let Some(payload) = run.next_checked(hasher) {
            frames += 1;
            payload_bytes += payload.len() as u64;
            packer.push(previous.kind, window.bytes(), payload);
        }

        collected.count += frames;
        collected.bytes += payload_bytes;
        Some((frames, frames * FRAME_HEADER_LEN as u64 + payload_bytes))
    }
}

/// Reads the entry `index`, whose frame begins at `at`, and adds it to `collected`. Returns the header of the frame;
/// `None` if the entry does not fit.
fn read_entry(
    shared: &Shared,
    file: &SegmentFile,
    hasher: &SegmentHasher,
    window: &mut Window,
    (index, at): (LogIndex, u64),
    term: Option<Term>,
    collected: &mut Collected<impl Sink>,
) -> Result<Option<FrameHeader>, ReadError> {
    let fs = &*shared.common.fs;
    let unreadable = |error| io_failure(shared, file, error);
    let fail = |damage| failure(shared, file, index, at, damage);

    let range =
        window.load(fs, file, at, FRAME_HEADER_LEN as u64, || collected.ahead()).map_err(unreadable)?;
    let header = FrameHeader::decode_with(&window.bytes()[range], hasher, at).map_err(fail)?;
    if header.index != index || Some(header.term) != term {
        return Err(fail(locate::unexpected(&header)));
    }

    let len = u64::from(header.payload_len);
    collected.payload_len = header.payload_len;
    if !collected.fits(len) {
        return Ok(None);
    }
    if len > PAYLOAD_MAX {
        let (index, term) = (header.index, header.term);
        return Err(fail(Damage::Impossible { expected: "a shorter payload", index, term }));
    }

    let start = at + FRAME_HEADER_LEN as u64;
    let range = window.load(fs, file, start, len, || collected.ahead()).map_err(unreadable)?;
    let payload = &window.bytes()[range.clone()];
    if (payload.len() as u64) < len {
        return Err(fail(Damage::Short { expected: len, found: payload.len() as u64 }));
    }
    let found = hasher.payload_crc(payload);
    if found != header.payload_crc {
        return Err(fail(Damage::PayloadCrc { expected: header.payload_crc, found }));
    }
    if matches!(header.kind, EntryKind::Noop | EntryKind::Membership) {
        membership::of_frame(&header, payload).map_err(fail)?;
    }

    collected.count(len);
    collected.entries.put_checked(&header, (file, start), window.bytes(), range);
    Ok(Some(header))
}

fn failure(shared: &Shared, file: &SegmentFile, index: LogIndex, offset: u64, damage: Damage) -> ReadError {
    shared.report_damage(file);
    ReadError::Damaged { group: shared.group, index, file: file.path.to_path_buf(), offset, damage }
}

fn io_failure(shared: &Shared, file: &SegmentFile, source: io::Error) -> ReadError {
    if scan::is_damage(&source) {
        shared.report_damage(file);
    }
    ReadError::Io { group: shared.group, file: file.path.to_path_buf(), source }
}
