//! Finds how far the files of a log can be read. The parent module decides what that means.

use std::io;

use raft_core::{LogId, LogIndex, Term, TermRuns};

use super::Files;
use crate::error::{Damage, OpenError};
use crate::journal::group_meta::GroupMeta;
use crate::segment::frame::{FRAME_HEADER_LEN, FrameHeader, Link, SEGMENT_HEADER_LEN};
use crate::segment::index::SegmentFile;
use crate::segment::membership;
use crate::segment::part::{LogPart, Mark, Segment};
use crate::segment::scan::{self, Names, Scanner, Step};

/// The first bytes that do not continue the log.
pub(super) struct Bad {
    /// The number of the segment; 0 if the state is missing with which the log starts.
    pub(super) segment: u64,
    pub(super) offset: u64,
    pub(super) damage: Damage,
}

/// The end of a log, as its files show it.
pub(super) struct Extent {
    pub(super) log: LogPart,
    /// The end of the last valid record.
    pub(super) end: u64,
    pub(super) bad: Option<Bad>,
}

/// Reads a log, and gives it up if no state is left from which a machine could apply its entries.
///
/// The state at the start of the log may be missing, as long as a later one within the log is intact. The log keeps its
/// start then, because readers may need the entries before that later state.
pub(super) fn read_log(files: &Files<'_>, names: &Names, meta: &GroupMeta) -> Result<Extent, OpenError> {
    let extent = read_end(files, meta)?;
    if !lacks_first_state(names, meta) {
        return Ok(extent);
    }
    for state in meta.states.iter().rev().filter(|state| extent.log.entries.contains(state.last)) {
        if names.states.contains(&state.last.index) && files.has_intact_state(state.last)? {
            return Ok(extent);
        }
    }
    let bad = Bad { segment: 0, offset: 0, damage: Damage::Missing };
    Ok(Extent { log: LogPart::default(), end: 0, bad: Some(bad) })
}

pub(super) fn lacks_first_state(names: &Names, meta: &GroupMeta) -> bool {
    let start = meta.log.entries.before();
    start != LogId::ZERO && !names.states.contains(&start.index)
}

/// Reads what lies behind the mark in the metadata. If the marked record is not there, it reads the whole segment, and
/// if the segment cannot be read at all, the one before it. Segments before that are not read: the log finds damage
/// there when it reads their entries.
fn read_end(files: &Files<'_>, meta: &GroupMeta) -> Result<Extent, OpenError> {
    let mut extent = Extent { log: meta.log.clone(), end: 0, bad: None };
    // The entries of a segment count only below this.
    let mut bound = None;
    while let Some(segment) = extent.log.segments.last().copied() {
        let Err(damage) = read_segment(files, segment, bound, meta.log.mark, &mut extent)? else {
            return Ok(extent);
        };
        extent.bad.get_or_insert(Bad { segment: segment.number, offset: 0, damage });
        extent.log.segments.pop();
        extent.log.truncate(id_before(&extent.log.entries, segment.first));
        bound = Some(segment.first);
    }
    extent.log.mark = Mark::default();
    Ok(extent)
}

/// The entry before `index`, or the start of the log if that is later.
fn id_before(entries: &TermRuns, index: LogIndex) -> LogId {
    entries.term_at(index.prev()).map_or(entries.before(), |term| LogId::new(term, index.prev()))
}

