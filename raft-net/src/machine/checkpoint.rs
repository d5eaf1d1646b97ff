//! How far a state machine on disk has applied its log. `docs/internals/formats/state.md` describes the bytes.

use raft_core::{DiskId, GroupId, LogId};
use serde::{Deserialize, Serialize};

use crate::machine::dedup::Dedup;

const FORMAT: u8 = 1;

/// The last entry that a [`DiskMachine`](crate::DiskMachine) has applied, and the answers that a retry may still ask for.
///
/// Store the bytes in the same transaction as the changes that they describe. They belong to one replica, so leave them
/// out of snapshots.
///
/// The size follows the answers to the commands in flight, not the size of the state. If a node stops submitting, and
/// its last answers take 4 KiB or more, they leave the checkpoint after about 2 s. The answers of a node that is down
/// stay until that node returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "without a stored checkpoint, a restart applies the commands again"]
pub struct Checkpoint(Vec<u8>);

impl Checkpoint {
    /// A checkpoint that was stored. The node checks the bytes when it gets them.
    pub fn from_bytes(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into())
    }

    /// The bytes to store.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn new(owner: Owner, last: LogId, dedup: &Dedup) -> Self {
        let position = postcard::to_extend(&(owner, last), vec![FORMAT]).expect("these types encode");
        let mut bytes = dedup.encode(position);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        Self(bytes)
    }

    /// One that belongs to no replica, for a state that a group is to [adopt](crate::NodeBuilder::adopt_state).
    pub(crate) fn of_no_replica() -> Self {
        Self::new(Owner { disk: DiskId::new(0), group: GroupId::ROOT }, LogId::ZERO, &Dedup::default())
    }

    /// The last entry that was applied. `None` if the bytes are no checkpoint.
    pub(crate) fn last(&self) -> Option<LogId> {
        let ((_, last), _): ((Owner, LogId), _) = postcard::take_from_bytes(self.0.get(1..)?).ok()?;
        Some(last)
    }

    /// Whether it belongs to another replica than `owner`, or to none.
    pub(crate) fn is_foreign(&self, owner: Owner) -> bool {
        let found = self.0.get(1..).and_then(|fields| postcard::from_bytes::<Owner>(fields).ok());
        found.is_some_and(|found| found != owner)
    }

    /// The content, or why `owner` cannot continue from it.
    pub(crate) fn open(&self, owner: Owner) -> Result<(LogId, Dedup), String> {
        let damaged = || "its checkpoint is damaged, or is not what the node gave it".to_owned();
        let (content, crc) = self.0.split_last_chunk().ok_or_else(damaged)?;
        let (format, fields) = content.split_first().ok_or_else(damaged)?;
        if crc32fast::hash(content) != u32::from_le_bytes(*crc) {
            return Err(damaged());
        }
        if *format != FORMAT {
            return Err(format!("its checkpoint has format {format}, from a newer version of raft-net"));
        }
        let ((found, last), rest): ((Owner, _), _) =
            postcard::take_from_bytes(fields).map_err(|_| damaged())?;
        let dedup = Dedup::decode(rest).map_err(|_| damaged())?;
        if found.group != owner.group {
            Err(format!("it belongs to group {}", found.group))
        } else if found.disk != owner.disk {
            Err(format!("it belongs to another data directory, with the disk id {}", found.disk))
        } else {
            Ok((last, dedup))
        }
    }
}

/// The replica whose log a checkpoint refers to. With any other log, the machine would skip entries that it never applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) disk: DiskId,
    pub(crate) group: GroupId,
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Term};

    use super::*;

    const OWNER: Owner = Owner { disk: DiskId::new(5), group: GroupId::ROOT };

    fn checkpoint() -> Checkpoint {
        Checkpoint::new(OWNER, LogId::new(Term::new(2), LogIndex::new(9)), &Dedup::default())
    }

    #[test]
    fn the_bytes_of_format_1_stay_as_they_are() {
        let content = [1, 5, 0, 2, 9, 0];
        assert_eq!(checkpoint().0, [&content[..], &crc32fast::hash(&content).to_le_bytes()].concat());
    }

    #[test]
    fn a_changed_or_foreign_checkpoint_is_refused() {
        let Checkpoint(bytes) = checkpoint();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Checkpoint(changed).open(OWNER).is_err());
            assert!(Checkpoint::from_bytes(&bytes[..at]).open(OWNER).is_err());
        }
        assert!(checkpoint().open(Owner { disk: DiskId::new(6), ..OWNER }).is_err());
        assert!(checkpoint().open(Owner { group: GroupId::new(1, 1), ..OWNER }).is_err());
        assert_eq!(checkpoint().open(OWNER).unwrap().0.index, LogIndex::new(9));
    }
}
