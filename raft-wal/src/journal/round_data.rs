//! Reads the data that rounds contain for segments, in batches of limited size.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::GroupId;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::{JournalError, Unusable};
use crate::journal::group_meta::{Change, Redo};
use crate::journal::group_table::GroupTable;
use crate::journal::round::{Home, Round};
use crate::journal::round_file::RoundFile;
use crate::segment::scan;

/// A batch ends with the round that reaches this many bytes of the journal.
const BATCH_BYTES: usize = 16 << 20;

/// A segment of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentId {
    group: GroupId,
    life: u32,
    number: u64,
}

impl SegmentId {
    /// The directory of the group.
    pub(super) fn dir(&self, groups: &Path) -> Arc<Path> {
        layout::group_dir(groups, self.group, self.life)
    }

    pub(super) fn path(&self, groups: &Path) -> Arc<Path> {
        layout::segment_path(&self.dir(groups), self.number)
    }
}

/// Consecutive bytes of a segment.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) offset: u64,
    pub(super) end: u64,
    /// Never empty.
    pub(super) pieces: Vec<Bytes>,
}

/// The data of consecutive rounds. The runs of each segment are in the order in which they were written.
pub(super) type DataBatch = BTreeMap<SegmentId, Vec<Run>>;

/// The data of one round.
#[derive(Default)]
pub(super) struct RoundData {
    /// Each part with its offset in the segment.
    intact: Vec<(SegmentId, u64, Bytes)>,
    /// The parts that are damaged both in the round and in their segments.
    damaged: Vec<(SegmentId, u64, Bytes)>,
    /// Whether a part is neither in the round nor in its segment.
    pub(super) is_incomplete: bool,
}

/// The rounds that contain data for segments, oldest first.
#[derive(Debug, Default)]
pub(crate) struct DataRounds {
    rounds: VecDeque<(Home, Round)>,
    /// Whether the groups in which this disk is the only voter also get their damaged data.
    pub(crate) salvage_for: Option<raft_core::DiskId>,
}

impl DataRounds {
    pub(super) fn add(&mut self, home: Home, round: &Round) {
        if round.has_data() {
            self.rounds.push_back((home, *round));
        }
    }

    /// Reads the next rounds, and returns their intact data for the segments that `table` lists. `None` after the last
    /// round.
    ///
    /// # Errors
    /// [`JournalError::Damaged`] if a round has been overwritten since it was added. The next call continues after that
    /// round.
    pub(super) fn next_batch(
        &mut self,
        fs: &dyn Fs,
        dir: &Path,
        table: &GroupTable,
    ) -> Result<Option<DataBatch>, Unusable> {
        let Some(&(home, Round { start, .. })) = self.rounds.front() else { return Ok(None) };
        let mut file = RoundFile::open(fs, dir, home)?;

        let mut batch = DataBatch::new();
        while let Some(&(_, round)) =
            self.rounds.front().filter(|(of, round)| *of == home && round.start < start + BATCH_BYTES)
        {
            self.rounds.pop_front();
            let changes = file.changes(&round)?.ok_or_else(|| file.refuse(JournalError::Damaged))?;
            let RoundData { intact: mut parts, damaged, .. } = split(fs, dir, &mut file, &round, &changes)?;
            if let Some(disk) = self.salvage_for.filter(|_| !damaged.is_empty()) {
                let is_only_voter =
                    |group| table.groups.get(&group).is_some_and(|meta| meta.is_only_voter(disk));
                parts.extend(damaged.into_iter().filter(|(segment, ..)| is_only_voter(segment.group)));
                parts.sort_by_key(|(segment, offset, _)| (*segment, *offset));
            }

            for (segment, offset, bytes) in parts {
                append(batch.entry(segment).or_default(), offset, bytes);
            }
        }

        batch.retain(|segment, _| table.names(segment.group, segment.life, segment.number));
        Ok(Some(batch))
    }
}

fn append(runs: &mut Vec<Run>, offset: u64, bytes: Bytes) {
    let end = offset.saturating_add(bytes.len() as u64);
    match runs.last_mut().filter(|last| last.end == offset) {
        Some(last) => {
            last.end = end;
            last.pieces.push(bytes);
        }
        None => runs.push(Run { offset, end, pieces: vec![bytes] }),
    }
}

/// Splits the data of a round. A damaged part is read from its segment, which may already contain the part.
pub(super) fn split(
    fs: &dyn Fs,
    dir: &Path,
    file: &mut RoundFile<'_>,
    round: &Round,
    changes: &[Change],
) -> Result<RoundData, Unusable> {
    let mut data = file.data(round)?;
    let max = data.len() as u64;

    let mut found = RoundData::default();
    for change in changes {
        let Change::Log(group, life, _, parts) = change else { continue };
        for &Redo { segment, offset, len, crc } in parts {
            let segment = SegmentId { group: *group, life: *life, number: segment };
            let is_intact = |bytes: &[u8]| bytes.len() as u64 == len && crc32fast::hash(bytes) == crc;
            let bytes = data.split_to(data.len().min(usize::try_from(len).unwrap_or(usize::MAX)));
            if is_intact(&bytes) {
                found.intact.push((segment, offset, bytes));
                continue;
            }

            // A length that is longer than all data was never written.
            match fs.read_at(&segment.path(&dir.join(layout::GROUPS)), offset, len.min(max) as usize) {
                Ok(bytes) if is_intact(&bytes) => found.intact.push((segment, offset, bytes.into())),
                Err(error) if error.kind() != io::ErrorKind::NotFound && !scan::is_damage(&error) => {
                    return Err(file.refuse(error.into()));
                }
                Ok(_) | Err(_) => {
                    found.is_incomplete = true;
                    found.damaged.extend((!bytes.is_empty()).then_some((segment, offset, bytes)));
                }
            }
        }
    }
    Ok(found)
}
