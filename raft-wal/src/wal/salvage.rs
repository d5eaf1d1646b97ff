//! Finds what is left of a damaged log, for a host that has no other replica to ask.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{GroupId, LogId, LogIndex};

use super::Wal;
use crate::segment::salvage::{Frames, Salvaged};
use crate::segment::scan;

impl Wal {
    /// The entries of each segment that is known to be damaged, in order. Most of these entries may be intact: see
    /// [`LogReader::salvage`](crate::LogReader::salvage).
    pub fn damaged_segments(&self, group: GroupId) -> Vec<RangeInclusive<LogIndex>> {
        let Some(group) = self.groups.get(&group).filter(|it| !it.damaged.is_empty()) else {
            return Vec::new();
        };
        let index = group.shared.read();

        let parts = group.damaged.iter().filter_map(|number| index.part_of(*number));
        let mut ranges: Vec<_> =
            parts.map(|(_, first, last)| first..=last).filter(|it| !it.is_empty()).collect();
        ranges.sort_unstable_by_key(|range| *range.start());
        ranges
    }

    /// The segment files that can contain the lost end of a log in [doubt](Self::doubt).
    pub fn end_files(&self, group: GroupId) -> Vec<Arc<Path>> {
        let Some(group) = self.groups.get(&group).filter(|it| it.doubt.is_some()) else { return Vec::new() };
        let index = group.shared.read();

        // The last segment may be the start of an interrupted repair.
        let last = index.segments().iter().rev().take(2);
        let last = last.map(|segment| group.shared.segment_file(index.life(), segment.number).path);
        last.chain(group.aside.iter().cloned()).collect()
    }

    /// The entries that followed the end of a log in [doubt](Self::doubt), as far as its files, its doubt or a later state show
    /// that they existed. A lost entry gets the term of its predecessor. Blocks on the disk.
    ///
    /// The entries may never have been committed. So append them only to the log of a group's only voter.
    ///
    /// # Errors
    /// If a file cannot be read for another reason than damage.
    pub fn salvage_end(&self, group: GroupId) -> io::Result<Vec<Salvaged>> {
        let Some((doubt, mut last)) = self.doubt(group).zip(self.last(group)) else { return Ok(Vec::new()) };
        let mut found = self.frames_after(group, last)?;

        let state = self.state_after_end(group).map_err(io::Error::other)?.map(|state| state.last().index);
        let marked = Some(doubt.index).filter(|index| index.as_u64() < u64::MAX);
        let end = found.keys().last().copied().max(state).max(marked).unwrap_or(last.index);

        let mut entries = Vec::new();
        while last.index < end {
            let id = LogId::new(last.term.max(raft_core::Term::new(1)), last.index.next());
            let entry = found.remove(&id.index).map(|(_, entry)| entry).filter(|entry| entry.id() >= id);
            let entry = entry.unwrap_or(Salvaged::Lost { id, remains: Bytes::new() });
            last = entry.id();
            entries.push(entry);
        }
        Ok(entries)
    }

    /// The frame that was written last for each index after `last`, with its sequence number.
    fn frames_after(&self, group: GroupId, last: LogId) -> io::Result<BTreeMap<LogIndex, (u64, Salvaged)>> {
        let mut found = BTreeMap::new();
        let Some(shared) = self.groups.get(&group).map(|group| &group.shared) else { return Ok(found) };
        let life = shared.read().life();
        let paths = self.end_files(group);

        let numbers = scan::list(&*self.common.fs, &shared.dir(life))?.segments;
        let files = numbers.into_iter().map(|number| shared.segment_file(life, number));
        for file in files.filter(|file| paths.contains(&file.path)) {
            let mut frames = Frames::open(self.common.fs.clone(), file)?;
            while let Some(header) = frames.peek()? {
                let is_newest =
                    found.get(&header.index).is_none_or(|(sequence, _)| *sequence < header.sequence);
                if header.index > last.index && header.term >= last.term && is_newest {
                    found.insert(header.index, (header.sequence, frames.take(&header)?));
                } else {
                    frames.skip(&header);
                }
            }
        }
        Ok(found)
    }
}
