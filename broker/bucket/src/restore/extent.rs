//! Which records of a partition a restore wants.

use broker_core::cut::PartitionCut;
use broker_core::record::Offset;

use crate::state::PartitionEntry;

/// What the state files say about one partition.
#[derive(Clone, Debug, Default)]
pub struct Extent {
    /// Its latest state. The objects must reach its `end`.
    pub entry: PartitionEntry,
    /// Its state at the chosen time, if a time was chosen.
    pub past: Option<PartitionEntry>,
    /// Its state at the moment from which the groups resume.
    pub resumed: Option<PartitionEntry>,
    /// Where the wanted records end, if later records are unwanted.
    pub until: Option<Until>,
    /// Whether its topic is compacted.
    pub is_compacted: bool,
    /// The transactions to restore. Without a cut, all uploaded batches are restored.
    pub cut: Option<PartitionCut>,
}

/// The end of the records up to some time. The state files bound it, and the timestamps of the records decide in between. So a
/// producer with a wrong clock can move the end only by the time between a few state files.
#[derive(Clone, Copy, Debug)]
pub struct Until {
    /// In milliseconds since 1970.
    pub time_ms: i64,
    /// The records before this offset were acknowledged before that time.
    pub earliest: Offset,
    /// The records from this offset on were acknowledged after that time.
    pub latest: Option<Offset>,
    /// The records before `latest` were acknowledged before this time.
    pub latest_ms: Option<i64>,
}

impl Until {
    pub(super) fn is_late(self, offset: Offset, timestamp_ms: i64) -> bool {
        self.latest.is_some_and(|latest| offset >= latest)
            || offset >= self.earliest && timestamp_ms > self.time_ms
    }
}

impl Extent {
    /// The first offset to restore, as far as the state files tell.
    pub fn start(&self) -> Offset {
        self.past.as_ref().or(self.resumed.as_ref()).unwrap_or(&self.entry).start
    }

    /// Chooses the objects from before the cut, if the cleaner has since removed values in favour of transactions that
    /// the cut excludes. The groups resume from a state before the cut. Returns whether that changes the choice.
    pub(super) fn go_behind_cleaner(&mut self, cleaned_end: Offset) -> bool {
        let is_overtaken = self.cut.as_ref().is_some_and(|cut| cut.stable() < cleaned_end);
        let Some(resumed) = self.resumed.as_ref().filter(|_| is_overtaken && self.entry.has_transactions)
        else {
            return false;
        };

        let past = self.past.as_ref().unwrap_or(resumed);
        let earlier = PartitionEntry {
            last_object: resumed.last_object.min(past.last_object),
            version: resumed.version.min(past.version).or(Some(0)),
            ..past.clone()
        };
        self.past.replace(earlier) != self.past
    }

    /// The offset that the objects must reach.
    pub fn end(&self) -> Offset {
        let end = self.past.iter().map(|past| past.end).fold(self.entry.end, Offset::max);
        self.until.and_then(|until| until.latest).map_or(end, |latest| latest.min(end))
    }
}

impl From<PartitionEntry> for Extent {
    fn from(entry: PartitionEntry) -> Self {
        Self { entry, ..Self::default() }
    }
}
