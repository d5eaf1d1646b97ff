//! The data that the journal holds for segments.
//!
//! A flush writes small parts of logs only into the journal. So one fdatasync serves all groups. Before a file of the
//! journal is overwritten, maintenances write its data to the segments, and sync them. After a crash, an opening does
//! the same, also for data that the segments seem to contain: a spill is not durable.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::{JournalError, OpenError, Unusable};
use crate::journal::group_table::GroupTable;
use crate::journal::round_data::{DataRounds, Run, SegmentId};
use crate::segment::frame::{SEGMENT_HEADER_LEN, SegmentHeader};

/// Writes the data of these rounds to the segments that `table` lists, and makes the data durable.
///
/// It creates a segment that a power cut has undone. Any other segment that ends before its data is damaged, and stays as
/// it is.
pub(crate) fn redo(
    fs: &dyn Fs,
    dir: &Path,
    table: &GroupTable,
    mut rounds: DataRounds,
) -> Result<(), OpenError> {
    let groups = layout::path(dir, layout::GROUPS);
    // The length of each segment; `None` while the file is missing.
    let mut lens = BTreeMap::new();
    let mut dirs = BTreeSet::new();
    while let Some(batch) = rounds.next_batch(fs, dir, table)? {
        for (segment, runs) in batch {
            let path = segment.path(&groups);
            let len = lens.entry(segment).or_insert(None);
            for run in runs {
                if run.offset == 0 {
                    dirs.insert(segment.dir(&groups));
                }
                if len.is_none() {
                    *len = prepare(fs, &groups, segment, &run)?;
                }
                if let Some(len) = len.as_mut().filter(|len| run.offset <= **len) {
                    *len = run.end.max(*len);
                    execute(
                        fs,
                        DiskRequest::Write { path: path.clone(), offset: run.offset, data: run.pieces },
                    )?;
                }
            }
        }
    }
    if lens.is_empty() {
        return Ok(());
    }

    let files = lens.keys().map(|segment| segment.path(&groups)).collect();
    let parent = (!dirs.is_empty()).then_some(groups);
    execute(
        fs,
        DiskRequest::SyncAll { path: dir.into(), files, dirs: parent.into_iter().chain(dirs).collect() },
    )
}

/// Returns the length of a segment, after creating the file if `run` begins it. `None` if the file stays missing.
fn prepare(fs: &dyn Fs, groups: &Path, segment: SegmentId, run: &Run) -> Result<Option<u64>, OpenError> {
    let path = segment.path(groups);
    if is_other_segment(fs, &path, run) {
        execute(fs, DiskRequest::RemoveFile { path: path.clone() })?;
        execute(fs, DiskRequest::Create { path })?;
        return Ok(Some(0));
    }

    match fs.len(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && run.offset == 0 => {
            execute(fs, DiskRequest::CreateDir { path: segment.dir(groups) })?;
            execute(fs, DiskRequest::Create { path })?;
            Ok(Some(0))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        len => len.map(Some).map_err(OpenError::io("measure", &path)),
    }
}

/// Whether the file is not the segment that begins with this data. A power cut can bring back a deleted file, whose number a
/// later segment got.
fn is_other_segment(fs: &dyn Fs, path: &Path, run: &Run) -> bool {
    let header = |bytes: &[u8]| SegmentHeader::decode(bytes).ok();
    let found = || fs.read_at(path, 0, SEGMENT_HEADER_LEN).ok().and_then(|bytes| header(&bytes));
    run.offset == 0
        && found().is_some_and(|found| header(&run.pieces[0]).is_some_and(|expected| expected != found))
}

/// The disk as the next opening will find it: with the data of the journal in its segments. For reading only.
pub(crate) struct Redone<'a> {
    fs: &'a dyn Fs,
    data: BTreeMap<Arc<Path>, Vec<(u64, Bytes)>>,
}

impl<'a> Redone<'a> {
    /// Keeps only the data that the segments lack, which is a small part of a grown journal unless the power was cut.
    pub(crate) fn new(
        fs: &'a dyn Fs,
        dir: &Path,
        table: &GroupTable,
        mut rounds: DataRounds,
    ) -> Result<Self, Unusable> {
        let groups = dir.join(layout::GROUPS);
        let mut data: BTreeMap<_, Vec<_>> = BTreeMap::new();
        loop {
            let batch = match rounds.next_batch(fs, dir, table) {
                Ok(Some(batch)) => batch,
                Ok(None) => return Ok(Self { fs, data }),
                // The owner runs, and overwrites a file only when the segments contain all data of that file.
                Err(Unusable { reason: JournalError::Damaged, .. }) => continue,
                Err(unusable) => return Err(unusable),
            };

            for (segment, runs) in batch {
                let path = segment.path(&groups);
                for run in runs {
                    let bytes = run.pieces.concat();
                    if !fs.read_at(&path, run.offset, bytes.len()).is_ok_and(|found| found == bytes) {
                        data.entry(path.clone()).or_default().push((run.offset, bytes.into()));
                    }
                }
            }
        }
    }

    /// The length of a file on the disk, and the data that follows or replaces its bytes.
    fn parts(&self, path: &Path) -> io::Result<(u64, &[(u64, Bytes)])> {
        let parts = self.data.get(path).map(Vec::as_slice).unwrap_or_default();
        match self.fs.len(path) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && parts.first().is_some_and(|p| p.0 == 0) =>
            {
                Ok((0, parts))
            }
            len => Ok((len?, parts)),
        }
    }
}

impl Fs for Redone<'_> {
    fn len(&self, path: &Path) -> io::Result<u64> {
        let (len, parts) = self.parts(path)?;
        Ok(parts.iter().fold(len, |len, (offset, bytes)| match *offset <= len {
            true => len.max(offset + bytes.len() as u64),
            false => len,
        }))
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let (file_len, parts) = self.parts(path)?;
        let mut read = if file_len == 0 { Vec::new() } else { self.fs.read_at(path, offset, len)? };
        if parts.is_empty() {
            return Ok(read);
        }
        let end = self.len(path)?.min(offset.saturating_add(len as u64));
        read.resize(end.saturating_sub(offset) as usize, 0);
        for (at, bytes) in parts {
            let (from, to) = (offset.max(*at), end.min(at + bytes.len() as u64));
            if from < to {
                let part = &bytes[(from - at) as usize..(to - at) as usize];
                read[(from - offset) as usize..(to - offset) as usize].copy_from_slice(part);
            }
        }
        Ok(read)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.fs.list(dir)
    }

    fn execute(&self, _request: &DiskRequest) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn lock(&self, _dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
