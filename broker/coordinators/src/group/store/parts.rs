//! The members of a group can be too large for one entry. Their command is then encoded and split into parts, which are
//! consecutive in the log. The command takes effect atomically with its last part.

use broker_core::record::LeaderEpoch;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Applied, Command, GroupStore};
use crate::coordinator::encode;

/// A piece of an encoded [`Command::StoreGeneration`] or [`Command::ChangeMembers`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The same for all parts of a command, and different for all commands of an epoch.
    pub number: u64,
    /// How many bytes come before it.
    pub at: u64,
    /// Whether it completes the command.
    pub is_last: bool,
    /// Never empty.
    pub bytes: Bytes,
}

/// The first parts of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Partial {
    of: (LeaderEpoch, u64),
    bytes: Vec<u8>,
}

impl Command {
    /// Splits the command into parts of at most `part_bytes`. Returns `None` if the command is small enough, or of a
    /// kind that is never split.
    pub(in crate::group) fn split(&self, number: u64, part_bytes: usize) -> Option<Vec<Self>> {
        let whole = self.is_splittable().then(|| encode(self)).filter(|whole| whole.len() > part_bytes)?;

        let part = |at: usize| {
            let end = whole.len().min(at + part_bytes);
            Self::Part(Part {
                number,
                at: at as u64,
                is_last: end == whole.len(),
                bytes: whole.slice(at..end),
            })
        };

        Some((0..whole.len()).step_by(part_bytes).map(part).collect())
    }

    fn is_splittable(&self) -> bool {
        matches!(self, Self::StoreGeneration { .. } | Self::ChangeMembers { .. })
    }
}

impl GroupStore {
    /// Appends a part to the parts in `before`. Returns the whole command after its last part, and otherwise the answer
    /// to this entry as an error.
    pub(super) fn take_part(
        &mut self,
        before: Option<Partial>,
        epoch: LeaderEpoch,
        part: Part,
    ) -> Result<Command, Applied> {
        let of = (epoch, part.number);
        let mut bytes =
            before.filter(|before| before.of == of).map(|before| before.bytes).unwrap_or_default();
        if part.at != bytes.len() as u64 {
            return Err(Applied::Incomplete);
        }
        if part.at > self.bytes_max {
            return Err(Applied::Full);
        }

        bytes.extend_from_slice(&part.bytes);
        if !part.is_last {
            self.partial = Some(Partial { of, bytes });
            return Err(Applied::Incomplete);
        }

        postcard::from_bytes(&bytes).ok().filter(Command::is_splittable).ok_or(Applied::Incomplete)
    }
}
