//! Checks every file of a log directory, without changing any.
//!
//! It takes no lock, so it also works while the owner runs. Only records that are marked as durable count. If a file
//! looks damaged, the table is read again, because the owner may have replaced the file meanwhile.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::{DiskId, GroupId, LogId, LogIndex};
use serde::Serialize;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::{Damage, InspectError, JournalError, SegmentName, StateError};
use crate::identity::IdentityError;
use crate::inspect::dump::{disk_of, read_table};
use crate::journal::Redone;
use crate::journal::group_meta::GroupMeta;
use crate::journal::group_table::GroupTable;
use crate::segment::frame::{SEGMENT_HEADER_LEN, Seed};
use crate::segment::index::SegmentFile;
use crate::segment::membership;
use crate::segment::part::Segment;
use crate::segment::scan::{self, Scanner, Step};
use crate::state::StateReader;

/// What [`verify`] has found.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
#[non_exhaustive]
pub struct Verification {
    /// The groups whose logs are here.
    pub groups: usize,
    /// The segments and states that were read.
    pub files: usize,
    /// Their size.
    pub bytes: u64,
    /// The files that are not as they were written.
    pub damaged: Vec<DamagedFile>,
}

/// A file that is not as it was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DamagedFile {
    /// The file. If the end of a log is lost, its directory.
    pub file: PathBuf,
    /// The byte at which the first damaged record begins.
    pub offset: u64,
    /// The kind of damage.
    pub reason: String,
}

/// How many bytes [`verify`] has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Until now.
    pub done: u64,
    /// Altogether.
    pub total: u64,
}

impl Verification {
    /// Whether no file is damaged.
    pub fn is_sound(&self) -> bool {
        self.damaged.is_empty()
    }
}

impl fmt::Display for Verification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { groups, files, bytes, damaged } = self;
        for DamagedFile { file, offset, reason } in damaged {
            writeln!(f, "damaged: {} at byte {offset}: {reason}", file.display())?;
        }
        let end = match damaged.len() {
            0 => "no damage found".to_owned(),
            count => format!("{count} damaged"),
        };
        let (groups, files) = (count(*groups, "group"), count(*files, "file"));
        write!(f, "{groups}, {files}, {} MiB: {end}", bytes.div_ceil(1 << 20))
    }
}

fn count(number: usize, of: &str) -> String {
    format!("{number} {of}{}", if number == 1 { "" } else { "s" })
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const WIDTH: u64 = 40;
        let part =
            |of: u64| (u128::from(self.done) * u128::from(of) / u128::from(self.total.max(1))) as usize;
        write!(f, "[{:<width$}] {:3} %", "#".repeat(part(WIDTH)), part(100), width = WIDTH as usize)
    }
}

/// A file that the metadata names.
#[derive(Clone, Copy)]
enum Name {
    Segment(u64),
    State(LogId),
}

/// Reads all files of the log directory `dir` that count, and checks their bytes. Calls `progress` after each file.
///
/// # Errors
/// See [`InspectError`]. Damage is no error, but part of the result.
pub fn verify(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    mut progress: impl FnMut(Progress),
) -> Result<Verification, InspectError> {
    let mut found = Verification::default();
    let opened = disk_of(&**fs, dir).and_then(|disk| Ok((disk, read_table(&**fs, dir, disk)?)));
    let (disk, (table, segments)) = match opened {
        Ok(opened) => opened,
        Err(error) => {
            found.damaged.push(damage_of_table(error)?);
            return Ok(found);
        }
    };
    let mut check = Check { fs, dir, disk, table, segments };
    let present = check.table.groups.iter().filter(|(_, meta)| meta.genesis.is_some());
    let mut files = Vec::new();
    for (group, meta) in present {
        found.groups += 1;
        // See `Wal::is_empty_after_removal`.
        let is_unwritten = meta.log.mark.highest == 0 && meta.states.is_empty();
        if meta.doubt.is_some() && !is_unwritten {
            let file = check.group_dir(*group, meta).to_path_buf();
            let reason =
                "entries at the end of this log may be lost, until a leader has repaired it".to_owned();
            found.damaged.push(DamagedFile { file, offset: 0, reason });
        }
        let segments = meta.log.segments.iter().map(|segment| Name::Segment(segment.number));
        let states = meta.states.iter().map(|state| Name::State(state.last));
        for name in segments.chain(states) {
            // A missing file is found below.
            files.push((*group, name, fs.len(&check.path(*group, meta, name)).unwrap_or(0)));
        }
    }
    let mut at = Progress { done: 0, total: files.iter().map(|(.., len)| len).sum() };
    for (group, name, len) in files {
        found.damaged.extend(check.file(group, name)?);
        found.files += 1;
        found.bytes += len;
        at.done += len;
        progress(at);
    }
    Ok(found)
}

/// The damage that keeps the metadata from being read. Other errors say nothing about the bytes.
fn damage_of_table(error: InspectError) -> Result<DamagedFile, InspectError> {
    match &error {
        InspectError::Identity { path, reason: IdentityError::Damaged }
        | InspectError::Journal {
            path,
            reason:
                JournalError::Missing
                | JournalError::Damaged
                | JournalError::EndsEarly { .. }
                | JournalError::OtherDisk { .. },
        } => {
            let reason = match &error {
                InspectError::Journal { reason, .. } => reason.to_string(),
                _ => IdentityError::Damaged.to_string(),
            };
            Ok(DamagedFile { file: path.clone(), offset: 0, reason })
        }
        _ => Err(error),
    }
}

struct Check<'a> {
    fs: &'a Arc<dyn Fs>,
    dir: &'a Path,
    disk: DiskId,
    table: GroupTable,
    segments: Redone<'a>,
}