/// Reads a segment from the marked record on, or from its header if that record is not there. Returns the damage if it
/// has neither.
fn read_segment(
    files: &Files<'_>,
    segment: Segment,
    bound: Option<LogIndex>,
    mark: Mark,
    extent: &mut Extent,
) -> Result<Result<(), Damage>, OpenError> {
    let file = files.segment(segment.number);
    let name = files.name(segment.number);
    let is_marked = bound.is_none() && mark.segment == segment.number;
    let read_marked =
        |header| if is_marked { marked_record(files, &file, mark, header) } else { Ok(Err(Damage::Missing)) };

    let (start, marked) =
        match scan::header(&**files.fs, &file.path, name).map_err(OpenError::io("read", &file.path))? {
            Ok(header) if header.sequence != segment.sequence => {
                return Ok(Err(Damage::Sequence { expected: segment.sequence, found: header.sequence }));
            }
            Ok(header) if header.next_index != segment.first => {
                let index = header.next_index;
                let expected = "a segment that begins at the index that the journal records";
                return Ok(Err(Damage::Impossible { expected, index, term: Term::ZERO }));
            }
            Ok(header) => (header.link(), read_marked(header.link())?),
            // The CRC of the marked record shows that this is the right file. Only a read from the start needs the header.
            Err(damage @ (Damage::Magic { .. } | Damage::HeaderCrc { .. })) if mark.offset > 0 => {
                let Ok(end) = read_marked(mark.link)? else { return Ok(Err(damage)) };
                (mark.link, Ok(end))
            }
            Err(damage) => return Ok(Err(damage)),
        };

    let mut at = Mark { segment: segment.number, offset: 0, link: start, highest: 0 };
    let mut next = segment.first;
    let mut is_cut = false;
    extent.end = SEGMENT_HEADER_LEN as u64;
    match marked {
        Ok(end) => {
            at = mark;
            extent.end = end;
            // An earlier opening has dropped what follows the mark, intact or not.
            is_cut = mark.highest > mark.link.sequence;
            next = extent.log.entries.last_index().next().max(segment.first);
        }
        Err(damage) => {
            if is_marked {
                extent.bad = Some(Bad { segment: segment.number, offset: mark.offset, damage });
            }
            extent.log.truncate(id_before(&extent.log.entries, segment.first));
        }
    }

    let mut scanner = match Scanner::new(&**files.fs, &file, extent.end, at.link) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Err(Damage::Missing)),
        scanner => scanner.map_err(OpenError::io("measure", &file.path))?,
    };
    while !is_cut && bound.is_none_or(|bound| next < bound) {
        let step = match scanner.step() {
            Ok(step) => step,
            Err(error) => Step::Bad(scan::damage_of(error).map_err(OpenError::io("read", &file.path))?),
        };

        let read = match step {
            Step::End if bound.is_none() => break,
            Step::End => Err(Damage::Short { expected: 1, found: 0 }),
            Step::Bad(damage) => Err(damage),
            Step::Frame { header, payload } => check_mark(header.link(), mark.link)
                .and_then(|()| take(&mut extent.log, next, &header, &payload))
                .map(|()| header),
        };

        match read {
            Ok(header) => {
                at = Mark { offset: extent.end, link: header.link(), ..at };
                extent.end += header.frame_len();
                next = next.next();
            }
            Err(damage) => {
                extent.bad = Some(Bad { segment: segment.number, offset: extent.end, damage });
                break;
            }
        }
    }

    extent.log.mark = Mark { highest: at.link.sequence, ..at };
    Ok(Ok(()))
}

/// Checks the record that the metadata marks. Returns its end.
fn marked_record(
    files: &Files<'_>,
    file: &SegmentFile,
    mark: Mark,
    header: Link,
) -> Result<Result<u64, Damage>, OpenError> {
    if mark.offset == 0 {
        return Ok(check_mark(header, mark.link).map(|()| SEGMENT_HEADER_LEN as u64));
    }
    let read = files.fs.read_at(&file.path, mark.offset, FRAME_HEADER_LEN);
    let bytes = match read {
        Ok(bytes) => bytes,
        Err(error) => return scan::damage_of(error).map(Err).map_err(OpenError::io("read", &file.path)),
    };
    let found = match FrameHeader::decode(&bytes, file.seed, mark.offset) {
        Ok(found) => found,
        Err(damage) => return Ok(Err(damage)),
    };
    if found.link() != mark.link {
        return Ok(Err(Damage::HeaderCrc { expected: mark.link.crc, found: found.crc }));
    }
    // Read it once more as the next record after an invented one, which checks the payload too.
    let before = Link { sequence: found.sequence - 1, crc: found.chain };
    let mut scanner = match Scanner::new(&**files.fs, file, mark.offset, before) {
        Ok(scanner) => scanner,
        Err(error) => return Err(OpenError::io("measure", &file.path)(error)),
    };
    Ok(match scanner.step() {
        Ok(Step::Frame { header, .. }) => Ok(mark.offset + header.frame_len()),
        Ok(Step::Bad(damage)) => Err(damage),
        Ok(Step::End) => Err(Damage::Short { expected: found.frame_len(), found: 0 }),
        Err(error) => Err(scan::damage_of(error).map_err(OpenError::io("read", &file.path))?),
    })
}

/// Adds entry `next` to the log that was read so far, unless it lies before the start of the log.
fn take(log: &mut LogPart, next: LogIndex, header: &FrameHeader, payload: &[u8]) -> Result<(), Damage> {
    let (last, id) = (log.entries.last_id(), header.id());
    if id.index == next && next <= log.entries.before().index {
        return Ok(());
    }
    if id.index != next || id.term < last.term || id.term == Term::ZERO {
        let expected = "the next entry, of the same or a later term";
        return Err(Damage::Impossible { expected, index: id.index, term: id.term });
    }
    let membership = membership::of_frame(header, payload)?;
    log.memberships.extend(membership.map(|membership| (id.index, membership)));
    log.entries.append(id.term, 1);
    Ok(())
}

/// Checks the CRC of the record that the metadata marks. Accepts all other records.
fn check_mark(record: Link, mark: Link) -> Result<(), Damage> {
    if record.sequence == mark.sequence && record.crc != mark.crc {
        return Err(Damage::HeaderCrc { expected: mark.crc, found: record.crc });
    }
    Ok(())
}
