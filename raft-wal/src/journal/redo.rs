//! The data that the journal holds for segments.
//!
//! A flush writes small parts of logs only into the journal. So one fdatasync serves all groups. Before a file of the
//! journal is overwritten, a maintenance writes its data to the segments, and syncs them. After a crash, an opening does
//! the same.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::GroupId;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::OpenError;
use crate::journal::group_meta::{Change, Redo};
use crate::segment::frame::{SEGMENT_HEADER_LEN, SegmentHeader};
use crate::segment::scan;

/// Bytes of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentData {
    pub(crate) group: GroupId,
    pub(crate) life: u32,
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) bytes: Bytes,
}

impl SegmentData {
    /// The directory of the group, and the segment in it.
    fn paths(&self, groups: &Path) -> (Arc<Path>, Arc<Path>) {
        let dir = layout::group_dir(groups, self.group, self.life);
        let path = layout::segment_path(&dir, self.segment);
        (dir, path)
    }
}

/// The data of a round.
#[derive(Default)]
pub(super) struct RoundData {
    pub(super) intact: Vec<SegmentData>,
    /// Whether a part is neither here nor in its segment.
    pub(super) is_incomplete: bool,
}

/// The parts that the data of a round has, without their bytes.
fn parts_of(changes: &[Change]) -> impl Iterator<Item = (SegmentData, Redo)> {
    let logs = changes.iter().filter_map(|change| match change {
        Change::Log(group, life, _, redo) => Some((*group, *life, redo)),
        _ => None,
    });
    logs.flat_map(|(group, life, redo)| {
        redo.iter().map(move |redo| {
            let Redo { segment, offset, .. } = *redo;
            (SegmentData { group, life, segment, offset, bytes: Bytes::new() }, *redo)
        })
    })
}

/// The places of the data of a change, without its bytes.
pub(super) fn places_of(change: &Change) -> impl Iterator<Item = SegmentData> {
    parts_of(std::slice::from_ref(change)).map(|(part, _)| part)
}

/// Splits the data of a round. A damaged part is taken from its segment, which has it unless the power was cut.
pub(super) fn data_of(fs: &dyn Fs, dir: &Path, changes: &[Change], mut data: Bytes) -> io::Result<RoundData> {
    let groups = dir.join(layout::GROUPS);
    let mut found = RoundData::default();
    let max = data.len() as u64;
    for (mut part, Redo { offset, len, crc, .. }) in parts_of(changes) {
        part.bytes = data.split_to(data.len().min(usize::try_from(len).unwrap_or(usize::MAX)));
        let is_intact = |bytes: &[u8]| bytes.len() as u64 == len && crc32fast::hash(bytes) == crc;
        if !is_intact(&part.bytes) {
            // A length that is longer than all data was never written.
            match fs.read_at(&part.paths(&groups).1, offset, len.min(max) as usize) {
                Ok(bytes) => part.bytes = bytes.into(),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => drop(scan::damage_of(error)?),
            }
        }
        if is_intact(&part.bytes) {
            found.intact.push(part);
        } else {
            found.is_incomplete = true;
        }
    }
    Ok(found)
}

/// Writes data to its segments again, and makes it durable.
///
/// It creates a segment that a power cut has undone. Any other segment that ends before its data is damaged, and stays as
/// it is.
pub(crate) fn redo(fs: &dyn Fs, dir: &Path, data: Vec<SegmentData>) -> Result<(), OpenError> {
    if data.is_empty() {
        return Ok(());
    }
    let groups = layout::path(dir, layout::GROUPS);
    let mut lens = BTreeMap::new();
    for part in &data {
        let (group_dir, path) = part.paths(&groups);
        let len = match lens.get(&path) {
            Some(len) => *len,
            None if is_other_segment(fs, &path, part) => {
                execute(fs, DiskRequest::RemoveFile { path: path.clone() })?;
                execute(fs, DiskRequest::Create { path: path.clone() })?;
                0
            }
            None => match fs.len(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound && part.offset == 0 => {
                    execute(fs, DiskRequest::CreateDir { path: group_dir })?;
                    execute(fs, DiskRequest::Create { path: path.clone() })?;
                    0
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                len => len.map_err(OpenError::io("measure", &path))?,
            },
        };
        if part.offset <= len {
            let (offset, data) = (part.offset, vec![part.bytes.clone()]);
            execute(fs, DiskRequest::Write { path: path.clone(), offset, data })?;
            lens.insert(path, len.max(offset + part.bytes.len() as u64));
        }
    }
    settle(fs, dir, &data)
}

/// Whether the file is not the segment that begins with this data. A power cut can bring back a deleted file, whose number a
/// later segment got.
fn is_other_segment(fs: &dyn Fs, path: &Path, part: &SegmentData) -> bool {
    let header = |bytes: &[u8]| SegmentHeader::decode(bytes).ok();
    let found = fs.read_at(path, 0, SEGMENT_HEADER_LEN).ok().and_then(|bytes| header(&bytes));
    part.offset == 0 && found.is_some() && found != header(&part.bytes)
}

/// The disk as the next opening will find it: with the data of the journal in its segments. For reading only.
pub(crate) struct Redone<'a> {
    fs: &'a dyn Fs,
    data: BTreeMap<Arc<Path>, Vec<(u64, Bytes)>>,
}

impl<'a> Redone<'a> {
    pub(crate) fn new(fs: &'a dyn Fs, dir: &Path, data: Vec<SegmentData>) -> Self {
        let groups = dir.join(layout::GROUPS);
        let mut by_path: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for part in data {
            by_path.entry(part.paths(&groups).1).or_default().push((part.offset, part.bytes));
        }
        Self { fs, data: by_path }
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

/// Syncs the segments that this data belongs to, with their names.
pub(super) fn settle(fs: &dyn Fs, dir: &Path, data: &[SegmentData]) -> Result<(), OpenError> {
    let groups = layout::path(dir, layout::GROUPS);
    let (mut segments, mut new) = (BTreeMap::new(), BTreeMap::new());
    for part in data {
        segments.insert((part.group, part.life, part.segment), part);
        if part.offset == 0 {
            new.insert((part.group, part.life), part);
        }
    }
    let files = segments.values().map(|part| part.paths(&groups).1).collect();
    let mut dirs: Vec<_> = new.values().map(|part| part.paths(&groups).0).collect();
    if !dirs.is_empty() {
        dirs.insert(0, groups);
    }
    execute(fs, DiskRequest::SyncAll { path: dir.into(), files, dirs })
}