impl Check<'_> {
    fn group_dir(&self, group: GroupId, meta: &GroupMeta) -> Arc<Path> {
        layout::group_dir(&self.dir.join(layout::GROUPS), group, meta.life)
    }

    fn path(&self, group: GroupId, meta: &GroupMeta, name: Name) -> Arc<Path> {
        let dir = self.group_dir(group, meta);
        match name {
            Name::Segment(number) => layout::segment_path(&dir, number),
            Name::State(last) => layout::state_path(&dir, last.index),
        }
    }

    /// Checks a file. Returns no damage if the group does not use the file any more.
    fn file(&mut self, group: GroupId, name: Name) -> Result<Option<DamagedFile>, InspectError> {
        loop {
            let Some(use_of_file) = self.use_of(group, name) else { return Ok(None) };
            let meta = &self.table.groups[&group];
            let path = self.path(group, meta, name);
            let checked = match name {
                Name::Segment(_) => self.segment(group, meta, use_of_file, &path),
                Name::State(last) => self.state(group, last, &path),
            };
            let checked = checked.map_err(|source| InspectError::Io { path: path.to_path_buf(), source })?;
            let Err((offset, reason)) = checked else { return Ok(None) };
            (self.table, self.segments) = read_table(&**self.fs, self.dir, self.disk)?;
            if self.use_of(group, name) == Some(use_of_file) {
                return Ok(Some(DamagedFile { file: path.to_path_buf(), offset, reason }));
            }
        }
    }

    /// What the metadata says about a file: the life of the group, the segment, and the first entry of the next one.
    /// `None` if the file does not count.
    fn use_of(&self, group: GroupId, name: Name) -> Option<Use> {
        let meta = self.table.groups.get(&group).filter(|meta| meta.genesis.is_some())?;
        match name {
            Name::Segment(number) => {
                let segments = &meta.log.segments;
                let at = segments.iter().position(|segment| segment.number == number)?;
                let next = segments.get(at + 1).map(|next| next.first);
                Some(Use { life: meta.life, segment: Some(segments[at]), next })
            }
            Name::State(last) => {
                let is_kept = meta.states.iter().any(|state| state.last == last);
                is_kept.then_some(Use { life: meta.life, segment: None, next: None })
            }
        }
    }

    /// Reads a segment up to the first entry of the next one, or up to the marked record. Returns the damage.
    fn segment(
        &self,
        group: GroupId,
        meta: &GroupMeta,
        use_of_file: Use,
        path: &Arc<Path>,
    ) -> io::Result<Checked> {
        let Use { life, segment: Some(segment), next } = use_of_file else { return Ok(Ok(())) };
        let bad = |offset: u64, damage: Damage| Ok(Err((offset, damage.to_string())));
        let number = segment.number;
        let name = SegmentName { disk: self.disk, group, life, number };
        let header = match scan::header(&self.segments, path, name)? {
            Ok(header) if header.sequence == segment.sequence => header,
            Ok(header) => {
                return bad(0, Damage::Sequence { expected: segment.sequence, found: header.sequence });
            }
            Err(damage) => return bad(0, damage),
        };
        let mark = Some(meta.log.mark).filter(|mark| mark.segment == number);
        if next.is_none() && mark.is_none_or(|mark| mark.offset == 0) {
            return Ok(Ok(()));
        }
        let file = SegmentFile { path: path.clone(), seed: Seed::new(self.disk, group, life, number) };
        let mut offset = SEGMENT_HEADER_LEN as u64;
        let mut scanner = Scanner::new(&self.segments, &file, offset, header.link())?;
        let mut index = segment.first;
        while next.is_none_or(|next| index < next) {
            let header = match scanner.step() {
                Ok(Step::Frame { header, payload }) => match membership::of_frame(&header, &payload) {
                    Ok(_) => header,
                    Err(damage) => return bad(offset, damage),
                },
                Ok(Step::Bad(damage)) => return bad(offset, damage),
                Ok(Step::End) => return bad(offset, Damage::Short { expected: 1, found: 0 }),
                Err(error) => return bad(offset, scan::damage_of(error)?),
            };
            let term = meta.log.entries.term_at(index);
            if header.index != index || term.is_some_and(|term| term != header.term) {
                let (expected, term) = ("the entry that the journal records", header.term);
                return bad(offset, Damage::Impossible { expected, index: header.index, term });
            }
            if let Some(mark) = mark.filter(|mark| mark.offset == offset) {
                let (expected, found) = (mark.link.crc, header.crc);
                return if expected == found {
                    Ok(Ok(()))
                } else {
                    bad(offset, Damage::HeaderCrc { expected, found })
                };
            }
            offset += header.frame_len();
            index = index.next();
        }
        Ok(Ok(()))
    }

    fn state(&self, group: GroupId, last: LogId, path: &Arc<Path>) -> io::Result<Checked> {
        let opened = StateReader::open(self.fs.clone(), path.clone(), group, last, Arc::new(()));
        let read = opened.and_then(|mut reader| {
            while reader.next_chunk()?.is_some() {}
            Ok(())
        });
        match read {
            Ok(()) => Ok(Ok(())),
            Err(StateError::Damaged { offset, .. }) => {
                Ok(Err((offset, "the snapshot is damaged".to_owned())))
            }
            Err(StateError::Io { source, .. }) => Ok(Err((0, scan::damage_of(source)?.to_string()))),
        }
    }
}

/// The offset and the kind of the first damage.
type Checked = Result<(), (u64, String)>;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Use {
    life: u32,
    segment: Option<Segment>,
    next: Option<LogIndex>,
}
